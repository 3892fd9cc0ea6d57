//! What a forced failover would do if the primary were lost now, by the checks that it makes itself before it starts the standby.

use farshore_testudo_api::instance::{DisasterInstanceStatus, ForcedFailover};
use farshore_testudo_api::operation::OperationType;

use super::Observed;
use crate::queue;
use crate::recoverable::Severity;

/// None if the instance allows no failover.
pub(super) fn of(seen: &Observed, status: &DisasterInstanceStatus) -> Option<ForcedFailover> {
    if !queue::allows(status, OperationType::Failover) {
        return None;
    }
    let standby = status.secondary_cluster.as_deref()?;
    let replaced = (seen.config.as_ref()).and_then(|config| config.replaced(standby));
    let has_lost_objects = match &seen.standby {
        Some(report) if !report.is_inconclusive() && !report.has(Severity::Unreachable) => {
            report.has_lost_objects
        }
        // The last check stands.
        _ => status.forced_failover == Some(ForcedFailover::ObjectsDeleted),
    };
    Some(if seen.syncs.lack_on(standby, replaced, false).is_some() {
        ForcedFailover::NotSynced
    } else if has_lost_objects {
        ForcedFailover::ObjectsDeleted
    } else if seen.syncs.data.is_torn_on(standby) {
        ForcedFailover::StartsAfterRestore
    } else {
        ForcedFailover::Starts
    })
}
