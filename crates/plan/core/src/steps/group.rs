//! A ProtectionGroup of Site Recovery.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::hold::HELD;
use farshore_common::outcome::End;
use farshore_common::problem::split_command;
use farshore_common::{Seen, conditions, meta, words};
use farshore_plan_api::plan::{CheckResult, Mode, ObjectRef, Step};
use farshore_plan_api::run::{Action, DataLoss, Task};
use farshore_site_recovery_api::conditions::{failover, group, resource, test};
use farshore_site_recovery_api::failover_request::{
    FailoverRequestSpec, FailoverRequestStatus, FailoverState, FailoverType, plan,
};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_api::replication_group_status::RpoStatus;
use farshore_site_recovery_api::restore_request::reasons::VM_GONE;
use farshore_site_recovery_api::test_failover::{NetworkIsolation, TestFailoverSpec};
use farshore_site_recovery_api::{FailoverRequest, ProtectionGroup, TestFailover, witness};
use serde_json::{Value, json};

use super::automatic;
use super::point::verify;
use super::request::{
    Context, Finding, Halt, Outcome, Running, Scope, condition, listed, no_loss, passed, quote,
    runs, with_command,
};
use super::restore::Stop;
use crate::facts::{FAILOVER, Facts, GROUP, Key, Query, TEST};
use crate::graph::is_in;
use crate::timeout;

/// The least timeout that a FailoverRequest accepts.
const SHORTEST_FAILOVER: i32 = 60;
/// A preview asks the zone managers about so many groups, since each is a request. The run's last check asks about all.
const PREVIEWED_GROUPS: usize = 8;

/// The group's site, and then the other if some members are there.
pub(super) fn locations(at: &ObjectRef, facts: &Facts) -> Vec<String> {
    let group = facts.get_shared::<ProtectionGroup>(&Key::of(GROUP, at));
    let Some(status) = group.present().and_then(|it| it.status.as_ref()) else {
        return Vec::new();
    };
    let mut sites = Vec::from_iter(status.active_cluster.clone());
    if !status.away_vms.is_empty() {
        let all = status.clusters.iter().map(|it| it.cluster.clone());
        sites.extend(all.filter(|it| Some(it) != status.active_cluster.as_ref()));
    }
    sites
}

pub(super) fn checks(scope: &Scope, at: &ObjectRef) -> Vec<Finding> {
    let key = Key::of(GROUP, at);
    let found = match scope.find::<ProtectionGroup>(&key) {
        Ok(group) => group,
        Err(finding) => return vec![finding],
    };
    let status = found.status.clone().unwrap_or_default();
    if automatic::is_on(&found, &scope.target.name) {
        return vec![scope.arrived(&key, running(scope, at, false))];
    }
    let clusters = Vec::from_iter(status.clusters.iter().map(|c| c.cluster.as_str()));
    let replication = match status.rpo_status.unwrap_or(RpoStatus::Unknown) {
        RpoStatus::Compliant => passed("Replication"),
        other => {
            let message = format!(
                "The RPO of {} is {other}. Run: kubectl dr -n {} explain pg/{}",
                key.object(),
                at.namespace,
                at.name
            );
            ("Replication", CheckResult::Warning, message)
        }
    };
    // A planned failover attaches the disks of a drained node, and reunites a group on two sites. So its dry run decides.
    let is_drained = conditions::get(&status.conditions, group::MEMBERS_PROTECTED)
        .is_some_and(|it| it.reason == resource::NODE_DRAINED);
    let not_ready = match (is_drained || !status.away_vms.is_empty()) && scope.mode.is_planned() {
        true => CheckResult::Warning,
        false => CheckResult::Failed,
    };
    let mut recoverable = condition(
        &key,
        &status.conditions,
        group::RECOVERABLE,
        CheckResult::Warning,
    );
    let verdict = farshore_common::conditions::get(&status.conditions, group::RECOVERABLE);
    // A doubt blocks no run.
    if verdict.is_some_and(|it| farshore_common::doubt::is_doubt(&it.reason)) {
        recoverable.1 = CheckResult::Warning;
    }
    let mut findings = vec![
        scope.sites(&key, &clusters),
        condition(&key, &status.conditions, group::READY, not_ready),
        recoverable,
        replication,
    ];
    if scope.mode != Mode::Test && found.spec.desired_state == DesiredState::Stopped {
        findings.push(runs(running(scope, at, true)));
    }
    if scope.is_last_check && scope.mode.is_planned() && gets_dry_run(scope, at) {
        findings.push(dry_run(scope, at, None));
    }
    findings
}

