//! What a user is told who gives a group a witness.

use super::CALM;
use crate::points::preview::Preview;

/// The share of time above which scheduled holds make an automatic failover unreliable.
const MOST_DISARMED: f64 = 0.02;

/// The warnings for new settings. `points` is the preview of the group's recovery points.
pub fn warnings(is_new: bool, points: Option<&Preview>) -> Vec<String> {
    let mut all = Vec::new();
    if is_new {
        all.push("spec.witness pauses the guests while their standby is lost, until the hub releases them. If the hub and the standby are both lost, they stay paused until you act".into());
    }
    if let Some(points) = points.filter(|it| it.held_seconds > 0) {
        let disarmed = points.held_seconds + CALM.as_secs();
        let share = (points.held_share * disarmed as f64 / points.held_seconds as f64).min(1.0);
        // Also with `failover: Manual`, which an automatic plan needs.
        if share > MOST_DISARMED {
            all.push(format!(
                "each recovery point disarms the witness for about {disarmed} s, which is {:.0} % of the time. A site that is lost then is not failed over automatically. Take points less often, or use a VolumeGroupSnapshotClass",
                100.0 * share
            ));
        }
    }
    all
}
