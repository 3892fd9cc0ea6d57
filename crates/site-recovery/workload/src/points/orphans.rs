//! Expires the points of groups that were deleted.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::kind::CONFIG_MAP;
use farshore_common::{object, schedule};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::labels::PROTECTION_GROUP;
use farshore_site_recovery_core::points::{record, site};
use serde_json::Value;

use super::{AFTER_ERROR, IDLE, act, observe};

/// Handles all groups but the `mirrored` ones, and returns when that is next due.
pub(super) async fn expire(
    frame: &Frame,
    mirrored: &BTreeSet<String>,
) -> Result<Duration, ReconcileError> {
    let records = frame.cached().local::<Value>(CONFIG_MAP, record::NAMESPACE);
    if !records.is_cached() {
        return Ok(AFTER_ERROR);
    }
    let group_of = |found: Value| Some(object::label(&found, PROTECTION_GROUP).to_owned());
    let groups = BTreeSet::from_iter(records.filter_map(PROTECTION_GROUP, group_of).await?);
    let (mut work, mut again) = (Vec::new(), IDLE);
    for group in &groups - mirrored {
        let points = observe::points(frame, &group).await?;
        let decision = site::decide_orphans(&points, frame.now());
        work.extend(decision.work);
        if let Some(at) = decision.next {
            again = again.min(schedule::until(at, frame.now()));
        }
    }
    act::work(frame, &work).await?;
    Ok(match work.is_empty() {
        true => again,
        false => Duration::ZERO,
    })
}
