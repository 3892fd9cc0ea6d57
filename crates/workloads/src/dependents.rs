//! What depends on a workload or a plan, as warnings for a user who is about to delete or unprotect it.

use std::collections::BTreeSet;

use farshore_common::{Cause, Seen, meta, words};
use farshore_plan_api::run::Phase;
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_site_recovery_api::restore_request::OrphanedPoints;
use farshore_site_recovery_api::{ProtectionGroup, VmRef};
use farshore_testudo_api::{DisasterGroup, DisasterInstance};
use farshore_testudo_core::app_backup::deletion;

use crate::board::objects::{id, id_of};
use crate::board::plans::named;
use crate::points::Workload;

/// What may depend on a group of VMs, an instance or an application. A kind that is not installed is absent.
pub struct Dependents {
    pub plans: Seen<Vec<RecoveryPlan>>,
    pub groups: Seen<Vec<DisasterGroup>>,
    /// The workload itself, read for its points.
    pub workload: Seen<Workload>,
}

fn unknown(what: &str, cause: Option<&Cause>) -> Option<String> {
    cause.map(|cause| format!("Cannot tell whether {what}: {cause}."))
}

impl Dependents {
    /// `own` is the workload's id on the board.
    pub fn warnings(&self, own: &str) -> Vec<String> {
        // A plan may have an instance through its group.
        let (mut all, mut ids) = (Vec::new(), vec![own.to_owned()]);
        for group in self.groups.present().into_iter().flatten() {
            let (namespace, name) = meta::namespace_and_name(&group.metadata);
            let mut members = group.spec.levels.iter().flatten();
            if members.any(|member| id::<DisasterInstance>(namespace, member) == own) {
                ids.push(id_of(group));
                all.push(format!(
                    "dg/{namespace}/{name} has it as a member, and will fail without it."
                ));
            }
        }
        for plan in self.plans.present().into_iter().flatten() {
            let (namespace, name) = meta::namespace_and_name(&plan.metadata);
            for step in &plan.spec.steps {
                if named(step).iter().any(|it| ids.contains(it)) {
                    all.push(format!(
                        "plan/{namespace}/{name} has it in step {}, which will fail without it. Run: kubectl -n {namespace} edit recoveryplan {name}",
                        step.name
                    ));
                }
            }
        }
        all.extend(self.workload.present().and_then(points));
        all.extend(unknown("a DisasterGroup has it", self.groups.unknown()));
        all.extend(unknown("a plan has it", self.plans.unknown()));
        all.extend(unknown("it has recovery points", self.workload.unknown()));
        all
    }
}

fn points(workload: &Workload) -> Option<String> {
    let count = workload.points().points.len();
    let points = words::count(count, "recovery point");
    match workload {
        Workload::ProtectionGroup(group) if count > 0 => Some(format!(
            "The sites keep its {points}, but take no new ones. Run: kubectl dr points pg/{}/{}",
            group.namespace, group.name
        )),
        Workload::DisasterInstance(instance)
            if count > 0 && deletion::has_consent(&instance.metadata) =>
        {
            Some(format!("This deletes its {points}."))
        }
        Workload::DisasterInstance(_) if count > 0 => Some(format!(
            "The backups of its {points} stay until they expire. A new instance of this name lists them again."
        )),
        _ => None,
    }
}

/// What a zone reports of its points: its groups, and the points of those that were deleted.
pub type ZonePoints = (Vec<ProtectionGroup>, Vec<OrphanedPoints>);

/// For VMs in no group. They are no step of a plan, but the points of their former groups have them.
pub fn of_vms(namespace: &str, zone: &Seen<ZonePoints>, vms: &[VmRef]) -> Vec<String> {
    let Some((groups, orphaned)) = zone.present() else {
        return Vec::from_iter(unknown("recovery points remain", zone.unknown()));
    };
    let has_one = |theirs: &[VmRef]| theirs.iter().any(|vm| vms.contains(vm));
    let mut names = BTreeSet::new();
    for group in groups {
        let mut details = group.status.iter().flat_map(|it| &it.point_details);
        if details.any(|it| has_one(&it.former_members)) {
            names.insert(meta::name(&group.metadata));
        }
    }
    for points in orphaned {
        if has_one(&points.vms) {
            names.insert(points.group.as_str());
        }
    }
    let warning = |name: &str| {
        format!(
            "The recovery points of the former group {name} remain. Run: kubectl dr points pg/{namespace}/{name}"
        )
    };
    names.into_iter().map(warning).collect()
}

/// For a plan, from the runs of its namespace. A run has its own copy of the plan, but the plan owns its scheduled tests.
pub fn of_plan(plan: &RecoveryPlan, runs: &Seen<Vec<RecoveryRun>>) -> Vec<String> {
    let (namespace, name) = meta::namespace_and_name(&plan.metadata);
    let (mut all, mut owned) = (Vec::new(), 0);
    let own = runs.present().into_iter().flatten();
    for run in own.filter(|it| it.spec.plan_ref.name == name) {
        let mut owners = run.metadata.owner_references.iter().flatten();
        let is_owned = owners.any(|it| it.uid == meta::uid(&plan.metadata));
        owned += usize::from(is_owned);
        if run.has_ended() {
            continue;
        }
        let own = meta::name(&run.metadata);
        let continues = |state: &str| {
            format!(
                "{state}, and deleting the plan does not abort it. Run: kubectl dr run abort -n {namespace} {own}"
            )
        };
        let fate = match run.status.as_ref().and_then(|it| it.phase) {
            _ if is_owned => "is a scheduled test, and is aborted with the plan.".into(),
            None => "has not begun, and will fail without the plan.".into(),
            Some(Phase::WaitingForApproval) => continues("waits for approval"),
            Some(Phase::Paused) => continues("is paused"),
            Some(Phase::Aborting) => "is being aborted, and that continues.".into(),
            Some(_) => continues("is running"),
        };
        all.push(format!("run/{namespace}/{own} {fate}"));
    }
    if owned > 0 {
        let tests = words::count(owned, "scheduled test");
        all.push(format!("This deletes the record of its {tests}."));
    }
    all.extend(unknown("a run of it has not ended", runs.unknown()));
    all
}
