//! Ending the protection of VMs, an instance or an application.

use farshore_common::{conditions, meta, words};
use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::conditions::{AVAILABLE, PEER_READY};
use farshore_site_recovery_api::meta::annotations::{ABANDON_STANDBY, KEEP_STANDBY, RETIRE};
use farshore_site_recovery_api::protection_group::GroupMember;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone};
use farshore_site_recovery_core::admission::protection_request::{
    keeping_group, membership_refusal,
};
use farshore_site_recovery_core::protection::unprotect::turn::AT_ONCE;
use farshore_testudo_api::DisasterInstance;
use farshore_testudo_api::meta::annotations::DELETE_BACKUPS;
use farshore_testudo_core::app_backup::deletion;
use serde_json::{Value, json};

use super::group;
use crate::board::objects::id_of;
use crate::board::{is_member, probe_of};
use crate::git;
use crate::propose::context::Context;
use crate::propose::proposal::{Blocker, BlockerKind, Proposal, Write};
use crate::propose::request::same;

const NO_REPLICA: &str =
    "Replication ends. If the primary cluster is then lost, so is all data that has no backup.";
const OLD_REPLICA: &str = "The standby is no longer updated. If the primary cluster is then lost, so are all later writes.";

/// VMs of one zone.
#[derive(Clone, Debug)]
pub struct UnprotectVms {
    pub requests: Vec<ProtectionRequest>,
    pub keeps_standby: bool,
    /// They leave their groups, and stay stopped.
    pub retires: bool,
}

impl UnprotectVms {
    /// Its writes are in the order in which they must be sent: groups, annotations, deletions.
    pub fn propose(&self, zone: &ProtectionZone, groups: &[ProtectionGroup]) -> Proposal {
        let vms = words::list_by(&self.requests, |request| request.vm().to_string());
        let subject = self.requests.first().map(id_of).unwrap_or_default();
        let is_kept = |request: &ProtectionRequest| {
            self.keeps_standby || meta::annotation(&request.metadata, KEEP_STANDBY) == "true"
        };
        let (replica, risk) = if self.requests.iter().all(is_kept) {
            ("is no longer updated", OLD_REPLICA)
        } else {
            ("is deleted", NO_REPLICA)
        };
        let (title, step) = if self.retires {
            (
                format!("Retire {vms}"),
                "leaves its group and stays stopped",
            )
        } else {
            (format!("Stop protecting {vms}"), "restarts")
        };
        let mut proposal = Proposal::new(&subject, title);
        proposal.data_at_risk.push(risk.into());
        proposal
            .steps
            .push(format!("Each VM {step}, and its replica {replica}."));
        if self.requests.len() > 1 && !self.retires {
            proposal.steps.push(format!(
                "At most {AT_ONCE} VMs restart at a time, and the others stay protected until their turn."
            ));
        }
        let mut staying = Vec::new();
        for group in groups {
            match self.members_after(group) {
                Some(members) => proposal
                    .writes
                    .extend(group::change(group, &members, None).writes),
                None => staying.push(group.clone()),
            }
        }
        for request in &self.requests {
            let refusal = keeping_group(request, &staying)
                .and_then(|group| membership_refusal(request, group));
            if zone.metadata.deletion_timestamp.is_none() {
                proposal
                    .blockers
                    .extend(refusal.map(|why| Blocker::new(BlockerKind::Denied, why)));
            }
            proposal.writes.extend(self.annotation(request));
        }
        for cluster in zone.cluster_names() {
            if probe_of(zone, cluster).is_some_and(|probe| !probe.reachable) {
                proposal.warnings.push(format!(
                    "Cluster {cluster} is unreachable. The removal waits until it is back, and then continues by itself: a running VM is stopped at that time. You cannot cancel that. If the cluster is destroyed, annotate the request with {ABANDON_STANDBY}={cluster}."
                ));
            }
        }
        let deletions = self
            .requests
            .iter()
            .map(|request| Write::Delete(same(request, Value::Null)));
        proposal.writes.extend(deletions);
        proposal
    }

    /// The members of a group that retiring edits. A rule removes its members itself, a deployment tool would undo the edit, and a
    /// group cannot be empty.
    fn members_after(&self, group: &ProtectionGroup) -> Option<Vec<GroupMember>> {
        let is_editable = group.metadata.deletion_timestamp.is_none()
            && group.spec.rule.is_none()
            && git::manager(&group.metadata).is_none();
        if !self.retires || !is_editable {
            return None;
        }
        let mut members = group.spec.members.clone();
        members.retain(|member| {
            !self
                .requests
                .iter()
                .any(|request| is_member(member, request))
        });
        (!members.is_empty() && members.len() < group.spec.members.len()).then_some(members)
    }

    fn annotation(&self, request: &ProtectionRequest) -> Option<Write> {
        let mut changes = serde_json::Map::new();
        if self.keeps_standby {
            changes.insert(KEEP_STANDBY.into(), json!("true"));
        }
        // One that an earlier attempt has left would keep down a VM whose restart was just confirmed.
        if self.retires || meta::entry(&request.metadata.annotations, RETIRE).is_some() {
            changes.insert(RETIRE.into(), json!(self.retires.then_some("true")));
        }
        if changes.is_empty() {
            return None;
        }
        let mut patch = same(request, json!({}));
        patch["metadata"]["annotations"] = changes.into();
        Some(Write::Patch(patch))
    }
}

