# What recovery plans need on a site to run Jobs and probes there. Apply it on both sites.
# To create Jobs in a namespace is to hold the permissions of its ServiceAccounts, so guard this token like an administrator's.
apiVersion: v1
kind: Namespace
metadata:
  name: farshore-access
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: plans
  namespace: farshore-access
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: farshore-plans
rules:
  - apiGroups: [""]
    resources: ["namespaces"]
    verbs: ["get"]
  - apiGroups: ["batch"]
    resources: ["jobs"]
    verbs: ["get", "create", "delete"]
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachineinstances"]
    verbs: ["get"]
  # Whether a Job's pod could start. Both are created only as dry runs: that of a Secret shows whether it exists, without
  # the permission to read it.
  - apiGroups: [""]
    resources: ["pods", "secrets"]
    verbs: ["create"]
  - apiGroups: [""]
    resources: ["serviceaccounts", "configmaps", "persistentvolumeclaims", "services"]
    verbs: ["get"]
  - apiGroups: ["scheduling.k8s.io", "node.k8s.io", "storage.k8s.io"]
    resources: ["priorityclasses", "runtimeclasses", "csidrivers"]
    verbs: ["get"]
  # Whether Ramen's applications have started.
  - apiGroups: [""]
    resources: ["pods"]
    verbs: ["list"]
  - apiGroups: ["apps"]
    resources: ["deployments", "statefulsets"]
    verbs: ["list"]
  - apiGroups: ["batch"]
    resources: ["cronjobs"]
    verbs: ["list"]
  - apiGroups: ["kubevirt.io"]
    resources: ["virtualmachines"]
    verbs: ["list"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: farshore-plans
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: farshore-plans
subjects:
  - kind: ServiceAccount
    name: plans
    namespace: farshore-access
---
# The copies of the plans, from which a lost hub is rebuilt.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: farshore-plans
  namespace: farshore-access
rules:
  - apiGroups: [""]
    resources: ["configmaps"]
    verbs: ["get", "create", "patch", "delete"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: farshore-plans
  namespace: farshore-access
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: farshore-plans
subjects:
  - kind: ServiceAccount
    name: plans
    namespace: farshore-access
