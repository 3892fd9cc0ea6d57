# Lets Testudo install and upgrade Velero on a workload cluster whose Cluster has spec.veleroInstall. Syncs and failovers
# do not need it. Create the namespace velero first, and apply charts/testudo-access.yaml too:
#
#   kubectl --context east apply -f charts/testudo-velero-installer.yaml
#
# It makes Testudo's ServiceAccount a cluster administrator: it may run pods as Velero, and bind cluster-admin.
# Deleting these objects leaves Velero running.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: testudo-velero-installer
  labels:
    app.kubernetes.io/part-of: testudo
rules:
  # Velero backs up and restores every kind. RBAC cannot limit `create` to a name.
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["clusterrolebindings"]
    verbs: ["create"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["clusterrolebindings"]
    resourceNames: ["testudo-velero"]
    verbs: ["get", "patch"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["clusterroles"]
    resourceNames: ["cluster-admin"]
    verbs: ["bind"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: testudo-velero-installer
  labels:
    app.kubernetes.io/part-of: testudo
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: testudo-velero-installer
subjects:
  - kind: ServiceAccount
    name: testudo
    namespace: testudo-access
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: testudo-velero-installer
  namespace: velero
  labels:
    app.kubernetes.io/part-of: testudo
rules:
  - apiGroups: ["apps"]
    resources: ["deployments", "daemonsets"]
    verbs: ["get", "create", "patch"]
  - apiGroups: [""]
    resources: ["serviceaccounts"]
    verbs: ["get", "create", "patch"]
  # The Job that applies Velero's CRDs.
  - apiGroups: ["batch"]
    resources: ["jobs"]
    verbs: ["get", "create", "delete"]
  # The credential of the registry.
  - apiGroups: [""]
    resources: ["secrets"]
    verbs: ["create"]
  - apiGroups: [""]
    resources: ["secrets"]
    resourceNames: ["testudo-velero-registry"]
    verbs: ["get", "patch", "delete"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: testudo-velero-installer
  namespace: velero
  labels:
    app.kubernetes.io/part-of: testudo
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: testudo-velero-installer
subjects:
  - kind: ServiceAccount
    name: testudo
    namespace: testudo-access
