//! The safety invariants, checked at every change of every cluster.
//!
//! The last line of defence (a disk that is not Primary cannot be opened) hides what the lines before
//! it let through. So the order of the steps is checked too, not only their outcome.

mod check_first;
mod edits;
mod maintenance;
mod model;
mod ownership;
mod recoverable;
mod replicas;
mod restores;
mod split_brain;
mod starts;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use farshore_apiserver::Commit;
use farshore_lab::storage::Storage;
use farshore_lab::topology::peer_of;
use farshore_runtime::Clock;
use farshore_simulation::model::{key, number, text};
use farshore_simulation::outcome::Violation;
use farshore_simulation::trace::Trace;
use farshore_site_recovery_api::conditions::request::STRICT;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations, labels, taints};
use farshore_site_recovery_api::witness;
use farshore_site_recovery_lab::guest::Verdict;
use farshore_site_recovery_lab::guests::Guests;
use farshore_site_recovery_lab::user::{GRACE_PERIOD, Vm};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use tokio::sync::Notify;

use self::model::{ZoneModel, has_condition};
pub use self::restores::{Mark, Restoring};
use crate::schedule::{Checkpoint, Group};

/// Time for a rollback, after the timeout: a minute, and the guests' grace period.
const ROLLBACK_SECONDS: i64 = 90;
/// Longest pause of the manager between two tries, and some.
const GRACE_SECONDS: i64 = 90;
/// Deletions of these on a site are what the invariant about the unknown is about: nobody asked.
const NEVER_DELETED: [&str; 5] = [
    "DRBDResource",
    "DRBDVolume",
    "PersistentVolumeClaim",
    "ProtectionGroup",
    "VirtualMachine",
];

/// Watches a lab; clones share what was seen.
#[derive(Clone)]
pub struct Checker(Arc<Mutex<Inner>>);

