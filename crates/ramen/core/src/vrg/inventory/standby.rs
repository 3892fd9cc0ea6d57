//! How a standby differs from what its primary has reported.

use farshore_common::inventory::{Class, Difference, Inventory, Item, State};
use farshore_ramen_api::inventory::{Comparison, ObjectList};

use super::super::{Observed, POLL, Pass};
use super::{account_digest, is_active, is_ramens};

/// The most differences in a status.
const MOST_DIFFERENCES: usize = 200;

impl Observed {
    /// What a standby's inventory shows, once that is read.
    pub fn differences(&self) -> Vec<Difference> {
        let (Some(here), Some(asked)) = (&self.inventory.objects, self.asked_objects()) else {
            return Vec::new();
        };
        if self.is_primary() {
            return Vec::new();
        }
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
        let removed = self.removable_leftovers();
        let former = self.added.inventory.as_ref().map(|it| &it.objects.captured);
        let is_leftover = |item: &Item, digest: &str| {
            let id = item.id.to_string();
            let is_active = is_active(self.inventory.rules.get(&item.resource.name()));
            if let Some(theirs) = asked.captured.get(&id) {
                return is_active || !(theirs.is_empty() || theirs == digest);
            }
            let is_ours = former.is_some_and(|it| it.contains_key(&id)) || self.would_capture(item);
            let is_gone = !asked.truncated && asked.required.iter().all(|it| it.id() != item.id);
            is_ours && is_gone && (is_active || removed.iter().all(|it| it.uid != item.uid))
        };
        let inside = here.items().filter(|it| it.resource.is_namespaced);
        // The condition ForeignPVCs names PVCs.
        let inside = inside.filter(|it| it.class != Class::Volume && !is_ramens(it));
        let found = inside.filter_map(|item| {
            let (state, entry) = (State::Leftover, here.entries([item]).pop()?);
            let account = account_digest(item);
            is_leftover(item, account.as_ref().unwrap_or(&entry.digest))
                .then_some(Difference { state, entry })
        });
        found.collect()
    }
}

/// Returns whether the status has a comparison, or needs none.
pub(super) fn run(pass: &mut Pass) -> bool {
    let o = pass.o;
    let Some(asked) = o.asked_objects().filter(|_| o.is_standby()) else {
        pass.added.comparison = None;
        return true;
    };
    let is_known = o.added.comparison.is_some();
    if o.inventory.objects.is_none() || (!is_known && o.current_objects().is_none()) {
        return is_known;
    }
    let mut found = Comparison::default();
    found.checksum = asked.checksum();
    for Difference { state, entry } in &o.inventory.differences {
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
    // No watch reports that these are fixed.
    if !o.inventory.differences.is_empty() {
        pass.requeue = pass.requeue.min(POLL);
    }
    pass.added.comparison = Some(found);
    true
}
