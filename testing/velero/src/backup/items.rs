//! Which objects get into a backup.

use serde_json::Value;
use tokio::time::Instant;

use super::policy::Policy;
use crate::api::{self, Result, unless};
use crate::archive::{Id, Items};
use crate::discovery::{CLAIMS, DEFINITIONS, NAMESPACES, PODS, Resources, VOLUMES};
use crate::filter::{Filter, labels_match};
use crate::hooks;
use crate::object::Object;
use crate::process::Process;
use crate::results::{Results, VELERO};

const EXCLUDE: &str = "velero.io/exclude-from-backup";
const BINDINGS: &str = "clusterrolebindings.rbac.authorization.k8s.io";

pub fn has_scoped_filters(spec: &Value) -> bool {
    !Filter::of(spec, "ClusterScopedResources").is_empty()
        || !Filter::of(spec, "NamespaceScopedResources").is_empty()
}

/// A backup in progress.
pub struct Run<'a> {
    pub server: &'a Process,
    pub backup: &'a Value,
    pub policy: Policy,
    pub deadline: Instant,
    pub items: Items,
    /// Its PodVolumeBackups.
    pub volumes: Vec<Value>,
    pub results: Results,
    resources: &'a Resources,
    namespaces: Filter,
    namespaced: Filter,
    cluster_scoped: Filter,
    /// Whether cluster-scoped objects are wanted; `None` means only those that others bring along.
    cluster: Option<bool>,
}

impl<'a> Run<'a> {
    pub fn new(
        server: &'a Process,
        backup: &'a Value,
        resources: &'a Resources,
        policy: Policy,
    ) -> Self {
        let spec = &backup["spec"];
        let scoped = has_scoped_filters(spec);
        let filter = |what| resources.filter(spec, if scoped { what } else { "Resources" });
        let (namespaces, namespaced, cluster_scoped) = (
            Filter::of(spec, "Namespaces"),
            filter("NamespaceScopedResources"),
            filter("ClusterScopedResources"),
        );
        let listed = if scoped {
            !cluster_scoped.included.is_empty()
                || namespaces.allows_everything() && namespaced.allows_everything()
        } else {
            namespaces.allows_everything()
        };
        Self {
            server,
            backup,
            policy,
            resources,
            namespaces,
            namespaced,
            cluster_scoped,
            cluster: spec["includeClusterResources"]
                .as_bool()
                .or(listed.then_some(true)),
            deadline: server.volume_deadline(backup),
            items: Items::new(),
            volumes: Vec::new(),
            results: Results::default(),
        }
    }

    pub async fn collect(&mut self) -> Result {
        let namespaces = self.collect_namespaces().await?;
        // The core group serves the same events.
        let mut resources: Vec<_> = self
            .resources
            .all
            .iter()
            .filter(|resource| {
                ![NAMESPACES, "events.events.k8s.io"].contains(&resource.name.as_str())
            })
            .collect();
        resources.sort_by_key(|resource| {
            [PODS, CLAIMS, VOLUMES]
                .iter()
                .position(|first| *first == resource.name)
                .unwrap_or(usize::MAX)
        });
        let cluster = [String::new()];
        for resource in resources {
            let places = match resource.namespaced {
                true if self.namespaced.allows(&resource.name) => &namespaces[..],
                false
                    if self.cluster == Some(true) && self.cluster_scoped.allows(&resource.name) =>
                {
                    &cluster
                }
                _ => continue,
            };
            let before = self.items.len();
            for namespace in places {
                for object in unless(
                    404,
                    self.server.api.list(&resource.collection(namespace)).await,
                )?
                .unwrap_or_default()
                {
                    if labels_match(&self.backup["spec"], &object) {
                        self.add(Id::new(&resource.name, namespace, object.name()), object)
                            .await?;
                    }
                }
            }
            // The group of a custom resource always has a dot.
            if self.items.len() > before && resource.name.matches('.').count() > 1 {
                unless(
                    404,
                    self.bring_along(Id::new(DEFINITIONS, "", &resource.name))
                        .await,
                )?;
            }
        }
        self.collect_bindings().await
    }

