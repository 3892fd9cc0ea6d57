//! The routes for the operations of a DisasterInstance.

use farshore_testudo_api::DisasterInstance;
use farshore_testudo_api::operation::OperationType;
use farshore_workloads::propose::workload::instance::Operate;
use farshore_workloads::propose::{Intent, Proposal};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use super::endpoints::Written;
use super::operate::{self, Known};
use super::plan::Plan;
use crate::error::Result;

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

async fn propose(call: &Call, asked: InstanceOperation) -> Result<Proposal> {
    let (known, id) = Known::about::<DisasterInstance>(call).await?;
    let intent = Intent::Operate(Operate {
        force: asked.force,
        lossless: asked.lossless,
        primary: Some(asked.primary_cluster),
        detailed: true,
        ..Operate::new(&id, asked.operation_type)
    });
    Ok(known.proposer(call).propose(&intent).await)
}

pub async fn plan(call: Call, asked: InstanceOperation) -> Result<Plan> {
    let proposal = propose(&call, asked).await?;
    match proposal
        .blockers
        .iter()
        .find(|blocker| blocker.field.is_some())
    {
        Some(wrong_input) => Err(wrong_input.clone().into()),
        None => Ok(proposal.into()),
    }
}

pub async fn start(call: Call, asked: InstanceOperation) -> Result<Written> {
    let mut proposal = propose(&call, asked).await?;
    proposal.overrule_forecasts();
    operate::send(&call, proposal).await
}
