//! The running activities of a VM, derived from its request, its DRBDResources and its group's lock.

use farshore_common::{Cause, Seen, meta};
use farshore_site_recovery_api::conditions::request::RESIZE_PENDING;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::failover_request::{FailoverState, FailoverType};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest,
};
use farshore_site_recovery_witness::hub::Need;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::Activity::{self, *};
use super::table::{Verdict, verdict, witness_need};
use crate::drbd::node_move::Stage;
use crate::drbd::{self, hold, restore, verification};
use crate::migrate::resource::Record;

/// On a mirror: name of the FailoverRequest that holds the group's lock, while one does.
pub const FAILOVER: &str = "siterecovery.trilio.io/failover";

/// A stage of a move that lasts longer can neither end nor roll back.
const LONGEST_STAGE: SignedDuration = SignedDuration::from_mins(10);
/// The same for the stage in which the guest shuts down.
const LONGEST_SHUTDOWN: SignedDuration = SignedDuration::from_hours(1);

/// The FailoverRequest that holds a group's lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lock {
    /// Its name.
    pub holder: String,
    /// A failover of either type, or a restore.
    pub activity: Activity,
    /// Whether it has yet to pass its checks.
    pub is_checking: bool,
}

impl Lock {
    /// The lock of this request.
    pub fn held_by(request: &FailoverRequest) -> Self {
        let status = request.status.as_ref();
        let accepted = status.and_then(|it| it.accepted.as_ref());
        let state = status.and_then(|it| it.state);
        Self {
            holder: meta::name(&request.metadata).into(),
            activity: match accepted.map_or(request.spec.failover_type, |it| it.failover_type) {
                FailoverType::Unplanned => UnplannedFailover,
                FailoverType::Planned if request.point().is_some() => Restore,
                FailoverType::Planned => PlannedFailover,
            },
            is_checking: matches!(
                state,
                Some(FailoverState::Validating | FailoverState::Blocked)
            ),
        }
    }

    /// A lock of which only the holder's name is known. That is enough for activities that treat all holders alike.
    pub fn named(holder: &str) -> Self {
        Self {
            holder: holder.into(),
            activity: PlannedFailover,
            is_checking: false,
        }
    }

    /// The lock as a site knows it.
    pub fn on_mirror(mirror: &ProtectionGroup) -> Option<Self> {
        meta::entry(&mirror.metadata.annotations, FAILOVER).map(Self::named)
    }

    /// Whether it keeps an activity from beginning.
    pub fn blocks(&self, wanted: Activity) -> bool {
        self.running().blocks(wanted)
    }

    /// Whether an activity that has begun must stand still. A holder that is waiting for it lets it go on.
    pub fn suspends(&self, begun: Activity) -> bool {
        !self.is_checking || self.preempts(begun)
    }

    /// Whether an activity that has begun has to make way for the holder.
    pub fn preempts(&self, begun: Activity) -> bool {
        verdict(self.activity, begun) == Verdict::Preempt
    }

    /// Whether the holder has to make way for another request.
    pub fn yields_to(&self, wanted: Activity) -> bool {
        self.running().verdict(wanted) == Verdict::Preempt
    }

    fn running(&self) -> Running {
        Running {
            activity: self.activity,
            standing: if self.is_checking {
                Standing::Checking
            } else {
                Standing::Begun
            },
            holder: Some(self.holder.clone()),
        }
    }
}

/// How far a running activity is, or why it is only presumed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It has begun.
    Begun,
    /// A failover holds the lock, and has stopped nothing.
    Checking,
    /// A deletion has not begun, and cannot be withdrawn.
    Requested,
    /// A deletion waits only for its turn to restart the VM.
    Queued,
    /// The disks of a move have arrived, and the VM is to start.
    Arrived,
    /// A move can neither end nor roll back.
    Stuck,
    /// The object that would record it was not read.
    Unread(Cause),
    /// The DRBDResource's annotation that would record it cannot be parsed.
    Malformed {
        /// The cluster of the DRBDResource.
        cluster: String,
        /// The annotation's key.
        annotation: &'static str,
    },
}

