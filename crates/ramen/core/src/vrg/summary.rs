//! The status of each PVC, and of all of them together.

use std::collections::BTreeMap;

use farshore_common::object::{annotation, label, name, namespace, path, text};
use farshore_common::words::{list, list_by};
use farshore_common::{Problem, conditions, quantity};
use farshore_ramen_api::conditions::{DATA_PROTECTED, DATA_READY, NOT_REPLICATED};
use farshore_ramen_api::meta::annotations::RESTORED;
use farshore_ramen_api::meta::labels::{
    GROUP_REPLICATION_ID, MAINTENANCE_MODES, REPLICATION_ID, STORAGE_ID,
};
use farshore_ramen_api::volsync::{CompletedSync, VolSyncPvc};
use farshore_ramen_api::vrg::{Identifier, ProtectedPvc};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::Pass;
use super::classify::ClassifiedPvc;
use super::verdict::Verdict;
use crate::kinds::VGR;
use crate::report::Report;
use crate::stored::Pvc;

// Ramen's design document prints these texts; they must not change.
const READY: &str = "PVC in the VolumeReplicationGroup is ready for use";
const VOUCHED: &str = "PVC in the VolumeReplicationGroup is data protected by storage provider";
const NONE_AS_SECONDARY: &str = "No PVCs are protected using Volsync scheme. PVC protection as secondary is complete, or no PVCs needed protection using VolumeReplication scheme";

/// One PVC and how far it is.
pub(super) struct PvcState {
    entry: ProtectedPvc,
    verdict: Verdict,
    /// What to do about the verdict, if anything.
    pub advice: &'static str,
}

/// What the status has said of a PVC.
pub(super) fn entry<'a>(pass: &'a Pass, claim: &Pvc) -> Option<&'a ProtectedPvc> {
    pass.status
        .protected_pvcs
        .iter()
        .find(|entry| entry.namespace == namespace(claim) && entry.name == name(claim))
}

/// Whether a PVC joined a group after that group's last sync began, and so is not part of that sync.
pub(super) fn joined_after_last_sync(pass: &Pass, claim: &Pvc, replication: &Value) -> bool {
    // A restored PVC has come from the other cluster, which has its data.
    if replication["kind"] != VGR.kind || !annotation(claim, RESTORED).is_empty() {
        return false;
    }
    let last = text(&replication["status"]["lastSyncTime"]).parse::<Timestamp>();
    let (Some(entry), Ok(last)) = (entry(pass, claim), last) else {
        return false;
    };
    // On a replicating primary this condition is False from the PVC's first entry on.
    let joined = conditions::get(&entry.conditions, DATA_PROTECTED);
    entry.last_sync_time.is_none()
        && joined.is_some_and(|it| it.status == "False" && last < it.last_transition_time.0)
}

/// The time up to which a failover keeps a PVC's writes, given the status of its replication.
fn recovery_point(pass: &Pass, claim: &Pvc, status: &Value) -> Option<Time> {
    let last = serde_json::from_value(status["lastSyncTime"].clone()).ok()?;
    match pass
        .status
        .rbd_syncs
        .iter()
        .find(|it| it.pvc == path(claim))
    {
        Some(syncs) => syncs.previous.clone(),
        None => Some(last),
    }
}

/// The size of those PVCs of a replication that wait for their first sync.
pub(super) fn unsynced_bytes(pass: &Pass, pvcs: &[&ClassifiedPvc], replication: &Value) -> i64 {
    let never_synced = replication["status"]["lastSyncTime"].is_null();
    pvcs.iter()
        .filter(|pvc| never_synced || joined_after_last_sync(pass, pvc.claim, replication))
        .filter_map(|pvc| {
            quantity::bytes(text(
                &pvc.claim.json()["spec"]["resources"]["requests"]["storage"],
            ))
        })
        .fold(0, i64::saturating_add)
}

impl PvcState {
    /// Of a PVC that is to be primary, with the counters of its replication.
    pub fn new(
        pass: &Pass,
        pvc: &ClassifiedPvc,
        verdict: Verdict,
        replication: Option<&Value>,
    ) -> Self {
        let identifier = |class: &Value, key| {
            let modes = label(class, MAINTENANCE_MODES)
                .split(',')
                .filter(|mode| !mode.is_empty())
                .map(Into::into)
                .collect();
            Some(Identifier {
                id: label(class, key).into(),
                modes,
            })
            .filter(|identifier| !identifier.id.is_empty())
        };
        let spec = &pvc.claim.spec;
        let status = replication
            .filter(|found| verdict.is_reached() && !joined_after_last_sync(pass, pvc.claim, found))
            .map_or(&Value::Null, |found| &found["status"]);
        let entry = ProtectedPvc {
            storage_class_name: name(pvc.storage).into(),
            csi_provisioner: text(&pvc.storage["provisioner"]).into(),
            storage_id: identifier(pvc.storage, STORAGE_ID),
            replication_id: match (pvc.class, pvc.group) {
                (Some(class), _) => identifier(class, REPLICATION_ID),
                (None, group) => {
                    group.and_then(|group| identifier(group.class, GROUP_REPLICATION_ID))
                }
            },
            access_modes: spec.access_modes.clone(),
            resources: serde_json::from_value(pvc.claim.json()["spec"]["resources"].take()).ok(),
            volume_mode: spec.volume_mode.clone(),
            last_sync_time: recovery_point(pass, pvc.claim, status),
            last_sync_duration: text(&status["lastSyncDuration"]).into(),
            last_sync_bytes: status["lastSyncBytes"].as_i64(),
            ..Self::held(pass, pvc.claim, verdict.clone()).entry
        };
        Self {
            entry,
            verdict,
            advice: "",
        }
    }

