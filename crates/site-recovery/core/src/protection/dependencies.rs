//! The objects that a VM refers to besides its disks. Without them the standby cannot start.

use farshore_common::conditions::{self, Truth};
use farshore_common::words::{self};
use farshore_common::{Cause, Note, ObjectRef, Problem, Seen};
use farshore_site_recovery_api::conditions::request as condition;
use serde::{Deserialize, Serialize};

use super::context::RequestContext;
use super::{Decision, MOVING, Step, WAITING};
use crate::needs::{self, Need};

/// An object that the VM refers to, as a cluster has it. Its content is never observed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Found {
    /// Which object in which state: its uid and resourceVersion.
    pub version: String,
    /// The cluster and the version that it was copied from; none for one that somebody else made.
    pub copied_from: Option<String>,
}

/// Tells what the standby lacks, and has copied what the request wants copied. What somebody else made is never
/// written.
pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) {
    let Some(vm) = ctx.s.vm.present() else {
        return;
    };
    let (mut lacks, mut copies) = (Vec::new(), Vec::new());
    for need in needs::of(vm) {
        let title = need.title();
        let absent = match ctx.t.needs.get(&title) {
            // Not known: what was said before stays.
            None | Some(Seen::Unknown(_)) => return,
            Some(Seen::Absent) => true,
            Some(Seen::Present(found)) if found.copied_from.is_some() => false,
            Some(Seen::Present(_)) => continue,
        };
        let original = ctx.s.needs.get(&title).and_then(Seen::present);
        let origin = original.map(|found| format!("{}/{}", ctx.source, found.version));
        if let Some(origin) = origin.filter(|_| is_copied(ctx, &need)) {
            let there = ctx.t.needs.get(&title).and_then(Seen::present);
            if there.and_then(|found| found.copied_from.as_ref()) != Some(&origin) {
                copies.push(Step::CopyNeed {
                    cluster: ctx.target.into(),
                    need: need.clone(),
                    origin,
                });
            }
        }
        if absent && !need.optional {
            lacks.push(need);
        }
    }
    let due = match (copies.is_empty(), lacks.is_empty()) {
        (false, _) => Some(MOVING),
        (true, false) => Some(WAITING),
        (true, true) => None,
    };
    decision.requeue = decision.requeue.into_iter().chain(due).min();
    report(ctx, decision, &lacks, !copies.is_empty());
    decision.steps.extend(copies);
}

/// Whether the request wants copies of such an object.
fn is_copied(ctx: &RequestContext, need: &Need) -> bool {
    ctx.seen.request.spec.copy_dependencies && need.is_portable()
}

fn report(ctx: &RequestContext, decision: &mut Decision, lacks: &[Need], copying: bool) {
    let type_ = condition::DEPENDENCIES_MISSING;
    let Some(first) = lacks.first() else {
        return conditions::remove(&mut decision.status.conditions, type_);
    };
    let (source, target) = (ctx.source, ctx.target);
    let is_new = conditions::get(&decision.status.conditions, type_).is_none();
    let object = ObjectRef::new(first.kind.plural, &first.namespace, &first.name).on(source);
    let cause = Cause::from(format!(
        "cluster {target} has no {}",
        words::list_by(lacks, Need::title)
    ))
    .about(object);
    let mut problem = Problem::new("The standby cannot start", cause).advise(if copying {
        "What can be copied is being copied"
    } else {
        "A planned failover is blocked until it exists there"
    });
    if lacks.iter().any(|n| n.is_portable() && !is_copied(ctx, n)) {
        problem = problem
            .advise(format!(
                "Create it, or have Secrets, ConfigMaps, instance types and preferences kept in sync with {source}"
            ))
            .run(format!(
                "kubectl -n {} patch protectionrequest {} --type merge -p '{{\"spec\":{{\"copyDependencies\":true}}}}'",
                ctx.namespace(),
                ctx.request
            ));
    }
    ctx.wait(decision, (type_, Truth::True, "NotOnStandby"), problem);
    if is_new {
        let message = super::condition_message(decision, type_);
        decision.notes.push(Note::warning(type_, message));
    }
}
