//! What may be wrong with a standby although its last syncs have succeeded.

use farshore_common::doubt::{Doubt, Kind};
use farshore_common::{Problem, meta};
use farshore_testudo_api::instance::DEFAULT_SCHEDULE;
use farshore_testudo_api::policy::DisasterPolicy;
use farshore_testudo_api::sync::SyncStatus;
use jiff::Timestamp;

use super::{Observed, SyncView};
use crate::location::{HOOKS_WAIT_SINCE, version};
use crate::schedule::Schedule;
use crate::sync::last::{was_cloned_in_use, was_live};
use crate::volumes::{claim_name, claim_path, have_run};

/// How many scheduled runs may pass before the standby counts as outdated.
const MISSED_RUNS: usize = 3;

pub(super) fn of(seen: &Observed, now: Timestamp) -> Vec<Doubt> {
    let missed = |sync: &SyncView| missed_syncs(sync, seen.policy(sync.part).ok()?, now);
    // One consent covers both syncs, and the data matters more.
    let missed = missed(&seen.syncs.data).or_else(|| missed(&seen.syncs.resources));
    let mut doubts = live_copies(&seen.syncs.data.status, seen.velero_version.as_deref());
    doubts.extend(separate_snapshots(&seen.syncs.data.status));
    doubts.extend(missed);
    doubts
}

/// The PVCs that were read while their pod ran. A hook speaks only for the volumes of its own pod.
fn live_copies(data: &SyncStatus, velero: Option<&str>) -> Vec<Doubt> {
    let ends_early = velero
        .and_then(version)
        .is_some_and(|it| it < HOOKS_WAIT_SINCE);
    let hooks = (data.last_success.as_ref()).and_then(|run| run.backup_hook_status.as_ref());
    let live = data.volumes.iter().filter(|it| was_live(it));
    live.filter(|it| ends_early || !(it.backup_hook && have_run(hooks)))
        .map(|volume| {
            let fact = format!(
                "A database in {} can be corrupt on the standby",
                claim_name(volume)
            );
            let advice = if ends_early && volume.backup_hook {
                "Upgrade Velero: before 1.15.1, it runs post hooks before the copy"
            } else {
                "Use storage with snapshots, or give that pod a backup hook"
            };
            let problem =
                Problem::new(fact, "its files are copied while its pod runs").advise(advice);
            Doubt::new(Kind::LiveCopy, claim_path(volume), problem)
        })
        .collect()
}

/// The PVCs that share a pod. It writes between their snapshots, so a database's data and its log may not match.
fn separate_snapshots(data: &SyncStatus) -> Vec<Doubt> {
    let cloned = Vec::from_iter(data.volumes.iter().filter(|it| was_cloned_in_use(it)));
    let mut doubts = Vec::new();
    for volume in &cloned {
        let mut siblings = cloned.iter().filter(|it| it.pvc != volume.pvc);
        if siblings.any(|it| it.namespace == volume.namespace && it.pod == volume.pod) {
            let fact = format!(
                "A database in {} can be corrupt on the standby",
                claim_name(volume)
            );
            let problem =
                Problem::new(fact, "its pod's PVCs have snapshots from different moments")
                    .advise("Keep it on one PVC, or give that pod a backup hook");
            doubts.push(Doubt::new(Kind::LiveCopy, claim_path(volume), problem));
        }
    }
    doubts
}