/// Fails a restore of a group with a VM that neither site has. The plan's request can only replace disks.
pub(super) fn gone_vms(scope: &Scope, step: &Step) -> Option<Finding> {
    let at = step.protection_group.as_ref()?;
    let key = Key::of(GROUP, at);
    let status = scope.find::<ProtectionGroup>(&key).ok()?.status?;
    if scope.mode != Mode::Restore || conditions::get(&status.conditions, VM_GONE).is_none() {
        return None;
    }
    let ObjectRef { namespace, name } = at;
    let command = format!(
        "restore pg/{name} --point {} --wait",
        scope.point(step)?.name
    );
    let message = format!(
        "A VM of {} is gone on both sites, and a plan does not recreate VMs. Restore the group by itself, then run the plan again. Run: kubectl dr -n {namespace} {command}",
        key.object()
    );
    Some(("Point", CheckResult::Failed, message))
}

/// Names the members that have joined the group since its point.
fn later_members(scope: &Scope, at: &ObjectRef, point: &str) -> Option<Finding> {
    let group: ProtectionGroup = scope.find(&Key::of(GROUP, at)).ok()?;
    let vms = &group.status.as_ref()?.details(point)?.lacks;
    let label = match scope.mode {
        Mode::Test => format!("Not in point {point}, and not tested"),
        _ => format!("Not in point {point}, and restarted with their present data"),
    };
    let message = listed(&label, &Vec::from_iter(vms.iter().map(ToString::to_string)))?;
    Some(("Point", CheckResult::Warning, message))
}

pub(super) fn point_checks(scope: &Scope, at: &ObjectRef, point: &str) -> Vec<Finding> {
    let mut findings = vec![later_members(scope, at, point).unwrap_or_else(|| passed("Point"))];
    if scope.mode == Mode::Restore {
        findings.push(runs(running(scope, at, true)));
        if scope.is_last_check && gets_dry_run(scope, at) {
            findings.push(dry_run(scope, at, Some(point)));
        }
    }
    findings
}

/// The manifest of a request, with the annotations of its point if it has one.
fn manifest(
    cx: &Context,
    key: &Key,
    task: &Task,
    spec: Value,
    of_point: BTreeMap<String, String>,
) -> Value {
    let mut request = cx.manifest(key, task, spec);
    for (name, value) in of_point {
        request["metadata"]["annotations"][name] = value.into();
    }
    // Without it, a later failback of the group would undo this one.
    if cx.scope.mode == Mode::Failback {
        request["metadata"]["annotations"][annotations::FAILBACK] = "true".into();
    }
    // A user who has given consent has taken the decision from the witness.
    if !task.forced
        && let Some(term) = automatic::term(cx.run, &cx.scope, cx.step)
    {
        request["metadata"]["annotations"][witness::TERM] = term.to_string().into();
    }
    request
}

/// The site on which the VMs stop. A restore may start them there again.
fn source(scope: &Scope, at: &ObjectRef) -> String {
    let active = scope
        .points
        .and_then(|_| locations(at, scope.facts).into_iter().next());
    active.unwrap_or_else(|| scope.source().into())
}

/// A failover that has completed has seen the VMs in the state that the group asks for.
fn running(scope: &Scope, at: &ObjectRef, has_moved: bool) -> Running {
    let key = Key::of(GROUP, at);
    let group: ProtectionGroup = scope.workload(&key)?;
    let (object, target) = (key.object(), &scope.target.name);
    let ObjectRef { namespace, name } = at;
    if group.spec.desired_state == DesiredState::Stopped {
        return match meta::annotation(&group.metadata, annotations::INTERRUPTED) {
            "" => Ok(Some(format!(
                "{object} stays stopped, as its spec.desiredState asks."
            ))),
            // A restore starts such a group.
            _ if scope.mode == Mode::Restore => Ok(None),
            "restore" => Err(Halt::Fail(format!(
                "{object} is stopped, because its restore has not finished. Restore a point, then run the plan again. Run: kubectl dr -n {namespace} points pg/{name}"
            ))),
            _ => Err(Halt::Fail(format!(
                "{object} is stopped, because the hub was lost during its failover. Start it, then run the plan again. Run: kubectl dr -n {namespace} group start {name} --wait"
            ))),
        };
    }
    match has_moved || runs_on(&group, target) {
        true => Ok(None),
        false => Err(Halt::Wait(format!(
            "The VMs of {object} are not all running on {target}. Run: kubectl dr -n {namespace} explain pg/{name}"
        ))),
    }
}

fn runs_on(group: &ProtectionGroup, site: &str) -> bool {
    let state = group.status.as_ref().and_then(|it| it.current_state);
    state == Some(CurrentState::Running) && automatic::is_on(group, site)
}

