//! Takes the disks from the replica of a deleted VM, so that its restore can use their names.
//!
//! The site does this, and not the hub, because only a site may write the records of its points.

use farshore_common::converge::{Decided, Pending, Reads, Write, after};
use farshore_common::kind::PERSISTENT_VOLUME_CLAIM as CLAIM;
use farshore_common::meta;
use farshore_common::object::{annotation, creation_time, is_deleted, label, name, phase, uid};
use farshore_site_recovery_api::meta::{annotations, finalizers, labels};
use farshore_site_recovery_api::restore_request::Retirement;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::restore::prevent_import;
use crate::drbd::options::Origin;
use crate::kinds::{DRBD_RESOURCE, VM};
use crate::points::undo::{self, Undo};

/// Whether a resource waits for [`carry_out`].
pub fn is_due(resource: &DRBDResource) -> bool {
    resource.metadata.deletion_timestamp.is_some()
        && meta::has_finalizer(&resource.metadata, finalizers::RETIREMENT)
}

/// Ends when the disks are deleted or in the undo point, and the resource has lost its finalizer.
pub fn carry_out(
    reads: &Reads,
    of: &DRBDResource,
    mirror: Option<&ProtectionGroup>,
    now: Timestamp,
) -> Decided<()> {
    let (home, own_name) = meta::namespace_and_name(&of.metadata);
    let live = reads.get::<DRBDResource>(DRBD_RESOURCE, home, own_name)?;
    let Some(live) = live.filter(is_due) else {
        return Ok(());
    };
    let mut writes = match &live.spec.retirement {
        Some(order) if holds(reads, &live, order)? => take_disks(reads, &live, order, mirror, now)?,
        _ => Vec::new(),
    };
    writes.extend(withdrawal(&live));
    Err(Pending::Write(writes))
}

/// The write that removes the finalizer, without which an order has no effect.
pub(crate) fn withdrawal(resource: &DRBDResource) -> Option<Write> {
    let all = resource.metadata.finalizers.as_ref()?;
    let others = Vec::from_iter(all.iter().filter(|it| *it != finalizers::RETIREMENT));
    let patch = json!({"metadata": {"finalizers": others}});
    let object = json!({"metadata": resource.metadata});
    (others.len() < all.len()).then(|| Write::patch(DRBD_RESOURCE, &object, patch))
}

/// Whether the restore has deleted the resource. If it was cancelled before that, the VM may have been unprotected since.
fn holds(reads: &Reads, resource: &DRBDResource, order: &Retirement) -> Decided<bool> {
    let (vm, deleted_at) = (resource.vm(), resource.metadata.deletion_timestamp.as_ref());
    let machine = reads.get::<Value>(VM, &vm.namespace, &vm.name)?;
    let has_own_disks = machine.is_some_and(|it| {
        annotation(&it, annotations::PROTECTED_BY).is_empty()
            && creation_time(&it) <= deleted_at.map(|at| at.0)
    });
    Ok(deleted_at <= Some(&order.until) && !has_own_disks)
}

/// The claim that has the VM's TPM and EFI state while it is not protected.
pub(crate) fn state_claim(resource: &DRBDResource) -> Option<String> {
    let mut all = resource.spec.options.volumes.clone().into_values();
    all.find_map(|it| match it.origin? {
        Origin::State { claim, .. } => Some(claim),
        Origin::ReadOnly { .. } => None,
    })
}

/// Ends with the writes that must be sent together with the removal of the finalizer.
fn take_disks(
    reads: &Reads,
    resource: &DRBDResource,
    order: &Retirement,
    mirror: Option<&ProtectionGroup>,
    now: Timestamp,
) -> Decided<Vec<Write>> {
    let claims = own_claims(reads, resource)?;
    let Some(point) = &order.undo_point else {
        make_way(reads, resource, &claims)?;
        let staying = claims.iter().filter(|it| !is_deleted(*it));
        after(staying.map(|it| Write::delete(CLAIM, it)))?;
        return Ok(Vec::new());
    };
    let undo = Undo {
        group: order.group.clone(),
        point: point.clone(),
        restored: order.point.clone(),
        cluster: resource.spec.cluster.clone(),
        disks: usize::try_from(order.disks).unwrap_or(0),
        partial: order.partial,
        retention: undo::retention(mirror),
        waived: false,
        now,
    };
    let bound = claims.iter().filter(|it| phase(*it) == "Bound");
    let bound = Vec::from_iter(bound.map(|it| name(it).to_owned()));
    // This retains the volumes at once, because the anchor may be all that keeps a deleted claim.
    let record = undo.begin(reads, resource, &bound)?;
    make_way(reads, resource, &claims)?;
    undo.take(reads, &record)?;
    Ok(vec![undo.unpin(resource)])
}

/// The backing claims that are known to be the replica's. A name alone is no proof.
fn own_claims(reads: &Reads, resource: &DRBDResource) -> Decided<Vec<Value>> {
    let home = meta::namespace(&resource.metadata);
    let request = meta::entry(&resource.metadata.labels, labels::PROTECTION_REQUEST_UID);
    let is_own = |claim: &Value| {
        let status = resource.status.as_ref();
        match status.and_then(|it| it.backing_uids.get(name(claim))) {
            Some(recorded) => recorded == uid(claim),
            None => request == Some(label(claim, labels::PROTECTION_REQUEST_UID)),
        }
    };
    let mut all = Vec::new();
    for volume in resource.spec.all_volumes() {
        let found = reads.get::<Value>(CLAIM, home, &volume.pvc_name)?;
        all.extend(found.filter(is_own));
    }
    Ok(all)
}

/// Ends when the claims can be deleted: DRBD is down, and CDI will not fill them again.
fn make_way(reads: &Reads, resource: &DRBDResource, claims: &[Value]) -> Decided<()> {
    if meta::has_finalizer(&resource.metadata, finalizers::DRBD_TEARDOWN) {
        let cause = "its node agent has not taken DRBD down";
        return Err(Pending::Waiting(cause.into()));
    }
    let home = meta::namespace(&resource.metadata);
    for claim in claims {
        prevent_import(reads, home, claim)?;
    }
    // The present state is on a replicated volume.
    let outdated = reads.get::<Value>(CLAIM, home, &state_claim(resource).unwrap_or_default())?;
    after(
        outdated
            .filter(|it| !is_deleted(it))
            .map(|it| Write::delete(CLAIM, &it)),
    )
}
