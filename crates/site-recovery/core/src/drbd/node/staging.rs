//! A staged resource: everything is checked and built while the VM still runs on its own disks. Nothing is written to
//! those, and nothing is attached.

use farshore_common::conditions::{self, Truth};
use farshore_common::{meta, words};
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_api::drbd_resource::{
    BackingDisk, DRBDVolumeSpec, DRBDVolumeStatusEntry,
};
use farshore_site_recovery_api::names;

use super::super::model::{Conflict, Disk};
use super::images::{self, BLOCK};
use super::volume::{is_unreadable, waits_for};
use super::{
    Finding, Observed, Plan, SLOW, Step, VolumeSeen, config, holders, kernel_name, label, node,
    origin, tls, was_up_to_date,
};

/// Checks and builds. The first cause that is found is the plan's hold.
pub(super) fn prepare(seen: &Observed, plan: &mut Plan) {
    let (resource, spec) = (&seen.resource, &seen.resource.spec);
    // No event tells of a port that is taken, or of a link that fails.
    plan.again(SLOW);
    let volumes = || spec.volumes.iter().zip(&seen.volumes);
    for (volume, known) in volumes() {
        let name = kernel_name(resource, volume);
        let mut disks = known.data_disk.iter().chain(&known.meta_disk);
        if seen.kernel.contains_key(&name) {
            plan.steps
                .extend([Step::Secondary(name.clone()), Step::Down(name)]);
        } else if disks.any(|d| d.folder.is_some() && d.device.is_some()) {
            plan.steps.push(Step::Release(name));
        }
    }
    if !plan.steps.is_empty() {
        return;
    }
    if was_up_to_date(resource) {
        return plan.fail(
            "ConfigInvalid",
            format!(
                "DRBDResource {} has replicated before and cannot be staged again: its metadata would miss what the VM writes meanwhile. Protect the VM again.",
                label(resource)
            ),
        );
    }
    volumes().for_each(|(volume, known)| check_node(seen, volume, known, plan));
    volumes().for_each(|(volume, known)| check_disks(seen, volume, known, plan));
    if let Some((_, _, message)) = holders::finding(seen) {
        plan.hold(condition::DISK_HELD, message);
    }
    if let Some(message) = tls::problem(seen) {
        plan.hold(condition::TLS_NOT_READY, message);
    }
    // The sizes in the spec are final when the peer is known.
    if spec.peer.is_none() {
        let message = format!(
            "Waiting for DRBDResource {} on {}.",
            label(resource),
            spec.peer_cluster
        );
        plan.hold(condition::AWAITING_PEER, message);
    }
    volumes().for_each(|(volume, known)| check_pair(seen, volume, known, plan));
    if plan.hold.is_some() {
        return;
    }
    for (volume, known) in volumes() {
        if !known.frontend && origin::state_claim(seen, volume).is_none() {
            plan.steps.push(Step::EnsureFrontend(volume.index));
        }
        if !comes_later(seen, volume, known) && images::create(seen, volume, plan) {
            origin::copy_read_only(seen, volume, plan);
        }
    }
}

/// The same checks for a disk that was added to the VM. Its plan is its own, because it holds up no other disk.
pub(super) fn prepare_added(seen: &Observed, volume: &DRBDVolumeSpec) -> Plan {
    let mut plan = Plan::default();
    let Some(known) = config::known(seen, volume) else {
        wait(seen, volume, &mut plan);
        return plan;
    };
    check_node(seen, volume, known, &mut plan);
    check_disks(seen, volume, known, &mut plan);
    check_pair(seen, volume, known, &mut plan);
    // An image does not shrink, so a copy waits until the spec has the measured size.
    let has_size = config::is_vms_own(seen, volume)
        || real_size(seen, volume, known) == Some(volume.size_bytes);
    if !has_size || !is_attached(seen, volume, known) {
        wait(seen, volume, &mut plan);
    }
    if plan.hold.is_none() && images::create(seen, volume, &mut plan) {
        origin::copy_read_only(seen, volume, &mut plan);
    }
    plan
}

/// The report on that disk. `inspected` is its storage, once that is attached.
pub(super) fn added_disk(
    seen: &Observed,
    volume: &DRBDVolumeSpec,
    inspected: Option<BackingDisk>,
) -> BackingDisk {
    let plan = prepare_added(seen, volume);
    let not_ready = match (&seen.failure, plan.steps.is_empty(), plan.hold) {
        (Some(failure), false, _) => Some(failure.why.clone()),
        (_, _, Some(hold)) => Some(hold.message),
        (_, is_done, None) => (!is_done).then(|| "Creating its images.".into()),
    };
    BackingDisk {
        pvc_name: volume.pvc_name.clone(),
        content_bytes: config::known(seen, volume).and_then(|known| real_size(seen, volume, known)),
        not_ready,
        ..inspected.unwrap_or_default()
    }
}

