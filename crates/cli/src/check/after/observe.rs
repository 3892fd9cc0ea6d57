//! Reads an installation: the hub, and its sites with the stored credentials.

use std::collections::BTreeSet;

use farshore_common::object::{items, name, namespace, text};
use farshore_common::{Cause, CauseKind, Seen};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, labels};
use futures::future::join_all;
use jiff::Timestamp;
use kube::Client;
use serde_json::Value;

use super::super::finding::Place;
use super::super::read::{self, List, Server, all};
use super::kinds::{self, Unread};
use crate::cluster::host;
use crate::install::component::{AGENT, CHART, Component, MANAGER, RAMEN_SITE};
use crate::install::credentials::{self, Source};
use crate::install::site::Site;
use crate::install::webhook;
use crate::rest;
use crate::tsrctl::Kubeconfig;

/// The objects that configure an engine: its component, kind and plural.
pub const SETTINGS: [(Component, &str, &str); 7] = [
    (Component::SiteRecovery, "ProtectionZone", "protectionzones"),
    (Component::Testudo, "Cluster", "clusters"),
    (
        Component::Testudo,
        "StorageRepository",
        "storagerepositories",
    ),
    (Component::Testudo, "DisasterConfig", "disasterconfigs"),
    (Component::Ramen, "DRCluster", "drclusters"),
    (Component::Ramen, "DRPolicy", "drpolicies"),
    (Component::Plans, "RecoveryPlan", "recoveryplans"),
];
const RAMEN_OPERATOR: &str = "Ramen's operator";
const WEBHOOKS: &str = "/apis/admissionregistration.k8s.io/v1";

pub struct Observed {
    pub now: Timestamp,
    pub place: Place,
    pub server: Result<Server, Cause>,
    /// The Deployments and pods of all our charts.
    pub deployments: List,
    pub pods: List,
    /// In the order of [`SETTINGS`].
    pub settings: Vec<List>,
    pub webhooks: Vec<Webhook>,
    pub credentials: Vec<Credential>,
    pub sites: Vec<SiteState>,
    pub unread: Vec<Unread>,
}

/// A dry run through a webhook of the hub.
pub struct Webhook {
    pub component: Component,
    pub namespace: String,
    /// The API server's error if it could not call the webhook. Absent if no webhook is configured.
    pub failure: Seen<Option<String>>,
}

/// A stored credential, tried from this machine.
pub struct Credential {
    pub component: Component,
    pub site: String,
    /// Its zone, or the namespace of its plans; otherwise empty.
    pub scope: String,
    pub source: String,
    /// The expiry of its token, if that names one. Absent if there is no kubeconfig.
    pub expires: Seen<Option<Timestamp>>,
    pub server: Option<Result<Server, Cause>>,
}

/// What runs on a site.
pub struct SiteState {
    pub place: Place,
    /// Whether it is read with a context of the user's.
    pub is_own: bool,
    pub server: Result<Server, Cause>,
    /// Our Deployments and DaemonSets, each with the name to report it by.
    pub workloads: Vec<(&'static str, Seen<Value>)>,
    pub pods: Vec<Value>,
}

impl Observed {
    pub fn of_kind(&self, kind: &str) -> &[Value] {
        let mut lists = SETTINGS.iter().zip(&self.settings);
        lists
            .find(|(own, _)| own.1 == kind)
            .map_or(&[], |(_, list)| all(list))
    }

