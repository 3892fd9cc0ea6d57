//! Reads of a workload cluster that go on without a permission: a credential of an older release lacks some.

use std::collections::BTreeSet;

use farshore_common::kind::Kind;
use farshore_common::object::{find, matches};
use farshore_common::{Cause, CauseKind, Seen};
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_core::recoverable::{Denied, Launch, Objects, Reference, kinds};
use futures::{FutureExt, StreamExt, stream};
use serde_json::Value;

use super::AT_ONCE;
use crate::ClusterClient;

pub(super) struct Reader {
    pub cluster: ClusterClient,
    /// The permissions that were missed.
    pub denied: Denied,
}

impl Reader {
    pub fn new(cluster: ClusterClient) -> Self {
        Self {
            denied: Denied {
                permissions: BTreeSet::new(),
                velero_namespace: cluster.namespace.clone(),
            },
            cluster,
        }
    }

    pub fn deny(&mut self, permission: &str) {
        self.denied.permissions.insert(permission.into());
    }

    /// Notes a missing permission. Any other failure is an error.
    fn excuse(&mut self, verb: &str, kind: Kind, why: Cause) -> Result<(), Cause> {
        if why.kind != CauseKind::Forbidden {
            return Err(why);
        }
        self.deny(&format!("{verb} {}", kind.plural));
        Ok(())
    }

    /// The objects of a kind in these namespaces, where "" stands for all. None without the permission.
    pub async fn list(
        &mut self,
        kind: Kind,
        namespaces: &[&str],
    ) -> Result<Option<Vec<Value>>, Cause> {
        let mut all = Vec::new();
        for namespace in namespaces {
            match self.cluster.json(kind, namespace).look_all("").await {
                Seen::Present(objects) => all.extend(objects),
                Seen::Absent => {}
                Seen::Unknown(why) => return self.excuse("list", kind, why).map(|()| None),
            }
        }
        Ok(Some(all))
    }

    /// As [`Self::list`], where no finding rests on an object's absence.
    pub async fn any(&mut self, kind: Kind, namespaces: &[&str]) -> Result<Vec<Value>, Cause> {
        Ok(self.list(kind, namespaces).await?.unwrap_or_default())
    }

    /// The objects of an instance whose references are followed.
    pub async fn objects(
        &mut self,
        instance: &DisasterInstance,
        launches: Vec<Launch>,
    ) -> Result<Objects, Cause> {
        let namespaces = namespaces(instance);
        let selected = |mut all: Vec<Value>| {
            let selector = instance.spec.label_selector.as_ref();
            all.retain(|object| selector.is_none_or(|selector| matches(selector, object)));
            all
        };
        Ok(Objects {
            launches,
            claims: self
                .any(kinds::PERSISTENT_VOLUME_CLAIM, &namespaces)
                .await?,
            ingresses: selected(self.any(kinds::INGRESS, &namespaces).await?),
            role_bindings: selected(self.any(kinds::ROLE_BINDING, &namespaces).await?),
        })
    }

    /// Those of the references that are seen not to exist. Of a Secret only the metadata is read.
    pub async fn absent(
        &mut self,
        mut references: BTreeSet<Reference>,
        objects: &Objects,
    ) -> Result<BTreeSet<Reference>, Cause> {
        let mut absent = BTreeSet::new();
        // Every credential may list these.
        for kind in [
            kinds::PERSISTENT_VOLUME_CLAIM,
            kinds::STORAGE_CLASS,
            kinds::INGRESS_CLASS,
        ] {
            let (named, others): (BTreeSet<_>, _) =
                references.into_iter().partition(|r| r.kind == kind);
            references = others;
            let there = match kind {
                _ if named.is_empty() => None,
                kinds::PERSISTENT_VOLUME_CLAIM => Some(objects.claims.clone()),
                _ => self.list(kind, &[""]).await?,
            };
            if let Some(there) = there {
                absent.extend(
                    named
                        .into_iter()
                        .filter(|r| find(&there, &r.namespace, &r.name).is_none()),
                );
            }
        }
        // A name becomes part of a URL, and Kubernetes does not validate all of these.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || ":._-".contains(c);
        references
            .retain(|r| r.name.chars().all(is_plain) && r.name.starts_with(char::is_alphanumeric));
        let mut looks = Vec::new();
        for reference in references {
            let objects = self.cluster.json(reference.kind, &reference.namespace);
            looks.push(
                async move { (objects.look_metadata(&reference.name).await, reference) }.boxed(),
            );
        }
        let answers: Vec<_> = stream::iter(looks).buffered(AT_ONCE).collect().await;
        for (seen, reference) in answers {
            match seen {
                Seen::Present(_) => {}
                Seen::Absent => drop(absent.insert(reference)),
                Seen::Unknown(why) => self.excuse("get", reference.kind, why)?,
            }
        }
        Ok(absent)
    }
}

/// To an API server the empty name means all namespaces.
pub(super) fn namespaces(instance: &DisasterInstance) -> Vec<&str> {
    let all = instance.spec.namespaces.iter().map(String::as_str);
    all.filter(|name| !name.is_empty()).collect()
}
