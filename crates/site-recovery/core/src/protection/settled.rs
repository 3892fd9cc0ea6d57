//! Protected, Degraded and FailingOver: the pair follows its request, the standby VM follows its
//! source, and the status tells how replication is.

use std::collections::BTreeMap;

use farshore_common::conditions::{self, Truth, whole_second};
use farshore_common::words::{self, Wait};
use farshore_common::{Note, Seen, quantity};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Protocol, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use super::context::{self, RequestContext};
use super::health::{self, Degradation, Health};
use super::resource::Which;
use super::{
    Decision, MOVING, SETTLED, Side, Step, WAITING, dependencies, disks, join, lost_node, resource,
    roles, standby, unprotect, validate,
};
use crate::zone::access;
use crate::{replication, vm};

/// How long a flip may take before its wait is told step by step. A flip that goes on as it should
/// is over before, and costs two writes of the status: one before any role is touched, one after.
const ROLE_CHANGE_GRACE: SignedDuration = SignedDuration::from_secs(10);

pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) {
    decision.requeue = Some(MOVING);
    let old = decision.status.role_epoch.unwrap_or(roles::FIRST_EPOCH);
    let flips = decision.status.target_cluster.as_deref() == Some(ctx.source);
    let epoch = if flips { old + 1 } else { old };
    let (flips, epoch) = match later(ctx, epoch) {
        None => (flips, epoch),
        // What fits the request is taken over.
        Some((holder, later)) if holder == ctx.source => {
            decision.status.role_epoch = Some(later);
            (false, later)
        }
        Some(later) => return overtaken(ctx, decision, later, epoch),
    };
    decision.status.target_cluster = Some(ctx.target.into());
    validate::report_valid(ctx, decision);
    let mut health = health::of(
        &decision.status.volumes,
        (ctx.source, ctx.s),
        (ctx.target, ctx.t),
        epoch,
    );
    let instance = ctx.s.vmi.present();
    let beside = instance.is_some_and(|i| disks::runs_beside(i, &decision.status.volumes));
    match ctx.s.vm.present() {
        Some(vm) if beside || !disks::is_swapped_in_part(vm, &decision.status.volumes) => {
            decision.status.bypassed |= ctx.s.vmi.present().is_some();
            health.bypassed(&format!(
                "VirtualMachine {} (cluster {}) names other disks than the replicated ones",
                ctx.vm, ctx.source
            ));
        }
        Some(vm) => {
            // One without our marks was made anew by hand: what it ran from until now, nobody knows.
            decision.status.bypassed |= disks::owner(vm).is_none();
            if decision.status.bypassed && !flips {
                resync_after_bypass(ctx, decision, &mut health, epoch);
            }
        }
        // Nothing is said of a VM that nobody sees: the copy may be all that is left.
        None => {}
    }
    let mut joins = None;
    if flips {
        join::leave_behind(ctx, decision, &mut health);
        // A new epoch begins. It is written before any role is touched.
        decision.status.role_epoch = Some(epoch);
        decision.status.phase = Some(ProtectionPhase::FailingOver);
        standby::change_sides(ctx, decision);
    } else {
        if ctx.t.secret.is_absent() || ctx.s.secret.is_absent() {
            // Deleted by hand: nobody notices until a node must configure DRBD anew, and then it is too late.
            decision.steps.push(Step::ShareSecret);
        }
        replace_target(ctx, decision, epoch);
        let views = resource::missing_views(ctx, &decision.status.volumes);
        decision.steps.extend(views);
        let grown = resource::grown_views(ctx, &decision.status.volumes);
        decision.steps.extend(grown);
        decision.steps.extend(resource::changes(ctx, epoch));
        decision.steps.extend(resource::reports(ctx, &health));
        if ctx.keeps().is_some() && !health.split_brain && health.connected == Some(true) {
            let annotation = annotations::RESOLVE_SPLIT_BRAIN;
            decision.steps.push(Step::Forget { annotation });
        }
        if ctx.discards_replica() {
            // It is for one deletion that waits for it: one that is left over would cost a copy some day.
            let annotation = annotations::GIVE_UP_COPY;
            decision.steps.push(Step::Forget { annotation });
            let message = format!(
                "annotation {annotation} is taken off: it counts while this request is being deleted and waits for it"
            );
            decision
                .notes
                .push(Note::normal("GiveUpCopyForgotten", message));
        }
        standby::keep(ctx, decision, epoch);
        lost_node::decide(ctx, decision, &health, epoch);
        grow(ctx, decision, &mut health);
        joins = join::decide(ctx, decision, &mut health);
        mark_again(ctx, decision);
        report_uncopied(ctx, decision);
        report_two_instances(ctx, decision, epoch);
    }
    let before = conditions::get(&decision.status.conditions, condition::SPLIT_BRAIN).cloned();
    progress(ctx, decision, &health);
    report_choice(ctx, decision, before);
    created(ctx, decision);
    phase(ctx, decision, &health, epoch, joins.as_deref());
    if !flips {
        dependencies::decide(ctx, decision);
        // Last: a credential of release 0.1.0 lacks the permission, and that must hold up no other step.
        decision.steps.extend(standby::cancel_start(ctx));
    }
}

