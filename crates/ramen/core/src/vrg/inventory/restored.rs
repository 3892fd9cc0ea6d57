//! The evidence that a user has deleted an object: a restore has brought it here, and now it is gone.
//!
//! A capture also lacks what never arrived, and the kinds that Velero has not discovered yet. So its gaps alone prove nothing.

use std::collections::BTreeSet;

use farshore_common::inventory::{Class, Entry, Id, Inventory, Resource};
use serde_json::json;

use super::super::contents::Contents;
use super::super::{Observed, Pass};
use super::{entry, is_ramens, truncate};

/// The most deletions that are reported. They share an annotation with the other lists.
const MOST_DELETED: usize = 100;

/// Remembers the objects of the capture that is being restored, for as long as this cluster is the primary.
pub(super) fn record(pass: &mut Pass) {
    let o = pass.o;
    if !o.is_primary() || !o.is_captured() {
        pass.status.restored_objects.clear();
        return;
    }
    let Some(restoring) = &o.needs.restoring else {
        return;
    };
    let mut own = Vec::from_iter(restoring.contents.items().filter(|it| {
        let counts = !it.is_derived || it.class == Class::Workload;
        counts && it.resource.is_namespaced && !is_ramens(it)
    }));
    // The workloads must survive the cut: they show that a namespace was emptied.
    own.sort_by_key(|it| it.class != Class::Workload);
    let mut all = Vec::from_iter(own.iter().map(|it| entry(&it.resource, &it.id)));
    truncate(&mut all, |it| json!(it).to_string().len());
    pass.status.restored_objects = all;
}

impl Observed {
    /// The restored Secrets that the last capture lacks, if their deletion would be reported now.
    pub fn secrets_to_check(&self) -> Vec<Id> {
        let (Some(captured), Some(_)) = (&self.needs.captured, self.current_objects()) else {
            return Vec::new();
        };
        let emptied = emptied(self, &captured.contents);
        let secrets =
            (self.recorded().restored_objects.iter()).filter(|it| it.resource().is_secret());
        let lacking = secrets
            .map(Entry::id)
            .filter(|id| !captured.contents.has(id) && !emptied.contains(id.namespace.as_str()));
        lacking.take(MOST_DELETED).collect()
    }
}

/// The restored objects that neither the capture nor the cluster has, as `Kind namespace/name`.
pub(super) fn deleted(o: &Observed, here: &Inventory, contents: &Contents) -> Vec<String> {
    let emptied = emptied(o, contents);
    let is_deleted = |object: &&Entry| {
        let resource = object.resource();
        let is_it = |it: &Resource| it.name() == resource.name();
        // No inventory has Secrets, and a capture also lacks one that was excluded.
        (o.inventory.absent_secrets.contains(&object.id())
            || (!resource.is_secret() && here.site.discovery.readable.iter().any(is_it)))
            && !contents.has(&object.id())
            && here.find(object).is_none()
            && !emptied.contains(object.namespace.as_str())
    };
    let all = o.recorded().restored_objects.iter().filter(is_deleted);
    let all = all.take(MOST_DELETED);
    all.map(|it| it.id().to_string()).collect()
}

/// The namespaces that have lost all their workloads or, if they had none, all that was restored. That may be an accident,
/// after which the other cluster has the last copies.
fn emptied<'a>(o: &'a Observed, contents: &Contents) -> BTreeSet<&'a str> {
    let (mut all, mut had_workloads, mut has_objects) =
        (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for object in &o.recorded().restored_objects {
        let namespace = object.namespace.as_str();
        all.insert(namespace);
        if o.inventory.rules.get(&object.resource().name()).class == Class::Workload {
            had_workloads.insert(namespace);
        }
        if contents.has(&object.id()) {
            has_objects.insert(namespace);
        }
    }
    all.retain(|namespace| {
        let mut workloads = contents.items().filter(|it| it.class == Class::Workload);
        !workloads.any(|it| it.id.namespace == *namespace)
            && (had_workloads.contains(namespace) || !has_objects.contains(namespace))
    });
    all
}
