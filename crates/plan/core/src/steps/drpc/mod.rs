//! DRPlacementControls of Ramen. Their request is their own `spec.action`, which a run marks with its UID.

mod pods;
pub(crate) mod test;

use farshore_common::doubt::DOUBTED;
use farshore_common::hold::{HELD, HOLD_UNTIL};
use farshore_common::outcome::End;
use farshore_common::problem::split_command;
use farshore_common::{CauseKind, Seen, conditions, meta, words};
use farshore_plan_api::RUN;
use farshore_plan_api::plan::{CheckResult, Mode, ObjectRef, Step};
use farshore_plan_api::run::{Action, DataLoss, Task};
use farshore_ramen_api::conditions::{
    AVAILABLE, CONSENT_NEEDED, DATA_LOSS_ACCEPTED, PEER_READY, PROTECTED, RECOVERABLE,
};
use farshore_ramen_api::drpc::Stage;
use farshore_ramen_api::meta::annotations::{ACCEPT_DATA_LOSS, RELOCATION_TIMEOUT, STEP_TIMEOUT};
use farshore_ramen_api::{Action as DrAction, DRPlacementControl, DRPolicy};
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::{Value, json};

use self::pods::Pods;
use super::request::{
    Context, Finding, Halt, Outcome, Scope, condition, listed, no_loss, passed, quote, unreadable,
    with_command,
};
use crate::facts::{Command, DR_POLICY, DRPC, Facts, Key};
use crate::timeout;

/// How long a step waits for a target whose pods cannot be read. Ramen may reach it although the plan does not.
const UNREAD_FOR: SignedDuration = SignedDuration::from_secs(60);

/// A condition that describes the current spec.
fn current<'a>(drpc: &'a DRPlacementControl, type_: &str) -> Option<&'a Condition> {
    let status = drpc.status.as_ref()?;
    conditions::get(&status.conditions, type_)
        .filter(|_| status.observed_generation == drpc.metadata.generation)
}

/// Whether it is placed on this cluster, and no action is taking it away.
fn rests_on(drpc: &DRPlacementControl, cluster: &str) -> bool {
    let primary = drpc.primary();
    drpc.placed_on() == Some(cluster)
        && primary.is_some_and(|p| p.stage == Stage::Placed && p.cluster == cluster)
        && (drpc.spec.action.is_none() || drpc.spec.target() == cluster)
}

fn runs_on(drpc: &DRPlacementControl, cluster: &str) -> bool {
    rests_on(drpc, cluster) && current(drpc, AVAILABLE).is_some_and(|c| c.status == "True")
}

pub(super) fn location(at: &ObjectRef, facts: &Facts) -> Option<String> {
    let drpc = facts.get_shared::<DRPlacementControl>(&Key::of(DRPC, at));
    drpc.present()?.placed_on().map(Into::into)
}

pub(super) fn checks(scope: &Scope, step: &Step) -> Vec<Finding> {
    let all = &step.dr_placement_controls;
    if scope.mode == Mode::Test {
        return test::checks(scope, step);
    }
    let mut findings: Vec<(Finding, Vec<String>)> = Vec::new();
    let mut groups = Vec::new();
    for at in all {
        let key = Key::of(DRPC, at);
        let found = match scope.find::<DRPlacementControl>(&key) {
            Err(finding) => vec![finding],
            Ok(drpc) => {
                groups.extend(drpc.global_group().map(String::from));
                checks_of_one(scope, step, &key, &drpc)
            }
        };
        // The members of a group mostly share a cause: each check keeps its worst result, and names all that do not pass.
        for finding in found {
            let is_open = finding.1 != CheckResult::Passed;
            let own = is_open.then(|| format!("{}/{}", at.namespace, at.name));
            match findings.iter_mut().find(|(other, _)| other.0 == finding.0) {
                Some((worst, names)) => {
                    names.extend(own);
                    if finding.1 < worst.1 {
                        *worst = finding;
                    }
                }
                None => findings.push((finding, Vec::from_iter(own))),
            }
        }
    }
    for ((.., message), names) in findings.iter_mut().filter(|(_, names)| names.len() > 1) {
        *message = format!("It concerns {}. {message}", words::list(&names[..]));
    }
    let mut findings = Vec::from_iter(findings.into_iter().map(|(finding, _)| finding));
    findings.extend((!groups.is_empty()).then(|| whole_groups(scope, all, &groups)));
    findings
}