/// Whether a volume has a claim that the anchor gets only when the VM has let go of it.
fn comes_later(seen: &Observed, volume: &DRBDVolumeSpec, known: &VolumeSeen) -> bool {
    let status = seen.resource.status.as_ref();
    let backing = status.and_then(|s| conditions::get(&s.conditions, condition::BACKING_READY));
    backing.is_some_and(|c| c.reason == condition::EXCLUSIVE_CLAIM_IN_USE)
        && !is_attached(seen, volume, known)
}

fn is_attached(seen: &Observed, volume: &DRBDVolumeSpec, known: &VolumeSeen) -> bool {
    let needs_origin = origin::read_only_claim(seen, volume).is_some()
        || seen.resource.spec.initial_source && origin::state_claim(seen, volume).is_some();
    known.data_disk.is_some()
        && known.meta_disk.is_some()
        && (known.origin.is_some() || !needs_origin)
}

/// The volume whose content is replicated, with its claim; none where this side begins empty.
fn content<'a>(
    seen: &Observed,
    volume: &DRBDVolumeSpec,
    known: &'a VolumeSeen,
) -> Option<(&'a Disk, String)> {
    match origin::read_only_claim(seen, volume) {
        Some(claim) => Some((known.origin.as_ref()?, claim)),
        None if config::is_vms_own(seen, volume) => {
            Some((known.data_disk.as_ref()?, volume.pvc_name.clone()))
        }
        None => None,
    }
}

/// The size that the DRBD device needs. An image or a copy is padded to whole blocks; the VM's own device cannot be.
fn real_size(seen: &Observed, volume: &DRBDVolumeSpec, known: &VolumeSeen) -> Option<i64> {
    let (disk, _) = content(seen, volume, known)?;
    let is_padded = disk.folder.is_some() || !config::is_vms_own(seen, volume);
    let padding = if is_padded { BLOCK - 1 } else { 0 };
    Some(disk.bytes?.saturating_add(padding) / BLOCK * BLOCK)
}

fn check_node(seen: &Observed, volume: &DRBDVolumeSpec, known: &VolumeSeen, plan: &mut Plan) {
    let (spec, node, port) = (&seen.resource.spec, node(seen), volume.port);
    let (reason, message) = match known.conflict {
        None => return,
        Some(Conflict::Port) => (
            condition::PORT_TAKEN,
            format!(
                "TCP port {port} is in use on node {node} of {}. Free it, or recreate the ProtectionRequest to get another port. On that node. Run: ss -tanp sport = :{port}",
                spec.cluster
            ),
        ),
        Some(Conflict::Minor) => (
            condition::MINOR_TAKEN,
            format!(
                "Device /dev/drbd{} exists on node {node} of {}, and belongs to another DRBD resource. Remove it, or give the zone other ports. On that node. Run: drbdsetup status --verbose",
                names::minor(port),
                spec.cluster
            ),
        ),
        Some(Conflict::Address) => (
            condition::ADDRESS_MISSING,
            format!(
                "No interface of node {node} of {} has the replication address {}. Set the zone's replicationNetwork.cidr to a network that the node is on.",
                spec.cluster,
                spec.local.as_ref().map_or("", |l| &l.address)
            ),
        ),
    };
    plan.hold(reason, message);
}

fn check_disks(seen: &Observed, volume: &DRBDVolumeSpec, known: &VolumeSeen, plan: &mut Plan) {
    if is_unreadable(seen, volume, plan) || comes_later(seen, volume, known) {
        return;
    }
    if !is_attached(seen, volume, known) {
        return wait(seen, volume, plan);
    }
    match content(seen, volume, known) {
        Some((disk, claim)) if disk.bytes.is_none() => images::missing(seen, &claim, plan),
        Some((disk, claim)) if disk.read_only && config::is_vms_own(seen, volume) => plan.hold(
            condition::VOLUME_UNSUPPORTED,
            format!(
                "The node agent cannot write to the disk.img of PVC {}/{claim}. If it is on NFS, export it with no_root_squash.",
                meta::namespace(&seen.resource.metadata)
            ),
        ),
        _ => {}
    }
}