/// The nearest to a step's timeout that a FailoverRequest accepts.
pub(super) fn accepted_timeout(step: &Step) -> i32 {
    step.timeout_seconds.max(SHORTEST_FAILOVER)
}

fn groups<'a>(scope: &Scope<'a>) -> impl Iterator<Item = &'a ObjectRef> {
    let mode = scope.mode;
    let steps = scope
        .plan
        .steps
        .iter()
        .filter(move |step| is_in(step, mode));
    steps.filter_map(|step| step.protection_group.as_ref())
}

fn gets_dry_run(scope: &Scope, at: &ObjectRef) -> bool {
    !scope.is_preview
        || groups(scope)
            .take(PREVIEWED_GROUPS)
            .any(|group| group == at)
}

/// The caution of a preview that has not asked about all groups.
pub(crate) fn without_dry_run(scope: &Scope) -> Option<String> {
    let count = groups(scope).count();
    (scope.is_last_check && count > PREVIEWED_GROUPS).then(|| {
        format!("Only the first {PREVIEWED_GROUPS} of {count} groups got a dry run; the others are checked by their status. The run makes a dry run of each before it stops anything, and may fail there.")
    })
}

fn dry_run_lines(scope: &Scope, at: &ObjectRef, point: Option<&str>) -> Seen<Vec<String>> {
    let spec = spec(scope, at, point);
    let mut request = json!({
        "apiVersion": FAILOVER.api_version, "kind": FAILOVER.kind, "metadata": { "generateName": "dry-run-" },
        "spec": spec,
    });
    if point.is_some() {
        request["metadata"]["annotations"] = json!(spec.point_annotations());
    }
    let query = Query::Warnings(Key::new(FAILOVER, &at.namespace, ""), request.to_string());
    scope.facts.ask(query)
}

pub(super) fn downtime(scope: &Scope, at: &ObjectRef) -> Option<String> {
    if !gets_dry_run(scope, at) {
        return None;
    }
    let lines = dry_run_lines(scope, at, None);
    let is_downtime = |line: &&String| matches!((*line).into(), plan::Line::Downtime(_));
    lines.present()?.iter().find(is_downtime).cloned()
}

/// The engine's own preflight. Without its plan, the failover still makes those checks before it stops this group.
fn dry_run(scope: &Scope, at: &ObjectRef, point: Option<&str>) -> Finding {
    let (result, message) = match dry_run_lines(scope, at, point) {
        Seen::Present(lines) => {
            let obstacle =
                |line: &String| matches!(line.into(), plan::Line::Ends | plan::Line::Waits);
            match lines.iter().find(|line| obstacle(line)) {
                Some(line) => (
                    CheckResult::Failed,
                    format!("The failover would not complete. {line}"),
                ),
                None if lines.iter().any(|line| line == plan::WHOLE) => return passed("DryRun"),
                None => (
                    CheckResult::Warning,
                    "The zone manager returned no preview.".into(),
                ),
            }
        }
        other => {
            let cause = other.unknown().cloned().unwrap_or_default();
            (
                CheckResult::Failed,
                format!("A dry run of the failover was refused: {cause}."),
            )
        }
    };
    let ObjectRef { namespace, name } = at;
    let command = match point {
        Some(point) => {
            format!("kubectl dr -n {namespace} restore pg/{name} --point {point} --dry-run")
        }
        None => format!(
            "kubectl dr -n {namespace} preview {name} --to {}",
            scope.target.name
        ),
    };
    ("DryRun", result, format!("{message} Run: {command}"))
}

fn spec(scope: &Scope, at: &ObjectRef, point: Option<&str>) -> FailoverRequestSpec {
    let type_ = match scope.mode {
        Mode::Unplanned => FailoverType::Unplanned,
        _ => FailoverType::Planned,
    };
    FailoverRequestSpec {
        force: scope.force,
        point: point.map(String::from),
        ..FailoverRequestSpec::new(&at.name, &scope.target.name, type_)
    }
}

pub(super) fn data_at_risk(scope: &Scope, at: &ObjectRef) -> Option<DataLoss> {
    let group: ProtectionGroup = scope.find(&Key::of(GROUP, at)).ok()?;
    let message = match group.status?.rpo_status.unwrap_or(RpoStatus::Unknown) {
        RpoStatus::Compliant => "None, while the sites stay connected.".into(),
        _ => format!(
            "The writes since the sites were last in sync. Run: kubectl dr -n {} preview {} --to {} --type unplanned",
            at.namespace, at.name, scope.target.name
        ),
    };
    Some(DataLoss {
        seconds: None,
        message,
    })
}

