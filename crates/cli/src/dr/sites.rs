//! Reads the workload clusters: with a zone's credentials, or else with the user's context of the cluster's name.

use std::collections::{BTreeMap, BTreeSet};

use farshore_api::meta::{annotations, labels};
use farshore_api::{ProtectionRequest, ProtectionZone};
use farshore_common::kubevirt::Vm;
use farshore_common::object::{self, annotation, label};
use farshore_site_recovery_core::protection::STATE_LABEL;
use farshore_workloads::board::is_replica;
use farshore_workloads::unprotected::Protected;
use futures::future::join_all;
use kube::Client;
use serde::Serialize;
use serde_json::Value;

use super::inventory::Inventory;
use crate::cluster::host;
use crate::pgctl::session::Hub;
use crate::{rest, zone_state};

/// What was read on each cluster, or why nothing was.
pub type BySite<T> = BTreeMap<String, Result<T, String>>;

/// Lists these paths on each of the clusters, side by side. A lost one is not asked, since that would take a timeout.
pub async fn list(
    hub: &Hub,
    inventory: &Inventory,
    clusters: BTreeSet<&str>,
    paths: &[String],
) -> BySite<Vec<Vec<Value>>> {
    let read = async |cluster: &str| -> Result<Vec<_>, String> {
        let client = connect(hub, inventory, cluster).await?;
        let lists = paths.iter().map(|path| {
            zone_state::bounded(async {
                match rest::list(&client, path).await {
                    Err(kube::Error::Api(status)) if status.code == 404 => Ok(Ok(Vec::new())),
                    // A bundle lacks it. That is no error of a server.
                    Err(kube::Error::Api(status)) if status.code == 410 => Ok(Err(status.message)),
                    listed => listed.map(Ok),
                }
            })
        });
        let lists = join_all(lists).await.into_iter();
        lists.map(|list| list?).collect()
    };
    let read = join_all(clusters.iter().map(|cluster| read(cluster))).await;
    clusters.into_iter().map(String::from).zip(read).collect()
}

pub async fn connect(hub: &Hub, inventory: &Inventory, cluster: &str) -> Result<Client, String> {
    if inventory.lost_sites().contains_key(cluster) {
        return Err("it is unreachable".into());
    }
    let access = hub.access().with_context(cluster);
    let mut zones = inventory.resources.all::<ProtectionZone>();
    let of_zone = zones.find_map(|zone| Some((zone, zone.cluster(cluster)?)));
    let mut why = format!("your kubeconfig has no context {cluster}");
    if let Some((zone, spec)) = of_zone {
        match zone_state::connect(&hub.cluster.client, &host::connector(), zone, spec).await {
            Ok(client) => return Ok(client),
            Err(cause) => why = format!("{cause}, and {why}"),
        }
    }
    let own = access.connect(cluster).await;
    own.map(|cluster| cluster.client).map_err(|_| why)
}

/// What a cluster holds that could be protected.
#[derive(Default)]
pub struct Contents {
    vms: Vec<Value>,
    pvcs: Vec<Value>,
}

impl Contents {
    pub fn of(vms: Vec<Value>, pvcs: Vec<Value>) -> Self {
        Self { vms, pvcs }
    }

    /// Its own VMs, as `namespace/name`.
    pub fn vms(&self) -> Vec<String> {
        let own = self.vms.iter().filter(|vm| !is_replica(vm));
        own.map(object::path).collect()
    }

    /// The namespaces with a PVC that is no VM's. The spec of a protected VM no longer names those that back its disks.
    fn namespaces_with_data(&self, inventory: &Inventory) -> BTreeSet<&str> {
        let mut disks = BTreeSet::new();
        for vm in &self.vms {
            for claim in Vm(vm).volumes().filter_map(|it| it.claim()) {
                disks.insert(format!("{}/{claim}", object::namespace(vm)));
            }
        }
        for request in inventory.resources.all::<ProtectionRequest>() {
            let backing = request.status.iter().flat_map(|status| &status.volumes);
            disks.extend(backing.map(|disk| format!("{}/{}", request.spec.vm_namespace, disk.pvc)));
        }
        let is_of_vm = |pvc: &Value| {
            let marks = [
                labels::PROTECTION_REQUEST,
                labels::TEST_FAILOVER,
                STATE_LABEL,
            ];
            marks.iter().any(|key| !label(pvc, key).is_empty())
                || !annotation(pvc, annotations::CREATED_FOR).is_empty()
                || disks.contains(&object::path(pvc))
        };
        let others = self.pvcs.iter().filter(|pvc| !is_of_vm(pvc));
        others.map(object::namespace).collect()
    }
}

