//! Reads the workload clusters: with a zone's credentials, or else with the user's context of the cluster's name.

use std::collections::{BTreeMap, BTreeSet};

use farshore_client::protect::Sites;
use farshore_common::{Cause, object};
use farshore_site_recovery_api::ProtectionZone;
use farshore_workloads::site_lists::{Listing, SiteLists};
pub use farshore_workloads::unprotected::Contents;
use farshore_workloads::unprotected::Protected;
use futures::future::join_all;
use kube::Client;
use serde::Serialize;
use serde_json::Value;

use super::inventory::Inventory;
use crate::cluster::host;
use crate::commands::session::Hub;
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

/// The lists that a proposal needs.
pub async fn read(hub: &Hub, inventory: &Inventory, listings: Vec<Listing>) -> SiteLists {
    let (mut sites, mut lists) = (Sites::default(), SiteLists::default());
    for cluster in BTreeSet::from_iter(listings.iter().map(|listing| listing.cluster.clone())) {
        let client = connect(hub, inventory, &cluster).await;
        sites.clients.insert(cluster, client.map_err(Cause::from));
    }
    sites.list(&mut lists, listings).await;
    lists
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
        let vms = lists.pop().unwrap_or_default();
        Contents { vms, pvcs }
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
            let vms = protected.lacking_vms(cluster, &contents.vms);
            found.vms = vms.into_iter().map(object::path).collect();
            found.namespaces = Vec::from_iter(protected.lacking_namespaces(contents));
        }
        found
    };
    sites.iter().map(of).collect()
}

#[cfg(test)]
mod tests {
    use farshore_site_recovery_api::meta::labels;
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
        let pvcs = pvcs.split(' ').map(pvc).collect();
        let east = Contents { vms, pvcs };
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
