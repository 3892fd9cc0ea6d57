//! What is protected, and what is done to it while the power is cut.

use anyhow::{Context, Result};
use farshore_site_recovery_core::activity::Activity;

/// What is protected on east at the checkpoint. VMs and the namespace have a recovery point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setup {
    /// A group of two VMs, of which one has two disks.
    Vms,
    /// The same with an automatic witness.
    Witness,
    /// That group, a namespace and an application, in the example's plan.
    Plan,
    /// The same with a witness, and the plan is automatic.
    Automatic,
    /// A namespace with two volumes.
    Testudo,
    /// An application with a replica of its own, and two of a global group.
    Ramen,
}

impl Setup {
    pub fn has_plan(self) -> bool {
        matches!(self, Self::Plan | Self::Automatic)
    }
}

/// One thing that a user does. Those for a VM are for `db01`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Action {
    /// `kubectl dr` with these words, which must succeed.
    Dr(&'static str),
    /// Waits until no state changes any more. That is a state too.
    Rest,
    /// Waits until a run asks for the example's approval.
    AwaitApproval,
    /// Creates the VM `new01`.
    CreateVm,
    /// Deletes the ProtectionRequest.
    DeleteRequest,
    /// Moves the replica on this site to another node.
    MoveReplica(&'static str),
    AddDisk,
    RemoveDisk,
    ResizeDisk,
    RestartVm,
    Pause(bool),
    Verify,
    /// Drains the VM's node on this site, and uncordons it after a rest.
    Drain(&'static str),
    EditGroup,
    /// Cuts or restores the replication link.
    Link(bool),
    /// Blocks the port of the second disk, or opens it.
    BlockDisk(bool),
    /// A DisasterOperation of this type, which must complete.
    Operate(&'static str),
}

use Action::{AwaitApproval, BlockDisk, Dr, Link, Operate, Rest};

/// An activity. Each flow ends with a rest.
pub struct Flow {
    pub name: String,
    pub setup: Setup,
    /// What leads up to it. The power is not cut here.
    pub before: Vec<Action>,
    pub during: Vec<Action>,
}

impl Flow {
    /// Whether it ends the protection of its first workload.
    pub fn unprotects(&self) -> bool {
        let ends = |it: &Action| [Action::DeleteRequest, UNPROTECT_APPLICATION].contains(it);
        self.during.iter().any(ends)
    }
}

const FAIL_OVER_GROUP: Action = Dr("failover pg/database --to west --ignore-recovery-plans --wait");
const FAIL_OVER_VM: Action = Dr("failover vm/database/db01 --to west --wait");
const RUN_PLAN: Action = Dr("failover plan/shop");
const APPROVE: Action = Dr("run approve -n dr-plans shop go-live --wait");
/// With `--wait` it would wait for the failback, which asks for the same approval.
const APPROVE_RESTORE: Action = Dr("run approve -n dr-plans shop go-live");
const FAIL_OVER_INSTANCE: Action = Dr("failover di/shop --ignore-recovery-plans --wait");
const RELOCATE: Action = Dr("failover --from east --wait");
const UNPROTECT_APPLICATION: Action = Dr("unprotect drpc/billing --wait");

/// The name of a flow, what leads up to it, and its own actions.
type Script = (&'static str, &'static [Action], &'static [Action]);

/// There is no wildcard arm, so a new activity does not compile without its flow.
#[rustfmt::skip]
fn script(activity: Activity) -> Option<Script> {
    let script: Script = match activity {
        Activity::Protect => ("protect", &[Action::CreateVm], &[Dr("protect database/new01 --group new --wait")]),
        Activity::Unprotect => ("unprotect", &[], &[Action::DeleteRequest]),
        Activity::PlannedFailover => ("planned", &[], &[FAIL_OVER_GROUP]),
        Activity::UnplannedFailover => ("unplanned", &[], &[Dr("failover pg/database --to west --type unplanned --ignore-recovery-plans --wait")]),
        Activity::Restore => ("restore", &[], &[Dr("restore pg/database --before 1s --wait")]),
        // These are states of a restore and of a failover.
        Activity::HalfRestored | Activity::RoleChange => return None,
        Activity::MovePrimary => ("move-primary", &[], &[Action::MoveReplica("east")]),
        Activity::MoveStandby => ("move-standby", &[], &[Action::MoveReplica("west")]),
        Activity::AddDisk => ("add-disk", &[], &[Action::AddDisk, Rest, Action::RestartVm]),
        Activity::RemoveDisk => ("remove-disk", &[], &[Action::RemoveDisk, Action::RestartVm]),
        Activity::ResizeDisk => ("resize-disk", &[], &[Action::ResizeDisk]),
        Activity::Point => ("point", &[], &[Dr("points pg/database --now")]),
        Activity::Test => ("test", &[], &[Dr("test pg/database --wait"), Rest, Dr("test pg/database --cleanup --wait")]),
        Activity::Pause => ("pause", &[], &[Action::Pause(true), Rest, Action::Pause(false)]),
        Activity::Verify => ("verify", &[], &[Action::Verify]),
        Activity::DrainPrimary => ("drain-primary", &[], &[Action::Drain("east")]),
        Activity::DrainStandby => ("drain-standby", &[], &[Action::Drain("west")]),
        Activity::StartVm => ("start", &[], &[Action::RestartVm]),
        Activity::EditGroup => ("edit-group", &[], &[Action::EditGroup]),
    };
    Some(script)
}

/// What else happens to a group. At the second rest of the resync, only one disk has caught up.
#[rustfmt::skip]
const GROUP: &[Script] = &[
    ("resync", &[], &[Link(false), Rest, BlockDisk(true), Link(true), Rest, BlockDisk(false)]),
    ("one-vm", &[], &[FAIL_OVER_VM]),
    ("join", &[FAIL_OVER_VM], &[FAIL_OVER_GROUP]),
];

#[rustfmt::skip]
const PLAN: &[Script] = &[
    ("planned", &[], &[RUN_PLAN, AwaitApproval, Rest, APPROVE]),
    ("paused", &[], &[RUN_PLAN, Dr("run pause -n dr-plans shop")]),
    ("test", &[], &[Dr("test plan/shop --wait")]),
    ("restore", &[], &[Dr("restore plan/shop --before 1s"), AwaitApproval, APPROVE_RESTORE, Rest, AwaitApproval, APPROVE]),
    ("failback", &[RUN_PLAN, AwaitApproval, APPROVE], &[Dr("failback plan/shop"), AwaitApproval]),
];

#[rustfmt::skip]
const TESTUDO: &[Script] = &[
    ("sync", &[], &[Operate("synconce")]),
    ("failover", &[], &[FAIL_OVER_INSTANCE]),
    ("reprotect", &[FAIL_OVER_INSTANCE], &[Operate("reprotect")]),
    ("undo", &[FAIL_OVER_INSTANCE], &[Operate("undo")]),
    ("drill", &[], &[Dr("test di/shop --wait")]),
    ("restore", &[], &[Dr("restore di/shop --before 1s --wait")]),
];

#[rustfmt::skip]
const RAMEN: &[Script] = &[
    ("relocate", &[], &[RELOCATE]),
    ("failover", &[], &[Dr("failover --from east --type unplanned --wait")]),
    ("failback", &[RELOCATE], &[Dr("failover --from west --wait")]),
    ("unprotect", &[], &[UNPROTECT_APPLICATION]),
];

/// Those of one setup are next to each other.
pub fn all() -> Vec<Flow> {
    let mut group = Vec::from_iter(Activity::ALL.iter().copied().filter_map(script));
    group.extend_from_slice(GROUP);
    let setups: [(Setup, &[Script]); 6] = [
        (Setup::Vms, &group),
        (Setup::Witness, &group),
        (Setup::Plan, PLAN),
        (Setup::Automatic, PLAN),
        (Setup::Testudo, TESTUDO),
        (Setup::Ramen, RAMEN),
    ];
    let mut all = Vec::new();
    for (setup, scripts) in setups {
        all.extend(scripts.iter().map(|(name, before, during)| Flow {
            name: format!("{setup:?}-{name}").to_lowercase(),
            setup,
            before: before.to_vec(),
            during: during.to_vec(),
        }));
    }
    all
}

/// The flow of this name. The error lists all.
pub fn named(name: &str) -> Result<Flow> {
    let names = Vec::from_iter(all().into_iter().map(|flow| flow.name));
    let found = all().into_iter().find(|flow| flow.name == name);
    found.with_context(|| format!("there is no flow {name:?}. Known: {}", names.join(", ")))
}
