# The image is <registry>/ramen-hub:<tag>. No image is published, so set your own registry. The tag is the chart's
# appVersion unless set here.
image:
  registry: ""
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# Only the leader is active. Other replicas wait for its Lease.
replicas: 1
# How the hub reaches the workload clusters: "ocm" through Open Cluster Management, or "direct" by a kubeconfig Secret.
transport: ocm
config:
  # The same on the hub and both clusters. Each has s3ProfileName, s3Bucket, s3CompatibleEndpoint, s3Region,
  # s3SecretRef.name and, for a private CA, caCertificates. The Secret is in this namespace.
  s3StoreProfiles: []
  # The only namespace whose DRPCs may protect other namespaces.
  ramenOpsNamespace: ramen-ops
  # Accepted for RamenDR's settings, and not needed: OpenShift's user ranges follow by default.
  retainNamespaceSCCAcrossPeers: false
# Log filter, as in RUST_LOG.
logLevel: info
# Listen address for Prometheus metrics, over HTTP. The port must stay 9289. Empty disables metrics.
metrics:
  address: 0.0.0.0:9289
# For the Prometheus Operator.
monitoring:
  # A ServiceMonitor and alerts.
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
