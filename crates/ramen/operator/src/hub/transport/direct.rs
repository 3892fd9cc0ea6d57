//! A cluster's API server, by the kubeconfig in the Secret of its name.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_common::object::{label, name, text};
use farshore_ramen_api::meta::labels::{CLUSTER_ACCESS, CREATED_BY_RAMEN};
use farshore_ramen_core::cluster::Unidentified;
use farshore_ramen_core::kinds::{self, Kind};
use farshore_common::CauseKind;
use farshore_runtime::frame::{Frame, Objects};
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::{Line, Parcel};
use crate::Result;

pub(in crate::hub) fn kubeconfig(
    frame: Frame,
    cluster: String,
) -> BoxFuture<'static, Result<Vec<u8>, String>> {
    Box::pin(async move {
        let namespace = &frame.process().namespace;
        let secret = frame
            .local::<Value>(kinds::SECRET, namespace)
            .require(&cluster)
            .await
            .map_err(|why| why.to_string())?;
        let file = secret["data"]["kubeconfig"]
            .as_str()
            .and_then(|file| BASE64_STANDARD.decode(file).ok());
        file.filter(|_| label(&secret, CLUSTER_ACCESS) == "true")
            .ok_or_else(|| format!("Secret {namespace}/{cluster} needs the key kubeconfig and the label {CLUSTER_ACCESS}=true; add them"))
    })
}

pub(super) async fn objects(line: &Line<'_>, parcel: &Parcel) -> Objects<Value> {
    line.frame
        .cluster(line.cluster)
        .await
        .json(parcel.kind, &parcel.namespace)
}

pub(super) async fn identity(line: &Line<'_>) -> Result<String, Unidentified> {
    let system = line
        .frame
        .cluster(line.cluster)
        .await
        .json(kinds::NAMESPACE, "")
        .require("kube-system")
        .await;
    system
        .map(|system| text(&system["metadata"]["uid"]).into())
        .map_err(|why| match why.0.kind == CauseKind::InvalidCertificate {
            true => Unidentified::Certificate(why.into()),
            false => Unidentified::Unreachable(why.into()),
        })
}

pub(super) async fn send(line: &Line<'_>, parcel: &Parcel, mut manifest: Value) -> Result<()> {
    let objects = objects(line, parcel).await;
    if parcel.kind == kinds::NAMESPACE {
        return match objects.get(&parcel.name).await? {
            Some(_) => Ok(()),
            None => objects.create(&manifest).await.map(drop),
        };
    }
    // An apply that leaves a field out does not clear what another manager has set, and a VRG may have been another hub's.
    for flag in ["prepareForFinalSync", "runFinalSync"]
        .iter()
        .filter(|_| parcel.kind == kinds::VRG)
    {
        manifest["spec"][flag] = json!(manifest["spec"][flag] == true);
    }
    objects.ensure(&manifest).await
}

pub(super) async fn retain(line: &Line<'_>, kind: Kind, names: &BTreeSet<String>) -> Result<()> {
    // Of the other kinds the hub sends none.
    if kind == kinds::MAINTENANCE_MODE {
        let objects = line.frame.cluster(line.cluster).await.json(kind, "");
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
