//! The controller of one node's DRBDResources.

use std::time::Duration;

use farshore_runtime::frame::{Controller, Evidence};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_core::drbd::node::{self, Decision, Observed, Step};
use serde_json::json;

use crate::act::{self, Stopped};
use crate::context::Agent;
use crate::memory::{Key, key};
use crate::{claims, observe, restore};

/// Rounds in a row while each has steps; the next one follows after a pause.
const ROUNDS: usize = 8;
const PAUSE: Duration = Duration::from_millis(500);

pub(crate) fn controller(agent: &Agent) -> Controller {
    let own = agent.clone();
    Controller::new(agent, |agent, resource| {
        Box::pin(reconcile(agent, resource))
    })
    .concurrency(16)
    .on_gone(move |namespace, name| {
        let agent = own.clone();
        Box::pin(async move { release(&agent, &(namespace, name)).await })
    })
}

async fn reconcile(agent: &Agent, resource: DRBDResource) -> Result<Requeue, ReconcileError> {
    // One that was this node's may have moved to another, or been recreated there.
    let is_ours = |r: &DRBDResource| r.spec.node_name.as_ref() == Some(&agent.node);
    if !is_ours(&resource) && !agent.memory.has(&key(&resource)) {
        return Ok(Requeue::Change);
    }
    // A status reports the kernel, with the epoch that it answers, so a stale spec only delays it.
    agent.rests_on(Evidence::NONE).await;
    let (key, cached) = (key(&resource), agent.beside(&resource));
    let agent = &Agent {
        recent: agent.memory.recent(&key),
        ..agent.clone()
    };
    let acting = &Agent {
        frame: agent.live(),
        ..agent.clone()
    };
    let (live, mut next) = (acting.beside(&resource), Some(resource));
    for _ in 0..ROUNDS {
        let resource = match next.take() {
            None => cached.get(&key.1).await?,
            next => next,
        };
        // What is remembered of one that was torn down would keep its ports from others.
        let is_wanted = |r: &DRBDResource| is_ours(r) && !node::is_torn_down(r);
        let resource = match resource.filter(is_wanted) {
            None => live.get(&key.1).await?.filter(is_wanted),
            wanted => wanted,
        };
        let Some(resource) = resource else {
            release(agent, &key).await;
            return Ok(Requeue::Change);
        };
        agent.memory.knows(&resource);
        agent.link.free_ports_of(&resource);
        let mut seen = observe::observe(agent, resource).await?;
        let now = agent.now();
        let decision = node::decide(&seen, now);
        let changes_role = |step: &Step| matches!(step, Step::Primary { .. } | Step::Secondary(_));
        let is_ready = seen
            .volumes
            .iter()
            .all(|volume| volume.frontend && volume.error.is_none())
            && seen.anchor.as_ref().is_some_and(|anchor| anchor.running);
        if agent.recent.is_role_change() && !(is_ready && decision.steps.iter().all(changes_role)) {
            continue;
        }
        if decision.steps.is_empty() {
            let requeue = report(agent, &seen, &decision).await?;
            let again = restore::advance(agent, &seen).await?;
            return Ok(again.map_or(requeue, Requeue::After));
        }
        // Steps change the kernel, where no resourceVersion guards them.
        next = live.get(&key.1).await?;
        let version = |r: &DRBDResource| r.metadata.resource_version.clone();
        if next.as_ref().map(version) != Some(version(&seen.resource)) {
            continue;
        }
        next = None;
        agent
            .publish(&seen.resource, decision.warning.as_slice())
            .await;
        match act::act(acting, &seen.resource, &decision.steps, now).await {
            Ok(()) if decision.steps.contains(&Step::RemoveFinalizer) => {
                agent.memory.forgets(&key);
                return Ok(Requeue::Change);
            }
            // A copy takes many looks, and each reports how far it is.
            Ok(()) if matches!(decision.steps[..], [Step::Copy { .. }, ..]) => {
                return report(agent, &seen, &decision).await;
            }
            Ok(()) => {}
            Err(Stopped::Refused(failure)) => {
                seen.failure = Some(failure);
                return report(agent, &seen, &node::decide(&seen, now)).await;
            }
            Err(Stopped::Api(error)) => return Err(error),
        }
    }
    Ok(Requeue::After(PAUSE))
}

/// Forgets a resource that is no longer this node's. One that was removed while this node was unreachable is still up in
/// the kernel, and would keep its peer from its successor.
async fn release(agent: &Agent, key: &Key) {
    for resource in agent.memory.of(key) {
        if let Err(error) = agent.kernel.down(&resource).await {
            tracing::warn!(resource, %error, "cannot take down a DRBD resource that has no DRBDResource and blocks its peer. Run on this node: drbdsetup down {resource}");
        }
        agent.memory.set_applied(&resource, None);
    }
    agent.memory.forgets(key);
}

async fn report(
    agent: &Agent,
    seen: &Observed,
    decision: &Decision,
) -> Result<Requeue, ReconcileError> {
    // The spec is large, and has no part in the comparison.
    let live = json!({"metadata": seen.resource.metadata, "status": seen.resource.status});
    let status = json!(decision.status);
    if agent
        .beside(&seen.resource)
        .ensure_status(&live, status)
        .await?
    {
        agent.memory.wrote(&key(&seen.resource), agent.now());
        agent.publish(&seen.resource, &decision.notes).await;
    }
    claims::label(agent, &seen.resource).await;
    Ok(decision.requeue.into())
}
