//! The probes of a workload cluster: each asked only when the one before passed.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::kind::{Kind, NODE, SECRET, SELF_ACCESS_REVIEW, kind};
use farshore_common::object::{self, items, text};
use farshore_common::{Cause, CauseKind, platform};
use farshore_runtime::failure::timed_out;
use farshore_runtime::frame::{ClusterClient, ClusterRef};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, labels};
use farshore_site_recovery_api::zone::ZoneCluster;
use farshore_site_recovery_core::kinds::DRBD_RESOURCE;
use farshore_site_recovery_core::zone::hand_over::Record;
use farshore_site_recovery_core::zone::nodes::Node;
use farshore_site_recovery_core::zone::permissions::Permission;
use farshore_site_recovery_core::zone::probe::{
    Answer, Apis, Credential, Facts, ProbeResults, Scc, judge,
};
use farshore_site_recovery_core::zone::{Claim, Cluster, Details, Fault, Site, lvms, toolkit};
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::authorization::v1::ResourceRule;
use k8s_openapi::api::core::v1::Namespace;
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::context::Zones;
use crate::{Result, credential};

const RULES_REVIEW: Kind = kind(
    "authorization.k8s.io/v1",
    "SelfSubjectRulesReview",
    "selfsubjectrulesreviews",
);
const MONITORING_GROUP: &str = "monitoring.coreos.com";
/// The name of the PodMonitor and the PrometheusRule in the manager's chart.
const MANAGER_MONITOR: &str = "site-recovery-manager";
/// The same in the workload chart.
const WORKLOAD_MONITOR: &str = "site-recovery-workload";
const SCC: Kind = kind(
    "security.openshift.io/v1",
    "SecurityContextConstraints",
    "securitycontextconstraints",
);

/// Questions to one API server at the same time.
const AT_ONCE: usize = 16;
/// Time for all questions about permissions.
const PERMISSIONS_LIMIT: Duration = Duration::from_secs(30);

/// A cluster's kubeconfig, and the client that it gave.
struct Connected {
    secret_version: Option<String>,
    kubeconfig: Vec<u8>,
    results: ProbeResults,
    client: Option<ClusterClient>,
}

pub fn reference(zone: &ProtectionZone, cluster: &ZoneCluster) -> ClusterRef {
    let at = &cluster.kubeconfig_secret_ref;
    ClusterRef::stored(&cluster.name, &zone.metadata, &at.name, &at.key)
}

/// The identity of a cluster that the zone has reached before.
pub fn known_uid<'a>(zone: &'a ProtectionZone, spec: &ZoneCluster) -> Option<&'a String> {
    let mut probed = zone.status.as_ref()?.clusters.iter();
    probed.find(|c| c.name == spec.name)?.cluster_uid.as_ref()
}

fn verdict(zone: &ProtectionZone, spec: &ZoneCluster, of: &ProbeResults) -> Result<Facts, Fault> {
    let namespace = zone.namespace().unwrap_or_default();
    judge(&spec.name, &namespace, &spec.kubeconfig_secret_ref.name, of)
}

async fn connect(zones: &Zones, zone: &ProtectionZone, spec: &ZoneCluster) -> Result<Connected> {
    let at = &spec.kubeconfig_secret_ref;
    let cluster = reference(zone, spec);
    if let Some(uid) = known_uid(zone, spec) {
        zones.expect_identity(cluster.clone(), uid);
    }
    let secret: Option<Value> = zones
        .local(SECRET, &zone.namespace().unwrap_or_default())
        .get(&at.name)
        .await?;
    let kubeconfig = cluster
        .kubeconfig
        .as_ref()
        .map_or(Ok(Vec::new()), |key| key.kubeconfig(secret.as_ref()));
    let (credential, client) = match &kubeconfig {
        Err(cause) => (Credential::Missing(cause.to_string()), None),
        Ok(kubeconfig) => match zones.cluster_with(cluster, kubeconfig.clone()).await {
            Ok(client) => (Credential::Usable, Some(client)),
            Err(cause) => (Credential::Invalid(cause.into()), None),
        },
    };
    let secret_version = secret.map(|secret| text(&secret["metadata"]["resourceVersion"]).into());
    Ok(Connected {
        secret_version,
        kubeconfig: kubeconfig.unwrap_or_default(),
        results: ProbeResults::new(credential),
        client,
    })
}

