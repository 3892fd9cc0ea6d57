# The image is <registry>/ramen-hub:<tag>. None is published, so name your own registry. The tag is the chart's
# appVersion unless set here.
image:
  registry: farshore
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# One leads; further ones wait for its Lease.
replicas: 1
# How the hub reaches the workload clusters: "ocm" through Open Cluster Management, or "direct" by a kubeconfig Secret.
transport: ocm
config:
  # The same on the hub and both clusters. Each has s3ProfileName, s3Bucket, s3CompatibleEndpoint, s3Region,
  # s3SecretRef.name and, for a private authority, caCertificates. The Secret is in this namespace.
  s3StoreProfiles: []
  # The only namespace whose DRPCs may protect other namespaces.
  ramenOpsNamespace: ramen-ops
# Filter of the log, as in RUST_LOG.
logLevel: info
# Where the process tells Prometheus its figures, over HTTP; the port stays 9289. Empty: it does not.
metrics:
  address: 0.0.0.0:9289
resources:
  requests:
    cpu: 50m
    memory: 64Mi
nodeSelector: {}
# A node that is lost is waited for half a minute, and not the five that Kubernetes would.
tolerations:
  - key: node.kubernetes.io/not-ready
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 30
  - key: node.kubernetes.io/unreachable
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 30
