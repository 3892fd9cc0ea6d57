//! A request does not always wait for the one that holds its group's lock. Whether that one makes room is its own decision.

use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_api::failover_request::FailoverState;
use jiff::Timestamp;

use super::{ROUNDS, dry_run};
use crate::failover::{Observed, decide, lock, turn};

/// The world after `holder` has ended for the request in `seen`. None if it would go on.
pub(super) fn after_holder(
    seen: &Observed,
    holder: &FailoverRequest,
    now: Timestamp,
) -> Option<Observed> {
    let mut waiting = seen.request.clone();
    // One with `generateName` has no name yet.
    waiting.metadata.name.get_or_insert_default();
    waiting.status.get_or_insert_default().state = Some(FailoverState::Pending);
    let mut world = Observed {
        urgent: Some(turn::urgent(holder, &[waiting])?),
        request: holder.clone(),
        ..seen.clone()
    };
    let is_opposite = holder.spec.target_cluster != seen.target.cluster;
    if is_opposite {
        std::mem::swap(&mut world.source, &mut world.target);
    }
    for _ in 0..ROUNDS {
        let decision = decide(&world, now);
        dry_run::carry_out(&mut world, &decision);
        match decision.status.state? {
            FailoverState::RollingBack => dry_run::settle(&mut world),
            state if !state.is_terminal(holder.spec.queue) => return None,
            _ if lock::is_held(world.lease.as_ref(), now) => {}
            _ => {
                if is_opposite {
                    std::mem::swap(&mut world.source, &mut world.target);
                }
                return Some(Observed {
                    request: seen.request.clone(),
                    urgent: seen.urgent.clone(),
                    ..world
                });
            }
        }
    }
    None
}