struct Inner {
    /// Rings when an invariant is violated.
    alarm: Arc<Notify>,
    clock: Clock,
    guests: Guests,
    storage: Storage,
    trace: Trace,
    model: ZoneModel,
    /// Each VM, as `namespace/name`, with the name of its group.
    vms: BTreeMap<String, (String, Vm)>,
    /// When the hub or the manager is kept from working, in order.
    hindered: Vec<(Timestamp, Timestamp)>,
    /// What slow guests add to a rollback.
    slow_rollback: Duration,
    /// When each VM was last seen running on a cluster: VM, cluster.
    ran: BTreeMap<(String, String), Timestamp>,
    /// When each group was last to be stopped.
    paused: BTreeMap<String, Timestamp>,
    /// ProtectionRequests that say `Protected`, by UID.
    protected: BTreeSet<String>,
    /// Last states of FailoverRequests that were deleted.
    withdrawn: Vec<Value>,
    /// Epochs at which a side has reported a role: cluster, resource, role, epoch.
    reported: BTreeSet<(String, String, String, i64)>,
    /// Groups of which a user has left a site that still ran, or held more than the other.
    left_behind: BTreeSet<String>,
    /// The sides that have been Primary since they last followed their peer: VM, cluster.
    has_own_writes: BTreeSet<(String, String)>,
    /// Groups that a user has moved without the word of the site that they left.
    moved_alone: BTreeSet<String>,
    /// Where users have given up the standby of a VM with its node: cluster, namespace.
    given_up: BTreeSet<(String, String)>,
    /// The moves that users have asked for since the zone was at rest: cluster, request, whether of the standby.
    moves: BTreeSet<(&'static str, String, bool)>,
    /// When a move or the deletion of its namespace last discarded a standby, by namespace.
    discarded: BTreeMap<String, Timestamp>,
    /// Manual VMs that a drain has left off.
    evicted: BTreeSet<String>,
    /// Each accepted edit, and whether invariant 15 applies to it.
    edits: BTreeMap<String, bool>,
    /// VMs of which a user has chosen a side after a split brain.
    chosen: BTreeSet<String>,
    /// What each side has said that the other lacks: cluster, VM, bytes in words.
    differed: BTreeSet<(String, String, String)>,
    /// When the copies were last compared with what is said of them.
    compared: Timestamp,
    /// Whether a user takes quorum taints off right now: what they do is their decision.
    by_hand: bool,
    /// Whether users unprotect everything: what protection made may go then.
    unprotecting: bool,
    groups: Vec<Group>,
    /// The conditions that each DRBDResource has had as True, by its UID.
    prepared: BTreeSet<(String, &'static str)>,
    /// What is going on, if no VM may be stopped for it.
    must_run: Option<String>,
    /// Whether nothing hinders the processes from looking and reporting.
    calm: bool,
    /// Clusters whose node agents are dead.
    dead_agents: BTreeSet<String>,
    /// Since when each request has reported Protected for a standby that lacks something.
    unrecoverable: BTreeMap<String, Timestamp>,
    /// VMs that their owner keeps off.
    off: BTreeSet<String>,
    /// Objects that a user deletes: cluster, `namespace/name`.
    deleted_by_user: BTreeSet<(String, String)>,
    /// The restore that is under way.
    restoring: Option<Restoring>,
    /// Its VMs that have run on the point.
    restored: BTreeSet<String>,
    /// Violations of the guests that were told already.
    told: usize,
    violations: Vec<Violation>,
}

impl Checker {
    /// A checker of a run.
    pub fn new(
        checkpoint: &Checkpoint,
        clock: Clock,
        guests: Guests,
        storage: Storage,
        trace: Trace,
    ) -> Self {
        let of = |g: &Group| {
            let name = g.name.clone();
            g.machines()
                .into_iter()
                .map(move |vm| (vm.key(), (name.clone(), vm)))
        };
        let off = |g: &Group| {
            let halted = g
                .machines()
                .into_iter()
                .filter(|vm| g.run_strategy(vm) == "Halted");
            Vec::from_iter(halted.map(|vm| vm.key()))
        };
        Self(Arc::new(Mutex::new(Inner {
            alarm: Arc::default(),
            clock,
            guests,
            storage,
            trace,
            model: ZoneModel::default(),
            vms: checkpoint.groups.iter().flat_map(of).collect(),
            hindered: Vec::new(),
            slow_rollback: if checkpoint.profile.is_quick() {
                Duration::ZERO
            } else {
                2 * GRACE_PERIOD
            },
            ran: BTreeMap::new(),
            paused: BTreeMap::new(),
            protected: BTreeSet::new(),
            withdrawn: Vec::new(),
            reported: BTreeSet::new(),
            left_behind: BTreeSet::new(),
            has_own_writes: BTreeSet::new(),
            moved_alone: BTreeSet::new(),
            given_up: BTreeSet::new(),
            moves: BTreeSet::new(),
            discarded: BTreeMap::new(),
            evicted: BTreeSet::new(),
            edits: BTreeMap::new(),
            chosen: BTreeSet::new(),
            differed: BTreeSet::new(),
            compared: Timestamp::UNIX_EPOCH,
            by_hand: false,
            unprotecting: false,
            groups: checkpoint.groups.clone(),
            prepared: BTreeSet::new(),
            must_run: None,
            calm: false,
            dead_agents: BTreeSet::new(),
            unrecoverable: BTreeMap::new(),
            off: checkpoint.groups.iter().flat_map(off).collect(),
            deleted_by_user: BTreeSet::new(),
            restoring: None,
            restored: BTreeSet::new(),
            told: 0,
            violations: Vec::new(),
        })))
    }

    /// Whether a user has left a site of this group that still ran, or held more than the other: two sides
    /// may run then, and writes may be lost.
    pub fn was_left_behind(&self, group: &str) -> bool {
        self.lock().left_behind.contains(group)
    }

    /// Says whether a user takes quorum taints off from now on.
    pub fn by_hand(&self, on: bool) {
        self.lock().by_hand = on;
    }

    /// Says whether users unprotect everything from now on.
    pub fn unprotecting(&self, on: bool) {
        self.lock().unprotecting = on;
    }

    /// Says what is going on from now on, if it is nothing that a VM may be stopped for.
    pub fn must_run(&self, during: Option<String>) {
        self.lock().must_run = during;
    }

    /// Says whether nothing hinders the processes from looking and reporting from now on.
    pub fn calm(&self, on: bool) {
        let mut inner = self.lock();
        inner.calm = on;
        inner.protected_is_recoverable();
    }

    /// Says whether the node agents of a cluster are dead from now on.
    pub fn dead_agents(&self, cluster: &str, dead: bool) {
        set(&mut self.lock().dead_agents, cluster.into(), dead);
    }

    /// Says whether its owner keeps a VM off from now on.
    pub fn keeps_off(&self, vm: &str, off: bool) {
        set(&mut self.lock().off, vm.into(), off);
    }

    /// Says whether a user deletes objects of this `namespace/name` from now on.
    pub fn user_deletes(&self, cluster: &str, key: &str, on: bool) {
        set(
            &mut self.lock().deleted_by_user,
            (cluster.into(), key.into()),
            on,
        );
    }

    /// Says whether a user deletes a group's namespace on its standby from now on.
    pub fn user_deletes_standby(&self, cluster: &str, namespace: &str, on: bool) {
        let mut inner = self.lock();
        let now = inner.clock.now();
        inner.discarded.insert(namespace.into(), now);
        set(&mut inner.given_up, (cluster.into(), namespace.into()), on);
    }

    /// The zone is at rest: compares the VMs with what their owner has chosen, and their replicas with each other.
    pub fn at_rest(&self) {
        let mut inner = self.lock();
        inner.vms_are_as_chosen();
        inner.edits_are_shared();
        inner.in_sync_is_equal();
        inner.moves.clear();
    }

    /// Compares a VM before and after its unchanged manifest was applied.
    pub fn reapplied(&self, cluster: &str, before: &Value, after: &Value) {
        self.lock().reapplied(cluster, before, after);
    }

    /// Whether a drain has left a Manual VM off, so that its owner must start it.
    pub fn is_off_after_eviction(&self, vm: &str) -> bool {
        self.lock().evicted.contains(vm)
    }

    /// Says when the hub or the manager is kept from working, in order: a failover may end later then.
    pub fn hindered(&self, times: Vec<(Timestamp, Timestamp)>) {
        self.lock().hindered = times;
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// TestFailovers, and what is left of them on the clusters.
    pub fn tests(&self) -> Vec<String> {
        let inner = self.lock();
        let mut left: Vec<String> = inner
            .model
            .all("hub", "TestFailover")
            .map(|t| format!("TestFailover {}", key(t)))
            .collect();
        for cluster in ["east", "west"] {
            for kind in ["Namespace", "PersistentVolumeClaim", "VolumeSnapshot"] {
                let made = inner.model.all(cluster, kind).filter(|o| of_a_test(o));
                left.extend(made.map(|o| format!("{kind} {} on {cluster}", key(o))));
            }
        }
        left
    }

    /// A change on a cluster.
    pub fn changed(&self, cluster: &str, commit: &Commit<'_>) {
        let mut inner = self.lock();
        inner.ends_in_time();
        inner.look(cluster, commit);
        inner.model.take(cluster, commit.object, commit.deleted);
        inner.guests_on_one_side();
        inner.off_stays_off();
        inner.protected_is_recoverable();
        inner.replicas_match_their_status();
        inner.restore_is_safe();
    }

    /// Something that was found otherwise.
    pub fn broken(&self, invariant: &'static str, what: &str) {
        self.lock().broken(invariant, what);
    }

    /// Waits until an invariant is violated.
    pub async fn alarm(&self) {
        let alarm = self.lock().alarm.clone();
        alarm.notified().await;
    }

    /// All that was broken so far.
    pub fn violations(&self) -> Vec<Violation> {
        self.lock().violations.clone()
    }

    /// Failovers and restores that have not ended, in words.
    pub fn open(&self) -> Vec<String> {
        let inner = self.lock();
        let open = inner.model.all("hub", "FailoverRequest");
        let restores = inner.model.all("hub", "RestoreRequest");
        open.filter(|f| !ended(f) || has_condition(f, "FailedBack", "Unknown"))
            .chain(restores.filter(|it| it["status"]["completionTime"].is_null()))
            .map(|f| {
                format!(
                    "{} ({}): {}",
                    key(f),
                    text(f, "/status/state"),
                    text(f, "/status/message")
                )
            })
            .collect()
    }

    /// An object, as last committed.
    pub fn object(&self, cluster: &str, kind: &str, key: &str) -> Option<Value> {
        self.lock().model.get(cluster, kind, key).cloned()
    }

    /// Last states of the FailoverRequests that were deleted.
    pub fn withdrawn(&self) -> Vec<Value> {
        self.lock().withdrawn.clone()
    }

    /// All objects of a kind.
    pub fn objects(&self, cluster: &str, kind: &str) -> Vec<Value> {
        self.lock().model.all(cluster, kind).cloned().collect()
    }
}

fn set<T: Ord>(all: &mut BTreeSet<T>, member: T, on: bool) {
    if on {
        all.insert(member);
    } else {
        all.remove(&member);
    }
}

/// When a failover must have ended whose timeout ends at `deadline`. Each time in which the hub or the manager
/// is kept from working puts it off.
fn latest_end(deadline: Timestamp, hindered: &[(Timestamp, Timestamp)]) -> Timestamp {
    let spare = SignedDuration::from_secs(ROLLBACK_SECONDS + GRACE_SECONDS);
    let later = |limit: Timestamp, (from, to): &(Timestamp, Timestamp)| {
        if *from <= limit {
            limit.max(*to + spare)
        } else {
            limit
        }
    };
    hindered.iter().fold(deadline + spare, later)
}

fn ended(failover: &Value) -> bool {
    let queues = failover["spec"]["queue"] == Value::Bool(true);
    match text(failover, "/status/state") {
        "Completed" | "Failed" => true,
        "Blocked" => !queues,
        _ => false,
    }
}

/// The role epoch that an unplanned failover answers for.
fn answered_for(object: &Value) -> Option<i64> {
    let all = &object["metadata"]["annotations"];
    all[annotations::FORCE_PRIMARY].as_str()?.parse().ok()
}

impl Inner {
    fn broken(&mut self, invariant: &'static str, what: &str) {
        // One telling of each is enough: what follows from it is mostly noise.
        if self.violations.iter().any(|v| v.invariant == invariant) {
            return;
        }
        let text = format!("{:.4} {what}", self.trace.seconds());
        self.trace
            .event(&format!("VIOLATION of {invariant}: {what}"));
        let invariant = invariant.into();
        self.violations.push(Violation { invariant, text });
        self.alarm.notify_one();
    }

    /// Names of the VMs of a group, as `namespace/name`.
    fn members(&self, group: &str) -> Vec<String> {
        let of_group = self.vms.iter().filter(|(_, (of, _))| of == group);
        of_group.map(|(vm, _)| vm.clone()).collect()
    }

    /// Every failover ends within its timeout, whatever dies on the sites.
    fn ends_in_time(&mut self) {
        let now = self.clock.now();
        let late = self.model.all("hub", "FailoverRequest").find_map(|f| {
            let deadline: Timestamp = text(f, "/status/deadline").parse().ok()?;
            let late = !ended(f) && now > latest_end(deadline, &self.hindered) + self.slow_rollback;
            late.then(|| {
                format!(
                    "FailoverRequest {} is {} although it timed out at {deadline}: {}",
                    key(f),
                    text(f, "/status/state"),
                    text(f, "/status/message"),
                )
            })
        });
        if let Some(late) = late {
            self.broken("ends", &late);
        }
    }

    /// A resync extends a deadline. Nothing does while a planned failover keeps its VMs down.
    fn deadline_stays(&mut self, before: &Value, after: &Value) {
        let state = text(before, "/status/state");
        let is_down = matches!(
            state,
            "StoppingOnSource" | "RemovingTaints" | "PromotingTarget" | "StartingOnTarget"
        );
        let [old, new] = [before, after].map(|it| text(it, "/status/deadline"));
        // Once a restore replaces disks it cannot roll back, and each of its steps has the whole timeout.
        let [was, is] =
            [before, after].map(|it| farshore_lab::objects::condition(it, "PointRestored"));
        if is_down && new > old && was == is && text(after, "/spec/failoverType") == "planned" {
            let what = format!(
                "the deadline of {} moves from {old} to {new} in {state}",
                key(after)
            );
            self.broken("ends", &what);
        }
    }

    fn guests_on_one_side(&mut self) {
        let now = self.clock.now();
        for vm in self.vms.keys() {
            for cluster in self.guests.places(vm) {
                self.ran.insert((vm.clone(), cluster), now);
            }
        }
        let all = self.guests.violations();
        for text in all.iter().skip(self.told) {
            let group = text.split('/').next().unwrap_or_default();
            if !self.left_behind.contains(group) {
                self.broken("one-place", text);
            }
        }
        self.told = all.len();
    }

    fn look(&mut self, cluster: &str, commit: &Commit<'_>) {
        let object = commit.object;
        if cluster != "hub" {
            self.nothing_is_deleted(cluster, commit);
            if let Some(before) = commit.previous {
                self.owners_keys_stay(cluster, before, object);
            }
        }
        match (cluster, text(object, "/kind"), commit.previous) {
            ("hub", "ProtectionRequest", Some(before)) => {
                self.flips_when_stopped(before, object);
                self.protected_when_copied(object);
                self.note_user_choices(object);
                self.note_move(object);
                self.conditions_speak_of_the_spec(before, object);
                self.split_brain_needs_a_forced_failover(before, object);
                self.both_sides_are_reported(object);
            }
            ("hub", "FailoverRequest", Some(_)) if commit.deleted => {
                self.withdrawn.push(object.clone());
            }
            ("hub", "FailoverRequest", Some(before)) => {
                self.deadline_stays(before, object);
                self.completes_on_target(before, object);
                self.completes_with_the_point(before, object);
            }
            ("hub", "RestoreRequest", Some(before)) => {
                self.completes_with_the_point(before, object)
            }
            ("hub", "ProtectionGroup", before) => {
                let stopped = |o| text(o, "/spec/desiredState") == "stopped";
                if stopped(object) || before.is_some_and(stopped) {
                    let group = text(object, "/metadata/name").to_owned();
                    self.paused.insert(group, self.clock.now());
                }
            }
            ("hub", "Lease", Some(before)) => self.one_holder(before, object, commit.deleted),
            ("hub", ..) => {}
            (_, "DRBDResource", before) => {
                // The PVCs of a deleted namespace can go before the DRBDResource.
                let is_marked = |it: &Value| it["metadata"]["deletionTimestamp"].is_string();
                let goes = commit.deleted || is_marked(object) && !before.is_some_and(is_marked);
                if commit.deleted && self.is_recreated_by_move(cluster, object)
                    || goes && self.is_deleted_in_restore(cluster, object)
                {
                    let namespace = text(object, "/metadata/namespace").to_owned();
                    self.discarded.insert(namespace, self.clock.now());
                }
                self.note_preparation(object);
                self.note_own_writes(cluster, object);
                self.foreign_volumes_stay(cluster);
                self.roles_in_order(cluster, before, object);
                self.promoted_at_one_moment(cluster, before, object);
                self.differs(cluster, object);
                self.nothing_is_given_up_alone(cluster, object);
                self.the_chosen_side_is_kept(cluster, object);
            }
            (_, "ProtectionGroup", Some(before)) => {
                self.starts_when_primary(cluster, before, object)
            }
            (_, "VirtualMachine", Some(before)) => {
                self.edits_stay(cluster, before, object);
                self.copies_stay(cluster, before, object);
                self.vm_starts_when_primary(cluster, before, object);
                self.halts_when_prepared(cluster, before, object)
            }
            (_, "VirtualMachineInstance", _) => {
                self.note_eviction(cluster, object);
                self.keeps_running(object, commit.deleted)
            }
            (_, "PersistentVolumeClaim", _) => self.last_copy_stays(cluster, commit),
            (_, "Namespace", Some(before)) => self.claim_stays(cluster, before, object),
            (_, "Node", Some(before)) => self.taints_go_with_care(cluster, before, object),
            _ => {}
        }
    }

    /// Unknown is not absent: no object of a protected VM is deleted, for nobody asked for it. One that is
    /// unprotected keeps itself and its own disks where it runs.
    fn nothing_is_deleted(&mut self, cluster: &str, commit: &Commit<'_>) {
        let kind = text(commit.object, "/kind");
        let leaving = !text(commit.object, "/metadata/deletionTimestamp").is_empty();
        let theirs = !self.unprotecting || self.is_users(cluster, kind, &key(commit.object));
        let namespace = text(commit.object, "/metadata/namespace");
        let given_up = (cluster.to_owned(), namespace.to_owned());
        let by_user = self
            .deleted_by_user
            .contains(&(cluster.to_owned(), key(commit.object)));
        // It was judged when its deletion began.
        let was_leaving = (commit.previous)
            .is_some_and(|before| !text(before, "/metadata/deletionTimestamp").is_empty());
        if by_user
            || was_leaving
            || of_a_test(commit.object)
            || self.given_up.contains(&given_up)
            || self.is_recreated_by_move(cluster, commit.object)
            || self.is_deleted_in_restore(cluster, commit.object)
            || is_left(commit.object)
            || self.is_unused_metadata(cluster, commit.object)
        {
            return;
        }
        if NEVER_DELETED.contains(&kind) && (commit.deleted || leaving) && theirs {
            let what = format!("{kind} {} on {cluster} is deleted", key(commit.object));
            self.broken("unknown-is-not-absent", &what);
        }
    }

    /// Whether this is the metadata claim of a disk that its DRBDResource no longer has.
    fn is_unused_metadata(&self, cluster: &str, claim: &Value) -> bool {
        let name = text(claim, "/metadata/name");
        let owner = text(claim, "/metadata/ownerReferences/0/name");
        let owner = format!("{}/{owner}", text(claim, "/metadata/namespace"));
        let lacks = |resource: &Value| {
            let mut volumes = farshore_lab::objects::items(&resource["spec"]["volumes"]);
            volumes.all(|v| !name.ends_with(&format!("-{}", v["index"])))
        };
        name.starts_with("drbdmd-")
            && self
                .model
                .get(cluster, "DRBDResource", &owner)
                .is_some_and(lacks)
    }

    /// Whether this is a VM, or a disk of its own, where it ran last.
    fn is_users(&self, cluster: &str, kind: &str, key: &str) -> bool {
        let own = |vm: &Vm| match kind {
            "VirtualMachine" => vm.key() == key,
            "PersistentVolumeClaim" => {
                let mut claims = vm.disks.iter();
                claims.any(|(claim, _)| format!("{}/{claim}", vm.namespace) == key)
            }
            _ => false,
        };
        let mut vms = self.vms.iter().filter(|(_, (_, vm))| own(vm));
        vms.any(|(vm, _)| {
            let ran = self.ran.iter().filter(|((of, _), _)| of == vm);
            let last = ran.max_by_key(|(_, at)| **at);
            last.is_some_and(|((_, on), _)| on == cluster)
        })
    }

    /// `sourceCluster` changes only when the VM is off where it was.
    fn flips_when_stopped(&mut self, before: &Value, after: &Value) {
        let (from, to) = (
            text(before, "/spec/sourceCluster"),
            text(after, "/spec/sourceCluster"),
        );
        if from == to || from.is_empty() {
            return;
        }
        let vm = format!(
            "{}/{}",
            text(after, "/spec/vmNamespace"),
            text(after, "/spec/vmName")
        );
        let running = self.guests.places(&vm).iter().any(|c| c == from);
        let group = self.vms.get(&vm).map_or("", |(group, _)| group);
        if answered_for(after).is_some() {
            let group = group.to_owned();
            return self.leaves(&group, after, running);
        }
        let mirror = format!("{}/{group}", text(after, "/metadata/namespace"));
        let told = self.model.get(from, "ProtectionGroup", &mirror);
        let stopped = told
            .is_some_and(|m| text(m, "/spec/desiredState") == "stopped" || starts::stops(m, &vm));
        let was_deleted = self
            .restoring
            .as_ref()
            .is_some_and(|it| it.namespace_deleted)
            && self.model.get(from, "VirtualMachine", &vm).is_none();
        if running || !(stopped || was_deleted) {
            let what = format!(
                "sourceCluster of {} changes from {from} to {to} while its VM {} and the desired state of its group there is {}",
                key(after),
                if running { "runs" } else { "is off" },
                told.map_or("(no mirror)", |m| text(m, "/spec/desiredState")),
            );
            self.broken("flip-after-stop", &what);
        }
    }

    /// `Protected` is said of a generation of the spec only when its source was seen in its role: whoever waits for the
    /// condition takes it for an answer to what they wrote.
    fn conditions_speak_of_the_spec(&mut self, before: &Value, after: &Value) {
        let generation = number(after, "/metadata/generation");
        let says = |o: &Value| {
            let mut all = o["status"]["conditions"].as_array().into_iter().flatten();
            let protected = all.find(|c| c["type"] == "Protected" && c["status"] == "True");
            protected.is_some_and(|c| c["observedGeneration"] == generation)
        };
        if !says(after) || says(before) {
            return;
        }
        let (source, epoch) = (
            text(after, "/spec/sourceCluster"),
            number(after, "/status/roleEpoch"),
        );
        let (namespace, vm) = (
            text(after, "/spec/vmNamespace"),
            text(after, "/spec/vmName"),
        );
        let unseen = self.model.resource(source, namespace, vm).is_some_and(|r| {
            let seen = (source.to_owned(), key(r), "Primary".to_owned(), epoch);
            !self.reported.contains(&seen)
        });
        if unseen {
            let what = format!(
                "{} reports Protected for generation {generation} before {source} was seen Primary at epoch {epoch}",
                key(after)
            );
            self.broken("conditions-speak-of-the-spec", &what);
        }
    }

    /// An unplanned failover takes the role of a side that nobody could ask. What the other side lacks then, and
    /// a VM that still runs, are the price that the person pays; the request must not call it nothing.
    fn leaves(&mut self, group: &str, request: &Value, running: bool) {
        self.moved_alone.insert(group.to_owned());
        let whole = |copy: &Verdict| copy.missing.is_empty();
        let lack = self.lack(request, text(request, "/spec/sourceCluster"), whole);
        let namespace = text(request, "/metadata/namespace");
        let holder = self.model.holder(namespace, group);
        let holder_is_automatic =
            holder.is_some_and(|f| f["metadata"]["annotations"][witness::TERM].is_string());
        let conditions = holder.and_then(|f| f["status"]["conditions"].as_array());
        let denied = |c: &Value| c["type"] == "DataAtRisk" && c["status"] == "False";
        if let Some(lack) = &lack
            && conditions.into_iter().flatten().any(denied)
        {
            let what = format!(
                "{} failed over with DataAtRisk=False, but {lack}",
                key(request)
            );
            self.broken("data-at-risk-is-true", &what);
        }
        if let Some(lack) = lack
            .as_ref()
            .filter(|_| has_condition(request, STRICT, "True"))
        {
            let what = format!("{} failed over in strict mode, but {lack}", key(request));
            self.broken("strict-loses-nothing", &what);
        }
        // No person has accepted a price. Two guests that run are then a violation of one-place, too.
        if holder_is_automatic {
            if let Some(lack) = lack {
                let what = format!("{} failed over automatically, but {lack}", key(request));
                self.broken("witness-loses-nothing", &what);
            }
        } else if lack.is_some() || running {
            self.left_behind.insert(group.to_owned());
        }
    }

    /// Epochs rise; both sides are never told to be Primary; the new side is told only after the old
    /// one has reported Secondary.
    fn roles_in_order(&mut self, cluster: &str, before: Option<&Value>, after: &Value) {
        let name = key(after);
        let reported = (
            text(after, "/status/role"),
            number(after, "/status/roleEpoch"),
        );
        self.reported
            .insert((cluster.into(), name.clone(), reported.0.into(), reported.1));
        let epoch = number(after, "/spec/roleEpoch");
        let primary = text(after, "/spec/role") == "Primary";
        let Some(before) = before else { return };
        if epoch < number(before, "/spec/roleEpoch") {
            self.broken("roles", &format!("the epoch of {name} on {cluster} falls"));
        }
        if !primary || text(before, "/spec/role") == "Primary" {
            return;
        }
        if answered_for(after) == Some(epoch) {
            return;
        }
        let peer = peer_of(cluster);
        let there = self.model.get(peer, "DRBDResource", &name);
        if there.is_some_and(|p| text(p, "/spec/role") == "Primary") {
            let what = format!("{name} is set to Primary on {cluster} and on {peer}");
            self.broken("roles", &what);
        }
        let secondary = self
            .reported
            .iter()
            .any(|(c, n, role, e)| c == peer && *n == name && role == "Secondary" && *e >= epoch);
        if !secondary {
            let what = format!(
                "{name} is set to Primary on {cluster} at epoch {epoch} before {peer} has reported Secondary"
            );
            self.broken("roles", &what);
        }
    }

    /// The lock of a group goes from one request to another only when it is released, has expired or has lost its holder,
    /// and is released only by a request that has ended.
    fn one_holder(&mut self, before: &Value, after: &Value, deleted: bool) {
        if !text(after, "/metadata/name").starts_with("failover-lock-") {
            return;
        }
        let (was, is) = (
            text(before, "/spec/holderIdentity"),
            text(after, "/spec/holderIdentity"),
        );
        if was.is_empty() || (was == is && !deleted) {
            return;
        }
        if is.is_empty() || deleted {
            let holder = self.model.failover(was);
            let early = holder.filter(|f| {
                let begun = !matches!(text(f, "/status/state"), "" | "Pending" | "Blocked");
                begun && !ended(f)
            });
            if let Some(early) = early {
                let what = format!(
                    "FailoverRequest {} releases its lock in {}",
                    key(early),
                    text(early, "/status/state")
                );
                self.broken("lock-until-the-end", &what);
            }
            return;
        }
        let renewed = text(before, "/spec/renewTime").parse::<Timestamp>();
        let seconds = number(before, "/spec/leaseDurationSeconds");
        let expired =
            renewed.is_ok_and(|at| at + SignedDuration::from_secs(seconds) <= self.clock.now());
        if !expired && self.model.failover(was).is_some() {
            let what = format!("the lock {} is taken from {was} by {is}", key(after));
            self.broken("one-holder", &what);
        }
    }

    /// A zone's claim of a cluster is never taken over, and given back only when nothing is protected.
    fn claim_stays(&mut self, cluster: &str, before: &Value, after: &Value) {
        if text(after, "/metadata/name") != WORKLOAD_NAMESPACE {
            return;
        }
        let owner = |o: &Value| {
            o["metadata"]["annotations"][annotations::OWNER_ZONE_NAMESPACE_UID]
                .as_str()
                .unwrap_or("")
                .to_owned()
        };
        let (was, is) = (owner(before), owner(after));
        let given_back = is.is_empty() && self.unprotecting;
        if !was.is_empty() && was != is && !given_back {
            let what = format!("the claim on {cluster} goes from {was} to {is:?}");
            self.broken("zone-claim", &what);
        }
    }

    /// A quorum taint goes only when no other group runs on that node, unless it was forced.
    fn taints_go_with_care(&mut self, cluster: &str, before: &Value, after: &Value) {
        let tainted = |o: &Value| {
            let all = o["spec"]["taints"].as_array().into_iter().flatten();
            all.filter(|t| taints::QUORUM.contains(&text(t, "/key")))
                .count()
        };
        if self.by_hand || tainted(after) >= tainted(before) {
            return;
        }
        let node = text(after, "/metadata/name");
        let movers: Vec<(String, bool)> = self
            .model
            .all("hub", "FailoverRequest")
            .filter(|f| !ended(f) && text(f, "/spec/targetCluster") == cluster)
            .map(|f| {
                let forced = f["spec"]["force"] == Value::Bool(true);
                (text(f, "/spec/protectionGroupRef/name").to_owned(), forced)
            })
            .collect();
        if movers.is_empty() || movers.iter().any(|(_, forced)| *forced) {
            return;
        }
        let faulty = self.vms.iter().find(|(vm, (group, _))| {
            let (of, name) = vm.split_once('/').unwrap_or_default();
            let here = self.model.resource(cluster, of, name);
            !movers.iter().any(|(moved, _)| *moved == **group)
                && self.guests.places(vm).iter().any(|c| c == cluster)
                && here.is_some_and(|r| text(r, "/spec/nodeName") == node)
        });
        if let Some((vm, _)) = faulty {
            let what = format!("quorum taints of {node} are removed while {vm} runs there");
            self.broken("taints-with-care", &what);
        }
    }

    /// `Completed` is said only when the target was seen running the group, unless that is to be stopped, and
    /// it runs nowhere else.
    fn completes_on_target(&mut self, before: &Value, after: &Value) {
        let state = |o| text(o, "/status/state");
        if state(after) != "Completed" || state(before) == "Completed" {
            return;
        }
        let target = text(after, "/spec/targetCluster");
        let group = text(after, "/spec/protectionGroupRef/name");
        // What happens between a look and what is said of it is nobody's lie.
        let begun: Option<Timestamp> = text(after, "/status/startTime").parse().ok();
        let since = |at: Option<&Timestamp>| at.is_some_and(|at| begun.is_some_and(|b| *at >= b));
        let mirror = format!("{}/{group}", text(after, "/metadata/namespace"));
        let wanted = self.model.get("hub", "ProtectionGroup", &mirror);
        let stopped = wanted.is_some_and(|g| text(g, "/spec/desiredState") == "stopped")
            || since(self.paused.get(group));
        let named = |it: &Value| format!("{}/{}", text(it, "/vmNamespace"), text(it, "/vmName"));
        let part = after["status"]["vmStatuses"]
            .as_array()
            .into_iter()
            .flatten();
        let part = Vec::from_iter(part.map(named));
        let chosen = after["spec"]["vms"].as_array().into_iter().flatten();
        let chosen = chosen.map(|it| format!("{}/{}", text(it, "/namespace"), text(it, "/name")));
        let chosen = Vec::from_iter(chosen.filter(|_| after["status"]["point"].is_null()));
        if !chosen.is_empty() && part.iter().any(|vm| !chosen.contains(vm)) {
            let what = format!(
                "FailoverRequest {} for {chosen:?} has moved {part:?}",
                key(after)
            );
            self.broken("completed-is-true", &what);
        }
        for vm in self.members(group) {
            // An earlier request has brought it, or the request is for other VMs.
            let is_there =
                |it: &Value| named(&it["spec"]) == vm && it["spec"]["sourceCluster"] == target;
            if !part.is_empty()
                && !part.contains(&vm)
                && (after["status"]["point"].is_string()
                    || (!chosen.is_empty() && !chosen.contains(&vm))
                    || self.model.all("hub", "ProtectionRequest").any(is_there))
            {
                continue;
            }
            let places = self.guests.places(&vm);
            let elsewhere = places.iter().any(|c| c != target) && !self.left_behind.contains(group);
            let arrived = since(self.ran.get(&(vm.clone(), target.into())));
            let is_off = self.off.contains(&vm) || self.evicted.contains(&vm);
            if elsewhere || !(arrived || stopped || is_off) {
                let what = format!(
                    "FailoverRequest {} to {target} is Completed while {vm} runs on {}",
                    key(after),
                    if places.is_empty() {
                        "no cluster".into()
                    } else {
                        places.join(", ")
                    }
                );
                self.broken("completed-is-true", &what);
            }
        }
    }
}

/// Whether this was made for the disk that a user has taken out again.
fn is_left(object: &Value) -> bool {
    let labels = object.pointer("/metadata/labels");
    let ours = labels.is_some_and(|l| l.get(labels::PROTECTION_REQUEST_UID).is_some());
    let name = text(object, "/metadata/name");
    ours && (name.ends_with("-extra") || name.ends_with("-extra-drbd"))
        || text(object, "/spec/pvcName").ends_with("-extra")
}

/// Whether a test failover made this.
fn of_a_test(object: &Value) -> bool {
    let labels = object.pointer("/metadata/labels");
    labels.is_some_and(|l| l.get(labels::TEST_FAILOVER).is_some())
}
