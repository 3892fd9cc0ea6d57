//! What VMs refer to beside their disks: read, and copied to where they shall run.

use farshore_common::Seen;
use farshore_common::digest;
use farshore_common::object::text;
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_core::needs::Need;
use farshore_site_recovery_core::protection::Found;
use farshore_site_recovery_core::{ownership, vm};
use serde_json::{Value, json};

/// Reads an object, and keeps only a hash of its content. A cluster that does not serve the kind has none.
pub async fn look_at(cluster: &ClusterClient, need: &Need) -> Seen<Found> {
    let objects = cluster.json(need.kind, &need.namespace);
    let found = |metadata: &Value, digest| Found {
        version: version(metadata),
        copied_from: metadata["annotations"][annotations::COPIED_FROM]
            .as_str()
            .map(Into::into),
        digest,
        metadata: has_metadata(metadata).then(|| {
            digest::of(&ownership::portable_metadata(
                &json!({"metadata": metadata}),
            ))
        }),
    };
    if !need.is_portable() && !need.is_image() {
        return objects
            .look_metadata(&need.name)
            .await
            .map(|metadata| found(&json!(metadata), None));
    }
    match objects.get_if_served(&need.name).await {
        Ok(Some(object)) if need.is_met_by(&object) => Seen::Present(found(
            &object["metadata"],
            Some(digest::of(&need.content(&object))),
        )),
        Ok(_) => Seen::Absent,
        Err(error) => Seen::Unknown(error.0),
    }
}

/// Whether an object with this `metadata` is an original, or a copy with its original's labels and annotations.
fn has_metadata(metadata: &Value) -> bool {
    let all = &metadata["annotations"];
    all[annotations::COPIED_FROM].is_null() || all[annotations::COPIED_METADATA] == "true"
}

fn version(metadata: &Value) -> String {
    format!(
        "{}/{}",
        text(&metadata["uid"]),
        text(&metadata["resourceVersion"])
    )
}

/// Gives the object on `to` the content of the one on `from`, unless it has changed since it was `seen`. With an
/// `origin`, it is marked as a copy; without, the one on `from` is. The content goes nowhere else.
pub async fn follow(
    from: &ClusterClient,
    need: &Need,
    to: &ClusterClient,
    seen: Option<&Found>,
    origin: Option<&str>,
    zone: &str,
    copies_metadata: bool,
) -> Result<(), ReconcileError> {
    let [originals, copies] = [from, to].map(|cluster| cluster.json(need.kind, &need.namespace));
    let Some(original) = originals.get_if_served(&need.name).await? else {
        return Ok(());
    };
    let live = copies.get_if_served(&need.name).await?;
    if live
        .as_ref()
        .map(|live| version(&live["metadata"]))
        .as_ref()
        != seen.map(|found| &found.version)
    {
        return Ok(());
    }
    // A copy that was made without labels and annotations takes none off its original, and loses none of its own.
    let with_metadata = copies_metadata && has_metadata(&original["metadata"]);
    let content = |object: &Value| {
        let mut content = need.content(object);
        if with_metadata && has_metadata(&object["metadata"]) {
            content["metadata"] = ownership::portable_metadata(object);
        }
        content
    };
    let mut new = content(&original);
    if let Some(origin) = origin {
        vm::label(&mut new, labels::ZONE, Some(zone));
        vm::annotate(&mut new, annotations::COPIED_FROM, Some(origin));
        if copies_metadata {
            vm::annotate(&mut new, annotations::COPIED_METADATA, Some("true"));
        }
    }
    let Some(live) = live else {
        (new["apiVersion"], new["kind"]) = (json!(need.kind.api_version), json!(need.kind.kind));
        new["metadata"]["name"] = json!(need.name);
        return copies.create(&new).await.map(drop);
    };
    let mut patch = farshore_common::merge_patch::difference(&content(&live), &new)
        .unwrap_or_else(|| json!({}));
    if origin.is_some() && !copies_metadata {
        patch["metadata"]["annotations"][annotations::COPIED_METADATA] = Value::Null;
    }
    patch["metadata"]["resourceVersion"] = live["metadata"]["resourceVersion"].clone();
    copies.merge(&need.name, &patch).await?;
    if origin.is_none()
        && let Some(written) = copies.get_if_served(&need.name).await?
        && content(&written) == new
    {
        // If this waited for the next reconcile, a second change until then would look like one on both sides.
        let origin = format!("{}/{}", to.name, version(&written["metadata"]));
        let metadata = json!({"uid": original["metadata"]["uid"], "annotations": {annotations::COPIED_FROM: origin}});
        let note = json!({"metadata": metadata});
        originals.merge(&need.name, &note).await?;
    }
    Ok(())
}

/// Copies an object, with this namespace, these labels and these annotations as its `metadata`. Its content goes
/// nowhere else. One that does not exist is left out.
pub async fn copy(
    from: &ClusterClient,
    need: &Need,
    to: &ClusterClient,
    mut metadata: Value,
) -> Result<(), ReconcileError> {
    let Some(mut copy) = from
        .json(need.kind, &need.namespace)
        .get_if_served(&need.name)
        .await?
    else {
        return Ok(());
    };
    metadata["name"] = json!(need.name);
    let there = to.json(
        need.kind,
        metadata["namespace"].as_str().unwrap_or_default(),
    );
    copy["metadata"] = metadata;
    there.ensure(&copy).await
}
