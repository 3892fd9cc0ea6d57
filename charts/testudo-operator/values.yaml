# The image is <registry>/testudo-operator:<tag>. None is published, so name your own registry. The tag is the chart's
# appVersion unless set here.
image:
  registry: farshore
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# One leads; further ones wait for its Lease.
replicas: 1
# Whether the API server refuses objects outside the operator's namespace, and warns of plain credentials and of fields
# without effect. Needs Kubernetes 1.30 on the hub.
admissionPolicies: true
# Filter of the log, as in RUST_LOG.
logLevel: info
# Where the process tells Prometheus its figures, over HTTP; the port stays 8080. Empty: it does not.
metrics:
  address: 0.0.0.0:8080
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
