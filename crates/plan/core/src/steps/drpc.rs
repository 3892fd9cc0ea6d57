//! DRPlacementControls of Ramen. Their request is their own `spec.action`, which a run marks with its UID.

use farshore_common::hold::{HELD, HOLD_UNTIL};
use farshore_common::{Seen, conditions, meta, words};
use farshore_plan_api::RUN;
use farshore_plan_api::plan::{CheckResult, Mode, ObjectRef};
use farshore_plan_api::run::{Action, DataLoss, Task};
use farshore_ramen_api::conditions::{AVAILABLE, PEER_READY, PROTECTED, ROLLED_BACK};
use farshore_ramen_api::drpc::Stage;
use farshore_ramen_api::meta::labels::GLOBAL_VGR;
use farshore_ramen_api::{Action as DrAction, DRPlacementControl};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::{Value, json};

use super::request::{
    Context, Finding, Halt, Outcome, Scope, condition, no_loss, passed, quote, unreadable,
    with_command,
};
use crate::facts::{Command, DRPC, Facts, Key};

const NO_TEST: &str = "Not tested: Ramen has no test failover.";

fn placed(drpc: &DRPlacementControl) -> Option<&str> {
    Some(
        &drpc
            .status
            .as_ref()?
            .preferred_decision
            .as_ref()?
            .cluster_name,
    )
}

/// A condition that describes the current spec.
fn current<'a>(drpc: &'a DRPlacementControl, type_: &str) -> Option<&'a Condition> {
    let status = drpc.status.as_ref()?;
    conditions::get(&status.conditions, type_)
        .filter(|_| status.observed_generation == drpc.metadata.generation)
}

/// Whether it is placed on this cluster, and no action is taking it away.
fn rests_on(drpc: &DRPlacementControl, cluster: &str) -> bool {
    let primary = drpc.status.as_ref().and_then(|s| s.primary.as_ref());
    placed(drpc) == Some(cluster)
        && primary.is_some_and(|p| p.stage == Stage::Placed && p.cluster == cluster)
        && (drpc.spec.action.is_none() || drpc.spec.target() == cluster)
}

fn runs_on(drpc: &DRPlacementControl, cluster: &str) -> bool {
    rests_on(drpc, cluster) && current(drpc, AVAILABLE).is_some_and(|c| c.status == "True")
}

pub(super) fn location(all: &[ObjectRef], facts: &Facts) -> Option<String> {
    let first = facts.get::<DRPlacementControl>(&Key::of(DRPC, all.first()?));
    placed(first.present()?).map(Into::into)
}

pub(super) fn checks(scope: &Scope, all: &[ObjectRef]) -> Vec<Finding> {
    if scope.mode == Mode::Test {
        return vec![("Testable", CheckResult::Warning, NO_TEST.into())];
    }
    let mut findings: Vec<Finding> = Vec::new();
    let mut groups = Vec::new();
    for at in all {
        let key = Key::of(DRPC, at);
        let found = match scope.find::<DRPlacementControl>(&key) {
            Err(finding) => vec![finding],
            Ok(drpc) => {
                groups.push(meta::label(&drpc.metadata, GLOBAL_VGR).to_owned());
                checks_of_one(scope, &key, &drpc)
            }
        };
        // The members of a group mostly share a cause: each check keeps its worst result.
        for finding in found {
            match findings.iter_mut().find(|other| other.0 == finding.0) {
                Some(other) if finding.1 < other.1 => *other = finding,
                Some(_) => {}
                None => findings.push(finding),
            }
        }
    }
    groups.retain(|group| !group.is_empty());
    findings.extend((!groups.is_empty()).then(|| whole_groups(scope, all, &groups)));
    findings
}

