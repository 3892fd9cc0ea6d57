apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
authentication:
  anonymous:
    enabled: true
  webhook:
    enabled: false
authorization:
  mode: AlwaysAllow
makeIPTablesUtilChains: false
# There is no DNS. Without an address, each pod would get a warning.
clusterDNS: [127.0.0.1]
clusterDomain: cluster.local
resolvConf: ""
# An image that is collected cannot be pulled again.
imageGCHighThresholdPercent: 100
runtimeRequestTimeout: 10m
# TopoLVM would run lvm for each volume every minute.
volumeStatsAggPeriod: 24h
