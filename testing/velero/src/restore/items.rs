//! The way of each item from the backup into the cluster. The order of the steps is part of Velero's behavior.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use super::actions;
use crate::api::{self, RETRY, Result, unless};
use crate::archive::{self, Id, Items};
use crate::discovery::{CLAIMS, DEFINITIONS, NAMESPACES, PODS, Resources, VOLUMES};
use crate::filter::{Filter, labels_match};
use crate::object::{BACKUP_NAME, Object, RESTORE_NAME, label_value};
use crate::process::{BACKUPS, Process, RESTORED_PODS, VOLUME_BACKUPS};
use crate::results::{Results, VELERO};
use crate::store::{Store, backup_file};
use crate::{Modifiers, lock};

/// `--resource-timeout` and `--terminating-resource-timeout`.
pub const RESOURCE_TIMEOUT: Duration = Duration::from_secs(600);

/// These come first, in this order; all others follow by name.
const PRIORITIES: [&str; 20] = [
    DEFINITIONS,
    "storageclasses.storage.k8s.io",
    "volumesnapshotclasses.snapshot.storage.k8s.io",
    "volumesnapshotcontents.snapshot.storage.k8s.io",
    "volumesnapshots.snapshot.storage.k8s.io",
    VOLUMES,
    CLAIMS,
    "clusterroles.rbac.authorization.k8s.io",
    "roles.rbac.authorization.k8s.io",
    "serviceaccounts",
    "clusterrolebindings.rbac.authorization.k8s.io",
    "rolebindings.rbac.authorization.k8s.io",
    "secrets",
    "configmaps",
    "limitranges",
    "priorityclasses.scheduling.k8s.io",
    PODS,
    "replicasets.apps",
    "endpoints",
    "services",
];

// What became of an item, as the resource list says it.
pub const CREATED: &str = "(created)";
pub const UPDATED: &str = "(updated)";
pub const SKIPPED: &str = "(skipped)";
pub const FAILED: &str = "(failed)";

/// A restore in progress.
pub struct Run<'a> {
    pub server: &'a Process,
    pub restore: &'a Value,
    pub location: String,
    pub store: Store<'a>,
    pub deadline: Instant,
    pub items: Arc<Items>,
    pub volume_info: Value,
    /// As the cluster had them at the start. What backup sync has not brought yet is missed in silence.
    pub volume_backups: Vec<Arc<Value>>,
    pub volume_restores: Vec<Value>,
    /// The pods that it has created.
    pub pods: Vec<Value>,
    pub outcomes: BTreeMap<Id, &'static str>,
    pub results: Results,
    modifiers: Modifiers,
    resources: Arc<Resources>,
    filter: Filter,
    /// The namespaces of the backup that were needed so far, and whether their target is usable.
    namespaces: BTreeMap<String, bool>,
    /// The PersistentVolumes that are left to a provisioner.
    to_provision: BTreeSet<String>,
}

impl<'a> Run<'a> {
    pub async fn new(
        server: &'a Process,
        restore: &'a Value,
        modifiers: Modifiers,
    ) -> Result<Self> {
        let name = restore.text("spec.backupName");
        let backup = server
            .cached(BACKUPS, name)
            .ok_or_else(|| format!("backup {name} not found"))?;
        let location = backup.text("spec.storageLocation").to_owned();
        let store = Store::named(server, &location)?;
        let items = archive::unpack(&store.get(&backup_file(name, ".tar.gz")).await?)
            .map_err(|error| error.to_string())?;
        let volume_info = store
            .get_json(&backup_file(name, "-volumeinfo.json.gz"))
            .await?;
        let resources = server.resources().await?;
        let label = label_value(name);
        Ok(Self {
            server,
            restore,
            location,
            store,
            volume_info,
            modifiers,
            deadline: server.volume_deadline(restore),
            items: Arc::new(items),
            volume_backups: server.select(VOLUME_BACKUPS, &|copy| copy.label(BACKUP_NAME) == label),
            volume_restores: Vec::new(),
            pods: Vec::new(),
            outcomes: BTreeMap::new(),
            results: Results::default(),
            filter: resources.filter(&restore["spec"], "Resources"),
            resources,
            namespaces: BTreeMap::new(),
            to_provision: BTreeSet::new(),
        })
    }

