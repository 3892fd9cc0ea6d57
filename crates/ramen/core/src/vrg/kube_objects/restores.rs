//! The Restores of one group, and what they do to objects that an earlier life of the application has left.
//!
//! Velero labels what it restores. So a captured object with the label of one of this VRG's Restores came from this cluster,
//! and its leftover is updated. One that its owner created on each cluster has no such label, and stays as it is.

use farshore_common::inventory::{Id, Item};
use farshore_common::object::{find, items, name, path, phase, text};
use farshore_ramen_api::inventory::RemovableObject;
use farshore_velero::{COMPLETED, label_value};
use serde_json::{Value, json};

use super::super::Observed;
use super::super::contents::{Contents, OwnedSecret};
use super::{last_capture, velero};
use crate::Write;
use crate::kinds;
use crate::recipe::{Action, Group};

const RESTORE_NAME: &str = "velero.io/restore-name";
/// The ends of the names of the Restores that precede a group's main one, in their order.
const OWNERS: &str = "-owners";
const CONFIG: &str = "-config";
const UPDATE: &str = "-update";
/// What must exist before an updated workload or custom resource acts on it.
const CONFIGURATION: [&str; 5] = [
    "configmaps",
    "secrets",
    "serviceaccounts",
    "roles.rbac.authorization.k8s.io",
    "rolebindings.rbac.authorization.k8s.io",
];

/// A Restore, and what is done first. A failure of that is only a warning.
#[derive(Clone, Debug, PartialEq)]
pub struct Restore {
    /// Deletes the leftovers that the application no longer has.
    pub deletions: Vec<Write>,
    /// Each is created if its owner exists.
    pub secrets: Vec<OwnedSecret>,
    /// Velero's object.
    pub manifest: Value,
}

/// A Recipe's group has its own field for leftovers, and its own order.
fn is_default(group: &Group) -> bool {
    group.backup.is_empty() && group.included.is_empty() && group.excluded.is_empty()
}

/// The values of [`RESTORE_NAME`] that a group's Restores set.
fn restore_labels(o: &Observed, index: usize) -> [String; 4] {
    let main = velero::restore_name(o, index);
    ["", OWNERS, CONFIG, UPDATE].map(|end| label_value(&format!("{main}{end}")).to_string())
}

fn was_restored(item: &Item, labels: &[String]) -> bool {
    (item.labels.get(RESTORE_NAME)).is_some_and(|it| labels.contains(it))
}

impl Observed {
    /// Whether a restore would update an existing copy of a captured object.
    pub(in crate::vrg) fn restore_updates(&self, item: &Item) -> bool {
        let mut steps = self
            .valid_plan()
            .into_iter()
            .flat_map(|it| &it.restore.steps);
        steps.any(|step| match &step.action {
            Action::Group(group) if group.overwrite => group.selects(item),
            Action::Group(group) => {
                is_default(group) && was_restored(item, &restore_labels(self, step.index))
            }
            Action::Hook(_) => false,
        })
    }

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
        let is_whole = |group: &Group| is_default(group) && group.selector.is_none();
        if asked.truncated
            || former.plan != self.current_plan()
            || !plan.restore.groups().all(is_whole)
        {
            return Vec::new();
        }
        let is_wanted = |id: Id| self.accepts(&id) || asked.required.iter().any(|it| it.id() == id);
        let all = former.removable.iter();
        all.filter(|it| !is_wanted(id(it))).collect()
    }
}

fn id(object: &RemovableObject) -> Id {
    Id::new(&object.kind, &object.namespace, &object.name)
}

fn deletions(o: &Observed, contents: &Contents) -> Vec<Write> {
    let restored = last_capture(&o.added).and_then(|it| it.start_time.as_ref());
    let former = (o.added.inventory.as_ref()).and_then(|it| it.capture_time.as_ref());
    // An older capture lacks what was created since.
    if restored <= former {
        return Vec::new();
    }
    let all = o.removable_leftovers().into_iter();
    let gone = all.filter(|it| !contents.has(&id(it))).filter_map(|it| {
        let metadata = json!({"namespace": it.namespace, "name": it.name, "uid": it.uid});
        let kind = kinds::removable(&it.kind)?;
        Some(Write::Delete(kind, json!({"metadata": metadata})))
    });
    gone.collect()
}

