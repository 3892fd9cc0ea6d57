# The image is <registry>/ramen-dr-cluster:<tag>. No image is published, so set your own registry. The tag is the chart's
# appVersion unless set here.
image:
  registry: ""
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# Only the leader is active. Other replicas wait for its Lease.
replicas: 1
# Creates the ServiceAccount ramen-hub-access, for a hub whose transport is "direct".
directAccess: false
config:
  # The same on the hub and both clusters. Each has s3ProfileName, s3Bucket, s3CompatibleEndpoint, s3Region,
  # s3SecretRef.name and, for a private CA, caCertificates. The Secret is in this namespace.
  s3StoreProfiles: []
  # The only namespace whose DRPCs may protect other namespaces.
  ramenOpsNamespace: ramen-ops
  # Whether a PVC that is deleted or no longer selected leaves protection. When off, a GitOps mistake cannot delete a volume.
  volumeUnprotectionEnabled: false
  kubeObjectProtection:
    # Whether no resources are captured or restored. The operator then gets no permissions for Velero or for hooks.
    disabled: false
    # Velero's namespace. To give Velero a Secret of your own there, set veleroNamespaceSecretKeyRef in a profile.
    veleroNamespaceName: velero
# Log filter, as in RUST_LOG.
logLevel: info
# Listen address for Prometheus metrics, over HTTP. The port must stay 9289. Empty disables metrics.
metrics:
  address: 0.0.0.0:9289
# For the Prometheus Operator.
monitoring:
  # A PodMonitor and alerts.
  # true, false, or auto: where its CRDs exist.
  enabled: auto
  # Added to these objects, for the selectors of your Prometheus.
  labels: {}
  # Where you keep the manual, the folder docs of the repository. Each alert's runbook_url begins with it.
  runbookBaseURL: docs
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
