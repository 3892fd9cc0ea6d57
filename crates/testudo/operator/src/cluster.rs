//! The reconciler of Clusters: probes each, and its Velero.

use std::time::Duration;

use farshore_common::object::{find, items};
use farshore_common::{Cause, CauseKind};
use farshore_runtime::kubeconfig::Stored;
use farshore_runtime::metrics::{Figures, labels};
use farshore_testudo_api::cluster::PERMISSIONS_COMPLETE;
use farshore_testudo_api::meta::annotations::{ENSURE_STORAGE, ENSURE_STORAGE_SOURCE};
use farshore_testudo_api::meta::finalizers;
use farshore_testudo_api::{Cluster, StorageRepository, velero};
use farshore_testudo_core::cluster::{Observed, Probe, decide, probe_failed, refused};
use farshore_testudo_core::modifiers::ClassKind;
use farshore_testudo_core::readiness::Fault;
use farshore_testudo_core::velero_install::decide as decide_installation;
use farshore_testudo_core::velero_install::manifests::{NODE_AGENT, SERVER};
use farshore_testudo_core::{kinds, sites};
use jiff::Timestamp;
use kube::ResourceExt;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::{
    ClusterClient, Context, ReconcileError, Requeue, Result, Velero, hub_copy, in_use, probe,
    served, storage, velero_install,
};

/// Longest time between probes while somebody waits for a change.
const SOON: Duration = Duration::from_secs(10);
/// The ServerStatusRequest by which Velero is asked.
const VERSION_REQUEST: &str = "testudo-version";

pub(crate) async fn reconcile(cx: &Context, mut cluster: Cluster) -> Result<Requeue> {
    let Some(users) = in_use::hold(cx, &mut cluster, finalizers::COMMON).await? else {
        withdraw(&cx.unwatched(), &cluster).await?;
        cx.remove_finalizer(&mut cluster, finalizers::COMMON)
            .await?;
        cx.disconnect(&cluster.name_any());
        return Ok(Requeue::Change);
    };
    let seen = observe(cx, &cluster, cluster.spec.velero_namespace()).await;
    let installed = match &seen.probed {
        Ok(probe) => Some(velero_install::observe(cx, &cluster, probe).await),
        Err(_) => None,
    };
    let failed = cx.failed_steps();
    let install = decide_installation(&cluster, installed.as_ref(), failed.as_ref(), cx.now());
    let (status, notes) = decide(&cluster, &seen, install.as_ref(), &users, cx.now());
    cx.write_status(&mut cluster, &status).await?;
    cx.publish(&cluster, &notes).await;
    if let Some(install) = &install {
        // The next status reports a failure. The probes go on at their own pace.
        cx.record_steps(&velero_install::act(cx, &cluster, &install.steps).await);
    }
    let interval = cx.settings().cluster_interval;
    let is_installing = install.is_some_and(|install| install.state.is_unsettled());
    if !cluster.is_ready() || !users.is_empty() {
        return Ok(Requeue::After(interval.min(SOON)));
    }
    ensure_storage(cx, &cluster).await?;
    Ok(Requeue::After(if is_installing {
        interval.min(SOON)
    } else {
        interval
    }))
}

/// A cluster that leaves keeps no key of an object store, provided that it answers.
async fn withdraw(cx: &Context, cluster: &Cluster) -> Result<()> {
    let uid = |cluster: &Cluster| cluster.status.as_ref().and_then(|s| s.cluster_uid.clone());
    let all = cx.hub::<Cluster>().list("").await?;
    // Under another name it is still in use.
    if uid(cluster).is_none()
        || all
            .iter()
            .filter(|other| uid(other) == uid(cluster))
            .count()
            > 1
    {
        return Ok(());
    }
    let remote = cx.cluster(&cluster.name_any()).await;
    for repository in cx.hub::<StorageRepository>().list("").await? {
        if let Err(why) = storage::withdraw_from(&remote, &repository.name_any()).await {
            cx.publish(cluster, &[storage::left_behind(&why)]).await;
            return Ok(());
        }
    }
    if let Err(error) = hub_copy::withdraw(&remote).await {
        tracing::warn!(cluster = remote.name, %error, "cannot remove the hub's copy");
    }
    Ok(())
}

async fn observe(cx: &Context, cluster: &Cluster, namespace: &str) -> Observed {
    let name = cluster.name_any();
    let kubeconfig = probe::confirmed(cluster.is_ready(), || {
        crate::context::kubeconfig_of(cx, cluster)
    })
    .await;
    let (endpoint, token_expires) = kubeconfig
        .as_deref()
        .ok()
        .and_then(credential)
        .unwrap_or_default();
    let probed = async {
        let unusable = |why: Cause| Fault::new("ConfigError", why);
        let mut remote = cx
            .cluster_with(&name, kubeconfig.map_err(unusable)?)
            .await
            .map_err(|why| Fault::new("ConfigError", why))?;
        remote.namespace = namespace.into();
        let probed = probe::confirmed(cluster.is_ready(), || async {
            Ok::<_, Cause>(match cx.copies.refusal(cx, &remote).await? {
                Some(refusal) => Err(refused(&name, refusal)),
                None => Ok(ask(&remote, cluster).await?),
            })
        });
        let mut probed = probed.await.map_err(|why| probe_failed(cluster, why))??;
        let mut conditions = cluster.status.iter().flat_map(|it| &it.conditions);
        if conditions.any(|it| it.type_ == PERMISSIONS_COMPLETE) || cx.is_due(served::USUAL_AGE) {
            probed.granted = Box::pin(served::granted(&remote)).await;
        }
        Ok(probed)
    };
    Observed {
        endpoint,
        token_expires,
        probed: probed.await,
        copied: cx.copies.outcome(&name),
    }
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(Into::into)
}

