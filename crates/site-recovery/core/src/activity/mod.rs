//! What is being done to a VM, and what may begin meanwhile.
//!
//! [`Activities`] derives the running activities from the stored objects, and [`verdict`] has the answer for each pair.
//! Webhooks, reconcilers and dry runs ask [`Activities::blocker`] before they begin anything. Whether the disks are healthy
//! enough is a separate question, which each activity answers for itself.
//!
//! Two rules keep activities from waiting for each other:
//!
//! 1. An activity asks only before it begins, and only what has begun makes others wait.
//! 2. A failover takes its lock before it begins. While it checks, whatever it may be waiting for goes on
//!    ([`Standing::Checking`]).

mod running;
mod table;
#[cfg(test)]
mod tests;

pub use running::{Activities, FAILOVER, Lock, Running, Standing};
pub use table::{Verdict, verdict, witness_need};

/// Declares the enum and the list of its variants together, so that the list cannot miss one.
macro_rules! activities {
    ($($name:ident: $title:literal, $meaning:literal;)+) => {
        /// Something that is done to a protected VM.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        pub enum Activity {
            $(#[doc = $meaning] $name,)+
        }

        impl Activity {
            /// Every activity.
            pub const ALL: &[Self] = &[$(Self::$name,)+];

            /// Its name and its meaning in the manual.
            #[cfg(test)]
            fn describe(self) -> (&'static str, &'static str) {
                match self {
                    $(Self::$name => ($title, $meaning),)+
                }
            }
        }
    };
}

activities! {
    Protect: "protect", "A new ProtectionRequest, until the end of its first sync.";
    Unprotect: "unprotect", "The deletion of the ProtectionRequest.";
    PlannedFailover: "planned failover", "A planned FailoverRequest of the VM's group.";
    UnplannedFailover: "unplanned failover", "An unplanned FailoverRequest, also one with a recovery point.";
    Restore: "restore", "A planned FailoverRequest with a recovery point, and the replacement of disks that a site finishes after its abort.";
    HalfRestored: "half restored", "A restore has begun to replace the disks, and has not finished.";
    RoleChange: "role change", "The request has a new source cluster, whose disks are not promoted yet.";
    MovePrimary: "primary move", "The primary moves to another node.";
    MoveStandby: "standby move", "The standby moves to another node, and resyncs.";
    AddDisk: "add disk", "A new disk of the VM gets its replica.";
    RemoveDisk: "remove disk", "A disk that the VM no longer has loses its replica.";
    ResizeDisk: "resize disk", "A replicated disk follows its enlarged PVC.";
    Point: "point", "A scheduled recovery point. Others count it while it holds replication.";
    Test: "test", "A TestFailover. Failovers and tests count all of it, others only the time in which it holds replication.";
    Pause: "pause", "`spec.paused` of the ProtectionRequest.";
    Verify: "verify", "An online verification, or the resync of what it found.";
    DrainPrimary: "primary drain", "The primary's node is drained, until it is uncordoned.";
    DrainStandby: "standby drain", "The standby's node is drained, until it is uncordoned.";
    StartVm: "VM start", "The owner or the group starts the VM.";
    EditGroup: "group edit", "A change of the group's members or SLA, or its deletion.";
}
