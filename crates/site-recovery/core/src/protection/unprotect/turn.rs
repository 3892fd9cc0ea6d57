//! Unprotecting restarts a VM, so only a few VMs of a zone do it at a time. The others stay protected while they wait.

use std::time::Duration;

use farshore_common::{Problem, meta, object};
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::UNPROTECTED;
use farshore_site_recovery_api::meta::annotations::RETIRE;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::rule::DEFAULT_CONCURRENT_RESTARTS;
use jiff::{SignedDuration, Timestamp};

use crate::protection::MOVING;
use crate::protection::context::RequestContext;
use crate::run_state;

/// As many as a rule restarts to protect them.
pub const AT_ONCE: usize = DEFAULT_CONCURRENT_RESTARTS as usize;
/// A removal that is stuck, or whose guest does not get ready, no longer holds up the others after this time.
const LONGEST_TURN: SignedDuration = SignedDuration::from_mins(10);
const LONGEST_PAUSE: Duration = Duration::from_mins(5);

/// The zone's other requests, counted for one that is being deleted.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    restarting: usize,
    waiting: usize,
    /// Those that wait, and were deleted earlier.
    ahead: usize,
    /// The VMs that differ from this one only by a number, such as dc01 and dc02. They usually stand in for each other.
    siblings: usize,
    restarting_siblings: usize,
}

impl Queue {
    /// Counts a request of the zone for `own`.
    pub fn add(&mut self, own: &ProtectionRequest, other: &ProtectionRequest, now: Timestamp) {
        if other.metadata.name == own.metadata.name {
            return;
        }
        let (restarts, is_sibling) = (has_turn(other, now), are_siblings(own, other));
        self.restarting += usize::from(restarts);
        self.siblings += usize::from(is_sibling);
        self.restarting_siblings += usize::from(restarts && is_sibling);
        if may_wait(other) {
            self.waiting += 1;
            self.ahead += usize::from(place(other) < place(own));
        }
    }

    /// At most half of a set of siblings is down.
    fn has_room(&self) -> bool {
        self.restarting < AT_ONCE && self.restarting_siblings < self.siblings.div_ceil(2).max(1)
    }

    /// When to ask again. No other request wakes this one, and a thousand must not all ask every few seconds.
    pub(super) fn pause(&self) -> Duration {
        let rounds = u32::try_from(self.ahead / AT_ONCE + 1).unwrap_or(u32::MAX);
        MOVING.saturating_mul(rounds).min(LONGEST_PAUSE)
    }
}

/// Whether the request was deleted, and its removal has not begun.
pub fn may_wait(request: &ProtectionRequest) -> bool {
    request.metadata.deletion_timestamp.is_some() && crate::is_replicated(request)
}

fn place(request: &ProtectionRequest) -> (Option<Timestamp>, &str) {
    let deleted = request.metadata.deletion_timestamp.as_ref();
    (deleted.map(|at| at.0), meta::name(&request.metadata))
}

fn has_turn(request: &ProtectionRequest, now: Timestamp) -> bool {
    let phase = request.status.as_ref().and_then(|status| status.phase);
    phase == Some(ProtectionPhase::Unprotecting)
        && meta::annotation(&request.metadata, RETIRE) != "true"
        && (request.condition(UNPROTECTED))
            .is_some_and(|begun| now.duration_since(begun.last_transition_time.0) < LONGEST_TURN)
}

fn are_siblings(one: &ProtectionRequest, other: &ProtectionRequest) -> bool {
    let is_letter = |c: &u8| !c.is_ascii_digit();
    let (one, other) = (&one.spec, &other.spec);
    let own_letters = one.vm_name.bytes().filter(is_letter);
    one.vm_namespace == other.vm_namespace
        && own_letters.eq(other.vm_name.bytes().filter(is_letter))
}

fn should_run(ctx: &RequestContext) -> bool {
    let machine = ctx.s.vm.present();
    !ctx.retires() && machine.is_some_and(|vm| run_state::wants_running(vm, ctx.guest()))
}

/// Why the removal does not begin. A VM that is off, or stays off, needs no turn.
pub(super) fn awaited(ctx: &RequestContext) -> Option<Problem> {
    if ctx.seen.removals.has_room() || !should_run(ctx) {
        return None;
    }
    let problem = Problem::new(
        "Waiting to unprotect the VM",
        "other VMs of the zone are restarting",
    );
    Some(problem.advise("It stays protected until its turn"))
}

/// Whether the request must stay. Its end would let the next VM stop while this guest still boots.
pub(super) fn awaits_guest(ctx: &RequestContext) -> bool {
    let instance = ctx.s.vmi.present();
    let is_ready = instance.is_some_and(|vmi| object::true_condition(vmi, "Ready").is_some());
    ctx.seen.removals.waiting > 0
        && !is_ready
        && should_run(ctx)
        && has_turn(&ctx.seen.request, ctx.now)
}
