//! The failover or relocation of a DRPC. A global group acts only when all members ask for the same.

use farshore_common::conditions::{get, is_true};
use farshore_common::doubt::{DOUBTED, is_doubt};
use farshore_common::inventory::OBJECTS_NOT_CARRIED;
use farshore_common::meta::path;
use farshore_common::progress::rounded;
use farshore_common::spelling;
use farshore_common::words;
use farshore_ramen_api::conditions::{
    CONSENT_NEEDED, PEER_READY, PROTECTED, RECOVERABLE, SYNCED_ONCE,
};
use farshore_ramen_api::meta::UNSCHEDULED;
use farshore_ramen_api::meta::annotations::RELOCATION_TIMEOUT;
use farshore_ramen_api::policy::DrType;
use farshore_ramen_api::{Action, DRPlacementControl, DRPolicy};
use farshore_ramen_core::drpc::{downtime, is_relocating, is_removed_by_user, removal_notice};
use farshore_ramen_core::fence;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::{Value, json};

use super::Severity::{Refused, Stalls, Unknown, Warning};
use super::{Assessment, Finding};
use crate::board::operations::{
    RECOVERY_POINT, REQUESTED_BY, REQUESTED_GENERATION, REQUESTER_CHECKED,
};
use crate::board::{HubObjects, Unusable};

#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub action: Action,
    pub target: &'a str,
}

/// A DRPC, and then the others that fail over with it. Those that are being deleted come first: each gives up its standby
/// if the group fails over without it.
pub fn members<'a>(
    objects: &'a HubObjects,
    drpc: &'a DRPlacementControl,
) -> Vec<&'a DRPlacementControl> {
    let group = drpc.global_group();
    let others = objects.all().filter(|other: &&DRPlacementControl| {
        group.is_some()
            && other.global_group() == group
            && drpc.follows_group()
            && other.follows_group()
            && path(&other.metadata) != path(&drpc.metadata)
    });
    let mut all = Vec::from_iter(std::iter::once(drpc).chain(others));
    all[1..].sort_by_key(|it| it.metadata.deletion_timestamp.is_none());
    all
}

pub fn policy<'a>(objects: &'a HubObjects, drpc: &DRPlacementControl) -> Option<&'a DRPolicy> {
    objects.find("", drpc.spec.dr_policy_ref.name.as_deref()?)
}

/// Whether the failover that is requested now waits for the user to accept a loss.
pub fn needs_consent(drpc: &DRPlacementControl) -> bool {
    let observed = drpc.status.as_ref().and_then(|it| it.observed_generation);
    observed == drpc.metadata.generation && is_true(drpc.conditions(), CONSENT_NEEDED)
}

pub(crate) fn shares_storage(policy: &DRPolicy) -> bool {
    policy.status.as_ref().and_then(|status| status.dr_type) == Some(DrType::Metro)
}

/// What it means that a DRPC reports no sync time. Only storage that keeps its own schedule need not report one.
pub(crate) fn without_sync_time(policy: Option<&DRPolicy>) -> &'static str {
    match policy {
        Some(policy) if policy.spec.interval() == UNSCHEDULED => {
            "Ask the storage system how far its replica is behind."
        }
        _ => "A PVC may have no complete replica or snapshot on the target.",
    }
}