/// Marks a VM that has lost our marks, or was made anew by hand: by them everybody knows that it is protected, and which
/// disks are its own.
fn mark_again(ctx: &RequestContext, decision: &mut Decision) {
    let Some(machine) = ctx.s.vm.present() else {
        return;
    };
    let owner = ctx.owner();
    let others = disks::owner(machine).is_some_and(|o| *o != owner);
    if others || !disks::is_swapped(machine, &decision.status.volumes) {
        return;
    }
    let mut new = machine.clone();
    disks::complete_originals(&mut new, &decision.status.volumes);
    disks::mark(&mut new, &owner, &ctx.labels());
    let cluster: String = ctx.source.into();
    let is_written = |s: &Step| matches!(s, Step::PatchVm { cluster: of, .. } if *of == cluster);
    if let Some(patch) = vm::patch(machine, &new).filter(|_| !decision.steps.iter().any(is_written))
    {
        decision.steps.push(Step::PatchVm {
            cluster,
            purpose: "mark it as protected again",
            patch,
        });
    }
}

/// The VM is on its replicated disks again, and DRBD does not know what was written beside it. The copy is made anew with
/// every block when a person has chosen the data of the source, as after a split brain: until then it is the last state that
/// is known to be whole, and after an unplanned failover it may be the one that was written to.
fn resync_after_bypass(
    ctx: &RequestContext,
    decision: &mut Decision,
    health: &mut Health,
    epoch: i64,
) {
    let (source, cluster) = (ctx.source, ctx.target);
    let own = ctx.s.resource.present().and_then(|r| r.status.as_ref());
    let is_whole = own.is_some_and(|s| s.disk_state == Some(DiskState::UpToDate))
        && roles::seen(&ctx.s.resource, Role::Primary, epoch)
        && !health.split_brain;
    let is_chosen = ctx.keeps().as_deref() == Some(source);
    match &ctx.t.resource {
        Seen::Absent => decision.status.bypassed = false,
        Seen::Present(copy)
            if is_whole && is_chosen && copy.metadata.deletion_timestamp.is_none() =>
        {
            decision.steps.push(Step::DeleteResource {
                cluster: cluster.into(),
            });
            let message = format!(
                "VirtualMachine {} has written to its disks beside DRBD, so its copy on cluster {cluster} is made anew",
                ctx.vm
            );
            decision.notes.push(Note::warning("CopiedAnew", message));
        }
        _ => {}
    }
    if health.trouble.is_some() {
        health.in_sync = false;
        return;
    }
    health.bypassed(&format!(
        "VirtualMachine {} has written to its disks beside DRBD, or was made anew, and nobody knows which blocks differ",
        ctx.vm
    ));
    if let Some(trouble) = &mut health.trouble {
        trouble.next = Some(format!(
            "The copy on cluster {cluster} stays as it is until you give it up; then every block is copied anew from cluster {source}: kubectl -n {} annotate --overwrite protectionrequest {} {}={source}",
            ctx.namespace(),
            ctx.request,
            annotations::RESOLVE_SPLIT_BRAIN
        ));
    }
}

