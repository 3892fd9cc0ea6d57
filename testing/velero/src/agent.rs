//! The node agents: they copy the files of PodVolumeBackups and PodVolumeRestores.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};
use tokio::time::Instant;

use crate::api::{self, Result, unless};
use crate::discovery::{CLAIMS, PODS};
use crate::files::size;
use crate::ignore::{excluded_directories, is_ignored};
use crate::object::{Object, named, sha256};
use crate::process::{
    AGENT_PODS, Controller, LOCATIONS, Process, RESTORED_PODS, SECRETS, VOLUME_BACKUPS,
    VOLUME_RESTORES,
};
use crate::repository::{self, snapshot_key};
use crate::store::Store;
use crate::switches::names_any;
use crate::{DONE_DIRECTORY, File, PodVolume, Route, Tree, Version, Volume, lock};

pub const RESTORE_WAIT: &str = "restore-wait";

const FINALIZER: &str = "velero.io/pod-volume-finalizer";

pub fn start(process: &Arc<Process>) {
    let agent = process.clone();
    process.spawn(Box::pin(async move {
        for cache in [SECRETS, LOCATIONS, AGENT_PODS, RESTORED_PODS] {
            agent.follow(cache, None).await;
        }
        let controller = Controller {
            needs_work: |copy| {
                !has_ended(copy) || copy.texts("metadata.finalizers").contains(&FINALIZER)
            },
            work: |agent, copy| Box::pin(work(agent, copy)),
        };
        for cache in [VOLUME_BACKUPS, VOLUME_RESTORES] {
            agent.follow(cache, Some(controller)).await;
        }
    }));
}

pub fn has_ended(copy: &Value) -> bool {
    matches!(copy.phase(), "Completed" | "Failed" | "Canceled")
}

fn is_backup(copy: &Value) -> bool {
    copy["kind"] == "PodVolumeBackup"
}

fn cache(copy: &Value) -> &'static str {
    if is_backup(copy) {
        VOLUME_BACKUPS
    } else {
        VOLUME_RESTORES
    }
}

/// A PodVolumeBackup or PodVolumeRestore as it is now. One that was deleted was canceled first.
pub fn current(process: &Process, copy: &Value) -> Arc<Value> {
    process.cached(cache(copy), copy.name()).unwrap_or_else(|| {
        let mut gone = copy.clone();
        gone["status"] = json!({"phase": "Canceled", "message": "it was deleted"});
        Arc::new(gone)
    })
}

/// The error that an ended copy adds to its Backup or Restore.
pub fn failure(server: &Process, copy: &Value) -> Option<String> {
    let noun = if is_backup(copy) { "backup" } else { "restore" };
    let counts =
        matches!(copy.phase(), "Failed" | "Canceled") && !server.switches().ignore_volume_failures;
    counts.then(|| {
        format!(
            "pod volume {noun} {}: {}",
            copy.phase().to_lowercase(),
            copy.text("status.message")
        )
    })
}

async fn work(agent: &Process, copy: Value) -> Result {
    let mut patch = json!({"metadata": {"finalizers": copy.finalizers_without(FINALIZER)}});
    if !has_ended(&copy) {
        let canceled = || {
            let now = current(agent, &copy);
            now["spec"]["cancel"] == true && agent.version() > Version::V1_14
                || now.is_deleted()
                || has_ended(&now)
        };
        let outcome = tokio::select! {
            biased;
            () = agent.until(&canceled) => None,
            outcome = Box::pin(carry_out(agent, &copy)) => Some(outcome),
        };
        let now = current(agent, &copy);
        patch["status"] = match outcome {
            Some(Ok(status)) => status,
            Some(Err(error)) => {
                let noun = if is_backup(&copy) {
                    "backup"
                } else {
                    "restore"
                };
                json!({"phase": "Failed", "message": format!("data path {noun} failed: {error}")})
            }
            None if has_ended(&now) => json!({}),
            None => {
                if now.phase() == "InProgress" {
                    agent
                        .dwell(
                            &agent
                                .api
                                .report(&copy, json!({"phase": "Canceling"}))
                                .await?,
                        )
                        .await;
                }
                // Even a copy that never began gets a start time.
                let started = now
                    .at("status.startTimestamp")
                    .as_str()
                    .map_or_else(|| agent.stamp(), String::from);
                json!({"phase": "Canceled", "startTimestamp": started})
            }
        };
        patch["status"]["completionTimestamp"] = agent.stamp().into();
    }
    agent.api.change(&copy, patch).await.map(drop)
}

