//! A member of a global group whose placement is invalid. The group's storage is promoted only when every VRG asks for it.

use farshore_ramen_api::Action;
use farshore_ramen_api::drpc::Stage;
use farshore_ramen_api::vrg::Role;

use super::site::DesiredState;
use super::{Observed, Outcome, Pass, checks, consensus, desired_vrg, failover, recover};

/// Whether it is a member with an invalid placement, and its group's failover needs its VRG.
pub(super) fn follows_group(o: &Observed) -> bool {
    o.group().is_some()
        && o.drpc.spec.action == Some(Action::Failover)
        && checks::is_only_unplaceable(o)
        && !o.sites.is_empty()
        && !recover::is_needed(o)
        && (o.primary()).is_some_and(|primary| !o.moves_from(primary) || consensus::is_awaited(o))
}

/// Takes such a member through the promotion. Nothing is placed, and the source is not demoted.
pub(super) fn promote(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    if o.primary().is_some_and(|primary| o.moves_from(primary)) {
        failover::run(pass)?;
    } else {
        consensus::arrived(pass);
    }
    if let Some(primary) = pass.status.primary.clone()
        && primary.stage == Stage::Promoting
        && let Some(home) = o.site(&primary.cluster)
    {
        let want = DesiredState::new(&primary, Role::Primary, primary.action);
        desired_vrg::send(pass, home, &want);
    }
    Ok(())
}
