//! Reads and writes the Velero installation of a Cluster with `veleroInstall`.

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_common::object::{owners, uid};
use farshore_common::projection::Pod;
use farshore_common::{ObjectRef, Seen, object};
use farshore_runtime::frame::Objects;
use farshore_testudo_api::operation::OperationState;
use farshore_testudo_api::{Cluster, DisasterOperation};
use farshore_testudo_core::cluster::Probe;
use farshore_testudo_core::kinds;
use farshore_testudo_core::velero_install::manifests::{
    ACCOUNT, CRD_JOB, DOCKER_CONFIG, OWNER, PULL_SECRET, SERVER,
};
use farshore_testudo_core::velero_install::{
    Observed, Parts, Step, is_enabled, is_running, runs_velero,
};
use kube::ResourceExt;
use serde_json::Value;

use crate::{ClusterClient, Context, Result, Velero};

/// The Deployments that run Velero, except the one that the Cluster names.
pub(crate) async fn other_servers(remote: &ClusterClient) -> Result<Vec<ObjectRef>> {
    let other = |deployment: Value| {
        let (namespace, name) = (object::namespace(&deployment), object::name(&deployment));
        (runs_velero(&deployment) && (namespace != remote.namespace || name != SERVER))
            .then(|| ObjectRef::new("Deployment", namespace, name))
    };
    remote
        .json(kinds::DEPLOYMENT, "")
        .filter_map("", other)
        .await
}

pub(crate) async fn observe(cx: &Context, cluster: &Cluster, probe: &Probe) -> Observed {
    let mut seen = probe.installation();
    if seen.parts.is_absent() && is_enabled(cluster) && !seen.is_foreign() {
        let cx = cx.unwatched();
        let remote = cx.cluster(&cluster.name_any()).await;
        let read = async {
            seen.parts = Seen::Present(parts(&cx, &remote, cluster, seen.has_crds).await?);
            if !seen.server.is_null() && seen.changes_crds(cluster) {
                seen.others = other_servers(&remote).await?;
            }
            Result::<()>::Ok(())
        };
        if let Err(error) = read.await {
            seen.parts = Seen::Unknown(error.into());
        }
    }
    seen
}

async fn or_null(all: Objects<Value>, name: &str) -> Result<Value> {
    Ok(all.get(name).await?.unwrap_or_default())
}

async fn parts(
    cx: &Context,
    remote: &ClusterClient,
    cluster: &Cluster,
    has_crds: bool,
) -> Result<Parts> {
    let objects = |kind| remote.velero::<Value>(kind);
    let namespaces = remote.json(kinds::NAMESPACE, "");
    let mut parts = Parts {
        has_namespace: namespaces.get(&remote.namespace).await?.is_some(),
        account: or_null(objects(kinds::SERVICE_ACCOUNT), ACCOUNT).await?,
        binding: or_null(remote.json(kinds::CLUSTER_ROLE_BINDING, ""), ACCOUNT).await?,
        job: or_null(objects(kinds::JOB), CRD_JOB).await?,
        pull_secret: or_null(objects(kinds::SECRET), PULL_SECRET).await?,
        ..Parts::default()
    };
    if parts.job["status"]["active"].as_i64() > Some(0) {
        let job = uid(&parts.job);
        let own = |pod: Pod| owners(&pod).iter().any(|it| it.uid == job).then_some(pod);
        parts.job_pods = remote.velero(kinds::POD).filter_map("", own).await?;
    }
    let install = cluster.spec.velero_install.as_ref();
    if let Some(secret) = install.and_then(|install| install.pull_secret()) {
        let [credential] = cx.secret(secret, [DOCKER_CONFIG]).await?;
        parts.credential = Some(BASE64_STANDARD.encode(credential));
    }
    let owner = object::annotation(&parts.account, OWNER);
    if !owner.is_empty() && owner != cluster.name_any() {
        let other = cx.hub::<Cluster>().get(owner).await?;
        parts.other_owner = other.filter(is_enabled).map(|other| other.name_any());
    }
    for kind in [kinds::BACKUP, kinds::RESTORE]
        .into_iter()
        .filter(|_| has_crds)
    {
        let running =
            |o: Value| is_running(&o).then(|| format!("{} {}", kind.kind, object::name(&o)));
        parts
            .running
            .extend(objects(kind).filter_map("", running).await?);
    }
    // A failover needs Velero also between its Backup and its Restore.
    let running = |operation: DisasterOperation| {
        (operation.state() == OperationState::Running)
            .then(|| format!("DisasterOperation {}", operation.name_any()))
    };
    parts
        .running
        .extend(cx.hub().filter_map("", running).await?);
    Ok(parts)
}

pub(crate) async fn act(cx: &Context, cluster: &Cluster, steps: &[Step]) -> Result<()> {
    for step in steps {
        let remote = cx.cluster(&cluster.name_any()).await;
        match step {
            Step::Create(manifest) => _ = remote.of_manifest(manifest).create(manifest).await?,
            Step::Apply(manifest) => remote.of_manifest(manifest).ensure(manifest).await?,
            Step::Delete(kind, name) => remote.velero::<Value>(*kind).delete(name).await?,
        }
    }
    Ok(())
}
