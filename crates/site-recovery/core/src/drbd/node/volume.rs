//! Brings up one volume of a DRBDResource: metadata, configuration, connection.

use farshore_common::meta;
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::{DRBDResource, names};
use jiff::Timestamp;
use std::time::Duration;

use super::{
    DISK_DETACHED, Observed, Plan, SLOW, Step, UNREADABLE, WAITING, anchor, config, images,
    kernel_name, label, origin, protection_request, stalled, strict, tls, was_up_to_date,
};
use crate::drbd::model::{ResourceConfig, ResourceState};

/// A disk that was added to a VM whose others replicate already. What it waits for holds up none of them.
///
/// The side that runs the VM is the source of its first copy, and says so before it meets the other. Metadata of which
/// nothing was reported yet is of another disk that had the place before, and would pass its blocks off as copied.
pub(super) fn join(seen: &Observed, volume: &DRBDVolumeSpec, now: Timestamp, plan: &mut Plan) {
    let resource = &seen.resource;
    let name = kernel_name(resource, volume);
    let is_told = config::was_in_use(seen, volume);
    let Some(state) = seen.kernel.get(&name) else {
        plan.again(WAITING);
        if seen.options().joining_staged {
            return;
        }
        let mut own = Plan::default();
        if !has_content(seen, volume, &mut own) {
            plan.again(own.requeue.unwrap_or(WAITING));
            return plan.steps.extend(own.steps);
        }
        let Some(wanted) = config(seen, volume) else {
            return;
        };
        if is_told {
            attach(seen, volume, &mut own);
            return plan.steps.extend(own.steps);
        }
        plan.steps.push(Step::RenewMetadata {
            config: wanted.clone(),
            first: spec_is_primary(resource),
        });
        return plan.steps.push(Step::Adjust(wanted));
    };
    let mut own = Plan::default();
    set_up(seen, volume, now, &mut own);
    plan.steps.extend(own.steps);
    plan.requeue = plan.requeue.into_iter().chain(own.requeue).min();
    let is_primary = |v: &DRBDVolumeSpec| {
        let state = seen.kernel.get(&kernel_name(resource, v));
        state.is_some_and(|s| s.role == Role::Primary)
    };
    let takes_over = spec_is_primary(resource) && resource.spec.volumes.iter().all(is_primary);
    let is_whole = [state.disk_state, state.peer_disk_state].contains(&DiskState::UpToDate);
    if takes_over && is_whole && state.role != Role::Primary {
        return plan.steps.push(Step::Primary {
            resource: name,
            force: false,
        });
    }
    // A VM that opened it earlier would be refused; and what a VM writes is on a volume that was reported.
    let is_ready = !spec_is_primary(resource) || state.role == Role::Primary;
    if is_ready && is_told && config::known(seen, volume).is_some_and(|v| !v.frontend) {
        plan.steps.push(Step::EnsureFrontend(volume.index));
    }
}

/// Metadata, configuration and connection of one volume.
pub(super) fn set_up(seen: &Observed, volume: &DRBDVolumeSpec, now: Timestamp, plan: &mut Plan) {
    let resource = &seen.resource;
    let name = kernel_name(resource, volume);
    let state = seen.kernel.get(&name);
    let wanted = config(seen, volume);
    let Some(state) = state else {
        return attach(seen, volume, plan);
    };
    images::grow(seen, volume, plan);
    let is_detached = state.disk_state == DiskState::Diskless;
    if is_detached {
        plan.hold(DISK_DETACHED, detached(resource, volume, state));
    }
    let is_below = |bytes| !is_detached && (1..bytes).contains(&state.size_bytes);
    // A disk that was grown keeps its old size until both sides have room for the new one.
    let is_short = is_below(volume.size_bytes);
    let needed = needed_bytes(seen, volume, state);
    if is_below(needed) && !was_up_to_date(resource) {
        return plan.fail(
            "DeviceClipped",
            format!(
                "Device /dev/drbd{} of volume {} has {} bytes, but the VM's disk needs {needed}: a metadata or data PVC on either cluster is too small. Request that size in PVC {}, then protect the VM again.",
                state.minor, volume.index, state.size_bytes, volume.pvc_name
            ),
        );
    }
    // The witness releases the primary first.
    if resource.spec.paused && seen.term().is_none() && state.term.is_none() {
        if state.connection_state != ConnectionState::StandAlone {
            plan.steps.push(Step::Disconnect(name));
        }
        return;
    }
    if state.split_brain {
        return split_brain(seen, volume, state, plan);
    }
    // What is up goes on as it was configured while its devices cannot be seen, for instance when
    // the anchor pod is made again.
    let Some(mut wanted) = wanted else {
        if is_detached {
            images::attach(seen, volume, plan);
        }
        if config::known(seen, volume).is_some_and(|v| v.error.is_some()) {
            plan.again(UNREADABLE);
        }
        return;
    };
    tls::postpone(seen, state, &mut wanted);
    if tls::switch(seen, state, &wanted, plan) {
        return;
    }
    let applied = seen.applied.get(&name);
    let changed = applied.is_none_or(|a| a.config != wanted);
    let given_up = state.connection_state == ConnectionState::StandAlone;
    let wait = SLOW.as_secs() as i64 - applied.map_or(0, |a| now.as_second() - a.at.as_second());
    if is_detached {
        if applied.is_none() || wait <= 0 && state.role != Role::Primary {
            let mut own = Plan::default();
            attach(seen, volume, &mut own);
            if !own.steps.is_empty() {
                plan.steps.extend(strict::before_attach(state));
            }
            plan.steps.extend(own.steps);
            own.requeue.into_iter().for_each(|after| plan.again(after));
        } else if let Some(applied) = applied
            && applied.config.shared_secret != wanted.shared_secret
        {
            plan.steps.push(Step::AdjustNetwork(ResourceConfig {
                shared_secret: wanted.shared_secret,
                ..applied.config.clone()
            }));
        }
    } else if changed || given_up && seen.held.is_some() {
        // After a hold, the connection was not given up but taken back.
        plan.steps.extend(strict::adjust(state, wanted));
    } else if given_up || is_short {
        // A wrong secret or unrelated data ends here too: trying at once again would never rest.
        if wait <= 0 {
            plan.steps.extend(strict::adjust(state, wanted));
        }
        plan.again(Duration::from_secs(
            u64::try_from(wait).unwrap_or(0).clamp(1, SLOW.as_secs()),
        ));
    } else {
        stalled::reconnect(seen, wanted, now, plan);
    }
}

