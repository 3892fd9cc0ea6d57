//! The phase and conditions of a request whose DRBD pair exists.

use super::health::{self, Degradation, Health};
use super::role_change;
use crate::drbd::skew::{self, Skew};
use crate::drbd::sync;
use crate::protection::context::RequestContext;
use crate::protection::manifest::disks;
use crate::protection::{Decision, MOVING, SETTLED, Side, WAITING, roles};
use crate::zone::access;
use crate::{message, refs, replication};
use farshore_common::Problem;
use farshore_common::conditions::{self, Truth, whole_second};
use farshore_common::words::{self};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::{DiskState, Protocol, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// What each side of a split brain has that the other lacks: who chooses gives one of the two up.
fn split_writes(ctx: &RequestContext) -> String {
    let side = |(cluster, side): (&str, &Side)| {
        let told = side.status();
        match told.and_then(|s| s.out_of_sync_bytes) {
            Some(differs) => format!("cluster {cluster} {}", words::bytes(differs)),
            None => format!("cluster {cluster} an unknown amount"),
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
    let unread = sides.iter().find(|(_, s)| s.resource.unknown().is_some());
    let (truth, reason, text) = match (gone.as_slice(), unread) {
        ([_, ..], _) => (
            Truth::False,
            condition::RESOURCE_MISSING,
            format!("{name} is gone from {}.", gone.join(" and ")),
        ),
        ([], Some((cluster, _))) => (
            Truth::Unknown,
            condition::CLUSTER_UNREACHABLE,
            format!("Cannot confirm that {name} still exists: cluster {cluster} cannot be read."),
        ),
        ([], None) => (
            Truth::True,
            "Created",
            format!("{name} exists on {} and {}.", ctx.source, ctx.target),
        ),
    };
    ctx.set(decision, type_, truth, reason, text);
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
        let mut ended = ctx.now;
        if was_in_sync {
            // The agents know when it ended, but report it only after DRBD has noticed. A loss must not be understated.
            let reported = replication::loss(ctx.resources()).map_or(ctx.now, |at| at.min(ctx.now));
            let delay = ctx.resources().map(crate::drbd::time_to_notice).max();
            ended = reported - delay.unwrap_or_default();
        }
        let began = status.last_in_sync_time.take().map(|t| t.0);
        status.last_in_sync_time = began.max(Some(whole_second(ended))).map(Time);
    }

    // 100 % is a promise that both sides make; 99 % with nothing left to copy needs a word.
    let nothing_differs = ctx.s.resource.present().is_some()
        && !health::is_agent_down(ctx.s)
        && !health.volumes.is_empty()
        && health
            .volumes
            .iter()
            .all(|v| v.out_of_sync_bytes == Some(0));
    let (reason, mut message) = match (health.in_sync, was_in_sync, &health.trouble) {
        (true, ..) => ("FullSync", "All disks are in sync.".into()),
        (_, _, Some(trouble)) => {
            let first =
                status.last_in_sync_time.is_none() && trouble.reason == condition::RESYNCING;
            (
                if first {
                    condition::INITIAL_SYNC
                } else {
                    trouble.reason
                },
                format!("The disks are not in sync: {}.", trouble.cause),
            )
        }
        _ => (condition::RESYNCING, "The disks are not in sync.".into()),
    };
    let bypassed = reason == condition::UNREPLICATED_VOLUME;
    if !health.in_sync && nothing_differs && !bypassed && reason != condition::REPLICAS_DIFFER {
        message.push_str(" No block is known to differ, but syncPercent is 100 only when both sides confirm that.");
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
            Some(true) => "Every volume is connected to its peer.",
            Some(false) => "At least one volume is not connected to its peer.",
            None => "At least one volume is not reported yet.",
        };
        ctx.set(decision, condition::CONNECTED, truth, reason, message);
        let (type_, truth) = (condition::SPLIT_BRAIN, health.split_brain.into());
        let (reason, message) = if health.split_brain {
            let cause = format!(
                "both clusters wrote while disconnected ({})",
                split_writes(ctx)
            );
            let problem = ctx.choose_data(Problem::new(
                format!("VM {} is in split brain", ctx.vm),
                cause,
            ));
            (condition::SPLIT_BRAIN_DETECTED, problem.to_string())
        } else {
            ("NoSplitBrain", "DRBD reports no split brain.".into())
        };
        ctx.set(decision, type_, truth, reason, message);
    }
}

/// Keeps the condition `DisksSkewed`. When the roles change, it was about the other side's disks.
pub(crate) fn skew(ctx: &RequestContext, decision: &mut Decision, flips: bool) {
    let type_ = condition::DISKS_SKEWED;
    let [primary, standby] = [ctx.s, ctx.t].map(|side| side.resource.present());
    let found = skew::of(
        &ctx.seen.request,
        primary,
        standby,
        health::is_agent_down(ctx.t),
    );
    let Some(found) = found.filter(|found| !flips || *found == Skew::ProtocolA) else {
        return conditions::remove(&mut decision.status.conditions, type_);
    };
    let fact = match found {
        Skew::ProtocolA => format!(
            "After the loss of {}, the disks on {} may be from different moments",
            ctx.source, ctx.target
        ),
        _ => format!("The disks on {} may be from different moments", ctx.target),
    };
    let problem =
        Problem::new(fact, found.to_string()).advise("An unplanned failover needs force: true");
    ctx.set(decision, type_, Truth::True, found.reason(), problem);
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
            format!("Every acknowledged write of VM {vm} is also on {target}.")
        }
        Protocol::A => format!(
            "The writes of VM {vm} are also on {target}, except the most recent: protocol A does not wait for the replica."
        ),
    };
    ctx.set(decision, condition::PROTECTED, Truth::True, "InSync", text);
}

