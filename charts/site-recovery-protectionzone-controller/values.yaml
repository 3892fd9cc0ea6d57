# All images, also those that the controller installs: <registry>/<name>:<tag>. None is published, so name your own
# registry. The tag is the chart's appVersion unless set here.
image:
  registry: ""
  tag: ""
  pullPolicy: IfNotPresent
# Set on the pods of all control planes. The Secrets themselves are not copied.
imagePullSecrets: []
# Values for the charts that the controller installs: site-recovery-manager-control-plane and
# site-recovery-workload-control-plane.
manager: {}
workload: {}
# Whether a FailoverRequest with `force: true` requires the RBAC verb `force`.
restrictForce: true
# Log filter, as in RUST_LOG.
logLevel: info
# Whether each control plane gets admission webhooks. Without them, invalid input is reported in conditions instead of being refused.
webhooks: true
# Listen address for Prometheus metrics, over HTTP; the port stays 8080. Empty turns them off.
metrics:
  address: 0.0.0.0:8080
# For the Prometheus Operator.
monitoring:
  # A PodMonitor and alerts for this controller, and for each zone's manager in the zone's namespace.
  # For the sites, set workload.monitoring.
  # true, false, or auto: where its CRDs exist.
  enabled: auto
  # Added to these objects, for the selectors of your Prometheus.
  labels: {}
  # Where you keep the manual, the folder docs of the repository. Each alert's runbook_url begins with it.
  runbookBaseURL: docs
# A ConfigMap with a Grafana dashboard, and the labels by which Grafana's sidecar finds it.
dashboard:
  enabled: false
  labels:
    grafana_dashboard: "1"
# Lets a drain evict one pod at a time. With one replica it never blocks a drain.
podDisruptionBudget:
  enabled: false
resources:
  requests:
    cpu: 50m
    memory: 64Mi
nodeSelector: {}
# Reschedules the pod 30 s after its node is lost, instead of the default 5 min.
tolerations:
  - key: node.kubernetes.io/not-ready
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 30
  - key: node.kubernetes.io/unreachable
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 30
