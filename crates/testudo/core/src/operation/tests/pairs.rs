//! Each activity is started in each step of each other, and right after that one was deleted. [`OperationEnv`] checks its
//! invariants at every moment. Each operation must end, and what it reports must be true at that moment.

use std::panic::{AssertUnwindSafe, catch_unwind};

use farshore_common::meta::time;
use farshore_testudo_api::operation::OperationType::{self, *};
use farshore_testudo_api::operation::{DisasterOperation, StepName, reason};
use serde_json::json;

use super::active;
use super::env::OperationEnv;
use crate::instance::SyncView;
use crate::queue::{self, Overlap};
use crate::typed;

#[derive(Clone, Copy, Debug)]
enum Activity {
    Operation(OperationType, &'static [&'static str]),
    /// A run that no operation has asked for.
    Sync,
    /// The deletion of the instance.
    Deletion,
}

/// The operations are those that the CRD accepts. A restore needs a point, and overlaps as a failover does.
fn activities() -> Vec<Activity> {
    let crds = farshore_testudo_api::crds::all();
    let crd = json!(
        crds.iter()
            .find(|crd| crd.spec.names.kind == "DisasterOperation")
    );
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let types = spec["properties"]["operationType"]["enum"]
        .as_array()
        .unwrap();
    let mut all = vec![
        Activity::Sync,
        Activity::Deletion,
        Activity::Operation(Failover, &["!lossless"]),
    ];
    all.extend([Failover, Undo, Cancel].map(|kind| Activity::Operation(kind, &["force"])));
    for kind in types.iter().filter(|kind| *kind != "restore") {
        all.push(Activity::Operation(typed(kind), &[]));
    }
    all
}

fn stopped_halfway() -> OperationEnv {
    let mut env = OperationEnv::protected();
    let failover = env.begin("failover", &[]);
    env.until_step(failover, StepName::ScaleUpTarget);
    env.operations.clear();
    env.settle();
    env
}

impl Activity {
    /// A state in which it has work to do.
    fn setting(self) -> OperationEnv {
        let mut env = OperationEnv::protected();
        let Self::Operation(kind, _) = self else {
            return env;
        };
        match kind {
            Failover | Restore | Pause | SyncOnce | SyncData | SyncResource | Drill => {}
            Reprotect | Undo => env = active(),
            Cancel => env = stopped_halfway(),
            Resume => drop(env.run("pause", &[])),
            DrillCleanup => drop(env.run("drill", &[])),
            Reset => {
                env.down.insert("store");
                env.run("syncdata", &[]);
                env.down.clear();
                env.settle();
            }
        }
        env.operations.clear();
        env
    }

    fn start(self, env: &mut OperationEnv) {
        match self {
            Self::Operation(kind, switches) => _ = env.begin(kind.as_str(), switches),
            Self::Sync => env.syncs.data.trigger.manual = Some(env.now.to_string()),
            Self::Deletion => env.instance.metadata.deletion_timestamp = Some(time(env.now)),
        }
    }

    /// The last moment of each of its steps, when the step has had its effect.
    fn moments(self) -> Vec<OperationEnv> {
        let mut env = self.setting();
        let Self::Operation(kind, switches) = self else {
            self.start(&mut env);
            env.tick();
            return vec![env];
        };
        let mut all = env.moments_with(kind.as_str(), switches).split_off(1);
        if kind != DrillCleanup {
            all.reverse();
            all.dedup_by_key(|env| env.status(0).current_step);
        }
        all
    }
}

fn running_on(env: &OperationEnv) -> Vec<&str> {
    let running = env.clusters.iter().filter(|(_, it)| it.runs());
    running.map(|(cluster, _)| *cluster).collect()
}

