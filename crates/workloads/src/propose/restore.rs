//! Makes a recovery point production, or creates VMs from it.

use farshore_common::{object, words};
use farshore_plan_api::plan::Mode;
use farshore_site_recovery_api::restore_request::{RestoreRequestSpec, reasons, refusal};
use farshore_site_recovery_api::{FailoverRequest, ProtectionRequest, RestoreRequest, VmRef};
use farshore_testudo_api::DisasterOperation;
use serde_json::{Value, json};

use super::context::Context;
use super::failover::bypassed_plans;
use super::points::{self, describe, not_found};
use super::proposal::{Blocker, BlockerKind, Proposal, Write};
use super::request;
use crate::action::Action;
use crate::assess::restore::assess;
use crate::board::kind::Kind;
use crate::board::operations::CHANGE_CAUSE;
use crate::points::{Restore, RestoreSpec, Route, Selection, Way, Workload, parse_copy, parse_vm};

/// A restore, as the user has typed it.
#[derive(Clone, Debug)]
pub struct NewRestore {
    /// Of a group, which may have been deleted, or of an instance.
    pub id: String,
    pub point: Selection,
    pub unplanned: bool,
    pub force: bool,
    pub skip_undo_point: bool,
    pub stay: bool,
    pub reason: Option<String>,
    /// As `namespace/name`. Empty for the whole workload.
    pub vms: Vec<String>,
    /// Creates a copy of one VM instead, as `name` or `namespace/name`.
    pub copy: Option<String>,
    /// Refuses to replace data.
    pub create_only: bool,
}

impl NewRestore {
    /// A planned restore of a whole workload.
    pub fn new(id: &str, point: Selection) -> Self {
        Self {
            id: id.into(),
            point,
            unplanned: false,
            force: false,
            skip_undo_point: false,
            stay: false,
            reason: None,
            vms: Vec::new(),
            copy: None,
            create_only: false,
        }
    }
}

pub(super) fn propose(cx: &Context, asked: &NewRestore) -> Proposal {
    with_question(cx, asked).0
}

/// The proposal, and what to ask before it is sent if anything is at risk.
pub fn with_question(cx: &Context, given: &NewRestore) -> (Proposal, Option<String>) {
    let mut proposal = Proposal::new(&given.id, format!("Restore {}", cx.reference(&given.id)));
    match fill(cx, given, &mut proposal) {
        Ok(question) => (proposal, question),
        Err(blocker) => (proposal.blocked(blocker), None),
    }
}

fn fill(
    cx: &Context,
    given: &NewRestore,
    proposal: &mut Proposal,
) -> Result<Option<String>, Blocker> {
    let id = given.id.as_str();
    check_copy(given)?;
    let invalid = |field, why| Blocker::invalid(field, format!("The name is invalid: {why}."));
    let vms = given.vms.iter().map(|vm| parse_vm(vm));
    let vms: Result<Vec<VmRef>, String> = vms.collect();
    let vms = vms.map_err(|why| invalid("vms", why))?;
    let copy = given.copy.as_deref().map(parse_copy).transpose();
    let copy = copy.map_err(|why| invalid("copy", why))?;
    let workload = points::workload(cx, id)?;
    let point = points::select(&workload, id, &given.point, &vms)?;
    if copy.is_some() && (given.unplanned || given.force) {
        let warning = "A copy needs only the point's site, so unplanned and force have no effect.";
        proposal.warnings.push(warning.into());
    }
    let asked = Restore {
        point: &point,
        planned: !given.unplanned || copy.is_some(),
        force: given.force && copy.is_none(),
        skip_undo_point: given.skip_undo_point,
        stay: given.stay,
        reason: given.reason.as_deref(),
        vms: &vms,
        copy: copy.as_ref(),
    };
    let route = route(cx, &workload, asked)?;
    let (way, vms) = (route.way, &route.vms);
    let asked = Restore { vms, ..asked };
    if given.create_only && way != Way::Create {
        let why = "This would now replace data. Review the new preview.";
        return Err(Blocker::conflict(why));
    }
    let (title, question) = wording(cx, id, asked, way);
    proposal.title = title;
    let spec = workload.restore(asked, way);
    let spec = spec.map_err(|(field, why)| Blocker::invalid(field, why))?;
    let (new, lines) = try_request(cx, id, spec, asked)?;
    let Some(lines) = lines else {
        *proposal = std::mem::take(proposal).joining(object::name(&new));
        proposal.destructive = way == Way::Replace;
        proposal.data_at_risk = assess(&workload, asked, way, &[], &[]).data_at_risk;
        proposal.writes.push(Write::Create(new));
        return Ok(question);
    };
    let pair = cx.subject(id).map(|subject| subject.pair.clone());
    let unusable = cx.board.unusable(&pair.unwrap_or_else(|| zone_of(cx, id)));
    let found = assess(&workload, asked, way, &lines, &unusable);
    proposal.steps.clone_from(&found.steps);
    proposal.add(None, &found);
    let is_about_name = matches!(
        refusal(&lines),
        Some(reasons::NAME_TAKEN | reasons::NOT_ISOLATED)
    );
    if copy.is_some()
        && is_about_name
        && let Some(blocker) = proposal.blockers.first_mut()
    {
        (blocker.kind, blocker.field) = (BlockerKind::Conflict, Some("copy".into()));
    }
    proposal.writes.push(Write::Create(new));
    let list = Action::Points { id: id.into() };
    if let Some(warning) = &route.warning {
        proposal.warnings.push(warning.clone());
        proposal.next = Some(list.because(warning));
    } else if way == Way::Replace && !given.skip_undo_point {
        let undo = "A new point with the reason BeforeRestore undoes this restore.";
        proposal.next = Some(list.because(undo));
    }
    if way == Way::Replace {
        proposal.dependents = bypassed_plans(cx, &[id.into()], "restores", |_| Mode::Restore);
    }
    Ok(question)
}

