//! Jobs, and probes. A probe is a Job too, so that it has the network and the permissions of its namespace, and not the operator's.

mod checks;
mod manifest;

use farshore_common::object::text;
use farshore_common::{Seen, words};
use farshore_plan_api::RUN;
use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::{Action, State, Task};
use jiff::SignedDuration;
use k8s_openapi::api::batch::v1::{Job, JobCondition};
use serde_json::{Value, json};

pub(super) use self::checks::checks;
pub use self::manifest::PROBE;
pub(crate) use self::manifest::pod_of;
use self::manifest::{manifest, place, user_ranges};
use super::drpc::test::is_volumes_only;
use super::request::{Context, Halt, Outcome, Scope, unreadable};
use crate::facts::{Command, Key, VMI};
use crate::sites::{self, Identity};
use crate::validate::site_namespace;

/// How long a pod may take to start before the run looks for a cause.
const START_TIME: SignedDuration = SignedDuration::from_secs(10);

/// The Job of an action. In a test it is in the copy of its namespace: that of a group for a VM, else preferably a drill's.
fn key(cx: &Context, action: Action) -> Outcome<Key> {
    let mut namespace = site_namespace(cx.step);
    if let Some(original) = namespace.filter(|_| cx.scope.mode == Mode::Test) {
        let wants_vm = cx
            .step
            .probe
            .as_ref()
            .is_some_and(|probe| probe.vm.is_some());
        let is_group = |task: &Task| {
            let mut steps = cx.scope.plan.steps.iter();
            steps.any(|step| step.name == task.step && step.protection_group.is_some())
        };
        let tests = before(cx.run.tasks(), &crate::graph::name(action, &cx.step.name));
        let tests = tests
            .into_iter()
            .filter(|task| task.test_namespaces.contains_key(original));
        let test = tests.min_by_key(|task| is_group(task) != wants_vm).ok_or_else(|| {
            Halt::NotTested(format!("Not tested: no step that this one depends on has a test copy of namespace {original}."))
        })?;
        let mut steps = cx.scope.plan.steps.iter();
        let step = steps.find(|step| step.name == test.step);
        if cx.step.probe.is_some() && step.is_some_and(|it| is_volumes_only(it, cx.scope.facts)) {
            let why = format!("Not tested: the copy of namespace {original} has volumes only.");
            return Err(Halt::NotTested(why));
        }
        namespace = Some(&test.test_namespaces[original]);
    }
    Ok(Key {
        name: cx.unique(&cx.step.name, action),
        ..place(&cx.scope, namespace).map_err(Halt::Fail)?
    })
}

/// The completed actions that this one depends on, directly or not, the nearest first.
fn before<'a>(tasks: &'a [Task], name: &str) -> Vec<&'a Task> {
    let (mut wanted, mut found) = (vec![name], Vec::new());
    for task in tasks.iter().rev() {
        if wanted.contains(&task.name.as_str()) {
            wanted.extend(task.depends_on.iter().map(String::as_str));
            found.extend((task.state == State::Completed).then_some(task));
        }
    }
    found
}

fn address(cx: &Context, job: &Key) -> Outcome {
    let Some(vm) = cx.step.probe.as_ref().and_then(|probe| probe.vm.as_ref()) else {
        return Ok(String::new());
    };
    let key = job.beside(VMI, &job.namespace, vm);
    let instance = cx.earlier::<Value>(&key)?.unwrap_or_default();
    match text(&instance["status"]["interfaces"][0]["ipAddress"]) {
        "" => Err(Halt::Wait(format!("{} has no address.", key.object()))),
        address => Ok(address.into()),
    }
}

fn condition<'a>(job: &'a Job, type_: &str) -> Option<&'a JobCondition> {
    let mut all = job.status.iter().flat_map(|s| &s.conditions).flatten();
    all.find(|c| c.type_ == type_ && c.status == "True")
}

/// How messages name the step's work.
fn title(cx: &Context, key: &Key) -> String {
    match &cx.step.probe {
        Some(probe) => format!("the probe of {}", probe.address()),
        None => key.object().to_string(),
    }
}

fn kubectl(key: &Key, arguments: &str) -> String {
    let command = format!("kubectl -n {} {arguments}", key.namespace);
    match key.site_name() {
        Some(site) => words::in_context(&command, site),
        None => command,
    }
}

