//! The demo of Testudo, from the manifests in `examples/testudo`: protect a namespace, fail over, reprotect, drill, lose a
//! site and recover it. The files are compared at each start of the application.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_lab::demo::{Timeline, print_checks, print_table};
use farshore_lab::objects::{items, name_of, text};
use farshore_lab::simulators::apps::{Start, last_write};
use futures::StreamExt;
use futures::future::BoxFuture;
use jiff::SignedDuration;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{NAMESPACE, User, state_of};

const SHOP: &str = include_str!("../examples/testudo/2-shop.yaml");
const INSTANCE: &str = include_str!("../examples/testudo/3-instance.yaml");
const FAILOVER: &str = include_str!("../examples/testudo/4-failover.yaml");
const REPROTECT: &str = include_str!("../examples/testudo/5-reprotect.yaml");
const DRILL: &str = include_str!("../examples/testudo/6-drill.yaml");
const SOURCE_LOST: &str = include_str!("../examples/testudo/7-source-lost.yaml");

/// One claim at one start of the application.
struct Arrival {
    occasion: String,
    start: Start,
    /// From the newest file that arrived to the newest on the source.
    rpo: SignedDuration,
}

struct Demo<'a> {
    user: &'a User,
    timeline: &'a Timeline,
    arrivals: Vec<Arrival>,
}

/// Runs the demo, and returns whether every check passed.
pub fn run<'a>(user: &'a User, dir: &'a Path, start: Instant) -> BoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let title = "Start three clusters and an object store, with Velero on east and west";
        let timeline = &Timeline::begin(
            start,
            title,
            dir,
            &format!("-n {NAMESPACE} get di,datasync,resourcesync,do"),
        );
        let mut demo = Demo {
            user,
            timeline,
            arrivals: Vec::new(),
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
        let (user, timeline) = (self.user, self.timeline);
        user.register().await?;

        timeline.heading("Start an application on east; it changes files every second");
        user.apply_all("east", SHOP).await?;
        self.runs_alone("east", "shop").await?;

        timeline.heading("Protect it: initial sync");
        user.apply_all("hub", INSTANCE).await?;
        user.in_state("DisasterInstance", "shop", "Protected")
            .await?;

        timeline.heading("Wait for a scheduled sync, at the next full minute");
        let scheduled = |run: &Value| run["trigger"] == "Schedule" && run["status"] == "Completed";
        user.until("DataSync", "dr-ds-shop", |s| {
            items(&s["history"]).any(scheduled)
        })
        .await?;

        timeline.heading("Lossless failover to west: a last sync after the stop");
        self.operate(FAILOVER, "Active").await?;
        self.arrived("failover", "east", "west", "shop").await?;
        let left = user.files("east", "shop");
        for Arrival { start, .. } in &self.arrivals {
            ensure!(
                left.get(&start.claim) == Some(&start.found),
                "PVC {} lost writes",
                start.claim
            );
        }

        timeline.heading("Reprotect: east becomes the standby");
        self.operate(REPROTECT, "Protected").await?;

        timeline.heading("Drill on east, in a separate namespace");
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

        timeline.heading("West loses power: unplanned failover to east");
        user.lab.set_site("west", false).await?;
        self.operate(SOURCE_LOST, "Active").await?;
        self.arrived("unplanned failover", "west", "east", "shop")
            .await?;

        timeline.heading("West returns with stale data: reprotect stops it, then restores");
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
            "{namespace} runs on {places:?}, expected only {cluster}"
        );
        self.timeline
            .line(&format!("{namespace} runs only on {cluster}"));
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
            self.timeline.line(&format!("PVC {claim}: {}", start.found));
            self.arrivals.push(Arrival {
                occasion: format!("{occasion} on {target}"),
                start: start.clone(),
                rpo: written.duration_since(arrived),
            });
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        Ok(())
    }

    fn report(&self) -> bool {
        let row = |Arrival {
                       occasion,
                       start,
                       rpo,
                   }: &Arrival| {
            vec![
                occasion.clone(),
                format!("{}/{}", start.namespace, start.claim),
                format!("{:.0} s", rpo.as_secs_f64()),
                start.found.files.to_string(),
                start.found.bytes.to_string(),
                format!("{:.8}", start.restored.checksum),
                format!("{:.8}", start.found.checksum),
            ]
        };
        let header = [
            "start",
            "PVC",
            "RPO",
            "files",
            "bytes",
            "SHA-256 in backup",
            "SHA-256 found",
        ];
        let note = "RPO: the time between the newest restored file and the newest file on the source.\n\
            A lossless failover has none: its last sync runs after the application has stopped.";
        print_table(&header, self.arrivals.iter().map(row).collect(), note);
        let oracle = &self.user.testudo.oracle;
        let (violations, compared) = (oracle.violations(), oracle.compared());
        let identical = self
            .arrivals
            .iter()
            .all(|a| a.start.found == a.start.restored);
        let truthful = format!(
            "The standby matched its backup when Ready ({compared} volumes compared), and no live volume was overwritten."
        );
        let checks = [
            (
                "The application started with exactly the files of the backup.".into(),
                identical,
            ),
            (truthful, compared > 0 && violations.is_empty()),
        ];
        print_checks(&checks, &violations)
    }
}

/// Prints each change of state on the hub.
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
        timeline.status(&subject, format!("{}{detail}", state_of(status)));
    }
}
