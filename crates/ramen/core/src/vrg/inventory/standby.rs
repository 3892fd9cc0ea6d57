//! How a standby differs from what its primary has reported.

use std::collections::BTreeSet;

use farshore_common::inventory::{Class, Difference, Entry, Id, Inventory, Item, State};
use farshore_ramen_api::inventory::{Comparison, ObjectList, RemovableObject};

use super::super::contents::{content_digest, keeps_content};
use super::super::{Observed, POLL, Pass};
use super::{entry, is_active, is_ramens, removable};
use crate::kinds::{DEFINITION, SERVICE_ACCOUNT};
use crate::permission::Permission;

/// The most differences in a status.
const MOST_DIFFERENCES: usize = 200;
/// The most leftovers in a message about a permission, or of kinds that are not read.
const MOST_UNDELETABLE: usize = 50;

fn deletion(object: &RemovableObject) -> Permission {
    Permission::new("delete", &object.resource(), &object.namespace)
}

fn is_recreated(asked: &ObjectList, object: &RemovableObject) -> bool {
    !object.derived && asked.secrets.get(&object.id().to_string()) == Some(&true)
}

impl Observed {
    /// What a failback to this standby needs, once its inventory is read.
    pub fn permissions_to_review(&self) -> BTreeSet<Permission> {
        self.unwanted_leftovers()
            .into_iter()
            .map(deletion)
            .collect()
    }

    /// The CRDs that decide which fields a restore on this standby keeps, once its inventory is read.
    pub fn definitions_to_read(&self) -> Vec<String> {
        let Some((_, asked)) = self.both_sites() else {
            return Vec::new();
        };
        let all = asked.fields.definitions().into_iter();
        let open = all.filter(|it| !self.accepts(&Id::new(DEFINITION.kind, "", it)));
        open.map(String::from).collect()
    }

    /// Those of [`Self::removable_leftovers`] that the primary has deleted, with what they own.
    fn gone_leftovers(&self) -> Vec<&RemovableObject> {
        let Some((_, asked)) = self.both_sites() else {
            return Vec::new();
        };
        self.deleted_leftovers(&|id| asked.captured.contains_key(&id.to_string()))
    }

    /// The same, and the Secrets that it has recreated.
    fn unwanted_leftovers(&self) -> Vec<&RemovableObject> {
        let Some((_, asked)) = self.both_sites() else {
            return Vec::new();
        };
        let (mut all, mut recreated) = (self.gone_leftovers(), self.removable_leftovers());
        recreated.retain(|it| is_recreated(&asked, it) && !all.contains(it));
        all.extend(recreated);
        all
    }

    /// The objects of per-site kinds here whose content the primary wants compared.
    pub(super) fn per_site_leftovers(&self) -> Vec<&Item> {
        let Some((here, asked)) = self.both_sites() else {
            return Vec::new();
        };
        let all = here.items().filter(|item| {
            let (resource, theirs) = (
                item.resource.name(),
                asked.captured.get(&item.id.to_string()),
            );
            theirs.is_some_and(|it| !it.is_empty())
                && (resource == SERVICE_ACCOUNT.plural
                    || keeps_content(&resource, self.inventory.rules.get(&resource)))
        });
        all.collect()
    }

    /// A standby's objects, and what its primary has reported.
    fn both_sites(&self) -> Option<(&Inventory, ObjectList)> {
        if self.is_primary() {
            return None;
        }
        self.inventory.objects.as_deref().zip(self.asked_objects())
    }

    /// What a standby's inventory shows, once that is read.
    pub fn differences(&self) -> Vec<Difference> {
        let Some((here, asked)) = self.both_sites() else {
            return Vec::new();
        };
        let mut all = here.differences(&asked.required);
        // Whoever can annotate the VRG must learn nothing about other namespaces.
        let namespaces = self.namespaces();
        all.retain(|it| {
            it.entry.namespace.is_empty() || namespaces.contains(&it.entry.namespace.as_str())
        });
        // The check of the application's needs has named these.
        let absent = Vec::from_iter(self.needs.absent.iter().map(ToString::to_string));
        all.retain(|it| !absent.contains(&it.entry.id().to_string()));
        if !asked.captured.is_empty() {
            all.extend(self.leftovers(here, &asked));
        }
        all.retain(|it| !self.accepts(&it.entry.id()));
        all.truncate(MOST_DIFFERENCES);
        all
    }