/// Probes a cluster. Returns what was found, and the client if there is one.
pub async fn look(
    zones: &Zones,
    zone: &ProtectionZone,
    spec: &ZoneCluster,
    namespace_uid: &str,
) -> Result<(Cluster, Option<ClusterClient>)> {
    let Connected {
        secret_version,
        kubeconfig,
        mut results,
        client,
    } = connect(zones, zone, spec).await?;
    let mut details = match &client {
        Some(client) => ask(client, namespace_uid, &zones.state.needed, &mut results).await,
        None => Details::default(),
    };
    results.needs_all =
        known_uid(zone, spec).is_none() && results.claim == Some(Answer::Given(Claim::Free));
    let probe = verdict(zone, spec, &results).and_then(|facts| {
        details.record.check_format(&spec.name)?;
        Ok(facts)
    });
    if let (Some(client), Ok(facts)) = (&client, &probe)
        && facts.openshift
        && let Some(loader) = zone.spec.module_loader.get(&spec.name)
        && toolkit::is_needed(loader, &details.os_images())
    {
        let streams = client.json(toolkit::IMAGE_STREAM, toolkit::NAMESPACE);
        let stream = streams.unwatched().look(toolkit::NAME).await;
        details.driver_toolkit = stream
            .present()
            .and_then(|stream| toolkit::images(stream, &details.os_images()));
    }
    let cluster = Cluster {
        name: spec.name.clone(),
        secret_resource_version: secret_version,
        not_after: credential::not_after(&kubeconfig),
        user: credential::account(&kubeconfig),
        uid: results.told_uid(),
        probe,
        details,
    };
    Ok((cluster, client))
}

/// Reads only the claim on a cluster and, if it is ours, whether what was installed may be removed.
pub async fn look_at_claim(
    zones: &Zones,
    zone: &ProtectionZone,
    spec: &ZoneCluster,
    namespace_uid: &str,
) -> Result<(Result<Claim, Fault>, Option<ClusterClient>)> {
    let Connected {
        results: mut looked,
        client,
        ..
    } = connect(zones, zone, spec).await?;
    looked.needs_all = true;
    // What a removal does not depend on counts as passed.
    looked.version = Some(Answer::Given(String::new()));
    looked.denied = Some(Answer::Given(Vec::new()));
    looked.apis = Some(Answer::Given(Apis {
        kubevirt: Some(String::new()),
        openshift: false,
    }));
    looked.uid = Some(Answer::Given(String::new()));
    looked.nodes = Some(Answer::Given((0, 0)));
    if let Some(client) = &client {
        looked.claim = Some(claim(client, namespace_uid).await.map(|(claim, _)| claim));
        if looked.claim == Some(Answer::Given(Claim::Held)) {
            looked.denied = Some(denied(client, &zones.state.needed).await);
        }
    }
    let judged = verdict(zone, spec, &looked);
    Ok((judged.map(|facts| facts.claim), client))
}

