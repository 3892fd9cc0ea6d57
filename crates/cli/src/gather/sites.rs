//! What is collected of the sites of Testudo and Ramen. Their ConfigMaps, which hold the copies of the hub, are not read.

use std::collections::BTreeMap;

use anyhow::Context;
use farshore_common::object::{name, namespace};
use farshore_runtime::Connector;
use futures::future::join_all;
use kube::Client;
use serde_json::Value;

use super::bundle::{Bundle, Topic};
use super::engines::{self, Engines};
use super::reader::{APPS, CORE, Options, Reader, is_absent, why};
use super::secrets;
use crate::install::component::{Component, RAMEN_SITE};
use crate::install::credentials::{self, Source};

const VELERO: [&str; 6] = [
    "backupstoragelocations",
    "schedules",
    "backups",
    "restores",
    "podvolumebackups",
    "podvolumerestores",
];
const REPLICATION: &str = "/apis/replication.storage.openshift.io/v1alpha1";
/// The kinds of Ramen's operator that the hub's credential may list.
const SHARED_WITH_HUB: [&str; 3] = [
    "volumereplicationgroups",
    "drclusterconfigs",
    "maintenancemodes",
];

/// How a site is read.
#[derive(Default)]
pub struct Site {
    /// A context of the user's. It replaces the stored credentials.
    own: Option<Client>,
    testudo: Option<Result<Client, String>>,
    ramen: Option<Result<Client, String>>,
    velero_namespace: Option<String>,
}

/// The sites that the hub names, and those of the user's contexts.
pub async fn find(
    hub: &Reader<'_>,
    engines: &Engines,
    connector: &Connector,
    own: &BTreeMap<String, Client>,
) -> BTreeMap<String, Site> {
    let mut sites = BTreeMap::<String, Site>::new();
    for (name, client) in own {
        sites.entry(name.clone()).or_default().own = Some(client.clone());
    }
    for installed in &engines.installed {
        let of_kind = |kind: &str| installed.objects.get(kind).into_iter().flatten();
        let package = installed.component.package();
        let operator = installed.operator.as_ref();
        for cluster in of_kind("Cluster") {
            let source =
                credentials::of_testudo(cluster, operator.map_or(package.namespace, namespace));
            let site = sites.entry(name(cluster).into()).or_default();
            site.testudo = Some(
                connect(hub, &source, connector)
                    .await
                    .map_err(|error| why(&error)),
            );
            let home = cluster["spec"]["veleroNamespace"].as_str();
            site.velero_namespace = home
                .filter(|home| farshore_common::text::is_name(home))
                .map(Into::into);
        }
        for cluster in of_kind("DRCluster").filter(|_| installed.component == Component::Ramen) {
            let (name, source) = (
                name(cluster),
                operator.and_then(|it| credentials::of_ramen(cluster, it)),
            );
            let site = sites.entry(name.into()).or_default();
            if let Some(source) = source {
                site.ramen = Some(
                    connect(hub, &source, connector)
                        .await
                        .map_err(|error| why(&error)),
                );
            }
            if site.own.is_none() {
                hub.bundle.gap(&format!(
                    "sites/{name}/ramen: the hub has no access to the operator's log and the volumes' replication objects. Add --site {name}"
                ));
            }
        }
    }
    sites
}

async fn connect(
    hub: &Reader<'_>,
    source: &Source,
    connector: &Connector,
) -> anyhow::Result<Client> {
    let secret = match source.path() {
        Some(path) => hub.get(&path).await?,
        None => Value::Null,
    };
    let kubeconfig = source
        .kubeconfig(&secret)
        .with_context(|| format!("{source} has no kubeconfig"))?;
    secrets::hide_token(hub.bundle, &kubeconfig);
    Ok(connector.connect(&kubeconfig, "gather").await?)
}

