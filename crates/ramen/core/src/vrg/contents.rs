//! The objects in a capture, as the table of kinds sees them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::inventory::{Class, Id, Inventory, Item, Resource, Rule, Rules, content};
use farshore_common::needs::UsedFields;
use farshore_common::object::{
    controller, finalizers, has_finished, items, label, name, namespace, text, uid,
};
use farshore_common::route::ROUTES;
use farshore_common::serving_certificate;
use farshore_common::text::fits;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::accounts;
use crate::kinds::{POD, SECRET, SERVICE_ACCOUNT};

/// Derived kinds that only report on their cluster, and OpenShift's second names for other kinds. Any other may have an
/// object that nothing would recreate.
const NEVER_RESTORED: [&str; 13] = [
    "events",
    "events.events.k8s.io",
    "leases.coordination.k8s.io",
    "*.metrics.k8s.io",
    "ciliumendpoints.cilium.io",
    "secretproviderclasspodstatuses.secrets-store.csi.x-k8s.io",
    "*.wgpolicyk8s.io",
    "*.openreports.io",
    "*.reports.kyverno.io",
    "*.aquasecurity.github.io",
    "roles.authorization.openshift.io",
    "rolebindings.authorization.openshift.io",
    "*.project.openshift.io",
];
/// The derived kinds that run something.
const RUNS_PODS: [&str; 3] = [
    "pods",
    "replicasets.apps",
    "virtualmachineinstances.kubevirt.io",
];
/// The one kind that is restored before its Secret. Its controller adopts no Secret, and can only write the same content.
/// Others would generate a new password or key.
const SEALED_SECRETS: &str = "sealedsecrets.bitnami.com";
/// The resource of OpenShift's DeploymentConfigs.
pub(crate) const DEPLOYMENT_CONFIGS: &str = "deploymentconfigs.apps.openshift.io";
/// Label of a pod: the name of its DeploymentConfig.
pub(super) const OF_DEPLOYMENT_CONFIG: &str = "deploymentconfig";
/// Part of the annotations of Velero's restore hooks. They run only in a pod that Velero has restored.
pub(crate) const RESTORE_HOOK: &str = "hook.restore.velero.io/";

/// What is kept of the objects in a capture.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    items: Vec<Arc<Item>>,
    ids: BTreeSet<Id>,
    uids: BTreeSet<String>,
    /// Each derived resource, with the UIDs of the objects that must be restored for all of its objects to come back.
    derived: BTreeMap<String, BTreeSet<String>>,
    /// The resources of which [`keeps_content`] holds.
    kept: BTreeSet<String>,
    /// The [`content_digest`] of each of their objects, other than volumes, and of each ServiceAccount.
    digests: BTreeMap<Id, String>,
    fields: UsedFields,
    /// The objects with a finalizer.
    finalized: BTreeSet<Id>,
    /// The SealedSecrets, by their UID.
    writers: BTreeMap<String, Arc<Resource>>,
    secrets: Vec<Value>,
    /// The ServiceAccounts, by their UID.
    accounts: BTreeMap<String, Value>,
    /// The owner references of objects, by their UID.
    references: BTreeMap<String, Vec<Value>>,
    /// The objects that a restore on OpenShift modifies, by their resource and UID.
    of_openshift: BTreeMap<String, BTreeMap<String, Value>>,
}

/// A Secret to create with a reference to its owner, which Velero would drop. Its controller would then refuse to update it.
#[derive(Clone, PartialEq)]
pub struct OwnedSecret {
    /// The kind of its owner.
    pub owner: Resource,
    /// Its one owner reference has the UID of the other cluster.
    pub manifest: Value,
}

impl std::fmt::Debug for OwnedSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Secret {}", name(&self.manifest))
    }
}

impl Contents {
    /// Takes an object of a resource such as `deployments.apps`.
    pub fn add(&mut self, rules: &Rules, resource: &str, object: &Value) {
        let (rule, kind) = (rules.get(resource), text(&object["kind"]));
        let id = Id::new(kind, namespace(object), name(object));
        self.ids.insert(id.clone());
        self.uids.insert(uid(object).into());
        if rule.class == Class::Derived {
            let needed = self.derived.entry(resource.into()).or_default();
            let has_run =
                (kind == "Pod" || resource.ends_with(".kubevirt.io")) && has_finished(object);
            if !(has_run || NEVER_RESTORED.iter().any(|it| fits(it, resource))) {
                needed.insert(recreator(object).unwrap_or("nothing").into());
            }
        }
        if !rule.class.is_compared() {
            return;
        }
        self.fields.add(resource, object);
        if keeps_content(resource, rule) {
            self.kept.insert(resource.into());
            if rule.class != Class::Volume {
                self.digests
                    .insert(id.clone(), content_digest(rule, object));
            }
        } else if resource == SERVICE_ACCOUNT.plural {
            self.digests
                .insert(id.clone(), content_digest(rule, object));
        }
        if !finalizers(object).is_empty() {
            self.finalized.insert(id);
        }
        let is_sealed = resource == SEALED_SECRETS;
        let resource = Arc::new(Resource {
            api_version: text(&object["apiVersion"]).into(),
            kind: kind.into(),
            plural: resource.split('.').next().unwrap_or_default().into(),
            is_namespaced: !namespace(object).is_empty(),
        });
        self.items
            .extend(Item::read(&resource, rule, object).map(Arc::new));
        if is_sealed {
            self.writers.insert(uid(object).into(), resource);
        }
    }