fn check_copy(given: &NewRestore) -> Result<(), Blocker> {
    if given.copy.is_some() && given.skip_undo_point {
        let why = "A copy replaces no data, so it has no undo point to skip.";
        return Err(Blocker::invalid("skipUndoPoint", why));
    }
    if given.copy.is_some() && given.stay {
        let why = "A copy leaves production on its site, so there is no failback to skip.";
        return Err(Blocker::invalid("stay", why));
    }
    Ok(())
}

/// The pair of a deleted group, which has no row.
fn zone_of(cx: &Context, id: &str) -> String {
    let namespace = Kind::split_id(id).map(|(_, namespace, _)| namespace);
    let mut zones = cx.board.zones.iter();
    let zone = zones.find(|zone| Some(zone.namespace.as_str()) == namespace);
    zone.map(|zone| zone.id.clone()).unwrap_or_default()
}

/// Finds out whether a restore replaces data or creates VMs.
fn route(cx: &Context, workload: &Workload, asked: Restore) -> Result<Route, Blocker> {
    let Workload::ProtectionGroup(group) = workload else {
        return Ok(Route::new(Way::Replace, asked));
    };
    let requests = cx.objects.within::<ProtectionRequest>(&group.namespace);
    let requests = Vec::from_iter(requests);
    let Some(probe) = group.probe(asked, &requests) else {
        return Ok(Route::new(Way::Create, asked));
    };
    let vms = probe.vms.clone();
    let probe = restore_request(cx, &group.namespace, probe);
    let lines = match points::dry_run::<RestoreRequest>(cx, &probe) {
        Ok(Some(lines)) => lines,
        // VMs that are being recreated would seem never to have been deleted.
        Ok(None) => {
            let route = Route::new(Way::Create, Restore { vms: &vms, ..asked });
            return Ok(route);
        }
        // A restore of the whole group must not depend on the permission to create RestoreRequests.
        Err(_) if asked.vms.is_empty() => Vec::new(),
        Err(blocker) => return Err(blocker),
    };
    Ok(group.route(asked, &requests, &lines))
}

fn restore_request(cx: &Context, namespace: &str, spec: RestoreRequestSpec) -> Value {
    let group = spec.protection_group_ref.name.clone();
    request::new::<RestoreRequest>(cx.objects, namespace, (&group, "restore"), spec)
}

/// The manifest, and the result of [`points::dry_run`].
fn try_request(
    cx: &Context,
    id: &str,
    spec: RestoreSpec,
    asked: Restore,
) -> Result<(Value, Option<Vec<String>>), Blocker> {
    let (_, namespace, name) = Kind::split_id(id).ok_or_else(|| not_found(cx, id))?;
    let stem = (name, "restore");
    match spec {
        RestoreSpec::Failover(spec) => {
            let mut new = request::new::<FailoverRequest>(cx.objects, namespace, stem, &spec);
            new["metadata"]["annotations"] = json!(spec.point_annotations());
            let lines = points::dry_run::<FailoverRequest>(cx, &new)?;
            Ok((new, lines))
        }
        RestoreSpec::NewVms(spec) => {
            let mut new = restore_request(cx, namespace, *spec);
            if let Some(reason) = asked.reason {
                new["metadata"]["annotations"][CHANGE_CAUSE] = reason.into();
            }
            let lines = points::dry_run::<RestoreRequest>(cx, &new)?;
            Ok((new, lines))
        }
        RestoreSpec::Operation(spec) => {
            let new =
                request::new::<DisasterOperation>(cx.objects, namespace, stem, spec.smallest());
            let lines = points::dry_run::<DisasterOperation>(cx, &new)?;
            Ok((new, lines))
        }
    }
}

/// The title, and the question if anything is at risk.
fn wording(cx: &Context, id: &str, asked: Restore, way: Way) -> (String, Option<String>) {
    let (name, site, point) = (
        cx.reference(id),
        &asked.point.site,
        describe(cx, asked.point),
    );
    let what = match asked.vms {
        [] => name,
        vms => format!("VM {} of {name}", words::list_by(vms, ToString::to_string)),
    };
    match (way, asked.copy) {
        (Way::Replace, _) => (
            format!("Restore {what} on {site} to {point}"),
            // The preview names any other VM that has to stop.
            Some(format!(
                "Stop {what}, and replace its data with point {}?",
                asked.point.name
            )),
        ),
        (Way::Create, Some(copy)) => (
            format!("Copy {what} to {} on {site}, from {point}", copy.name),
            None,
        ),
        (Way::Create, None) => (
            format!("Recreate {what} on {site} from {point}"),
            (!asked.planned || asked.force || asked.skip_undo_point)
                .then(|| format!("Start the deleted VMs on {site}?")),
        ),
    }
}
