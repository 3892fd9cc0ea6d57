//! Open Cluster Management: a ManifestWork carries an object to a cluster, and a ManagedClusterView brings it back. Both lie
//! in the hub's namespace of that cluster, under the names that Ramen gives them.

use std::collections::BTreeSet;

use farshore_common::object::{is_deleted, items, name, text};
use farshore_common::{Cause, CauseKind, Seen};
use farshore_ramen_api::meta::labels::{CREATED_BY_RAMEN, MAINTENANCE_MODES};
use farshore_ramen_core::kinds::{self, Kind};
use farshore_runtime::frame::Objects;
use serde_json::{Value, json};

use super::{ClusterLink, RemoteObject, View};
use crate::{ReconcileError, Result};

fn works(link: &ClusterLink) -> Objects<Value> {
    link.frame.local(kinds::MANIFEST_WORK, link.cluster)
}

fn views(link: &ClusterLink) -> Objects<Value> {
    link.frame.local(kinds::VIEW, link.cluster)
}

fn work_name(object: &RemoteObject) -> String {
    let (name, drpc) = (
        &object.name,
        object.drpc.as_ref().map_or("", |(_, name)| name),
    );
    match object.kind {
        kinds::VRG => format!("{name}-{}-vrg-mw", object.namespace),
        kinds::NAMESPACE => format!("{drpc}-{name}-ns-mw"),
        kinds::MAINTENANCE_MODE => format!("{name}-mmode-mw"),
        _ => "drcconfig-mw".into(),
    }
}

fn view_name(object: &RemoteObject) -> String {
    match object.kind {
        kinds::VRG => format!("{}-{}-vrg-mcv", object.name, object.namespace),
        kind => format!("{}-{}-mcv", object.name, kind.kind.to_lowercase()),
    }
}

/// The label by which the works and views of a kind are found.
fn label_of(kind: Kind) -> String {
    match kind {
        kinds::MAINTENANCE_MODE => MAINTENANCE_MODES.into(),
        kind => format!("ramendr.openshift.io/{}", kind.kind.to_lowercase()),
    }
}

fn carrier(kind: Kind, name: String, object: &RemoteObject, spec: &Value) -> Value {
    let labels = json!({CREATED_BY_RAMEN: "true", label_of(object.kind): ""});
    json!({"apiVersion": kind.api_version, "kind": kind.kind, "metadata": {"name": name, "labels": labels, "annotations": object.annotations()}, "spec": spec})
}

fn is_true(object: &Value, type_: &str) -> bool {
    items(&object["status"]["conditions"])
        .any(|condition| condition["type"] == type_ && condition["status"] == "True")
}

/// A view keeps its last result when its cluster dies, so only the ManagedCluster tells whether that means anything.
async fn available(link: &ClusterLink<'_>) -> Result<Value, Cause> {
    let cluster = link
        .frame
        .local::<Value>(kinds::MANAGED_CLUSTER, "")
        .require(link.cluster)
        .await?;
    let state = if !is_true(&cluster, "ManagedClusterJoined") {
        "has not joined the hub"
    } else if !is_true(&cluster, "ManagedClusterConditionAvailable") {
        "is not Available"
    } else {
        return Ok(cluster);
    };
    let why = format!("ManagedCluster {} {state}", link.cluster);
    Err(Cause::new(CauseKind::Unreachable, why))
}

pub(super) async fn identity(link: &ClusterLink<'_>) -> Result<String, Cause> {
    let cluster = available(link).await?;
    let claim =
        items(&cluster["status"]["clusterClaims"]).find(|claim| claim["name"] == "id.k8s.io");
    claim
        .map(|claim| text(&claim["value"]).into())
        .ok_or("its ManagedCluster has no claim id.k8s.io".into())
}

