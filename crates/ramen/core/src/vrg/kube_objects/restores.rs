//! The Restores of one group, and what they do to objects that an earlier life of the application has left.
//!
//! Velero labels what it restores. So a captured object with the label of one of this VRG's Restores came from this cluster,
//! and its leftover is updated. One that its owner created on each cluster has no such label, and stays as it is.

use farshore_common::inventory::{Id, Item, Rules};
use farshore_common::object::{find, items, name, owners, path, phase, text};
use farshore_ramen_api::inventory::RemovableObject;
use farshore_velero::{COMPLETED, label_value};
use serde_json::{Value, json};

use super::super::Observed;
use super::super::contents::{Contents, OwnedSecret, keeps_content};
use super::{last_capture, velero};
use crate::kinds::{self, Kind};
use crate::recipe::{Action, Group};

const RESTORE_NAME: &str = "velero.io/restore-name";
/// The ends of the names of the Restores that precede a group's main one, in their order.
const OWNERS: &str = "-owners";
const CONFIG: &str = "-config";
const UPDATE: &str = "-update";
const PER_SITE: &str = "-per-site";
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
    pub deletions: Vec<Deletion>,
    /// Each is created if its owner exists.
    pub secrets: Vec<OwnedSecret>,
    /// Velero's object.
    pub manifest: Value,
}

/// A leftover to delete.
#[derive(Clone, Debug, PartialEq)]
pub struct Deletion {
    /// Its kind.
    pub kind: Kind,
    /// Its namespace, name and UID.
    pub object: RemovableObject,
    /// Whether what it owns is deleted too. That is so only for a workload, whose pods must stop.
    pub cascades: bool,
}

/// A Recipe's group has its own field for leftovers, and its own order.
fn is_default(group: &Group) -> bool {
    group.backup.is_empty() && group.included.is_empty() && group.excluded.is_empty()
}

/// The values of [`RESTORE_NAME`] that a group's Restores set.
fn restore_labels(o: &Observed, index: usize) -> [String; 5] {
    let main = velero::restore_name(o, index);
    ["", OWNERS, CONFIG, UPDATE, PER_SITE]
        .map(|end| label_value(&format!("{main}{end}")).to_string())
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
            .filter(|it| !is_wanted(id(it)) && !owns_a_claim(&it.uid))
            .collect()
    }

    /// The types that this cluster neither captures nor restores.
    pub(in crate::vrg) fn excluded_types(&self) -> Vec<String> {
        velero::excluded(self, &Group::default())
    }
}

fn id(object: &RemovableObject) -> Id {
    Id::new(&object.kind, &object.namespace, &object.name)
}

fn deletions(o: &Observed, contents: &Contents) -> Vec<Deletion> {
    let restored = last_capture(&o.added).and_then(|it| it.start_time.as_ref());
    let former = (o.added.inventory.as_ref()).and_then(|it| it.capture_time.as_ref());
    // An older capture lacks what was created since.
    if restored <= former {
        return Vec::new();
    }
    let all = o.removable_leftovers().into_iter();
    let gone = all.filter(|it| !contents.has(&id(it))).filter_map(|it| {
        Some(Deletion {
            kind: kinds::removable(&it.kind)?,
            object: it.clone(),
            cascades: ["Deployment", "DaemonSet", "CronJob"].contains(&it.kind.as_str()),
        })
    });
    gone.collect()
}

