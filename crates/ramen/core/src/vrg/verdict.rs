//! What the status of a VolumeReplication or VolumeGroupReplication means.

use farshore_common::object::{self, is_deleted, items, name, text};
use farshore_common::words::moment;
use farshore_ramen_api::meta::UNSCHEDULED;
use farshore_ramen_api::vrg::Role;
use jiff::Timestamp;
use serde_json::Value;

use super::replication::{ReplicationRef, wants};
use super::{Observed, Pass, ceph};
use crate::kinds::{VGR, VR};
use crate::lateness;
use crate::stored::Pvc;

/// How far the volumes of a replication are.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Verdict {
    /// Not in the desired state yet, for this reason.
    Waiting(String),
    /// They do not get there, for this reason.
    Failed(String),
    /// The PVC has no replication and cannot get one, for this reason. The others do not wait for it.
    Unreplicated(String),
    /// Primary, and not replicated, for this reason.
    Degraded(String),
    /// In that state, and data is on its way.
    Replicating,
    /// In that state, and both sides have the same.
    Synced,
    /// In that state, says a provider that tells no more.
    ProviderManaged,
}

impl Verdict {
    pub fn is_reached(&self) -> bool {
        !matches!(
            self,
            Self::Waiting(_) | Self::Failed(_) | Self::Unreplicated(_)
        )
    }

    pub fn is_protected(&self) -> bool {
        matches!(self, Self::Synced | Self::ProviderManaged)
    }
}

/// A condition, of whatever generation.
pub(super) fn condition<'a>(replication: &'a Value, type_: &str) -> Option<&'a Value> {
    items(&replication["status"]["conditions"]).find(|c| c["type"] == type_)
}

fn is_unknown_with_cause(status: &Value) -> bool {
    status["state"] == "Unknown" && !text(&status["message"]).is_empty()
}

fn interval(o: &Observed) -> &str {
    let spec = o.vrg.spec.async_.as_ref();
    spec.map_or("", |spec| &spec.scheduling_interval)
}

impl ReplicationRef {
    /// A clause about it, with the storage's own words.
    pub fn says(&self, state: &str, messages: &[&Value]) -> String {
        let mut words = Vec::from_iter(messages.iter().map(|message| text(message)));
        words.retain(|message| !message.is_empty());
        words.dedup();
        match words[..] {
            [] => format!("{self} {state}"),
            _ => format!("{self} {state} ({})", words.join(": ")),
        }
    }

