//! A VM is recovered when its guest is up, which failovers and tests both wait for and record as `endTime`.
//!
//! [`Instance::why_not_up`](crate::group::local::Instance) decides that. A test asks it directly, and a failover reads its
//! answer in the target's mirror. Without a readiness probe, KubeVirt reports a VM as Ready when it is powered on. So a test
//! also waits for a [sign of the guest](has_sign_of_guest).

use farshore_common::conditions;
use farshore_common::object::items;
use farshore_site_recovery_api::conditions::failover::GUESTS_READY;
use farshore_site_recovery_api::failover_request::FailoverVmStatus;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::Value;

/// How long running guests are waited for without progress. It is shorter than the default timeout of a plan's step.
pub const LIMIT: SignedDuration = SignedDuration::from_mins(10);

/// The same for the agent of a guest without a probe. It is shorter, because the guest may have no agent.
pub const AGENT_LIMIT: SignedDuration = SignedDuration::from_mins(5);

/// Whether a VirtualMachineInstance has passed its readiness probe, or its guest agent is connected.
pub fn has_sign_of_guest(instance: &Value) -> bool {
    let holds = |type_: &str| {
        items(&instance["status"]["conditions"])
            .any(|it| it["type"] == type_ && it["status"] == "True")
    };
    holds("AgentConnected") || instance["spec"]["readinessProbe"].is_object() && holds("Ready")
}

/// When a VM last began to boot, or came up.
pub fn last_progress(all: &[Condition], vms: &[FailoverVmStatus]) -> Option<Timestamp> {
    let began = conditions::get(all, GUESTS_READY).map(|it| it.last_transition_time.0);
    let ended = vms.iter().filter_map(|vm| Some(vm.end_time.as_ref()?.0));
    ended.chain(began).max()
}