pub(super) fn advance(cx: &mut Context, task: &mut Task, at: &ObjectRef) -> Outcome {
    match task.action {
        Action::Test => run_test(cx, task, at),
        Action::Verify => {
            let test = cx.key(TEST, &at.namespace, task.action);
            verify(cx, &test)
        }
        Action::Cleanup => cx.clean_up(&cx.key(TEST, &at.namespace, task.action)),
        Action::Rollback => roll_back(cx, at),
        _ => cx.recover(
            task,
            |cx, task| fail_over(cx, task, at),
            |scope, has_moved| running(scope, at, has_moved),
        ),
    }
}

fn fail_over(cx: &mut Context, task: &mut Task, at: &ObjectRef) -> Outcome {
    let key = cx.key(FAILOVER, &at.namespace, task.action);
    let request: FailoverRequest = cx.request(task, &key, |cx, task| {
        let group: ProtectionGroup = cx.scope.workload(&Key::of(GROUP, at))?;
        let is_there = automatic::is_on(&group, &cx.scope.target.name);
        let status = group.status.unwrap_or_default();
        // An unplanned failover to a group's own site starts it there without its peer.
        let needs_start = cx.scope.mode == Mode::Unplanned
            && group.spec.desired_state == DesiredState::Running
            && status.current_state != Some(CurrentState::Running);
        if is_there && !needs_start && cx.scope.mode != Mode::Restore {
            return cx.scope.already_there();
        }
        let point = cx.scope.point(cx.step).map(|point| point.name.as_str());
        let mut spec = spec(&cx.scope, at, point);
        spec.force |= task.forced;
        spec.skip_undo_point = cx.run.spec.skip_undo_point.then_some(true);
        // A restore's clones report no progress, and the engine's default would leave them less time than the step has.
        if timeout::chosen(cx.step).is_some() || cx.scope.mode == Mode::Restore {
            spec.timeout_seconds = Some(accepted_timeout(cx.step));
        }
        spec.reason = Some(format!("RecoveryRun {}", meta::path(&cx.run.metadata)));
        Ok(manifest(
            cx,
            &key,
            task,
            json!(spec),
            spec.point_annotations(),
        ))
    })?;
    let end = request.outcome().end;
    let status = request.status.unwrap_or_default();
    let message = quote(&key, status.message.as_deref());
    match end {
        Some(End::Succeeded) => {
            task.left_vms.clear();
            note_loss(task, &status);
            Ok(message)
        }
        Some(_) if task.action == Action::Failover => {
            let failed = conditions::get(&status.conditions, failover::FAILED);
            let reason = failed.map_or("", |it| it.reason.as_str());
            if reason == failover::VMS_LEFT {
                task.left_vms = status.left_vms.iter().map(|it| it.vm.to_string()).collect();
                note_loss(task, &status);
            }
            let loss = needed_consent(&status).filter(|_| !request.spec.force);
            // A run that this one has overtaken, or a user, may have started the VMs meanwhile.
            let is_done = || {
                let group = automatic::group_of(cx.step, cx.scope.facts);
                group.is_some_and(|it| runs_on(&it, &cx.scope.target.name))
            };
            if reason == failover::ALREADY_ACTIVE || (loss.is_some() && is_done()) {
                task.left_vms.clear();
                return cx.scope.already_there();
            }
            Err(loss.map_or_else(|| Halt::Fail(with_command(&key, &message)), Halt::Consent))
        }
        Some(_) => Err(Halt::Fail(with_command(&key, &message))),
        None => {
            let stop = stop_progress(&status);
            cx.steer_request(&key, &request.metadata, task.action, stop)?;
            match task.action == Action::Stop && stop == Stop::Held {
                true => Ok(format!(
                    "The VMs on {} have stopped.",
                    source(&cx.scope, at)
                )),
                false => Err(Halt::Wait(message)),
            }
        }
    }
}

/// Adds what a request has lost. An earlier one of the same action may have started other members.
fn note_loss(task: &mut Task, status: &FailoverRequestStatus) {
    let risk = conditions::get(&status.conditions, failover::DATA_AT_RISK);
    let risk = risk.filter(|it| it.status != "False").map(|it| &it.message);
    let earlier = task.data_loss.take().filter(|it| it.seconds.is_none());
    let message = match (earlier.map(|it| it.message), risk) {
        (Some(earlier), Some(risk)) if !earlier.contains(risk.as_str()) => {
            Some(format!("{earlier} {risk}"))
        }
        (earlier, risk) => earlier.or_else(|| risk.cloned()),
    };
    task.data_loss = Some(message.map_or_else(no_loss, |message| DataLoss {
        seconds: None,
        message,
    }));
}