fn checks_of_one(scope: &Scope, step: &Step, key: &Key, drpc: &DRPlacementControl) -> Vec<Finding> {
    let own = |name| condition(key, drpc.conditions(), name, CheckResult::Failed);
    if rests_on(drpc, &scope.target.name) {
        let mut findings = vec![passed("Sites"), own(AVAILABLE)];
        if !step.skip_pod_ready_check
            && let Pods::NotReady(why) = pods::on_target(scope, drpc)
        {
            let message = format!(
                "{} is placed on {}, and does not run: {why}.",
                key.object(),
                scope.target.name
            );
            findings.push(("Running", CheckResult::Failed, message));
        }
        return findings;
    }
    let mut findings = vec![sites(scope, key, drpc)];
    findings.extend([AVAILABLE, PEER_READY, PROTECTED].map(own));
    if let Some(doubt) = conditions::get(drpc.conditions(), DOUBTED)
        && doubt.status == "True"
    {
        let message = with_command(key, &quote(key, Some(&doubt.message)));
        findings.push((RECOVERABLE, CheckResult::Warning, message));
    }
    for (name, why) in drpc.refusals(action(scope), &scope.target.name) {
        let message = with_command(key, &quote(key, Some(&why)));
        findings.push((name, CheckResult::Failed, message));
    }
    findings
}

fn action(scope: &Scope) -> DrAction {
    match scope.mode {
        Mode::Unplanned => DrAction::Failover,
        _ => DrAction::Relocate,
    }
}

/// The clusters of a DRPC are those of its policy.
fn sites(scope: &Scope, key: &Key, drpc: &DRPlacementControl) -> Finding {
    let name = drpc.spec.dr_policy_ref.name.as_deref().unwrap_or_default();
    let policy = Key::new(DR_POLICY, "", name);
    let elsewhere = Vec::from_iter(drpc.placed_on().filter(|on| *on != scope.source()));
    match scope.facts.get_named::<DRPolicy>(&policy) {
        Seen::Present(policy) if elsewhere.is_empty() => {
            let clusters = policy.spec.dr_clusters.iter();
            scope.sites(key, &Vec::from_iter(clusters.map(String::as_str)))
        }
        // A dry run has its user's permissions, and the run checks again.
        Seen::Unknown(cause) if cause.kind != CauseKind::Forbidden => {
            ("Sites", CheckResult::Unknown, unreadable(&policy, cause))
        }
        _ => scope.sites(key, &elsewhere),
    }
}

