//! Operations and drills of Testudo.

use std::collections::BTreeMap;

use farshore_api::testudo::app_backup::PODS_MAY_BE_FROZEN;
use farshore_api::testudo::instance::{FsmState, condition, reason};
use farshore_api::testudo::operation::{OperationType, StepName};
use farshore_api::testudo::{DisasterDrill, DisasterInstance, DisasterOperation};
use farshore_common::conditions;
use farshore_common::words::moment;
use farshore_testudo_core::sync::downtime::EXPECTED_DOWNTIME;
use farshore_testudo_core::{operation, queue};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::Call;
use super::endpoints::Written;
use super::plan::{BoardSummary, Plan, Planned};
use crate::board::objects::id_of;
use crate::board::operations::TESTED_SPEC;
use crate::board::tested_spec;
use crate::error::{ApiError, Result};

/// An operation on a DisasterInstance.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct InstanceOperation {
    operation_type: OperationType,
    /// The cluster that you expect to be the primary. An operation has no direction, so it is refused if the roles have changed.
    primary_cluster: String,
    /// Continues if the cluster that the application leaves cannot be synced or stopped.
    #[serde(default)]
    force: bool,
    /// Makes a failover sync once more after the source has stopped, so that no write is lost. The downtime is longer.
    #[serde(default)]
    lossless: bool,
}

impl InstanceOperation {
    /// The failover away from a lost cluster.
    pub(super) fn forced(primary_cluster: &str) -> Self {
        Self {
            operation_type: OperationType::Failover,
            primary_cluster: primary_cluster.into(),
            force: true,
            lossless: false,
        }
    }
}

/// A drill.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Drill {
    /// Maps each protected namespace to a new one for the drill.
    namespace_mapping: BTreeMap<String, String>,
}

async fn instance(call: &Call, asked: &InstanceOperation) -> Result<DisasterInstance> {
    if matches!(
        asked.operation_type,
        OperationType::Drill | OperationType::DrillCleanup
    ) {
        return Err(ApiError::invalid(
            "A drill is not an operationType. Start it at /api/v1/testudo/instances/{namespace}/{name}/drills.",
        ));
    }
    if asked.lossless && asked.operation_type != OperationType::Failover {
        return Err(ApiError::invalid("lossless applies only to a failover."));
    }
    let instance: DisasterInstance = call.hub().get(&call.namespace(), call.name("name")).await?;
    match instance.roles() {
        Some((primary, _)) if primary == asked.primary_cluster => Ok(instance),
        Some((primary, _)) => Err(ApiError::conflict(format!(
            "The primary cluster is {primary}, not {}. Reload the instance and try again.",
            asked.primary_cluster
        ))),
        None => Err(ApiError::conflict(
            "The instance has no primary cluster yet.",
        )),
    }
}

