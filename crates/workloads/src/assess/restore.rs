//! The restore of a recovery point.

use farshore_common::points::{Point, PointReason};
use farshore_common::words::moment;
use farshore_site_recovery_api::failover_request::plan::NO_RISK;
use farshore_site_recovery_api::restore_request::{reasons, refusal};
use farshore_site_recovery_core::failover::plan::for_display;
use farshore_testudo_api::DisasterInstance;
use farshore_testudo_api::points::Purpose;

use super::Severity::{Refused, Stalls, Warning};
use super::{Assessment, site_recovery, testudo};
use crate::board::Unusable;
use crate::points::{Group, Restore, Way, Workload, gaps};

/// The warning for a plan's restore that skips them.
pub const NO_UNDO_POINTS: &str = "No undo points are kept. The present disks of VMs are deleted, and Testudo's instances have no standby until you reprotect them.";

/// `lines` are the hub's warnings for a dry run of [`Workload::restore`].
pub fn assess(
    workload: &Workload,
    asked: Restore,
    way: Way,
    lines: &[String],
    unusable: &[Unusable],
) -> Assessment {
    let mut out = match workload {
        Workload::ProtectionGroup(group) if way == Way::Create => of_new_vms(group, lines),
        Workload::ProtectionGroup(_) => of_group(asked, lines),
        Workload::DisasterInstance(instance) => of_instance(instance, asked),
        Workload::Application => Assessment::default(),
    };
    let point = asked.point;
    let other = unusable
        .iter()
        .map(|it| it.cluster.as_str())
        .find(|site| *site != point.site);
    out.check_reachable(unusable, other, asked.planned && asked.copy.is_none());
    out.destructive |= way == Way::Replace;
    if out.destructive && out.data_at_risk.is_empty() {
        out.data_at_risk.push(discarded(point));
    }
    if matches!(
        point.reason,
        PointReason::BeforeResync | PointReason::BeforeDiscard
    ) {
        out.add(Warning, "This point is of a disconnected replica, so it may also lack writes from before its time.");
    }
    if point.verified_at.is_none() {
        out.add(
            Warning,
            "No test has verified this point. It may hold the damage too.",
        );
    }
    if !asked.planned && asked.copy.is_none() {
        out.add(Warning, "If the other site is only disconnected, the workload may keep running there. Make sure that it is down.");
    }
    out
}

/// It begins with the time that the lists show.
fn discarded(point: &Point) -> String {
    let mut text = format!("Production loses the writes after {}.", moment(point.end()));
    if point.time.0 < point.end() {
        let start = moment(point.time.0);
        text += &format!(" The point was begun at {start}, so it may lack some since then.");
    }
    text
}

/// A RestoreRequest holds no lock, so it may wait, as it must for a namespace that is still being deleted.
fn of_new_vms(group: &Group, lines: &[String]) -> Assessment {
    if group.object.is_none() && refusal(lines) == Some(reasons::STILL_REPLICATED) {
        let mut out = Assessment::default();
        out.add(Refused, format!("The VMs are still protected, but their group was deleted. Create group {} again with them, and repeat this.", group.name));
        return out;
    }
    let mut out = site_recovery::assess(lines);
    for line in &mut out.data_at_risk {
        *line = line.replacen(NO_RISK, "None", 1);
    }
    out
}

fn of_group(asked: Restore, lines: &[String]) -> Assessment {
    let mut out = site_recovery::assess(lines);
    for finding in &mut out.findings {
        finding.message = for_display(&finding.message);
        // A request that waits holds the group's lock.
        if finding.severity == Stalls && asked.planned {
            finding.severity = Refused;
        }
    }
    out
}

fn of_instance(instance: &DisasterInstance, asked: Restore) -> Assessment {
    let (status, site) = (
        &instance.status.clone().unwrap_or_default(),
        &asked.point.site,
    );
    let primary = status.primary_cluster.as_deref().unwrap_or("the primary");
    let unless = if asked.planned { "" } else { ", if reachable" };
    let mut out = Assessment {
        steps: vec![
            format!("Restore the point's objects and data on {site}."),
            format!("Stop the workloads on {primary}{unless}, and start them on {site}."),
        ],
        ..Assessment::default()
    };
    if asked.skip_undo_point || status.standby_lock.is_some() {
        out.steps.push(format!("Take no undo point, and stay on {site}. {primary} keeps its present data, and there is no standby until you reprotect."));
    } else {
        out.steps.push(format!("Take the undo point on {primary}{unless}. If that succeeds, make it the standby, which overwrites its volumes."));
    }
    if asked.returns(instance) {
        out.steps.push(format!(
            "After that sync, fail the application back to {primary}. That stops it a second time, for a last sync."
        ));
    }
    for gap in gaps(instance, &asked.point.name) {
        out.add(Warning, gap);
    }
    let purpose = Purpose::Restore {
        force: !asked.planned,
        allow_incomplete: asked.force,
    };
    if let Err(refusal) = instance.usable(&asked.point.name, purpose) {
        out.add(Refused, refusal.message);
    } else if instance.restores_in_place() {
        out.steps = vec![format!(
            "Overwrite the objects and data on {site} with the point, and start the workloads."
        )];
        out.add(Warning, format!(
            "The instance has no standby, so this restore cannot be undone. It is refused until you have stopped the workloads on {site}."
        ));
    }
    testudo::check_queue(&mut out, status);
    out
}
