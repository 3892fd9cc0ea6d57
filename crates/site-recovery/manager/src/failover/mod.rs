//! The failover-controller: carries out FailoverRequests as `farshore_site_recovery_core::failover` decides.
//!
//! Every round decides, stores the status, publishes the transitions, and then runs the steps. What a round may do
//! is stored before it begins, so a process that dies anywhere is continued by the next. A round reads its own group from
//! the caches. Before it writes, it reads live what `evidence` names, in the order that `observe` gives.

mod act;
mod evidence;
pub(crate) mod forecast;
mod members;
mod observe;
mod survey;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::{Seen, meta};
use farshore_runtime::frame::{Controller, Evidence, Frame, Pace, lock};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::failover_request::FailoverState::{
    PromotingTarget, RemovingTaints, RollingBack, RunningPreHooks, StartingOnTarget,
    StoppingOnSource, Validating,
};
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_api::{DRBDResource, FailoverRequest};
use farshore_site_recovery_core::failover::evidence::is_primary;
use farshore_site_recovery_core::failover::plan::preview;
use farshore_site_recovery_core::failover::{
    LOOK_AGAIN, Observed, Side, decide, needs, turn, unplanned,
};
use farshore_site_recovery_core::group::hub::lock_holder;
use kube::ResourceExt;
use members::Members;
use observe::{Purpose, ZoneFailovers};
use survey::Survey;
use tokio::time::{Instant, timeout};

use crate::hub::Hub;
use crate::reads;

/// Pause after another writer was first.
const AFTER_CONFLICT: Duration = Duration::from_millis(200);
/// How long the plan of an unplanned failover waits for a cluster: a site is probably lost, and a user is waiting.
const UNPLANNED_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a plan waits for instances and dry runs. It is still of use without them.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
struct Failovers {
    hub: Hub,
    /// By name, with the request's UID.
    surveys: Arc<Mutex<BTreeMap<String, (String, Survey)>>>,
    /// Held from the count of the VMs in flight until one's own are written as such.
    room: Arc<tokio::sync::Mutex<()>>,
}

impl AsMut<Frame> for Failovers {
    fn as_mut(&mut self) -> &mut Frame {
        self.hub.as_mut()
    }
}

/// The controller of FailoverRequests.
pub fn controller(hub: &Hub) -> Controller {
    let context = Failovers {
        hub: hub.clone(),
        surveys: Arc::default(),
        room: Arc::default(),
    };
    let surveys = context.surveys.clone();
    Controller::new(&context, |context, request| {
        Box::pin(reconcile(context, request))
    })
    .paced_by(pace)
    .named(managers::FAILOVER)
    .concurrency(8)
    .on_gone(move |_, name| {
        lock(&surveys).remove(&name);
        Box::pin(async {})
    })
}

/// VMs that are down come first, and of those the ones that are closest to running again.
fn pace(request: &FailoverRequest) -> Pace {
    let status = request.status.as_ref();
    let priority = match status.and_then(|s| s.state) {
        Some(state) if state.is_terminal(request.spec.queue) => return Pace::default().first(1),
        Some(PromotingTarget | StartingOnTarget | RollingBack) => 3,
        Some(StoppingOnSource | RemovingTaints) => 2,
        _ if request.spec.failover_type == FailoverType::Unplanned => 2,
        Some(_) => 1,
        None => 0,
    };
    // The mirror's reports come in batches already, and one of them ends the state.
    let awaits_mirror = match status.and_then(|s| s.state) {
        Some(StoppingOnSource) => request.spec.failover_type == FailoverType::Planned,
        state => state == Some(StartingOnTarget),
    };
    let changing = status.filter(|_| !awaits_mirror);
    // Each member is read on both sites.
    Pace::of_group(2 * changing.map_or(0, |s| s.vm_statuses.len())).first(priority)
}