/// What can be checked only when both sides are known.
fn check_pair(seen: &Observed, volume: &DRBDVolumeSpec, known: &VolumeSeen, plan: &mut Plan) {
    let spec = &seen.resource.spec;
    if seen.secret.is_none() || spec.local.is_none() {
        wait(seen, volume, plan);
    }
    if let Some(size) = real_size(seen, volume, known).filter(|size| *size > volume.size_bytes) {
        plan.hold(
            condition::NO_ROOM,
            format!(
                "Volume {} of the VM has {size} bytes, but its replica is planned with {}. Protect the VM again if this lasts.",
                volume.name, volume.size_bytes
            ),
        );
    }
    // The file system needs the rest for its journal and its inodes.
    let room = volume.size_bytes / 2;
    if let Some(claim) = origin::state_claim(seen, volume).filter(|_| known.state_bytes > room) {
        plan.hold(
            condition::NO_ROOM,
            format!(
                "The files in PVC {}/{claim} do not fit the replicated volume for TPM and EFI state, which has room for {}. Remove what is not the VM's state from that PVC.",
                meta::namespace(&seen.resource.metadata),
                words::bytes(room)
            ),
        );
    }
    let parts = images::parts(seen, volume).into_iter().flatten();
    for part in parts.filter(|part| !part.has_room()) {
        part.lacks_room(seen, plan);
    }
    if let (Some(why), Some(peer)) = (&known.unreachable, &spec.peer) {
        plan.hold(
            condition::PEER_UNREACHABLE,
            format!(
                "Node {} of {} cannot reach TCP port {} of node {} ({}) on {}: {why}. Open that port between the nodes, in both directions.",
                node(seen),
                spec.cluster,
                volume.port,
                peer.node_name,
                peer.address,
                spec.peer_cluster
            ),
        );
    }
}

fn wait(seen: &Observed, volume: &DRBDVolumeSpec, plan: &mut Plan) {
    plan.hold(
        condition::WAITING,
        format!(
            "Volume {} of DRBDResource {} is not prepared yet: {}",
            volume.index,
            label(&seen.resource),
            waits_for(seen, volume)
        ),
    );
}

/// The volumes with their real sizes: all at once, when each size is known that can be.
pub(super) fn entries(seen: &Observed) -> Vec<DRBDVolumeStatusEntry> {
    let resource = &seen.resource;
    let entry = |(volume, known): (&DRBDVolumeSpec, &VolumeSeen)| {
        let size_bytes = real_size(seen, volume, known);
        let is_known = is_attached(seen, volume, known)
            && (size_bytes.is_some() || content(seen, volume, known).is_none());
        let name = meta::name(&resource.metadata);
        (is_known || comes_later(seen, volume, known)).then(|| DRBDVolumeStatusEntry {
            index: volume.index,
            minor: names::minor(volume.port),
            role: Role::Secondary,
            connection_state: ConnectionState::StandAlone,
            disk_state: DiskState::Diskless,
            peer_disk_state: DiskState::DUnknown,
            replication_state: ReplicationState::Off,
            out_of_sync_bytes: 0,
            sync_percent: 0,
            size_bytes,
            frontend_pvc: known
                .frontend
                .then(|| names::frontend_pvc(&volume.pvc_name)),
            metadata_pvc: Some(names::metadata_pvc(name, volume.index)),
            backing_pvc: Some(volume.pvc_name.clone()),
        })
    };
    let all = resource.spec.volumes.iter().zip(&seen.volumes).map(entry);
    all.collect::<Option<_>>().unwrap_or_default()
}

/// The condition `Prepared`. `told` is what the resource waits for, or why it failed.
pub(super) fn finding(seen: &Observed, plan: &Plan, told: &str) -> Option<Finding> {
    let resource = &seen.resource;
    if !seen.options().staged || resource.metadata.deletion_timestamp.is_some() {
        return None;
    }
    let (node, cluster) = (node(seen), &resource.spec.cluster);
    Some(match (&seen.kernel_error, &plan.hold) {
        (Some(why), _) if seen.no_module => {
            let message = format!("Node {node} of {cluster} has no DRBD module: {why}.");
            (Truth::False, condition::MODULE_MISSING, message)
        }
        _ if seen.failure.is_some() => (Truth::False, condition::STEP_FAILED, told.into()),
        (_, Some(hold)) => (Truth::False, hold.reason, told.into()),
        _ if !plan.steps.is_empty() => (Truth::False, condition::WAITING, told.into()),
        _ => {
            let message = format!("Node {node} is ready to replicate the VM's disks.");
            (Truth::True, condition::PREPARED, message)
        }
    })
}
