//! The demo of a night in which no one is awake: a link fails, then a site, and a client knows only a name.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_lab::demo::{Timeline, print_checks, print_table};
use farshore_lab::objects::{condition, name_of, text};
use farshore_lab::wait::eventually;
use farshore_plan_api::run::Phase;
use futures::future::LocalBoxFuture;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::runs::{follow, show};
use crate::CombinedLab;
use crate::dns::{Client, EAST, NAME, WEST};
use crate::plans::Planner;
use crate::workloads::{self, GROUP, vm};

/// What the demo has measured.
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    /// The guest's longest time without an acknowledged write, when its standby was lost.
    pub pause: Duration,
    /// From the power cut until the client was served by west.
    pub outage: Duration,
    /// The guest's boot, which is part of the outage.
    pub boot: Duration,
}

struct Demo<'a> {
    lab: &'a CombinedLab,
    timeline: Timeline,
    planner: Planner,
    checks: Vec<(String, bool)>,
}

/// Runs the demo in a lab with Site Recovery and the plan operator. Returns whether every check passed.
pub fn run<'a>(
    lab: &'a CombinedLab,
    dir: &'a Path,
    start: Instant,
) -> LocalBoxFuture<'a, Result<(bool, Figures)>> {
    Box::pin(async move {
        let title = "Start three clusters, with Site Recovery and external-dns on the hub";
        let mut demo = Demo {
            lab,
            timeline: Timeline::begin(start, title, dir, "get protectiongroups,recoveryruns -A"),
            planner: Planner::on(&lab.lab, "hub"),
            checks: Vec::new(),
        };
        Box::pin(demo.protect()).await?;
        let figures = Figures {
            pause: Box::pin(demo.lose_link()).await?,
            outage: Box::pin(demo.lose_east()).await?,
            boot: lab.lab.profile.figures().vm_boot,
        };
        Box::pin(demo.east_returns()).await?;
        Ok((demo.report(figures), figures))
    })
}

