//! What a ResourceSync remembers of the objects that it has restored: their names, and digests of a few fields.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::external_dns::TARGET_GROUP_BINDINGS;
use farshore_common::object::{controller, items, name, namespace, owners, text, uid};
use farshore_common::text::shell;
use farshore_testudo_api::app_restore::AppRestoreSpec;
use farshore_testudo_api::velero::{self, BackupSpec};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::app_restore::left_out::{could_run_twice, is_derived};
use crate::app_restore::{
    Contents, digest, endpoints, is_restored_by, takes_namespace, takes_resource,
};
use crate::field_managers::appliers;
use crate::kinds::is_custom;
use crate::served::Table;
use crate::sync::templates::own_selector;
use crate::velero_install;

pub(super) const NAMESPACES: &str = "namespaces";
pub(super) const JOBS: &str = "jobs.batch";
pub(super) const ACCOUNTS: &str = "serviceaccounts";
/// How many objects that left the backup are remembered. Each is looked up after every restore.
const MOST_GONE: usize = 500;
/// A record of more objects has no room for [`Entry::originals`] in its ConfigMap.
const MOST_WITH_ORIGINALS: usize = 4500;

/// An object, as a backup's archive names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Id {
    /// Such as `deployments.apps`.
    pub resource: String,
    /// Empty for a Namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

impl From<String> for Id {
    fn from(text: String) -> Self {
        let mut parts = text.splitn(3, '/');
        let mut next = || parts.next().unwrap_or_default().into();
        Self {
            resource: next(),
            namespace: next(),
            name: next(),
        }
    }
}

impl From<Id> for String {
    fn from(id: Id) -> Self {
        format!("{}/{}/{}", id.resource, id.namespace, id.name)
    }
}

impl Id {
    /// Of an object of this resource.
    pub fn of(resource: &str, object: &Value) -> Self {
        Self {
            resource: resource.into(),
            namespace: namespace(object).into(),
            name: name(object).into(),
        }
    }

    /// The resource without its group.
    pub fn plural(&self) -> &str {
        self.resource.split('.').next().unwrap_or_default()
    }

    /// Whether its kind is none of Kubernetes' own.
    pub fn is_custom(&self) -> bool {
        is_custom(&self.resource)
    }
}

/// Whether an owner's kind is none of Kubernetes' own.
pub(super) fn is_custom_owner(owner: &farshore_common::object::Owner) -> bool {
    let group = owner.api_version.split_once('/');
    group.is_some_and(|(group, _)| is_custom(&format!("owners.{group}")))
}

/// The command that lets the operator follow objects like this on a cluster.
pub(super) fn grant(
    id: &Id,
    cluster: &str,
    velero_namespaces: &BTreeMap<String, String>,
) -> String {
    if !id.is_custom() {
        let namespace = velero_namespaces
            .get(cluster)
            .map_or(velero::NAMESPACE, String::as_str);
        return velero_install::grant("testudo-access.yaml", cluster, namespace);
    }
    let (namespace, resource) = (shell(&id.namespace), shell(&id.resource));
    let create = format!("kubectl --context {} -n {namespace} create", shell(cluster));
    format!(
        "{create} role testudo-{resource} --verb=get,delete --resource={resource} && {create} rolebinding testudo-{resource} --role=testudo-{resource} --serviceaccount=testudo-access:testudo"
    )
}

/// Digests of fields, by the names that messages have for them.
pub(super) type Fields = BTreeMap<String, String>;

/// An object that was in a backup and was restored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Entry {
    pub api_version: String,
    pub kind: String,
    /// The clusters on which a restore created it. Velero's labels do not tell: it also puts them on what it updates.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub created_on: BTreeSet<String>,
    /// For each cluster on which a backup has found it, and not as a restore's copy: a digest of its UID there.
    #[serde(rename = "uids", skip_serializing_if = "BTreeMap::is_empty")]
    pub originals: BTreeMap<String, String>,
    /// Whether the last restore that tried has failed for it. The copy that an earlier one created may be lost.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub failed: bool,
    /// The UID of its controller on the source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controller: Option<String>,
    /// Whether a restore may have given it a custom resource as its owner.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub linked: bool,
    /// A digest of its UID on the standby, once a sync has begun to delete one of its owners there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orphan: Option<String>,
    /// The source's values that the standby last had, of fields that Velero does not update.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fields: Option<Fields>,
    /// Changes whenever a server-side apply changes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied: Option<String>,
    /// Whether the last backup lacks it, unless the source was seen to have it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub gone: bool,
}

