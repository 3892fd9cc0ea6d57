//! The hub's copies on the sites and in the buckets.

use farshore_common::hub::Stored;
use farshore_common::meta;
use farshore_testudo_api::hub_copy::InstanceCopy;
use farshore_testudo_api::sync::{Run, SyncStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;

use super::STEPS;

/// Brings the objects in a copy to the current format.
pub(crate) fn open_copy(stored: Stored) -> Stored {
    let mut copy = stored.open(STEPS);
    // Until format 4 a copy did not tell whether a `veleroInstall` had any effect.
    if copy.format == 0
        && let Some(Value::Array(objects)) = copy.content.get_mut("objects")
    {
        for object in objects {
            if object["kind"] == "Cluster" && !object["spec"]["veleroInstall"].is_null() {
                object["status"]["veleroInstallIgnored"] = true.into();
            }
        }
    }
    copy
}

/// A DataSync or a ResourceSync, read for its runs.
#[derive(Clone, Debug, Deserialize)]
pub struct Runs {
    metadata: ObjectMeta,
    #[serde(default)]
    status: SyncStatus,
}

impl Runs {
    /// Whether a run has succeeded.
    pub fn has_synced(&self) -> bool {
        self.status.last_success.is_some()
    }

    fn all(&self) -> impl Iterator<Item = &Run> {
        self.status.history.iter().chain(&self.status.last_success)
    }
}

/// Whether this hub wrote an index of release 0.1.0, which names no writer, given some of its `instances`,
/// and the hub's Cluster and syncs. Only the hub that made a run has it in a status. Copies without a run need a Cluster
/// that is older than they are.
pub fn wrote_unsigned(
    index: &Stored,
    instances: &[InstanceCopy],
    cluster: Option<&ObjectMeta>,
    own: &[Runs],
) -> bool {
    let copied = instances.iter().flat_map(|it| &it.syncs);
    let copied = Vec::from_iter(copied.filter_map(|it| Runs::deserialize(it).ok()));
    if copied.iter().all(|sync| sync.all().next().is_none()) {
        let created = cluster.and_then(|it| it.creation_timestamp.as_ref());
        return created.is_some_and(|at| at.0.as_second() <= index.saved_at);
    }
    copied.iter().any(|sync| {
        let same = (own.iter()).filter(|it| meta::name(&it.metadata) == meta::name(&sync.metadata));
        same.flat_map(Runs::all).any(|known| {
            let is_it = |run: &Run| {
                (&run.start_time, &run.backup_name) == (&known.start_time, &known.backup_name)
            };
            sync.all().any(is_it)
        })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_hub_that_is_rebuilt_from_an_earlier_format_installs_no_velero() {
        let is_ignored = |format: i64, spec: Value| {
            let cluster = json!({"kind": "Cluster", "metadata": {}, "spec": spec, "status": {"clusterUID": "1"}});
            let stored = Stored {
                writer: Default::default(),
                saved_at: 0,
                format,
                content: json!({"objects": [cluster]}),
            };
            open_copy(stored).content["objects"][0]["status"]["veleroInstallIgnored"] == true
        };
        assert!(is_ignored(0, json!({"veleroInstall": {}})));
        assert!(!is_ignored(0, json!({})));
        assert!(!is_ignored(5, json!({"veleroInstall": {}})));
    }
}
