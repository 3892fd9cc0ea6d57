//! Reads what the eviction of a pod depends on, live.
//! Only the searches among all objects of a kind use the cache.

use std::collections::BTreeSet;
use std::sync::Arc;

use farshore_common::kubevirt::Vmi;
use farshore_common::{Seen, object};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, VmRef};
use farshore_site_recovery_core::admission::eviction::{
    Drain, Facts, is_workload_manager, judge, lacks_drbd,
};
use farshore_site_recovery_core::admission::{Asked, Change, Verdict};
use farshore_site_recovery_core::group::local::Instance;
use farshore_site_recovery_core::group::mirror_selector;
use farshore_site_recovery_core::kinds::INSTANCE;
use farshore_site_recovery_core::placement::Node;
use futures::future::join_all;
use k8s_openapi::api::core::v1::{self as core, Pod};
use serde_json::Value;

/// The eviction webhook.
pub async fn evict(frame: &Frame, asked: Asked<Value>) -> Verdict {
    let mut facts = Facts {
        pod: Seen::Absent,
        resources: Seen::Absent,
        mirrors: Seen::Absent,
        without_drbd: Seen::Absent,
        drain: Seen::Absent,
        now: frame.now(),
    };
    if let Change::Create { new } = &asked.change {
        let (namespace, name) = (object::namespace(new), object::name(new));
        if namespace == WORKLOAD_NAMESPACE {
            facts.pod = frame.own(namespace).look(name).await;
            if let Some(manager) = facts.pod.present().filter(|pod| is_workload_manager(pod)) {
                facts.resources = on_cordoned_node(frame, manager).await;
            }
        } else {
            facts.resources = frame.own(namespace).look_all("").await;
            if facts.resources.present().is_some_and(|all| !all.is_empty()) {
                facts.pod = frame.own(namespace).look(name).await;
            }
        }
        if !facts.concerned().is_empty() {
            let (mirrors, selector) = (frame.own::<ProtectionGroup>(""), mirror_selector());
            (facts.mirrors, facts.without_drbd) =
                futures::join!(mirrors.look_all(&selector), without_drbd(frame));
        }
        let primary = facts
            .concerned()
            .into_iter()
            .find(|r| r.spec.role == Role::Primary);
        if let Some(node) = primary.and_then(|r| r.spec.node_name.clone()) {
            facts.drain = match drain(frame, &node, namespace).await {
                Ok(found) => found.map_or(Seen::Absent, Seen::Present),
                Err(ReconcileError(cause)) => Seen::Unknown(cause),
            };
        }
    }
    judge(&asked, &facts)
}

/// What is on a node, if it is cordoned.
async fn drain(
    frame: &Frame,
    name: &str,
    namespace: &str,
) -> Result<Option<Drain>, ReconcileError> {
    let node = frame.own::<core::Node>("").get(name).await?;
    if !node.is_some_and(|node| Node::of(&node).cordoned) {
        return Ok(None);
    }
    let cached = frame.cached();
    let resource =
        |r: Arc<DRBDResource>| (r.spec.node_name.as_deref() == Some(name)).then(|| (*r).clone());
    let instance = |it: Value| {
        Vmi(&it)
            .node()
            .is_some_and(|node| node == name)
            .then(|| (VmRef::of(&it), Instance::of(&it)))
    };
    let pod = |pod: Pod| (pod.spec.as_ref()?.node_name.as_deref() == Some(name)).then_some(pod);
    let resources = cached
        .own::<DRBDResource>("")
        .shared()
        .filter_map("", resource)
        .await?;
    let instances = cached
        .local::<Value>(INSTANCE, "")
        .filter_map_if_served("", instance)
        .await?;
    let pods = cached.own::<Pod>(namespace).filter_map("", pod).await?;
    Ok(Some(Drain {
        resources,
        instances: instances.into_iter().collect(),
        pods,
    }))
}

/// The nodes of the resources that lack DRBD.
async fn without_drbd(frame: &Frame) -> Seen<Vec<Node>> {
    let cached = frame.cached().own::<DRBDResource>("").shared();
    let node_of = |r: Arc<DRBDResource>| r.spec.node_name.clone().filter(|_| lacks_drbd(&r));
    let names = match cached.look_some("", node_of).await {
        Seen::Present(names) => BTreeSet::from_iter(names),
        other => return other.map_into(|_| Vec::new()),
    };
    let nodes = frame.own::<core::Node>("");
    let reads = Vec::from_iter(names.iter().map(|name| nodes.look(name)));
    let mut found = Vec::new();
    for node in join_all(reads).await {
        match node.known() {
            Ok(node) => found.extend(node.as_ref().map(Node::of)),
            Err(cause) => return Seen::Unknown(cause),
        }
    }
    Seen::Present(found)
}

/// The resources of a pod's node, if that is being drained.
async fn on_cordoned_node(frame: &Frame, pod: &Pod) -> Seen<Vec<DRBDResource>> {
    let Some(name) = pod.spec.as_ref().and_then(|s| s.node_name.as_ref()) else {
        return Seen::Absent;
    };
    match frame.own("").look(name).await {
        Seen::Present(node) if Node::of(&node).cordoned => {
            let here = |r: DRBDResource| (r.spec.node_name.as_ref() == Some(name)).then_some(r);
            frame.own("").look_some("", here).await
        }
        Seen::Unknown(cause) => Seen::Unknown(cause),
        _ => Seen::Absent,
    }
}
