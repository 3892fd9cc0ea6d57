//! Which volume a claim gets, by its class, the volume that it names, and the volumes that were made by hand; and when
//! it may go.

use std::time::Duration;

use farshore_common::quantity;
use serde_json::{Value, json};

use crate::objects::{Objects, items, name_of, namespace_of, text};
use crate::simulators::{PROVISIONER, SELECTED_NODE};
use crate::simulators::{Sim, SimError, absent_is_fine};

/// The finalizer that keeps a claim while a pod uses it. The lab adds it with the binding.
const PROTECTION: &str = "kubernetes.io/pvc-protection";

/// What becomes of a claim that is not bound.
pub(in crate::simulators) enum Source {
    /// It is bound to this PersistentVolume.
    Existing(String),
    /// It gets a new one, with this reclaim policy.
    New(String),
    /// It waits.
    None,
}

pub(in crate::simulators) async fn source(sim: &Sim, claim: &Value) -> Result<Source, SimError> {
    let objects = |kind| Objects::new(&sim.client, kind, text(&claim["metadata"]["namespace"]));
    let (spec, annotations) = (&claim["spec"], &claim["metadata"]["annotations"]);
    let named = text(&spec["volumeName"]);
    if !named.is_empty() {
        let volume = objects("PersistentVolume").get(named).await?;
        if !volume.is_null() && is_free_for(&volume, claim) {
            return Ok(Source::Existing(named.into()));
        }
        if annotations["pv.kubernetes.io/bind-completed"] == "yes"
            && claim["status"]["phase"] != "Lost"
        {
            objects("PersistentVolumeClaim")
                .patch_status(claim, json!({ "phase": "Lost" }))
                .await?;
        }
        return Ok(Source::None);
    }
    let class_name = text(&spec["storageClassName"]);
    let size = |resources: &Value| quantity::bytes(text(&resources["storage"]));
    let fits = |volume: &&Value| {
        // Kubernetes binds a volume that is reserved for the claim whatever its class.
        let is_reserved = volume["spec"]["claimRef"]["name"] == name_of(claim);
        is_free_for(volume, claim)
            && (is_reserved || text(&volume["spec"]["storageClassName"]) == class_name)
            && size(&volume["spec"]["capacity"]) >= size(&spec["resources"]["requests"])
    };
    if let Some(volume) = objects("PersistentVolume")
        .list("")
        .await?
        .iter()
        .find(fits)
    {
        return Ok(Source::Existing(name_of(volume).into()));
    }
    if class_name.is_empty() {
        return Ok(Source::None);
    }
    let class = objects("StorageClass").get(class_name).await?;
    let placed = match annotations[SELECTED_NODE].as_str() {
        Some(node) => !objects("Node").get(node).await?.is_null(),
        None => class["volumeBindingMode"] != "WaitForFirstConsumer",
    };
    Ok(match placed && class["provisioner"] == PROVISIONER {
        true => Source::New(text(&class["reclaimPolicy"]).into()),
        false => Source::None,
    })
}

/// The finalizers of a claim, with or without its protection.
pub(in crate::simulators) fn finalizers(claim: &Value, protected: bool) -> Value {
    let others = items(&claim["metadata"]["finalizers"]).filter(|f| *f != PROTECTION);
    others
        .cloned()
        .chain(protected.then(|| PROTECTION.into()))
        .collect()
}

/// Lets a deleted claim go once no pod on a node uses it, or says when to look again.
pub(in crate::simulators) async fn release(
    sim: &Sim,
    claim: &Value,
) -> Result<Option<Duration>, SimError> {
    let objects = |kind| Objects::new(&sim.client, kind, namespace_of(claim));
    let uses = |pod: &Value| {
        pod["spec"]["nodeName"].is_string()
            && items(&pod["spec"]["volumes"])
                .any(|v| v["persistentVolumeClaim"]["claimName"] == name_of(claim))
    };
    // An instance of a VM has no pod in the lab.
    let attached = sim
        .storage
        .consumers(&sim.cluster, text(&claim["spec"]["volumeName"]));
    let attached = sim.runs_vms() && !attached.is_empty();
    if attached || objects("Pod").list("").await?.iter().any(uses) {
        return Ok(Some(Duration::from_millis(500)));
    }
    let patch = json!({ "metadata": { "uid": claim["metadata"]["uid"], "finalizers": finalizers(claim, false) } });
    absent_is_fine(
        objects("PersistentVolumeClaim")
            .patch(name_of(claim), patch)
            .await,
    )?;
    Ok(None)
}

/// Whether a volume is reserved for no other claim.
pub(in crate::simulators) fn is_free_for(volume: &Value, claim: &Value) -> bool {
    let reserved = &volume["spec"]["claimRef"];
    ["namespace", "name", "uid"].iter().all(|key| {
        reserved
            .get(key)
            .is_none_or(|own| *own == claim["metadata"][key])
    })
}
