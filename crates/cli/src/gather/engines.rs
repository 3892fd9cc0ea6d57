//! What is collected of Testudo, Ramen, the recovery plans and the console on the hub.

use std::collections::BTreeMap;

use farshore_common::object::{items, name, namespace, text};
use serde_json::Value;

use super::bundle::Topic;
use super::reader::{APPS, CORE, Reader, is_absent};
use super::{logs, secrets};
use crate::install::component::{Component, Package};

const OCM: &str = "/apis/cluster.open-cluster-management.io";

/// A component that the hub has.
pub struct Installed {
    pub component: Component,
    /// Its operator's Deployment.
    pub operator: Option<Value>,
    /// Its objects, by kind.
    pub objects: BTreeMap<String, Vec<Value>>,
}

/// What the hub has beside Site Recovery.
#[derive(Default)]
pub struct Engines {
    pub installed: Vec<Installed>,
    groups: Vec<String>,
}

impl Engines {
    /// Whether the cluster is a hub, even without a zone.
    pub fn any(&self) -> bool {
        self.installed
            .iter()
            .any(|it| it.component != Component::Console)
    }

    pub fn serves(&self, group: &str) -> bool {
        self.groups.iter().any(|served| served == group)
    }
}

/// Collects the objects of each component.
pub async fn collect(hub: &Reader<'_>) -> Engines {
    let mut engines = Engines::default();
    // RBAC also forbids a kind that does not exist. Every user may read the discovery.
    match hub.get("/apis").await {
        Ok(apis) => engines
            .groups
            .extend(items(&apis["groups"]).map(|it| text(&it["name"]).to_owned())),
        Err(error) => hub.missed("/apis", &error),
    }
    for (component, group) in [
        (Component::Testudo, Some(farshore_api::testudo::GROUP)),
        (Component::Ramen, Some(farshore_api::ramen::GROUP)),
        (Component::Plans, Some(farshore_plan_api::GROUP)),
        (Component::Console, None),
    ] {
        if group.is_none_or(|group| engines.serves(group)) {
            engines.installed.extend(one(hub, component).await);
        }
    }
    engines
}

async fn one(hub: &Reader<'_>, component: Component) -> Option<Installed> {
    let (package, folder) = (component.package(), component.name());
    let deployments = hub
        .list(&format!("{APPS}/deployments?{}", package.query()))
        .await;
    let mut objects = BTreeMap::new();
    for (kind, plural, url) in kinds(&package) {
        let all = hub
            .copy_served(&url, &format!("{folder}/crs/{plural}"))
            .await;
        all.iter()
            .for_each(|object| secrets::hide_inline(hub.bundle, object));
        if !all.is_empty() {
            objects.insert(kind, all);
        }
    }
    match &deployments {
        Some(found) if !found.is_empty() => {
            hub.keep_list(&format!("{folder}/deployments.yaml"), found)
        }
        _ if objects.is_empty() => return None,
        Some(_) => hub.bundle.found(
            Topic::Process,
            &format!(
                "{}/{folder}: Deployment {} is missing",
                hub.folder, package.label
            ),
        ),
        None => {}
    }
    let operator = deployments.into_iter().flatten().next();
    if let Some(home) = operator.as_ref().map(namespace) {
        let (core, file) = (format!("{CORE}/namespaces/{home}"), |file: &str| {
            format!("{folder}/{file}")
        });
        secrets::outline(hub, home, &file("secrets-metadata.yaml")).await;
        hub.copy_list(&format!("{core}/events"), &file("events.yaml"))
            .await;
        hub.copy_each(
            &format!("/apis/coordination.k8s.io/v1/namespaces/{home}/leases"),
            &file("leases"),
        )
        .await;
        if component == Component::Ramen {
            ramen_config(hub, home, "ramen-hub", &file("config.yaml")).await;
            placements(hub).await;
        }
    }
    if component == Component::Plans {
        let url = format!(
            "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations/{}",
            package.label
        );
        hub.copy(&url, &format!("{folder}/webhooks.yaml")).await;
    }
    Some(Installed {
        component,
        operator,
        objects,
    })
}

/// The name, plural and URL of each of a chart's kinds.
pub fn kinds(package: &Package) -> Vec<(String, String, String)> {
    let crds = (package.crds)();
    let kind = |crd: &Value| {
        let (spec, names) = (&crd["spec"], &crd["spec"]["names"]);
        let (group, version, plural) = (
            text(&spec["group"]),
            text(&spec["versions"][0]["name"]),
            text(&names["plural"]),
        );
        (
            text(&names["kind"]).to_owned(),
            plural.to_owned(),
            format!("/apis/{group}/{version}/{plural}"),
        )
    };
    items(&crds).map(kind).collect()
}

/// Ramen's settings with its S3 profiles. They are parsed, so that their fields are masked like an object's.
pub async fn ramen_config(cluster: &Reader<'_>, home: &str, chart: &str, file: &str) {
    let url = format!("{CORE}/namespaces/{home}/configmaps/{chart}-operator-config");
    let config = cluster.get(&url).await.and_then(|map| {
        // The parser's message would quote the text.
        let parsed = serde_saphyr::from_str(text(&map["data"]["ramen_manager_config.yaml"]));
        parsed.map_err(|_| anyhow::anyhow!("ramen_manager_config.yaml is not valid YAML"))
    });
    match config {
        Ok(config) => cluster.keep(file, config),
        Err(error) => cluster.missed(&url, &error),
    }
}

/// Open Cluster Management's part. ManifestWorks and views of other kinds are left out: they can hold Secrets.
async fn placements(hub: &Reader<'_>) {
    for (version, plural) in [
        ("v1", "managedclusters"),
        ("v1beta1", "placements"),
        ("v1beta1", "placementdecisions"),
    ] {
        hub.copy_served(
            &format!("{OCM}/{version}/{plural}"),
            &format!("ramen/ocm/{plural}"),
        )
        .await;
    }
    let url = "/apis/view.open-cluster-management.io/v1beta1/managedclusterviews";
    match hub.try_list(url).await {
        Ok(views) => {
            let results = views
                .iter()
                .map(|view| (namespace(view), &view["status"]["result"]));
            for (cluster, vrg) in results.filter(|(_, it)| it["kind"] == "VolumeReplicationGroup") {
                hub.keep(
                    &format!(
                        "ramen/ocm/vrgs/{cluster}/{}/{}.yaml",
                        namespace(vrg),
                        name(vrg)
                    ),
                    vrg.clone(),
                );
            }
        }
        Err(error) if is_absent(&error) => {}
        Err(error) => hub.missed(url, &error),
    }
}

/// Collects the pods of a chart in a namespace, with their logs.
pub async fn pods(cluster: &Reader<'_>, package: &Package, home: &str, folder: &str) {
    let url = format!("{CORE}/namespaces/{home}/pods?{}", package.query());
    let pods = cluster
        .copy_list(&url, &format!("{folder}/pods.yaml"))
        .await;
    for pod in pods.iter().flatten() {
        logs::collect(cluster, pod, &format!("{folder}/logs/{}", name(pod))).await;
    }
}

/// Comes after all objects: a node that is unreachable takes its time.
pub async fn collect_logs(hub: &Reader<'_>, engines: &Engines) {
    for Installed {
        component,
        operator,
        ..
    } in &engines.installed
    {
        if let Some(operator) = operator {
            pods(
                hub,
                &component.package(),
                namespace(operator),
                component.name(),
            )
            .await;
        }
    }
}
