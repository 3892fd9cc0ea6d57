//! An operation on a DisasterInstance.

use farshore_common::conditions;
use farshore_common::words::moment;
use farshore_testudo_api::DisasterInstance;
use farshore_testudo_api::app_backup::PODS_MAY_BE_FROZEN;
use farshore_testudo_api::instance::condition::RECOVERABLE;
use farshore_testudo_api::instance::{DisasterInstanceStatus, ForcedFailover, FsmState, reason};
use farshore_testudo_api::operation::OperationType::{
    self, Cancel, Failover, Reprotect, Reset, Undo,
};
use farshore_testudo_api::operation::{DisasterOperationSpec, StepName};
use farshore_testudo_core::sync::downtime::EXPECTED_DOWNTIME;
use farshore_testudo_core::{operation, queue};

use super::Severity::{Incomplete, Refused, Stalls, Unknown, Warning};
use super::{Assessment, Finding};
use crate::board::Unusable;

/// The fields of a DisasterOperation that decide what it does.
#[derive(Clone, Copy)]
pub struct Request {
    pub what: OperationType,
    pub force: bool,
    pub lossless: bool,
}

impl Request {
    /// What the operator makes of a spec with these fields.
    pub fn new(what: OperationType, force: bool, lossless: Option<bool>) -> Self {
        let spec = DisasterOperationSpec {
            force,
            lossless,
            ..DisasterOperationSpec::of(what)
        };
        Self {
            what,
            force,
            lossless: spec.is_lossless(),
        }
    }

    /// An unplanned failover is forced.
    pub fn failover(planned: bool) -> Self {
        Self::new(Failover, !planned, None)
    }
}

pub fn assess(instance: &DisasterInstance, asked: Request, unusable: &[Unusable]) -> Assessment {
    let (status, what) = (instance.status.clone().unwrap_or_default(), asked.what);
    let (primary, secondary) = instance.roles().unwrap_or_default();
    let mut out = Assessment {
        steps: steps(asked, primary, secondary),
        data_at_risk: Vec::from_iter(data_at_risk(instance, asked)),
        destructive: asked.force
            || matches!(what, Undo | Reprotect | Reset | Cancel)
            || (what == Failover && status.rpo.is_none()),
        ..Assessment::default()
    };
    if !queue::allows(&status, what) {
        let (state, why) = (
            instance.state().phrase(),
            status.message.as_deref().unwrap_or_default(),
        );
        out.add(
            Refused,
            format!("The instance is {state}, which does not allow {what}. {why}"),
        );
    }
    if let Some(why) = instance.outdated_operator(what, asked.force) {
        out.add(Refused, why);
    }
    check_queue(&mut out, &status);
    match what {
        Failover | Undo => out.check_reachable(unusable, Some(primary), !asked.force),
        Cancel => out.check_reachable(unusable, Some(secondary), !asked.force),
        Reprotect => out.check_reachable(unusable, None, true),
        _ => {}
    }
    if what == Failover {
        check_standby(&mut out, instance, asked);
        if let Some(point) = status.restoring_point.as_ref().filter(|_| asked.force) {
            out.add(Warning, format!("The restore of point {point} has not ended. If its data has arrived, the application starts from that point."));
        }
        // The loss of a site is its own finding, or expected.
        let is_explained = out.first(Refused).is_some() || !unusable.is_empty();
        if let Some(why) = status
            .message
            .filter(|_| instance.state() != FsmState::Protected && !is_explained)
        {
            out.add(Warning, why);
        }
    }
    out
}

pub(super) fn check_queue(out: &mut Assessment, status: &DisasterInstanceStatus) {
    if let Some(other) = &status.current_operation {
        out.add(Warning, format!(
            "Another operation is running ({} {}). This one will wait for it, replace it or be refused.",
            other.operation_type, other.name
        ));
    }
}