/// One running activity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Running {
    /// What it is.
    pub activity: Activity,
    /// How far it is.
    pub standing: Standing,
    /// The FailoverRequest, if it is known from the lock.
    pub holder: Option<String>,
}

impl Running {
    /// The table's verdict, with the exceptions for an activity that has not simply begun.
    pub fn verdict(&self, wanted: Activity) -> Verdict {
        let is_exempt = match self.standing {
            Standing::Begun => false,
            Standing::Checking
                if (wanted, self.activity) == (UnplannedFailover, PlannedFailover) =>
            {
                return Verdict::Preempt;
            }
            // The checks may be waiting for one of these.
            Standing::Checking => matches!(wanted, AddDisk | RemoveDisk | Verify | Pause),
            Standing::Arrived => wanted == StartVm,
            Standing::Stuck => matches!(wanted, Unprotect | DrainPrimary | DrainStandby),
            Standing::Queued => matches!(wanted, PlannedFailover | UnplannedFailover | Restore),
            // No presumption keeps a VM on a lost site.
            Standing::Requested | Standing::Unread(_) => wanted == UnplannedFailover,
            // The start is the end of that failover. No process acts on a record that it cannot parse.
            Standing::Malformed { .. } => matches!(wanted, UnplannedFailover | StartVm),
        };
        if is_exempt {
            Verdict::Allow
        } else {
            verdict(wanted, self.activity)
        }
    }

    fn blocks(&self, wanted: Activity) -> bool {
        matches!(self.verdict(wanted), Verdict::Wait | Verdict::Refuse)
    }

    /// What is going on, as a clause about the VM.
    pub fn cause(&self) -> String {
        match (&self.standing, &self.holder) {
            (Standing::Unread(why), _) => format!("its other operations cannot be read ({why})"),
            (
                Standing::Malformed {
                    cluster,
                    annotation,
                },
                _,
            ) => {
                format!("the annotation {annotation} of its DRBDResource on {cluster} is malformed")
            }
            (_, Some(holder)) => format!("FailoverRequest {holder} is in progress"),
            _ => self.texts().0.into(),
        }
    }

    /// The way past it, as a sentence.
    pub fn advice(&self) -> &'static str {
        match (&self.standing, &self.holder) {
            (Standing::Unread(_), _) => "Wait until the cluster is reachable",
            (Standing::Malformed { .. }, _) => "Correct that annotation, or remove it",
            (_, Some(_)) => "Wait for that request, or set its spec.abort",
            _ => self.texts().1,
        }
    }

    fn texts(&self) -> (&'static str, &'static str) {
        const WAIT: &str = "Wait until that has ended";
        const CANCEL: &str = "Wait for that move, or set the annotation replace-node to Cancel";
        match self.activity {
            Protect => (
                "it is being protected, and its first sync has not ended",
                "Wait until it is Protected",
            ),
            Unprotect => (
                "it is being unprotected",
                "Remove it from spec.members of its group, or protect it again afterwards",
            ),
            PlannedFailover | UnplannedFailover => ("it is failing over", WAIT),
            Restore => (
                "a recovery point is being restored",
                "Wait for that restore, or restore another point",
            ),
            HalfRestored => (
                "its disks are half restored",
                "Wait for that restore, or restore another point",
            ),
            RoleChange => ("its disks are being demoted or promoted", WAIT),
            MovePrimary => ("it is moving to another node", CANCEL),
            MoveStandby => ("its standby is moving to another node", CANCEL),
            AddDisk => (
                "a disk is being added",
                "Wait until that disk is in sync, or detach it",
            ),
            RemoveDisk => ("a disk is being removed", WAIT),
            ResizeDisk => ("a disk is being resized", WAIT),
            Point => ("a recovery point is taking snapshots of it", WAIT),
            Test => (
                "a test failover is taking snapshots of it",
                "Wait for the snapshots, or delete the TestFailover",
            ),
            Pause => (
                "its replication is paused",
                "Set spec.paused of its ProtectionRequest to false",
            ),
            Verify => ("its replicas are being verified", WAIT),
            DrainPrimary => ("its node is drained", "Uncordon that node"),
            DrainStandby => ("its standby's node is drained", "Uncordon that node"),
            StartVm => ("it is starting", WAIT),
            EditGroup => ("its group is being changed", WAIT),
        }
    }
}