    /// The objects here that are active, or that a restore would leave as they are. Deleting one resolves each.
    fn leftovers(&self, here: &Inventory, asked: &ObjectList) -> Vec<Difference> {
        let (gone, mut removed) = (self.gone_leftovers(), self.unwanted_leftovers());
        removed.retain(|it| self.inventory.permissions.contains(&deletion(it)));
        let former = self
            .recorded()
            .inventory
            .as_ref()
            .map(|it| &it.objects.captured);
        let is_leftover = |item: &Item, digest: &str| {
            let id = item.id.to_string();
            let is_active = is_active(self.inventory.rules.get(&item.resource.name()));
            if let Some(theirs) = asked.captured.get(&id) {
                return is_active || !(theirs.is_empty() || theirs == digest);
            }
            let is_ours = item.is_derived
                || former.is_some_and(|it| it.contains_key(&id))
                || self.would_capture(item);
            let is_gone = !asked.truncated && asked.required.iter().all(|it| it.id() != item.id);
            let stays = removed.iter().all(|it| it.uid != item.uid);
            is_ours && is_gone && (stays || (is_active && !item.is_derived))
        };
        let inside = here.items().filter(|it| it.resource.is_namespaced);
        // The condition ForeignPVCs names PVCs.
        let inside = inside.filter(|it| it.class != Class::Volume && !is_ramens(it));
        let found = inside.filter_map(|item| {
            let is_orphaned = removable::is_dependent(self, item, &gone)
                && !asked.captured.contains_key(&item.id.to_string());
            let entry = match is_orphaned {
                true => entry(&item.resource, &item.id),
                false => here.entries([item]).pop()?,
            };
            let state = State::Leftover;
            let rule = self.inventory.rules.get(&item.resource.name());
            let digest = match self.inventory.copies.get(&item.id) {
                Some(copy) => content_digest(rule, copy.as_ref()?),
                None => entry.digest.clone(),
            };
            is_leftover(item, &digest).then_some(Difference { state, entry })
        });
        found.collect()
    }

    /// The leftovers of kinds that are not read, such as Secrets, that a failback would keep although the primary lacks them or
    /// has recreated them.
    fn unread_leftovers(&self) -> Vec<Difference> {
        let Some((here, asked)) = self.both_sites() else {
            return Vec::new();
        };
        let (gone, removed) = (self.gone_leftovers(), self.unwanted_leftovers());
        let all = self.former_objects().into_iter().filter_map(|object| {
            let (id, resource) = (object.id(), object.resource());
            let is_unread = (here.site.discovery).is_unread(resource.group(), &resource.plural);
            let has_controller =
                object.derived && gone.iter().all(|it| !object.owners.contains(&it.uid));
            if !is_unread || has_controller || removed.contains(&object) {
                return None;
            }
            let state = match asked.captured.contains_key(&id.to_string()) {
                true if is_recreated(&asked, object) && self.skips_recreated_secrets() => {
                    State::Changed
                }
                false if !asked.truncated && !asked.captured.is_empty() => State::Leftover,
                _ => return None,
            };
            let entry = entry(&resource, &id);
            Some(Difference { state, entry })
        });
        all.take(MOST_UNDELETABLE).collect()
    }

    /// The leftovers that only a permission keeps a failback from deleting. One of a kind that is not read, such as a Secret,
    /// may still exist.
    fn undeletable(&self) -> Vec<Entry> {
        let Some((here, asked)) = self.both_sites() else {
            return Vec::new();
        };
        let all = self.unwanted_leftovers().into_iter();
        let denied = all.filter(|it| !self.inventory.permissions.contains(&deletion(it)));
        let remaining = denied.filter_map(|object| {
            let (id, resource) = (object.id(), object.resource());
            let entry = entry(&resource, &id);
            // The differences were read again, and so are newer than the inventory.
            let differs = asked.captured.contains_key(&id.to_string())
                || (self.inventory.differences.iter()).any(|it| it.entry.id() == id);
            let exists = differs && here.find(&entry).is_some_and(|it| it.uid == object.uid);
            let is_unread = (here.site.discovery).is_unread(resource.group(), &resource.plural);
            (exists || is_unread).then_some(entry)
        });
        remaining.take(MOST_UNDELETABLE).collect()
    }
}

/// Returns whether the status has a comparison, or needs none.
pub(super) fn run(pass: &mut Pass) -> bool {
    let o = pass.o;
    let Some(asked) = o.asked_objects().filter(|_| o.is_standby()) else {
        pass.status.comparison = None;
        return true;
    };
    let is_known = o.recorded().comparison.is_some();
    if o.inventory.objects.is_none() || (!is_known && o.current_objects().is_none()) {
        return is_known;
    }
    let mut found = Comparison {
        checksum: asked.checksum(),
        undeletable: o.undeletable(),
        ..Default::default()
    };
    if !found.undeletable.is_empty() {
        found.operator_namespace.clone_from(&o.operator_namespace);
    }
    let definitions = o.inventory.definitions.iter();
    let mut differences = Vec::from_iter(definitions.filter_map(|it| asked.fields.dropped_by(it)));
    differences.extend(o.inventory.differences.iter().cloned());
    for Difference { state, entry } in &differences {
        if found.undeletable.iter().any(|it| it.id() == entry.id()) {
            continue;
        }
        let list = match state {
            State::Missing => &mut found.missing,
            State::Unserved => &mut found.unserved,
            State::Changed => &mut found.changed,
            _ if is_active(o.inventory.rules.get(&entry.resource().name())) => &mut found.running,
            _ if asked.captured.contains_key(&entry.id().to_string()) => &mut found.changed,
            State::Leftover => &mut found.leftover,
        };
        list.push(entry.clone());
    }
    for Difference { state, entry } in o.unread_leftovers() {
        match state {
            State::Changed => found.changed.push(entry),
            _ => found.leftover.push(entry),
        }
    }
    if let (Some(former), Some(here)) = (&mut pass.status.inventory, &o.inventory.objects) {
        let all = std::mem::take(&mut former.removable);
        former.removable = removable::with_later_dependents(o, here, &o.gone_leftovers(), all);
    }
    // No watch reports that these are fixed.
    if !differences.is_empty() || !found.undeletable.is_empty() {
        pass.requeue = pass.requeue.min(POLL);
    }
    pass.status.comparison = Some(found);
    true
}
