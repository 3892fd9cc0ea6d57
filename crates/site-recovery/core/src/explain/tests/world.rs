//! A zone with two protected VMs, and what can befall it.

use farshore_common::Seen;
use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone,
};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::{Value, json};

use crate::explain::{ClusterObjects, ZoneObjects};

/// When all troubles of these worlds began.
pub const THEN: &str = "2026-01-01T00:00:00Z";

pub fn condition(type_: &str, truth: &str, reason: &str) -> Value {
    json!({"type": type_, "status": truth, "reason": reason, "message": "", "lastTransitionTime": THEN})
}

pub fn read<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

/// Sets a condition.
pub fn say(all: &mut Vec<Condition>, type_: &str, truth: &str, reason: &str) {
    all.retain(|c| c.type_ != type_);
    all.push(read(condition(type_, truth, reason)));
}

pub fn request(name: &str) -> ProtectionRequest {
    read(json!({
        "metadata": {"name": name, "namespace": "dr-m"},
        "spec": {"vmName": name, "vmNamespace": "shop", "sourceCluster": "east"},
        "status": {
            "phase": "Protected", "drbdResourceName": format!("drbd-{name}"),
            "volumes": [{"name": "root", "pvc": name, "sizeBytes": 1, "port": 7000}],
            "conditions": [condition("Protected", "True", "InSync")],
        },
    }))
}

pub fn resource(name: &str, cluster: &str, peer: &str) -> DRBDResource {
    let up = [
        "NodeBound",
        "BackingReady",
        "MetadataReady",
        "ConfigWritten",
        "Up",
        "Connected",
        "UpToDate",
    ];
    read(json!({
        "metadata": {"name": format!("drbd-{name}"), "namespace": "shop"},
        "spec": {
            "nodeName": format!("{cluster}-1"), "vmRef": {"name": name}, "zone": "m", "cluster": cluster,
            "peerCluster": peer, "role": "Primary", "roleEpoch": 1,
            "volumes": [{"index": 0, "name": "root", "pvcName": name, "storageClass": "s", "sizeBytes": 1, "port": 7000}],
        },
        "status": {"connectionState": "Connected", "conditions": up.map(|t| condition(t, "True", "Fine"))},
    }))
}

pub fn node(name: &str) -> Node {
    read(
        json!({"metadata": {"name": name}, "status": {"conditions": [
            {"type": "Ready", "status": "True", "lastTransitionTime": THEN},
        ]}}),
    )
}

/// A zone with two protected VMs, in which all is well.
pub fn world() -> ZoneObjects {
    let site = |cluster: &str, peer: &str| {
        Seen::Present(ClusterObjects {
            resources: vec![resource("a", cluster, peer), resource("b", cluster, peer)],
            nodes: vec![node(&format!("{cluster}-1"))],
        })
    };
    let zone: ProtectionZone = read(json!({
        "metadata": {"name": "m", "namespace": "dr-m"},
        "spec": {"clusters": [
            {"name": "east", "kubeconfigSecretRef": {"name": "east"}},
            {"name": "west", "kubeconfigSecretRef": {"name": "west"}},
        ]},
        "status": {"conditions": [condition("Ready", "True", "Ready")]},
    }));
    let group: ProtectionGroup = read(json!({
        "metadata": {"name": "shop", "namespace": "dr-m"},
        "spec": {"members": [{"protectionRequestRef": "a"}, {"protectionRequestRef": "b"}]},
        "status": {"conditions": [condition("Ready", "True", "Ready")]},
    }));
    ZoneObjects {
        zones: vec![zone],
        groups: vec![group],
        requests: vec![request("a"), request("b")],
        sites: [("east", "west"), ("west", "east")]
            .map(|(c, p)| (c.into(), site(c, p)))
            .into(),
        ..ZoneObjects::default()
    }
}

/// The copies are behind, for this reason.
pub fn degrade(world: &mut ZoneObjects, reason: &str) {
    for request in &mut world.requests {
        let status = request.status.as_mut().unwrap();
        status.phase = Some(ProtectionPhase::Degraded);
        say(&mut status.conditions, "Protected", "False", reason);
    }
    let group = world.groups[0].status.as_mut().unwrap();
    say(
        &mut group.conditions,
        "Ready",
        "False",
        "MembersNotProtected",
    );
}

pub fn site<'a>(world: &'a mut ZoneObjects, cluster: &str) -> &'a mut ClusterObjects {
    match world.sites.get_mut(cluster) {
        Some(Seen::Present(site)) => site,
        _ => panic!("no {cluster}"),
    }
}

/// This side of all pairs says that its peer is gone.
pub fn part(world: &mut ZoneObjects, cluster: &str, state: ConnectionState) {
    for resource in &mut site(world, cluster).resources {
        let status = resource.status.as_mut().unwrap();
        status.connection_state = Some(state);
        say(
            &mut status.conditions,
            "Connected",
            "False",
            "PeerNotConnected",
        );
    }
}

/// The cluster does not answer who looks.
pub fn hide(world: &mut ZoneObjects, cluster: &str) {
    let silent = Seen::Unknown("timed out".into());
    world.sites.insert(cluster.into(), silent);
}

/// Nor does it answer the hub, since then.
pub fn lose(world: &mut ZoneObjects, cluster: &str, since: &str) {
    hide(world, cluster);
    let group = world.groups[0].status.as_mut().unwrap();
    let lost = json!({"cluster": cluster, "currentState": "unknown", "unreachableSince": since});
    group.clusters = vec![read(lost)];
}

pub fn failover(name: &str, status: Value) -> FailoverRequest {
    read(json!({
        "metadata": {"name": name, "namespace": "dr-m", "creationTimestamp": THEN},
        "spec": {"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned"},
        "status": status,
    }))
}

/// A failover that ended for a reason.
pub fn failed(reason: &str, at: &str) -> FailoverRequest {
    let conditions = [condition("Complete", "False", reason)];
    let status = json!({"state": "Failed", "completionTime": at, "conditions": conditions});
    failover("f", status)
}
