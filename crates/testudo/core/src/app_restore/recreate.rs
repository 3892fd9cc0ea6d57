//! Recreates the standby's objects in which an immutable field has changed, as was done on the source.
//!
//! The API server's refusal tells which they are, whatever modifier rules and defaults made of them. They go into
//! `status.differences`, and the AppRestore returns to Pending. They are deleted last, when nothing else prevents the next
//! Velero Restore. From then on a failover waits for that Restore.
//!
//! Only a copy that a sync has created, or its original on a former primary, is recreated. Any other object stays, and
//! is named as a refused update.

use std::time::Duration;

use farshore_common::object::{controller, is_deleted, name, namespace, owners, path, uid};
use farshore_common::{Note, Seen, words};
use farshore_testudo_api::app_restore::{
    AppRestore, AppRestoreStatus, RECREATED, RestorePhase, reason,
};
use farshore_velero::errors;
use serde_json::Value;

use super::{Pass, Plan, Step, Target, batch, is_restored_by, skeleton};
use crate::kinds::{self, JOB, Kind, group_resource};
use crate::readiness::Fault;

/// The kinds that a restore brings back complete. A Service would lose its addresses, and a custom resource its data.
const KINDS: [Kind; 7] = [
    kinds::DEPLOYMENT,
    kinds::STATEFUL_SET,
    kinds::DAEMON_SET,
    JOB,
    kinds::CONFIG_MAP,
    kinds::SECRET,
    kinds::ROLE_BINDING,
];

/// How long deletions may take. One that hangs must not keep the other objects from being restored.
const DELETION_LIMIT: Duration = Duration::from_secs(30);

/// How the API server begins each error of a field.
const FIELD_ERRORS: [&str; 7] = [
    ": Invalid value",
    ": Forbidden",
    ": Required value",
    ": Unsupported value",
    ": Duplicate value",
    ": Not found",
    ": Too ",
];
/// Its words for a field that only a new object can change.
const IMMUTABLE: [&str; 3] = [
    "field is immutable",
    "updates to statefulset spec for fields other than",
    "cannot change roleRef",
];

/// The kind, namespace and name of each object to recreate.
pub fn objects(status: &AppRestoreStatus) -> Vec<(Kind, &str, &str)> {
    let all = status.differences.keys().filter_map(|key| {
        let (kind, rest) = key.strip_prefix(RECREATED)?.split_once('/')?;
        let (there, named) = rest.split_once('/')?;
        Some((known(kind)?, there, named))
    });
    all.collect()
}

/// Whether there can be anything to recreate: a Job before the Velero Restore, or a refused update after it.
pub fn needs_record(target: &Target) -> bool {
    target.results.is_some()
        || (target.restore.is_none() && target.workloads.iter().any(|(kind, _)| *kind == JOB))
}

fn known(kind: &str) -> Option<Kind> {
    KINDS.into_iter().find(|it| it.kind == kind)
}

/// Whether the standby may lack objects that this restore has deleted.
pub(super) fn has_begun(restore: &AppRestore) -> bool {
    restore.phase() != RestorePhase::Pending
        && (restore.status.as_ref()).is_some_and(|status| !objects(status).is_empty())
}

/// The kind and name in a refusal that is only about immutable fields. With any other error, creating it would fail too.
fn immutable(warning: &str) -> Option<(Kind, &str)> {
    let (object, why) = warning.split_once("\" is invalid")?;
    let (kind, named) = object.split_once(" \"")?;
    let (kind, group) = kind.split_once('.').unwrap_or((kind, ""));
    let kind = known(kind)?;
    let count = |all: &[&str]| -> usize { all.iter().map(|it| why.matches(*it).count()).sum() };
    let is_built_in = kind.api_version.split_once('/').unwrap_or_default().0 == group;
    (is_built_in && count(&IMMUTABLE) >= count(&FIELD_ERRORS).max(1)).then_some((kind, named))
}

/// Whether what an object owns must stay. The ReplicaSets of a Deployment and the pods of a Job would only be left over.
fn keeps_dependents(kind: Kind, object: &Value, target: &Target) -> bool {
    let mut of_claims = target.claims.iter().flat_map(|claim| owners(claim));
    ![kinds::DEPLOYMENT, JOB].contains(&kind) || of_claims.any(|owner| owner.uid == uid(object))
}

/// The entry for an object, if it may be recreated.
fn own_entry(target: &Target, kind: Kind, path: &str) -> Option<String> {
    let id = format!("{}/{path}", group_resource(kind));
    let is_own = target.copied.contains(&id);
    is_own.then(|| format!("{}/{path}", kind.kind))
}

