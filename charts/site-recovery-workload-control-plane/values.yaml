# The ProtectionZone that this cluster belongs to, and the cluster's name in it.
zone:
  name: ""
cluster:
  name: ""
# Whether the cluster serves security.openshift.io: binds the agents to the privileged SCC.
openshift: false
# Whether the cluster is GKE: adds the ResourceQuota that the agents' PriorityClass needs there.
gke: false
# Image of the control plane; the tag is the chart's appVersion unless set here.
image:
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
# The pods that keep volumes attached, in the namespaces of the VMs.
anchor:
  image:
    repository: ""
    tag: ""
  # Their PriorityClass, and whether this chart creates it.
  priorityClassName: ""
  createPriorityClass: false
  # Their requests and limits, in place of the built-in ones.
  resources: {}
# Smallest claim for DRBD's metadata, such as 1Gi.
minimumMetadataSize: ""
# Nodes replicate over their address in this network. If empty, over their InternalIP.
replicationNetwork:
  cidr: ""
# An init container of the agents that loads DRBD 9 where no DRBD module is loaded.
moduleLoader:
  enabled: false
  # An image with LINBIT's /entry.sh, as LINBIT and Piraeus publish them.
  image: ""
  # Images with the nodes' kernel headers in /usr/src/kernels, separated by commas. If empty, the nodes' own /usr/src is used.
  driverToolkitImage: ""
# Runs tlshd from the agent's image beside each agent. The zone controller sets this while the zone uses TLS.
tls:
  enabled: false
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
  # Users and groups, separated by commas, that the zone's kubeconfig authenticates as on this cluster.
  # If empty, every user is treated as the zone manager.
  managerUsers: ""
  managerGroups: ""
  # The webhooks for the manifests, snapshots and clones of protected VMs.
  mutating: true
# Listen address for Prometheus metrics, over HTTP; the port stays 8080. Empty turns them off.
metrics:
  address: 0.0.0.0:8080
# For the Prometheus Operator.
monitoring:
  # A PodMonitor and alerts. The site also needs charts/zone-monitoring-access.yaml.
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
agent:
  image:
    repository: ""
    tag: ""
  resources:
    requests:
      cpu: 20m
      memory: 32Mi
  # With a lower class or none (""), the kubelet may evict an agent.
  priorityClassName: system-node-critical
  # Turn it off where another pod loads DRBD 9: the agent might be first, with the 8.4 that comes with Linux.
  loadModule: true
  # A port of each node on which its agent serves metrics, over HTTP. 0 turns them off. It must be free on all nodes.
  metricsPort: 0
  # Agents that may be unready during a rollout. The zone controller adds the nodes without a module.
  maxUnavailable: 1
  nodeSelector: {}
  # Added to the tolerations for the product's own taints.
  tolerations: []
