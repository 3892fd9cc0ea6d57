//! Reads the PVCs of a protection.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::kind::PERSISTENT_VOLUME;
use farshore_common::snapshot::is_named_after;
use farshore_common::storage::Volume;
use farshore_common::{Seen, object};
use farshore_runtime::frame::{ClusterClient, LONGEST_MEMORY};
use farshore_site_recovery_api::conditions::request::SHARED_STORAGE;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::names;
use farshore_site_recovery_core::kinds::VM;
use farshore_site_recovery_core::migrate;
use farshore_site_recovery_core::protection::manifest::volumes::{self, Fate, Planned};
use farshore_site_recovery_core::protection::{ClaimUser, Observed, STATE_LABEL, Side};
use farshore_site_recovery_core::protection::{
    disk_labels, is_changing_roles, removed_originals, replace_node, roles,
};
use futures::future::join_all;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use serde_json::Value;

use crate::hub::Clusters;
use crate::indexes::VM_BY_CLAIM;

/// Reads on both sides every claim that a VM, the request or a DRBDResource names, or would name.
pub async fn all(seen: &mut Observed, clusters: &Clusters, validating: bool) {
    let vm = seen.request.vm();
    let resource = names::drbd_resource(&seen.zone_namespace_uid, &vm);
    if validating || seen.request.all_volumes().any(volumes::is_state) {
        // A longer name is no label's value, so KubeVirt has no such claim either.
        if names::fits_label(&vm.name) {
            labelled(
                seen,
                clusters,
                &format!("{STATE_LABEL}={}", vm.name),
                |_| true,
            )
            .await;
        }
    }
    let mut wanted = state_claims(seen);
    // KubeVirt before 1.4 finds the state by this name.
    wanted.extend(validating.then(|| format!("{STATE_LABEL}-{}", vm.name)));
    wanted.extend(seen.request.all_volumes().map(|v| v.pvc.clone()));
    wanted.extend(removed_originals(seen));
    if let Some(old) = seen.request.leaving() {
        let metadata = names::metadata_pvc(&resource, seen.request.index_of(old));
        wanted.extend([old.pvc.clone(), names::frontend_pvc(&old.pvc), metadata]);
    }
    for side in seen.sides.values() {
        for planned in side.vm.present().into_iter().flat_map(volumes::plan) {
            let copied = planned
                .claim
                .as_ref()
                .filter(|_| planned.fate == Fate::Copied);
            wanted.extend(copied.map(|claim| volumes::copy_backing(&resource, claim)));
            wanted.extend(planned.claim);
        }
        let left = side
            .resource
            .present()
            .into_iter()
            .flat_map(|r| r.spec.all_volumes());
        wanted.extend(left.map(|v| v.pvc_name.clone()));
        wanted.extend(side.leaving().map(|v| v.pvc_name));
        if !side.pvcs.is_empty() {
            wanted.extend(side.pvcs.keys().cloned());
            wanted.insert(volumes::state_backing(&resource));
        }
    }
    read(seen, clusters, |_| wanted.clone()).await;
}

/// Reads the claims of the persistent state and the originals of removed copies on both sides, and with `sizes` the source's
/// disks, which may have been expanded. So may those of a former primary.
pub async fn in_use(seen: &mut Observed, clusters: &Clusters, sizes: bool) {
    let name = seen.request.spec.vm_name.clone();
    if migrate::request::may_have_unknown_state(&seen.request) && names::fits_label(&name) {
        labelled(seen, clusters, &format!("{STATE_LABEL}={name}"), |_| true).await;
    }
    let (mut on_both, source) = (state_claims(seen), seen.request.spec.source_cluster.clone());
    on_both.extend(removed_originals(seen));
    let disks: BTreeSet<String> = seen.request.all_volumes().map(|v| v.pvc.clone()).collect();
    let epoch = seen.request.status.as_ref().and_then(|s| s.role_epoch);
    let has_failed_over = epoch > Some(roles::FIRST_EPOCH) && !is_changing_roles(&seen.request);
    let wanted = |cluster: &str| match sizes && (cluster == source || has_failed_over) {
        true => &on_both | &disks,
        false => on_both.clone(),
    };
    read(seen, clusters, wanted).await;
    if sizes && disk_labels::is_due(seen) {
        read(seen, clusters, |_| disks.clone()).await;
    }
}

