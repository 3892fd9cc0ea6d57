//! Open Cluster Management: a ManifestWork carries an object to a cluster, and a ManagedClusterView brings it back. Both lie
//! in the hub's namespace of that cluster, under the names that Ramen gives them.

use std::collections::BTreeSet;

use farshore_common::names::{NAME_LIMIT, derived};
use farshore_common::object::{self, annotation, is_deleted, items, name, text, true_condition};
use farshore_common::{Cause, CauseKind, ObjectRef, Seen};
use farshore_ramen_api::meta::annotations::{DRPC_NAME, DRPC_NAMESPACE};
use farshore_ramen_api::meta::labels::{CREATED_BY_RAMEN, MAINTENANCE_MODES};
use farshore_ramen_core::drpc::Delivery;
use farshore_ramen_core::kinds::{self, Kind};
use farshore_ramen_core::migrate;
use farshore_runtime::frame::Objects;
use serde_json::{Value, json};

use super::{ClusterLink, IfExists, RemoteObject, View};
use crate::{ReconcileError, Result};

pub(super) fn works(link: &ClusterLink) -> Objects<Value> {
    link.frame.local(kinds::MANIFEST_WORK, link.cluster)
}

fn views(link: &ClusterLink) -> Objects<Value> {
    link.frame.local(kinds::VIEW, link.cluster)
}

fn cached(link: &ClusterLink, kind: Kind) -> Objects<Value> {
    link.frame.cached().local(kind, link.cluster)
}

/// A work from the cache, if it is there. Only this process writes its spec, and its status names the generation that it is for.
async fn look_at_work(link: &ClusterLink<'_>, name: &str) -> Seen<Value> {
    match cached(link, kinds::MANIFEST_WORK).look(name).await {
        Seen::Absent => works(link).look(name).await,
        seen => seen,
    }
}

fn work_name(object: &RemoteObject) -> String {
    let (name, drpc) = (
        &object.name,
        object.drpc.as_ref().map_or("", |(_, name)| name),
    );
    match object.kind {
        kinds::VRG => format!("{name}-{}-vrg-mw", object.namespace),
        kinds::VRG_TEST => format!("{name}-{}-vrgtest-mw", object.namespace),
        kinds::NAMESPACE => format!("{drpc}-{name}-ns-mw"),
        kinds::MAINTENANCE_MODE => format!("{name}-mmode-mw"),
        kinds::SECRET => format!("{name}-secret-mw"),
        _ => "drcconfig-mw".into(),
    }
}

/// The names that a view can have, RamenDR's first. Whichever exists is used.
pub(super) fn view_names(kind: Kind, namespace: &str, name: &str) -> [String; 2] {
    let (long, other) = (kind.kind.to_lowercase(), migrate::view_type(kind));
    let short = match kind.kind {
        "VolumeReplicationGroup" => "vrg",
        "VolumeReplicationGroupTest" => "vrgtest",
        "Namespace" => "ns",
        "DRClusterConfig" => "drcconfig",
        "MaintenanceMode" => "mmode",
        "NetworkFence" => "nf",
        "NetworkFenceClass" => "nfc",
        "StorageClass" => "sc",
        "VolumeReplicationClass" => "vrc",
        "VolumeGroupReplicationClass" => "vgrc",
        "VolumeSnapshotClass" => "vsc",
        "VolumeGroupSnapshotClass" => "vgsc",
        _ => &long,
    };
    let stem = match namespace {
        "" => name.to_owned(),
        _ => format!("{name}-{namespace}"),
    };
    [short, other.as_deref().unwrap_or(short)]
        .map(|type_| derived(&stem, &format!("-{type_}-mcv"), NAME_LIMIT))
}