/// Attaches a volume to its disk, when its metadata is known to be its own.
fn attach(seen: &Observed, volume: &DRBDVolumeSpec, plan: &mut Plan) {
    let resource = &seen.resource;
    if is_unreadable(seen, volume, plan) || !has_content(seen, volume, plan) {
        return;
    }
    let Some(wanted) = config(seen, volume) else {
        let reason = match anchor::is_gone(seen) && was_up_to_date(resource) {
            true => condition::ANCHOR_GONE,
            false => condition::WAITING,
        };
        return plan.hold(
            reason,
            format!(
                "Volume {} of DRBDResource {} is not configured yet: {}",
                volume.index,
                label(resource),
                waits_for(seen, volume)
            ),
        );
    };
    match has_metadata(seen, volume) {
        None => {
            return plan.hold(
                "Waiting",
                format!(
                    "Cannot read the metadata device {} of volume {} yet. Retrying.",
                    wanted.meta_disk, volume.index
                ),
            );
        }
        Some(false) if was_up_to_date(resource) && spec_is_primary(resource) => {
            return plan.fail(
                "MetadataLost",
                format!(
                    "Volume {} of DRBDResource {} has lost its DRBD metadata (PVC {}), so its data cannot be confirmed as the newest. Fail over the group to {}, or restore the PVC.",
                    volume.index,
                    label(resource),
                    names::metadata_pvc(meta::name(&resource.metadata), volume.index),
                    resource.spec.peer_cluster
                ),
            );
        }
        Some(false) if seen.options().shares_storage && !spec_is_primary(resource) => {
            return plan.fail(
                "MetadataLost",
                format!(
                    "Volume {} of DRBDResource {} has lost its DRBD metadata, and a full resync would write to the primary's own storage. See the condition SharedStorage of its ProtectionRequest.",
                    volume.index,
                    label(resource)
                ),
            );
        }
        Some(false) => plan.steps.push(Step::CreateMetadata(wanted.clone())),
        Some(true) => {}
    }
    plan.steps.push(Step::Adjust(wanted));
}

/// Whether a volume's devices cannot be used. The plan gets the cause.
pub(super) fn is_unreadable(seen: &Observed, volume: &DRBDVolumeSpec, plan: &mut Plan) -> bool {
    let Some(known) = config::known(seen, volume) else {
        return false;
    };
    if let Some(claim) = &known.host_path_claim {
        plan.hold(
            condition::VOLUME_UNSUPPORTED,
            format!(
                "PVC {}/{claim} is bound to a hostPath PV, which the node agent cannot reach. Use a storage class with CSI, local or NFS volumes.",
                meta::namespace(&seen.resource.metadata)
            ),
        );
    } else if let Some(error) = &known.error {
        plan.hold(
            condition::DEVICE_UNREADABLE,
            format!(
                "Cannot configure volume {} of DRBDResource {}: {error}. Retrying.",
                volume.index,
                label(&seen.resource)
            ),
        );
    }
    known.host_path_claim.is_some() || known.error.is_some()
}

