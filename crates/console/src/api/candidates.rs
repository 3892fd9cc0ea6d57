//! The VMs that could be protected.

use std::collections::{BTreeMap, BTreeSet};

use farshore_api::meta::annotations;
use farshore_common::object::{annotation, items, labels, name, namespace, text};
use futures::future::join_all;
use http::StatusCode;
use serde_json::Value;

use super::Call;
use super::workload_cluster::{self, Listed};
use crate::error::Result;
use farshore_workloads::board::rows::{Engine, Pair, Site};
use farshore_workloads::board::{Health, is_replica};
use farshore_workloads::response_types;

response_types! {
    /// A VirtualMachine of a workload cluster.
    pub struct Candidate {
        namespace: String,
        name: String,
        /// KubeVirt's printable status.
        state: String,
        labels: BTreeMap<String, String>,
    }

    /// The VMs of all zones that have no ProtectionRequest.
    pub struct Unprotected {
        vms: Vec<UnprotectedVm>,
        /// Why the list is incomplete; empty if it is complete.
        unknown: Vec<String>,
    }

    /// A VM without a ProtectionRequest, and where it is.
    pub struct UnprotectedVm {
        zone: String,
        cluster: String,
        #[serde(flatten)]
        vm: Candidate,
    }
}

pub async fn list(call: Call) -> Result<Vec<Candidate>> {
    of_cluster(&call, call.name("zone"), call.name("cluster")).await
}

pub async fn of_all_zones(call: Call) -> Result<Unprotected> {
    let snapshot = call.snapshot().await?;
    let (board, mut reads) = (&snapshot.board, Vec::new());
    for zone in &board.pairs {
        let sites = zone.sites.iter();
        let sites = sites.filter(|_| zone.engine == Engine::SiteRecovery);
        reads.extend(sites.map(|site| of_site(&call, zone, site)));
    }
    // A VM is marked on its cluster a moment after its request exists.
    let requested = BTreeSet::from_iter(board.vms.iter().map(|vm| (&vm.zone, vm.vm.clone())));
    let (mut vms, mut unknown) = (BTreeMap::new(), BTreeSet::new());
    for found in join_all(reads).await {
        match found {
            Ok(found) => {
                for one in found {
                    let path = format!("{}/{}", one.vm.namespace, one.vm.name);
                    if !requested.contains(&(&one.zone, path.clone())) {
                        vms.entry((path, one.cluster.clone())).or_insert(one);
                    }
                }
            }
            Err(why) => drop(unknown.insert(why)),
        }
    }
    Ok(Unprotected {
        vms: vms.into_values().collect(),
        unknown: unknown.into_iter().collect(),
    })
}

async fn of_site(call: &Call, zone: &Pair, site: &Site) -> Result<Vec<UnprotectedVm>, String> {
    if site.verdict.health == Health::Critical {
        return Err(format!("Cluster {} is unreachable.", site.name));
    }
    let placed = |vm| UnprotectedVm {
        zone: zone.name.clone(),
        cluster: site.name.clone(),
        vm,
    };
    match of_cluster(call, &zone.name, &site.name).await {
        Ok(found) => Ok(found.into_iter().map(placed).collect()),
        Err(error) if error.is(StatusCode::FORBIDDEN) => Err(format!(
            "You lack the permission to get the kubeconfig Secrets of zone {}.",
            zone.name
        )),
        Err(error) => Err(error.message),
    }
}

async fn of_cluster(call: &Call, zone: &str, cluster: &str) -> Result<Vec<Candidate>> {
    let machines = workload_cluster::list(call, zone, cluster, Listed::VirtualMachines).await?;
    let is_ours =
        |vm: &Value| is_replica(vm) || !annotation(vm, annotations::PROTECTED_BY).is_empty();
    let candidate = |vm: &Value| Candidate {
        namespace: namespace(vm).into(),
        name: name(vm).into(),
        state: text(&vm["status"]["printableStatus"]).into(),
        labels: labels(vm).into_owned(),
    };
    Ok(items(&machines)
        .filter(|vm| !is_ours(vm))
        .map(candidate)
        .collect())
}
