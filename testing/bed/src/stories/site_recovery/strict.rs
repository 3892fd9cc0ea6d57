//! Strict mode, while the VMs run on west.

use std::time::Duration;

use anyhow::{Context, ensure};

use super::module::{NAMESPACE, agent};
use super::user::{command, policy, reported};
use super::{BOTH, VMS, checks, disks};
use crate::api::name;
use crate::layout::Cluster::{self, East, West};
use crate::layout::Node;
use crate::shell::{progress, until, user};
use crate::{ledger, nodes};

const ALLOW: &str = "kubectl -n dr-metro annotate protectionrequest db01 web01 --overwrite siterecovery.trilio.io/allow-single-site";

pub async fn run() -> anyhow::Result<()> {
    let before = checks::instances()?;
    // A run that failed may have left both.
    set_link(true).await?;
    command(&format!("{ALLOW}-")).await?;
    set_strict(true, West, disks::ALL.len()).await?;

    progress("  The link between the sites is cut");
    set_link(false).await?;
    both_report(&["suspended"]).await?;
    nothing_alone(&disks::ALL, West).await?;

    command(&format!("{ALLOW}=true")).await?;
    checks::vms(VMS, West, BOTH, &[West]).await?;
    progress("  The link is back");
    set_link(true).await?;
    // The permission ends with the resync.
    both_report(&["No write"]).await?;
    set_strict(false, West, disks::ALL.len()).await?;
    checks::same_instances(&before)
}

/// Checks, while the link is cut, that the standby has every acknowledged block.
pub async fn nothing_alone(disks: &[disks::Disk], primary: Cluster) -> anyhow::Result<()> {
    // DRBD has given up on its peer. Without strict mode, each guest would now complete five writes.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let ledger = ledger::read()?;
    for &disk in disks {
        let written = ledger
            .get(&disk.name())
            .context("the ledger lacks a disk")?;
        checks::holds(primary.peer(), disk, written.acknowledged).await?;
    }
    progress(&format!(
        "  ok  no write was acknowledged on {} alone",
        primary.name()
    ));
    Ok(())
}

/// Waits until both requests report strict mode as in force.
async fn both_report(words: &[&str]) -> anyhow::Result<()> {
    for vm in VMS {
        reported(
            &format!("protectionrequests/{vm}"),
            "Strict",
            Some(true),
            words,
        )
        .await?;
    }
    Ok(())
}

/// Changes the policy, and waits until the kernel of the Primary has followed for every device.
pub async fn set_strict(strict: bool, primary: Cluster, devices: usize) -> anyhow::Result<()> {
    policy(&format!(r#"{{"strict":{strict}}}"#)).await?;
    let expected = if strict { devices } else { 0 };
    until("DRBD's quorum to follow the policy", async || {
        let agent = agent(primary.first_node()).await?;
        let show = format!(
            "kubectl --context {} -n {NAMESPACE} exec {} -c agent -- drbdsetup show",
            primary.name(),
            name(&agent)
        );
        let settings = user(&show).await?;
        let found = settings
            .lines()
            .filter(|line| line.trim().starts_with("quorum ") && !line.contains("off;"))
            .count();
        ensure!(
            found == expected,
            "{found} of {devices} devices have a quorum"
        );
        Ok(())
    })
    .await
}

/// Drops all packets between the nodes of east and of west, or stops doing so. The control planes are not affected.
pub async fn set_link(up: bool) -> anyhow::Result<()> {
    let east: Vec<_> = East.nodes().map(Node::address).collect();
    let east = east.join(", ");
    let mut rules = "table ip bed\ndelete table ip bed\n".to_owned();
    if !up {
        rules += &format!(
            "table ip bed {{
                chain from_east {{ type filter hook input priority 0; ip saddr {{ {east} }} drop; }}
                chain to_east {{ type filter hook output priority 0; ip daddr {{ {east} }} drop; }}
            }}\n"
        );
    }
    nodes::run(West.first_node(), &format!("echo '{rules}' | nft --file -"))
        .await
        .map(drop)
}
