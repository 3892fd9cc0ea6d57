//! Cuts a site off from the hub and the other site. The nodes drop the packets, so the site keeps its own control plane,
//! and clients outside the nodes still reach it.

use crate::layout::Cluster;
use crate::nodes;

/// Declares the table first, because nft cannot delete one that does not exist.
const REMOVE: &str = "table ip isolation\ndelete table ip isolation\n";

pub async fn begin(site: Cluster) -> anyhow::Result<()> {
    // The hub comes first. If it still reached the site after the link was cut, it would let the guest continue there.
    for cluster in [Cluster::Hub, site.peer(), site] {
        let is_across = |other: &Cluster| (*other == site) != (cluster == site);
        let across = Cluster::ALL.into_iter().filter(is_across);
        let ranges = Vec::from_iter(across.flat_map(Cluster::ranges)).join(", ");
        let rules = format!(
            "{REMOVE}table ip isolation {{
                chain arriving {{ type filter hook prerouting priority 0; ip saddr {{ {ranges} }} drop; }}
                chain leaving {{ type filter hook postrouting priority 0; ip daddr {{ {ranges} }} drop; }}
            }}\n"
        );
        load(cluster, &rules).await?;
    }
    Ok(())
}

pub async fn has_begun(site: Cluster) -> anyhow::Result<bool> {
    let tables = nodes::run(site.peer().first_node(), "nft list tables").await?;
    Ok(tables.contains("isolation"))
}

pub async fn end() -> anyhow::Result<()> {
    let all = Cluster::ALL.map(|cluster| load(cluster, REMOVE));
    futures::future::try_join_all(all).await.map(drop)
}

async fn load(cluster: Cluster, rules: &str) -> anyhow::Result<()> {
    let script = format!("echo '{rules}' | nft --file -");
    nodes::run(cluster.first_node(), &script).await.map(drop)
}