/// That a site lacks a Job counts only if its Secret reaches it. Else the Job would be created on another cluster.
fn reaches_site(cx: &Context, key: &Key) -> Outcome<()> {
    let Scope { plan, facts, .. } = cx.scope;
    let Some(site) = key
        .site_name()
        .filter(|_| facts.get::<Job>(key).is_absent())
    else {
        return Ok(());
    };
    match sites::identity(plan, site, facts) {
        Identity::Wrong(cause) => Err(Halt::Fail(sites::misdirected(site, cause))),
        Identity::Unknown(cause) => Err(Halt::Wait(unreadable(key, cause))),
        _ => Ok(()),
    }
}

pub(super) fn advance(cx: &mut Context, task: &mut Task) -> Outcome {
    let key = key(cx, task.action)?;
    reaches_site(cx, &key).map_err(|halt| match task.requested {
        true => Halt::Wait(halt.into_message()),
        false => halt,
    })?;
    let job: Job = cx.request(task, &key, |cx, _| {
        let ranges = user_ranges(&cx.scope, cx.step, &key).map_err(Halt::Wait)?;
        let mut job = manifest(
            &cx.scope,
            cx.step,
            &key,
            &address(cx, &key)?,
            ranges.as_ref(),
        );
        job["metadata"]["name"] = key.name.as_str().into();
        job["metadata"]["labels"][RUN] = cx.run_uid().into();
        // A Job that is gone before its result is read would count as deleted, or run twice.
        let ttl = job["spec"]["ttlSecondsAfterFinished"].as_i64().unwrap_or(0);
        job["spec"]["ttlSecondsAfterFinished"] = ttl.max(3600).into();
        Ok(job)
    })?;
    let (what, logs) = (title(cx, &key), format!("logs job/{}", key.name));
    if condition(&job, "Complete").is_some() {
        return Ok(format!("Succeeded: {what}."));
    }
    if let Some(failed) = condition(&job, "Failed") {
        let why = failed.message.as_deref().unwrap_or_default();
        let (why, logs) = (why.trim_end_matches('.'), kubectl(&key, &logs));
        return Err(Halt::Fail(format!("Failed: {what}. {why}. Run: {logs}")));
    }
    let began = task.start_time.as_ref();
    let waited = began.map(|began| cx.scope.now.duration_since(began.0));
    let has_started = job.status.as_ref().and_then(|s| s.ready) > Some(0);
    let obstacle = (!has_started && waited >= Some(START_TIME))
        .then(|| checks::obstacle(&cx.scope, &key, &json!(job)));
    // At its timeout the Job is deleted, with its logs.
    let is_late = waited >= Some(SignedDuration::from_secs(cx.step.timeout_seconds.into()));
    let command = kubectl(&key, if is_late { "get events" } else { &logs });
    Err(Halt::Wait(match obstacle.flatten() {
        Some(why) => format!("Waiting for {what}. {why}"),
        None => format!("Waiting for {what}. Run: {command}"),
    }))
}

/// What has become of a Job that is cancelled.
pub(crate) enum Cancelled {
    /// Nothing of it runs.
    Ended,
    /// It was faster.
    Succeeded(String),
    /// The message for the record, if it stays so.
    MayRun(String),
}

/// Deletes the Job of an action that is cancelled or has timed out.
pub(crate) fn cancel(cx: &mut Context, task: &Task) -> Cancelled {
    let Ok(key) = key(cx, task.action) else {
        return Cancelled::Ended;
    };
    let may_run = |why: &str| {
        let delete = kubectl(&key, &format!("delete job {}", key.name));
        Cancelled::MayRun(format!(
            "{} may still run: {why}. Run: {delete}",
            key.object()
        ))
    };
    let found = match cx.scope.facts.get::<Job>(&key) {
        Seen::Absent => sites::get(cx.scope.plan, &key, cx.scope.facts),
        found => found,
    };
    match found {
        Seen::Absent => Cancelled::Ended,
        Seen::Unknown(cause) => may_run(&cause.to_string()),
        Seen::Present(job) if condition(&job, "Complete").is_some() => {
            Cancelled::Succeeded(format!("Succeeded: {}.", title(cx, &key)))
        }
        Seen::Present(job) if job.metadata.deletion_timestamp.is_some() => {
            may_run("its pods have not ended")
        }
        Seen::Present(job) if condition(&job, "Failed").is_some() => Cancelled::Ended,
        Seen::Present(_) => {
            let why = cx.last_error.map(ToString::to_string);
            cx.commands.push(Command::Delete(key.clone()));
            may_run(why.as_deref().unwrap_or("it could not be deleted"))
        }
    }
}
