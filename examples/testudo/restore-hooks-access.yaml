# For the restore hooks in pod annotations. Apply it on both clusters. It lets Testudo run commands in any pod.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: testudo-exec
rules:
  - apiGroups: [""]
    resources: ["pods/exec"]
    verbs: ["get", "create"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: testudo-exec
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: testudo-exec
subjects:
  - kind: ServiceAccount
    name: testudo
    namespace: testudo-access
