//! The clones of a recovery point that a restore reads, and the pod that attaches them to the node of the disks.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::kind::{PERSISTENT_VOLUME_CLAIM, POD};
use farshore_common::{meta, object};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd_resource::VolumeMode;
use farshore_site_recovery_core::drbd::restore::{ANNOTATION, CLONE_FOR, Phase, Restore};
use farshore_site_recovery_core::placement::{Mount, NewAnchor, NewClaim};
use serde_json::{Value, json};

use super::act::create;
use super::manifests::{self, Variant};
use crate::context::Context;

/// No event marks the expiry of a restore, or a raised quota.
const AGAIN: Duration = Duration::from_secs(5);

/// By name.
type Wanted = BTreeMap<String, Vec<Variant>>;

/// Keeps the clones of a resource's active restore, and no others. Returns when to look again.
pub(super) async fn follow(
    cx: &Context,
    resource: &DRBDResource,
) -> Result<Option<Duration>, ReconcileError> {
    let Some(stored) = Restore::of(resource).filter(|it| it.phase != Phase::Done) else {
        return Ok(None);
    };
    let mut next = stored.clone();
    let patch = if Restore::active(resource, cx.now()).is_some() {
        let provided = provide(cx, resource, wanted(cx, resource, &stored)).await;
        next.clone_error = provided.err().map(|error| error.to_string());
        if next == stored {
            return Ok(Some(AGAIN));
        }
        next.patch(resource)
    } else {
        provide(cx, resource, Default::default()).await?;
        next.phase = Phase::Done;
        let mut patch = next.patch(resource);
        if stored.phase != Phase::Written {
            patch["metadata"]["annotations"][ANNOTATION] = Value::Null;
        }
        patch
    };
    let name = meta::name(&resource.metadata);
    cx.beside(resource).merge(name, &patch).await?;
    Ok(Some(AGAIN))
}

/// The claims and the pod.
fn wanted(cx: &Context, resource: &DRBDResource, restore: &Restore) -> [Wanted; 2] {
    let mut pod = NewAnchor {
        name: restore.pod(resource),
        node: resource.spec.node_name.clone().unwrap_or_default(),
        claims: Vec::new(),
        mounts: BTreeMap::new(),
    };
    let mut claims = Wanted::new();
    for disk in &restore.disks {
        let claim = NewClaim {
            name: restore.claim(resource, disk),
            storage_class: disk.volume.storage_class.clone(),
            bytes: disk.claim_bytes,
            filesystem: disk.volume.volume_mode == VolumeMode::Filesystem,
            access_modes: Vec::new(),
            owned: true,
            // The scheduler then provisions a volume, where it would prefer an unused one of the class.
            selected_node: resource.spec.node_name.clone(),
        };
        let mut variants = manifests::claims(resource, &claim);
        for variant in &mut variants {
            variant.object["spec"]["dataSource"] = json!({"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": disk.snapshot});
        }
        if claim.filesystem {
            // Writable, because the file system has to replay its journal.
            pod.mounts.insert(claim.name.clone(), Mount::Filesystem);
        }
        pod.claims.push(claim.name.clone());
        claims.insert(claim.name, variants);
    }
    let variants = manifests::anchors(resource, &pod, &cx.config);
    [claims, Wanted::from([(pod.name, variants)])]
}

async fn provide(
    cx: &Context,
    resource: &DRBDResource,
    [claims, pods]: [Wanted; 2],
) -> Result<(), ReconcileError> {
    let (namespace, uid) = (
        meta::namespace(&resource.metadata),
        meta::uid(&resource.metadata),
    );
    let (selector, mut missing) = (format!("{CLONE_FOR}={uid}"), Vec::new());
    // Deletions first: the clones of an earlier restore count against the quota for as long as their pod exists.
    for (kind, mut wanted) in [(PERSISTENT_VOLUME_CLAIM, claims), (POD, pods)] {
        let objects = cx.local::<Value>(kind, namespace);
        for found in objects.list(&selector).await? {
            let name = object::name(&found);
            let is_useless = wanted.remove(name).is_none() || object::has_finished(&found);
            if is_useless && !object::is_deleted(&found) {
                objects.delete_uid(name, object::uid(&found)).await?;
            }
        }
        missing.push((objects, wanted));
    }
    for (objects, wanted) in missing {
        for mut variants in wanted.into_values() {
            for variant in &mut variants {
                variant.object["metadata"]["labels"][CLONE_FOR] = json!(uid);
            }
            create(cx, resource, &objects, variants).await?;
        }
    }
    Ok(())
}
