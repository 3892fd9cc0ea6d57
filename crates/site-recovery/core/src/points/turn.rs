//! One VM's turn in the queue: from the hold of its replication to its record.

use std::collections::BTreeMap;

use farshore_common::object::{creation_time, is_deleted, name, path, text};
use farshore_common::snapshot::SNAPSHOT;
use farshore_common::storage::Snapshot;
use farshore_common::{conditions, meta};
use farshore_site_recovery_api::conditions::group::{POINT_FAILED, POINT_NOT_SUPPORTED};
use farshore_site_recovery_api::conditions::resource::CONNECTED;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::protection_group::PointFailure;
use farshore_site_recovery_api::{DRBDResource, VmRef};
use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;
use serde_json::{Value, json};

use super::moment::{self, Cut, Method};
use super::record::{Disk, POINT, Turn, VmRecord};
use super::settings::TIMEOUT;
use super::work::{self, Observed, Step, Stored, Work};
use super::{group_snapshot, vm_record};

/// The longest hold, should this process die. It includes the time that the agent takes to disconnect.
const HOLD: SignedDuration = SignedDuration::from_secs(120);
/// How long a snapshot may be refused, or have an error. Errors before that are often conflicts.
const PATIENCE: SignedDuration = SignedDuration::from_secs(30);
/// How long a snapshot without an error may keep replication held. TopoLVM cuts a node's snapshots one after the other, and
/// polls for each at intervals of up to 10 s.
const SLOWEST_CUT: SignedDuration = SignedDuration::from_secs(90);
/// The queue goes on without a VM that has no snapshots after this time, or whose snapshots are not cut after `PATIENCE`.
const TO_CREATE: SignedDuration = SignedDuration::from_secs(10);
/// An agent that is alive so long after a snapshot was cut has reported what happened before.
const REPORTED: SignedDuration = SignedDuration::from_secs(2);
const NOT_CREATED: &str = "its VolumeSnapshots cannot be created; check its namespace's quota";

/// Why a VM is not in the point.
pub(super) enum Lack {
    /// It waits for its turn. That has no timeout.
    Queued,
    Yet(String),
    /// Its message is a clause.
    Failed(PointFailure),
}

fn failed(reason: &str, cause: impl Into<String>) -> Lack {
    Lack::Failed(PointFailure {
        reason: reason.into(),
        message: cause.into(),
    })
}

/// What a VM needs in this round.
#[derive(Default)]
pub(super) struct Needs {
    pub work: Work,
    pub holds: bool,
    /// Its places in the queue's window.
    pub in_flight: usize,
}

/// A point that is being taken, as each of its VMs sees it.
pub(super) struct Taking<'a> {
    seen: &'a Observed,
    stored: &'a Stored,
    now: Timestamp,
    /// Its VolumeSnapshots and VolumeGroupSnapshots, by namespace and name.
    snapshots: BTreeMap<String, &'a Value>,
}

impl<'a> Taking<'a> {
    pub fn new(seen: &'a Observed, stored: &'a Stored, now: Timestamp) -> Self {
        let all = stored
            .snapshots
            .iter()
            .chain(stored.groups.iter().map(|(_, it)| it));
        Self {
            seen,
            stored,
            now,
            snapshots: all.map(|it| (path(it), it)).collect(),
        }
    }