    /// Namespaces are backed up whatever the filters on resources say.
    async fn collect_namespaces(&mut self) -> Result<Vec<String>> {
        let (api, collection) = (&self.server.api, api::core("", NAMESPACES));
        let mut found = Vec::new();
        if self
            .namespaces
            .included
            .iter()
            .any(|name| name.contains(['*', '?', '[']))
        {
            found = api.list(&collection).await?;
        } else {
            for name in &self.namespaces.included {
                match unless(404, api.get(&collection, name).await)? {
                    Some(namespace) => found.push(namespace),
                    None => self.results.error(VELERO, format!("fail to get the namespace {name} specified in backup.Spec.IncludedNamespaces")),
                }
            }
        }
        found.retain(|namespace| {
            self.namespaces.allows(namespace.name()) && namespace.label(EXCLUDE) != "true"
        });
        let names = found
            .iter()
            .map(|namespace| namespace.name().to_owned())
            .collect();
        self.items.extend(
            found
                .into_iter()
                .map(|namespace| (Id::new(NAMESPACES, "", namespace.name()), namespace)),
        );
        Ok(names)
    }

    /// A ServiceAccount brings along the ClusterRoleBindings that name it, and their roles.
    async fn collect_bindings(&mut self) -> Result {
        let has_accounts = self.items.keys().any(|id| id.resource == "serviceaccounts");
        let Some(bindings) = self
            .resources
            .find(BINDINGS)
            .filter(|_| has_accounts && self.accepts(&Id::new(BINDINGS, "", "")))
        else {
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
                unless(
                    404,
                    self.bring_along(Id::new(
                        "clusterroles.rbac.authorization.k8s.io",
                        "",
                        binding.text("roleRef.name"),
                    ))
                    .await,
                )?;
                self.add(Id::new(BINDINGS, "", binding.name()), binding)
                    .await?;
            }
        }
        Ok(())
    }

    /// An additional item need not be included; it only must not be excluded.
    fn accepts(&self, id: &Id) -> bool {
        if id.namespace.is_empty() {
            self.cluster != Some(false) && !self.cluster_scoped.excludes(&id.resource)
        } else {
            !self.namespaced.excludes(&id.resource)
        }
    }

    async fn bring_along(&mut self, id: Id) -> Result {
        let wanted = self.accepts(&id) && !self.items.contains_key(&id);
        let Some(resource) = self.resources.find(&id.resource).filter(|_| wanted) else {
            return Ok(());
        };
        let object = self
            .server
            .api
            .get(&resource.collection(&id.namespace), &id.name)
            .await?;
        Box::pin(self.add(id, object)).await
    }

    async fn add(&mut self, id: Id, object: Value) -> Result {
        if object.is_deleted() || object.label(EXCLUDE) == "true" || self.items.contains_key(&id) {
            return Ok(());
        }
        if id.resource == PODS {
            let spec = &self.backup["spec"];
            if !hooks::run(
                self.server,
                &hooks::of(spec, &object, "pre", "pre.hook.backup"),
                &object,
                &mut self.results,
            ) {
                return Ok(());
            }
            let first = self.volumes.len();
            if let Err(error) = self.start_volumes(&object).await {
                self.results.error(
                    &id.namespace,
                    format!("Error backing up item {id}: {error}"),
                );
            }
            let post = hooks::of(spec, &object, "post", "post.hook.backup");
            if !post.is_empty() {
                self.await_volumes(first).await;
                hooks::run(self.server, &post, &object, &mut self.results);
            }
        }
        for other in id.additional(&object) {
            if unless(404, self.bring_along(other.clone()).await)?.is_none() {
                self.results.warn(
                    &id.namespace,
                    format!(
                        "Additional item {other} was not found in Kubernetes API, can't back it up"
                    ),
                );
            }
        }
        self.items.insert(id, object);
        Ok(())
    }
}