/// A role epoch that the sites have and this hub does not know of, as after it was restored from an older backup, with the
/// cluster that runs the VM in it.
pub(crate) fn later<'a>(ctx: &RequestContext<'a>, epoch: i64) -> Option<(&'a str, i64)> {
    let sides = [ctx.s, ctx.t].into_iter();
    let all = sides.filter_map(|side| side.resource.present());
    let newest = &all.max_by_key(|r| r.spec.role_epoch)?.spec;
    let holder = match newest.role {
        Role::Primary => &newest.cluster,
        _ => &newest.peer_cluster,
    };
    (newest.role_epoch > epoch).then_some((holder.as_str(), newest.role_epoch))
}

/// The VM runs where the request does not want it. Nothing is touched before a person has looked.
fn overtaken(
    ctx: &RequestContext,
    decision: &mut Decision,
    (holder, later): (&str, i64),
    epoch: i64,
) {
    decision.status.phase = Some(ProtectionPhase::Degraded);
    decision.requeue = Some(WAITING);
    let told = Wait {
        what: format!("VirtualMachine {} is left as it is", ctx.vm),
        by: format!(
            "cluster {holder} has its role since epoch {later}, and this hub knows of epoch {epoch} alone, as after it was restored from an older backup"
        ),
        since: None,
        next: "Nothing is started, stopped or copied for it until its group is moved to that cluster: a FailoverRequest there with failoverType unplanned takes the role over, and stops nothing that runs there",
        command: ctx.look_at_vm(holder),
    };
    let truth = (condition::PROTECTED, Truth::False, condition::HUB_BEHIND);
    ctx.wait(decision, truth, told);
}

/// Tells whose data is given up, once: nobody gets it back.
fn report_choice(ctx: &RequestContext, decision: &mut Decision, before: Option<Condition>) {
    let now = conditions::get(&decision.status.conditions, condition::SPLIT_BRAIN);
    let (Some(kept), Some(before), Some(now)) = (ctx.keeps(), before, now) else {
        return;
    };
    let given_up = match kept == ctx.source {
        true => ctx.target,
        false => ctx.source,
    };
    let is_told = before.message.contains(&context::is_kept(&kept));
    let is_new = now.status == "True" && before.status == "True" && !is_told;
    if is_new && [ctx.source, ctx.target].contains(&kept.as_str()) {
        let message = format!(
            "The data of cluster {kept} is kept for VirtualMachine {}. What cluster {given_up} wrote since the two were parted is given up",
            ctx.vm
        );
        decision
            .notes
            .push(Note::warning("SplitBrainDecided", message));
    }
}

/// What each side of a split brain has that the other lacks: who chooses gives one of the two up.
fn wrote_apart(ctx: &RequestContext) -> String {
    let side = |(cluster, side): (&str, &Side)| {
        let told = side.resource.present().and_then(|r| r.status.as_ref());
        match told.and_then(|s| s.out_of_sync_bytes) {
            Some(differs) => format!("cluster {cluster} {}", words::bytes(differs)),
            None => format!("cluster {cluster} does not say how much"),
        }
    };
    [(ctx.source, ctx.s), (ctx.target, ctx.t)]
        .map(side)
        .join(", ")
}

/// Says whether both DRBDResources are there. Of a cluster that does not answer, nothing is said but
/// what was seen last.
pub(crate) fn created(ctx: &RequestContext, decision: &mut Decision) {
    let type_ = condition::DRBD_CREATED;
    let sides = [(ctx.source, ctx.s), (ctx.target, ctx.t)];
    let name = format!("DRBDResource {}/{}", ctx.vm.namespace, ctx.resource);
    let gone = sides.iter().filter(|(_, side)| side.resource.is_absent());
    let gone: Vec<&str> = gone.map(|(cluster, _)| *cluster).collect();
    let silent = sides.iter().find(|(_, s)| s.resource.unknown().is_some());
    let (truth, reason, text) = match (gone.as_slice(), silent) {
        ([_, ..], _) => (
            Truth::False,
            condition::RESOURCE_MISSING,
            format!("{name} is gone from {}", gone_from(&gone)),
        ),
        ([], Some((cluster, _))) => (
            Truth::Unknown,
            condition::CLUSTER_UNREACHABLE,
            format!(
                "cluster {cluster} does not answer, so it is not known whether {name} is still there; it was when it was last seen. This is said anew as soon as the cluster answers"
            ),
        ),
        ([], None) => (
            Truth::True,
            "Created",
            format!(
                "{name} exists on clusters {} and {}",
                ctx.source, ctx.target
            ),
        ),
    };
    ctx.set(decision, type_, truth, reason, text);
}

