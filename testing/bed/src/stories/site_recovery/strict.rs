//! Strict mode, while the VMs run on west.

use std::time::Duration;

use anyhow::{Context, ensure};

use super::module::{NAMESPACE, agent};
use super::user::{command, reported};
use super::{BOTH, VMS, checks, disks};
use crate::api::name;
use crate::layout::Cluster::{East, West};
use crate::layout::Node;
use crate::shell::{progress, until, user};
use crate::{ledger, nodes};

const PRIMARY: Node = Node {
    cluster: West,
    number: 1,
};
const ALLOW: &str = "kubectl -n dr-metro annotate protectionrequest db01 web01 --overwrite siterecovery.trilio.io/allow-single-site";

pub async fn run() -> anyhow::Result<()> {
    let version = nodes::run(PRIMARY, "cat /proc/drbd").await?;
    if !version.starts_with("version: 9.") {
        progress("  SKIPPED: strict mode needs DRBD 9; see FARSHORE_PEERS");
        return Ok(());
    }
    let before = checks::instances()?;
    // A run that failed may have left both.
    set_link(true).await?;
    command(&format!("{ALLOW}-")).await?;
    set_strict(true).await?;

    progress("  The link between the sites is cut");
    set_link(false).await?;
    both_report(&["suspended"]).await?;
    // DRBD has given up on its peer. Without strict mode, each guest would now complete five writes.
    tokio::time::sleep(Duration::from_secs(10)).await;
    let ledger = ledger::read()?;
    for disk in disks::ALL {
        let written = ledger
            .get(&disk.name())
            .context("the ledger lacks a disk")?;
        checks::holds(East, disk, written.acknowledged).await?;
    }
    progress("  ok  no write was acknowledged on west alone");

    command(&format!("{ALLOW}=true")).await?;
    checks::vms(VMS, West, BOTH, &[West]).await?;
    progress("  The link is back");
    set_link(true).await?;
    // The permission ends with the resync.
    both_report(&["No write"]).await?;
    set_strict(false).await?;
    checks::same_instances(&before)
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
async fn set_strict(strict: bool) -> anyhow::Result<()> {
    command(&format!(
        r#"kubectl -n dr-metro patch drbdreplicationpolicy metro-default --type merge -p '{{"spec":{{"strict":{strict}}}}}'"#
    ))
    .await?;
    let expected = if strict { disks::ALL.len() } else { 0 };
    until("DRBD's quorum to follow the policy", async || {
        let agent = agent(PRIMARY).await?;
        let show = format!(
            "kubectl --context west -n {NAMESPACE} exec {} -c agent -- drbdsetup show",
            name(&agent)
        );
        let settings = user(&show).await?;
        let found = settings
            .lines()
            .filter(|line| line.trim().starts_with("quorum ") && !line.contains("off;"))
            .count();
        ensure!(
            found == expected,
            "{found} of {} devices have a quorum",
            disks::ALL.len()
        );
        Ok(())
    })
    .await
}

/// Drops all packets between the nodes of east and of west, or stops doing so. The control planes are not affected.
async fn set_link(up: bool) -> anyhow::Result<()> {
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
    nodes::run(PRIMARY, &format!("echo '{rules}' | nft --file -"))
        .await
        .map(drop)
}
