//! The story of Ramen, from the manifests in `examples/ramen`: two applications share one replication group, lose their
//! site, move together, come back together, are joined by a third, and are released.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use comfy_table::{Table, presets};
use console::style;
use futures::StreamExt;
use futures::future::BoxFuture;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{App, DRPC, GLOBAL_VGR, GROUP, PVC, Removal, SITES, Start, User, VGR, VRG};
use crate::lab::Lab;
use crate::objects::{condition, is_deleting, items, label, name_of, text};
use crate::timeline::Timeline;

const APPS: &str = include_str!("../../../../examples/ramen/2-apps.yaml");
const PROTECTION: &str = include_str!("../../../../examples/ramen/3-protection.yaml");
const THIRD: &str = include_str!("../../../../examples/ramen/4-third-app.yaml");
/// Time for records to be written, and for a step that must not be taken to show.
const WHILE: Duration = Duration::from_secs(3);

struct Story<'a> {
    user: &'a User,
    timeline: &'a Timeline,
    apps: [App; 3],
    /// Each start after a move, with the action.
    arrivals: Vec<(&'static str, Start)>,
    promises: Vec<(String, bool)>,
}

/// Tells the story; true only if every promise held.
pub fn run(lab: Arc<Lab>, dir: &Path, begun: Instant) -> BoxFuture<'_, Result<bool>> {
    Box::pin(async move {
        let (user, timeline) = (&User::new(lab)?, &Timeline::new(begun));
        timeline.chapter(
            "Three clusters in this process; a storage array replicates between east and west",
        );
        let kubeconfig = dir.join("kubeconfig");
        timeline.say(&format!(
            "lab is ready; look at it with: kubectl --kubeconfig {} get drpc,drglobalgroups -A",
            kubeconfig.display()
        ));
        let mut story = Story {
            user,
            timeline,
            apps: ["app-1", "app-2", "app-3"].map(App::global),
            arrivals: Vec::new(),
            promises: Vec::new(),
        };
        tokio::select! {
            biased;
            () = follow(user, timeline) => bail!("the watches have ended"),
            told = story.tell() => told?,
        }
        Ok(story.report())
    })
}