fn gone_from(clusters: &[&str]) -> String {
    match clusters {
        [one] => format!("cluster {one}"),
        many => format!("clusters {}", words::list(many).replace(", ", " and ")),
    }
}

/// A standby side whose DRBDResource is gone is made anew; the source's never is: its data would be
/// taken for new.
fn replace_target(ctx: &RequestContext, decision: &mut Decision, epoch: i64) {
    if !ctx.t.resource.is_absent() || !roles::seen(&ctx.s.resource, Role::Primary, epoch) {
        return;
    }
    if ctx.t.namespace.is_absent() {
        decision.steps.push(Step::CreateNamespace {
            cluster: ctx.target.into(),
        });
    }
    if let Some(new) = resource::new(ctx, &decision.status.volumes, Which::Target, epoch) {
        let resource = Box::new(new);
        decision.steps.push(Step::CreateResource {
            cluster: ctx.target.into(),
            resource,
        });
    }
}

/// Takes over the new size of disks that were grown on the source: the pair is asked for it once both sides are in sync,
/// and the replicated device has it as soon as the other side has room. Replication goes on meanwhile. What was not
/// looked at leaves the word as it is.
fn grow(ctx: &RequestContext, decision: &mut Decision, health: &mut Health) {
    let mut waits = Vec::new();
    let told = ctx.s.resource.present().and_then(|r| r.status.as_ref());
    for (index, volume) in health.volumes.iter_mut().enumerate() {
        let Some(Seen::Present(claim)) = ctx.s.pvcs.get(&volume.pvc) else {
            return;
        };
        let asked = claim
            .spec
            .as_ref()
            .and_then(|s| s.resources.as_ref()?.requests.as_ref());
        let capacity = claim.status.as_ref().and_then(|s| s.capacity.as_ref());
        let bytes =
            |all: Option<&BTreeMap<String, Quantity>>| quantity::bytes(&all?.get("storage")?.0);
        // Storage may give more than was asked for: only who asks for more wants more.
        let wanted = bytes(capacity).filter(|_| bytes(asked) > Some(volume.size_bytes));
        let wanted = wanted.map_or(volume.size_bytes, |b| b.max(volume.size_bytes));
        if health.trouble.is_none() {
            volume.size_bytes = wanted;
        }
        let entry = told.and_then(|s| {
            s.volumes
                .iter()
                .find(|v| usize::try_from(v.index) == Ok(index))
        });
        if let Some(has) = entry.and_then(|e| e.size_bytes).filter(|b| *b < wanted) {
            waits.push(format!(
                "PersistentVolumeClaim {}/{} has {} on cluster {}, and its replicated disk {}",
                ctx.vm.namespace,
                volume.pvc,
                words::bytes(wanted),
                ctx.source,
                words::bytes(has)
            ));
        }
    }
    let type_ = condition::RESIZE_PENDING;
    if waits.is_empty() {
        return conditions::remove(&mut decision.status.conditions, type_);
    }
    let told = Wait {
        what: format!(
            "VirtualMachine {} does not have the new size of its disk",
            ctx.vm
        ),
        by: words::list(&waits),
        since: None,
        next: "Its claim on the other cluster is enlarged too, and then the replicated disk, without a copy; the VM sees the new size when it is started the next time",
        command: ctx.look_at_resource(ctx.target),
    };
    ctx.wait(decision, (type_, Truth::True, "Enlarging"), told);
}