/// What a request would do if it were made now, a sentence each.
pub(crate) async fn planned(
    hub: &Hub,
    request: FailoverRequest,
) -> Result<Vec<String>, ReconcileError> {
    // A lost cluster fails its first read. A slow one must not be planned as lost: the caller's deadline ends the wait.
    let limit = match request.spec.failover_type {
        FailoverType::Unplanned => UNPLANNED_TIMEOUT,
        FailoverType::Planned => Duration::MAX,
    };
    let mut seen = observe::observe(hub, request, limit, Purpose::Preview).await?;
    // It is planned as at its turn.
    seen.full_at = None;
    let mut survey = Survey::default();
    let surveyed = timeout(
        SURVEY_TIMEOUT,
        observe::add_guests(hub, &mut seen, &mut survey),
    )
    .await;
    if surveyed.is_err() {
        tracing::warn!(
            request = seen.name(),
            "planning without dry runs: they timed out"
        );
    }
    let of_group = reads::failovers(hub, seen.group_name(), seen.lease.as_ref()).await?;
    let holder = lock_holder(seen.lease.as_ref(), &of_group, hub.now());
    Ok(preview(&seen, holder, hub.now()))
}

async fn reconcile(
    context: &Failovers,
    request: FailoverRequest,
) -> Result<Requeue, ReconcileError> {
    let status = request.status.as_ref();
    let running = status.is_some_and(|s| s.start_time.is_some() && s.completion_time.is_none());
    let name = request.name_any();
    match round(context, request).await {
        Err(error) if error.is_conflict() => Ok(Requeue::After(AFTER_CONFLICT)),
        // A failover has a timeout, so its pauses must not grow.
        Err(error) if running => {
            tracing::warn!(request = name, %error, "failover round failed");
            Ok(Requeue::After(LOOK_AGAIN))
        }
        result => result,
    }
}

