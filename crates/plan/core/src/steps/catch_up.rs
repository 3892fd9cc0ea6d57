//! A recovery point holds a group's replication, and a short resync follows. The checks that fail meanwhile refuse no
//! run: it waits for them, while production runs.

use std::collections::BTreeSet;

use farshore_common::conditions;
use farshore_plan_api::plan::{Check, CheckResult};
use farshore_site_recovery_api::conditions::{failover, group, request};
use farshore_site_recovery_api::failover_request::plan::WAITS;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, VmRef};
use jiff::{SignedDuration, Timestamp};

use super::automatic::group_of;
use super::request::Scope;
use crate::facts::PROTECTION;

/// A member that has been behind for longer has more to copy than the writes of a hold.
const SHORT: SignedDuration = SignedDuration::from_mins(2);
/// How much later than a hold's beginning the hub may report it.
const REPORT_LAG: SignedDuration = SignedDuration::from_secs(5);

const CATCHING_UP: &str = "Replication is catching up, as after a recovery point. The run waits for that, and stops nothing meanwhile.";

/// Whether a check has failed only because its group is held, or has just been.
pub(crate) fn explains(scope: &Scope, check: &Check) -> bool {
    check.result == CheckResult::Failed && is_explained(scope, check) == Some(true)
}

/// Replaces what the hold causes in the checks of each such group by one warning.
pub(crate) fn excuse(scope: &Scope, checks: &mut Vec<Check>) {
    let mut held = BTreeSet::new();
    for check in checks.iter_mut() {
        if explains(scope, check) {
            check.result = CheckResult::Warning;
            check.message = CATCHING_UP.into();
            held.insert(check.step.clone());
        }
    }
    checks.retain(|check| {
        let follows = || match check.name.as_str() {
            "Replication" => true,
            group::RECOVERABLE => is_otherwise_recoverable(scope, check) == Some(true),
            _ => false,
        };
        check.result == CheckResult::Passed || !held.contains(&check.step) || !follows()
    });
}

/// Whether no member reports another obstacle than that its replica is behind.
fn is_otherwise_recoverable(scope: &Scope, check: &Check) -> Option<bool> {
    let step = scope.plan.steps.iter().find(|it| it.name == check.step)?;
    let namespace = &step.protection_group.as_ref()?.namespace;
    let found = group_of(step, scope.facts)?;
    let vms = found.status.as_ref()?.vms.iter();
    let vms = BTreeSet::from_iter(vms.map(|vm| VmRef::new(&vm.namespace, &vm.name)));
    let all = scope
        .facts
        .list_shared::<ProtectionRequest>(PROTECTION, namespace);
    let all = all.present()?;
    let mut members = all.iter().filter(|member| vms.contains(&member.vm()));
    Some(members.all(|member| {
        let recoverable = member.condition(request::RECOVERABLE);
        recoverable.is_none_or(|it| it.status == "True" || it.reason == request::NOT_PROTECTED)
    }))
}

fn is_explained(scope: &Scope, check: &Check) -> Option<bool> {
    let step = scope.plan.steps.iter().find(|it| it.name == check.step)?;
    let at = step.protection_group.as_ref()?;
    let found = group_of(step, scope.facts)?;
    let status = found.status.as_ref()?;
    let has = |type_: &str, reason: &str| {
        conditions::get(&status.conditions, type_).is_some_and(|it| it.reason == reason)
    };
    let lacks_members = check.name == group::READY
        && has(group::READY, failover::MEMBERS_NOT_PROTECTED)
        && has(group::MEMBERS_PROTECTED, request::NOT_PROTECTED);
    let waits = check.name == "DryRun" && check.message.contains(WAITS);
    if status.vms.is_empty() || !(lacks_members || waits) {
        return None;
    }
    let all = scope
        .facts
        .list_shared::<ProtectionRequest>(PROTECTION, &at.namespace);
    let all = all.present()?;
    let mut is_any_behind = false;
    for vm in &status.vms {
        let vm = VmRef::new(&vm.namespace, &vm.name);
        let member = all.iter().find(|it| it.vm() == vm)?;
        let is_protected = member.status.as_ref()?.phase == Some(ProtectionPhase::Protected)
            && member.condition(request::PROTECTED)?.status == "True";
        if !is_protected && !catches_up(member, &found, scope.now) {
            return Some(false);
        }
        is_any_behind |= !is_protected;
    }
    // The group's condition follows its members' in a later write.
    Some(is_any_behind || lacks_members)
}

fn catches_up(member: &ProtectionRequest, group: &ProtectionGroup, now: Timestamp) -> bool {
    let Some(protected) = member.condition(request::PROTECTED) else {
        return false;
    };
    let since = protected.last_transition_time.0;
    let is_recent = now < since + SHORT;
    match protected.reason.as_str() {
        request::HELD_FOR_SNAPSHOTS => true,
        request::RESYNCING => is_recent,
        // The peers take a moment to connect after a hold. Without a point from that time, the link is down.
        request::PEER_DISCONNECTED => {
            let mut points = group.status.iter().flat_map(|it| &it.recovery_points);
            is_recent && points.any(|point| point.time.0 + REPORT_LAG >= since)
        }
        _ => false,
    }
}
