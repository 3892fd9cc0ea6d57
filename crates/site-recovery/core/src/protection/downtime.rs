//! The condition `VMStopped`: since when protection or unprotection keeps a VM down that its owner wants running.

use farshore_common::conditions::{self, Truth};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::meta::annotations;
use jiff::SignedDuration;
use serde_json::Value;

use super::context::RequestContext;
use super::{Basis, Decision};
use crate::run_state::{self, Guest};
use crate::vm;

/// How long a VM stays down once a step is known to have failed. The fault may pass.
pub(super) const AFTER_FAULT: SignedDuration = SignedDuration::from_secs(30);
/// How long it stays down for a step that neither ends nor fails.
pub(super) const TIMEOUT: SignedDuration = SignedDuration::from_secs(300);

/// How far a VM is on its way down and up again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Stopping,
    Stopped,
    /// It is stopped, and its own side has a fault.
    Faulty,
    /// It is stopped, and only its manifest is left to write.
    Switching,
    Starting,
}

impl Stage {
    fn reason(self) -> &'static str {
        match self {
            Self::Stopping => condition::STOPPING,
            Self::Stopped => condition::STOPPED,
            Self::Faulty => condition::FAULTY,
            Self::Switching => condition::SWITCHING,
            Self::Starting => condition::STARTING,
        }
    }
}

/// Whether we have stopped this VM, and have yet to give it back to its owner.
pub(super) fn awaits_restart(machine: &Value) -> bool {
    vm::annotation(machine, annotations::RESTART).is_some()
}

/// Stops the VM, so that [`release`] starts it again. One that is off stays as it is.
pub(super) fn hold(machine: &mut Value, guest: Guest) {
    let before = machine.clone();
    run_state::stop(machine, guest);
    if *machine != before {
        vm::annotate(machine, annotations::RESTART, Some("true"));
    }
}

/// Stops the source's VM, so that it can get its own disks back. Returns whether that takes a write.
pub(super) fn stop_to_restore(ctx: &RequestContext, decision: &mut Decision) -> bool {
    let why = ("stop it to restore its own disks", Basis::Everything);
    decision.edit_vm(ctx, ctx.source, why, |machine| hold(machine, ctx.guest()))
}

/// Halts the VM on the standby cluster, which [`release`] never starts again. Returns whether that takes a write.
pub(super) fn halt_standby(ctx: &RequestContext, decision: &mut Decision) -> bool {
    let why = ("stop it on the standby cluster", Basis::Everything);
    decision.edit_vm(ctx, ctx.target, why, |machine| {
        if !vm::is_halted(machine) {
            run_state::hold(machine, Guest::of(ctx.t.vmi.present()));
            vm::annotate(machine, annotations::RESTART, None);
        }
    })
}

/// Gives a VM that [`hold`] has stopped back to its owner. That can take a second call, when its instance exists.
pub(super) fn release(machine: &mut Value, guest: Guest) {
    if awaits_restart(machine) && run_state::give_back(machine, guest) {
        vm::annotate(machine, annotations::RESTART, None);
    }
}

/// Keeps the condition; `stopped` is the stage of a VM that is down. Returns the stage, and how long it has lasted.
pub(super) fn track(
    ctx: &RequestContext,
    decision: &mut Decision,
    machine: &Value,
    stopped: Stage,
) -> Option<(Stage, SignedDuration)> {
    let all = &mut decision.status.conditions;
    let before = conditions::get(all, condition::VM_STOPPED).cloned();
    let guest = ctx.guest();
    let runs = ctx.s.runs();
    let stage = match (awaits_restart(machine) && vm::is_halted(machine), guest) {
        (true, Guest::Absent) => Some(stopped),
        (true, _) => Some(Stage::Stopping),
        (false, _) => (before.is_some() && !runs && run_state::wants_running(machine, guest))
            .then_some(Stage::Starting),
    };
    let same = before.filter(|c| Some(c.reason.as_str()) == stage.map(Stage::reason));
    if same.is_none() {
        conditions::remove(all, condition::VM_STOPPED);
    }
    let stage = stage?;
    let message = match stage {
        Stage::Stopping => "Stopping the VM to switch its disks.",
        Stage::Stopped | Stage::Faulty | Stage::Switching => {
            "The VM is stopped while its disks are switched. It is started again if that fails."
        }
        Stage::Starting => "Starting the VM again.",
    };
    ctx.set(
        decision,
        condition::VM_STOPPED,
        Truth::True,
        stage.reason(),
        message,
    );
    let since = same.map_or(ctx.now, |c| c.last_transition_time.0);
    Some((stage, ctx.now.duration_since(since)))
}
