//! The writes of a failover, as data that can be printed, compared and tested.

use std::time::Duration;

use farshore_common::{Note, meta};
use farshore_site_recovery_api::failover_request::{FailoverRequestStatus, FailoverType};
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_api::{DRBDResource, FailoverRequest, VmRef};
use k8s_openapi::api::coordination::v1::LeaseSpec;
use k8s_openapi::api::core::v1::Taint;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use serde::Serialize;

/// One write. Each is idempotent and carries what it needs; where it rests on something that was
/// read, it carries the resourceVersion of that, and is refused if the object changed since.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(
    tag = "step",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum Step {
    /// Puts the finalizer on the request, so that it cannot vanish while it holds the lock.
    AddFinalizer,
    /// Takes the finalizer off the request.
    RemoveFinalizer,
    /// Writes the Lease: creates it, or replaces the version that was read.
    WriteLock {
        purpose: LockPurpose,
        resource_version: Option<String>,
        /// The group: the Lease goes with it.
        owners: Vec<OwnerReference>,
        spec: Box<LeaseSpec>,
    },
    /// Creates a hook's Job on the target.
    CreateHookJob {
        cluster: String,
        namespace: String,
        name: String,
        job: serde_json::Value,
    },
    /// Tells the mirror of the group on a cluster what its VMs shall do.
    SetDesiredState {
        cluster: String,
        desired: DesiredState,
        /// What is written instead, if only some members take part.
        #[serde(skip_serializing_if = "Option::is_none")]
        in_part: Option<RunStates>,
        resource_version: Option<String>,
    },
    /// Kills a guest that is shutting down, by deleting its launcher pod. One that was not told to stop is left alone.
    PowerOff { cluster: String, vm: VmRef },
    /// Patches a DRBDResource's record of a restore, or the pin of its point.
    Annotate {
        cluster: String,
        object: Annotated,
        patch: serde_json::Value,
    },
    /// Creates the FailoverRequest that follows a restore.
    CreateFailback { request: serde_json::Value },
    /// Passes the abort of a restore on to that request.
    AbortFailback { name: String },
    /// Stops the hub's group and marks it as interrupted, or takes both back.
    InterruptGroup { stopped: bool },
    /// Leaves a node with these taints only.
    SetTaints {
        cluster: String,
        node: String,
        taints: Vec<Taint>,
        removed: Vec<String>,
        resource_version: Option<String>,
    },
    /// The role change of one member: its `sourceCluster` becomes the target, or the source again when
    /// the target could not be promoted.
    SetSourceCluster {
        protection_request: String,
        to: String,
        /// The role epoch in which the side need not wait for the other's word; an unplanned failover.
        #[serde(skip_serializing_if = "Option::is_none")]
        answers_for: Option<i64>,
        /// Whether the side may be promoted in that epoch only with disks from one moment.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        consistent_only: bool,
        /// The witness's term on which the promotion rests.
        #[serde(skip_serializing_if = "Option::is_none")]
        takeover: Option<i64>,
    },
}

impl Step {
    /// Whether the steps after this one are left out if it is refused. An unplanned failover that has continued without
    /// its source keeps telling that to stop. The target's start rests on the observed roles, not on that write.
    pub fn blocks_later_steps(&self, request: &FailoverRequest) -> bool {
        // The lock is released all the same: an unplanned failover may need it.
        if matches!(
            self,
            Self::CreateFailback { .. } | Self::AbortFailback { .. }
        ) {
            return false;
        }
        let stops_source = matches!(self, Self::SetDesiredState { cluster, desired: DesiredState::Stopped, .. }
            if *cluster != request.spec.target_cluster);
        !(stops_source && request.spec.failover_type == FailoverType::Unplanned)
    }
}

/// The fields of a mirror's spec that say which of its VMs run.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RunStates {
    /// Whether any VM runs.
    pub desired_state: DesiredState,
    /// Those that do not.
    #[serde(rename = "stoppedVMs")]
    pub stopped_vms: Vec<VmRef>,
}

/// What a restore annotates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Annotated {
    /// A VM's DRBDResource of this name.
    Resource(VmRef, String),
    /// A point's ConfigMap of this name.
    Point(String),
}

impl Annotated {
    pub(super) fn resource(resource: &DRBDResource) -> Self {
        Self::Resource(resource.vm(), meta::name(&resource.metadata).into())
    }
}

/// Why the Lease is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum LockPurpose {
    Take,
    Renew,
    Release,
}

/// What a FailoverRequest does next. The status is stored first, then the steps are run in order;
/// a step that is refused because its object changed ends the round, and the next one looks again.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Decision {
    /// The new status of the request.
    pub status: FailoverRequestStatus,
    /// The writes, in order.
    pub steps: Vec<Step>,
    /// Transitions to tell as Events.
    pub notes: Vec<Note>,
    /// When to look again if nothing changes before; None: not at all.
    pub requeue: Option<Duration>,
}
