//! What a DRPC's status says of a relocation that has begun. The other members of its group read the same.

use farshore_ramen_api::conditions::ROLLED_BACK;
use farshore_ramen_api::drpc::Stage;
use farshore_ramen_api::{Action, DRPlacementControl};

use crate::report::holds;

/// The cluster on which the application last ran.
pub(super) fn home(drpc: &DRPlacementControl) -> Option<&str> {
    let placed = drpc.status.as_ref()?.preferred_decision.as_ref()?;
    Some(placed.cluster_name.as_str()).filter(|name| !name.is_empty())
}

/// Whether a relocation has begun to stop the application, and has not placed it.
pub(super) fn is_under_way(drpc: &DRPlacementControl) -> bool {
    let primary = (drpc.status.as_ref()).and_then(|status| status.primary.as_ref());
    primary.is_some_and(|primary| match primary.stage {
        Stage::Vacating => true,
        Stage::Promoting => {
            primary.action == Some(Action::Relocate)
                && home(drpc).is_some_and(|home| home != primary.cluster)
        }
        Stage::Placed => false,
    })
}

pub(super) fn is_rolled_back(drpc: &DRPlacementControl) -> bool {
    (drpc.status.as_ref())
        .is_some_and(|status| holds(&status.conditions, ROLLED_BACK, drpc.metadata.generation))
}

/// Where the application returns to, if its status says that it does.
pub(super) fn returns_to(drpc: &DRPlacementControl) -> Option<&str> {
    let withdrawn = drpc.spec.action.is_none() && is_under_way(drpc);
    home(drpc).filter(|_| withdrawn || is_rolled_back(drpc))
}
