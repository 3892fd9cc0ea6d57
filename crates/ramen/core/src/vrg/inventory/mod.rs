//! The shared rule for Ramen: each object of an application is carried, or named. See [`farshore_common::inventory`].
//!
//! A `primary` lists in `status.inventory` what a restore brings and what the other cluster must have itself. The hub passes
//! that to the `standby`, which reports its differences in `status.comparison`. Only the hub makes a condition of them: one
//! of the last release would take a VRG's condition for a reason to hold a relocation.

mod primary;
mod removable;
mod restored;
mod standby;
#[cfg(test)]
pub(super) mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::inventory::{
    Class, Difference, Entry, Id, Inventory, Item, Resource, Rule, Rules, is_accepted,
};
use farshore_common::meta::annotation;
use farshore_common::{Cause, Problem};
use farshore_ramen_api::conditions::{DATA_READY, KUBE_OBJECTS_READY};
use farshore_ramen_api::inventory::ObjectList;
use farshore_ramen_api::meta::annotations::IGNORE_NEEDS;
use farshore_ramen_api::meta::labels::CREATED_BY_RAMEN;
use farshore_ramen_api::vrg::State;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::{Observed, POLL, Pass};
use crate::epoch;
use crate::permission::{Permission, is_grant};

/// How long GitOps is given to deploy after a promotion. An earlier inventory would lack the application.
const DEPLOYMENT_TIME: SignedDuration = SignedDuration::from_mins(1);
/// The most bytes of each list. The hub passes both in one annotation, and Kubernetes refuses more than 256 KiB.
const MOST_BYTES: usize = 64 << 10;

/// What was read for the comparison.
#[derive(Clone, Debug, Default)]
pub struct Check {
    /// The table of kinds.
    pub rules: Arc<Rules>,
    /// This cluster's objects, if [`Observed::reads_inventory`].
    pub objects: Option<Arc<Inventory>>,
    /// The objects of [`Observed::copies_to_read`], or None for one that is absent. One that could not be read is left out.
    pub copies: BTreeMap<Id, Option<Value>>,
    /// Those of [`Observed::secrets_to_check`] that are known not to exist.
    pub absent_secrets: BTreeSet<Id>,
    /// Those of [`Observed::definitions_to_read`] that exist.
    pub definitions: Vec<Value>,
    /// Those of [`Observed::permissions_to_review`] that the operator has.
    pub permissions: BTreeSet<Permission>,
    /// What is left of [`Observed::differences`] after each was read again.
    pub differences: Vec<Difference>,
    /// Whether they are still being read. The last verdict stays.
    pub is_pending: bool,
    /// Why the objects could not be read.
    pub error: Option<Cause>,
}

impl Observed {
    /// Whether [`Self::inventory`] must be read. A slow read continues in the background.
    pub fn reads_inventory(&self, now: Timestamp) -> bool {
        if !self.is_primary() {
            return self.is_standby() && self.asked_objects().is_some();
        }
        let is_due = match self.is_captured() {
            true => self.capture_to_check().is_some(),
            false => self.is_home() && self.inventory_since().is_none_or(|since| now >= since),
        };
        is_due && !self.is_deleted() && self.vrg.state() == Some(State::Primary)
    }

    /// The objects on this cluster that must be read one by one, once the inventory is.
    pub fn copies_to_read(&self) -> Vec<Entry> {
        let per_site = self.per_site_leftovers().into_iter();
        let per_site = per_site.chain(self.per_site_objects_to_restore());
        let mut all = Vec::from_iter(per_site.map(|it| entry(&it.resource, &it.id)));
        all.extend(self.awaited_workloads().cloned());
        all
    }

    /// An inventory from before this time shows the cluster in another role.
    pub fn inventory_since(&self) -> Option<Timestamp> {
        let changed = |type_| Some(self.vrg.condition(type_)?.last_transition_time.0);
        if !self.is_primary() {
            // That includes the end of the cleanup, which may remove cluster roles, and the check before a relocation.
            return Some(self.vrg.status.as_ref()?.last_update_time.as_ref()?.0);
        }
        if self.is_captured() {
            return changed(DATA_READY).max(changed(KUBE_OBJECTS_READY));
        }
        if self.vrg.spec.action.is_none() || self.has_inventory() {
            return None;
        }
        Some(changed(DATA_READY)? + DEPLOYMENT_TIME)
    }

