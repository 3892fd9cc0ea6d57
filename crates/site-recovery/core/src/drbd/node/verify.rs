//! Online verification on the primary's node: one disk of the node at a time, and the resync of what differs.
//!
//! DRBD marks differing blocks as out of sync, and goes on calling both disks UpToDate. The result is kept in the status,
//! so that it does not depend on what a reconnect does with the marks.

use farshore_common::conditions::{Truth, whole_second};
use farshore_common::progress::Progress;
use farshore_site_recovery_api::drbd::{DiskState, ReplicationState, Role};
use farshore_site_recovery_api::drbd_resource::Verification;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::super::model::{ResourceState, VerifyStep};
use super::super::options::VerifyRun;
use super::super::verification;
use super::{Finding, Observed, Plan, SLOW, Step, kernel_name};

/// The time between two reports of progress, each of which costs a write here and one on the hub.
const REPORT_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// Takes the next step of the run that is asked for, when nothing else is to do.
pub(super) fn advance(seen: &Observed, now: Timestamp, plan: &mut Plan) {
    let resource = &seen.resource;
    let Some(run) = verification::pending(resource) else {
        return;
    };
    // The end of another VM's verification does not wake this resource.
    plan.again(SLOW);
    let volumes = resource.spec.volumes.iter();
    let states = volumes.filter_map(|v| seen.kernel.get(&kernel_name(resource, v)));
    let states = Vec::from_iter(states.filter(|s| replicates(s)));
    if states.len() < resource.spec.volumes.len()
        || resource.spec.role != Role::Primary
        || !plan.steps.is_empty()
    {
        return;
    }
    let next = states.iter().find_map(|s| Some((s, next_step(s, run)?)));
    let is_running = states.iter().any(|s| s.verifying);
    let is_complete = next.is_none() && !is_running;
    let differing_bytes: i64 = states.iter().map(|s| s.out_of_sync_bytes).sum();
    // The first difference is recorded at once: the run may never complete.
    if is_complete || differing_bytes > 0 && verification::differing([resource]).is_none() {
        plan.verification = Some(Verification {
            requested_at: Time(run.at),
            completed_at: is_complete.then(|| Time(whole_second(now))),
            differing_bytes,
        });
    } else if let Some((state, step)) = next {
        let waits = match step {
            VerifyStep::Compare(_) => seen.node_verifies,
            // An Inconsistent replica would take the Primary's quorum.
            VerifyStep::Resync(_) => is_running || seen.options().strict,
        };
        if !waits {
            plan.steps.push(Step::Verify(state.name.clone(), step));
        }
    }
}

/// The condition `Verifying`.
pub(super) fn finding(seen: &Observed, now: Timestamp) -> Option<Finding> {
    let run = verification::pending(&seen.resource)?;
    let running = seen.kernel.values().find(|s| s.verifying)?;
    let finding = |message| (Truth::True, "Comparing", message);
    let last = seen.last_write.map_or(run.at, |at| at.max(run.at));
    if now.duration_since(last) < REPORT_INTERVAL {
        return Some(finding(verification::progress(&seen.resource)?.to_owned()));
    }
    let bytes_left = |state: &ResourceState| match next_step(state, run) {
        _ if state.verifying => state
            .comparison
            .map_or(state.size_bytes, |it| it.bytes_left),
        Some(VerifyStep::Compare(_)) => state.size_bytes,
        _ => 0,
    };
    let left: i64 = seen.kernel.values().map(bytes_left).sum();
    let total: i64 = seen.kernel.values().map(|s| s.size_bytes).sum();
    let mut progress = Progress::observe(None, total - left, total, now);
    progress.seconds_left = running
        .comparison
        .and_then(|it| left.checked_div(it.bytes_per_second));
    Some(finding(format!("Compared: {progress}.")))
}

fn replicates(state: &ResourceState) -> bool {
    state.role == Role::Primary
        && state.replication_state == ReplicationState::Established
        && state.disk_state.min(state.peer_disk_state) == DiskState::UpToDate
}

/// A resync copies only marked blocks, so it follows a comparison that nothing has interrupted.
fn next_step(state: &ResourceState, run: VerifyRun) -> Option<VerifyStep> {
    match state.verify_step {
        Some(VerifyStep::Compare(_)) if run.resync && state.out_of_sync_bytes > 0 => {
            Some(VerifyStep::Resync(run.at))
        }
        Some(VerifyStep::Compare(at) | VerifyStep::Resync(at)) if at == run.at => None,
        _ => Some(VerifyStep::Compare(run.at)),
    }
}
