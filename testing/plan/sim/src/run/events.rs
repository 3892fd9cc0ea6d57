//! Executes a schedule's events.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_lab::control::Fault;
use farshore_lab::fence::{CrashPoint, Fence};
use farshore_plan_lab::pgctl::{self, PGCTL};
use farshore_plan_lab::plans::Planner;
use farshore_plan_lab::workloads::{GROUP, SHOP};
use farshore_simulation::faults::set_power;
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use futures::FutureExt;
use serde_json::json;
use tokio::time::sleep;

use super::{Night, refused};
use crate::network::Connection;
use crate::schedule::{EventKind, Phase, Request, Schedule};
use crate::{BILLING, PHASE, ZONE_NAMESPACE};

/// What the old hub made of a request, for the log. It may be down.
fn answer(result: anyhow::Result<()>) -> String {
    result.map_or_else(
        |error| format!("refused: {error:#}"),
        |()| "accepted".into(),
    )
}

impl Night {
    /// Runs the user's part of a phase beside its events, until both have ended.
    pub(super) async fn phase(
        &self,
        schedule: &Schedule,
        phase: Phase,
        user: impl Future<Output = Result<(), Broken>>,
    ) -> Result<(), Broken> {
        self.trace.event(&format!("{PHASE}{phase:?}"));
        self.checker().phase = phase;
        let events = async {
            let all = schedule.during(phase);
            for event in all.filter(|event| !matches!(event.what, EventKind::Interrupt(_))) {
                if event.after_ms > 0 {
                    sleep(Duration::from_millis(event.after_ms)).await;
                }
                self.happen(&event.what).await?;
            }
            Ok(())
        };
        tokio::try_join!(biased; Box::pin(events), Box::pin(user))?;
        self.check_oracles()
    }

    async fn happen(&self, what: &EventKind) -> Result<(), Broken> {
        let processes = &self.lab().processes;
        let result = match what {
            EventKind::Restore(one) => return self.restore(&[*one]).await,
            EventKind::Kill(image) => processes.restart_on(image, "west").join(" "),
            EventKind::KillAtWrite(image, n) => processes
                .kill_at_write(image, Some("west"), *n, CrashPoint::AfterApplied)
                .join(" "),
            EventKind::OldHub(request) => answer(self.ask_old_hub(request).await),
            EventKind::RecreatePlan => answer(self.recreate_plan().await),
            EventKind::FillNewHub => self.fill_new_hub().await.map(|()| String::new())?,
            EventKind::RunUntil(action) => self.run_until(action).await?,
            EventKind::Abort(action, errors) => {
                self.abort(action, errors).await.map(|()| String::new())?
            }
            EventKind::Interrupt(_) => return Ok(()),
        };
        self.trace.event(&format!("{what:?} {result}"));
        Ok(())
    }

    async fn ask_old_hub(&self, request: &Request) -> anyhow::Result<()> {
        match request {
            Request::Group { to, planned } => {
                let spec = json!({
                    "protectionGroupRef": { "name": GROUP }, "targetCluster": to,
                    "failoverType": if *planned { "planned" } else { "unplanned" },
                });
                let requests = self.lab().objects("hub", "FailoverRequest", ZONE_NAMESPACE);
                let request = json!({ "metadata": { "generateName": "old-" }, "spec": spec });
                requests.create(request).await?;
            }
            Request::Instance { force } => {
                let user = self.engines.testudo_user()?;
                user.begin(SHOP, "failover", json!({ "force": force }))
                    .await?;
            }
            Request::Application => {
                let controls = self.lab().objects("hub", "DRPlacementControl", BILLING);
                let action = json!({ "spec": { "action": "Failover", "failoverCluster": "west" } });
                controls.patch("billing", action).await?;
            }
            Request::Plan => drop(Planner::on(self.lab(), "hub").start("Unplanned").await?),
        }
        Ok(())
    }

    /// Brings these back, unless they are.
    pub(super) async fn restore(&self, back: &[Connection]) -> Result<(), Broken> {
        let mut lost = self.checker().lost().clone();
        lost.retain(|one| !back.contains(one));
        self.set_lost(lost).await
    }

    /// From now on exactly these are lost.
    pub(super) async fn set_lost(&self, lost: BTreeSet<Connection>) -> Result<(), Broken> {
        // What has happened so far is judged by the network that it happened in.
        self.check_oracles()?;
        let before = self.checker().lost().clone();
        if before == lost {
            return Ok(());
        }
        self.trace.event(&format!("lost: {lost:?}"));
        self.checker().set_lost(lost.clone());
        let partitions = Vec::from_iter(lost.iter().flat_map(|one| one.partitions()));
        self.lab().faults().set(0, &partitions);
        for one in before.symmetric_difference(&lost) {
            let up = !lost.contains(one);
            match one {
                Connection::HubPower => set_power(self.lab(), "hub", up).await,
                Connection::EastPower => set_power(self.lab(), "east", up).await,
                Connection::Link => {
                    let link = Fault::Link { up };
                    self.lab().inject(&link).await.map_err(refused)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Runs `pgctl recover` on west until it is not interrupted.
    pub(super) async fn recover(&self, schedule: &Schedule, from: &[&str]) -> Result<(), Broken> {
        let args = [&["recover", "--yes", "--from"], from].concat();
        let phase = self.checker().phase;
        for event in schedule.during(phase) {
            let EventKind::Interrupt(n) = event.what else {
                continue;
            };
            let fence = Fence::of(PGCTL, "west");
            fence.kill_at_write(n, CrashPoint::AfterApplied);
            let ended = self.pgctl_as(&fence, &args).await;
            if fence.dead().now_or_never().is_none() {
                ended?;
                invariant!(
                    !schedule.enumerated,
                    "crash-point",
                    "pgctl made no write {n}"
                );
                return Ok(());
            }
            self.trace
                .event(&format!("pgctl is interrupted after write {n}"));
            sleep(Duration::from_millis(event.after_ms)).await;
        }
        self.pgctl(&args).await
    }

    /// Runs a command against the new hub.
    pub(super) async fn pgctl(&self, args: &[&str]) -> Result<(), Broken> {
        self.pgctl_as(&Fence::of(PGCTL, "west"), args).await
    }

    async fn pgctl_as(&self, fence: &Fence, args: &[&str]) -> Result<(), Broken> {
        self.trace.event(&format!("pgctl {}", args.join(" ")));
        let trace = self.trace.clone();
        let print = move |text: &str| {
            for line in text.lines().filter(|line| !line.is_empty()) {
                trace.event(&format!("  {line}"));
            }
        };
        let ended = pgctl::run(self.lab(), fence, args, print).await;
        ended.map_err(refused)
    }
}
