//! The story of `--point-cut`: the primary site loses power while a recovery point holds the replicas of a VM with two disks.
//! The user then does only what `kubectl dr status` prints.

use anyhow::{Context, ensure};
use serde_json::Value;

use super::checks;
use super::points::{DISKS, counts};
use super::user::{IN_ZONE, PLANS, show};
use crate::api::{Api, condition, items, name, text};
use crate::layout::Cluster::{East, Hub, West};
use crate::shell::{self, progress, until};
use crate::{clusters, ledger, topolvm};

const RESOURCES: &str = "/apis/siterecovery.trilio.io/v1alpha1/drbdresources";

pub async fn cut() -> anyhow::Result<()> {
    let west = Api::new(West, "admin").await?;
    progress("  West's snapshotter is down, so a point stays in its hold");
    topolvm::stop_snapshotter(West).await?;
    show("kubectl dr points pg/shop --every 1h --keep 1d --yes").await?;
    let hold = until("a point to hold the replicas", async || {
        current_hold(&west).await
    })
    .await?;
    let held = replicas().await?;
    until("writes that west does not get", async || {
        let written = counts(|disk| disk.acknowledged)?;
        let is_ahead = written.iter().zip(&held).all(|(now, held)| now > held);
        ensure!(is_ahead, "the VM has {written:?} blocks, and west {held:?}");
        Ok(())
    })
    .await?;

    progress("  East loses power: its nodes and its control plane");
    clusters::power_off(East).await?;
    let after = current_hold(&west).await;
    ensure!(
        after.context("the cut has missed the hold")? == hold,
        "the cut has met another hold"
    );
    let now = replicas().await?;
    ensure!(
        now == held,
        "the held replicas have changed from {held:?} to {now:?} blocks"
    );
    progress(&format!(
        "  ok  the cut fell into the hold: west stands at {held:?} blocks, and {:?} were acknowledged",
        counts(|disk| disk.acknowledged)?
    ));
    for (disk, blocks) in DISKS.into_iter().zip(held) {
        ledger::expect_restore(&disk.name(), blocks)?;
    }
    topolvm::start_snapshotter(West)
}

pub async fn follow_status() -> anyhow::Result<()> {
    let commands = until("the status to print a command", printed_commands).await?;
    show("kubectl dr status || true").await?;
    for command in commands {
        ensure!(
            !command.contains("--force"),
            "the status asks for force: {command}"
        );
        // That answers the command's question.
        show(&format!("{command} --yes 2>&1")).await?;
    }
    // The ledger requires every block from before the hold.
    checks::disks(&DISKS, West, &[West], &[West]).await?;
    let mut found = counts(|disk| disk.found)?;
    // Without QEMU, the guest writes to its devices in the order of their names: data before root.
    found.reverse();
    ensure!(
        ledger::is_one_moment(&found),
        "the disks are from different moments: {found:?}"
    );
    progress(&format!(
        "  ok  the VM has started on disks from one moment: {found:?}"
    ));
    loss_is_stated().await
}

/// The end of the hold that west's agent reports, while a point waits for both snapshots.
async fn current_hold(west: &Api) -> anyhow::Result<String> {
    let resources = west.list(RESOURCES).await?;
    let resource = resources.first().context("west has no DRBDResource")?;
    let end = text(resource, "/status/heldUntil");
    ensure!(!end.is_empty(), "replication is not held");
    let path = format!("{}/volumesnapshots", topolvm::SNAPSHOTS);
    let mut uncut = west.list(&path).await?;
    uncut.retain(|snapshot| snapshot["status"]["creationTime"].is_null());
    ensure!(
        uncut.len() == DISKS.len(),
        "{} snapshots are pending",
        uncut.len()
    );
    Ok(end.into())
}

/// How many blocks each disk has on west, below DRBD.
async fn replicas() -> anyhow::Result<Vec<u64>> {
    let mut found = Vec::new();
    for disk in DISKS {
        found.push(disk.count(&disk.backing(West).await?).await?);
    }
    Ok(found)
}

async fn printed_commands() -> anyhow::Result<Vec<String>> {
    // It also fails after it has printed a status that is incomplete.
    let printed = shell::user("kubectl dr status -o json || true").await?;
    let status: Value = serde_json::from_str(&printed).context("there is no status")?;
    let commands = items(&status, "/lostSites/0/commands");
    ensure!(
        !commands.is_empty(),
        "its lost sites are {}",
        status["lostSites"]
    );
    Ok(Vec::from_iter(
        commands.iter().map(|command| text(command, "").to_owned()),
    ))
}

/// Checks that one run of the plan has recovered the VM without a consent, and has recorded what its request lost.
async fn loss_is_stated() -> anyhow::Result<()> {
    let hub = Api::new(Hub, "admin").await?;
    let run = only(&hub, PLANS, "recoveryruns").await?;
    let request = only(&hub, IN_ZONE, "failoverrequests").await?;
    ensure!(
        run["status"]["phase"] == "Completed",
        "run {} has not completed: {}",
        name(&run),
        text(&run, "/status/message")
    );
    ensure!(
        run["spec"]["force"] != true
            && request["spec"]["force"] != true
            && items(&run, "/spec/approvals").is_empty(),
        "the run was forced or approved"
    );
    let risk = condition(&request, "DataAtRisk");
    let loss = text(risk, "/message");
    ensure!(
        risk["status"] == "True" && loss.contains("shop/app01"),
        "the request does not state the loss: {risk}"
    );
    let mut steps = items(&run, "/status/steps").iter();
    ensure!(
        steps.any(|step| text(step, "/dataLoss/message") == loss),
        "no step of the run states the loss: {loss}"
    );
    progress(&format!(
        "  ok  the plan has completed without force, and states the loss: {loss}"
    ));
    Ok(())
}

async fn only(hub: &Api, namespace: &str, resource: &str) -> anyhow::Result<Value> {
    let mut all = hub.list(&format!("{namespace}/{resource}")).await?;
    ensure!(all.len() == 1, "the hub has {} {resource}", all.len());
    Ok(all.remove(0))
}
