//! Which members take part in a failover. By default all do, except:
//!
//! - those that `spec.vms` does not name;
//! - those that an earlier request has brought to the target without the others;
//! - those that an unplanned failover or restore cannot start, if it can start another. They are *left*: it does not stop them and
//!   does not change their roles, so they run on their own site whenever that is up.
//!
//! The choice is made anew in each look until validation ends, and then stands in `status.vmStatuses`.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::conditions::{self, Truth};
use farshore_common::{Problem, Seen, hold, words};
use farshore_site_recovery_api::conditions::{failover as reason, request::HUB_BEHIND};
use farshore_site_recovery_api::failover_request::{FailoverState as State, LeftVm};
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_api::restore::POINT_INCOMPLETE;
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use jiff::{SignedDuration, Timestamp};

use super::context::FailoverContext;
use super::evidence::is_primary;
use super::journal::{Failure, Journal, VMS_LEFT_OUT};
use super::observed::Observed;
use super::preflight::{self, Obstacle};
use super::restore_scope::Scope;
use super::{narrow, overlap, replica, unplanned};
use crate::drbd::restore::{Delay, Restore};

/// How long the others wait for a member. In the first seconds after the loss of a site, its reports are still changing.
const PATIENCE: SignedDuration = SignedDuration::from_secs(15);
/// How long they wait at most, for a flaw that ends by itself. That leaves them time within the preflight's limit.
pub const LEAVE_AFTER: SignedDuration = SignedDuration::from_secs(45);

/// The members of one failover.
pub(super) struct Part {
    /// Those that take part.
    pub vms: BTreeSet<VmRef>,
    left: Vec<LeftVm>,
    forced: Vec<VmRef>,
    /// Those that only `force` would start, whether they are left yet or not. None if this look has not judged that.
    need_force: Option<Vec<VmRef>>,
}

/// Chooses the members.
pub(super) fn choose(whole: &Observed, now: Timestamp) -> Part {
    let status = whole.request.status.as_ref();
    let state = status.and_then(|it| it.state).unwrap_or(State::Pending);
    let mut part = match status {
        Some(status) if !matches!(state, State::Pending | State::Validating | State::Blocked) => {
            let vms = status.vm_statuses.iter();
            let vms = BTreeSet::from_iter(vms.map(|it| VmRef::new(&it.vm_namespace, &it.vm_name)));
            let mut left = status.left_vms.clone();
            left.retain(|it| !vms.contains(&it.vm));
            Part {
                vms,
                left,
                forced: status.forced_vms.clone(),
                need_force: None,
            }
        }
        _ => Part {
            vms: wanted(whole),
            left: Vec::new(),
            forced: Vec::new(),
            need_force: None,
        },
    };
    if !unplanned::is(whole) {
        return part;
    }
    let since = status.and_then(|it| it.steps.last());
    let waited = since.map_or(SignedDuration::ZERO, |it| {
        now.duration_since(it.start_time.0)
    });
    let force = whole.request.spec.force;
    let is_unpromoted = |vm: &VmRef| is_primary(&whole.target, vm).is_err();
    if force && matches!(state, State::Pending | State::Validating | State::Blocked) {
        // An earlier request has changed their roles, and their agents may be waiting for this consent.
        let flipped = whole.members.iter().filter(|it| whole.flipped(it));
        let mut held = Vec::from_iter(flipped.map(|it| it.vm()));
        held.retain(|vm| part.vms.contains(vm) && is_unpromoted(vm));
        part.add_forced(held);
    }
    match state {
        State::Pending => part.judge(whole, Check::Preflight, SignedDuration::ZERO, now),
        State::Validating => part.judge(whole, Check::Preflight, waited, now),
        State::Blocked => part.judge(whole, Check::Preflight, LEAVE_AFTER, now),
        State::RemovingTaints => part.judge(whole, Check::Disks, waited, now),
        State::PromotingTarget if force => {
            // An agent may find a flaw only now, even one that the hub cannot see, and does not promote without consent.
            let flawed = whole.members.iter().filter(|it| {
                let vm = it.vm();
                part.vms.contains(&vm)
                    && is_unpromoted(&vm)
                    && (waited >= PATIENCE || replica::judge(whole, it).flaw(false).is_some())
            });
            let flawed = Vec::from_iter(flawed.map(|it| it.vm()));
            part.add_forced(flawed);
        }
        _ => {}
    }
    part
}

