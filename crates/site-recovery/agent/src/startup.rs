//! The startup taint of the node: set when the agent starts, unless everything is in order already;
//! removed when it is, or at a deadline, so that one broken pair does not idle a node for ever.

use std::time::Duration;

use farshore_common::{Note, words};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::taints;
use farshore_site_recovery_core::drbd::node::taint::converged;
use farshore_site_recovery_core::drbd::node::{kernel_name, leftovers};
use k8s_openapi::api::core::v1::{Node, Taint};
use kube::ResourceExt;
use serde_json::json;
use tokio::time::Instant;

use crate::context::Agent;
use crate::observe;

const EFFECT: &str = "NoSchedule";
/// Pause after the API server did not answer, and between two looks without news.
const PAUSE: Duration = Duration::from_secs(5);

/// Guards the node until DRBD has converged on it.
pub(crate) async fn guard(agent: &Agent, limit: Duration) {
    let deadline = Instant::now() + limit;
    let mut news = agent.memory.kernel.subscribe();
    loop {
        let late = Instant::now() >= deadline;
        match look(agent).await {
            Ok(waiting) if waiting.is_empty() || late => match set_taint(agent, false).await {
                Ok(node) => {
                    if !waiting.is_empty() {
                        warn(agent, limit, &node, &waiting).await;
                    }
                    return;
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot remove the startup taint; retrying in {} s", PAUSE.as_secs())
                }
            },
            Ok(_) => {
                if let Err(error) = set_taint(agent, true).await {
                    tracing::warn!(%error, "cannot set the startup taint; retrying in {} s", PAUSE.as_secs());
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot tell whether DRBD has converged; retrying in {} s", PAUSE.as_secs())
            }
        }
        tokio::select! {
            biased;
            () = tokio::time::sleep(PAUSE) => {}
            changed = news.changed() => {
                if changed.is_err() {
                    return;
                }
                // At once, but not at every step of a sync.
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }
}

/// Resources of this node that have not converged. Takes down what was given up while no agent ran.
async fn look(agent: &Agent) -> Result<Vec<String>, ReconcileError> {
    let Agent { kernel, memory, .. } = agent;
    // What the kernel does not tell has not converged.
    let states = kernel.status().await.unwrap_or_default();
    let bound = observe::bound_to(agent).await?;
    for resource in leftovers::among(&states, &bound) {
        // A new DRBDResource of its name sees to it, and may have taken its place by now.
        if bound
            .iter()
            .any(|r| r.spec.all_volumes().any(|v| kernel_name(r, v) == resource))
        {
            continue;
        }
        match kernel.down(&resource).await {
            Ok(()) => tracing::info!(
                resource,
                "took down a DRBD resource that has no DRBDResource"
            ),
            Err(error) => {
                tracing::warn!(resource, %error, "cannot take down a DRBD resource that has no DRBDResource; retrying when its port is needed")
            }
        }
    }
    let mut waiting = Vec::new();
    for resource in &bound {
        memory.knows(resource);
        if !converged(resource, &states) {
            waiting.push(format!(
                "{}/{}",
                resource.namespace().unwrap_or_default(),
                resource.name_any()
            ));
        }
    }
    Ok(waiting)
}

/// Sets or removes the taint, if it is not so already; a node that does not exist has none.
async fn set_taint(agent: &Agent, wanted: bool) -> Result<Option<Node>, ReconcileError> {
    let nodes = agent.own::<Node>("");
    let Some(mut node) = nodes.get(&agent.node).await? else {
        return Ok(None);
    };
    let mut all = node
        .spec
        .as_ref()
        .and_then(|s| s.taints.clone())
        .unwrap_or_default();
    let ours = |t: &Taint| t.key == taints::NOT_READY && t.effect == EFFECT;
    if all.iter().any(ours) == wanted {
        return Ok(Some(node));
    }
    if wanted {
        all.push(Taint {
            key: taints::NOT_READY.into(),
            effect: EFFECT.into(),
            ..Taint::default()
        });
    } else {
        all.retain(|t| !ours(t));
    }
    // The list is replaced as a whole: whoever changed it meanwhile must not be undone.
    nodes
        .patch(&mut node.metadata, json!({"spec": {"taints": all}}))
        .await?;
    Ok(Some(node))
}

async fn warn(agent: &Agent, limit: Duration, node: &Option<Node>, waiting: &[String]) {
    let Some(node) = node else { return };
    let message = format!(
        "Node {} accepts VMs although DRBD has not converged within {} s: DRBDResource {}. Run: kubectl describe drbdr -A",
        agent.node,
        limit.as_secs(),
        words::list(waiting)
    );
    agent
        .publish(node, &[Note::warning("StartupDeadline", message)])
        .await;
}
