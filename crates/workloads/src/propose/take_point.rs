//! Takes a recovery point on demand.

use farshore_common::{meta, time};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::recovery_points::{REQUEST, REQUEST_RETENTION, RequestPhase};
use farshore_testudo_api::operation::{DisasterOperationSpec, OperationState};
use farshore_testudo_api::points::KeepPoint;
use farshore_testudo_api::{DisasterInstance, DisasterOperation};
use serde_json::json;

use super::context::Context;
use super::points;
use super::proposal::{Blocker, Proposal, Write};
use super::request;
use crate::action::Action;
use crate::points::{DELETED, RAMEN, Workload};

#[derive(Clone, Debug)]
pub struct TakePoint {
    /// Of a group or an instance.
    pub id: String,
    /// How long this one point stays.
    pub keep: Option<String>,
}

pub(super) fn propose(cx: &Context, asked: &TakePoint) -> Proposal {
    let title = format!("Take a recovery point of {}", cx.reference(&asked.id));
    let mut proposal = Proposal::new(&asked.id, title);
    if let Err(blocker) = fill(cx, asked, &mut proposal) {
        proposal.blockers.push(blocker);
    }
    proposal
}

fn fill(cx: &Context, asked: &TakePoint, proposal: &mut Proposal) -> Result<(), Blocker> {
    if let Some(text) = &asked.keep {
        time::duration(text).map_err(|why| Blocker::invalid("keep", why.in_field("keep", text)))?;
    }
    let workload = points::workload(cx, &asked.id)?;
    if workload.is_turning_points_on() {
        let why = "The operator has not turned points on yet. Try again.";
        return Err(Blocker::conflict(why));
    }
    let (step, write) = match &workload {
        Workload::ProtectionGroup(group) => {
            let deleted = || Blocker::invalid("name", DELETED);
            snapshots(cx, asked, group.object.as_ref().ok_or_else(deleted)?)?
        }
        Workload::DisasterInstance(instance) => sync(cx, asked, instance)?,
        Workload::Application => return Err(Blocker::invalid("kind", RAMEN)),
    };
    proposal.steps.push(step);
    if let Some(keep) = &asked.keep {
        proposal.steps.push(format!("Keep this point for {keep}."));
    }
    cx.answers.dry_run(&write)?;
    proposal.writes.push(write);
    Ok(())
}

fn snapshots(
    cx: &Context,
    asked: &TakePoint,
    group: &ProtectionGroup,
) -> Result<(String, Write), Blocker> {
    let is_taking = |name: &str| {
        let mut answers = group
            .status
            .iter()
            .flat_map(|status| &status.requested_point);
        answers.any(|answer| answer.name == name && answer.phase == RequestPhase::Taking)
    };
    let (step, name) = match unfinished(group, asked) {
        Some(name) if is_taking(name) => return Err(has_begun(asked, &format!("Point {name}"))),
        Some(name) => (
            format!("Wait for point {name}, which was requested already."),
            name.to_owned(),
        ),
        None => (
            "Take snapshots of the standby's disks.".to_owned(),
            cx.now.strftime("now-%Y%m%d-%H%M%S").to_string(),
        ),
    };
    let mut patch = request::same(group, json!({}));
    patch["metadata"]["annotations"] = json!({ REQUEST: name, REQUEST_RETENTION: asked.keep });
    Ok((step, Write::Patch(patch)))
}

/// A request is joined only before it takes its data. Afterwards its point could lack what was written before this request.
fn has_begun(asked: &TakePoint, name: &str) -> Blocker {
    let why = format!(
        "{name} is being taken, and may lack the latest writes. Repeat this when it has ended."
    );
    let id = asked.id.clone();
    Blocker::conflict(why).then(Action::Points { id })
}

/// The name of an equal request that has not ended. A group has one request at a time, so a new one would replace it.
fn unfinished<'a>(group: &'a ProtectionGroup, asked: &TakePoint) -> Option<&'a str> {
    let annotations = &group.metadata.annotations;
    let name = meta::entry(annotations, REQUEST)?;
    let has_ended = group.status.iter().any(|status| {
        let mut answers = status.requested_point.iter();
        answers.any(|answer| answer.name == name && answer.has_ended())
            || status
                .recovery_points
                .iter()
                .any(|point| point.name == name)
    });
    let is_equal = meta::entry(annotations, REQUEST_RETENTION) == asked.keep.as_deref();
    (is_equal && !has_ended).then_some(name)
}

fn sync(
    cx: &Context,
    asked: &TakePoint,
    instance: &DisasterInstance,
) -> Result<(String, Write), Blocker> {
    let (namespace, name) = meta::namespace_and_name(&instance.metadata);
    if instance.spec.recovery_points.is_none() {
        return Err(Blocker::invalid(
            "name",
            format!(
                "Testudo keeps a point only while points are on. Run: kubectl dr points di/{namespace}/{name} --keep 30d"
            ),
        ));
    }
    let retention = asked.keep.clone();
    let spec = DisasterOperationSpec::take_point(name, KeepPoint { retention });
    let new =
        request::new::<DisasterOperation>(cx.objects, namespace, (name, "point"), spec.smallest());
    let step = match request::running::<DisasterOperation>(cx.objects, namespace, &new["spec"]) {
        None => "Sync the data and the objects.".into(),
        Some(equal) => {
            let point = format!("The point of do/{}", meta::name(&equal.metadata));
            if equal.state() != OperationState::Pending {
                return Err(has_begun(asked, &point));
            }
            format!("{point} was requested already. Wait for it.")
        }
    };
    Ok((step, Write::Create(new)))
}
