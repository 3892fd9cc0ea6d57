# Lets Testudo stop and start CloudNativePG's Clusters. Apply it on both workload clusters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: testudo-cloudnativepg
rules:
  - apiGroups: [postgresql.cnpg.io]
    resources: [clusters]
    verbs: [list, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: testudo-cloudnativepg
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: testudo-cloudnativepg}
subjects:
  - {kind: ServiceAccount, name: testudo, namespace: testudo-access}
