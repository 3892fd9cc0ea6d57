//! Protects many VMs in groups, idles, fails all groups over at once, planned and unplanned, and measures the floor.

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
use farshore_lab::topology::{SITES, node_names};
use farshore_lab::wait::TIMEOUT;
use futures::future::{LocalBoxFuture, try_join_all};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::downtime::Instances;
use super::floor;
use super::report::{Phase, Report};
use crate::lab::SiteRecoveryLab;
use crate::user::{User, Vm, wait_for_guest};

const ZONE: &str = "metro";
/// FailoverRequests that are created at a time.
const AT_ONCE: usize = 16;
const VMS_PER_NODE: usize = 50;
/// Long enough for every periodic task but the slowest.
const IDLE: Duration = Duration::from_secs(60);
/// What follows a step by itself has ended after this time.
const SETTLE: Duration = Duration::from_secs(10);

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
            all_steps(&lab, scale).await
        };
        let report = report.await;
        lab.clusters
            .values()
            .for_each(|cluster| cluster.server.stop());
        report
    })
}

/// The same under tokio's paused clock. In the quick profile, only its counts mean something.
pub fn in_virtual_time(scale: Scale, profile: Profile) -> LocalBoxFuture<'static, Result<Report>> {
    Box::pin(async move {
        let options = sized(LabOptions::virtual_time(1).with_profile(profile), scale.vms);
        let lab = SiteRecoveryLab::start(options, CancellationToken::new()).await?;
        User::new(&lab, ZONE).create_zone().await?;
        all_steps(&lab, scale).await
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

/// Asks all groups at once, and waits until each has completed.
async fn fail_over(user: &User<'_>, groups: &[String], target: &str, type_: &str) -> Result<()> {
    let name = |group: &String| format!("{group}-to-{target}");
    let create = async |group: &String| {
        let mut manifest = user.failover_manifest(&name(group), group, target);
        manifest["spec"]["failoverType"] = json!(type_);
        user.apply("hub", &manifest).await.map(drop)
    };
    let all = stream::iter(groups).map(Ok);
    all.try_for_each_concurrent(AT_ONCE, create).await?;
    for group in groups {
        user.failover_completed(&name(group)).await?;
    }
    Ok(())
}

async fn all_ready(user: &User<'_>, groups: &[String]) -> Result<()> {
    for group in groups {
        user.group_ready(group).await?;
    }
    sleep(SETTLE).await;
    Ok(())
}

/// The cost of each group's second point, and how many are partial. The first also marks the DRBDResources.
/// Points are off again afterwards.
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
    let (cost, partial) = Cost::of(user.lab, taken(2)).await?;
    set(Value::Null).await?;
    // It would slow down every write of the floor.
    for site in SITES {
        let bindings = (user.lab).objects(site, "ValidatingAdmissionPolicyBinding", "");
        bindings.delete("site-recovery-points").await?;
    }
    sleep(SETTLE).await;
    Ok((cost, partial))
}

async fn all_steps(lab: &SiteRecoveryLab, scale: Scale) -> Result<Report> {
    let count = scale.vms;
    let (user, vms) = (&User::new(lab, ZONE), &many_vms(count, lab.profile));
    let mut peak_mib = BTreeMap::new();
    let begin = |step: &str| {
        if !lab.clock.is_virtual() {
            eprintln!("{step}");
        }
    };
    begin("Creating the VMs");
    create_all(user, vms).await?;
    begin("Protecting");
    let (protect, ()) = Cost::of(lab, protect_all(user, vms)).await?;
    let groups = &create_groups(user, vms, scale.groups).await?;
    begin("Idling for a minute");
    let (idle, ()) = Cost::of(lab, async {
        sleep(IDLE).await;
        Ok(())
    })
    .await?;

    begin("Planned failover");
    let instances = Instances::watch(lab, Some("east"), "west", count);
    let failover = fail_over(user, groups, "west", "planned");
    let planned = Cost::of(lab, instances.during(failover)).await?;
    has_every_write(user, "west", vms).await?;
    all_ready(user, groups).await?;
    note_peaks(lab, &mut peak_mib)?;

    begin("Unplanned failover");
    lab.set_site("west", false).await?;
    // A site without power does not refuse a connection: it lets every request wait.
    let lost = &lab.cluster("west").server;
    lost.set_latency(Duration::from_secs(3600));
    lost.set_down(false);
    let instances = Instances::watch(lab, None, "east", count);
    let failover = fail_over(user, groups, "east", "unplanned");
    let unplanned = Cost::of(lab, instances.during(failover)).await?;
    has_every_write(user, "east", vms).await?;
    note_peaks(lab, &mut peak_mib)?;

    // Points come after the failovers and the peaks of memory, which are those of a zone without them.
    begin("Resyncing, and taking recovery points");
    lost.set_down(true);
    lost.set_latency(Duration::ZERO);
    lab.set_site("west", true).await?;
    floor::resynced(user, count).await?;
    all_ready(user, groups).await?;
    let (point, partial_points) = point_cost(user, groups, count).await?;

    // The floor comes last, because it removes the control plane.
    begin("Measuring the floor");
    all_ready(user, groups).await?;
    floor::prepare(user).await?;
    // Not measured: it includes the backoff of the simulators whose site was down.
    floor::run(user, "east", "west").await?;
    sleep(SETTLE).await;
    let floor = floor::run(user, "west", "east").await?.as_secs_f64();
    has_every_write(user, "east", vms).await?;
    Ok(Report {
        profile: lab.profile,
        partial_points,
        vms: count,
        groups: scale.groups,
        protect: Phase::new(protect, count),
        idle: Phase::new(idle, count),
        point: Phase::new(point, count),
        planned: Phase::of_failover(planned, count, floor),
        unplanned: Phase::of_failover(unplanned, count, floor),
        peak_mib,
    })
}

async fn has_every_write(user: &User<'_>, cluster: &str, vms: &[Vm]) -> Result<()> {
    for vm in vms {
        user.vm_runs(cluster, vm).await?;
        for (disk, verdict) in user.verify(cluster, vm).await? {
            let is_whole = verdict.is_complete() && verdict.present > 0;
            ensure!(
                is_whole,
                "disk {disk} of VM {} has lost data: {verdict:?}",
                vm.key()
            );
        }
    }
    Ok(())
}

fn nodes(count: usize) -> usize {
    count.div_ceil(VMS_PER_NODE)
}

pub(super) fn sized(mut options: LabOptions, count: usize) -> LabOptions {
    options.nodes = nodes(count);
    // The writes of the guests are not what is measured.
    options.timings.guest_write = Duration::from_secs(30);
    options
}

fn many_vms(count: usize, profile: Profile) -> Vec<Vm> {
    let mib = if profile.is_quick() { 4 } else { 1024 };
    Vec::from_iter((0..count).map(|i| Vm::new("shop", &format!("vm{i:04}"), 1, mib)))
}

async fn create(user: &User<'_>, vm: &Vm) -> Result<()> {
    if user.lab.profile.is_quick() {
        return user.create_vm("east", vm).await;
    }
    user.create_vm_with("east", vm, |_| {}, wait_for_guest)
        .await?;
    user.vm_runs("east", vm).await
}

pub(super) async fn create_all(user: &User<'_>, vms: &[Vm]) -> Result<()> {
    let (count, nodes) = (nodes(vms.len()), user.lab.objects("east", "Node", ""));
    // The lab's scheduler takes the first node that fits.
    let only = async |open: Option<usize>| {
        for (at, node) in node_names("east", count).enumerate() {
            let cordoned = open.is_some_and(|open| open != at);
            nodes
                .patch(&node, json!({"spec": {"unschedulable": cordoned}}))
                .await?;
        }
        anyhow::Ok(())
    };
    for (batch, some) in vms.chunks(VMS_PER_NODE).enumerate() {
        only(Some(batch % count)).await?;
        try_join_all(some.iter().map(|vm| create(user, vm))).await?;
    }
    only(None).await
}

/// Protects a node's VMs at a time, as folders of manifests would.
pub(super) async fn protect_all(user: &User<'_>, vms: &[Vm]) -> Result<()> {
    for some in vms.chunks(VMS_PER_NODE) {
        for vm in some {
            user.apply("hub", &user.protection_manifest(vm, "east", "Online"))
                .await?;
        }
        for vm in some {
            user.protected(vm).await?;
        }
    }
    Ok(())
}

/// Divides the VMs into so many groups, and returns their names once they are ready.
pub(super) async fn create_groups(
    user: &User<'_>,
    vms: &[Vm],
    count: usize,
) -> Result<Vec<String>> {
    let groups = Vec::from_iter((0..count).map(|n| format!("shop-{n:04}")));
    for (n, group) in groups.iter().enumerate() {
        let members = &vms[n * vms.len() / count..(n + 1) * vms.len() / count];
        user.apply("hub", &user.group_manifest(group, members))
            .await?;
    }
    all_ready(user, &groups).await?;
    Ok(groups)
}
