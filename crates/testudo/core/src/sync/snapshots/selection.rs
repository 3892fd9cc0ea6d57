//! Which PVCs get a snapshot, and which pod mounts each clone.

use std::collections::BTreeSet;

use farshore_common::object::{
    Object, WithJson, annotation, find, has_finished, label, name, namespace, path, text,
    volumes_of,
};
use farshore_common::projection::{Claim, Pod};
use farshore_common::storage::Snapshot;
use farshore_common::text::shell;
use farshore_common::users::UserRanges;
use farshore_common::{Problem, quantity, scheduling, snapshot, words};
use farshore_testudo_api::DisasterInstance;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::snapshots::SNAPSHOTS_NOT_SUPPORTED;
use k8s_openapi::api::core::v1::NodeSelectorTerm;
use serde_json::Value;

use super::objects::{OFFERED_VOLUMES, Taken};
use crate::application::excludes;
use crate::readiness::Fault;
use crate::sync::source_pod::{self, EXCLUDED, claims_of};
use crate::sync::start::{Inventory, selects};

/// Velero would obey these after the snapshots: it would copy live files too, or have a dump written too late.
const LIVE_ANNOTATIONS: [&str; 3] = [
    OFFERED_VOLUMES,
    "pre.hook.backup.velero.io/command",
    "hook.backup.velero.io/command",
];

/// The source's classes, and what it has in the instance's namespaces.
#[derive(Clone, Debug, Default)]
pub struct Source {
    pub workloads: Vec<Value>,
    /// Read before the PVCs, so that the clone of a running pod is seen bound.
    pub pods: Vec<WithJson<Pod>>,
    pub claims: Vec<Claim>,
    /// The ranges of those namespaces that have any.
    pub user_ranges: Vec<UserRanges>,
    /// The PersistentVolumes of [`Self::protected`], and those without a `claimRef`.
    pub volumes: Vec<Value>,
    pub snapshots: Vec<Snapshot>,
    pub storage_classes: Vec<Value>,
    pub snapshot_classes: Vec<Value>,
}

#[derive(Default)]
pub(super) struct Selection<'a> {
    /// The PVCs to copy, each with its VolumeSnapshotClass.
    pub copied: Vec<(&'a Claim, &'a str)>,
    /// The PVCs that all their pods exclude, as `namespace/name`.
    excluded: BTreeSet<String>,
    /// The application's pods, and then those that would mount its other PVCs.
    originals: Vec<Value>,
}

impl Source {
    /// The PVCs of a backup that hold lasting data.
    pub fn protected(&self, instance: &DisasterInstance) -> Vec<&Claim> {
        let inventory = Inventory {
            claims: self.claims.clone(),
            pods: self.pods.iter().map(|pod| (**pod).clone()).collect(),
            ..Inventory::default()
        };
        let selected: BTreeSet<_> = inventory.selected(instance).into_iter().map(path).collect();
        let is_protected =
            |claim: &&Claim| selected.contains(&path(claim)) && source_pod::holds_data(claim);
        self.claims.iter().filter(is_protected).collect()
    }

    /// Why a sync from snapshots would be refused, if it would.
    pub fn refusal(&self, instance: &DisasterInstance, cluster: &str) -> Option<String> {
        Some(self.select(instance, cluster, &[]).err()?.cause.to_string())
    }

    /// Whether a sync from snapshots would work, and leave out no hook. Velero runs restore hooks from annotations only in the
    /// pod that carried the files.
    pub fn suits_snapshots(&self, instance: &DisasterInstance) -> bool {
        let has_restore_hook = |pod: &Value| {
            let annotations = pod["metadata"]["annotations"].as_object();
            let mut keys = annotations.into_iter().flat_map(|all| all.keys());
            keys.any(|key| key.starts_with("init.hook.restore.velero.io/"))
        };
        self.select(instance, "", &[])
            .is_ok_and(|it| !it.copied.is_empty() && !it.originals.iter().any(has_restore_hook))
    }

