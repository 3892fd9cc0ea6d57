//! Whether the application would start on its standby.
//!
//! The standby's own objects are examined, so class mappings and modifiers have already been applied. What cannot be seen
//! there, because no sync copies it or its restore failed, is recorded at each sync as the application's [`Needs`].
//!
//! | module | finds |
//! | --- | --- |
//! | `references` | objects that workloads, Ingresses and RoleBindings name and the standby lacks |
//! | `needs` | bindings, API versions and Services that the source has and the standby lacks |
//! | `images` | images that the standby's internal registry lacks |
//! | `launch` | pods that admission refuses |
//! | `quota` | ResourceQuotas that all replicas together exceed |
//! | `nodes` | pods that fit no node |
//! | `objects` | every other object that differs between the sites, by the shared rule |
//! | `skipped` | folders that Kopia left out of the backup |

mod images;
mod launch;
mod needs;
mod nodes;
pub mod objects;
mod quota;
mod references;
mod report;
pub mod skipped;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::needs::Api;
use farshore_common::object::{find, is_deleted, name, text};
pub use farshore_common::pod::Reference;
use farshore_common::projection::{Node, Pod};
use farshore_common::storage::Quota;
use farshore_common::users::{self, Pair};
use farshore_common::{Cause, ObjectRef, Problem, conditions, doubt, meta, words};
use farshore_testudo_api::app_restore::{
    AUTOMATION_NOT_HELD, FILES_IGNORED, OBJECTS_LEFT_OUT, OWNERS_UNREAD, Part,
};
use farshore_testudo_api::instance::{DisasterInstance, NODES_ON_DEMAND};
use farshore_testudo_api::sync::SyncStatus;
pub use launch::{Admission, Launch, Trial};
pub use needs::{BackupNeeds, Binding, Denied, Needs, SourceNeeds};
pub use references::Objects;
pub use report::{Finding, Report, STANDBY_INCOMPLETE, Severity};
use serde_json::Value;

use crate::application::automation::not_held;
pub use crate::kinds;
use crate::readiness::unavailable;
use crate::served::grant_resource;
use crate::velero_install::grant;
use crate::volumes::{claim_name, left_behind, on_standby};

/// What was read from the standby's cluster.
#[derive(Clone, Debug, Default)]
pub struct Standby {
    /// Those of the protected namespaces that exist.
    pub namespaces: Vec<Value>,
    /// All namespaces. Read only if there are [`SourceNeeds::user_ranges`].
    pub all_namespaces: Vec<Value>,
    /// Whether the cluster is OpenShift.
    pub is_openshift: bool,
    /// The keys of its workloads in a record of replicas.
    pub workloads: BTreeSet<String>,
    pub objects: Objects,
    /// The dry runs of [`Objects::launches`], in their order.
    pub trials: Vec<Trial>,
    /// The references that were seen to be absent.
    pub absent: BTreeSet<Reference>,
    pub storage_classes: Vec<Value>,
    /// The ImageStreams of [`Objects::image_namespaces`]. None if they may not be read.
    pub image_streams: Option<Vec<Value>>,
    /// The PersistentVolumes of [`Objects::claims`].
    pub volumes: Vec<Value>,
    /// None if they may not be read.
    pub nodes: Option<Vec<Node>>,
    pub quotas: Vec<Quota>,
    /// The pods of the namespaces that have a quota.
    pub pods: Vec<Pod>,
    /// The Services of the protected namespaces; of all namespaces if one of the backup's is missing.
    pub services: Vec<Value>,
    /// The bindings of each namespace in which the application needs one. None if they may not be read.
    pub bindings: Option<Vec<Value>>,
    /// Those of [`BackupNeeds::apis`] that it does not serve.
    pub unserved: Vec<Api>,
    pub lacks_exec: Option<UnpermittedHooks>,
    pub denied: Denied,
}

/// A standby has restore hooks to run, and the credential may not run them.
#[derive(Clone, Copy, Debug)]
pub struct UnpermittedHooks {
    /// Whether the instance has `runRestoreHooks: true`.
    pub are_required: bool,
}

/// The finding about a credential that may not run restore hooks.
fn cannot_run_hooks(cluster: &str) -> String {
    let fact = format!("Testudo cannot run the restore hooks on cluster {cluster}");
    let command = grant_resource(cluster, "testudo-exec", "get,create", "pods/exec");
    let problem = Problem::new(fact, "its credential may not create pods/exec")
        .advise("Grant that, or set spec.runRestoreHooks: false in the instance");
    problem.run(command).into()
}

/// What the standby is judged by.
#[derive(Clone, Copy, Debug)]
pub struct Observed<'a> {
    pub instance: &'a DisasterInstance,
    /// The primary cluster.
    pub source: &'a str,
    /// The standby's cluster.
    pub target: &'a str,
    pub resources: &'a SyncStatus,
    pub data: &'a SyncStatus,
    /// The replicas that a failover would start.
    pub record: Option<&'a BTreeMap<String, i32>>,
    pub needs: &'a Needs,
    /// Why `needs` could not be brought up to date.
    pub unread: Option<&'a Cause>,
}

