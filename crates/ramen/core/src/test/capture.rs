//! The test's own version of a capture, and its restore.
//!
//! It is a separate backup in a separate folder. So the primary's next captures do not overwrite it, and none of Velero's
//! objects has a name that a failover needs.

use farshore_common::converge::{Decided, Pending, Reads, Write, after};
use farshore_common::object::{
    deletion_time, find, is_deleted, items, matches, namespace, path, phase, text,
};
use farshore_common::words::list;
use farshore_common::{Seen, meta};
use farshore_ramen_api::test::TestedCapture;
use farshore_velero::kinds::{BACKUP, BACKUP_STORAGE_LOCATION as LOCATION, RESTORE};
use farshore_velero::location::unavailable;
use farshore_velero::stored::{FORMAT_VERSION, backup_file};
use farshore_velero::{COMPLETED, errors, has_ended};
use jiff::SignedDuration;
use serde_json::{Value, json};

use super::objects::CapturedObject;
use super::subject::Observed;
use crate::recipe::Group;
use crate::stored::{self, Stored, Stores};
use crate::vrg;
use crate::vrg::kube_objects::{capture_location, last_capture, recipe_key};

/// Velero also takes these for a resource.
const SHORT_NAMES: [(&str, &str); 9] = [
    ("cm", "configmaps"),
    ("deploy", "deployments"),
    ("ds", "daemonsets"),
    ("po", "pods"),
    ("rs", "replicasets"),
    ("sa", "serviceaccounts"),
    ("sts", "statefulsets"),
    ("svc", "services"),
    ("vm", "virtualmachines"),
];
/// How long a removal waits for a Restore that runs. Velero may be down.
const RESTORE_END_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);

/// Where the last capture is, and where the test's version goes.
#[derive(Clone, Debug, PartialEq)]
pub struct Source {
    /// What the status records of it.
    pub capture: TestedCapture,
    /// Its folder below `kube-objects/`.
    number: i64,
    /// The key of the Recipe with which it was made, if there is one.
    pub recipe: Option<String>,
    /// The key of the test's archive, in the same store.
    pub target: String,
}

/// One archive that a failover would restore from.
pub struct Archive {
    /// Its key.
    pub key: String,
    /// Whether a capture must have it.
    pub is_essential: bool,
    /// The group that restores from it.
    group: Group,
}

impl Source {
    /// The archives of the restore workflow, once the Recipe is read. An error is a clause.
    pub fn archives(
        &self,
        vrg: &vrg::Observed,
        recipe: Option<Value>,
    ) -> Result<Vec<Archive>, String> {
        let mut vrg = vrg.clone();
        vrg.kube_objects.recipe = recipe.map_or(Seen::Absent, Seen::Present);
        vrg.plan_kube_objects();
        let plan = (vrg.kube_objects.plan.clone()).ok_or("the application is not captured")??;
        let archive = |group: &Group| Archive {
            key: vrg.archive_key(self.number, group, &self.capture.s3_profile_name),
            is_essential: plan.needs(&group.backup),
            group: group.clone(),
        };
        Ok(plan.restore.groups().map(archive).collect())
    }
}

impl Archive {
    /// One of its objects, with whether the group's filters take it.
    pub fn object(&self, resource: &str, object: Value) -> CapturedObject {
        let (plural, api) = resource.split_once('.').unwrap_or((resource, ""));
        let kind = text(&object["kind"]).to_lowercase();
        let is_meant = |type_: &String| {
            let type_ = type_.to_lowercase();
            let (named, group) = type_.split_once('.').unwrap_or((&type_, api));
            let is_short = SHORT_NAMES.contains(&(named, plural));
            group == api && (is_short || ["*", plural, &kind].contains(&named))
        };
        let group = &self.group;
        let is_restored = group.namespaces.iter().any(|it| it == namespace(&object))
            && (group.included.is_empty() || group.included.iter().any(is_meant))
            && !group.excluded.iter().any(is_meant)
            && group
                .selector
                .as_ref()
                .is_none_or(|it| matches(it, &object));
        CapturedObject {
            resource: resource.into(),
            object,
            is_restored,
        }
    }
}

impl Observed {
    /// The folder of its files in a store. The VRG's deletion empties it too.
    pub fn folder(&self) -> String {
        let within = meta::namespace(&self.test.metadata);
        let vrg = &self.test.spec.vrg_name;
        format!("{within}/{vrg}/kube-objects/tests/{}/", self.id())
    }

    /// The stores that may have that folder.
    pub fn profiles(&self) -> Vec<String> {
        match (&self.status.capture, &self.vrg) {
            (Some(capture), _) => vec![capture.s3_profile_name.clone()],
            (None, Some(vrg)) if vrg.is_captured() => vrg.store_profiles(),
            _ => Vec::new(),
        }
    }

