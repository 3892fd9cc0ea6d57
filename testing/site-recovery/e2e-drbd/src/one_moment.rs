//! A failover starts a VM only on disks from one moment: the standby's real status goes into the manager's real check.

use anyhow::{Context, Result, ensure};
use farshore_common::Seen;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_core::drbd::skew::is_partly_connected;
use farshore_site_recovery_core::failover::context::FailoverContext;
use farshore_site_recovery_core::failover::{Observed, Side, preflight};
use serde_json::{from_value, json};

use crate::pair::{acknowledged, count, is_alone, numbers, settled};
use crate::site::Site;

pub async fn run(east: &Site<'_>, west: &Site<'_>, kept: impl Fn(&str)) -> Result<()> {
    blocked_port(east, west).await?;
    kept("one-moment: after one port was blocked, the loss of the site needs force");
    lost_site(east, west).await?;
    kept("one-moment: the loss of a connected site needs none");
    Ok(())
}

async fn blocked_port(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    count(east).await?;
    west.run("nft 'add table inet port; add chain inet port input { type filter hook input priority 0; }; add rule inet port input tcp dport 7000 drop; add rule inet port input tcp sport 7000 drop'").await?;
    // The standby counts only the writes that arrive after it has noticed the failure.
    west.until("has lost one connection", is_partly_connected)
        .await?;
    acknowledged(east, acknowledged(east, 0).await? + 8).await?;
    lose(east, west).await?;
    west.restart_agent().await?;
    west.until("is alone", is_alone).await?;
    let found = numbers(west)?;
    ensure!(found[0] < found[1], "the disks show one moment: {found:?}");
    let refusal = obstacle(west, false).await?;
    let refusal = refusal.with_context(|| format!("the failover accepts disks at {found:?}"))?;
    ensure!(refusal.contains("different moments"), "{refusal}");
    ensure!(obstacle(west, true).await?.is_none(), "force is refused");
    west.run("nft delete table inet port").await?;
    east.restart().await?;
    settled(east, west).await
}

async fn lost_site(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    count(east).await?;
    lose(east, west).await?;
    let found = numbers(west)?;
    ensure!(
        (0..=1).contains(&(found[0] - found[1])),
        "the disks show two moments: {found:?}"
    );
    let refusal = obstacle(west, false).await?;
    ensure!(refusal.is_none(), "{}", refusal.unwrap_or_default());
    east.restart().await?;
    settled(east, west).await
}

async fn lose(east: &Site<'_>, west: &Site<'_>) -> Result<()> {
    east.machine.lock().await.cut_power().await?;
    west.until("is alone", is_alone).await
}

/// What the disks on west put in the way of an unplanned failover, with nothing known of east.
async fn obstacle(west: &Site<'_>, force: bool) -> Result<Option<String>> {
    let object = |spec| json!({"metadata": {"name": "db01"}, "spec": spec});
    let member: ProtectionRequest = from_value(object(
        json!({"vmName": "db01", "vmNamespace": "shop", "sourceCluster": "east"}),
    ))?;
    let request = json!({"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "unplanned", "force": force});
    let seen = Observed {
        request: from_value(object(request))?,
        zone: from_value(object(json!({"clusters": []})))?,
        source: Side::unknown("east", "timed out"),
        target: Side {
            resources: Seen::Present([(member.vm(), west.resource().await?.into())].into()),
            ..Side::unknown("west", "not read")
        },
        members: vec![member.into()],
        full_at: None,
        queue_advanced_at: None,
        way_back: None,
        agents: Seen::Absent,
        neighbours: Seen::Absent,
        standby: Seen::Absent,
        running: Seen::Absent,
        changed: Default::default(),
        group: Default::default(),
        former: Default::default(),
        unresolved: Default::default(),
        lease: Default::default(),
        others: Default::default(),
        ahead: Default::default(),
        urgent: None,
        source_silent_since: None,
        queued_ahead: Default::default(),
        last_move: Default::default(),
        nodes: Default::default(),
        jobs: Default::default(),
        guests: Default::default(),
        with_new_disks: Seen::Absent,
        refusals: Default::default(),
        unrenewed: Default::default(),
        known_loss: Default::default(),
        point: Seen::Absent,
        trouble: Default::default(),
    };
    let obstacle = preflight::disks(&FailoverContext::new(&seen));
    Ok(obstacle.map(|obstacle| obstacle.problem.to_string()))
}
