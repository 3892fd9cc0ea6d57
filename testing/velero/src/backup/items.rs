//! Which objects get into a backup.

use std::collections::BTreeSet;

use serde_json::Value;
use tokio::time::Instant;

use super::policy::Policy;
use super::scope::Scope;
use crate::Version;
use crate::api::{self, Result, unless};
use crate::archive::{Id, Items};
use crate::discovery::{CLAIMS, DEFINITIONS, NAMESPACES, PODS, Resources, VOLUMES};
use crate::filter::labels_match;
use crate::object::Object;
use crate::process::Process;
use crate::results::{Results, VELERO};

const EXCLUDE: &str = "velero.io/exclude-from-backup";
const BINDINGS: &str = "clusterrolebindings.rbac.authorization.k8s.io";

/// The fields with which the log names an item.
pub fn fields(id: &Id) -> String {
    format!(" resource: /{} name: /{}", id.resource, id.name)
}

/// A backup in progress.
pub struct Run<'a> {
    pub server: &'a Process,
    pub backup: &'a Value,
    pub policy: Policy,
    pub scope: Scope,
    pub deadline: Instant,
    pub items: Items,
    /// The items that count, and are in the resource list, but are missing from the archive.
    pub unwritten: BTreeSet<Id>,
    /// The pods of its namespaces, whatever their labels.
    pub pods: Vec<Value>,
    /// Its PodVolumeBackups.
    pub volumes: Vec<Value>,
    pub results: Results,
    resources: &'a Resources,
}

impl<'a> Run<'a> {
    pub fn new(
        server: &'a Process,
        backup: &'a Value,
        resources: &'a Resources,
        policy: Policy,
    ) -> Self {
        Self {
            server,
            backup,
            policy,
            resources,
            scope: Scope::of(&backup["spec"], resources),
            deadline: server.volume_deadline(backup),
            items: Items::new(),
            unwritten: BTreeSet::new(),
            pods: Vec::new(),
            volumes: Vec::new(),
            results: Results::default(),
        }
    }

    /// Reads all objects before the first hook runs.
    pub async fn collect(&mut self) -> Result<Vec<(Id, Value)>> {
        let namespaces = self.collect_namespaces().await?;
        // The core group serves the same events.
        let mut resources: Vec<_> = self
            .resources
            .all
            .iter()
            .filter(|resource| {
                ![NAMESPACES, "events.events.k8s.io"].contains(&resource.name.as_str())
            })
            .filter(|resource| self.scope.includes(&resource.name, resource.namespaced))
            .collect();
        resources.sort_by_key(|resource| {
            [PODS, CLAIMS, VOLUMES]
                .iter()
                .position(|first| *first == resource.name)
                .unwrap_or(usize::MAX)
        });
        let names: Vec<_> = namespaces.iter().map(Value::name).collect();
        let mut collected = Vec::new();
        for resource in resources {
            for namespace in if resource.namespaced {
                &names[..]
            } else {
                &[""]
            } {
                let listed = self.server.api.list(&resource.collection(namespace)).await;
                let mut listed = unless(404, listed)?.unwrap_or_default();
                if resource.name == PODS {
                    self.pods.extend_from_slice(&listed);
                }
                listed.retain(|object| labels_match(&self.backup["spec"], object));
                collected.extend(
                    listed
                        .into_iter()
                        .map(|object| (Id::new(&resource.name, namespace, object.name()), object)),
                );
            }
        }
        if self.scope.includes(NAMESPACES, false) {
            collected.extend(
                namespaces
                    .into_iter()
                    .map(|object| (Id::new(NAMESPACES, "", object.name()), object)),
            );
        }
        Ok(collected)
    }

