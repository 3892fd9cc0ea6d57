//! The names of the lab's clusters, and of what each site has of its own.

/// All clusters, the hub first.
pub const CLUSTERS: [&str; 3] = ["hub", "east", "west"];
/// The workload clusters.
pub const SITES: [&str; 2] = ["east", "west"];
/// The name of the object stores in faults.
pub const STORE: &str = "store";
/// The default StorageClass of east and the hub. It is also the name of every cluster's snapshot classes.
pub const CLASS: &str = "lab-block";
/// West's counterpart of [`CLASS`].
pub const WEST_CLASS: &str = "west-block";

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

/// A cluster's default StorageClass.
pub fn class_of(cluster: &str) -> &'static str {
    if cluster == SITES[1] {
        WEST_CLASS
    } else {
        CLASS
    }
}

/// The registry from which only this site can pull.
pub fn registry_of(site: &str) -> String {
    format!("registry.{site}.example")
}

/// The name of a public image, or of a folder of images, in a site's registry.
pub fn mirrored(site: &str, image: &str) -> String {
    format!("{}/{image}", registry_of(site))
}

/// The public name of an image that a cluster pulls. None if the image is in another site's registry.
pub(crate) fn pulled<'a>(cluster: &str, image: &'a str) -> Option<&'a str> {
    for site in SITES {
        if let Some(public) = image.strip_prefix(&mirrored(site, "")) {
            return (site == cluster).then_some(public);
        }
    }
    Some(image)
}

/// The block of users of a cluster's next namespace on OpenShift. Real clusters have had different numbers of namespaces.
pub(crate) fn first_block(cluster: &str) -> u64 {
    match cluster {
        "east" => 68,
        "west" => 91,
        _ => 50,
    }
}
