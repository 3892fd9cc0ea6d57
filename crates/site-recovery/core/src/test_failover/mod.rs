//! The test failover state machine.
//!
//! A TestFailover starts copies of a group's VMs on the standby side and leaves production alone. Nothing of
//! the group is written; what the test makes carries the label `test-failover` and goes with it.
//!
//! | phase | what it does | it is left when |
//! | --- | --- | --- |
//! | `Pending` | nothing: it only looks ([`preflight`]) | the standby answers and holds whole disks that can be snapshotted |
//! | `Snapshotting` | snapshots of the standby's disks, those of one VM at one moment ([`snapshots`]); skipped for a recovery point | every snapshot is cut |
//! | `Provisioning` | a namespace, its isolation ([`isolation`]), disks from the snapshots, copies of the VMs ([`test_vms`]) | all is there |
//! | `Starting` | nothing: it waits (`start`) | every guest is Ready and has given a sign, or has had its time |
//! | `Verifying` | the Jobs in `hooks.verify` ([`verify`]); skipped without them | every Job has ended |
//! | `Running` | nothing: the copies are there to be looked at | it is to end |
//! | `CleaningUp` | removes all of it, the snapshots last ([`clean_up`]) | nothing is left |
//! | `Completed`, `Failed` | | never |
//!
//! It ends with `spec.cleanup`, when its time is over, when it is deleted, when it cannot do what it was asked, and
//! when a failover of the group begins: a disaster needs the room that copies take.
//!
//! Each look derives what is missing from what is there. Names come from the test's UID, so a process that takes over
//! finds everything again.

pub mod clean_up;
pub mod isolation;
mod network;
pub mod objects;
mod point;
pub mod preflight;
mod progress;
pub mod snapshots;
mod start;
mod state;
pub mod test_networks;
pub mod test_vms;
mod timeout;
pub mod verify;

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::conditions::{self, whole_second};
use farshore_common::{Cause, Note, Problem, Seen, meta};
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_api::test_failover::{TestFailoverStatus, TestPhase};
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone,
    TestFailover, VmRef, names,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use objects::TestObjects;
pub use preflight::target;
use serde::Serialize;
use serde_json::Value;
pub(crate) use state::unmountable_state;
use test_networks::TestNetworks;
pub(crate) use test_vms::set_apart;

use crate::failover::journal::Failure;
use crate::failover::restored;
use crate::message;
use crate::needs::Need;
use crate::new_condition::NewCondition;
use crate::points::contents::Contents;

/// How often a test that moves looks again; nothing wakes it.
pub const MOVING: Duration = Duration::from_secs(1);
/// How often a test looks whether its copies still run, and whether a failover began.
pub const STANDING: Duration = Duration::from_secs(10);
/// A test that has not started after this time waits for large disks, and looks again as rarely as one that runs.
const SLOW_AFTER: SignedDuration = SignedDuration::from_secs(300);
/// Time without progress until the standby can be snapshotted, and as much again for the snapshots.
pub const SNAPSHOT_LIMIT: SignedDuration = SignedDuration::from_secs(300);

/// Everything that a decision depends on.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The test.
    pub test: TestFailover,
    /// Its zone, if that exists.
    pub zone: Option<ProtectionZone>,
    /// Its group, if that exists.
    pub group: Option<ProtectionGroup>,
    /// The members' requests.
    pub requests: Vec<ProtectionRequest>,
    /// The FailoverRequests of the group.
    pub failovers: Vec<FailoverRequest>,
    /// The cluster that it runs on.
    pub target: Target,
    /// Why the last attempt to write failed.
    pub trouble: Option<String>,
}

impl Observed {
    /// The test, to tell whether it was restored.
    pub fn origin(&self) -> restored::Request<'_> {
        restored::Request {
            kind: "TestFailover",
            metadata: &self.test.metadata,
            group: self.group.as_ref(),
        }
    }
}

