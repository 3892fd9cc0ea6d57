//! `status.accepted`: the spec of a FailoverRequest as it was first seen. API servers before Kubernetes 1.25 do not enforce
//! its immutability, and a target that changed midway would leave half of a group on each cluster.

use farshore_site_recovery_api::failover_request::{
    FailoverRequest, FailoverRequestSpec, FailoverTerms,
};

/// The request as it was when it was first seen, with `abort` as it is now, and the fields that were
/// changed since.
pub fn hold(mut request: FailoverRequest) -> (FailoverRequest, Vec<&'static str>) {
    let Some(accepted) = request.status.as_ref().and_then(|s| s.accepted.clone()) else {
        return (request, vec![]);
    };
    let changed = differences(&accepted, &terms(&request.spec));
    let FailoverTerms {
        protection_group_ref,
        target_cluster,
        failover_type,
        force,
        hooks,
        queue,
        timeout_seconds,
        reason,
    } = accepted;
    request.spec = FailoverRequestSpec {
        protection_group_ref,
        target_cluster,
        failover_type,
        force,
        hooks,
        queue,
        timeout_seconds,
        reason,
        ..request.spec
    };
    (request, changed)
}

/// Name of the group that a request is about.
pub fn group(request: &FailoverRequest) -> &str {
    let accepted = request.status.as_ref().and_then(|s| s.accepted.as_ref());
    let group = accepted.map_or(&request.spec.protection_group_ref, |a| {
        &a.protection_group_ref
    });
    &group.name
}

/// What a spec asks for.
pub fn terms(spec: &FailoverRequestSpec) -> FailoverTerms {
    FailoverTerms {
        protection_group_ref: spec.protection_group_ref.clone(),
        target_cluster: spec.target_cluster.clone(),
        failover_type: spec.failover_type,
        force: spec.force,
        hooks: spec.hooks.clone(),
        queue: spec.queue,
        timeout_seconds: spec.timeout_seconds,
        reason: spec.reason.clone(),
    }
}

fn differences(was: &FailoverTerms, is: &FailoverTerms) -> Vec<&'static str> {
    let fields = [
        (
            "spec.protectionGroupRef",
            was.protection_group_ref != is.protection_group_ref,
        ),
        (
            "spec.targetCluster",
            was.target_cluster != is.target_cluster,
        ),
        ("spec.failoverType", was.failover_type != is.failover_type),
        ("spec.force", was.force != is.force),
        ("spec.hooks", was.hooks != is.hooks),
        ("spec.queue", was.queue != is.queue),
        (
            "spec.timeoutSeconds",
            was.timeout_seconds != is.timeout_seconds,
        ),
        ("spec.reason", was.reason != is.reason),
    ];
    let differ = fields.into_iter().filter(|(_, differs)| *differs);
    differ.map(|(field, _)| field).collect()
}
