//! Reads of a workload cluster that go on without a permission: a check that cannot be made must not block a failover.

use std::collections::BTreeSet;
use std::sync::Mutex;

use farshore_common::kind::Kind;
use farshore_common::object::{find, matches};
use farshore_common::{Cause, CauseKind, Seen};
use farshore_runtime::frame::{Readable, lock};
use farshore_runtime::needs::lacks;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_core::recoverable::{Denied, Launch, Objects, Reference, kinds};
use futures::future::BoxFuture;
use futures::try_join;
use serde_json::Value;

use super::all;
use crate::ClusterClient;

pub(super) struct Reader {
    pub cluster: ClusterClient,
    /// The permissions that were missed.
    denied: Mutex<BTreeSet<String>>,
}

impl Reader {
    pub fn new(cluster: ClusterClient) -> Self {
        Self {
            cluster,
            denied: Mutex::default(),
        }
    }

    pub fn deny(&self, permission: &str) {
        lock(&self.denied).insert(permission.into());
    }

    pub fn denied(&self) -> Denied {
        Denied {
            permissions: lock(&self.denied).clone(),
            velero_namespace: self.cluster.namespace.clone(),
        }
    }

    /// Notes a missing permission. Any other failure is an error.
    fn excuse(&self, verb: &str, kind: Kind, why: Cause) -> Result<(), Cause> {
        if why.kind != CauseKind::Forbidden {
            return Err(why);
        }
        self.deny(&format!("{verb} {}", kind.plural));
        Ok(())
    }

    /// The objects of a kind in these namespaces, where "" stands for all. None without the permission.
    pub fn list<'a, T: Readable>(
        &'a self,
        kind: Kind,
        namespaces: &'a [&str],
    ) -> BoxFuture<'a, Result<Option<Vec<T>>, Cause>> {
        let lists = all(namespaces, move |namespace| {
            Box::pin(async move {
                match self
                    .cluster
                    .view::<T>(kind, namespace)
                    .look_if_served("")
                    .await
                {
                    Seen::Present(objects) => Ok(Some(objects)),
                    Seen::Absent => Ok(Some(Vec::new())),
                    Seen::Unknown(why) => self.excuse("list", kind, why).map(|()| None),
                }
            })
        });
        Box::pin(async move {
            let lists: Option<Vec<_>> = lists.await?.into_iter().collect();
            Ok(lists.map(|lists| lists.into_iter().flatten().collect()))
        })
    }

    /// As [`Self::list`], where no finding rests on an object's absence.
    pub async fn any<T: Readable>(&self, kind: Kind, namespaces: &[&str]) -> Result<Vec<T>, Cause> {
        Ok(self.list(kind, namespaces).await?.unwrap_or_default())
    }

    /// The objects of an instance whose references are followed.
    pub async fn objects(
        &self,
        instance: &DisasterInstance,
        launches: Vec<Launch>,
    ) -> Result<Objects, Cause> {
        let namespaces = namespaces(instance);
        let (claims, ingresses, role_bindings) = try_join!(
            self.any(kinds::PERSISTENT_VOLUME_CLAIM, &namespaces),
            self.any(kinds::INGRESS, &namespaces),
            self.any(kinds::ROLE_BINDING, &namespaces),
        )?;
        let mut all = Objects {
            launches,
            claims,
            ingresses,
            role_bindings,
        };
        if let Some(selector) = &instance.spec.label_selector {
            all.ingresses.retain(|it| matches(selector, &it.metadata));
            all.role_bindings
                .retain(|it| matches(selector, &it.metadata));
        }
        Ok(all)
    }

    /// Those of the references that are seen not to exist.
    pub async fn absent(
        &self,
        references: BTreeSet<Reference>,
        objects: &Objects,
    ) -> Result<BTreeSet<Reference>, Cause> {
        let references = Vec::from_iter(references);
        let answers = all(&references, |reference| {
            Box::pin(self.is_absent(reference, objects))
        })
        .await?;
        let both = references.into_iter().zip(answers);
        Ok(both
            .filter_map(|(reference, is_absent)| is_absent.then_some(reference))
            .collect())
    }

    /// Of a Secret only the metadata is read.
    async fn is_absent(&self, reference: &Reference, objects: &Objects) -> Result<bool, Cause> {
        let Reference {
            kind,
            namespace,
            name,
        } = reference;
        match *kind {
            kinds::PERSISTENT_VOLUME_CLAIM => Ok(find(&objects.claims, namespace, name).is_none()),
            // Every credential may list these.
            kinds::STORAGE_CLASS | kinds::INGRESS_CLASS => {
                let classes = self.list::<Value>(*kind, &[""]).await?;
                Ok(classes.is_some_and(|classes| find(&classes, "", name).is_none()))
            }
            _ => match lacks(&self.cluster, reference).await {
                Err(why) => self.excuse("get", *kind, why).map(|()| false),
                known => known,
            },
        }
    }
}

/// To an API server the empty name means all namespaces.
pub(super) fn namespaces(instance: &DisasterInstance) -> Vec<&str> {
    let all = instance.spec.namespaces.iter().map(String::as_str);
    all.filter(|name| !name.is_empty()).collect()
}
