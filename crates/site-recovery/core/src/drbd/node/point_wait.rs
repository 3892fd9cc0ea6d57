//! Keeps disconnected disks as they are until their site has a recovery point of them: see [`crate::drbd::point_due`].
//!
//! DRBD begins a resync as soon as it reconnects, so the point is taken when the connection is lost.

use std::time::Duration;

use farshore_common::conditions::Truth;
use farshore_common::meta;
use farshore_common::points::PointReason::{self, BeforeDiscard, BeforeResync};
use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::meta::annotations;
use jiff::{SignedDuration, Timestamp};

use super::{Finding, Observed, Plan, Step, WAITING, kernel_name, was_up_to_date};
use crate::drbd::model::ResourceState;
use crate::drbd::options::Blocks;
use crate::drbd::point_due::{ANSWER, Due};
use crate::drbd::restore::is_half_restored;
use crate::drbd::skew::{Alignment, is_consistent};

/// How long a resync waits for its point. Data is never discarded without one.
const LIMIT: SignedDuration = SignedDuration::from_secs(60);

enum Wait {
    /// No point is wanted, or the disks show no single moment.
    None,
    /// One may be possible once the disks are attached.
    Detached,
    /// These steps bring the disks to rest.
    Begin(Vec<Step>),
    Due(PointReason),
    /// None is due until the disks have been connected again.
    Over(PointReason),
}

/// Whether this is a standby whose blocks may be the only good copy. Its pair does not reconnect without the point.
fn keeps_differing_blocks(seen: &Observed) -> bool {
    let difference = seen.options().difference;
    seen.resource.spec.role != Role::Primary
        && difference.is_some_and(|it| it.blocks == Blocks::Kept)
}

fn of(seen: &Observed, now: Timestamp) -> Wait {
    let (resource, spec) = (&seen.resource, &seen.resource.spec);
    if meta::annotation(&resource.metadata, ANSWER).is_empty() || !was_up_to_date(resource) {
        return Wait::None;
    }
    let states = Vec::from_iter(
        spec.volumes
            .iter()
            .filter_map(|v| seen.kernel.get(&kernel_name(resource, v))),
    );
    let count = |is: fn(&ResourceState) -> bool| states.iter().filter(|s| is(s)).count();
    let connected = count(|s| s.connection_state == ConnectionState::Connected);
    let loses_split_brain = count(|s| s.split_brain) > 0
        && meta::annotation(&resource.metadata, annotations::RESOLVE_SPLIT_BRAIN)
            == spec.peer_cluster;
    let discards = loses_split_brain || keeps_differing_blocks(seen);
    // A strict VM's writes would wait too.
    if connected == spec.volumes.len()
        || (!discards && (spec.role == Role::Primary || seen.options().strict))
    {
        return Wait::None;
    }
    let reason = if discards {
        BeforeDiscard
    } else {
        BeforeResync
    };
    if let Some((last, _)) =
        Due::stored(resource).filter(|(last, _)| !discards || last.reason == reason)
        && (Due::of(resource).is_none() || (!discards && now >= last.since + LIMIT))
    {
        // A resolution that was withdrawn has had no point.
        return Wait::Over(if Due::of(resource).is_none() {
            last.reason
        } else {
            reason
        });
    }
    // Snapshots are what the disks were disconnected for.
    if seen.held.is_some() && !discards {
        return Wait::Over(reason);
    }
    let is_skewed = seen
        .interruption
        .is_some_and(|it| it.role != Role::Primary && it.disks == Alignment::Skewed);
    let is_torn = |s: &ResourceState| !is_consistent(s.disk_state);
    if connected > 0 || is_skewed || count(is_torn) > 0 || is_half_restored(resource) {
        return Wait::None;
    }
    if states.len() < spec.volumes.len() {
        return Wait::Detached;
    }
    let mut steps = Vec::new();
    for state in &states {
        if state.role == Role::Primary {
            steps.push(Step::Secondary(state.name.clone()));
        }
        if state.connection_state != ConnectionState::StandAlone {
            steps.push(Step::StandAlone(state.name.clone()));
        }
    }
    if steps.is_empty() {
        Wait::Due(reason)
    } else {
        Wait::Begin(steps)
    }
}

/// Whether the disks must neither connect nor be promoted now.
pub(super) fn waits(seen: &Observed, now: Timestamp, plan: &mut Plan) -> bool {
    let is_reported = Due::stored(&seen.resource).is_some_and(|(_, waits)| waits);
    match of(seen, now) {
        Wait::Due(BeforeDiscard) if !keeps_differing_blocks(seen) => plan.hold(
            "SplitBrain",
            "Waiting for a recovery point of the data that will be discarded. The workload manager of this cluster must be running. To discard the data without a point, remove spec.recoveryPoints from the ProtectionGroup.".into(),
        ),
        Wait::Due(_) => plan.again(WAITING),
        // The status must change before the disks can, and is written only when there are no steps.
        _ if is_reported => plan.again(Duration::from_millis(1)),
        Wait::Begin(mut steps) => {
            steps.retain(|step| !plan.steps.contains(step));
            plan.steps.extend(steps);
        }
        Wait::None | Wait::Detached | Wait::Over(_) => return false,
    }
    true
}

/// After a reboot, attaching a disk also connects it. This takes that back, normally before the peers have met.
pub(super) fn attach_disconnected(seen: &Observed, now: Timestamp, plan: &mut Plan) {
    if !matches!(of(seen, now), Wait::Detached) {
        return;
    }
    for step in std::mem::take(&mut plan.steps) {
        let then = match &step {
            Step::Adjust(config) if !seen.kernel.contains_key(&config.name) => {
                Some(Step::StandAlone(config.name.clone()))
            }
            _ => None,
        };
        plan.steps.push(step);
        plan.steps.extend(then);
    }
}

/// The condition `PointDue`.
pub(super) fn finding(seen: &Observed, now: Timestamp) -> Option<Finding> {
    let (truth, reason, message) = match of(seen, now) {
        Wait::Due(reason) => (
            Truth::True,
            reason,
            "The disks stay disconnected for a recovery point.",
        ),
        Wait::Over(reason) => (Truth::False, reason, "The disks may reconnect."),
        Wait::None | Wait::Detached | Wait::Begin(_) => return None,
    };
    Some((truth, reason.as_str(), message.into()))
}
