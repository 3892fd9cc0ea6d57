# The image is <registry>/ramen-dr-cluster:<tag>. None is published, so name your own registry. The tag is the chart's
# appVersion unless set here.
image:
  registry: farshore
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# One leads; further ones wait for its Lease.
replicas: 1
# Makes the ServiceAccount ramen-hub-access, for a hub whose transport is "direct".
directAccess: false
config:
  # The same on the hub and both clusters. Each has s3ProfileName, s3Bucket, s3CompatibleEndpoint, s3Region,
  # s3SecretRef.name and, for a private authority, caCertificates. The Secret is in this namespace.
  s3StoreProfiles: []
  # The only namespace whose DRPCs may protect other namespaces.
  ramenOpsNamespace: ramen-ops
  # Whether a PVC that is deleted or no longer selected leaves protection. Off, a GitOps accident cannot delete a volume.
  volumeUnprotectionEnabled: false
# Filter of the log, as in RUST_LOG.
logLevel: info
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
