//! The demo of the worst night: the hub and east are lost together, and the plan of `examples/plans` recovers a shop from west alone.

pub mod ransomware;
mod runs;
pub mod unattended;
mod writes;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use farshore_lab::demo::{Timeline, print_checks, print_table};
use farshore_lab::objects::{items, name_of, text};
use farshore_lab::wait::eventually;
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::run::{Phase, State};
use futures::future::LocalBoxFuture;
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::writes::Account;
use crate::CombinedLab;
use crate::dns::{Client, NAME};
use crate::pgctl::pgctl;
use crate::plans::{Planner, example, task};
use crate::workloads::{self, GROUP, SHOP};

/// Time for the workloads to write something that is not replicated yet.
const WRITING: Duration = Duration::from_secs(3);

struct Demo<'a> {
    lab: &'a CombinedLab,
    timeline: Timeline,
    accounts: Vec<Account>,
    checks: Vec<(String, bool)>,
}

/// Runs the demo in a lab with all engines and the plan operator, and returns whether every check passed.
pub fn run<'a>(
    lab: &'a CombinedLab,
    dir: &'a Path,
    start: Instant,
) -> LocalBoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let title = "Start three clusters, with all three engines on the hub";
        let mut demo = Demo {
            lab,
            timeline: Timeline::begin(start, title, dir, "get recoveryplans,recoveryruns -A"),
            accounts: Vec::new(),
            checks: Vec::new(),
        };
        Box::pin(demo.protect()).await?;
        Box::pin(demo.test()).await?;
        Box::pin(demo.recover()).await?;
        Box::pin(demo.sites_return()).await?;
        Box::pin(demo.fail_back()).await?;
        Ok(demo.report())
    })
}

