//! What the upgrade tests of all engines share. They run today's code on what each release has stored; see
//! docs/development/releases.md. With `FARSHORE_RECORD=<version>` each test first records its part of that release.

pub mod metrics;
#[allow(clippy::unwrap_used, reason = "only tests call it")]
pub mod recorded;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use farshore_common::migrate;
use tokio::time::{Instant, sleep};

use crate::fence::MigrationCrashes;
use crate::lab::Lab;
use crate::objects::{name_of, namespace_of, uid_of};
use crate::recording::Recording;
use crate::topology::CLUSTERS;
use crate::wait::eventually;

/// Long enough for a new leader to reconcile every object, and for its periodic checks.
pub const OBSERVATION: Duration = Duration::from_secs(60);

/// Writes the states of one story, each as its changes since the one before.
pub struct Recorder<'a> {
    lab: &'a Lab,
    folder: PathBuf,
    /// The state that was recorded last.
    pub last: Recording,
    count: usize,
}

impl<'a> Recorder<'a> {
    const LATENCY: Duration = Duration::from_millis(20);

    /// Slows the API servers from here on: otherwise most steps of a failover take no virtual time.
    pub fn new(lab: &'a Lab, folder: PathBuf) -> Self {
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
    pub async fn at_rest(&mut self, name: &str) -> Result<()> {
        sleep(Duration::from_secs(20)).await;
        self.when(name, &|_| true).await
    }

    /// Records the first state that is as wanted.
    pub async fn when(&mut self, name: &str, wanted: &dyn Fn(&Recording) -> bool) -> Result<()> {
        let servers = self.lab.clusters.values();
        let servers = Vec::from_iter(servers.filter_map(|cluster| cluster.server.embedded()));
        let (deadline, mut seen) = (Instant::now() + Duration::from_secs(300), 0);
        while Instant::now() < deadline {
            let revisions = servers.iter().map(|server| server.revision()).sum();
            if std::mem::replace(&mut seen, revisions) != revisions {
                let state = self.lab.record()?;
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
pub fn states(release: &Path, engine: &str) -> Result<Vec<(String, Recording)>> {
    let (mut all, mut state) = (Vec::new(), Recording::default());
    for file in recorded::entries(&release.join(engine)) {
        state = state.with_changes(&recorded::read(&file))?;
        all.push((file.display().to_string(), state.clone()));
    }
    ensure!(all.len() > 2, "{engine} has no state within a failover");
    Ok(all)
}

/// Deletes the release's operator pods, as the rollout of a new image does.
pub async fn restart_operators(lab: &Lab, state: &Recording) -> Result<()> {
    restart_operators_on(lab, state, &CLUSTERS).await
}

/// As [`restart_operators`], on some clusters.
pub async fn restart_operators_on(lab: &Lab, state: &Recording, clusters: &[&str]) -> Result<()> {
    for cluster in clusters {
        for pod in lab.operator_pods(state, cluster) {
            let pods = lab.objects(cluster, "Pod", namespace_of(pod));
            if uid_of(&pods.get(name_of(pod)).await?) == uid_of(pod) {
                pods.delete(name_of(pod)).await?;
            }
        }
    }
    rolled_out(lab, state, clusters).await
}

/// Waits until every operator pod of the release on these clusters has been replaced.
pub async fn rolled_out(lab: &Lab, state: &Recording, clusters: &[&str]) -> Result<()> {
    for cluster in clusters {
        for pod in lab.operator_pods(state, cluster) {
            let pods = lab.objects(cluster, "Pod", namespace_of(pod));
            let what = format!("the replacement of pod {} on {cluster}", name_of(pod));
            eventually(&what, async || {
                Ok((uid_of(&pods.get(name_of(pod)).await?) != uid_of(pod)).then_some(()))
            })
            .await?;
        }
    }
    Ok(())
}

/// From now on, each operator is killed after each write of a migration, and after its first write of a CRD. The result
/// counts the deaths.
pub fn kill_after_each_migration_write(lab: &Lab) -> MigrationCrashes {
    let crashes = lab.processes.migration_crashes();
    crashes.turn_on();
    crashes.clone()
}

/// The writes of migrations, and those that have changed a CRD, on all clusters since the lab was resumed. Failed ones count too.
pub fn migration_writes(lab: &Lab) -> Vec<String> {
    let mut found = Vec::new();
    for (name, cluster) in &lab.clusters {
        for write in cluster.server.writes_since(0) {
            let changes_crd = write.changed && write.resource == "customresourcedefinitions";
            if write.manager == migrate::MANAGER || changes_crd {
                found.push(format!("{name}: {write}"));
            }
        }
    }
    found
}

/// Restarts every process of an upgraded lab, and fails if one of them migrates anything again.
pub async fn ensure_second_run_writes_nothing(lab: &Lab) -> Result<()> {
    let before = migration_writes(lab);
    for process in lab.processes.names() {
        lab.processes.restart(&process);
    }
    sleep(OBSERVATION).await;
    let mut again = migration_writes(lab);
    again.retain(|write| !before.contains(write));
    ensure!(
        again.is_empty(),
        "a second run has written:\n{}",
        again.join("\n")
    );
    Ok(())
}

fn uids<'a>(state: &'a Recording, folder: &str) -> BTreeSet<&'a str> {
    state.below(folder).into_values().map(uid_of).collect()
}

/// Fails if an object in a folder of the recording was deleted or recreated since.
pub fn ensure_survived(folder: &str, before: &Recording, after: &Recording) -> Result<()> {
    let now = uids(after, folder);
    let mut all = before.below(folder).into_iter();
    let gone = all.find(|(_, object)| !now.contains(uid_of(object)));
    gone.map_or(Ok(()), |(name, _)| bail!("{folder}/{name} was replaced"))
}

/// How many objects of a resource were created on a cluster since the lab was resumed.
pub fn created(lab: &Lab, cluster: &str, resource: &str) -> usize {
    let writes = lab.cluster(cluster).server.writes_since(0).into_iter();
    let created = writes.filter(|w| w.resource == resource && w.subresource.is_empty());
    created.filter(|write| write.code == 201).count()
}

/// The last state of a story: how the release itself ended the failover.
pub fn ending(states: &[(String, Recording)]) -> Result<&Recording> {
    Ok(&states.last().context("no state")?.1)
}