async fn find_view(link: &ClusterLink<'_>, object: &RemoteObject) -> Result<Option<Value>> {
    let [own, other] = view_names(object.kind, &object.namespace, &object.name);
    // A view is itself a copy of any age, so a live read would prove no more than the cache.
    let views = cached(link, kinds::VIEW);
    match views.get(&own).await? {
        None if other != own => views.get(&other).await,
        found => Ok(found),
    }
}

/// The last result of an object's view, of any age. Null without one; no view is created.
pub(super) async fn last_shown(link: &ClusterLink<'_>, object: &RemoteObject) -> Result<Value> {
    let frame = link.frame.unwatched();
    let link = ClusterLink {
        frame: &frame,
        ..*link
    };
    let mut view = find_view(&link, object).await?.unwrap_or_default();
    Ok(view["status"]["result"].take())
}

/// Seconds between two reads of a new view by the view agent, whose default is 30. [`super::Polling`] changes those of DRPCs.
pub(super) fn interval(kind: Kind) -> u32 {
    match kind.kind {
        "VolumeReplicationGroup" | "DRClusterConfig" | "MaintenanceMode" | "NetworkFence" => 2,
        "VolumeReplicationGroupTest" => 5,
        _ => 10,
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

/// A view keeps its last result when its cluster dies, so only the ManagedCluster tells whether that means anything.
async fn available(link: &ClusterLink<'_>) -> Result<Value, Cause> {
    let cluster = link
        .frame
        .cached()
        .local::<Value>(kinds::MANAGED_CLUSTER, "")
        .require(link.cluster)
        .await?;
    let state = if true_condition(&cluster, "ManagedClusterJoined").is_none() {
        "has not joined the hub"
    } else if true_condition(&cluster, "ManagedClusterConditionAvailable").is_none() {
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
    let (views, found) = (views(link), find_view(link, object).await?);
    let [own, _] = view_names(object.kind, &object.namespace, &object.name);
    let own = found.as_ref().map_or(own, |view| name(view).into());
    let (group, version) = object
        .kind
        .api_version
        .split_once('/')
        .unwrap_or(("", object.kind.api_version));
    let scope = json!({"apiGroup": group, "version": version, "kind": object.kind.kind, "namespace": object.namespace, "name": object.name, "updateIntervalSeconds": interval(object.kind)});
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
    let Some(mut view) = found else {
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
    // RamenDR sets no interval. A view that stays slow still works.
    if view["spec"]["scope"]["updateIntervalSeconds"].is_null() {
        let patch = json!({"spec": {"scope": {"updateIntervalSeconds": interval(object.kind)}}});
        if let Err(error) = views.merge(&own, &patch).await {
            tracing::debug!(view = own, %error, "cannot shorten the interval");
        }
    }
    let conditions: Vec<Value> = items(&view["status"]["conditions"]).cloned().collect();
    let seen = match &conditions[..] {
        [] => return Ok(pending()),
        [one]
            if one["type"] == "Processing"
                && one["status"] == "True"
                && view["status"]["result"].is_object() =>
        {
            let mut shown = view["status"]["result"].take();
            migrate::open(object.kind, &mut shown);
            Seen::Present(shown)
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
    match look_at_work(link, &own).await {
        Seen::Present(work) => match carried(&work).clone() {
            mut manifest if is_for(object, &manifest["metadata"]) => {
                // RamenDR sends an empty one.
                manifest["status"] = Value::Null;
                manifest["metadata"]["deletionTimestamp"] =
                    work["metadata"]["deletionTimestamp"].clone();
                Seen::Present(manifest)
            }
            _ => Seen::Unknown(taken("ManifestWork", &own)),
        },
        other => other,
    }
}

fn carried(work: &Value) -> &Value {
    &work["spec"]["workload"]["manifests"][0]
}

/// The condition Applied, unless it is for an earlier spec. Old agents name no generation.
fn applied<'a>(work: &Value, holder: &'a Value) -> Option<&'a Value> {
    items(&holder["conditions"]).find(|condition| {
        let generation = &condition["observedGeneration"];
        condition["type"] == "Applied"
            && (generation.is_null() || *generation == work["metadata"]["generation"])
    })
}

fn reference(work: &Value) -> ObjectRef {
    ObjectRef::new("ManifestWork", object::namespace(work), name(work))
}

/// Why the work agent cannot apply a work. It puts the API server's words into the status of the manifest.
pub(super) fn refusal(work: &Value) -> Option<Cause> {
    let is_false = |condition: &&Value| condition["status"] == "False";
    let summary = applied(work, &work["status"]).filter(is_false)?;
    let detail = items(&work["status"]["resourceStatus"]["manifests"])
        .find_map(|manifest| applied(work, manifest).filter(is_false));
    let why = text(&detail.unwrap_or(summary)["message"]);
    Some(Cause::of(reference(work), format!("is not applied: {why}")))
}

pub(super) async fn delivery(link: &ClusterLink<'_>, object: &RemoteObject) -> Delivery {
    let work = look_at_work(link, &work_name(object)).await;
    let Some(work) = work.present() else {
        return Delivery::Done;
    };
    let pending = |state| Delivery::Pending(Cause::of(reference(work), state));
    match refusal(work) {
        _ if is_deleted(work) => {
            pending("is being deleted, but the work agent has not deleted its object")
        }
        Some(why) => Delivery::Refused(why),
        None if applied(work, &work["status"]).is_none() => {
            pending("has not been processed by the work agent")
        }
        None => Delivery::Done,
    }
}

pub(super) async fn send(
    link: &ClusterLink<'_>,
    object: &RemoteObject,
    manifest: Value,
    mode: IfExists,
) -> Result<()> {
    let (works, own) = (works(link), work_name(object));
    let mut spec = json!({"workload": {"manifests": [manifest]}});
    // Replication must outlast the hub, and so must its key.
    if [kinds::NAMESPACE, kinds::SECRET].contains(&object.kind) {
        spec["deleteOption"] = json!({"propagationPolicy": "Orphan"});
    }
    let work = look_at_work(link, &own).await.known()?;
    if mode == IfExists::Keep {
        let identifier = json!({"resource": object.kind.plural, "name": object.name});
        spec["manifestConfigs"] =
            json!([{"resourceIdentifier": identifier, "updateStrategy": {"type": "CreateOnly"}}]);
    } else if object.kind == kinds::NAMESPACE && work.is_some() {
        // A VRG's own namespace can be a protected one too, and then has one work for both.
        spec["manifestConfigs"] = Value::Null;
    }
    match work {
        None => works.create(&carrier(kinds::MANIFEST_WORK, own, object, &spec)).await.map(drop),
        Some(work) if object.drpc.is_some() && !is_for(object, &carried(&work)["metadata"]) => Err(taken("ManifestWork", &own).into()),
        Some(work) if is_deleted(&work) => Err(ReconcileError::new(format!("ManifestWork {}/{own} is still being deleted", link.cluster))),
        Some(work) if mode == IfExists::Keep || work["spec"]["workload"] == spec["workload"] => Ok(()),
        Some(work) => works.merge(&own, &json!({"metadata": {"resourceVersion": work["metadata"]["resourceVersion"]}, "spec": spec})).await,
    }
}

pub(super) async fn withdraw(link: &ClusterLink<'_>, object: &RemoteObject) -> Result<()> {
    works(link).delete(&work_name(object)).await
}

/// Whether a work or a view was made for another DRPC. RamenDR names none on those of namespaces.
fn is_of_another(carrier: &Value, object: &RemoteObject) -> bool {
    let owner = [DRPC_NAMESPACE, DRPC_NAME].map(|key| annotation(carrier, key));
    let is_own =
        |(namespace, name): &(String, String)| owner == [namespace.as_str(), name.as_str()];
    owner != ["", ""] && object.drpc.as_ref().is_some_and(|drpc| !is_own(drpc))
}

/// Deletes a work, and keeps its object. RamenDR does not always ask for that in advance.
async fn orphan(link: &ClusterLink<'_>, work: &Value) -> Result<()> {
    if is_deleted(work) {
        return Ok(());
    }
    let orphan = json!({"propagationPolicy": "Orphan"});
    if work["spec"]["deleteOption"] != orphan {
        let patch = json!({"spec": {"deleteOption": orphan}});
        works(link).merge(name(work), &patch).await?;
    }
    works(link).delete(name(work)).await
}

pub(super) async fn abandon(link: &ClusterLink<'_>, object: &RemoteObject) -> Result<()> {
    match works(link).get(&work_name(object)).await? {
        Some(work) => orphan(link, &work).await,
        None => Ok(()),
    }
}

pub(super) async fn forget(link: &ClusterLink<'_>, object: &RemoteObject) -> Result<()> {
    if object.kind == kinds::NAMESPACE
        && let Some(work) = works(link).get(&work_name(object)).await?
        && is_for(object, &carried(&work)["metadata"])
        && !is_of_another(&work, object)
    {
        orphan(link, &work).await?;
    }
    for own in BTreeSet::from(view_names(object.kind, &object.namespace, &object.name)) {
        if let Some(view) = views(link).get(&own).await?
            && is_for(object, &view["spec"]["scope"])
            && !is_of_another(&view, object)
        {
            views(link).delete(&own).await?;
        }
    }
    Ok(())
}

pub(super) async fn release(link: &ClusterLink<'_>, vrg: &RemoteObject) -> Result<()> {
    // RamenDR's copy of a Recipe.
    let recipe = format!("{}-{}-recipe-mw", vrg.name, vrg.namespace);
    if let Some(work) = works(link).get(&recipe).await? {
        let of = &carried(&work)["metadata"];
        let view = format!(
            "{}-{}-recipe-mcv",
            text(&of["name"]),
            text(&of["namespace"])
        );
        views(link).delete(&view).await?;
        orphan(link, &work).await?;
    }
    // These are of earlier specs, so the cache has them.
    let all = |kind| cached(link, kind).unwatched();
    let own = |carrier: Value| {
        let is_own = !annotation(&carrier, DRPC_NAME).is_empty() && !is_of_another(&carrier, vrg);
        is_own.then_some(carrier)
    };
    for work in all(kinds::MANIFEST_WORK).filter_map("", own).await? {
        if carried(&work)["kind"] == kinds::NAMESPACE.kind {
            orphan(link, &work).await?;
        }
    }
    for view in all(kinds::VIEW).filter_map("", own).await? {
        views(link).delete(name(&view)).await?;
    }
    Ok(())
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
        // Only this process creates them, so the cache has all.
        let objects = cached(link, carrier).unwatched();
        for old in objects.list(&label_of(kind)).await? {
            let object = RemoteObject::class(kind, old.pointer(pointer).map_or("", text));
            let is_ours = match carrier {
                kinds::VIEW => view_names(kind, "", &object.name).contains(&name(&old).into()),
                _ => work_name(&object) == name(&old),
            };
            if is_ours && !is_deleted(&old) && !names.contains(&object.name) {
                objects.delete(name(&old)).await?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_the_words_of_the_manifest_and_only_for_the_present_spec() {
        let failed = |message| json!([{"type": "Applied", "status": "False", "observedGeneration": 2, "message": message}]);
        let mut work = json!({
            "metadata": {"namespace": "west", "name": "w", "generation": 2},
            "status": {"conditions": failed("Failed"), "resourceStatus": {"manifests": [{"conditions": failed("it is forbidden")}]}},
        });
        let said = refusal(&work).map(String::from);
        assert_eq!(
            said.as_deref(),
            Some("ManifestWork west/w is not applied: it is forbidden")
        );
        work["metadata"]["generation"] = json!(3);
        assert_eq!(refusal(&work), None);
    }
}
