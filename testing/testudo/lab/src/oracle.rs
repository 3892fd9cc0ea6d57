//! The oracle: checks Testudo's statuses against the bytes in the volumes and in the object store. It shares no code with the
//! operator, and on the embedded engine it looks at the moment of each commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use farshore_lab::lab::Lab;
use farshore_lab::objects::{items, name_of, text};
use farshore_lab::simulators::apps::{Apps, Contents};
use farshore_velero_sim::ignore::is_ignored;
use farshore_velero_sim::{S3, Tree};
use serde_json::Value;

/// Checks these invariants:
///
/// - A DataSync turns Ready, and an instance Protected, only when the standby holds what the backup holds.
/// - Nothing is restored into a volume on which the application runs.
/// - The application starts on a restored volume only when that holds the whole backup and nothing else.
/// - The operator asks for nothing that its roles forbid.
pub struct Oracle {
    store: S3,
    sites: BTreeMap<&'static str, Arc<Apps>>,
    memory: Mutex<Memory>,
}

#[derive(Default)]
struct Memory {
    /// The hub whose statuses count, if it is no longer the cluster `hub`.
    hub: Option<&'static str>,
    /// What each Velero Backup holds, by namespace and claim.
    backups: BTreeMap<String, BTreeMap<(String, String), Contents>>,
    /// The DataSync of each instance.
    syncs: BTreeMap<String, Sync>,
    protected: BTreeSet<String>,
    /// How many starts of each site were checked.
    starts: BTreeMap<&'static str, usize>,
    compared: usize,
    violations: BTreeSet<String>,
}

#[derive(Clone, Default, PartialEq)]
struct Sync {
    state: String,
    /// Of its last success; empty if that found no claim.
    backup: String,
    /// Of its last success.
    target: String,
}

impl Oracle {
    pub(super) fn new(store: S3, sites: BTreeMap<&'static str, Arc<Apps>>) -> Self {
        Self {
            store,
            sites,
            memory: Mutex::default(),
        }
    }