fn checks_of_one(scope: &Scope, key: &Key, drpc: &DRPlacementControl) -> Vec<Finding> {
    if rests_on(drpc, &scope.target.name) {
        return vec![passed("Sites")];
    }
    let all = drpc.status.as_ref().map_or(&[][..], |s| &s.conditions);
    let on = Vec::from_iter(placed(drpc).filter(|on| *on != scope.source()));
    let mut findings = vec![scope.sites(key, &on)];
    let own = |name| condition(key, all, name, CheckResult::Failed);
    findings.extend([AVAILABLE, PEER_READY, PROTECTED].map(own));
    if conditions::is_true(all, ROLLED_BACK) {
        let message = format!(
            "The last relocation of {} was rolled back. Fix its cause, and remove spec.action.",
            key.object()
        );
        findings.push((
            ROLLED_BACK,
            CheckResult::Failed,
            with_command(key, &message),
        ));
    }
    findings
}

/// A global group acts only when all of its members ask for the same.
fn whole_groups(scope: &Scope, all: &[ObjectRef], groups: &[String]) -> Finding {
    let others = match scope.facts.list::<DRPlacementControl>(DRPC, "") {
        Seen::Unknown(cause) => {
            let message = unreadable(&Key::new(DRPC, "", "*"), cause);
            return ("GlobalGroup", CheckResult::Unknown, message);
        }
        listed => listed.present().cloned().unwrap_or_default(),
    };
    let is_missing = |other: &&DRPlacementControl| {
        let (namespace, name) = meta::namespace_and_name(&other.metadata);
        groups
            .iter()
            .any(|group| group == meta::label(&other.metadata, GLOBAL_VGR))
            && !all
                .iter()
                .any(|at| at.namespace == namespace && at.name == name)
    };
    let missing = Vec::from_iter(
        others
            .iter()
            .filter(is_missing)
            .map(|o| meta::path(&o.metadata)),
    );
    if missing.is_empty() {
        return passed("GlobalGroup");
    }
    let message = format!(
        "A global group fails over as a whole. Add its other members to this step: {}.",
        words::list(&missing)
    );
    ("GlobalGroup", CheckResult::Failed, message)
}

pub(super) fn data_at_risk(scope: &Scope, all: &[ObjectRef]) -> Option<DataLoss> {
    let synced = |at: &ObjectRef| {
        let drpc: DRPlacementControl = scope.find(&Key::of(DRPC, at)).ok()?;
        Some(drpc.status?.last_group_sync_time?.0)
    };
    Some(scope.loss_since(all.iter().map(synced).min()?))
}

pub(super) fn advance(cx: &mut Context, task: &mut Task, all: &[ObjectRef]) -> Outcome {
    if task.action == Action::Test {
        return Err(Halt::NotTested(NO_TEST.into()));
    }
    let keys = Vec::from_iter(all.iter().map(|at| Key::of(DRPC, at)));
    let read = Vec::from_iter(keys.iter().map(|key| cx.scope.workload(key)));
    let mut drpcs = Vec::<(&Key, DRPlacementControl)>::new();
    for (key, drpc) in keys.iter().zip(read) {
        match drpc {
            // The others must still return.
            Err(Halt::Fail(_)) if task.action == Action::Rollback => {}
            drpc => drpcs.push((key, drpc?)),
        }
    }
    let is_own = |drpc: &DRPlacementControl| meta::annotation(&drpc.metadata, RUN) == cx.run_uid();
    let (any, every) = (
        drpcs.iter().any(|(_, d)| is_own(d)),
        drpcs.iter().all(|(_, d)| is_own(d)),
    );
    let is_there = drpcs.iter().all(|(_, d)| runs_on(d, &cx.scope.target.name));
    if is_there && !any && !task.requested && task.action != Action::Rollback {
        return cx.scope.already_there();
    }
    if task.action == Action::Failover && task.data_loss.is_none() {
        // The target's first sync replaces the time.
        task.data_loss = data_at_risk(&cx.scope, all);
    }
    let outcomes = drpcs.iter().map(|(key, drpc)| match task.action {
        Action::Rollback => roll_back(cx, key, drpc),
        _ => request(cx, task, key, drpc),
    });
    let mut halts = Vec::from_iter(outcomes.filter_map(Result::err));
    task.requested |= every;
    halts.sort_by_key(|halt| !matches!(halt, Halt::Fail(_)));
    if let Some(halt) = halts.into_iter().next() {
        return Err(halt);
    }
    if task.action == Action::Start {
        task.data_loss = Some(no_loss());
    }
    Ok(match task.action {
        Action::Stop => format!("The applications on {} have stopped.", cx.scope.source()),
        Action::Rollback => format!("The applications are placed on {}.", cx.scope.source()),
        _ => format!("The applications are placed on {}.", cx.scope.target.name),
    })
}

