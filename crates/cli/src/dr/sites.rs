//! Reads the workload clusters: with a zone's credentials, or else with the user's context of the cluster's name.

use std::collections::{BTreeMap, BTreeSet};

use farshore_api::ProtectionZone;
use farshore_api::meta::{annotations, labels};
use farshore_api::testudo::DisasterDrill;
use farshore_common::object::{self, annotation, label};
use farshore_site_recovery_core::vm::is_halted;
use futures::future::join_all;
use kube::Client;
use serde::Serialize;
use serde_json::Value;

use super::inventory::Inventory;
use crate::cluster::{Access, host};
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
    let lost = inventory.lost_sites();
    let read = async |cluster: &str| -> Result<_, String> {
        if lost.contains_key(cluster) {
            return Err("it is unreachable".into());
        }
        let client = connect(hub, inventory, cluster).await?;
        let lists = paths.iter().map(|path| {
            zone_state::bounded(async {
                match rest::list(&client, path).await {
                    Err(kube::Error::Api(status)) if status.code == 404 => Ok(Vec::new()),
                    listed => listed,
                }
            })
        });
        let lists: Result<Vec<_>, _> = join_all(lists).await.into_iter().collect();
        lists.map_err(|cause| cause.to_string())
    };
    let read = join_all(clusters.iter().map(|cluster| read(cluster))).await;
    clusters.into_iter().map(String::from).zip(read).collect()
}

async fn connect(hub: &Hub, inventory: &Inventory, cluster: &str) -> Result<Client, String> {
    let access = Access {
        context: Some(cluster.into()),
        ..hub.access()
    };
    let mut zones = inventory.resources.all::<ProtectionZone>();
    let of_zone = zones.find_map(|zone| {
        let spec = zone.spec.clusters.iter().find(|c| c.name == cluster)?;
        Some((zone, spec))
    });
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
    namespaces_with_pvcs: BTreeSet<String>,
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
        Contents {
            vms: lists.pop().unwrap_or_default(),
            namespaces_with_pvcs: pvcs.iter().map(|o| object::namespace(o).into()).collect(),
        }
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
    /// Those with PVCs and without VMs.
    pub namespaces: Vec<String>,
    /// Why the cluster was not read.
    pub unknown: Option<String>,
}

pub fn unprotected(inventory: &Inventory, sites: &BySite<Contents>) -> Vec<Unprotected> {
    let all = || inventory.all().iter();
    let vms = all().filter_map(|object| object.vm.as_ref());
    let vms = BTreeSet::from_iter(vms.map(|(namespace, name)| format!("{namespace}/{name}")));
    // Site Recovery protects single VMs, and the others whole namespaces.
    let whole = all().filter(|object| object.kind.engine() != "Site Recovery");
    let drills = inventory.resources.all::<DisasterDrill>();
    let covered = BTreeSet::from_iter(
        (whole.flat_map(|object| &object.protected_namespaces))
            .chain(drills.flat_map(|drill| drill.spec.namespace_mapping.values()))
            .map(String::as_str),
    );
    let is_open = |namespace: &str| {
        let is_system = namespace.starts_with("kube-") || namespace.starts_with("openshift-");
        !is_system && !covered.contains(namespace)
    };
    let of = |(cluster, contents): (&String, &Result<Contents, String>)| {
        let mut found = Unprotected {
            cluster: cluster.clone(),
            unknown: contents.as_ref().err().cloned(),
            ..Unprotected::default()
        };
        if let Ok(contents) = contents {
            let own = contents.vms.iter().filter(|vm| !is_replica(vm));
            let open = own.filter(|vm| is_open(object::namespace(vm)));
            found.vms = open
                .map(object::path)
                .filter(|vm| !vms.contains(vm))
                .collect();
            let with_vms = BTreeSet::from_iter(contents.vms.iter().map(object::namespace));
            let namespaces = contents.namespaces_with_pvcs.iter();
            let open = namespaces.filter(|name| is_open(name) && !with_vms.contains(name.as_str()));
            found.namespaces = open.cloned().collect();
        }
        found
    };
    sites.iter().map(of).collect()
}

/// A test VM, or a standby that was kept when its protection ended.
fn is_replica(vm: &Value) -> bool {
    !label(vm, labels::TEST_FAILOVER).is_empty()
        || (!annotation(vm, annotations::CREATED_BY).is_empty() && is_halted(vm))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fixtures::*;
    use super::*;

    #[test]
    fn what_no_engine_covers_is_unprotected_and_an_unread_cluster_is_unknown() {
        let vm = |namespace: &str, labels: Value| json!({ "metadata": { "namespace": namespace, "name": "db", "labels": labels } });
        let east = Contents {
            vms: vec![
                vm("crm", json!({})),
                vm("shop", json!({})),
                vm("copy", json!({ labels::TEST_FAILOVER: "x" })),
            ],
            namespaces_with_pvcs: ["crm", "kube-system", "pay", "shop", "wiki"]
                .map(Into::into)
                .into(),
        };
        let sites = BySite::from([
            ("east".into(), Ok(east)),
            ("west".into(), Err("refused".into())),
        ]);
        let found = unprotected(&inventory(&[instance("shop"), drpc("pay")]), &sites);
        assert_eq!(found[0].vms, ["crm/db"]);
        assert_eq!(found[0].namespaces, ["wiki"]);
        assert_eq!(found[1].unknown.as_deref(), Some("refused"));
    }
}
