//! Reads DRBDResources. A cache keeps each type that an object was read as, and two whole resources for each VM would be a
//! fifth of the process's memory. So a single resource is decoded for each read, and lists leave out what no reader of a list needs.

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_common::{Seen, meta};
use farshore_runtime::frame::{ClusterClient, Objects};
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::zone_settings::annotations::HUB_COPY;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest, VmRef};
use farshore_site_recovery_core::kinds::DRBD_RESOURCE;
use serde::Deserialize;

use crate::hub::Hub;
use crate::indexes::RESOURCE_BY_VM;

/// The resources of a group on one cluster, as [`Listed`] has them.
pub type Resources = Seen<BTreeMap<VmRef, Arc<DRBDResource>>>;

/// The conditions whose message is quoted only while they are not True.
const STEPS: [&str; 8] = [
    condition::NODE_BOUND,
    condition::BACKING_READY,
    condition::METADATA_READY,
    condition::CONFIG_WRITTEN,
    condition::UP,
    condition::CONNECTED,
    condition::UP_TO_DATE,
    condition::FRONTEND_READY,
];

/// A resource as failovers, tests and the monitor judge it: without its labels and finalizers, what only placement and a
/// rebuilt hub read, and the messages of [`STEPS`] that are done. It must not be written back.
#[derive(Clone, Deserialize)]
#[serde(from = "DRBDResource")]
pub struct Listed {
    zone: Box<str>,
    pub resource: Arc<DRBDResource>,
}

impl From<DRBDResource> for Listed {
    fn from(mut resource: DRBDResource) -> Self {
        let metadata = &mut resource.metadata;
        let zone = meta::label(metadata, labels::ZONE).into();
        (metadata.labels, metadata.finalizers) = (None, None);
        if let Some(all) = &mut metadata.annotations {
            all.remove(HUB_COPY);
        }
        metadata.annotations.take_if(|all| all.is_empty());
        resource.spec.node_constraints = Default::default();
        let conditions = resource.status.iter_mut().flat_map(|it| &mut it.conditions);
        for step in conditions.filter(|it| it.status == "True" && STEPS.contains(&&*it.type_)) {
            step.message.clear();
        }
        Self {
            zone,
            // A decoded list has room to spare, and its clone has none.
            resource: Arc::new(resource.clone()),
        }
    }
}

/// Those of all namespaces and zones.
pub fn listed(cluster: &ClusterClient) -> Objects<Listed> {
    cluster.view(DRBD_RESOURCE, "")
}

/// The zone's resources of these VMs.
pub async fn of<'a>(
    hub: &Hub,
    cluster: &ClusterClient,
    requests: impl IntoIterator<Item = &'a Arc<ProtectionRequest>>,
) -> Resources {
    let place = |r: &Arc<ProtectionRequest>| (r.spec.vm_namespace.clone(), r.spec.vm_name.clone());
    let all = listed(cluster).by_each(RESOURCE_BY_VM, requests.into_iter().map(place));
    let ours = |it: Listed| (*it.zone == hub.zone).then(|| (it.resource.vm(), it.resource));
    all.look_some("", ours).await.map_into(BTreeMap::from_iter)
}

/// The resources of a namespace, with all their fields.
pub fn whole(cluster: &ClusterClient, namespace: &str) -> Objects<DRBDResource> {
    cluster.view(DRBD_RESOURCE, namespace).unkept()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_listed_resource_keeps_its_records_and_the_messages_of_problems() {
        let told = |type_: &str, status: &str| json!({"type": type_, "status": status, "reason": "R", "message": "m", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let spec = json!({
            "zone": "metro", "vmRef": {"name": "db"}, "cluster": "east", "peerCluster": "west", "role": "Primary", "roleEpoch": 1,
            "volumes": [],
        });
        let mut resource = DRBDResource::new("db", serde_json::from_value(spec).unwrap());
        resource.metadata = serde_json::from_value(json!({
            "labels": {labels::ZONE: "metro"},
            "annotations": {HUB_COPY: "{}", "record": "kept"},
        }))
        .unwrap();
        resource.status.get_or_insert_default().conditions = serde_json::from_value(json!([
            told(condition::UP, "True"),
            told(condition::CONNECTED, "False"),
            told(condition::DISKS_ALIGNED, "True"),
        ]))
        .unwrap();

        let Listed { zone, resource } = resource.into();
        assert_eq!(&*zone, "metro");
        assert_eq!(
            json!(resource.metadata),
            json!({"annotations": {"record": "kept"}})
        );
        let conditions = &resource.status.as_ref().unwrap().conditions;
        assert_eq!(
            Vec::from_iter(conditions.iter().map(|it| &*it.message)),
            ["", "m", "m"]
        );
    }
}