/// What the disks hold is safe, and there is no VM that could be moved.
fn report_vm_gone(ctx: &RequestContext, decision: &mut Decision) {
    decision.status.phase = Some(ProtectionPhase::Degraded);
    let told = Problem::new(
        "The VM cannot fail over",
        format!("it is gone from {}", ctx.source),
    )
    .advise("Its disks are kept and replicated. Recreate the VM from them, restore a recovery point, or delete this request. The standby still lists the disks")
    .run(format!(
        "kubectl --context {} -n {} get vm {} -o yaml",
        ctx.target, ctx.vm.namespace, ctx.vm.name
    ));
    ctx.report_problem(decision, condition::VM_NOT_FOUND, told);
}

/// Says which disks nothing copies, and goes on saying so while nobody can look: what is written there is lost with
/// the site.
pub(crate) fn unreplicated_volumes(ctx: &RequestContext, decision: &mut Decision) {
    let type_ = condition::UNREPLICATED_VOLUME;
    if ctx.s.vm.unknown().is_some() {
        return;
    }
    let Some(disks) = unreplicated(ctx, decision) else {
        return conditions::remove(&mut decision.status.conditions, type_);
    };
    let message = format!(
        "VM {} writes to {}, which exists only on {}.",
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
    let (source, added) = (ctx.source, words::list(added));
    let told = if bypassed {
        let cause = format!(
            "its manifest on {source} was reapplied and uses {added} instead of the replicated disks"
        );
        Problem::new(
            "The VM is no longer replicated",
            ctx.about_vm(source, cause),
        )
        .advise(format!(
            "Its writes since that start exist only on {source} and would be lost with the site. A planned failover is blocked. Stop the VM, then recreate this request, which resyncs every disk"
        ))
    } else {
        let cause = format!(
            "{added} was added on {source} after protection began, and {}",
            joins.unwrap_or("it is not replicated")
        );
        Problem::new(
            "The VM is only partly replicated",
            ctx.about_vm(source, cause),
        )
        .advise(trouble.map_or(String::new(), |t| format!("Also, {}", t.cause)))
        .advise("Until the disk is in sync or detached, a planned failover is blocked and an unplanned one starts the VM without it")
    };
    ctx.report_problem(decision, condition::UNREPLICATED_VOLUME, told);
}

pub(crate) fn phase(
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
    let mut told = Problem::new(at_stake(ctx, health), &trouble.cause).advise(&trouble.advice);
    if let Some(progress) = sync::measured(decision.status.progress.as_ref()) {
        told = told.advise(format!("In sync: {progress}"));
    }
    let mut reason = trouble.reason;
    if ctx.seen.request.spec.paused {
        reason = "Paused";
        told.advice = Some("Replication is paused. Set spec.paused to false to resume it.".into());
    }
    let unread = [(ctx.source, ctx.s), (ctx.target, ctx.t)]
        .into_iter()
        .find_map(|(cluster, side)| Some((cluster, side.resource.unknown()?)));
    if let Some((cluster, why)) = unread {
        told = match access::kubeconfig_fault(ctx.zone, cluster) {
            Some(_) => ctx
                .unreachable(told.fact, cluster, why)
                .advise("Replication does not depend on the hub"),
            None => told.run(crate::remedy::for_cluster(cluster, why)),
        };
    } else if trouble.reason == condition::SPLIT_BRAIN_DETECTED {
        told = ctx.choose_data(told);
    } else if health.needs_resync {
        told = told
            .advise(format!(
                "A full resync is required. It discards the replica on {}, which is unchanged until you confirm",
                ctx.target
            ))
            .run(ctx.annotate_command(annotations::RESOLVE_SPLIT_BRAIN, ctx.source));
    } else if told.command.is_none() {
        told = told.run(refs::vm(ctx.source, &ctx.vm).describe_command());
    }
    ctx.report_problem(decision, reason, told);
}

/// What suffers from a trouble of the pair: mostly the copy, but the VM itself where nobody sees it or
/// where its own disks are those that lack something.
fn at_stake(ctx: &RequestContext, health: &Health) -> String {
    let (source, target) = (ctx.source, ctx.target);
    if ctx.s.resource.unknown().is_some() {
        return format!("Cannot confirm that the VM is running on {source}");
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
        return format!("The disks on {source} lack data that only {target} has");
    }
    if health.in_sync {
        return "A failover may not work".into();
    }
    format!("The replica on {target} may be behind")
}

/// What a flip waits for: both sides in one sentence at first, then the side that keeps it waiting.
fn report_role_change(ctx: &RequestContext, decision: &mut Decision, epoch: i64) {
    let (source, target) = (ctx.source, ctx.target);
    let all = &decision.status.conditions;
    let began = message::since(all, condition::PROTECTED, Truth::False, ctx.now);
    let brisk = ctx.now.duration_since(began) < role_change::GRACE;
    let is_forced = ctx.is_forced(epoch);
    let demoted = roles::may_promote(epoch, ctx.t, is_forced);
    let unread = [(target, ctx.t), (source, ctx.s)]
        .into_iter()
        .skip(usize::from(is_forced))
        .find_map(|(cluster, side)| Some((cluster, side.resource.unknown()?)));
    let fact = format!("The disks are not promoted on {source}");
    let about = |cluster, cause: String| Problem::new(&fact, ctx.about_resource(cluster, cause));
    let (reason, problem) = match unread {
        Some((cluster, why)) => (
            condition::CLUSTER_UNREACHABLE,
            ctx.unreachable(&fact, cluster, why),
        ),
        None if brisk && !is_forced && ctx.seen.trouble.is_none() => {
            return ctx.not_protected(
                decision,
                "FailingOver",
                format!("Promoting the disks on {source}."),
            );
        }
        None if brisk && !is_forced => (
            "FailingOver",
            about(target, format!("they are demoted on {target} first")),
        ),
        None if demoted => (
            condition::NOT_PRIMARY,
            about(
                source,
                format!("DRBD on {source} is not Primary at role epoch {epoch}"),
            ),
        ),
        None if ctx.t.resource.is_absent() => {
            let cause = format!(
                "the DRBDResource on {target} is gone, and the VM is not confirmed stopped there"
            );
            (
                condition::NOT_SECONDARY,
                Problem::new(&fact, ctx.about_vm(target, cause)),
            )
        }
        None => (
            condition::NOT_SECONDARY,
            about(
                target,
                format!("DRBD on {target} is not Secondary at role epoch {epoch}"),
            ),
        ),
    };
    let rule = match (demoted, is_forced) {
        (true, _) => "",
        (false, true) => "A reachable cluster must be demoted first, even in an unplanned failover",
        (false, false) => "The other cluster must be demoted first",
    };
    ctx.report_problem(decision, reason, problem.advise(rule));
}
