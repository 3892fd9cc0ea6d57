//! Recovery points, as the hub object of each engine lists them in `status.recoveryPoints`.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};

/// An earlier state of a workload that can be tested and restored.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Point {
    /// Its name, unique within the workload.
    pub name: String,
    /// When its data began to be taken. A point of production has every write from before this time.
    pub time: Time,
    /// It holds no write from after this time, which the tools show as its time. By default, `time`.
    pub completed_at: Option<Time>,
    /// Why it was taken.
    pub reason: PointReason,
    /// The cluster on which it can be tested and restored.
    pub site: String,
    /// Whether all members of the workload are from one moment.
    #[serde(default)]
    pub one_moment: bool,
    /// Whether it lacks some members of the workload.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    /// When a test last verified it.
    pub verified_at: Option<Time>,
}

crate::string_enum! {
    /// Why a point was taken. Requested is a point on demand. BeforeDiscard holds the side of a split brain that was discarded.
    pub enum PointReason {
        Scheduled = "Scheduled", Requested = "Requested", BeforeResync = "BeforeResync", BeforeDiscard = "BeforeDiscard", BeforeRestore = "BeforeRestore",
    }
}

impl Point {
    /// A complete point that is not verified, and not from one moment.
    pub fn new(name: &str, time: Timestamp, reason: PointReason, site: &str) -> Self {
        Self {
            name: name.into(),
            time: crate::meta::time(time),
            completed_at: None,
            reason,
            site: site.into(),
            one_moment: false,
            partial: false,
            verified_at: None,
        }
    }

    /// The time after which it holds no write. This is the time to show: users choose a point to get behind some damage.
    /// What a restore discards counts from `time`.
    pub fn end(&self) -> Timestamp {
        self.completed_at.as_ref().unwrap_or(&self.time).0
    }

    /// Whether it shows all of production at its time. A disconnected replica is older than that, or has diverged.
    pub fn shows_production(&self) -> bool {
        !self.partial
            && matches!(
                self.reason,
                PointReason::Scheduled | PointReason::Requested | PointReason::BeforeRestore
            )
    }
}

/// The newest point that shows production and holds no write from after `time`. Other points are used only by name.
pub fn newest_before<'a>(
    points: impl IntoIterator<Item = &'a Point>,
    time: Timestamp,
) -> Option<&'a Point> {
    let fit = points
        .into_iter()
        .filter(|p| p.shows_production() && p.end() <= time);
    fit.max_by_key(|&p| (p.time.0, &p.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_selects_the_newest_point_of_production_that_had_ended_by_then() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let point = |name, second| Point::new(name, at(second), PointReason::Scheduled, "west");
        let all = [
            Point {
                completed_at: Some(Time(at(30))),
                ..point("slow", 20)
            },
            point("first", 10),
            Point {
                partial: true,
                ..point("partial", 40)
            },
            Point {
                reason: PointReason::BeforeDiscard,
                ..point("diverged", 50)
            },
        ];
        let found = [9, 29, 30, 60].map(|s| newest_before(&all, at(s)).map(|p| p.name.as_str()));
        assert_eq!(found, [None, Some("first"), Some("slow"), Some("slow")]);
    }
}
