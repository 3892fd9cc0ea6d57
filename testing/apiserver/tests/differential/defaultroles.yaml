# What the roles that every cluster has for its users allow.

- script: default-roles
  steps:
  - {do: 'GET /apis/rbac.authorization.k8s.io/v1/clusterroles/system:aggregate-to-admin', only: [/rules]}
  - {do: 'GET /apis/rbac.authorization.k8s.io/v1/clusterroles/system:aggregate-to-edit', only: [/rules]}
  - {do: 'GET /apis/rbac.authorization.k8s.io/v1/clusterroles/system:aggregate-to-view', only: [/rules]}
