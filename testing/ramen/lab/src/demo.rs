//! The demo of Ramen, from the manifests in `examples/ramen`: two applications share one replication group. They fail
//! over and relocate together, a third joins them, and their protection is disabled.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use farshore_lab::demo::{Timeline, print_checks, print_table};
use farshore_lab::objects::{condition, is_deleting, items, label, name_of, text};
use futures::StreamExt;
use futures::future::BoxFuture;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{App, DRPC, GLOBAL_VGR, GROUP, PVC, Removal, SITES, Start, User, VGR, VRG};

const APPS: &str = include_str!("../examples/ramen/2-apps.yaml");
const PROTECTION: &str = include_str!("../examples/ramen/3-protection.yaml");
const THIRD: &str = include_str!("../examples/ramen/4-third-app.yaml");
/// Time for records to be written, and for a step that must not be taken to show.
const WHILE: Duration = Duration::from_secs(3);

struct Demo<'a> {
    user: &'a User,
    timeline: &'a Timeline,
    apps: [App; 3],
    /// Each start after a failover or relocation, with the action.
    arrivals: Vec<(&'static str, Start)>,
    checks: Vec<(String, bool)>,
}

/// Runs the demo, and returns whether every check passed.
pub fn run<'a>(user: &'a User, dir: &'a Path, start: Instant) -> BoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let title =
            "Start three clusters and a storage array that replicates between east and west";
        let timeline = &Timeline::begin(start, title, dir, "get drpc,drglobalgroups -A");
        let mut demo = Demo {
            user,
            timeline,
            arrivals: Vec::new(),
            apps: ["app-1", "app-2", "app-3"].map(App::global),
            checks: Vec::new(),
        };
        tokio::select! {
            biased;
            () = follow(user, timeline) => anyhow::bail!("the watches ended"),
            ended = demo.steps() => ended?,
        }
        Ok(demo.report())
    })
}

