//! The condition `Recoverable`: whether a failover now would bring up the same machine with all that it needs.

use farshore_common::conditions::{self, Truth};
use farshore_common::doubt::{self, Doubt};
use farshore_common::{Note, Problem};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::restore::HALF_RESTORED;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::dependencies::Findings;
use super::{checks, namespace};
use crate::drbd::release;
use crate::drbd::restore::is_half_restored;
use crate::message::without_command;
use crate::new_condition::NewCondition;
use crate::placement::NODE_ELIGIBLE;
use crate::placement::reasons::NO_REPLICATION_ADDRESS;
use crate::protection::Decision;
use crate::protection::context::RequestContext;
use crate::protection::manifest::volumes::{self, Fate};
use crate::protection::pair::{backing, state, tls};
use crate::surroundings::Comparison;

/// Sets the condition of a request whose VM is protected, and names everything that would be missing. One that is not
/// protected is dealt with by [`not_protected`].
pub(crate) fn report(ctx: &RequestContext, decision: &mut Decision, dependencies: &Findings) {
    track_state(ctx, decision);
    checks::report(ctx, decision);
    track_doubts(ctx, decision);
    let all = &decision.status.conditions;
    if !conditions::is_true(all, condition::PROTECTED) {
        return;
    }
    let quoted = |c: &Condition| {
        (c.status == "False").then(|| without_command(&c.message).trim_end_matches('.').to_owned())
    };
    let target = ctx.target;
    let lacks = |titles: &[String]| {
        (!titles.is_empty()).then(|| format!("cluster {target} has no {}", titles.join(", ")))
    };
    let stale = Some(&dependencies.differing)
        .filter(|all| !all.is_empty() && ctx.seen.request.spec.copy_dependencies);
    let half_restored = ctx.t.resource.present().filter(|it| is_half_restored(it));
    let found = [
        (
            HALF_RESTORED,
            half_restored.map(|_| format!("the disks on {target} are half restored")),
        ),
        (
            condition::DEPENDENCIES_MISSING,
            lacks(&dependencies.missing),
        ),
        (
            condition::NO_ELIGIBLE_NODE,
            conditions::get(ctx.t.conditions(), NODE_ELIGIBLE)
                .filter(|c| c.reason != NO_REPLICATION_ADDRESS)
                .and_then(quoted),
        ),
        (
            condition::STANDBY_DIFFERS,
            conditions::get(all, condition::STANDBY_IN_STEP).and_then(quoted),
        ),
        (condition::NAMESPACE_DIFFERS, namespace::difference(ctx)),
        (condition::VOLUMES_LEFT_BEHIND, left_behind(ctx, all)),
        (
            condition::SERVICE_MISSING,
            lacks(&dependencies.missing_services),
        ),
        (
            condition::DEPENDENCIES_DIFFER,
            stale.map(|all| format!("cluster {target} has another {}", all.join(", "))),
        ),
        (condition::INSUFFICIENT_CAPACITY, shortage(all)),
    ];
    let found: Vec<(&str, String)> = found
        .into_iter()
        .filter_map(|(reason, text)| Some((reason, text?)))
        .collect();
    let type_ = condition::RECOVERABLE;
    let objects = conditions::get(all, condition::OBJECTS_NOT_CARRIED);
    let not_carried = objects
        .filter(|it| it.status == "True")
        .map(|it| &*it.message);
    let doubted = conditions::get(all, doubt::DOUBTED).cloned();
    let (truth, reason, mut sentences) = match (found.first(), objects) {
        (Some((reason, _)), _) => {
            let clauses = Vec::from_iter(found.iter().map(|(_, text)| text.as_str())).join("; ");
            (
                Truth::False,
                *reason,
                vec![format!(
                    "A failover would not recover everything: {clauses}."
                )],
            )
        }
        (None, Some(it)) if it.reason == condition::POLICIES_MISSING => {
            (Truth::False, condition::POLICIES_MISSING, Vec::new())
        }
        (None, Some(_)) if not_carried.is_some() => {
            (Truth::False, condition::OBJECTS_NOT_CARRIED, Vec::new())
        }
        (None, Some(pending)) => (
            Truth::Unknown,
            condition::NOT_COMPARED,
            vec![pending.message.clone()],
        ),
        (None, None) if doubted.is_some() => {
            let reason = doubted.as_ref().map_or(type_, |it| it.reason.as_str());
            (Truth::Unknown, reason, Vec::new())
        }
        (None, None) => {
            let mut sentences = vec![format!(
                "A failover to {target} would start the same machine."
            )];
            if !dependencies.unchecked.is_empty() {
                sentences.push(format!(
                    "Not checked, for lack of permission: {}.",
                    dependencies.unchecked.join(", ")
                ));
            }
            (Truth::True, type_, sentences)
        }
    };
    if let Some(Ok(Comparison {
        fault: Some(fault), ..
    })) = &ctx.seen.checks.objects
    {
        sentences.push(without_command(&fault.to_string()).into());
    }
    // Last, because it ends with a command.
    sentences.extend(not_carried.map(String::from));
    // A graver finding keeps the message, so that it ends with one command.
    sentences.extend(
        doubted
            .iter()
            .filter(|it| it.reason == reason)
            .map(|it| it.message.clone()),
    );
    let message = sentences.join(" ");
    let told = conditions::get(all, type_).is_some_and(|c| c.reason == reason);
    // The condition of that name has an event of its own.
    if truth == Truth::False && !told && reason != condition::DEPENDENCIES_MISSING {
        decision.notes.push(Note::warning(reason, &message));
    }
    ctx.set(decision, type_, truth, reason, message);
}

