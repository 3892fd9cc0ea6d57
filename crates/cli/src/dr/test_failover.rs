//! `kubectl dr test`: a test failover of Site Recovery, a drill of Testudo, or a test run of a plan.

use super::context::Context;
use super::name::Name;
use super::object::Kind;
use super::proposal::{Submission, submit};
use super::testudo;
use crate::exit::Exit;
use crate::output::{self, Confirmation};
use crate::pgctl::options::WaitOptions;
use crate::pgctl::run;
use crate::pgctl::test_failover::{TestOptions, clean_up, report};

#[derive(clap::Args)]
#[command(mut_args(|arg| match arg.get_id().as_str() {
    "ttl" | "vms" | "no_isolation" => arg.help_heading("Site Recovery"),
    _ => arg,
}))]
pub struct Test {
    /// A group, an instance or a plan
    #[arg(value_name = "NAME")]
    name: Name,
    /// Remove the test copy, and keep the result
    #[arg(long, conflicts_with_all = ["ttl", "vms", "no_isolation"])]
    cleanup: bool,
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
        let proposal = match (object.kind, self.cleanup) {
            (Kind::Drpc, _) => {
                return Err(Exit::Refused.because(format!(
                    "Ramen has no test failover: it cannot start a second copy of {reference}. You can check that it would fail over. Run: {}",
                    hub.command(&format!("failover {reference} --dry-run"))
                )));
            }
            (Kind::ProtectionGroup, false) => {
                if self.options.no_isolation {
                    confirmation.ask(&format!(
                        "Start a copy of {reference} that is not isolated, and can reach production?"
                    ))?;
                }
                let zone = cx.zone_of(object).await?;
                report(&zone, self.options.start(&zone, &name).await?, waiting).await?;
                let cleanup = hub.command(&format!("test {reference} --cleanup --wait"));
                output::note(&format!(
                    "To remove the test VMs before they expire, run: {cleanup}"
                ));
                return Ok(());
            }
            (Kind::ProtectionGroup | Kind::TestFailover, true) => {
                return clean_up(&cx.zone_of(object).await?, &name, waiting).await;
            }
            _ if self.options.is_given() => {
                return usage(
                    "--ttl, --vms and --no-isolation apply only to a group of Site Recovery".into(),
                );
            }
            (Kind::RecoveryPlan, true) => {
                let abort = hub.command(&format!("run abort {name} -n {}", object.namespace));
                return usage(format!(
                    "a plan's test cleans up by itself. To end it early, run: {abort}"
                ));
            }
            (Kind::RecoveryPlan, false) => {
                let start = run::Start {
                    plan: name,
                    mode: run::Kind::Test,
                    to: object.standby_cluster.clone(),
                    reason: None,
                    dry_run: false,
                    confirmation,
                    waiting,
                };
                return start.run(&hub.within(&object.namespace)).await;
            }
            (Kind::DisasterInstance | Kind::DisasterGroup, false) => {
                testudo::drill(hub, &inventory, object)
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
                    "{reference} is an operation; name a group, an instance or a plan"
                ));
            }
        };
        let how = Submission {
            question: (!self.cleanup)
                .then(|| format!("Start a copy of {reference} that is not isolated?")),
            confirmation,
            waiting,
            dry_run: false,
            skips_blocked: false,
        };
        submit(hub, &[proposal], how).await
    }
}
