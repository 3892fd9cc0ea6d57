//! `kubectl dr test`: a test failover of Site Recovery, a drill of Testudo, or a test run of a plan.

use std::time::Duration;

use super::context::Context;
use super::name::Name;
use super::object::Kind;
use super::proposal::{Submission, submit};
use super::scope::{Scope, Selector};
use super::testudo;
use crate::cluster::Access;
use crate::exit::Exit;
use crate::output::{self, Confirmation};
use crate::pgctl::options::WaitOptions;
use crate::pgctl::test_failover::{TestRef, Verb};
use crate::pgctl::{Command, InZone, run};
use crate::time;

const DEFAULT_TTL: Duration = Duration::from_secs(3600);

#[derive(clap::Args)]
pub struct Test {
    /// A group, an instance or a plan
    #[arg(value_name = "NAME")]
    name: Name,
    /// Remove the test copy, and keep the result
    #[arg(long, conflicts_with_all = ["ttl", "vms", "no_isolation"])]
    cleanup: bool,
    /// Lifetime of the test VMs, from 1m to 7d [default: 1h]
    #[arg(long, value_name = "DURATION", value_parser = time::duration, help_heading = "Site Recovery")]
    ttl: Option<Duration>,
    /// Test only these VMs, separated by commas
    #[arg(
        long,
        alias = "vm",
        value_delimiter = ',',
        help_heading = "Site Recovery"
    )]
    vms: Vec<String>,
    /// Do not isolate the test VMs from the network; they can then reach production
    #[arg(long, help_heading = "Site Recovery")]
    no_isolation: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    waiting: WaitOptions,
    #[command(flatten)]
    scope: Scope,
}

impl Test {
    pub async fn run(self, access: &Access) -> anyhow::Result<()> {
        let cx = Context::new(access, &self.scope, &Selector::default()).await?;
        let inventory = cx.read().await?;
        let object = inventory.find_among(&self.name, |kind| kind < Kind::ProtectionRequest)?;
        let (reference, name) = (&object.reference, object.name.clone());
        let (confirmation, waiting) = (self.confirmation, self.waiting);
        let has_vm_flags = self.ttl.is_some() || !self.vms.is_empty() || self.no_isolation;
        let usage = |why: String| Err(Exit::Usage.because(why));
        let proposal = match (object.kind, self.cleanup) {
            (Kind::Drpc, _) => {
                return Err(Exit::Refused.because(format!(
                    "Ramen has no test failover: it cannot start a second copy of {reference}. You can check that it would fail over. Run: {}",
                    cx.hub.command(&format!("failover {reference} --dry-run"))
                )));
            }
            (Kind::ProtectionGroup, false) => {
                let (ttl, vms, no_isolation) =
                    (self.ttl.unwrap_or(DEFAULT_TTL), self.vms, self.no_isolation);
                if no_isolation {
                    confirmation.ask(&format!(
                        "Start a copy of {reference} that is not isolated, and can reach production?"
                    ))?;
                }
                let verb = Verb::Start {
                    group: name,
                    ttl,
                    vms,
                    no_isolation,
                    waiting,
                };
                cx.delegate(object, Command::InZone(InZone::Test(verb)))
                    .await?;
                let cleanup = cx
                    .hub
                    .command(&format!("test {reference} --cleanup --wait"));
                output::note(&format!(
                    "To remove the test VMs before they expire, run: {cleanup}"
                ));
                return Ok(());
            }
            (Kind::ProtectionGroup | Kind::TestFailover, true) => {
                let verb = Verb::Cleanup(TestRef { name, waiting });
                return cx
                    .delegate(object, Command::InZone(InZone::Test(verb)))
                    .await;
            }
            _ if has_vm_flags => {
                return usage(
                    "--ttl, --vms and --no-isolation apply only to a group of Site Recovery".into(),
                );
            }
            (Kind::RecoveryPlan, true) => {
                let abort = cx
                    .hub
                    .command(&format!("run abort {name} -n {}", object.namespace));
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
                return cx
                    .delegate(object, Command::Run(run::Verb::Start(start)))
                    .await;
            }
            (Kind::DisasterInstance | Kind::DisasterGroup, false) => {
                testudo::drill(&inventory, object)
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
        submit(&cx.hub, &[proposal], how).await
    }
}