/// Writes how replication goes into the status.
pub(crate) fn progress(ctx: &RequestContext, decision: &mut Decision, health: &Health) {
    let was_in_sync = conditions::is_true(&decision.status.conditions, condition::SYNCED);
    let was_connected =
        conditions::get(&decision.status.conditions, condition::CONNECTED).is_some();
    let status = &mut decision.status;
    status.volumes.clone_from(&health.volumes);
    status.sync_percent = Some(health.percent);
    for (cluster, side) in [(ctx.source, ctx.s), (ctx.target, ctx.t)] {
        if let Some(node) = health::node(side) {
            status.nodes.insert(cluster.into(), node.into());
        }
    }
    status.source_node = status.nodes.get(ctx.source).cloned();
    status.target_node = status.nodes.get(ctx.target).cloned();
    if was_in_sync != health.in_sync {
        // Nobody may have looked for a while: the agents know when it ended.
        let sides = [ctx.s, ctx.t].map(|side| side.resource.present());
        let ended = replication::loss(sides.into_iter().flatten());
        let ended = ended
            .filter(|_| was_in_sync)
            .map_or(ctx.now, |at| at.min(ctx.now));
        let began = status.last_in_sync_time.take().map(|t| t.0);
        status.last_in_sync_time = began.max(Some(whole_second(ended))).map(Time);
    }

    // 100 % is a promise that both sides make; 99 % with nothing left to copy needs a word.
    let nothing_differs = !health.volumes.is_empty()
        && health
            .volumes
            .iter()
            .all(|v| v.out_of_sync_bytes == Some(0));
    let (reason, mut message) = match (health.in_sync, was_in_sync, &health.trouble) {
        (true, ..) => ("FullSync", "every block is on both sides".into()),
        (_, _, Some(trouble)) => {
            let first =
                status.last_in_sync_time.is_none() && trouble.reason == condition::RESYNCING;
            (
                if first {
                    condition::INITIAL_SYNC
                } else {
                    trouble.reason
                },
                trouble.by.clone(),
            )
        }
        _ => (
            condition::RESYNCING,
            "not every block is on both sides".into(),
        ),
    };
    let bypassed = reason == condition::UNREPLICATED_VOLUME;
    if !health.in_sync && nothing_differs && !bypassed {
        message.push_str("; no block was seen to differ, and syncPercent says 100 only when both sides confirm that");
    }
    ctx.set(
        decision,
        condition::SYNCED,
        health.in_sync.into(),
        reason,
        message,
    );
    let exists = ctx.s.resource.present().is_some() || ctx.t.resource.present().is_some();
    if exists || was_connected {
        let (truth, reason) = match health.connected {
            Some(true) => (Truth::True, "Connected"),
            Some(false) => (Truth::False, condition::PEER_DISCONNECTED),
            None => (Truth::Unknown, "NotReported"),
        };
        let message = match health.connected {
            Some(true) => "every volume is connected to its peer",
            Some(false) => "at least one volume is not connected to its peer",
            None => "the state of at least one volume is not reported yet",
        };
        ctx.set(decision, condition::CONNECTED, truth, reason, message);
        let (truth, reason) = if health.split_brain {
            (Truth::True, condition::SPLIT_BRAIN_DETECTED)
        } else {
            (Truth::False, "NoSplitBrain")
        };
        let message = if health.split_brain {
            let undecided = match ctx.keeps() {
                Some(_) => "",
                None => {
                    "Nothing is copied until somebody has decided whose data is kept; what the other side wrote is given up then. "
                }
            };
            format!(
                "both sides of VirtualMachine {} wrote while apart: {}. {undecided}{}",
                ctx.vm,
                wrote_apart(ctx),
                ctx.choose_data()
            )
        } else {
            "no kernel reports split brain".into()
        };
        ctx.set(decision, condition::SPLIT_BRAIN, truth, reason, message);
    }
}

/// Says that the pair is in sync: Protected, unless the VM has a disk that nothing copies. Said for
/// the first time only after the first full copy was verified on both sides. `joins` says how far such a disk is.
pub(crate) fn in_sync(ctx: &RequestContext, decision: &mut Decision, joins: Option<&str>) {
    if let Some(added) = unreplicated(ctx, decision) {
        return report_unreplicated(ctx, decision, &added, (None, joins));
    }
    if ctx.s.vm.is_absent() {
        return report_vm_gone(ctx, decision);
    }
    decision.status.phase = Some(ProtectionPhase::Protected);
    let (vm, target) = (&ctx.vm, ctx.target);
    let text = match ctx.seen.request.spec.replication_protocol {
        Protocol::C => {
            format!("every acknowledged write of VirtualMachine {vm} is on cluster {target} too")
        }
        Protocol::A => format!(
            "the writes of VirtualMachine {vm} are on cluster {target} too, but for those of the last moments, for which protocol A does not wait"
        ),
    };
    ctx.set(decision, condition::PROTECTED, Truth::True, "InSync", text);
}