impl Demo<'_> {
    async fn protect(&self) -> Result<()> {
        self.timeline.heading(
            "Protect a shop on east: a database VM, a Testudo namespace and a Ramen application",
        );
        futures::try_join!(
            workloads::protect_vm(self.lab),
            workloads::protect_shop(self.lab),
            workloads::protect_application(self.lab)
        )?;
        self.runs_only_on("east").await
    }

    async fn test(&mut self) -> Result<()> {
        self.timeline
            .heading("Create its plan. A scheduled test starts copies on west, and probes them");
        let planner = Planner::on(&self.lab.lab, "hub");
        let (weekly, mut soon) = (example()?, example()?);
        soon["spec"]["test"]["schedule"] = "@every 30s".into();
        planner.plans.create(soon).await?;
        let test = eventually("the scheduled test", || async {
            Ok(planner.runs.list("").await?.pop())
        })
        .await?;
        let schedule = json!({ "spec": { "test": weekly["spec"]["test"] } });
        planner.plans.patch("shop", schedule).await?;
        let ends = planner.ends(name_of(&test), Phase::Completed);
        let test = self.follow(&planner, ends).await?;
        self.has_reason("hub", ("RecoveryPlan", "shop"), "PartlyTested")
            .await?;
        self.has_reason("hub", ("RecoveryPlan", "shop"), "Copied")
            .await?;
        let mut probed = true;
        for probe in ["probe/db-answers", "probe/web-answers"] {
            probed &= task(&test, probe)?.state == State::Completed;
        }
        let check = "The scheduled test passed its probes, while the shop ran on east.";
        self.checks.push((check.into(), probed));
        self.runs_only_on("east").await
    }

    async fn recover(&mut self) -> Result<()> {
        let lab = self.lab;
        self.timeline
            .heading("The hub and east lose power together. Rebuild the hub on west");
        lab.lab.set_site("hub", false).await?;
        lab.lab.set_site("east", false).await?;
        lab.testudo_user()?.testudo.move_hub(&lab.lab, "west");
        lab.ramen_user()?.move_hub("west");
        self.pgctl(&["recover", "--from", "west", "--yes"]).await?;
        let idle = workloads::places(lab)?.is_empty();
        let check = "Rebuilding the hub started no workload.";
        self.checks.push((check.into(), idle));

        self.timeline.heading("Run the plan: unplanned, to west");
        let run = self.run("Unplanned", "west").await?;
        self.in_order(&run, "failover")
    }

    async fn sites_return(&mut self) -> Result<()> {
        let lab = self.lab;
        self.timeline
            .heading("East and the old hub return. The sites refuse the old hub");
        lab.lab.set_site("east", true).await?;
        lab.lab.set_site("hub", true).await?;
        self.pgctl(&["recover", "--from", "east", "west", "--yes"])
            .await?;
        for (object, reason) in [
            (("ProtectionZone", "metro"), "ClusterAlreadyClaimed"),
            (("Cluster", "east"), "HubSuperseded"),
            (("DRCluster", "east"), "HubSuperseded"),
            (("RecoveryPlan", "shop"), "Superseded"),
        ] {
            self.has_reason("hub", object, reason).await?;
        }
        self.pgctl(&["status", GROUP, "--wait"]).await?;
        let application = [workloads::application()];
        lab.ramen_user()?
            .settled(&application, "FailedOver")
            .await
            .map(drop)
    }

    async fn fail_back(&mut self) -> Result<()> {
        self.timeline
            .heading("Fail back: stop in reverse order, and start on east");
        let run = self.run("Failback", "east").await?;
        self.in_order(&run, "start")
    }

    /// Runs the plan on the rebuilt hub, and accounts for the writes.
    async fn run(&mut self, mode: &str, target: &'static str) -> Result<RecoveryRun> {
        let planner = Planner::on(&self.lab.lab, "west");
        let name = planner.start(mode).await?;
        let approves = async {
            planner.approve(&name, "go-live").await?;
            planner.ends(&name, Phase::Completed).await
        };
        // A failback overwrites the source's files when it protects the shop again.
        let files = writes::files_at_start(self.lab, target);
        let (run, files) = futures::try_join!(self.follow(&planner, approves), files)?;
        let message = run.status.as_ref().and_then(|s| s.message.as_deref());
        self.timeline.line(message.unwrap_or_default());
        self.runs_only_on(target).await?;
        let follows = Client::new(&self.lab.dns).site(NAME) == Some(target);
        let check = format!("{mode}: {NAME} sends its clients to {target}.");
        self.checks.push((check, follows));
        self.accounts
            .extend(writes::account(self.lab, &run, target, files).await?);
        Ok(run)
    }

    /// Prints the state of each action until `ends` is done.
    async fn follow(
        &self,
        planner: &Planner,
        ends: impl Future<Output = Result<RecoveryRun>>,
    ) -> Result<RecoveryRun> {
        let run = runs::follow(&self.timeline, planner, ends).await?;
        runs::show(&self.timeline, &json!(run));
        Ok(run)
    }

    async fn pgctl(&self, arguments: &[&str]) -> Result<()> {
        self.timeline
            .line(&format!("$ pgctl --context west {}", arguments.join(" ")));
        pgctl(&self.lab.lab, "west", arguments).await.map(drop)
    }

    /// Waits until an object reports this reason, in its status or in a condition.
    async fn has_reason(&self, cluster: &str, object: (&str, &str), reason: &str) -> Result<()> {
        let (kind, name) = object;
        let objects = self.lab.lab.objects(cluster, kind, "");
        let message = eventually(&format!("{kind} {name} to report {reason}"), || async {
            let all = objects.list("").await?;
            let statuses = all
                .iter()
                .filter(|o| name_of(o) == name)
                .map(|o| &o["status"]);
            let mut reports = statuses.flat_map(|s| items(&s["conditions"]).chain([s]));
            let report = reports.find(|report| report["reason"] == reason);
            Ok(report.map(|report| text(&report["message"]).to_owned()))
        })
        .await?;
        self.timeline.line(&format!("{kind} {name}: {message}"));
        Ok(())
    }

    async fn runs_only_on(&self, site: &str) -> Result<()> {
        eventually(&format!("the shop to run only on {site}"), || async {
            let places = workloads::places(self.lab)?;
            ensure!(places == [site; 3], "it runs on {places:?}");
            Ok(Some(()))
        })
        .await?;
        self.timeline
            .line(&format!("db01, {SHOP} and billing run only on {site}"));
        sleep(WRITING).await;
        Ok(())
    }

    fn in_order(&mut self, run: &RecoveryRun, action: &str) -> Result<()> {
        let (database, probe) = (
            task(run, &format!("{action}/db"))?,
            task(run, "probe/db-answers")?,
        );
        let mut ordered = database.end_time <= probe.start_time;
        for step in ["web", "billing"] {
            ordered &= probe.end_time <= task(run, &format!("{action}/{step}"))?.start_time;
        }
        let check = format!(
            "{}: the database answered before the applications started.",
            run.spec.mode
        );
        self.checks.push((check, ordered));
        Ok(())
    }

    fn report(mut self) -> bool {
        let note = "The VM's disk is replicated synchronously. Testudo and Ramen lose what was not yet replicated.\nA rebuilt hub does not know when Ramen last synced, so the run reports that loss as unknown.";
        print_table(
            &Account::HEADER,
            self.accounts.iter().map(Account::row).collect(),
            note,
        );
        let violations = Vec::from_iter(self.lab.check_invariants().err().map(|e| e.to_string()));
        self.checks.extend([
            (
                "Every replicated write arrived, and no run reported less loss than there was."
                    .into(),
                self.accounts.iter().all(|account| account.is_settled),
            ),
            (
                "No engine broke an invariant, with two hubs running.".into(),
                violations.is_empty(),
            ),
        ]);
        print_checks(&self.checks, &violations)
    }
}
