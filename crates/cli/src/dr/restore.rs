//! `kubectl dr restore`: makes a recovery point production, or creates VMs from it.

use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_workloads::points;
use farshore_workloads::propose::restore::{NewRestore, with_question};

use super::context::Context;
use super::inventory::Inventory;
use super::name::Name;
use super::object::{Kind, Object};
use super::points::{PointOptions, refuse_missing, subject};
use super::submit::{Submission, proposer, submit};
use crate::commands::options::WaitOptions;
use crate::commands::session::Hub;
use crate::commands::{failover, run};
use crate::exit::Exit;
use crate::output::Confirmation;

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
    #[arg(
        long = "as",
        value_name = "[NAMESPACE/]NAME",
        conflicts_with = "skip_undo_point"
    )]
    copy: Option<String>,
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
        let named = subject::find(cx, &inventory, &self.name)?;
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
            return self.run_plan(hub, &inventory, object).await;
        }
        subject::require_points(object)?;
        let Some(point) = self.selection.selection() else {
            let why = "select a recovery point with --point or --before";
            return Err(hub.error(Exit::Usage, why, &format!("points {}", object.reference)));
        };
        let asked = NewRestore {
            unplanned: self.kind == FailoverType::Unplanned,
            force: self.force,
            skip_undo_point: self.skip_undo_point,
            stay: self.stay,
            reason: self.reason,
            vms: self.vms.iter().map(ToString::to_string).collect(),
            copy: self.copy,
            ..NewRestore::new(&object.id, point)
        };
        let decided = proposer(hub, &inventory).decide(|cx| with_question(cx, &asked));
        let (mut proposal, question) = decided.await;
        refuse_missing(&mut proposal);
        if self.skip_preview {
            proposal.overrule_forecasts();
        }
        let how = Submission {
            question,
            confirmation: self.confirmation,
            waiting: self.waiting,
            dry_run: self.dry_run,
            skips_blocked: false,
        };
        submit(hub, &inventory, &[proposal], how).await
    }

    async fn run_plan(self, hub: &Hub, inventory: &Inventory, plan: &Object) -> anyhow::Result<()> {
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
        let within = hub.within(&plan.namespace);
        start
            .start(&within, proposer(hub, inventory), inventory.resource(plan)?)
            .await
    }
}