impl Story<'_> {
    async fn tell(&mut self) -> Result<()> {
        Box::pin(self.enable()).await?;
        Box::pin(self.fail_over()).await?;
        Box::pin(self.come_back()).await?;
        Box::pin(self.join()).await?;
        Box::pin(self.disable()).await
    }

    fn promise(&mut self, what: &str, held: bool) {
        self.promises.push((what.into(), held));
    }

    async fn enable(&mut self) -> Result<()> {
        let (user, pair) = (self.user, &self.apps[..2]);
        user.register().await?;
        self.timeline
            .chapter("Two applications on east, each writing a numbered record every second");
        user.apply_all("hub", APPS).await?;
        self.run_alone("east").await?;
        self.timeline
            .chapter("Protect them: their volumes are in one replication group");
        user.apply_all("hub", PROTECTION).await?;
        user.settled(pair, "Deployed").await?;
        sleep(WHILE).await;
        let shared = user.objects("east", VGR, "").list("").await?.len() == 1
            && user.vgr("west").await?.is_null();
        self.promise(
            "both share one VGR on east, and west has none before it is needed",
            shared,
        );
        Ok(())
    }

    async fn fail_over(&mut self) -> Result<()> {
        let (user, [first, second, _]) = (self.user, self.apps.clone());
        self.timeline
            .chapter("East loses its power. Fail over app-1 alone: it waits, and says for whom");
        user.lab.set_site("east", false).await?;
        user.ask(&first, "Failover", "west").await?;
        let waiting = user.progressed(&first, "WaitOnGlobalAction").await?;
        let message = text(&condition(&waiting, "GlobalAction")["message"]);
        self.timeline.say(&format!("app-1 says: {message}"));
        sleep(WHILE).await;
        let stayed = user.vrg("west", &first).await?["spec"]["replicationState"] == "secondary";
        self.promise(
            "app-1 did not move alone, and named app-2",
            stayed && message.contains("app-2-ns/app-2"),
        );
        self.timeline.chapter("Fail over app-2 too: both move");
        let before = user.ramen.array.starts(0).len();
        user.fail_over(&[first, second], "west").await?;
        self.arrived("Failover", "west", before).await
    }

    async fn come_back(&mut self) -> Result<()> {
        let (user, [first, second, _]) = (self.user, self.apps.clone());
        self.timeline.chapter(
            "East returns and runs its stale copies. GitOps is slow to remove app-2 there",
        );
        user.set_removal(&second, Removal::Held).await?;
        user.lab.set_site("east", true).await?;
        let says = |reason: &'static str| {
            move |vrg: &Value| condition(vrg, "GlobalSecondary")["reason"] == reason
        };
        user.until_vrg("east", &first, says("PVCsNotInUse")).await?;
        user.until_vrg("east", &second, says("PVCsInUse")).await?;
        sleep(WHILE).await;
        let primary = user.vgr("east").await?["spec"]["replicationState"] == "primary";
        self.promise(
            "east's VGR stayed primary while app-2 still ran there",
            primary,
        );
        self.timeline
            .chapter("App-2 leaves east: now its VGR turns secondary");
        user.set_removal(&second, Removal::Prompt).await?;
        let pair = [first, second];
        user.settled(&pair, "FailedOver").await?;
        user.until_vgr("east", |vgr| vgr["status"]["state"] == "Secondary")
            .await?;
        self.timeline.chapter("Relocate both back to east");
        let before = user.ramen.array.starts(0).len();
        user.relocate(&pair, "east").await?;
        self.arrived("Relocate", "east", before).await
    }

    async fn join(&mut self) -> Result<()> {
        let user = self.user;
        self.timeline.chapter("A third application joins the group");
        let before = user.vgr("east").await?;
        user.apply_all("hub", THIRD).await?;
        user.runs(&self.apps[2], "east").await?;
        user.until_drpc(&self.apps[2], |drpc| label(drpc, GLOBAL_VGR) == GROUP)
            .await?;
        user.settled(&self.apps[2..], "Deployed").await?;
        user.until_vrg("west", &self.apps[2], |vrg| label(vrg, GLOBAL_VGR) == GROUP)
            .await?;
        let same = user.vgr("east").await?["metadata"]["uid"] == before["metadata"]["uid"];
        self.promise("app-3 took the VGR that was there", same);
        Ok(())
    }

    async fn disable(&mut self) -> Result<()> {
        let (user, apps) = (self.user, self.apps.clone());
        self.timeline
            .chapter("Disable the protection of app-1: its claim is released, the VGRs stay");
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
        self.promise(
            "the VGRs outlived the first member",
            vgrs.iter().all(|vgr| !vgr.is_null() && !is_deleting(vgr)),
        );
        self.timeline
            .chapter("Disable the rest: the last one deletes the VGRs");
        user.disable(&apps).await?;
        let mut clean = apps.iter().all(|app| user.places(app) == ["east"]);
        for site in SITES {
            clean &= user.vgr(site).await?.is_null() && user.keys(site).is_empty();
        }
        self.promise(
            "nothing is left of the protection, and all three still run",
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
                "{} runs on {places:?}, not on {site} alone",
                app.name
            );
            self.timeline
                .say(&format!("{} runs on {site} alone", app.name));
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
        let mut table = Table::new();
        table.load_style(presets::UTF8_FULL_CONDENSED);
        table.set_header([
            "start",
            "PVC",
            "records written",
            "replicated",
            "found",
            "lost",
        ]);
        for (action, start) in &self.arrivals {
            table.add_row([
                format!("{action}, to {}", start.site),
                format!("{}/{}", start.namespace, start.claim),
                start.acknowledged.count().to_string(),
                start.replicated.count().to_string(),
                start.found.count().to_string(),
                start.acknowledged.missing_in(&start.found).to_string(),
            ]);
        }
        println!("\n{table}");
        println!(
            "The array replicates asynchronously: a failover loses what was on its way, a relocation nothing.\n"
        );
        let oracle = &self.user.ramen.oracle;
        let (violations, compared) = (oracle.violations(), oracle.compared());
        let judged = format!(
            "each start found its records ({compared} compared), and no step came before its time"
        );
        self.promise(&judged, compared == 4 && violations.is_empty());
        for (promise, held) in &self.promises {
            let mark = if *held {
                style("kept  ").green()
            } else {
                style("BROKEN").red().bold()
            };
            println!("  {mark} {promise}");
        }
        for violation in violations {
            println!("         {violation}");
        }
        self.promises.iter().all(|(_, held)| *held)
    }
}

/// Tells each change of state of DRPCs, VRGs and VGRs.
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
            _ if gone => "gone".into(),
            _ if is_deleting(&object) => "deleting".into(),
            "drpc" if status["phase"].is_null() => continue,
            "drpc" => format!(
                "{} {}",
                text(&status["phase"]),
                text(&status["progression"])
            ),
            _ if state.eq_ignore_ascii_case(asked) => state.into(),
            _ => format!("asked to be {asked}"),
        };
        let name = if kind == "vgr" { "" } else { name_of(&object) };
        timeline.news(&format!("{cluster} {kind} {name}"), line);
    }
}
