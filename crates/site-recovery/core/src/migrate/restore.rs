//! Restores that an earlier release has begun, or that a site of such a release carries out.
//!
//! Release 0.3.0 had one record that the hub, placement and the agent all wrote. Release 0.2.0 wrote the point's blocks over the
//! disks, and replicated them meanwhile.

use farshore_common::converge::{Decided, Pending, Reads, Write, after};
use farshore_common::kind::{PERSISTENT_VOLUME_CLAIM, POD};
use farshore_common::meta;
use farshore_common::object::{annotation, is_deleted};
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::restore::{CLONED, POINT, POINT_RESTORED};
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use farshore_site_recovery_api::drbd_resource::restore::{
    CLONE_FOR, ClonedDisk, Delay, Disk, MARK, Order, Phase, Restore, is_half_restored,
};

/// The record of release 0.3.0.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Stored {
    request: String,
    group: String,
    point: String,
    phase: Phase,
    until: Timestamp,
    disks: Vec<StoredDisk>,
    order: Option<Order>,
    agent_since: Option<Timestamp>,
    delay: Option<StoredDelay>,
    agent_error: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredDisk {
    index: i32,
    /// Release 0.2.0 did not record it.
    target: Option<Target>,
    volume: DRBDVolumeSpec,
    #[serde(default)]
    bytes: i64,
    clone_volume: Option<String>,
    enlarged_to: Option<i64>,
}

#[derive(Serialize, Deserialize)]
struct Target {
    claim: String,
    uid: Option<String>,
}

#[derive(Serialize, Deserialize)]
enum StoredDelay {
    Waiting(String),
    Error(String),
    Failed(String),
}

/// An unfinished restore of release 0.2.0 begins again, and replaces the disks.
fn from_release_0_2(text: &str, resource: &Value) -> Option<Stored> {
    let mut record: Value = serde_json::from_str(text).ok()?;
    let (phase, is_writing) = match record["phase"].as_str()? {
        "Cloning" | "Cloned" => (Phase::Cloning, false),
        "Writing" => (Phase::Cloning, true),
        "Written" => (Phase::Swapped, false),
        "Done" => (Phase::Done, false),
        _ => return None,
    };
    // With a group it is a damaged record of release 0.3.0.
    if record.get("group").is_some() {
        return None;
    }
    let order = Order {
        epoch: resource["spec"]["roleEpoch"].as_i64().unwrap_or_default(),
        all_disks: record["disks"].as_array()?.len(),
        was_half_restored: true,
        ..Order::default()
    };
    (record["group"], record["phase"]) = (json!(""), json!(phase));
    record["order"] = json!(is_writing.then_some(order));
    serde_json::from_value(record).ok()
}

/// The restore in an annotation of this resource.
pub(super) fn parse(text: &str, resource: &Value) -> serde_json::Result<Restore> {
    let stored = serde_json::from_str(text);
    let old: Stored = stored.or_else(|error| from_release_0_2(text, resource).ok_or(error))?;
    let mut restore = Restore::new(&old.request, &old.group, &old.point, Vec::new(), old.until);
    for disk in old.disks {
        let target = disk.target.unwrap_or_else(|| {
            let claim = disk.volume.pvc_name.clone();
            // In a later phase, the status may already have the UID of the clone's claim.
            let uid = match resource["status"]["backingUIDs"][&claim].as_str() {
                Some(uid) if old.phase < Phase::Detached => Some(uid.into()),
                _ => None,
            };
            Target { claim, uid }
        });
        restore.disks.push(Disk {
            index: disk.index,
            claim: target.claim,
            claim_uid: target.uid,
            volume: disk.volume,
        });
        restore.placement.clones.push(ClonedDisk {
            bytes: disk.bytes,
            volume: disk.clone_volume,
            enlarged_to: disk.enlarged_to,
        });
    }
    restore.order = old.order;
    (restore.agent.since, restore.agent.error) = (old.agent_since, old.agent_error);
    restore.placement.delay = old.delay.map(|delay| match delay {
        StoredDelay::Waiting(cause) => Delay::Waiting(cause),
        StoredDelay::Error(cause) => Delay::Error(cause),
        StoredDelay::Failed(cause) => Delay::Failed(cause),
    });
    let phases = [
        Phase::Readable,
        Phase::Cloned,
        Phase::Detached,
        Phase::Swapped,
        Phase::Resyncing,
        Phase::Done,
    ];
    for phase in phases.into_iter().filter(|phase| *phase <= old.phase) {
        restore.reach(phase);
    }
    Ok(restore)
}