/// What is seen of the target. Snapshots are read before the DRBDResources: what is held after they were seen cut was
/// held when they were cut.
#[derive(Clone, Debug)]
pub struct Target {
    /// What the test has made there.
    pub made: Seen<TestObjects>,
    /// The VolumeSnapshotContents behind the test's snapshots, by name, as far as they could be read.
    pub contents: BTreeMap<String, Value>,
    /// Each [`objects::volume_to_check`] that exists.
    pub volumes: BTreeMap<String, ObjectMeta>,
    /// The members' DRBDResources.
    pub resources: Seen<BTreeMap<VmRef, DRBDResource>>,
    /// The members' standby VMs.
    pub vms: Seen<BTreeMap<VmRef, Value>>,
    /// The storage classes.
    pub storage_classes: Seen<Vec<StorageClass>>,
    /// The VolumeSnapshotClasses; Absent where the cluster has no such kind.
    pub snapshot_classes: Seen<Vec<Value>>,
    /// The nodes.
    pub nodes: Seen<Vec<Node>>,
    /// The labels of the members' namespaces. Read until the test has its own.
    pub namespace_labels: Seen<BTreeMap<String, BTreeMap<String, String>>>,
    /// The Services and NetworkPolicies of those in which a member has them copied. Read while the test VMs are created.
    pub network: Vec<Value>,
    /// The networks for tests. Absent if there are none. Read while a member has no test VM.
    pub test_networks: Seen<TestNetworks>,
    /// The group's mirror. Read while the test is pending.
    pub mirror: Seen<ProtectionGroup>,
    /// The recovery point that is tested: see [`Self::rewind_to`].
    pub point: Seen<Contents>,
    /// Whether a restore of that point would be refused. The test then runs, but does not mark it as verified.
    pub refused_by_restore: bool,
}

impl Target {
    /// A cluster of which nothing is known.
    pub fn unknown(why: impl Into<Cause>) -> Self {
        let why = &why.into();
        Self {
            made: Seen::Unknown(why.into()),
            contents: BTreeMap::new(),
            volumes: BTreeMap::new(),
            resources: Seen::Unknown(why.into()),
            vms: Seen::Unknown(why.into()),
            storage_classes: Seen::Unknown(why.into()),
            snapshot_classes: Seen::Unknown(why.into()),
            nodes: Seen::Unknown(why.into()),
            namespace_labels: Seen::Unknown(why.into()),
            network: Vec::new(),
            test_networks: Seen::Unknown(why.into()),
            mirror: Seen::Unknown(why.into()),
            point: Seen::Unknown(why.into()),
            refused_by_restore: false,
        }
    }

    /// Why a part of it is not known.
    fn unknown_cause(&self) -> Option<&Cause> {
        let parts = [
            self.made.unknown(),
            self.resources.unknown(),
            self.vms.unknown(),
            self.storage_classes.unknown(),
            self.snapshot_classes.unknown(),
            self.nodes.unknown(),
            self.namespace_labels.unknown(),
            self.test_networks.unknown(),
            self.mirror.unknown(),
            self.point.unknown(),
        ];
        parts.into_iter().flatten().next()
    }
}

/// One write. All but the finalizer's are on the target.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Step {
    /// Puts the finalizer on the test.
    AddFinalizer,
    /// Lets the test go.
    RemoveFinalizer,
    /// Holds the replication to a VM's disks, or lets it go on, provided that its DRBDResource is as it was read.
    Hold {
        /// The DRBDResource, as namespace and name.
        resource: (String, String),
        /// Until when at the latest; `None` lets it go on.
        until: Option<Time>,
        /// Its version.
        resource_version: Option<String>,
    },
    /// Copies what a VM refers to into the test's namespace. One that is not there is left out.
    CopyNeed {
        /// The object.
        need: Need,
        /// Where it goes.
        to: String,
        /// Labels of the copy.
        labels: BTreeMap<String, String>,
    },
    /// Gives the PersistentVolume of this name the reclaim policy Retain.
    RetainVolume(String),
    /// Pins the recovery point, or marks it as verified.
    AnnotatePoint {
        /// Its ConfigMap.
        name: String,
        /// A merge patch with resourceVersion.
        patch: Value,
    },
    /// Creates an object; that it is there already is no error.
    Create(Value),
    /// Deletes an object that the test has made.
    Delete {
        /// Its `apiVersion`.
        api_version: String,
        /// Its kind.
        kind: String,
        /// Its namespace, if it has one.
        namespace: Option<String>,
        /// Its name.
        name: String,
        /// Its UID: another one of this name is left alone.
        uid: Option<String>,
    },
}

