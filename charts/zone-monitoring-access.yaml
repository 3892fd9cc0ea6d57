# Lets the zones' credentials create the monitoring objects of the workload chart. Apply it on each site that has the
# Prometheus Operator, or before you set workload.dashboard.enabled. Keep it for as long as the site has those objects:
#
#   kubectl --context east apply -f charts/zone-monitoring-access.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: site-recovery-zone-monitoring
  labels:
    app.kubernetes.io/part-of: site-recovery
rules:
  - apiGroups: ["monitoring.coreos.com"]
    resources: ["podmonitors", "prometheusrules"]
    resourceNames: ["site-recovery-workload"]
    verbs: ["get", "create", "patch", "delete"]
  - apiGroups: [""]
    resources: ["configmaps"]
    resourceNames: ["site-recovery-workload-dashboard"]
    verbs: ["get", "create", "patch", "delete"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: site-recovery-zone-monitoring
  labels:
    app.kubernetes.io/part-of: site-recovery
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: site-recovery-zone-monitoring
subjects:
  # The accounts of zone-access.yaml and of `tsrctl zone-credential`.
  - apiGroup: rbac.authorization.k8s.io
    kind: Group
    name: system:serviceaccounts:site-recovery-access
