# What Farshore knows of kinds. A kind that is not here is compared with its whole content, so it need not be here.
# docs/reference/kinds.md explains the fields. A later entry adds to an earlier one.

# --- Not compared

# Kubernetes recreates these, or they only report.
- class: derived
  resources:
    - pods
    - endpoints
    - events
    - events.events.k8s.io
    - endpointslices.discovery.k8s.io
    - replicasets.apps
    - controllerrevisions.apps
    - leases.coordination.k8s.io
    - "*.metrics.k8s.io"

# So do these add-ons. A copy of a request would repeat it, and a copy of a report would be false.
- class: derived
  resources:
    - certificaterequests.cert-manager.io
    - orders.acme.cert-manager.io
    - challenges.acme.cert-manager.io
    - helmcharts.source.toolkit.fluxcd.io
    - virtualmachineinstances.kubevirt.io
    - virtualmachineinstancemigrations.kubevirt.io
    - ciliumendpoints.cilium.io
    - ciliumidentities.cilium.io
    - ciliumendpointslices.cilium.io
    - ipamclaims.k8s.cni.cncf.io
    - secretproviderclasspodstatuses.secrets-store.csi.x-k8s.io
    - verticalpodautoscalercheckpoints.autoscaling.k8s.io
    - clusterserviceversions.operators.coreos.com
    - installplans.operators.coreos.com
    - operatorconditions.operators.coreos.com
    - packagemanifests.packages.operators.coreos.com
    - imagestreamtags.image.openshift.io
    - imagetags.image.openshift.io
    - builds.build.openshift.io
    - "*.wgpolicyk8s.io"
    - "*.openreports.io"
    - "*.reports.kyverno.io"
    - "*.aquasecurity.github.io"
    # OpenShift's second names for RBAC objects and namespaces.
    - "*.authorization.openshift.io"
    - "*.project.openshift.io"

# The cluster itself. The engines check the classes and CRDs that a workload names, after their mappings.
- class: local
  resources:
    - namespaces
    - nodes
    - componentstatuses
    - persistentvolumes
    - customresourcedefinitions.apiextensions.k8s.io
    - ipaddresses.networking.k8s.io
    - servicecidrs.networking.k8s.io
    - deviceclasses.resource.k8s.io
    - resourceslices.resource.k8s.io
    - "*.certificates.k8s.io"
    - "*.flowcontrol.apiserver.k8s.io"
    - "*.internal.apiserver.k8s.io"
    - "*.node.k8s.io"
    - "*.scheduling.k8s.io"
    - "*.storage.k8s.io"
    - "*.storagemigration.k8s.io"
    - images.image.openshift.io
    - apirequestcounts.apiserver.openshift.io
    - rangeallocations.security.openshift.io
    - rangeallocations.security.internal.openshift.io
    - "*.config.openshift.io"
    - "*.machineconfiguration.openshift.io"
    - "*.oauth.openshift.io"
    - "*.operator.openshift.io"
    - "*.user.openshift.io"
    - kubevirts.kubevirt.io
    - cdis.cdi.kubevirt.io
    - cdiconfigs.cdi.kubevirt.io
    - storageprofiles.cdi.kubevirt.io
    - "*.topolvm.io"

# Snapshots, backups and replication refer to the storage of their site.
- class: local
  resources:
    - "*.snapshot.kubevirt.io"
    - "*.clone.kubevirt.io"
    - "*.export.kubevirt.io"
    - "*.velero.io"
    - "*.replication.storage.openshift.io"
    - "*.csiaddons.openshift.io"
    - "*.open-cluster-management.io"
    - "*.farshore.io"
    - "*.ramendr.openshift.io"
    - "*.siterecovery.trilio.io"
    - drbdvolumes.drbd.io
    - "*.testudo.softcdata.com"

# These fill a new disk once. The other site gets its data.
- class: local
  resources:
    - volumeimportsources.cdi.kubevirt.io
    - volumeclonesources.cdi.kubevirt.io
    - volumeuploadsources.cdi.kubevirt.io

# --- Compared

# A standby has other replicas than its primary.
- class: workload
  perSite: true
  resources:
    - deployments.apps
    - statefulsets.apps
    - daemonsets.apps
    - cronjobs.batch
    - jobs.batch
    - replicationcontrollers
    - deploymentconfigs.apps.openshift.io
    - rollouts.argoproj.io
    - virtualmachines.kubevirt.io

- class: volume
  perSite: true
  resources: [persistentvolumeclaims, datavolumes.cdi.kubevirt.io]

- class: route
  resources:
    - ingresses.networking.k8s.io
    - gateways.gateway.networking.k8s.io
    - httproutes.gateway.networking.k8s.io
    - grpcroutes.gateway.networking.k8s.io
    - tlsroutes.gateway.networking.k8s.io
    - tcproutes.gateway.networking.k8s.io
    - udproutes.gateway.networking.k8s.io
    - routes.route.openshift.io
    - gateways.networking.istio.io
    - virtualservices.networking.istio.io
    - ingressroutes.traefik.io
    - ingressroutetcps.traefik.io
    - httpproxies.projectcontour.io
    - dnsendpoints.externaldns.k8s.io
    - targetgroupbindings.elbv2.k8s.aws

- class: policy
  resources:
    - networkpolicies.networking.k8s.io
    - multi-networkpolicies.k8s.cni.cncf.io
    - ciliumnetworkpolicies.cilium.io
    - egressfirewalls.k8s.ovn.org
    - authorizationpolicies.security.istio.io
    - peerauthentications.security.istio.io

- class: namespace
  resources: [rolebindings.rbac.authorization.k8s.io, clusterrolebindings.rbac.authorization.k8s.io]