/// The Restore of a group to create now. An error says which one is still running.
pub(super) fn next(
    o: &Observed,
    group: &Group,
    index: usize,
    backup: &str,
) -> Result<Restore, String> {
    // A capture that only Velero can read is still restored.
    let contents = o.needs.restoring.as_ref().map(|it| &it.contents);
    let derived = Vec::from_iter(contents.into_iter().flat_map(Contents::derived_resources));
    let labels = restore_labels(o, index);
    let request = |group: &Group, end: &str, labelled: Option<&str>| {
        let mut group = group.clone();
        group.excluded.extend(derived.iter().copied().cloned());
        let mut manifest = velero::restore(o, &group, index, backup);
        manifest["metadata"]["name"] = json!(format!("{}{end}", name(&manifest)));
        if let Some(operator) = labelled {
            let term = json!({"key": RESTORE_NAME, "operator": operator, "values": labels});
            let all = &mut manifest["spec"]["labelSelector"]["matchExpressions"];
            *all = items(all).cloned().chain([term]).collect();
        }
        manifest
    };
    let alone = |manifest| Restore {
        deletions: Vec::new(),
        secrets: Vec::new(),
        manifest,
    };
    if !is_default(group) {
        return Ok(alone(request(group, "", None)));
    }
    let only = |included: Vec<String>| Group {
        included,
        ..group.clone()
    };
    let mut secrets = contents.map(Contents::owned_secrets).unwrap_or_default();
    secrets.retain(|it| {
        (group.namespaces.iter()).any(|own| it.manifest["metadata"]["namespace"] == *own)
    });
    for secret in &mut secrets {
        secret.manifest["metadata"]["labels"][RESTORE_NAME] = json!(labels[0]);
    }
    if !secrets.is_empty() {
        let mut owners = Vec::from_iter(secrets.iter().map(|it| it.owner.name()));
        owners.sort();
        owners.dedup();
        let first = request(&only(owners), OWNERS, None);
        if ended(o, &first)?.is_none() {
            return Ok(alone(first));
        }
    }
    // Repeated before each Restore, so that the last one's task has their warnings.
    let prepared = |manifest| Restore {
        deletions: contents.map(|it| deletions(o, it)).unwrap_or_default(),
        secrets: secrets.clone(),
        manifest,
    };
    let mut rest = None;
    if contents.is_none_or(|it| it.items().any(|item| was_restored(item, &labels))) {
        let configuration = only(CONFIGURATION.map(String::from).into());
        let config = request(&configuration, CONFIG, Some("NotIn"));
        if ended(o, &config)?.is_none() {
            return Ok(prepared(config));
        }
        let overwriting = Group {
            overwrite: true,
            ..group.clone()
        };
        let update = request(&overwriting, UPDATE, Some("In"));
        match ended(o, &update)? {
            None => return Ok(prepared(update)),
            Some(found) if phase(found) == COMPLETED => rest = Some("NotIn"),
            // The main one takes all objects then. It reports the error, or names each object that still differs.
            Some(_) => {}
        }
    }
    Ok(prepared(request(group, "", rest)))
}

/// The Restore of this manifest, unless it is yet to be created. An error says that it is running.
fn ended<'a>(o: &'a Observed, manifest: &Value) -> Result<Option<&'a Value>, String> {
    let k = &o.kube_objects;
    match find(&k.restores, k.namespace(), name(manifest)) {
        Some(found) if velero::result(o, found).is_none() => {
            Err(format!("Velero has not finished Restore {}", path(found)))
        }
        found => Ok(found),
    }
}

/// The warnings of a group whose main Restore is complete. Those of the others that only create are repeated by these two.
pub(super) fn warnings(o: &Observed, main: &Value, group: &Group) -> Vec<String> {
    let k = &o.kube_objects;
    let update = find(
        &k.restores,
        k.namespace(),
        &format!("{}{UPDATE}", name(main)),
    );
    let restoring = o.needs.restoring.as_ref().filter(|_| is_default(group));
    let mut own = Vec::new();
    for secret in restoring
        .into_iter()
        .flat_map(|it| it.contents.owned_secrets())
    {
        let owner = text(&secret.manifest["metadata"]["ownerReferences"][0]["name"]);
        own.push(format!("Secret:{}", name(&secret.manifest)));
        own.push(format!("{}:{owner}", secret.owner.kind));
    }
    let all = update.into_iter().chain([main]);
    all.filter_map(|it| velero::warnings(o, it, group, &own))
        .collect()
}