/// Whether the volumes have what DRBD is to attach. Otherwise the plan gets the next step towards it.
fn has_content(seen: &Observed, volume: &DRBDVolumeSpec, plan: &mut Plan) -> bool {
    images::create(seen, volume, plan)
        && origin::copy_read_only(seen, volume, plan)
        && images::attach(seen, volume, plan)
}

/// The size that a device must have before its first copy. A disk may be larger than its PVC says, and the VM has had all
/// of it, while DRBD silently takes what the smaller side and the metadata have room for.
fn needed_bytes(seen: &Observed, volume: &DRBDVolumeSpec, state: &ResourceState) -> i64 {
    let own = state.backing_bytes;
    let own = own.filter(|_| config::is_vms_own(seen, volume));
    // DRBD counts in blocks of 4 KiB.
    volume.size_bytes.max(own.unwrap_or(0) / 4096 * 4096)
}

/// A device without its disk: attaching it failed, or DRBD gave it up after an I/O error. Attaching to a Primary can
/// hang, and the VM with it, so that is left to a person.
fn detached(resource: &DRBDResource, volume: &DRBDVolumeSpec, state: &ResourceState) -> String {
    let next = match state.role {
        Role::Primary if state.is_frozen() => {
            "Strict mode suspends the VM's I/O. Fix the storage, then delete the agent's pod on this node to reattach the disk."
        }
        Role::Primary => {
            "The VM now depends on the replica alone, and freezes if that disconnects. Fix the storage, then delete the agent's pod on this node to reattach the disk."
        }
        _ => "Retrying. The node's kernel log has the cause.",
    };
    format!(
        "Volume {} of DRBDResource {} is not attached to its disk (PVC {}). {next}",
        volume.index,
        label(resource),
        volume.pvc_name
    )
}

fn split_brain(seen: &Observed, volume: &DRBDVolumeSpec, state: &ResourceState, plan: &mut Plan) {
    let resource = &seen.resource;
    let spec = &resource.spec;
    let all = resource.metadata.annotations.as_ref();
    match all
        .and_then(|a| a.get(annotations::RESOLVE_SPLIT_BRAIN))
        .map(String::as_str)
    {
        Some(keep) if keep == spec.cluster => plan.steps.push(Step::Connect {
            resource: state.name.clone(),
            discard_my_data: false,
        }),
        Some(keep) if keep == spec.peer_cluster => {
            plan.steps.push(Step::Secondary(state.name.clone()));
            plan.steps.push(Step::Connect {
                resource: state.name.clone(),
                discard_my_data: true,
            });
        }
        _ => plan.fail(
            "SplitBrain",
            format!(
                "Volume {} of DRBDResource {} is in split brain: both clusters wrote while disconnected. Replication is stopped until you choose, on the hub, which data to keep: {} or {}. This discards what the other cluster wrote. Run: kubectl -n {} annotate --overwrite protectionrequest {} {}=<cluster>",
                volume.index,
                label(resource),
                spec.cluster,
                spec.peer_cluster,
                names::zone_namespace(&spec.zone),
                protection_request(resource),
                annotations::RESOLVE_SPLIT_BRAIN
            ),
        ),
    }
}

/// What a volume's configuration waits for.
pub(super) fn waits_for(seen: &Observed, volume: &DRBDVolumeSpec) -> String {
    let resource = &seen.resource;
    let namespace = meta::namespace(&resource.metadata);
    let name = meta::name(&resource.metadata);
    let spec = &resource.spec;
    match &seen.anchor {
        _ if spec.local.is_none() => {
            "this node's replication address is unknown. See the condition NodeBound.".into()
        }
        _ if spec.peer.is_none() && !seen.options().staged => format!(
            "DRBDResource {namespace}/{name} on {} is not bound to a node.",
            spec.peer_cluster
        ),
        None => format!(
            "anchor pod {namespace}/{} does not exist. See the condition BackingReady.",
            names::anchor_pod(name)
        ),
        Some(anchor) if !anchor.running => format!(
            "anchor pod {namespace}/{0} is not running on this node. Run: kubectl --context {1} -n {namespace} describe pod {0}",
            anchor.name, spec.cluster
        ),
        _ if seen.secret.is_none() && spec.peer.is_some() => format!(
            "Secret {namespace}/{} with the key secret does not exist. The zone manager creates it.",
            names::shared_secret(name)
        ),
        _ => format!(
            "the devices of PVC {namespace}/{} and {namespace}/{} are not attached to this node.",
            volume.pvc_name,
            names::metadata_pvc(name, volume.index)
        ),
    }
}

fn has_metadata(seen: &Observed, volume: &DRBDVolumeSpec) -> Option<bool> {
    config::known(seen, volume)?.has_metadata
}

fn spec_is_primary(resource: &DRBDResource) -> bool {
    resource.spec.role == Role::Primary
}
