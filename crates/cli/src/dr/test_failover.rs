//! `kubectl dr test`: a test failover of Site Recovery or Ramen, a drill of Testudo, or a test run of a plan.

use farshore_workloads::propose::Intent;
use farshore_workloads::propose::clean_up::CleanUp;

use super::context::Context;
use super::inventory::Inventory;
use super::name::Name;
use super::object::{Kind, Object};
use super::points::{PointOptions, refuse_missing};
use super::sites;
use super::submit::{Submission, command, proposer, submit};
use crate::commands::options::WaitOptions;
use crate::commands::run;
use crate::commands::session::Hub;
use crate::commands::test_failover::{TestOptions, report, report_cleanup, send};
use crate::exit::Exit;
use crate::output::{self, Confirmation};

#[derive(clap::Args)]
#[command(mut_args(|arg| match arg.get_id().as_str() {
    "ttl" => arg
        .help("Lifetime of the test copy, from 1m to 7d [default: 1h]")
        .help_heading("Site Recovery and Ramen"),
    "no_isolation" => arg
        .help("Do not isolate the test copy from the network; it can then reach production"),
    "vms" => arg.help_heading("Site Recovery"),
    _ => arg,
}))]
pub struct Test {
    /// A group, an instance, a DRPC or a plan
    #[arg(value_name = "NAME")]
    name: Name,
    /// Remove the test copy, and keep the result
    #[arg(long, conflicts_with_all = ["ttl", "vms", "no_isolation", "point", "before"])]
    cleanup: bool,
    #[command(flatten)]
    selection: PointOptions,
    /// Print what would be started, and change nothing
    #[arg(long, conflicts_with_all = ["wait", "cleanup"])]
    dry_run: bool,
    #[command(flatten)]
    options: TestOptions,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    waiting: WaitOptions,
}

impl Test {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        let (hub, inventory) = (&cx.hub, cx.read().await?);
        let object = inventory.find_among(&self.name, Kind::fails_over)?;
        let (reference, id) = (&object.reference, object.id.clone());
        let is_test = matches!(
            object.kind,
            Kind::TestFailover | Kind::DisasterDrill | Kind::DrTest
        );
        let usage = |why: String| Err(Exit::Usage.because(why));
        match object.kind {
            Kind::RecoveryPlan => self.run_plan(hub, &inventory, object).await,
            Kind::ProtectionRequest => usage(format!(
                "{reference} is tested with its group; name that, and select the VM with --vms"
            )),
            kind if self.cleanup && (is_test || kind.fails_over()) => {
                let intent = Intent::CleanUp(CleanUp { id });
                self.submit(hub, &inventory, object, &intent).await
            }
            kind if kind.fails_over() => {
                let mut test = self.options.test(&id)?;
                test.point = self.selection.selection();
                let listings = test.listings(&inventory.resources.objects);
                test.sites = Box::pin(sites::read(hub, &inventory, listings)).await;
                self.submit(hub, &inventory, object, &Intent::Test(test))
                    .await
            }
            _ => usage(format!(
                "{reference} is an operation; name a group, an instance, a DRPC or a plan"
            )),
        }
    }

    async fn submit(
        &self,
        hub: &Hub,
        inventory: &Inventory,
        object: &Object,
        intent: &Intent,
    ) -> anyhow::Result<()> {
        let mut proposal = proposer(hub, inventory).propose(intent).await;
        refuse_missing(&mut proposal);
        let question = self.options.no_isolation.then(|| {
            let name = &object.reference;
            format!("Start a copy of {name} that is not isolated, and can reach production?")
        });
        let is_of_vms = matches!(object.kind, Kind::ProtectionGroup | Kind::TestFailover);
        if !is_of_vms || self.dry_run || !proposal.blockers.is_empty() {
            // The result of a DRTest names that command.
            if object.kind == Kind::Drpc && self.waiting.wait {
                proposal.next = None;
            }
            let how = Submission {
                question,
                confirmation: self.confirmation,
                waiting: self.waiting,
                dry_run: self.dry_run,
                skips_blocked: false,
            };
            return submit(hub, inventory, &[proposal], how).await;
        }
        // Scripts read the TestFailover itself, as they do from pgctl.
        if self.selection.selection().is_some() {
            output::note(&format!("{}.", proposal.title));
        }
        if let Some(question) = &question {
            self.confirmation.ask(question)?;
        }
        let zone = hub.within(&object.namespace);
        let test = send(&zone, &proposal).await?;
        if self.cleanup {
            return report_cleanup(&zone, test, self.waiting).await;
        }
        report(&zone, test, self.waiting).await?;
        if let Some(next) = &proposal.next {
            let command = command(hub, inventory, &next.action);
            output::note(&format!("{} Run: {command}", next.purpose));
        }
        Ok(())
    }

    async fn run_plan(self, hub: &Hub, inventory: &Inventory, plan: &Object) -> anyhow::Result<()> {
        if self.options.is_given() {
            let why = "--ttl, --vms and --no-isolation apply only to the test of one workload";
            return Err(Exit::Usage.because(why));
        }
        if self.cleanup {
            let abort = hub.command(&format!("run abort {} -n {}", plan.name, plan.namespace));
            return Err(Exit::Usage.because(format!(
                "a plan's test cleans up by itself. To end it early, run: {abort}"
            )));
        }
        let before = self.selection.for_plan()?;
        // The points decide where they are tested.
        let to = match before {
            Some(_) => None,
            None => plan.standby_cluster.clone(),
        };
        let start = run::Start {
            plan: plan.name.clone(),
            mode: run::Kind::Test,
            to,
            before,
            skip_undo_point: false,
            stay: false,
            force: false,
            reason: None,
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