/// What to do about a test.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Decision {
    /// The status, written before the steps.
    pub status: TestFailoverStatus,
    /// The writes, in order.
    pub steps: Vec<Step>,
    /// What to tell.
    pub notes: Vec<Note>,
    /// When to look again.
    pub requeue: Option<Duration>,
}

/// What a phase comes to.
pub(crate) enum Next {
    /// The phase is over.
    Done,
    /// It waits, for this, and these steps are due.
    Wait(String, Vec<Step>),
    /// The test cannot go on.
    Fail(Failure),
}

/// A test with the parts of it that every phase asks for.
pub(crate) struct TestContext<'a> {
    pub seen: &'a Observed,
    pub now: Timestamp,
    /// Name of the target.
    pub target: String,
    /// The test's namespace there.
    pub namespace: String,
    /// The VMs that are copied.
    pub vms: Vec<VmRef>,
}

impl TestContext<'_> {
    pub fn name(&self) -> &str {
        meta::name(&self.seen.test.metadata)
    }

    pub fn hub_namespace(&self) -> &str {
        meta::namespace(&self.seen.test.metadata)
    }

    pub fn uid(&self) -> &str {
        self.seen.test.metadata.uid.as_deref().unwrap_or_default()
    }

    fn has_finalizer(&self) -> bool {
        crate::has_finalizer(&self.seen.test.metadata, finalizers::TEST_CLEANUP)
    }

    /// Since when the test goes on.
    fn since(&self, decision: &Decision) -> Timestamp {
        decision
            .status
            .start_time
            .as_ref()
            .map_or(self.now, |t| t.0)
    }

    /// The problem of a target that could not be read.
    fn unreachable(&self, fact: &str, why: &Cause) -> Problem {
        crate::zone::access::unreachable(&self.target, why).problem(fact)
    }
}

/// Decides about one TestFailover.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let status = seen.test.status.clone().unwrap_or_default();
    let mut decision = Decision {
        status,
        steps: vec![],
        notes: vec![],
        requeue: None,
    };
    let group = seen.test.spec.protection_group_ref.name.clone();
    let uid = seen.test.metadata.uid.clone().unwrap_or_default();
    let mut ctx = TestContext {
        seen,
        now,
        target: target(seen).to_owned(),
        namespace: decision
            .status
            .test_namespace
            .clone()
            .unwrap_or_else(|| names::test_namespace(&group, &uid)),
        vms: vec![],
    };
    let deleting = seen.test.metadata.deletion_timestamp.is_some();
    let phase = decision.status.phase.unwrap_or(TestPhase::Pending);
    if matches!(phase, TestPhase::Completed | TestPhase::Failed) {
        if ctx.has_finalizer() {
            decision.steps.push(Step::RemoveFinalizer);
        }
        return decision;
    }
    decision.status.observed_generation = seen.test.metadata.generation;
    decision.status.point = seen.test.point().map(Into::into);
    decision
        .status
        .start_time
        .get_or_insert(Time(whole_second(now)));
    let fields = crate::ignored::of_test(&seen.test);
    let all = &mut decision.status.conditions;
    crate::ignored::report(&fields, all, seen.test.metadata.generation, now);
    let chosen = preflight::choose(&mut ctx);
    if let Some(failure) = preflight::restored(seen, phase) {
        // The objects of the original have the same labels, and nothing else would remove them.
        if seen
            .target
            .made
            .present()
            .is_some_and(|made| !made.is_empty())
        {
            decision.status.test_namespace = Some(ctx.namespace.clone());
        }
        conclude(&ctx, &mut decision, Err(failure));
        return note_phase(&ctx, decision, phase);
    }
    if !ctx.has_finalizer() {
        if deleting {
            // Nothing was made: the finalizer comes first.
            return decision;
        }
        decision.steps.push(Step::AddFinalizer);
        decision.requeue = Some(Duration::ZERO);
        return note_phase(&ctx, decision, phase);
    }
    if phase == TestPhase::CleaningUp {
        clean_up::decide(&ctx, &mut decision);
    } else {
        match ended(&ctx, &decision.status, chosen.err()) {
            Some(end) => conclude(&ctx, &mut decision, end),
            None => go_on(&ctx, &mut decision),
        }
    }
    if let Some(step) = point::annotate(&ctx, &decision.status) {
        decision.steps.insert(0, step);
    }
    note_phase(&ctx, decision, phase)
}