/// Keeps the condition `Doubted`. It outlasts the loss of a site, when it matters most.
fn track_doubts(ctx: &RequestContext, decision: &mut Decision) {
    let (type_, request) = (doubt::DOUBTED, &ctx.seen.request.metadata);
    match doubt::unsettled(&doubts(ctx), "protectionrequest", request) {
        Some(found) => ctx.set(decision, type_, Truth::True, found.reason, found.message),
        None if ctx.resources().count() == 2 => {
            conditions::remove(&mut decision.status.conditions, type_);
        }
        None => {}
    }
}

/// One for each release of DRBD on the pair's nodes that is known to leave replicas different, or is unknown; and one
/// for clear text.
fn doubts(ctx: &RequestContext) -> Vec<Doubt> {
    let mut versions = Vec::from_iter(ctx.resources().filter_map(release::of));
    versions.retain(|it| release::may_diverge(it));
    versions.dedup();
    let doubt_of = |version: &str| {
        let cause = format!("DRBD {version} can leave them different without reporting it");
        let problem = Problem::new("The replicas may differ", cause)
            .advise(format!("Upgrade DRBD to {}", release::FIXED));
        Doubt::new(doubt::Kind::KnownDivergence, version, problem)
    };
    let mut all = Vec::from_iter(versions.into_iter().map(doubt_of));
    if let Some(side) = ctx.resources().find(|it| release::is_unreported(it)) {
        let cause = format!(
            "the node on {} reports no DRBD release, so they get no monthly verification",
            side.spec.cluster
        );
        let problem = Problem::new("The replicas may differ", cause)
            .advise("Upgrade its node agent, and check that it can read /proc/drbd");
        all.push(Doubt::new(doubt::Kind::KnownDivergence, "unknown", problem));
    }
    all.extend(tls::clear_text_doubt(ctx));
    all
}

/// The fact of the condition `InsufficientCapacity`, as a clause.
fn shortage(all: &[Condition]) -> Option<String> {
    let found = conditions::get(all, condition::INSUFFICIENT_CAPACITY)?;
    Some(
        found
            .message
            .trim_end_matches('.')
            .replacen("The standby", "the standby", 1),
    )
}

/// Sets the condition of a request whose VM is not protected.
pub(crate) fn not_protected(decision: &mut Decision) {
    let all = &mut decision.status.conditions;
    let Some(protected) = conditions::get(all, condition::PROTECTED).filter(|c| c.status != "True")
    else {
        return;
    };
    let (generation, since) = (
        protected.observed_generation,
        protected.last_transition_time.0,
    );
    let message = "The VM is not protected. See the condition Protected.";
    let found = NewCondition::unmet(condition::NOT_PROTECTED, message);
    found.set(all, condition::RECOVERABLE, generation, since);
}

/// Keeps the condition `UnreplicatedState`. State that a preference asks for shows only in the instance, so it is
/// remembered while the VM is off.
fn track_state(ctx: &RequestContext, decision: &mut Decision) {
    let (type_, replicated) = (condition::UNREPLICATED_STATE, &decision.status.volumes);
    let runs = ctx.s.runs();
    let has_state = ctx
        .s
        .vm
        .present()
        .is_some_and(volumes::has_persistent_state)
        || state::unreplicated(ctx, replicated).is_some()
        || !runs && backing::state_claims(ctx.s, &ctx.vm.name).next().is_some();
    if has_state && state::frontend(replicated).is_none() {
        let message = "The persistent TPM and EFI state is not replicated. Unprotect the VM and protect it again.";
        ctx.set(decision, type_, Truth::True, type_, message);
    } else if runs {
        conditions::remove(&mut decision.status.conditions, type_);
    }
}

fn left_behind(ctx: &RequestContext, conditions: &[Condition]) -> Option<String> {
    let machine = ctx.s.vm.present()?;
    let named = volumes::plan(machine)
        .into_iter()
        .filter_map(|planned| match planned.fate {
            // A volume that validation would refuse can be added afterwards.
            Fate::LeftBehind(why) | Fate::Refused(why) => {
                Some(format!("volume {} {why}", planned.name))
            }
            Fate::Replicated | Fate::Copied | Fate::Recreated => None,
        });
    let mut all: Vec<String> = named.collect();
    if volumes::has_declared_state(machine) {
        all.push(volumes::DECLARED_STATE.into());
    } else if conditions::is_true(conditions, condition::UNREPLICATED_STATE) {
        all.push("the persistent TPM and EFI state is not replicated, so the guest would get a new TPM and lose its boot entries (unprotect the VM and protect it again)".into());
    }
    (!all.is_empty()).then(|| all.join("; "))
}