impl Request<'_> {
    /// Whether the application was last placed on the target.
    pub fn keeps(self, drpc: &DRPlacementControl) -> bool {
        drpc.placed_on() == Some(self.target)
    }

    /// The merge patch that asks for it.
    pub fn patch(self, drpc: &DRPlacementControl, user: Option<&str>) -> Value {
        let (Self { action, target }, status) = (self, drpc.status.as_ref());

        let own = &drpc.metadata;
        let mut patch = json!({
            "apiVersion": farshore_ramen_api::API_VERSION, "kind": "DRPlacementControl",
            "metadata": { "namespace": own.namespace, "name": own.name, "uid": own.uid },
            "spec": action.spec(target),
        });
        // Where nothing new begins, the record must not get another's name.
        let primary = status.and_then(|status| status.primary.as_ref());
        let is_new = (drpc.spec.action, drpc.spec.target()) != (Some(action), target);
        if is_new && primary.is_none_or(|primary| primary.cluster != target) {
            patch["metadata"]["annotations"] = json!({
                REQUESTED_BY: user,
                REQUESTER_CHECKED: own.uid,
                REQUESTED_GENERATION: own.generation.map(|now| (now + 1).to_string()),
                RECOVERY_POINT: drpc.recovery_point(),
            });
        }
        patch
    }
}

/// For a DRPC with its [`members`]. An error means that there is nothing to request.
pub fn assess(
    objects: &HubObjects,
    drpc: &DRPlacementControl,
    asked: Request,
    unusable: &[Unusable],
    now: Timestamp,
) -> Result<Assessment, String> {
    let (target, policy, all) = (asked.target, policy(objects, drpc), members(objects, drpc));
    let clusters = policy.map_or(&[][..], |policy| &policy.spec.dr_clusters);
    if policy.is_some() && clusters.iter().all(|cluster| cluster != target) {
        let choices = spelling::choices(target, clusters);
        return Err(format!("Its DRPolicy has no cluster {target} {choices}."));
    }
    if all
        .iter()
        .all(|it| asked.keeps(it) && it.spec.target() == target && !needs_consent(it))
    {
        return Err(format!("It is already placed on {target}."));
    }
    let planned = asked.action == Action::Relocate;
    let mut out = Assessment {
        steps: steps(drpc, asked),
        destructive: !planned,
        ..Assessment::default()
    };
    let source = clusters.iter().map(String::as_str).find(|it| *it != target);
    // Not everybody may read the policy, which names the source.
    let lost_source = unusable
        .iter()
        .map(|it| it.cluster.as_str())
        .find(|it| *it != target);
    out.check_reachable(unusable, lost_source, planned);
    // What a lost site does to the conditions adds nothing.
    if out.findings.is_empty() {
        let check =
            |it: &&DRPlacementControl| check_member(objects, it, asked, !unusable.is_empty());
        let found = Vec::from_iter(all.iter().map(check));
        // A failover starts the members that can start.
        let goes_on = !planned
            && all.iter().zip(&found).any(|(member, own)| {
                !asked.keeps(member) && own.iter().all(|it| it.severity != Refused)
            });
        for mut finding in found.into_iter().flatten() {
            if goes_on && finding.severity == Refused {
                finding.severity = Stalls;
            }
            out.findings.push(finding);
        }
    }
    if planned && out.first(Stalls).is_some() && out.first(Refused).is_none() {
        out.add(Warning, "The relocation waits until that is fixed, and then stops the application without asking again. To withdraw it, remove spec.action.");
    }
    if planned {
        out.findings.extend(former_members(objects, drpc));
    }
    let leaving = Vec::from_iter(all.into_iter().filter(|it| !asked.keeps(it)));
    if planned {
        add_downtime(&mut out, objects, &leaving, now);
    } else if leaving.iter().any(|it| is_removed_by_user(it)) {
        out.add(Warning, "It keeps running on the old site. You must delete its workloads and PVCs there, or it gets no replica again.");
    }
    let at_risk = match source.filter(|_| policy.is_some_and(shares_storage)) {
        _ if planned => "None: the last writes are sent before the target is promoted.".into(),
        _ if leaving.is_empty() => format!("None: it last ran on {target}."),
        Some(source) => {
            if let Err(problem) = fence::source_is_fenced(source, objects.find("", source)) {
                out.add(Refused, format!("A fence cuts all applications of {source} off from the shared storage. {problem}"));
            }
            "None: both clusters use the same storage.".into()
        }
        None => {
            out.add(
                Warning,
                "The old site is not fenced. What its applications still write is not replicated.",
            );
            let synced = leaving.iter().map(|it| it.recovery_point());
            match synced.min().flatten() {
                Some(time) => format!("All writes after {}.", words::moment(time.0)),
                None => format!("Unknown. {}", without_sync_time(policy)),
            }
        }
    };
    out.data_at_risk.push(at_risk);
    Ok(out)
}

