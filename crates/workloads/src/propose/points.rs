//! What the intents for tests and recovery points share.

use farshore_common::points::Point;
use farshore_common::{object, time, words};
use farshore_site_recovery_api::VmRef;
use serde_json::Value;

use super::context::Context;
use super::proposal::{Blocker, BlockerKind, Write};
use super::request::{self, Existing, Request};
use crate::action::Action;
use crate::points::{Selection, Workload};

pub(super) fn not_found(cx: &Context, id: &str) -> Blocker {
    let why = format!("{} was not found.", cx.reference(id));
    Blocker::new(BlockerKind::NotFound, why)
}

pub(super) fn workload(cx: &Context, id: &str) -> Result<Workload, Blocker> {
    Workload::find(cx.objects, id).ok_or_else(|| not_found(cx, id))
}

pub(super) fn select(
    workload: &Workload,
    id: &str,
    selection: &Selection,
    vms: &[VmRef],
) -> Result<Point, Blocker> {
    workload.select(selection, vms).map_err(|why| {
        let blocker = Blocker::new(BlockerKind::NotFound, why).at("point");
        if workload.points().points.is_empty() {
            return blocker;
        }
        blocker.then(Action::Points { id: id.into() })
    })
}

/// A point in a sentence, with the time of its data.
pub(super) fn describe(cx: &Context, point: &Point) -> String {
    let seconds = cx.now.duration_since(point.end()).as_secs();
    let age = time::short(seconds.try_into().unwrap_or(0));
    let moment = words::moment(point.end());
    format!("point {} of {moment} ({age} ago)", point.name)
}

/// The warnings of a dry run of a new request. None if an equal one is running, which admission would hold against it.
pub(super) fn dry_run<K: Request>(
    cx: &Context,
    new: &Value,
) -> Result<Option<Vec<String>>, Blocker> {
    let namespace = object::namespace(new);
    if request::running::<K>(cx.objects, namespace, &new["spec"]).is_some() {
        return Ok(None);
    }
    let refusal = match cx.answers.dry_run(&Write::Create(new.clone())) {
        Ok(warnings) => return Ok(Some(warnings)),
        Err(refusal) => refusal,
    };
    if refusal.kind != BlockerKind::Denied {
        return Err(refusal);
    }
    // The board may not have a request that was sent a moment ago.
    let collection = K::url_path(&(), Some(namespace));
    let path = format!("{collection}/{}", object::name(new));
    match cx.answers.get::<Value>(&path) {
        Ok(Some(stored)) if request::existing(new, &stored) == Existing::Same => Ok(None),
        _ => Err(refusal),
    }
}
