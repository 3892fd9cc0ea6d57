//! A model of the clusters for dry runs: writes take effect, VMs stop and start, DRBD follows its roles where its disks
//! allow it, and Jobs succeed.

use std::collections::BTreeSet;
use std::sync::Arc;

use farshore_common::{Seen, conditions};
use farshore_site_recovery_api::conditions::{request, resource::RELEASED};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_api::meta::{annotations, finalizers};
use farshore_site_recovery_api::protection_group::{
    CurrentState, DesiredState, GroupVmStatus, ProtectionGroupStatus,
};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{VmRef, names};
use k8s_openapi::api::batch::v1::{Job, JobCondition, JobStatus};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::super::hooks::{self, When};
use super::super::step::Annotated;
use super::super::{Decision, Observed, Side, Step};
use crate::drbd::released;
use crate::drbd::restore::{Phase, Restore};
use crate::drbd::skew::{Alignment, Interruption};
use crate::protection::roles;
use crate::replication::is_stale;

/// Stores a decision's status and takes its steps. What was never seen stays unseen.
pub fn carry_out(seen: &mut Observed, decision: &Decision) {
    seen.request.status = Some(decision.status.clone());
    for step in &decision.steps {
        take(seen, step);
    }
}

/// One write takes effect.
pub fn take(seen: &mut Observed, step: &Step) {
    match step {
        Step::AddFinalizer => {
            let all = seen.request.metadata.finalizers.get_or_insert_default();
            all.push(finalizers::FAILOVER_LOCK.into());
        }
        Step::RemoveFinalizer => seen.request.metadata.finalizers = None,
        Step::WriteLock { spec, owners, .. } => {
            let metadata = ObjectMeta {
                resource_version: Some("written".into()),
                owner_references: Some(owners.clone()),
                ..ObjectMeta::default()
            };
            seen.lease = Some(Lease {
                metadata,
                spec: Some((**spec).clone()),
            });
        }
        Step::CreateHookJob { name, job, .. } => {
            let job = serde_json::from_value(job.clone()).unwrap_or_default();
            seen.jobs.insert(name.clone(), Seen::Present(job));
        }
        Step::SetDesiredState {
            cluster,
            desired,
            in_part,
            ..
        } => {
            let (desired, stopped) = match in_part {
                Some(states) => (&states.desired_state, states.stopped_vms.clone()),
                None => (desired, Vec::new()),
            };
            let side = if *cluster == seen.source.cluster {
                &mut seen.source
            } else {
                &mut seen.target
            };
            if let Seen::Present(mirror) = &mut side.mirror
                && (mirror.spec.desired_state != *desired || mirror.spec.stopped_vms != stopped)
            {
                mirror.spec.desired_state = *desired;
                mirror.spec.stopped_vms = stopped;
                mirror.metadata.generation = mirror.metadata.generation.map(|g| g + 1);
            }
        }
        Step::PowerOff { .. } => {}
        Step::AbortFailback { .. } => {
            if let Some(request) = &mut seen.way_back {
                request.spec.abort = true;
            }
        }
        Step::CreateFailback { request } => {
            seen.way_back = serde_json::from_value(request.clone()).ok();
        }
        Step::InterruptGroup { stopped } => {
            if let Some(group) = &mut seen.group {
                group.spec.desired_state = match stopped {
                    true => DesiredState::Stopped,
                    false => DesiredState::Running,
                };
            }
        }
        Step::Annotate { object, patch, .. } => match object {
            Annotated::Resource(vm, _) => follow_restore(&mut seen.target, vm, patch),
            Annotated::Point(_) => {}
        },
        Step::SetTaints { node, taints, .. } => {
            if let Some(Seen::Present(node)) = seen.nodes.get_mut(node) {
                node.spec.get_or_insert_default().taints = Some(taints.clone());
            }
        }
        Step::SetSourceCluster {
            protection_request,
            to,
            answers_for,
            consistent_only,
            ..
        } => {
            let name = Some(protection_request);
            let members = seen.members.iter_mut().chain(&mut seen.former);
            for member in members.filter(|m| m.metadata.name.as_ref() == name) {
                let member = Arc::make_mut(member);
                member.spec.source_cluster.clone_from(to);
                let notes = member.metadata.annotations.get_or_insert_default();
                notes.remove(annotations::FORCE_PRIMARY);
                let epoch = answers_for.map(|e| (annotations::FORCE_PRIMARY.into(), e.to_string()));
                notes.extend(epoch);
                notes.remove(annotations::CONSISTENT_ONLY);
                let only = (annotations::CONSISTENT_ONLY.into(), "true".into());
                notes.extend(consistent_only.then_some(only));
            }
        }
    }
}

/// The site ends the restores of earlier requests.
pub(super) fn end_restores(side: &mut Side) {
    let Seen::Present(all) = &mut side.resources else {
        return;
    };
    for resource in all.values_mut().filter(|it| Restore::of(it).is_some()) {
        Arc::make_mut(resource).spec.restore = None;
    }
}

/// The site clones and replaces what a patch orders.
fn follow_restore(side: &mut Side, vm: &VmRef, patch: &serde_json::Value) {
    if let Some(change) = patch["spec"].get("restore")
        && let Seen::Present(all) = &mut side.resources
        && let Some(resource) = all.get_mut(vm)
    {
        let stored = &mut Arc::make_mut(resource).spec.restore;
        let mut patched = serde_json::json!(stored);
        json_patch::merge(&mut patched, change);
        *stored = serde_json::from_value(patched).unwrap_or_default();
        if let Some(restore) = stored {
            restore.reach(Phase::Readable);
            restore.reach(Phase::Cloned);
            if restore.order().is_some() {
                restore.reach(Phase::Done);
            }
        }
    }
}

