//! The status of a DRClusterConfig: what a cluster reports about its storage.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{annotation, items, label, name, text};
use farshore_common::{Problem, words};
use farshore_ramen_api::DRClusterConfig;
use farshore_ramen_api::cluster::{DRClusterConfigStatus, StorageAccessDetail};
use farshore_ramen_api::conditions::PROCESSED;
use farshore_ramen_api::meta::labels::{GROUP_REPLICATION_ID, REPLICATION_ID, STORAGE_ID};
use jiff::Timestamp;
use serde_json::Value;

use crate::kinds::{self, Kind};
use crate::peer_classes::Classes;
use crate::report::Report;

/// What the decision needs.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The DRClusterConfig.
    pub config: DRClusterConfig,
    /// The names of all DRClusterConfigs of the cluster.
    pub names: Vec<String>,
    /// The cluster's classes.
    pub classes: Classes,
    /// Its CSIAddonsNodes.
    pub nodes: Vec<Value>,
}

/// The status.
pub fn decide(o: &Observed, now: Timestamp) -> DRClusterConfigStatus {
    let old = o.config.status.as_ref();
    let old = old.map_or(&[][..], |status| &status.conditions);
    let mut report = Report::new(old, o.config.metadata.generation, now);
    if o.names.len() > 1 {
        let problem = Problem::new("multiple DRClusterConfigs found", words::list(&o.names))
            .advise("Delete those whose name matches no DRCluster on the hub");
        report.set(PROCESSED, false, "Failed", problem);
    } else {
        report.set(
            PROCESSED,
            true,
            "Succeeded",
            "Configuration processed and validated",
        );
    }
    let with = |classes: &[Value], key| {
        let marked = classes.iter().filter(|class| !label(class, key).is_empty());
        marked.map(|class| name(class).to_owned()).collect()
    };
    let classes = &o.classes;
    DRClusterConfigStatus {
        conditions: report.conditions,
        storage_classes: with(&classes.storage, STORAGE_ID),
        volume_snapshot_classes: with(&classes.snapshot, STORAGE_ID),
        volume_group_snapshot_classes: with(&classes.group_snapshot, STORAGE_ID),
        volume_replication_classes: with(&classes.replication, REPLICATION_ID),
        volume_group_replication_classes: with(&classes.group_replication, GROUP_REPLICATION_ID),
        ..fencing(o)
    }
}

fn fencing(o: &Observed) -> DRClusterConfigStatus {
    let classes = o.classes.fence.iter();
    let classes = Vec::from_iter(classes.filter(|class| !annotation(class, STORAGE_ID).is_empty()));
    let mut clients = BTreeMap::<&str, BTreeSet<String>>::new();
    let nodes = o.nodes.iter();
    for seen in nodes.flat_map(|node| items(&node["status"]["networkFenceClientStatus"])) {
        for class in classes
            .iter()
            .filter(|class| seen["networkFenceClassName"] == name(class))
        {
            let cidrs = items(&seen["ClientDetails"]).flat_map(|client| items(&client["cidrs"]));
            let known = clients
                .entry(text(&class["spec"]["provisioner"]))
                .or_default();
            known.extend(cidrs.map(|cidr| text(cidr).to_owned()));
        }
    }
    let detail = |(provisioner, cidrs): (&str, BTreeSet<String>)| StorageAccessDetail {
        storage_provisioner: provisioner.into(),
        cidrs: cidrs.into_iter().collect(),
    };
    DRClusterConfigStatus {
        network_fence_classes: classes.iter().map(|class| name(class).into()).collect(),
        storage_access_details: clients.into_iter().map(detail).collect(),
        ..Default::default()
    }
}

/// The names of the classes that a cluster reports, by kind.
pub fn offered(config: Option<&DRClusterConfig>) -> [(Kind, Vec<String>); 6] {
    let status = config
        .and_then(|config| config.status.clone())
        .unwrap_or_default();
    [
        (kinds::STORAGE_CLASS, status.storage_classes),
        (kinds::VR_CLASS, status.volume_replication_classes),
        (kinds::VGR_CLASS, status.volume_group_replication_classes),
        (kinds::SNAPSHOT_CLASS, status.volume_snapshot_classes),
        (
            kinds::GROUP_SNAPSHOT_CLASS,
            status.volume_group_snapshot_classes,
        ),
        (kinds::FENCE_CLASS, status.network_fence_classes),
    ]
}

/// The networks that it reports, as the value of the annotation `detected-cidrs`.
pub fn detected(config: &DRClusterConfig) -> String {
    let details = (config.status.iter()).flat_map(|status| &status.storage_access_details);
    let all = BTreeSet::from_iter(details.flat_map(|detail| &detail.cidrs).map(String::as_str));
    Vec::from_iter(all).join(",")
}
