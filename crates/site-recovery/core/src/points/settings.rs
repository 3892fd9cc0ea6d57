//! `spec.recoveryPoints` of a group, parsed.

use farshore_common::schedule::{self, Schedule};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::recovery_points::PointSettings;
use jiff::SignedDuration;

use crate::hub_copy;

const LONGEST: SignedDuration = SignedDuration::from_hours(10 * 365 * 24);

/// Valid settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// When points are taken.
    pub schedule: Schedule,
    /// How long each is kept.
    pub retention: SignedDuration,
}

impl Settings {
    /// An error has the path of the field, and a message that begins with it.
    pub fn parse(given: &PointSettings) -> Result<Self, (&'static str, String)> {
        let invalid = |field: &'static str, why: String| (field, format!("{field}: {why}"));
        let schedule = Schedule::parse(&given.schedule, None)
            .map_err(|why| invalid("spec.recoveryPoints.schedule", why))?;
        let retention = schedule::duration(&given.retention)
            .and_then(|it| SignedDuration::try_from(it).ok())
            .filter(|it| it.is_positive() && *it <= LONGEST);
        let retention = retention.ok_or_else(|| {
            let why = format!(
                "{:?} is not a positive duration of at most 10 years in h, m or s, such as \"48h\"",
                given.retention
            );
            invalid("spec.recoveryPoints.retention", why)
        })?;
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
}

/// How long a point of so many VMs may take.
pub(super) fn timeout(vms: usize) -> SignedDuration {
    SignedDuration::from_secs(240 + vms as i64)
}
