//! The Restores of one group, and what they do to objects that an earlier life of the application has left.
//!
//! Velero labels what it restores. So a captured object with the label of one of this VRG's Restores came from this cluster,
//! and its leftover is updated. One that its owner created on each cluster has no such label, and stays as it is.

use farshore_common::inventory::{Item, Rules};
use farshore_common::object::{find, items, name, path, phase, text};
use farshore_velero::{COMPLETED, label_value};
use serde_json::{Value, json};

use super::super::Observed;
use super::super::accounts::Account;
use super::super::contents::{Contents, OwnedSecret, content_digest, keeps_content};
use super::leftovers::{Deletion, deletions};
use super::{modifiers, velero};
use crate::recipe::{Action, Group};

pub(super) const RESTORE_NAME: &str = "velero.io/restore-name";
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
    /// Each is updated if it exists.
    pub accounts: Vec<Account>,
    /// Each is created if its owner exists.
    pub secrets: Vec<OwnedSecret>,
    /// The ConfigMap of its resource modifiers. The manifest is to name it once it exists.
    pub modifiers: Option<Value>,
    /// Velero's object.
    pub manifest: Value,
}

/// The values of [`RESTORE_NAME`] that a group's Restores set.
pub(super) fn restore_labels(o: &Observed, index: usize) -> [String; 5] {
    let main = velero::restore_name(o, index);
    ["", OWNERS, CONFIG, UPDATE, PER_SITE]
        .map(|end| label_value(&format!("{main}{end}")).to_string())
}

fn was_restored(item: &Item, labels: &[String]) -> bool {
    (item.labels.get(RESTORE_NAME)).is_some_and(|it| labels.contains(it))
}

/// Whether a group's Restores update an existing copy of a captured object, unless that is of a per-site kind and differs.
fn updates(o: &Observed, group: &Group, index: usize, item: &Item) -> bool {
    match group.overwrite {
        true => group.selects(item),
        false => group.is_default() && was_restored(item, &restore_labels(o, index)),
    }
}

impl Observed {
    /// The groups of a restore, each with the index of its step.
    pub(super) fn restore_groups(&self) -> impl Iterator<Item = (&Group, usize)> {
        let steps = (self.valid_plan().into_iter()).flat_map(|it| &it.restore.steps);
        steps.filter_map(|step| match &step.action {
            Action::Group(group) => Some((group.as_ref(), step.index)),
            Action::Hook(_) => None,
        })
    }

    /// Whether [`updates`] holds of any group.
    pub(in crate::vrg) fn restore_updates(&self, item: &Item) -> bool {
        (self.restore_groups()).any(|(group, index)| updates(self, group, index, item))
    }

    /// Whether a restore would update an existing copy even of a per-site kind.
    pub(in crate::vrg) fn restore_overwrites(&self, item: &Item) -> bool {
        (self.restore_groups()).any(|(group, _)| group.overwrite && group.selects(item))
    }

    /// The objects of per-site kinds in the capture that is being restored, as far as they came from this cluster.
    pub(in crate::vrg) fn per_site_objects_to_restore(&self) -> Vec<&Item> {
        let Some(contents) = self.needs.restoring.as_ref().map(|it| &it.contents) else {
            return Vec::new();
        };
        let namespaces = self.namespaces();
        let all = contents.items().filter(|it| {
            contents.kept_digest(&it.id).is_some()
                && namespaces.contains(&it.id.namespace.as_str())
                && self.restore_updates(it)
        });
        all.collect()
    }
}

/// Whether an update of a per-site resource would change only the labels and annotations of its leftovers. Velero cannot leave
/// out single objects.
fn has_equal_leftovers(
    o: &Observed,
    contents: &Contents,
    resource: &str,
    labels: &[String],
) -> bool {
    let rule = o.inventory.rules.get(resource);
    let mut updated =
        (contents.items()).filter(|it| it.resource.name() == resource && was_restored(it, labels));
    updated.all(|item| match o.inventory.copies.get(&item.id) {
        Some(Some(copy)) => contents.kept_digest(&item.id) == Some(&content_digest(rule, copy)),
        Some(None) => true,
        None => false,
    })
}

