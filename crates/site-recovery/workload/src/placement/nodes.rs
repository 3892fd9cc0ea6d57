//! Follows the nodes that hold resources, and their agents. It polls, because a zone credential of release 0.1.0 can grant
//! no watch of nodes or Leases: two reads for each node, whatever the number of its resources.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::Seen;
use farshore_runtime::frame::lock;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::drbd::node_report::NodeReport;
use farshore_site_recovery_core::placement::{AgentState, Liveness, Node};
use futures::FutureExt;
use futures::future::join_all;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1 as core;
use kube::ResourceExt;
use tokio::time::{Instant, sleep};

use crate::context::Context;
use crate::findings::Key;

/// A change of a node shows within 5 s.
const POLL: Duration = Duration::from_secs(4);
const READ_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a report that was read serves other reconciles.
const REPORT_LIFE: Duration = Duration::from_secs(5);

#[derive(Default)]
struct Followed {
    resources: Vec<Key>,
    liveness: Liveness,
    /// What its resources were last woken for.
    announced: Option<(Option<Node>, AgentState)>,
}

/// Wakes the resources of a node whenever it or the state of its agent changes. Never ends.
pub async fn follow(cx: &Context) {
    let mut nodes: BTreeMap<String, Followed> = BTreeMap::new();
    loop {
        let (frame, mut changed) = cx.following("bound nodes");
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
        let resources = frame.cached().own("").wake_on(&["/spec/nodeName"]).shared();
        let listed = resources.filter_map("", bound).await;
        if let Ok(all) = &listed {
            nodes.values_mut().for_each(|node| node.resources.clear());
            for (node, key) in all.iter().cloned() {
                nodes.entry(node).or_default().resources.push(key);
            }
            nodes.retain(|_, node| !node.resources.is_empty());
            let mut findings = lock(&cx.findings);
            findings.agents.retain(|name, _| nodes.contains_key(name));
            findings.nodes.retain(|name, _| nodes.contains_key(name));
        }
        loop {
            join_all(nodes.iter_mut().map(|(name, node)| poll(cx, name, node))).await;
            sleep(POLL).await;
            if listed.is_err() || (&mut changed).now_or_never().is_some() {
                break;
            }
        }
    }
}

async fn poll(cx: &Context, name: &str, followed: &mut Followed) {
    let frame = cx.with_read_timeout(READ_TIMEOUT);
    let (nodes, leases) = (
        frame.own::<core::Node>(""),
        frame.own::<Lease>(WORKLOAD_NAMESPACE),
    );
    let lease = names::agent_lease(name);
    let (node, lease) = futures::join!(nodes.get(name), leases.get(&lease));
    // What could not be read changes nothing.
    let (Ok(node), Ok(lease)) = (node, lease) else {
        return;
    };
    let report = remember(cx, name, lease.as_ref());
    let mut node = node.as_ref().map(Node::of);
    lock(&cx.findings).nodes.insert(name.into(), node.clone());
    if !node.as_ref().is_some_and(|n| n.ready) {
        followed.liveness.node_down();
    }
    if let Some(node) = &mut node {
        node.inform(report.as_ref(), cx.config.network.as_ref());
    }
    let renewed = lease.and_then(|l| Some(l.spec?.renew_time?.0));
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

/// The report of a node's agent.
pub async fn report(cx: &Context, node: &str) -> Seen<NodeReport> {
    let known = lock(&cx.findings).reports.get(node).cloned();
    let report = match known.filter(|(at, _)| at.elapsed() < REPORT_LIFE) {
        Some((_, report)) => report,
        None => match cx
            .own::<Lease>(WORKLOAD_NAMESPACE)
            .get(&names::agent_lease(node))
            .await
        {
            Ok(lease) => remember(cx, node, lease.as_ref()),
            Err(ReconcileError(cause)) => return Seen::Unknown(cause),
        },
    };
    report.map_or(Seen::Absent, Seen::Present)
}

fn remember(cx: &Context, node: &str, lease: Option<&Lease>) -> Option<NodeReport> {
    let report = lease.and_then(NodeReport::of);
    let reports = &mut lock(&cx.findings).reports;
    reports.retain(|_, (at, _)| at.elapsed() < REPORT_LIFE);
    reports.insert(node.into(), (Instant::now(), report.clone()));
    report
}
