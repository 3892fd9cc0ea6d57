# What the simulated controllers create pods with. Like Kubernetes' own, they have no SCC beyond everybody's.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: "system:controller:lab" }
rules:
  - { apiGroups: [""], resources: [pods], verbs: [create] }
  - { apiGroups: ["*"], resources: ["*/finalizers"], verbs: [update] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: "system:controller:lab" }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:controller:lab" }
subjects: [{ apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:lab" }]
