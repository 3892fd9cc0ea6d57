//! What a schedule of recovery points will cost, and whether a site can keep it.

use std::collections::BTreeMap;

use farshore_common::progress::rounded;
use farshore_common::retention::{self, MOST_POINTS, Retention};
use farshore_common::{meta, words};
use farshore_site_recovery_api::recovery_points::PointCosts;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest};
use serde::Serialize;

use super::queue::WINDOW;
use super::settings::Settings;

/// The snapshot controller sends nine requests for a snapshot, and five a second by default.
const SNAPSHOT_SECONDS: f64 = 1.8;
/// With an estimated three more for its deletion.
const LIFE_SECONDS: f64 = 2.4;
/// The time to disconnect, and to notice that the snapshots are cut.
const HOLD_OVERHEAD_SECONDS: f64 = 1.0;
/// A larger share of time without replication gets a warning.
const MOST_HELD: f64 = 0.1;

/// The figures assume a snapshot controller with its default rate limit.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Preview {
    /// How many points are kept.
    pub kept: usize,
    /// How long each point holds the replication of a VM with several disks.
    pub held_seconds: i64,
    /// The share of time that this is, from 0 to 1.
    pub held_share: f64,
    /// The time from the snapshots of the group's first VM to those of its last.
    pub spread_seconds: i64,
    /// The share of the snapshot controller's time that all groups of the site need. Above 1, points are late.
    pub site_share: f64,
    /// What the site or its storage cannot keep, without a final period.
    pub warnings: Vec<String>,
    #[serde(skip)]
    retention: Retention,
    #[serde(skip)]
    knows_storage: bool,
}

impl Preview {
    /// The preview of these settings.
    pub fn new(settings: &Settings, costs: &PointCosts) -> Self {
        let (schedule, retention) = (&settings.schedule, settings.retention);
        let interval = retention::interval(schedule);
        let every = retention::short(interval);
        let (limit, cause) = limit(Some(costs));
        let mut warnings = Vec::from_iter(retention.beyond_limit(schedule, limit, &cause));

        let site_share = load(settings, costs.snapshots) + costs.other_load_percent as f64 / 100.0;
        let all = costs.snapshots + costs.other_snapshots;
        let advice = "Take points less often, or raise the snapshot controller's --kube-api-qps";
        if site_share > 1.0 {
            warnings.push(format!(
                "{} every {every}, at {LIFE_SECONDS} s to take and delete each, and {} % for other groups need {:.0} % of the time of a snapshot controller with its default rate limit, so points will be late. {advice}",
                words::count(costs.snapshots as usize, "snapshot"),
                costs.other_load_percent,
                100.0 * site_share
            ));
        } else if round_seconds(costs) > interval.as_secs() {
            warnings.push(format!(
                "when all groups of the site are due, their {all} snapshots take {} at {SNAPSHOT_SECONDS} s each, which is longer than {every}, so some points will be late. {advice}",
                rounded(round_seconds(costs))
            ));
        }

        let held = match costs.held_disks {
            0 => 0.0,
            disks => {
                all.min(WINDOW as i64).max(disks) as f64 * SNAPSHOT_SECONDS + HOLD_OVERHEAD_SECONDS
            }
        };
        let held_share = (held / interval.as_secs_f64()).min(1.0);
        if held_share > MOST_HELD {
            warnings.push(format!(
                "a hold of about {held:.0} s every {every} leaves VMs with several disks without replication for {:.0} % of the time. Take points less often, or add a VolumeGroupSnapshotClass",
                100.0 * held_share
            ));
        }
        let after_first = costs.snapshots - costs.snapshots / costs.vms.max(1);
        Self {
            kept: retention.count(schedule).min(limit),
            held_seconds: held.round() as i64,
            held_share,
            spread_seconds: (after_first as f64 * SNAPSHOT_SECONDS).round() as i64,
            site_share,
            warnings,
            retention,
            knows_storage: costs.limit.is_some(),
        }
    }

    /// The figures, in a sentence each.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![format!(
            "Keeps about {}: {}.",
            words::count(self.kept, "point"),
            self.retention
        )];
        lines.push(match self.held_seconds {
            0 => "Replication is never held.".into(),
            seconds => format!(
                "Each point holds the replication of a VM with several disks for about {seconds} s: {} of the time.",
                percent(self.held_share)
            ),
        });
        if self.spread_seconds > 0 {
            lines.push(format!(
                "The VMs of a point are up to {} apart.",
                rounded(self.spread_seconds)
            ));
        }
        lines.push(format!(
            "The site's snapshot controller is busy for {} of the time.",
            percent(self.site_share)
        ));
        if !self.knows_storage {
            lines.push(
                "The site checks its storage for limits and group snapshots with the first point."
                    .into(),
            );
        }
        lines
    }
}