/// The instance or application with this id.
pub(in crate::propose) fn propose(cx: &Context, id: &str) -> Proposal {
    let name = cx.reference(id);
    let mut proposal = Proposal::new(id, format!("Stop protecting {name}"));
    if let Some(instance) = cx.objects.by_id::<DisasterInstance>(id) {
        add_backups(instance, &mut proposal);
        proposal.data_at_risk.push(OLD_REPLICA.into());
        let lost = cx
            .subject(id)
            .map(|subject| cx.board.unreachable(&subject.pair));
        for cluster in lost.unwrap_or_default() {
            proposal.warnings.push(format!(
                "Cluster {cluster} is unreachable. Without its instance, the application cannot fail over."
            ));
        }
        proposal
            .writes
            .push(Write::Delete(same(instance, Value::Null)));
    } else if let Some(drpc) = cx.objects.by_id::<DRPlacementControl>(id) {
        let step = "End its replication, and remove it from the stores. The application and its PVCs stay where they run.";
        proposal.steps.push(step.into());
        proposal.data_at_risk.push(NO_REPLICA.into());
        proposal.warnings.extend(drpc.global_group().map(|group| {
            format!("The DRPC stays until all of global group {group} are deleted. Volumes that stay on the group's storage turn read-only at its next failover.")
        }));
        proposal.warnings.extend(lost_primary(drpc));
        proposal.warnings.extend(retained_volumes(drpc));
        proposal.writes.push(Write::Delete(same(drpc, Value::Null)));
    } else {
        let why = format!("{name} is no instance or application.");
        proposal
            .blockers
            .push(Blocker::new(BlockerKind::NotFound, why));
    }
    proposal
}

/// An annotation, which may have been set long ago, decides whether the backups go with the instance.
fn add_backups(instance: &DisasterInstance, proposal: &mut Proposal) {
    if !deletion::has_consent(&instance.metadata) {
        let step = "Delete the instance. The application, its standby and its backups stay.";
        return proposal.steps.push(step.into());
    }
    let step = "Delete the instance and its backups. The application and its standby stay.";
    proposal.steps.push(step.into());
    proposal.data_at_risk.push(format!(
        "All its backups and recovery points are deleted for good. To keep them, first remove its annotation {DELETE_BACKUPS}."
    ));
    proposal.destructive = true;
}

/// The hub keeps what may be the last copy.
fn lost_primary(drpc: &DRPlacementControl) -> Option<String> {
    let (available, cluster) = (drpc.condition(AVAILABLE)?, drpc.placed_on()?);
    (available.status == "Unknown").then(|| {
        format!("The hub cannot read cluster {cluster}, so the standby may have the only copy. The deletion waits until that cluster is back, or you fail over.")
    })
}

/// A former primary keeps its volumes until it has become a replica, because they may have writes that never crossed.
fn retained_volumes(drpc: &DRPlacementControl) -> Option<String> {
    drpc.primary()?.action?;
    if conditions::is_true(drpc.conditions(), PEER_READY) {
        return None;
    }
    Some("The old cluster is not a replica yet, so the application's PVs there are retained. They may have writes that were never replicated. Delete them and their volumes when you no longer need that data.".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drpc(status: &Value, (type_, truth): (&str, &str)) -> DRPlacementControl {
        let spec = json!({"drPolicyRef": {"name": "policy"}, "placementRef": {"kind": "Placement", "name": "shop"}, "pvcSelector": {}});
        let mut drpc = json!({"metadata": {"name": "shop"}, "spec": spec, "status": status});
        drpc["status"]["conditions"] = json!([{"type": type_, "status": truth, "reason": "Any", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"}]);
        serde_json::from_value(drpc).unwrap()
    }

    #[test]
    fn the_backups_are_at_risk_only_if_the_instance_is_annotated_to_delete_them() {
        for (value, is_at_risk) in [("true", true), ("false", false)] {
            let instance = json!({"metadata": {"annotations": {DELETE_BACKUPS: value}}, "spec": {"config": "pair"}});
            let mut proposal = Proposal::default();
            add_backups(&serde_json::from_value(instance).unwrap(), &mut proposal);
            assert_eq!(proposal.destructive, is_at_risk);
            assert_eq!(proposal.data_at_risk.is_empty(), !is_at_risk);
            assert_eq!(proposal.steps[0].contains("backups stay"), !is_at_risk);
        }
    }

    #[test]
    fn unprotecting_while_the_primary_is_lost_warns_that_the_deletion_waits() {
        let status = json!({"preferredDecision": {"clusterName": "east"}});
        for (available, expected) in [("Unknown", true), ("True", false)] {
            let shop = drpc(&status, (AVAILABLE, available));
            assert_eq!(lost_primary(&shop).is_some(), expected);
        }
    }

    #[test]
    fn unprotecting_before_the_resync_has_ended_warns_of_the_retained_volumes() {
        for (action, peer_ready, expected) in [
            (json!("Failover"), "False", true),
            (json!("Failover"), "True", false),
            (Value::Null, "False", false),
        ] {
            let status = json!({"primary": {"cluster": "east", "epoch": 1, "stage": "Placed", "action": action}});
            let shop = drpc(&status, (PEER_READY, peer_ready));
            assert_eq!(retained_volumes(&shop).is_some(), expected);
        }
    }
}
