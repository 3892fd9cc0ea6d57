//! The recovery points of a deleted instance. They stay until they expire, and a new instance of that name lists them again.

use farshore_common::points::{Point, PointReason};
use farshore_common::{Note, meta, words};
use farshore_testudo_api::instance::{DisasterInstance, DisasterInstanceStatus};
use farshore_testudo_api::names;
use farshore_testudo_api::operation::RoleStatus;
use farshore_testudo_api::points::{KeptPoint, PointClaims, retention};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};

use super::Syncs;
use super::points::{GRACE, point_name, record_claims};
use crate::app_backup::Backup;
use crate::app_backup::manifests::list_command;

/// When Velero expires a backup that has no ttl.
const VELERO_TTL: SignedDuration = SignedDuration::from_hours(30 * 24);

/// What the hub remembers of a deleted instance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Orphans {
    pub instance: String,
    pub roles: RoleStatus,
    deleted: Time,
    /// Whether its backups have the long ttl of points. Velero expires all others by itself.
    has_long_ttl: bool,
    /// Oldest first.
    points: Vec<KeptPoint>,
    claims: Vec<PointClaims>,
}

impl Orphans {
    /// None if the instance has no backup to keep.
    pub fn of(instance: &DisasterInstance, syncs: &Syncs, now: Timestamp) -> Option<Self> {
        let (spec, stored) = (&instance.spec, instance.status.as_ref()?);
        let (primary, secondary) = instance.roles()?;
        let mut points = stored.recovery_points.clone();
        let mut claims = stored.recovery_point_claims.clone();
        let has_long_ttl =
            spec.recovery_points.is_some() || points.iter().any(|it| it.keep_until.is_none());
        let settings = spec.recovery_points.clone().unwrap_or_default();
        let length = retention(&settings, None).map_or(VELERO_TTL, |it| it.length());
        for point in points.iter_mut().filter(|it| !is_undo_point(it)) {
            let on_demand = stored.on_demand_points.get(&point.summary.name).cloned();
            let own = point.keep_until.take().max(on_demand);
            point.keep_until = own.max(Some(meta::time(now + length)));
        }
        // The next instance may sync an application that was recreated empty. This backup then has the only data.
        if let Some(mut last) = last_sync(instance, syncs)
            && points.iter().all(|it| !has_same_data(it, &last))
        {
            let until = if has_long_ttl {
                now + length
            } else {
                last.summary.time.0 + VELERO_TTL
            };
            last.keep_until = Some(meta::time(until));
            record_claims(&mut claims, &last.summary.name, &syncs.data.status.volumes);
            points.push(last);
            points.sort_by_key(|it| it.summary.time.0);
        }
        if points.is_empty() {
            return None;
        }
        Some(Self {
            instance: meta::name(&instance.metadata).into(),
            roles: RoleStatus {
                primary_cluster: primary.into(),
                secondary_cluster: secondary.into(),
                standby_lock: instance.standby_lock(),
            },
            deleted: meta::time(now),
            has_long_ttl,
            points,
            claims,
        })
    }

    /// The event at the deletion.
    pub fn note(&self) -> Note {
        let message = format!(
            "The deletion keeps {}. To use them, create an instance named {} again. List the backups on either cluster. Run: {}",
            words::count(self.points.len(), "recovery point"),
            self.instance,
            list_command(&self.app_backups())
        );
        Note::normal("PointsKept", message)
    }

    /// The names of the AppBackups that the instance's syncs had.
    pub fn app_backups(&self) -> [String; 2] {
        [
            names::data_backup(&names::data_sync(&self.instance)),
            names::resource_backup(&names::resource_sync(&self.instance)),
        ]
    }

    /// Adds the points to the status of a new instance. One that has expired gets time to be restored.
    pub fn hand_over(&self, status: &mut DisasterInstanceStatus, now: Timestamp) {
        if !(status.recovery_points.is_empty() && status.lost_recovery_points.is_empty()) {
            return;
        }
        status.recovery_points.clone_from(&self.points);
        status.recovery_point_claims.clone_from(&self.claims);
        for point in (status.recovery_points.iter_mut()).filter(|it| !is_undo_point(it)) {
            point.keep_until = point.keep_until.take().max(Some(meta::time(now + GRACE)));
        }
    }

