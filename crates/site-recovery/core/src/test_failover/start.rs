//! `Starting`: the test VMs start, and their guests [boot](crate::boot).

use farshore_common::conditions::{self, whole_second};
use farshore_common::{Note, Problem, meta, words};
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::failover_request::{FailoverVmStatus, VmFailoverPhase};
use farshore_site_recovery_api::meta::annotations::TEST_IGNORE_READINESS;
use farshore_site_recovery_api::test_failover::{NetworkIsolation, TestFailoverStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::objects::{INSTANCE, NAMESPACE, VM, text};
use super::{Decision, Next, TestContext, set};
use crate::group::local::{Instance, complaint};
use crate::new_condition::NewCondition;
use crate::{boot, message};

/// Pods of a namespace with this label start only on a user-defined network.
const PRIMARY_NETWORK: &str = "k8s.ovn.org/primary-user-defined-network";
const NO_SIGN: &str = "no readiness probe has passed, and no guest agent has connected";

/// How far a test VM has come. The first two have their cause.
enum State {
    NotRunning(String),
    Booting(String),
    /// It runs, and its guest has given no sign.
    PoweredOn,
    Up,
}

fn state(ctx: &TestContext, of: &VmRef) -> State {
    let (namespace, name) = (&ctx.namespace, ctx.copy(of));
    let made = ctx.seen.target.made.present();
    let [instance, machine] = [INSTANCE, VM].map(|kind| made?.get(kind, namespace, &name));
    let phase = instance.map_or("", |it| text(it, "/status/phase"));
    if let (Some(instance), "Running") = (instance, phase) {
        return match Instance::of(instance).why_not_up(machine.unwrap_or(&Value::Null)) {
            Some(cause) if !ignores_readiness(ctx, of) => State::Booting(cause),
            _ if boot::has_sign_of_guest(instance) => State::Up,
            _ => State::PoweredOn,
        };
    }
    let cause = instance.or(machine).and_then(complaint);
    let cause = cause.map_or(String::new(), |cause| format!(" ({cause})"));
    State::NotRunning(match phase {
        "" => format!("VirtualMachine {namespace}/{name} has no instance yet{cause}"),
        phase => format!("VirtualMachineInstance {namespace}/{name} is {phase}{cause}"),
    })
}

fn ignores_readiness(ctx: &TestContext, vm: &VmRef) -> bool {
    ctx.seen.group.as_ref().is_some_and(|group| {
        let mut listed = meta::annotation(&group.metadata, TEST_IGNORE_READINESS).split(',');
        listed.any(|it| it.trim() == vm.to_string())
    })
}

/// Whether the start has its result. That is kept: you may stop a test VM afterwards.
pub(super) fn has_ended(status: &TestFailoverStatus) -> bool {
    conditions::is_true(&status.conditions, condition::STARTED) || has_timed_out(status)
}

/// Whether the guests were waited for in vain.
pub(super) fn has_timed_out(status: &TestFailoverStatus) -> bool {
    conditions::get(&status.conditions, condition::GUESTS_READY)
        .is_some_and(|it| it.status == "False")
}

fn vm_status(
    ctx: &TestContext,
    of: &VmRef,
    state: &State,
    status: &TestFailoverStatus,
) -> FailoverVmStatus {
    let mut all = status.vm_statuses.iter();
    let old = all.find(|it| it.vm_name == of.name && it.vm_namespace == of.namespace);
    let now = Time(whole_second(ctx.now));
    let seen_at = old.and_then(|it| it.end_time.clone());
    let end_time = seen_at.or_else(|| matches!(state, State::Up).then(|| now.clone()));
    let (phase, message) = match state {
        _ if !ctx.seen.test.spec.start_vms => (VmFailoverPhase::Stopped, None),
        State::NotRunning(_) => (VmFailoverPhase::Starting, None),
        State::Booting(cause) => (VmFailoverPhase::Running, Some(cause.clone())),
        State::PoweredOn if end_time.is_none() => (VmFailoverPhase::Running, Some(NO_SIGN.into())),
        State::PoweredOn | State::Up => (VmFailoverPhase::Running, None),
    };
    FailoverVmStatus {
        vm_name: of.name.clone(),
        vm_namespace: of.namespace.clone(),
        phase,
        message,
        start_time: old.and_then(|it| it.start_time.clone()).or(Some(now)),
        end_time,
    }
}

/// Waits until every guest is up, or until those that run have had their time.
pub(super) fn follow(ctx: &TestContext, decision: &mut Decision) -> Next {
    let (mut statuses, mut waits, mut booting) = (Vec::new(), Vec::new(), Vec::new());
    let awaits_agents = !have_agents_had_their_time(ctx, &decision.status);
    for of in &ctx.vms {
        let state = state(ctx, of);
        statuses.push(vm_status(ctx, of, &state, &decision.status));
        match state {
            State::NotRunning(cause) => waits.push(cause),
            State::Booting(cause) => booting.push((of, cause)),
            State::PoweredOn if awaits_agents && !ignores_readiness(ctx, of) => {
                booting.push((of, NO_SIGN.into()));
            }
            State::PoweredOn | State::Up => {}
        }
    }
    decision.status.vm_statuses = statuses;
    if has_ended(&decision.status) {
        // A slow guest still counts.
        let seen = conditions::get(&decision.status.conditions, condition::GUESTS_SEEN);
        if seen.is_some_and(|it| it.reason == condition::POWERED_ON) {
            report_signs(ctx, decision);
        }
        return Next::Done;
    }
    if !ctx.seen.test.spec.start_vms || (waits.is_empty() && booting.is_empty()) {
        succeed(ctx, decision);
        return Next::Done;
    }
    let message = "Waiting for each guest's readiness probe or agent.";
    let found = NewCondition::unknown(condition::BOOTING, message);
    set(ctx, decision, condition::GUESTS_SEEN, found);
    if waits.is_empty() {
        let message = "Every test VM runs, and some guests are not Ready yet.";
        let found = NewCondition::unknown(condition::BOOTING, message);
        set(ctx, decision, condition::GUESTS_READY, found);
    }
    let lacks_network = !waits.is_empty() && needs_primary_network(ctx);
    if !booting.is_empty() {
        waits.push(message::by_cause(booting));
    }
    let mut why = words::list(&waits);
    if lacks_network {
        why += &format!(
            ". Namespace {} has the label {PRIMARY_NETWORK}: create a primary UserDefinedNetwork in it",
            ctx.namespace
        );
    }
    // The time of the condition stays when a liveness probe restarts a guest, so such a loop ends too.
    let status = &decision.status;
    let is_overdue = conditions::get(&status.conditions, condition::GUESTS_READY).is_some()
        && boot::last_progress(&status.conditions, &status.vm_statuses)
            .is_some_and(|last| ctx.now >= last + boot::LIMIT);
    if is_overdue {
        fail(ctx, decision, why);
        return Next::Done;
    }
    Next::Wait(why, vec![])
}

/// The wait takes at most half of the test's remaining time, so that a guest without an agent does not fail the test.
fn have_agents_had_their_time(ctx: &TestContext, status: &TestFailoverStatus) -> bool {
    let all_run = conditions::get(&status.conditions, condition::GUESTS_READY).is_some();
    let last = boot::last_progress(&status.conditions, &status.vm_statuses);
    let (true, Some(last), Some(expiry)) = (all_run, last, &status.expiry_time) else {
        return false;
    };
    ctx.now >= last + boot::AGENT_LIMIT.min(expiry.0.duration_since(last) / 2)
}

/// Sets `GuestsSeen` for test VMs that have started.
fn report_signs(ctx: &TestContext, decision: &mut Decision) {
    let all = decision.status.vm_statuses.iter();
    let unseen = Vec::from_iter(all.filter(|it| it.end_time.is_none()));
    let found = if unseen.is_empty() {
        let message = "Every guest has passed its readiness probe or connected its agent.";
        NewCondition::met(condition::GUESTS_SEEN, message)
    } else {
        let vms = words::list_by(&unseen, |it| format!("{}/{}", it.vm_namespace, it.vm_name));
        let problem = Problem::new(format!("VM {vms} is only powered on"), NO_SIGN.to_owned())
            .advise("The test does not show that it boots, and has no RTO")
            .advise("Give it a readinessProbe, or install the guest agent");
        NewCondition::unmet(condition::POWERED_ON, problem)
    };
    set(ctx, decision, condition::GUESTS_SEEN, found);
}

fn needs_primary_network(ctx: &TestContext) -> bool {
    let made = ctx.seen.target.made.present();
    let namespace = made.and_then(|all| all.get(NAMESPACE, "", &ctx.namespace));
    namespace.is_some_and(|it| it["metadata"]["labels"][PRIMARY_NETWORK].is_string())
}

fn succeed(ctx: &TestContext, decision: &mut Decision) {
    let (namespace, target) = (&ctx.namespace, &ctx.target);
    let vms = match ctx.vms.len() {
        1 => "1 test VM was".to_owned(),
        n => format!("{n} test VMs were"),
    };
    if !ctx.seen.test.spec.start_vms {
        let message = format!(
            "{vms} created in namespace {namespace} and not started, because spec.startVMs is false."
        );
        let started = NewCondition::met(condition::NOT_ASKED, message);
        return set(ctx, decision, condition::STARTED, started);
    }
    let ignored = Vec::from_iter(ctx.vms.iter().filter(|vm| ignores_readiness(ctx, vm)));
    let exception = match ignored.is_empty() {
        true => String::new(),
        false => format!(
            " The boot of VM {} was not waited for.",
            words::list_by(&ignored, ToString::to_string)
        ),
    };
    report_signs(ctx, decision);
    if !decision.status.has_seen_guests() {
        conditions::remove(&mut decision.status.conditions, condition::GUESTS_READY);
    } else if conditions::get(&decision.status.conditions, condition::GUESTS_READY).is_some() {
        let message = format!("The guests on {target} are Ready.{exception}");
        let ready = NewCondition::met(condition::READY, message);
        set(ctx, decision, condition::GUESTS_READY, ready);
    }
    let message = format!("{vms} started in namespace {namespace} on {target}.{exception}");
    let started = NewCondition::met("AllRun", message);
    set(ctx, decision, condition::STARTED, started);
}

/// As after a hook that has failed, `Verified` has the result, and the test VMs stay for you to inspect.
fn fail(ctx: &TestContext, decision: &mut Decision, why: String) {
    let minutes = boot::LIMIT.as_mins();
    let fact = format!("Not every guest was Ready after {minutes} minutes");
    let mut problem = Problem::new(fact, why);
    if ctx.seen.test.spec.network_isolation == NetworkIsolation::Isolated {
        problem = problem.advise("A test VM reaches only the other test VMs and DNS");
    }
    let problem = problem
        .advise(format!(
            "If a readiness probe cannot pass in a test, list its VM as NAMESPACE/NAME in the group's annotation {TEST_IGNORE_READINESS}, and test again"
        ))
        .run(words::kubectl(&ctx.target, &ctx.namespace, "describe vmi"));
    let found = NewCondition::unmet(condition::GUEST_NOT_READY, problem);
    let note = Note::warning(condition::GUEST_NOT_READY, &found.message);
    decision.notes.push(note);
    for type_ in [
        condition::GUESTS_READY,
        condition::GUESTS_SEEN,
        condition::STARTED,
        condition::VERIFIED,
    ] {
        set(ctx, decision, type_, found.clone());
    }
}
