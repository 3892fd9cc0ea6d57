//! The leftovers that a failback deletes, because the other cluster has deleted its copy.

use farshore_common::inventory::{Id, Item};
use farshore_common::object::owners;
use farshore_ramen_api::inventory::RemovableObject;

use super::super::Observed;
use super::super::contents::Contents;
use super::last_capture;
use crate::recipe::Group;

/// A leftover to delete.
#[derive(Clone, Debug, PartialEq)]
pub struct Deletion {
    /// Its kind, namespace, name and UID.
    pub object: RemovableObject,
    /// Whether what it owns is deleted too.
    pub cascades: bool,
}

/// Whether an object has neither of Velero's labels. To keep a leftover, its owner removes only that of the Restore.
pub(in crate::vrg) fn has_lost_labels(item: &Item) -> bool {
    let is_veleros = |key: &String| key.starts_with("velero.io/") && key.ends_with("-name");
    !item.labels.keys().any(is_veleros)
}

impl Observed {
    /// The objects that a restore deletes here unless its capture has them. This cluster has captured them as the primary,
    /// and the other has captured the same namespaces whole, so one that it lacks was deleted there.
    pub(in crate::vrg) fn removable_leftovers(&self) -> Vec<&RemovableObject> {
        let (Some(former), Some(asked), Some(plan)) = (
            &self.added.inventory,
            self.asked_objects(),
            self.valid_plan(),
        ) else {
            return Vec::new();
        };
        let is_whole = |group: &Group| group.is_default() && group.selector.is_none();
        // Velero knows many names for a kind, so any exclusion that this cluster lacked may be why an object is absent.
        let excludes_no_more = !asked.excluded.is_empty()
            && (asked.excluded.iter()).all(|it| former.objects.excluded.contains(it));
        if asked.truncated
            || !excludes_no_more
            || former.plan != self.current_plan()
            || !plan.restore.groups().all(is_whole)
        {
            return Vec::new();
        }
        let is_wanted = |id: Id| self.accepts(&id) || asked.required.iter().any(|it| it.id() == id);
        let all = former.removable.iter();
        let owns_a_claim = |uid: &str| {
            (self.claims.iter()).any(|claim| owners(claim).iter().any(|it| it.uid == uid))
        };
        // The list comes from an archive in a store, which others can write.
        let namespaces = self.namespaces();
        let inside = all.filter(|it| namespaces.contains(&it.namespace.as_str()));
        inside
            .filter(|it| !is_wanted(it.id()) && !owns_a_claim(&it.uid))
            .collect()
    }
}

/// What to delete before these contents are restored.
pub(super) fn deletions(o: &Observed, contents: &Contents) -> Vec<Deletion> {
    let restored = last_capture(&o.added).and_then(|it| it.start_time.as_ref());
    let former = (o.added.inventory.as_ref()).and_then(|it| it.capture_time.as_ref());
    // An older capture lacks what was created since.
    if restored <= former {
        return Vec::new();
    }
    let carried = o.asked_objects().unwrap_or_default().secrets;
    let recreated = contents.items().filter(|it| {
        it.resource.is_secret() && has_lost_labels(it) && carried.contains_key(&it.id.to_string())
    });
    let recreated = Vec::from_iter(recreated.map(|it| &it.id));
    let all = o.removable_leftovers().into_iter().filter_map(|object| {
        // Orphaning takes time, in which Velero would find the old Secret and skip the new one.
        let is_recreated = recreated.contains(&&object.id());
        (is_recreated || !contents.has(&object.id())).then(|| Deletion {
            object: object.clone(),
            cascades: is_recreated || has_controller(object),
        })
    });
    all.collect()
}

/// Whether it is a workload or a custom resource. What their controllers have created is of no use without them.
fn has_controller(object: &RemovableObject) -> bool {
    let resource = object.resource();
    let group = resource.group();
    ["apps", "batch"].contains(&group) || (group.contains('.') && !group.ends_with(".k8s.io"))
}