/// What the disks hold is safe, and there is no VM that could be moved.
fn report_vm_gone(ctx: &RequestContext, decision: &mut Decision) {
    decision.status.phase = Some(ProtectionPhase::Degraded);
    let told = Wait {
        what: format!("VirtualMachine {} cannot fail over", ctx.vm),
        by: format!("it is gone from cluster {}", ctx.source),
        since: None,
        next: "Its disks are kept and replicated; create it again from them, or delete this request",
        command: format!(
            "Its standby still names them: kubectl --context {} -n {} get vm {} -o yaml",
            ctx.target, ctx.vm.namespace, ctx.vm.name
        ),
    };
    let truth = (condition::PROTECTED, Truth::False, condition::VM_NOT_FOUND);
    ctx.wait(decision, truth, told);
}

/// Says that the VM runs on both clusters: after an unplanned failover, on a site that was cut off and not lost.
fn report_two_instances(ctx: &RequestContext, decision: &mut Decision, epoch: i64) {
    let type_ = condition::RUNS_ON_BOTH_CLUSTERS;
    let runs = |side: &Side| {
        let phase = side.vmi.present().map(|vmi| vmi.pointer("/status/phase"));
        phase.is_some_and(|p| p.is_none_or(|p| p != "Succeeded" && p != "Failed"))
    };
    let sides = [ctx.s, ctx.t];
    if !sides.into_iter().all(runs) {
        // What is not known is not over.
        if sides.iter().all(|side| side.vmi.unknown().is_none()) {
            conditions::remove(&mut decision.status.conditions, type_);
        }
        return;
    }
    let alone = ctx.t.mirrored.present() == Some(&false);
    if let Seen::Present(other) = &ctx.t.vm
        && alone
        && !vm::is_halted(other)
    {
        let purpose = "stop it where its role is not";
        let steps = unprotect::stop(ctx.target, other, None, purpose);
        decision.steps.extend(steps);
    }
    // A site that lost its power returns with the objects of its last moment. One that lived on has seen its peer go.
    let status = ctx.t.resource.present().and_then(|r| r.status.as_ref());
    let lived_on = !ctx.t.node_lost
        && status.is_some_and(|s| {
            s.role == Some(Role::Primary) && s.connection_state != Some(ConnectionState::Connected)
        });

    let beside = ctx
        .t
        .vmi
        .present()
        .is_some_and(|i| disks::runs_beside(i, &decision.status.volumes));
    if roles::declared(&ctx.seen.request, epoch) && !lived_on && !beside {
        let told = Wait {
what: format!("VirtualMachine {} is not seen stopped on cluster {}", ctx.vm, ctx.target),
by: "an instance is still listed there, which may be left over from before the site was lost".into(),
since: None,
next: "It is stopped there if it runs, and this condition goes with the instance",
command: ctx.look_at_vm(ctx.target),
};
        return ctx.wait(decision, (type_, Truth::Unknown, "InstanceListed"), told);
    }
    let told = Wait {
        what: format!("VirtualMachine {} runs on both clusters", ctx.vm),
        by: format!(
            "its role is on cluster {}, and cluster {} has not stopped it",
            ctx.source, ctx.target
        ),
        since: None,
        next: "It is stopped there. What it writes there is not copied; when both sides have written, you choose whose data is kept",
        command: ctx.look_at_vm(ctx.target),
    };
    ctx.wait(decision, (type_, Truth::True, "NotStopped"), told);
}

