//! Runs the witness of each group in a task of its own: guests are paused while it decides, so it waits in no queue.

mod observe;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::meta;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::annotations::ALLOW_SINGLE_SITE;
use farshore_site_recovery_api::meta::managers;
use farshore_site_recovery_api::witness::WitnessState;
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone,
};
use farshore_site_recovery_core::group::is_mirror;
use farshore_site_recovery_core::witness::{Memory, Step, Which, decide};
use farshore_site_recovery_core::zone::READ_TIMEOUT;
use futures::stream::FuturesUnordered;
use futures::{StreamExt, stream};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::hub::Hub;

/// The longest time between two looks for groups.
const PERIOD: Duration = Duration::from_secs(60);
/// The shortest time between two rounds of a group. A change of roles wakes it once for each member.
const PAUSE: Duration = Duration::from_millis(100);
const AFTER_ERROR: Duration = Duration::from_secs(1);
/// Steps that run at a time.
const AT_ONCE: usize = 32;

/// Never ends.
pub(crate) async fn follow(hub: &Hub) {
    let hub = &hub.with(|frame| frame.with_manager(managers::PG_SYNC));
    let (mut running, mut tasks) = (BTreeSet::new(), FuturesUnordered::new());
    loop {
        let (frame, changed) = hub.following("witnesses");
        let watching = hub.with(|_| frame.cached().needing_only(""));
        let wanted = async {
            let wanted = wanted(&watching).await;
            let new = Vec::from_iter(wanted.into_iter().filter(|it| !running.contains(it)));
            if new.is_empty() {
                let _ = timeout(PERIOD, changed).await;
                sleep(PAUSE).await;
            }
            new
        };
        tokio::select! {
            biased;
            Some(ended) = tasks.next() => drop(running.remove(&ended)),
            new = wanted => for name in new {
                running.insert(name.clone());
                tasks.push(Box::pin(follow_group(hub, name)));
            },
        }
    }
}

/// The groups that ask for a witness, or have something left of one.
async fn wanted(hub: &Hub) -> BTreeSet<String> {
    let asks = |group: Arc<ProtectionGroup>| {
        let has_record = group.status.as_ref().is_some_and(|it| it.witness.is_some());
        let asks = group.spec.witness.is_some() || has_record;
        (asks && !is_mirror(&group)).then(|| meta::name(&group.metadata).to_owned())
    };
    let groups = hub.objects::<ProtectionGroup>().shared();
    let groups = groups.wake_on(&["/spec/witness"]);
    let mut names = BTreeSet::from_iter(groups.filter_map("", asks).await.unwrap_or_default());
    if let Ok(Some(zone)) = hub.read_zone().await {
        for cluster in &zone.spec.clusters {
            let cluster = hub.cluster_to_read(&zone, cluster).await;
            names.extend(observe::groups_with_orders(hub, &cluster).await);
        }
    }
    names
}

/// Returns the name when nothing of a witness is wanted or left.
async fn follow_group(hub: &Hub, name: String) -> String {
    let process = format!("{}/{}", hub.process().identity, hub.now().as_nanosecond());
    let (mut memory, task) = (Memory::new(process), format!("witness of {name}"));
    loop {
        let (frame, changed) = hub.following(&task);
        // A site that is known to be unreachable is not waited for.
        let watching = hub.with(|_| frame.cached().needing_only(""));
        let wait = match round(hub, &watching, &name, &mut memory).await {
            Ok(wait) => wait,
            Err(error) if error.is_conflict() => Some(PAUSE),
            Err(error) => {
                tracing::warn!(group = name, %error, "the witness's round failed");
                Some(AFTER_ERROR)
            }
        };
        sleep(PAUSE).await;
        let Some(wait) = wait else { return name };
        let _ = timeout(wait.saturating_sub(PAUSE), changed).await;
    }
}

/// What is read through `watching` starts the next round.
async fn round(
    hub: &Hub,
    watching: &Hub,
    name: &str,
    memory: &mut Memory,
) -> Result<Option<Duration>, ReconcileError> {
    let Some(zone) = watching.read_zone().await? else {
        return Ok(Some(PERIOD));
    };
    let mut seen = observe::observe(watching, &zone, name).await?;
    let mut decision = decide(&seen, memory, hub.now());
    // A site that has just been lost still looks healthy in the caches. A release would forfeit the failover from it, and a
    // takeover by it would keep the guests paused.
    let states = [seen.status(), decision.status.as_ref()].map(|it| it.map(|it| it.state));
    let relies_on = match states {
        [Some(WitnessState::Armed), Some(WitnessState::Released)] => Some(Which::Primary),
        [Some(WitnessState::Armed), Some(WitnessState::TakenOver)] => Some(Which::Standby),
        _ => None,
    };
    if let Some(which) = relies_on
        && observe::has_lost(watching, &zone, &mut seen, which).await
    {
        decision = decide(&seen, memory, hub.now());
    }
    if let Some(group) = &seen.group {
        let conditions = group.status.as_ref().map_or(&[][..], |it| &it.conditions);
        let before = json!({"witness": seen.status(), "conditions": conditions});
        let after = json!({"witness": decision.status, "conditions": decision.conditions});
        let groups = hub.objects::<ProtectionGroup>();
        groups
            .patch_status(&mut group.metadata.clone(), &before, &after)
            .await?;
        memory.saw(decision.status.as_ref());
        hub.publish(&**group, &decision.notes).await;
    }
    let (steps, hub) = (&decision.steps, &hub.with(|frame| frame.needing_only("")));
    // By index: a closure over references would keep the future from being Send.
    let runs = stream::iter(0..steps.len()).map(|at| run(hub, &zone, &steps[at]));
    let mut results = runs.buffered(AT_ONCE).enumerate();
    let mut outcome = Ok(decision.requeue);
    // A site that has just been lost must not hold up the next decision.
    while let Ok(Some((at, result))) = timeout(READ_TIMEOUT, results.next()).await {
        match result {
            Ok(()) => memory.done(&steps[at]),
            Err(error) => {
                memory.failed(&steps[at], &error.0);
                outcome = outcome.and(Err(error));
            }
        }
    }
    outcome
}

async fn run(hub: &Hub, zone: &ProtectionZone, step: &Step) -> Result<(), ReconcileError> {
    let requests = hub.objects::<ProtectionRequest>();
    match step {
        Step::Order {
            cluster,
            namespace,
            name,
            patch,
        } => {
            let missing = || ReconcileError::new(format!("cluster {cluster} is not in the zone"));
            let cluster = hub
                .with(|frame| frame.cached())
                .cluster(zone, zone.cluster(cluster).ok_or_else(missing)?)
                .await;
            cluster
                .objects::<DRBDResource>(namespace)
                .merge(name, patch)
                .await
        }
        Step::FailOver { request, .. } => hub
            .objects::<FailoverRequest>()
            .create(request)
            .await
            .map(drop),
        Step::EndSingleSite { request } => {
            let patch = json!({"metadata": {"annotations": {ALLOW_SINGLE_SITE: null}}});
            requests.merge(request, &patch).await
        }
    }
}
