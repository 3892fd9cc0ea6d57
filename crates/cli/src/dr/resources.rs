//! Lists the custom resources of all engines on the hub. What cannot be read is named, and never counts as absent.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_api::meta::{CONTROLLER_LEASE, MANAGER_LEASE};
use farshore_api::ramen::{self, DRCluster, DRPlacementControl, DRPolicy};
use farshore_api::testudo::{
    self, DisasterConfig, DisasterDrill, DisasterGroup, DisasterInstance, DisasterOperation,
};
use farshore_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone, ReplicationGroupStatus,
    TestFailover,
};
use farshore_common::object::{self, text};
use farshore_console::board::HubObjects;
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use futures::future::join_all;
use k8s_openapi::api::coordination::v1::Lease;
use kube::Resource;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::cluster::{Cluster, reason};
use crate::exit::Exit;
use crate::rest;

type Parsed = Arc<dyn Any + Send + Sync>;

/// A kind to list.
struct Source {
    api_version: String,
    plural: String,
    /// Only the objects of this name.
    name: Option<&'static str>,
    path: fn(Option<&str>) -> String,
    parse: fn(Value) -> kube::Result<Parsed>,
}

fn namespaced<K>() -> Source
where
    K: Resource<DynamicType = ()> + DeserializeOwned + Send + Sync + 'static,
{
    Source {
        api_version: K::api_version(&()).into(),
        plural: K::plural(&()).into(),
        name: None,
        path: |namespace| K::url_path(&(), namespace),
        parse: |object| Ok(Arc::new(rest::typed::<K>(object)?)),
    }
}

fn global<K>() -> Source
where
    K: Resource<DynamicType = ()> + DeserializeOwned + Send + Sync + 'static,
{
    Source {
        path: |_| K::url_path(&(), None),
        ..namespaced::<K>()
    }
}

fn lease(name: &'static str) -> Source {
    Source {
        name: Some(name),
        ..namespaced::<Lease>()
    }
}

/// The kinds of each engine. The first tells whether it is installed.
fn engines() -> [Vec<Source>; 4] {
    [
        vec![
            namespaced::<ProtectionZone>(),
            namespaced::<ProtectionGroup>(),
            namespaced::<ProtectionRequest>(),
            namespaced::<ReplicationGroupStatus>(),
            namespaced::<FailoverRequest>(),
            namespaced::<TestFailover>(),
            lease(CONTROLLER_LEASE),
            lease(MANAGER_LEASE),
        ],
        vec![
            namespaced::<DisasterInstance>(),
            namespaced::<DisasterGroup>(),
            namespaced::<DisasterOperation>(),
            namespaced::<DisasterDrill>(),
            global::<DisasterConfig>(),
            lease(testudo::meta::LEASE),
        ],
        vec![
            namespaced::<DRPlacementControl>(),
            global::<DRPolicy>(),
            global::<DRCluster>(),
            lease(ramen::meta::HUB_LEASE),
        ],
        vec![
            namespaced::<RecoveryPlan>(),
            namespaced::<RecoveryRun>(),
            lease(farshore_plan_api::OPERATOR),
        ],
    ]
}

/// A kind whose objects are missing, or some of them.
#[derive(Clone, Debug, Serialize)]
pub struct Unread {
    pub kind: String,
    pub cause: String,
    /// The user may not read it, which is no fault of the hub.
    pub forbidden: bool,
}

#[derive(Default)]
pub struct Resources {
    /// By `plural/namespace/name`, which is also the board's id.
    objects: BTreeMap<String, Parsed>,
    /// The ids that match the label selector, if there is one.
    pub selected: Option<BTreeSet<String>>,
    pub unread: Vec<Unread>,
    /// The API versions of the engines that are installed.
    pub installed: Vec<String>,
}

/// The objects of a kind, and the one namespace that they are from if the user may not list all.
type Listed = (Vec<Value>, Option<String>);

fn has_code(error: &kube::Error, code: u16) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == code)
}

impl Source {
    async fn list(&self, hub: &Cluster, own: &str, labels: &str) -> kube::Result<Listed> {
        let fields = self.name.map(|name| format!("metadata.name={name}"));
        let query = form_urlencoded::Serializer::new(String::new())
            .append_pair("labelSelector", labels)
            .append_pair("fieldSelector", &fields.unwrap_or_default())
            .finish();
        let list = async |namespace| {
            let path = format!("{}?{query}", (self.path)(namespace));
            match rest::list(&hub.client, &path).await {
                // Most of Site Recovery's kinds come with the first zone.
                Err(error) if has_code(&error, 404) => Ok(Vec::new()),
                listed => listed,
            }
        };
        match list(None).await {
            Err(error) if has_code(&error, 403) => Ok((list(Some(own)).await?, Some(own.into()))),
            listed => Ok((listed?, None)),
        }
    }

