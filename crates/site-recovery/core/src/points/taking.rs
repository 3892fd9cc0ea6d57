//! One point, from its first snapshot to its result. A VM that cannot be taken does not cost the others their point.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{creation_time, is_deleted, name, path, text};
use farshore_common::points::PointReason;
use farshore_common::snapshot::SNAPSHOT;
use farshore_common::{conditions, meta};
use farshore_site_recovery_api::conditions::group::{POINT_FAILED, POINT_NOT_SUPPORTED};
use farshore_site_recovery_api::conditions::resource::CONNECTED;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::protection_group::PointFailure;
use farshore_site_recovery_api::{DRBDResource, VmRef, names};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::moment::{self, Cut, Method};
use super::record::{Disk, POINT, Record, State, VmRecord};
use super::settings::timeout;
use super::work::{self, Observed, Step, Stored, Work};
use crate::drbd::options::Options;
use crate::drbd::point_due::{ANSWER, Due};

/// The longest hold, should this process die. It includes the time that the agent takes to disconnect.
const HOLD: SignedDuration = SignedDuration::from_secs(120);
/// Most VMs of a group that are held at a time. More would wait for each other's snapshots, unprotected.
const HELD_AT_ONCE: usize = 32;
/// How long a snapshot may be refused, or have an error. Errors before that are often conflicts.
const PATIENCE: SignedDuration = SignedDuration::from_secs(30);
/// How long a snapshot without an error may keep replication held. TopoLVM cuts a node's snapshots one after the other, and
/// polls for each at intervals of up to 10 s.
const SLOWEST_CUT: SignedDuration = SignedDuration::from_secs(90);
/// How long a point waits for further VMs to disconnect: their connections time out one by one.
const GATHER: SignedDuration = SignedDuration::from_secs(30);
/// An agent that is alive so long after a snapshot was cut has reported what happened before.
const REPORTED: SignedDuration = SignedDuration::from_secs(2);

/// Why a VM is not in the point.
enum Lack {
    Yet(String),
    /// With the reason.
    Failed(&'static str, String),
}

struct Taking<'a> {
    seen: &'a Observed,
    stored: &'a Stored,
    now: Timestamp,
    /// By namespace and name.
    snapshots: BTreeMap<String, &'a Value>,
    steps: Vec<Step>,
    holding: BTreeSet<VmRef>,
    /// How many more VMs may be held.
    room: usize,
}

/// The next writes of a point that is being taken, and the VMs whose replication it needs held.
pub(super) fn advance(seen: &Observed, stored: &Stored, now: Timestamp) -> (Work, BTreeSet<VmRef>) {
    let held = seen
        .resources
        .values()
        .filter(|r| r.spec.held_until.as_ref().is_some_and(|t| t.0 > now));
    let mut taking = Taking {
        seen,
        stored,
        now,
        snapshots: stored.snapshots.iter().map(|s| (path(s), s)).collect(),
        steps: Vec::new(),
        holding: BTreeSet::new(),
        room: HELD_AT_ONCE.saturating_sub(held.count()),
    };
    let (point, members) = (&stored.record.point, &seen.mirror.spec.members);
    let of_all = matches!(
        point.reason,
        PointReason::Scheduled | PointReason::BeforeRestore
    );
    let recorded = BTreeMap::from_iter(stored.vms.values().map(|it| (&it.vm, it)));
    let (mut kept, mut lacks) = (BTreeMap::new(), Vec::new());
    let (mut answers, mut unanswered) = (Vec::new(), Vec::new());
    for vm in members.iter().filter_map(|member| member.vm_ref.as_ref()) {
        let resource = seen.resources.get(vm);
        let due =
            resource.and_then(|r| Some((r, Due::of(r).filter(|due| due.reason == point.reason)?)));
        let taken = match (recorded.get(vm).copied(), resource) {
            (Some(record), _) => taking.usable(record).map(|()| record),
            (None, _) if !of_all && due.is_none() => continue,
            (None, Some(resource)) => Err(taking.take(resource)),
            (None, None) => Err(Lack::Yet("it has no DRBDResource".into())),
        };
        if let Some((resource, due)) = due {
            let answer = work::annotate(resource, ANSWER, Some(due.answer()));
            // One that has disconnected again since waits for the next point.
            let is_of_it = |record: &VmRecord| {
                record
                    .disks
                    .iter()
                    .all(|d| d.snapshot.ends_with(&due.attempt()))
            };
            match &taken {
                Ok(record) if is_of_it(record) => answers.push(answer),
                // Replication resumes without the point. Data is not discarded without it.
                Err(_) if point.reason == PointReason::BeforeResync => unanswered.push(answer),
                _ => {}
            }
        }
        match taken {
            Ok(record) => {
                kept.insert(vm, record);
            }
            Err(lack) => lacks.push((vm, lack)),
        }
    }
    let age = now.duration_since(point.time.0);
    let gathers = lacks.is_empty() && kept.len() < members.len() && age < GATHER;
    let waits = lacks.iter().any(|(_, lack)| matches!(lack, Lack::Yet(_)));
    let mut steps = answers;
    if (gathers || waits) && age < timeout(members.len()) {
        steps.extend(taking.steps);
        return (Work { steps, then: None }, taking.holding);
    }
    // A restore could be undone only in part.
    if point.reason == PointReason::BeforeRestore && !lacks.is_empty() {
        kept.clear();
    }
    steps.extend(unanswered);
    steps.extend(stored.discard_all_but(&kept));
    let then = Some(stored.write(&taking.result(&kept, &lacks)));
    (Work { steps, then }, BTreeSet::new())
}

