//! What keeps a primary on its node. All of it is checked before its VM is stopped.

use std::collections::BTreeMap;

use farshore_common::Seen;
use farshore_common::admission::Reason;
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::{DiskState, ReplicationState, Role};
use farshore_site_recovery_api::{DRBDResource, VmRef};
use k8s_openapi::api::core::v1::Pod;

use crate::group::local::Instance;

/// What is on a cordoned node.
#[derive(Clone, Debug, Default)]
pub struct Drain {
    /// The DRBDResources that are bound to it.
    pub resources: Vec<DRBDResource>,
    /// Its VirtualMachineInstances.
    pub instances: BTreeMap<VmRef, Instance>,
    /// Its pods in the namespace of the eviction.
    pub pods: Vec<Pod>,
}

impl Drain {
    /// The instance of a resource's VM, unless it has ended.
    pub(super) fn instance(&self, resource: &DRBDResource) -> Option<&Instance> {
        let node = resource.spec.node_name.as_deref()?;
        self.instances
            .get(&resource.vm())
            .filter(|it| it.is_on(node))
    }
}

/// Why a primary cannot leave its node. None for a standby.
pub(super) fn obstacle(
    resource: &DRBDResource,
    vm: &str,
    drain: &Seen<Drain>,
) -> Option<(Reason, String)> {
    if resource.spec.role != Role::Primary {
        return None;
    }
    let (wait, decide) = (Reason::TooManyRequests, Reason::Forbidden);
    let instance = match drain {
        Seen::Present(drain) => drain.instance(resource),
        // A descheduler would restart the VM on the same node, again and again.
        Seen::Absent => {
            return Some((
                decide,
                format!(
                    "it is not cordoned, and {vm} is protected by Site Recovery and pinned to it"
                ),
            ));
        }
        Seen::Unknown(why) => {
            return Some((
                wait,
                format!("cannot check whether {vm} is running ({why})"),
            ));
        }
    };
    // With the strategy External, KubeVirt holds the eviction back until the owner's controller has stopped the VM.
    let must_run = instance
        .is_some_and(|it| !it.deleting && it.eviction_strategy.as_deref() == Some("LiveMigrate"));
    let status = resource.status.clone().unwrap_or_default();
    let has = |type_: &str, reason: &str| {
        status
            .conditions
            .iter()
            .any(|c| c.type_ == type_ && c.reason == reason)
    };
    let mut volumes = status.volumes.iter().chain(&status.joining);
    let syncs = volumes.any(|v| {
        !matches!(
            v.replication_state,
            ReplicationState::Off | ReplicationState::Established
        )
    });
    // Once DRBD is down, nothing shows that this side's data is not the one to keep.
    let is_damaged = status.split_brain == Some(true)
        || status
            .volumes
            .iter()
            .any(|v| v.disk_state < DiskState::Consistent)
        || has(condition::UP, condition::DISK_IMAGE_LOST);
    Some(if must_run {
        let why = format!(
            "{vm} has the eviction strategy LiveMigrate, and a protected VM cannot migrate. Stop the VM, restart it with evictionStrategy LiveMigrateIfPossible, or evacuate the node. An evacuation fails the group over; with --within-site, the VM restarts on another node"
        );
        (decide, why)
    } else if instance.is_some() && has(condition::STRICT_MODE, condition::SUSPENDED) {
        (
            wait,
            format!("{vm} cannot shut down while strict mode suspends its writes"),
        )
    } else if syncs {
        (
            wait,
            format!(
                "the disks of {vm} are syncing, so it could not fail over while this node is away"
            ),
        )
    } else if is_damaged {
        (
            decide,
            format!(
                "a disk of {vm} has failed, is outdated or is in split brain. See its ProtectionRequest"
            ),
        )
    } else if has(condition::DISK_HELD, condition::DEVICE_HELD) {
        (
            decide,
            format!(
                "the node holds a DRBD device of {vm} open. See the condition DiskHeld of its DRBDResource"
            ),
        )
    } else {
        return None;
    })
}