/// Adds the PersistentVolumes of the disks, if a replica could be on the primary's storage. Both sites' claims have the same
/// name, from which provisioners of folders make a path, and for which static volumes are reserved.
pub async fn volumes(seen: &mut Observed, clusters: &Clusters) {
    if clusters.len() < seen.sides.len() {
        return;
    }
    let request = &seen.request;
    let source = seen.sides.get(&request.spec.source_cluster);
    // A first write and a deletion wait for the comparison. A pair that replicates does not.
    let is_awaited = source
        .and_then(|it| it.resource.present())
        .is_some_and(|it| it.spec.options.staged)
        || request.status.iter().any(|it| it.joining.is_some())
        || request.leaving().is_some()
        || request.metadata.deletion_timestamp.is_some();
    // The address of a volume never changes, but its annotation and its reclaim policy do.
    let age = if is_awaited || request.condition(SHARED_STORAGE).is_some() {
        Duration::ZERO
    } else {
        LONGEST_MEMORY
    };
    let (mut bound, mut may_be_shared) = (Vec::new(), false);
    for (cluster, client) in clusters {
        let Some(side) = seen.sides.get_mut(cluster) else {
            continue;
        };
        side.has_all_volumes = true;
        for disk in request.all_volumes().chain(request.leaving()) {
            let found: Seen<PersistentVolumeClaim> = match side.pvcs.get(&disk.pvc) {
                Some(found) => found.clone(),
                None => {
                    let claims = client.objects(&request.spec.vm_namespace);
                    claims.unwatched().look(&disk.pvc).await
                }
            };
            if let Seen::Present(claim) = &found
                && let Some(spec) = &claim.spec
                && let Some(volume) = &spec.volume_name
            {
                may_be_shared |= spec.volume_mode.as_deref() != Some("Block")
                    || !is_named_after(volume, object::uid(&claim.metadata));
                bound.push((cluster, disk.pvc.clone(), volume.clone()));
            } else if request.volumes().contains(disk) {
                side.has_all_volumes = false;
            }
        }
    }
    let is_on_both = (clusters.keys()).all(|name| bound.iter().any(|(of, ..)| *of == name));
    if !may_be_shared || !is_on_both {
        return;
    }
    for (cluster, claim, name) in bound {
        let Some((client, side)) = clusters.get(cluster).zip(seen.sides.get_mut(cluster)) else {
            continue;
        };
        let volumes = client.view::<Volume>(PERSISTENT_VOLUME, "").max_age(age);
        match volumes.look(&name).await {
            Seen::Present(volume) => _ = side.volumes.insert(claim, volume),
            Seen::Unknown(cause) if is_awaited => *side = Side::unreachable(cause),
            Seen::Unknown(_) | Seen::Absent => side.has_all_volumes = false,
        }
    }
}

/// Adds every claim that a move to another node takes along or recreates.
pub async fn on_nodes(seen: &mut Observed, clusters: &Clusters) {
    let mut wanted = BTreeSet::from_iter(seen.sides.values().flat_map(replace_node::claims));
    wanted.extend(
        seen.request
            .all_volumes()
            .map(|v| names::frontend_pvc(&v.pvc)),
    );
    read(seen, clusters, |_| wanted.clone()).await;
}

/// Adds the PVCs with data that were made for the request and that it does not name any more. Those with an owner go with it.
pub async fn made(seen: &mut Observed, clusters: &Clusters) {
    let ours = format!(
        "{}={}",
        labels::PROTECTION_REQUEST_UID,
        seen.request.uid().unwrap_or_default()
    );
    labelled(seen, clusters, &ours, |claim| {
        claim.metadata.owner_references.is_none()
    })
    .await;
}

/// Adds the frontend and metadata PVCs. Those of a removed disk last as long as an anchor pod has them.
pub async fn owned(seen: &mut Observed, clusters: &Clusters) {
    let ours = format!("{}={}", labels::PROTECTION_REQUEST, seen.request.name_any());
    labelled(seen, clusters, &ours, |claim| {
        claim.metadata.owner_references.is_some()
    })
    .await;
}

/// Adds to the source's side the other VMs that name a claim of the request's. One that the cache lacks is noticed on its
/// site, when it opens the claim.
pub async fn users(source: &ClusterClient, seen: &mut Observed) {
    let vm = seen.request.vm();
    let Some(side) = seen.sides.get_mut(&source.name) else {
        return;
    };
    let of_vm = |other: Value| {
        let user = |planned: Planned| {
            Some(ClaimUser {
                claim: planned.claim.filter(|name| side.pvcs.contains_key(name))?,
                vm: object::name(&other).into(),
                writes: planned.fate != Fate::Copied,
            })
        };
        let users = volumes::plan(&other).into_iter().filter_map(user);
        (object::name(&other) != vm.name).then(|| Vec::from_iter(users))
    };
    let all = source.cached().unwatched().json(VM, &vm.namespace);
    let all = all.by(VM_BY_CLAIM, side.pvcs.keys());
    match all.look_some("", of_vm).await {
        Seen::Unknown(cause) => *side = Side::unreachable(cause),
        users => side.claim_users = users.map_into(|all| all.concat()),
    }
}

/// The two claims between which the label of the persistent state moves.
fn state_claims(seen: &Observed) -> BTreeSet<String> {
    let state = seen.request.all_volumes().filter(|v| volumes::is_state(v));
    let plain = seen.sides.values().filter_map(Side::plain_state_claim);
    state
        .map(|v| names::frontend_pvc(&v.pvc))
        .chain(plain)
        .collect()
}

async fn read(seen: &mut Observed, clusters: &Clusters, wanted: impl Fn(&str) -> BTreeSet<String>) {
    for (cluster, side) in &mut seen.sides {
        let Some(client) = clusters.get(cluster) else {
            continue;
        };
        let (claims, mut names) = (
            client.objects(&seen.request.spec.vm_namespace),
            wanted(cluster),
        );
        names.retain(|name| !side.pvcs.contains_key(name));
        let found = join_all(names.iter().map(|name| claims.look(name))).await;
        side.pvcs.extend(names.into_iter().zip(found));
    }
}

/// A side whose claims cannot be listed counts as unreadable: what is not found must not pass for absent.
async fn labelled(
    seen: &mut Observed,
    clusters: &Clusters,
    selector: &str,
    keep: fn(&PersistentVolumeClaim) -> bool,
) {
    for (cluster, side) in &mut seen.sides {
        let Some(client) = clusters.get(cluster) else {
            continue;
        };
        let found = client
            .objects(&seen.request.spec.vm_namespace)
            .look_all(selector)
            .await;
        if let Some(why) = found.unknown() {
            *side = Side::unreachable(why);
        }
        for claim in found
            .present()
            .into_iter()
            .flatten()
            .filter(|claim| keep(claim))
        {
            side.pvcs
                .entry(claim.name_any())
                .or_insert_with(|| Seen::Present(claim.clone()));
        }
    }
}