impl<'a> Taking<'a> {
    fn find(&self, vm: &VmRef, snapshot: &str) -> Option<&'a Value> {
        self.snapshots
            .get(&format!("{}/{snapshot}", vm.namespace))
            .copied()
    }

    /// Whether the storage has completed the snapshots of a VM.
    fn usable(&self, record: &VmRecord) -> Result<(), Lack> {
        for disk in &record.disks {
            let Some(snapshot) = self
                .find(&record.vm, &disk.snapshot)
                .filter(|s| !is_deleted(*s))
            else {
                return Err(Lack::Failed(
                    POINT_FAILED,
                    format!("VolumeSnapshot {} was deleted", disk.snapshot),
                ));
            };
            if !work::is_usable(snapshot) {
                return Err(self.pending(snapshot, false));
            }
        }
        Ok(())
    }

    fn pending(&self, snapshot: &Value, holds: bool) -> Lack {
        let error = text(&snapshot["status"]["error"]["message"]);
        let cause = match error {
            "" => format!("VolumeSnapshot {} is not ready", name(snapshot)),
            error => format!("VolumeSnapshot {} has failed: {error}", name(snapshot)),
        };
        let is_older =
            |age: SignedDuration| creation_time(snapshot).is_some_and(|at| self.now >= at + age);
        match (holds && is_older(SLOWEST_CUT)) || (!error.is_empty() && is_older(PATIENCE)) {
            true => Lack::Failed(POINT_FAILED, cause),
            false => Lack::Yet(cause),
        }
    }

    /// Adds the next steps for a VM that has no record yet.
    fn take(&mut self, resource: &'a DRBDResource) -> Lack {
        let (seen, stored, now, vm) = (self.seen, self.stored, self.now, resource.vm());
        let class = |v: &DRBDVolumeSpec| {
            moment::class(
                &seen.storage_classes,
                &seen.snapshot_classes,
                &v.storage_class,
            )
        };
        if let Some(volume) = resource.spec.volumes.iter().find(|v| class(v).is_none()) {
            let cause = format!(
                "the driver of StorageClass {} has no VolumeSnapshotClass",
                volume.storage_class
            );
            return Lack::Failed(POINT_NOT_SUPPORTED, cause);
        }
        let id = name(&stored.object);
        let own = format!(
            "{id}-{}",
            names::hash_of_resource(meta::name(&resource.metadata))
        );
        let named = |volume: &DRBDVolumeSpec| format!("{own}-{}", volume.index);
        let find = |snapshot: &str| self.find(&vm, snapshot);
        let method = moment::method(resource, &seen.mirror, stored.record.point.reason, now);
        let held = method == Method::Hold;
        let cut = match &method {
            Method::Wait(cause) => return Lack::Yet(cause.clone()),
            Method::Never(reason, cause) => return Lack::Failed(reason, cause.clone()),
            Method::AtRest(attempt) | Method::InSync(attempt) => {
                moment::cut(resource, attempt, named, find)
            }
            Method::Hold => moment::cut_held(resource, HOLD, now, named, find),
        };
        if held {
            if let Some(failed) = self.failed_hold(resource, &own, &cut) {
                return failed;
            }
            self.holding.insert(vm.clone());
        }
        Lack::Yet(match cut {
            Cut::Hold(until) if self.room > 0 || resource.spec.held_until.is_some() => {
                self.room = self.room.saturating_sub(1);
                self.steps.push(work::hold(resource, Some(until.0)));
                "its replication is not held".into()
            }
            Cut::Hold(_) | Cut::NotHeld => "its replication is not held".into(),
            Cut::Create(missing) => {
                for (snapshot, volume) in missing {
                    let metadata =
                        json!({"name": snapshot, "namespace": vm.namespace, "labels": {POINT: id}});
                    self.steps.push(Step::Create(
                        SNAPSHOT,
                        moment::manifest(metadata, class(volume), volume),
                    ));
                }
                "its snapshots were not created".into()
            }
            Cut::Pending(snapshot) => return self.pending(snapshot, false),
            Cut::Done(all)
                if matches!(method, Method::InSync(_)) && !self.is_reported(resource, &all) =>
            {
                "its node agent has not reported since the snapshot".into()
            }
            Cut::Done(all) => {
                let options = Options::of(resource);
                let disks = resource
                    .spec
                    .volumes
                    .iter()
                    .zip(all)
                    .map(|(volume, snapshot)| {
                        let options = options.volumes.get(&volume.pvc_name).cloned();
                        Disk::new(
                            volume.clone(),
                            options.unwrap_or_default(),
                            name(snapshot).into(),
                        )
                    });
                let record = VmRecord::new(resource, disks.collect(), held);
                self.steps
                    .push(Step::RecordVm(work::config_map(&own, POINT, id), record));
                "its record was not written".into()
            }
        })
    }

    /// Storage that takes no snapshot must not keep a VM unprotected, in this attempt or a further one.
    fn failed_hold(&self, resource: &DRBDResource, prefix: &str, cut: &Cut) -> Option<Lack> {
        if matches!(cut, Cut::Done(_)) {
            return None;
        }
        // No snapshot is requested until the agent has disconnected.
        let asked = resource.spec.held_until.as_ref().map(|it| it.0 - HOLD);
        let status = resource.status.as_ref();
        let connected = status.and_then(|it| conditions::get(&it.conditions, CONNECTED));
        let since = asked.max(connected.map(|it| it.last_transition_time.0));
        let is_old = since.is_some_and(|at| self.now >= at + PATIENCE);
        if is_old && matches!(cut, Cut::Create(_)) {
            return Some(Lack::Failed(
                POINT_FAILED,
                "its VolumeSnapshots cannot be created; check its namespace's quota".into(),
            ));
        }
        let prefix = format!("{}/{prefix}", meta::namespace(&resource.metadata));
        let own = self
            .snapshots
            .range(prefix.clone()..)
            .take_while(|(key, _)| key.starts_with(&prefix));
        let uncut = own.filter(|(_, s)| s["status"]["creationTime"].is_null());
        uncut
            .map(|(_, s)| self.pending(s, true))
            .find(|lack| matches!(lack, Lack::Failed(..)))
    }

    /// A status that has not changed proves nothing while its writer is down.
    fn is_reported(&self, resource: &DRBDResource, snapshots: &[&Value]) -> bool {
        let renewed = resource
            .spec
            .node_name
            .as_ref()
            .and_then(|node| self.seen.renewed.get(node));
        snapshots.iter().all(|snapshot| {
            let cut = text(&snapshot["status"]["creationTime"])
                .parse::<Timestamp>()
                .ok();
            cut.zip(renewed)
                .is_some_and(|(cut, renewed)| renewed.duration_since(cut) >= REPORTED)
        })
    }

    fn result(&self, kept: &BTreeMap<&VmRef, &VmRecord>, lacks: &[(&VmRef, Lack)]) -> Record {
        let mut record = self.stored.record.clone();
        let title = format!("Point {} on {}", record.point.name, record.point.site);
        let failure = lacks.first().map(|(vm, lack)| {
            let (reason, cause) = match lack {
                Lack::Yet(cause) => (POINT_FAILED, cause),
                Lack::Failed(reason, cause) => (*reason, cause),
            };
            let more = match lacks.len() - 1 {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            PointFailure {
                reason: reason.into(),
                message: format!("{title} lacks VM {vm}{more}: {cause}."),
            }
        });
        if kept.is_empty() {
            record.state = State::Failed(failure.unwrap_or_else(|| PointFailure {
                reason: POINT_FAILED.into(),
                message: format!(
                    "{title} was discarded: replication resumed before its snapshots were taken."
                ),
            }));
            return record;
        }
        let is_stopped = record.point.reason == PointReason::BeforeRestore
            && self
                .seen
                .resources
                .values()
                .all(|r| r.spec.role == Role::Primary);
        record.point.completed_at = Some(meta::time(self.now));
        record.point.one_moment = kept.len() == 1 || is_stopped;
        record.point.partial = kept.len() < self.seen.mirror.spec.members.len();
        Record {
            state: State::Ready,
            snapshots: kept.values().map(|vm| vm.disks.len()).sum(),
            lacks: failure,
            held: kept.values().any(|vm| vm.held),
            ..record
        }
    }
}