/// Why the test is over, if it is: `Ok` when it did what was asked.
fn ended(
    ctx: &TestContext,
    status: &TestFailoverStatus,
    cannot: Option<Failure>,
) -> Option<Result<String, Failure>> {
    let test = &ctx.seen.test;
    let expiry = status.expiry_time.as_ref().filter(|t| t.0 <= ctx.now);
    let asked = if test.metadata.deletion_timestamp.is_some() {
        "it was deleted".to_owned()
    } else if test.spec.cleanup {
        "spec.cleanup was set".into()
    } else if expiry.is_some() {
        "spec.ttlSeconds expired".into()
    } else if let Some(failover) = preflight::failover_that_runs(ctx) {
        let cause = format!(
            "FailoverRequest {}/{failover} is failing over the group",
            ctx.hub_namespace()
        );
        // A test that has its result keeps it.
        if status.phase != Some(TestPhase::Running) {
            let message = format!("The test was ended and its VMs are being removed: {cause}.");
            return Some(Err(Failure::new(condition::FAILOVER_STARTED, message)));
        }
        cause
    } else {
        return cannot.map(Err);
    };
    let said = |type_| conditions::get(&status.conditions, type_);
    if let Some(failed) = said(condition::VERIFIED).filter(|c| c.status == "False") {
        let reason = match start::has_timed_out(status) {
            true => condition::GUEST_NOT_READY,
            false => condition::HOOK_FAILED,
        };
        return Some(Err(Failure::new(reason, failed.message.clone())));
    }
    let waits = said(condition::STARTED).filter(|c| c.status != "True");
    match (waits, said(condition::STARTED)) {
        (None, Some(_)) => Some(Ok(asked)),
        (waits, _) => {
            let at = waits.map_or(String::new(), |c| format!(" Last status: {}", c.message));
            let message = format!("The test ended before every test VM had started: {asked}.{at}");
            Some(Err(Failure::new(condition::ENDED_EARLY, message)))
        }
    }
}

/// Writes down how the test went, and has what it made removed. `Complete` follows when nothing of it is left.
fn conclude(ctx: &TestContext, decision: &mut Decision, end: Result<String, Failure>) {
    decision.status.progress = None;
    let begun = decision.status.test_namespace.is_some();
    decision.status.phase = Some(if begun {
        TestPhase::CleaningUp
    } else {
        TestPhase::Failed
    });
    decision.requeue = Some(Duration::ZERO);
    match end {
        Ok(why) => {
            decision.notes.push(Note::normal(
                "TestEnded",
                format!("Cleaning up the test: {why}."),
            ));
        }
        Err(failure) => {
            let failed = NewCondition::met(failure.reason, &failure.message);
            set(ctx, decision, condition::FAILED, failed);
            let complete = NewCondition::unmet(failure.reason, &failure.message);
            set(ctx, decision, condition::COMPLETE, complete);
            decision
                .notes
                .push(Note::warning(failure.reason, failure.message));
        }
    }
}