/// A global group acts only when all of its members ask for the same.
fn whole_groups(scope: &Scope, all: &[ObjectRef], groups: &[String]) -> Finding {
    let others = match scope.list::<DRPlacementControl>(DRPC, "") {
        Ok(all) => all,
        Err(message) => return ("GlobalGroup", CheckResult::Unknown, message),
    };
    let is_missing = |other: &&DRPlacementControl| {
        let (namespace, name) = meta::namespace_and_name(&other.metadata);
        groups
            .iter()
            .any(|it| other.global_group() == Some(it.as_str()))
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
    let drpcs = all
        .iter()
        .map(|at| scope.find::<DRPlacementControl>(&Key::of(DRPC, at)).ok());
    let moving = drpcs.filter(|d| d.as_ref().is_none_or(|d| !runs_on(d, &scope.target.name)));
    let synced = moving.map(|drpc| Some(drpc?.recovery_point()?.0));
    Some(scope.loss_since(synced.min()?))
}

fn is_own(cx: &Context, drpc: &DRPlacementControl) -> bool {
    meta::annotation(&drpc.metadata, RUN) == cx.run_uid()
}

/// A DRPC of the step, as it was read.
struct Member {
    key: Key,
    drpc: Outcome<DRPlacementControl>,
}

impl Member {
    /// Empty unless it is in a global group.
    fn group(&self) -> &str {
        let drpc = self.drpc.as_ref();
        drpc.map_or("", |drpc| drpc.global_group().unwrap_or_default())
    }

    /// Whether it is on the target without this run.
    fn has_arrived(&self, cx: &Context, task: &Task) -> bool {
        let target = &cx.scope.target.name;
        // A failover is requested also for one that is placed there and not available.
        let may_request = task.action == Action::Failover && !task.requested;
        self.drpc.as_ref().is_ok_and(|drpc| {
            !is_own(cx, drpc) && rests_on(drpc, target) && (!may_request || runs_on(drpc, target))
        })
    }
}

/// What an action has achieved for each DRPC.
#[derive(Default)]
struct Tally {
    done: Vec<String>,
    /// Those that were on the target already.
    unchanged: Vec<String>,
    kept_off: Vec<String>,
    /// Each with its message.
    unverified: Vec<(String, String)>,
    waiting: Vec<(String, String)>,
    failed: Vec<(String, String)>,
    /// Those that wait for consent, each with its loss.
    risks: Vec<(String, String)>,
}

impl Tally {
    /// The sentences about those that have ended well.
    fn report(&self, site: &str, target: &str) -> String {
        let parts = [
            listed(&format!("Placed on {site}"), &self.done),
            listed(&format!("Already on {target}"), &self.unchanged),
            listed("Kept off by their owners", &self.kept_off),
        ];
        let unverified = self.unverified.first().map(|(_, why)| {
            let names = words::list_by(&self.unverified, |(name, _)| name.clone());
            format!("The pods of {names} are not verified: {why}.")
        });
        Vec::from_iter(parts.into_iter().flatten().chain(unverified)).join(" ")
    }
}

pub(super) fn advance(cx: &mut Context, task: &mut Task, all: &[ObjectRef]) -> Outcome {
    match task.action {
        Action::Test => return test::run(cx, task),
        Action::Cleanup => return test::clean_up(cx),
        _ => {}
    }
    let read = |at| {
        let key = Key::of(DRPC, at);
        let drpc = cx.scope.workload(&key);
        Member { key, drpc }
    };
    let mut members = Vec::from_iter(all.iter().map(read));
    match task.action {
        // None is stopped unless all can be.
        Action::Stop => {
            if let Some(Err(halt)) = members.iter().map(|m| &m.drpc).find(|drpc| drpc.is_err()) {
                return Err(halt.clone());
            }
        }
        // One that was deleted has nothing to return to.
        Action::Rollback => members.retain(|member| !matches!(member.drpc, Err(Halt::Fail(_)))),
        _ => {}
    }
    if task.action == Action::Failover && task.data_loss.is_none() {
        // The target's first sync replaces the time. It is kept only once all of it has been read.
        let is_read = |member: &Member| !matches!(member.drpc, Err(Halt::Wait(_)));
        task.data_loss = data_at_risk(&cx.scope, all).filter(|_| members.iter().all(is_read));
    }
    if task.action == Action::Failover
        && let Some(loss) = accepted_loss(cx, &members)
    {
        task.data_loss = Some(loss);
    }
    let tally = tally(cx, task, &members);
    conclude(cx, task, &members, tally)
}

/// The last sync does not limit the loss of an application that the run has started with `accept-data-loss`.
fn accepted_loss(cx: &Context, members: &[Member]) -> Option<DataLoss> {
    members.iter().find_map(|member| {
        let drpc = member.drpc.as_ref().ok()?;
        let said = drpc.condition(DATA_LOSS_ACCEPTED)?;
        (is_own(cx, drpc) && runs_on(drpc, &cx.scope.target.name)).then(|| DataLoss {
            seconds: None,
            message: quote(&member.key, Some(&said.message)),
        })
    })
}

/// The pods on the target, as far as the step still waits for them.
fn awaited_pods(cx: &Context, task: &Task, drpc: &DRPlacementControl) -> Pods {
    if cx.step.skip_pod_ready_check {
        return Pods::Unverified("the step has skipPodReadyCheck".into());
    }
    let placed = current(drpc, AVAILABLE).map(|it| it.last_transition_time.0);
    let since = placed.max(task.start_time.as_ref().map(|it| it.0));
    let is_late = since.is_some_and(|since| cx.scope.now.duration_since(since) >= UNREAD_FOR);
    match pods::on_target(&cx.scope, drpc) {
        Pods::Unread(why) if is_late => Pods::Unverified(why),
        Pods::Unread(why) => Pods::NotReady(format!("its pods cannot be read: {why}")),
        pods => pods,
    }
}

fn tally(cx: &mut Context, task: &mut Task, members: &[Member]) -> Tally {
    let (mut tally, mut all_asked, mut any_own) = (Tally::default(), true, false);
    for member in members {
        let (key, group) = (&member.key, member.group());
        let name = format!("{}/{}", key.namespace, key.name);
        // A global group acts only when all of its members ask for the same.
        let mut peers = members
            .iter()
            .filter(|other| !group.is_empty() && other.group() == group);
        let stays = member.has_arrived(cx, task)
            && (task.action == Action::Rollback || peers.all(|peer| peer.has_arrived(cx, task)));
        let is_marked = member.drpc.as_ref().is_ok_and(|drpc| is_own(cx, drpc));
        all_asked &= is_marked || stays || matches!(member.drpc, Err(Halt::Fail(_)));
        any_own |= is_marked;
        let outcome = member.drpc.as_ref().map_err(Halt::clone).and_then(|drpc| {
            match task.action {
                Action::Stop | Action::Rollback if stays => return Ok(None),
                Action::Rollback => return roll_back(cx, key, drpc).map(|()| None),
                _ if !stays => request(cx, task, key, drpc)?,
                _ if !runs_on(drpc, &cx.scope.target.name) => return Err(progress(key, drpc)),
                _ => {}
            }
            Ok((task.action != Action::Stop).then(|| awaited_pods(cx, task, drpc)))
        });
        match outcome {
            Err(Halt::Wait(why)) => tally.waiting.push((name, why)),
            Err(Halt::Consent(risk)) => tally.risks.push((name, risk)),
            Err(halt) => tally.failed.push((name, halt.into_message())),
            Ok(Some(Pods::NotReady(why))) => {
                let (object, target) = (key.object(), &cx.scope.target.name);
                let why = format!("{object} is placed on {target}, and does not run yet: {why}.");
                // Nothing is left to undo, so an abort need not wait.
                if (cx.run.status.as_ref()).is_some_and(|it| it.abort_reason.is_some()) {
                    tally.failed.push((name, why));
                } else {
                    let advice = "If a later step starts it, set skipPodReadyCheck.";
                    tally.waiting.push((name, format!("{why} {advice}")));
                }
            }
            Ok(pods) => {
                match pods {
                    Some(Pods::KeptOff) => tally.kept_off.push(name.clone()),
                    Some(Pods::Unverified(why)) => tally.unverified.push((name.clone(), why)),
                    _ => {}
                }
                if stays {
                    &mut tally.unchanged
                } else {
                    &mut tally.done
                }
                .push(name);
            }
        }
    }
    task.requested |= all_asked && any_own;
    tally
}

/// One DRPC's failure does not end the others' failover or rollback.
fn conclude(cx: &Context, task: &mut Task, members: &[Member], tally: Tally) -> Outcome {
    let (source, target) = (cx.scope.source(), cx.scope.target.name.as_str());
    let site = match task.action {
        Action::Stop | Action::Rollback => source,
        _ => target,
    };
    if let Some((_, first)) = tally.risks.first() {
        let names = words::list_by(&tally.risks, |(name, _)| name.clone());
        return Err(Halt::Consent(format!("That concerns {names}. {first}")));
    }
    let report = tally.report(site, target);
    let open = |label: &str, all: &[(String, String)]| {
        let names = words::list_by(all, |(name, _)| name.clone());
        (!all.is_empty()).then(|| format!("{label}: {names}."))
    };
    if let Some((_, first)) = tally.failed.first().or(tally.waiting.first()) {
        let overview = [
            Some(report),
            open("Failed", &tally.failed),
            open("Waiting", &tally.waiting),
        ];
        let overview = overview
            .into_iter()
            .flatten()
            .filter(|part| members.len() > 1 && !part.is_empty());
        let message = Vec::from_iter(overview.chain([first.clone()])).join(" ");
        let groups = |all: &[(String, String)]| {
            let is_listed = |m: &&Member| {
                all.iter()
                    .any(|(name, _)| *name == format!("{}/{}", m.key.namespace, m.key.name))
            };
            Vec::from_iter(members.iter().filter(is_listed).map(Member::group))
        };
        // The other members of its global group would wait for it in vain.
        let (failed, waiting) = (groups(&tally.failed), groups(&tally.waiting));
        let is_stuck = |group: &&str| !group.is_empty() && failed.contains(group);
        let ends = match task.action {
            Action::Stop => true,
            Action::Rollback => waiting.is_empty(),
            _ => waiting.iter().all(is_stuck),
        };
        if failed.is_empty() || !ends {
            return Err(Halt::Wait(message));
        }
        task.may_still_run = task.action != Action::Stop && !waiting.is_empty();
        return Err(Halt::Fail(message));
    }
    task.kept_off = !tally.kept_off.is_empty();
    if tally.done.is_empty() && !tally.unchanged.is_empty() && !task.requested {
        return Err(Halt::Unchanged(report));
    }
    if task.action == Action::Start {
        task.data_loss = Some(accepted_loss(cx, members).unwrap_or_else(no_loss));
    }
    Ok(match task.action {
        Action::Stop => format!("The applications on {source} have stopped."),
        _ => report,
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

/// The value of [`STEP_TIMEOUT`], with the generation that the DRPC has once it asks for the relocation.
fn step_timeout(cx: &Context, drpc: &DRPlacementControl) -> Option<String> {
    if action(&cx.scope) != DrAction::Relocate {
        return None;
    }
    let is_asked =
        drpc.spec.action == Some(DrAction::Relocate) && drpc.spec.target() == cx.scope.target.name;
    let generation = drpc.metadata.generation? + i64::from(!is_asked);
    Some(format!("{generation}/{}", timeout::chosen(cx.step)?))
}

/// A sentence for the DRPCs whose owners have chosen a timeout, which Ramen prefers to the step's.
pub(super) fn own_timeouts(scope: &Scope, all: &[ObjectRef]) -> Option<String> {
    let own = Vec::from_iter(all.iter().filter_map(|at| {
        let drpc: DRPlacementControl = scope.find(&Key::of(DRPC, at)).ok()?;
        let value = meta::annotation(&drpc.metadata, RELOCATION_TIMEOUT);
        (!value.is_empty()).then(|| format!("{}/{} ({value})", at.namespace, at.name))
    }));
    listed(
        "Ramen keeps the annotation relocation-timeout of these DRPCs",
        &own,
    )
}

fn request(cx: &mut Context, task: &Task, key: &Key, drpc: &DRPlacementControl) -> Outcome<()> {
    let target = cx.scope.target.name.as_str();
    let (action, is_own) = (action(&cx.scope), is_own(cx, drpc));
    if !is_own && !task.requested && task.action != Action::Start {
        cx.accepted(key)?;
        let hold = (task.action == Action::Stop).then(|| cx.scope.hold_until());
        let annotations =
            json!({ RUN: cx.run_uid(), HOLD_UNTIL: hold, STEP_TIMEOUT: step_timeout(cx, drpc) });
        patch(cx, key, drpc, annotations, action.spec(target));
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
    let outcome = drpc.outcome();
    if outcome.end == Some(End::Failed) {
        return Err(Halt::Fail(quote(key, outcome.message.as_deref())));
    }
    // Only a DRPC that asks gets the consent: with it, Ramen waits for no resync.
    if let Some(asked) = current(drpc, CONSENT_NEEDED).filter(|c| c.status == "True")
        && task.action == Action::Failover
        && !drpc.accepts_loss_on(target)
    {
        if !task.forced {
            let risk = split_command(&asked.message).0;
            return Err(Halt::Consent(quote(key, Some(risk))));
        }
        cx.accepted(key)?;
        let consent = json!({ ACCEPT_DATA_LOSS: target });
        patch(cx, key, drpc, consent, json!({}));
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
    if is_own(cx, drpc) && drpc.spec.action != Some(DrAction::Failover) {
        // One that has arrived only loses its marks.
        let spec = match rests_on(drpc, &cx.scope.target.name) {
            true => json!({}),
            false => json!({ "action": null, "preferredCluster": source }),
        };
        let marks = json!({ RUN: null, HOLD_UNTIL: null, STEP_TIMEOUT: null });
        patch(cx, key, drpc, marks, spec);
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
