//! Where objects are: a cluster, a collection, and the watch that follows it.

use std::any::TypeId;
use std::borrow::Cow;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use farshore_common::kind::Kind;
use farshore_common::object::text;
use farshore_common::text::shell;
use farshore_common::{Cause, CauseKind, ObjectRef};
use kube::Resource;
use kube::core::{ApiResource, GroupVersionKind, NamespaceResourceScope, ObjectMeta};
use serde_json::Value;

/// The objects of one kind in one namespace; without a namespace, in the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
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

    pub(super) fn of_manifest(manifest: &Value) -> Self {
        let kind = text(&manifest["kind"]);
        Self {
            api_version: text(&manifest["apiVersion"]).to_owned().into(),
            kind: kind.to_owned().into(),
            plural: ApiResource::from_gvk(&GroupVersionKind::gvk("", "", kind))
                .plural
                .into(),
            namespace: text(&manifest["metadata"]["namespace"]).into(),
        }
    }

    /// The same kind in all namespaces.
    #[must_use]
    pub fn everywhere(&self) -> Self {
        Self {
            namespace: String::new(),
            ..self.clone()
        }
    }

    pub(super) fn path(&self) -> String {
        let root = if self.api_version.contains('/') {
            "apis"
        } else {
            "api"
        };
        match self.namespace.as_str() {
            "" => format!("/{root}/{}/{}", self.api_version, self.plural),
            namespace => format!(
                "/{root}/{}/namespaces/{namespace}/{}",
                self.api_version, self.plural
            ),
        }
    }
}

/// How a process follows a collection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Watch {
    pub(super) collection: Collection,
    pub(super) labels: String,
    pub(super) fields: String,
    pub(super) serves_reads: bool,
    pub(super) kept: Kept,
}

/// What a cache keeps of each object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kept {
    pub unused: &'static [&'static str],
    pub text_only: bool,
}

impl Watch {
    /// A watch that wakes readers, and keeps the objects to serve their reads.
    pub fn cache(collection: Collection) -> Self {
        Self {
            collection,
            labels: String::new(),
            fields: String::new(),
            serves_reads: true,
            kept: Kept::default(),
        }
    }

    /// A watch of metadata, which only wakes readers. Their reads are live.
    pub fn metadata(collection: Collection) -> Self {
        Self {
            serves_reads: false,
            ..Self::cache(collection)
        }
    }

    /// Only the objects of a label selector, made of terms `key` and `key=value`. Reads of others are live.
    #[must_use]
    pub fn labels(self, labels: impl Into<String>) -> Self {
        Self {
            labels: labels.into(),
            ..self
        }
    }

    /// Only the objects of a field selector; all, on a server that does not support the selector.
    #[must_use]
    pub fn fields(self, fields: impl Into<String>) -> Self {
        Self {
            fields: fields.into(),
            ..self
        }
    }

    /// Drops the fields at these JSON pointers. No reader may use them, and their changes wake none.
    #[must_use]
    pub fn without(mut self, unused: &'static [&'static str]) -> Self {
        self.kept.unused = unused;
        self
    }

    /// Keeps no decoded objects: for a kind whose objects are many, and seldom read.
    #[must_use]
    pub fn text_only(mut self) -> Self {
        self.kept.text_only = true;
        self
    }
}

/// A cluster other than the process's own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterRef {
    /// Its name in messages.
    pub name: String,
    /// Where its kubeconfig is. Without this, [`super::Engine::kubeconfig`] finds it by the name.
    pub kubeconfig: Option<SecretKey>,
    /// UID of the object that names the cluster. Its successor may mean another cluster by the same name.
    pub owner: String,
}

impl ClusterRef {
    /// A cluster that an object names, with its kubeconfig in a Secret of the object's namespace.
    pub fn stored(name: &str, owner: &ObjectMeta, secret: &str, key: &str) -> Self {
        let namespace = owner.namespace.clone().unwrap_or_default();
        let kubeconfig = Some(SecretKey {
            namespace,
            name: secret.into(),
            key: key.into(),
        });
        Self {
            name: name.into(),
            kubeconfig,
            owner: owner.uid.clone().unwrap_or_default(),
        }
    }
}

impl From<&String> for ClusterRef {
    fn from(name: &String) -> Self {
        name.as_str().into()
    }
}

impl From<&str> for ClusterRef {
    fn from(name: &str) -> Self {
        Self {
            name: name.into(),
            kubeconfig: None,
            owner: String::new(),
        }
    }
}

/// A key of a Secret on the process's own cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecretKey {
    /// Namespace of the Secret.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// The key.
    pub key: String,
}

impl SecretKey {
    /// The kubeconfig in the Secret, or why there is none.
    pub fn kubeconfig(&self, secret: Option<&Value>) -> Result<Vec<u8>, Cause> {
        let Self {
            namespace,
            name,
            key,
        } = self;
        let Some(secret) = secret else {
            return Err(self.fault(&format!(
                " does not exist; create it with `kubectl -n {namespace} create secret generic {} --from-file={}=<file> --dry-run=client -o yaml | kubectl apply -f -`",
                shell(name),
                shell(key)
            )));
        };
        let value = secret["data"][key]
            .as_str()
            .and_then(|value| BASE64_STANDARD.decode(value).ok());
        value.ok_or_else(|| {
            self.fault(&format!(
                " has no key {key}; add it, or name the right key in kubeconfigSecretRef.key"
            ))
        })
    }

    /// `rest` follows the Secret's name.
    pub(super) fn fault(&self, rest: &str) -> Cause {
        let secret = ObjectRef::new("Secret", &self.namespace, &self.name);
        Cause::new(CauseKind::Kubeconfig, format!("{secret}{rest}")).about(secret)
    }
}

/// A watch on a cluster. None is the process's own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    pub cluster: Option<Arc<ClusterRef>>,
    pub watch: Watch,
}