    /// The VolumeReplication that csi-addons has made for a group.
    pub fn inner<'a>(&self, o: &'a Observed, group: &Value) -> Option<&'a Value> {
        let inner = Self {
            kind: VR,
            name: group["spec"]["volumeReplicationName"].as_str()?.into(),
            ..self.clone()
        };
        inner.existing(o)
    }

    /// What its status says of this role.
    pub fn verdict(&self, o: &Observed, found: &Value, role: Role) -> Verdict {
        if is_deleted(found) {
            return Verdict::Waiting(format!("{self} is being deleted"));
        }
        let not_yet = Verdict::Waiting(self.says(
            &format!("is not {} yet", role.achieved()),
            &[&found["status"]["message"]],
        ));
        // csi-addons stamps a group's old status with each new generation. Only the inner one's is an answer.
        let answer = self.inner(o, found).unwrap_or(found);
        if !wants(found, role) || !wants(answer, role) {
            return not_yet;
        }
        let (status, generation) = (&answer["status"], &answer["metadata"]["generation"]);
        let provider_managed = self.is_shared(o) && interval(o) == UNSCHEDULED;
        // A provider that vouches need not tell the generation. Where it does, an old answer is none.
        let answered = status["observedGeneration"] == *generation
            || (provider_managed && status["observedGeneration"].as_i64().unwrap_or(0) == 0);
        let arrived = status["state"] == role.achieved().as_str();
        if !answered && arrived && status["observedGeneration"].is_null() {
            return Verdict::Waiting(format!(
                "{self} reports no observedGeneration; its state alone is accepted only in a global group with interval {UNSCHEDULED}"
            ));
        }
        if !answered {
            return not_yet;
        }
        // Unknown is what csi-addons reports for every driver that does not tell.
        let stopped = condition(answer, "Replicating")
            .filter(|c| role == Role::Primary && c["status"] == "False")
            .map(|c| Verdict::Degraded(self.says("is not replicating", &[&c["message"]])));
        if provider_managed && arrived {
            return stopped.unwrap_or(Verdict::ProviderManaged);
        }
        let current = |type_: &str| {
            condition(answer, type_).filter(|c| c["observedGeneration"] == *generation)
        };
        let is = |type_, truth: &str| current(type_).is_some_and(|c| c["status"] == truth);
        let completed = arrived && is("Completed", "True");
        // csi-addons leaves Validated=False in place when a later promotion succeeds.
        let checks: &[&str] = if role == Role::Primary && !completed {
            &["Validated", "Completed"]
        } else {
            &["Completed"]
        };
        let mut checks = checks.iter().filter_map(|type_| current(type_));
        if let Some(failed) = checks.find(|c| c["status"] == "False") {
            if arrived && failed["reason"] == "FailedToResync" && ceph::is_unsettled(answer) {
                if answer["spec"]["autoResync"] == true && ceph::is_copying(answer) {
                    return Verdict::Replicating;
                }
                let state = "is demoted, and waits for the storage on both sites";
                return Verdict::Waiting(self.says(state, &[&status["message"]]));
            }
            if arrived && role == Role::Secondary && ceph::is_being_recreated(answer) {
                let state = "is demoted, and waits for the storage to recreate the volume from the other site";
                return Verdict::Waiting(self.says(state, &[&status["message"]]));
            }
            return Verdict::Failed(self.says(
                &format!("cannot become {}", role.achieved()),
                &[&failed["message"], &status["message"]],
            ));
        }
        let said = |state| self.says(state, &[&status["message"]]);
        match role {
            _ if arrived && current("Completed").is_none() => {
                Verdict::Waiting(said("reports no condition Completed"))
            }
            // A provider without conditions has no other way to report a failed promotion.
            Role::Primary if provider_managed && is_unknown_with_cause(status) => {
                Verdict::Failed(said("cannot become Primary"))
            }
            _ if !completed => not_yet,
            Role::Primary if is("Degraded", "True") => Verdict::Degraded(said("is degraded")),
            Role::Primary => stopped.unwrap_or(Verdict::Replicating),
            Role::Secondary if is("Resyncing", "True") && is("Degraded", "True") => {
                Verdict::Replicating
            }
            Role::Secondary if is("Resyncing", "False") && is("Degraded", "False") => {
                Verdict::Synced
            }
            Role::Secondary => Verdict::Waiting(said("is demoted but not in sync")),
        }
    }

    /// Why the last sync of a primary is too old. Else the VRG is looked at again when it will be.
    /// `unsynced` is the size of the PVCs that wait for their first sync.
    pub fn late(&self, pass: &mut Pass, found: &Value, unsynced: i64) -> Option<String> {
        let copy = match object::true_condition(found, "Replicating") {
            // The sizes of the other members are not known here.
            Some(_) if unsynced > 0 && self.is_shared(pass.o) => lateness::LONGEST_COPY,
            _ => lateness::longest_copy(unsynced),
        };
        let time = |value: &Value| text(value).parse::<Timestamp>().ok();
        let (interval, last) = (interval(pass.o), time(&found["status"]["lastSyncTime"]));
        let since = last.or_else(|| time(&condition(found, "Completed")?["lastTransitionTime"]))?;
        let allowed = lateness::deadline(interval, since)?.duration_since(since);
        if !pass.has_lasted(Some(since), allowed + copy) {
            return None;
        }
        let state = match last {
            Some(last) => format!("was last synced at {}", moment(last)),
            None => "has reported no sync".into(),
        };
        let unknown = condition(found, "Replicating").filter(|c| c["status"] != "True");
        Some(self.says(
            &format!("{state}, although its interval is {interval}"),
            &Vec::from_iter(unknown.map(|c| &c["message"])),
        ))
    }

    /// Why a group of csi-addons does not replicate a PVC. When it cannot add one, it changes only its message.
    pub fn lacks(&self, o: &Observed, claim: &Pvc) -> Option<String> {
        let group = self
            .find(o)
            .filter(|found| self.kind == VGR && found["spec"]["external"] != true)?;
        let mut listed = items(&group["status"]["persistentVolumeClaimsRefList"]);
        // One that is no longer selected leaves the group.
        if !o.selects(claim) || listed.any(|entry| entry["name"] == name(claim)) {
            return None;
        }
        let selector = serde_json::from_value(group["spec"]["source"]["selector"].clone());
        Some(
            if selector.is_ok_and(|selector| !object::matches(&selector, claim)) {
                format!("{self} does not select it, and its spec.source is immutable")
            } else {
                self.says(
                    "does not list it in status.persistentVolumeClaimsRefList",
                    &[&group["status"]["message"]],
                )
            },
        )
    }
}
