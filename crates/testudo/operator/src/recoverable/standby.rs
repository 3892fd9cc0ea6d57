//! Reads the standby's cluster, and tries its admission. Nothing is stored there.

use std::collections::BTreeSet;

use farshore_common::kind::Kind;
use farshore_common::object::{name, namespace, phase};
use farshore_common::users::UserRanges;
use farshore_common::{Cause, CauseKind};
use farshore_runtime::needs::{is_openshift, unserved};
use farshore_testudo_api::DisasterInstance;
use farshore_testudo_core::application::Application;
use farshore_testudo_core::recoverable::{
    Admission, Launch, Needs, Observed, Standby, Trial, UnpermittedHooks, kinds,
};
use futures::try_join;
use serde_json::{Value, json};

use super::all;
use super::reader::{Reader, namespaces};
use crate::{ClusterClient, Context, served};

/// In two rounds of concurrent requests, so that a slow cluster is not taken for an unreachable one.
pub(super) async fn read(
    cx: &Context,
    seen: &Observed<'_>,
    held: &Application,
) -> Result<Standby, Cause> {
    let reader = &Reader::new(cx.cluster(seen.target).await);
    let (cluster, own) = (&reader.cluster, namespaces(seen.instance));
    let apis = Vec::from_iter(seen.needs.backup.iter().flat_map(|it| it.apis.clone()));
    let (objects, found, quotas, nodes, storage_classes, services, unserved, bindings) = try_join!(
        reader.objects(seen.instance, Launch::all(held, seen.record)),
        all(&own, |name| Box::pin(get(cluster, kinds::NAMESPACE, name))),
        reader.any(kinds::RESOURCE_QUOTA, &own),
        reader.list(kinds::NODE, &[""]),
        reader.any(kinds::STORAGE_CLASS, &[""]),
        services(reader, seen.needs, &own),
        unserved(cluster, &apis),
        bindings(reader, seen.needs),
    )?;
    let mut references = objects.references();
    references.extend(seen.needs.source.iter().flat_map(|source| source.roles()));
    let limited = Vec::from_iter(BTreeSet::from_iter(quotas.iter().map(namespace)));
    let bound = Vec::from_iter(
        objects
            .claims
            .iter()
            .filter(|claim| phase(claim) == "Bound"),
    );
    let has_ranges = (found.iter().flatten()).any(|it: &Value| UserRanges::read(it).is_some());
    let image_namespaces = objects.image_namespaces();
    let image_namespaces = Vec::from_iter(image_namespaces.iter().map(String::as_str));
    let (is_openshift, image_streams, all_namespaces, absent, trials, pods, volumes) = try_join!(
        async { Ok::<_, Cause>(has_ranges && is_openshift(cluster).await?) },
        reader.list(kinds::IMAGE_STREAM, &image_namespaces),
        all_namespaces(cluster, seen.needs),
        reader.absent(references, &objects),
        all(&objects.launches, |launch| Box::pin(try_out(
            cluster, launch
        ))),
        reader.any(kinds::POD, &limited),
        all(&bound, |claim| Box::pin(get(
            cluster,
            kinds::PERSISTENT_VOLUME,
            &claim.spec.volume_name
        ))),
    )?;
    if trials.iter().any(|trial| trial.pod == Admission::Untried) {
        reader.deny("create pods (as a dry run)");
    }
    Ok(Standby {
        lacks_exec: lacks_exec(cx, cluster, seen.instance, held).await?,
        namespaces: found.into_iter().flatten().collect(),
        all_namespaces,
        is_openshift,
        workloads: held.workloads.iter().map(|w| w.key(&w.namespace)).collect(),
        objects,
        trials,
        absent,
        storage_classes,
        image_streams,
        volumes: volumes.into_iter().flatten().collect(),
        nodes,
        quotas,
        pods,
        services,
        bindings,
        unserved,
        denied: reader.denied(),
    })
}

/// Whether a failover would run restore hooks, and may not.
async fn lacks_exec(
    cx: &Context,
    cluster: &ClusterClient,
    instance: &DisasterInstance,
    held: &Application,
) -> Result<Option<UnpermittedHooks>, Cause> {
    let hooked = held.workloads.iter().filter(|it| it.has_restore_hook());
    let namespaces = BTreeSet::from_iter(hooked.map(|it| it.namespace.as_str()));
    if namespaces.is_empty() {
        return Ok(None);
    }
    let settings = cx
        .hub::<DisasterInstance>()
        .get(name(&instance.metadata))
        .await?;
    let chosen = settings.and_then(|it| it.spec.run_restore_hooks);
    if chosen == Some(false) || served::may_exec(cluster, namespaces).await? {
        return Ok(None);
    }
    Ok(Some(UnpermittedHooks {
        are_required: chosen.is_some(),
    }))
}

/// A cluster-scoped object.
async fn get(cluster: &ClusterClient, kind: Kind, name: &str) -> Result<Option<Value>, Cause> {
    Ok(cluster.json(kind, "").get(name).await?)
}

async fn all_namespaces(cluster: &ClusterClient, needs: &Needs) -> Result<Vec<Value>, Cause> {
    if (needs.source.as_ref()).is_none_or(|source| source.user_ranges.is_empty()) {
        return Ok(Vec::new());
    }
    Ok(cluster.json(kinds::NAMESPACE, "").list("").await?)
}

async fn services(reader: &Reader, needs: &Needs, own: &[&str]) -> Result<Vec<Value>, Cause> {
    let Some(backup) = &needs.backup else {
        return Ok(Vec::new());
    };
    let there = reader.any(kinds::SERVICE, own).await?;
    if backup.missing(&there).any(|(_, ports)| !ports.is_empty()) {
        return reader.any(kinds::SERVICE, &[""]).await;
    }
    Ok(there)
}

async fn bindings(reader: &Reader, needs: &Needs) -> Result<Option<Vec<Value>>, Cause> {
    let mut homes = BTreeSet::new();
    if let Some(source) = &needs.source {
        homes.extend(
            source
                .bindings
                .iter()
                .map(|binding| binding.namespace.as_str()),
        );
    }
    let everywhere = Vec::from_iter(homes.take(""));
    let homes = Vec::from_iter(homes);
    let (of_cluster, of_namespaces) = try_join!(
        reader.list(kinds::CLUSTER_ROLE_BINDING, &everywhere),
        reader.list(kinds::ROLE_BINDING, &homes),
    )?;
    Ok(of_cluster.zip(of_namespaces).map(|(a, b)| [a, b].concat()))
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

async fn may_create_pods(cluster: &ClusterClient, namespace: &str) -> Result<bool, Cause> {
    let request = json!({"verb": "create", "resource": "pods", "namespace": namespace});
    served::may(cluster, request).await
}
