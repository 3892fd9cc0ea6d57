//! Whether the storage of both nodes can carry a VM's disks. The standby's disks are still blank when that is decided,
//! so its node's settings are judged by what the source's disks hold.

use farshore_common::Note;
use farshore_common::conditions::{self, Truth};
use farshore_site_recovery_api::conditions::{request as condition, resource::DISK_HELD};
use farshore_site_recovery_api::drbd_resource::{BackingDisk, Signature};

use super::shared_storage;
use crate::protection::context::RequestContext;
use crate::protection::{Decision, Side};

const FILTER: &str = "in global_filter of /etc/lvm/lvm.conf";
const SKIP_KPARTX: &str = "Set skip_kpartx yes in /etc/multipath.conf";

fn disks(side: &Side) -> &[BackingDisk] {
    side.status().map_or(&[], |s| &s.backing_disks)
}

/// Whether a side's agent has inspected its disks. Only then is it known to check a staged one before it attaches that.
pub(crate) fn is_reported(side: &Side) -> bool {
    !disks(side).is_empty()
}

pub(crate) fn disk<'a>(side: &'a Side, pvc: &str) -> Option<&'a BackingDisk> {
    disks(side).iter().find(|d| d.pvc_name == pvc)
}

fn node(cluster: &str, side: &Side) -> String {
    let name = side
        .resource
        .present()
        .and_then(|r| r.spec.node_name.as_deref());
    format!("node {} of {cluster}", name.unwrap_or("?"))
}

/// Everything that is in the way of the disk on this claim, or of all disks.
pub(crate) fn faults(ctx: &RequestContext, only: Option<&str>) -> Vec<String> {
    let sides = [(ctx.source, ctx.s), (ctx.target, ctx.t)];
    let mut found = Vec::new();
    for (cluster, side) in sides {
        if let Some(held) = conditions::get(side.conditions(), DISK_HELD) {
            found.push(format!(
                "Cluster {cluster} reports: {}",
                held.message.trim_end_matches('.')
            ));
        }
    }
    let (request, is_staged) = (&ctx.seen.request, ctx.s.options().staged);
    for disk in request.all_volumes() {
        // A disk that replicates already has a condition of its own.
        let is_new = is_staged || !request.volumes().contains(disk);
        if is_new
            && only.is_none_or(|only| only == disk.pvc)
            && let Some(fault) = shared_storage::fault(ctx, &disk.pvc)
        {
            found.push(format!(
                "{fault}. Give that cluster storage of its own, then protect the VM again"
            ));
        }
    }
    for source in disks(ctx.s)
        .iter()
        .filter(|d| only.is_none_or(|pvc| d.pvc_name == pvc))
    {
        let pvc = format!("PVC {}/{}", ctx.vm.namespace, source.pvc_name);
        let standby = disk(ctx.t, &source.pvc_name).and_then(|d| d.sector_bytes);
        // DRBD takes the larger size when the sides connect, also below a running guest.
        if let Some((here, there)) = source.sector_bytes.zip(standby).filter(|(a, b)| a != b) {
            found.push(format!(
                "{pvc} has sectors of {here} bytes on {} and of {there} bytes on {}. Map its class to one with the same sector size in the policy's storageClassMappings, or move the disk to a Filesystem PVC, then protect the VM again",
                ctx.source, ctx.target
            ));
        }
        for (cluster, side) in sides {
            // A disk that is held was named above.
            let Some(own) = disk(side, &source.pvc_name).filter(|own| !own.held) else {
                continue;
            };
            for signature in source
                .signatures
                .iter()
                .filter(|s| own.taken_with.contains(s))
            {
                let node = node(cluster, side);
                found.push(match signature {
                    Signature::PartitionTable => format!("Multipath on {node} would map the partitions of {pvc}. {SKIP_KPARTX}"),
                    Signature::RaidMember => format!("The guest's RAID array on {pvc} could be assembled by {node}. List the node's own arrays in mdadm.conf, and set AUTO -all"),
                    Signature::LvmLabel | Signature::LvmPartition => format!(
                        "LVM on {node} would activate the guest's volume group on {pvc}. Reject {} {FILTER}",
                        own.lvm_scans.join(", ")
                    ),
                });
            }
        }
    }
    found
}

/// Whether the standby must not attach the disk that joins. The source does not wait, so that the VM can use the disk.
pub(crate) fn delays_joining(ctx: &RequestContext, pvc: &str) -> bool {
    let is_awaited = |side: &Side| {
        side.resource.unknown().is_some() || disk(side, pvc).is_none_or(|it| it.not_ready.is_some())
    };
    ctx.t.status().is_some_and(|s| s.joining.is_none())
        && (is_awaited(ctx.s) || is_awaited(ctx.t) || !faults(ctx, Some(pvc)).is_empty())
}

/// What a node would do if the guest wrote something else to its disks.
fn risks(cluster: &str, side: &Side, strict: bool) -> Vec<String> {
    let (all, mut found) = (disks(side), Vec::new());
    let scanned = all.iter().flat_map(|d| &d.lvm_scans);
    let mut scanned = Vec::from_iter(scanned.map(String::as_str));
    scanned.sort_unstable();
    scanned.dedup();
    if !scanned.is_empty() {
        let hangs = if strict {
            ", or hang while strict mode suspends a disk"
        } else {
            ""
        };
        found.push(format!(
            "LVM on {} scans the VM's disks, and can activate a guest's volume group{hangs}. Reject {} {FILTER}",
            node(cluster, side),
            scanned.join(", ")
        ));
    }
    if all
        .iter()
        .any(|d| d.taken_with.contains(&Signature::PartitionTable))
    {
        found.push(format!("Multipath on {} maps a guest's partitions, which keeps DRBD from attaching the disk. {SKIP_KPARTX}", node(cluster, side)));
    }
    if let Some(error) = all.iter().find_map(|d| d.settings_error.as_ref()) {
        found.push(format!(
            "The settings of {} are not checked: {error}",
            node(cluster, side)
        ));
    }
    found
}

/// Keeps the condition `NodeStorageRisk`. Nothing that is found ends a protection.
pub(crate) fn report(ctx: &RequestContext, decision: &mut Decision) {
    if ctx
        .s
        .resource
        .unknown()
        .or(ctx.t.resource.unknown())
        .is_some()
    {
        return;
    }
    let type_ = condition::NODE_STORAGE_RISK;
    let mut sides = [(ctx.source, ctx.s), (ctx.target, ctx.t)];
    // A failover must not cause a write by changing their order.
    sides.sort_by_key(|(cluster, _)| *cluster);
    let mut found = faults(ctx, None);
    for (cluster, side) in sides {
        found.extend(risks(cluster, side, ctx.seen.is_strict()));
    }
    if found.is_empty() {
        return conditions::remove(&mut decision.status.conditions, type_);
    }
    let message = format!("{}.", found.join(". "));
    if !conditions::is_true(&decision.status.conditions, type_) {
        decision.notes.push(Note::warning(type_, &message));
    }
    ctx.set(decision, type_, Truth::True, type_, message);
}