pub async fn plan(call: Call, asked: InstanceOperation) -> Result<Plan> {
    use OperationType::{Cancel, Failover, Reprotect, Reset, Undo};
    let instance = instance(&call, &asked).await?;
    let (status, what) = (
        instance.status.clone().unwrap_or_default(),
        asked.operation_type,
    );
    let (primary, secondary) = instance.roles().unwrap_or_default();
    // An undo calls the former primary its source.
    let (source, target) = if what == Undo {
        (secondary, primary)
    } else {
        (primary, secondary)
    };
    let steps = match asked.lossless {
        true => operation::lossless_plan(),
        false => operation::plan(what).into(),
    };
    let mut plan = Plan {
        steps: steps
            .into_iter()
            .map(|step| sentence(step, source, target, &asked))
            .collect(),
        destructive: asked.force || matches!(what, Undo | Reprotect | Reset | Cancel),
        ..Plan::default()
    };
    if !queue::allows(&status, what) {
        plan.blockers.push(format!(
            "The instance is {}, which does not allow {what}. {}",
            instance.state(),
            status.message.as_deref().unwrap_or_default()
        ));
    }
    plan.cautions.extend(status.current_operation.map(|other| {
        format!(
            "Another operation is running ({} {}). This one will wait for it, replace it or be refused.",
            other.operation_type, other.name
        )
    }));
    let point = status.rpo.map(|rpo| moment(rpo.recovery_point.0));
    plan.data_at_risk.extend(match (what, &point) {
        (Failover, None) if instance.standby_locked() => Some(format!("This resumes an earlier failover. The application starts on {target} with the data that is already there.")),
        (Failover, None) => Some(format!("Cluster {target} is not known to hold a complete backup, so it may have no data to start from.")),
        (Failover, Some(point)) if asked.force => Some(format!("If the final sync from {source} fails, all writes after {point} are lost.")),
        (Failover, _) if asked.lossless => Some(format!("None on the PVCs that the syncs copy. The last sync runs after the application has stopped on {source}.")),
        (Failover, _) => Some(format!("Writes between the final backup and the shutdown of the pods stay on {source}. Stop the application's writers first, or fail over losslessly.")),
        (Undo, _) => Some(format!("All writes on {primary} since the failover are lost.")),
        (Reprotect | Reset, _) => Some("The data on the cluster that becomes the standby is overwritten.".into()),
        (Cancel, _) => Some(format!("All writes on {secondary} are discarded.")),
        _ => None,
    });
    plan.destructive |= what == Failover && point.is_none();
    let summary = BoardSummary::of(&call, &id_of(&instance)).await;
    let left = match what {
        Failover | Undo => Some(primary),
        Cancel => Some(secondary),
        _ => None,
    };
    for lost in summary
        .lost
        .iter()
        .filter(|_| left.is_some() || what == Reprotect)
    {
        match left == Some(lost) {
            true if asked.force => {}
            true => plan.blockers.push(format!(
                "Cluster {lost} is unreachable. If it is lost, use force."
            )),
            false => plan.blockers.push(format!(
                "Cluster {lost} is unreachable, and this operation needs it."
            )),
        }
    }
    if what == Failover {
        plan.cautions.extend(
            status
                .message
                .filter(|_| instance.state() != FsmState::Protected && plan.blockers.is_empty()),
        );
        if asked.lossless && !asked.force && instance.standby_locked() {
            plan.blockers.push(format!("An earlier failover may have started the application on {target}, so this one cannot be lossless."));
        }
        add_findings(&mut plan, &status.conditions, asked.force);
        let estimate = conditions::get(&status.conditions, EXPECTED_DOWNTIME);
        plan.downtime = Some(match estimate {
            _ if !asked.lossless => summary.downtime,
            Some(estimate) => estimate.message.clone(),
            None => "Unknown: no sync has completed.".into(),
        });
        let steps = vec![
            format!("Stop its workloads on {source}."),
            format!("Start them on {target}."),
        ];
        plan.workloads = instance
            .spec
            .namespaces
            .iter()
            .map(|name| Planned {
                name: name.clone(),
                steps: steps.clone(),
            })
            .collect();
    }
    Ok(plan)
}

/// Adds what the instance's conditions say about a failover.
fn add_findings(plan: &mut Plan, all: &[Condition], force: bool) {
    let findings = conditions::get(all, condition::RECOVERABLE).filter(|c| c.status != "True");
    if let Some(findings) = findings {
        let lines = findings.message.lines().map(String::from);
        if findings.reason == reason::STANDBY_INCOMPLETE && !force {
            plan.blockers.push("A planned failover is refused while the standby is incomplete. A forced one continues with a warning.".into());
            plan.blockers.extend(lines);
        } else {
            plan.cautions.extend(lines);
        }
    }
    let frozen = conditions::get(all, PODS_MAY_BE_FROZEN);
    plan.cautions.extend(frozen.map(|c| c.message.clone()));
}

fn sentence(step: StepName, source: &str, target: &str, asked: &InstanceOperation) -> String {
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

pub async fn start(call: Call, asked: InstanceOperation) -> Result<Written> {
    instance(&call, &asked).await?;
    let (name, what) = (call.name("name"), asked.operation_type);
    let mut spec = json!({"instanceName": name, "operationType": what, "force": asked.force});
    if asked.lossless {
        spec["lossless"] = true.into();
    }
    let operation = json!({"metadata": call.metadata(&format!("{name}-{what}")), "spec": spec});
    Ok(vec![
        call.hub()
            .create::<DisasterOperation>(&call.namespace(), operation)
            .await?,
    ])
}

pub async fn start_drill(call: Call, asked: Drill) -> Result<Written> {
    let name = call.name("name");
    let spec = json!({"instanceName": name, "namespaceMapping": asked.namespace_mapping, "confirmed": true});
    let tested: DisasterInstance = call.hub().get(&call.namespace(), name).await?;
    let mut metadata = call.metadata(&format!("{name}-drill"));
    metadata["annotations"][TESTED_SPEC] = tested_spec(&tested.spec).into();
    let drill = json!({"metadata": metadata, "spec": spec});
    Ok(vec![
        call.hub()
            .create::<DisasterDrill>(&call.namespace(), drill)
            .await?,
    ])
}

/// The object stays, for its report.
pub async fn end_drill(call: Call) -> Result<Written> {
    let patch = json!({"spec": {"cleanup": true}});
    Ok(vec![
        call.hub()
            .patch::<DisasterDrill>(&call.namespace(), call.name("name"), &patch)
            .await?,
    ])
}
