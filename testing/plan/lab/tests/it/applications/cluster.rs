//! An administrator's access to objects of any kind, through discovery.

use std::fmt;

use anyhow::{Context, Result};
use farshore_lab::lab::Lab;
use farshore_lab::objects::{Objects, items, name_of, namespace_of, or_null, text};
use kube::api::{ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, PatchParams};
use kube::core::Request;
use kube::discovery::{Discovery, Scope};
use kube::{Client, Resource};
use serde_json::{Value, json};

/// What tells an object from all others of its cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    pub kind: String,
    pub group: String,
    pub namespace: String,
    pub name: String,
}

impl Id {
    pub fn of(object: &Value) -> Self {
        Self {
            kind: text(&object["kind"]).into(),
            group: kind_of(object).group,
            namespace: namespace_of(object).into(),
            name: name_of(object).into(),
        }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.namespace.is_empty() { "" } else { "/" };
        write!(f, "{} {}{slash}{}", self.kind, self.namespace, self.name)
    }
}

pub fn kind_of(object: &Value) -> GroupVersionKind {
    let api = text(&object["apiVersion"]);
    let (group, version) = api.split_once('/').unwrap_or(("", api));
    GroupVersionKind::gvk(group, version, text(&object["kind"]))
}

/// A cluster with the kinds that it served at [`Self::connect`].
pub struct Cluster {
    name: &'static str,
    client: Client,
    discovery: Discovery,
}

impl Cluster {
    pub async fn connect(lab: &Lab, name: &'static str) -> Result<Self> {
        let client = lab.cluster(name).admin.clone();
        let discovery = Discovery::new(client.clone()).run_aggregated().await?;
        Ok(Self {
            name,
            client,
            discovery,
        })
    }

    /// Every kind that can be listed.
    pub fn kinds(&self) -> Vec<ApiResource> {
        let groups = self.discovery.groups_alphabetical().into_iter();
        let all = groups.flat_map(|group| group.resources_by_stability());
        let listed = all.filter(|(_, can)| can.supports_operation("list"));
        let mut kinds = Vec::from_iter(listed.map(|(kind, _)| kind));
        kinds.sort_by_key(|it| (it.group.clone(), it.plural.clone()));
        kinds
    }

    /// None if its kind is not served.
    pub fn is_namespaced(&self, object: &Value) -> Option<bool> {
        let (_, can) = self.discovery.resolve_gvk(&kind_of(object))?;
        Some(can.scope == Scope::Namespaced)
    }

    fn resource(&self, object: &Value) -> Result<ApiResource> {
        let found = self.discovery.resolve_gvk(&kind_of(object));
        let (kind, api) = (&object["kind"], &object["apiVersion"]);
        let (resource, _) =
            found.with_context(|| format!("{} serves no {kind} in {api}", self.name))?;
        Ok(resource)
    }

    fn request(resource: &ApiResource, namespace: &str) -> Request {
        let namespace = Some(namespace).filter(|it| !it.is_empty());
        Request::new(DynamicObject::url_path(resource, namespace))
    }

    /// The objects of a kind in all namespaces, without their content: that of CRDs is large.
    pub async fn metadata(&self, kind: &ApiResource) -> Result<Vec<Value>> {
        let request = Self::request(kind, "").list_metadata(&Default::default())?;
        let list: Value = self.client.request(request).await?;
        let typed = items(&list["items"]).map(|it| {
            json!({ "apiVersion": kind.api_version, "kind": kind.kind, "metadata": it["metadata"] })
        });
        Ok(typed.collect())
    }

    /// The objects of the same kind and namespace.
    pub fn beside(&self, object: &Value) -> Result<Objects> {
        let resource = self.resource(object)?;
        Ok(Objects::of(&self.client, resource, namespace_of(object)))
    }

    /// The object of this kind and name, or `null`.
    pub async fn get(&self, object: &Value) -> Result<Value> {
        if self.is_namespaced(object).is_none() {
            return Ok(Value::Null);
        }
        Ok(self.beside(object)?.get(name_of(object)).await?)
    }

    pub async fn apply(&self, object: &Value, manager: &str) -> Result<()> {
        let params = PatchParams::apply(manager).force();
        let request = Self::request(&self.resource(object)?, namespace_of(object));
        let request = request.patch(name_of(object), &params, &Patch::Apply(object))?;
        let applied = self.client.request_text(request).await.map(drop);
        applied.with_context(|| format!("applying {} on {}", Id::of(object), self.name))
    }

    /// Deletes an object with what it owns, as kubectl does.
    pub async fn delete(&self, object: &Value) -> Result<()> {
        let request = Self::request(&self.resource(object)?, namespace_of(object));
        let request = request.delete(name_of(object), &DeleteParams::background())?;
        let deleted = or_null(self.client.request(request).await).map(drop);
        deleted.with_context(|| format!("deleting {} on {}", Id::of(object), self.name))
    }
}