/// Everything that is wrong with a standby.
pub fn assess(seen: &Observed, standby: Result<&Standby, &Cause>) -> Report {
    let mut report = Report::default();
    match standby {
        Ok(standby) => examine(seen, standby, &mut report),
        Err(why) => report.add(
            Severity::Unreachable,
            Problem::new("Cannot check the standby", unavailable(seen.target, why)),
        ),
    }
    judge_syncs(seen, &mut report);
    if !(seen.has_arrived(seen.resources) && seen.has_arrived(seen.data)) {
        // That is what the first syncs are for.
        report
            .findings
            .retain(|finding| finding.severity != Severity::Restorable);
    }
    if let Some(source) = &seen.needs.source {
        for sentence in &source.unheld {
            report.add(Severity::Unheld, sentence);
        }
        denied(seen.source, &source.denied, &mut report);
    }
    if let Some(why) = seen.unread {
        let fact = "Cannot check for bindings, CRDs and Services that the standby lacks";
        report.add(Severity::Unread, Problem::new(fact, why));
    }
    objects::judge(seen, standby.ok(), &mut report);
    skipped::judge(seen, &mut report);
    add_notes(seen, &mut report);
    report
}

/// What is known of other controllers. A missing permission for their kinds changes no verdict.
fn add_notes(seen: &Observed, report: &mut Report) {
    let mut notes = seen.needs.comparison.notes();
    for type_ in [AUTOMATION_NOT_HELD, OWNERS_UNREAD] {
        let found = conditions::get(&seen.resources.conditions, type_);
        notes.extend(found.map(|it| it.message.clone()));
    }
    if let (Some(source), Some(backup)) = (&seen.needs.source, &seen.needs.backup) {
        let denied = source.unholdable.intersection(&backup.resources);
        notes.extend(not_held(
            seen.source,
            &Vec::from_iter(denied.map(String::as_str)),
        ));
    }
    for note in notes {
        report.add(Severity::Note, note);
    }
}

fn examine(seen: &Observed, standby: &Standby, report: &mut Report) {
    denied(seen.target, &standby.denied, report);
    if standby.namespaces.iter().any(is_deleted) {
        // All that is in it is going, and nothing new is admitted.
        for namespace in standby.namespaces.iter().filter(is_deleted) {
            let since = text(&namespace["metadata"]["deletionTimestamp"]);
            let cause = Cause::of(
                ObjectRef::new("Namespace", "", name(namespace)).on(seen.target),
                format_args!("is terminating since {since}"),
            );
            let problem = Problem::new("The standby is being deleted", cause)
                .advise("Resolve what its conditions name, then sync again");
            report.add(Severity::Missing, problem);
        }
        return;
    }
    if let Some(hooks) = standby.lacks_exec {
        let severity = if hooks.are_required {
            Severity::Missing
        } else {
            Severity::Denied
        };
        report.add_for_hooks(severity, cannot_run_hooks(seen.target));
    }
    lost(seen, standby, report);
    judge_user_ranges(seen, standby, report);
    judge_platforms(seen, standby, report);
    references::judge(seen, standby, report);
    needs::judge(seen, standby, report);
    images::judge(seen, standby, report);
    let over_quota = quota::judge(seen, standby, report);
    launch::judge(seen, standby, &over_quota, report);
    if meta::annotation(&seen.instance.metadata, NODES_ON_DEMAND) != "true" {
        nodes::judge(seen, standby, report);
    }
}

fn judge_user_ranges(seen: &Observed, standby: &Standby, report: &mut Report) {
    for wanted in (seen.needs.source.iter()).flat_map(|source| &source.user_ranges) {
        let pair = Pair {
            source: seen.source,
            target: seen.target,
            wanted,
            cluster: &standby.all_namespaces[..],
            has_volumes: on_standby(&seen.data.volumes)
                .any(|volume| volume.namespace == wanted.namespace),
        };
        match pair.problem(&seen.instance.metadata) {
            Some(found) if found.prevents_start => report.add(Severity::Missing, found.problem),
            Some(found) => report.add(Severity::Note, found.problem),
            None => {}
        }
    }
}

/// Names the pods that would get another user because only one site is OpenShift.
fn judge_platforms(seen: &Observed, standby: &Standby, report: &mut Report) {
    let of_source = (seen.needs.source.as_ref()).and_then(|source| source.is_openshift);
    let openshift = match (of_source, standby.is_openshift) {
        (Some(true), false) => seen.source,
        (Some(false), true) => seen.target,
        _ => return,
    };
    let mut namespaces = BTreeSet::new();
    for launch in &standby.objects.launches {
        let (namespace, pod) = (launch.namespace(), launch.pod());
        for (claim, has_user) in users::mounts(&pod) {
            let is_protected = on_standby(&seen.data.volumes)
                .any(|volume| volume.namespace == namespace && volume.pvc == claim);
            if is_protected && !has_user {
                namespaces.insert(namespace);
            }
        }
    }
    let other_user = |namespace: &str| users::other_user(namespace, seen.target, openshift);
    let doubts = Vec::from_iter(namespaces.into_iter().map(other_user));
    if let Some(open) = doubt::unsettled(&doubts, "disasterinstance", &seen.instance.metadata) {
        report.add(Severity::OtherUser, open.message);
    }
}