    fn find(&self, vm: &VmRef, snapshot: &str) -> Option<&'a Value> {
        self.snapshots
            .get(&format!("{}/{snapshot}", vm.namespace))
            .copied()
    }

    fn is_older(&self, snapshot: &Value, age: SignedDuration) -> bool {
        creation_time(snapshot).is_some_and(|at| self.now >= at + age)
    }

    fn class(&self, volume: &DRBDVolumeSpec) -> Option<String> {
        let classes = &self.seen.classes;
        moment::class(&classes.storage, &classes.snapshots, &volume.storage_class)
    }

    /// Whether the storage has completed the snapshots of a VM.
    pub fn usable(&self, record: &VmRecord) -> Result<(), Lack> {
        for disk in &record.disks {
            match self
                .find(&record.vm, &disk.snapshot)
                .filter(|it| !is_deleted(*it))
            {
                None => {
                    return Err(failed(
                        POINT_FAILED,
                        format!("VolumeSnapshot {} was deleted", disk.snapshot),
                    ));
                }
                Some(snapshot)
                    if !Snapshot::deserialize(snapshot).is_ok_and(|it| it.is_ready()) =>
                {
                    return Err(self.pending("VolumeSnapshot", snapshot, TIMEOUT));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    fn pending(&self, kind: &str, snapshot: &Value, limit: SignedDuration) -> Lack {
        let (cause, limit) = match text(&snapshot["status"]["error"]["message"]) {
            "" => (format!("{kind} {} is not ready", name(snapshot)), limit),
            error => (
                format!("{kind} {} has failed: {error}", name(snapshot)),
                PATIENCE,
            ),
        };
        if self.is_older(snapshot, limit) {
            failed(POINT_FAILED, cause)
        } else {
            Lack::Yet(cause)
        }
    }

    /// How a VM could be taken now.
    pub fn method(&self, resource: &DRBDResource, may_group: bool) -> Result<Method, Lack> {
        let method = moment::method(
            resource,
            self.stored.record.point.reason,
            may_group,
            self.now,
        );
        match (
            method,
            resource
                .spec
                .volumes
                .iter()
                .find(|it| self.class(it).is_none()),
        ) {
            (_, Some(volume)) => {
                let cause = format!(
                    "the driver of StorageClass {} has no VolumeSnapshotClass",
                    volume.storage_class
                );
                Err(failed(POINT_NOT_SUPPORTED, cause))
            }
            (Err(moment::Obstacle::Wait(cause)), _) => Err(Lack::Yet(cause)),
            (Err(moment::Obstacle::Never(cause)), _) => Err(failed(POINT_NOT_SUPPORTED, cause)),
            (Ok(method), _) => Ok(method),
        }
    }

    /// The next step of a VM that has its turn and no record yet. One that has failed needs nothing.
    pub fn advance(&self, resource: &'a DRBDResource, turn: Turn) -> (Lack, Needs) {
        let mut needs = Needs::default();
        let lack = match self.cut(resource, turn, &mut needs) {
            Ok(snapshots) => {
                needs
                    .work
                    .steps
                    .push(self.record(resource, turn, &snapshots, needs.holds));
                Lack::Yet("its record was not written".into())
            }
            Err(lack) => lack,
        };
        match lack {
            Lack::Yet(cause) if self.now >= turn.since + TIMEOUT => {
                (failed(POINT_FAILED, cause), Needs::default())
            }
            Lack::Failed(_) => (lack, Needs::default()),
            _ => (lack, needs),
        }
    }

    /// The snapshots in the order of the volumes, once they are known to show one moment.
    fn cut(
        &self,
        resource: &'a DRBDResource,
        turn: Turn,
        needs: &mut Needs,
    ) -> Result<Vec<&'a Value>, Lack> {
        let (vm, own) = (resource.vm(), self.own_name(resource));
        let named = |volume: &DRBDVolumeSpec| format!("{own}-{}", volume.index);
        let find = |snapshot: &str| self.find(&vm, snapshot);
        let method = self.method(resource, turn.grouped)?;
        let cut = match &method {
            Method::Group(attempt) => return self.cut_group(resource, turn, attempt, needs),
            Method::AtRest(attempt) | Method::InSync(attempt) => {
                moment::cut(resource, attempt, named, find)
            }
            Method::Hold => moment::cut_held(resource, HOLD, self.now, named, find),
        };
        if method == Method::Hold {
            self.check_hold(resource, &cut)?;
            needs.holds = true;
        }
        let cause = match cut {
            Cut::Hold(until) => {
                needs.work.steps.push(work::hold(resource, Some(until.0)));
                "its replication is not held"
            }
            Cut::NotHeld => "its replication is not held",
            Cut::Create(missing) => {
                for (snapshot, volume) in missing {
                    let manifest =
                        moment::manifest(self.metadata(&vm, &snapshot), self.class(volume), volume);
                    needs.work.steps.push(Step::Create(SNAPSHOT, manifest));
                }
                NOT_CREATED
            }
            Cut::Pending(snapshot) => {
                needs.in_flight = self
                    .uncut(resource)
                    .into_iter()
                    .filter(|it| self.is_in_flight(it))
                    .count();
                return Err(self.pending("VolumeSnapshot", snapshot, TIMEOUT));
            }
            Cut::Done(all) if matches!(method, Method::InSync(_)) => {
                return self.reported(resource, all, REPORTED);
            }
            Cut::Done(all) => return Ok(all),
        };
        if self.now < turn.since + TO_CREATE {
            needs.in_flight = resource.spec.volumes.len();
        }
        Err(Lack::Yet(cause.into()))
    }

    fn cut_group(
        &self,
        resource: &DRBDResource,
        turn: Turn,
        attempt: &str,
        needs: &mut Needs,
    ) -> Result<Vec<&'a Value>, Lack> {
        let (vm, wanted) = (
            resource.vm(),
            format!("{}-group-{attempt}", self.own_name(resource)),
        );
        let Some(group) = self.find(&vm, &wanted) else {
            let work =
                group_snapshot::create(&self.seen.classes, resource, self.metadata(&vm, &wanted));
            needs.work = match work {
                Some(work) if self.now < turn.since + SLOWEST_CUT => work,
                _ => {
                    return Err(failed(
                        POINT_FAILED,
                        "its VolumeGroupSnapshot cannot be created",
                    ));
                }
            };
            if self.now < turn.since + TO_CREATE {
                needs.in_flight = resource.spec.volumes.len();
            }
            return Err(Lack::Yet("its VolumeGroupSnapshot was not created".into()));
        };
        let Some(members) = group_snapshot::members(self.stored, group, resource) else {
            needs.work.steps = group_snapshot::adopt(self.stored, group, resource);
            if self.is_in_flight(group) {
                needs.in_flight = resource.spec.volumes.len();
            }
            // Without its feature gate, the snapshot controller ignores a group.
            let limit = if group["status"].is_null() {
                PATIENCE
            } else {
                SLOWEST_CUT
            };
            return Err(self.pending("VolumeGroupSnapshot", group, limit));
        };
        // If the primary drops one disk's connection, the other disks run ahead of it. The standby notices that only when
        // a ping gets no answer.
        let net = &resource.spec.net;
        let unnoticed = 2 * net.ping_interval_seconds + net.ping_timeout_tenths / 10 + 1;
        self.reported(
            resource,
            members,
            REPORTED + SignedDuration::from_secs(unnoticed.into()),
        )
    }

    /// The name of the VM's record, with which the names of its snapshots begin.
    fn own_name(&self, resource: &DRBDResource) -> String {
        vm_record::id(name(&self.stored.object), resource)
    }

    fn metadata(&self, vm: &VmRef, snapshot: &str) -> Value {
        json!({"name": snapshot, "namespace": vm.namespace, "labels": {POINT: name(&self.stored.object)}})
    }

    fn record(
        &self,
        resource: &DRBDResource,
        turn: Turn,
        snapshots: &[&Value],
        held: bool,
    ) -> Step {
        let options = &resource.spec.options.volumes;
        let disks = resource
            .spec
            .volumes
            .iter()
            .zip(snapshots)
            .map(|(volume, snapshot)| {
                let options = options.get(&volume.pvc_name).cloned().unwrap_or_default();
                Disk::new(volume.clone(), options, name(*snapshot).into())
            });
        let object = work::config_map(&self.own_name(resource), POINT, name(&self.stored.object));
        // Every cut was seen by now. Their own times are by the storage's clock, which may be behind.
        let record = VmRecord {
            since: Some(turn.since),
            cut_at: Some(self.now),
            ..VmRecord::new(resource, disks.collect(), held)
        };
        Step::RecordVm(object, Box::new(record))
    }

    fn is_in_flight(&self, snapshot: &Value) -> bool {
        let status = &snapshot["status"];
        status["creationTime"].is_null()
            && status["error"].is_null()
            && !self.is_older(snapshot, PATIENCE)
    }

    /// The single snapshots of all the VM's attempts that the storage has not cut.
    fn uncut(&self, resource: &DRBDResource) -> Vec<&'a Value> {
        let prefix = format!(
            "{}/{}-",
            meta::namespace(&resource.metadata),
            self.own_name(resource)
        );
        // The index of a volume follows, and a colon sorts after all digits.
        let own = self.snapshots.range(prefix.clone()..format!("{prefix}:"));
        own.map(|(_, it)| *it)
            .filter(|it| it["status"]["creationTime"].is_null())
            .collect()
    }

    /// Storage that takes no snapshot must not keep a VM unprotected, in this attempt or a further one.
    fn check_hold(&self, resource: &DRBDResource, cut: &Cut) -> Result<(), Lack> {
        // No snapshot is requested until the agent has disconnected.
        let asked = resource.spec.held_until.as_ref().map(|it| it.0 - HOLD);
        let connected = resource
            .status
            .as_ref()
            .and_then(|it| conditions::get(&it.conditions, CONNECTED));
        let since = asked.max(connected.map(|it| it.last_transition_time.0));
        let has_lasted = |limit: SignedDuration| since.is_some_and(|at| self.now >= at + limit);
        match cut {
            Cut::Done(_) if has_lasted(SLOWEST_CUT + TO_CREATE) => {
                Err(failed(POINT_FAILED, "its record cannot be written"))
            }
            Cut::Done(_) => Ok(()),
            Cut::Create(_) if has_lasted(PATIENCE) => Err(failed(POINT_FAILED, NOT_CREATED)),
            _ => {
                let mut lacks = self
                    .uncut(resource)
                    .into_iter()
                    .map(|it| self.pending("VolumeSnapshot", it, SLOWEST_CUT));
                lacks
                    .find(|it| matches!(it, Lack::Failed(_)))
                    .map_or(Ok(()), Err)
            }
        }
    }

    /// The snapshots, once the agent was alive so long after their cut. A status that has not changed proves nothing while
    /// its writer is down.
    fn reported(
        &self,
        resource: &DRBDResource,
        snapshots: Vec<&'a Value>,
        after: SignedDuration,
    ) -> Result<Vec<&'a Value>, Lack> {
        let renewed = resource
            .spec
            .node_name
            .as_ref()
            .and_then(|node| self.seen.renewed.get(node));
        let is_reported = snapshots.iter().all(|snapshot| {
            let cut = text(&snapshot["status"]["creationTime"])
                .parse::<Timestamp>()
                .ok();
            cut.zip(renewed)
                .is_some_and(|(cut, renewed)| renewed.duration_since(cut) >= after)
        });
        if is_reported {
            Ok(snapshots)
        } else {
            Err(Lack::Yet(
                "its node agent has not reported since the snapshot".into(),
            ))
        }
    }
}