/// Goes through the phases as far as what is seen allows.
fn go_on(ctx: &TestContext, decision: &mut Decision) {
    decision.status.expiry_time = Some(Time(timeout::expiry(ctx, decision)));
    if ctx.target.is_empty() {
        decision.requeue = Some(STANDING);
        return wait(
            ctx,
            decision,
            "The test is waiting: no VM of the group is protected.".into(),
        );
    }
    if let Some(why) = ctx.seen.target.unknown_cause() {
        // What is not known of the cluster is not taken for bad news of the copies.
        decision.requeue = Some(STANDING);
        let problem = ctx.unreachable("The test is waiting", why);
        return wait(
            ctx,
            decision,
            message::with_last_error(problem, ctx.seen.trouble.as_ref()).into(),
        );
    }
    isolation::report(ctx, decision);
    use TestPhase::{Pending, Provisioning, Snapshotting, Starting, Verifying};
    type Check = fn(&TestContext, &mut Decision) -> Next;
    // Each with its line of progress. Verification has a condition of its own.
    let phases: [(TestPhase, Check, Option<&str>); 5] = [
        (Pending, preflight::ready, Some("Checking the replicas")),
        (Snapshotting, snapshots::take, Some("Taking snapshots")),
        (Provisioning, test_vms::make, Some("Creating the test VMs")),
        (Starting, start::follow, Some("Starting the test VMs")),
        (Verifying, verify::follow, None),
    ];
    for (phase, check, line) in phases {
        if phase == Snapshotting && ctx.seen.test.point().is_some() {
            continue;
        }
        match check(ctx, decision) {
            Next::Done => {}
            Next::Wait(why, steps) => {
                decision.status.phase = Some(phase);
                decision.steps.extend(steps);
                decision.requeue = Some(MOVING);
                decision.status.progress = progress::observe(ctx, &decision.status);
                let Some(line) = line else { return };
                // Replication is held during the snapshots, so their end must be seen at once.
                if phase != Snapshotting && ctx.now >= ctx.since(decision) + SLOW_AFTER {
                    decision.requeue = Some(STANDING);
                }
                // The first snapshots are in the VMs' own namespaces.
                let scope = match phase {
                    Pending | Snapshotting => "get volumesnapshot -A".into(),
                    _ => format!("-n {} get vm,pvc,volumesnapshot", ctx.namespace),
                };
                let mut step = Problem::new(format!("{line} on {}", ctx.target), why)
                    .run(format!("kubectl --context {} {scope}", ctx.target));
                if let Some(progress) = &decision.status.progress {
                    step = step.advise(format!("Done: {progress}"));
                }
                let message = message::progress(
                    step,
                    ctx.seen.trouble.as_ref(),
                    ctx.since(decision),
                    ctx.now,
                );
                wait(ctx, decision, message);
                return;
            }
            Next::Fail(failure) => return conclude(ctx, decision, Err(failure)),
        }
    }
    decision.status.progress = progress::observe(ctx, &decision.status);
    decision.status.phase = Some(TestPhase::Running);
    decision.requeue = Some(STANDING);
}

/// Reports what the test VMs wait for, unless their start has its result.
fn wait(ctx: &TestContext, decision: &mut Decision, message: String) {
    if !start::has_ended(&decision.status) {
        let started = NewCondition::unmet(condition::IN_PROGRESS, message);
        set(ctx, decision, condition::STARTED, started);
    }
}

/// Notes a new phase.
fn note_phase(ctx: &TestContext, mut decision: Decision, before: TestPhase) -> Decision {
    let phase = decision.status.phase.unwrap_or(before);
    if phase != before {
        let message = format!(
            "{before} → {phase} (cluster {}, namespace {}).",
            ctx.target, ctx.namespace
        );
        decision.notes.push(Note::normal(phase.as_str(), message));
    }
    decision.status.phase = Some(phase);
    decision
}

pub(crate) fn set(ctx: &TestContext, decision: &mut Decision, type_: &str, found: NewCondition) {
    let generation = ctx.seen.test.metadata.generation;
    found.set(&mut decision.status.conditions, type_, generation, ctx.now);
}
