//! The protection-controller: carries out ProtectionRequests.

mod act;
mod claims;
mod dry_runs;
mod evidence;
mod host_ports;
mod observe;
mod references;
mod role_change;
mod site;

use std::sync::Arc;
use std::time::Duration;

use farshore_common::meta;
use farshore_runtime::frame::{Controller, Frame, Pace};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::VM_STOPPED;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_core::protection::protect::dry_run;
use farshore_site_recovery_core::protection::{self, roles};

use crate::hub::{Clusters, Hub};
use crate::migrate::defaults::{self, Migration};

/// Of a request whose roles do not change. A VM that stops or starts changes some twenty times within seconds.
const PACE: Pace = Pace::every(Duration::from_millis(500));
/// The same while a failover stops or starts its VM. The failover itself looks for disks that are added meanwhile.
const DURING_FAILOVER: Pace = Pace::every(Duration::from_secs(15));
/// The fields of a status that only report progress.
const PROGRESS: &[&str] = &["message", "syncPercent", "outOfSyncBytes", "progress"];

#[derive(Clone)]
struct Protection {
    hub: Hub,
    /// Held from the read of the ports that others have until one's own are written: no two requests get the same.
    ports: Arc<tokio::sync::Mutex<host_ports::HostPorts>>,
    /// Held from counting the VMs that have a turn until one's own is reported.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// The same for the VMs that restart to be unprotected.
    removal: Arc<tokio::sync::Mutex<()>>,
}

impl AsMut<Frame> for Protection {
    fn as_mut(&mut self) -> &mut Frame {
        self.hub.as_mut()
    }
}

pub fn controller(hub: &Hub) -> Controller {
    let context = Protection {
        hub: hub.clone(),
        ports: Arc::default(),
        turn: Arc::default(),
        removal: Arc::default(),
    };
    let own = hub.clone();
    Controller::new(&context, |cx, request| Box::pin(reconcile(cx, request)))
        .paced_by(move |request| pace(&own, request))
        .named(managers::PROTECTION)
        .concurrency(16)
}

/// A role change that has begun ends before the next begins, and a VM that is down for its protection comes before those that run.
fn pace(hub: &Hub, request: &ProtectionRequest) -> Pace {
    use ProtectionPhase::{CreatingDRBD, Degraded, FailingOver, Protected, Syncing, Unprotecting};
    let is_in_failover = || hub.is_in_failover(meta::name(&request.metadata));
    match request.status.as_ref().and_then(|status| status.phase) {
        Some(FailingOver) => Pace::default().first(3),
        _ if protection::is_changing_roles(request) => Pace::default().first(2),
        Some(CreatingDRBD | Syncing) => PACE.first(1),
        _ if is_down(request) => PACE.first(2),
        Some(Unprotecting) => PACE.first(1),
        Some(Protected) if is_in_failover() => DURING_FAILOVER,
        Some(Degraded) if is_forced(request) && is_in_failover() => DURING_FAILOVER,
        // The loss of its site is reported, and its role change follows.
        Some(Degraded) if hub.is_starting_with_many(meta::name(&request.metadata)) => {
            DURING_FAILOVER
        }
        _ => PACE,
    }
}

/// Whether the request has stopped its VM, and that does not run again yet.
fn is_down(request: &ProtectionRequest) -> bool {
    request.condition(VM_STOPPED).is_some()
}

/// Whether the request is Protected as its spec says, and stays.
fn is_settled(request: &ProtectionRequest) -> bool {
    request.status.as_ref().is_some_and(|status| {
        status.phase == Some(ProtectionPhase::Protected)
            && status.observed_generation == request.metadata.generation
    }) && request.metadata.deletion_timestamp.is_none()
}

/// Whether an unplanned failover has chosen the request's source.
fn is_forced(request: &ProtectionRequest) -> bool {
    roles::is_forced(
        request,
        roles::epoch_with(request, &request.spec.source_cluster),
    )
}