    /// Refuses before any snapshot is taken.
    pub(super) fn select(
        &self,
        instance: &DisasterInstance,
        cluster: &str,
        left_behind: &[String],
    ) -> Result<Selection<'_>, Fault> {
        let is_own = |it: &dyn Object| selects(instance, it) && label(it, EXCLUDED) != "true";
        let running: Vec<Value> = (self.pods.iter())
            .filter(|pod| {
                is_own(pod) && !has_finished(pod) && label(pod, labels::TRAFFICLESS) != "true"
            })
            .map(WithJson::json)
            .collect();
        check_hooks(instance, &running)?;
        let (mut selection, mut idle, mut refused) = (Selection::default(), Vec::new(), Vec::new());
        for claim in self.protected(instance) {
            // For each use of the PVC, whether it is excluded.
            let uses = |pods: &[Value]| -> Vec<bool> {
                let near = pods.iter().filter(|pod| namespace(pod) == namespace(claim));
                near.flat_map(|pod| {
                    volumes_of(pod, name(claim)).map(move |volume| excludes(pod, volume))
                })
                .collect()
            };
            let mut excluded = uses(&running);
            if excluded.is_empty() {
                if source_pod::is_spared(claim, left_behind) {
                    continue;
                }
                let own = self.workloads.iter().filter(|it| is_own(it));
                let mut pods = Vec::from_iter(own.filter_map(|it| source_pod::template(it, claim)));
                if uses(&pods).is_empty() {
                    pods = vec![source_pod::for_unused(claim, &self.pods, &self.workloads)];
                }
                excluded = uses(&pods);
                idle.extend(pods);
            }
            if !excluded.contains(&false) {
                selection.excluded.insert(path(claim));
                continue;
            }
            match self.snapshot_class(claim) {
                Ok(class) => selection.copied.push((claim, class)),
                Err(why) => refused.push(format!(
                    "PVC {} of StorageClass {:?} ({why})",
                    path(claim),
                    claim.class()
                )),
            }
        }
        if !refused.is_empty() {
            let problem = Problem::new(
                format!("Cluster {cluster} cannot sync these PVCs from snapshots"),
                words::list(&refused),
            )
            .advise("Fix the cause, exclude the PVC, or remove spec.syncFromSnapshots")
            .run(format!(
                "kubectl --context {} get storageclass,volumesnapshotclass",
                shell(cluster)
            ));
            return Err(Fault::new(SNAPSHOTS_NOT_SUPPORTED, problem.to_string()));
        }
        selection.originals = [running, idle].concat();
        Ok(selection)
    }

    fn snapshot_class(&self, claim: &Claim) -> Result<&str, String> {
        if claim.spec.volume_mode == "Block" {
            return Err("Velero copies no Block volume".into());
        }
        find(&self.storage_classes, "", claim.class()).ok_or("that class does not exist")?;
        let driver = find(&self.volumes, "", &claim.spec.volume_name)
            .and_then(|volume| volume["spec"]["csi"]["driver"].as_str())
            .ok_or("it is not a CSI volume")?;
        // Kubernetes binds a PVC to any available PV of its class, whatever its data source is.
        let would_bind = |volume: &&Value| {
            let spec = &volume["spec"];
            spec["claimRef"].is_null()
                && spec["storageClassName"] == claim.class()
                && quantity::bytes(text(&spec["capacity"]["storage"]))
                    >= quantity::bytes(claim.capacity())
        };
        if let Some(spare) = self.volumes.iter().find(would_bind) {
            return Err(format!(
                "its clone could bind PV {}, which no claimRef reserves",
                name(spare)
            ));
        }
        let deleting = self
            .snapshot_classes
            .iter()
            .filter(|it| !snapshot::retains(it));
        snapshot::class(deleting, driver).ok_or_else(|| {
            format!("driver {driver} has no VolumeSnapshotClass with deletionPolicy Delete")
        })
    }

    /// Where the clones of these PVCs must bind. The scheduler does not know that a local snapshot stays on its node.
    pub(super) fn affinities(&self, original: &Value, taken: &Taken) -> Vec<Vec<NodeSelectorTerm>> {
        let binds_late = |claim: &&Claim| {
            find(&self.storage_classes, "", claim.class())
                .is_some_and(|class| class["volumeBindingMode"] == "WaitForFirstConsumer")
        };
        (taken.values())
            .filter_map(|claim| find(&self.claims, namespace(original), claim))
            .filter(binds_late)
            .filter_map(|claim| find(&self.volumes, "", &claim.spec.volume_name))
            .filter_map(scheduling::volume_affinity)
            .collect()
    }
}

fn check_hooks(instance: &DisasterInstance, pods: &[Value]) -> Result<(), Fault> {
    let mut found = Vec::new();
    if (instance.spec.velero_hooks.as_ref()).is_some_and(|it| it.data_backup.is_some()) {
        found.push("spec.veleroHooks.dataBackup".to_owned());
    }
    for pod in pods {
        let keys = (LIVE_ANNOTATIONS.iter()).filter(|key| !annotation(pod, key).is_empty());
        found.extend(keys.map(|key| format!("annotation {key} of pod {}", path(pod))));
    }
    if found.is_empty() {
        return Ok(());
    }
    let why = format!(
        "Velero would apply these after the snapshots are taken: {}. Remove them, or remove spec.syncFromSnapshots.",
        words::list(&found)
    );
    Err(Fault::new(SNAPSHOTS_NOT_SUPPORTED, why))
}

impl Selection<'_> {
    /// Gives each PVC that none of `mounted` has to one original. Its excluded PVCs go along, so that they bind on the same
    /// node of the standby.
    pub(super) fn assign(&self, mounted: &[Value]) -> Vec<(&Value, Taken<'_>)> {
        let key = |pod: &Value, claim: &str| format!("{}/{claim}", namespace(pod));
        let mut open: BTreeSet<_> = self.copied.iter().map(|(claim, _)| path(claim)).collect();
        for pod in mounted {
            for (_, claim) in claims_of(pod) {
                open.remove(&key(pod, claim));
            }
        }
        let mut all = Vec::new();
        for pod in &self.originals {
            let taken: Taken = claims_of(pod)
                .filter(|&(volume, claim)| match excludes(pod, volume) {
                    true => self.excluded.contains(&key(pod, claim)),
                    false => open.remove(&key(pod, claim)),
                })
                .collect();
            if taken.keys().any(|volume| !excludes(pod, volume)) {
                all.push((pod, taken));
            }
        }
        all
    }
}