fn percent(share: f64) -> String {
    format!("{:.1} %", (100.0 * share).max(0.1))
}

/// The most points of a group, and the cause: what its site has found, or else the limit of every site.
pub(super) fn limit(costs: Option<&PointCosts>) -> (usize, String) {
    match costs {
        Some(PointCosts {
            limit: Some(limit),
            limit_cause,
            ..
        }) => (*limit as usize, limit_cause.clone()),
        _ => (
            MOST_POINTS,
            format!("a site keeps at most {MOST_POINTS} of a group"),
        ),
    }
}

/// How long the site needs if all its groups are due at once.
pub(super) fn round_seconds(costs: &PointCosts) -> i64 {
    ((costs.snapshots + costs.other_snapshots) as f64 * SNAPSHOT_SECONDS) as i64
}

/// The share of the snapshot controller's time that a group needs.
pub(super) fn load(settings: &Settings, snapshots: i64) -> f64 {
    snapshots as f64 * LIFE_SECONDS / retention::interval(&settings.schedule).as_secs_f64()
}

/// The costs of a point as the hub knows them. What depends on the storage is known only once the site takes points.
pub fn estimate<'a>(
    group: &ProtectionGroup,
    all_groups: impl IntoIterator<Item = &'a ProtectionGroup>,
    requests: impl IntoIterator<Item = &'a ProtectionRequest>,
) -> PointCosts {
    let home = &group.metadata.namespace;
    let requests = Vec::from_iter(
        requests
            .into_iter()
            .filter(|it| it.metadata.namespace == *home),
    );
    let by_name = BTreeMap::from_iter(requests.iter().map(|&it| (meta::name(&it.metadata), it)));
    let by_vm = BTreeMap::from_iter(requests.iter().map(|&it| (it.vm(), it)));
    let members = |group: &ProtectionGroup| {
        Vec::from_iter(group.spec.members.iter().filter_map(|member| {
            match &member.protection_request_ref {
                Some(name) => by_name.get(name.as_str()).copied(),
                None => by_vm.get(member.vm_ref.as_ref()?).copied(),
            }
        }))
    };
    let disks = |request: &&ProtectionRequest| request.volumes().len().max(1) as i64;
    let own = members(group);
    let mut costs = group
        .status
        .as_ref()
        .and_then(|it| it.point_costs.clone())
        .unwrap_or_default();
    (costs.vms, costs.snapshots) = (own.len() as i64, own.iter().map(disks).sum());
    if costs.limit.is_none() {
        costs.held_disks = own.iter().map(disks).filter(|n| *n > 1).max().unwrap_or(0);
    }
    let primary = own.first().map(|it| &it.spec.source_cluster);
    let (mut other_snapshots, mut other_load) = (0, 0.0);
    for other in all_groups {
        if other.metadata.namespace == *home
            && other.metadata.name != group.metadata.name
            && let Some(Ok(settings)) = other.spec.recovery_points.as_ref().map(Settings::parse)
        {
            let mut members = members(other);
            members.retain(|it| Some(&it.spec.source_cluster) == primary);
            let snapshots: i64 = members.iter().map(disks).sum();
            other_snapshots += snapshots;
            other_load += load(&settings, snapshots);
        }
    }
    (costs.other_snapshots, costs.other_load_percent) =
        (other_snapshots, (100.0 * other_load) as i64);
    costs
}

#[cfg(test)]
mod tests {
    use farshore_site_recovery_api::recovery_points::PointSettings;

    use super::*;

    #[test]
    fn a_schedule_that_cannot_be_kept_is_named_with_its_arithmetic() {
        let mut costs = PointCosts::default();
        (costs.vms, costs.snapshots, costs.held_disks) = (5, 10, 2);
        (costs.other_snapshots, costs.other_load_percent) = (390, 26);
        let preview = |schedule: &str, retention: &str| {
            Preview::new(
                &Settings::parse(&PointSettings::new(schedule, retention)).unwrap(),
                &costs,
            )
        };
        let fits = preview("@hourly", "48h");
        assert_eq!(
            (
                fits.kept,
                fits.held_seconds,
                fits.spread_seconds,
                fits.warnings.len()
            ),
            (48, 10, 14, 0)
        );
        for (schedule, retention, fact) in [
            (
                "@every 1h",
                "30d",
                "makes 720 points, but a site keeps at most 500",
            ),
            ("@every 5m", "1d", "400 snapshots take 12 min"),
            ("@every 30s", "1h", "need 106 % of the time"),
            ("@every 1m", "1h", "without replication for 17 %"),
        ] {
            let warnings = preview(schedule, retention).warnings.join("\n");
            assert!(warnings.contains(fact), "{warnings}");
        }
    }
}
