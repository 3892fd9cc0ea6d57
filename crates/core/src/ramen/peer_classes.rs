//! Which StorageClasses two clusters have in common, and how their volumes get across.

use farshore_api::ramen::meta::labels::{
    GLOBAL, GROUP_REPLICATION_ID, OFFLOADED, REPLICATION_ID, STORAGE_ID,
};
use farshore_api::ramen::policy::PeerClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde_json::Value;

use super::kinds::{self, Kind};
use crate::object::{label, name};

/// The classes of one cluster.
#[derive(Clone, Debug, Default)]
pub struct Classes {
    /// StorageClasses.
    pub storage: Vec<Value>,
    /// VolumeReplicationClasses.
    pub replication: Vec<Value>,
    /// VolumeGroupReplicationClasses.
    pub group_replication: Vec<Value>,
    /// VolumeSnapshotClasses.
    pub snapshot: Vec<Value>,
    /// VolumeGroupSnapshotClasses.
    pub group_snapshot: Vec<Value>,
}

impl Classes {
    /// Adds a class of this kind.
    pub fn add(&mut self, kind: Kind, class: Value) {
        match kind {
            kinds::STORAGE_CLASS => self.storage.push(class),
            kinds::VR_CLASS => self.replication.push(class),
            kinds::VGR_CLASS => self.group_replication.push(class),
            kinds::SNAPSHOT_CLASS => self.snapshot.push(class),
            _ => self.group_snapshot.push(class),
        }
    }
}

/// What a policy or a VRG asks of a replication class.
#[derive(Clone, Copy)]
pub struct Wanted<'a> {
    /// Its parameter `schedulingInterval`, compared as a string.
    pub interval: &'a str,
    /// Its labels; only matchLabels count.
    pub selector: &'a LabelSelector,
}

impl Wanted<'_> {
    /// Whether a replication class is for this StorageClass's driver, and as wanted.
    pub(super) fn fits(&self, class: &Value, storage: &Value) -> bool {
        class["spec"]["provisioner"] == storage["provisioner"]
            && class["spec"]["parameters"]["schedulingInterval"] == self.interval
            && self
                .selector
                .match_labels
                .iter()
                .flatten()
                .all(|(key, value)| label(class, key) == value)
    }

    fn ids<'c>(&self, classes: &'c [Value], storage: &Value, key: &str) -> Vec<&'c str> {
        let here = classes
            .iter()
            .filter(|class| self.fits(class, storage) && same_storage(class, storage));
        here.map(|class| label(class, key))
            .filter(|id| !id.is_empty())
            .collect()
    }
}

pub(super) fn same_storage(class: &Value, storage: &Value) -> bool {
    label(class, STORAGE_ID) == label(storage, STORAGE_ID)
}

pub(super) fn is_offloaded(storage: &Value) -> bool {
    storage["metadata"]["labels"].get(OFFLOADED).is_some()
}

/// The peer classes of two clusters, each given with its identity. One storage ID in a class means that they share it.
pub fn find(clusters: [(&str, &Classes); 2], wanted: Wanted) -> Vec<PeerClass> {
    let [(id_a, a), (id_b, b)] = clusters;
    let pair = |here: &Value| {
        let there = b.storage.iter().find(|class| name(class) == name(here))?;
        let ids = [here, there].map(|class| label(class, STORAGE_ID).to_owned());
        let peer = match ids {
            _ if ids.iter().any(String::is_empty) => return None,
            [one, other] if one == other => PeerClass {
                storage_id: vec![one],
                ..PeerClass::default()
            },
            _ if wanted.interval.is_empty() => return None,
            ids => PeerClass {
                storage_id: ids.into(),
                ..replicated([(a, here), (b, there)], wanted)?
            },
        };
        Some(PeerClass {
            storage_class_name: name(here).into(),
            cluster_ids: vec![id_a.into(), id_b.into()],
            ..peer
        })
    };
    a.storage.iter().filter_map(pair).collect()
}

fn replicated(sides: [(&Classes, &Value); 2], wanted: Wanted) -> Option<PeerClass> {
    let common = |key: &str, named: &str, of: fn(&Classes) -> &[Value]| {
        let [here, there] = sides.map(|(classes, storage)| wanted.ids(of(classes), storage, key));
        here.into_iter()
            .find(|id| there.contains(id) && (named.is_empty() || *id == named))
            .map(str::to_owned)
    };
    let [offloaded, also] = sides.map(|(_, storage)| is_offloaded(storage));
    if offloaded != also {
        return None;
    }
    let group = common(
        GROUP_REPLICATION_ID,
        label(sides[0].1, GROUP_REPLICATION_ID),
        |c| &c.group_replication,
    );
    if offloaded {
        let group = group?;
        // Both sides must say so [S4 2].
        let global = sides.iter().all(|(classes, _)| {
            let class = classes
                .group_replication
                .iter()
                .find(|class| label(class, GROUP_REPLICATION_ID) == group);
            class.is_some_and(|class| label(class, GLOBAL) == "true")
        });
        return Some(PeerClass {
            group_replication_id: group,
            grouping: true,
            offloaded,
            global,
            ..PeerClass::default()
        });
    }
    if let Some(replication_id) = common(REPLICATION_ID, "", |c| &c.replication) {
        let grouping = group.is_some();
        return Some(PeerClass {
            replication_id,
            grouping,
            group_replication_id: group.unwrap_or_default(),
            ..PeerClass::default()
        });
    }
    let snapshots = |of: fn(&Classes) -> &[Value]| {
        sides
            .iter()
            .all(|(classes, storage)| of(classes).iter().any(|class| same_storage(class, storage)))
    };
    let grouping = snapshots(|c| &c.group_snapshot);
    (grouping || snapshots(|c| &c.snapshot)).then(|| PeerClass {
        grouping,
        ..PeerClass::default()
    })
}
