//! The story of Testudo, from the manifests in `examples/testudo`: protect a namespace, fail over, reprotect, drill,
//! lose a site, take it in again, and compare the files at each start of the application.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use comfy_table::{Table, presets};
use console::style;
use futures::StreamExt;
use futures::future::BoxFuture;
use jiff::SignedDuration;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{NAMESPACE, User, state_of};
use crate::lab::Lab;
use crate::objects::{items, name_of, text};
use crate::sim::apps::{Start, last_write};
use crate::timeline::Timeline;

const SHOP: &str = include_str!("../../../../examples/testudo/2-shop.yaml");
const INSTANCE: &str = include_str!("../../../../examples/testudo/3-instance.yaml");
const FAILOVER: &str = include_str!("../../../../examples/testudo/4-failover.yaml");
const REPROTECT: &str = include_str!("../../../../examples/testudo/5-reprotect.yaml");
const DRILL: &str = include_str!("../../../../examples/testudo/6-drill.yaml");
const SOURCE_LOST: &str = include_str!("../../../../examples/testudo/7-source-lost.yaml");

/// One claim at one start of the application.
struct Arrival {
    occasion: String,
    start: Start,
    /// From the newest file that arrived to the newest on the source.
    rpo: SignedDuration,
}

struct Story<'a> {
    user: &'a User,
    timeline: &'a Timeline,
    arrivals: Vec<Arrival>,
}

/// Tells the story; true only if every promise held.
pub fn run(lab: Arc<Lab>, dir: &Path, begun: Instant) -> BoxFuture<'_, Result<bool>> {
    Box::pin(async move {
        let (user, timeline) = (&User::new(lab)?, &Timeline::new(begun));
        timeline
            .chapter("Three clusters and an object store in this process; Velero on east and west");
        timeline.say(&format!(
            "lab is ready; look at it with: kubectl --kubeconfig {} -n {NAMESPACE} get di,datasync,resourcesync,do",
            dir.join("kubeconfig").display()
        ));
        let mut story = Story {
            user,
            timeline,
            arrivals: Vec::new(),
        };
        tokio::select! {
            biased;
            () = follow(user, timeline) => anyhow::bail!("the hub's watches have ended"),
            told = story.tell() => told?,
        }
        Ok(story.report())
    })
}