/// Collects one site.
pub async fn collect(name: &str, site: &Site, bundle: &Bundle, options: &Options) {
    let (folder, advice) = (
        format!("sites/{name}"),
        format!("To read it with your own context, add --site {name}=CONTEXT"),
    );
    let parts = [
        (Component::Testudo, &site.testudo),
        (Component::Ramen, &site.ramen),
    ];
    let parts = parts.map(async |(component, stored)| {
        let client = match site.own.clone().map(Ok).or_else(|| stored.clone()) {
            Some(Ok(client)) => client,
            Some(Err(why)) => {
                return bundle.found(Topic::Unread, &format!("{folder}: {why}. {advice}"));
            }
            None => return,
        };
        let reader = Reader::new(client, folder.clone(), bundle, options);
        if reader.version(&advice).await.is_err() {
            return;
        }
        match component {
            Component::Testudo => {
                velero(
                    &reader,
                    site.velero_namespace.as_deref().unwrap_or("velero"),
                )
                .await
            }
            _ => ramen(&reader, site.own.is_some()).await,
        }
    });
    join_all(parts).await;
}

/// Velero's logs are left out: they hold what hooks print.
async fn velero(site: &Reader<'_>, home: &str) {
    site.copy_list(&format!("{CORE}/nodes"), "nodes.yaml").await;
    site.copy_list(
        "/apis/storage.k8s.io/v1/storageclasses",
        "storageclasses.yaml",
    )
    .await;
    if site
        .get("/apis/velero.io/v1")
        .await
        .is_err_and(|error| is_absent(&error))
    {
        return;
    }
    for plural in VELERO {
        site.copy_list(
            &format!("/apis/velero.io/v1/namespaces/{home}/{plural}"),
            &format!("velero/{plural}.yaml"),
        )
        .await;
    }
    for (object, file) in [
        ("deployments/velero", "deployment"),
        ("daemonsets/node-agent", "daemonset"),
    ] {
        site.copy(
            &format!("{APPS}/namespaces/{home}/{object}"),
            &format!("velero/{file}.yaml"),
        )
        .await;
    }
    site.copy_list(
        &format!("{CORE}/namespaces/{home}/pods"),
        "velero/pods.yaml",
    )
    .await;
}

async fn ramen(site: &Reader<'_>, is_own: bool) {
    let api = format!("/apis/{}", farshore_api::ramen::API_VERSION);
    if site.get(&api).await.is_err_and(|error| is_absent(&error)) {
        return;
    }
    let kinds = engines::kinds(&RAMEN_SITE).into_iter();
    let mut kinds = Vec::from_iter(kinds.filter_map(|(_, plural, url)| {
        (is_own || SHARED_WITH_HUB.contains(&plural.as_str())).then_some((plural, url))
    }));
    let mut replication = vec!["volumereplicationclasses", "volumegroupreplicationclasses"];
    if is_own {
        replication.extend([
            "volumereplications",
            "volumegroupreplications",
            "volumegroupreplicationcontents",
        ]);
    }
    kinds.extend(
        replication
            .iter()
            .map(|plural| (plural.to_string(), format!("{REPLICATION}/{plural}"))),
    );
    kinds.push((
        "networkfences".into(),
        "/apis/csiaddons.openshift.io/v1alpha1/networkfences".into(),
    ));
    for (plural, url) in kinds {
        site.copy_served(&url, &format!("ramen/crs/{plural}")).await;
    }
    site.copy_list(
        "/apis/storage.k8s.io/v1/storageclasses",
        "storageclasses.yaml",
    )
    .await;
    if !is_own {
        return;
    }
    let url = format!("{APPS}/deployments?{}", RAMEN_SITE.query());
    let operators = site.copy_list(&url, "ramen/deployments.yaml").await;
    if let Some(home) = operators.iter().flatten().next().map(namespace) {
        secrets::outline(site, home, "ramen/secrets-metadata.yaml").await;
        engines::ramen_config(site, home, RAMEN_SITE.chart, "ramen/config.yaml").await;
        site.copy_list(
            &format!("{CORE}/namespaces/{home}/events"),
            "ramen/events.yaml",
        )
        .await;
        engines::pods(site, &RAMEN_SITE, home, "ramen").await;
    }
}
