//! What a DRPC's status says of a relocation that has begun. The other members of its group read the same.

use farshore_ramen_api::conditions::ROLLED_BACK;
use farshore_ramen_api::drpc::{Primary, Stage};
use farshore_ramen_api::{Action, DRPlacementControl};

/// The cluster on which the application last ran.
pub(super) fn home(drpc: &DRPlacementControl) -> Option<&str> {
    drpc.placed_on().filter(|name| !name.is_empty())
}

/// Whether a relocation has begun to stop the application, and has not placed it.
pub fn is_under_way(drpc: &DRPlacementControl) -> bool {
    drpc.primary()
        .is_some_and(|primary| primary.stage == Stage::Vacating || is_relocating_to(drpc, primary))
}

/// Whether this record is of a relocation that promotes its target.
pub(super) fn is_relocating_to(drpc: &DRPlacementControl, primary: &Primary) -> bool {
    primary.stage == Stage::Promoting
        && primary.action == Some(Action::Relocate)
        && home(drpc).is_some_and(|home| home != primary.cluster)
}

/// An edit of another field is no new attempt. Two edits are: the action may have been removed and set again.
pub(super) fn is_rolled_back(drpc: &DRPlacementControl) -> bool {
    let said = drpc.condition(ROLLED_BACK);
    let edits = said.and_then(|said| Some(drpc.metadata.generation? - said.observed_generation?));
    let leaves =
        drpc.spec.action == Some(Action::Relocate) && home(drpc) != Some(drpc.spec.target());
    edits == Some(0) || (edits == Some(1) && leaves)
}

/// Where the application returns to, if its status says that it does.
pub(super) fn returns_to(drpc: &DRPlacementControl) -> Option<&str> {
    let withdrawn = drpc.spec.action.is_none() && is_under_way(drpc);
    home(drpc).filter(|_| withdrawn || is_rolled_back(drpc))
}