/// Says which disks nothing copies, and goes on saying so while nobody can look: what is written there is lost with
/// the site.
fn report_uncopied(ctx: &RequestContext, decision: &mut Decision) {
    let type_ = condition::UNREPLICATED_VOLUME;
    if ctx.s.vm.unknown().is_some() {
        return;
    }
    let Some(disks) = unreplicated(ctx, decision) else {
        return conditions::remove(&mut decision.status.conditions, type_);
    };
    let message = format!(
        "what VirtualMachine {} writes to {} is on cluster {} alone",
        ctx.vm,
        words::list(&disks),
        ctx.source
    );
    ctx.set(decision, type_, Truth::True, type_, message);
}

/// The disks of the source VM that nothing copies; none while it is not known.
fn unreplicated(ctx: &RequestContext, decision: &Decision) -> Option<Vec<String>> {
    let vm = ctx.s.vm.present()?;
    let added = disks::unreplicated(vm, ctx.s.vmi.present(), &decision.status.volumes);
    Some(added).filter(|a| !a.is_empty())
}

fn report_unreplicated(
    ctx: &RequestContext,
    decision: &mut Decision,
    added: &[String],
    (trouble, joins): (Option<&Degradation>, Option<&str>),
) {
    decision.status.phase = Some(ProtectionPhase::Degraded);
    if decision.steps.is_empty() {
        decision.requeue = Some(if joins.is_some() { MOVING } else { WAITING });
    }
    let bypassed = trouble.is_some_and(|t| t.reason == condition::UNREPLICATED_VOLUME);
    let also = trouble
        .filter(|_| !bypassed)
        .map_or(String::new(), |t| format!(", and also {}", t.by));
    let (what, by, next) = if bypassed {
        (
            "is not replicated any more",
            format!(
                "its manifest was applied again on cluster {} and names {} in place of the replicated disks, as seen",
                ctx.source,
                words::list(added)
            ),
            "What it writes since it was started like this is on this cluster alone: its group does not move, and if this site were lost it would start without it. Stop it, then delete this request and create it anew, which copies every disk",
        )
    } else {
        (
            "is replicated only in part",
            format!(
                "{} on cluster {} came after protection began ({}){also}, as seen",
                words::list(added),
                ctx.source,
                joins.unwrap_or("nothing copies it")
            ),
            "Its other disks are replicated on; its group does not move, and if this site were lost it would start without that disk, until both sides have it or it is detached",
        )
    };
    let told = Wait {
        what: format!("VirtualMachine {} {what}", ctx.vm),
        by,
        since: None,
        next,
        command: format!(
            "kubectl --context {} -n {} get vm {} -o yaml",
            ctx.source, ctx.vm.namespace, ctx.vm.name
        ),
    };
    let truth = (
        condition::PROTECTED,
        Truth::False,
        condition::UNREPLICATED_VOLUME,
    );
    ctx.wait(decision, truth, told);
}

fn phase(
    ctx: &RequestContext,
    decision: &mut Decision,
    health: &Health,
    epoch: i64,
    joins: Option<&str>,
) {
    let promoted = roles::seen(&ctx.s.resource, Role::Primary, epoch);
    let failing_over = decision.status.phase == Some(ProtectionPhase::FailingOver) && !promoted;
    let Some(trouble) = &health.trouble else {
        if decision.steps.is_empty() {
            decision.requeue = Some(SETTLED);
        }
        return in_sync(ctx, decision, joins);
    };
    // A side that is gone does not become Primary, however long it is waited for.
    if failing_over && !ctx.s.resource.is_absent() {
        return report_role_change(ctx, decision, epoch);
    }
    if let Some(added) = unreplicated(ctx, decision) {
        return report_unreplicated(ctx, decision, &added, (Some(trouble), joins));
    }
    decision.status.phase = Some(ProtectionPhase::Degraded);
    decision.requeue = Some(if trouble.reason == condition::RESYNCING {
        MOVING
    } else {
        WAITING
    });
    let (reason, next) = if ctx.seen.request.spec.paused {
        (
            "Paused",
            "Replication goes on, and copies what differs, when spec.paused is false again",
        )
    } else {
        (
            trouble.reason,
            trouble.next.as_deref().unwrap_or(
                "Replication goes on by itself, and copies what differs, when that is over",
            ),
        )
    };
    let silent = [(ctx.source, ctx.s), (ctx.target, ctx.t)]
        .into_iter()
        .find_map(|(cluster, side)| Some((cluster, side.resource.unknown()?)));
    let mut told = Wait {
        what: at_stake(ctx, health),
        by: trouble.by.clone(),
        since: None,
        next,
        command: if let Some((cluster, why)) = silent {
            crate::remedy::for_cluster(ctx.zone_name, cluster, why)
        } else if trouble.reason == condition::SPLIT_BRAIN_DETECTED {
            ctx.choose_data()
        } else if ctx.s.resource.is_absent() && ctx.t.resource.is_absent() {
            ctx.look_at_vm(ctx.source)
        } else {
            ctx.look_at_resource(trouble.look_at.as_deref().unwrap_or(ctx.source))
        },
    };
    if let Some((cluster, why)) = silent
        && access::kubeconfig_fault(ctx.zone, cluster).is_some()
    {
        (told.by, told.command) = access::describe(ctx.zone, cluster, why);
        told.next = "Replication does not depend on the hub, and is reported again when the kubeconfig works";
    }
    ctx.wait(decision, (condition::PROTECTED, Truth::False, reason), told);
}