/// The members that the request is for.
fn wanted(whole: &Observed) -> BTreeSet<VmRef> {
    let (request, members) = (&whole.request, whole.members.iter());
    let named = BTreeSet::from_iter(match request.point() {
        Some(_) if restores_alone(whole) => request.restored_vms().unwrap_or_default(),
        Some(_) => Vec::new(),
        None => request.spec.vms.clone().unwrap_or_default(),
    });
    let all = members.filter(|it| named.is_empty() || named.contains(&it.vm()));
    let mut all = Vec::from_iter(all.map(|it| &**it));
    // If all are there, the request either continues another or is refused.
    if request.point().is_none() && all.iter().any(|it| !whole.flipped(it)) {
        let arrived = arrived(whole);
        all.retain(|it| !arrived.contains(&it.vm()));
    }
    all.into_iter().map(ProtectionRequest::vm).collect()
}

/// Whether a restore of some VMs leaves the others running. Without `spec.failBack`, one that would divide the group takes
/// them along. One that may have to keep the group stopped, or to start it, is about all of it.
fn restores_alone(whole: &Observed) -> bool {
    let group = whole.group.as_ref();
    (whole.any_flipped() || whole.request.spec.fail_back.is_some())
        && !hold::forbids_rollback(&whole.request.metadata)
        && group.is_some_and(|it| it.spec.desired_state == DesiredState::Running)
}

/// The members that are in service on the target without the others. Those of a failover that has ended half way are not,
/// until the group's reconciler has divided the mirrors.
fn arrived(whole: &Observed) -> BTreeSet<VmRef> {
    let both = whole.group.as_ref().zip(whole.target.mirror.present());
    let Some((group, mirror)) = both.filter(|_| whole.any_flipped()) else {
        return BTreeSet::new();
    };
    let stopped = BTreeSet::from_iter(&mirror.spec.stopped_vms);
    let listed = mirror.spec.members.iter().flat_map(|it| &it.vm_ref);
    let served = BTreeSet::from_iter(listed.filter(|vm| !stopped.contains(vm)));
    let mut all = BTreeSet::new();
    for member in &whole.members {
        let vm = member.vm();
        if !served.contains(&vm) {
            continue;
        }
        if !whole.flipped(member) || mirror.spec.desired_state != group.spec.desired_state {
            return BTreeSet::new();
        }
        if is_primary(&whole.target, &vm).is_ok() {
            all.insert(vm);
        }
    }
    all
}

/// What a state asks of each member.
#[derive(Clone, Copy)]
enum Check {
    Preflight,
    Disks,
}

/// What keeps a member from starting.
struct Blocked {
    vm: VmRef,
    obstacle: Obstacle,
    /// Whether waiting would be in vain.
    is_refused: bool,
}

impl Check {
    fn run(self, seen: &Observed, now: Timestamp) -> Option<(Obstacle, bool)> {
        let seen = &FailoverContext::new(seen);
        match self {
            Self::Disks => Some((preflight::disks(seen)?, false)),
            Self::Preflight => {
                let overlap = overlap::find(seen, now);
                let is_refused = overlap.as_ref().is_some_and(|it| it.is_refused);
                Some((preflight::obstacle(seen, overlap)?, is_refused))
            }
        }
    }