/// What `force` would accept, if it would start VMs that a request has ended without.
fn needed_consent(status: &FailoverRequestStatus) -> Option<String> {
    let safety = status.safety_check.as_ref();
    if status.state == Some(FailoverState::Blocked)
        && let Some(safety) = safety.filter(|it| !it.conflicts.is_empty())
    {
        return Some(format!(
            "It can disrupt the groups {}. Force also accepts outdated or inconsistent disks.",
            words::list(&safety.conflicts)
        ));
    }
    let left = Vec::from_iter(status.left_vms.iter().filter(|it| it.needs_force));
    if left.is_empty() {
        return None;
    }
    // Each reason once, by its first VM. The request has the rest.
    let mut reasons = BTreeSet::new();
    let causes = left.iter().filter(|it| reasons.insert(it.reason.clone()));
    let causes = Vec::from_iter(causes.map(|it| split_command(&it.message).0));
    Some(format!(
        "That concerns VM {}. {}",
        words::list_by(&left, |it| it.vm.to_string()),
        causes.join(" ")
    ))
}

fn stop_progress(status: &FailoverRequestStatus) -> Stop {
    use FailoverState::{Pending, RunningPreHooks, Validating};
    match status.state {
        _ if conditions::is_true(&status.conditions, HELD) => Stop::Held,
        None | Some(Pending | Validating | RunningPreHooks) => Stop::NotBegun,
        Some(_) => Stop::Begun,
    }
}

fn roll_back(cx: &mut Context, at: &ObjectRef) -> Outcome {
    let key = cx.key(FAILOVER, &at.namespace, Action::Rollback);
    let Some(request) = cx.earlier::<FailoverRequest>(&key)? else {
        return Err(Halt::Unchanged(format!("There is no {}.", key.object())));
    };
    let end = request.outcome().end;
    let status = request.status.unwrap_or_default();
    let message = quote(&key, status.message.as_deref());
    match end {
        Some(End::Succeeded) => Err(Halt::Fail(message)),
        Some(End::Failed) if status.rolled_back == Some(false) => Err(Halt::Fail(message)),
        Some(_) => Ok(format!("The group is on {}.", source(&cx.scope, at))),
        None => {
            let stop = stop_progress(&status);
            cx.steer_request(&key, &request.metadata, Action::Rollback, stop)?;
            Err(Halt::Wait(message))
        }
    }
}

fn run_test(cx: &mut Context, task: &mut Task, at: &ObjectRef) -> Outcome {
    let key = cx.key(TEST, &at.namespace, task.action);
    let found: TestFailover = cx.request(task, &key, |cx, task| {
        // A point may hold the attacker too.
        let is_open = cx.step.test_without_isolation && cx.scope.points.is_none();
        let mut spec = TestFailoverSpec::new(&at.name);
        spec.target_cluster = Some(cx.scope.target.name.clone());
        spec.point = cx.scope.point(cx.step).map(|point| point.name.clone());
        if is_open {
            spec.network_isolation = NetworkIsolation::None;
        }
        if let Some(seconds) = timeout::test_lifetime(cx.scope.plan, cx.step) {
            spec.ttl_seconds = seconds;
        }
        Ok(manifest(
            cx,
            &key,
            task,
            json!(spec),
            spec.point_annotations(),
        ))
    })?;
    // The steps after it need the test VMs, so a test that was cleaned up has failed them.
    let has_failed = found.fault().is_some() || found.cleanup_outcome().end.is_some();
    let status = found.status.unwrap_or_default();
    let said = |type_| conditions::get(&status.conditions, type_).map(|c| c.message.as_str());
    let message = quote(&key, said(test::FAILED).or(said(test::STARTED)));
    if has_failed {
        return Err(Halt::Fail(message));
    }
    let started = conditions::is_true(&status.conditions, test::STARTED);
    let Some(copy) = status.test_namespace.as_ref().filter(|_| started) else {
        return Err(Halt::Wait(message));
    };
    let group: ProtectionGroup = cx.scope.workload(&Key::of(GROUP, at))?;
    let vms = group.status.unwrap_or_default().vms.into_iter();
    task.test_namespaces = vms.map(|vm| (vm.namespace, copy.clone())).collect();
    task.data_loss = Some(no_loss());
    task.guests_seen = status.has_seen_guests();
    if !task.guests_seen {
        return Ok(format!(
            "Powered on in namespace {copy}, without a sign of every guest."
        ));
    }
    Ok(format!("The test VMs run in namespace {copy}."))
}