/// The running activities of one VM.
#[derive(Clone, Debug)]
pub struct Activities(Vec<Running>);

impl Activities {
    /// As the hub knows them. `replica` is the one whose data would be used, and `peer` the other. Where an object was not
    /// read, what it could record is presumed.
    pub fn on_hub(
        lock: &Seen<Lock>,
        request: &ProtectionRequest,
        replica: Seen<&DRBDResource>,
        peer: Seen<&DRBDResource>,
        now: Timestamp,
    ) -> Self {
        let mut all = Self(Vec::new());
        match lock {
            Seen::Present(lock) => all.0.push(lock.running()),
            Seen::Absent => {}
            Seen::Unknown(why) => all.push(Restore, Standing::Unread(why.clone())),
        }
        all.add_request(request);
        all.add_if(
            HalfRestored,
            replica
                .present()
                .is_some_and(|it| restore::is_half_restored(it)),
        );
        for (resource, presumed) in [
            (replica, [HalfRestored, MovePrimary]),
            (peer, [MoveStandby, Point]),
        ] {
            match resource {
                Seen::Present(resource) => all.add_replica(resource, now),
                Seen::Absent => {}
                Seen::Unknown(why) => {
                    for activity in presumed {
                        all.push(activity, Standing::Unread(why.clone()));
                    }
                }
            }
        }
        all
    }

    /// As a site knows them, without the hub. It learns of the request's activities from their traces.
    pub fn on_site(lock: Option<&Lock>, resource: &DRBDResource, now: Timestamp) -> Self {
        let mut all = Self(Vec::from_iter(lock.map(Lock::running)));
        all.add_if(HalfRestored, restore::is_half_restored(resource));
        all.add_replica(resource, now);
        let options = &resource.spec.options;
        all.add_if_malformed(Protect, resource, Record::Options);
        all.add_if(
            Protect,
            options.staged || !drbd::node::was_up_to_date(resource),
        );
        all.add_if(Unprotect, options.export_state);
        let changes_role = if resource.spec.role == Role::Primary {
            !drbd::is_promoted(resource)
        } else {
            resource.status.as_ref().and_then(|it| it.role) == Some(Role::Primary)
        };
        all.add_if(RoleChange, changes_role);
        all
    }

    /// What keeps a VM from starting on this replica. No record expires for that, so it needs no clock.
    pub fn start_blocker(resource: &DRBDResource) -> Option<Running> {
        Self::on_site(None, resource, Timestamp::UNIX_EPOCH).blocker(StartVm)
    }

    /// What keeps the owner of a protected VM from taking a disk out of its spec. A VM that is not known to use its replicas
    /// counts as being protected: its site cannot tell that from the end of an unprotection, or from a rollback.
    pub fn disk_removal_blocker(uses_replicas: bool) -> Option<Running> {
        let mut all = Self(Vec::new());
        all.add_if(Protect, !uses_replicas);
        all.blocker(RemoveDisk)
    }

    /// The first activity that keeps `wanted` from beginning now.
    pub fn blocker(self, wanted: Activity) -> Option<Running> {
        self.0.into_iter().find(|it| it.blocks(wanted))
    }

    /// The activity that needs the most of a witness, if any disarms it. What is only presumed does not: a lost site
    /// cannot be read.
    pub fn disarming(self) -> Option<Running> {
        let counts =
            |it: &Running| !matches!(it.standing, Standing::Unread(_) | Standing::Checking);
        let all = self.0.into_iter().filter(counts).rev();
        all.max_by_key(|it| witness_need(it.activity))
            .filter(|it| witness_need(it.activity) != Need::Nothing)
    }

