//! Stored fields that have no effect, each with what works instead. Admission warns of them, and the condition
//! `FieldsIgnored` reports them.

use farshore_common::conditions;
use farshore_site_recovery_api::conditions::{FIELDS_IGNORED, NO_EFFECT};
use farshore_site_recovery_api::drbd::Protocol;
use farshore_site_recovery_api::replication_policy::{OnNoQuorum, SplitBrainPolicy};
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, FailoverRequest, ProtectionRequest, TestFailover,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::new_condition::NewCondition;

pub(crate) const ON_NO_QUORUM: &str = "spec.options.onNoQuorum has no effect: without the peer, writes continue on one site. To suspend them, set spec.strict, which needs DRBD 9";

/// A default is not reported: the API server writes it into every policy.
pub(crate) fn of_policy(policy: &DRBDReplicationPolicy) -> Vec<String> {
    let spec = &policy.spec;
    those_set(&[
        (
            spec.protocol == Protocol::A,
            "spec.protocol has no effect: each ProtectionRequest sets spec.replicationProtocol, where A is not supported yet",
        ),
        (
            spec.split_brain.policy != SplitBrainPolicy::Manual,
            "spec.splitBrain.policy has no effect: you choose which data to keep",
        ),
        (
            spec.options.on_no_quorum != OnNoQuorum::SuspendIo,
            ON_NO_QUORUM,
        ),
    ])
}

/// With protocol C, an `rpo` is refused instead.
pub(crate) fn of_request(request: &ProtectionRequest) -> Vec<String> {
    those_set(&[(
        request.spec.rpo > 0 && request.spec.replication_protocol == Protocol::A,
        "spec.rpo has no effect: to monitor an objective, set spec.sla.rpoTargetSeconds of the VM's ProtectionGroup",
    )])
}

pub(crate) fn of_failover(request: &FailoverRequest) -> Vec<String> {
    those_set(&[(
        request.spec.drain_timeout_seconds.is_some(),
        "spec.drainTimeoutSeconds has no effect: the timeout for stopping the VMs is spec.failover.vmStopTimeoutSeconds of the ProtectionGroup",
    )])
}

/// A test knows where its hooks run and what follows when they fail.
pub(crate) fn of_test(test: &TestFailover) -> Vec<String> {
    let hooks = test.spec.hooks.iter().flat_map(|h| &h.verify);
    hooks
        .enumerate()
        .filter_map(|(i, hook)| {
            let fields = match (&hook.namespace, hook.on_failure) {
                (None, None) => return None,
                (Some(_), None) => "namespace has",
                (None, Some(_)) => "onFailure has",
                (Some(_), Some(_)) => "namespace and onFailure have",
            };
            Some(format!(
                "spec.hooks.verify[{i}].{fields} no effect: the Job runs in the test namespace, and the condition Verified reports its failure"
            ))
        })
        .collect()
}

fn those_set(fields: &[(bool, &str)]) -> Vec<String> {
    let set = fields.iter().filter(|(is_set, _)| *is_set);
    set.map(|(_, text)| (*text).to_owned()).collect()
}

/// Keeps the condition.
pub(crate) fn report(
    fields: &[String],
    all: &mut Vec<Condition>,
    generation: Option<i64>,
    now: Timestamp,
) {
    if fields.is_empty() {
        return conditions::remove(all, FIELDS_IGNORED);
    }
    let message = format!("{}.", fields.join(". "));
    NewCondition::met(NO_EFFECT, message).set(all, FIELDS_IGNORED, generation, now);
}
