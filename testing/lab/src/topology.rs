//! The names of the lab's clusters and nodes.

/// All clusters, the hub first.
pub const CLUSTERS: [&str; 3] = ["hub", "east", "west"];
/// The workload clusters.
pub const SITES: [&str; 2] = ["east", "west"];
/// The name of the object stores in faults.
pub const STORE: &str = "store";

/// The other workload cluster.
pub fn peer_of(site: &str) -> &'static str {
    if site == SITES[0] { SITES[1] } else { SITES[0] }
}

/// Names of a cluster's nodes: `<cluster>-1`, `<cluster>-2`, …
pub fn node_names(cluster: &str, count: usize) -> impl Iterator<Item = String> {
    (1..=count).map(move |n| format!("{cluster}-{n}"))
}

/// Address of a cluster's n-th node, from 1.
pub fn node_address(cluster_index: usize, n: usize) -> String {
    format!("10.{}.0.{n}", cluster_index + 1)
}
