//! Reads an application from a workload cluster.

use farshore_common::Seen;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_core::application::{Application, WorkloadKind};
use farshore_testudo_core::instance::overlap::Contents;
use farshore_testudo_core::kinds;
use futures::future::BoxFuture;
use kube::api::ObjectMeta;
use serde::Deserialize;

use crate::{Context, Result};

/// How much of it is read.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Depth {
    /// Deployments and StatefulSets.
    Replicas,
    /// These and the pods, of which a standby should have none.
    Standby,
    /// All workloads, pods and PVCs.
    Pods,
}

/// What the instance selects in these namespaces; Unknown unless all of it could be read.
pub(crate) fn look<'a>(
    cx: &'a Context,
    cluster: &'a str,
    instance: &'a DisasterInstance,
    namespaces: &'a [String],
    depth: Depth,
) -> BoxFuture<'a, Seen<Application>> {
    Box::pin(async move {
        let read = read(cx, cluster, instance, namespaces, depth).await;
        read.map_or_else(|error| Seen::Unknown(error.into()), Seen::Present)
    })
}

async fn read(
    cx: &Context,
    cluster: &str,
    instance: &DisasterInstance,
    namespaces: &[String],
    depth: Depth,
) -> Result<Application> {
    let remote = cx.unwatched().cluster(cluster).await;
    let kinds: &[_] = match depth {
        Depth::Replicas | Depth::Standby => &WorkloadKind::SCALED,
        Depth::Pods => &WorkloadKind::ALL,
    };
    let mut application = Application::default();
    for namespace in namespaces {
        // To an API server the empty name means all namespaces.
        if namespace.is_empty() {
            continue;
        }
        let mut workloads = Vec::new();
        for &kind in kinds {
            let found = remote.json(kind.api(), namespace).list("").await?;
            workloads.extend(found.into_iter().map(|object| (kind, object)));
        }
        // The absence of pods counts only after their workloads were seen held.
        let pods = match depth {
            Depth::Replicas => Vec::new(),
            Depth::Standby | Depth::Pods => remote.json(kinds::POD, namespace).list("").await?,
        };
        application.add(instance.spec.label_selector.as_ref(), &workloads, &pods);
        if depth == Depth::Pods {
            application.add_claims(
                &remote
                    .json(kinds::PERSISTENT_VOLUME_CLAIM, namespace)
                    .list("")
                    .await?,
            );
        }
    }
    Ok(application)
}

/// The workloads, pods and PVCs of these namespaces, whoever selects them.
pub(crate) async fn contents(cx: &Context, cluster: &str, namespaces: &[String]) -> Seen<Contents> {
    let remote = cx.cluster(cluster).await;
    let mut all = Contents::default();
    for namespace in namespaces.iter().filter(|name| !name.is_empty()) {
        let workloads = WorkloadKind::ALL.map(WorkloadKind::api);
        for (kinds, found) in [
            (&workloads[..], &mut all.workloads),
            (&[kinds::POD][..], &mut all.pods),
            (&[kinds::PERSISTENT_VOLUME_CLAIM][..], &mut all.claims),
        ] {
            for &kind in kinds {
                match remote.json(kind, namespace).list("").await {
                    Ok(objects) => found.extend(objects),
                    Err(error) => return Seen::Unknown(error.into()),
                }
            }
        }
    }
    Seen::Present(all)
}

/// All namespaces of a cluster.
pub(crate) async fn namespaces(cx: &Context, cluster: &str) -> Seen<Vec<ObjectMeta>> {
    #[derive(Deserialize)]
    struct Namespace {
        metadata: ObjectMeta,
    }
    let all = cx
        .cluster(cluster)
        .await
        .view::<Namespace>(kinds::NAMESPACE, "")
        .look_all("")
        .await;
    all.map_into(|all| {
        all.into_iter()
            .map(|namespace| namespace.metadata)
            .collect()
    })
}