/// The annotation of release 0.3.0 for a `spec.restore`.
pub(super) fn print(field: &Value) -> Option<String> {
    let restore = Restore::deserialize(field).ok()?;
    let disks = restore.clones().map(|(disk, clone)| StoredDisk {
        index: disk.index,
        target: Some(Target {
            claim: disk.claim.clone(),
            uid: disk.claim_uid.clone(),
        }),
        volume: disk.volume.clone(),
        bytes: clone.bytes,
        clone_volume: clone.volume.clone(),
        enlarged_to: clone.enlarged_to,
    });
    let stored = Stored {
        disks: disks.collect(),
        phase: restore.phase(),
        order: restore.order().cloned(),
        until: if restore.is_withdrawn() {
            Timestamp::UNIX_EPOCH
        } else {
            restore.until
        },
        request: restore.request,
        group: restore.group,
        point: restore.point,
        agent_since: restore.agent.since,
        agent_error: restore.agent.error,
        delay: restore.placement.delay.map(|delay| match delay {
            Delay::Waiting(cause) => StoredDelay::Waiting(cause),
            Delay::Error(cause) => StoredDelay::Error(cause),
            Delay::Failed(cause) => StoredDelay::Failed(cause),
        }),
    };
    Some(json!(stored).to_string())
}

/// Gives a restore of release 0.2.0 its group, which is that of the VM's mirror. Returns whether it had none.
pub(crate) fn name_group(restore: &mut Restore, mirror: Option<&ProtectionGroup>) -> Decided<bool> {
    if !restore.group.is_empty() {
        return Ok(false);
    }
    let mirror = mirror.ok_or_else(|| Pending::Failed("it is in no group".into()))?;
    restore.group = meta::name(&mirror.metadata).into();
    Ok(true)
}

/// Deletes the clones and their pod that release 0.2.0 had in the VM's namespace.
pub(crate) fn delete_clones(reads: &Reads, resource: &DRBDResource) -> Decided<()> {
    let selector = format!("{CLONE_FOR}={}", meta::uid(&resource.metadata));
    for kind in [POD, PERSISTENT_VOLUME_CLAIM] {
        let all = reads.list::<Value>(kind, meta::namespace(&resource.metadata), &selector)?;
        after(
            all.iter()
                .filter(|it| !is_deleted(*it))
                .map(|it| Write::delete(kind, it)),
        )?;
    }
    Ok(())
}

/// Lets the mark of the `desired` standby follow the primary's. Only release 0.2.0 replicated a half-written disk.
pub(crate) fn follow_mark(
    primary: &DRBDResource,
    standby: &DRBDResource,
    in_sync: bool,
    now: Timestamp,
    desired: &mut DRBDResource,
) {
    let point = meta::entry(&primary.metadata.annotations, MARK);
    match (
        point,
        is_half_restored(standby),
        &mut desired.metadata.annotations,
    ) {
        (Some(point), false, all)
            if !Restore::of(primary).is_some_and(|it| it.has_set_the_mark()) =>
        {
            all.get_or_insert_default()
                .insert(MARK.into(), point.into());
        }
        (None, true, Some(all)) if in_sync && Restore::active(primary, now).is_none() => {
            all.remove(MARK);
        }
        _ => {}
    }
}

/// The step for a FailoverRequest with a point. Release 0.2.0 took snapshots of the present state before it wrote, and a CRD
/// that was older than its manager pruned `status.point`.
pub(super) fn open_request(request: &mut Value) {
    let point = annotation(request, POINT).to_owned();
    let all = request
        .pointer_mut("/status/conditions")
        .and_then(Value::as_array_mut);
    let Some(restored) = all
        .into_iter()
        .flatten()
        .find(|it| it["type"] == POINT_RESTORED)
    else {
        return;
    };
    if restored["reason"] == "TakingUndoPoint" {
        restored["reason"] = json!(CLONED);
    }
    if request["status"]["point"].is_null() && !point.is_empty() {
        request["status"]["point"] = json!(point);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_was_taking_its_undo_point_continues_as_a_restore() {
        let request =
            |status: Value| json!({"metadata": {"annotations": {POINT: "noon"}}, "status": status});
        let conditions = |reason: &str| json!([{"type": POINT_RESTORED, "reason": reason}]);
        let mut stored = request(json!({"conditions": conditions("TakingUndoPoint")}));
        for _ in 0..2 {
            open_request(&mut stored);
            assert_eq!(
                stored,
                request(json!({"conditions": conditions(CLONED), "point": "noon"}))
            );
        }
        // Release 0.1.0 ran it as a failover.
        let mut failover = request(json!({"conditions": []}));
        open_request(&mut failover);
        assert!(failover["status"]["point"].is_null());
    }
}
