//! The writes on the point's site, as sequences of [`farshore_common::converge`]. Each is for one VM.

use farshore_common::converge::{Decided, Pending, Reads, Write, after, together};
use farshore_common::isolation::POLICY;
use farshore_common::kind::{
    CONFIG_MAP, Kind, NAMESPACE, PERSISTENT_VOLUME_CLAIM as CLAIM, SERVICE, SERVICE_ACCOUNT,
};
use farshore_common::meta;
use farshore_common::object::{is_deleted, is_owned_by, items, label, labels, name, text, uid};
use farshore_site_recovery_api::restore_request::{
    RESTORED_BY, RestorePhase, RestoredVm, StateRestore,
};
use farshore_site_recovery_api::{DRBDResource, RestoreRequest, names};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::manifests::is_state;
use super::{Manifests, Observed, target};
use crate::kinds::{DRBD_RESOURCE, VM};
use crate::needs;
use crate::placement::retirement;
use crate::points::clone::{self, DiskClone};
use crate::points::rebind::{self, Rebind};
use crate::points::record;

/// How long a pin keeps the point, so that it ends by itself if the hub is lost.
const PIN: SignedDuration = SignedDuration::from_hours(2);

fn clone_name(request: &RestoreRequest, entry: &RestoredVm, claim: &str) -> String {
    let disk = names::test_mark(&format!("{}/{claim}", entry.vm));
    format!(
        "restore-{}-{disk}",
        names::test_mark(meta::uid(&request.metadata))
    )
}

fn manifests<'a>(seen: &'a Observed, entry: &RestoredVm) -> Decided<Manifests<'a>> {
    seen.manifests(&entry.vm)
        .ok_or_else(|| Pending::Failed(format!("the point has lost its record of VM {}", entry.vm)))
}

/// Ends with the entry that names the volumes of the clones.
pub fn clone_disks(reads: &Reads, seen: &Observed, entry: &RestoredVm) -> Decided<RestoredVm> {
    let manifests = manifests(seen, entry)?;
    let volumes = together(
        manifests
            .claims(entry.state)
            .into_iter()
            .map(|(disk, claim)| {
                let clone = DiskClone {
                    name: clone_name(&seen.request, entry, name(&claim)),
                    labels: [(RESTORED_BY.into(), manifests.uid().into())].into(),
                    disk,
                    node: entry.node.clone(),
                    least_bytes: 0,
                    access_modes: items(&claim["spec"]["accessModes"])
                        .map(|it| text(it).into())
                        .collect(),
                    as_filesystem: is_state(disk) && entry.state == Some(StateRestore::Claim),
                };
                Ok((name(&claim).to_owned(), clone.provide(reads)?))
            }),
    )?;
    let mut done = entry.clone();
    done.volumes = volumes.into_iter().collect();
    Ok(done)
}

/// Ends when the halted VM exists. It is created last, so it never sees a part of its disks.
pub fn create(
    reads: &Reads,
    seen: &Observed,
    entry: &RestoredVm,
    dependencies: &[(Kind, Value)],
) -> Decided<RestoredVm> {
    let manifests = manifests(seen, entry)?;
    let (to, machine) = (manifests.target(), manifests.machine());
    if let Some(found) = reads.get::<Value>(VM, &to.namespace, &to.name)? {
        if label(&found, RESTORED_BY) != manifests.uid() {
            return Err(Pending::Waiting(format!(
                "another VM {to} was created meanwhile"
            )));
        }
        if manifests.is_copy() {
            complete_copy(reads, &manifests, &found)?;
        }
        return Ok(entry.clone());
    }
    let Some(namespace) = reads.get::<Value>(NAMESPACE, "", &to.namespace)? else {
        return Err(Write::Create(NAMESPACE, manifests.namespace()).into());
    };
    if !seen.may_enter(&entry.vm, &labels(&namespace)) {
        return Err(Pending::Waiting(format!(
            "another namespace {} was created meanwhile",
            to.namespace
        )));
    }
    let accounts = needs::of(&machine)
        .into_iter()
        .filter(|it| it.kind == SERVICE_ACCOUNT);
    let accounts = accounts.map(|it| {
        (
            it.kind,
            it.kind.manifest(json!({"metadata": {"name": it.name}})),
        )
    });
    let mut missing = Vec::new();
    for (kind, object) in dependencies.iter().cloned().chain(accounts) {
        // Production's policies would add to the one that isolates a copy.
        let is_wanted = ![SERVICE, POLICY].contains(&kind) || !manifests.is_copy();
        if is_wanted
            && reads
                .get::<Value>(kind, &to.namespace, name(&object))?
                .is_none()
        {
            missing.push(Write::Create(kind, manifests.place(object)));
        }
    }
    after(missing)?;
    together(manifests.claims(entry.state).into_iter().map(|(_, claim)| {
        let volume = entry.volumes.get(name(&claim)).cloned().unwrap_or_default();
        let from = (
            record::NAMESPACE.into(),
            clone_name(&seen.request, entry, name(&claim)),
        );
        Rebind {
            volume,
            from,
            to: claim,
        }
        .carry_out(reads)
    }))?;
    Err(Write::Create(VM, machine).into())
}

