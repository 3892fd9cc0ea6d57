//! `kubectl dr restore`: makes a recovery point production, or creates VMs from it.

use farshore_common::words;
use farshore_plan_api::plan::Mode;
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::restore_request::CopyTarget;
use farshore_workloads::assess::restore::assess;
use farshore_workloads::points::{self, Way};

use super::context::Context;
use super::name::Name;
use super::object::{Kind, Object};
use super::plans;
use super::points::{PointOptions, describe, subject};
use super::proposal::{Proposal, Submission, Write, generated, submit};
use crate::commands::options::WaitOptions;
use crate::commands::session::Hub;
use crate::commands::{failover, run};
use crate::exit::Exit;
use crate::output::Confirmation;
use crate::rest;

#[derive(clap::Args)]
pub struct Restore {
    /// A group (also a deleted one), one of its VMs, an instance or a plan
    #[arg(value_name = "NAME")]
    name: Name,
    #[command(flatten)]
    selection: PointOptions,
    /// Restore only this VM of the group, also if it was deleted; can be repeated
    #[arg(long = "vm", alias = "vms", value_name = "NAMESPACE/NAME", value_delimiter = ',', value_parser = points::parse_vm)]
    vms: Vec<VmRef>,
    /// Create a copy of one VM under this name; production keeps running
    #[arg(long = "as", value_name = "[NAMESPACE/]NAME", value_parser = points::parse_copy, conflicts_with = "skip_undo_point")]
    copy: Option<CopyTarget>,
    /// `planned` needs both sites; `unplanned` needs only the point's
    #[arg(long = "type", value_name = "TYPE", value_parser = failover::kind(), default_value = "planned")]
    kind: FailoverType,
    /// Override the safety check, and let what the point lacks keep its data; a deleted VM may get a new TPM
    #[arg(long)]
    force: bool,
    /// Keep no point that undoes this: VMs lose their present disks, and Testudo's old site is not backed up
    #[arg(long)]
    skip_undo_point: bool,
    /// Leave production on the point's site, and do not fail it back
    #[arg(long, conflicts_with = "copy")]
    stay: bool,
    /// Site Recovery and plans: the reason, recorded for audits
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Print the preview and change nothing; exits with 4 if the restore would be refused
    #[arg(long, conflicts_with_all = ["wait", "skip_preview"])]
    dry_run: bool,
    /// Request it even if the preview shows that it would not complete now
    #[arg(long)]
    skip_preview: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    waiting: WaitOptions,
}

impl Restore {
    pub async fn run(mut self, cx: &Context) -> anyhow::Result<()> {
        let (hub, inventory) = (&cx.hub, cx.read().await?);
        let named = subject::find(cx, &inventory, &self.name).await?;
        let object = match (&named.vm, inventory.parent(&named)) {
            (Some((namespace, name)), Some(group)) => {
                let vm = VmRef::new(namespace, name);
                if self.vms.iter().any(|other| *other != vm) {
                    return Err(Exit::Usage.because("to restore several VMs, name their group"));
                }
                self.vms = vec![vm];
                group
            }
            _ => &named,
        };
        if object.kind == Kind::RecoveryPlan {
            return self.run_plan(hub, object).await;
        }
        let name = &object.reference;
        let Some((workload, point)) = self.selection.select(hub, object, &self.vms).await? else {
            let why = "select a recovery point with --point or --before";
            return Err(hub.error(Exit::Usage, why, &format!("points {name}")));
        };
        let asked = points::Restore {
            point: &point,
            planned: self.kind == FailoverType::Planned,
            force: self.force,
            skip_undo_point: self.skip_undo_point,
            stay: self.stay,
            reason: self.reason.as_deref(),
            vms: &self.vms,
            copy: self.copy.as_ref(),
        };
        let route = farshore_client::points::route(&hub.cluster.client, &workload, asked).await?;
        let way = route.way;
        let asked = points::Restore {
            vms: &route.vms,
            ..asked
        };
        let request = workload.restore(
            asked,
            way,
            generated(&object.namespace, &object.name, "restore"),
        );
        let request = request.map_err(|why| Exit::Usage.because(why))?;
        let lines = rest::warnings(
            &hub.cluster.client,
            &rest::collection_of(&request),
            &request,
        )
        .await?;
        let found = assess(
            &workload,
            asked,
            way,
            &lines,
            &inventory.board.unusable(&object.pair),
        );

        let (title, question) = wording(name, asked, way);
        let mut proposal = Proposal::new(name, title);
        proposal.steps.clone_from(&found.steps);
        proposal.add(name, &found);
        proposal.warnings.extend(route.warning.clone());
        proposal.next = route
            .warning
            .clone()
            .map(|it| (format!("points {name}"), it));
        if self.skip_preview {
            proposal.warnings.append(&mut proposal.blockers);
        }
        proposal.writes.push(Write::Create(request));
        if way == Way::Replace {
            let undo = "If there is a new point with the reason BeforeRestore, it undoes this.";
            proposal.next = (self.waiting.wait && !self.skip_undo_point)
                .then(|| (format!("points {name}"), undo.into()));
            plans::warn_of_bypassed(&inventory, &[object], Mode::Restore);
        }
        let how = Submission {
            question,
            confirmation: self.confirmation,
            waiting: self.waiting,
            dry_run: self.dry_run,
            skips_blocked: false,
        };
        submit(hub, &[proposal], how).await
    }

    async fn run_plan(self, hub: &Hub, plan: &Object) -> anyhow::Result<()> {
        if self.kind != FailoverType::Planned
            || !self.vms.is_empty()
            || self.copy.is_some()
            || self.skip_preview
        {
            return Err(Exit::Usage.because("--type unplanned, --vm, --as and --skip-preview apply only to the restore of one workload"));
        }
        let start = run::Start {
            plan: plan.name.clone(),
            mode: run::Kind::Restore,
            to: None,
            before: self.selection.for_plan()?,
            skip_undo_point: self.skip_undo_point,
            stay: self.stay,
            force: self.force,
            reason: self.reason,
            dry_run: self.dry_run,
            confirmation: self.confirmation,
            waiting: self.waiting,
        };
        start.run(&hub.within(&plan.namespace)).await
    }
}

/// The title of the preview, and the question if anything is at risk.
fn wording(name: &str, asked: points::Restore, way: Way) -> (String, Option<String>) {
    let (site, point) = (&asked.point.site, describe(asked.point));
    let what = match asked.vms {
        [] => name.into(),
        vms => format!("VM {} of {name}", words::list_by(vms, ToString::to_string)),
    };
    match (way, asked.copy) {
        (Way::Replace, _) => (
            format!("Restore {what} on {site} to {point}"),
            // The preview names any other VM that has to stop.
            Some(format!(
                "Stop {what}, and replace its data with point {}?",
                asked.point.name
            )),
        ),
        (Way::Create, Some(copy)) => (
            format!("Copy {what} to {} on {site}, from {point}", copy.name),
            None,
        ),
        (Way::Create, None) => (
            format!("Recreate {what} on {site} from {point}"),
            (!asked.planned || asked.force || asked.skip_undo_point)
                .then(|| format!("Start the deleted VMs on {site}?")),
        ),
    }
}