fn check_standby(out: &mut Assessment, instance: &DisasterInstance, asked: Request) {
    let all = instance.conditions();
    if asked.lossless {
        let estimate = conditions::get(all, EXPECTED_DOWNTIME);
        out.downtime = Some(
            estimate.map_or("Unknown: no sync has completed.".into(), |it| {
                it.message.clone()
            }),
        );
        if !asked.force && instance.standby_locked() {
            out.add(Refused, "An earlier failover may have started the application on the standby, so this one cannot be lossless.");
        }
    }
    let recoverable = conditions::get(all, RECOVERABLE);
    let forecast = instance.forced_failover().filter(|_| asked.force);
    let severity = match recoverable.map(|it| (&*it.status, &*it.reason)) {
        Some(("True", _)) => None,
        // A planned failover syncs again anyway.
        Some((_, reason::STANDBY_UPDATING)) => asked.force.then_some(Warning),
        _ if !asked.force && instance.incomplete_standby().is_some() => {
            out.add(Refused, "A planned failover is refused while the standby is incomplete. A forced one continues with a warning.");
            Some(Refused)
        }
        Some((_, reason::NOT_SYNCED)) => match forecast {
            Some(ForcedFailover::StartsAfterRestore) => Some(Warning),
            // It goes without a namespace that was just added.
            Some(ForcedFailover::Starts) => Some(Incomplete),
            _ => Some(Stalls),
        },
        Some((_, reason::NO_STANDBY)) => Some(Stalls),
        Some(("False", _)) => Some(Incomplete),
        _ => Some(Unknown),
    };
    out.findings
        .extend(severity.map(|it| Finding::quoting(it, "", all, RECOVERABLE)));
    let is_refused = matches!(
        forecast,
        Some(ForcedFailover::NotSynced | ForcedFailover::ObjectsDeleted)
    );
    if is_refused && severity != Some(Stalls) {
        out.add(Stalls, "The standby does not hold all of the last sync, so a forced failover needs spec.allowIncompleteStandby.");
    }
    if let Some(frozen) = conditions::get(all, PODS_MAY_BE_FROZEN) {
        out.add(Warning, &frozen.message);
    }
}

fn data_at_risk(instance: &DisasterInstance, asked: Request) -> Option<String> {
    let (source, target) = instance.roles()?;
    Some(match (asked.what, instance.recovery_point().map(moment)) {
        (Failover, None) if instance.standby_locked() => format!(
            "This resumes an earlier failover. The application starts on {target} with the data that is already there."
        ),
        (Failover, None) => format!(
            "Cluster {target} is not known to hold a complete backup, so it may have no data to start from."
        ),
        (Failover, Some(point)) if asked.force => {
            format!("If the final sync from {source} fails, all writes after {point} are lost.")
        }
        (Failover, _) if asked.lossless => format!(
            "None on the PVCs that the syncs copy. The last sync runs after the application has stopped on {source}."
        ),
        (Failover, _) => format!(
            "Writes between the final backup and the shutdown of the pods stay on {source}. Stop the application's writers first, or fail over losslessly."
        ),
        (Undo, _) => format!("All writes on {source} since the failover are lost."),
        (Reprotect, _) => {
            format!(
                "The data on {target} is overwritten. Writes that {source} lacks are first saved as a recovery point."
            )
        }
        (Reset, _) => "The data on the cluster that becomes the standby is overwritten.".into(),
        (Cancel, _) => {
            format!("Writes on {target} leave the application. They are saved as a recovery point.")
        }
        _ => return None,
    })
}

fn steps(asked: Request, primary: &str, secondary: &str) -> Vec<String> {
    let (source, target) = match asked.what {
        // An undo calls the former primary its source.
        Undo => (secondary, primary),
        _ => (primary, secondary),
    };
    let steps = match asked.lossless {
        true => operation::lossless_plan(),
        false => operation::plan(asked.what).into(),
    };
    Vec::from_iter(
        steps
            .into_iter()
            .map(|step| sentence(step, source, target, asked)),
    )
}

fn sentence(step: StepName, source: &str, target: &str, asked: Request) -> String {
    let unless = if asked.force { ", if reachable" } else { "" };
    match step {
        StepName::PreCheck => format!("Check that the standby on {target} is ready."),
        StepName::PauseSchedules => "Pause both syncs.".into(),
        StepName::ResumeSchedules => "Resume both syncs.".into(),
        StepName::FinalSync => format!("Sync from {source} to {target}{unless}."),
        StepName::Sync if asked.lossless => {
            format!("Sync the stopped application from {source} to {target}{unless}.")
        }
        StepName::Sync => format!("Sync from {source} to {target}."),
        StepName::ScaleDownSource => format!("Stop the workloads on {source}{unless}."),
        StepName::ScaleDownTarget => format!("Stop the workloads on {target}{unless}."),
        StepName::UndoPoint => {
            format!("Save {target} as a recovery point, if it may have writes that {source} lacks.")
        }
        StepName::ScaleUpSource => format!("Start the workloads on {source}."),
        StepName::ScaleUpTarget => format!("Start the workloads on {target}."),
        StepName::CheckReplicas => "Wait until their pods are ready.".into(),
        StepName::SwitchRoles => "Make that cluster the primary.".into(),
        StepName::ObserveRoles => {
            "Find the one cluster that runs the application, and make it the primary.".into()
        }
        StepName::RestoreResource
        | StepName::RestoreData
        | StepName::ScaleUp
        | StepName::Cleanup => step.to_string(),
    }
}
