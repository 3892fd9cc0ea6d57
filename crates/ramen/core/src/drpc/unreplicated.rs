//! The DRPC repeats what its VRGs report of the writes that a failover has left on the former primary.

use farshore_common::Note;
use farshore_common::conditions;
use farshore_ramen_api::conditions::{CONSENT_NEEDED, UNREPLICATED_DATA_SAVED};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::{Pass, Site};

/// The condition of a former primary whose resync waits for the user. Its message ends in the command.
pub(super) fn asks_consent(peer: &Site) -> Option<&Condition> {
    let reported = peer.condition(UNREPLICATED_DATA_SAVED);
    reported.filter(|it| it.reason == CONSENT_NEEDED)
}

/// Sets UnreplicatedDataSaved. The standby's comes first, because it is about the later failover.
pub(super) fn report(pass: &mut Pass, home: &Site, peer: &Site) {
    let mut sites = [peer, home].into_iter();
    let Some(reported) = sites.find_map(|site| site.last_condition(UNREPLICATED_DATA_SAVED)) else {
        if home.view.unknown().is_none() && peer.view.unknown().is_none() {
            pass.report.remove(UNREPLICATED_DATA_SAVED);
        }
        return;
    };
    let old = conditions::get(&pass.report.conditions, UNREPLICATED_DATA_SAVED);
    let is_saved = reported.status == "True";
    if old.is_none_or(|old| old.reason != reported.reason) {
        if is_saved {
            let note = Note::normal(UNREPLICATED_DATA_SAVED, &reported.message);
            pass.notes.push(note);
        } else if reported.reason == CONSENT_NEEDED {
            let note = Note::warning(CONSENT_NEEDED, &reported.message);
            pass.notes.push(note);
        }
    }
    let (reason, message) = (&reported.reason, &reported.message);
    pass.report
        .set(UNREPLICATED_DATA_SAVED, is_saved, reason, message);
}
