//! The table. It has no wildcard arm, so a new activity does not compile until each of its pairs is decided.

use farshore_site_recovery_witness::hub::Need;

use super::Activity;

/// What happens to an activity that is requested during another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Both go on.
    Allow,
    /// It begins when the other has ended.
    Wait,
    /// Its request is rejected or dropped. One that can be neither, such as a deletion that has passed the webhook, waits.
    Refuse,
    /// It begins, and the other ends or is suspended.
    Preempt,
}

/// Whether `wanted` may begin while `running` is being done to the same VM.
#[deny(
    clippy::wildcard_enum_match_arm,
    clippy::match_wildcard_for_single_variants
)]
#[allow(clippy::too_many_lines, reason = "one table")]
pub fn verdict(wanted: Activity, running: Activity) -> Verdict {
    use Activity::*;
    use Verdict::*;
    match wanted {
        Protect => match running {
            // The VM has a request already.
            Protect | Unprotect | PlannedFailover | UnplannedFailover | Restore | HalfRestored
            | RoleChange | MovePrimary | MoveStandby | AddDisk | RemoveDisk | ResizeDisk
            | Point | Test | Pause | Verify => Refuse,
            DrainPrimary | DrainStandby | StartVm | EditGroup => Allow,
        },
        Unprotect => match running {
            // The VM would be left between the sites.
            PlannedFailover | UnplannedFailover | Restore => Refuse,
            HalfRestored | MovePrimary => Wait,
            Protect | MoveStandby | AddDisk | RemoveDisk | ResizeDisk | Pause | Verify => Preempt,
            Unprotect | RoleChange | Point | Test | DrainPrimary | DrainStandby | StartVm
            | EditGroup => Allow,
        },
        PlannedFailover => match running {
            // The deletion waits for the lock, so waiting for it would be in vain.
            Unprotect => Refuse,
            Protect | PlannedFailover | UnplannedFailover | Restore | HalfRestored | RoleChange
            | MovePrimary | MoveStandby | AddDisk | Pause | DrainStandby => Wait,
            Point | Test | Verify | DrainPrimary => Preempt,
            RemoveDisk | ResizeDisk | StartVm | EditGroup => Allow,
        },
        UnplannedFailover => match running {
            Unprotect => Refuse,
            // Only for the lock, or where the target has no disks to start from.
            Protect | PlannedFailover | UnplannedFailover | HalfRestored | DrainStandby => Wait,
            Restore | RoleChange | MovePrimary | MoveStandby | AddDisk | Point | Test | Verify => {
                Preempt
            }
            RemoveDisk | ResizeDisk | Pause | DrainPrimary | StartVm | EditGroup => Allow,
        },
        Restore | HalfRestored => match running {
            // A new disk is not in the point, and would itself wait for the point's clones.
            Unprotect | AddDisk => Refuse,
            Protect | PlannedFailover | UnplannedFailover | Restore | RoleChange | MovePrimary
            | MoveStandby | RemoveDisk | Pause | DrainStandby => Wait,
            HalfRestored | Point | Test | Verify | DrainPrimary => Preempt,
            ResizeDisk | StartVm | EditGroup => Allow,
        },
        // By hand, it is the way out of states that no failover leaves.
        RoleChange => match running {
            PlannedFailover | UnplannedFailover | Restore => Refuse,
            Protect | Unprotect | HalfRestored | RoleChange | MovePrimary | MoveStandby
            | AddDisk | RemoveDisk | ResizeDisk | Point | Test | Pause | Verify | DrainPrimary
            | DrainStandby | StartVm | EditGroup => Allow,
        },
        // A move never waits: it would restart the VM at a time that you did not choose.
        MovePrimary => match running {
            Protect | Unprotect | PlannedFailover | UnplannedFailover | Restore | MovePrimary
            | MoveStandby | AddDisk | RemoveDisk | Point | Test | Pause => Refuse,
            HalfRestored | RoleChange | ResizeDisk | Verify | DrainPrimary | DrainStandby
            | StartVm | EditGroup => Allow,
        },
        MoveStandby => match running {
            Protect | Unprotect | PlannedFailover | UnplannedFailover | Restore | HalfRestored
            | MovePrimary | MoveStandby | AddDisk | RemoveDisk | Point | Test | Pause => Refuse,
            RoleChange | ResizeDisk | Verify | DrainPrimary | DrainStandby | StartVm
            | EditGroup => Allow,
        },
        // Half-restored disks hold up no disk change, because the next restore may need one.
        AddDisk => match running {
            Protect | Unprotect | PlannedFailover | UnplannedFailover | Restore | RoleChange
            | MovePrimary | MoveStandby | AddDisk | RemoveDisk | Point | Test | Pause
            | DrainPrimary | DrainStandby => Wait,
            HalfRestored | ResizeDisk | Verify | StartVm | EditGroup => Allow,
        },
        RemoveDisk => match running {
            Protect => Refuse,
            // These have planned with the disks that the pair has.
            PlannedFailover | UnplannedFailover | Restore | RoleChange | MovePrimary
            | MoveStandby | AddDisk | RemoveDisk | Point | Test => Wait,
            Unprotect | HalfRestored | ResizeDisk | Pause | Verify | DrainPrimary
            | DrainStandby | StartVm | EditGroup => Allow,
        },
        // If it waited for a failover, the enlarged PVC would be the standby's.
        ResizeDisk => match running {
            Protect | RoleChange | MovePrimary | MoveStandby | Point | Test | Pause
            | DrainPrimary | DrainStandby => Wait,
            Unprotect | PlannedFailover | UnplannedFailover | Restore | HalfRestored | AddDisk
            | RemoveDisk | ResizeDisk | Verify | StartVm | EditGroup => Allow,
        },
        Point => match running {
            Protect | PlannedFailover | UnplannedFailover | Restore | HalfRestored | RoleChange
            | MoveStandby | Test | Pause | DrainStandby => Wait,
            Unprotect | MovePrimary | AddDisk | RemoveDisk | ResizeDisk | Point | Verify
            | DrainPrimary | StartVm | EditGroup => Allow,
        },
        Test => match running {
            PlannedFailover | UnplannedFailover | Restore | Test => Refuse,
            Protect | Unprotect | HalfRestored | RoleChange | MovePrimary | MoveStandby | Pause
            | DrainPrimary | DrainStandby => Wait,
            AddDisk | RemoveDisk | ResizeDisk | Point | Verify | StartVm | EditGroup => Allow,
        },
        Pause => match running {
            // They have stopped the VM, and need the replicas in sync to start it.
            PlannedFailover | Restore => Wait,
            Protect | Unprotect | UnplannedFailover | HalfRestored | RoleChange | MovePrimary
            | MoveStandby | AddDisk | RemoveDisk | ResizeDisk | Point | Test | Pause | Verify
            | DrainPrimary | DrainStandby | StartVm | EditGroup => Allow,
        },
        Verify => match running {
            // A role change would end the run.
            Protect | PlannedFailover | UnplannedFailover | Restore | RoleChange => Wait,
            Unprotect | HalfRestored | MovePrimary | MoveStandby | AddDisk | RemoveDisk
            | ResizeDisk | Point | Test | Pause | Verify | DrainPrimary | DrainStandby
            | StartVm | EditGroup => Allow,
        },
        DrainPrimary => match running {
            Protect | Unprotect | PlannedFailover | UnplannedFailover | Restore | RoleChange
            | MovePrimary => Wait,
            HalfRestored | MoveStandby | AddDisk | RemoveDisk | ResizeDisk | Point | Test
            | Pause | Verify | DrainPrimary | DrainStandby | StartVm | EditGroup => Allow,
        },
        DrainStandby => match running {
            Protect | PlannedFailover | UnplannedFailover | Restore | RoleChange | MoveStandby
            | Point | Test => Wait,
            Unprotect | HalfRestored | MovePrimary | AddDisk | RemoveDisk | ResizeDisk | Pause
            | Verify | DrainPrimary | DrainStandby | StartVm | EditGroup => Allow,
        },
        // A failover or a protection stops the VM again by itself.
        StartVm => match running {
            HalfRestored | MovePrimary => Refuse,
            Protect | Unprotect | PlannedFailover | UnplannedFailover | Restore | RoleChange
            | MoveStandby | AddDisk | RemoveDisk | ResizeDisk | Point | Test | Pause | Verify
            | DrainPrimary | DrainStandby | StartVm | EditGroup => Allow,
        },
        EditGroup => match running {
            PlannedFailover | UnplannedFailover | Restore => Refuse,
            Protect | Unprotect | HalfRestored | RoleChange | MovePrimary | MoveStandby
            | AddDisk | RemoveDisk | ResizeDisk | Point | Test | Pause | Verify | DrainPrimary
            | DrainStandby | StartVm | EditGroup => Allow,
        },
    }
}

/// Whether an activity disarms the group's witness. What needs one copy for a while is refused in strict mode.
#[deny(clippy::wildcard_enum_match_arm)]
pub fn witness_need(activity: Activity) -> Need {
    use Activity::*;
    match activity {
        Protect | Unprotect | PlannedFailover | Restore | HalfRestored | RoleChange
        | MovePrimary | AddDisk | RemoveDisk | DrainPrimary => Need::End,
        MoveStandby | Point | Test | Pause | DrainStandby => Need::OneCopy,
        // An unplanned failover ends the term in its own way, which keeps the primary suspended.
        UnplannedFailover | ResizeDisk | Verify | StartVm | EditGroup => Need::Nothing,
    }
}
