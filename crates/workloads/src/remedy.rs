//! What starts a lost site's workload when its plain unplanned failover would not, or has just failed. This only chooses a
//! request by what the operators report. They judge it again.

use std::collections::BTreeSet;

use farshore_common::points::{Point, PointReason};
use farshore_ramen_api::DRPlacementControl;
use farshore_site_recovery_api::conditions::failover::TARGET_INCONSISTENT;
use farshore_site_recovery_api::drbd::DiskState;
use farshore_site_recovery_api::failover_request::{FailoverState, FailoverType};
use farshore_site_recovery_api::forecast::ForecastOutcome;
use farshore_site_recovery_api::protection_group::{CurrentState, ProtectionGroupStatus};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{FailoverRequest, ProtectionGroup, ProtectionRequest, VmRef};
use farshore_site_recovery_core::drbd::restore::STANDBY_PREDATES_RESTORE;
use farshore_site_recovery_core::drbd::skew::Skew;
use farshore_site_recovery_core::protection::settled::drain::cordoned_node;
use farshore_testudo_api::operation::OperationState;
use farshore_testudo_api::{DisasterInstance, DisasterOperation};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::assess::ramen::needs_consent;
use crate::board::objects::namespace_of;
use crate::board::outages::Outage;
use crate::board::{HubObjects, is_in};

/// One step that replaces the plain failover.
#[derive(Clone, Debug, PartialEq)]
pub enum Remedy {
    /// An unplanned restore of these VMs, with force: their torn disks are promoted before they are replaced.
    Restore { point: String, vms: Vec<VmRef> },
    /// An unplanned failover with force, of these VMs. Without any, of all that has not failed over.
    Force { vms: Vec<VmRef> },
    /// No request helps until this cause is fixed.
    Fix(String),
    /// The right request is running.
    Wait,
}

/// For the workload with this id. Empty if the plain failover is the right request.
pub fn remedies(objects: &HubObjects, outage: &Outage, id: &str) -> Vec<Remedy> {
    if let Some(group) = objects.by_id::<ProtectionGroup>(id) {
        return of_group(objects, outage, group);
    }
    if let Some(instance) = objects.by_id::<DisasterInstance>(id) {
        return Vec::from_iter(of_instance(objects, outage, instance));
    }
    let drpc = objects.by_id::<DRPlacementControl>(id);
    let waiting = drpc.filter(|it| needs_consent(it) && it.spec.target() != outage.id);
    Vec::from_iter(waiting.map(|_| Remedy::Force { vms: Vec::new() }))
}

/// Whether this is the id of a VM that could fail over if it had a group.
pub fn has_replica(objects: &HubObjects, id: &str) -> bool {
    use ProtectionPhase::{Degraded, FailingOver, Protected};
    objects.by_id::<ProtectionRequest>(id).is_some_and(|vm| {
        let phase = vm.status.as_ref().and_then(|it| it.phase);
        matches!(phase, Some(Protected | Degraded | FailingOver)) && !is_half_copied(vm)
    })
}

/// The cordoned nodes of `cluster` on which VMs of the group with this id have to start. No request uncordons a node, because
/// only its owner knows why it is cordoned.
pub fn cordoned_nodes<'a>(objects: &'a HubObjects, id: &str, cluster: &str) -> BTreeSet<&'a str> {
    let Some(group) = objects.by_id::<ProtectionGroup>(id) else {
        return BTreeSet::new();
    };
    let is_down = |request: &ProtectionRequest| {
        let vm = request.vm();
        let mut all = group.status.iter().flat_map(|it| &it.vms);
        let found = all.find(|it| it.namespace == vm.namespace && it.name == vm.name);
        request.spec.source_cluster != cluster
            || found.is_none_or(|it| !it.off && it.state != CurrentState::Running)
    };
    let mut nodes = BTreeSet::new();
    for request in objects.within::<ProtectionRequest>(namespace_of(group)) {
        if let Some(node) = cordoned_node(request, cluster)
            && is_in(group, request)
            && is_down(request)
        {
            nodes.insert(node);
        }
    }
    nodes
}

