//! Operations of Testudo.

use farshore_testudo_api::operation::OperationType;
use farshore_testudo_api::{DisasterInstance, DisasterOperation};
use farshore_workloads::assess::testudo::{Request, assess};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::Call;
use super::endpoints::Written;
use super::plan::{BoardSummary, Plan, Planned};
use crate::error::{ApiError, Result};
use farshore_workloads::board::objects::id_of;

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
    /// Whether a failover syncs once more after the source has stopped, so that no write is lost. It does unless it is forced.
    lossless: Option<bool>,
}

impl InstanceOperation {
    /// The failover away from a lost cluster.
    pub(super) fn forced(primary_cluster: &str) -> Self {
        Self {
            operation_type: OperationType::Failover,
            primary_cluster: primary_cluster.into(),
            force: true,
            lossless: None,
        }
    }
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
    if asked.operation_type == OperationType::Restore {
        return Err(ApiError::invalid(
            "A restore needs a recovery point. Start it at /api/v1/points/disasterinstances/{namespace}/{name}/restore.",
        ));
    }
    if asked.lossless == Some(true) && asked.operation_type != OperationType::Failover {
        return Err(ApiError::invalid("lossless applies only to a failover."));
    }
    let instance: DisasterInstance = call.get().await?;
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
    let instance = instance(&call, &asked).await?;
    let summary = BoardSummary::of(&call, &id_of(&instance)).await;
    let request = Request::new(asked.operation_type, asked.force, asked.lossless);
    let mut plan = Plan::from(assess(&instance, request, &summary.unusable));
    if request.what == OperationType::Failover {
        plan.downtime.get_or_insert(summary.downtime);
        let (source, target) = instance.roles().unwrap_or_default();
        let each = |name: &String| Planned {
            name: name.clone(),
            steps: vec![
                format!("Stop its workloads on {source}."),
                format!("Start them on {target}."),
            ],
        };
        plan.workloads = instance.spec.namespaces.iter().map(each).collect();
    }
    Ok(plan)
}

pub async fn start(call: Call, asked: InstanceOperation) -> Result<Written> {
    let instance = instance(&call, &asked).await?;
    let (name, what) = (call.name("name"), asked.operation_type);
    if let Some(why) = instance.outdated_operator(what, asked.force) {
        return Err(ApiError::conflict(why));
    }
    let mut spec = json!({"instanceName": name, "operationType": what, "force": asked.force});
    if let Some(lossless) = asked.lossless {
        spec["lossless"] = lossless.into();
    }
    let metadata = call.metadata(&format!("{name}-{what}"));
    call.create::<DisasterOperation>(metadata, spec).await
}