async fn round(context: &Failovers, request: FailoverRequest) -> Result<Requeue, ReconcileError> {
    let hub = &match request.spec.failover_type {
        FailoverType::Unplanned => context
            .hub
            .with(|frame| frame.needing_only(&request.spec.target_cluster)),
        FailoverType::Planned => context.hub.clone(),
    };
    let (mut metadata, before) = (
        request.metadata.clone(),
        request.status.clone().unwrap_or_default(),
    );
    let needs = needs(before.state, request.spec.queue);
    let mut seen = observe::observe(hub, request, Duration::MAX, Purpose::Round).await?;
    let (name, uid) = (seen.name().to_owned(), seen.uid().to_owned());
    let kept = lock(&context.surveys).get(&name).cloned();
    let kept = kept.filter(|(of, _)| *of == uid);
    let mut survey = kept.map(|(_, survey)| survey).unwrap_or_default();
    let keep = |survey: &Survey| {
        let mut all = lock(&context.surveys);
        match needs.clusters {
            true => all.insert(name.clone(), (uid.clone(), survey.clone())),
            false => all.remove(&name),
        }
    };
    if needs.clusters {
        observe::add_guests(hub, &mut seen, &mut survey).await;
        observe::add_liveness(hub, &mut seen).await;
    }
    keep(&survey);
    let mut decision = decide(&seen, hub.now());
    if matches!(before.state, Some(StoppingOnSource | RemovingTaints))
        && decision.status.state == Some(PromotingTarget)
        && !unplanned::is(&seen)
        && seen.request.point().is_none()
    {
        observe::add_new_disks(hub, &mut seen).await;
        if !(seen.with_new_disks.present()).is_some_and(|vms| vms.is_empty()) {
            decision = decide(&seen, hub.now());
        }
    }
    let is_stalled = survey.informed.is_none_or(|at| at.elapsed() >= LOOK_AGAIN);
    let is_news = decision.status != before;
    // These waits can take hours, and no VM is down for them.
    let is_patient = turn::waits(&seen.request)
        || before.state == Some(Validating) && seen.progress().is_some_and(|it| !it.is_complete());
    if needs.clusters && is_stalled && !is_news && !is_patient {
        look_past_the_caches(hub, &seen).await;
    }
    hub.rests_on(evidence::of(&seen, &before, &decision)).await;
    if is_stalled || is_news {
        survey.informed = Some(Instant::now());
        if is_news {
            survey.progressed = survey.informed;
        }
        keep(&survey);
    }
    let mut room = None;
    if needs.begins
        && matches!(
            decision.status.state,
            Some(RunningPreHooks | StoppingOnSource)
        )
    {
        room = Some(context.room.lock().await);
        seen.full_at = ZoneFailovers::read(hub).await?.full_for(&seen);
        if seen.full_at.is_some() {
            decision = decide(&seen, hub.now());
        }
    }
    let members = Members::of(&seen, &decision.status, survey.progressed);
    members.note_begin(hub, before.state);
    let requests = hub.objects::<FailoverRequest>();
    let requests = match decision.notes.is_empty() && before.state != Some(Validating) {
        true => requests.progress(&["message", "vmStatuses"]),
        false => requests,
    };
    requests
        .patch_status(&mut metadata, &before, &decision.status)
        .await?;
    drop(room);
    if metadata.resource_version != seen.request.metadata.resource_version {
        ZoneFailovers::read(hub).await?.wake_admitted(hub);
    }
    hub.publish(&seen.request, &decision.notes).await;
    // After the status, which records that a request was restored: these writes remove the evidence.
    // The mirrors come first: a refusal asks the user to delete the request, and then the patch fails.
    if needs.begins {
        act::remember(hub, &seen).await;
    }
    if let Some(patch) = seen.origin().mark() {
        requests.patch(&mut metadata, patch).await?;
    }
    // The role change of a large group takes long, and the caches replace all these objects meanwhile.
    seen.members.clear();
    seen.standby = Seen::Absent;
    for side in [&mut seen.source, &mut seen.target] {
        *side = Side::unknown(&side.cluster, "it is no longer needed");
    }
    let acted = tokio::select! {
        biased;
        acted = Box::pin(act::act(hub, &seen, &metadata, &decision.steps)) => acted,
        never = members.keep_noted(hub) => match never {},
    };
    hub.record_steps(&acted);
    match acted {
        Ok(()) => Ok(decision.requeue.into()),
        Err(error) if error.is_conflict() => Err(error),
        Err(error) => {
            tracing::warn!(request = seen.name(), %error, "failover step failed");
            Ok(Requeue::After(LOOK_AGAIN))
        }
    }
}

/// Reads live what a failover without news waits for. VMs may be down, and must not wait until a watch that hangs is noticed.
async fn look_past_the_caches(hub: &Hub, seen: &Observed) {
    let awaited = match seen.request.status.as_ref().and_then(|s| s.state) {
        Some(StoppingOnSource) => evidence::SOURCE_MIRROR,
        Some(StartingOnTarget) => evidence::TARGET_MIRROR,
        Some(PromotingTarget) if hub.reads_live(evidence::RESOURCES) => Evidence::NONE,
        Some(PromotingTarget) if is_cache_behind(hub, seen).await => evidence::RESOURCES,
        Some(PromotingTarget) => Evidence::NONE,
        _ => evidence::named(),
    };
    hub.read_live(awaited).await;
}

/// Whether the first member that is not promoted has changed on either site since it was seen.
async fn is_cache_behind(hub: &Hub, seen: &Observed) -> bool {
    let mut vms = seen.members.iter().map(|member| member.vm());
    let Some(vm) = vms.find(|vm| is_primary(&seen.target, vm).is_err()) else {
        return false;
    };
    for side in [&seen.source, &seen.target] {
        let (resource, cluster) = (side.resource(&vm), observe::reachable(hub, seen, side));
        if let Some((known, cluster)) = resource.present().zip(cluster.await) {
            let all = cluster
                .live()
                .objects::<DRBDResource>(&vm.namespace)
                .shared();
            let live = all.look(meta::name(&known.metadata)).await;
            if live.present().and_then(|live| live.resource_version()) != known.resource_version() {
                return true;
            }
        }
    }
    false
}
