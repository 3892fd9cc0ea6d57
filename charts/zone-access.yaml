# What a zone may do on a workload cluster, and the ServiceAccount that it does it as. An administrator of the cluster
# applies this before the zone is made, and again with each new version:
#
#   kubectl --context east apply -f charts/zone-access.yaml
#
# docs/operations/zone-credentials.md makes the kubeconfig of it. One credential serves the zone controller and the zone's
# manager, which both work from the hub.
#
# Guard it like an administrator's: whoever may create pods in every namespace, which protecting VMs takes, can run as
# any ServiceAccount of the cluster. The rules are there so that a fault stays within what the product is for.
apiVersion: v1
kind: Namespace
metadata:
  # A namespace of its own: the credential outlives the product's namespace, so that the zone can put that back.
  name: site-recovery-access
  labels:
    app.kubernetes.io/part-of: site-recovery
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: site-recovery
  namespace: site-recovery-access
  labels:
    app.kubernetes.io/part-of: site-recovery
# It is for the hub; no pod of this cluster runs as it.
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: site-recovery-zone
  labels:
    app.kubernetes.io/part-of: site-recovery
rules:
  # The claim on the cluster, the namespaces of mirrored groups and of standby VMs, and those of test failovers, which
  # alone are deleted.
  - apiGroups: [""]
    resources: ["namespaces"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    verbs: ["get", "list", "watch", "create", "patch"]
  # What the workload chart consists of.
  - apiGroups: [""]
    resources: ["serviceaccounts"]
    verbs: ["get", "create", "patch", "delete"]
  - apiGroups: ["apps"]
    resources: ["deployments", "daemonsets"]
    verbs: ["get", "create", "patch", "delete"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["clusterroles", "clusterrolebindings", "roles", "rolebindings"]
    verbs: ["get", "create", "patch", "delete"]
  # Helm's record of the chart, the certificate of its webhooks, and the shared secret of each pair of disks.
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["get", "create", "patch", "delete"]
  # Its webhooks, and the Services that select a VM.
  - apiGroups: [""]
    resources: ["services"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  # The priority of its anchor pods, and that of a VM.
  - apiGroups: ["scheduling.k8s.io"]
    resources: ["priorityclasses"]
    verbs: ["get", "create", "patch", "delete"]
  - apiGroups: ["admissionregistration.k8s.io"]
    resources: ["validatingwebhookconfigurations", "mutatingwebhookconfigurations"]
    verbs: ["get", "create", "patch", "delete"]
  # Protection: a pair of DRBDResources, a standby VM, mirrors of the groups.
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["drbdresources", "protectiongroups"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachines"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  # To cancel a start that KubeVirt still has pending for a standby VM.
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachines/status"]
    verbs: ["patch"]
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachineinstancemigrations"]
    verbs: ["list"]
  - apiGroups: ["storage.k8s.io"]
    resources: ["storageclasses"]
    verbs: ["list"]
  # Whether LVMS would take a DRBD device for a spare disk.
  - apiGroups: ["lvm.topolvm.io"]
    resources: ["lvmclusters"]
    verbs: ["list", "watch"]
  # Failover: quorum taints of the target's nodes, and hooks.
  - apiGroups: [""]
    resources: ["nodes"]
    verbs: ["get", "list", "watch", "patch"]
  - apiGroups: ["batch"]
    resources: ["jobs"]
    verbs: ["get", "list", "create"]
  # The agents' signs of life, so that a failover need not wait for one.
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["list", "watch"]
  # What VMs refer to beside their disks: looked for on the standby side, copied there and for test failovers.
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["get", "create", "patch"]
  - apiGroups: ["instancetype.kubevirt.io"]
    resources: ["virtualmachineinstancetypes", "virtualmachinepreferences"]
    verbs: ["get", "create", "patch"]
  - apiGroups: ["instancetype.kubevirt.io"]
    resources: ["virtualmachineclusterinstancetypes", "virtualmachineclusterpreferences"]
    verbs: ["get"]
  # The revision of its instance type that a VM was created with.
  - apiGroups: ["apps"]
    resources: ["controllerrevisions"]
    verbs: ["get", "create"]
  - apiGroups: ["k8s.cni.cncf.io"]
    resources: ["network-attachment-definitions"]
    verbs: ["get"]
  # Test failover: copies of the standby's disks, cut off from the network.
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshotclasses"]
    verbs: ["list"]
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshots"]
    verbs: ["list", "create", "delete"]
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshotcontents"]
    verbs: ["get", "list", "create", "delete"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["networkpolicies"]
    verbs: ["list", "create"]
  # The support bundle.
  - apiGroups: [""]
    resources: ["pods/log"]
    verbs: ["get"]
  - apiGroups: [""]
    resources: ["events", "persistentvolumes"]
    verbs: ["list"]

  # With copyDependencies: the network policies and routes that lead to a VM. Without these, they are only named.
  - apiGroups: ["networking.k8s.io"]
    resources: ["networkpolicies", "ingresses"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: ["gateway.networking.k8s.io"]
    resources: ["httproutes", "grpcroutes", "tlsroutes", "tcproutes", "udproutes"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: ["route.openshift.io"]
    resources: ["routes"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: ["networking.istio.io"]
    resources: ["virtualservices"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: ["security.istio.io"]
    resources: ["authorizationpolicies", "peerauthentications"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: ["traefik.io"]
    resources: ["ingressroutes", "ingressroutetcps"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: ["projectcontour.io"]
    resources: ["httpproxies"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: ["k8s.cni.cncf.io"]
    resources: ["multi-networkpolicies"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: ["cilium.io"]
    resources: ["ciliumnetworkpolicies"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: ["k8s.ovn.org"]
    resources: ["egressfirewalls"]
    verbs: ["get", "list", "create", "patch", "delete"]
  # OpenShift asks for this of whoever sets a Route's host name or certificate.
  - apiGroups: ["route.openshift.io"]
    resources: ["routes/custom-host"]
    verbs: ["create", "update"]
  # The other objects around a VM are compared between the sites. A kind that is not here is left out. Secrets are never listed.
  - apiGroups: [""]
    resources: ["configmaps", "limitranges", "podtemplates", "replicationcontrollers", "resourcequotas", "serviceaccounts"]
    verbs: ["get", "list"]
  - apiGroups: ["apps"]
    resources: ["daemonsets", "deployments", "statefulsets"]
    verbs: ["get", "list"]
  - apiGroups: ["batch"]
    resources: ["cronjobs"]
    verbs: ["get", "list"]
  - apiGroups: ["autoscaling"]
    resources: ["horizontalpodautoscalers"]
    verbs: ["get", "list"]
  - apiGroups: ["policy"]
    resources: ["poddisruptionbudgets"]
    verbs: ["get", "list"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["clusterrolebindings", "clusterroles", "rolebindings", "roles"]
    verbs: ["get", "list"]
  - apiGroups: ["admissionregistration.k8s.io"]
    resources:
      - mutatingadmissionpolicies
      - mutatingadmissionpolicybindings
      - mutatingwebhookconfigurations
      - validatingadmissionpolicies
      - validatingadmissionpolicybindings
      - validatingwebhookconfigurations
    verbs: ["get", "list"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["ingressclasses"]
    verbs: ["get", "list"]
  - apiGroups: ["resource.k8s.io"]
    resources: ["resourceclaims", "resourceclaimtemplates"]
    verbs: ["get", "list"]
  - apiGroups: ["apiregistration.k8s.io"]
    resources: ["apiservices"]
    verbs: ["get", "list"]
  - apiGroups: ["instancetype.kubevirt.io"]
    resources:
      - virtualmachineclusterinstancetypes
      - virtualmachineclusterpreferences
      - virtualmachineinstancetypes
      - virtualmachinepreferences
    verbs: ["get", "list"]
  - apiGroups: ["cdi.kubevirt.io"]
    resources: ["datavolumes"]
    verbs: ["get", "list"]
  - apiGroups: ["k8s.cni.cncf.io"]
    resources: ["network-attachment-definitions"]
    verbs: ["get", "list"]
  - apiGroups: ["gateway.networking.k8s.io"]
    resources: ["gatewayclasses", "gateways"]
    verbs: ["get", "list"]
  - apiGroups: ["networking.istio.io"]
    resources: ["gateways"]
    verbs: ["get", "list"]
  - apiGroups: ["externaldns.k8s.io"]
    resources: ["dnsendpoints"]
    verbs: ["get", "list"]
  - apiGroups: ["elbv2.k8s.aws"]
    resources: ["targetgroupbindings"]
    verbs: ["get", "list"]
  - apiGroups: ["cert-manager.io"]
    resources: ["certificates", "clusterissuers", "issuers"]
    verbs: ["get", "list"]
  - apiGroups: ["external-secrets.io"]
    resources: ["clustersecretstores", "externalsecrets", "secretstores"]
    verbs: ["get", "list"]
  - apiGroups: ["bitnami.com"]
    resources: ["sealedsecrets"]
    verbs: ["get", "list"]
  - apiGroups: ["monitoring.coreos.com"]
    resources: ["podmonitors", "probes", "prometheusrules", "servicemonitors"]
    verbs: ["get", "list"]
  - apiGroups: ["autoscaling.k8s.io"]
    resources: ["verticalpodautoscalers"]
    verbs: ["get", "list"]
  - apiGroups: ["keda.sh"]
    resources: ["scaledjobs", "scaledobjects"]
    verbs: ["get", "list"]
  - apiGroups: ["apps.openshift.io"]
    resources: ["deploymentconfigs"]
    verbs: ["get", "list"]
  - apiGroups: ["image.openshift.io"]
    resources: ["imagestreams"]
    verbs: ["get", "list"]
  - apiGroups: ["security.openshift.io"]
    resources: ["securitycontextconstraints"]
    verbs: ["get", "list"]
  - apiGroups: ["argoproj.io"]
    resources: ["applications", "applicationsets", "rollouts"]
    verbs: ["get", "list"]
  - apiGroups: ["apps.open-cluster-management.io"]
    resources: ["placementrules"]
    verbs: ["get", "list"]
  - apiGroups: ["helm.toolkit.fluxcd.io"]
    resources: ["helmreleases"]
    verbs: ["get", "list"]
  - apiGroups: ["kustomize.toolkit.fluxcd.io"]
    resources: ["kustomizations"]
    verbs: ["get", "list"]
  - apiGroups: ["image.toolkit.fluxcd.io"]
    resources: ["imageupdateautomations"]
    verbs: ["get", "list"]
  - apiGroups: ["source.toolkit.fluxcd.io"]
    resources: ["buckets", "gitrepositories", "helmrepositories", "ocirepositories"]
    verbs: ["get", "list"]

  # From here on: what the workload chart, and the Roles in the VMs' namespaces, grant the site's processes. Kubernetes lets
  # nobody grant what they do not hold, unless they may `escalate` and `bind`; but who may do that can make themselves
  # anything, now and later. A test keeps this in step with both.
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["drbdresources/status", "protectiongroups/status"]
    verbs: ["patch"]
  - apiGroups: ["siterecovery.trilio.io"]
    resources: ["drbdresources/finalizers"]
    verbs: ["update"]
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachineinstances"]
    verbs: ["get", "list", "watch"]
  - apiGroups: [""]
    resources: ["persistentvolumeclaims"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["persistentvolumes"]
    verbs: ["get", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["get", "list", "watch", "create", "delete"]
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["create", "patch"]
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "create", "update"]
  - apiGroups: ["snapshot.kubevirt.io"]
    resources: ["virtualmachinesnapshots"]
    verbs: ["get", "create"]
  - apiGroups: ["clone.kubevirt.io"]
    resources: ["virtualmachineclones"]
    verbs: ["get"]
  - apiGroups: ["cdi.kubevirt.io"]
    resources: ["storageprofiles"]
    verbs: ["list"]
  # On GKE, the agents' PriorityClass needs a quota.
  - apiGroups: [""]
    resources: ["resourcequotas"]
    resourceNames: ["drbd-node-agent"]
    verbs: ["get", "create", "patch", "delete"]
  # On OpenShift, the images with the nodes' kernel headers.
  - apiGroups: ["image.openshift.io"]
    resources: ["imagestreams"]
    resourceNames: ["driver-toolkit"]
    verbs: ["get"]
  # OpenShift alone has these: the node agents are privileged.
  - apiGroups: ["security.openshift.io"]
    resources: ["securitycontextconstraints"]
    resourceNames: ["privileged"]
    verbs: ["get", "use"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: site-recovery-zone
  labels:
    app.kubernetes.io/part-of: site-recovery
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: site-recovery-zone
subjects:
  - kind: ServiceAccount
    name: site-recovery
    namespace: site-recovery-access
