//! The manual's manifests and commands for the stories with a shop.

use anyhow::Context;

use crate::layout::Cluster;
use crate::shell::{command, progress, user};

const PAGES: &str = concat!(
    include_str!("../../../../docs/ramen/volsync.md"),
    include_str!("../../../../docs/ramen/ceph-setup.md"),
    include_str!("../../../../docs/ramen/protect.md"),
    include_str!("../../../../docs/ramen/resources.md"),
    include_str!("../../../../docs/ramen/test.md"),
    include_str!("../../../../docs/ramen/unplanned-failover.md"),
    include_str!("../../../../docs/ramen/unprotect.md"),
);
// A text that identifies each block.
pub const VOLSYNC_CLASSES: &str = "kind: VolumeSnapshotClass";
pub const CEPH_CLASSES: &str = "provisioner: rbd.csi.ceph.com";
const POLICY: &str = "kind: DRPolicy";
pub const WAIT: &str = "dr wait drpc/shop";
pub const TEST: &str = "dr test drpc/shop --wait";
pub const CLEAN_UP: &str = "dr test drpc/shop --cleanup";
pub const RELOCATE: &str = "dr failover drpc/shop --to west";
pub const FAIL_OVER: &str = "--to east --type unplanned";
pub const UNPROTECT: &str = "dr unprotect drpc/billing";

fn block(text: &str) -> anyhow::Result<&'static str> {
    let mut blocks = PAGES.split("```").skip(1).step_by(2);
    let found = blocks.find(|block| block.contains(text));
    let (_language, lines) = found
        .and_then(|block| block.split_once('\n'))
        .with_context(|| format!("docs/ramen/ has no block with \"{text}\""))?;
    Ok(lines)
}

/// Creates the classes, which the page has for east, with a shorter interval than the page's.
pub async fn create_classes(site: Cluster, text: &str, interval: &str) -> anyhow::Result<()> {
    let classes = block(text)?.replace("east", site.name());
    apply(site, &classes.replace("5m", interval)).await
}

/// Pairs the clusters, with a shorter interval than the page's.
pub async fn create_policy(interval: &str) -> anyhow::Result<()> {
    apply(Cluster::East, &block(POLICY)?.replace("5m", interval)).await
}

async fn apply(site: Cluster, manifest: &str) -> anyhow::Result<()> {
    let site = site.name();
    let script = format!("kubectl --context {site} apply -f - <<'END'\n{manifest}END");
    user(&script).await.map(drop)
}

/// Runs a block's commands for the DRPC `shop`, confirms them, and shows their output.
pub async fn run(text: &str) -> anyhow::Result<()> {
    for line in block(text)?.lines() {
        let mut line = line.replace("billing", "shop");
        if line.starts_with("kubectl dr") && !line.contains("dr wait") {
            line += " --yes";
        }
        for printed in command(&format!("{line} 2>&1")).await?.lines() {
            progress(&format!("    {printed}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_have_the_blocks_that_the_bed_uses() {
        for text in [VOLSYNC_CLASSES, CEPH_CLASSES, POLICY] {
            assert!(block(text).unwrap().starts_with("apiVersion"), "{text}");
        }
        for text in [WAIT, TEST, CLEAN_UP, RELOCATE, FAIL_OVER, UNPROTECT] {
            assert!(block(text).unwrap().starts_with("kubectl dr"), "{text}");
        }
    }
}
