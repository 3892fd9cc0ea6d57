# All images, also those that the controller installs: <registry>/<name>:<tag>. None is published, so name your own
# registry. The tag is the chart's appVersion unless set here.
image:
  registry: farshore
  tag: ""
  pullPolicy: IfNotPresent
# Named in the pods of all stacks. The Secrets themselves are not copied.
imagePullSecrets: []
# Values for the charts that the controller installs: site-recovery-manager-control-plane and
# site-recovery-workload-control-plane.
manager: {}
workload: {}
# Whether a FailoverRequest with `force: true` takes the verb `force`. Needs Kubernetes 1.30 on the hub.
restrictForce: true
# Filter of the log, as in RUST_LOG.
logLevel: info
# Whether each stack gets admission webhooks. Without them, bad input is told in conditions instead of being refused.
webhooks: true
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
