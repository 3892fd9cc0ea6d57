//! `spec.recoveryPoints` of a group, parsed.

use farshore_common::retention::Retention;
use farshore_common::schedule::{self, Schedule};
use farshore_common::time;
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::recovery_points::PointSettings;
use jiff::SignedDuration;

use crate::hub_copy;

const SCHEDULE: &str = "spec.recoveryPoints.schedule";
const RETENTION: &str = "spec.recoveryPoints.retention";
const THINNING: &str = "spec.recoveryPoints.thinning";
const LONGEST: SignedDuration = SignedDuration::from_hours(10 * 365 * 24);

/// Valid settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// When points are taken.
    pub schedule: Schedule,
    /// How long each is kept.
    pub retention: Retention,
}

impl Settings {
    /// An error has the path of the field, and a message that begins with it.
    pub fn parse(given: &PointSettings) -> Result<Self, (&'static str, String)> {
        let schedule = Schedule::parse(&given.schedule, None)
            .map_err(|why| (SCHEDULE, format!("{SCHEDULE}: {why}")))?;
        let length =
            parse_retention(RETENTION, &given.retention).map_err(|why| (RETENTION, why))?;
        let retention = Retention::new(length, given.thinning.as_ref())
            .map_err(|why| (THINNING, format!("{THINNING}.{why}")))?;
        Ok(Self {
            schedule,
            retention,
        })
    }

    /// The settings in a mirror's copy of the hub's group. The hub reports invalid ones.
    pub fn of_mirror(mirror: &ProtectionGroup) -> Option<Self> {
        let copy = hub_copy::read(&mirror.metadata)?;
        let given: PointSettings =
            serde_json::from_value(copy["spec"]["recoveryPoints"].clone()).ok()?;
        Self::parse(&given).ok()
    }

    /// What is valid in `given`, from which these were parsed, but is probably not meant.
    pub fn warnings(&self, given: &PointSettings) -> Vec<String> {
        let step =
            schedule::oversized_step(&given.schedule).map(|why| format!("{SCHEDULE}: {why}"));
        let short = self.schedule.short_retention(RETENTION, &given.retention);
        let short = short.map(|fact| format!("{fact}, so at times only the newest point is kept"));
        step.into_iter().chain(short).collect()
    }
}

/// Reads the retention in a field or an annotation.
pub(super) fn parse_retention(path: &str, text: &str) -> Result<SignedDuration, String> {
    let length = time::signed_duration(text).map_err(|why| why.in_field(path, text))?;
    if length.is_zero() || length > LONGEST {
        return Err(format!(
            "{path} is {text:?}: expected more than zero and at most 3650d, such as 48h or 30d"
        ));
    }
    Ok(length)
}

/// How long a point may take, from the last turn of one of its VMs. Waiting in the queue does not count.
pub(super) const TIMEOUT: SignedDuration = SignedDuration::from_mins(4);

#[cfg(test)]
mod tests {
    use farshore_site_recovery_api::zone_settings::annotations::HUB_COPY;
    use serde_json::{from_value, json};

    use super::*;

    fn given(schedule: &str, retention: &str) -> PointSettings {
        from_value(json!({"schedule": schedule, "retention": retention})).unwrap()
    }

    #[test]
    fn a_site_keeps_points_for_days() {
        let mut group = ProtectionGroup::new("g", from_value(json!({"members": []})).unwrap());
        group.spec.recovery_points = Some(given("@every 1d", "30d"));
        let copy = hub_copy::of_group(&group).unwrap();
        assert!(
            copy.contains("720h") && copy.contains("@every 24h"),
            "{copy}"
        );
        group.metadata.annotations = Some([(HUB_COPY.into(), copy)].into());
        let on_site = Settings::of_mirror(&group).unwrap();
        assert_eq!(on_site.retention.length().as_hours(), 720);
    }

    #[test]
    fn a_short_retention_and_an_oversized_step_each_get_a_warning() {
        let all = [
            given("@every 4h", "4h"),
            given("@every 4h", "1m"),
            given("*/90 * * * *", "1m"),
        ];
        assert_eq!(
            all.map(|it| Settings::parse(&it).unwrap().warnings(&it).len()),
            [0, 1, 2]
        );
    }
}
