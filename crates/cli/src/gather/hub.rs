//! What is collected of Site Recovery on the hub.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{name, namespace, text};
use farshore_runtime::Connector;
use farshore_site_recovery_api::meta::components::{
    MANAGER_CONTROL_PLANE, PROTECTIONZONE_CONTROLLER,
};
use farshore_site_recovery_api::meta::{MANAGER_LEASE, labels};
use farshore_site_recovery_api::names::zone_namespace;
use farshore_site_recovery_core::explain::ZoneObjects;
use serde_json::{Value, json};

use super::bundle::Topic;
use super::reader::{APPS, CORE, Connection, LEASES, NODES, OURS, Reader, WEBHOOKS, why};
use super::{engines, logs, secrets};
use crate::exit::Exit;
use crate::install::credentials;
use crate::rest::all_typed;

const KINDS: [&str; 8] = [
    "protectionzones",
    "drbdreplicationpolicies",
    "protectionrequests",
    "protectiongroups",
    "failoverrequests",
    "testfailovers",
    "replicationgroupstatuses",
    "rpoevents",
];

/// What the hub knows of a zone.
#[derive(Default)]
pub struct Zone {
    /// For each workload cluster a client, or why there is none.
    pub clients: BTreeMap<String, Connection>,
    /// Namespaces of its VMs and of their test copies.
    pub namespaces: BTreeSet<String>,
    /// Its objects, if all of them could be read.
    pub objects: Option<ZoneObjects>,
}

/// Returns the hub's zones by name, and why they are not known if they are not. A hub with another engine may have Site
/// Recovery's kinds only because it is also a site.
pub async fn collect(
    hub: &Reader<'_>,
    connector: &Connector,
    has_other_engine: bool,
) -> (BTreeMap<String, Zone>, Option<anyhow::Error>) {
    let mut zones = BTreeMap::new();
    let listed = list_zones(hub).await.inspect_err(|error| {
        let what = format!(
            "cannot list the zones: {}. If you have permissions in one zone only, add --zone NAME",
            why(error)
        );
        hub.found(Topic::Unread, &what);
    });
    for object in listed.iter().flatten() {
        // A zone in the wrong namespace is refused, and must not hide the right one of its name.
        let key = match namespace(object) == zone_namespace(name(object)) {
            true => name(object).to_owned(),
            false => format!("{}.{}", name(object), namespace(object)),
        };
        zones.insert(key, zone(hub, object, connector).await);
    }
    hub.copy_list(NODES).await;
    identity(hub).await;
    // Logs come last: a node that does not answer takes its time.
    let controller = PROTECTIONZONE_CONTROLLER;
    let has_no_zone = listed.as_ref().is_ok_and(Vec::is_empty);
    let is_expected = !(has_no_zone && has_other_engine);
    let deployments = process(&hub.below(controller), "", controller, is_expected).await;
    if deployments.is_empty() && has_no_zone && is_expected {
        let what = "this cluster has no zone and no zone controller. If it is not the hub, select the hub with --context";
        hub.found(Topic::Unread, what);
    }
    if let Some(home) = deployments.first().map(namespace) {
        hub.copy_list(&format!("{CORE}/namespaces/{home}/events"))
            .await;
    }
    for home in listed.iter().flatten().map(namespace) {
        let (scope, zone) = (format!("/namespaces/{home}"), format!("zones/{home}"));
        process(&hub.below(&zone), &scope, MANAGER_CONTROL_PLANE, true).await;
    }
    (zones, listed.err())
}

/// By this UID, `whatif` knows whether a site hosts the hub. It reports when that is unknown, so a refusal is no gap.
async fn identity(hub: &Reader<'_>) {
    if let Ok(system) = hub.get(&format!("{CORE}/namespaces/kube-system")).await {
        let metadata = json!({ "name": name(&system), "uid": system["metadata"]["uid"] });
        let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata });
        hub.keep("identity.yaml", namespace);
    }
}

