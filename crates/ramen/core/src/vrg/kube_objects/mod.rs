//! `kubeObjectProtection`: Velero captures the application's resources on the primary, and restores them after a move.
//!
//! Captures alternate between two folders of each store. One is emptied only when the VRG in every store names the other,
//! so the last complete capture always survives. A restore starts the application, so it waits until the hub has placed it.
//!
//! Nothing here holds up the volumes: every failure ends in a condition.

mod archives;
mod jobs;
mod leftovers;
mod modifiers;
mod observed;
mod owners;
mod primary;
mod record;
mod release;
mod restores;
mod runs;
#[cfg(test)]
mod tests;
mod velero;
mod workflow;

use std::time::Duration;

pub use super::accounts::Account;
use farshore_common::Problem;
use farshore_common::conditions::{self, whole_second};
use farshore_common::converge::Write;
use farshore_ramen_api::conditions::{
    CLUSTER_DATA_PROTECTED, HOOKS_READY, KUBE_OBJECTS_PROTECTED, KUBE_OBJECTS_READY,
    RECIPE_SUPPORTED,
};
use farshore_ramen_api::kube_objects::{Capture, KubeObjectProtectionStatus as Status};
use farshore_ramen_api::vrg::VolumeReplicationGroupStatus;
use jiff::{SignedDuration, Timestamp};
pub use jobs::exclude_jobs;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
pub use leftovers::Deletion;
pub(super) use leftovers::{has_lost_labels, is_custom};
pub use observed::{Attempt, KubeObjects};
pub use owners::Dependent;
pub(super) use record::adopt;
pub(super) use release::release;
use release::{delete_recipe_copy, release_objects};
pub use restores::Restore;
pub(super) use runs::interrupt;
use serde::Serialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
pub use velero::{CREDENTIAL_KEY, credential_secret};
pub(crate) use velero::{location as capture_location, recipe_key};

use super::{POLL, Pass};
use crate::recipe::hook::{Operation, Purpose};

/// Time between two checks that Velero is alive.
const RECHECK: Duration = Duration::from_mins(2);
const CAPTURE_ERROR: &str = "KubeObjectsCaptureError";
const RESTORED: &str = "KubeObjectsRestored";
const SKIPPED: &str = "k8s resource restore skipped as Secondary";

/// One thing to do. Its error is [`KubeObjects::error`] of the next decision.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Writes an object.
    Write(Write),
    /// Gives Velero the keys of this S3 profile.
    Credential(String),
    /// Creates the Recipe that was stored with a capture, from the first store that has it.
    CopyRecipe {
        /// S3 profiles.
        profiles: Vec<String>,
        /// Key of its spec.
        key: String,
        /// Its metadata.
        metadata: Value,
    },
    /// Starts a task under a key. Its result is `KubeObjects::attempt` of later decisions.
    Start(String, Task),
}

/// Work whose result no object shows.
#[derive(Clone, Debug, PartialEq)]
pub enum Task {
    /// Empties a folder in each store, and stores the spec of the Recipe there.
    Clear {
        /// The checks of the restore. If the operator may not read their objects, it fails now and not in a failover.
        checks: Vec<(String, Operation)>,
        /// S3 profiles.
        profiles: Vec<String>,
        /// The folder.
        prefix: String,
        /// Key and spec.
        recipe: Option<(String, Value)>,
    },
    /// Creates Backups.
    Backups(Vec<Value>),
    /// Creates a Restore.
    Restore(Restore),
    /// Gives restored objects their owners.
    Owners {
        /// The objects.
        dependents: Vec<Dependent>,
        /// That of the last Restore's task, whose result this one replaces.
        warning: Option<String>,
    },
    /// Creates a Backup from the first of these that is complete.
    Import(Vec<Source>),
    /// Runs a hook, in the background.
    Hook(String, Box<Operation>, Purpose),
    /// Deletes the VRG's Jobs, the credentials that no location uses, and its captures.
    Release {
        /// The S3 profiles to delete captures from.
        profiles: Vec<String>,
        /// Their folder.
        prefix: String,
    },
}

/// A backup in one store.
#[derive(Clone, Debug, PartialEq)]
pub struct Source {
    /// The S3 profile.
    pub profile: String,
    /// Key of its Backup object.
    pub key: String,
    /// Metadata of the Backup to create.
    pub metadata: Value,
    /// The location through which Velero reads it.
    pub location: String,
}