/// The workloads that a record of replicas would start, and whose keys are not `there`. A Job may have ended.
pub(crate) fn lost_workloads(
    record: &BTreeMap<String, i32>,
    there: &BTreeSet<String>,
) -> Vec<String> {
    let mut lost = record.clone();
    lost.retain(|key, n| *n > 0 && !key.contains("/jobs/") && !there.contains(key));
    lost.into_keys().collect()
}

/// What a sync has put there and is gone. A StatefulSet would start on a new, empty volume.
fn lost(seen: &Observed, standby: &Standby, report: &mut Report) {
    let workloads = (seen.record.into_iter()).flat_map(|it| lost_workloads(it, &standby.workloads));
    let mut gone = Vec::from_iter(workloads);
    for volume in on_standby(&seen.data.volumes) {
        let (namespace, name) = (&volume.namespace, &volume.pvc);
        if find(&standby.objects.claims, namespace, name).is_none_or(is_deleted) {
            report.has_lost_objects = true;
            // One that a pod names is reported with that pod's workload.
            let claim = Reference::new(kinds::PERSISTENT_VOLUME_CLAIM, namespace, name);
            if !standby.absent.contains(&claim) {
                gone.push(claim_name(volume));
            }
        }
    }
    if !gone.is_empty() {
        report.has_lost_objects = true;
        let fact = format!(
            "Cluster {} no longer has {}",
            seen.target,
            words::list(&gone)
        );
        let problem = Problem::new(fact, "it was deleted after the last sync");
        report.add(Severity::Restorable, seen.sync_again(problem));
    }
}

fn judge_syncs(seen: &Observed, report: &mut Report) {
    let (instance, target) = (&seen.instance.metadata, seen.target);
    let sync_of = |part| {
        let name = kinds::sync_name(part, meta::name(instance));
        ObjectRef::new(kinds::sync(part).kind, meta::namespace(instance), &name)
    };
    for (part, status) in [(Part::Resources, seen.resources), (Part::Data, seen.data)] {
        let sync = sync_of(part);
        let state = if !seen.has_arrived(status) {
            Some(format!("has not synced to cluster {target} yet"))
        } else if status.has_gone_back() && !seen.instance.standby_locked() {
            Some(format!(
                "has an earlier recovery point on cluster {target} until its next run"
            ))
        } else if status.torn_on(target).is_some() && status.run.is_none() {
            Some(format!(
                "left the volumes on cluster {target} partly written"
            ))
        } else {
            None
        };
        if let Some(state) = state {
            let problem = Problem::new("The standby is incomplete", Cause::of(sync, state));
            report.add(Severity::NotSynced, problem);
        }
        report.sync_fails |= status.history.last().is_some_and(|run| !run.succeeded());
        for condition in status.differences().filter(|_| seen.has_arrived(status)) {
            report.add(Severity::Differs, &condition.message);
        }
    }
    for (sync, type_) in [
        (seen.data, FILES_IGNORED),
        (seen.resources, OBJECTS_LEFT_OUT),
    ] {
        if let Some(found) = conditions::get(&sync.conditions, type_) {
            report.add(Severity::LeftOut, &found.message);
        }
    }
    let left = left_behind(&seen.data.volumes);
    if !left.is_empty() {
        let cause = Cause::of(sync_of(Part::Data), "could not copy it");
        let claims = words::list_by(&left, |volume| claim_name(volume));
        let fact = format!("Cluster {target} lacks the latest data of {claims}");
        report.add(Severity::Differs, Problem::new(fact, cause));
    }
}

fn denied(cluster: &str, denied: &Denied, report: &mut Report) {
    if denied.permissions.is_empty() {
        return;
    }
    let all = Vec::from_iter(denied.permissions.iter().map(String::as_str)).join(", ");
    let cause = format!("the credential of cluster {cluster} may not {all}");
    let command = grant("testudo-access.yaml", cluster, &denied.velero_namespace);
    report.add(
        Severity::Denied,
        Problem::new("Some checks are skipped", cause).run(command),
    );
}

impl Observed<'_> {
    /// Whether a sync has brought the instance's present scope to the standby.
    fn has_arrived(&self, sync: &SyncStatus) -> bool {
        let status = self.instance.status.as_ref();
        let changed = status.and_then(|status| status.scope_change_time.as_ref());
        (sync.last_success.as_ref()).is_some_and(|run| run.is_for(self.target, changed))
    }

    /// A kubectl command for the standby's cluster.
    fn on_standby(&self, arguments: impl std::fmt::Display) -> String {
        words::in_context(&format!("kubectl {arguments}"), self.target)
    }

    fn sync_again(&self, problem: Problem) -> Problem {
        problem.advise(
            "The next successful sync restores it. To sync now, create a synconce operation",
        )
    }
}

/// Whether a sync may be writing to the standby.
fn is_restoring(sync: &SyncStatus) -> bool {
    sync.run
        .as_ref()
        .is_some_and(|run| run.restore_name.is_some())
}
