//! Carries placement's steps out.

use farshore_common::kind::{PERSISTENT_VOLUME_CLAIM, POD};
use farshore_common::quantity;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::meta::{annotations, components, finalizers, labels};
use farshore_site_recovery_core::placement::{
    NewAnchor, NewClaim, SELECTED_NODE, Step, inherited_labels,
};
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use crate::context::Context;

/// Runs the steps in order; stops at the first that fails. An object that exists already is read by the next reconcile.
pub async fn act(
    cx: &Context,
    resource: &DRBDResource,
    steps: &[Step],
) -> Result<(), ReconcileError> {
    let (namespace, mut metadata) = (
        resource.namespace().unwrap_or_default(),
        resource.metadata.clone(),
    );
    let (resources, claims) = (
        cx.beside(resource),
        cx.local::<Value>(PERSISTENT_VOLUME_CLAIM, &namespace),
    );
    let pods = cx.local::<Value>(POD, &namespace);
    for step in steps {
        match step {
            Step::AddFinalizer => {
                resources
                    .set_finalizer(&mut metadata, finalizers::PLACEMENT, true)
                    .await?
            }
            Step::RemoveFinalizer => {
                resources
                    .set_finalizer(&mut metadata, finalizers::PLACEMENT, false)
                    .await?
            }
            Step::Bind {
                node,
                address,
                hostname,
            } => {
                let mut patch = json!({"spec": {"nodeName": node, "local": {"nodeName": node, "address": address}}});
                if let Some(hostname) = hostname {
                    patch["metadata"]["annotations"] =
                        json!({annotations::NODE_HOSTNAME: hostname});
                }
                resources.patch(&mut metadata, patch).await?;
            }
            Step::CreateClaim(new) => _ = claims.create(&claim(resource, new)).await?,
            Step::GrowClaim { name, bytes } => {
                let size = json!({"spec": {"resources": {"requests": {"storage": quantity::text(*bytes)}}}});
                claims.merge(name, &size).await?;
            }
            Step::CreateAnchor(new) => {
                _ = pods
                    .create(&anchor(resource, new, &cx.config.anchor_image))
                    .await?
            }
            Step::DeleteAnchor { name, uid } => pods.delete_uid(name, uid).await?,
        }
    }
    Ok(())
}

fn owner(resource: &DRBDResource) -> Value {
    json!({
        "apiVersion": DRBDResource::api_version(&()), "kind": DRBDResource::kind(&()),
        "name": resource.name_any(), "uid": resource.uid(), "controller": true,
    })
}

fn claim(resource: &DRBDResource, new: &NewClaim) -> Value {
    let mut claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": new.name, "labels": inherited_labels(resource)},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "volumeMode": "Block",
            "storageClassName": new.storage_class,
            "resources": {"requests": {"storage": quantity::text(new.bytes)}},
        },
    });
    if new.owned {
        claim["metadata"]["ownerReferences"] = json!([owner(resource)]);
    } else {
        claim["metadata"]["annotations"] = json!({annotations::CREATED_FOR: resource.name_any()});
    }
    if let Some(node) = &new.selected_node {
        claim["metadata"]["annotations"][SELECTED_NODE] = json!(node);
    }
    claim
}

/// The pod that keeps the volumes attached to the node. It tolerates everything: where the disks
/// are, it must be. It asks for nothing else, so that the strictest pod security admits it:
/// not even for a user, which OpenShift chooses itself.
fn anchor(resource: &DRBDResource, new: &NewAnchor, image: &str) -> Value {
    let mut labels = inherited_labels(resource);
    labels.insert(labels::COMPONENT.into(), components::DRBD_ANCHOR.into());
    let named = || {
        new.claims
            .iter()
            .enumerate()
            .map(|(n, claim)| (format!("volume-{n}"), claim))
    };
    let volumes: Vec<Value> = named().map(|(volume, claim)| json!({"name": volume, "persistentVolumeClaim": {"claimName": claim}})).collect();
    let devices: Vec<Value> = named().map(|(volume, claim)| json!({"name": volume, "devicePath": format!("/dev/drbd-volumes/{claim}")})).collect();
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": new.name, "labels": labels, "ownerReferences": [owner(resource)]},
        "spec": {
            // Not spec.nodeName: only the scheduler binds claims that wait for their first consumer.
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
                {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [new.node]}]},
            ]}}},
            "tolerations": [{"operator": "Exists"}],
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": 1,
            "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [{
                "name": "anchor",
                "image": image,
                "resources": {"requests": {"cpu": "1m", "memory": "4Mi"}, "limits": {"memory": "16Mi"}},
                "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}},
                "volumeDevices": devices,
            }],
            "volumes": volumes,
        },
    })
}