/// The node whose agent can take a new copy now.
fn taker(agent: &Process, copy: &Value) -> Option<String> {
    let node = if is_backup(copy) {
        copy.text("spec.node").to_owned()
    } else {
        // The agent finds the pod by name, so it also serves a later pod of that name.
        let meant = |pod: &Value| {
            pod.name() == copy.text("spec.pod.name")
                && pod.namespace() == copy.text("spec.pod.namespace")
        };
        let pod = agent
            .cached(RESTORED_PODS, copy.text("spec.pod.uid"))
            .or_else(|| agent.select(RESTORED_PODS, &meant).pop())?;
        let waits =
            named(pod.list("status.initContainerStatuses"), RESTORE_WAIT).has("state.running");
        waits.then(|| pod.text("spec.nodeName").to_owned())?
    };
    (!agent.switches().prepare_queue_full && agent.has_agent(&node)).then_some(node)
}

/// Takes a copy through its phases, from whichever it is in. Returns its final status.
async fn carry_out(agent: &Process, copy: &Value) -> Result<Value> {
    let (mut copy, has_mover_pods) = (copy.clone(), agent.version() > Version::V1_14);
    if !has_mover_pods && copy.phase() == "InProgress" {
        let found = format!(
            "found a {} with status \"InProgress\" during the node-agent starting",
            copy.text("kind").to_lowercase()
        );
        return Ok(
            json!({"phase": "Failed", "message": format!("{found}, mark it as \"Failed\"")}),
        );
    }
    if has_mover_pods && copy.is_new() {
        let finalizers = [&copy.finalizers_without(FINALIZER)[..], &[FINALIZER]].concat();
        agent
            .api
            .change(&copy, json!({"metadata": {"finalizers": finalizers}}))
            .await?;
    }
    while copy.phase() != "InProgress" {
        if copy.is_new() {
            agent.until(&|| taker(agent, &copy).is_some()).await;
        }
        let status = match copy.phase() {
            "" | "New" if has_mover_pods => {
                let node = taker(agent, &copy).filter(|_| !is_backup(&copy));
                json!({"phase": "Accepted", "acceptedTimestamp": agent.stamp(), "node": node})
            }
            "Accepted" => json!({"phase": "Prepared"}),
            _ => json!({"phase": "InProgress", "startTimestamp": agent.stamp()}),
        };
        copy = agent.api.report(&copy, status).await?;
        agent.dwell(&copy).await;
    }
    let mut transfer = Transfer {
        agent,
        copy: &copy,
        place: locate(agent, &copy).await?,
        store: Store::named(agent, copy.text("spec.backupStorageLocation"))?,
        reported: Instant::now(),
    };
    if is_backup(&copy) {
        transfer.upload().await
    } else {
        transfer.download().await
    }
}

async fn locate(agent: &Process, copy: &Value) -> Result<PodVolume> {
    let (namespace, name) = (copy.text("spec.pod.namespace"), copy.text("spec.volume"));
    let pod = agent
        .api
        .get(&api::core(namespace, PODS), copy.text("spec.pod.name"))
        .await?;
    let claim = match named(pod.list("spec.volumes"), name) {
        Value::Null => return Err(format!("volume {name} not found in pod {}", pod.name()).into()),
        volume if volume.has("ephemeral") => Some(format!("{}-{name}", pod.name())),
        volume => volume
            .at("persistentVolumeClaim.claimName")
            .as_str()
            .map(String::from),
    };
    let mut persistent_volume = None;
    if let Some(claim) = &claim {
        let found = agent.api.get(&api::core(namespace, CLAIMS), claim).await?;
        if found.phase() != "Bound" {
            return Err(format!("persistent volume claim {namespace}/{claim} is not bound").into());
        }
        persistent_volume = Some(found.text("spec.volumeName").into());
    }
    Ok(PodVolume {
        node: pod.text("spec.nodeName").into(),
        namespace: namespace.into(),
        pod: pod.name().into(),
        pod_uid: pod.uid().into(),
        volume: name.into(),
        claim,
        persistent_volume,
    })
}