    /// The activity, if it is known to have begun.
    pub fn begun(&self, activity: Activity) -> Option<&Running> {
        self.0
            .iter()
            .find(|it| it.activity == activity && it.standing == Standing::Begun)
    }

    /// Leaves out the sites' record of an activity: it is the asker's own, or the asker replaces it.
    pub fn remove(&mut self, activity: Activity) {
        self.0.retain(|it| {
            let is_presumed = matches!(
                it.standing,
                Standing::Unread(_) | Standing::Malformed { .. }
            );
            it.activity != activity || it.holder.is_some() || is_presumed
        });
    }

    /// Adds an activity that has begun.
    pub fn add_if(&mut self, activity: Activity, is_running: bool) {
        if is_running {
            self.push(activity, Standing::Begun);
        }
    }

    fn push(&mut self, activity: Activity, standing: Standing) {
        self.0.push(Running {
            activity,
            standing,
            holder: None,
        });
    }

    fn add_request(&mut self, request: &ProtectionRequest) {
        let (status, is_replicated) = (request.status.as_ref(), crate::is_replicated(request));
        match (request.metadata.deletion_timestamp.is_some(), is_replicated) {
            (true, true) if crate::waits_to_be_unprotected(request) => {
                self.push(Unprotect, Standing::Queued);
            }
            (true, true) => self.push(Unprotect, Standing::Requested),
            (true, false) => self.push(Unprotect, Standing::Begun),
            (false, _) => self.add_if(Protect, !is_replicated),
        }
        self.add_if(AddDisk, status.is_some_and(|it| it.joining.is_some()));
        self.add_if(RemoveDisk, request.leaving().is_some());
        self.add_if(
            RoleChange,
            status.and_then(|it| it.phase) == Some(ProtectionPhase::FailingOver),
        );
        self.add_if(ResizeDisk, request.condition(RESIZE_PENDING).is_some());
    }

    fn add_replica(&mut self, resource: &DRBDResource, now: Timestamp) {
        let spec = &resource.spec;
        let (own_move, drain) = match spec.role {
            Role::Primary => (MovePrimary, DrainPrimary),
            _ => (MoveStandby, DrainStandby),
        };
        self.add_if_malformed(Restore, resource, Record::Restore);
        self.add_if_malformed(own_move, resource, Record::NodeMove);
        self.add_if(Restore, restore::Restore::active(resource, now).is_some());
        if let Some(record) = &spec.node_move {
            let lasted = now.duration_since(record.since);
            match record.stage {
                // The peer of a standby that is recreated has its record.
                Stage::Discarding | Stage::Resyncing => self.push(MoveStandby, Standing::Begun),
                Stage::Stopping if lasted < LONGEST_SHUTDOWN => {
                    self.push(own_move, Standing::Begun)
                }
                Stage::Reattaching if lasted < LONGEST_STAGE => {
                    self.push(own_move, Standing::Begun)
                }
                Stage::Starting if lasted < LONGEST_STAGE => self.push(own_move, Standing::Arrived),
                Stage::Stopping | Stage::Reattaching | Stage::Starting => {
                    self.push(own_move, Standing::Stuck)
                }
            }
        }
        let owner = if hold::held_by_test(resource).is_some() {
            Test
        } else {
            Point
        };
        self.add_if(
            owner,
            spec.held_until.as_ref().is_some_and(|until| until.0 > now),
        );
        self.add_if(Pause, spec.paused);
        self.add_if(drain, drbd::is_drained(resource));
        self.add_if(Verify, verification::pending(resource).is_some());
    }

    fn add_if_malformed(&mut self, activity: Activity, resource: &DRBDResource, record: Record) {
        if record.damage(resource).is_some() {
            let (cluster, annotation) = (resource.spec.cluster.clone(), record.annotation());
            self.push(
                activity,
                Standing::Malformed {
                    cluster,
                    annotation,
                },
            );
        }
    }
}