impl Demo<'_> {
    async fn protect(&self) -> Result<()> {
        self.timeline.heading(
            "Protect a database VM on east. Give its group a witness, and an automatic plan",
        );
        workloads::protect_vm(self.lab).await?;
        let user = self.lab.site_recovery_user()?;
        user.hub("ProtectionGroup")
            .patch(GROUP, json!({ "spec": { "witness": {} } }))
            .await?;
        let steps = json!([
            { "name": "db", "protectionGroup": { "namespace": user.namespace(), "name": GROUP } },
            { "name": "traffic", "dependsOn": ["db"], "dns": { "name": NAME, "targets": { "east": [EAST], "west": [WEST] } } },
        ]);
        self.lab.dns.set(NAME, "A", 10, &[EAST]);
        self.planner.plan(steps).await?;
        self.planner
            .plans
            .patch("shop", json!({ "spec": { "automatic": true } }))
            .await?;
        self.until_armed().await
    }

    async fn until_armed(&self) -> Result<()> {
        let (plans, patience) = (
            &self.planner.plans,
            (Duration::from_millis(500), Duration::from_mins(30)),
        );
        let is_armed = |plan: &serde_json::Value| condition(plan, "Automatic")["reason"] == "Armed";
        let plan = plans.until("shop", patience, &is_armed).await?;
        let message = text(&condition(&plan, "Automatic")["message"]);
        self.timeline.line(&format!("RecoveryPlan shop: {message}"));
        Ok(())
    }

    /// Waits until the client's address belongs to `site`, and the guest there has acknowledged a write since then.
    async fn until_served(&self, client: &mut Client, site: &str, since: Instant) -> Result<()> {
        let guests = &self.lab.site_recovery_user()?.lab.guests;
        let (key, boot) = (vm().key(), self.lab.lab.profile.figures().vm_boot);
        while since.elapsed() < Duration::from_mins(15) {
            let has_written = guests
                .ledger()
                .first_and_last(&key)
                .is_some_and(|(_, last)| last > since);
            let is_up = guests.uptime(site, &key).is_some_and(|up| up >= boot);
            if client.site(NAME) == Some(site) && is_up && has_written {
                self.timeline.line(&format!("{NAME} is served by {site}"));
                return Ok(());
            }
            sleep(Duration::from_millis(100)).await;
        }
        anyhow::bail!("{NAME} is not served by {site}")
    }

    async fn lose_link(&mut self) -> Result<Duration> {
        self.timeline
            .heading("The link between the sites fails. The witness lets east continue alone");
        let (user, cut) = (self.lab.site_recovery_user()?, Instant::now());
        user.lab.drbd.link(false);
        sleep(Duration::from_secs(2)).await;
        self.until_served(&mut Client::new(&self.lab.dns), "east", Instant::now())
            .await?;
        let gaps = user.lab.guests.ledger().gaps(&vm().key());
        let pause = gaps
            .iter()
            .filter(|it| it.to > cut)
            .map(|it| it.to - it.from)
            .max();
        let is_disarmed =
            |plan: &serde_json::Value| condition(plan, "Automatic")["status"] == "False";
        self.planner
            .plan_until("a plan that is not armed", is_disarmed)
            .await?;
        self.timeline.line("The link returns");
        user.lab.drbd.link(true);
        self.until_armed().await?;
        let is_idle = self.planner.runs.list("").await?.is_empty();
        self.checks
            .push(("The lost link started no run.".into(), is_idle));
        pause.context("the guest wrote without its standby, before the witness allowed it")
    }

    async fn lose_east(&mut self) -> Result<Duration> {
        self.timeline.heading("East loses power. No one acts");
        let mut client = Client::new(&self.lab.dns);
        self.until_served(&mut client, "east", Instant::now())
            .await?;
        let cut = Instant::now();
        self.lab.lab.set_site("east", false).await?;
        let served = async {
            self.until_served(&mut client, "west", cut).await?;
            Ok(cut.elapsed())
        };
        let outage = follow(&self.timeline, &self.planner, served).await?;
        let runs = self.planner.runs.list("").await?;
        ensure!(runs.len() == 1, "{} runs", runs.len());
        let run = json!(
            self.planner
                .ends(name_of(&runs[0]), Phase::Completed)
                .await?
        );
        show(&self.timeline, &run);
        self.timeline.line(text(&run["status"]["message"]));
        self.has_every_write("west").await?;
        Ok(outage)
    }

    async fn east_returns(&mut self) -> Result<()> {
        self.timeline
            .heading("East returns as the standby. The witness is armed again");
        self.lab.lab.set_site("east", true).await?;
        let groups = self.lab.site_recovery_user()?.hub("ProtectionGroup");
        eventually("a term on west", || async {
            let is_west = groups.get(GROUP).await?["status"]["witness"]["activeCluster"] == "west";
            Ok(is_west.then_some(()))
        })
        .await?;
        self.until_armed().await?;
        self.has_every_write("east").await
    }

    async fn has_every_write(&mut self, site: &str) -> Result<()> {
        for (_, found) in self.lab.site_recovery_user()?.verify(site, &vm()).await? {
            let check = format!(
                "The disk on {site} has every one of {} acknowledged writes.",
                found.acknowledged
            );
            self.checks
                .push((check, found.is_complete() && found.present > 0));
        }
        Ok(())
    }

    fn report(mut self, figures: Figures) -> bool {
        let row =
            |what: &str, time: Duration| vec![what.into(), format!("{:.1} s", time.as_secs_f64())];
        let rows = vec![
            row(
                "The guest's pause, when its standby was lost",
                figures.pause,
            ),
            row(
                "From the power cut until west served the client",
                figures.outage,
            ),
            row("Of that, the guest's boot", figures.boot),
        ];
        print_table(
            &["WHAT", "TIME"],
            rows,
            "The hold-down is 30 s, and the name's TTL 10 s.",
        );
        let violations = Vec::from_iter(self.lab.check_invariants().err().map(|e| e.to_string()));
        self.checks.push((
            "The VM never ran on both sites.".into(),
            violations.is_empty(),
        ));
        print_checks(&self.checks, &violations)
    }
}
