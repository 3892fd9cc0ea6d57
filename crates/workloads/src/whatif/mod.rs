//! What an assumed loss would do to everything that the hub protects.

#[cfg(test)]
mod fixtures;
pub mod loss;
pub mod outcome;
mod ramen;
mod site_recovery;
mod testudo;

use jiff::Timestamp;

use self::loss::{Lost, Places};
use self::outcome::Outcome;
use crate::board::HubObjects;

/// What can be lost. `hub_uid` is the hub's identity, if the user may read it.
pub fn places(objects: &HubObjects, hub_uid: Option<&str>) -> Places {
    let mut places = Places::default();
    site_recovery::add_places(objects, hub_uid, &mut places);
    testudo::add_places(objects, hub_uid, &mut places);
    ramen::add_places(objects, hub_uid, &mut places);
    places
}

/// The worst comes first.
pub fn judge(objects: &HubObjects, lost: &Lost, now: Timestamp) -> Vec<Outcome> {
    let engines = [site_recovery::judge, testudo::judge, ramen::judge];
    let mut all = Vec::from_iter(engines.iter().flat_map(|judge| judge(objects, lost, now)));
    let board = crate::board::Board::of(objects, now);
    for subject in board.subjects() {
        if let Some(why) = board.stale(subject)
            && let Some(out) = all.iter_mut().find(|out| out.id == subject.id)
        {
            out.cause(Some(outcome::Verdict::Unknown), &out.workload.clone(), why);
        }
    }
    all.sort_by(|a, b| (a.verdict, &a.workload).cmp(&(b.verdict, &b.workload)));
    all
}
