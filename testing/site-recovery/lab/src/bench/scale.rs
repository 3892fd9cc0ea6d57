//! Protects many VMs in groups, idles, and fails all groups over at once: planned, in turns with the floor, and unplanned.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use farshore_lab::bench::cost::{Cost, note_peaks};
use farshore_lab::bench::{delayed, operator_program, real_time};
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{items, text};
use farshore_lab::profile::Profile;
use farshore_lab::servers::ServerKind;
use farshore_lab::wait::TIMEOUT;
use farshore_workload::MARK_DELAY;
use futures::future::LocalBoxFuture;
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::downtime::Instances;
use super::report::{Comparison, Phase, Report};
use super::rounds::{self, fail_over, has_every_write, settle};
use super::setup::{SETTLE, all_ready, create_all, create_groups, many_vms, protect_all, sized};
use crate::lab::SiteRecoveryLab;
use crate::user::User;

const ZONE: &str = "metro";
/// Long enough for every periodic task but the slowest.
const IDLE: Duration = Duration::from_secs(60);

/// What is measured.
#[derive(Clone, Copy)]
pub struct Scale {
    /// Number of VMs.
    pub vms: usize,
    /// Number of groups that they are divided into.
    pub groups: usize,
}

/// Runs in real time, with each control plane as a program of its own. The hub hears the sites `latency` late.
pub fn run(
    scale: Scale,
    rounds: usize,
    engine: ServerKind,
    latency: Duration,
) -> LocalBoxFuture<'static, Result<Report>> {
    Box::pin(async move {
        let (program, (options, _dir)) = (operator_program("site-recovery")?, real_time()?);
        let options = sized(LabOptions { engine, ..options }, scale.vms);
        let shutdown = CancellationToken::new();
        let _end = shutdown.clone().drop_guard();
        let lab = SiteRecoveryLab::bare(options, shutdown.clone()).await?;
        lab.processes.subprocesses().with(program);
        lab.install_zone_controller(true).await?;
        let report = async {
            create_zone(&User::new(&lab, ZONE), latency, shutdown).await?;
            all_steps(&lab, scale, rounds).await
        };
        let report = report.await;
        lab.clusters
            .values()
            .for_each(|cluster| cluster.server.stop());
        report
    })
}

/// The same under tokio's paused clock. In the quick profile, only its counts mean something.
pub fn in_virtual_time(
    scale: Scale,
    rounds: usize,
    profile: Profile,
) -> LocalBoxFuture<'static, Result<Report>> {
    Box::pin(async move {
        let options = sized(LabOptions::virtual_time(1).with_profile(profile), scale.vms);
        let lab = SiteRecoveryLab::start(options, CancellationToken::new()).await?;
        User::new(&lab, ZONE).create_zone().await?;
        all_steps(&lab, scale, rounds).await
    })
}

async fn create_zone(user: &User<'_>, latency: Duration, end: CancellationToken) -> Result<()> {
    user.create_credentials().await?;
    let zone = user.zone_manifest();
    for cluster in items(&zone["spec"]["clusters"]).filter(|_| !latency.is_zero()) {
        let (secrets, name) = (
            user.hub("Secret"),
            text(&cluster["kubeconfigSecretRef"]["name"]),
        );
        let endpoint = user.lab.wire.endpoint(text(&cluster["name"]));
        let url = endpoint.context("the zone names an unknown cluster")?.url;
        let stored =
            BASE64_STANDARD.decode(text(&secrets.get(name).await?["data"]["kubeconfig"]))?;
        let far =
            String::from_utf8(stored)?.replace(&url, &delayed(&url, latency, end.clone()).await?);
        let patch = json!({"data": {"kubeconfig": BASE64_STANDARD.encode(far)}});
        secrets.patch(name, patch).await?;
    }
    user.apply("hub", &zone).await?;
    user.zone_condition("Ready", "True").await
}