/// The objects of all backups so far that may still be on the standby.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The [`scope`] of the last backup.
    scope: String,
    pub(super) objects: BTreeMap<Id, Entry>,
}

/// A digest of what a backup selects.
pub fn scope(backup: &BackupSpec) -> String {
    let filters = json!([backup.excluded_resources, own_selector(backup)]);
    digest(&filters.to_string())
}

/// What Velero did to each object, such as `created`, by its kind with `apiVersion`, and its path.
pub(super) fn actions(results: &Value) -> BTreeMap<(&str, &str), &str> {
    let mut all = BTreeMap::new();
    for (kind, entries) in results.as_object().into_iter().flatten() {
        let parsed = items(entries).filter_map(|e| text(e).strip_suffix(')')?.rsplit_once('('));
        all.extend(parsed.map(|(path, action)| ((kind.as_str(), path), action)));
    }
    all
}

/// Names more objects than other messages do: each needs the user's decision.
pub(super) fn list(names: &[String]) -> String {
    match names.split_at_checked(20) {
        Some((shown, rest)) if !rest.is_empty() => {
            format!("{} and {} more", shown.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

fn applied(object: &Value) -> Option<String> {
    let all = appliers(object);
    (!all.is_empty()).then(|| digest(&json!(all).to_string()))
}

impl Record {
    /// Whether a backup has an object that was applied server-side since the last restore. Velero does not update the
    /// managers of a ServiceAccount.
    pub fn is_reapplied(&self, contents: &Contents) -> bool {
        contents.all().any(|(resource, object)| {
            let entry = self.objects.get(&Id::of(&resource, object));
            let before = entry.and_then(|it| it.applied.as_ref());
            resource != ACCOUNTS && before.is_some() && before != applied(object).as_ref()
        })
    }

    /// Whether a sync has restored this object.
    pub fn has(&self, id: &Id) -> bool {
        self.objects.contains_key(id)
    }

    /// The objects that a sync has copied, and that were then deleted on the primary.
    pub fn deleted(self) -> BTreeSet<Id> {
        let deleted =
            (self.objects.into_iter()).filter(|(_, it)| it.gone && !it.created_on.is_empty());
        deleted.map(|(id, _)| id).collect()
    }

    /// Adds a restore that has ended either way, of a backup with this [`scope`].
    pub fn take(
        &mut self,
        scope: String,
        restore: &AppRestoreSpec,
        contents: &Contents,
        results: &Value,
    ) {
        let (template, actions) = (&restore.template, actions(results));
        for (resource, object) in contents.all() {
            let id = Id::of(&resource, object);
            let is_owned = !owners(object).is_empty();
            let is_restored = match &*resource {
                NAMESPACES => takes_namespace(template, &id.name),
                "replicasets.apps" | "replicationcontrollers" if is_owned => false,
                _ => {
                    !id.namespace.is_empty()
                        && takes_resource(template, &resource, object)
                        && !endpoints::is_generated(contents, object)
                }
            };
            if !is_restored {
                self.objects.remove(&id);
                continue;
            }
            let path = format!("{}/{}", id.namespace, id.name);
            let kind = format!("{}/{}", text(&object["apiVersion"]), text(&object["kind"]));
            // The restore leaves these out unless they are held, which its template does not show.
            let is_optional = could_run_twice(&resource)
                || resource == TARGET_GROUP_BINDINGS
                || is_derived(&Table::default(), &resource);
            if is_optional && !actions.contains_key(&(&*kind, &*path)) {
                continue;
            }
            let entry = self.objects.entry(id).or_default();
            entry.api_version = text(&object["apiVersion"]).into();
            entry.kind = text(&object["kind"]).into();
            entry.applied = applied(object);
            entry.orphan = None;
            if let Some(source) = &restore.source_cluster
                && !(entry.created_on.contains(source) && is_restored_by(restore, object))
            {
                entry.originals.insert(source.clone(), digest(uid(object)));
            }
            entry.controller = controller(object).map(|owner| owner.uid.into());
            let action = actions.get(&(&*kind, &*path)).copied();
            let has_link = owners(object).iter().any(is_custom_owner);
            entry.linked =
                has_link || (entry.linked && !matches!(action, Some("created" | "updated")));
            entry.failed = action.map_or(entry.failed, |it| it == "failed");
            if action == Some("created") {
                entry.created_on.insert(restore.cluster.clone());
                entry.fields = None;
            }
        }
        let saved = saved(contents);
        self.objects.retain(|id, _| match &*id.resource {
            NAMESPACES => saved.contains(id),
            _ => takes_namespace(template, &id.namespace),
        });
        let gone = self.gone(contents);
        let is_crowded = self.objects.len() > MOST_WITH_ORIGINALS;
        for (id, entry) in &mut self.objects {
            entry.gone = gone.contains(id);
            if is_crowded {
                entry.originals.clear();
            }
        }
        // What leaves the backup together with a change of its filters is the user's from then on.
        if std::mem::replace(&mut self.scope, scope) != self.scope {
            gone.iter().for_each(|id| self.release(id));
        }
        for id in gone.iter().skip(MOST_GONE) {
            self.objects.remove(id);
        }
    }

    /// The objects that a backup no longer has.
    pub(super) fn gone(&self, contents: &Contents) -> BTreeSet<Id> {
        let saved = saved(contents);
        let gone = self.objects.keys().filter(|id| !saved.contains(id));
        gone.cloned().collect()
    }

    /// Whether a restore created an object on a cluster.
    pub(super) fn is_created(&self, id: &Id, cluster: &str) -> bool {
        (self.objects.get(id)).is_some_and(|entry| entry.created_on.contains(cluster))
    }

    /// The digest of an object's UID on a former primary, if a restore has also created a copy of it. An object that never
    /// arrived is absent on the new primary although it was not deleted.
    pub(super) fn original(&self, id: &Id, cluster: &str) -> Option<&String> {
        let entry = self.objects.get(id)?;
        if entry.created_on.is_empty() || entry.failed {
            return None;
        }
        entry.originals.get(cluster)
    }

    /// The objects that a restore created on either cluster. The other then has their originals.
    pub fn copied(self) -> BTreeSet<String> {
        let created = self
            .objects
            .into_iter()
            .filter(|(_, it)| !it.created_on.is_empty());
        created.map(|(id, _)| id.into()).collect()
    }

    /// The objects that may have an owner from a restore, as `resource/namespace/name`.
    pub fn linked(self) -> BTreeSet<String> {
        let linked = self.objects.into_iter().filter(|(_, it)| it.linked);
        linked.map(|(id, _)| id.into()).collect()
    }

    /// Notes that the source still has an object, although the backup lacks it.
    pub(super) fn keep(&mut self, id: &Id) {
        if let Some(entry) = self.objects.get_mut(id) {
            entry.gone = false;
        }
    }

    /// Has an object never deleted.
    pub(super) fn release(&mut self, id: &Id) {
        if let Some(entry) = self.objects.get_mut(id) {
            entry.created_on.clear();
            entry.orphan = None;
        }
    }

    /// Enough of an object's manifest to address it.
    pub fn manifest(&self, id: &Id) -> Value {
        let entry = self.objects.get(id).cloned().unwrap_or_default();
        json!({"apiVersion": entry.api_version, "kind": entry.kind, "metadata": {"namespace": id.namespace}})
    }
}

pub(super) fn saved(contents: &Contents) -> BTreeSet<Id> {
    let all = contents.all();
    all.map(|(resource, object)| Id::of(&resource, object))
        .collect()
}
