//! An upgraded VM gets other sync settings by the manual's commands, and fails over with the TLS that the upgrade gave it.

use anyhow::ensure;

use super::disks::ROOT_DISK;
use super::user::{command, reported};
use super::{BOTH, checks, manual, upgrade};
use crate::layout::Cluster::{East, West};
use crate::nodes;
use crate::shell::{progress, until};

const SPEED_PAGE: &str = include_str!("../../../docs/site-recovery/sync-speed.md");
const PATCH: &str = "kubectl -n dr-metro patch drbdreplicationpolicy metro-default --type=merge -p '{\"spec\":{\"net\"";

pub async fn speed_up() -> anyhow::Result<()> {
    let before = upgrade::interruptions().await?;
    command(manual::block(SPEED_PAGE, PATCH)?).await?;
    for site in BOTH {
        until("DRBD to use the new hash", async || {
            nodes::run(
                site.first_node(),
                "grep '^xxhash_generic [0-9]* [1-9]' /proc/modules",
            )
            .await
        })
        .await?;
    }
    checks::disks(&[ROOT_DISK], East, BOTH, BOTH).await?;
    upgrade::not_interrupted(&before).await
}

pub async fn round_trip() -> anyhow::Result<()> {
    for (verb, site) in [("failover", West), ("failback", East)] {
        upgrade::move_to(verb, site).await?;
        is_encrypted().await?;
    }
    Ok(())
}

async fn is_encrypted() -> anyhow::Result<()> {
    reported("protectionrequests/db01", "Encrypted", Some(true), &[]).await?;
    for site in BOTH {
        let sockets = "awk '/TlsCurrTxSw/ { print $2 }' /proc/net/tls_stat";
        let sockets = nodes::run(site.first_node(), sockets).await?;
        // One for data, and one for DRBD's own messages.
        ensure!(
            sockets.trim() == "2",
            "{} has {sockets} sockets with TLS",
            site.name()
        );
    }
    progress("  ok  both kernels encrypt both of DRBD's sockets");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guides_have_the_commands_that_the_bed_runs() {
        let speed = manual::block(SPEED_PAGE, PATCH).unwrap();
        assert!(speed.contains("xxhash64"));
    }
}
