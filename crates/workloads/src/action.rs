//! The next action, as data. The CLIs spell it as a command, and the console shows it as a button.

use farshore_testudo_api::operation::OperationType;

use crate::response_types;

response_types! {
    /// What to do next. Each `id` is that of a row of the board.
    #[derive(serde::Deserialize)]
    #[serde(tag = "verb", rename_all_fields = "camelCase")]
    #[schemars(rename = "NextAction")]
    pub enum Action {
        /// Look at all workloads.
        Status,
        /// Look at one workload or plan.
        Show { id: String },
        /// Look at the past operations of a workload, or of all.
        History { id: Option<String> },
        /// Find the root cause of an object's problem.
        Explain { id: String },
        /// Follow an operation or a run to its end.
        Follow { id: String },
        /// Follow the failover of a workload to its end.
        FollowFailover { id: String },
        /// Check what a failover of a workload needs.
        Check { id: String },
        /// Preview the failover of a workload.
        Preview { id: String },
        /// Rebuild the hub from these clusters, to add the one that it was rebuilt without.
        Recover { clusters: Vec<String> },
        /// Fail a workload or a plan over.
        Failover {
            id: String,
            /// Null for its standby.
            to: Option<String>,
            unplanned: bool,
            force: bool,
            /// The members of a group that fail over alone, as `namespace/name`. Empty for all.
            vms: Vec<String>,
            /// Whether it is a failback with options. Without `to`, it then returns to where it began.
            #[serde(default, skip_serializing_if = "std::ops::Not::not")]
            failback: bool,
            /// Whether the workload fails over by itself, even if a recovery plan covers it.
            #[serde(default, skip_serializing_if = "std::ops::Not::not")]
            ignore_plans: bool,
        },
        /// Fail over everything that is active on a lost site.
        FailoverSite { cluster: String },
        /// Fail a workload or a plan back.
        Failback { id: String },
        /// Make the former primary of an instance or a group its standby.
        Reprotect { id: String },
        /// Undo, cancel, reset, pause, resume or sync an instance.
        Operate { id: String, operation: OperationType, force: bool },
        /// Choose the side whose data a group or a VM in split brain keeps.
        Resolve { id: String },
        /// Roll back a running failover, or end a run.
        Abort { id: String },
        /// Approve the step of a run that waits.
        Approve { id: String, step: String },
        /// Continue a paused run.
        Resume { id: String },
        /// Look at the record of a run, or of a plan's latest run.
        Record { id: String },
        /// Test the failover of a workload or a plan.
        Test { id: String },
        /// Remove the copy of a test. The id is that of the test, or of its workload.
        CleanUp { id: String },
        /// List the recovery points of a workload or a plan.
        Points { id: String },
        /// Take a workload back to a recovery point.
        Restore {
            id: String,
            point: String,
            unplanned: bool,
            force: bool,
            skip_undo_point: bool,
            /// As for a failover.
            vms: Vec<String>,
        },
        /// Stop protecting a workload.
        Unprotect { id: String },
        /// Create a group for a protected VM, given as `namespace/name`. `namespace` is its zone's.
        CreateGroup { namespace: String, vm: String },
    }

    /// An action, and why it is needed.
    pub struct Next {
        /// A whole sentence, such as `The copy stays until you remove it.`
        pub purpose: String,
        pub action: Action,
    }
}

impl Action {
    /// A planned failover of a whole workload or plan.
    pub fn failover(id: &str, to: Option<&str>) -> Self {
        Self::Failover {
            id: id.into(),
            to: to.map(Into::into),
            unplanned: false,
            force: false,
            vms: Vec::new(),
            failback: false,
            ignore_plans: false,
        }
    }

    /// With the sentence that explains it.
    pub fn because(self, purpose: impl Into<String>) -> Next {
        Next {
            purpose: purpose.into(),
            action: self,
        }
    }
}