    /// Takes in the objects that a lab was resumed with. Violations so far are dropped: it knew nothing of what led to them.
    pub(crate) fn catch_up(&self, lab: &Lab) -> anyhow::Result<()> {
        let resumed = lab.record_if_resumed()?;
        // Each kind comes after those that it is checked against.
        let kinds = ["PodVolumeBackup", "DataSync", "DisasterInstance"];
        for (cluster, kind, object) in resumed.iter().flat_map(|state| state.objects_of(&kinds)) {
            self.see(cluster, kind, object);
            self.take_violations();
        }
        Ok(())
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many times a volume was compared with its backup.
    pub fn compared(&self) -> usize {
        self.memory().compared
    }

    /// The violations, a sentence each.
    pub fn violations(&self) -> Vec<String> {
        let mut memory = self.memory();
        for (cluster, apps) in &self.sites {
            let starts = apps.starts();
            let judged = memory.starts.insert(cluster, starts.len()).unwrap_or(0);
            for start in starts[judged..].iter().filter(|s| s.found != s.restored) {
                memory.violations.insert(format!(
                    "the application started on {}/{} on {cluster} with {}; the backup holds {}",
                    start.namespace, start.claim, start.found, start.restored
                ));
            }
        }
        memory.violations.iter().cloned().collect()
    }

    /// The same, and they are forgotten: for a test that violates an invariant on purpose.
    pub fn take_violations(&self) -> Vec<String> {
        let all = self.violations();
        self.memory().violations.clear();
        all
    }

    pub(super) fn violated(&self, how: String) {
        self.memory().violations.insert(how);
    }

    pub(crate) fn move_hub(&self, cluster: &'static str) {
        self.memory().hub = Some(cluster);
    }

    /// An object was written on a cluster.
    pub(crate) fn see(&self, cluster: &str, kind: &str, object: &Value) {
        let is_hub = cluster == self.memory().hub.unwrap_or("hub");
        match (kind, text(&object["status"]["phase"])) {
            ("PodVolumeBackup", "Completed") => self.backed_up(object),
            ("PodVolumeRestore", "InProgress") => self.restoring(cluster, object),
            ("DataSync", _) if is_hub => self.data_sync(object),
            ("DisasterInstance", _) if is_hub => self.instance(object),
            _ => {}
        }
    }

    fn snapshot(&self, id: &Value) -> Option<Contents> {
        match text(id) {
            "" => Some(Contents::of(&Tree::new())),
            id => self.store.snapshot(id).as_ref().map(Contents::of),
        }
    }

    fn backed_up(&self, volume: &Value) {
        let metadata = &volume["metadata"];
        if let Some(claim) = metadata["annotations"]["velero.io/pvc-name"].as_str()
            && let Some(contents) = self.snapshot(&volume["status"]["snapshotID"])
        {
            // A clone is named `snapshot-<instance>-<time>-<claim>`.
            let original = claim
                .strip_prefix("snapshot-")
                .and_then(|it| it.splitn(3, '-').nth(2));
            let claim = original.unwrap_or(claim);
            let backup = text(&metadata["labels"]["velero.io/backup-name"]);
            let claim = (
                text(&volume["spec"]["pod"]["namespace"]).into(),
                claim.into(),
            );
            self.memory()
                .backups
                .entry(backup.into())
                .or_default()
                .insert(claim, contents);
        }
    }

    fn restoring(&self, cluster: &str, restore: &Value) {
        let spec = &restore["spec"];
        let backup = self.snapshot(&spec["snapshotID"]);
        if let Some(pod) =
            self.sites[cluster].restoring(text(&spec["pod"]["uid"]), text(&spec["volume"]), backup)
        {
            self.violated(format!(
                "PodVolumeRestore {} wrote into a volume of the live pod {pod} on {cluster}",
                name_of(restore)
            ));
        }
    }

    fn data_sync(&self, object: &Value) {
        let status = &object["status"];
        let sync = Sync {
            state: text(&status["state"]).into(),
            backup: text(&status["lastSuccess"]["backupName"]).into(),
            target: text(&status["lastSuccess"]["targetCluster"]).into(),
        };
        let before = self
            .memory()
            .syncs
            .insert(text(&object["spec"]["instance"]).into(), sync.clone());
        // The backup of a restore's stopped source claims nothing of the target, where the application already writes.
        // It is the one run that directly follows the restore of the point.
        let only_backed_up = matches!(items(&status["history"]).as_slice(), [.., point, run]
            if *point == status["lastSuccess"]
                && text(&point["manual"]).starts_with("restore-")
                && run["status"] != "Failed"
                && run["restoreName"].is_null());
        if sync.state == "Ready" && !only_backed_up && before.as_ref() != Some(&sync) {
            self.compare(&format!("DataSync {} is Ready", name_of(object)), &sync);
        }
    }

    fn instance(&self, object: &Value) {
        let (name, status) = (name_of(object), &object["status"]);
        if status["fsmState"] != "Protected" {
            self.memory().protected.remove(name);
            return;
        }
        if !self.memory().protected.insert(name.into()) {
            return;
        }
        let said = format!("DisasterInstance {name} is Protected");
        let sync = self.memory().syncs.get(name).cloned().unwrap_or_default();
        let standby = text(&status["secondaryCluster"]);
        if sync.target != standby {
            self.violated(format!(
                "{said}, but its last successful sync did not go to {standby}"
            ));
        } else if sync.state != "InProgress" {
            self.compare(&said, &sync);
        }
    }

    fn compare(&self, said: &str, Sync { backup, target, .. }: &Sync) {
        let Some(apps) = self.sites.get(target.as_str()) else {
            return self.violated(format!("{said} without a successful sync to east or west"));
        };
        let volumes = self
            .memory()
            .backups
            .get(backup)
            .cloned()
            .unwrap_or_default();
        for ((namespace, claim), wanted) in volumes {
            self.memory().compared += 1;
            let found = apps
                .claims(&namespace)
                .get(&claim)
                .map(|volume| without_skipped(&volume.tree()));
            if found.as_ref() != Some(&wanted) {
                let found = found.map_or("no volume".into(), |found| found.to_string());
                self.violated(format!("{said}, but {namespace}/{claim} on {target} has {found}; {backup} holds {wanted}"));
            }
        }
    }
}

/// A former primary keeps the files that Kopia skips.
fn without_skipped(tree: &Tree) -> Contents {
    let mut copied = tree.clone();
    copied.retain(|path, _| !is_ignored(tree, path));
    Contents::of(&copied)
}