pub(super) async fn view(link: &ClusterLink<'_>, object: &RemoteObject) -> Result<View, Cause> {
    available(link).await?;
    let (views, own) = (views(link), view_name(object));
    let (group, version) = object
        .kind
        .api_version
        .split_once('/')
        .unwrap_or(("", object.kind.api_version));
    let scope = json!({"apiGroup": group, "version": version, "kind": object.kind.kind, "namespace": object.namespace, "name": object.name});
    let pending = || View {
        seen: Seen::Unknown(
            format!(
                "ManagedClusterView {}/{own} has no result yet",
                link.cluster
            )
            .into(),
        ),
        pending: true,
    };
    let Some(mut view) = views.get(&own).await? else {
        views
            .create(&carrier(
                kinds::VIEW,
                own.clone(),
                object,
                &json!({"scope": scope}),
            ))
            .await?;
        return Ok(pending());
    };
    if !is_for(object, &view["spec"]["scope"]) {
        return Err(taken("ManagedClusterView", &own));
    }
    let conditions: Vec<Value> = items(&view["status"]["conditions"]).cloned().collect();
    let seen = match &conditions[..] {
        [] => return Ok(pending()),
        [one]
            if one["type"] == "Processing"
                && one["status"] == "True"
                && view["status"]["result"].is_object() =>
        {
            Seen::Present(view["status"]["result"].take())
        }
        [one] if one["reason"] == "GetResourceFailed" && is_not_found(text(&one["message"])) => {
            Seen::Absent
        }
        [one, ..] => {
            return Err(format!(
                "ManagedClusterView {}/{own} reports: {}",
                link.cluster,
                text(&one["message"])
            )
            .into());
        }
    };
    Ok(View {
        seen,
        pending: false,
    })
}

/// A view reports an absent object only in the text of its condition.
fn is_not_found(message: &str) -> bool {
    message.ends_with("not found")
        || message.contains("the server could not find the requested resource")
}

/// `a-b` in `c` and `a` in `b-c` give the same names.
fn is_for(object: &RemoteObject, named: &Value) -> bool {
    (text(&named["namespace"]), text(&named["name"])) == (&object.namespace, &object.name)
}

fn taken(kind: &str, name: &str) -> Cause {
    format!("{kind} {name} belongs to another application; recreate this DRPC with another name")
        .into()
}

pub(super) async fn sent(link: &ClusterLink<'_>, object: &RemoteObject) -> Seen<Value> {
    let own = work_name(object);
    match works(link).look(&own).await {
        Seen::Present(work) => match work["spec"]["workload"]["manifests"][0].clone() {
            mut manifest if is_for(object, &manifest["metadata"]) => {
                manifest["metadata"]["deletionTimestamp"] =
                    work["metadata"]["deletionTimestamp"].clone();
                Seen::Present(manifest)
            }
            _ => Seen::Unknown(taken("ManifestWork", &own)),
        },
        other => other,
    }
}

pub(super) async fn send(
    link: &ClusterLink<'_>,
    object: &RemoteObject,
    manifest: Value,
) -> Result<()> {
    let (works, own) = (works(link), work_name(object));
    let mut spec = json!({"workload": {"manifests": [manifest]}});
    if object.kind == kinds::NAMESPACE {
        spec["deleteOption"] = json!({"propagationPolicy": "Orphan"});
    }
    match works.get(&own).await? {
        None => works.create(&carrier(kinds::MANIFEST_WORK, own, object, &spec)).await.map(drop),
        Some(work) if is_deleted(&work) => Err(ReconcileError::new(format!("ManifestWork {}/{own} is still being deleted", link.cluster))),
        Some(work) if work["spec"]["workload"] == spec["workload"] => Ok(()),
        Some(work) => works.merge(&own, &json!({"metadata": {"resourceVersion": work["metadata"]["resourceVersion"]}, "spec": spec})).await,
    }
}

pub(super) async fn withdraw(link: &ClusterLink<'_>, object: &RemoteObject) -> Result<()> {
    works(link).delete(&work_name(object)).await
}

pub(super) async fn forget(link: &ClusterLink<'_>, object: &RemoteObject) -> Result<()> {
    match object.kind {
        kinds::NAMESPACE => withdraw(link, object).await,
        _ => views(link).delete(&view_name(object)).await,
    }
}

pub(super) async fn retain(
    link: &ClusterLink<'_>,
    kind: Kind,
    names: &BTreeSet<String>,
) -> Result<()> {
    for (carrier, pointer) in [
        (
            kinds::MANIFEST_WORK,
            "/spec/workload/manifests/0/metadata/name",
        ),
        (kinds::VIEW, "/spec/scope/name"),
    ] {
        // No class is ever sent.
        if carrier == kinds::MANIFEST_WORK && kind != kinds::MAINTENANCE_MODE {
            continue;
        }
        let objects = link.frame.unwatched().local::<Value>(carrier, link.cluster);
        for old in objects.list(&label_of(kind)).await? {
            if !is_deleted(&old)
                && old
                    .pointer(pointer)
                    .is_some_and(|carried| !names.contains(text(carried)))
            {
                objects.delete(name(&old)).await?;
            }
        }
    }
    Ok(())
}
