//! The objects that a VM refers to besides its disks, and the Services that select it.

use farshore_common::conditions::{self, Truth};
use farshore_common::inventory::{self, Id};
use farshore_common::kind::SERVICE_ACCOUNT;
use farshore_common::{Cause, CauseKind, Note, ObjectRef, Problem, Seen, words};
use farshore_site_recovery_api::conditions::request as condition;

use crate::needs::Need;
use crate::protection::context::RequestContext;
use crate::protection::copies_all;
use crate::protection::{Decision, Found, MOVING, Step, WAITING};

/// What is wrong, by the objects' titles.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// The standby cannot start without these.
    pub missing: Vec<String>,
    pub missing_services: Vec<String>,
    pub differing: Vec<String>,
    /// What the zone's credential may not read.
    pub unchecked: Vec<String>,
}

/// Reports what the standby lacks or has differently, and copies what the request wants copied. None while that is
/// not known: what was reported before stays.
pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) -> Option<Findings> {
    let mut all = super::translation(ctx).needs(ctx.s.vm.present()?);
    let mut found = Findings::default();
    match &ctx.s.services {
        // They are copied and named with the VM's other surroundings.
        _ if copies_all(&ctx.seen.request) => {}
        Seen::Unknown(cause) if cause.kind == CauseKind::Forbidden => {
            found.unchecked.push("Services".into())
        }
        Seen::Unknown(_) => return None,
        services => all.extend(
            services
                .present()
                .into_iter()
                .flatten()
                .map(|(name, copyable)| Need::service(&ctx.vm.namespace, name, *copyable)),
        ),
    }
    let (mut lacks, mut copies) = (Vec::new(), Vec::new());
    for need in all {
        let title = need.title();
        let there = match ctx.t.needs.get(&title)? {
            Seen::Unknown(cause) if cause.kind == CauseKind::Forbidden => {
                found.unchecked.push(title);
                continue;
            }
            Seen::Unknown(_) => return None,
            there => there.present(),
        };
        let here = ctx.s.needs.get(&title).and_then(Seen::present);
        let copy = here
            .filter(|_| is_copied(ctx, &need))
            .and_then(|here| follow(ctx, &need, here, there));
        let fixed = copy.is_some() && ctx.seen.trouble.is_none();
        copies.extend(copy);
        match there {
            Some(there) if here.is_some_and(|here| here.digest != there.digest) && !fixed => {
                let id = Id::new(need.kind.kind, &need.namespace, &need.name);
                if !inventory::is_accepted(&ctx.seen.request.metadata, &id) {
                    found.differing.push(title);
                }
            }
            None if need.is_service() && !fixed => found.missing_services.push(title),
            None if !need.optional => lacks.push(need),
            _ => {}
        }
    }
    let due = match (copies.is_empty(), lacks.is_empty()) {
        (false, _) => Some(MOVING),
        (true, false) => Some(WAITING),
        (true, true) => None,
    };
    decision.requeue = decision.requeue.into_iter().chain(due).min();
    found.missing = lacks.iter().map(Need::title).collect();
    report_missing(ctx, decision, &lacks, !copies.is_empty());
    report_differing(ctx, decision, &found.differing);
    decision.steps.extend(copies);
    Some(found)
}

/// What the standby's cluster is known to lack before the protection, and would not get as a copy. It is a clause.
pub(crate) fn missing_beforehand(ctx: &RequestContext) -> Option<String> {
    if !ctx.t.needs.values().any(Seen::is_absent) {
        return None;
    }
    let mut titles = Vec::new();
    for need in super::translation(ctx).needs(ctx.s.vm.present()?) {
        let comes_with_namespace = need.kind == SERVICE_ACCOUNT && need.name == "default";
        let is_absent = ctx.t.needs.get(&need.title()).is_some_and(Seen::is_absent);
        if is_absent && !need.optional && !comes_with_namespace && !is_copied(ctx, &need) {
            titles.push(need.title());
        }
    }
    (!titles.is_empty()).then(|| format!("cluster {} has no {}", ctx.target, titles.join(", ")))
}