/// The cost of each group's second point, and how many are partial. The first also marks the DRBDResources.
async fn point_cost(user: &User<'_>, groups: &[String], vms: usize) -> Result<(Cost, usize)> {
    let hub = user.hub("ProtectionGroup");
    let set = async |settings: Value| {
        for group in groups {
            hub.patch(group, json!({"spec": {"recoveryPoints": settings}}))
                .await?;
        }
        anyhow::Ok(())
    };
    let limit = TIMEOUT + user.lab.profile.figures().snapshot_time * vms as u32;
    let taken = async |count: usize| {
        let has = |group: &Value| items(&group["status"]["recoveryPoints"]).len() >= count;
        let mut partial = 0;
        for group in groups {
            let group = hub
                .until(group, (Duration::from_secs(1), limit), &has)
                .await?;
            partial += usize::from(
                items(&group["status"]["recoveryPoints"]).any(|p| p["partial"] == true),
            );
        }
        ensure!(
            partial == 0 || !user.lab.profile.is_quick(),
            "{partial} groups have a partial point"
        );
        anyhow::Ok(partial)
    };
    crate::points::allow(user.lab).await?;
    set(json!({"schedule": "@yearly", "retention": "24h"})).await?;
    taken(1).await?;
    // An interval counts from 1970, so this one has a single tick.
    let wait = 3 * SETTLE;
    let tick = user.lab.clock.now().as_second() + wait.as_secs() as i64 + 2;
    let before_tick = sleep(wait);
    set(json!({"schedule": format!("@every {tick}s")})).await?;
    before_tick.await;
    Cost::of(user.lab, taken(2)).await
}

async fn all_steps(lab: &SiteRecoveryLab, scale: Scale, rounds: usize) -> Result<Report> {
    let count = scale.vms;
    let (user, vms) = (&User::new(lab, ZONE), &many_vms(count, lab.profile));
    let mut peak_mib = BTreeMap::new();
    let progress = |step: &str| {
        if !lab.clock.is_virtual() {
            eprintln!("{step}");
        }
    };
    progress("Creating the VMs");
    create_all(user, vms).await?;
    progress("Protecting");
    let (protect, ()) = Cost::of(lab, protect_all(user, vms)).await?;
    let groups = &create_groups(user, vms, scale.groups).await?;
    progress("Idling for a minute");
    let (idle, ()) = Cost::of(lab, async {
        sleep(IDLE).await;
        Ok(())
    })
    .await?;

    progress("Planned failover");
    let instances = Instances::watch(lab, Some("east"), "west", count);
    let failover = fail_over(user, groups, "planned", "west", "planned");
    let planned = Cost::of(lab, instances.during(failover)).await?;
    let marks = sleep(MARK_DELAY);
    has_every_write(user, "west", vms).await?;
    all_ready(user, groups).await?;
    marks.await;
    note_peaks(lab, &mut peak_mib)?;

    let mut pairs = Vec::new();
    for round in 1..=rounds {
        progress(&format!("Round {round}: two failovers, and two floors"));
        let failovers = rounds::failovers(user, groups, vms, round).await?;
        // The floors end the managers' processes.
        note_peaks(lab, &mut peak_mib)?;
        let floors = rounds::floors(user, groups, vms).await?;
        for (failover, floor) in failovers.into_iter().zip(floors) {
            let (took, least) = (failover.seconds, floor.seconds);
            progress(&format!("  failover {took:.1} s, floor {least:.1} s"));
            pairs.push((failover, floor));
        }
    }

    progress("Unplanned failover");
    settle(lab).await?;
    lab.set_site("west", false).await?;
    // A site without power does not refuse a connection: it lets every request wait.
    let lost = &lab.cluster("west").server;
    lost.set_latency(Duration::from_secs(3600));
    lost.set_down(false);
    let instances = Instances::watch(lab, None, "east", count);
    let failover = fail_over(user, groups, "unplanned", "east", "unplanned");
    let unplanned = Cost::of(lab, instances.during(failover)).await?;
    has_every_write(user, "east", vms).await?;
    note_peaks(lab, &mut peak_mib)?;

    // Points come after the failovers and the peaks of memory, which are those of a zone without them.
    progress("Resyncing, and taking recovery points");
    lost.set_down(true);
    lost.set_latency(Duration::ZERO);
    lab.set_site("west", true).await?;
    for vm in vms {
        user.protected(vm).await?;
    }
    all_ready(user, groups).await?;
    let (point, partial_points) = point_cost(user, groups, count).await?;

    Ok(Report {
        profile: lab.profile,
        partial_points,
        vms: count,
        groups: scale.groups,
        protect: Phase::new(protect, count),
        idle: Phase::new(idle, count),
        point: Phase::new(point, count),
        planned: Phase::of_failover(planned, count),
        unplanned: Phase::of_failover(unplanned, count),
        comparison: Comparison::new(pairs),
        peak_mib,
    })
}