/// The resources whose leftovers are not updated. Without the capture's contents, all that the built-in table has.
fn per_site_resources(o: &Observed, contents: Option<&Contents>) -> Vec<String> {
    let rules = Rules::built_in();
    let built_in = rules
        .iter()
        .filter(|(name, rule)| keeps_content(name, rule));
    let mut all: Vec<String> = match contents {
        Some(contents) => contents.kept_resources().cloned().collect(),
        None => built_in.map(|(name, _)| name.to_owned()).collect(),
    };
    // A Restore that names a type would take it despite the exclusion.
    let excluded = o.excluded_types();
    all.retain(|it| !excluded.contains(it));
    all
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
        let mut types = Vec::from_iter(secrets.iter().map(|it| it.owner.name()));
        types.sort();
        types.dedup();
        let first = request(&only(types), OWNERS, None);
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
        let per_site = per_site_resources(o, contents);
        let overwriting = Group {
            overwrite: true,
            excluded: per_site.clone(),
            ..group.clone()
        };
        let update = request(&overwriting, UPDATE, Some("In"));
        let Some(updated) = ended(o, &update)? else {
            return Ok(prepared(update));
        };
        // Otherwise the main one takes all objects. It reports the error, or names each object that still differs.
        let mut is_complete = phase(updated) == COMPLETED && contents.is_some();
        if is_complete && !per_site.is_empty() {
            // After the Secrets, or an Issuer would generate a new key.
            let create = request(&only(per_site), PER_SITE, Some("In"));
            let Some(created) = ended(o, &create)? else {
                return Ok(prepared(create));
            };
            is_complete = phase(created) == COMPLETED;
        }
        rest = is_complete.then_some("NotIn");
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

/// The warnings of a group whose main Restore is complete. Those of the first two are repeated by the others.
pub(super) fn warnings(o: &Observed, main: &Value, group: &Group) -> Vec<String> {
    let k = &o.kube_objects;
    let earlier = [UPDATE, PER_SITE]
        .map(|end| find(&k.restores, k.namespace(), &format!("{}{end}", name(main))));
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
    let all = earlier.into_iter().flatten().chain([main]);
    all.filter_map(|it| velero::warnings(o, it, group, &own))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vrg::inventory::tests::{captured, discovered, object};

    /// The Restores of a capture in their order, each of which completes.
    fn all_restores(objects: Option<&[Value]>) -> Vec<Value> {
        let mut o = discovered();
        o.needs.restoring = objects.map(|it| captured(it).into());
        let group = Group {
            namespaces: vec!["shop".into()],
            ..Group::default()
        };
        for _ in 0..5 {
            let mut manifest = next(&o, &group, 0, "backup").unwrap().manifest;
            manifest["status"] = json!({"phase": COMPLETED});
            let is_main = name(&manifest) == "ops--shop--0";
            o.kube_objects.restores.push(manifest);
            if is_main {
                break;
            }
        }
        o.kube_objects.restores
    }

    #[test]
    fn a_failback_creates_a_per_site_object_and_never_updates_one() {
        let restored = json!({"metadata": {"labels": {RESTORE_NAME: "ops--shop--0"}}});
        let issuer = object("cert-manager.io/v1", "Issuer", "ca", restored);
        let issuers = "issuers.cert-manager.io";
        let (known, unread) = (all_restores(Some(&[issuer])), all_restores(None));
        for update in [&known[1]["spec"], &unread[1]["spec"]] {
            assert_eq!(update["existingResourcePolicy"], "update");
            let excludes = |type_: &str| items(&update["excludedResources"]).any(|it| it == type_);
            assert!(excludes(issuers) && !excludes("secrets") && !excludes("deployments.apps"));
        }
        assert_eq!(known[2]["spec"]["includedResources"], json!([issuers]));
        assert!(known[2]["spec"]["existingResourcePolicy"].is_null());
        assert_eq!(name(&unread[2]), "ops--shop--0");
        assert!(unread[2]["spec"]["labelSelector"].is_null());
    }

    #[test]
    fn only_a_sealed_secret_is_restored_before_its_secret() {
        for (version, kind, first) in [
            (
                "bitnami.com/v1alpha1",
                "SealedSecret",
                "ops--shop--0-owners",
            ),
            ("external-secrets.io/v1", "ExternalSecret", "ops--shop--0"),
            ("cert-manager.io/v1", "Certificate", "ops--shop--0"),
        ] {
            let owned =
                json!({"metadata": {"ownerReferences": [{"uid": "db", "controller": true}]}});
            let objects = [
                object(version, kind, "db", json!({})),
                object("v1", "Secret", "key", owned),
            ];
            assert_eq!(name(&all_restores(Some(&objects))[0]), first);
        }
    }
}
