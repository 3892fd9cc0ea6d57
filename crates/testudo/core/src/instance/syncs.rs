//! The two syncs of an instance, as the instance and its operations see them.

use farshore_common::ObjectRef;
use farshore_common::progress::Progress;
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::instance::DisasterInstanceStatus;
use farshore_testudo_api::points::KeptPoint;
use farshore_testudo_api::sync::{
    DataSync, ResourceSync, Run, SyncStatus, TrafficlessConfig, Trigger,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::kinds;
use crate::sync::downtime;

/// A DataSync or a ResourceSync. One that does not exist looks like one that has never run.
#[derive(Clone, Debug)]
pub struct SyncView {
    pub part: Part,
    pub name: String,
    pub exists: bool,
    pub paused: bool,
    pub trigger: Trigger,
    pub status: SyncStatus,
}

impl SyncView {
    /// The last run that succeeded, if it shows what the instance's standby holds now.
    pub fn current_success(&self, instance: &DisasterInstanceStatus) -> Option<&Run> {
        self.status
            .last_success
            .as_ref()
            .filter(|run| is_current(run, instance))
    }

    /// The last run that ended, if it failed and was meant for the present standby.
    pub fn current_failure(&self, instance: &DisasterInstanceStatus) -> Option<&Run> {
        self.status
            .history
            .last()
            .filter(|run| !run.succeeded() && is_current(run, instance))
    }

    /// Whether a restore has left the volumes on this cluster half written.
    pub fn is_torn_on(&self, cluster: &str) -> bool {
        self.status.torn_on(cluster).is_some()
    }

    /// A reference to it.
    pub fn object(&self, namespace: &str) -> ObjectRef {
        ObjectRef::new(kinds::sync(self.part).kind, namespace, &self.name)
    }
}

/// While the standby was locked the application may have run there, so runs from before say nothing of it.
/// Nor do those from before the instance's namespaces or selector changed.
pub(super) fn is_current(run: &Run, instance: &DisasterInstanceStatus) -> bool {
    let since = (instance.standby_unlock_time.as_ref()).max(instance.scope_change_time.as_ref());
    (instance.secondary_cluster.as_ref()).is_some_and(|standby| run.is_for(standby, since))
}

impl std::fmt::Display for SyncView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", kinds::sync(self.part).kind, self.name)
    }
}

/// Both syncs of an instance.
#[derive(Clone, Debug)]
pub struct Syncs {
    pub data: SyncView,
    pub resources: SyncView,
    /// The DataSync's `spec.trafficlessConfig`.
    pub trafficless: Option<TrafficlessConfig>,
    /// The ResourceSync's `spec.excludeResources`.
    pub excluded: Vec<String>,
}

impl Syncs {
    /// The syncs of the instance of this name.
    pub fn of(instance: &str, data: Option<DataSync>, resources: Option<ResourceSync>) -> Self {
        let view = |part, found: Option<(bool, Trigger, Option<SyncStatus>)>| {
            let exists = found.is_some();
            let (paused, trigger, status) = found.unwrap_or_default();
            SyncView {
                part,
                name: kinds::sync_name(part, instance),
                exists,
                paused,
                trigger,
                status: status.unwrap_or_default(),
            }
        };
        let trafficless = data
            .as_ref()
            .and_then(|s| s.spec.trafficless_config.clone());
        let excluded = resources.as_ref().map(|s| s.spec.exclude_resources.clone());
        let data = data.map(|s| (s.spec.paused, s.spec.trigger, s.status));
        let resources = resources.map(|s| (s.spec.paused, s.spec.trigger, s.status));
        Self {
            data: view(Part::Data, data),
            resources: view(Part::Resources, resources),
            trafficless,
            excluded: excluded.unwrap_or_default(),
        }
    }

    /// For a drill of a point on a cluster: makes its backups the last successes. A point that is gone leaves none.
    pub fn rewind(&mut self, point: Option<&KeptPoint>, cluster: &str) {
        for sync in [&mut self.resources, &mut self.data] {
            sync.status.last_success = point.map(|it| it.run(sync.part, cluster));
        }
    }

    /// The ResourceSync, then the DataSync.
    pub fn both(&self) -> impl Iterator<Item = &SyncView> {
        [&self.resources, &self.data].into_iter()
    }

    /// The progress of their runs.
    pub fn progress(&self) -> Option<Progress> {
        Progress::sum(self.both().filter_map(|sync| sync.status.progress.as_ref()))
    }

    /// [`downtime::alone`] of the slower one: they run side by side.
    pub fn last_sync_seconds(&self) -> Option<(i64, i64)> {
        self.both()
            .filter_map(|sync| downtime::alone(&sync.status))
            .max_by_key(|(backup, restore)| backup + restore)
    }

    /// Whether a restore has left all or part of a recovery point on this cluster.
    pub fn holds_point_on(&self, cluster: &str) -> bool {
        let mut last = self.both().filter_map(|it| it.status.last_success.as_ref());
        last.any(|run| run.is_of_point() && run.target_cluster == cluster)
    }

    /// Why their runs have left no application to start on this cluster. Runs from before `since` do not count, and a recovery
    /// point counts only if it `is_point_wanted`. A failover and its forecast both go by this.
    pub(crate) fn lack_on(
        &self,
        cluster: &str,
        since: Option<&Time>,
        is_point_wanted: bool,
    ) -> Option<String> {
        if !is_point_wanted && self.holds_point_on(cluster) {
            return Some(format!(
                "An unfinished restore has left an earlier recovery point on cluster {cluster}"
            ));
        }
        let has_arrived = |run: &Run| run.is_for(cluster, since);
        let sync = self
            .both()
            .find(|sync| !sync.status.last_success.as_ref().is_some_and(has_arrived))?;
        Some(format!(
            "{sync} has not synced the complete application to cluster {cluster}"
        ))
    }

    /// Whether both are paused.
    pub fn paused(&self) -> bool {
        self.both().all(|sync| sync.paused)
    }

    /// The one whose backups date the standby: the DataSync, unless the application has no volumes.
    pub fn leading(&self) -> &SyncView {
        match &self.data.status.last_success {
            Some(run) if run.backup_name.is_none() => &self.resources,
            _ => &self.data,
        }
    }
}
