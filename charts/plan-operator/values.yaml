# The image is <registry>/plan-operator:<tag>. No image is published, so set your own registry. The tag is the chart's
# appVersion unless set here.
image:
  registry: farshore
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# Only the leader is active. Other replicas wait for its Lease.
replicas: 1
# The pods of probes. The image needs BusyBox. On OpenShift, set runAsUser to "".
probe:
  image: busybox:1.36
  runAsUser: "65534"
# A PodMonitor and a PrometheusRule. They need the Prometheus Operator's CRDs.
alerts:
  enabled: false
  maxTestAgeDays: 8
# Log filter, as in RUST_LOG.
logLevel: info
# Listen address for Prometheus metrics, over HTTP. The port must stay 8080. Empty disables metrics.
metrics:
  address: 0.0.0.0:8080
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
