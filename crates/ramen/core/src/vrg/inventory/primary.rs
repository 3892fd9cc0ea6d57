//! What a running application has, and which of that a failover brings along.

use std::collections::BTreeSet;

use farshore_common::inventory::{Class, Entry, Id, Inventory, Item};
use farshore_common::object::find;
use farshore_ramen_api::inventory::{InventoryStatus, ObjectList, RemovableObject};
use serde_json::json;

use super::super::contents::Contents;
use super::super::{Observed, Pass};
use super::{is_active, is_ramens};
use crate::epoch;
use crate::kinds::{self, PERSISTENT_VOLUME_CLAIM};

/// The most bytes of each list. The hub passes both in one annotation, and Kubernetes refuses more than 256 KiB.
const MOST_BYTES: usize = 64 << 10;
/// The most names in a list that only messages show.
const MOST_NAMES: usize = 50;
/// It rests without its workload, and a restore updates it.
const ORDINARY_SCALER: &str = "is scaled by HorizontalPodAutoscaler ";

/// Returns whether the status has an inventory of this epoch.
pub(super) fn run(pass: &mut Pass, named: &[String]) -> bool {
    let o = pass.o;
    pass.added.comparison = None;
    let contents = o.needs.captured.as_ref().map(|it| &it.contents);
    let Some(here) = o.current_objects() else {
        return o.has_inventory();
    };
    if o.is_captured() && contents.is_none() {
        return o.has_inventory();
    }
    let mut status = InventoryStatus::default();
    status.epoch = epoch(&o.vrg.metadata);
    let mut required = required(o, here, contents);
    required.retain(|it| !named.contains(&it.id().to_string()));
    let size = |entry: &Entry| json!(entry).to_string().len();
    status.objects.truncated = truncate(&mut required, size);
    status.objects.required = required;
    if let Some(contents) = contents {
        let captured = contents.inventory();
        status.capture_time = o.capture_to_check().and_then(|it| it.start_time.clone());
        status.plan = o.current_plan();
        list_captured(o, &captured, &mut status.objects);
        status.objects.excluded = o.excluded_types();
        status.removable = captured.items().filter_map(removable).collect();
        truncate(&mut status.removable, |it| json!(it).to_string().len());
        if !o.vrg.spec.protected_namespaces.is_empty() {
            list_workloads(o, contents, &captured, &mut status);
        }
    }
    pass.added.inventory = Some(status);
    true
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

/// The application's objects that nothing creates on the other cluster.
fn required(o: &Observed, here: &Inventory, contents: Option<&Contents>) -> Vec<Entry> {
    let is_discovered = !o.vrg.spec.protected_namespaces.is_empty();
    let inside = here.items().filter(|it| it.resource.is_namespaced);
    let deployers = BTreeSet::from_iter(inside.filter_map(|it| it.deployer.as_ref()));
    let members = match contents {
        Some(contents) if o.filters_captures() => {
            here.members(contents.items().filter(|it| it.class == Class::Workload))
        }
        Some(_) => here.all_members(),
        // Nothing shows which objects are deployed on the other cluster.
        None if is_discovered || deployers.is_empty() => return Vec::new(),
        None => here.all_members(),
    };
    let is_captured = |id: &Id| contents.is_some_and(|it| it.has(id));
    let is_deployed = |by: &Id| is_captured(by) || (!is_discovered && deployers.contains(by));
    let is_carried = |item: &Item| {
        if item.id.kind == PERSISTENT_VOLUME_CLAIM.kind {
            // GitOps would recreate it empty.
            let claim = find(&o.claims, &item.id.namespace, &item.id.name);
            return claim.is_none_or(|it| !o.leaves_out(it));
        }
        is_ramens(item)
            || is_captured(&item.id)
            || (contents.is_some() && o.would_capture(item))
            || item.deployer.as_ref().is_some_and(is_deployed)
    };
    here.entries(members.into_iter().filter(|it| !is_carried(it)))
}

fn list_captured(o: &Observed, captured: &Inventory, list: &mut ObjectList) {
    let inside = captured.items().filter(|it| it.resource.is_namespaced);
    let mut all = Vec::from_iter(inside.map(|item| {
        let digest = match captured.entries([item]).pop() {
            Some(entry) if !o.restore_updates(item) => entry.digest,
            Some(_) => super::account_digest(item).unwrap_or_default(),
            None => String::new(),
        };
        (item.id.to_string(), digest)
    }));
    // Quotes and separators are escaped once more on their way.
    list.truncated |= truncate(&mut all, |(id, digest)| id.len() + digest.len() + 10);
    list.captured = all.into_iter().collect();
}

fn removable(item: &Item) -> Option<RemovableObject> {
    let kind = kinds::removable(&item.id.kind)?;
    if kind.api_version != item.resource.api_version || item.is_derived {
        return None;
    }
    let mut object = RemovableObject::default();
    object.kind.clone_from(&item.id.kind);
    object.namespace.clone_from(&item.id.namespace);
    object.name.clone_from(&item.id.name);
    object.uid.clone_from(&item.uid);
    Some(object)
}

/// What the user has to delete after a failover, and what else manages it.
fn list_workloads(
    o: &Observed,
    contents: &Contents,
    captured: &Inventory,
    status: &mut InventoryStatus,
) {
    let (mut starters, mut managers) = (BTreeSet::new(), BTreeSet::new());
    let rules = &o.inventory.rules;
    for item in captured.items() {
        if item.class != Class::Workload {
            if is_active(rules.get(&item.resource.name())) && !item.is_derived {
                starters.insert(&item.id);
            }
            continue;
        }
        status.workloads.push(item.id.to_string());
        managers.extend(item.controller.iter().chain(&item.deployer));
        let mut clauses = captured.managers(item);
        clauses.retain(|it| !it.starts_with(ORDINARY_SCALER));
        if !clauses.is_empty() {
            let sentence = format!("{} {}", item.id, clauses.join(" and "));
            status.managed.push(sentence);
        }
    }
    starters.extend(&managers);
    status.starters = starters.iter().map(ToString::to_string).collect();
    for manager in managers.into_iter().filter(|it| !contents.has(it)) {
        let mut entry = Entry::default();
        entry.kind.clone_from(&manager.kind);
        entry.namespace.clone_from(&manager.namespace);
        entry.name.clone_from(&manager.name);
        status.uncaptured_managers.push(entry);
    }
    status.uncaptured_managers.truncate(MOST_NAMES);
    for names in [
        &mut status.workloads,
        &mut status.starters,
        &mut status.managed,
    ] {
        if let Some(more @ 1..) = names.len().checked_sub(MOST_NAMES) {
            names.truncate(MOST_NAMES);
            names.push(format!("{more} more"));
        }
    }
}
