//! What the vendor says about a replication: everything that csi-addons says, or as little as a state.

use std::time::Duration;

use farshore_lab::objects::text;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::{RETRY, Site};
use crate::Vendor;
use crate::array::Standing;

/// A bound claim that is replicated.
pub(super) struct Member<'a> {
    pub claim: &'a str,
    pub volume: &'a str,
    pub handle: &'a str,
}

/// What came of a spec.
pub(super) enum Outcome {
    Promoted,
    Demoted(Standing),
    /// With reason and message.
    Failed(&'static str, String),
    Invalid(String),
}

pub(super) struct Report<'a> {
    pub site: &'a Site,
    pub object: &'a Value,
    pub class: &'a Value,
    /// Of a group.
    pub members: Option<&'a Vec<Member<'a>>>,
    pub knobs: &'a Vendor,
}

impl Report<'_> {
    /// The status, and when it may be another without an event.
    pub fn of(&self, outcome: Outcome) -> (Value, Option<Duration>) {
        let external = self.object["spec"]["external"] == true;
        let interval = interval(text(
            &self.class["spec"]["parameters"]["schedulingInterval"],
        ));
        let detailed = !external || self.knobs.conditions.unwrap_or(!interval.is_zero());
        let before = self.object["status"]["state"].as_str().unwrap_or("Unknown");
        let (state, message) = match &outcome {
            Outcome::Promoted => ("Primary", "volume is marked primary"),
            Outcome::Demoted(Standing::InSync) => ("Secondary", "volume is marked secondary"),
            // Where the state is all that is said, it must mean that the data is safe.
            Outcome::Demoted(_) => (
                if detailed { "Secondary" } else { before },
                "volume is degraded",
            ),
            Outcome::Failed(_, why) | Outcome::Invalid(why) => (before, why.as_str()),
        };
        let mut status = json!({ "state": state, "message": message });
        if detailed {
            status["conditions"] = self.conditions(&outcome, message);
        }
        if !external || self.knobs.observed_generation.unwrap_or(detailed) {
            status["observedGeneration"] = self.object["metadata"]["generation"].clone();
        }
        if let Some(members) = self.members.filter(|_| !external || self.knobs.list_claims) {
            status["persistentVolumeClaimsRefList"] =
                members.iter().map(|m| json!({ "name": m.claim })).collect();
        }
        let again = match outcome {
            Outcome::Promoted => {
                self.last_sync(&mut status, self.knobs.sync_every.unwrap_or(interval))
            }
            Outcome::Demoted(Standing::InSync) => None,
            _ => Some(RETRY),
        };
        (status, again)
    }

    fn conditions(&self, outcome: &Outcome, message: &str) -> Value {
        let (healthy, degraded, broken) = (
            ("False", "Healthy"),
            ("True", "VolumeDegraded"),
            ("True", "Error"),
        );
        let (completed, degraded) = match outcome {
            Outcome::Promoted => (("True", "Promoted"), healthy),
            Outcome::Demoted(Standing::InSync) => (("True", "Demoted"), healthy),
            Outcome::Demoted(_) => (("True", "Demoted"), degraded),
            Outcome::Failed(reason, _) => (("False", *reason), broken),
            Outcome::Invalid(_) => (("False", "FailedToPromote"), broken),
        };
        let resyncing = match outcome {
            Outcome::Demoted(Standing::Resyncing) => ("True", "ResyncTriggered"),
            _ => ("False", "NotResyncing"),
        };
        let validated = match outcome {
            Outcome::Invalid(_) => ("False", "PrerequisiteNotMet"),
            _ => ("True", "PrerequisiteMet"),
        };
        let all = [
            ("Completed", completed),
            ("Degraded", degraded),
            ("Resyncing", resyncing),
            ("Validated", validated),
        ];
        json!(all.map(|(kind, (status, reason))| {
            self.site
                .condition(self.object, [kind, status, reason, message])
        }))
    }

    /// Adds the last sync, which is now if one is due and the sites are connected, and says when the next is due.
    fn last_sync(&self, status: &mut Value, every: Duration) -> Option<Duration> {
        if every.is_zero() {
            return None;
        }
        let now = self.site.clock.now();
        let age = |last: Timestamp| now.duration_since(last).unsigned_abs();
        let mut last = text(&self.object["status"]["lastSyncTime"])
            .parse::<Timestamp>()
            .ok();
        if last.is_none_or(|last| age(last) >= every) && self.site.array.connected() {
            last = Some(now);
        }
        if let Some(last) = last {
            status["lastSyncTime"] = json!(format!("{last:.0}"));
            status["lastSyncDuration"] = json!("1s");
            status["lastSyncBytes"] = json!(4096);
        }
        Some(last.map_or(RETRY, |last| every.saturating_sub(age(last)).max(RETRY)))
    }
}

/// Digits and `m`, `h` or `d`; anything else is zero.
fn interval(text: &str) -> Duration {
    let seconds = [('m', 60), ('h', 3600), ('d', 86400)]
        .into_iter()
        .find_map(|(unit, seconds)| Some(text.strip_suffix(unit)?.parse::<u64>().ok()? * seconds));
    Duration::from_secs(seconds.unwrap_or(0))
}