/// The workload clusters follow: VMs, roles, Jobs.
pub fn settle(seen: &mut Observed) {
    apply_desired_state(&mut seen.source);
    apply_desired_state(&mut seen.target);
    let members = seen.members.iter().chain(&seen.former);
    let roles: Vec<(VmRef, String, bool)> = members
        .map(|m| {
            let primary = m.spec.source_cluster.clone();
            let forced = roles::is_forced(m, roles::epoch_with(m, &primary));
            (m.vm(), primary, forced)
        })
        .collect();
    for (vm, primary, forced) in &roles {
        follow(&mut seen.source, vm, primary, *forced);
        follow(&mut seen.target, vm, primary, *forced);
    }
    for job in seen.jobs.values_mut() {
        if let Seen::Present(job) = job {
            succeed(job);
        }
    }
    look_for_hooks(seen);
}

/// The disks of drained nodes on the source are attached, and resync.
pub(super) fn reattach(seen: &mut Observed) {
    let (Seen::Present(sources), Seen::Present(targets)) =
        (&mut seen.source.resources, &mut seen.target.resources)
    else {
        return;
    };
    for member in &mut seen.members {
        let vm = member.vm();
        let (Some(source), Some(target)) = (sources.get_mut(&vm), targets.get_mut(&vm)) else {
            continue;
        };
        if released(source).is_none() || is_stale(source) || source.spec.options.strict {
            continue;
        }
        let mut volumes = target.status.clone().unwrap_or_default().volumes;
        for volume in &mut volumes {
            volume.replication_state = ReplicationState::Established;
            volume.peer_disk_state = DiskState::UpToDate;
        }
        for resource in [source, target] {
            let status = Arc::make_mut(resource).status.get_or_insert_default();
            conditions::remove(&mut status.conditions, RELEASED);
            status.connection_state = Some(ConnectionState::Connected);
            status.disk_state = Some(DiskState::UpToDate);
            status.volumes.clone_from(&volumes);
        }
        let protected = member.condition(request::PROTECTED);
        if protected.is_some_and(|it| it.reason == request::NOT_PRIMARY) {
            let status = Arc::make_mut(member).status.get_or_insert_default();
            status.phase = Some(ProtectionPhase::Protected);
        }
    }
}

/// DRBD on this side notices that the other is gone.
pub fn lose_peers(side: &mut Side) {
    let Seen::Present(all) = &mut side.resources else {
        return;
    };
    for resource in all.values_mut() {
        let record = Interruption::of(resource).filter(|r| r.disks != Alignment::Disconnecting);
        let Some(status) = &mut Arc::make_mut(resource).status else {
            continue;
        };
        Interruption::store(record, &mut status.conditions, None);
        status.connection_state = Some(ConnectionState::Connecting);
        for volume in &mut status.volumes {
            volume.connection_state = ConnectionState::Connecting;
        }
    }
}

/// The mirror's VMs do what it says.
fn apply_desired_state(side: &mut Side) {
    let Seen::Present(mirror) = &mut side.mirror else {
        return;
    };
    let current = match mirror.spec.desired_state {
        DesiredState::Running => CurrentState::Running,
        DesiredState::Stopped => CurrentState::Stopped,
    };
    let stopped = BTreeSet::from_iter(&mirror.spec.stopped_vms);
    let vm = |vm: &VmRef| GroupVmStatus {
        name: vm.name.clone(),
        namespace: vm.namespace.clone(),
        state: if stopped.contains(vm) {
            CurrentState::Stopped
        } else {
            current
        },
        replication: None,
        node: None,
        off: false,
        message: None,
    };
    let members = mirror.spec.members.iter();
    mirror.status = Some(ProtectionGroupStatus {
        current_state: Some(current),
        observed_generation: mirror.metadata.generation,
        vms: members.filter_map(|m| m.vm_ref.as_ref()).map(vm).collect(),
        ..mirror.status.take().unwrap_or_default()
    });
}

/// DRBD of a VM on one side follows the role; without good data nothing is promoted but by force.
fn follow(side: &mut Side, vm: &VmRef, primary: &str, forced: bool) {
    let role = if side.cluster == primary {
        Role::Primary
    } else {
        Role::Secondary
    };
    if let Seen::Present(all) = &mut side.resources
        && let Some(status) = all
            .get_mut(vm)
            .and_then(|r| Arc::make_mut(r).status.as_mut())
        && (role == Role::Secondary || forced || status.disk_state == Some(DiskState::UpToDate))
    {
        status.role = Some(role);
    }
}

fn succeed(job: &mut Job) {
    job.status = Some(JobStatus {
        conditions: Some(vec![JobCondition {
            type_: "Complete".into(),
            status: "True".into(),
            ..JobCondition::default()
        }]),
        ..JobStatus::default()
    });
}

/// The Jobs of all hooks are looked for, as in the states that run them.
fn look_for_hooks(seen: &mut Observed) {
    for when in [When::Pre, When::Post] {
        for index in 0..hooks::of(seen, when).len() {
            let name = names::hook_job(seen.name(), seen.uid(), when.as_str(), index);
            seen.jobs.entry(name).or_insert(Seen::Absent);
        }
    }
}
