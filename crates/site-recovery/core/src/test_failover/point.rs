//! The test of a recovery point. The point's manifests and snapshots take the place of the standby's, so it holds no
//! replication, and runs on the primary's cluster as well.

use farshore_common::verdict::Verdict;
use farshore_common::{Seen, conditions, object};
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::restore::{POINT_INCOMPLETE, POINT_NOT_FOUND};
use farshore_site_recovery_api::test_failover::{TestFailoverStatus, TestPhase};
use jiff::Timestamp;
use kube::ResourceExt;
use serde_json::json;

use super::{Failure, SNAPSHOT_LIMIT, Step, Target, TestContext};
use crate::drbd::options::Options;
use crate::placement::HOSTNAME;
use crate::points::contents::Contents;
use crate::points::record;

impl Target {
    /// Shows the members as a point has them.
    pub fn rewind_to(&mut self, name: &str, point: Seen<Contents>) {
        self.point = point;
        let (Seen::Present(resources), Seen::Present(vms), Seen::Present(point)) =
            (&mut self.resources, &mut self.vms, &self.point)
        else {
            return;
        };
        let is_partial =
            record::read::<record::Record>(&point.config_map).is_some_and(|it| it.point.partial);
        self.refused_by_restore =
            is_partial && resources.keys().any(|vm| !point.vms.contains_key(vm));
        for (vm, then) in &point.vms {
            let Some(resource) = resources.get_mut(vm) else {
                continue;
            };
            if !point.fits(name, resource) {
                self.refused_by_restore = true;
            }
            vms.insert(vm.clone(), then.manifest.clone());
            resource.spec.volumes = then.disks.iter().map(|it| it.volume.clone()).collect();
            resource.spec.options = Options {
                volumes: then
                    .disks
                    .iter()
                    .map(|it| (it.volume.pvc_name.clone(), it.options.clone()))
                    .collect(),
                ..Options::default()
            };
            let replica = resource.spec.node_name.clone();
            // Node-local snapshots stay where they were taken when the replica moves.
            if point.restorable(vm, replica.as_deref()).is_err()
                && let Ok(node) = point.restorable(vm, None)
                && let Some(node) = point
                    .site
                    .nodes
                    .iter()
                    .find(|it| object::name(it.as_ref()) == node)
            {
                resource.annotations_mut().insert(
                    annotations::NODE_HOSTNAME.into(),
                    object::label(node.as_ref(), HOSTNAME).into(),
                );
            }
        }
    }
}

/// Those of these VMs that the point has.
pub(super) fn vms(
    ctx: &TestContext,
    name: &str,
    mut all: Vec<VmRef>,
) -> Result<Vec<VmRef>, Failure> {
    let fail =
        |reason, cause: String| Failure::new(reason, format!("Cannot test point {name}: {cause}."));
    let point = match &ctx.seen.target.point {
        Seen::Present(point) => point,
        Seen::Absent => {
            return Err(fail(
                POINT_NOT_FOUND,
                format!("{} no longer has it", ctx.target),
            ));
        }
        Seen::Unknown(_) => return Ok(all),
    };
    let lacking = all.iter().find(|vm| !point.vms.contains_key(*vm)).cloned();
    all.retain(|vm| point.vms.contains_key(vm));
    if let Some(vm) = lacking.filter(|_| all.is_empty() || !ctx.seen.test.spec.vm_names.is_empty())
    {
        return Err(fail(POINT_INCOMPLETE, format!("it lacks VM {vm}")));
    }
    for vm in &all {
        point
            .restorable(vm, None)
            .map_err(|it| fail(POINT_INCOMPLETE, it.to_string()))?;
    }
    Ok(all)
}

/// Keeps the point from expiring until the test is cleaned up, and records what the test has found of it.
pub(super) fn annotate(ctx: &TestContext, status: &TestFailoverStatus) -> Option<Step> {
    let point = ctx.seen.target.point.present()?;
    let stored = &point.config_map;
    let has_ended = matches!(status.phase, Some(TestPhase::Completed | TestPhase::Failed));
    let until = status.expiry_time.as_ref().filter(|_| !has_ended);
    let until = until.map(|at| at.0 + SNAPSHOT_LIMIT);
    let before: Option<Timestamp> = object::annotation(stored, record::VERIFIED).parse().ok();
    let hooks = conditions::get(&status.conditions, condition::VERIFIED);
    let verified = match conditions::get(&status.conditions, condition::STARTED) {
        Some(started) if status.phase == Some(TestPhase::Running) => {
            let has_started_all =
                ctx.seen.test.spec.start_vms && ctx.seen.test.spec.vm_names.is_empty();
            let verdict = match Verdict::of(&ctx.seen.test.metadata) {
                _ if hooks.is_some_and(|it| it.status == "False") => Verdict::Failed,
                Verdict::Passed if !has_started_all || ctx.seen.target.refused_by_restore => {
                    Verdict::Pending
                }
                Verdict::Passed if !status.has_seen_guests() => Verdict::Pending,
                verdict => verdict,
            };
            verdict.verified(before, started.last_transition_time.0)
        }
        _ => before,
    };
    let mut patch = record::pin(stored, ctx.uid(), until);
    patch["metadata"]["annotations"][record::VERIFIED] = json!(verified);
    let name = object::name(stored).into();
    let differs = (record::pinned_by(stored, ctx.uid()), before) != (until, verified);
    differs.then_some(Step::AnnotatePoint { name, patch })
}
