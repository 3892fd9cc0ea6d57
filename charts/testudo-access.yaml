# Testudo's ServiceAccount and permissions on a workload cluster. The namespace velero must exist.
# Apply it again with each new version:
#
#   kubectl --context east apply -f charts/testudo-access.yaml
#
# If Velero is in another namespace, replace it here, and set spec.veleroNamespace in the Cluster:
#
#   sed 's/namespace: velero$/namespace: openshift-adp/' charts/testudo-access.yaml | kubectl --context east apply -f -
#
# docs/install/testudo.md shows how to create its kubeconfig. Protect it like an administrator's: anyone who can create Velero's
# Backups and Restores can read and write whatever Velero can.
apiVersion: v1
kind: Namespace
metadata:
  name: testudo-access
  labels:
    app.kubernetes.io/part-of: testudo
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: testudo
  namespace: testudo-access
  labels:
    app.kubernetes.io/part-of: testudo
# It is for the hub; no pod of this cluster runs as it.
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: testudo
  labels:
    app.kubernetes.io/part-of: testudo
rules:
  # Only the namespaces of drills are created and deleted. A standby's labels and annotations follow the source's.
  - apiGroups: [""]
    resources: ["namespaces"]
    verbs: ["get", "list", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["nodes", "services"]
    verbs: ["list"]
  # A standby's PVC grows with the source's.
  - apiGroups: [""]
    resources: ["persistentvolumeclaims"]
    verbs: ["list", "patch"]
  # For syncs from snapshots: snapshots and their clones. A clone's PV is patched if its class would retain it.
  # A restore of a recovery point also deletes the PVCs that were created after it.
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshots"]
    verbs: ["list", "create", "delete"]
  - apiGroups: ["snapshot.storage.k8s.io"]
    resources: ["volumesnapshotclasses"]
    verbs: ["list"]
  - apiGroups: [""]
    resources: ["persistentvolumeclaims"]
    verbs: ["create", "delete"]
  - apiGroups: [""]
    resources: ["persistentvolumes"]
    verbs: ["list", "patch"]
  # Whether a standby volume is the source's own storage.
  - apiGroups: [""]
    resources: ["persistentvolumes"]
    verbs: ["get"]
  # Trafficless pods are created and deleted. The application's pods are created as a dry run, and deleted only on a
  # standby whose operator does not stop them.
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["list", "create", "delete"]
  # A failover stops workloads on one side and starts them on the other.
  - apiGroups: ["apps"]
    resources: ["deployments", "statefulsets", "daemonsets", "replicasets"]
    verbs: ["list", "patch"]
  - apiGroups: [""]
    resources: ["replicationcontrollers"]
    verbs: ["list", "patch"]
  - apiGroups: ["apps.openshift.io"]
    resources: ["deploymentconfigs"]
    verbs: ["list", "patch"]
  - apiGroups: ["argoproj.io"]
    resources: ["rollouts"]
    verbs: ["list", "patch"]
  - apiGroups: ["batch"]
    resources: ["cronjobs", "jobs"]
    verbs: ["list", "patch"]
  # So that a resumed CronJob does not repeat the source's last run.
  - apiGroups: ["batch"]
    resources: ["cronjobs/status"]
    verbs: ["patch"]
  # Velero only adds to a ServiceAccount. Changed and removed values follow the source's.
  - apiGroups: [""]
    resources: ["serviceaccounts"]
    verbs: ["patch"]
  # Isolates a drill.
  - apiGroups: ["networking.k8s.io"]
    resources: ["networkpolicies"]
    verbs: ["create"]
  # What could start a stopped workload again.
  - apiGroups: ["autoscaling"]
    resources: ["horizontalpodautoscalers"]
    verbs: ["list"]
  # Whether the standby has what the application needs. Only the metadata of these three is read.
  - apiGroups: [""]
    resources: ["configmaps", "secrets", "serviceaccounts"]
    verbs: ["get"]
  - apiGroups: [""]
    resources: ["resourcequotas"]
    verbs: ["list"]
  - apiGroups: ["apiextensions.k8s.io"]
    resources: ["customresourcedefinitions"]
    verbs: ["get"]
  - apiGroups: ["scheduling.k8s.io"]
    resources: ["priorityclasses"]
    verbs: ["get"]
  - apiGroups: ["node.k8s.io"]
    resources: ["runtimeclasses"]
    verbs: ["get"]
  - apiGroups: ["storage.k8s.io"]
    resources: ["storageclasses", "csidrivers"]
    verbs: ["get", "list"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["ingressclasses", "ingresses"]
    verbs: ["get", "list"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["roles", "clusterroles"]
    verbs: ["get"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["rolebindings", "clusterrolebindings"]
    verbs: ["list"]
  # What would start, scale or change a standby is held there, and released by a failover.
  - apiGroups: ["helm.toolkit.fluxcd.io", "kustomize.toolkit.fluxcd.io", "image.toolkit.fluxcd.io"]
    resources: ["helmreleases", "kustomizations", "imageupdateautomations"]
    verbs: ["get", "list", "patch"]
  - apiGroups: ["fluxcd.controlplane.io", "infra.contrib.fluxcd.io", "flagger.app"]
    resources: ["resourcesets", "terraforms", "canaries"]
    verbs: ["get", "list", "patch"]
  - apiGroups: ["argoproj.io"]
    resources: ["applications", "cronworkflows"]
    verbs: ["get", "list", "patch"]
  - apiGroups: ["kappctrl.k14s.io", "packaging.carvel.dev", "fleet.cattle.io"]
    resources: ["apps", "packageinstalls", "gitrepos"]
    verbs: ["get", "list", "patch"]
  - apiGroups: ["keda.sh"]
    resources: ["scaledobjects", "scaledjobs"]
    verbs: ["get", "list", "patch"]
  - apiGroups: ["postgresql.cnpg.io", "volsync.backube", "stash.appscode.com"]
    resources: ["scheduledbackups", "replicationsources", "replicationdestinations", "backupconfigurations"]
    verbs: ["get", "list", "patch"]
  # So is what external-dns would publish there.
  - apiGroups: [""]
    resources: ["services"]
    verbs: ["patch"]
  - apiGroups: ["networking.k8s.io", "route.openshift.io"]
    resources: ["ingresses", "routes"]
    verbs: ["patch"]
  - apiGroups: ["gateway.networking.k8s.io"]
    resources: ["gateways", "httproutes", "grpcroutes", "tlsroutes", "tcproutes", "udproutes"]
    verbs: ["patch"]
  - apiGroups: ["networking.istio.io", "traefik.io", "projectcontour.io"]
    resources: ["gateways", "virtualservices", "ingressroutes", "ingressroutetcps", "httpproxies"]
    verbs: ["patch"]
  - apiGroups: ["externaldns.k8s.io"]
    resources: ["dnsendpoints"]
    verbs: ["patch"]
  # What leads to a VM of Site Recovery is left alone.
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachines"]
    verbs: ["list"]
  # Compared between the sites, and read as the owners of other objects. `kubectl dr check` names further kinds.
  - apiGroups: [""]
    resources: ["configmaps", "serviceaccounts", "limitranges", "podtemplates", "persistentvolumeclaims"]
    verbs: ["get", "list"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["roles", "clusterroles", "clusterrolebindings"]
    verbs: ["get", "list"]
  - apiGroups: ["networking.k8s.io", "policy"]
    resources: ["networkpolicies", "poddisruptionbudgets"]
    verbs: ["list"]
  - apiGroups: ["resource.k8s.io"]
    resources: ["resourceclaims", "resourceclaimtemplates"]
    verbs: ["get", "list"]
  - apiGroups:
      - admissionregistration.k8s.io
      - apiregistration.k8s.io
      - autoscaling.k8s.io
      - bitnami.com
      - cert-manager.io
      - external-secrets.io
      - externaldns.k8s.io
      - gateway.networking.k8s.io
      - k8s.cni.cncf.io
      - keda.sh
      - monitoring.coreos.com
      - networking.istio.io
      - projectcontour.io
      - security.istio.io
      - source.toolkit.fluxcd.io
      - traefik.io
    resources: ["*"]
    verbs: ["get", "list"]
  - apiGroups: ["apps.openshift.io", "route.openshift.io", "argoproj.io"]
    resources: ["deploymentconfigs", "routes", "rollouts", "applicationsets"]
    verbs: ["get", "list"]
  - apiGroups: ["image.openshift.io"]
    resources: ["imagestreams"]
    verbs: ["get", "list"]
  - apiGroups: ["security.openshift.io"]
    resources: ["securitycontextconstraints"]
    verbs: ["get", "list"]
  - apiGroups: ["apps.open-cluster-management.io"]
    resources: ["placementrules"]
    verbs: ["get", "list"]
  - apiGroups: ["cilium.io", "k8s.ovn.org", "elbv2.k8s.aws"]
    resources: ["ciliumnetworkpolicies", "egressfirewalls", "targetgroupbindings"]
    verbs: ["get", "list"]
  # Deleted on a standby: objects that must be recreated or were replaced on the source, and others with spec.propagateDeletions.
  - apiGroups: [""]
    resources: ["configmaps", "secrets", "services", "endpoints", "serviceaccounts", "resourcequotas", "limitranges", "replicationcontrollers"]
    verbs: ["get", "delete"]
  - apiGroups: ["apps"]
    resources: ["deployments", "statefulsets", "daemonsets", "replicasets"]
    verbs: ["get", "delete"]
  - apiGroups: ["batch"]
    resources: ["cronjobs", "jobs"]
    verbs: ["get", "delete"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["ingresses", "networkpolicies"]
    verbs: ["get", "delete"]
  - apiGroups: ["discovery.k8s.io"]
    resources: ["endpointslices"]
    verbs: ["get", "delete"]
  - apiGroups: ["autoscaling"]
    resources: ["horizontalpodautoscalers"]
    verbs: ["get", "delete"]
  - apiGroups: ["policy"]
    resources: ["poddisruptionbudgets"]
    verbs: ["get", "delete"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["roles", "rolebindings"]
    verbs: ["get", "delete"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: testudo
  labels:
    app.kubernetes.io/part-of: testudo
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: testudo
subjects:
  - kind: ServiceAccount
    name: testudo
    namespace: testudo-access
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: testudo
  namespace: velero
  labels:
    app.kubernetes.io/part-of: testudo
rules:
  - apiGroups: ["velero.io"]
    resources: ["backups", "restores", "deletebackuprequests", "serverstatusrequests"]
    verbs: ["get", "list", "watch", "create", "delete"]
  - apiGroups: ["velero.io"]
    resources: ["backupstoragelocations", "schedules"]
    verbs: ["get", "list", "watch", "create", "patch", "delete"]
  # Patched to cancel them.
  - apiGroups: ["velero.io"]
    resources: ["podvolumebackups", "podvolumerestores"]
    verbs: ["list", "watch", "patch"]
  # Created on the standby from the bucket, so that no sync waits for Velero to do that.
  - apiGroups: ["velero.io"]
    resources: ["podvolumebackups"]
    verbs: ["create"]
  # Such a Backup gets the label of its location when its restore has ended.
  - apiGroups: ["velero.io"]
    resources: ["backups"]
    verbs: ["patch"]
  # They share the node agents' queue with the copies of a restore.
  - apiGroups: ["velero.io"]
    resources: ["datauploads", "datadownloads"]
    verbs: ["list"]
  # Only the node agents' logs name the folders that a backup has skipped.
  - apiGroups: [""]
    resources: ["pods/log"]
    verbs: ["get"]
  # Whether Velero runs.
  - apiGroups: ["apps"]
    resources: ["deployments", "daemonsets"]
    verbs: ["get"]
  # Resource modifiers, the volume policy, and the copy of the hub's objects.
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["get", "create", "patch", "delete"]
  # The keys of object stores. RBAC cannot limit `create` to a name.
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["create"]
  - apiGroups: [""]
    resources: ["secrets"]
    resourceNames: ["disaster-s3-credentials"]
    verbs: ["get", "patch"]
  # Before a first backup: whether the repository password is the public one, and the same on both sites.
  - apiGroups: [""]
    resources: ["secrets"]
    resourceNames: ["velero-repo-credentials"]
    verbs: ["get"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: testudo
  namespace: velero
  labels:
    app.kubernetes.io/part-of: testudo
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: testudo
subjects:
  - kind: ServiceAccount
    name: testudo
    namespace: testudo-access