/// The server of a kubeconfig's current context, and when its credential expires.
fn credential(kubeconfig: &[u8]) -> Option<(Option<String>, Option<Timestamp>)> {
    let stored = Stored::parse(kubeconfig).ok()?;
    Some((stored.server().ok(), stored.expires()))
}

async fn count(remote: &ClusterClient, kind: kinds::Kind) -> Result<i64> {
    Ok(remote.view::<IgnoredAny>(kind, "").list("").await?.len() as i64)
}

async fn missing_classes(remote: &ClusterClient, cluster: &Cluster) -> Result<Vec<String>> {
    let mut missing = Vec::new();
    let Some(site) = &cluster.spec.site else {
        return Ok(missing);
    };
    for (kind, listed) in [
        (ClassKind::Storage, kinds::STORAGE_CLASS),
        (ClassKind::Ingress, kinds::INGRESS_CLASS),
    ] {
        let named = sites::classes(site, kind);
        if named.is_empty() {
            continue;
        }
        let existing = remote.json(listed, "").list("").await?;
        let absent = named
            .values()
            .filter(|class| find(&existing, "", class).is_none());
        missing.extend(absent.map(|class| format!("{} {class}", listed.kind)));
    }
    Ok(missing)
}

async fn ask(remote: &ClusterClient, cluster: &Cluster) -> Result<Probe> {
    let system = remote
        .json(kinds::NAMESPACE, "")
        .require("kube-system")
        .await?;
    let mut probed = Probe {
        version: text(&remote.at("/version").await?.unwrap_or_default()["gitVersion"]),
        uid: text(&system["metadata"]["uid"]),
        nodes: count(remote, kinds::NODE).await?,
        namespaces: count(remote, kinds::NAMESPACE).await?,
        namespace: remote.namespace.clone(),
        missing_classes: missing_classes(remote, cluster).await?,
        ..Probe::default()
    };
    // The groups are asked first: one that is not served answers like a broken proxy.
    let groups = remote.at("/apis").await?.unwrap_or_default();
    let serves = |name: &str| items(&groups["groups"]).any(|group| group["name"] == name);
    probed.has_oadp = serves("oadp.openshift.io");
    if serves("velero.io") {
        probed.discovery = remote.at("/apis/velero.io/v1").await?.unwrap_or_default();
    }
    match remote.velero(kinds::DEPLOYMENT).get(SERVER).await {
        Ok(server) => {
            probed.server = server.unwrap_or_default();
            let agents = remote.velero(kinds::DAEMON_SET).get(NODE_AGENT).await?;
            probed.agents = agents.unwrap_or_default();
        }
        // The Role is where Velero is, which may be another namespace.
        Err(why) if why.0.kind == CauseKind::Forbidden => probed.denied = Some(why.into()),
        Err(why) => return Err(why),
    }
    if probed.server.is_null() {
        probed.others = velero_install::other_servers(remote).await?;
    }
    if probed.version_wanted(cluster) {
        probed.velero_version = velero_version(remote).await?;
    }
    Ok(probed)
}

/// Asks Velero for its version, or collects the answer.
async fn velero_version(remote: &ClusterClient) -> Result<Option<String>> {
    let requests = remote.velero::<Value>(kinds::SERVER_STATUS_REQUEST);
    match requests.get(VERSION_REQUEST).await? {
        Some(request) if request["status"]["phase"] == "Processed" => {
            requests.delete(VERSION_REQUEST).await?;
            Ok(text(&request["status"]["serverVersion"]).or(Some("unknown".into())))
        }
        Some(_) => Ok(None),
        None => {
            let metadata = json!({"name": VERSION_REQUEST});
            let request = json!({"apiVersion": velero::API_VERSION, "kind": "ServerStatusRequest", "metadata": metadata, "spec": {}});
            requests.create(&request).await.map(|_| None)
        }
    }
}

/// Makes the location that an annotation asks for.
async fn ensure_storage(cx: &Context, cluster: &Cluster) -> Result<()> {
    let Some(repository) = cluster.annotations().get(ENSURE_STORAGE) else {
        return Ok(());
    };
    let name = cluster.name_any();
    let source = cluster
        .annotations()
        .get(ENSURE_STORAGE_SOURCE)
        .unwrap_or(&name);
    cx.ensure_location(&cx.cluster(&name).await, repository, source)
        .await
        .map_err(ReconcileError::new)?;
    let annotations = json!({ENSURE_STORAGE: null, ENSURE_STORAGE_SOURCE: null});
    let done = json!({"metadata": {"annotations": annotations, "resourceVersion": cluster.resource_version()}});
    cx.hub::<Cluster>().merge(&name, &done).await
}

pub(crate) fn export_metrics(clusters: &[Cluster], figures: &mut Figures) {
    let of = |cluster: &Cluster| labels([("cluster", &cluster.name_any())]);
    let ready = clusters.iter().map(|c| (of(c), c.is_ready().into()));
    figures.gauge(
        "testudo_cluster_ready",
        "1 if the cluster is reachable and Velero is running",
        ready,
    );
    let expiry = |c: &Cluster| {
        Some((
            of(c),
            c.status.as_ref()?.token_expiration.as_ref()?.0.as_second(),
        ))
    };
    figures.gauge(
        "testudo_cluster_token_expiry_timestamp_seconds",
        "Expiry time of the cluster's token",
        clusters.iter().filter_map(expiry),
    );
}
