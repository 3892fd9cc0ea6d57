//! An object of any kind, of which only the metadata is asked for and kept.

use std::any::TypeId;
use std::borrow::Cow;

use farshore_common::kind::Kind;
use kube::api::{ApiResource, ObjectMeta};
use kube::core::{DynamicResourceScope, NamespaceResourceScope};
use kube::{Api, Client, Resource};
use serde::Deserialize;

/// The objects of one kind in one namespace; without a namespace, in the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Collection {
    /// `apiVersion` of the kind.
    pub api_version: Cow<'static, str>,
    /// Its name.
    pub kind: Cow<'static, str>,
    /// Its name in paths.
    pub plural: Cow<'static, str>,
    /// Empty for the whole cluster.
    pub namespace: String,
}

impl Collection {
    pub(super) fn new(kind: Kind, namespace: &str) -> Self {
        Self {
            api_version: kind.api_version.into(),
            kind: kind.kind.into(),
            plural: kind.plural.into(),
            namespace: namespace.into(),
        }
    }

    /// The namespace counts only where the kind has one.
    pub(super) fn of<K: Resource<DynamicType = (), Scope: 'static>>(namespace: &str) -> Self {
        let namespaced = TypeId::of::<K::Scope>() == TypeId::of::<NamespaceResourceScope>();
        Self {
            api_version: K::api_version(&()),
            kind: K::kind(&()),
            plural: K::plural(&()),
            namespace: if namespaced {
                namespace.into()
            } else {
                String::new()
            },
        }
    }

    pub(super) fn namespace(&self) -> Option<&str> {
        Some(self.namespace.as_str()).filter(|namespace| !namespace.is_empty())
    }

    pub(super) fn path(&self) -> String {
        Head::url_path(self, self.namespace())
    }

    pub(super) fn resource(&self) -> ApiResource {
        ApiResource::erase::<Head>(self)
    }

    pub(super) fn api<K: Resource<Scope = DynamicResourceScope>>(
        &self,
        client: Client,
        kind: &K::DynamicType,
    ) -> Api<K> {
        match self.namespace() {
            Some(namespace) => Api::namespaced_with(client, namespace, kind),
            None => Api::all_with(client, kind),
        }
    }
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Head {
    pub metadata: ObjectMeta,
}

impl Resource for Head {
    type DynamicType = Collection;
    type Scope = DynamicResourceScope;

    fn kind(of: &Collection) -> Cow<'_, str> {
        of.kind.clone()
    }

    fn group(of: &Collection) -> Cow<'_, str> {
        of.api_version.split_once('/').unwrap_or_default().0.into()
    }

    fn version(of: &Collection) -> Cow<'_, str> {
        of.api_version.rsplit('/').next().unwrap_or_default().into()
    }

    fn plural(of: &Collection) -> Cow<'_, str> {
        of.plural.clone()
    }

    fn metadata_api() -> bool {
        true
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}
