# The ProtectionZone that this control plane serves.
zone:
  name: ""
# Image of the manager; the tag is the chart's appVersion unless set here.
image:
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# Log filter, as in RUST_LOG.
logLevel: info
# Admission webhooks. If off, invalid input is reported in conditions instead of being refused.
webhook:
  enabled: false
  # The CAs of the certificate in Secret webhook-server-cert: PEM in base64.
  caBundle: ""
  # Listen address; the port stays 9443.
  address: 0.0.0.0:9443
  # Namespace of the protectionzone-controller.
  controllerNamespace: site-recovery-system
# Listen address for Prometheus metrics, over HTTP; the port stays 8080. Empty turns them off.
metrics:
  address: 0.0.0.0:8080
# A PodMonitor and alerts for the Prometheus Operator. The zone controller passes on its own values.
monitoring:
  # true, false, or auto: where its CRDs exist.
  enabled: auto
  labels: {}
  runbookBaseURL: docs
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