async fn reconcile(cx: &Protection, request: ProtectionRequest) -> Result<Requeue, ReconcileError> {
    // The stop wakes each member, and its role change then reads the same again. That also takes the VM's last edits along.
    let name = meta::name(&request.metadata);
    if let Some(rest) = cx.hub.wait_for_role_change(name, !is_settled(&request)) {
        return Ok(Requeue::After(rest));
    }
    let hub = &match is_down(&request)
        || protection::is_changing_roles(&request) && is_forced(&request)
    {
        true => cx
            .hub
            .with(|frame| frame.needing_only(&request.spec.source_cluster)),
        false => cx.hub.clone(),
    };
    if let Some(requeue) = role_change::run(hub, &request).await? {
        return Ok(requeue);
    }
    let migration = Box::pin(defaults::of_request(hub, &request)).await?;
    if migration == Migration::Written {
        return Ok(Some(protection::MOVING).into());
    }
    let (mut seen, clusters) = observe::observe(hub, request).await?;
    let has_lost_port = Box::pin(check_ports(cx, hub, &mut seen, &clusters)).await;
    let mut ports = None;
    if has_lost_port || observe::may_choose_ports(hub, &seen.request) {
        ports = Some(cx.ports.lock().await);
        observe::add_others(hub, &mut seen).await?;
    }
    let mut turn = None;
    if let Some(work) = protection::settled::awaited_turn(&seen, hub.now()) {
        // Who finds it taken tries again at its next look. A failover must not wait here.
        turn = cx.turn.try_lock().ok();
        if turn.is_some() {
            Box::pin(observe::add_others_at_work(hub, &mut seen, work)).await?;
        }
    }
    let mut removal = None;
    if seen.request.metadata.deletion_timestamp.is_some() {
        // A failover must not wait here, and its lock keeps the removal from beginning.
        if protection::unprotect::turn::may_wait(&seen.request) && seen.lock.is_absent() {
            removal = Some(cx.removal.lock().await);
        }
        observe::add_removals(hub, &mut seen).await?;
    }
    let mut decision = protection::decide(&seen, hub.now());
    if let Some(on_hosts) = &mut ports
        && host_ports::is_any_chosen(&seen, &decision)
    {
        Box::pin(on_hosts.add(hub, &mut seen, &clusters)).await;
        decision = protection::decide(&seen, hub.now());
    }
    if protection::replace_node::begins(&decision) {
        Box::pin(add_host_ports(hub, &mut seen, &clusters)).await;
        decision = protection::decide(&seen, hub.now());
    }
    if decision.status.phase != Some(ProtectionPhase::Unprotecting) {
        drop(removal.take());
    }
    hub.rests_on(evidence::of(&seen, &decision)).await;
    let is_new = |port| !seen.request.all_volumes().any(|v| v.port == port);
    let mut volumes = decision
        .status
        .volumes
        .iter()
        .chain(&decision.status.joining);
    let ports = ports.filter(|_| volumes.any(|v| is_new(v.port)));
    if decision.status.phase == Some(ProtectionPhase::Protected)
        && decision.requeue == Some(protection::SETTLED)
        && !clusters.is_empty()
    {
        decision.requeue = Some(observe::poll_interval(&seen, &clusters));
    }
    let mut metadata = seen.request.metadata.clone();
    let is_building = (decision.status.phase).is_some_and(|phase| {
        matches!(
            phase,
            ProtectionPhase::CreatingDRBD | ProtectionPhase::Syncing
        )
    });
    decision.status.migrated = migration != Migration::Open;
    let is_paced = is_building && decision.notes.is_empty();
    if !role_change::holds_report(hub, &seen.request, &decision) {
        hub.beside(&seen.request)
            .progress(if is_paced { PROGRESS } else { &[] })
            .patch_status(&mut metadata, &seen.request.status, &decision.status)
            .await?;
    }
    drop(ports);
    drop(turn);
    drop(removal);
    hub.publish(&seen.request, &decision.notes).await;
    let acted = act::act(hub, &clusters, &seen, metadata, &decision.steps).await;
    hub.record_steps(&acted);
    acted.map(|()| decision.requeue.into())
}

/// Whether a staged pair needs another port. Only then are the ports of all other VMs added.
async fn check_ports(
    cx: &Protection,
    hub: &Hub,
    seen: &mut protection::Observed,
    clusters: &Clusters,
) -> bool {
    if !protection::protect::lost_ports::are_checked(seen) {
        return false;
    }
    cx.ports.lock().await.add(hub, seen, clusters).await;
    if protection::protect::lost_ports::first(seen).is_none() {
        return false;
    }
    for (name, side) in &mut seen.sides {
        if let Some(cluster) = clusters.get(name) {
            side.ports = observe::ports(cluster).await;
        }
    }
    true
}

/// A replica keeps its ports, so they must be free on its next node.
async fn add_host_ports(hub: &Hub, seen: &mut protection::Observed, clusters: &Clusters) {
    let mut reachable = clusters.clone();
    reachable.retain(|name, _| seen.sides[name].unknown().is_none());
    let mut found = host_ports::HostPorts::default();
    found.add(hub, seen, &reachable).await;
}

/// What the request's annotation `replace-node` would do, or why it would not. Nothing is written.
pub(crate) async fn preview_move(
    hub: &Hub,
    request: &ProtectionRequest,
) -> Result<Vec<String>, String> {
    let seen = Box::pin(observe::observe(hub, request.clone())).await;
    let unchecked = |why: ReconcileError| format!("the move cannot be checked now: {why}");
    let (mut seen, clusters) = seen.map_err(unchecked)?;
    if protection::replace_node::begins(&protection::decide(&seen, hub.now())) {
        Box::pin(add_host_ports(hub, &mut seen, &clusters)).await;
    }
    protection::replace_node::preview(&seen, hub.now())
}

/// The warnings for a new request, or why its validation would fail. Nothing is written.
pub(crate) async fn precheck(
    hub: &Hub,
    request: &ProtectionRequest,
) -> Result<Result<Vec<String>, String>, ReconcileError> {
    let mut request = request.clone();
    request.status.get_or_insert_default().phase = Some(ProtectionPhase::Validating);
    let (mut seen, mut clusters) = Box::pin(observe::observe(hub, request)).await?;
    observe::add_others(hub, &mut seen).await?;
    clusters.retain(|name, _| seen.sides[name].unknown().is_none());
    Box::pin(references::observe(&mut seen, &clusters)).await;
    let quotas = dry_runs::quotas(&seen, &clusters).await;
    Ok(dry_run::judge(&seen, &quotas, hub.now()))
}