/// The resources whose leftovers keep their content. Without the capture's contents, all that the built-in table has.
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
    let accounts = contents.into_iter().flat_map(|contents| {
        let updated = contents.items().filter(move |it| {
            group.namespaces.contains(&it.id.namespace)
                && updates(o, group, index, it)
                && !o.accepts(&it.id)
        });
        updated.filter_map(move |it| {
            Some(Account {
                captured: contents.account(it)?.clone(),
                overwrites: group.overwrite,
            })
        })
    });
    let accounts = Vec::from_iter(accounts);
    let modifiers = contents.and_then(|it| modifiers::config_map(o, it, backup));
    let alone = |manifest| Restore {
        deletions: Vec::new(),
        accounts: accounts.clone(),
        secrets: Vec::new(),
        modifiers: modifiers.clone(),
        manifest,
    };
    if !group.is_default() {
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
        accounts: accounts.clone(),
        secrets: secrets.clone(),
        modifiers: modifiers.clone(),
        manifest,
    };
    let mut rest = None;
    if contents.is_none_or(|it| it.items().any(|item| was_restored(item, &labels))) {
        let configuration = only(CONFIGURATION.map(String::from).into());
        let config = request(&configuration, CONFIG, Some("NotIn"));
        if ended(o, &config)?.is_none() {
            return Ok(prepared(config));
        }
        let mut per_site = per_site_resources(o, contents);
        let mut kept = per_site.clone();
        kept.retain(|resource| {
            !contents.is_some_and(|it| has_equal_leftovers(o, it, resource, &labels))
        });
        let overwriting = Group {
            overwrite: true,
            excluded: kept,
            ..group.clone()
        };
        let update = request(&overwriting, UPDATE, Some("In"));
        let Some(updated) = ended(o, &update)? else {
            return Ok(prepared(update));
        };
        // The leftovers may have changed since that Restore was created.
        per_site.retain(|it| items(&updated["spec"]["excludedResources"]).any(|left| left == it));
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
    let restoring = o.needs.restoring.as_ref().filter(|_| group.is_default());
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
    let of_pods =
        (o.needs.restoring.iter()).flat_map(|it| modifiers::warnings(&it.contents, group));
    all.filter_map(|it| velero::warnings(o, it, group, &own))
        .chain(of_pods)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vrg::inventory::tests::{captured, discovered, object};

    /// The Restores of a capture in their order, each of which completes.
    fn all_restores(objects: Option<&[Value]>) -> Vec<Value> {
        restores_on(discovered(), objects)
    }

    fn restores_on(mut o: Observed, objects: Option<&[Value]>) -> Vec<Value> {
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
    fn a_failback_creates_a_per_site_object_and_updates_none_that_it_has_not_read() {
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
    fn a_per_site_leftover_gets_its_labels_only_if_its_content_is_equal() {
        let issuer = |server: &str| {
            let labels = json!({RESTORE_NAME: "ops--shop--0"});
            let rest = json!({"metadata": {"labels": labels}, "spec": {"server": server}});
            object("cert-manager.io/v1", "Issuer", "ca", rest)
        };
        for (server, is_kept) in [("same", false), ("other", true)] {
            let mut o = discovered();
            let id = farshore_common::inventory::Id::new("Issuer", "shop", "ca");
            o.inventory.copies.insert(id, Some(issuer(server)));
            let all = restores_on(o, Some(&[issuer("same")]));
            let mut excluded = items(&all[1]["spec"]["excludedResources"]);
            assert_eq!(excluded.any(|it| it == "issuers.cert-manager.io"), is_kept);
            assert_eq!(name(&all[2]).ends_with(PER_SITE), is_kept);
        }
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