async fn ask(
    client: &ClusterClient,
    namespace_uid: &str,
    needed: &BTreeSet<Permission>,
    looked: &mut ProbeResults,
) -> Details {
    let mut details = Details::default();
    looked.version = Some(
        answer(client.at("/version").await)
            .map(|info| text(&info.unwrap_or_default()["gitVersion"]).into()),
    );
    if !matches!(looked.version, Some(Answer::Given(_))) {
        return details;
    }
    looked.denied = Some(denied(client, needed).await);
    match &looked.denied {
        Some(Answer::Given(denied)) if !denied.iter().any(Permission::is_essential) => {
            details.lacking.clone_from(denied)
        }
        _ => return details,
    }
    let mut has_lvms = false;
    let apis = answer(apis(client).await).map(|(apis, served, monitoring)| {
        has_lvms = served;
        details.monitoring_apis = monitoring;
        apis
    });
    if has_lvms {
        let all = client.cached().json(lvms::LVM_CLUSTER, "");
        details.lvm_clusters = Some(all.wake_on(&["/spec"]).look_if_served("").await);
    }
    let openshift = matches!(&apis, Answer::Given(apis) if apis.openshift);
    looked.apis = Some(apis);
    if openshift {
        looked.scc = Some(answer(scc(client).await));
    }
    let system = client.objects::<Namespace>("").require("kube-system").await;
    looked.uid = Some(answer(system).map(|ns| ns.uid().unwrap_or_default()));
    let nodes = client.cached().view(NODE, "").wake_on(&["/metadata/uid"]);
    let number = |n: usize| i32::try_from(n).unwrap_or(i32::MAX);
    looked.nodes = Some(
        answer(nodes.filter_map("", |n| Some(Node::of(&n))).await).map(|all| {
            details.nodes = all;
            details.nodes.sort_by(|a, b| a.name.cmp(&b.name));
            let ready = details.nodes.iter().filter(|node| node.ready);
            (number(ready.count()), number(details.nodes.len()))
        }),
    );
    looked.claim = Some(claim(client, namespace_uid).await.map(|(claim, record)| {
        details.record = record;
        claim
    }));
    details
}

async fn claim(client: &ClusterClient, namespace_uid: &str) -> Answer<(Claim, Record)> {
    let of = |ns: Namespace| crate::claim::read(&ns, namespace_uid);
    answer(client.objects("").get(WORKLOAD_NAMESPACE).await)
        .map(|found| found.map_or((Claim::Free, Record::default()), of))
}

/// Namespace and name of a zone's DRBDResources.
pub async fn replicas(client: &ClusterClient, zone: &str) -> Result<Vec<(String, String)>> {
    let resources = client.json(DRBD_RESOURCE, "");
    let of = |r: Value| Some((object::namespace(&r).into(), object::name(&r).into()));
    let selector = format!("{}={zone}", labels::ZONE);
    let mut all: Vec<(String, String)> = resources.filter_map_if_served(&selector, of).await?;
    all.sort();
    Ok(all)
}

/// What of `needed` is not allowed. Who may do everything is asked only that; and what is among the rules that the
/// server lists is not asked one by one, every minute.
async fn denied(client: &ClusterClient, needed: &BTreeSet<Permission>) -> Answer<Vec<Permission>> {
    let everything = Permission::new("*", "*", "*");
    let ask = async {
        if allowed(client, &everything, None).await? {
            return Ok(Vec::new());
        }
        // Only a saving: who may not ask this, or gets no answer, is asked for each right.
        let rules = rules(client).await.unwrap_or_default();
        let listed = |p: &Permission| rules.iter().any(|rule| p.is_allowed_by(rule));
        let others: Vec<Permission> = needed.iter().filter(|p| !listed(p)).cloned().collect();
        stream::iter(others)
            .map(|permission| async move {
                let allowed = allowed(client, &permission, None).await?;
                Result::<_>::Ok((!allowed).then_some(permission))
            })
            .buffered(AT_ONCE)
            .try_filter_map(|denied| std::future::ready(Ok(denied)))
            .try_collect()
            .await
    };
    answer(
        tokio::time::timeout(PERMISSIONS_LIMIT, ask)
            .await
            .unwrap_or_else(|_| Err(timed_out(PERMISSIONS_LIMIT).into())),
    )
}

/// The rules that hold in every namespace, as far as the server can list them. It lists those of one namespace with
/// them; no namespace is called `*`, so there are none.
async fn rules(client: &ClusterClient) -> Result<Vec<ResourceRule>> {
    let mut status = review(client, RULES_REVIEW, json!({"namespace": "*"})).await?;
    Ok(serde_json::from_value(status["resourceRules"].take()).unwrap_or_default())
}

