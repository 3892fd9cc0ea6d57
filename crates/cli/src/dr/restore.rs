//! `kubectl dr restore`: makes a recovery point production.

use farshore_api::failover_request::FailoverType;
use farshore_plan_api::plan::Mode;
use farshore_runtime::dry_run;
use farshore_workloads::assess::restore::assess;
use farshore_workloads::points;

use super::context::Context;
use super::name::Name;
use super::object::{Kind, Object};
use super::plans;
use super::points::{PointOptions, describe};
use super::proposal::{Proposal, Submission, Write, generated, submit};
use crate::exit::Exit;
use crate::output::Confirmation;
use crate::pgctl::options::WaitOptions;
use crate::pgctl::session::Hub;
use crate::pgctl::{failover, run};
use crate::rest;

#[derive(clap::Args)]
pub struct Restore {
    /// A group, an instance or a plan
    #[arg(value_name = "NAME")]
    name: Name,
    #[command(flatten)]
    selection: PointOptions,
    /// `planned` needs both sites; `unplanned` needs only the point's
    #[arg(long = "type", value_name = "TYPE", value_parser = failover::kind(), default_value = "planned")]
    kind: FailoverType,
    /// Override the safety check, and let VMs, disks and PVCs that the point lacks keep their data
    #[arg(long)]
    force: bool,
    /// Testudo: do not back up the present state; the old site keeps it until you reprotect
    #[arg(long)]
    skip_undo_point: bool,
    /// Site Recovery and plans: the reason, recorded for audits
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Print the preview and change nothing; exits with 4 if the restore would be refused
    #[arg(long, conflicts_with_all = ["wait", "skip_preview"])]
    dry_run: bool,
    /// Request it even if the preview shows that it would not complete now
    #[arg(long, visible_alias = "skip-plan")]
    skip_preview: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    waiting: WaitOptions,
}

impl Restore {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        let (hub, inventory) = (&cx.hub, cx.read().await?);
        let object = inventory.find_among(&self.name, |kind| kind < Kind::ProtectionRequest)?;
        if object.kind == Kind::RecoveryPlan {
            return self.run_plan(hub, object).await;
        }
        let name = &object.reference;
        let Some((workload, point)) = self.selection.select(hub, object).await? else {
            let why = "select a recovery point with --point or --before";
            return Err(hub.error(Exit::Usage, why, &format!("points {name}")));
        };
        let asked = points::Restore {
            point: &point,
            planned: self.kind == FailoverType::Planned,
            force: self.force,
            skip_undo_point: self.skip_undo_point,
            reason: self.reason.as_deref(),
        };
        let request =
            workload.restore(asked, generated(&object.namespace, &object.name, "restore"));
        let request = request.map_err(|why| Exit::Usage.because(why))?;
        let lines = dry_run::warnings(
            &hub.cluster.client,
            &rest::collection_of(&request),
            &request,
        )
        .await?;
        let found = assess(
            &workload,
            asked,
            &lines,
            &inventory.board.unusable(&object.pair),
        );

        let title = format!("Restore {name} on {} to {}", point.site, describe(&point));
        let mut proposal = Proposal::new(name, title);
        proposal.steps.clone_from(&found.steps);
        proposal.add(name, &found);
        if self.skip_preview {
            proposal.warnings.append(&mut proposal.blockers);
        }
        proposal.writes.push(Write::Create(request));
        let undo = "If there is a new point with the reason BeforeRestore, it undoes this.";
        proposal.next = (self.waiting.wait && !self.skip_undo_point)
            .then(|| (format!("points {name}"), undo.into()));
        plans::warn_of_bypassed(&inventory, &[object], Mode::Restore);
        let how = Submission {
            question: Some(format!(
                "Stop {name}, and replace its data with point {}?",
                point.name
            )),
            confirmation: self.confirmation,
            waiting: self.waiting,
            dry_run: self.dry_run,
            skips_blocked: false,
        };
        submit(hub, &[proposal], how).await
    }

    async fn run_plan(self, hub: &Hub, plan: &Object) -> anyhow::Result<()> {
        if self.kind != FailoverType::Planned
            || self.force
            || self.skip_undo_point
            || self.skip_preview
        {
            return Err(Exit::Usage.because("--type unplanned, --force, --skip-undo-point and --skip-preview apply only to the restore of one workload"));
        }
        let start = run::Start {
            plan: plan.name.clone(),
            mode: run::Kind::Restore,
            to: None,
            before: self.selection.for_plan()?,
            reason: self.reason,
            dry_run: self.dry_run,
            confirmation: self.confirmation,
            waiting: self.waiting,
        };
        start.run(&hub.within(&plan.namespace)).await
    }
}
