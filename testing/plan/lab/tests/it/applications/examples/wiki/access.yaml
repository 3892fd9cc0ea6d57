# Source: wiki/templates/access.yaml
apiVersion: v1
kind: ServiceAccount
metadata: {name: wiki}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: wiki}
rules: [{apiGroups: [""], resources: [configmaps], verbs: [list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: wiki}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: wiki}
subjects: [{kind: ServiceAccount, name: wiki, namespace: wiki}]
---
apiVersion: v1
kind: Service
metadata: {name: wiki, labels: {app: wiki}}
spec: {clusterIP: None, selector: {app: wiki}, ports: [{name: http, port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: wiki}
spec:
  ingressClassName: public
  rules: [{host: wiki.example.com, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: wiki, port: {name: http}}}}]}}]
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: wiki}
spec: {selector: {matchLabels: {app: wiki}}, endpoints: [{port: http}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: wiki}
spec: {podSelector: {matchLabels: {app: wiki}}, ingress: [{ports: [{port: 80}]}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: wiki}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: wiki}}}
---