/// A global group waits for its slowest member, and rolls back with the first that times out.
fn add_downtime(
    out: &mut Assessment,
    objects: &HubObjects,
    leaving: &[&DRPlacementControl],
    now: Timestamp,
) {
    let all = Vec::from_iter(objects.all::<DRPlacementControl>());
    let Some(limit) = leaving
        .iter()
        .map(|it| downtime::limit(it, &all).as_secs())
        .min()
    else {
        return;
    };
    let predicted = leaving
        .iter()
        .filter_map(|it| downtime::predict(it, policy(objects, it)?, &all, now))
        .max();
    if predicted.is_some_and(|seconds| seconds > limit) {
        out.add(Warning, format!("The relocation is expected to time out. Wait for other syncs to end, or allow more time with the annotation {RELOCATION_TIMEOUT}."));
    }
    let expected = match predicted {
        Some(seconds) => format!(
            "About {}, plus the time to remove and start the application.",
            rounded(seconds)
        ),
        None => "Unknown: the storage has reported no regular sync.".into(),
    };
    let mut sentences = format!("{expected} It rolls back after {}.", rounded(limit));
    let hides_first_sync = |drpc: &&DRPlacementControl| {
        drpc.recovery_point().is_none()
            && policy(objects, drpc)
                .is_some_and(|it| it.spec.interval() == UNSCHEDULED && !shares_storage(it))
    };
    if leaving.iter().any(hides_first_sync) {
        sentences +=
            " If a volume is new, check on the storage system that its first sync has ended.";
    }
    out.downtime = Some(sentences);
}

/// What is in the way of one DRPC, apart from its source. Without its source, no application is Protected.
pub(crate) fn check_member(
    objects: &HubObjects,
    drpc: &DRPlacementControl,
    asked: Request,
    is_source_lost: bool,
) -> Vec<Finding> {
    let (own, mut found) = (format!("drpc/{}", path(&drpc.metadata)), Vec::new());
    let (all, planned) = (drpc.conditions(), asked.action == Action::Relocate);
    let mut refuse = |why: &str| found.push(Finding::new(Refused, &own, why));
    for (_, why) in drpc.refusals(asked.action, asked.target) {
        refuse(&why);
    }
    if planned
        && !asked.keeps(drpc)
        && let Err(why) = downtime::chosen_timeout(drpc)
    {
        refuse(&format!("Its {why}."));
    }
    if policy(objects, drpc).is_some_and(shares_storage)
        && let Err(problem) =
            fence::target_is_unfenced("It cannot start", objects.find("", asked.target))
    {
        refuse(&problem.to_string());
    }
    if asked.keeps(drpc) {
        return found;
    }
    let has_data = drpc.status.iter().any(|it| it.has_data_for(asked.target));
    if found.is_empty() && !has_data && !drpc.accepts_loss_on(asked.target) {
        let why = "It has no protected PVC, and starts only if its resources have been captured.";
        found.push(Finding::new(Warning, &own, why));
    }
    // Protected repeats it if it is False, unless a relocation is safe all the same.
    let is_repeated = |it: &Condition| {
        it.status == "False" && ![OBJECTS_NOT_CARRIED, SYNCED_ONCE].contains(&it.reason.as_str())
    };
    if get(all, RECOVERABLE).is_some_and(|it| !is_repeated(it) || is_source_lost) {
        found.push(Finding::quoting(Warning, &own, all, RECOVERABLE));
    }
    if is_true(all, DOUBTED) && !get(all, RECOVERABLE).is_some_and(|it| is_doubt(&it.reason)) {
        found.push(Finding::quoting(Warning, &own, all, DOUBTED));
    }
    // PeerReady is False for any DRPC that is being deleted. If it keeps no standby, it is refused above.
    if !planned && drpc.metadata.deletion_timestamp.is_some() {
        return found;
    }
    // PeerReady is False for the whole relocation, whose target has passed the checks of a failover.
    if !planned && is_relocating(drpc) {
        let why = "This replaces its relocation, which has not ended.";
        found.push(Finding::new(Warning, &own, why));
        return found;
    }
    let unmet = [PEER_READY, PROTECTED]
        .into_iter()
        .find(|it| !is_true(all, it));
    let Some(type_) = unmet.filter(|it| *it == PEER_READY || !is_source_lost) else {
        return found;
    };
    let severity = match (type_, get(all, type_).map(|it| &*it.status)) {
        _ if planned => Stalls,
        (PEER_READY, Some("False")) if !drpc.accepts_loss_on(asked.target) => Stalls,
        // One reason covers a late replica, which fails over, and an unusable standby, which does not.
        _ => Unknown,
    };
    found.push(Finding::quoting(severity, &own, all, type_));
    found
}

