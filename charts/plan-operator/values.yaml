# The image is <registry>/plan-operator:<tag>. No image is published, so set your own registry. The tag is the chart's
# appVersion unless set here.
image:
  registry: ""
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# Only the leader is active. Other replicas wait for its Lease.
replicas: 1
# The pods of probes. The image needs BusyBox. A namespace whose user range lacks runAsUser gets the first user of that range.
probe:
  image: docker.io/library/busybox:1.36
  # Its replacement on each site that has its own registry, such as {west: registry.west.example/busybox:1.36}.
  siteImages: {}
  runAsUser: "65534"
# Log filter, as in RUST_LOG.
logLevel: info
# Listen address for Prometheus metrics, over HTTP. The port must stay 8080. Empty disables metrics.
metrics:
  address: 0.0.0.0:8080
# For the Prometheus Operator.
monitoring:
  # A PodMonitor and alerts.
  # true, false, or auto: where its CRDs exist.
  enabled: auto
  # Added to these objects, for the selectors of your Prometheus.
  labels: {}
  # Where you keep the manual, the folder docs of the repository. Each alert's runbook_url begins with it.
  runbookBaseURL: docs
  # The age from which the last test of a plan counts as too old.
  maxTestAgeDays: 8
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
# Reschedule 30 s after a node is lost, instead of Kubernetes' default of 5 minutes.
tolerations:
  - key: node.kubernetes.io/not-ready
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 30
  - key: node.kubernetes.io/unreachable
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 30
