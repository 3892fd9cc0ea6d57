//! A cluster's API server, by the kubeconfig in the Secret of its name.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_common::object::{label, name, text};
use farshore_ramen_api::meta::labels::{CLUSTER_ACCESS, CREATED_BY_RAMEN};

use farshore_common::{Cause, CauseKind, ObjectRef};
use farshore_ramen_core::kinds::{self, Kind};
use farshore_runtime::frame::{Frame, Objects};

use serde_json::{Value, json};

use super::{ClusterLink, IfExists, RemoteObject};
use crate::Result;

pub(in crate::hub) async fn kubeconfig(frame: &Frame, cluster: &str) -> Result<Vec<u8>, Cause> {
    let namespace = &frame.process().namespace;
    let secret = frame
        .local::<Value>(kinds::SECRET, namespace)
        .require(cluster)
        .await?;
    let file = secret["data"]["kubeconfig"]
        .as_str()
        .and_then(|file| BASE64_STANDARD.decode(file).ok());
    file.filter(|_| label(&secret, CLUSTER_ACCESS) == "true")
        .ok_or_else(|| {
            let secret = ObjectRef::new("Secret", namespace, cluster);
            let why =
                format!("{secret} needs the key kubeconfig and the label {CLUSTER_ACCESS}=true");
            Cause::new(CauseKind::Kubeconfig, why).about(secret)
        })
}

pub(super) async fn objects(link: &ClusterLink<'_>, object: &RemoteObject) -> Objects<Value> {
    link.frame
        .cluster(link.cluster)
        .await
        .json(object.kind, &object.namespace)
}

pub(super) async fn identity(link: &ClusterLink<'_>) -> Result<String, Cause> {
    let system = RemoteObject::class(kinds::NAMESPACE, "kube-system");
    let system = objects(link, &system).await.require(&system.name).await?;
    Ok(text(&system["metadata"]["uid"]).into())
}

pub(super) async fn send(
    link: &ClusterLink<'_>,
    object: &RemoteObject,
    mut manifest: Value,
    mode: IfExists,
) -> Result<()> {
    let objects = objects(link, object).await;
    if object.kind == kinds::NAMESPACE {
        return match objects.get(&object.name).await? {
            Some(_) if mode == IfExists::Keep => Ok(()),
            Some(_) => objects
                .merge(&object.name, &manifest)
                .await
                .map_err(|error| {
                    let namespace = ObjectRef::new("Namespace", "", &object.name);
                    error.0.about(namespace.on(link.cluster)).into()
                }),
            None => objects.create(&manifest).await.map(drop),
        };
    }
    // An apply that leaves a field out does not clear what another manager has set, and a VRG may have been another hub's.
    for flag in ["prepareForFinalSync", "runFinalSync"]
        .iter()
        .filter(|_| object.kind == kinds::VRG)
    {
        manifest["spec"][flag] = json!(manifest["spec"][flag] == true);
    }
    objects.ensure(&manifest).await
}

pub(super) async fn retain(
    link: &ClusterLink<'_>,
    kind: Kind,
    names: &BTreeSet<String>,
) -> Result<()> {
    // Of the other kinds the hub sends none.
    if kind == kinds::MAINTENANCE_MODE {
        let objects = link.frame.cluster(link.cluster).await.json(kind, "");
        for old in objects
            .list(&format!("{CREATED_BY_RAMEN}=true"))
            .await?
            .iter()
            .filter(|old| !names.contains(name(old)))
        {
            objects.delete(name(old)).await?;
        }
    }
    Ok(())
}
