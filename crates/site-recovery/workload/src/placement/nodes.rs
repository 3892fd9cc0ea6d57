//! Follows the nodes that hold resources, and their agents.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::Seen;
use farshore_runtime::frame::{Frame, Objects, lock};
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::drbd::node_report::NodeReport;
use farshore_site_recovery_core::placement::{AgentState, Liveness, Node};
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1 as core;
use kube::ResourceExt;
use tokio::time::{Instant, sleep, timeout};

use crate::context::Context;
use crate::findings::Key;

/// A dead agent causes no event, so the cached Leases are looked at this often.
const TICK: Duration = Duration::from_secs(4);
/// Joins a flood of changes.
const REST: Duration = Duration::from_millis(500);
/// A Lease that was not renewed for so long is read live, because a watch that hangs looks the same as a dead agent.
const OVERDUE: Duration = Duration::from_secs(15);
const READ_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Default)]
struct Followed {
    resources: Vec<Key>,
    liveness: Liveness,
    /// The last renewal of its agent's Lease, and when that was first seen.
    renewal: Option<(Timestamp, Instant)>,
    /// What its resources were last woken for.
    announced: Option<(Option<Node>, AgentState)>,
}

/// Wakes the resources of a node whenever it or the state of its agent changes. Never ends.
pub async fn follow(cx: &Context) {
    let mut nodes: BTreeMap<String, Followed> = BTreeMap::new();
    loop {
        let (frame, mut changed) = cx.following("bound nodes");
        let frame = frame.cached().with_read_timeout(READ_TIMEOUT);
        let bound = |r: Arc<DRBDResource>| {
            let key = (r.namespace()?, r.name_any());
            Some((
                r.spec
                    .node_name
                    .clone()
                    .filter(|_| r.spec.cluster == cx.config.cluster)?,
                key,
            ))
        };
        let resources = frame.own("").wake_on(&["/spec/nodeName"]).shared();
        let listed = resources.filter_map("", bound).await;
        if let Ok(all) = &listed {
            nodes.values_mut().for_each(|node| node.resources.clear());
            for (node, key) in all.iter().cloned() {
                nodes.entry(node).or_default().resources.push(key);
            }
            nodes.retain(|_, node| !node.resources.is_empty());
            let agents = &mut lock(&cx.findings).agents;
            agents.retain(|name, _| nodes.contains_key(name));
        }
        loop {
            join_all(
                nodes
                    .iter_mut()
                    .map(|(name, node)| look(cx, &frame, name, node)),
            )
            .await;
            if timeout(TICK, &mut changed).await.is_ok() || listed.is_err() {
                break;
            }
        }
        sleep(REST).await;
    }
}

async fn look(cx: &Context, frame: &Frame, name: &str, followed: &mut Followed) {
    let is_overdue = followed.liveness.state() != AgentState::Down
        && followed
            .renewal
            .is_some_and(|(_, at)| at.elapsed() > OVERDUE);
    let leases = if is_overdue {
        leases(&frame.live())
    } else {
        leases(frame)
    };
    let nodes = frame.own::<core::Node>("").shared();
    let nodes = nodes.wake_on(&["/metadata/labels", "/spec", "/status"]);
    let lease = names::agent_lease(name);
    let (node, lease) = futures::join!(nodes.get(name), leases.get(&lease));
    // What could not be read changes nothing.
    let (Ok(node), Ok(lease)) = (node, lease) else {
        return;
    };
    let mut node = node.as_deref().map(Node::of);
    if !node.as_ref().is_some_and(|n| n.ready) {
        followed.liveness.node_down();
    }
    if let Some(node) = &mut node {
        let report = lease.as_deref().and_then(NodeReport::of);
        node.inform(report.as_ref(), cx.config.network.as_ref());
    }
    let renewed = lease.and_then(|l| Some(l.spec.as_ref()?.renew_time.as_ref()?.0));
    if renewed != followed.renewal.map(|(time, _)| time) {
        followed.renewal = renewed.map(|time| (time, Instant::now()));
    }
    followed.liveness.read(renewed, cx.now());
    let state = followed.liveness.state();
    lock(&cx.findings).agents.insert(name.into(), state);
    let found = Some((node, state));
    if followed.announced != found {
        followed.announced = found;
        for (namespace, name) in &followed.resources {
            cx.wake("DRBDResource", namespace, name);
        }
    }
}

/// They change every few seconds, so they wake no reader.
fn leases(frame: &Frame) -> Objects<Arc<Lease>> {
    frame.own::<Lease>(WORKLOAD_NAMESPACE).unwatched().shared()
}

/// The report of a node's agent.
pub async fn report(cx: &Context, node: &str) -> Seen<NodeReport> {
    match leases(&cx.cached()).get(&names::agent_lease(node)).await {
        Ok(lease) => lease
            .as_deref()
            .and_then(NodeReport::of)
            .map_or(Seen::Absent, Seen::Present),
        Err(error) => Seen::Unknown(error.0),
    }
}