    /// Of a PVC that is no longer primary, or has no classes.
    pub fn held(pass: &Pass, claim: &Pvc, verdict: Verdict) -> Self {
        let entry = ProtectedPvc {
            namespace: namespace(claim).into(),
            name: name(claim).into(),
            storage_class_name: claim.class().into(),
            last_sync_time: None,
            last_sync_duration: String::new(),
            last_sync_bytes: None,
            ..entry(pass, claim).cloned().unwrap_or_default()
        };
        Self {
            entry,
            verdict,
            advice: "",
        }
    }

    /// Of a PVC that VolSync replicates. `last` is its last sync, with the duration.
    pub fn copied(
        pass: &Pass,
        pvc: &VolSyncPvc,
        verdict: Verdict,
        last: Option<(&CompletedSync, &str)>,
    ) -> Self {
        let mut all = pass.status.protected_pvcs.iter();
        let old = all.find(|entry| pvc.is(&entry.namespace, &entry.name));
        let entry = ProtectedPvc {
            namespace: pvc.namespace.clone(),
            name: pvc.name.clone(),
            storage_class_name: pvc.storage_class_name.clone(),
            access_modes: pvc.access_modes.clone(),
            resources: pvc.resources.clone(),
            volume_mode: pvc.volume_mode.clone(),
            conditions: old.map(|it| it.conditions.clone()).unwrap_or_default(),
            last_sync_time: last.map(|(sync, _)| sync.start_time.clone()),
            last_sync_duration: last.map_or("", |(_, duration)| duration).into(),
            ..ProtectedPvc::default()
        };
        Self {
            entry,
            verdict,
            advice: "",
        }
    }

    /// Whether it keeps the VRG from its state.
    pub fn blocks(&self) -> bool {
        matches!(self.verdict, Verdict::Waiting(_) | Verdict::Failed(_))
    }

    fn into_entry(self, pass: &Pass) -> ProtectedPvc {
        let mut report = Report::new(
            &self.entry.conditions,
            pass.report.generation,
            pass.report.now,
        );
        // RamenDR has more, which nothing would keep up to date.
        report
            .conditions
            .retain(|c| [DATA_READY, DATA_PROTECTED].contains(&c.type_.as_str()));
        let primary = pass.o.is_primary();
        let (reason, message) = match &self.verdict {
            Verdict::Waiting(why) => ("Progressing", &**why),
            Verdict::Failed(why) | Verdict::Degraded(why) => ("Error", &**why),
            Verdict::Unreplicated(why) => (NOT_REPLICATED, &**why),
            Verdict::Replicating if primary => ("Replicating", READY),
            Verdict::Replicating => ("Replicating", "The volume is resyncing"),
            Verdict::Synced if primary => ("DataProtected", "Both clusters share the volume"),
            Verdict::Synced => (
                "DataProtected",
                "VolumeReplication resource for the pvc as Secondary is in sync with Primary",
            ),
            Verdict::ProviderManaged => ("DataProtected", VOUCHED),
        };
        match self.verdict.is_reached() {
            true if primary => report.set(DATA_READY, true, "Ready", READY),
            true if self.verdict != Verdict::Replicating => {
                report.set(DATA_READY, true, "Replicated", READY)
            }
            reached => report.set(DATA_READY, reached, reason, message),
        }
        report.set(DATA_PROTECTED, self.verdict.is_protected(), reason, message);
        ProtectedPvc {
            conditions: report.conditions,
            ..self.entry
        }
    }
}

/// Each cause once, with the PVCs that it holds up.
fn by_cause(lines: &[PvcState], of: fn(&Verdict) -> bool) -> BTreeMap<&str, Vec<&ProtectedPvc>> {
    let mut causes = BTreeMap::<&str, Vec<&ProtectedPvc>>::new();
    for line in lines.iter().filter(|line| of(&line.verdict)) {
        if let Verdict::Waiting(why)
        | Verdict::Failed(why)
        | Verdict::Unreplicated(why)
        | Verdict::Degraded(why) = &line.verdict
        {
            causes.entry(why).or_default().push(&line.entry);
        }
    }
    causes
}

