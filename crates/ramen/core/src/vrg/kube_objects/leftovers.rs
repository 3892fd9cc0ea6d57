//! The leftovers that a failback deletes, because the other cluster has deleted its copy.

use farshore_common::inventory::{Id, Item, Resource};
use farshore_common::meta;
use farshore_common::object::owners;
use farshore_ramen_api::inventory::RemovableObject;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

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

impl Deletion {
    /// Whether the object must be read first, for [`Self::is_refused`].
    pub fn is_checked(&self) -> bool {
        is_custom(&self.object.resource())
    }

    /// Whether it has got a finalizer since its capture. An orphaning deletion adds one itself.
    pub fn is_refused(&self, live: &ObjectMeta) -> bool {
        meta::uid(live) == self.object.uid
            && live.deletion_timestamp.is_none()
            && live.finalizers.as_ref().is_some_and(|it| !it.is_empty())
    }
}

/// Whether a kind may have a controller that does anything at all when one of its objects is deleted.
pub(in crate::vrg) fn is_custom(resource: &Resource) -> bool {
    let group = resource.group();
    group.contains('.') && !["networking.k8s.io", "rbac.authorization.k8s.io"].contains(&group)
}

/// Whether an object has neither of Velero's labels. To keep a leftover, its owner removes only that of the Restore.
pub(in crate::vrg) fn has_lost_labels(item: &Item) -> bool {
    let is_veleros = |key: &String| key.starts_with("velero.io/") && key.ends_with("-name");
    !item.labels.keys().any(is_veleros)
}

impl Observed {
    /// The objects that a restore deletes here if the other cluster reports their deletion. This cluster has captured them
    /// as the primary, and the other has captured the same namespaces whole.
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
    let asked = o.asked_objects().unwrap_or_default();
    let recreated = contents.items().filter(|it| {
        it.resource.is_secret()
            && has_lost_labels(it)
            && asked.secrets.contains_key(&it.id.to_string())
    });
    let recreated = Vec::from_iter(recreated.map(|it| &it.id));
    let all = o.removable_leftovers().into_iter().filter_map(|object| {
        // Orphaning takes time, in which Velero would find the old Secret and skip the new one.
        let is_recreated = recreated.contains(&&object.id());
        let is_deleted =
            asked.deleted.contains(&object.id().to_string()) && !contents.has(&object.id());
        // Its pods must stop. What any other object owns may still be wanted, or hold data.
        let is_workload = ["apps", "batch"].contains(&object.resource().group());
        (is_recreated || is_deleted).then(|| Deletion {
            object: object.clone(),
            cascades: is_recreated || is_workload,
        })
    });
    all.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::vrg::inventory::tests::{after_restore, captured, compare, object, primary_with};
    use crate::vrg::tests::typed;

    fn widget(name: &str) -> Value {
        object("example.com/v1", "Widget", name, json!({}))
    }

    #[test]
    fn only_what_was_deleted_there_is_deleted_here_without_its_dependents() {
        let all = ["kept", "deleted", "never-arrived"].map(widget);
        let mut east = primary_with(&all);
        compare(&mut east, &all, &after_restore(&all[..2], &all[..1]));
        let status = east.added.kube_object_protection.get_or_insert_default();
        let capture = status.capture_to_recover_from.insert(Default::default());
        capture.start_time = typed(json!("2026-01-01T00:00:00Z"));
        let found = deletions(&east, &captured(&all[..1]).contents);
        let [deletion] = &found[..] else {
            panic!("only one object is deleted: {found:?}");
        };
        assert_eq!(deletion.object.name, "deleted");
        assert!(deletion.is_checked() && !deletion.cascades);

        let mut live = json!({"uid": "deleted"});
        assert!(!deletion.is_refused(&typed(live.clone())));
        live["finalizers"] = json!(["example.com/bucket"]);
        assert!(deletion.is_refused(&typed(live.clone())));
        live["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        assert!(!deletion.is_refused(&typed(live)));
    }
}
