//! Site Recovery: a group of two VMs, before, during and after its planned failover from east to west.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_chart::{Chart, PROTECTIONZONE_CONTROLLER, Release};
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{condition, is_deleting, label, name_of, namespace_of, text};
use farshore_lab::recording::Recording;
use farshore_lab::topology::CLUSTERS;
use farshore_site_recovery_core::migrate::STEPS;
use farshore_site_recovery_core::zone::permissions::of_roles;
use farshore_site_recovery_lab::SYSTEM_NAMESPACE;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::{User, Vm};
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use farshore_lab::upgrade::{
    OBSERVATION, Recorder, created, ensure_second_run_writes_nothing, ensure_survived,
    kill_after_each_migration_write, metrics, recorded, rolled_out, states,
};

const ENGINE: &str = "site-recovery";
const ROLE: &str = "site-recovery-zone";
const SITES: [&str; 2] = ["east", "west"];
const FAILOVER: &str = "hub/api/failoverrequests.siterecovery.trilio.io/dr-metro/to-west";

fn shop() -> [Vm; 2] {
    [
        Vm::new("shop", "db01", 2, 32),
        Vm::new("shop", "web01", 1, 32),
    ]
}

async fn record(release: &Path) -> Result<()> {
    let mut options = LabOptions::virtual_time(1);
    // Keeps the recorded disks small.
    options.timings.guest_write = Duration::from_secs(3);
    let lab = SiteRecoveryLab::start(options, CancellationToken::new()).await?;
    let (user, vms) = (User::new(&lab, "metro"), shop());
    user.create_zone().await?;
    user.protect("east", &vms, "Online").await?;
    user.create_group("shop", &vms).await?;
    let mut recorder = Recorder::new(&lab, release.join(ENGINE));
    recorder.at_rest("protected").await?;

    user.apply("hub", &user.failover_manifest("to-west", "shop", "west"))
        .await?;
    let is_in = |state: &Recording, step: &str| state.get(FAILOVER)["status"]["state"] == step;
    let stopping = |state: &Recording| {
        let instances = state.objects("east", "VirtualMachineInstance");
        is_in(state, "StoppingOnSource") && instances.into_iter().any(is_deleting)
    };
    recorder.when("stopping", &stopping).await?;
    let no_primary = |state: &Recording| {
        let mut resources = state.below("drbd/resources").into_values();
        is_in(state, "PromotingTarget") && resources.all(|r| r["role"] == "Secondary")
    };
    recorder.when("promoting", &no_primary).await?;
    let starting = |state: &Recording| {
        is_in(state, "StartingOnTarget") && !state.below("west/guests").is_empty()
    };
    recorder.when("starting", &starting).await?;
    user.failover_ended("to-west").await?;
    recorder.at_rest("failed-over").await
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn no_vm_restarts_replication_ends_encrypted_and_failovers_end_and_work() -> Result<()> {
    if let Some(release) = recorded::new_release() {
        Box::pin(record(&release)).await?;
    }
    let (mut served, mut nodes) = (BTreeSet::new(), Vec::new());
    for release in recorded::releases() {
        for (number, (file, state)) in states(&release, ENGINE)?.into_iter().enumerate() {
            let lab = resume(&state).await.context(file.clone())?;
            let user = User::new(&lab, "metro");
            let upgraded = Box::pin(upgrade(&user, &state))
                .await
                .context(file.clone())?;
            served.extend(metrics::scrape(&lab, &upgraded).await?);
            let next = Box::pin(goes_on(&user, &state, &upgraded));
            served.extend(next.await.context(file)?);
            if number == 0 {
                nodes.push((release.clone(), upgraded));
            }
        }
    }
    recorded::assert_kept("metrics-site-recovery", &served);
    // The agent's commands are real processes.
    tokio::time::resume();
    #[cfg(target_os = "linux")]
    for (release, upgraded) in &nodes {
        Box::pin(super::node::check(release, upgraded)).await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn an_upgrade_survives_a_kill_after_each_write_of_the_migration() -> Result<()> {
    for release in recorded::releases() {
        // While neither site is primary.
        let (file, state) = states(&release, ENGINE)?.remove(2);
        Box::pin(upgrade_with_kills(&state)).await.context(file)?;
    }
    Ok(())
}

async fn upgrade_with_kills(before: &Recording) -> Result<()> {
    let lab = resume(before).await?;
    let (user, kills) = (
        User::new(&lab, "metro"),
        kill_after_each_migration_write(&lab),
    );
    Box::pin(upgrade(&user, before)).await?;
    ensure!(kills.count() > 1, "only {} kills", kills.count());
    ensure_second_run_writes_nothing(&lab).await?;
    let [_, target] = sites(before);
    user.fail_over("next", "shop", target).await?;
    ensure_data(&user, target).await
}

#[tokio::test(start_paused = true)]
#[ignore = "an upgrade: cargo xtask verify upgrade"]
async fn a_primary_that_is_down_blocks_no_failover_and_catches_up() -> Result<()> {
    for release in recorded::releases() {
        let (file, state) = states(&release, ENGINE)?.remove(0);
        Box::pin(upgrade_without_east(&state)).await.context(file)?;
    }
    Ok(())
}

/// East misses the upgrade, and returns with the CRDs, the role and the processes of the release.
async fn upgrade_without_east(before: &Recording) -> Result<()> {
    let lab = resume(before).await?;
    let user = User::new(&lab, "metro");
    let roles = lab.objects("east", "ClusterRole", "");
    let recorded = before.objects("east", "ClusterRole");
    let recorded = recorded
        .into_iter()
        .find(|it| name_of(it) == ROLE)
        .context("no role")?;
    roles
        .patch(ROLE, json!({"rules": recorded["rules"]}))
        .await?;
    lab.set_site("east", false).await?;
    apply_chart(&user).await?;
    rolled_out(&lab, before, &["hub", "west"]).await?;
    user.fail_over_unplanned("lost", "shop", "west").await?;
    ensure_data(&user, "west").await?;

    lab.set_site("east", true).await?;
    user.zone_condition("CRDsApplied", "True").await?;
    let zone = user.hub("ProtectionZone").get("metro").await?;
    let granted = of_roles(std::slice::from_ref(recorded));
    let is_outdated = !farshore_zone::required_permissions()?.is_subset(&granted);
    let told = condition(&zone, "PermissionsComplete");
    ensure!(
        text(&told["message"]).ends_with("--context east apply -f charts/zone-access.yaml")
            == is_outdated,
        "PermissionsComplete: {told}"
    );
    let validated = condition(&zone, "ClustersValidated");
    ensure!(validated["status"] == "True", "{validated}");
    ensure_data(&user, "west").await?;

    lab.apply_each("east", &farshore_chart::zone_access()?)
        .await?;
    rolled_out(&lab, before, &["east"]).await?;
    user.zone_condition("Ready", "True").await?;
    until_encrypted(&user).await?;
    user.group_ready("shop").await?;
    ensure_current(&lab.record()?)?;
    user.fail_over("home", "shop", "east").await?;
    ensure_data(&user, "east").await
}

/// The sites of a resumed lab have today's `zone-access.yaml`. All CRDs are as they were recorded.
async fn resume(state: &Recording) -> Result<SiteRecoveryLab> {
    SiteRecoveryLab::bare(LabOptions::resuming(state)?, CancellationToken::new()).await
}

/// No step of the migration has anything left to do on the hub's objects.
fn ensure_current(state: &Recording) -> Result<()> {
    for step in STEPS {
        for stored in state.objects("hub", step.kind) {
            let mut opened = stored.clone();
            (step.apply)(&mut opened);
            ensure!(
                opened == *stored,
                "{} {} is not migrated",
                step.kind,
                name_of(stored)
            );
        }
    }
    Ok(())
}

/// Where the VMs run once the recorded failover, if any, has ended; and the other site.
fn sites(state: &Recording) -> [&'static str; 2] {
    match state.get(FAILOVER) {
        Value::Null => ["east", "west"],
        _ => ["west", "east"],
    }
}

/// Upgrades the zone controller's chart as docs/install/upgrade.md describes.
pub(super) async fn upgrade_chart(user: &User<'_>, before: &Recording) -> Result<()> {
    apply_chart(user).await?;
    rolled_out(user.lab, before, &CLUSTERS).await?;
    user.zone_condition("Ready", "True").await
}

async fn apply_chart(user: &User<'_>) -> Result<()> {
    let release = Release {
        name: "site-recovery".into(),
        namespace: SYSTEM_NAMESPACE.into(),
    };
    // A tag of its own replaces every pod, even while today's version number is still that of the release.
    let values = json!({ "image": { "tag": "today" }, "restrictForce": false });
    for manifest in Chart::embedded(PROTECTIONZONE_CONTROLLER)?
        .with_registry("farshore")
        .render(&release, &values)?
    {
        user.apply("hub", &manifest).await?;
    }
    Ok(())
}

/// Upgrades a resumed lab, and returns the state that this leads to.
async fn upgrade(user: &User<'_>, before: &Recording) -> Result<Recording> {
    upgrade_chart(user, before).await?;
    let [primary, standby] = sites(before);
    if primary == "west" {
        let status = json!(user.failover_ended("to-west").await?.status);
        ensure!(status["state"] == "Completed", "the failover: {status}");
    }
    sleep(OBSERVATION).await;
    until_encrypted(user).await?;
    user.group_ready("shop").await?;
    for vm in shop() {
        user.protected(&vm).await?;
    }
    ensure_data(user, primary).await?;

    let after = user.lab.record()?;
    let instances = format!("{primary}/api/virtualmachineinstances.kubevirt.io");
    ensure_survived(&instances, before, &after)?;
    let starts = [primary, standby].map(|site| created(user.lab, site, "virtualmachineinstances"));
    let owed = shop().len() - before.below(&instances).len();
    ensure!(starts == [owed, 0], "VM starts: {starts:?}, not {owed}");
    ensure_no_full_resync(user.lab, before, &after)?;
    for site in SITES {
        let resources = after.objects(site, "DRBDResource");
        let constrained = resources
            .into_iter()
            .filter(|r| r["spec"]["nodeConstraints"].is_object());
        ensure!(
            constrained.count() == shop().len(),
            "{site} has VMs that anti-affinity cannot see"
        );
        ensure_survived(
            &format!("{site}/api/persistentvolumeclaims"),
            before,
            &after,
        )?;
    }
    ensure_helm_upgraded(before, &after)?;
    ensure_new_defaults(&after)?;
    ensure_current(&after)?;
    Ok(after)
}

/// Every release stored other values in these fields, although no manifest had them.
fn ensure_new_defaults(after: &Recording) -> Result<()> {
    for (kind, field, wanted) in [
        ("ProtectionRequest", "/spec/copyDependencies", json!(true)),
        (
            "DRBDReplicationPolicy",
            "/spec/net/verifyAlgorithm",
            json!("sha256"),
        ),
    ] {
        let all = after.objects("hub", kind).into_iter();
        let found = Vec::from_iter(all.map(|it| it.pointer(field)));
        ensure!(
            !found.is_empty() && found.iter().all(|it| *it == Some(&wanted)),
            "{field} of each {kind}: {found:?}"
        );
    }
    Ok(())
}

/// The next failover works, and so does unprotecting, which needs what was stored about the VMs' own disks.
/// Returns the metrics after that failover: a process counts only the failovers that it has seen end.
async fn goes_on(
    user: &User<'_>,
    before: &Recording,
    upgraded: &Recording,
) -> Result<BTreeSet<String>> {
    let [_, target] = sites(before);
    user.fail_over("next", "shop", target).await?;
    ensure_data(user, target).await?;
    let served = metrics::scrape(user.lab, upgraded).await?;
    user.api::<farshore_site_recovery_api::ProtectionGroup>()
        .delete("shop", &Default::default())
        .await?;
    for vm in shop() {
        user.unprotect(&vm).await?;
    }
    ensure_data(user, target).await?;
    Ok(served)
}

/// The VMs run on a site and only there, with every acknowledged write since before the upgrade.
async fn ensure_data(user: &User<'_>, site: &str) -> Result<()> {
    for vm in shop() {
        user.vm_runs(site, &vm).await?;
        for (disk, verdict) in user.verify(site, &vm).await? {
            let intact = verdict.is_complete() && verdict.present > 0;
            ensure!(intact, "{disk} on {site}: {verdict:?}");
        }
    }
    let violations = user.lab.guests.violations();
    ensure!(violations.is_empty(), "{violations:?}");
    Ok(())
}

/// Waits until every pair is in sync again after its switch to TLS, and checks what the kernels do.
pub(super) async fn until_encrypted(user: &User<'_>) -> Result<()> {
    let requests = user.hub("ProtectionRequest");
    let is_done = |request: &Value| {
        condition(request, "Encrypted")["reason"] == "TLS"
            && request["status"]["phase"] == "Protected"
    };
    for request in requests.list("").await? {
        requests
            .until(name_of(&request), user.patience(), &is_done)
            .await?;
    }
    let state = user.lab.record()?;
    let replicas = state.below("drbd/resources");
    ensure!(
        !replicas.is_empty() && replicas.values().all(|it| it["config"]["tls"] == true),
        "not every replica uses TLS"
    );
    Ok(())
}

/// The switch to TLS resyncs only what was written meanwhile, on the same metadata volumes.
pub(super) fn ensure_no_full_resync(
    lab: &SiteRecoveryLab,
    before: &Recording,
    after: &Recording,
) -> Result<()> {
    let (was, is) = (generations(before), generations(after));
    ensure!(
        was.keys().eq(is.keys()),
        "a disk was replaced: {was:?}, now {is:?}"
    );
    ensure!(lab.drbd.full_syncs() == 0, "a whole disk was resynced");
    Ok(())
}

/// The generation identifiers on each metadata volume. Any resync changes them, and so does new metadata.
pub(super) fn generations(state: &Recording) -> BTreeMap<&str, &Value> {
    let volumes = SITES.map(|site| state.below(&format!("{site}/volumes")));
    let all = volumes.into_iter().flatten();
    all.filter_map(|(pv, volume)| Some((pv, volume["metadata"].get("generations")?)))
        .collect()
}

/// Each recorded revision is superseded by the next, so `helm history` goes on from it.
fn ensure_helm_upgraded(before: &Recording, after: &Recording) -> Result<()> {
    for cluster in CLUSTERS {
        let mut records = before.objects(cluster, "Secret");
        records.retain(|secret| secret["type"] == "helm.sh/release.v1");
        ensure!(!records.is_empty(), "{cluster} has no Helm record");
        for record in records {
            let secrets = after.below(&format!("{cluster}/api/secrets/{}", namespace_of(record)));
            let mut revisions = secrets.into_values();
            let status = |version: u64| {
                let name = format!("sh.helm.release.v1.{}.v{version}", label(record, "name"));
                let found = revisions.find(|secret| name_of(secret) == name);
                found.map(|secret| label(secret, "status"))
            };
            let version: u64 = label(record, "version").parse()?;
            let found = [version, version + 1].map(status);
            ensure!(
                found == [Some("superseded"), Some("deployed")],
                "{} on {cluster} and its successor: {found:?}",
                name_of(record)
            );
        }
    }
    Ok(())
}