async fn list_zones(hub: &Reader<'_>) -> anyhow::Result<Vec<Value>> {
    if hub.options.zones.is_empty() {
        return hub.try_list(&format!("{OURS}/protectionzones")).await;
    }
    let mut all = Vec::new();
    for zone in &hub.options.zones {
        let url = format!("{OURS}/namespaces/{}/protectionzones", zone_namespace(zone));
        let found = hub.try_list(&url).await?;
        if found.is_empty() {
            return Err(Exit::Usage.because(format!(
                "zone {zone} not found on the hub. Run: kubectl get protectionzones -A"
            )));
        }
        all.extend(found);
    }
    Ok(all)
}

/// Collects the pods of a component with their logs. Returns its Deployments.
async fn process(hub: &Reader<'_>, scope: &str, component: &str, is_expected: bool) -> Vec<Value> {
    let query = format!("labelSelector={}%3D{component}", labels::COMPONENT);
    let url = format!("{APPS}{scope}/deployments?{query}");
    let deployments = hub.copy_list(&url).await;
    if is_expected && deployments.as_ref().is_some_and(Vec::is_empty) {
        engines::missing(hub, component);
    }
    logs::of_pods(hub, &format!("{CORE}{scope}/pods?{query}")).await;
    deployments.unwrap_or_default()
}

async fn zone(hub: &Reader<'_>, object: &Value, connector: &Connector) -> Zone {
    let home = namespace(object);
    let url = |api: &str, plural: &str| format!("{api}/namespaces/{home}/{plural}");
    let hub = &hub.below(&format!("zones/{home}"));
    let mut zone = Zone::default();
    for (cluster, source) in credentials::of_sites(object) {
        let client = secrets::connect(hub, &source, connector).await;
        zone.clients.insert(cluster.into(), client);
    }
    let (mut read, crs) = (BTreeMap::new(), hub.below("crs"));
    for kind in KINDS {
        read.extend(crs.copy_each(&url(OURS, kind)).await.map(|all| (kind, all)));
    }
    crs.copy_served(&url(OURS, "restorerequests")).await;
    crs.copy_each(&url("/apis/drbd.io/v1alpha1", "drbdvolumes"))
        .await;
    let leases = hub.copy_each(&url(LEASES, "leases")).await;
    let lease = leases
        .into_iter()
        .flatten()
        .find(|lease| name(lease) == MANAGER_LEASE);
    let lease = lease.and_then(|lease| serde_json::from_value(lease).ok());
    let silent = lease.and_then(|lease| farshore_common::lease::expired(&lease, hub.bundle.now()));
    engines::surroundings(hub, home).await;
    let webhooks = format!("{WEBHOOKS}/site-recovery-manager-{}", name(object));
    hub.copy(&webhooks, "webhooks.yaml").await;
    let named = read.values().flatten().flat_map(|o| {
        [
            text(&o["spec"]["vmNamespace"]),
            text(&o["status"]["testNamespace"]),
        ]
    });
    zone.namespaces = named.filter(|n| !n.is_empty()).map(str::to_owned).collect();
    zone.objects = objects(read, silent);
    zone
}

fn objects(
    mut read: BTreeMap<&str, Vec<Value>>,
    manager_down_since: Option<jiff::Timestamp>,
) -> Option<ZoneObjects> {
    Some(ZoneObjects {
        manager_down_since,
        zones: all_typed(read.remove("protectionzones")?).ok()?,
        groups: all_typed(read.remove("protectiongroups")?).ok()?,
        requests: all_typed(read.remove("protectionrequests")?).ok()?,
        failovers: all_typed(read.remove("failoverrequests")?).ok()?,
        tests: all_typed(read.remove("testfailovers")?).ok()?,
        replication: all_typed(read.remove("replicationgroupstatuses")?).ok()?,
        sites: BTreeMap::new(),
    })
}
