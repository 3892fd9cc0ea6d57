//! What a running application has, and which of that a failover brings along.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::inventory::{Class, Entry, Id, Inventory, Item, Resource};
use farshore_common::object::find;
use farshore_ramen_api::inventory::{InventoryStatus, ObjectList};
use serde_json::json;

use super::super::contents::Contents;
use super::super::kube_objects::has_lost_labels;
use super::super::{Observed, Pass};
use super::{entry, is_active, is_ramens, removable, restored, truncate};
use crate::epoch;
use crate::kinds::PERSISTENT_VOLUME_CLAIM;

/// The most Secrets whose origin is remembered. They share that annotation, and a name has up to 253 characters.
const MOST_SECRETS: usize = 150;
/// The most names in a list that only messages show.
const MOST_NAMES: usize = 50;
/// It rests without its workload, and a restore updates it.
const ORDINARY_SCALER: &str = "is scaled by HorizontalPodAutoscaler ";

/// Returns whether the status has an inventory of this epoch.
pub(super) fn run(pass: &mut Pass, named: &[String]) -> bool {
    let o = pass.o;
    pass.status.comparison = None;
    let contents = o.needs.captured.as_ref().map(|it| &it.contents);
    let Some(here) = o.current_objects() else {
        return o.has_inventory();
    };
    if o.is_captured() && contents.is_none() {
        return o.has_inventory();
    }
    let mut status = InventoryStatus {
        epoch: epoch(&o.vrg.metadata),
        ..Default::default()
    };
    let mut required = required(o, here, contents);
    required.retain(|it| !named.contains(&it.id().to_string()));
    let size = |entry: &Entry| json!(entry).to_string().len();
    status.objects.truncated = truncate(&mut required, size);
    status.objects.required = required;
    if let Some(contents) = contents {
        let captured = contents.inventory();
        status.capture_time = o.capture_to_check().and_then(|it| it.start_time.clone());
        status.plan = o.current_plan();
        list_captured(o, contents, &captured, &mut status.objects);
        status.objects.secrets = restored_secrets(o, contents);
        status.objects.deleted = restored::deleted(o, here, contents);
        status.objects.fields = contents.fields();
        status.objects.excluded = o.excluded_types();
        status.removable = removable::of_capture(o, contents, &captured);
        if !o.vrg.spec.protected_namespaces.is_empty() {
            list_workloads(o, contents, &captured, &mut status);
            status.awaited = awaited(o, here, &captured);
            truncate(&mut status.awaited, size);
        }
    }
    pass.status.inventory = Some(status);
    true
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
    // A capture lacks a kind until Velero has discovered it. The other cluster's copy is still wanted.
    let brought = BTreeSet::from_iter(o.recorded().restored_objects.iter().map(Entry::id));
    let is_carried = |item: &Item| {
        if item.id.kind == PERSISTENT_VOLUME_CLAIM.kind {
            // GitOps would recreate it empty.
            let claim = find(&o.claims, &item.id.namespace, &item.id.name);
            return claim.is_none_or(|it| !o.leaves_out(it));
        }
        is_ramens(item)
            || is_captured(&item.id)
            || (contents.is_some() && o.would_capture(item) && !brought.contains(&item.id))
            || item.deployer.as_ref().is_some_and(is_deployed)
    };
    here.entries(members.into_iter().filter(|it| !is_carried(it)))
}

fn list_captured(o: &Observed, contents: &Contents, captured: &Inventory, list: &mut ObjectList) {
    let inside = captured.items().filter(|it| it.resource.is_namespaced);
    let mut all = Vec::from_iter(inside.map(|item| {
        let digest = match captured.entries([item]).pop() {
            Some(entry) if !o.restore_updates(item) => Some(entry.digest),
            // It began as a copy. Only its owner knows whether an edit was meant for one site, so that is named.
            Some(_) if !o.restore_overwrites(item) => contents.kept_digest(&item.id).cloned(),
            _ => None,
        };
        (item.id.to_string(), digest.unwrap_or_default())
    }));
    // Quotes and separators are escaped once more on their way.
    list.truncated |= truncate(&mut all, |(id, digest)| id.len() + digest.len() + 10);
    list.captured = all.into_iter().collect();
}

/// A recreated Secret has lost Velero's labels, and so looks like one that each site has for itself. Only an earlier capture
/// of this epoch shows that it came from the other cluster.
fn restored_secrets(o: &Observed, contents: &Contents) -> BTreeMap<String, bool> {
    let known = o.recorded().inventory.iter().filter(|_| o.has_inventory());
    let known = known.flat_map(|it| it.objects.secrets.keys());
    let mut all = BTreeMap::from_iter(known.map(|id| (id.clone(), false)));
    for item in contents.items().filter(|it| it.resource.is_secret()) {
        // A finalizer could keep the leftover until Velero has skipped it.
        let is_replaceable = !item.is_derived && !contents.has_finalizer(&item.id);
        if let Some(is_recreated) = all.get_mut(&item.id.to_string()) {
            *is_recreated = has_lost_labels(item);
        } else if is_replaceable && o.restore_updates(item) && all.len() < MOST_SECRETS {
            all.insert(item.id.to_string(), false);
        }
    }
    all
}

/// With a PVC, a relocation waits for that. It never waits for a kind whose deletion the operator could not see.
fn awaited(o: &Observed, here: &Inventory, captured: &Inventory) -> Vec<Entry> {
    if o.members().next().is_some() {
        return Vec::new();
    }
    let workloads = captured.items().filter(|it| {
        it.class == Class::Workload
            && !(here.site.discovery).is_unread(it.resource.group(), &it.resource.plural)
    });
    workloads.map(|it| entry(&it.resource, &it.id)).collect()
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
        (status.uncaptured_managers).push(entry(&Resource::default(), manager));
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
