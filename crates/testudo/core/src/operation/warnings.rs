//! Warning conditions of an operation that completes.

use farshore_common::inventory::OBJECTS_NOT_CARRIED;
use farshore_common::{conditions, words};
use farshore_testudo_api::app_restore::Volume;
use farshore_testudo_api::operation::DisasterOperationStatus;
use farshore_testudo_api::operation::condition::{
    AUTOMATION_NOT_RELEASED, LOSSLESS, MIXED_RECOVERY_POINTS, RESTORE_HOOKS, SOURCE_FENCED,
    STANDBY_DIFFERS, TARGET_FENCED, VOLUMES_LEFT_BEHIND, WORKLOADS_NOT_STARTED,
};
use farshore_testudo_api::sync::condition::VOLUMES_SKIPPED;
use farshore_testudo_api::sync::reason::VOLUMES_NOT_BACKED_UP;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::step::Step;
use super::{Decision, Observed};
use crate::recoverable::STANDBY_INCOMPLETE;
use crate::volumes::{claim_name, left_behind};

/// The conditions that warn, the gravest first.
pub(super) fn of(status: &DisasterOperationStatus) -> impl Iterator<Item = &Condition> {
    let get = |type_| conditions::get(&status.conditions, type_);
    let guarantees = [SOURCE_FENCED, TARGET_FENCED, LOSSLESS, RESTORE_HOOKS]
        .map(get)
        .into_iter()
        .flatten();
    let others = [
        WORKLOADS_NOT_STARTED,
        AUTOMATION_NOT_RELEASED,
        VOLUMES_LEFT_BEHIND,
        MIXED_RECOVERY_POINTS,
        STANDBY_DIFFERS,
        STANDBY_INCOMPLETE,
        OBJECTS_NOT_CARRIED,
    ]
    .map(get);
    guarantees
        .filter(|guarantee| guarantee.status != "True")
        .chain(others.into_iter().flatten())
}

/// Names what the operation neither starts nor waits for. A modifier rule may keep it stopped.
pub(super) fn of_unheld_owners(seen: &Observed, out: &mut Decision, now: Timestamp) {
    let message = format!(
        "The {} does not start {} on cluster {}. Start each there unless it runs, and list its kind in spec.holdKinds.",
        seen.operation.spec.operation_type,
        seen.unheld_owners.join(", "),
        out.status.target_cluster.as_deref().unwrap_or_default()
    );
    let type_ = WORKLOADS_NOT_STARTED;
    out.set(type_, true.into(), type_, &message, now);
}

impl Step<'_> {
    /// Says how the standby differs from the source at the recovery point.
    pub(super) fn warn_of_standby(&mut self) {
        let syncs = &self.seen.syncs;
        let volumes = || syncs.data.status.volumes.iter();
        let left = left_behind(&syncs.data.status.volumes);
        if !left.is_empty() {
            let message = format!(
                "The last sync did not copy {}. That data is only on cluster {}.",
                dated(&left),
                self.source.cluster
            );
            self.warn(VOLUMES_LEFT_BEHIND, VOLUMES_SKIPPED, message);
        }
        if let Some(point) = &self.out.status.recovery_point {
            let newer: Vec<_> = volumes()
                .filter(|v| v.backup_time.as_ref() > Some(point))
                .collect();
            if !newer.is_empty() {
                let message = format!(
                    "The volumes come from different backups: the last complete one is from {}, and a later one replaced {}. Check that they are consistent.",
                    words::moment(point.0),
                    dated(&newer)
                );
                self.warn(MIXED_RECOVERY_POINTS, VOLUMES_NOT_BACKED_UP, message);
            }
        }
        let found = Vec::from_iter(syncs.both().flat_map(|sync| sync.status.differences()));
        if let Some(first) = found.first() {
            let messages: Vec<_> = found.iter().map(|c| &*c.message).collect();
            self.warn(STANDBY_DIFFERS, &first.type_, messages.join(" "));
        }
    }

    /// A last sync may have copied what the one before it left.
    pub(super) fn forget_standby_warnings(&mut self) {
        for type_ in [VOLUMES_LEFT_BEHIND, MIXED_RECOVERY_POINTS, STANDBY_DIFFERS] {
            conditions::remove(&mut self.out.status.conditions, type_);
        }
    }

    pub(super) fn warn(&mut self, type_: &str, reason: &str, message: String) {
        self.report(type_, true.into(), reason, &message);
    }
}

fn dated(volumes: &[&Volume]) -> String {
    words::list_by(volumes, |volume| {
        let date = volume
            .backup_time
            .as_ref()
            .map(|at| format!(" (data from {})", words::moment(at.0)));
        claim_name(volume) + &date.unwrap_or_default()
    })
}
