//! Reads what a test needs. What it has made is read before the DRBDResources: see `core::test_failover::Target`.

use std::collections::BTreeMap;

use farshore_common::Seen;
use farshore_common::kind::Kind;
use farshore_runtime::controller::ReconcileError;
use farshore_runtime::remote::{LOOK_LIMIT, look, look_list};
use farshore_site_recovery_api::{
    DRBDResource, ProtectionGroup, ProtectionRequest, TestFailover, VmRef,
};
use farshore_site_recovery_core::test_failover::made::{
    CONTENT, KINDS, Made, SNAPSHOT, selector, text,
};
use farshore_site_recovery_core::test_failover::{Observed, Target};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{DynamicObject, ListParams};
use kube::{Api, Client};
use serde_json::{Value, json};

use crate::failover::vm_of;
use crate::group::requests;
use crate::hub::Hub;
use crate::protection::failovers;
use crate::{kinds, kubevirt};

const SNAPSHOT_CLASS: Kind = Kind {
    api_version: SNAPSHOT.api_version,
    kind: "VolumeSnapshotClass",
    plural: "volumesnapshotclasses",
};

/// Reads everything about the test of this name, with the client of its cluster; `None` when it is gone.
pub(super) async fn observe(
    hub: &Hub,
    name: &str,
    trouble: Option<String>,
) -> Result<Option<(Observed, Option<Client>)>, ReconcileError> {
    let Some(test) = hub.read::<TestFailover>(name).await? else {
        return Ok(None);
    };
    let zone = hub.read_zone().await?;
    let named = test.spec.protection_group_ref.name.clone();
    let group = hub.read::<ProtectionGroup>(&named).await?;
    let requests = match &group {
        Some(group) => requests(hub, group).await?,
        None => vec![],
    };
    let failovers = failovers(hub, &named).await?;
    let mut seen = Observed {
        test,
        zone,
        group,
        requests,
        failovers,
        target: Target::unknown("it was not looked at"),
        trouble,
    };
    let target = farshore_site_recovery_core::test_failover::target(&seen);
    let clusters = seen.zone.iter().flat_map(|z| &z.spec.clusters);
    let Some(cluster) = clusters.clone().find(|c| c.name == target) else {
        return Ok(Some((seen, None)));
    };
    match hub.reach(cluster).await {
        Seen::Present(client) => {
            seen.target = look_at(&client, &seen, name).await;
            Ok(Some((seen, Some(client))))
        }
        Seen::Absent => Ok(Some((seen, None))),
        Seen::Unknown(why) => {
            seen.target = Target::unknown(&why);
            Ok(Some((seen, None)))
        }
    }
}

async fn look_at(client: &Client, seen: &Observed, name: &str) -> Target {
    let zone = seen
        .zone
        .as_ref()
        .and_then(|z| z.metadata.name.clone())
        .unwrap_or_default();
    let made = made(client, &zone, name).await;
    if let Some(why) = made.unknown() {
        // Asking a silent cluster again only costs time.
        return Target::unknown(why);
    }
    let contents = contents(client, &made).await;
    let classes: Api<StorageClass> = Api::all(client.clone());
    let nodes: Api<Node> = Api::all(client.clone());
    let all = ListParams::default();
    let (storage_classes, snapshot_classes, nodes) = futures::join!(
        look_list(classes.list(&all), LOOK_LIMIT),
        objects(client, SNAPSHOT_CLASS, &all),
        look_list(nodes.list(&all), LOOK_LIMIT),
    );
    Target {
        made,
        contents,
        resources: resources(client, &seen.requests).await,
        vms: vms(client, &seen.requests).await,
        storage_classes,
        snapshot_classes,
        nodes,
    }
}

/// Objects of a kind; Absent where the cluster does not serve it.
async fn objects(client: &Client, kind: Kind, params: &ListParams) -> Seen<Vec<Value>> {
    let api: Api<DynamicObject> = Api::all_with(client.clone(), &kinds::resource(kind));
    let listed = async {
        match api.list(params).await {
            Ok(list) => Ok(Some(list.items)),
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
            Err(error) => Err(error),
        }
    };
    let found = look(listed, LOOK_LIMIT).await;
    found.map(|all| all.iter().map(|o| value(kind, o)).collect())
}

/// An object with its `apiVersion` and `kind`, which items of a list do not have.
fn value(kind: Kind, object: &DynamicObject) -> Value {
    let mut value = serde_json::to_value(object).unwrap_or_default();
    value["apiVersion"] = json!(kind.api_version);
    value["kind"] = json!(kind.kind);
    value
}

async fn made(client: &Client, zone: &str, name: &str) -> Seen<Made> {
    let of_test = ListParams::default().labels(&selector(zone, name));
    let mut all = vec![];
    for found in join_all(KINDS.iter().map(|kind| objects(client, *kind, &of_test))).await {
        match found {
            Seen::Present(objects) => all.extend(objects),
            Seen::Absent => {}
            Seen::Unknown(why) => return Seen::Unknown(why),
        }
    }
    Seen::Present(Made::new(all))
}

/// What is behind the snapshots: a driver's handle.
async fn contents(client: &Client, made: &Seen<Made>) -> BTreeMap<String, Value> {
    let api: Api<DynamicObject> = Api::all_with(client.clone(), &kinds::resource(CONTENT));
    let made = made.present();
    let bound = made
        .into_iter()
        .flat_map(|m| m.of(SNAPSHOT))
        .filter(|s| s["spec"]["source"]["persistentVolumeClaimName"].is_string());
    let names: Vec<&str> = bound
        .map(|s| text(s, "/status/boundVolumeSnapshotContentName"))
        .filter(|n| !n.is_empty())
        .collect();
    let found = join_all(names.iter().map(|name| look(api.get_opt(name), LOOK_LIMIT))).await;
    let there = names
        .iter()
        .zip(&found)
        .filter_map(|(name, seen)| Some(((*name).to_owned(), value(CONTENT, seen.present()?))));
    there.collect()
}

async fn resources(
    client: &Client,
    requests: &[ProtectionRequest],
) -> Seen<BTreeMap<VmRef, DRBDResource>> {
    let api: Api<DRBDResource> = Api::all(client.clone());
    let members: Vec<VmRef> = requests.iter().map(ProtectionRequest::vm).collect();
    let all = look_list(api.list(&ListParams::default()), LOOK_LIMIT).await;
    all.map(|all| {
        all.iter()
            .map(|r| (vm_of(r), r.clone()))
            .filter(|(vm, _)| members.contains(vm))
            .collect()
    })
}

async fn vms(client: &Client, requests: &[ProtectionRequest]) -> Seen<BTreeMap<VmRef, Value>> {
    let members: Vec<VmRef> = requests.iter().map(ProtectionRequest::vm).collect();
    let apis: Vec<Api<DynamicObject>> = members
        .iter()
        .map(|vm| kubevirt::vms(client, &vm.namespace))
        .collect();
    let looks = members
        .iter()
        .zip(&apis)
        .map(|(vm, api)| look(api.get_opt(&vm.name), LOOK_LIMIT));
    let mut there = BTreeMap::new();
    for (vm, found) in members.iter().zip(join_all(looks).await) {
        match found {
            Seen::Present(object) => {
                there.insert(
                    vm.clone(),
                    value(
                        farshore_site_recovery_core::test_failover::made::VM,
                        &object,
                    ),
                );
            }
            Seen::Absent => {}
            Seen::Unknown(why) => return Seen::Unknown(why),
        }
    }
    Seen::Present(there)
}
