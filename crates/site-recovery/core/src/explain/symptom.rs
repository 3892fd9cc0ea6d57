//! What is wrong with an object, according to its own status.

use farshore_common::{Seen, conditions, meta};
use farshore_site_recovery_api::conditions::{
    failover, group, replication, request, resource, test, zone,
};
use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::meta::annotations::INTERRUPTED;
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::test_failover::TestPhase;
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone,
    ReplicationGroupStatus, TestFailover,
};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};

/// Reason of an object of which nobody has said anything.
pub(super) const UNTOUCHED: &str = "Untouched";

/// What is wrong with an object.
#[derive(Default)]
pub struct Symptom {
    /// Reason of the condition that says so: it tells where to look further.
    pub reason: String,
    /// The same for a person.
    pub what: String,
    /// Since when, where known.
    pub since: Option<Timestamp>,
}

impl From<&Condition> for Symptom {
    fn from(condition: &Condition) -> Self {
        let what = if condition.message.is_empty() {
            format!(
                "{} is {}: {}",
                condition.type_, condition.status, condition.reason
            )
        } else {
            condition.message.clone()
        };
        Self {
            reason: condition.reason.clone(),
            what,
            since: Some(condition.last_transition_time.0),
        }
    }
}

/// What the first of these conditions says that is there and not True.
fn first(all: &[Condition], types: &[&str]) -> Option<Symptom> {
    let not_true = |type_: &&str| conditions::get(all, type_).filter(|c| c.status != "True");
    types.iter().find_map(not_true).map(Symptom::from)
}

/// What a condition says that is True when something is wrong.
fn said(all: &[Condition], type_: &str) -> Option<Symptom> {
    let found = conditions::get(all, type_).filter(|c| c.status == "True");
    found.map(Symptom::from)
}

/// Nobody has written a condition yet.
fn untouched(meta: &ObjectMeta, by: &str) -> Option<Symptom> {
    Some(Symptom {
        reason: UNTOUCHED.into(),
        what: format!("{by} has not reconciled it yet"),
        since: meta.creation_timestamp.as_ref().map(|t| t.0),
    })
}

/// What is wrong with a zone, if anything.
pub fn zone(o: &ProtectionZone) -> Option<Symptom> {
    match o.status.as_ref().filter(|s| !s.conditions.is_empty()) {
        None => untouched(&o.metadata, "the zone controller"),
        Some(status) => first(&status.conditions, &[zone::READY]),
    }
}

/// What is wrong with a group, if anything.
pub fn group(o: &ProtectionGroup) -> Option<Symptom> {
    let Some(status) = &o.status else {
        return untouched(&o.metadata, "the zone manager");
    };
    let idle = || {
        let mut wanted = status.vms.iter().filter(|vm| !vm.off);
        let message = wanted.find_map(|vm| {
            Some(format!(
                "VM {}/{}: {}",
                vm.namespace,
                vm.name,
                vm.message.as_ref()?
            ))
        });
        message.map(|what| Symptom {
            reason: failover::IN_PROGRESS.into(),
            what,
            since: None,
        })
    };
    first(&status.conditions, &[group::READY])
        .or_else(|| interrupted(o))
        .or_else(idle)
}

/// Why a group is stopped although its owner has not stopped it.
pub fn interrupted(o: &ProtectionGroup) -> Option<Symptom> {
    if o.spec.desired_state != DesiredState::Stopped {
        return None;
    }
    let (namespace, name) = meta::namespace_and_name(&o.metadata);
    let what = match meta::annotation(&o.metadata, INTERRUPTED) {
        "" => return None,
        "restore" => format!(
            "A restore was interrupted, so the VMs stay stopped until you restore them again. Run: kubectl dr points pg/{namespace}/{name}"
        ),
        _ => format!(
            "A failover was interrupted, so the VMs stay stopped until you start them. Run: kubectl dr group start {name} -n {namespace} --wait"
        ),
    };
    Some(Symptom {
        what,
        ..Symptom::default()
    })
}

/// The report that a VM runs on both clusters. It comes before all else, in every phase.
pub fn runs_on_both_clusters(o: &ProtectionRequest) -> Option<Symptom> {
    let status = o.status.as_ref()?;
    said(&status.conditions, request::RUNS_ON_BOTH_CLUSTERS)
}

/// What is wrong with a VM's protection, if anything.
pub fn request(o: &ProtectionRequest) -> Option<Symptom> {
    let Some(status) = o.status.as_ref().filter(|s| !s.conditions.is_empty()) else {
        return untouched(&o.metadata, "the zone manager");
    };
    let all = &status.conditions;
    match status.phase {
        _ if let Some(twice) = runs_on_both_clusters(o) => Some(twice),
        _ if o.metadata.deletion_timestamp.is_some() => first(all, &[request::UNPROTECTED]),
        // Its roles change, which takes a moment; what takes longer has another reason.
        Some(phase @ ProtectionPhase::FailingOver) => {
            first(all, &[request::PROTECTED]).filter(|t| t.reason != phase.as_str())
        }
        Some(ProtectionPhase::Protected) => said(all, request::DEPENDENCIES_MISSING)
            .or_else(|| first(all, &[request::STANDBY_IN_STEP, request::RECOVERABLE])),
        _ => first(
            all,
            &[
                request::VALIDATED,
                request::PROTECTED,
                request::DRBD_CREATED,
            ],
        ),
    }
}

/// Why a VM's replication is not encrypted as its policy says. The VM is protected all the same.
pub(super) fn encryption(o: &ProtectionRequest) -> Option<Symptom> {
    let found = o.condition(request::ENCRYPTED);
    found
        .filter(|c| c.reason != request::TLS)
        .map(Symptom::from)
}

