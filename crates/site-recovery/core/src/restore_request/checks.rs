//! Whether a restore can be carried out. The request and its dry run both ask [`all`].

use farshore_common::kind::SERVICE_ACCOUNT;
use farshore_common::object::name;
use farshore_common::{Cause, Problem, Seen, meta, words};
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::failover_request::plan::{ENDS, WAITS, WHOLE};
use farshore_site_recovery_api::restore::POINT_INCOMPLETE;
use farshore_site_recovery_api::restore_request::{
    ACCEPT_COPIES, RestorePhase, RestoredVm, StateRestore, reasons,
};

use super::leftovers::{self, Leftovers};
use super::manifests::is_state;
use super::{Manifests, Observed, VmSeen, due, hub, phase, target};
use crate::activity::Activity;
use crate::admission::protection_group::is_label;
use crate::group::hub::contains;
use crate::points::contents::Contents;
use crate::{message, needs, test_failover};

/// Prefixes of the system's namespaces. A copy neither enters nor creates one.
const RESERVED: [&str; 3] = ["site-recovery-", "kube-", "openshift"];

/// Why a restore does not go on.
pub(super) enum Stop {
    /// With a clause.
    Wait(String),
    /// With the reason.
    Refuse(&'static str, Box<Problem>),
}

/// What a restore will do.
#[derive(Default)]
pub(super) struct Plan {
    pub vms: Vec<RestoredVm>,
    pub group: Option<String>,
    pub warnings: Vec<String>,
}

fn cannot(cause: impl Into<Cause>) -> Problem {
    Problem::new("Cannot restore", cause)
}

fn refuse<T>(reason: &'static str, problem: Problem) -> Result<T, Stop> {
    Err(Stop::Refuse(reason, Box::new(problem)))
}

/// The warnings with which a dry run is answered.
pub fn preview(seen: &Observed) -> Vec<String> {
    let mut lines = match all(seen) {
        Err(Stop::Wait(cause)) => vec![format!("{WAITS}Pending: {cause}.")],
        Err(Stop::Refuse(reason, problem)) => vec![format!("{ENDS}Failed ({reason}): {problem}")],
        Ok(plan) => {
            let vms = words::list_by(&plan.vms, |it| {
                target(&seen.request.spec, &it.vm).to_string()
            });
            let bytes = words::bytes(plan.vms.iter().map(|it| it.size_bytes).sum());
            let mut lines = vec![format!(
                "Create VM {vms} on {}, on clones of the point ({bytes}).",
                seen.site()
            )];
            lines.extend(plan.group.map(|group| {
                format!(
                    "Protect it in ProtectionGroup {group}, with a full sync to {}.",
                    seen.other_site()
                )
            }));
            lines.extend(plan.warnings);
            lines.push(leftovers::risk(seen, &plan.vms));
            lines
        }
    };
    lines.push(WHOLE.into());
    lines
}

pub(super) fn all(seen: &Observed) -> Result<Plan, Stop> {
    let (point, mut plan) = (point(seen)?, Plan::default());
    let selected = select(seen, point, &mut plan.warnings)?;
    await_others(seen, &selected)?;
    let mut differences = Vec::new();
    for vm in &selected {
        let node = point.restorable(vm, None).or_else(|why| {
            refuse(
                POINT_INCOMPLETE,
                Problem::new(
                    format!("Cannot restore point {}", seen.request.spec.point),
                    why.to_string(),
                ),
            )
        })?;
        let Some((found, manifests)) = seen.vms.get(vm).zip(seen.manifests(vm)) else {
            return Err(Stop::Wait(format!("VM {vm} was not read")));
        };
        is_free(seen, vm, found)?;
        is_isolated(&manifests, found)?;
        if !found.unread_policies.is_empty() {
            plan.warnings.push(format!(
                "The copy may not be isolated: the zone's credential cannot list the namespace's policies of {}. A new namespace has none.",
                words::list(&found.unread_policies)
            ));
        }
        let mut own = dependencies(seen, &manifests, found)?;
        let mut entry = RestoredVm::default();
        (entry.vm, entry.node) = (vm.clone(), node);
        entry.reuses_standby = Leftovers::of(seen, vm).is_some_and(Leftovers::reuses_standby);
        entry.state = state(seen, &manifests, found, &mut own)?;
        for (disk, claim) in manifests.claims(entry.state) {
            entry.size_bytes += disk.volume.size_bytes;
            entry.volumes.insert(name(&claim).into(), String::new());
        }
        if let Some(cause) = &found.refusal {
            return refuse(
                reasons::TARGET_REFUSES,
                cannot(format!(
                    "cluster {} would refuse VM {} or its disks: {cause}",
                    seen.site(),
                    manifests.target()
                )),
            );
        }
        if !manifests.is_copy() {
            let obstacle = unprotectable(seen, vm, found);
            own.extend(obstacle.map(|why| format!("unprotected while {why}")));
        }
        differences.extend(own.into_iter().map(|it| (manifests.target(), it)));
        plan.vms.push(entry);
    }
    if !differences.is_empty() {
        plan.warnings.push(format!(
            "Not as before: {}.",
            message::by_cause(differences)
        ));
    }
    if let (Some(_), [vm]) = (&seen.request.spec.copy, &selected[..]) {
        let copy = target(&seen.request.spec, vm);
        plan.warnings.push(format!(
            "The copy is not protected, has only the pod network, and has none of the original's labels. A NetworkPolicy allows it only DNS, and connections through the API server. Deleting it deletes its disks. Run: {}",
            words::kubectl(seen.site(), &copy.namespace, &format!("delete vm {}", copy.name))
        ));
    } else {
        await_hub(seen, &selected)?;
        plan.warnings.extend(leftovers::warnings(seen, &plan.vms));
        let repair = hub::Repair::new(seen, &selected);
        plan.warnings.extend(repair.warnings());
        plan.group = Some(repair.group);
    }
    Ok(plan)
}

/// What must still hold in a later phase. Clones can take hours.
pub(super) fn again(seen: &Observed) -> Result<(), Stop> {
    let current = phase(&seen.request);
    if current < RestorePhase::Starting {
        point(seen)?;
    }
    if current != RestorePhase::Restoring {
        return Ok(());
    }
    for (vm, found) in seen.vms.iter().filter(|(vm, _)| seen.created(vm).is_none()) {
        let has_standby =
            (found.here.iter()).any(|it| it.live_machine().is_some_and(leftovers::is_standby));
        match (is_free(seen, vm, found), &found.there) {
            // A short outage is not worth the clones. Without the other site, leftovers look like a protected VM.
            (Err(Stop::Refuse(reason, _)), Err(why))
                if reason != reasons::NAME_TAKEN || has_standby =>
            {
                return Err(Stop::Wait(words::unavailable(seen.other_site(), why)));
            }
            (other, _) => other?,
        }
    }
    await_hub(
        seen,
        &Vec::from_iter(due(&seen.request).iter().map(|it| it.vm.clone())),
    )
}

fn point(seen: &Observed) -> Result<&Contents, Stop> {
    let (spec, site) = (&seen.request.spec, seen.site());
    if seen.peer.is_none() {
        return refuse(
            reasons::INVALID,
            cannot(format!(
                "spec.targetCluster {site} is not a cluster of the zone"
            )),
        );
    }
    match &seen.point {
        Seen::Present(point) => Ok(point),
        Seen::Unknown(why) => Err(Stop::Wait(words::unavailable(site, why))),
        Seen::Absent => {
            let (group, home) = (
                &spec.protection_group_ref.name,
                meta::namespace(&seen.request.metadata),
            );
            let problem = cannot(format!(
                "cluster {site} has no point {} of ProtectionGroup {group}",
                spec.point
            ));
            refuse(
                reasons::POINT_NOT_FOUND,
                problem.run(format!(
                    "kubectl dr points pg/{} -n {home}",
                    farshore_common::text::shell(group)
                )),
            )
        }
    }
}

/// Whether a VM has replicas that it still uses, or that a FailoverRequest can restore.
pub fn is_replicated(seen: &Observed, vm: &VmRef) -> bool {
    seen.has_replica(vm) && Leftovers::of(seen, vm).is_none()
}

/// The VMs to restore.
fn select(
    seen: &Observed,
    point: &Contents,
    warnings: &mut Vec<String>,
) -> Result<Vec<VmRef>, Stop> {
    let spec = &seen.request.spec;
    let mut all = if spec.vms.is_empty() {
        point.vms.keys().cloned().collect()
    } else {
        spec.vms.clone()
    };
    all.sort();
    all.dedup();
    if let Some(copy) = &spec.copy {
        let [vm] = &all[..] else {
            return refuse(
                reasons::INVALID,
                cannot("a copy is of one VM").advise(format!(
                    "Name one of these: {}",
                    words::list_by(&all, ToString::to_string)
                )),
            );
        };
        let to = target(spec, vm);
        let is_reserved = to.namespace == meta::namespace(&seen.request.metadata)
            || to.namespace == farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE
            || RESERVED.iter().any(|it| to.namespace.starts_with(it));
        let cause = if !is_label(&copy.name) || !is_label(&to.namespace) {
            "the name and the namespace of a copy must be DNS-1123 labels".into()
        } else if point.vms.contains_key(&to) || seen.protection(&to).is_some() {
            format!("{to} is the name of a production VM")
        } else if is_reserved && to.namespace != vm.namespace {
            format!("namespace {} is reserved for the system", to.namespace)
        } else {
            return Ok(all);
        };
        return refuse(
            reasons::INVALID,
            cannot(cause).advise("Choose another for the copy"),
        );
    }
    let is_replicated = |vm: &&VmRef| is_replicated(seen, vm);
    let exists = |vm: &VmRef| {
        let sites = seen.vms.get(vm).into_iter();
        let mut sites = sites.flat_map(|it| [&it.here, &it.there]).flatten();
        Leftovers::of(seen, vm).is_none()
            && (seen.has_replica(vm) || sites.any(|it| it.live_machine().is_some()))
    };
    let (kept, gone): (Vec<_>, Vec<_>) = all.iter().cloned().partition(exists);
    if let Some(vm) = kept.iter().find(is_replicated) {
        if gone.is_empty() {
            kept.iter()
                .filter(is_replicated)
                .try_for_each(|it| in_place(seen, it))?;
            return refuse(reasons::STILL_REPLICATED, replicated(seen, vm));
        }
        if !spec.vms.is_empty() {
            return refuse(
                reasons::INVALID,
                cannot(format!(
                    "VM {} was deleted, and VM {vm} still has a replica",
                    gone[0]
                ))
                .advise("Restore them separately, with --vm (spec.vms)"),
            );
        }
    }
    if all.is_empty() {
        return refuse(POINT_INCOMPLETE, cannot("the point has no VM"));
    }
    if gone.is_empty() || !spec.vms.is_empty() {
        return Ok(all);
    }
    if !kept.is_empty() {
        warnings.push(format!(
            "These VMs exist, and keep their present data: {}.",
            words::list_by(&kept, ToString::to_string)
        ));
    }
    Ok(gone)
}

/// Refuses a VM that has a replica, but that a FailoverRequest could not restore either.
fn in_place(seen: &Observed, vm: &VmRef) -> Result<(), Stop> {
    let (spec, Some(request)) = (&seen.request.spec, seen.protection(vm)) else {
        return Ok(());
    };
    let group = &spec.protection_group_ref.name;
    let found = seen
        .groups
        .iter()
        .find(|it| meta::name(&it.metadata) == group);
    if !spec.vms.is_empty() && found.is_some_and(|it| !contains(it, request)) {
        let problem = cannot(format!(
            "VM {vm} is protected, but no longer in ProtectionGroup {group}, which has the point"
        ));
        return refuse(
            reasons::INVALID,
            problem.advise(format!(
                "Restore it as a copy, or add it to {group} again while both are on one cluster"
            )),
        );
    }
    Ok(())
}

fn replicated(seen: &Observed, vm: &VmRef) -> Problem {
    // Only the other site could show that the VM was deleted there.
    let cause = match seen.vms.get(vm).map(|found| &found.there) {
        Some(Err(why)) => format!(
            "VM {vm} still has a replica, and {}",
            words::unavailable(seen.other_site(), why)
        ),
        _ => format!("VM {vm} still has a replica"),
    };
    cannot(cause).advise("A FailoverRequest with the annotation siterecovery.trilio.io/point restores it in place, and kubectl dr restore creates one")
}

/// Whether a copy's own NetworkPolicy would be the only one that allows it anything.
fn is_isolated(manifests: &Manifests, found: &VmSeen) -> Result<(), Stop> {
    if found.opening_policies.is_empty() {
        return Ok(());
    }
    let copy = manifests.target();
    let problem = cannot(format!(
        "policy {} of namespace {} would allow connections to or from the copy",
        words::list(&found.opening_policies),
        copy.namespace
    ));
    let advice = format!("Name a new namespace, as in --as rescue/{}", copy.name);
    refuse(reasons::NOT_ISOLATED, problem.advise(advice))
}

/// Whether nothing has the VM's name on either site, nor that of a claim on the point's.
fn is_free(seen: &Observed, vm: &VmRef, found: &VmSeen) -> Result<(), Stop> {
    let (spec, peer) = (&seen.request.spec, seen.other_site());
    let (is_in_use, left) = (is_replicated(seen, vm), Leftovers::of(seen, vm));
    let is_left_over = left.is_some();
    let (original, vm) = (vm, &target(spec, vm));
    let here = found
        .here
        .as_ref()
        .map_err(|why| Stop::Wait(words::unavailable(seen.site(), why)))?;
    if here.has_namespace
        && !here.is_terminating
        && !seen.may_enter(original, &here.namespace_labels)
    {
        let problem = cannot(format!(
            "namespace {} exists on {}, and does not accept copies",
            vm.namespace,
            seen.site()
        ));
        let advice =
            format!("Name a new namespace, or ask its owner for the label {ACCEPT_COPIES}=true");
        return refuse(reasons::NAME_TAKEN, problem.advise(advice));
    }
    let mut sites = vec![(seen.site(), here)];
    match &found.there {
        _ if spec.copy.is_some() => {}
        _ if is_in_use => return refuse(reasons::STILL_REPLICATED, replicated(seen, vm)),
        Ok(there) => sites.push((peer, there)),
        Err(_) if spec.unplanned => {}
        Err(why) => {
            let problem = Problem::new(
                format!("Cannot confirm that VM {vm} is gone from {peer}"),
                words::unavailable(peer, why),
            );
            let advice = format!(
                "If {peer} is lost, make sure that the VM does not run there, and repeat this with --type unplanned (spec.unplanned)"
            );
            return refuse(reasons::CLUSTER_UNREACHABLE, problem.advise(advice));
        }
    }
    let taken = |cluster: &str, what: String| {
        let advice = if spec.copy.is_some() {
            "Choose another name for the copy"
        } else {
            "A restore overwrites nothing. Restore the VM as a copy. Or, if you do not need what is there, suspend its GitOps tool, delete the VM and its PVCs, and repeat this"
        };
        let problem = cannot(format!("{what} exists on {cluster}")).advise(advice);
        refuse(
            reasons::NAME_TAKEN,
            problem.run(words::kubectl(cluster, &vm.namespace, "get vm,pvc")),
        )
    };
    for (cluster, site) in sites {
        if site.is_terminating && cluster == seen.site() {
            return Err(Stop::Wait(format!(
                "namespace {} is still being deleted on {cluster}",
                vm.namespace
            )));
        }
        if site.live_machine().is_some() && !is_left_over {
            return taken(cluster, format!("VM {vm}"));
        }
        let is_leaving = site.machine.is_some() && site.live_machine().is_none()
            || site.replica.is_some() && site.live_replica().is_none();
        // The restore itself deletes the leftovers of the point's site, and waits for them.
        let is_awaited = is_left_over && cluster == seen.site();
        if site.has_instance || is_leaving && !is_awaited {
            return Err(Stop::Wait(format!(
                "VM {vm}, its instance or its DRBDResource is still on {cluster}"
            )));
        }
    }
    if left.is_some_and(Leftovers::is_agent_down) {
        return Err(Stop::Wait(format!(
            "the node agent of the earlier replica of VM {vm} on {} is down. Bring it back, or restore a copy",
            seen.site()
        )));
    }
    let strangers = here.claims.iter();
    let strangers = strangers.filter(|(claim, _)| !left.is_some_and(|it| it.has_claim(claim)));
    match strangers.min_by_key(|(_, is_deleted)| **is_deleted) {
        Some((claim, false)) => taken(seen.site(), format!("PVC {}/{claim}", vm.namespace)),
        Some((claim, true)) => Err(Stop::Wait(format!(
            "PVC {}/{claim} is still being deleted",
            vm.namespace
        ))),
        None => Ok(()),
    }
}

fn await_others(seen: &Observed, selected: &[VmRef]) -> Result<(), Stop> {
    let wanted = Vec::from_iter(selected.iter().map(|it| target(&seen.request.spec, it)));
    // One that has ended keeps its finalizer until its claims are removed.
    for other in seen.others.iter().filter(|it| {
        meta::has_finalizer(
            &it.metadata,
            farshore_site_recovery_api::restore_request::FINALIZER,
        )
    }) {
        let mut taken = other
            .status
            .iter()
            .flat_map(|it| &it.vms)
            .map(|it| target(&other.spec, &it.vm));
        if let Some(vm) = taken.find(|it| wanted.contains(it)) {
            return Err(Stop::Wait(format!(
                "RestoreRequest {} is restoring VM {vm}",
                meta::name(&other.metadata)
            )));
        }
    }
    Ok(())
}

fn await_hub(seen: &Observed, selected: &[VmRef]) -> Result<(), Stop> {
    if seen.request.spec.copy.is_some() {
        return Ok(());
    }
    if let Some(lock) = seen.locks.iter().find(|it| it.blocks(Activity::EditGroup)) {
        return Err(Stop::Wait(format!(
            "FailoverRequest {} is in progress",
            lock.holder
        )));
    }
    let mut requests = selected.iter().filter_map(|it| seen.protection(it));
    match requests.find(|it| it.metadata.deletion_timestamp.is_some()) {
        Some(old) => Err(Stop::Wait(format!(
            "ProtectionRequest {} is still being deleted",
            meta::name(&old.metadata)
        ))),
        None => Ok(()),
    }
}

/// Returns how the VM's surroundings will differ from the point's.
fn dependencies(
    seen: &Observed,
    manifests: &Manifests,
    found: &VmSeen,
) -> Result<Vec<String>, Stop> {
    let (mut missing, mut differences) = (Vec::new(), Vec::new());
    let needed = needs::of(&manifests.machine());
    for need in &needed {
        let title = need.title();
        if found.existing.contains(&title) {
            if need.is_portable() {
                differences.push(format!("uses the present {title}"));
            }
        } else if need.kind == SERVICE_ACCOUNT {
            differences.push(format!("{title} is created without its roles"));
        } else if !need.optional && !found.recorded.contains(&title) {
            missing.push(title);
        }
    }
    if !missing.is_empty() {
        let cause = format!(
            "VM {} needs {}, which neither the point nor cluster {} has",
            manifests.target(),
            words::list(&missing),
            seen.site()
        );
        return refuse(
            reasons::DEPENDENCIES_MISSING,
            cannot(cause).advise("Create that there, and repeat this"),
        );
    }
    differences.extend(
        manifests
            .lost_volumes()
            .iter()
            .map(|it| format!("lacks volume {it}, which was not replicated")),
    );
    if !manifests.is_copy() {
        let omitted = manifests
            .record
            .dependencies
            .iter()
            .flat_map(|it| &it.omitted);
        differences.extend(
            omitted
                .filter(|it| !found.existing.contains(*it))
                .map(|it| format!("the point lacks {it}")),
        );
    }
    Ok(differences)
}

/// What is known to hold up the VM's protection, as a clause.
fn unprotectable(seen: &Observed, vm: &VmRef, found: &VmSeen) -> Option<String> {
    let (peer, left) = (seen.other_site(), Leftovers::of(seen, vm));
    match &found.there {
        _ if left.is_some_and(Leftovers::reuses_standby) => None,
        _ if left.is_some_and(Leftovers::keeps_other_replica) => Some(format!(
            "{peer} keeps its replica, which may be newer than the point"
        )),
        Err(_) => Some(format!("{peer} is unreachable")),
        Ok(there) if there.is_terminating => None,
        Ok(there) => there
            .claims
            .iter()
            .find(|(_, is_deleted)| !**is_deleted)
            .map(|(claim, _)| format!("PVC {claim} exists on {peer}")),
    }
}

/// How the VM gets its TPM and EFI state, if it has any.
fn state(
    seen: &Observed,
    manifests: &Manifests,
    found: &VmSeen,
    differences: &mut Vec<String>,
) -> Result<Option<StateRestore>, Stop> {
    let Some(disk) = manifests.record.disks.iter().find(|it| is_state(it)) else {
        return Ok(None);
    };
    let obstacle = test_failover::unmountable_state(&disk.volume, &seen.classes);
    // KubeVirt stores the EFI variables by the VM's name.
    if obstacle.is_none() && manifests.target().name == manifests.record.vm.name {
        return Ok(Some(StateRestore::Claim));
    }
    if let (Some(obstacle), false) = (obstacle, manifests.is_copy()) {
        let Some(why) = unprotectable(seen, &manifests.record.vm, found) else {
            return Ok(Some(StateRestore::Replica));
        };
        if !seen.request.spec.allow_new_state {
            let cause = format!(
                "the TPM and EFI state of VM {} needs DRBD ({obstacle}), and {why}",
                manifests.record.vm
            );
            let advice = "With --force (spec.allowNewState), the VM gets a new TPM, and BitLocker asks for its recovery key";
            return refuse(reasons::STATE_NOT_RESTORABLE, cannot(cause).advise(advice));
        }
    }
    differences.push("has a new TPM and blank EFI variables".into());
    Ok(Some(StateRestore::New))
}
