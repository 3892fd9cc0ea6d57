//! What a test can choose: the version, how long things take, and what goes wrong.

use std::collections::BTreeSet;
use std::time::Duration;

/// A release of Velero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// Stands for 1.14 to 1.16. A copy goes from New to InProgress, cannot be canceled, and fails when its agent
    /// restarts. As up to 1.15.0, post hooks do not wait for it.
    V1_14,
    /// Has no backup queue: a Backup goes from New to InProgress.
    V1_17,
    /// Adds the phases Queued and ReadyToStart.
    V1_18_0,
    /// Stands for 1.18.1 and later, which can always open a repository through a read-only location.
    #[default]
    V1_18_2,
}

impl Version {
    /// The version as the server reports it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::V1_14 => "v1.14.1",
            Self::V1_17 => "v1.17.0",
            Self::V1_18_0 => "v1.18.0",
            Self::V1_18_2 => "v1.18.2",
        }
    }

    /// The release that behaves most like the one with this tag.
    pub(crate) fn nearest(tag: &str) -> Self {
        let numbers = tag.trim_start_matches('v').split(['.', '-']);
        match numbers
            .map_while(|number| number.parse().ok())
            .collect::<Vec<u32>>()[..]
        {
            [1, 0..=16, ..] => Self::V1_14,
            [1, 17, ..] => Self::V1_17,
            [1, 18, 0, ..] => Self::V1_18_0,
            _ => Self::V1_18_2,
        }
    }

    /// The image of `restore-wait`.
    pub(crate) fn helper_image(self) -> String {
        match self {
            Self::V1_14 => format!("velero/velero-restore-helper:{}", self.as_str()),
            _ => self.image(),
        }
    }

    /// The image of the server and the node agent.
    pub fn image(self) -> String {
        format!("velero/velero:{}", self.as_str())
    }
}

/// How long things take.
#[derive(Clone, Debug)]
pub struct Timings {
    /// How long each intermediate phase lasts.
    pub phase: Duration,
    /// The time to copy one file. What the application writes meanwhile gets into a backup in part.
    pub file: Duration,
    /// How often a copy reports its progress.
    pub progress: Duration,
    /// `--store-validation-frequency`, for locations that name none.
    pub validation: Duration,
    /// `--backup-sync-period`, for locations that name none.
    pub backup_sync: Duration,
    /// How often the server looks for locations whose `backupSyncPeriod` is over. Velero has no flag for it.
    pub sync_tick: Duration,
    /// `--terminating-resource-timeout`.
    pub terminating: Duration,
    /// `--garbage-collection-frequency`.
    pub garbage_collection: Duration,
    /// `--fs-backup-timeout`.
    pub pod_volume_timeout: Duration,
}

impl Default for Timings {
    fn default() -> Self {
        Self {
            phase: Duration::from_millis(50),
            file: Duration::from_millis(2),
            progress: Duration::from_secs(10),
            validation: Duration::from_secs(60),
            backup_sync: Duration::from_secs(60),
            sync_tick: Duration::from_secs(60),
            terminating: Duration::from_secs(600),
            garbage_collection: Duration::from_secs(3600),
            pod_volume_timeout: Duration::from_secs(4 * 3600),
        }
    }
}

/// Settings and faults of one Velero; most can be changed while it runs. By default nothing goes wrong.
///
/// A set of volumes holds names of claims, of pods or of a pod's volumes, or `*` for all.
#[derive(Clone, Debug, Default)]
pub struct Switches {
    /// Which release to behave like.
    pub version: Version,
    /// Reported in place of the release's version.
    pub reported_version: Option<String>,
    /// In place of [`NAMESPACE`](crate::NAMESPACE). A process reads it when it starts.
    pub namespace: Option<String>,
    /// The server runs only while the Deployment `velero` has a ready replica, and restarts when its image changes. The
    /// image's tag then sets `version` and `reported_version`. Read when the server starts.
    pub follows_deployment: bool,
    /// How long things take.
    pub timings: Timings,
    /// Every location fails its validation.
    pub locations_unavailable: bool,
    /// Backups stay in this phase when they reach it. One that Velero does not have follows InProgress.
    pub hold_backups_in: Option<String>,
    /// The same for Restores.
    pub hold_restores_in: Option<String>,
    /// Backup sync does not run.
    pub sync_paused: bool,
    /// From a synced Backup to each of its PodVolumeBackups.
    pub sync_volume_delay: Duration,
    /// Backup sync fails to create the PodVolumeBackups of these volumes, and never tries again.
    pub sync_loses_volumes: BTreeSet<String>,
    /// An empty volume gets no snapshot, as with the restic uploader, and a restore ignores it.
    pub skip_empty_volumes: bool,
    /// The backup of these volumes fails.
    pub fail_volume_backups: BTreeSet<String>,
    /// The restore of these volumes fails after half of the files, as on a full disk.
    pub fail_volume_restores: BTreeSet<String>,
    /// The restore of these volumes makes no progress after half of the files.
    pub stall_volume_restores: BTreeSet<String>,
    /// Failed volumes do not count as errors of their Backup or Restore, as in old releases.
    pub ignore_volume_failures: bool,
    /// Volume restores complete, but `restore-wait` never sees the done file.
    pub lose_done_files: bool,
    /// The node agents' `prepareQueueLength` is used up: new copies wait with an empty phase.
    pub prepare_queue_full: bool,
    /// Nodes that count as having no node agent, whatever runs there.
    pub nodes_without_agent: BTreeSet<String>,
    /// Before 1.18.1, a repository is not recognized through a read-only location.
    pub read_only_repository_fails: bool,
    /// A restored claim keeps the source's `selected-node` annotation, as up to 1.15 if a node has that name.
    pub keep_selected_node: bool,
    /// A service mesh puts an init container of this name first in restored pods that do not carry the label or
    /// annotation `sidecar.istio.io/inject: "false"`.
    pub inject_init_container: Option<String>,
    /// That container is put into pods that opt out too.
    pub injection_ignores_opt_out: bool,
    /// The update of an existing object of these resources (`replicasets.apps`) finds it deleted, and is an error.
    pub vanish_before_update: BTreeSet<String>,
}

/// Whether a set of volumes holds one that goes by these names.
pub(crate) fn names_any(set: &BTreeSet<String>, names: [&str; 3]) -> bool {
    set.contains("*") || names.iter().any(|name| set.contains(*name))
}