    fn has_inventory(&self) -> bool {
        (self.recorded().inventory.as_ref()).is_some_and(|it| it.epoch == epoch(&self.vrg.metadata))
    }

    /// The inventory, unless it is too old.
    fn current_objects(&self) -> Option<&Inventory> {
        let objects = self.inventory.objects.as_deref();
        objects.filter(|it| Some(it.read_at) >= self.inventory_since())
    }

    /// What the other cluster has reported as the primary.
    pub(super) fn asked_objects(&self) -> Option<ObjectList> {
        self.vrg.spec.primary_report.as_ref()?.objects.clone()
    }

    /// Whether `ignore-needs` has this text.
    pub(super) fn ignores(&self, need: &str) -> bool {
        let mut all = annotation(&self.vrg.metadata, IGNORE_NEEDS).split(',');
        all.any(|it| it.trim() == need)
    }

    /// Whether either annotation lets an object differ between the clusters.
    pub(super) fn accepts(&self, object: &Id) -> bool {
        is_accepted(&self.vrg.metadata, object) || self.ignores(&object.to_string())
    }
}

/// Whether objects of a kind run something, or start what does.
fn is_active(rule: &Rule) -> bool {
    rule.class == Class::Workload || !rule.hold.is_empty()
}

/// The entry that only names an object.
fn entry(resource: &Resource, id: &Id) -> Entry {
    let mut entry = Entry::default();
    entry.kind.clone_from(&id.kind);
    entry.namespace.clone_from(&id.namespace);
    entry.name.clone_from(&id.name);
    entry.api_version.clone_from(&resource.api_version);
    entry.plural.clone_from(&resource.plural);
    entry
}

fn is_ramens(item: &Item) -> bool {
    let has = |key: &str, value: &str| item.labels.get(key).is_some_and(|it| it == value);
    has(CREATED_BY_RAMEN, "true") || has(super::pvc::CREATED_BY, "volsync") || is_grant(&item.id)
}

/// Updates the status. `named` are the objects that other findings name. Returns a reason and a problem for each thing that
/// keeps the comparison from being complete.
pub(super) fn run(pass: &mut Pass, named: &[String]) -> Vec<(&'static str, Problem)> {
    let (o, mut all) = (pass.o, Vec::new());
    restored::record(pass);
    let is_known = match o.is_primary() {
        true => primary::run(pass, named),
        false => standby::run(pass),
    };
    let is_waiting = o.inventory.objects.is_some() && o.current_objects().is_none();
    if is_waiting || o.inventory.is_pending || o.inventory.error.is_some() {
        pass.requeue = pass.requeue.min(POLL);
    } else if !is_known && o.is_primary() && !o.is_captured() {
        // Only for its wake-up.
        let promoted = o.inventory_since().map(|due| due - DEPLOYMENT_TIME);
        pass.has_lasted(promoted, DEPLOYMENT_TIME);
    }
    let fact = "The application's objects are not compared";
    match &o.inventory.error {
        _ if is_known => {}
        Some(why) => all.push(("CheckFailed", Problem::new(fact, why.clone()))),
        None if o.is_home() && o.is_captured() => {
            let problem = Problem::new(format!("{fact} yet"), "that follows the first capture");
            all.push(("Checking", problem));
        }
        None => {}
    }
    if is_known && o.is_home() && (pass.status.inventory.iter()).any(|it| it.objects.truncated) {
        let problem = Problem::new(
            "Not all of the application's objects are compared",
            "they are too many",
        );
        all.push(("CheckFailed", problem.advise("Split it into several DRPCs")));
    }
    all.extend((o.inventory.rules.fault.clone()).map(|fault| ("CheckFailed", fault)));
    all
}

/// Cuts a list to [`MOST_BYTES`], and returns whether it had to.
fn truncate<T>(all: &mut Vec<T>, size: impl Fn(&T) -> usize) -> bool {
    let mut total = 0;
    all.retain(|it| {
        total += size(it);
        total <= MOST_BYTES
    });
    total > MOST_BYTES
}
