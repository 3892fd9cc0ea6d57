//! What is collected of Site Recovery on the hub.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;

use farshore_api::meta::{MANAGER_LEASE, components, labels};
use farshore_api::names::zone_namespace;
use farshore_common::object::{items, name, namespace, text};
use farshore_runtime::Connector;
use farshore_site_recovery_core::explain::ZoneObjects;
use kube::Client;
use serde_json::{Value, json};

use super::bundle::Topic;
use super::reader::{APPS, CORE, OURS, Reader, WEBHOOKS, why};
use super::{logs, secrets};
use crate::exit::Exit;
use crate::rest::all_typed;
use crate::zone_state::secret_value;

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
    pub clients: BTreeMap<String, Result<Client, String>>,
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
            "{}: cannot list the zones: {}. If you have permissions in one zone only, add --zone NAME",
            hub.folder,
            why(error)
        );
        hub.bundle.found(Topic::Unread, &what);
    });
    for object in listed.iter().flatten() {
        // A zone in the wrong namespace is refused, and must not hide the right one of its name.
        let key = match namespace(object) == zone_namespace(name(object)) {
            true => name(object).to_owned(),
            false => format!("{}.{}", name(object), namespace(object)),
        };
        zones.insert(key, zone(hub, object, connector).await);
    }
    hub.copy_list(&format!("{CORE}/nodes"), "nodes.yaml").await;
    identity(hub).await;
    // Logs come last: a node that does not answer takes its time.
    let controller = components::PROTECTIONZONE_CONTROLLER;
    let has_no_zone = listed.as_ref().is_ok_and(Vec::is_empty);
    let is_expected = !(has_no_zone && has_other_engine);
    let deployments = process(hub, "", controller, controller, is_expected).await;
    if deployments.is_empty() && has_no_zone && is_expected {
        let what = "this cluster has no zone and no zone controller. If it is not the hub, select the hub with --context";
        hub.bundle
            .found(Topic::Unread, &format!("{}: {what}", hub.folder));
    }
    if let Some(home) = deployments.first().map(namespace) {
        hub.copy_list(&format!("{CORE}/namespaces/{home}/events"), "events.yaml")
            .await;
    }
    for home in listed.iter().flatten().map(namespace) {
        let (scope, folder) = (format!("/namespaces/{home}"), format!("zones/{home}"));
        process(
            hub,
            &scope,
            components::MANAGER_CONTROL_PLANE,
            &folder,
            true,
        )
        .await;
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
async fn process(
    hub: &Reader<'_>,
    scope: &str,
    component: &str,
    folder: &str,
    is_expected: bool,
) -> Vec<Value> {
    let url = |api: &str, plural: &str| {
        format!(
            "{api}{scope}/{plural}?labelSelector={}%3D{component}",
            labels::COMPONENT
        )
    };
    let deployments = hub
        .copy_list(
            &url(APPS, "deployments"),
            &format!("{folder}/deployments.yaml"),
        )
        .await;
    if is_expected && deployments.as_ref().is_some_and(Vec::is_empty) {
        hub.bundle.found(
            Topic::Process,
            &format!("{}/{folder}: Deployment {component} is missing", hub.folder),
        );
    }
    let pods = hub
        .copy_list(&url(CORE, "pods"), &format!("{folder}/pods.yaml"))
        .await;
    for pod in pods.iter().flatten() {
        logs::collect(hub, pod, &format!("{folder}/logs/{}", name(pod))).await;
    }
    deployments.unwrap_or_default()
}

async fn zone(hub: &Reader<'_>, object: &Value, connector: &Connector) -> Zone {
    let home = namespace(object);
    let url = |api: &str, plural: &str| format!("{api}/namespaces/{home}/{plural}");
    let file = |file: &str| format!("zones/{home}/{file}");
    let mut zone = Zone::default();
    for cluster in items(&object["spec"]["clusters"]) {
        let client = connect(
            hub,
            &url(CORE, "secrets"),
            &cluster["kubeconfigSecretRef"],
            connector,
        )
        .await;
        zone.clients
            .insert(text(&cluster["name"]).into(), client.map_err(|e| why(&e)));
    }
    let mut read = BTreeMap::new();
    for kind in KINDS {
        let all = hub
            .copy_each(&url(OURS, kind), &file(&format!("crs/{kind}")))
            .await;
        read.extend(all.map(|all| (kind, all)));
    }
    hub.copy_each(
        &url("/apis/drbd.io/v1alpha1", "drbdvolumes"),
        &file("crs/drbdvolumes"),
    )
    .await;
    let leases = hub
        .copy_each(
            &url("/apis/coordination.k8s.io/v1", "leases"),
            &file("leases"),
        )
        .await;
    let lease = leases
        .into_iter()
        .flatten()
        .find(|lease| name(lease) == MANAGER_LEASE);
    let lease = lease.and_then(|lease| serde_json::from_value(lease).ok());
    let silent = lease.and_then(|lease| farshore_common::lease::expired(&lease, hub.bundle.now()));
    hub.copy_list(&url(CORE, "events"), &file("events.yaml"))
        .await;
    hub.copy(
        &format!("{WEBHOOKS}/site-recovery-manager-{}", name(object)),
        &file("webhooks.yaml"),
    )
    .await;
    secrets::outline(hub, home, &file("secrets-metadata.yaml")).await;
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

async fn connect(
    hub: &Reader<'_>,
    secrets: &str,
    reference: &Value,
    connector: &Connector,
) -> anyhow::Result<Client> {
    let (name, key) = (text(&reference["name"]), text(&reference["key"]));
    let secret = hub.get(&format!("{secrets}/{name}")).await?;
    let kubeconfig =
        secret_value(&secret, key).with_context(|| format!("Secret {name} has no key {key}"))?;
    secrets::hide_token(hub.bundle, &kubeconfig);
    Ok(connector.connect(&kubeconfig, "gather").await?)
}
