//! Whether Testudo could sync namespaces from snapshots.

use farshore_common::Cause;
use farshore_common::kind::{PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM, POD, STORAGE_CLASS};
use farshore_common::snapshot::SNAPSHOT_CLASS;
use farshore_testudo_api::DisasterInstance;
use farshore_testudo_core::sync::snapshots::Source;

use crate::propose::proposal::{Blocker, Proposal};
use crate::site_lists::{Listing, SiteLists};

/// What is read of the source.
pub(super) fn listings(cluster: &str, namespaces: &[&str]) -> Vec<Listing> {
    let storage = [PERSISTENT_VOLUME, STORAGE_CLASS, SNAPSHOT_CLASS];
    let mut all = Vec::from(storage.map(|kind| Listing::all(cluster, kind)));
    for kind in [POD, PERSISTENT_VOLUME_CLAIM] {
        for namespace in namespaces {
            all.extend(Listing::within(cluster, kind, &[*namespace]));
        }
    }
    all
}

fn source(lists: &SiteLists, cluster: &str) -> Result<Source, Cause> {
    Ok(Source {
        pods: lists.typed(cluster, POD)?,
        claims: lists.typed(cluster, PERSISTENT_VOLUME_CLAIM)?,
        volumes: lists.typed(cluster, PERSISTENT_VOLUME)?,
        storage_classes: lists.typed(cluster, STORAGE_CLASS)?,
        snapshot_classes: lists.typed(cluster, SNAPSHOT_CLASS)?,
        ..Source::default()
    })
}

/// Adds how the volumes will be copied. `instance` has only its namespaces, and `is_required` rules out a live copy.
pub(super) fn add(
    proposal: &mut Proposal,
    (lists, cluster): (&SiteLists, &str),
    instance: &DisasterInstance,
    is_required: bool,
) {
    let source = source(lists, cluster);
    let has_data = (source.as_ref()).is_ok_and(|source| !source.protected(instance).is_empty());
    let is_default = has_data
        && source
            .as_ref()
            .is_ok_and(|source| source.suits_snapshots(instance));
    if is_required || is_default {
        let step = "Copy each volume from a snapshot, which needs room for a clone of it.";
        proposal.steps.push(step.into());
    }
    let warning = match source {
        Err(why) if is_required => {
            format!("Make sure that the volumes support snapshots, which was not checked: {why}.")
        }
        Err(why) => {
            format!("Volumes without snapshots are copied live, which was not checked: {why}.")
        }
        Ok(_) if is_default || !has_data => return,
        Ok(source) if is_required => {
            let refusal = source.refusal(instance, cluster);
            return proposal.blockers.extend(refusal.map(Blocker::conflict));
        }
        Ok(_) => "Files are copied one by one while they change, so the replica of a database can be corrupt. Recoverable stays Unknown until each PVC's pod has a backup hook, or you accept that: docs/testudo/databases.md".into(),
    };
    proposal.warnings.push(warning);
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn proposed(snapshot_classes: &[Value], is_required: bool) -> Proposal {
        let spec = json!({"storageClassName": "fast", "volumeName": "pv"});
        let claim = json!({"metadata": {"namespace": "shop", "name": "db"}, "spec": spec, "status": {"phase": "Bound"}});
        let volume =
            json!({"metadata": {"name": "pv"}, "spec": {"claimRef": {}, "csi": {"driver": "d"}}});
        let mut lists = SiteLists::default();
        for (kind, objects) in [
            (POD, vec![]),
            (PERSISTENT_VOLUME_CLAIM, vec![claim]),
            (PERSISTENT_VOLUME, vec![volume]),
            (STORAGE_CLASS, vec![json!({"metadata": {"name": "fast"}})]),
            (SNAPSHOT_CLASS, snapshot_classes.into()),
        ] {
            lists.add(Listing::all("east", kind), Ok(objects));
        }
        let instance = json!({"metadata": {}, "spec": {"config": "", "namespaces": ["shop"]}});
        let instance = serde_json::from_value(instance).unwrap();
        let mut proposal = Proposal::default();
        add(&mut proposal, (&lists, "east"), &instance, is_required);
        proposal
    }

    #[test]
    fn snapshots_are_the_default_where_the_driver_has_a_class() {
        let class = [json!({"metadata": {"name": "s"}, "driver": "d", "deletionPolicy": "Delete"})];
        for is_required in [false, true] {
            let proposal = proposed(&class, is_required);
            assert!(proposal.steps[0].contains("from a snapshot"));
            assert!(proposal.warnings.is_empty() && proposal.blockers.is_empty());
        }
    }

    #[test]
    fn without_a_class_a_live_copy_is_a_warning_and_snapshots_are_refused() {
        assert!(proposed(&[], false).warnings[0].contains("has a backup hook"));
        let refusal = &proposed(&[], true).blockers[0];
        assert!(refusal.message.contains("has no VolumeSnapshotClass"));
    }
}
