//! The status of a DisasterGroup. Operations on a group are in [`super::operation::levels`].

use std::collections::BTreeSet;

use farshore_common::meta::{self, name, namespace};
use farshore_common::{Problem, words};
use farshore_testudo_api::group::{DisasterGroup, DisasterGroupStatus, condition, reason};
use farshore_testudo_api::instance::{DisasterInstance, FsmState};
use jiff::Timestamp;

use crate::readiness::Report;

/// Why its levels cannot be gone through.
pub fn spec_error(group: &DisasterGroup) -> Option<String> {
    let name = name(&group.metadata);
    let mut members = BTreeSet::new();
    match group
        .spec
        .levels
        .iter()
        .flatten()
        .find(|member| member.is_empty() || !members.insert(*member))
    {
        Some(member) => Some(format!(
            "DisasterGroup {name} has an empty or duplicate member \"{member}\". List each instance once in spec.levels."
        )),
        None => members.is_empty().then(|| {
            format!("DisasterGroup {name} has no members. List instances in spec.levels.")
        }),
    }
}

/// The status of a group, of whose members these exist.
pub fn status(
    group: &DisasterGroup,
    instances: &[DisasterInstance],
    now: Timestamp,
) -> DisasterGroupStatus {
    let members: BTreeSet<_> = group.spec.levels.iter().flatten().collect();
    let those = |test: fn(Option<FsmState>) -> bool| -> Vec<&String> {
        let state = |member: &str| meta::named(instances, member).map(DisasterInstance::state);
        members
            .iter()
            .copied()
            .filter(|member| test(state(member)))
            .collect()
    };
    let missing = those(|state| state.is_none());
    let failed = those(|state| matches!(state, Some(FsmState::Failed | FsmState::ConfigError)));
    let unprotected = those(|state| state != Some(FsmState::Protected));
    let named = |reason, what: &str, members: &[&String]| {
        let list = format!(
            "kubectl -n {} get disasterinstances",
            namespace(&group.metadata)
        );
        let message = Problem::new(what, words::list(members))
            .run(list)
            .to_string();
        (!members.is_empty()).then_some((reason, message))
    };
    let wrong = spec_error(group)
        .map(|why| (reason::INVALID_SPEC, why))
        .or_else(|| named(reason::INSTANCE_NOT_FOUND, "Missing members", &missing))
        .or_else(|| named(reason::INSTANCE_FAILED, "Failed members", &failed));
    let unready = wrong.clone().or_else(|| {
        named(
            reason::INSTANCE_NOT_PROTECTED,
            "Unprotected members",
            &unprotected,
        )
    });

    let mut status = group.status.clone().unwrap_or_default();
    let ready = unready.is_none();
    let (why, message) =
        unready.unwrap_or((reason::ALL_PROTECTED, "All members are Protected.".into()));
    let mut report = Report::new(&mut status.conditions, &group.metadata, now);
    report.set(condition::READY, ready, why, &message);
    status.total_instances = members.len() as i32;
    status.ready_instances = (members.len() - unprotected.len()) as i32;
    (status.reason, status.message) = wrong
        .map(|(reason, message)| (reason.into(), message))
        .unzip();
    status
}