fn is_true(env: &OperationEnv, ended: &DisasterOperation) -> bool {
    let status = ended.status.as_ref().unwrap();
    let mut others = env
        .operations
        .iter()
        .filter(|it| it.metadata.uid != ended.metadata.uid);
    match status.reason.as_deref() {
        None => {}
        Some(reason::SUPERSEDED_BY_NEW_OPERATION) => {
            return others.any(|new| queue::overlap(new, ended) == Overlap::Preempt);
        }
        Some(reason::RESOURCE_NOT_FOUND) => return env.is_gone && status.start_time.is_none(),
        // A refusal comes before any change.
        Some(reason::INVALID_STATE) => {
            return status.current_step == status.steps.first().map(|step| step.name);
        }
        // The reprotect was ended before it had synced.
        Some(reason::STANDBY_INCOMPLETE) => {
            return running_on(env) == [status.source_cluster.as_deref().unwrap()];
        }
        // Nothing is broken, so nothing may time out.
        Some(_) => return false,
    }
    let [source, target] = [&status.source_cluster, &status.target_cluster]
        .map(|it| it.as_deref().unwrap_or_default());
    let (primary, _) = env.instance.roles().unwrap();
    let serves = |cluster: &str| primary == cluster && running_on(env) == [cluster];
    let is_fresh = |sync: &SyncView| {
        sync.status
            .last_success
            .as_ref()
            .is_some_and(|run| run.is_for(target, status.start_time.as_ref()))
    };
    match ended.spec.operation_type {
        Failover | Restore => serves(target),
        Undo | Cancel => serves(source),
        Reset => serves(primary),
        Reprotect => serves(source) && env.syncs.both().all(is_fresh),
        Pause => env.syncs.paused(),
        Resume => env.syncs.both().all(|sync| !sync.paused),
        SyncOnce => env.syncs.both().all(is_fresh),
        SyncData => is_fresh(&env.syncs.data),
        SyncResource => is_fresh(&env.syncs.resources),
        Drill => env.namespaces[target]
            .iter()
            .any(|it| it.deletion_timestamp.is_none()),
        DrillCleanup => env.restores.is_empty() && env.namespaces.values().all(Vec::is_empty),
    }
}

fn finish(env: &mut OperationEnv) {
    let mut open = Vec::from_iter(0..env.operations.len());
    while !open.is_empty() {
        env.until(|env| open.iter().any(|it| env.operations[*it].has_ended()));
        for ended in open.extract_if(.., |it| env.operations[*it].has_ended()) {
            let ended = &env.operations[ended];
            let message = &ended.status.as_ref().unwrap().message;
            assert!(is_true(env, ended), "{}: {message:?}", env.summary());
        }
    }
    env.tick();
}

fn run_pair(mut env: OperationEnv, second: Activity, aborted: bool) {
    if aborted {
        env.operations.clear();
        env.restores.clear();
    }
    second.start(&mut env);
    finish(&mut env);
    assert_eq!(
        env.is_gone,
        env.instance.metadata.deletion_timestamp.is_some()
    );
    if aborted && env.is_gone {
        return;
    }
    // The instance's message asks for this.
    if aborted && running_on(&env) != [env.instance.roles().unwrap().0] {
        env.operations.clear();
        env.begin("cancel", &[]);
        finish(&mut env);
    }
    assert_eq!(running_on(&env), [env.instance.roles().unwrap().0]);
}

fn run_all(aborted: bool) {
    let (all, mut failures) = (activities(), Vec::new());
    for first in &all {
        for env in first.moments() {
            let step = env
                .operations
                .first()
                .and_then(|it| it.status.as_ref()?.current_step);
            for second in &all {
                let run = AssertUnwindSafe(|| run_pair(env.clone(), *second, aborted));
                if let Err(panic) = catch_unwind(run) {
                    let why = panic.downcast_ref::<String>().map(String::as_str);
                    let why = why
                        .or(panic.downcast_ref::<&str>().copied())
                        .unwrap_or_default();
                    failures.push(format!("{second:?} in {step:?} of {first:?}: {why:.300}"));
                }
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn each_activity_can_start_during_each_other() {
    run_all(false);
}

#[test]
fn each_activity_can_start_after_each_other_was_aborted() {
    run_all(true);
}

#[test]
fn a_stopped_application_waits_for_no_drill() {
    let mut env = stopped_halfway();
    let drill = env.begin("drill", &[]);
    env.until_step(drill, StepName::RestoreData);
    env.run("cancel", &[]);
    assert_eq!(
        env.status(drill).reason.unwrap(),
        reason::SUPERSEDED_BY_NEW_OPERATION
    );
    assert_eq!(env.summary(), "Protected east 3:0");
}

#[test]
fn a_deletion_waits_for_the_cancel_that_has_superseded_a_failover() {
    let mut env = OperationEnv::protected();
    let failover = env.begin("failover", &[]);
    env.until_step(failover, StepName::ScaleUpTarget);
    Activity::Deletion.start(&mut env);
    env.run("cancel", &[]);
    assert_eq!((running_on(&env), env.is_gone), (vec!["east"], true));
}