struct Transfer<'a> {
    agent: &'a Process,
    copy: &'a Value,
    place: PodVolume,
    store: Store<'a>,
    reported: Instant,
}

fn progress(done: u64, total: u64) -> Value {
    json!({"bytesDone": (done > 0).then_some(done), "totalBytes": (total > 0).then_some(total)})
}

impl Transfer<'_> {
    fn volume(&self) -> Result<Volume> {
        let PodVolume { volume, pod, .. } = &self.place;
        self.agent.nodes.volume(&self.place).ok_or_else(|| {
            format!("error identifying unique volume path on host for volume {volume} in pod {pod}")
                .into()
        })
    }

    fn is_in(&self, set: &BTreeSet<String>) -> bool {
        names_any(
            set,
            [
                self.place.claim.as_deref().unwrap_or_default(),
                &self.place.pod,
                &self.place.volume,
            ],
        )
    }

    fn log(&self, message: &str) {
        let agent = self.agent;
        let is_here = |pod: &Value| pod.text("spec.nodeName") == self.place.node;
        for pod in agent.select(AGENT_PODS, &is_here) {
            let line = format!("level=info msg={message:?} PVB={}", self.copy.name());
            agent
                .nodes
                .log(pod.namespace(), pod.name(), (agent.now)(), line);
        }
    }

    async fn report(&mut self, done: u64, total: u64) -> Result {
        if self.reported.elapsed() >= self.agent.switches().timings.progress {
            self.reported = Instant::now();
            self.agent
                .api
                .report(self.copy, json!({"progress": progress(done, total)}))
                .await?;
        }
        Ok(())
    }

    /// Lets the time for one file pass.
    async fn advance(&mut self, done: u64, total: u64) -> Result {
        self.report(done, total).await?;
        tokio::time::sleep(self.agent.switches().timings.file).await;
        Ok(())
    }

    /// Lets the time for a file's bulk pass. Fails if the node or the object store is lost meanwhile.
    async fn move_bulk(&mut self, route: Route, bulk: u64, done: u64, total: u64) -> Result {
        let Some(flow) = self.agent.nodes.start_flow(&self.place.node, route, bulk) else {
            return Ok(());
        };
        let repository = repository::format_key(match route {
            Route::Download => self.copy.text("spec.sourceNamespace"),
            Route::Read | Route::Upload => self.place.namespace.as_str(),
        });
        let interval = self.agent.switches().timings.progress;
        while tokio::time::timeout_at(self.reported + interval, flow.finished())
            .await
            .is_err()
        {
            self.volume()?;
            self.store.get(&repository).await?;
            self.report(done + flow.done(), total).await?;
        }
        Ok(())
    }

    /// What the parent snapshot is found by. From 1.17 that includes the pod's name.
    fn source(&self) -> [String; 3] {
        let place = &self.place;
        let name = match &place.persistent_volume {
            Some(volume) if self.agent.version() == Version::V1_14 => volume.clone(),
            _ => format!(
                "{}/{}",
                place.pod,
                place.claim.as_ref().unwrap_or(&place.volume)
            ),
        };
        let location = self.copy.text("spec.backupStorageLocation");
        [location.into(), place.namespace.clone(), name]
    }

    /// Kopia skips a file that its parent snapshot has, and uploads no content that is in the repository.
    async fn route_of(&self, path: &str, file: &File) -> Result<Option<Route>> {
        let (own, mut route) = (self.source(), Route::Upload);
        let uploads = lock(&self.agent.uploads).clone();
        for (source, key) in uploads {
            if source[..2] != own[..2] {
                continue;
            }
            let snapshot = unless(404, self.store.get(&key).await)?.and_then(repository::decode);
            match snapshot.unwrap_or_default().remove(path) {
                Some(old) if old.content != file.content || old.bulk != file.bulk => {}
                Some(old) if source == own && old.mtime == file.mtime => return Ok(None),
                Some(_) => route = Route::Read,
                None => {}
            }
        }
        Ok(Some(route))
    }

    /// Reads each file at a moment of its own, so a snapshot is not one state of the volume.
    async fn upload(&mut self) -> Result<Value> {
        if self.is_in(&self.agent.switches().fail_volume_backups) {
            return Err("Failed to run kopia backup: input/output error"
                .to_owned()
                .into());
        }
        let present = self.volume()?.tree();
        let mut listed = present.clone();
        listed.retain(|path, _| !is_ignored(&present, path));
        self.log("Starting backup");
        if self.agent.version() > Version::V1_14 {
            for directory in excluded_directories(&present, &listed) {
                self.log(&format!("Excluded dir {directory}"));
            }
        }
        let (mut snapshot, mut done, total) = (Tree::new(), 0, size(&listed));
        let directory = self
            .place
            .persistent_volume
            .as_ref()
            .unwrap_or(&self.place.volume);
        let mut status = json!({"phase": "Completed", "progress": {}, "path": format!("/host_pods/{}/volumes/{directory}", self.place.pod_uid)});
        if present.is_empty() && self.agent.switches().skip_empty_volumes {
            status["message"] = "volume was empty so no snapshot was taken".into();
            return Ok(status);
        }
        let mut skipped = 0;
        for path in listed.into_keys() {
            self.advance(done, total).await?;
            if let Some(file) = self.volume()?.with(|tree| tree.get(&path).cloned()) {
                if file.bulk > 0 {
                    match self.route_of(&path, &file).await? {
                        Some(route) => self.move_bulk(route, file.bulk, done, total).await?,
                        None => skipped += file.size(),
                    }
                }
                done += file.size();
                snapshot.insert(path, file);
            }
        }
        let id = &sha256(self.copy.uid())[..32];
        let key = snapshot_key(&self.place.namespace, id);
        self.store.put(&key, repository::encode(&snapshot)).await?;
        if snapshot.values().any(|file| file.bulk > 0) {
            lock(&self.agent.uploads).insert(self.source(), key);
        }
        self.log(&format!(
            "Created snapshot with root k{id} and ID {id} in 0s"
        ));
        status["snapshotID"] = id.into();
        status["progress"] = progress(done, done);
        if self.agent.switches().version > Version::V1_17 {
            status["incrementalBytes"] = (done - skipped).into();
        }
        Ok(status)
    }

    /// Overwrites the snapshot's files in place, also through hard links, and leaves all others.
    async fn download(&mut self) -> Result<Value> {
        let (agent, id) = (self.agent, self.copy.text("spec.snapshotID"));
        let stored = self
            .store
            .get(&snapshot_key(self.copy.text("spec.sourceNamespace"), id))
            .await;
        let stored = stored.map_err(|error| format!("Unable to load snapshot {id}: {error}"))?;
        let snapshot = repository::decode(stored)
            .ok_or_else(|| format!("Unable to load snapshot {id}: it is damaged"))?;
        let (mut done, total, middle) = (0, size(&snapshot), snapshot.len() / 2);
        for (place, (path, file)) in snapshot.into_iter().enumerate() {
            if place == middle {
                if self.is_in(&agent.switches().stall_volume_restores) {
                    agent
                        .api
                        .report(self.copy, json!({"progress": progress(done, total)}))
                        .await?;
                    agent
                        .until(&|| !self.is_in(&agent.switches().stall_volume_restores))
                        .await;
                }
                if self.is_in(&agent.switches().fail_volume_restores) {
                    return Err(format!(
                        "Failed to run kopia restore: write {path}: no space left on device"
                    )
                    .into());
                }
            }
            self.advance(done, total).await?;
            if file.bulk > 0 {
                // The file is truncated first, so an interrupted restore loses the old content too.
                self.volume()?
                    .overwrite(path.clone(), File::new("", (agent.now)()));
                self.move_bulk(Route::Download, file.bulk, done, total)
                    .await?;
            }
            done += file.size();
            self.volume()?.overwrite(
                path,
                File {
                    ctime: (agent.now)(),
                    ..file
                },
            );
        }
        let volume = self.volume()?;
        volume.with(|tree| tree.retain(|path, _| !path.starts_with(DONE_DIRECTORY)));
        if !agent.switches().lose_done_files {
            let restore = self.copy["metadata"]["ownerReferences"][0].text("uid");
            volume.write(&format!("{DONE_DIRECTORY}{restore}"), "", (agent.now)());
        }
        Ok(json!({"phase": "Completed", "progress": progress(total, total)}))
    }
}
