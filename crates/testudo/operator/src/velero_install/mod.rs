//! Installs and upgrades Velero on a workload cluster.