    /// The members that would not pass if each failed over alone, with or without `force`.
    fn blocked(self, seen: &Observed, force: bool, now: Timestamp) -> Vec<Blocked> {
        if force == seen.request.spec.force && self.run(seen, now).is_none() {
            return Vec::new();
        }
        let mut one = seen.clone();
        one.request.spec.force = force;
        // Without a status, the failover's VMs are the members.
        one.request.status = None;
        let Some((of_all, _)) = self.run(&one, now) else {
            return Vec::new();
        };
        // These say nothing about a single member.
        if [reason::CLUSTER_UNREACHABLE, HUB_BEHIND].contains(&of_all.reason) {
            let each = seen.members.iter().map(|it| Blocked {
                vm: it.vm(),
                obstacle: of_all.clone(),
                is_refused: false,
            });
            return each.collect();
        }
        // Each run would search the mirror's whole list.
        let listed = seen.target.members().iter();
        let listed = BTreeMap::from_iter(listed.filter_map(|it| Some((it.vm_ref.as_ref()?, it))));
        let mut all = Vec::new();
        for member in &seen.members {
            one.members = vec![member.clone()];
            if let Seen::Present(mirror) = &mut one.target.mirror {
                let entry = listed.get(&member.vm()).copied().cloned();
                mirror.spec.members = Vec::from_iter(entry);
            }
            if let Some((obstacle, is_refused)) = self.run(&one, now) {
                all.push(Blocked {
                    vm: member.vm(),
                    obstacle,
                    is_refused,
                });
            }
        }
        all
    }
}

/// The members whose disks a restore cannot replace, with or without `force`.
fn unrestorable(whole: &Observed, vms: &BTreeSet<VmRef>, force: bool) -> Vec<Blocked> {
    let (Some(name), Some(scope)) = (whole.request.point(), scope(whole)) else {
        return Vec::new();
    };
    let scope = scope.with_force(force);
    let blocked = |vm: &VmRef| {
        let resource = whole.target.resource(vm).present().copied()?;
        let cause = match Restore::of(resource).filter(|it| it.request == whole.uid()) {
            Some(restore) => match restore.placement.delay? {
                Delay::Failed(cause) => format!("for VM {vm}, {cause}"),
                Delay::Waiting(_) | Delay::Error(_) => return None,
            },
            None => scope.disks(resource).err()?,
        };
        let problem = Problem::new(format!("Cannot restore point {name}"), cause);
        Some(Blocked {
            vm: vm.clone(),
            obstacle: Obstacle::new(POINT_INCOMPLETE, problem),
            is_refused: true,
        })
    };
    vms.iter().filter_map(blocked).collect()
}

fn scope(whole: &Observed) -> Option<Scope<'_>> {
    Scope::new(whole, whole.point.present()?).ok()
}

/// Whether one of these VMs is worth leaving the others for: it is not on the target yet, or it is to be restored.
fn has_purpose<'a>(whole: &Observed, mut vms: impl Iterator<Item = &'a VmRef>) -> bool {
    if whole.request.point().is_none() {
        let arrived = arrived(whole);
        return vms.any(|vm| !arrived.contains(vm));
    }
    // The point is read only during the checks.
    let (scope, named) = (
        scope(whole),
        whole.request.restored_vms().unwrap_or_default(),
    );
    vms.any(|vm| match &scope {
        Some(scope) => scope.restores(vm),
        None => named.is_empty() || named.contains(vm),
    })
}

