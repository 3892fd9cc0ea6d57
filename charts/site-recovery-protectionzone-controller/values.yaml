# All images, also those that the controller installs: <registry>/<name>:<tag>. None is published, so name your own
# registry. The tag is the chart's appVersion unless set here.
image:
  registry: farshore
  tag: ""
  pullPolicy: IfNotPresent
# Set on the pods of all control planes. The Secrets themselves are not copied.
imagePullSecrets: []
# Values for the charts that the controller installs: site-recovery-manager-control-plane and
# site-recovery-workload-control-plane.
manager: {}
workload: {}
# Whether a FailoverRequest with `force: true` requires the RBAC verb `force`. Needs Kubernetes 1.30 on the hub.
restrictForce: true
# Log filter, as in RUST_LOG.
logLevel: info
# Whether each control plane gets admission webhooks. Without them, invalid input is reported in conditions instead of being refused.
webhooks: true
# Listen address for Prometheus metrics, over HTTP; the port stays 8080. Empty turns them off.
metrics:
  address: 0.0.0.0:8080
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