impl Pass<'_> {
    /// Returns whether any of them is new. So an object that is refused again fails the restore.
    fn plan_recreation(&mut self, mut entries: Vec<String>) -> bool {
        let differences = &mut self.out.status.differences;
        let why = "An immutable field has changed.";
        entries.retain(|entry| {
            differences
                .insert(format!("{RECREATED}{entry}"), why.into())
                .is_none()
        });
        if entries.is_empty() {
            return false;
        }
        let news = format!(
            "Recreating {} on {}: an immutable field has changed.",
            words::list_by(&entries, |entry| entry.replacen('/', " ", 1)),
            self.cluster()
        );
        self.out.status.message = Some(news.clone());
        self.out.notes.push(Note::normal("Recreating", news));
        true
    }

    /// After a Velero Restore: returns whether another one follows, to recreate what it could not update.
    pub(super) fn restores_again(&mut self, target: &Target) -> bool {
        // There are results only of a restore that updates a standby's resources, and had no errors.
        let (Some(_), Some(Seen::Present(messages))) = (&target.results, &target.messages) else {
            return false;
        };
        let mut refused = Vec::new();
        for there in &self.out.status.target_namespaces {
            for warning in errors::warnings(messages, std::slice::from_ref(there)) {
                let found = immutable(&warning);
                refused.extend(
                    found.and_then(|(kind, it)| own_entry(target, kind, &format!("{there}/{it}"))),
                );
            }
        }
        let again = !self.is_withdrawn() && self.plan_recreation(refused);
        if again {
            self.enter(RestorePhase::Pending);
            self.poll_pods();
        }
        again
    }

    fn earlier_jobs(&self, plan: &Plan, target: &Target) -> Vec<String> {
        let spec = &self.observed.restore.spec;
        let updates = spec.template.existing_resource_policy.as_deref() == Some("update");
        let all = plan.contents.of(JOB).iter().filter_map(|saved| {
            let (key, _) = skeleton::recorded(JOB, saved)?;
            let (_, live) = self.workload(target, &key)?;
            let entry = own_entry(target, JOB, &path(live))?;
            (updates && plan.replicas.contains_key(&key) && batch::is_earlier(live, saved))
                .then_some(entry)
        });
        all.collect()
    }

    /// Before a Velero Restore: deletes what it is to recreate, and waits until that is gone.
    pub(super) fn delete_outdated(&mut self, plan: &Plan, target: &Target) -> Result<(), Fault> {
        let observed = self.observed;
        let mut left = Vec::from_iter(&target.outdated);
        // Velero restores no owners, so this is a controller on the standby.
        left.retain(|(_, object)| controller(object).is_none());
        // Somebody may have replaced it since. Velero also labels an object whose update was refused.
        left.retain(|(_, object)| is_restored_by(&observed.restore.spec, object));
        let jobs = self.earlier_jobs(plan, target);
        // New entries are read in the next pass.
        if !self.plan_recreation(jobs) {
            self.enter(RestorePhase::Initiating);
            if left.is_empty() || self.now >= self.since() + DELETION_LIMIT {
                return Ok(());
            }
            for (kind, object) in left.into_iter().filter(|(_, it)| !is_deleted(it)) {
                self.out.steps.push(Step::DeleteOutdated {
                    kind: *kind,
                    namespace: namespace(object).into(),
                    name: name(object).into(),
                    uid: uid(object).into(),
                    orphan: keeps_dependents(*kind, object, target),
                });
            }
        }
        self.poll_pods();
        let why = "deleting the objects that must be recreated";
        Err(Fault::new(reason::TIMEOUT_EXCEEDED, why))
    }
}

#[cfg(test)]
mod tests {
    use farshore_testudo_api::meta::annotations::SOURCE_UID;
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::app_restore::{Contents, Observed, decide};

    const REFUSAL: &str = r#"StatefulSet.apps "db" is invalid: spec: Forbidden: updates to statefulset spec for fields other than 'replicas' are forbidden"#;

    /// One pass. Returns its steps, and leaves the new status in `restore`.
    fn pass(restore: &mut AppRestore, contents: &Contents, target: &Target) -> Vec<Step> {
        let observed = Observed {
            record: None,
            restore: restore.clone(),
            settings: Default::default(),
            plan: Ok(Some(Plan::of(&restore.spec, contents.clone()))),
            target: Ok(target.clone()),
            velero_namespace: "velero".into(),
        };
        let decision = decide(&observed, jiff::Timestamp::UNIX_EPOCH);
        restore.status = Some(decision.status);
        decision.steps
    }

    fn in_phase(phase: &str, recreated: &[&str]) -> AppRestore {
        let spec = json!({"cluster": "west", "backupSource": "bak-2", "standby": "Resources", "template": {"existingResourcePolicy": "update"}});
        let mut restore = AppRestore::new("rec", from_value(spec).unwrap());
        let mut status = json!({"status": phase, "targetNamespaces": ["shop"]});
        for entry in recreated {
            status["differences"][format!("{RECREATED}{entry}")] = json!("");
        }
        restore.status = from_value(status).unwrap();
        restore
    }

    fn restored_by(backup: &str) -> Value {
        json!({"metadata": {"namespace": "shop", "name": "db", "uid": "1", "labels": {"velero.io/backup-name": backup}}})
    }