async fn allowed(
    client: &ClusterClient,
    permission: &Permission,
    name: Option<&str>,
) -> Result<bool> {
    // A permission has the field names of a review's attributes.
    let mut spec = json!({"resourceAttributes": permission});
    spec["resourceAttributes"]["name"] = name.unwrap_or_default().into();
    Ok(review(client, SELF_ACCESS_REVIEW, spec).await?["allowed"] == true)
}

async fn review(client: &ClusterClient, kind: Kind, spec: Value) -> Result<Value> {
    let review = json!({"apiVersion": kind.api_version, "kind": kind.kind, "spec": spec});
    Ok(client.json(kind, "").create_new(&review).await?["status"].take())
}

/// The Prometheus Operator's kinds on the hub or a site. None without the permission for the objects of its chart, which
/// `zone-monitoring-access.yaml` grants on a site.
pub async fn monitoring_apis(client: &ClusterClient, site: &Site) -> Result<Vec<String>> {
    let groups = client.at("/apis").await?.unwrap_or_default();
    let name = match site {
        Site::Hub => MANAGER_MONITOR,
        Site::Cluster(_) => WORKLOAD_MONITOR,
    };
    monitoring_apis_among(client, &groups, name).await
}

async fn monitoring_apis_among(
    client: &ClusterClient,
    groups: &Value,
    name: &str,
) -> Result<Vec<String>> {
    // The 404 for a group that is not served is no Status, and would count as an error.
    if !items(&groups["groups"]).any(|group| group["name"] == MONITORING_GROUP) {
        return Ok(Vec::new());
    }
    let served = client
        .at(farshore_chart::MONITORING_API)
        .await?
        .unwrap_or_default();
    for resource in ["podmonitors", "prometheusrules"] {
        let permission = Permission::new(MONITORING_GROUP, resource, "patch");
        if !allowed(client, &permission, Some(name)).await? {
            return Ok(Vec::new());
        }
    }
    Ok(farshore_chart::api_versions(&served))
}

/// Also returns whether the cluster has LVMS, and its [`monitoring_apis`].
async fn apis(client: &ClusterClient) -> Result<(Apis, bool, Vec<String>)> {
    let groups = client.at("/apis").await?.unwrap_or_default();
    let find = |name: &str| items(&groups["groups"]).find(|group| group["name"] == name);
    let openshift = platform::is_openshift(&groups);
    let has_lvms = find(lvms::GROUP).is_some();
    let monitoring = monitoring_apis_among(client, &groups, WORKLOAD_MONITOR).await?;
    let with = |kubevirt: Option<String>| {
        (
            Apis {
                kubevirt,
                openshift,
            },
            has_lvms,
            monitoring,
        )
    };
    let Some(kubevirt) = find("kubevirt.io") else {
        return Ok(with(None));
    };
    let version = text(
        &kubevirt
            .get("preferredVersion")
            .unwrap_or(&kubevirt["versions"][0])["groupVersion"],
    );
    let resources = client
        .at(&format!("/apis/{version}"))
        .await?
        .unwrap_or_default();
    let served = ["virtualmachines", "virtualmachineinstances"]
        .iter()
        .all(|plural| items(&resources["resources"]).any(|r| r["name"] == *plural));
    Ok(with(served.then(|| version.into())))
}

async fn scc(client: &ClusterClient) -> Result<Scc> {
    let exists = client
        .json(SCC, "")
        .get_if_served("privileged")
        .await?
        .is_some();
    let permission = Permission::new(platform::OPENSHIFT_SECURITY, SCC.plural, "use");
    Ok(Scc {
        exists,
        usable: allowed(client, &permission, Some("privileged")).await?,
    })
}

fn answer<T>(result: Result<T, impl Into<Cause>>) -> Answer<T> {
    match result.map_err(Into::into) {
        Ok(value) => Answer::Given(value),
        Err(cause) => match cause.kind {
            CauseKind::Unauthorized => Answer::Unauthorized,
            CauseKind::Forbidden => Answer::Refused(cause.into()),
            CauseKind::InvalidCertificate => Answer::Untrusted(cause.into()),
            _ => Answer::Unreachable(cause.into()),
        },
    }
}
