//! Today's code on what each release has stored and promised. See docs/development/releases.md.
//!
//! With `FARSHORE_RECORD=<version>` each test first records its part of that release.

mod interfaces;
mod metrics;
mod node;
mod public_items;
mod ramen;
#[path = "../../../../../testing/releases/recorded.rs"]
mod recorded;
mod site_recovery;
mod testudo;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use farshore_lab::lab::{CLUSTERS, Lab};
use farshore_lab::objects::{Objects, name_of, namespace_of, text};
use farshore_lab::recording::Recording;
use farshore_lab::story::eventually;
use serde_json::Value;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Long enough for a new leader to reconcile every object, and for its periodic checks.
const OBSERVATION: Duration = Duration::from_secs(60);

/// Writes the states of one story, each as its changes since the one before.
struct Recorder<'a> {
    lab: &'a Lab,
    folder: PathBuf,
    last: Recording,
    count: usize,
}

impl<'a> Recorder<'a> {
    const LATENCY: Duration = Duration::from_millis(20);

    /// Slows the API servers from here on: otherwise most steps of a failover take no virtual time.
    fn new(lab: &'a Lab, folder: PathBuf) -> Self {
        for cluster in lab.clusters.values() {
            cluster.server.set_latency(Self::LATENCY);
        }
        Self {
            lab,
            folder,
            last: Recording::default(),
            count: 0,
        }
    }

    /// Records the state after it has settled.
    async fn at_rest(&mut self, name: &str) -> Result<()> {
        sleep(Duration::from_secs(20)).await;
        self.when(name, &|_| true).await
    }

    /// Records the first state that is as wanted.
    async fn when(&mut self, name: &str, wanted: &dyn Fn(&Recording) -> bool) -> Result<()> {
        let servers = self.lab.clusters.values();
        let servers = Vec::from_iter(servers.filter_map(|cluster| cluster.server.embedded()));
        let (deadline, mut seen) = (Instant::now() + Duration::from_secs(300), 0);
        while Instant::now() < deadline {
            let revisions = servers.iter().map(|server| server.revision()).sum();
            if std::mem::replace(&mut seen, revisions) != revisions {
                let state = Recording::of(self.lab)?;
                if wanted(&state) {
                    self.count += 1;
                    let file = self.folder.join(format!("{}-{name}.json", self.count));
                    recorded::write(&file, &state.changes_since(&self.last));
                    self.last = state;
                    return Ok(());
                }
            }
            sleep(Self::LATENCY / 4).await;
        }
        bail!("the state {name} was not reached")
    }
}

/// The recorded states of an engine in a release, with their files' names. The first and the last are at rest.
fn states(release: &Path, engine: &str) -> Result<Vec<(String, Recording)>> {
    let (mut all, mut state) = (Vec::new(), Recording::default());
    for file in recorded::entries(&release.join(engine)) {
        state = state.with_changes(&recorded::read(&file))?;
        all.push((file.display().to_string(), state.clone()));
    }
    ensure!(all.len() > 2, "{engine} has no state within a failover");
    Ok(all)
}

async fn resume(state: &Recording) -> Result<Lab> {
    Lab::resume(state.clone(), CancellationToken::new()).await
}

/// Deletes the release's operator pods, as the rollout of a new image does.
async fn restart_operators(lab: &Lab, state: &Recording) -> Result<()> {
    for cluster in CLUSTERS {
        for pod in state.operator_pods(cluster) {
            let pods = Objects::new(&lab.cluster(cluster).admin, "Pod", namespace_of(pod));
            if uid(&pods.get(name_of(pod)).await?) == uid(pod) {
                pods.delete(name_of(pod)).await?;
            }
        }
    }
    rolled_out(lab, state).await
}

/// Waits until every operator pod of the release has been replaced.
async fn rolled_out(lab: &Lab, state: &Recording) -> Result<()> {
    for cluster in CLUSTERS {
        for pod in state.operator_pods(cluster) {
            let pods = Objects::new(&lab.cluster(cluster).admin, "Pod", namespace_of(pod));
            let what = format!("the replacement of pod {} on {cluster}", name_of(pod));
            eventually(&what, async || {
                Ok((uid(&pods.get(name_of(pod)).await?) != uid(pod)).then_some(()))
            })
            .await?;
        }
    }
    Ok(())
}

fn uid(object: &Value) -> &str {
    text(&object["metadata"]["uid"])
}

fn uids<'a>(state: &'a Recording, folder: &str) -> BTreeSet<&'a str> {
    state.below(folder).into_values().map(uid).collect()
}

/// Fails if an object in a folder of the recording was deleted or recreated since.
fn ensure_survived(folder: &str, before: &Recording, after: &Recording) -> Result<()> {
    let now = uids(after, folder);
    let mut all = before.below(folder).into_iter();
    let gone = all.find(|(_, object)| !now.contains(uid(object)));
    gone.map_or(Ok(()), |(name, _)| bail!("{folder}/{name} was replaced"))
}

/// How many objects of a resource were created on a cluster since the lab was resumed.
fn created(lab: &Lab, cluster: &str, resource: &str) -> usize {
    let writes = lab.cluster(cluster).server.writes_since(0).into_iter();
    let created = writes.filter(|w| w.resource == resource && w.subresource.is_empty());
    created.filter(|write| write.code == 201).count()
}

/// The last state of a story: how the release itself ended the failover.
fn ending(states: &[(String, Recording)]) -> Result<&Recording> {
    Ok(&states.last().context("no state")?.1)
}