    /// One that does not exist is an error only if Namespaces are backed up.
    async fn collect_namespaces(&mut self) -> Result<Vec<Value>> {
        let mut found = self.server.api.list(&api::core("", NAMESPACES)).await?;
        for name in &self.scope.namespaces.included {
            let exists = name.contains(['*', '?', '['])
                || found.iter().any(|namespace| namespace.name() == name);
            if !exists && self.scope.includes(NAMESPACES, false) {
                let message = format!(
                    "fail to get the namespace {name} specified in backup.Spec.IncludedNamespaces"
                );
                self.results
                    .log_error(VELERO, " resource: /namespaces", &message, "");
            }
        }
        found.retain(|namespace| {
            self.scope.namespaces.allows(namespace.name()) && namespace.label(EXCLUDE) != "true"
        });
        Ok(found)
    }

    pub async fn back_up(&mut self, collected: Vec<(Id, Value)>) -> Result {
        for (id, object) in collected {
            if self.wants(&id, &object) {
                let pods = self.pods_of(&id, &object);
                self.back_up_pods(pods).await?;
                self.add(id, object).await?;
            }
        }
        // The group of a custom resource always has a dot.
        let resources = self.items.keys().map(|id| id.resource.clone());
        for custom in BTreeSet::from_iter(resources.filter(|name| name.matches('.').count() > 1)) {
            unless(
                404,
                self.bring_along(Id::new(DEFINITIONS, "", &custom)).await,
            )?;
        }
        self.add_bindings().await
    }

    /// A ServiceAccount brings along the ClusterRoleBindings that name it, and their roles.
    async fn add_bindings(&mut self) -> Result {
        let has_accounts = self.items.keys().any(|id| id.resource == "serviceaccounts");
        let Some(bindings) = self.resources.find(BINDINGS).filter(|_| has_accounts) else {
            return Ok(());
        };
        for binding in self.server.api.list(&bindings.collection("")).await? {
            let backed_up = |subject: &Value| {
                self.items.contains_key(&Id::new(
                    "serviceaccounts",
                    subject.text("namespace"),
                    subject.text("name"),
                ))
            };
            if binding.list("subjects").iter().any(backed_up) {
                let role = Id::new(
                    "clusterroles.rbac.authorization.k8s.io",
                    "",
                    binding.text("roleRef.name"),
                );
                unless(404, self.bring_along(role).await)?;
                self.add(Id::new(BINDINGS, "", binding.name()), binding)
                    .await?;
            }
        }
        Ok(())
    }

    fn lacks(&self, id: &Id) -> bool {
        let namespaced = !id.namespace.is_empty();
        (id.resource == NAMESPACES || self.scope.accepts(&id.resource, namespaced))
            && !self.items.contains_key(id)
    }

    pub fn wants(&self, id: &Id, object: &Value) -> bool {
        self.lacks(id) && !object.is_deleted() && object.label(EXCLUDE) != "true"
    }

    async fn bring_along(&mut self, id: Id) -> Result {
        let Some(resource) = self
            .resources
            .find(&id.resource)
            .filter(|_| self.lacks(&id))
        else {
            return Ok(());
        };
        let object = self
            .server
            .api
            .get(&resource.collection(&id.namespace), &id.name)
            .await?;
        Box::pin(self.add(id, object)).await
    }

    pub async fn add(&mut self, id: Id, mut object: Value) -> Result {
        if !self.wants(&id, &object) {
            return Ok(());
        }
        for other in id.additional(&object) {
            if unless(404, self.bring_along(other.clone()).await)?.is_none() {
                let name = format!(" name: /{}", other.name);
                if self.server.version() > Version::V1_14 {
                    let message =
                        "Related item was not found in Kubernetes API, can't add to item block";
                    self.results
                        .log_warning(&other.namespace, &name, message, "");
                }
                let about = format!(" resource: /{}{name}", id.resource);
                let message = "Additional item was not found in Kubernetes API, can't back it up";
                self.results
                    .log_warning(&other.namespace, &about, message, "");
            }
        }
        // A bound claim loses what would keep it from being provisioned again.
        if id.resource == CLAIMS && object.phase() == "Bound" {
            object.unset("spec", &["dataSource", "dataSourceRef"]);
            if object["spec"]["storageClassName"] != "" {
                object.unset("spec", &["selector"]);
            }
        }
        self.items.insert(id, object);
        Ok(())
    }
}