    pub fn operator(&self, component: Component) -> Option<&Value> {
        all(&self.deployments)
            .iter()
            .find(|it| component.package().has(it))
    }
}

/// `chosen` are the components to check; all if it is empty.
pub async fn installation(hub: &Site, own: &[Site], chosen: &[Component]) -> Observed {
    let client = &hub.cluster.client;
    let mut seen = Observed {
        server: read::server(client).await,
        now: host::clock().now(),
        place: hub.place.clone(),
        deployments: Seen::Absent,
        pods: Seen::Absent,
        settings: Vec::new(),
        webhooks: Vec::new(),
        credentials: Vec::new(),
        sites: Vec::new(),
        unread: Vec::new(),
    };
    if seen.server.is_err() {
        return seen;
    }
    let is_chosen = |component| chosen.is_empty() || chosen.contains(&component);
    let charts = Component::ALL
        .into_iter()
        .filter(|it| is_chosen(*it))
        .map(|it| it.package().chart);
    let managers =
        is_chosen(Component::SiteRecovery).then_some(farshore_chart::MANAGER_CONTROL_PLANE);
    let ours = format!(
        "labelSelector={CHART}+in+({})",
        Vec::from_iter(charts.chain(managers)).join(",")
    );
    let settings = SETTINGS.map(async |(component, _, plural)| {
        let api = format!("/apis/{}", Component::package(component).api);
        // RBAC also forbids a kind that does not exist. Every user may read the discovery.
        match is_chosen(component) && !read::get(client, &api).await.is_absent() {
            true => read::list(client, &format!("{api}/{plural}")).await,
            false => Seen::Absent,
        }
    });
    let (deployments, pods) = (
        format!("/apis/apps/v1/deployments?{ours}"),
        format!("/api/v1/pods?{ours}"),
    );
    (seen.deployments, seen.pods, seen.settings) = futures::join!(
        read::list(client, &deployments),
        read::list(client, &pods),
        join_all(settings)
    );

    let tried = references(&seen)
        .into_iter()
        .map(|it| credential(client, it));
    let (webhooks, tried) = futures::join!(webhooks(client, &seen), join_all(tried));
    let mut sites = Vec::new();
    for (credential, client) in &tried {
        let is_replaced = own.iter().any(|site| site.place.name == credential.site);
        if credential.component == Component::SiteRecovery
            && !is_replaced
            && let (Some(client), Some(Ok(server))) = (client, &credential.server)
        {
            let place = Place::new(&credential.site, Some(&credential.site));
            sites.push(site_state(&seen, place, client, Some(server.clone())));
        }
    }
    for Site { place, cluster } in own {
        sites.push(site_state(&seen, place.clone(), &cluster.client, None));
    }
    let (sites, unread) = futures::join!(join_all(sites), unread(client, &seen, &tried));
    let unread = Vec::from_iter(unread.into_iter().chain(unread_by_ramen(own, &sites).await));
    Observed {
        unread,
        webhooks,
        sites,
        credentials: tried.into_iter().map(|it| it.0).collect(),
        ..seen
    }
}

/// Site Recovery and Testudo compare the sites from the hub, with their stored credentials.
async fn unread(
    hub: &Client,
    seen: &Observed,
    tried: &[(Credential, Option<Client>)],
) -> Vec<Unread> {
    let asked = tried.iter().map(async |(credential, client)| {
        let mut zones = seen.of_kind("ProtectionZone").iter();
        let home = match (credential.component, &credential.server) {
            (Component::SiteRecovery, Some(Ok(_))) => zones.find(|it| name(it) == credential.scope),
            (Component::Testudo, Some(Ok(_))) => seen.operator(Component::Testudo),
            _ => None,
        };
        let rules = kinds::rules(hub, namespace(home?)).await;
        kinds::observe(&credential.site, client.as_ref()?, None, &rules).await
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Ramen's operator reads its own site, as its ServiceAccount.
async fn unread_by_ramen(own: &[Site], states: &[SiteState]) -> Vec<Unread> {
    let asked = own.iter().map(async |Site { place, cluster }| {
        let states = states.iter().filter(|it| it.place.name == place.name);
        let mut workloads = states.flat_map(|it| &it.workloads);
        let operator = workloads.find(|it| it.0 == RAMEN_OPERATOR)?.1.present()?;
        let (home, pod) = (namespace(operator), &operator["spec"]["template"]["spec"]);
        let account = text(&pod["serviceAccountName"]);
        let user = format!("system:serviceaccount:{home}:{account}");
        let rules = kinds::rules(&cluster.client, home).await;
        kinds::observe(&place.name, &cluster.client, Some(&user), &rules).await
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Component, site, scope and source of each credential. Plans that share one name it once.
fn references(seen: &Observed) -> BTreeSet<(Component, &str, &str, Source)> {
    let mut found = BTreeSet::new();
    for zone in seen.of_kind("ProtectionZone") {
        let sites = credentials::of_sites(zone).into_iter();
        found.extend(
            sites.map(|(site, source)| (Component::SiteRecovery, site, name(zone), source)),
        );
    }
    for plan in seen.of_kind("RecoveryPlan") {
        let (sites, home) = (
            credentials::of_sites(plan).into_iter(),
            farshore_common::object::namespace(plan),
        );
        found.extend(sites.map(|(site, source)| (Component::Plans, site, home, source)));
    }
    for (engine, kind) in credentials::CLUSTER_KINDS {
        let operator = seen.operator(engine);
        for cluster in seen.of_kind(kind).iter().filter(|_| operator.is_some()) {
            let source = credentials::of_cluster(engine, cluster, operator);
            found.extend(source.map(|source| (engine, name(cluster), "", source)));
        }
    }
    found
}

async fn credential(
    hub: &Client,
    (component, site, scope, source): (Component, &str, &str, Source),
) -> (Credential, Option<Client>) {
    let secret = match source.path() {
        Some(path) => read::get(hub, &path).await,
        None => Seen::Absent,
    };
    let mut credential = Credential {
        component,
        site: site.into(),
        scope: scope.into(),
        source: source.to_string(),
        expires: secret
            .unknown()
            .cloned()
            .map_or(Seen::Absent, Seen::Unknown),
        server: None,
    };
    let Ok(file) = source
        .kubeconfig(secret.present().unwrap_or(&Value::Null))
        .map(Kubeconfig)
    else {
        return (credential, None);
    };
    credential.expires = Seen::Present(file.expires());
    let client = host::connector().connect(&file.0, "farshore-cli").await;
    credential.server = Some(match &client {
        Ok(client) => read::server(client).await,
        Err(why) => Err(Cause::new(CauseKind::Kubeconfig, why.to_string())),
    });
    (credential, client.ok())
}

async fn site_state(
    seen: &Observed,
    place: Place,
    client: &Client,
    known: Option<Server>,
) -> SiteState {
    let is_own = known.is_none();
    let server = match known {
        Some(server) => Ok(server),
        None => read::server(client).await,
    };
    let (mut workloads, mut pods) = (Vec::new(), Vec::new());
    let mut members = seen
        .of_kind("ProtectionZone")
        .iter()
        .flat_map(|zone| items(&zone["spec"]["clusters"]));
    if server.is_ok() && members.any(|it| text(&it["name"]) == place.name) {
        // By name: a zone's credential may not list them.
        let apps = format!("/apis/apps/v1/namespaces/{WORKLOAD_NAMESPACE}");
        for (title, path) in [("the workload manager", MANAGER), ("the node agent", AGENT)] {
            workloads.push((title, read::get(client, &format!("{apps}/{path}")).await));
        }
        let own = format!(
            "{}/{WORKLOAD_NAMESPACE}/pods?labelSelector={}",
            rest::NAMESPACES,
            labels::ZONE
        );
        pods.extend_from_slice(all(&read::list(client, &own).await));
    }
    if server.is_ok() && is_own && seen.operator(Component::Ramen).is_some() {
        let query = RAMEN_SITE.query();
        let found = match read::list(client, &format!("/apis/apps/v1/deployments?{query}")).await {
            Seen::Present(found) => found.into_iter().next().map_or(Seen::Absent, Seen::Present),
            other => other.map_into(Value::from),
        };
        workloads.push((RAMEN_OPERATOR, found));
        pods.extend_from_slice(all(
            &read::list(client, &format!("/api/v1/pods?{query}")).await
        ));
    }
    SiteState {
        place,
        is_own,
        server,
        workloads,
        pods,
    }
}

async fn webhooks(hub: &Client, seen: &Observed) -> Vec<Webhook> {
    let zones = seen.of_kind("ProtectionZone").iter().map(|zone| {
        let configuration = format!(
            "validatingwebhookconfigurations/site-recovery-manager-{}",
            name(zone)
        );
        (Component::SiteRecovery, namespace(zone), configuration)
    });
    let plans = seen.operator(Component::Plans).map(|operator| {
        let configuration = format!(
            "mutatingwebhookconfigurations/{}",
            farshore_plan_api::OPERATOR
        );
        (Component::Plans, namespace(operator), configuration)
    });
    let asked = zones
        .chain(plans)
        .map(async |(component, home, configuration)| {
            let failure = match read::get(hub, &format!("{WEBHOOKS}/{configuration}")).await {
                Seen::Present(_) => read::look(webhook::failure(hub, component, home)).await,
                other => other.map_into(|_| None),
            };
            Webhook {
                component,
                namespace: home.into(),
                failure,
            }
        });
    join_all(asked).await
}