/// The planned failover or restore that has stopped this group's VMs, and cannot start them without the lost site. The same
/// request, but unplanned, finishes it. The group is on the other site by then, so no recovery of the outage has it.
pub fn interrupted_request<'a>(
    objects: &'a HubObjects,
    outage: &Outage,
    id: &str,
) -> Option<&'a FailoverRequest> {
    use FailoverState::{Failed, PromotingTarget, RemovingTaints, StoppingOnSource};
    let group = objects.by_id::<ProtectionGroup>(id)?;
    let last = newest_request(objects, group)?;
    let status = last.status.as_ref()?;
    let is_stuck = match status.state? {
        StoppingOnSource | RemovingTaints | PromotingTarget => true,
        Failed => {
            let state = group.status.as_ref()?.current_state;
            status.resumable == Some(true) && state != Some(CurrentState::Running)
        }
        _ => false,
    };
    let spec = &last.spec;
    let is_planned = spec.failover_type == FailoverType::Planned;
    (is_stuck && is_planned && spec.target_cluster != outage.id).then_some(last)
}

fn newest_request<'a>(
    objects: &'a HubObjects,
    group: &'a ProtectionGroup,
) -> Option<&'a FailoverRequest> {
    let name = group.metadata.name.as_ref();
    let all = objects.within::<FailoverRequest>(namespace_of(group));
    let own = all.filter(|it| Some(&it.spec.protection_group_ref.name) == name);
    own.max_by_key(|it| it.metadata.creation_timestamp.clone())
}

/// An earlier failure says nothing about this outage.
fn has_ended_during(outage: &Outage, end: Option<&Time>) -> bool {
    let since = outage.verdict.since.as_ref();
    since.zip(end).is_some_and(|(since, end)| end.0 >= since.0)
}

fn of_instance(
    objects: &HubObjects,
    outage: &Outage,
    instance: &DisasterInstance,
) -> Option<Remedy> {
    let all = objects.within::<DisasterOperation>(namespace_of(instance));
    let own = all.filter(|it| it.spec.force && it.spec.instance_name == instance.metadata.name);
    let last = own.max_by_key(|it| (!it.has_ended(), it.metadata.creation_timestamp.clone()));
    let fallback = instance.fallback(&outage.id);
    let force = fallback.as_ref().map(|_| Remedy::Force { vms: Vec::new() });
    let Some(last) = last else {
        return force;
    };
    let was_tried = fallback.is_none_or(|it| {
        it.spec.operation_type == last.spec.operation_type
            && it.spec.allow_incomplete_standby == last.spec.allow_incomplete_standby
    });
    if was_tried && !last.has_ended() {
        return Some(Remedy::Wait);
    }
    let status = last.status.clone().unwrap_or_default();
    let has_failed = last.state() == OperationState::Failed
        && has_ended_during(outage, status.completion_time.as_ref());
    if was_tried && has_failed {
        return Some(Remedy::Fix(status.message.unwrap_or_default()));
    }
    force
}

/// The group's newest request, if that was to leave the lost site and has failed.
fn failed_request<'a>(
    objects: &'a HubObjects,
    outage: &Outage,
    group: &'a ProtectionGroup,
) -> Option<&'a FailoverRequest> {
    let last = newest_request(objects, group)?;
    let status = last.status.as_ref()?;
    let has_failed = status.state == Some(FailoverState::Failed)
        && last.spec.failover_type == FailoverType::Unplanned
        && last.spec.target_cluster != outage.id
        && !last.spec.abort
        && has_ended_during(outage, status.completion_time.as_ref());
    has_failed.then_some(last)
}

/// Whether a resync has begun to overwrite a disk of the standby.
fn is_half_copied(vm: &ProtectionRequest) -> bool {
    let mut states = vm
        .all_volumes()
        .filter_map(|it| it.disk_state.as_ref()?.target);
    states.any(|state| state == DiskState::Inconsistent)
}

/// Whether the standby's disks may hold a state that the VM never had.
fn is_torn(vm: &ProtectionRequest) -> bool {
    is_half_copied(vm) || Skew::reported(vm).is_some_and(|skew| skew != Skew::Disconnecting)
}

