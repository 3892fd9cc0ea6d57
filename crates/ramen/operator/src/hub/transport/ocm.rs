//! Open Cluster Management: a ManifestWork carries an object to a cluster, and a ManagedClusterView brings it back. Both lie
//! in the hub's namespace of that cluster, under the names that Ramen gives them.

use std::collections::BTreeSet;

use farshore_common::Seen;
use farshore_common::object::{is_deleted, items, name, text};
use farshore_ramen_api::meta::labels::{CREATED_BY_RAMEN, MAINTENANCE_MODES};
use farshore_ramen_core::kinds::{self, Kind};
use farshore_runtime::frame::Objects;
use serde_json::{Value, json};

use super::{Line, Parcel, Shown};
use crate::{ReconcileError, Result};

fn works(line: &Line) -> Objects<Value> {
    line.frame.local(kinds::MANIFEST_WORK, line.cluster)
}

fn views(line: &Line) -> Objects<Value> {
    line.frame.local(kinds::VIEW, line.cluster)
}

fn work_name(parcel: &Parcel) -> String {
    let (name, drpc) = (
        &parcel.name,
        parcel.drpc.as_ref().map_or("", |(_, name)| name),
    );
    match parcel.kind {
        kinds::VRG => format!("{name}-{}-vrg-mw", parcel.namespace),
        kinds::NAMESPACE => format!("{drpc}-{name}-ns-mw"),
        kinds::MAINTENANCE_MODE => format!("{name}-mmode-mw"),
        _ => "drcconfig-mw".into(),
    }
}

fn view_name(parcel: &Parcel) -> String {
    match parcel.kind {
        kinds::VRG => format!("{}-{}-vrg-mcv", parcel.name, parcel.namespace),
        kind => format!("{}-{}-mcv", parcel.name, kind.kind.to_lowercase()),
    }
}

/// The label by which the works and views of a kind are found.
fn label_of(kind: Kind) -> String {
    match kind {
        kinds::MAINTENANCE_MODE => MAINTENANCE_MODES.into(),
        kind => format!("ramendr.openshift.io/{}", kind.kind.to_lowercase()),
    }
}

fn carrier(kind: Kind, name: String, parcel: &Parcel, spec: &Value) -> Value {
    let labels = json!({CREATED_BY_RAMEN: "true", label_of(parcel.kind): ""});
    json!({"apiVersion": kind.api_version, "kind": kind.kind, "metadata": {"name": name, "labels": labels, "annotations": parcel.annotations()}, "spec": spec})
}

fn is_true(object: &Value, type_: &str) -> bool {
    items(&object["status"]["conditions"])
        .any(|condition| condition["type"] == type_ && condition["status"] == "True")
}

/// A view keeps its last result when its cluster dies, so only the ManagedCluster tells whether that means anything.
async fn available(line: &Line<'_>) -> Result<Value, String> {
    let cluster = line
        .frame
        .local::<Value>(kinds::MANAGED_CLUSTER, "")
        .require(line.cluster)
        .await
        .map_err(|why| why.to_string())?;
    match ["ManagedClusterJoined", "ManagedClusterConditionAvailable"]
        .into_iter()
        .find(|type_| !is_true(&cluster, type_))
    {
        Some(type_) => Err(format!("{type_} of its ManagedCluster is not True")),
        None => Ok(cluster),
    }
}

pub(super) async fn identity(line: &Line<'_>) -> Result<String, String> {
    let cluster = available(line).await?;
    let claim =
        items(&cluster["status"]["clusterClaims"]).find(|claim| claim["name"] == "id.k8s.io");
    claim
        .map(|claim| text(&claim["value"]).into())
        .ok_or("its ManagedCluster has no claim id.k8s.io".into())
}

pub(super) async fn view(line: &Line<'_>, parcel: &Parcel) -> Result<Shown, String> {
    available(line).await?;
    let (views, own) = (views(line), view_name(parcel));
    let (group, version) = parcel
        .kind
        .api_version
        .split_once('/')
        .unwrap_or(("", parcel.kind.api_version));
    let scope = json!({"apiGroup": group, "version": version, "kind": parcel.kind.kind, "namespace": parcel.namespace, "name": parcel.name});
    let pending = || Shown {
        seen: Seen::Unknown(format!(
            "ManagedClusterView {}/{own} has no result yet",
            line.cluster).into()), pending: true,
    };
    let Some(mut view) = views.get(&own).await.map_err(|why| why.to_string())? else {
        views
            .create(&carrier(
                kinds::VIEW,
                own.clone(),
                parcel,
                &json!({"scope": scope}),
            ))
            .await
            .map_err(|why| why.to_string())?;
        return Ok(pending());
    };
    if !is_for(parcel, &view["spec"]["scope"]) {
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
                "ManagedClusterView {}/{own} says: {}",
                line.cluster,
                text(&one["message"])
            ));
        }
    };
    Ok(Shown {
        seen,
        pending: false,
    })
}

fn is_not_found(message: &str) -> bool {
    message.ends_with("not found")
        || message.contains("the server could not find the requested resource")
}

/// `a-b` in `c` and `a` in `b-c` give the same names.
fn is_for(parcel: &Parcel, named: &Value) -> bool {
    (text(&named["namespace"]), text(&named["name"])) == (&parcel.namespace, &parcel.name)
}

fn taken(kind: &str, name: &str) -> String {
    format!("{kind} {name} is that of another application; give this DRPC another name")
}

pub(super) async fn sent(line: &Line<'_>, parcel: &Parcel) -> Seen<Value> {
    let own = work_name(parcel);
    match works(line).look(&own).await {
        Seen::Present(work) => match work["spec"]["workload"]["manifests"][0].clone() {
            mut manifest if is_for(parcel, &manifest["metadata"]) => {
                manifest["metadata"]["deletionTimestamp"] =
                    work["metadata"]["deletionTimestamp"].clone();
                Seen::Present(manifest)
            }
            _ => Seen::Unknown(taken("ManifestWork", &own).into()),
        },
        other => other,
    }
}

pub(super) async fn send(line: &Line<'_>, parcel: &Parcel, manifest: Value) -> Result<()> {
    let (works, own) = (works(line), work_name(parcel));
    let mut spec = json!({"workload": {"manifests": [manifest]}});
    if parcel.kind == kinds::NAMESPACE {
        spec["deleteOption"] = json!({"propagationPolicy": "Orphan"});
    }
    match works.get(&own).await? {
        None => works.create(&carrier(kinds::MANIFEST_WORK, own, parcel, &spec)).await.map(drop),
        Some(work) if is_deleted(&work) => Err(ReconcileError::new(format!("ManifestWork {}/{own} is still being deleted", line.cluster))),
        Some(work) if work["spec"]["workload"] == spec["workload"] => Ok(()),
        Some(work) => works.merge(&own, &json!({"metadata": {"resourceVersion": work["metadata"]["resourceVersion"]}, "spec": spec})).await,
    }
}

pub(super) async fn withdraw(line: &Line<'_>, parcel: &Parcel) -> Result<()> {
    works(line).delete(&work_name(parcel)).await
}

pub(super) async fn forget(line: &Line<'_>, parcel: &Parcel) -> Result<()> {
    match parcel.kind {
        kinds::NAMESPACE => withdraw(line, parcel).await,
        _ => views(line).delete(&view_name(parcel)).await,
    }
}

pub(super) async fn retain(line: &Line<'_>, kind: Kind, names: &BTreeSet<String>) -> Result<()> {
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
        let objects = line.frame.unwatched().local::<Value>(carrier, line.cluster);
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