impl Part {
    /// Leaves the members that cannot start, and finds those that need `force`.
    fn judge(&mut self, whole: &Observed, check: Check, waited: SignedDuration, now: Timestamp) {
        let seen = narrow::to(whole, &self.vms);
        let force = whole.request.spec.force;
        let vms = |all: &[Blocked]| BTreeSet::from_iter(all.iter().map(|it| it.vm.clone()));
        let taking_part = self.vms.clone();
        let find = |force: bool| {
            let mut all = check.blocked(&seen, force, now);
            if matches!(check, Check::Preflight) {
                all.extend(unrestorable(whole, &(&taking_part - &vms(&all)), force));
            }
            all
        };
        let blocked = find(force);
        let (cannot, mut need_force) = (vms(&blocked), BTreeSet::new());
        if force {
            let without = vms(&find(false));
            self.add_forced(without.difference(&cannot).cloned().collect());
        } else if !blocked.is_empty() {
            need_force = &cannot - &vms(&find(true));
        }
        let earlier = self.left.iter().filter(|it| it.needs_force);
        let earlier = earlier.map(|it| &it.vm);
        self.need_force = Some(earlier.chain(&need_force).cloned().collect());
        // Of a target that was not read, nothing is known.
        if (blocked.iter()).all(|it| it.obstacle.reason == reason::CLUSTER_UNREACHABLE) {
            return;
        }
        let can_start_any = has_purpose(whole, self.vms.difference(&cannot));
        let is_settling = |member: &ProtectionRequest| {
            let flaw = replica::judge(whole, member).flaw(force);
            waited < LEAVE_AFTER && flaw.is_some_and(|it| it.is_transient())
        };
        let settling = seen.members.iter().filter(|it| is_settling(it));
        let settling = BTreeSet::from_iter(settling.map(|it| it.vm()));
        for mut found in blocked {
            // If none can start, all stay in: the request waits for them, and fails with their cause.
            if can_start_any {
                if !found.is_refused && (waited < PATIENCE || settling.contains(&found.vm)) {
                    continue;
                }
                self.vms.remove(&found.vm);
            } else {
                // A command for one VM presumes that the others have started.
                found.obstacle.problem.command = None;
            }
            self.left.push(LeftVm {
                needs_force: need_force.contains(&found.vm),
                vm: found.vm,
                reason: found.obstacle.reason.into(),
                message: found.obstacle.problem.to_string(),
            });
        }
    }

    fn add_forced(&mut self, vms: Vec<VmRef>) {
        self.forced.extend(vms);
        self.forced.sort();
        self.forced.dedup();
    }

    /// Writes the choice into the status of a request that has not ended.
    pub fn record(&self, seen: &FailoverContext, journal: &mut Journal) {
        if journal.state().is_terminal(seen.request.spec.queue) {
            return;
        }
        let status = journal.status_mut();
        status.left_vms.clone_from(&self.left);
        status.forced_vms.clone_from(&self.forced);
        let whole = seen.whole;
        if seen.members.len() < whole.members.len() {
            journal.name_part(words::list_by(&seen.vms, |it| it.vm.to_string()));
        }
        let Some(need_force) = &self.need_force else {
            return;
        };
        if need_force.is_empty() {
            conditions::remove(&mut journal.status_mut().conditions, reason::NEEDS_FORCE);
        } else {
            let message = format!(
                "VM {} can start on {} only with force: true. That skips checks, and accepts disks that are inconsistent or from different moments, so data may be lost or corrupt.",
                words::list_by(need_force, VmRef::to_string),
                seen.target.cluster
            );
            journal.fact(
                reason::NEEDS_FORCE,
                Truth::True,
                reason::NEEDS_FORCE,
                &message,
            );
        }
        if seen.unresolved.len() < whole.unresolved.len() && seen.request.spec.vms.is_none() {
            let message = format!(
                "These entries of spec.members are not protected, and are skipped: {}.",
                words::list(&whole.unresolved)
            );
            journal.fact(VMS_LEFT_OUT, Truth::True, "NotProtected", &message);
        }
    }
}

/// Why a failover that has done all it can is not complete.
pub(super) fn incomplete(seen: &FailoverContext, left: &[LeftVm]) -> Option<Failure> {
    let (first, target) = (left.first()?, &seen.target.cluster);
    let count = words::count(seen.vms.len(), "VM");
    let (done, next) = match seen.request.point() {
        Some(point) => (
            format!("Restored point {point} and started {count} on {target}"),
            "To restore what was left, select it with --vm".to_owned(),
        ),
        None => (
            format!("Failed over {count} to {target}"),
            format!("A new unplanned request to {target} takes only what was left"),
        ),
    };
    let message = format!(
        "{done}, but not VM {}. {next}. status.leftVMs has each cause. {}",
        words::list_by(left, |it| it.vm.to_string()),
        first.message
    );
    Some(Failure::new(reason::VMS_LEFT, message))
}