/// Only the source knows whether their pods still use the group's storage.
fn former_members(objects: &HubObjects, drpc: &DRPlacementControl) -> Vec<Finding> {
    let group = drpc.global_group();
    let former = objects.all().filter(|other: &&DRPlacementControl| {
        group.is_some()
            && other.global_group() == group
            && other.metadata.deletion_timestamp.is_some()
    });
    let why = "It is no longer protected, and its volumes on the group's storage turn read-only. Nothing is stopped while a pod uses them.";
    former
        .map(|it| Finding::new(Warning, &format!("drpc/{}", path(&it.metadata)), why))
        .collect()
}

/// For one member.
pub fn steps(drpc: &DRPlacementControl, asked: Request) -> Vec<String> {
    let start = format!(
        "Promote its volumes on {}, and start it there.",
        asked.target
    );
    match asked.action {
        Action::Failover if is_removed_by_user(drpc) => vec![start],
        Action::Failover => vec![
            start,
            "GitOps removes it from the old site once that is reachable.".into(),
        ],
        Action::Relocate => vec![
            format!(
                "Stop it, and send its last writes. {}",
                removal_notice(drpc)
            ),
            start,
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failover_does_not_wait_for_the_relocation_that_it_replaces() {
        for (stage, expected) in [("Vacating", Warning), ("Placed", Stalls)] {
            let peer = json!({"type": PEER_READY, "status": "False", "reason": "NotStarted", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
            let record = json!({"kind": "VolumeReplicationGroup", "name": "shop", "namespace": "apps", "protectedpvcs": ["data"]});
            let drpc = serde_json::from_value(json!({
                "metadata": {},
                "spec": {"placementRef": {}, "drPolicyRef": {"name": "pair"}, "pvcSelector": {}},
                "status": {
                    "primary": {"cluster": "east", "epoch": 2, "stage": stage},
                    "resourceConditions": {"resourceMeta": record},
                    "conditions": [peer],
                },
            }));
            let asked = Request {
                action: Action::Failover,
                target: "west",
            };
            let found = check_member(&HubObjects::default(), &drpc.unwrap(), asked, true);
            assert_eq!(
                Vec::from_iter(found.iter().map(|it| it.severity)),
                [expected]
            );
        }
    }

    #[test]
    fn only_storage_with_its_own_schedule_can_be_asked_for_its_lag() {
        for (interval, expected) in [(UNSCHEDULED, true), ("5m", false)] {
            let spec = json!({"schedulingInterval": interval, "drClusters": ["east", "west"]});
            let policy = serde_json::from_value(json!({"metadata": {}, "spec": spec})).unwrap();
            let advice = without_sync_time(Some(&policy));
            assert_eq!(advice.starts_with("Ask the storage"), expected);
        }
    }
}