impl Demo<'_> {
    async fn steps(&mut self) -> Result<()> {
        Box::pin(self.enable()).await?;
        Box::pin(self.fail_over()).await?;
        Box::pin(self.relocate()).await?;
        Box::pin(self.join()).await?;
        Box::pin(self.disable()).await
    }

    fn check(&mut self, what: &str, passed: bool) {
        self.checks.push((what.into(), passed));
    }

    async fn enable(&mut self) -> Result<()> {
        let (user, pair) = (self.user, &self.apps[..2]);
        user.register().await?;
        self.timeline
            .heading("Start two applications on east; each writes a numbered record every second");
        user.apply_all("hub", APPS).await?;
        self.run_alone("east").await?;
        self.timeline
            .heading("Protect them: their volumes share one replication group");
        user.apply_all("hub", PROTECTION).await?;
        user.settled(pair, "Deployed").await?;
        sleep(WHILE).await;
        let shared = user.objects("east", VGR, "").list("").await?.len() == 1
            && user.vgr("west").await?.is_null();
        self.check(
            "Both applications shared one VGR on east, and west had none.",
            shared,
        );
        Ok(())
    }

    async fn fail_over(&mut self) -> Result<()> {
        let (user, [first, second, _]) = (self.user, self.apps.clone());
        self.timeline
            .heading("East loses power. Fail over only app-1: it waits for app-2");
        user.lab.set_site("east", false).await?;
        user.ask(&first, "Failover", "west").await?;
        let waiting = user.progressed(&first, "WaitOnGlobalAction").await?;
        let message = text(&condition(&waiting, "GlobalAction")["message"]);
        self.timeline.line(&format!("app-1: {message}"));
        sleep(WHILE).await;
        let stayed = user.vrg("west", &first).await?["spec"]["replicationState"] == "secondary";
        self.check(
            "app-1 did not fail over alone, and named app-2 as the reason.",
            stayed && message.contains("app-2-ns/app-2"),
        );
        self.timeline
            .heading("Fail over app-2: both applications start on west");
        let before = user.ramen.array.starts(0).len();
        user.fail_over(&[first, second], "west").await?;
        self.arrived("Failover", "west", before).await
    }

    async fn relocate(&mut self) -> Result<()> {
        let (user, [first, second, _]) = (self.user, self.apps.clone());
        self.timeline
            .heading("East returns with stale data. GitOps has not yet removed app-2 there");
        user.set_removal(&second, Removal::Held).await?;
        user.lab.set_site("east", true).await?;
        let has_reason = |reason: &'static str| {
            move |vrg: &Value| condition(vrg, "GlobalSecondary")["reason"] == reason
        };
        user.until_vrg("east", &first, has_reason("PVCsNotInUse"))
            .await?;
        user.until_vrg("east", &second, has_reason("PVCsInUse"))
            .await?;
        sleep(WHILE).await;
        let primary = user.vgr("east").await?["spec"]["replicationState"] == "primary";
        self.check(
            "The VGR on east stayed primary while app-2 still ran there.",
            primary,
        );
        self.timeline
            .heading("GitOps removes app-2 from east: the VGR there is demoted");
        user.set_removal(&second, Removal::Prompt).await?;
        let pair = [first, second];
        user.settled(&pair, "FailedOver").await?;
        user.until_vgr("east", |vgr| vgr["status"]["state"] == "Secondary")
            .await?;
        self.timeline.heading("Relocate both applications to east");
        let before = user.ramen.array.starts(0).len();
        user.relocate(&pair, "east").await?;
        self.arrived("Relocate", "east", before).await
    }

    async fn join(&mut self) -> Result<()> {
        let user = self.user;
        self.timeline
            .heading("Add a third application to the group");
        let before = user.vgr("east").await?;
        user.apply_all("hub", THIRD).await?;
        user.runs(&self.apps[2], "east").await?;
        user.until_drpc(&self.apps[2], |drpc| label(drpc, GLOBAL_VGR) == GROUP)
            .await?;
        user.settled(&self.apps[2..], "Deployed").await?;
        user.until_vrg("west", &self.apps[2], |vrg| label(vrg, GLOBAL_VGR) == GROUP)
            .await?;
        let same = user.vgr("east").await?["metadata"]["uid"] == before["metadata"]["uid"];
        self.check("app-3 used the existing VGR.", same);
        Ok(())
    }

    async fn disable(&mut self) -> Result<()> {
        let (user, apps) = (self.user, self.apps.clone());
        self.timeline
            .heading("Disable the protection of app-1: its PVC is released, the VGRs stay");
        user.begin_disable(&apps[0], false).await?;
        let released = |claim: &Value| {
            !items(&claim["metadata"]["finalizers"]).any(|f| text(f).contains("ramendr"))
        };
        user.until(
            user.objects("east", PVC, &apps[0].namespace),
            "app-1-0",
            released,
        )
        .await?;
        sleep(WHILE).await;
        let vgrs = [user.vgr("east").await?, user.vgr("west").await?];
        self.check(
            "The VGRs remained after app-1 was disabled.",
            vgrs.iter().all(|vgr| !vgr.is_null() && !is_deleting(vgr)),
        );
        self.timeline
            .heading("Disable the others: the VGRs are deleted with the last one");
        user.disable(&apps).await?;
        let mut clean = apps.iter().all(|app| user.places(app) == ["east"]);
        for site in SITES {
            clean &= user.vgr(site).await?.is_null() && user.keys(site).is_empty();
        }
        self.check(
            "No VGR or S3 key remained, and all three applications kept running.",
            clean,
        );
        Ok(())
    }

    async fn run_alone(&self, site: &str) -> Result<()> {
        for app in &self.apps[..2] {
            self.user.runs(app, site).await?;
            let places = self.user.places(app);
            ensure!(
                places == [site],
                "{} runs on {places:?}, expected only {site}",
                app.name
            );
            self.timeline
                .line(&format!("{} runs only on {site}", app.name));
        }
        Ok(())
    }

    /// Notes what the applications found since the first `before` starts, and lets them write for a while.
    async fn arrived(&mut self, action: &'static str, site: &str, before: usize) -> Result<()> {
        self.run_alone(site).await?;
        self.arrivals.extend(
            self.user
                .ramen
                .array
                .starts(before)
                .into_iter()
                .map(|start| (action, start)),
        );
        sleep(WHILE).await;
        Ok(())
    }

    fn report(mut self) -> bool {
        let row = |(action, start): &(&str, Start)| {
            vec![
                format!("{action} to {}", start.site),
                format!("{}/{}", start.namespace, start.claim),
                start.acknowledged.count().to_string(),
                start.replicated.count().to_string(),
                start.found.count().to_string(),
                start.acknowledged.missing_in(&start.found).to_string(),
            ]
        };
        let header = [
            "action",
            "PVC",
            "records written",
            "replicated",
            "found",
            "lost",
        ];
        let note = "Replication is asynchronous: a failover loses the records in transit, a relocation loses none.";
        print_table(&header, self.arrivals.iter().map(row).collect(), note);
        let oracle = &self.user.ramen.oracle;
        let (violations, compared) = (oracle.violations(), oracle.compared());
        let check = format!(
            "Every application found its records ({compared} volumes compared), and all steps ran in order."
        );
        self.check(&check, compared == 4 && violations.is_empty());
        print_checks(&self.checks, &violations)
    }
}

/// Prints each change of state of DRPCs, VRGs and VGRs.
async fn follow(user: &User, timeline: &Timeline) {
    let watched = [
        ("hub", DRPC, "drpc"),
        ("east", VRG, "vrg"),
        ("west", VRG, "vrg"),
        ("east", VGR, "vgr"),
        ("west", VGR, "vgr"),
    ];
    let watch = |(cluster, kind, short): (&'static str, &str, &'static str)| {
        user.objects(cluster, kind, "")
            .changes()
            .map(move |change| (cluster, short, change))
    };
    let mut changes = futures::stream::select_all(watched.map(watch));
    while let Some((cluster, kind, (object, gone))) = changes.next().await {
        let status = &object["status"];
        let (asked, state) = (
            text(&object["spec"]["replicationState"]),
            text(&status["state"]),
        );
        let line = match kind {
            _ if gone => "Deleted".into(),
            _ if is_deleting(&object) => "Deleting".into(),
            "drpc" if status["phase"].is_null() => continue,
            "drpc" => format!(
                "{} {}",
                text(&status["phase"]),
                text(&status["progression"])
            ),
            _ if state.eq_ignore_ascii_case(asked) => state.into(),
            _ => format!("changing to {asked}"),
        };
        let name = if kind == "vgr" { "" } else { name_of(&object) };
        timeline.status(&format!("{cluster} {kind} {name}"), line);
    }
}