/// The same, as clauses.
fn causes(lines: &[PvcState], of: fn(&Verdict) -> bool) -> Vec<String> {
    let path = |pvc: &&ProtectedPvc| format!("{}/{}", pvc.namespace, pvc.name);
    by_cause(lines, of)
        .iter()
        .map(|(why, pvcs)| format!("PVC {}: {why}", list_by(pvcs, path)))
        .collect()
}

/// Sets DataReady, DataProtected and the PVCs' entries. `others` are further causes to wait for. Returns DataReady.
pub(super) fn report(pass: &mut Pass, mut lines: Vec<PvcState>, others: Vec<String>) -> bool {
    lines.sort_by(|a, b| {
        (&a.entry.namespace, &a.entry.name).cmp(&(&b.entry.namespace, &b.entry.name))
    });
    let all = |is: fn(&Verdict) -> bool| lines.iter().all(|line| is(&line.verdict));
    let unreplicated = causes(&lines, |v| matches!(v, Verdict::Unreplicated(_)));
    let failed = match all(|v| matches!(v, Verdict::Unreplicated(_))) {
        true => unreplicated.clone(),
        false => causes(&lines, |v| matches!(v, Verdict::Failed(_))),
    };
    let waiting = causes(&lines, |v| matches!(v, Verdict::Waiting(_)));
    let waiting = [failed.clone(), waiting, others].concat();
    let primary = pass.o.is_primary();
    if !waiting.is_empty() {
        let (reason, what, causes) = match failed.is_empty() {
            true => (
                "Progressing",
                "VolumeReplicationGroup is progressing",
                &waiting,
            ),
            false => (
                "Error",
                "All PVCs of the VolumeReplicationGroup are not ready",
                &failed,
            ),
        };
        let advice = lines.iter().map(|line| line.advice).max();
        let problem = Problem::new(what, list(causes)).advise(advice.unwrap_or_default());
        pass.wait(DATA_READY, reason, problem);
        pass.report.set(DATA_PROTECTED, false, reason, what);
    } else if lines.is_empty() {
        for type_ in [DATA_READY, DATA_PROTECTED] {
            let message = if primary {
                "No PVCs are protected using VolumeReplication scheme"
            } else {
                NONE_AS_SECONDARY
            };
            pass.report.unused(type_, message);
        }
    } else {
        let provider_managed = all(|verdict| *verdict == Verdict::ProviderManaged);
        let message = match primary {
            true if provider_managed => READY,
            true => "PVCs in the VolumeReplicationGroup are ready for use",
            false => "PVCs in the VolumeReplicationGroup group are replicating",
        };
        let reason = if primary { "Ready" } else { "Replicating" };
        pass.report.set(DATA_READY, true, reason, message);
        let degraded = by_cause(&lines, |v| matches!(v, Verdict::Degraded(_)));
        let degraded = Vec::from_iter(degraded.into_keys());
        let protected = all(Verdict::is_protected);
        let (reason, message) = match protected {
            false if !unreplicated.is_empty() => {
                let mut problem = Problem::new("Not all PVCs are replicated", list(&unreplicated))
                    .advise("Move that data to a replicated class, correct the class, or deselect the PVC");
                if !degraded.is_empty() {
                    problem = problem.advise(list(&degraded));
                }
                ("Error", problem.to_string())
            }
            // VolSync's causes have their own advice.
            false
                if !degraded.is_empty()
                    && pass.o.mirrored().next().is_none()
                    && pass.o.reads_volsync() =>
            {
                ("Error", list(&degraded))
            }
            false if !degraded.is_empty() => (
                "Error",
                format!("{}. Check the storage's replication link", list(&degraded)),
            ),
            true if provider_managed => ("DataProtected", VOUCHED.into()),
            true => (
                "DataProtected",
                "PVCs in the VolumeReplicationGroup are data protected ".into(),
            ),
            false => (
                "Replicating",
                "VolumeReplicationGroup is replicating".into(),
            ),
        };
        pass.report.set(DATA_PROTECTED, protected, reason, message);
    }
    let entries: Vec<ProtectedPvc> = lines
        .into_iter()
        .map(|line| line.into_entry(pass))
        .collect();
    // None is the least: one PVC that was never synced leaves the group without a time.
    pass.status.last_group_sync_time = entries
        .iter()
        .map(|entry| entry.last_sync_time.clone())
        .min()
        .flatten();
    let durations = entries.iter().map(|entry| &entry.last_sync_duration);
    pass.status.last_group_sync_duration = durations
        .max_by_key(|text| text.parse::<SignedDuration>().ok())
        .cloned()
        .unwrap_or_default();
    pass.status.protected_pvcs = entries;
    waiting.is_empty()
}
