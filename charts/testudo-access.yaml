# Testudo's ServiceAccount and permissions on a workload cluster. Apply it after Velero is installed,
# and again with each new version:
#
#   kubectl --context east apply -f charts/testudo-access.yaml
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
  # Only the namespaces of drills are created and deleted.
  - apiGroups: [""]
    resources: ["namespaces"]
    verbs: ["get", "list", "create", "delete"]
  - apiGroups: [""]
    resources: ["nodes", "services"]
    verbs: ["list"]
  # A standby's PVC grows with the source's.
  - apiGroups: [""]
    resources: ["persistentvolumeclaims"]
    verbs: ["list", "patch"]
  # Whether a standby volume is the source's own storage.
  - apiGroups: [""]
    resources: ["persistentvolumes"]
    verbs: ["get"]
  # Only trafficless pods are deleted.
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["list", "delete"]
  # A failover stops workloads on one side and starts them on the other.
  - apiGroups: ["apps"]
    resources: ["deployments", "statefulsets", "daemonsets"]
    verbs: ["list", "patch"]
  - apiGroups: ["batch"]
    resources: ["cronjobs", "jobs"]
    verbs: ["list", "patch"]
  # The targets of class mappings.
  - apiGroups: ["storage.k8s.io"]
    resources: ["storageclasses"]
    verbs: ["list"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["ingressclasses", "ingresses"]
    verbs: ["list"]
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
  # They share the node agents' queue with the copies of a restore.
  - apiGroups: ["velero.io"]
    resources: ["datauploads", "datadownloads"]
    verbs: ["list"]
  # Whether Velero runs.
  - apiGroups: ["apps"]
    resources: ["deployments", "daemonsets"]
    verbs: ["get"]
  # Resource modifiers.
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