/// The contents of every cluster that an engine knows, in one namespace or in all.
pub async fn contents(hub: &Hub, inventory: &Inventory, only: Option<&str>) -> BySite<Contents> {
    let scope = only.map(|name| format!("/namespaces/{name}"));
    let scope = scope.unwrap_or_default();
    let paths = [
        format!("/apis/kubevirt.io/v1{scope}/virtualmachines"),
        format!("/api/v1{scope}/persistentvolumeclaims"),
    ];
    let sites = inventory.board.pairs.iter().flat_map(|pair| &pair.sites);
    let listed = list(hub, inventory, sites.map(|s| &*s.name).collect(), &paths).await;
    let contents = |mut lists: Vec<Vec<Value>>| {
        let pvcs = lists.pop().unwrap_or_default();
        Contents::of(lists.pop().unwrap_or_default(), pvcs)
    };
    let listed = listed.into_iter();
    listed
        .map(|(site, lists)| (site, lists.map(contents)))
        .collect()
}

/// What no engine protects on a cluster.
#[derive(Debug, Default, PartialEq, Serialize)]
pub struct Unprotected {
    pub cluster: String,
    /// As `namespace/name`.
    pub vms: Vec<String>,
    /// Those with PVCs that belong to no VM.
    pub namespaces: Vec<String>,
    /// Why the cluster was not read.
    pub unknown: Option<String>,
}

pub fn unprotected(inventory: &Inventory, sites: &BySite<Contents>) -> Vec<Unprotected> {
    let protected = Protected::of(&inventory.resources);
    let of = |(cluster, contents): (&String, &Result<Contents, String>)| {
        let mut found = Unprotected {
            cluster: cluster.clone(),
            unknown: contents.as_ref().err().cloned(),
            ..Unprotected::default()
        };
        if let Ok(contents) = contents {
            let vms = contents
                .vms
                .iter()
                .filter(|vm| protected.lacks_vm(cluster, vm));
            found.vms = vms.map(object::path).collect();
            let namespaces = contents.namespaces_with_data(inventory).into_iter();
            let open = namespaces.filter(|name| protected.lacks_namespace(name));
            found.namespaces = open.map(String::from).collect();
        }
        found
    };
    sites.iter().map(of).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fixtures::*;
    use super::*;

    #[test]
    fn what_no_engine_covers_is_unprotected_and_an_unread_cluster_is_unknown() {
        let disk = json!([{ "name": "root", "persistentVolumeClaim": { "claimName": "disk" } }]);
        let vm = |namespace: &str, labels: Value| json!({ "metadata": { "namespace": namespace, "name": "db", "labels": labels }, "spec": { "template": { "spec": { "volumes": disk } } } });
        let pvc = |path: &str| {
            let (namespace, name) = path.split_once('/').unwrap();
            json!({ "metadata": { "namespace": namespace, "name": name } })
        };
        let mut vms = Vec::from(["crm", "mixed", "pay", "shop"].map(|at| vm(at, json!({}))));
        vms.push(vm("copy", json!({ labels::TEST_FAILOVER: "x" })));
        let pvcs = "crm/disk mixed/disk mixed/data kube-system/data pay/data shop/data wiki/data";
        let east = Contents::of(vms, pvcs.split(' ').map(pvc).collect());
        let sites = BySite::from([
            ("east".into(), Ok(east)),
            ("west".into(), Err("refused".into())),
        ]);
        let found = unprotected(&inventory(&[instance("shop"), drpc("pay")]), &sites);
        assert_eq!(found[0].vms, ["crm/db", "mixed/db", "shop/db"]);
        assert_eq!(found[0].namespaces, ["mixed", "wiki"]);
        assert_eq!(found[1].unknown.as_deref(), Some("refused"));
    }
}