    /// Chooses a store that has the last capture. An error is a clause.
    pub fn source(&self, vrg: &vrg::Observed, stores: &Stores) -> Result<Source, String> {
        let newest = stored::newest(stores).and_then(|it| last_capture(it.status()));
        let has_it = |(_, seen): &&(String, Seen<Stored>)| {
            (seen.present()).is_some_and(|it| last_capture(it.status()) == newest)
        };
        let Some((newest, (profile, _))) = newest.zip(stores.iter().find(has_it)) else {
            return Err(match &stored::unreadable(stores)[..] {
                [] => "no S3 store has a capture yet".into(),
                unreadable => format!("{} cannot be read", list(unreadable)),
            });
        };
        let mut capture = TestedCapture::default();
        capture.end_time.clone_from(&newest.end_time);
        capture.s3_profile_name.clone_from(profile);
        let (own, name) = (format!("{}velero", self.folder()), self.name());
        Ok(Source {
            capture,
            number: newest.number,
            recipe: vrg.recipe_ref().map(|_| recipe_key(vrg, newest.number)),
            target: backup_file(&own, &name, &format!("{name}.tar.gz")),
        })
    }
}

/// Ends when Velero has restored the test's version.
pub(super) fn restore(o: &Observed, vrg: &vrg::Observed, reads: &Reads) -> Decided<()> {
    let Some(capture) = &o.status.capture else {
        return Ok(());
    };
    let (within, name) = (vrg.kube_objects.namespace(), o.name());
    let metadata = o.metadata(within, &name);
    if let Some(restore) = reads.list::<Value>(RESTORE, within, &o.selector())?.first() {
        return result(o, within, restore);
    }
    let originals = Vec::from_iter(o.status.namespaces.keys());
    let locations = reads.list::<Value>(LOCATION, within, "")?;
    let Some(location) = find(&locations, within, &name) else {
        let model = capture_location(vrg, 0, &capture.s3_profile_name);
        let Some(model) = find(&locations, within, &model) else {
            return Err(Pending::Waiting(format!(
                "BackupStorageLocation {within}/{model} does not exist. Check that Velero is installed"
            )));
        };
        let mut spec = model["spec"].clone();
        spec["objectStorage"]["prefix"] = json!(format!("{}velero/", o.folder()));
        let location = LOCATION.manifest(json!({"metadata": metadata, "spec": spec}));
        // Velero reads the Backup from its cache, so it is created well before the Restore.
        let backup = BACKUP.manifest(json!({
            "metadata": metadata, "spec": {"storageLocation": name, "includedNamespaces": originals},
            "status": {"phase": COMPLETED, "formatVersion": FORMAT_VERSION},
        }));
        return after([
            Write::Create(BACKUP, backup),
            Write::Create(LOCATION, location),
        ]);
    };
    if let Some(why) = unavailable(location) {
        return Err(Pending::Waiting(format!(
            "BackupStorageLocation {within}/{name} is not usable: {why}"
        )));
    }
    // Whoever can write to the store must not be able to have objects created anywhere else.
    let spec = json!({
        "backupName": name, "includedNamespaces": originals, "namespaceMapping": o.status.namespaces,
        "includeClusterResources": false,
    });
    let restore = json!({"metadata": metadata, "spec": spec});
    Err(Write::Create(RESTORE, RESTORE.manifest(restore)).into())
}

fn result(o: &Observed, within: &str, restore: &Value) -> Decided<()> {
    let (phase, status) = (phase(restore), &restore["status"]);
    if phase == COMPLETED {
        return Ok(());
    }
    if !has_ended(phase) {
        let path = path(restore);
        return Err(Pending::Waiting(format!(
            "Velero has not finished Restore {path}"
        )));
    }
    let own = items(&status["validationErrors"]).chain([&status["failureReason"]]);
    let quoted = match &Vec::from_iter(own.map(text).filter(|it| !it.is_empty()))[..] {
        [] => String::new(),
        all => format!(": {}", errors::quote_all(all)),
    };
    Err(Pending::Failed(format!(
        "Velero's Restore {} is {phase}{quoted}. Run: {}",
        path(restore),
        errors::describe_command(o.cluster(), within, "restore", &o.name())
    )))
}

/// Deletes Velero's objects, and ends when no Restore runs: it would recreate a deleted namespace, without the label.
pub(super) fn delete(o: &Observed, reads: &Reads) -> Decided<()> {
    if o.status.capture.is_none() {
        return Ok(());
    }
    for kind in [RESTORE, BACKUP, LOCATION] {
        let all = reads.list::<Value>(kind, "", &o.selector())?;
        let live = all.iter().filter(|it| !is_deleted(*it));
        after(live.map(|it| Write::delete(kind, it)))?;
        let runs = |it: &&Value| {
            let waited = deletion_time(*it).map(|since| o.now.duration_since(since));
            kind == RESTORE && !has_ended(phase(*it)) && waited < Some(RESTORE_END_TIMEOUT)
        };
        if let Some(running) = all.iter().find(runs) {
            let path = path(running);
            return Err(Pending::Waiting(format!(
                "Velero has not finished Restore {path}"
            )));
        }
    }
    Ok(())
}