/// Gives a copy its NetworkPolicy, and has that and its claims deleted with it.
fn complete_copy(reads: &Reads, manifests: &Manifests, copy: &Value) -> Decided<()> {
    let (namespace, selector) = (
        manifests.target().namespace,
        format!("{RESTORED_BY}={}", manifests.uid()),
    );
    let owners = json!([VM.manifest(json!({"name": name(copy), "uid": uid(copy)}))]);
    if reads
        .list::<Value>(POLICY, &namespace, &selector)?
        .is_empty()
    {
        let mut policy = manifests.policy();
        policy["metadata"]["ownerReferences"] = owners;
        return Err(Write::Create(POLICY, policy).into());
    }
    let claims = reads.list::<Value>(CLAIM, &namespace, &selector)?;
    let unowned = claims.iter().filter(|it| !is_owned_by(*it, VM.kind));
    after(
        unowned.map(|it| Write::patch(CLAIM, it, json!({"metadata": {"ownerReferences": owners}}))),
    )
}

/// Removes the clones, and the claims of a VM that was never created. A replica that it has not deleted keeps its disks.
pub fn clean_up(reads: &Reads, request: &RestoreRequest, entry: &RestoredVm) -> Decided<()> {
    let to = target(&request.spec, &entry.vm);
    if entry.finished == Some(RestorePhase::Cloning) {
        let replicas = reads.list::<DRBDResource>(DRBD_RESOURCE, &to.namespace, "")?;
        let staying = replicas
            .iter()
            .filter(|it| it.vm() == to && it.metadata.deletion_timestamp.is_none());
        after(staying.filter_map(retirement::withdrawal))?;
    }
    let is_unused = entry.finished < Some(RestorePhase::Restoring)
        && reads.get::<Value>(VM, &to.namespace, &to.name)?.is_none();
    let removals = entry.volumes.iter().map(|(claim, volume)| {
        clone::discard(reads, &clone_name(request, entry, claim))?;
        if !is_unused {
            return Ok(());
        }
        if let Some(found) = reads.get::<Value>(CLAIM, &to.namespace, claim)?
            && label(&found, RESTORED_BY) == meta::uid(&request.metadata)
            && found["spec"]["volumeName"] == *volume
            && !is_deleted(&found)
        {
            return Err(Write::delete(CLAIM, &found).into());
        }
        Ok(())
    });
    together(removals)?;
    if entry.finished < Some(RestorePhase::Restoring) {
        together(
            entry
                .volumes
                .values()
                .map(|volume| rebind::abandon(reads, volume)),
        )?;
    }
    Ok(())
}

fn point(reads: &Reads, request: &RestoreRequest) -> Decided<Option<Value>> {
    let id = record::id(&request.spec.protection_group_ref.name, &request.spec.point);
    reads.get(CONFIG_MAP, record::NAMESPACE, &id)
}

/// Keeps the point from expiring.
pub fn pin(reads: &Reads, request: &RestoreRequest, now: Timestamp) -> Decided<()> {
    let holder = meta::uid(&request.metadata);
    let is_due = |it: &Value| {
        record::pinned_by(it, holder).is_none_or(|until| until.duration_since(now) < PIN / 2)
    };
    let due = point(reads, request)?.filter(is_due);
    after(due.map(|it| Write::patch(CONFIG_MAP, &it, record::pin(&it, holder, Some(now + PIN)))))
}

/// Lets it expire again.
pub fn unpin(reads: &Reads, request: &RestoreRequest) -> Decided<()> {
    let holder = meta::uid(&request.metadata);
    let pinned = point(reads, request)?.filter(|it| record::pinned_by(it, holder).is_some());
    after(pinned.map(|it| Write::patch(CONFIG_MAP, &it, record::pin(&it, holder, None))))
}