pub(super) fn failover(o: &FailoverRequest) -> Option<Symptom> {
    let Some(status) = &o.status else {
        return untouched(&o.metadata, "the zone manager");
    };
    let state = status.state.unwrap_or(FailoverState::Pending);
    if state == FailoverState::Completed {
        return None;
    }
    let message = status.message.clone().unwrap_or_default();
    let cause = first(&status.conditions, &[failover::COMPLETE]);
    Some(Symptom {
        reason: cause.unwrap_or_default().reason,
        what: format!("{state}. {message}"),
        since: status.steps.last().map(|s| s.start_time.0),
    })
}

pub(super) fn test(o: &TestFailover) -> Option<Symptom> {
    let Some(status) = &o.status else {
        return untouched(&o.metadata, "the zone manager");
    };
    let all = &status.conditions;
    said(all, test::FAILED).or_else(|| match status.phase {
        Some(TestPhase::Running) => first(all, &[test::VERIFIED]),
        Some(TestPhase::Completed) => None,
        _ => first(all, &[test::STARTED, test::COMPLETE]),
    })
}

/// What is wrong with a group's replication, if anything.
pub fn replication(o: &ReplicationGroupStatus) -> Option<Symptom> {
    match &o.status {
        None => untouched(&o.metadata, "the zone manager"),
        Some(status) => first(
            &status.conditions,
            &[replication::REACHABLE, replication::HEALTHY],
        ),
    }
}

/// The conditions of a DRBDResource that placement writes, each of which needs the one before it.
const PLACED: [&str; 4] = [
    resource::NODE_BOUND,
    resource::AGENT_READY,
    resource::BACKING_READY,
    resource::METADATA_READY,
];
/// Those that the node agent writes then.
const RUNS: [&str; 5] = [
    resource::CONFIG_WRITTEN,
    resource::UP,
    resource::CONNECTED,
    resource::UP_TO_DATE,
    resource::FRONTEND_READY,
];

pub(super) fn resource(o: &DRBDResource) -> Option<Symptom> {
    let Some(status) = &o.status else {
        return untouched(&o.metadata, "placement");
    };
    first(&status.conditions, &PLACED).or_else(|| {
        // A staged resource is down on purpose.
        let state = match conditions::get(&status.conditions, resource::PREPARED) {
            Some(_) => first(&status.conditions, &[resource::PREPARED]),
            None => first(&status.conditions, &RUNS),
        };
        // What the agent fails at, which no condition need show: a device that is held open, for one.
        match status.message.clone() {
            Some(what) => Some(Symptom {
                what,
                ..state.unwrap_or_default()
            }),
            None => state,
        }
    })
}

/// Since when a side of a pair that is up lacks its peer, if it does.
pub(super) fn disconnected_since(o: &DRBDResource) -> Option<Timestamp> {
    let apart = resource(o).filter(|t| t.reason == resource::PEER_NOT_CONNECTED);
    apart?.since
}

/// The node of one side of a pair.
pub(super) fn node(
    node: Seen<&Node>,
    side: &DRBDResource,
    peer: Option<&DRBDResource>,
) -> Option<Symptom> {
    let told = |what: String, since| {
        Some(Symptom {
            what,
            since,
            ..Symptom::default()
        })
    };
    let node = match node {
        Seen::Present(node) => node,
        Seen::Absent => return told("the node no longer exists".into(), None),
        // Its cluster is silent, and that is what is wrong.
        Seen::Unknown(_) => return None,
    };
    let status = node.status.as_ref();
    let conditions = status.and_then(|s| s.conditions.as_deref());
    let ready = conditions.and_then(|all| all.iter().find(|c| c.type_ == "Ready"));
    let Some(ready) = ready else {
        return told("the kubelet has never reported".into(), None);
    };
    if ready.status != "True" {
        let why = ready.message.as_deref().unwrap_or_default();
        let since = ready.last_transition_time.as_ref().map(|t| t.0);
        return told(format!("the node is not Ready: {why}"), since);
    }
    // A node that lost power is called Ready for another 40 s, and its DRBD Connected for as long as it is away.
    let since = peer.and_then(disconnected_since)?;
    let state = side.status.as_ref().and_then(|s| s.connection_state);
    (state == Some(ConnectionState::Connected)).then(|| Symptom {
        what: "the node may be down: its peer lost the connection, and it has not reported that"
            .into(),
        since: Some(since),
        ..Symptom::default()
    })
}

/// Two devices that are up and apart, on nodes that report.
pub(super) fn connection(one: &DRBDResource, other: &DRBDResource) -> Symptom {
    let refuses = |r: &DRBDResource| {
        let state = r.status.as_ref().and_then(|s| s.connection_state);
        state == Some(ConnectionState::StandAlone)
    };
    let volumes = one.spec.volumes.iter();
    let ports: Vec<String> = volumes.map(|v| v.port.to_string()).collect();
    Symptom {
        what: if refuses(one) || refuses(other) {
            "DRBD is up on both nodes but refuses the connection: the shared secrets differ, or the data is unrelated".into()
        } else {
            format!(
                "DRBD is up on both nodes, but they cannot reach each other on TCP port {}",
                farshore_common::words::list(&ports)
            )
        },
        since: disconnected_since(one).min(disconnected_since(other)),
        ..Symptom::default()
    }
}

/// One end of a pair's connection.
pub(super) fn end(o: &DRBDResource) -> String {
    let node = o.spec.node_name.as_deref().unwrap_or("?");
    let address = o
        .spec
        .local
        .as_ref()
        .map_or_else(String::new, |l| format!(", {}", l.address));
    format!("Node {node} (cluster {}{address})", o.spec.cluster)
}
