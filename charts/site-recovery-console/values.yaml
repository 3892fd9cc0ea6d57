# The image is <registry>/console:<tag>. None is published, so name your own registry.
image:
  registry: ""
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# On OpenShift, the apps domain of the cluster. The console then has a Route at https://trilio-site-recovery.<domain>, and
# people log in with OpenShift's OAuth server. It needs login.clientSecret; ingress and login.issuer are then not used.
openshift:
  appsDomain: ""
# Elsewhere, the host name of an Ingress, and the Secret with its certificate.
ingress:
  host: ""
  className: ""
  tlsSecret: ""
login:
  # OpenID Connect: the issuer and client that the hub's API server trusts. It needs ingress.host. Without an issuer or
  # OpenShift, people paste a token.
  issuer: ""
  clientID: site-recovery-console
  # On OpenShift, any long random text.
  clientSecret: ""
  scopes: openid email profile
  # PEM of the authority that signed the provider's certificate, unless that is a public one (on OpenShift: the cluster's own).
  authority: ""
# Where to look for users who may not list across namespaces, separated by commas. They can name more themselves.
namespaces: ""
# An Ed25519 key in PEM, which signs the objects in reports.
reportKey: ""
# The hub's API server, if it is not that of this cluster.
hub:
  server: ""
  authority: ""
# More variables, by name. docs/reference/helm-values.md lists them.
env: {}
# Filter of the log, as in RUST_LOG. The audit trail has the target `audit`.
logLevel: warn,audit=info
# For the Prometheus Operator.
monitoring:
  # A ServiceMonitor and an alert.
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
    cpu: 20m
    memory: 128Mi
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
