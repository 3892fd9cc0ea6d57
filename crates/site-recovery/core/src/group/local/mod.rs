//! The group on one workload cluster: applies the mirror's `desiredState` to the VMs there and reports their state.
//! No other decision starts or stops a member of a group. `running` means that each VM does what its owner chose.

mod instance;
mod plan;
mod report;

use std::sync::Arc;
use std::time::Duration;

use farshore_common::Note;
use farshore_site_recovery_api::protection_group::{
    CurrentState, DesiredState, ProtectionGroupStatus,
};
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, VmRef};
pub use instance::{Instance, complaint};
use jiff::Timestamp;
pub use plan::not_primary;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::run_state::Guest;

/// How long until a group on the way is looked at again; changes of its VMs trigger it before.
const WAITING: Duration = Duration::from_secs(15);
/// How long until a group that is as desired is looked at again.
const SETTLED: Duration = Duration::from_secs(300);

/// What the local group reconciler looks at.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Observed {
    /// The mirror, as it is now.
    pub group: ProtectionGroup,
    /// Name of this cluster in its zone.
    pub cluster: String,
    /// The members of the mirror, as [`members`] lists them, with what was found of each.
    #[serde(default)]
    pub members: Vec<Member>,
}

/// One VM of the group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Member {
    /// The VM.
    pub vm: VmRef,
    /// Lower starts first, higher stops first.
    pub start_order: i32,
    /// Seconds between the former wave's readiness and this VM's start.
    pub start_delay_seconds: i32,
    /// The VirtualMachine; it must be read before the instance, so that "halted, and no instance"
    /// cannot be the moment before an instance appears.
    pub object: Option<Arc<Value>>,
    /// Its VirtualMachineInstance.
    pub instance: Option<Instance>,
    /// The DRBDResource of its disks on this cluster.
    pub resource: Option<Arc<DRBDResource>>,
}

impl Member {
    fn guest(&self) -> Guest {
        self.instance
            .as_ref()
            .map_or(Guest::Absent, Instance::guest)
    }
}

/// Changes the run state of one VM.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Step {
    /// The VM.
    pub vm: VmRef,
    /// What it shall do; none if the write neither starts nor stops it.
    pub to: Option<DesiredState>,
    /// JSON merge patch of the VirtualMachine, with its resourceVersion as precondition.
    pub patch: Value,
}

/// What to do now.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decision {
    /// Starts and stops; all of one decision may run side by side.
    pub steps: Vec<Step>,
    /// Status of the mirror.
    pub status: ProtectionGroupStatus,
    /// Events about the mirror.
    pub notes: Vec<Note>,
    /// When to look again.
    pub requeue: Option<Duration>,
}

/// The members of a mirror that name a VM, with nothing found of them yet.
pub fn members(group: &ProtectionGroup) -> Vec<Member> {
    let named = group
        .spec
        .members
        .iter()
        .filter_map(|m| Some((m.vm_ref.clone()?, m)));
    named
        .map(|(vm, m)| Member {
            vm,
            start_order: m.start_order,
            start_delay_seconds: m.start_delay_seconds,
            ..Member::default()
        })
        .collect()
}

/// Decides what the VMs of a mirror do now.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let desired = seen.group.spec.desired_state;
    let mut plan = plan::Plan::default();
    plan::stop(seen, &mut plan);
    plan::start(seen, &mut plan, now);
    let status = report::status(seen, &plan, now);
    let settled = matches!(
        (desired, status.current_state),
        (DesiredState::Running, Some(CurrentState::Running))
            | (DesiredState::Stopped, Some(CurrentState::Stopped))
    );
    let pause = if settled && plan.steps.is_empty() {
        SETTLED
    } else {
        WAITING
    };
    let notes = report::notes(seen, &plan, &status);
    Decision {
        steps: plan.steps,
        status,
        notes,
        requeue: Some(plan.again.map_or(pause, |again| again.min(pause))),
    }
}

#[cfg(test)]
mod tests;
