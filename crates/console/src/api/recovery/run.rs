//! A run in progress: its steps and approvals, and the changes to it.

use farshore_common::admission::Change;
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::run::{GivenApproval, User};
use farshore_plan_core::{Facts, admission};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::refusal::sentence;
use crate::api::Call;
use crate::api::endpoints::Written;
use crate::error::Result;
use crate::hub;
use farshore_workloads::board::runs::{RunDetails, waiting_steps};
use farshore_workloads::response_types;

/// The approval of a step.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Approval {
    step: String,
}

/// An empty object.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pause {}

response_types! {
    /// A run with its steps, and the approvals that it waits for.
    pub struct RunProgress {
        #[serde(flatten)]
        details: RunDetails,
        approvals: Vec<OpenApproval>,
    }

    /// A step that waits for an approval.
    pub struct OpenApproval {
        step: String,
        /// What the approver should check.
        message: Option<String>,
        /// Why you are not one of its approvers; null if you are.
        refusal: Option<String>,
    }
}

pub async fn get(call: Call) -> Result<RunProgress> {
    let run: RecoveryRun = call.get().await?;
    let waiting = waiting_steps(&run);
    let mut approvals = Vec::new();
    if !waiting.is_empty() {
        let user: User = hub::parse(call.hub().user_info().await?)?;
        approvals.extend(waiting.iter().map(|step| open_approval(&run, step, &user)));
    }
    Ok(RunProgress {
        details: RunDetails::of(&run),
        approvals,
    })
}

/// Makes the webhook's own decision, so that a page offers the approval only to those who may give it.
fn open_approval(run: &RecoveryRun, step: &str, user: &User) -> OpenApproval {
    let (old, mut new) = (run.clone(), run.clone());
    new.spec.approvals.push(GivenApproval {
        step: step.into(),
        by: None,
    });
    let admitted = admission::run(&Change::Update { old, new }, user, "", &Facts::default());
    OpenApproval {
        step: step.into(),
        message: run.approval(step).and_then(|it| it.message.clone()),
        refusal: admitted.err().map(|refusal| sentence(&refusal.message)),
    }
}

async fn change(call: Call, spec: Value) -> Result<Written> {
    call.patch::<RecoveryRun>(json!({"spec": spec})).await
}

/// The webhook keeps the earlier approvals, which this patch would replace.
pub async fn approve(call: Call, asked: Approval) -> Result<Written> {
    change(call, json!({"approvals": [{"step": asked.step}]})).await
}

pub async fn pause(call: Call, _: Pause) -> Result<Written> {
    change(call, json!({"paused": true})).await
}

pub async fn resume(call: Call) -> Result<Written> {
    change(call, json!({"paused": null})).await
}

/// The object stays, for its report.
pub async fn abort(call: Call) -> Result<Written> {
    change(call, json!({"abort": true})).await
}