- class: namespace
  perSite: true
  resources: [resourcequotas, limitranges]
- resources: [rolebindings.rbac.authorization.k8s.io]
  generated: ["system:deployers", "system:image-builders", "system:image-pullers", site-recovery-agent, site-recovery-workload-manager]
- resources: [roles.rbac.authorization.k8s.io]
  generated: [site-recovery-agent, site-recovery-workload-manager]

- class: object
  resources:
    - configmaps
    - services
    - podtemplates
    - resourceclaims.resource.k8s.io
    - resourceclaimtemplates.resource.k8s.io
    - poddisruptionbudgets.policy
    - roles.rbac.authorization.k8s.io
    - clusterroles.rbac.authorization.k8s.io
    - securitycontextconstraints.security.openshift.io
    - certificates.cert-manager.io
    - externalsecrets.external-secrets.io
    - "*.monitoring.coreos.com"
    - "*.instancetype.kubevirt.io"
    - "*.source.toolkit.fluxcd.io"
- class: object
  perSite: true
  resources:
    - secrets
    - serviceaccounts
    - network-attachment-definitions.k8s.cni.cncf.io
    - imagestreams.image.openshift.io
    # Only an ingress controller's own counts here, which its release has installed for others.
    - ingressclasses.networking.k8s.io
    - gatewayclasses.gateway.networking.k8s.io
    - issuers.cert-manager.io
    - clusterissuers.cert-manager.io
    - secretstores.external-secrets.io
    - clustersecretstores.external-secrets.io
    # Each site may have sealed it with its own key.
    - sealedsecrets.bitnami.com
- resources: [configmaps]
  generated: [kube-root-ca.crt, openshift-service-ca.crt, istio-ca-root-cert, istio-ca-crl]
- resources: [serviceaccounts]
  generated: [default, builder, deployer]
- resources: [securitycontextconstraints.security.openshift.io]
  generated:
    - anyuid
    - hostaccess
    - hostmount-anyuid
    - hostmount-anyuid-v2
    - hostnetwork
    - hostnetwork-v2
    - nonroot
    - nonroot-v2
    - privileged
    - restricted
    - restricted-v2
    - restricted-v3
- resources: [secrets]
  generated: ["*-dockercfg-*"]
- resources: [services]
  assigned:
    - /spec/clusterIP
    - /spec/clusterIPs
    - /spec/ipFamilies
    - /spec/ipFamilyPolicy
    - /spec/healthCheckNodePort
    - /spec/ports/*/nodePort
    - /spec/loadBalancerIP
    - /spec/externalIPs
- resources:
    - validatingwebhookconfigurations.admissionregistration.k8s.io
    - mutatingwebhookconfigurations.admissionregistration.k8s.io
  assigned: [/webhooks/*/clientConfig/caBundle]
- resources: [apiservices.apiregistration.k8s.io]
  assigned: [/spec/caBundle]
- resources: [certificates.cert-manager.io]
  secret: [/spec/secretName]
- resources: [sealedsecrets.bitnami.com]
  secret: [/metadata/name]
  adopt: sealedsecrets.bitnami.com/managed
- resources: [externalsecrets.external-secrets.io]
  secret: [/spec/target/name, /metadata/name]

# --- Held on a standby

# It rests while its workload has no replicas.
- class: scaler
  resources: [horizontalpodautoscalers.autoscaling]
- class: object
  resources: [verticalpodautoscalers.autoscaling.k8s.io]
- class: scaler
  resources: [scaledobjects.keda.sh, scaledjobs.keda.sh]
  hold: [{path: /metadata/annotations/autoscaling.keda.sh~1paused, value: "true"}]
- class: scaler
  resources: [canaries.flagger.app]
  hold: [{path: /spec/suspend, value: "true"}]

# These apply manifests that are kept elsewhere, and that can name any namespace or cluster.
- class: deployer
  resources:
    - "*.helm.toolkit.fluxcd.io"
    - "*.kustomize.toolkit.fluxcd.io"
    - "*.fluxcd.controlplane.io"
    - applicationsets.argoproj.io
    - "*.helm.cattle.io"
    - "*.fleet.cattle.io"
    - "*.kappctrl.k14s.io"
    - "*.packaging.carvel.dev"
    - "*.apps.open-cluster-management.io"
    - "*.configsync.gke.io"
- resources: [apps.kappctrl.k14s.io, packageinstalls.packaging.carvel.dev, gitrepos.fleet.cattle.io]
  hold: [{path: /spec/paused, value: "true"}]
- resources: [resourcesets.fluxcd.controlplane.io]
  hold: [{path: /metadata/annotations/fluxcd.controlplane.io~1reconcile, value: disabled}]
- class: deployer
  resources:
    - terraforms.infra.contrib.fluxcd.io
    - helmreleases.helm.toolkit.fluxcd.io
    - kustomizations.kustomize.toolkit.fluxcd.io
    - imageupdateautomations.image.toolkit.fluxcd.io
  hold: [{path: /spec/suspend, value: "true"}]
- class: deployer
  resources: [applications.argoproj.io]
  hold: [{path: /metadata/annotations/argocd.argoproj.io~1skip-reconcile, value: "true"}]

# These act on a schedule.
- resources: [cronworkflows.argoproj.io, scheduledbackups.postgresql.cnpg.io]
  hold: [{path: /spec/suspend, value: "true"}]
- resources:
    - replicationsources.volsync.backube
    - replicationdestinations.volsync.backube
    - backupconfigurations.stash.appscode.com
  hold: [{path: /spec/paused, value: "true"}]