/// The schedule of a disabled policy counts too. The runs that fall due during a run are skipped by design, and do not.
fn missed_syncs(sync: &SyncView, policy: Option<&DisasterPolicy>, now: Timestamp) -> Option<Doubt> {
    let schedule = match policy {
        Some(policy) => Schedule::parse(&policy.spec.schedule, policy.spec.time_zone.as_deref()),
        None => Schedule::parse(DEFAULT_SCHEDULE, None),
    };
    let schedule = schedule.ok()?;
    let synced = sync
        .status
        .last_success
        .as_ref()?
        .completion_time
        .as_ref()?;
    let limit = (0..MISSED_RUNS).try_fold(synced.0, |after, _| schedule.next(after))?;
    let until = sync.status.run.as_ref().map_or(now, |run| run.start_time.0);
    if until < limit {
        return None;
    }
    let (cause, advice) = match policy.filter(|it| it.spec.schedule_at(now).is_none()) {
        Some(policy) => (
            format!(
                "DisasterPolicy {} is disabled",
                meta::name(&policy.metadata)
            ),
            "Enable it",
        ),
        None if sync.paused => ("it is paused".into(), "Create a resume operation"),
        None => ("no run has succeeded since".into(), "Check its status"),
    };
    let fact = format!(
        "{sync} has missed at least {MISSED_RUNS} runs after {}",
        synced.0
    );
    let problem = Problem::new(fact, cause).advise(advice);
    Some(Doubt::new(Kind::MissedSyncs, "", problem))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::Syncs;
    use super::*;
    use crate::typed;

    fn minute(n: i64) -> Timestamp {
        Timestamp::from_second(n * 60).unwrap()
    }

    /// A DataSync whose last success ended in the first minute.
    fn synced() -> SyncView {
        let mut sync = Syncs::of("shop", None, None).data;
        sync.status.last_success = typed(json!({
            "trigger": "Initial", "sourceCluster": "east", "targetCluster": "west", "storageRepository": "s3",
            "startTime": minute(0), "backupTime": minute(0), "completionTime": minute(1),
        }));
        sync
    }

    #[test]
    fn three_missed_runs_are_a_doubt_unless_a_long_run_has_skipped_them() {
        let mut sync = synced();
        assert_eq!(missed_syncs(&sync, None, minute(44)), None);
        assert!(missed_syncs(&sync, None, minute(45)).is_some());
        for (started, is_doubted) in [(15, false), (50, true)] {
            let mut run = sync.status.last_success.clone().unwrap();
            run.start_time.0 = minute(started);
            sync.status.run = Some(run);
            assert_eq!(missed_syncs(&sync, None, minute(90)).is_some(), is_doubted);
        }
    }

    #[test]
    fn a_live_copy_is_a_doubt_unless_its_own_hook_has_run() {
        let volume = |pvc: &str, pod: &str, has_hook: bool| json!({"namespace": "shop", "pvc": pvc, "state": "Verified", "pod": pod, "backupHook": has_hook});
        let mut data = synced().status;
        data.volumes = typed([
            volume("uploads", "web-1", true),
            volume("tables", "db-0", false),
            volume("cloned", "snapshot-1-cloned", false),
            volume("idle", "sync-idle-1-idle", false),
        ]);
        let doubted = |data: &SyncStatus| {
            Vec::from_iter(
                live_copies(data, Some("v1.15.1"))
                    .into_iter()
                    .map(|it| it.subject),
            )
        };
        assert_eq!(doubted(&data), ["shop/uploads", "shop/tables"]);
        data.last_success.as_mut().unwrap().backup_hook_status =
            typed(json!({"hooksAttempted": 1}));
        assert_eq!(doubted(&data), ["shop/tables"]);
        assert_eq!(live_copies(&data, Some("v1.15.0")).len(), 2);
    }

    #[test]
    fn snapshots_are_a_doubt_only_if_one_running_pod_has_several() {
        let mut data = synced().status;
        let volumes = [
            ("data", "snapshot-6b393b3a-data"),
            ("log", "snapshot-6b393b3a-data"),
            ("uploads", "snapshot-6b393b3a-uploads"),
            ("old", "snapshot-idle-6b393b3a-old"),
            ("older", "snapshot-idle-6b393b3a-old"),
            ("own", "snapshot-service-0"),
        ];
        data.volumes = typed(volumes.map(
            |(pvc, pod)| json!({"namespace": "shop", "pvc": pvc, "state": "Verified", "pod": pod}),
        ));
        let subjects = |doubts: Vec<Doubt>| Vec::from_iter(doubts.into_iter().map(|it| it.subject));
        assert_eq!(
            subjects(separate_snapshots(&data)),
            ["shop/data", "shop/log"]
        );
        assert_eq!(subjects(live_copies(&data, None)), ["shop/own"]);
    }

    #[test]
    fn a_disabled_policy_misses_its_runs() {
        let spec = json!({"type": "DataSync", "schedule": "@hourly", "state": "Disabled"});
        let policy = DisasterPolicy::new("hourly", typed(spec));
        assert_eq!(missed_syncs(&synced(), Some(&policy), minute(179)), None);
        let doubt = missed_syncs(&synced(), Some(&policy), minute(180)).unwrap();
        assert!(doubt.problem.to_string().contains("hourly is disabled"));
    }
}