/// The newest point of production that is not on the lost site, and has all of these VMs.
fn point_for<'a>(
    status: &'a ProtectionGroupStatus,
    lost: &str,
    vms: &[VmRef],
) -> Option<&'a Point> {
    let has_all = |point: &Point| {
        let details = status.details(&point.name);
        details.is_none_or(|it| vms.iter().all(|vm| !it.lacks.contains(vm)))
    };
    let usable = status.recovery_points.iter().filter(|it| {
        it.site != lost
            && !matches!(
                it.reason,
                PointReason::BeforeDiscard | PointReason::BeforeRestore
            )
            && has_all(it)
    });
    usable.max_by_key(|it| it.time.0)
}

fn of_group(objects: &HubObjects, outage: &Outage, group: &ProtectionGroup) -> Vec<Remedy> {
    let requests = objects.within::<ProtectionRequest>(namespace_of(group));
    let mut down = Vec::from_iter(
        requests.filter(|it| it.spec.source_cluster == outage.id && is_in(group, it)),
    );
    let all_down = down.len();
    // A cordon hides whatever else is in a VM's way, and the status has its command.
    down.retain(|vm| {
        let target = vm.status.as_ref().and_then(|it| it.target_cluster.as_ref());
        is_torn(vm) || target.is_none_or(|cluster| cordoned_node(vm, cluster).is_none())
    });
    let Some(status) = group.status.as_ref().filter(|_| !down.is_empty()) else {
        return Vec::new();
    };
    let failed = failed_request(objects, outage, group);
    let result = failed.and_then(|it| it.status.as_ref());
    let left = |vm: &VmRef| result?.left_vms.iter().find(|it| it.vm == *vm);
    let mut forecasts = status.failover_forecast.iter().chain(&status.away_forecast);
    let forecast = forecasts.find(|it| it.target_cluster != outage.id);
    let blocked = forecast.filter(|it| it.outcome == ForecastOutcome::Blocked);

    // What can start goes first, without a consent that only the others need.
    let nothing_starts = match (result, forecast) {
        (Some(result), _) if result.left_vms.is_empty() => true,
        (_, Some(forecast)) if forecast.outcome == ForecastOutcome::Complete => false,
        (Some(_), _) if down.iter().all(|it| left(&it.vm()).is_some()) => true,
        (_, Some(_)) => blocked.is_some(),
        (_, None) => down.iter().all(|it| is_torn(it)),
    };
    if !nothing_starts {
        return Vec::new();
    }

    let mut all = Vec::new();
    let torn = Vec::from_iter(down.iter().filter(|it| is_torn(it)).map(|it| it.vm()));
    let point = point_for(status, &outage.id, &torn).filter(|point| {
        !torn.is_empty() && failed.is_none_or(|it| it.point() != Some(point.name.as_str()))
    });
    all.extend(point.map(|point| Remedy::Restore {
        point: point.name.clone(),
        vms: torn,
    }));
    let (mut forced, mut cause) = (Vec::new(), None);
    for request in down.iter().filter(|it| point.is_none() || !is_torn(it)) {
        let vm = request.vm();
        let needs_force = match left(&vm) {
            Some(left) => left.needs_force,
            None => {
                let is_flawed =
                    is_torn(request) || request.condition(STANDBY_PREDATES_RESTORE).is_some();
                is_flawed
                    && failed.is_none_or(|it| !it.spec.force)
                    && blocked.is_none_or(|it| it.reason.as_deref() == Some(TARGET_INCONSISTENT))
            }
        };
        // Force would start a VM from half a resync too, and its disks are then certainly corrupt.
        if needs_force && !is_half_copied(request) {
            forced.push(vm);
        } else if cause.is_none() {
            let reported = (left(&vm).map(|it| it.message.clone()))
                .or_else(|| blocked?.message.clone())
                .or_else(|| result?.message.clone());
            cause = Some(reported.unwrap_or_else(|| {
                format!("The replica of VM {vm} is incomplete, and no recovery point has it.")
            }));
        }
    }
    if !forced.is_empty() {
        // A request that names VMs does not run the group's hooks.
        if forced.len() == all_down {
            forced.clear();
        }
        all.push(Remedy::Force { vms: forced });
    }
    all.extend(cause.map(Remedy::Fix));
    all
}
