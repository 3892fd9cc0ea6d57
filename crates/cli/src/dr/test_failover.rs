//! `kubectl dr test`: a test failover of Site Recovery or Ramen, a drill of Testudo, or a test run of a plan.

use serde_json::json;

use super::context::Context;
use super::name::Name;
use super::object::Kind;
use super::points::{PointOptions, describe};
use super::proposal::{Proposal, Submission, Write, submit};
use super::{ramen, testudo};
use crate::commands::options::WaitOptions;
use crate::commands::run;
use crate::commands::test_failover::{TestOptions, clean_up, report};
use crate::exit::Exit;
use crate::output::{self, Confirmation};
use crate::rest;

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
        let object = inventory.find_among(&self.name, |kind| kind < Kind::ProtectionRequest)?;
        let (reference, name) = (&object.reference, object.name.clone());
        let (confirmation, waiting) = (self.confirmation, self.waiting);
        let usage = |why: String| Err(Exit::Usage.because(why));
        let selected = match object.kind {
            Kind::RecoveryPlan => None,
            _ => self.selection.select(hub, object, &[]).await?,
        };
        let point = selected.as_ref().map(|(_, point)| point);
        let point_name = point.map(|point| point.name.as_str());
        let title = match point {
            Some(point) => format!("Test {reference} from {}", describe(point)),
            None => format!("Test {reference}"),
        };
        let proposal = match (object.kind, self.cleanup) {
            (Kind::Drpc, false) if !self.options.names_vms() => {
                let drpc = inventory.resource(object)?;
                let mut test = ramen::test(hub, object, drpc, &self.options).await?;
                // With --wait, the result names that command.
                if !waiting.wait {
                    let purpose = "The copy stays until it expires, unless you remove it.";
                    test.next =
                        Some((format!("test {reference} --cleanup --wait"), purpose.into()));
                }
                test
            }
            (Kind::Drpc | Kind::DrTest, true) => ramen::end_tests(hub, object).await?,
            (Kind::ProtectionGroup, false) if self.dry_run => {
                let zone = cx.zone_of(object).await?;
                let test = self.options.request(&zone, &name, point_name).await?;
                let test = json!(test);
                let (client, path) = (&hub.cluster.client, rest::collection_of(&test));
                let mut proposal = Proposal::new(reference, title);
                proposal
                    .steps
                    .push("Start test VMs in a new namespace.".into());
                proposal.warnings = rest::warnings(client, &path, &test).await?;
                let vms = inventory.members(object).filter_map(|it| {
                    inventory
                        .resource::<farshore_site_recovery_api::ProtectionRequest>(it)
                        .ok()
                });
                let vms = Vec::from_iter(vms.map(|it| it.spec.vm_name.as_str()));
                // Without the permission to list requests, no member is known.
                if !vms.is_empty() {
                    proposal.blockers = self.options.unknown_vms(&vms);
                }
                proposal.writes.push(Write::Create(test));
                proposal
            }
            (Kind::ProtectionGroup, false) => {
                if point.is_some() {
                    output::note(&format!("{title}."));
                }
                if self.options.no_isolation {
                    confirmation.ask(&format!(
                        "Start a copy of {reference} that is not isolated, and can reach production?"
                    ))?;
                }
                let zone = cx.zone_of(object).await?;
                let test = self.options.request(&zone, &name, point_name).await?;
                report(&zone, zone.submit(&test).await?, waiting).await?;
                let cleanup = hub.command(&format!("test {reference} --cleanup --wait"));
                output::note(&format!(
                    "To remove the test VMs before they expire, run: {cleanup}"
                ));
                return Ok(());
            }
            (Kind::ProtectionGroup | Kind::TestFailover, true) => {
                return clean_up(&cx.zone_of(object).await?, &name, waiting).await;
            }
            (Kind::DisasterInstance | Kind::DisasterGroup, false)
                if !self.options.limits_copy() =>
            {
                let mut drill =
                    testudo::drill(hub, &inventory, object, point, self.options.no_isolation);
                if let Some((workload, point)) = &selected {
                    drill.warnings.extend(workload.notes(&point.name));
                }
                drill
            }
            _ if self.options.is_given() => {
                return usage(
                    "--vms applies only to a group of Site Recovery; --ttl also to a DRPC; --no-isolation to all but a plan".into(),
                );
            }
            (Kind::RecoveryPlan, true) => {
                let abort = hub.command(&format!("run abort {name} -n {}", object.namespace));
                return usage(format!(
                    "a plan's test cleans up by itself. To end it early, run: {abort}"
                ));
            }
            (Kind::RecoveryPlan, false) => {
                let before = self.selection.for_plan()?;
                let start = run::Start {
                    plan: name,
                    mode: run::Kind::Test,
                    to: object.standby_cluster.clone().filter(|_| before.is_none()),
                    before,
                    skip_undo_point: false,
                    stay: false,
                    force: false,
                    reason: None,
                    dry_run: self.dry_run,
                    confirmation,
                    waiting,
                };
                return start.run(&hub.within(&object.namespace)).await;
            }
            (Kind::DisasterInstance | Kind::DisasterGroup | Kind::DisasterDrill, true) => {
                testudo::end_drills(&inventory, object)?
            }
            (Kind::ProtectionRequest, _) => {
                return usage(format!(
                    "{reference} is tested with its group; name that, and select the VM with --vms"
                ));
            }
            _ => {
                return usage(format!(
                    "{reference} is an operation; name a group, an instance, a DRPC or a plan"
                ));
            }
        };
        let how = Submission {
            question: self
                .options
                .no_isolation
                .then(|| format!("Start a copy of {reference} that is not isolated?")),
            confirmation,
            waiting,
            dry_run: self.dry_run,
            skips_blocked: false,
        };
        submit(hub, &[proposal], how).await
    }
}
