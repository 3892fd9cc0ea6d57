//! Reads the standby's cluster, and tries its admission. Nothing is stored there.

use std::collections::BTreeSet;

use farshore_common::object::{items, name, namespace, text};
use farshore_common::{Cause, CauseKind};
use farshore_testudo_core::application::Application;
use farshore_testudo_core::recoverable::{Admission, Api, Launch, Observed, Standby, Trial, kinds};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};

use super::AT_ONCE;
use super::reader::{Reader, namespaces};
use crate::{ClusterClient, Context};

pub(super) async fn read(
    cx: &Context,
    seen: &Observed<'_>,
    held: &Application,
) -> Result<Standby, Cause> {
    let cluster = cx.cluster(seen.target).await;
    let mut reader = Reader::new(cluster.clone());
    let own = namespaces(seen.instance);
    let mut standby = Standby {
        workloads: held.workloads.iter().map(|w| w.key(&w.namespace)).collect(),
        objects: reader
            .objects(seen.instance, Launch::all(held, seen.record))
            .await?,
        ..Standby::default()
    };
    for name in &own {
        let found = cluster.json(kinds::NAMESPACE, "").get(name).await?;
        standby.namespaces.extend(found);
    }
    let mut references = standby.objects.references();
    references.extend(seen.needs.source.iter().flat_map(|source| source.roles()));
    standby.absent = reader.absent(references, &standby.objects).await?;
    if !standby.objects.launches.is_empty() {
        Box::pin(read_for_pods(&mut reader, &own, &mut standby)).await?;
    }
    if let Some(backup) = &seen.needs.backup {
        standby.services = reader.any(kinds::SERVICE, &own).await?;
        if backup
            .missing(&standby.services)
            .any(|(_, ports)| !ports.is_empty())
        {
            standby.services = reader.any(kinds::SERVICE, &[""]).await?;
        }
        if !backup.apis.is_empty() {
            let groups = cluster.at("/apis").await?.unwrap_or_default();
            for api in &backup.apis {
                if !serves(&cluster, &groups, api).await? {
                    standby.unserved.push(api.clone());
                }
            }
        }
    }
    if let Some(source) = &seen.needs.source {
        let homes = source
            .bindings
            .iter()
            .map(|binding| binding.namespace.as_str());
        let (everywhere, homes): (Vec<_>, Vec<_>) = BTreeSet::from_iter(homes)
            .into_iter()
            .partition(|home| home.is_empty());
        let of_cluster = reader
            .list(kinds::CLUSTER_ROLE_BINDING, &everywhere)
            .await?;
        let of_namespaces = reader.list(kinds::ROLE_BINDING, &homes).await?;
        standby.bindings = of_cluster.zip(of_namespaces).map(|(a, b)| [a, b].concat());
    }
    standby.denied = reader.denied;
    Ok(standby)
}

/// What decides whether pods are admitted and scheduled.
async fn read_for_pods(
    reader: &mut Reader,
    own: &[&str],
    standby: &mut Standby,
) -> Result<(), Cause> {
    let cluster = reader.cluster.clone();
    let mut trials = Vec::new();
    for launch in &standby.objects.launches {
        trials.push(try_out(&cluster, launch).boxed());
    }
    standby.trials = stream::iter(trials).buffered(AT_ONCE).try_collect().await?;
    if standby
        .trials
        .iter()
        .any(|trial| trial.pod == Admission::Untried)
    {
        reader.deny("create pods (as a dry run)");
    }
    standby.quotas = reader.any(kinds::RESOURCE_QUOTA, own).await?;
    let limited = BTreeSet::from_iter(standby.quotas.iter().map(namespace));
    standby.pods = reader.any(kinds::POD, &Vec::from_iter(limited)).await?;
    standby.nodes = reader.list(kinds::NODE, &[""]).await?;
    standby.storage_classes = reader.any(kinds::STORAGE_CLASS, &[""]).await?;
    let mut volumes = Vec::new();
    for claim in &standby.objects.claims {
        let (all, volume) = (
            cluster.json(kinds::PERSISTENT_VOLUME, ""),
            text(&claim["spec"]["volumeName"]),
        );
        if claim["status"]["phase"] == "Bound" {
            volumes.push(async move { all.get(volume).await }.boxed());
        }
    }
    let volumes: Vec<Option<Value>> = stream::iter(volumes)
        .buffered(AT_ONCE)
        .try_collect()
        .await?;
    standby.volumes = volumes.into_iter().flatten().collect();
    Ok(())
}

async fn try_out(cluster: &ClusterClient, launch: &Launch) -> Result<Trial, Cause> {
    let workloads = cluster.json(launch.api, launch.namespace());
    let release = match workloads
        .dry_run_merge(name(&launch.object), &launch.release)
        .await
    {
        Ok(()) => None,
        Err(why) => Some(refusal(why)?),
    };
    let pod = launch.pod();
    let pod = match cluster
        .json(kinds::POD, launch.namespace())
        .dry_run_admitted(&pod)
        .await
    {
        Ok(admitted) => Admission::Admitted(admitted.unwrap_or(pod)),
        Err(why) if why.kind != CauseKind::Forbidden => Admission::Refused(refusal(why)?),
        Err(_) if !may_create_pods(cluster, launch.namespace()).await? => Admission::Untried,
        // Kubernetes marks a quota's refusal only in its message.
        Err(why) if why.to_string().contains("exceeded quota: ") => Admission::OverQuota(why),
        Err(why) => Admission::Refused(why),
    };
    Ok(Trial { pod, release })
}

/// The cause, if it is the API server's answer about the object.
fn refusal(why: Cause) -> Result<Cause, Cause> {
    match why.kind {
        CauseKind::Forbidden | CauseKind::Other => Ok(why),
        _ => Err(why),
    }
}

/// RBAC and admission both answer with 403.
async fn may_create_pods(cluster: &ClusterClient, namespace: &str) -> Result<bool, Cause> {
    let review = json!({
        "apiVersion": kinds::ACCESS_REVIEW.api_version,
        "kind": kinds::ACCESS_REVIEW.kind,
        "spec": {"resourceAttributes": {"verb": "create", "resource": "pods", "namespace": namespace}},
    });
    let answer = cluster
        .json(kinds::ACCESS_REVIEW, "")
        .dry_run_admitted(&review)
        .await?;
    Ok(answer.is_some_and(|answer| answer["status"]["allowed"] == true))
}

/// `groups` is the cluster's list of API groups.
async fn serves(cluster: &ClusterClient, groups: &Value, api: &Api) -> Result<bool, Cause> {
    // Asked first, since a version that is not served answers with a bare 404, as a proxy would.
    let is_listed = items(&groups["groups"]).any(|group| {
        group["name"] == api.group && items(&group["versions"]).any(|v| v["version"] == api.version)
    });
    if !is_listed {
        return Ok(false);
    }
    let served = cluster
        .at(&format!("/apis/{}/{}", api.group, api.version))
        .await?
        .unwrap_or_default();
    Ok(items(&served["resources"]).any(|resource| resource["name"] == api.plural))
}