    /// The record without the points that have expired, if any has. Testudo never deletes the last backup.
    pub fn after_expiry(&self, now: Timestamp) -> Option<Self> {
        let last = self.points.iter().rfind(|it| !is_undo_point(it));
        let mut next = self.clone();
        next.points.retain(|point| {
            point.keep_until.as_ref().is_some_and(|until| now < until.0)
                || (self.has_long_ttl && Some(point) == last)
        });
        (next != *self).then_some(next)
    }

    pub fn is_empty(&self) -> bool {
        self.points.is_empty()
    }

    /// Whether Testudo deletes a backup of the instance's syncs, now that only these points are left.
    pub fn is_surplus(&self, backup: &Backup) -> bool {
        let is_of = |point: &KeptPoint| {
            point.resource_backup == backup.name()
                || point.data_backup.as_deref() == Some(backup.name())
        };
        self.has_long_ttl
            && backup.metadata.creation_timestamp.as_ref() <= Some(&self.deleted)
            && !self.points.iter().any(is_of)
    }
}

fn is_undo_point(point: &KeptPoint) -> bool {
    point.summary.reason == PointReason::BeforeDiscard
}

fn has_same_data(listed: &KeptPoint, last: &KeptPoint) -> bool {
    listed.summary.name == last.summary.name
        || (last.data_backup.is_some() && listed.data_backup == last.data_backup)
}

/// The backups that the standby was last synced from, as a point.
fn last_sync(instance: &DisasterInstance, syncs: &Syncs) -> Option<KeptPoint> {
    let data = syncs.data.status.last_success.as_ref()?;
    let resources = syncs.resources.status.last_success.as_ref()?;
    let leading = syncs.leading().status.last_success.as_ref()?;
    // A point has one place for both of its backups.
    if leading.source_cluster != resources.source_cluster
        || leading.storage_repository != resources.storage_repository
    {
        return None;
    }
    let time = leading.backup_time.0;
    let mut summary = Point::new(&point_name(time), time, PointReason::Scheduled, "");
    summary.completed_at = (leading.completion_time.clone()).max(resources.completion_time.clone());
    Some(KeptPoint {
        summary,
        source_cluster: leading.source_cluster.clone(),
        storage_repository: leading.storage_repository.clone(),
        data_backup: data.backup_name.clone(),
        resource_backup: resources.backup_name.clone()?,
        resource_time: resources.backup_time.clone(),
        scope_hash: instance.status.as_ref()?.scope_hash.clone(),
        keep_until: None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::typed;

    #[test]
    fn points_stay_for_their_retention_or_their_own_and_the_last_one_for_ever() {
        let day = |n: i64| Timestamp::from_second(n * 24 * 3600).unwrap();
        let point = |name: &str, n: i64| {
            json!({
                "name": name, "time": day(n), "reason": "Scheduled", "site": "west", "sourceCluster": "east",
                "storageRepository": "s", "resourceBackup": name, "resourceTime": day(n),
            })
        };
        let instance: DisasterInstance = typed(json!({
            "metadata": {"name": "shop"},
            "spec": {"config": "c", "recoveryPoints": {"retention": "30d"}},
            "status": {
                "primaryCluster": "east", "secondaryCluster": "west", "onDemandPoints": {"wanted": day(90)},
                "recoveryPoints": [point("wanted", 1), point("plain", 2), point("last", 3)],
            },
        }));
        let orphans = Orphans::of(&instance, &Syncs::of("shop", None, None), day(10)).unwrap();
        assert_eq!(orphans.after_expiry(day(39)), None);
        for (n, expected) in [(40, &["plain"][..]), (9999, &["wanted", "plain"][..])] {
            let left = orphans.after_expiry(day(n)).unwrap();
            let mut deleted = vec!["wanted", "plain", "last"];
            deleted.retain(|name| left.is_surplus(&typed(json!({"metadata": {"name": name}}))));
            assert_eq!(deleted, expected);
        }
    }
}