    #[test]
    fn only_a_refusal_of_immutable_fields_alone_counts() {
        assert_eq!(immutable(REFUSAL), Some((kinds::STATEFUL_SET, "db")));
        for other in [
            format!("{REFUSAL}, spec.template.spec.containers: Required value"),
            REFUSAL.replace(".apps", ".apps.kruise.io"),
            REFUSAL.replace("StatefulSet.apps", "Service"),
        ] {
            assert_eq!(immutable(&other), None, "{other}");
        }
    }

    #[test]
    fn no_deletion_takes_a_pvc_along_or_the_object_of_a_controller() {
        let owned = json!([{"uid": "1", "controller": true}]);
        let steps = |target: &Target| {
            let mut restore = in_phase("Pending", &["Job/shop/db"]);
            pass(&mut restore, &Contents::default(), target)
        };
        let mut target = Target::default();
        target.outdated.push((JOB, restored_by("bak-2")));
        assert!(matches!(
            steps(&target)[..],
            [Step::DeleteOutdated { orphan: false, .. }]
        ));
        target.claims.push(crate::typed(
            json!({"metadata": {"ownerReferences": owned}}),
        ));
        assert!(matches!(
            steps(&target)[..],
            [Step::DeleteOutdated { orphan: true, .. }]
        ));
        target.outdated[0].1["metadata"]["ownerReferences"] = owned;
        assert!(matches!(steps(&target)[..], [.., Step::CreateRestore(_)]));
    }

    #[test]
    fn a_refused_object_gets_one_more_restore_if_a_sync_has_copied_it() {
        let results = json!({"apps/v1/StatefulSet": ["shop/db(failed)"]});
        let messages = json!({"warnings": {"namespaces": {"shop": [REFUSAL]}}});
        let mut target = Target {
            restore: Some(json!({"status": {"phase": "Completed", "warnings": 1}})),
            results: Some(Seen::Present(results)),
            messages: Some(Seen::Present(messages)),
            ..Target::default()
        };
        for (is_copied, tried, phase) in [
            (true, vec![], RestorePhase::Pending),
            (
                true,
                vec!["StatefulSet/shop/db"],
                RestorePhase::PartiallyFailed,
            ),
            (false, vec![], RestorePhase::PartiallyFailed),
        ] {
            target.copied = is_copied
                .then(|| "statefulsets.apps/shop/db".into())
                .into_iter()
                .collect();
            let mut restore = in_phase("Restoring", &tried);
            assert_eq!(pass(&mut restore, &Contents::default(), &target), []);
            assert_eq!(restore.phase(), phase);
        }
    }

    #[test]
    fn a_failover_withdraws_the_restore_only_before_a_deletion() {
        let withdraw = json!({"type": "Withdraw", "requestAt": "2026-01-01T00:00:00Z"});
        let contents = Contents::default();
        let target = Target {
            outdated: vec![(kinds::STATEFUL_SET, restored_by("bak-2"))],
            ..Target::default()
        };
        let mut early = in_phase("Pending", &["StatefulSet/shop/db"]);
        let mut late = early.clone();
        early.spec.action = from_value(withdraw.clone()).unwrap();
        assert_eq!(pass(&mut early, &contents, &target), []);
        assert_eq!(early.phase(), RestorePhase::Cancelled);

        let steps = pass(&mut late, &contents, &target);
        assert!(matches!(
            steps[..],
            [Step::DeleteOutdated { orphan: true, .. }]
        ));
        late.spec.action = from_value(withdraw).unwrap();
        let steps = pass(&mut late, &contents, &Target::default());
        assert!(matches!(steps[..], [.., Step::CreateRestore(_)]));
    }

    #[test]
    fn a_job_is_recreated_if_the_source_has_another_and_this_sync_restored_it() {
        let contents = Contents {
            objects: [("jobs", vec![restored_by("")])].into(),
            ..Contents::default()
        };
        for (source, backup, is_copied, deleted) in [
            ("1", "bak-1", true, false),
            ("0", "bak-1", true, true),
            ("0", "bak-1", false, false),
            ("0", "other-1", true, false),
        ] {
            let mut live = restored_by(backup);
            live["metadata"]["annotations"][SOURCE_UID] = source.into();
            live["spec"]["suspend"] = true.into();
            let (mut restore, mut target) = (in_phase("Pending", &[]), Target::default());
            target.workloads.push((JOB, live.clone()));
            target
                .copied
                .extend(is_copied.then(|| "jobs.batch/shop/db".into()));
            pass(&mut restore, &contents, &target);
            let listed = objects(restore.status.as_ref().unwrap()) == [(JOB, "shop", "db")];
            target.outdated.extend(listed.then_some((JOB, live)));
            let steps = pass(&mut restore, &contents, &target);
            assert_eq!(matches!(steps[..], [Step::DeleteOutdated { .. }]), deleted);
        }
    }
}