/// The step that makes the standby's object follow the primary's. A copy follows its original. The original of the primary's
/// copy follows only if it has not changed since that was made. Any other object is never written.
fn follow(ctx: &RequestContext, need: &Need, here: &Found, there: Option<&Found>) -> Option<Step> {
    let origin = |cluster: &str, found: &Found| Some(format!("{cluster}/{}", found.version));
    let copy = |cluster: &str, origin: Option<String>| {
        let (cluster, need) = (cluster.into(), need.clone());
        Some(Step::CopyNeed {
            cluster,
            need,
            origin,
        })
    };
    let Some(there) = there.filter(|there| there.copied_from.is_none()) else {
        // A copy that differs although it is current was changed there, by a user or by admission. It is named, and not fought over.
        let current = there.is_some_and(|t| {
            let lacks_metadata = copies_all(&ctx.seen.request) && t.metadata.is_none();
            t.copied_from == origin(ctx.source, here) && !lacks_metadata
        });
        return copy(ctx.target, origin(ctx.source, here)).filter(|_| !current);
    };
    here.copied_from.as_ref()?;
    let is_relabelled =
        copies_all(&ctx.seen.request) && here.metadata.is_some() && here.metadata != there.metadata;
    match (
        here.digest == there.digest,
        here.copied_from == origin(ctx.target, there),
    ) {
        (false, true) if need.is_stored_as_written() => copy(ctx.target, None),
        (true, true) if is_relabelled => copy(ctx.target, None),
        // The primary's copy notes which version of the original it equals.
        (true, false) if !is_relabelled => copy(ctx.source, origin(ctx.target, there)),
        _ => None,
    }
}

/// Whether the request wants copies of such an object.
fn is_copied(ctx: &RequestContext, need: &Need) -> bool {
    ctx.seen.request.spec.copy_dependencies && need.is_portable()
}

fn report_differing(ctx: &RequestContext, decision: &mut Decision, titles: &[String]) {
    let type_ = condition::DEPENDENCIES_DIFFER;
    if titles.is_empty() {
        return conditions::remove(&mut decision.status.conditions, type_);
    }
    let cause = format!("cluster {} has another {}", ctx.target, titles.join(", "));
    let advice = match ctx.seen.request.spec.copy_dependencies {
        true => {
            "An object that was created or changed there is not overwritten. Delete it there to have it copied, or add its Kind/name to the annotation farshore.io/accept"
        }
        false => "Update it there, unless the sites are meant to differ",
    };
    let problem = Problem::new("The standby would start with other content", cause).advise(advice);
    ctx.wait(decision, (type_, Truth::True, "ContentDiffers"), problem);
}

fn report_missing(ctx: &RequestContext, decision: &mut Decision, lacks: &[Need], copying: bool) {
    let type_ = condition::DEPENDENCIES_MISSING;
    let Some(first) = lacks.first() else {
        return conditions::remove(&mut decision.status.conditions, type_);
    };
    let (source, target) = (ctx.source, ctx.target);
    let is_new = conditions::get(&decision.status.conditions, type_).is_none();
    let object = ObjectRef::new(first.kind.plural, &first.namespace, &first.name).on(source);
    let cause = Cause::from(format!(
        "cluster {target} has no {}",
        Vec::from_iter(lacks.iter().map(Need::title)).join(", ")
    ))
    .about(object);
    let mut problem = Problem::new("The standby cannot start", cause).advise(if copying {
        "What can be copied is being copied"
    } else {
        "A planned failover is blocked until it exists there"
    });
    // The source may have the network under another name, which a mapping translates.
    if first.kind.kind == "NetworkAttachmentDefinition" {
        let list = format!("get {}", first.kind.plural);
        problem = problem.run(words::kubectl(target, &first.namespace, &list));
    }
    if lacks.iter().any(|n| n.is_portable() && !is_copied(ctx, n)) {
        problem = problem
            .advise(format!(
                "Create it, or have Secrets, ConfigMaps, Services, instance types and preferences kept in sync with {source}"
            ))
            .run(format!(
                "kubectl -n {} patch protectionrequest {} --type merge -p '{{\"spec\":{{\"copyDependencies\":true}}}}'",
                ctx.namespace(),
                ctx.request
            ));
    }
    ctx.wait(decision, (type_, Truth::True, "NotOnStandby"), problem);
    if is_new {
        let message = crate::protection::condition_message(decision, type_);
        decision.notes.push(Note::warning(type_, message));
    }
}