    fn id(&self, object: &Value) -> String {
        let (namespace, name) = (object::namespace(object), object::name(object));
        format!("{}/{namespace}/{name}", self.plural)
    }
}

impl Resources {
    /// A user who may not list across namespaces gets `namespace`, or that of the context.
    pub async fn read(
        hub: &Cluster,
        namespace: Option<&str>,
        selector: Option<&str>,
    ) -> anyhow::Result<Self> {
        let (mut all, mut sources) = (Self::default(), Vec::new());
        // RBAC also forbids a kind that does not exist, but every user may read the discovery.
        let discovered = engines().map(|kinds| async {
            let path = format!("/apis/{}", kinds[0].api_version);
            (rest::get(&hub.client, &path).await, kinds)
        });
        for (found, kinds) in join_all(discovered).await {
            match found {
                Err(error) if has_code(&error, 404) => continue,
                found => found?,
            };
            all.installed.push(kinds[0].api_version.clone());
            sources.extend(kinds);
        }
        anyhow::ensure!(
            !sources.is_empty(),
            "no engine is installed on {}. Select the hub with --context, or install one. Run: kubectl dr install --help",
            hub.server()
        );
        let own = namespace.unwrap_or(&hub.config.default_namespace);
        let lists = join_all(sources.iter().map(|source| source.list(hub, own, ""))).await;
        for (source, listed) in sources.iter().zip(lists) {
            all.take(source, listed)?;
        }
        if let Some(selector) = selector {
            all.selected = Some(select(hub, &sources, own, selector).await?);
        }
        Ok(all)
    }

    fn take(&mut self, source: &Source, listed: kube::Result<Listed>) -> kube::Result<()> {
        let (objects, only_in) = match listed {
            Ok(listed) => listed,
            Err(error) if has_code(&error, 403) => {
                self.miss(source, "you lack the permission".into(), true);
                return Ok(());
            }
            // One engine's fault must not keep the others from failing over.
            Err(error @ kube::Error::Api(_)) => {
                self.miss(source, reason(&error), false);
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        if let Some(namespace) = only_in {
            let cause = format!("you may list them only by namespace, and {namespace} was read");
            self.miss(source, cause, true);
        }
        for object in objects {
            let (id, name) = (
                source.id(&object),
                text(&object["metadata"]["name"]).to_owned(),
            );
            match (source.parse)(object) {
                Ok(parsed) => drop(self.objects.insert(id, parsed)),
                Err(_) => self.miss(source, format!("this version cannot read {name}"), false),
            }
        }
        Ok(())
    }

    fn miss(&mut self, source: &Source, cause: String, forbidden: bool) {
        self.unread.push(Unread {
            kind: source.plural.clone(),
            cause,
            forbidden,
        });
    }

    /// Manifests in place of a hub.
    #[cfg(test)]
    pub fn of(manifests: &[Value]) -> Self {
        let mut all = Self::default();
        for source in engines().iter().flatten() {
            let is_own = |m: &&Value| {
                rest::collection_of(m).ends_with(&source.plural)
                    && source.name.is_none_or(|name| name == object::name(m))
            };
            let own = manifests.iter().filter(is_own).cloned().collect();
            all.take(source, Ok((own, None))).unwrap();
        }
        assert_eq!(all.objects.len(), manifests.len(), "{:?}", all.unread);
        all
    }

    pub fn all<K: 'static>(&self) -> impl Iterator<Item = &K> {
        let all = self.objects.values();
        all.filter_map(|object| object.downcast_ref())
    }

    /// The namespace is empty for a kind without one.
    pub fn get<K>(&self, namespace: &str, name: &str) -> Option<&K>
    where
        K: Resource<DynamicType = ()> + 'static,
    {
        let id = format!("{}/{namespace}/{name}", K::plural(&()));
        self.objects.get(&id)?.downcast_ref()
    }

    pub fn for_board(&self) -> HubObjects {
        let mut objects = HubObjects::default();
        for object in self.objects.values() {
            objects.add(object.clone());
        }
        objects
    }
}

/// The API server evaluates the selector, so it means exactly what it does to kubectl.
async fn select(
    hub: &Cluster,
    sources: &[Source],
    own: &str,
    selector: &str,
) -> anyhow::Result<BTreeSet<String>> {
    let lists = join_all(sources.iter().map(|source| source.list(hub, own, selector))).await;
    let mut ids = BTreeSet::new();
    for (source, listed) in sources.iter().zip(lists) {
        match listed {
            Ok((objects, _)) => ids.extend(objects.iter().map(|object| source.id(object))),
            Err(error) if has_code(&error, 400) => {
                return Err(Exit::Usage.because(format!("invalid selector: {}", reason(&error))));
            }
            Err(error) if has_code(&error, 403) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(ids)
}