    pub fn target<'s>(&self, namespace: &'s str) -> &'s str
    where
        'a: 's,
    {
        actions::mapped(self.restore, namespace)
    }

    pub fn resource_list(&self) -> String {
        archive::resource_list(
            self.outcomes
                .iter()
                .map(|(id, outcome)| (&self.items[id], self.target(&id.namespace), *outcome)),
        )
    }

    pub async fn restore_items(&mut self) {
        let (items, spec) = (self.items.clone(), &self.restore["spec"]);
        let namespaces = Filter::of(spec, "Namespaces");
        let cluster = spec["includeClusterResources"]
            .as_bool()
            .unwrap_or(namespaces.allows_everything());
        let mut order: Vec<_> = items.iter().collect();
        order.sort_by_key(|(id, _)| {
            PRIORITIES
                .iter()
                .position(|first| *first == id.resource)
                .unwrap_or(usize::MAX)
        });
        for (id, object) in order {
            let in_scope = if id.namespace.is_empty() {
                cluster
            } else {
                namespaces.allows(&id.namespace)
            };
            if !in_scope || !labels_match(spec, object) {
                continue;
            }
            if id.resource != NAMESPACES {
                self.restore_item(id, object).await;
            } else if self.filter.allows(NAMESPACES) && namespaces.allows(&id.name) {
                self.has_namespace(&id.name).await;
            }
        }
    }

    async fn restore_item(&mut self, id: &Id, saved: &Value) {
        if !self.filter.allows(&id.resource) || self.outcomes.contains_key(id) {
            return;
        }
        // A kind that the cluster lacks is neither an error nor a warning, and is missing from the resource list.
        let Some(resource) = self.resources.find(&id.resource) else {
            return;
        };
        let collection = resource.collection(self.target(&id.namespace));
        let has_place = match id.namespace.as_str() {
            "" => self.restore["spec"]["includeClusterResources"] != false,
            namespace => self.has_namespace(namespace).await,
        };
        if !has_place || actions::is_complete(&id.resource, saved) {
            return;
        }
        let outcome = Box::pin(self.pipeline(id, saved, collection))
            .await
            .unwrap_or_else(|error| {
                let target = Id::new(&id.resource, self.target(&id.namespace), &id.name);
                self.results.error(
                    &target.namespace,
                    format!("error restoring {target}: {error}"),
                );
                FAILED
            });
        self.outcomes.insert(id.clone(), outcome);
    }

    async fn pipeline(
        &mut self,
        id: &Id,
        saved: &Value,
        collection: String,
    ) -> Result<&'static str> {
        let (server, restore, namespace) = (self.server, self.restore, self.target(&id.namespace));
        if id.resource == VOLUMES && self.is_provisioned_anew(saved) {
            self.to_provision.insert(id.name.clone());
            return Ok(SKIPPED);
        }
        let switches = server.switches();
        let mut object = if id.resource == PODS {
            let snapshots = self.snapshots_of(id);
            let volumes: Vec<_> = snapshots
                .iter()
                .map(|copy| copy.text("spec.volume"))
                .collect();
            actions::prepare_pod(saved, restore, &volumes, switches.version)
        } else {
            actions::prepare(&id.resource, saved, restore, &switches)
        };
        let items = self.items.clone();
        for other in id.additional(saved) {
            match items.get(&other) {
                Some(saved) => self.restore_item(&other, saved).await,
                None => self.results.warn(
                    &other.namespace,
                    format!("unable to restore additional item {other}: no such file or directory"),
                ),
            }
        }
        if id.resource == CLAIMS && self.to_provision.contains(object.text("spec.volumeName")) {
            object.unset("spec", &["volumeName"]);
        }
        // A rule that fails does not keep the object from being created.
        for error in self.modifiers.apply(&mut object, &id.resource) {
            self.results.error(namespace, error);
        }
        let labels = json!({BACKUP_NAME: label_value(restore.text("spec.backupName")), RESTORE_NAME: label_value(restore.name())});
        json_patch::merge(
            &mut object,
            &json!({"metadata": {"namespace": (!namespace.is_empty()).then_some(namespace), "labels": labels}}),
        );

        if let Some(existing) = unless(404, server.api.get(&collection, object.name()).await)? {
            // No volume is restored for a pod that exists.
            return self
                .meet_existing(&id.resource, &collection, existing, object, labels)
                .await;
        }
        if id.resource == PODS
            && let Some(name) = &switches.inject_init_container
        {
            actions::inject(&mut object, name, switches.injection_ignores_opt_out);
        }
        let Some(created) = unless(409, server.api.create(&collection, &object).await)? else {
            let existing = server.api.get(&collection, object.name()).await?;
            return self
                .meet_existing(&id.resource, &collection, existing, object, labels)
                .await;
        };
        let with_status = restore.at("spec.restoreStatus");
        if saved.has("status")
            && !with_status.is_null()
            && self
                .resources
                .filter(with_status, "Resources")
                .allows(&id.resource)
            && let Err(error) = server
                .api
                .patch(
                    &collection,
                    &format!("{}/status", created.name()),
                    &json!({"status": saved["status"]}),
                )
                .await
        {
            self.results.warn(namespace, error.message);
        }
        if id.resource == DEFINITIONS {
            tokio::time::sleep(Duration::from_secs(1)).await;
            *lock(&server.discovered) = None;
            self.resources = server.resources().await?;
            self.filter = self.resources.filter(&restore["spec"], "Resources");
        }
        if id.resource == PODS {
            server.remember(RESTORED_PODS, &created);
            if self.filter.allows(CLAIMS)
                && self.filter.allows(VOLUMES)
                && let Err(error) = self.start_volumes(&id.namespace, &created).await
            {
                self.results.error(VELERO, error.message);
            }
            self.pods.push(created);
        }
        Ok(CREATED)
    }

    /// Otherwise the PersistentVolume is restored as it is, and points at the source's storage.
    fn is_provisioned_anew(&self, volume: &Value) -> bool {
        let has_data = |info: &Value| {
            info["pvName"] == volume.name() && info["backupMethod"] == "PodVolumeBackup"
        };
        volume.text("spec.persistentVolumeReclaimPolicy") == "Delete"
            || self.volume_info.list("").iter().any(has_data)
    }

    async fn has_namespace(&mut self, source: &str) -> bool {
        if !self.namespaces.contains_key(source) {
            let ensured = self
                .ensure_namespace(source)
                .await
                .map_err(|error| self.results.error(VELERO, error.message));
            self.namespaces.insert(source.into(), ensured.is_ok());
        }
        self.namespaces[source]
    }

    /// Modifiers do not apply to namespaces, and one that exists is not updated.
    async fn ensure_namespace(&self, source: &str) -> Result {
        let (api, name, since) = (&self.server.api, self.target(source), Instant::now());
        while let Some(found) = unless(404, api.get(&api::core("", NAMESPACES), name).await)? {
            if !found.is_deleted() {
                return Ok(());
            }
            if since.elapsed() > RESOURCE_TIMEOUT {
                return Err(format!("timed out waiting for terminating namespace {name} to disappear before restoring").into());
            }
            tokio::time::sleep(RETRY).await;
        }
        let saved = self
            .items
            .get(&Id::new(NAMESPACES, "", source))
            .unwrap_or(&Value::Null);
        let metadata = json!({"name": name, "labels": saved.at("metadata.labels"), "annotations": saved.at("metadata.annotations")});
        unless(
            409,
            api.add(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}))
                .await,
        )
        .map(drop)
    }
}
