//! Whether Testudo could sync a namespace from snapshots, for `protect`.

use std::collections::BTreeSet;

use farshore_common::kind::{PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM, POD, STORAGE_CLASS};
use farshore_common::snapshot::SNAPSHOT_CLASS;
use farshore_testudo_api::DisasterInstance;
use farshore_testudo_core::sync::snapshots::Source;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::inventory::Inventory;
use super::proposal::Proposal;
use super::sites;
use crate::commands::session::Hub;

/// What the source's storage allows.
#[derive(Debug, PartialEq)]
pub enum Snapshots {
    /// The namespace has no PVC with data.
    NotNeeded,
    /// The operator takes them unasked.
    Default,
    /// They work, but would leave out a restore hook.
    Possible,
    /// With the operator's own reason.
    Refused(String),
    /// With the reason why the source was not read.
    Unknown(String),
}

pub async fn observe(
    hub: &Hub,
    inventory: &Inventory,
    cluster: &str,
    namespace: &str,
) -> Snapshots {
    let kinds = [
        (POD, namespace),
        (PERSISTENT_VOLUME_CLAIM, namespace),
        (PERSISTENT_VOLUME, ""),
        (STORAGE_CLASS, ""),
        (SNAPSHOT_CLASS, ""),
    ];
    let paths = kinds.map(|(kind, scope)| kind.path(scope, "").unwrap_or_default());
    let mut read = sites::list(hub, inventory, BTreeSet::from([cluster]), &paths).await;
    let lists = read.remove(cluster).unwrap_or(Ok(Vec::new()));
    let found = lists.and_then(|lists| decide(&lists, cluster, namespace));
    found.unwrap_or_else(Snapshots::Unknown)
}

fn decide(lists: &[Vec<Value>], cluster: &str, namespace: &str) -> Result<Snapshots, String> {
    // From text, because a pod keeps its own.
    fn typed<T: DeserializeOwned>(json: &Value) -> Result<T, String> {
        serde_json::from_str(&json.to_string()).map_err(|why| why.to_string())
    }
    let [pods, claims, volumes, storage_classes, snapshot_classes] = lists else {
        return Err("it was not read".into());
    };
    let source = Source {
        pods: typed(&json!(pods))?,
        claims: typed(&json!(claims))?,
        volumes: volumes.clone(),
        storage_classes: storage_classes.clone(),
        snapshot_classes: snapshot_classes.clone(),
        ..Source::default()
    };
    let instance: DisasterInstance =
        typed(&json!({"metadata": {}, "spec": {"config": "", "namespaces": [namespace]}}))?;
    if source.protected(&instance).is_empty() {
        return Ok(Snapshots::NotNeeded);
    }
    if source.suits_snapshots(&instance) {
        return Ok(Snapshots::Default);
    }
    let refusal = source.refusal(&instance, cluster);
    Ok(refusal.map_or(Snapshots::Possible, Snapshots::Refused))
}

impl Snapshots {
    /// Adds how the volumes will be copied. `is_chosen` is the flag `--snapshots`.
    pub fn add_to(self, proposal: &mut Proposal, is_chosen: bool) {
        const LIVE: &str = "Files are copied one by one while they change, so the replica of a database can be corrupt.";
        const DOUBT: &str = "Recoverable stays Unknown until each PVC's pod has a backup hook, or you accept that: docs/testudo/databases.md";
        if is_chosen || self == Self::Default {
            let step = "Copy each volume from a snapshot, which needs room for a clone of it.";
            proposal.steps.push(step.into());
        }
        let warning = match (self, is_chosen) {
            (Self::NotNeeded | Self::Default, _) | (Self::Possible, true) => return,
            (Self::Refused(why), true) => return proposal.blockers.push(why),
            (Self::Unknown(why), true) => {
                format!(
                    "Make sure that the volumes support snapshots, which was not checked: {why}."
                )
            }
            (Self::Possible | Self::Refused(_), false) => format!("{LIVE} {DOUBT}"),
            (Self::Unknown(why), false) => {
                format!("Volumes without snapshots are copied live, which was not checked: {why}.")
            }
        };
        proposal.warnings.push(warning);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proposed(snapshot_classes: &[Value], is_chosen: bool) -> Proposal {
        let spec = json!({"storageClassName": "fast", "volumeName": "pv"});
        let claim = json!({"metadata": {"namespace": "shop", "name": "db"}, "spec": spec, "status": {"phase": "Bound"}});
        let volume =
            json!({"metadata": {"name": "pv"}, "spec": {"claimRef": {}, "csi": {"driver": "d"}}});
        let class = json!({"metadata": {"name": "fast"}});
        let lists = [
            vec![],
            vec![claim],
            vec![volume],
            vec![class],
            snapshot_classes.into(),
        ];
        let mut proposal = Proposal::default();
        (decide(&lists, "east", "shop").unwrap()).add_to(&mut proposal, is_chosen);
        proposal
    }

    #[test]
    fn snapshots_are_the_default_where_the_driver_has_a_class() {
        let class = [json!({"metadata": {"name": "s"}, "driver": "d", "deletionPolicy": "Delete"})];
        for is_chosen in [false, true] {
            let proposal = proposed(&class, is_chosen);
            assert!(proposal.steps[0].contains("from a snapshot"));
            assert!(proposal.warnings.is_empty() && proposal.blockers.is_empty());
        }
    }

    #[test]
    fn without_a_class_a_live_copy_is_a_warning_and_snapshots_are_refused() {
        assert!(proposed(&[], false).warnings[0].contains("has a backup hook"));
        assert!(proposed(&[], true).blockers[0].contains("has no VolumeSnapshotClass"));
    }
}
