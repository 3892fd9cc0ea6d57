//! `kubectl dr delete`.

use farshore_client::dependents;
use farshore_plan_api::RecoveryPlan;
use farshore_workloads::propose::request::same;
use farshore_workloads::propose::{Proposal, Write};
use serde_json::Value;

use super::context::Context;
use super::name::Name;
use super::object::Kind;
use super::submit::{Submission, submit};
use crate::commands::options::WaitOptions;
use crate::exit::Exit;
use crate::output::Confirmation;

#[derive(clap::Subcommand)]
pub enum Verb {
    /// Delete a recovery plan, after naming its runs that have not ended; its workloads stay protected
    Plan(DeletePlan),
}

#[derive(clap::Args)]
pub struct DeletePlan {
    /// Name of the plan
    #[arg(value_name = "NAME")]
    name: Name,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    waiting: WaitOptions,
}

impl DeletePlan {
    pub async fn run(mut self, cx: &Context) -> anyhow::Result<()> {
        if *self.name.kind.get_or_insert(Kind::RecoveryPlan) != Kind::RecoveryPlan {
            return Err(Exit::Usage.because("expected the name of a plan"));
        }
        let inventory = cx.read().await?;
        let object = inventory.find(&self.name)?;
        let (name, plan) = (
            &object.reference,
            inventory.resource::<RecoveryPlan>(object)?,
        );
        let mut proposal = Proposal::new(&object.id, format!("Delete {name}"));
        let step = "Delete the plan, and its copies on the sites. Its workloads stay protected.";
        proposal.steps.push(step.into());
        proposal.dependents = dependents::of_plan(&cx.hub.cluster.client, plan).await;
        proposal.writes.push(Write::Delete(same(plan, Value::Null)));
        let how = Submission {
            question: Some(format!("Delete {name}?")),
            confirmation: self.confirmation,
            waiting: self.waiting,
            dry_run: false,
            skips_blocked: false,
        };
        submit(&cx.hub, &inventory, &[proposal], how).await
    }
}
