//! Site Recovery: a group with a rule, TLS and a witness. The witness is armed, has released the primary, and is armed
//! again after a takeover.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{condition, text};
use farshore_lab::recording::Recording;
use farshore_lab::topology::{SITES, peer_of};
use farshore_lab::upgrade::{OBSERVATION, Recorder, created, ensure_survived, recorded, states};
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_core::zone::replication_tls::SECRET;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::{User, Vm};
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::site_recovery::{generations, upgrade_chart};

const STORY: &str = "site-recovery-witness";
const GROUP: &str = "hub/api/protectiongroups.siterecovery.trilio.io/dr-metro/shop";

fn vm(name: &str) -> Vm {
    Vm::new("shop", name, 1, 32)
}

async fn record(release: &Path) -> Result<()> {
    let mut options = LabOptions::virtual_time(1);
    // Keeps the recorded disks small.
    options.timings.guest_write = Duration::from_secs(3);
    let lab = SiteRecoveryLab::start(options, CancellationToken::new()).await?;
    let user = User::new(&lab, "metro");
    user.create_zone().await?;
    let tls = json!({ "spec": { "tls": true } });
    let policies = user.hub("DRBDReplicationPolicy");
    policies.patch("metro-default", tls).await?;
    create_matching(&user, "east", &vm("db01")).await?;
    let mut group = user.group_manifest("shop", &[]);
    let rule = json!({ "namespaces": ["shop"], "selector": "tier=gold", "restart": "Now" });
    group["spec"] = json!({ "rule": rule });
    user.apply("hub", &group).await?;
    until_rule_protects(&user, 1).await?;
    let witness = json!({ "spec": { "witness": { "failover": "Automatic" } } });
    user.hub("ProtectionGroup").patch("shop", witness).await?;
    until_witness(&user, "Armed").await?;
    let mut recorder = Recorder::new(&lab, release.join(STORY));
    recorder.at_rest("armed").await?;

    lab.drbd.link(false);
    sleep(Duration::from_secs(25)).await;
    recorder.at_rest("released").await?;
    ensure!(recorder.last.get(GROUP)["status"]["witness"]["state"] == "Released");
    lab.drbd.link(true);
    until_witness(&user, "Armed").await?;

    lose(&user, "east").await?;
    lab.set_site("east", true).await?;
    until_witness(&user, "Armed").await?;
    sleep(OBSERVATION).await;
    recorder.at_rest("armed-again").await
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn a_witness_takes_over_tls_stays_on_and_a_rule_protects_new_vms() -> Result<()> {
    if let Some(release) = recorded::new_release() {
        Box::pin(record(&release)).await?;
    }
    for release in recorded::releases_with(STORY) {
        for (number, (file, state)) in states(&release, STORY)?.into_iter().enumerate() {
            let options = LabOptions::resuming(&state)?;
            let lab = SiteRecoveryLab::bare(options, CancellationToken::new()).await?;
            let user = User::new(&lab, "metro");
            let primary = text(&state.get(GROUP)["status"]["witness"]["activeCluster"]);
            Box::pin(upgrade(&user, &state, primary))
                .await
                .context(file.clone())?;
            if number == 0 {
                create_matching(&user, primary, &vm("web01")).await?;
                until_rule_protects(&user, 2).await.context(file)?;
            } else {
                Box::pin(lose(&user, primary)).await.context(file)?;
            }
        }
    }
    Ok(())
}

async fn upgrade(user: &User<'_>, before: &Recording, primary: &str) -> Result<()> {
    upgrade_chart(user, before).await?;
    sleep(OBSERVATION).await;
    until_witness(user, "Armed").await?;
    until_rule_protects(user, 1).await?;
    ensure_data(user, primary).await?;

    let after = user.lab.record()?;
    let instances = format!("{primary}/api/virtualmachineinstances.kubevirt.io");
    ensure_survived(&instances, before, &after)?;
    let starts = SITES.map(|site| created(user.lab, site, "virtualmachineinstances"));
    ensure!(starts == [0, 0], "VM starts: {starts:?}");
    let gaps = user.lab.guests.ledger().gaps("shop/db01");
    ensure!(gaps.is_empty(), "the upgrade suspended the VM: {gaps:?}");
    if before.get(GROUP)["status"]["witness"]["state"] != "Released" {
        let is_same = generations(before) == generations(&after);
        ensure!(is_same, "a disk was resynced");
    }
    for site in SITES {
        let key = format!("{site}/api/secrets/{WORKLOAD_NAMESPACE}/{SECRET}");
        let [was, is] = [before, &after].map(|state| &state.get(&key)["data"]);
        ensure!(was.is_object() && was == is, "{site} has a new certificate");
    }
    let resources = after.below("drbd/resources");
    let is_encrypted = |resource: &&Value| resource["config"]["tls"] == true;
    let encrypted = resources.into_values().filter(is_encrypted).count();
    ensure!(encrypted == 2, "{encrypted} of 2 replicas use TLS");
    Ok(())
}

/// Cuts the power of the primary, and waits until the witness has failed over.
async fn lose(user: &User<'_>, primary: &str) -> Result<()> {
    user.lab.set_site(primary, false).await?;
    until_witness(user, "TakenOver").await?;
    for request in user.hub("FailoverRequest").list("").await? {
        let name = text(&request["metadata"]["name"]);
        let status = json!(user.failover_ended(name).await?.status);
        ensure!(status["state"] == "Completed", "the takeover: {status}");
    }
    ensure_data(user, peer_of(primary)).await
}

async fn ensure_data(user: &User<'_>, site: &str) -> Result<()> {
    user.vm_runs(site, &vm("db01")).await?;
    for (disk, verdict) in user.verify(site, &vm("db01")).await? {
        let intact = verdict.is_complete() && verdict.present > 0;
        ensure!(intact, "{disk} on {site}: {verdict:?}");
    }
    let violations = user.lab.guests.violations();
    ensure!(violations.is_empty(), "{violations:?}");
    Ok(())
}

async fn create_matching(user: &User<'_>, site: &str, vm: &Vm) -> Result<()> {
    let gold = |machine: &mut Value| machine["metadata"]["labels"] = json!({ "tier": "gold" });
    user.create_vm_with(site, vm, |_| {}, gold).await?;
    user.vm_runs(site, vm).await
}

async fn until_rule_protects(user: &User<'_>, count: u64) -> Result<()> {
    let protects = |group: &Value| group["status"]["rule"]["protected"] == count;
    let groups = user.hub("ProtectionGroup");
    groups.until("shop", user.patience(), &protects).await?;
    user.group_ready("shop").await
}

async fn until_witness(user: &User<'_>, reason: &str) -> Result<()> {
    let has_reason = |group: &Value| condition(group, "WitnessArmed")["reason"] == reason;
    let groups = user.hub("ProtectionGroup");
    groups.until("shop", user.patience(), &has_reason).await?;
    Ok(())
}
