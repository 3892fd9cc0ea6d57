//! A failover of some members is a failover of a smaller group. [`to`] hides the other members from the stages, and
//! [`widen`] turns what the stages tell a mirror into a write that leaves those members alone.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::Seen;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_api::{ProtectionGroup, VmRef};

use super::observed::{Observed, Side};
use super::step::{RunStates, Step};
use super::unplanned;

/// The world as if the group had only these VMs. Without any, it is the world as it is.
pub(super) fn to<'a>(whole: &'a Observed, vms: &BTreeSet<VmRef>) -> Cow<'a, Observed> {
    let hides_members = whole.members.iter().any(|it| !vms.contains(&it.vm()));
    let hides_absent = unplanned::is(whole) && !whole.unresolved.is_empty();
    let mut mirrors = [&whole.source, &whole.target]
        .into_iter()
        .filter_map(|side| side.mirror.present());
    let is_divided = mirrors.any(|it| !it.spec.stopped_vms.is_empty());
    if vms.is_empty() || !(hides_members || hides_absent || is_divided) {
        return Cow::Borrowed(whole);
    }
    let mut seen = whole.clone();
    seen.members.retain(|it| vms.contains(&it.vm()));
    let selects = seen.request.spec.vms.is_some() && seen.request.point().is_none();
    if selects || hides_absent {
        seen.unresolved.clear();
    }
    // They are written for the whole group, and may send its clients to the target.
    let divides = match whole.request.point() {
        Some(_) => {
            let mut others = whole.members.iter().filter(|it| !vms.contains(&it.vm()));
            (whole.request.restored_vms()).is_ok_and(|all| !all.is_empty())
                && others.any(|it| !whole.flipped(it))
        }
        None => selects && hides_members,
    };
    if let Some(group) = seen.group.as_mut().filter(|_| divides) {
        group.spec.hooks = None;
    }
    if let Some(status) = &mut seen.request.status {
        let all = &mut status.vm_statuses;
        all.retain(|it| vms.contains(&VmRef::new(&it.vm_namespace, &it.vm_name)));
    }
    // A mirror that runs only some of the VMs has yet to be told: the source to stop, and the target to run. A restore
    // stops the target first.
    let of_target = match seen.request.point() {
        Some(_) => DesiredState::Running,
        None => DesiredState::Stopped,
    };
    narrow_side(&mut seen.source, vms, DesiredState::Running);
    narrow_side(&mut seen.target, vms, of_target);
    if let Seen::Present(standby) = &mut seen.standby {
        standby.retain(|vm, _| vms.contains(vm));
    }
    Arc::make_mut(&mut seen.guests).retain(|vm, _| vms.contains(vm));
    seen.refusals.retain_mut(|(refused, _)| {
        refused.retain(|vm| vms.contains(vm));
        !refused.is_empty()
    });
    let sides = [&whole.source, &whole.target];
    seen.unrenewed.retain(|process| {
        let holds = |side: &&Side| {
            side.cluster == process.cluster
                && (vms.iter()).any(|vm| side.node_name(vm) == process.node.as_ref())
        };
        process.node.is_none() || sides.iter().any(holds)
    });
    Cow::Owned(seen)
}

fn narrow_side(side: &mut Side, vms: &BTreeSet<VmRef>, if_mixed: DesiredState) {
    if let Seen::Present(resources) = &mut side.resources {
        resources.retain(|vm, _| vms.contains(vm));
    }
    let Seen::Present(mirror) = &mut side.mirror else {
        return;
    };
    let members = &mut mirror.spec.members;
    members.retain(|it| it.vm_ref.as_ref().is_some_and(|vm| vms.contains(vm)));
    let running = told_to_run(mirror).len();
    mirror.spec.stopped_vms.clear();
    mirror.spec.desired_state = match running {
        0 => DesiredState::Stopped,
        all if all == mirror.spec.members.len() => DesiredState::Running,
        _ => if_mixed,
    };
    if let Some(status) = &mut mirror.status {
        let all = &mut status.vms;
        all.retain(|it| vms.contains(&VmRef::new(&it.namespace, &it.name)));
        status.current_state = Some(CurrentState::together(&status.vms));
    }
}

fn listed(mirror: &ProtectionGroup) -> impl Iterator<Item = &VmRef> {
    let members = mirror.spec.members.iter();
    members.filter_map(|it| it.vm_ref.as_ref())
}

fn told_to_run(mirror: &ProtectionGroup) -> BTreeSet<&VmRef> {
    if mirror.spec.desired_state == DesiredState::Stopped {
        return BTreeSet::new();
    }
    let stopped = BTreeSet::from_iter(&mirror.spec.stopped_vms);
    listed(mirror).filter(|vm| !stopped.contains(vm)).collect()
}

/// Restricts the steps that start or stop a mirror to these VMs.
pub(super) fn widen(whole: &Observed, vms: &BTreeSet<VmRef>, steps: &mut [Step]) {
    for step in steps {
        let Step::SetDesiredState {
            cluster,
            desired,
            in_part,
            ..
        } = step
        else {
            continue;
        };
        let mut sides = [&whole.source, &whole.target].into_iter();
        let side = sides.find(|side| side.cluster == *cluster);
        let Some(mirror) = side.and_then(|side| side.mirror.present()) else {
            continue;
        };
        let members = whole.members.iter();
        let sources = BTreeMap::from_iter(members.map(|it| (it.vm(), &it.spec.source_cluster)));
        let running = told_to_run(mirror);
        let runs = |vm: &VmRef| {
            if vms.contains(vm) {
                return *desired == DesiredState::Running;
            }
            // The mirror of a site that has just returned still runs the VMs that have left it meanwhile.
            running.contains(vm) && sources.get(vm).is_none_or(|it| **it == *cluster)
        };
        let states = if listed(mirror).any(runs) {
            RunStates {
                desired_state: DesiredState::Running,
                stopped_vms: listed(mirror).filter(|vm| !runs(vm)).cloned().collect(),
            }
        } else {
            RunStates {
                desired_state: DesiredState::Stopped,
                stopped_vms: Vec::new(),
            }
        };
        *in_part = Some(states);
    }
}