impl Story<'_> {
    async fn tell(&mut self) -> Result<()> {
        let (user, timeline) = (self.user, self.timeline);
        user.register().await?;

        timeline
            .chapter("An application on east that writes, changes and deletes files every second");
        user.apply_all("east", SHOP).await?;
        self.runs_alone("east", "shop").await?;

        timeline.chapter("Protect it: the initial sync");
        user.apply_all("hub", INSTANCE).await?;
        user.in_state("DisasterInstance", "shop", "Protected")
            .await?;

        timeline.chapter("A scheduled sync, at the next full minute");
        let scheduled = |run: &Value| run["trigger"] == "Schedule" && run["status"] == "Completed";
        user.until("DataSync", "dr-ds-shop", |s| {
            items(&s["history"]).any(scheduled)
        })
        .await?;

        timeline.chapter("Fail over to west, with a final sync");
        self.operate(FAILOVER, "Active").await?;
        self.arrived("failover", "east", "west", "shop").await?;

        timeline.chapter("Reprotect: east becomes the standby");
        self.operate(REPROTECT, "Protected").await?;

        timeline.chapter("A drill on east, in a namespace of its own");
        user.apply_all("hub", DRILL).await?;
        let drill = user
            .until("DisasterDrill", "friday", |s| {
                matches!(state_of(s), "Completed" | "Failed")
            })
            .await?;
        ensure!(
            state_of(&drill) == "Completed",
            "the drill failed: {}",
            drill["message"]
        );
        self.arrived("drill", "west", "east", "shop-drill").await?;
        self.runs_alone("west", "shop").await?;
        user.delete("DisasterDrill", "friday").await?;

        timeline.chapter("Cluster west loses its power: fail over without it");
        user.lab.set_site("west", false).await?;
        self.operate(SOURCE_LOST, "Active").await?;
        self.arrived("source lost", "west", "east", "shop").await?;

        timeline.chapter(
            "West returns and runs its stale copy: reprotect stops that before it restores",
        );
        user.lab.set_site("west", true).await?;
        user.operate("shop", "reprotect", json!({})).await?;
        user.in_state("DisasterInstance", "shop", "Protected")
            .await?;
        self.runs_alone("east", "shop").await
    }

    /// Applies the manifest of an operation, which must complete and leave the instance in this state.
    async fn operate(&self, manifest: &str, state: &str) -> Result<()> {
        let operation: Value = serde_saphyr::from_str(manifest)?;
        self.user.apply("hub", &operation).await?;
        let status = self.user.ended(name_of(&operation)).await?;
        ensure!(
            state_of(&status) == "Completed",
            "{} failed: {}",
            name_of(&operation),
            status["message"]
        );
        self.user
            .in_state("DisasterInstance", "shop", state)
            .await
            .map(drop)
    }

    async fn runs_alone(&self, cluster: &str, namespace: &str) -> Result<()> {
        self.user.rolled_out(cluster, namespace).await?;
        let places = self.user.places(namespace);
        ensure!(
            places == [cluster],
            "{namespace} runs on {places:?}, not on {cluster} alone"
        );
        self.timeline
            .say(&format!("{namespace} runs on {cluster} alone"));
        Ok(())
    }

    /// Notes what the application found in each of its claims, and lets it write for a while.
    async fn arrived(
        &mut self,
        occasion: &str,
        source: &str,
        target: &str,
        namespace: &str,
    ) -> Result<()> {
        self.runs_alone(target, namespace).await?;
        let starts = self.user.apps(target).starts();
        for (claim, original) in self.user.apps(source).claims("shop") {
            let start = starts
                .iter()
                .rfind(|s| s.namespace == namespace && s.claim == claim);
            let start = start.with_context(|| {
                format!("nothing was restored into {namespace}/{claim} on {target}")
            })?;
            let writes = last_write(&original).zip(start.last_write);
            let (written, arrived) =
                writes.with_context(|| format!("{namespace}/{claim} on {target} was empty"))?;
            self.timeline
                .say(&format!("it found in {claim}: {}", start.found));
            self.arrivals.push(Arrival {
                occasion: format!("{occasion}, to {target}"),
                start: start.clone(),
                rpo: written.duration_since(arrived),
            });
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        Ok(())
    }

    fn report(&self) -> bool {
        let mut table = Table::new();
        table.load_style(presets::UTF8_FULL_CONDENSED);
        table.set_header([
            "start",
            "PVC",
            "RPO",
            "files",
            "bytes",
            "SHA-256 in backup",
            "found",
        ]);
        for Arrival {
            occasion,
            start,
            rpo,
        } in &self.arrivals
        {
            table.add_row([
                occasion.clone(),
                format!("{}/{}", start.namespace, start.claim),
                format!("{:.0} s", rpo.as_secs_f64()),
                start.found.files.to_string(),
                start.found.bytes.to_string(),
                format!("{:.8}", start.restored.checksum),
                format!("{:.8}", start.found.checksum),
            ]);
        }
        println!("\n{table}");
        println!(
            "RPO: from the newest file that arrived to the newest on the source. It is above zero after a planned"
        );
        println!(
            "failover too: Velero reads the volumes of running pods, so the final sync comes before they stop.\n"
        );
        let oracle = &self.user.testudo.oracle;
        let (violations, compared) = (oracle.violations(), oracle.compared());
        let promises = [
            (
                "each start found exactly the files of the backup".to_owned(),
                self.arrivals
                    .iter()
                    .all(|a| a.start.found == a.start.restored),
            ),
            (
                format!(
                    "Ready and Protected were true ({compared} volumes compared), and no restore touched a live one"
                ),
                compared > 0 && violations.is_empty(),
            ),
        ];
        for (promise, held) in &promises {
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
        promises.iter().all(|(_, held)| *held)
    }
}

/// Tells each change of state on the hub.
async fn follow(user: &User, timeline: &Timeline) {
    let kinds = [
        "DisasterConfig",
        "DisasterInstance",
        "DataSync",
        "ResourceSync",
        "DisasterOperation",
        "DisasterDrill",
    ];
    let mut changes = futures::stream::select_all(kinds.map(|kind| user.hub(kind).changes()));
    while let Some((object, _)) = changes.next().await {
        let (kind, status) = (text(&object["kind"]), &object["status"]);
        let detail = match (kind, state_of(status)) {
            (_, "") => continue,
            (_, "Failed" | "NotReady" | "ConfigError") => &status["reason"],
            (_, "Running") => &status["currentStep"],
            (_, "InProgress") => &status["run"]["trigger"],
            ("DisasterInstance", _) => &status["primaryCluster"],
            _ => &status["lastBackupName"],
        };
        let detail = detail
            .as_str()
            .map(|detail| format!(" ({detail})"))
            .unwrap_or_default();
        let subject = format!(
            "{} {}",
            kind.trim_start_matches("Disaster").to_lowercase(),
            name_of(&object)
        );
        timeline.news(&subject, format!("{}{detail}", state_of(status)));
    }
}