/// What suffers from a trouble of the pair: mostly the copy, but the VM itself where nobody sees it or
/// where its own disks are those that lack something.
fn at_stake(ctx: &RequestContext, health: &Health) -> String {
    let (vm, source, target) = (&ctx.vm, ctx.source, ctx.target);
    if ctx.s.resource.unknown().is_some() {
        return format!("nobody sees whether VirtualMachine {vm} runs on cluster {source}");
    }
    let states = health.volumes.iter().filter_map(|v| v.disk_state.as_ref());
    let mut behind = states.filter(|d| {
        let lacks = matches!(
            d.source,
            Some(DiskState::Inconsistent | DiskState::Outdated)
        );
        lacks && d.target == Some(DiskState::UpToDate)
    });
    if behind.next().is_some() {
        return format!(
            "the disks of VirtualMachine {vm} on cluster {source} lack what only cluster {target} holds"
        );
    }
    format!("the copy of VirtualMachine {vm} on cluster {target} may be behind")
}

/// What a flip waits for: both sides in one sentence at first, then the side that keeps it waiting.
fn report_role_change(ctx: &RequestContext, decision: &mut Decision, epoch: i64) {
    let (source, target) = (ctx.source, ctx.target);
    let all = &decision.status.conditions;
    let began = super::since(all, condition::PROTECTED, Truth::False, ctx.now);
    let brisk = ctx.now.duration_since(began) < ROLE_CHANGE_GRACE;
    let declared = ctx.declared(epoch);
    let gave_way = roles::may_promote(epoch, ctx.t, declared);
    let silent = [(target, ctx.t), (source, ctx.s)]
        .into_iter()
        .skip(usize::from(declared))
        .find_map(|(cluster, side)| Some((cluster, side.resource.unknown()?)));
    let (reason, by) = match silent {
        Some((cluster, why)) => (
            condition::CLUSTER_UNREACHABLE,
            words::unavailable(cluster, why),
        ),
        None if brisk && !declared => (
            "FailingOver",
            format!("{target} gives way at role epoch {epoch}, then {source} becomes Primary"),
        ),
        None if gave_way => (
            condition::NOT_PRIMARY,
            format!("cluster {source} is not Primary at role epoch {epoch} yet"),
        ),
        None if ctx.t.resource.is_absent() => (
            condition::NOT_SECONDARY,
            format!(
                "the DRBDResource of cluster {target} is gone, and the VM is not seen stopped there"
            ),
        ),
        None => (
            condition::NOT_SECONDARY,
            format!("cluster {target} is not Secondary at role epoch {epoch} yet"),
        ),
    };
    let told = Wait {
        what: format!(
            "cluster {source} does not run VirtualMachine {} yet",
            ctx.vm
        ),
        by,
        since: None,
        next: if declared {
            "An unplanned failover answers for this: a side that does not answer is not waited for, one that does must be Secondary first"
        } else {
            "Nobody is made Primary before the other side was seen Secondary; it goes on as soon as that is so"
        },
        command: ctx.look_at_resource(if gave_way && !brisk { source } else { target }),
    };
    ctx.wait(decision, (condition::PROTECTED, Truth::False, reason), told);
}