/// The API server refuses it if the DRPC has changed since it was read: another run, or a user, may have set an action.
fn patch(cx: &mut Context, key: &Key, drpc: &DRPlacementControl, annotations: Value, spec: Value) {
    let metadata =
        json!({ "resourceVersion": drpc.metadata.resource_version, "annotations": annotations });
    let patch = json!({ "metadata": metadata, "spec": spec });
    cx.commands.push(Command::Patch(key.clone(), patch));
}

fn progress(key: &Key, drpc: &DRPlacementControl) -> Halt {
    Halt::Wait(quote(
        key,
        current(drpc, AVAILABLE).map(|c| c.message.as_str()),
    ))
}

fn request(cx: &mut Context, task: &Task, key: &Key, drpc: &DRPlacementControl) -> Outcome<()> {
    let target = cx.scope.target.name.as_str();
    let (action, field) = match task.action {
        Action::Failover => (DrAction::Failover, "failoverCluster"),
        _ => (DrAction::Relocate, "preferredCluster"),
    };
    let is_own = meta::annotation(&drpc.metadata, RUN) == cx.run_uid();
    if !is_own && !task.requested && task.action != Action::Start {
        let hold = (task.action == Action::Stop).then(|| cx.scope.hold_until());
        let annotations = json!({ RUN: cx.run_uid(), HOLD_UNTIL: hold });
        patch(
            cx,
            key,
            drpc,
            annotations,
            json!({ "action": action, field: target }),
        );
        return Err(Halt::Wait(format!(
            "Setting the action of {}.",
            key.object()
        )));
    }
    if !is_own || drpc.spec.action != Some(action) || drpc.spec.target() != target {
        let message = format!(
            "The action of {} was changed by someone else. If GitOps manages it, pause that.",
            key.object()
        );
        return Err(Halt::Fail(with_command(key, &message)));
    }
    if let Some(back) = current(drpc, ROLLED_BACK).filter(|c| c.status == "True") {
        return Err(Halt::Fail(quote(key, Some(&back.message))));
    }
    cx.steer_hold(key, &drpc.metadata, task.action);
    let is_held = current(drpc, AVAILABLE).is_some_and(|c| c.reason == HELD);
    match runs_on(drpc, target) || (is_held && task.action == Action::Stop) {
        true => Ok(()),
        false => Err(progress(key, drpc)),
    }
}

fn roll_back(cx: &mut Context, key: &Key, drpc: &DRPlacementControl) -> Outcome<()> {
    let source = cx.scope.source().to_owned();
    let is_own = meta::annotation(&drpc.metadata, RUN) == cx.run_uid();
    if is_own && drpc.spec.action != Some(DrAction::Failover) {
        let spec = json!({ "action": null, "preferredCluster": source });
        patch(cx, key, drpc, json!({ RUN: null, HOLD_UNTIL: null }), spec);
        return Err(Halt::Wait(format!(
            "Cancelling the relocation of {}.",
            key.object()
        )));
    }
    if drpc.spec.action.is_some() && drpc.spec.target() != source {
        let message = format!("{} has another action, which stays.", key.object());
        return Err(Halt::Fail(with_command(key, &message)));
    }
    match runs_on(drpc, &source) {
        true => Ok(()),
        false => Err(progress(key, drpc)),
    }
}
