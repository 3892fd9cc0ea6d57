//! The progress of long work, which every engine reports in the same field.

use farshore_common::object::{items, text};
use farshore_common::progress::Progress;
use farshore_ramen_api::conditions::SYNCING;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// How far the work of one object has come.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Work {
    /// When its remaining work last shrank, by its operator's clock.
    pub last_progress: Option<Timestamp>,
    /// Whether storage that reports no bytes is syncing. Its operator withdraws that when the sync is overdue.
    pub is_syncing: bool,
    /// The copy that has not ended.
    copy: Option<Progress>,
}

impl Work {
    /// Reads an object of any kind.
    pub fn of(object: &impl Serialize) -> Self {
        let status = &json!(object)["status"];
        let copy = Progress::deserialize(&status["progress"]).ok();
        // Slow guests copy nothing, but their steps end and they start one after the other.
        let parts = items(&status["steps"]).chain(items(&status["vmStatuses"]));
        // A plan's run records such progress for each of its actions.
        let actions = status["lastProgressTimes"]
            .as_object()
            .into_iter()
            .flat_map(|all| all.values());
        let times = parts.map(|part| &part["endTime"]).chain(actions);
        let ends = times.filter_map(|time| text(time).parse().ok());
        Self {
            last_progress: ends.chain(copy.as_ref().map(Progress::last_progress)).max(),
            is_syncing: items(&status["conditions"])
                .any(|it| it["type"] == SYNCING && it["status"] == "True"),
            copy: copy.filter(|it| !it.is_complete()),
        }
    }

    /// Puts the bytes done and the time left before a message, unless the operator has written them there.
    pub fn add_to(&self, message: &mut Option<String>) {
        let Some(done) = self.copy.as_ref().map(Progress::to_string) else {
            return;
        };
        let rest = message.as_deref().unwrap_or_default();
        if !rest.contains(&done) {
            *message = Some(format!("Done: {done}. {rest}").trim_end().into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_copy_is_shown_once() {
        let shown = |done: i64| {
            let progress = json!({"bytesDone": done, "bytesTotal": 9, "secondsLeft": 600, "lastProgressTime": "2026-01-01T00:00:00Z"});
            let work = Work::of(&json!({"status": {"progress": progress}}));
            let mut message = Some("Syncing.".to_owned());
            work.add_to(&mut message);
            work.add_to(&mut message);
            message.unwrap()
        };
        assert_eq!(shown(3).matches("about 10 min left").count(), 1);
        assert_eq!(shown(9), "Syncing.");
    }
}