/// Why the resources are not protected: a reason and a message.
type Unprotected = (&'static str, String);

fn unprotected(reason: &'static str, problem: Problem) -> Unprotected {
    (reason, problem.into())
}

pub(crate) fn last_capture(of: &VolumeReplicationGroupStatus) -> Option<&Capture> {
    of.kube_object_protection
        .as_ref()?
        .capture_to_recover_from
        .as_ref()
}

fn digest(of: &impl Serialize) -> String {
    hex::encode(Sha256::digest(json!(of).to_string()))[..16].into()
}

fn age(pass: &Pass, time: &Option<Time>) -> SignedDuration {
    pass.report
        .now
        .duration_since(time.as_ref().map_or(Timestamp::UNIX_EPOCH, |time| time.0))
}

fn now(pass: &Pass) -> Option<Time> {
    Some(Time(whole_second(pass.report.now)))
}

impl Pass<'_> {
    fn captures(&mut self) -> &mut Status {
        self.status.kube_object_protection.get_or_insert_default()
    }

    fn kube_step(&mut self, step: Step) {
        self.steps.push(super::Step::KubeObjects(step));
    }

    fn look_again(&mut self, within: Duration) {
        self.requeue = self.requeue.min(within);
    }

    /// Sets a condition as it was, for this generation.
    fn keep(&mut self, type_: &str, unused: &str) {
        match conditions::get(&self.report.conditions, type_)
            .cloned()
            // RamenDR leaves "Initializing" on a VRG that has never run a hook.
            .filter(|old| !matches!(old.reason.as_str(), "Unused" | "Initializing"))
        {
            Some(old) => self
                .report
                .set(type_, old.status == "True", &old.reason, old.message),
            None => self.report.unused(type_, unused),
        }
    }
}

/// Runs after the decision about the volumes.
pub(super) fn run(pass: &mut Pass) {
    let o = pass.o;
    let k = &o.kube_objects;
    pass.keep(HOOKS_READY, "No hook has run");
    let Some(spec) = o
        .kube_object_protection()
        .filter(|_| !k.config.kube_object_protection.disabled)
    else {
        return inactive(pass);
    };
    pass.captures().progress.started = true;
    pass.look_again(RECHECK);
    match &k.plan {
        Some(Ok(plan)) if !plan.ignored.is_empty() => {
            let message = format!(
                "The Recipe asks for what is not done: {}",
                plan.ignored.join("; ")
            );
            pass.report
                .set(RECIPE_SUPPORTED, false, "FieldsIgnored", message);
        }
        _ if !o.is_primary() && o.has_ramendrs_recipe() => pass.report.set(
            RECIPE_SUPPORTED,
            false,
            "NotUpdated",
            "The Recipe is RamenDR's copy. A failover would run it without your edits on the primary. Delete its ManifestWork on the hub.",
        ),
        _ => pass.report.remove(RECIPE_SUPPORTED),
    }
    let stores = velero::locations(pass);
    let verdict = if o.is_primary() {
        primary::run(pass, spec, &stores)
    } else {
        secondary(pass, &stores)
    };
    let (reason, problem) = match verdict {
        Ok(message) => {
            return pass.report.set(
                KUBE_OBJECTS_PROTECTED,
                true,
                if o.is_primary() { "Uploaded" } else { "Ready" },
                message,
            );
        }
        Err(unprotected) => unprotected,
    };
    pass.look_again(POLL);
    // The original's hub reads this one only.
    if o.is_home() && pass.report.holds(CLUSTER_DATA_PROTECTED) {
        pass.report
            .set(CLUSTER_DATA_PROTECTED, false, reason, problem.clone());
    }
    pass.report
        .set(KUBE_OBJECTS_PROTECTED, false, reason, problem);
}

fn inactive(pass: &mut Pass) {
    let o = pass.o;
    pass.report.remove(RECIPE_SUPPORTED);
    let message = if o.is_primary() {
        "Only PVs and PVCs are restored"
    } else {
        SKIPPED
    };
    pass.report.unused(KUBE_OBJECTS_READY, message);
    if o.has_started() && interrupt(pass, "kubeObjectProtection was turned off") {
        // The captures stay until the VRG is deleted: the field may be gone only to get past a failing restore.
        let _ = release_objects(pass, Vec::new());
        // No further workflow could show that the pods run again. The event HookNotReverted has named them.
        pass.captures().progress.not_reverted.clear();
        pass.report.unused(HOOKS_READY, "No hook has run");
    }
    if o.vrg.spec.kube_object_protection.is_none() {
        return pass.report.remove(KUBE_OBJECTS_PROTECTED);
    }
    let problem = Problem::new(
        "kubeObjectProtection has no effect",
        "kubeObjectProtection.disabled is set in the operator's ConfigMap",
    );
    let edit = format!(
        "-n {} edit configmap {}",
        o.operator_namespace,
        farshore_ramen_api::config::CLUSTER
    );
    pass.report.set(
        KUBE_OBJECTS_PROTECTED,
        false,
        "Disabled",
        problem.run(o.kubectl(&edit)),
    );
}

/// A secondary reports whether it could restore, while there is time to fix that.
fn secondary(pass: &mut Pass, stores: &velero::Locations) -> Result<String, Unprotected> {
    let o = pass.o;
    let k = &o.kube_objects;
    pass.report.unused(KUBE_OBJECTS_READY, SKIPPED);
    if interrupt(pass, "the VRG became secondary") {
        pass.captures().progress.failure = None;
        velero::delete_requests(pass);
        // The next promotion brings the Recipe of that time.
        delete_recipe_copy(pass);
    }
    let fact = "kubeObjectProtection could not restore on this cluster";
    stores.all(fact)?;
    match &k.plan {
        Some(Err(why)) if !(k.recipe.is_absent() && o.may_copy_recipe()) => {
            Err(unprotected("Error", Problem::new(fact, &**why)))
        }
        _ => Ok("kubeObjectProtection can restore: Velero reaches every S3 store".into()),
    }
}