    /// Keeps what only a restore needs of an object. That includes the data of a Secret that has a controller.
    pub fn keep_for_restore(&mut self, resource: &str, object: Value) {
        let references = Vec::from_iter(items(&object["metadata"]["ownerReferences"]).cloned());
        if !references.is_empty() {
            self.references.insert(uid(&object).into(), references);
        }
        if resource == SERVICE_ACCOUNT.plural {
            self.accounts.insert(uid(&object).into(), object);
        } else if resource == SECRET.plural && controller(&object).is_some() {
            self.secrets.push(object);
        } else if [ROUTES, DEPLOYMENT_CONFIGS].contains(&resource)
            || (resource == POD.plural && !label(&object, OF_DEPLOYMENT_CONFIG).is_empty())
            || serving_certificate::owner(&object).is_some()
        {
            let all = self.of_openshift.entry(resource.into()).or_default();
            all.insert(uid(&object).into(), object);
        }
    }

    /// Its Routes, its DeploymentConfigs, their pods, or the Secrets that are serving certificates.
    pub(super) fn of_openshift(&self, resource: &str) -> Vec<&Value> {
        let all = self.of_openshift.get(resource);
        all.into_iter().flat_map(BTreeMap::values).collect()
    }

    /// The [`content_digest`] of an object of a per-site kind.
    pub(super) fn kept_digest(&self, id: &Id) -> Option<&String> {
        self.digests.get(id)
    }

    /// The fields that its custom resources use.
    pub(super) fn fields(&self) -> UsedFields {
        self.fields.clone().shortened()
    }

    pub(super) fn has_finalizer(&self, id: &Id) -> bool {
        self.finalized.contains(id)
    }

    /// Whether the object with this UID controls pods, or a derived kind that runs them.
    pub(super) fn controls_pods(&self, uid: &str) -> bool {
        let controllers = RUNS_PODS.iter().filter_map(|it| self.derived.get(*it));
        controllers.flatten().any(|it| it == uid)
    }

    /// The whole object, if it is a ServiceAccount.
    pub(super) fn account(&self, item: &Item) -> Option<&Value> {
        self.accounts.get(&item.uid)
    }

    /// An object's owner references. A Secret of [`Self::owned_secrets`] is created with its own, and has none here.
    pub(super) fn references(&self, item: &Item) -> impl Iterator<Item = &Value> {
        let all = self.references.get(&item.uid).into_iter().flatten();
        all.filter(|it| !self.writers.contains_key(text(&it["uid"])))
    }

    pub(super) fn has(&self, id: &Id) -> bool {
        self.ids.contains(id)
    }

    pub(super) fn items(&self) -> impl Iterator<Item = &Item> {
        self.items.iter().map(Arc::as_ref)
    }

    /// The capture as if it were a cluster.
    pub(super) fn inventory(&self) -> Inventory {
        let (site, namespaces) = Default::default();
        Inventory::new(site, namespaces, self.items.clone(), Timestamp::UNIX_EPOCH)
    }

    /// The resources that are left to their controllers. Velero cannot leave out single objects.
    pub(super) fn derived_resources(&self) -> impl Iterator<Item = &String> {
        let recreated = self.derived.iter().filter(|it| it.1.is_subset(&self.uids));
        recreated.map(|(resource, _)| resource)
    }

    /// The resources of which [`keeps_content`] holds.
    pub(super) fn kept_resources(&self) -> impl Iterator<Item = &String> {
        self.kept.iter()
    }

    /// The Secrets of the captured SealedSecrets.
    pub(super) fn owned_secrets(&self) -> Vec<OwnedSecret> {
        let owned = self.secrets.iter().filter_map(|secret| {
            let (owner, of) = (controller(secret)?, &secret["metadata"]);
            let reference = json!({
                "apiVersion": owner.api_version, "kind": owner.kind, "name": owner.name, "uid": owner.uid, "controller": true,
            });
            let metadata = json!({
                "namespace": of["namespace"], "name": of["name"], "labels": of["labels"], "annotations": of["annotations"],
                "ownerReferences": [reference],
            });
            let fields = json!({
                "metadata": metadata, "type": secret["type"], "data": secret["data"], "immutable": secret["immutable"],
            });
            Some(OwnedSecret {
                owner: Resource::clone(self.writers.get(owner.uid)?),
                manifest: SECRET.manifest(without_nulls(fields)),
            })
        });
        owned.collect()
    }
}

/// Whether a failback leaves an existing object of this kind as it is, because each site may have its own content.
pub(super) fn keeps_content(resource: &str, rule: &Rule) -> bool {
    rule.per_site
        && rule.class != Class::Workload
        && !["secrets", "serviceaccounts"].contains(&resource)
}

/// A hash by which two objects of a per-site kind are compared. An inventory has none for these.
pub(super) fn content_digest(rule: &Rule, object: &Value) -> String {
    let compared = match object["kind"] == SERVICE_ACCOUNT.kind {
        true => accounts::settings(object),
        false => content(rule, object),
    };
    farshore_common::digest::of(&compared)
}

/// Whether a pod has one of Velero's restore hooks.
pub(super) fn has_restore_hook(pod: &Value) -> bool {
    let annotations = pod["metadata"]["annotations"].as_object();
    (annotations.into_iter().flatten()).any(|(key, _)| key.contains(RESTORE_HOOK))
}

/// The UID of the controller that would create an equal object.
pub(crate) fn recreator(object: &Value) -> Option<&str> {
    if has_restore_hook(object) {
        return None;
    }
    let owner = controller(object)?;
    // A VM's revision is the only copy of its instance type as it was.
    let is_recreated = object["kind"] != "ControllerRevision"
        || ["StatefulSet", "DaemonSet"].contains(&owner.kind);
    is_recreated.then_some(owner.uid)
}

fn without_nulls(value: Value) -> Value {
    let Value::Object(fields) = value else {
        return value;
    };
    let set = fields.into_iter().filter(|(_, field)| !field.is_null());
    set.map(|(key, field)| (key, without_nulls(field)))
        .collect()
}
