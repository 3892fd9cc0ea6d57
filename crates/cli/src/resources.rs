//! Lists the custom resources of all engines on the hub. What cannot be read is named, and never counts as absent.

use std::collections::BTreeSet;

use farshore_common::{object, words};
use farshore_workloads::board::HubObjects;
use farshore_workloads::board::rows::{Engine, Gap, GapCause};
use farshore_workloads::sources::Source;
use futures::future::join_all;
use kube::Resource;
use kube::api::DynamicObject;
use serde::Serialize;
use serde_json::Value;

use crate::cluster::{Cluster, reason};
use crate::exit::Exit;
use crate::rest;

/// Events are read only by the commands that show them.
fn sources(engine: Engine) -> impl Iterator<Item = Source> {
    let all = engine.sources().into_iter();
    all.filter(|source| source.resource.kind != "Event")
}

/// A kind whose objects are missing, or some of them.
#[derive(Clone, Debug, Serialize)]
pub struct Unread {
    pub kind: String,
    pub cause: String,
    /// The user may not read it, which is no fault of the hub.
    pub forbidden: bool,
}

impl Unread {
    pub fn error(&self) -> anyhow::Error {
        let why = format!("{} cannot be listed: {}", self.kind, self.cause);
        self.exit().because(why)
    }

    pub fn exit(&self) -> Exit {
        match self.forbidden {
            true => Exit::Refused,
            false => Exit::Error,
        }
    }
}

#[derive(Default)]
pub struct Resources {
    pub objects: HubObjects,
    /// The ids that match the label selector, if there is one.
    pub selected: Option<BTreeSet<String>>,
    pub unread: Vec<Unread>,
}

/// The objects of a kind, and the one namespace that they are from if the user may not list all.
type Listed = (Vec<Value>, Option<String>);

fn has_code(error: &kube::Error, code: u16) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == code)
}

async fn list(source: &Source, hub: &Cluster, own: &str, labels: &str) -> kube::Result<Listed> {
    let query = form_urlencoded::Serializer::new(String::new())
        .append_pair("labelSelector", labels)
        .append_pair("fieldSelector", &source.fields)
        .finish();
    let list = async |namespace| {
        let path = DynamicObject::url_path(&source.resource, namespace);
        match rest::list(&hub.client, &format!("{path}?{query}")).await {
            // Most of Site Recovery's kinds come with the first zone.
            Err(error) if has_code(&error, 404) => Ok(Vec::new()),
            // They can hold credentials, and each DisasterConfig repeats their state.
            Err(kube::Error::Api(_)) if source.resource.kind == "Cluster" => Ok(Vec::new()),
            listed => listed,
        }
    };
    match list(None).await {
        Err(error) if has_code(&error, 403) && source.namespaced => {
            Ok((list(Some(own)).await?, Some(own.into())))
        }
        listed => Ok((listed?, None)),
    }
}

impl std::ops::Deref for Resources {
    type Target = HubObjects;

    fn deref(&self) -> &HubObjects {
        &self.objects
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
        let discovered = Engine::ALL.map(|engine| async move {
            let path = format!("/apis/{}", engine.api_version());
            (rest::get(&hub.client, &path).await, engine)
        });
        for (found, engine) in join_all(discovered).await {
            if rest::found(found)?.is_some() {
                all.objects.engines.push(engine);
                sources.extend(self::sources(engine));
            }
        }
        anyhow::ensure!(
            !sources.is_empty(),
            "no engine is installed on {}. Select the hub with --context, or install one. Run: kubectl dr install --help",
            hub.server()
        );
        let own = namespace.unwrap_or(&hub.config.default_namespace);
        let lists = |labels| join_all(sources.iter().map(move |it| list(it, hub, own, labels)));
        for (source, listed) in sources.iter().zip(lists("").await) {
            all.take(source, listed)?;
        }
        if let Some(selector) = selector {
            all.selected = Some(select(&sources, lists(selector).await)?);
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
            let name = object::name(&object).to_owned();
            match (source.parse)(object) {
                Ok(parsed) => self.objects.add(parsed),
                Err(_) => self.miss(source, format!("this version cannot read {name}"), false),
            }
        }
        Ok(())
    }

    fn miss(&mut self, source: &Source, cause: String, forbidden: bool) {
        // A failover warns of the plans that it may bypass.
        if source.resource.kind == "RecoveryPlan" {
            self.objects.plan_gaps.push(Gap {
                id: source.resource.plural.clone(),
                cause: if forbidden {
                    GapCause::Forbidden
                } else {
                    GapCause::Unreadable
                },
                message: cause.clone(),
            });
        }
        self.unread.push(Unread {
            kind: source.resource.plural.clone(),
            cause,
            forbidden,
        });
    }

    /// Manifests in place of a hub.
    #[cfg(test)]
    pub fn of(manifests: &[Value]) -> Self {
        let mut all = Self::default();
        for manifest in manifests {
            let mut kinds = Engine::ALL.into_iter().flat_map(sources);
            let source = kinds
                .find(|it| manifest["kind"] == it.resource.kind)
                .unwrap();
            all.objects.add((source.parse)(manifest.clone()).unwrap());
        }
        all
    }
}

/// The API server evaluates the selector, so it means exactly what it does to kubectl.
fn select(
    sources: &[Source],
    lists: Vec<kube::Result<Listed>>,
) -> anyhow::Result<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    for (source, listed) in sources.iter().zip(lists) {
        match listed {
            Ok((objects, _)) => ids.extend(
                objects
                    .iter()
                    .map(|object| format!("{}/{}", source.resource.plural, object::path(object))),
            ),
            Err(error) if has_code(&error, 400) => {
                return Err(Exit::Usage.because(format!("invalid selector: {}", reason(&error))));
            }
            Err(error) if has_code(&error, 403) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(ids)
}

/// The kinds that were not read, listed once for each cause.
pub fn by_cause(unread: &[Unread]) -> impl Iterator<Item = (String, &str)> {
    let causes = BTreeSet::from_iter(unread.iter().map(|it| it.cause.as_str()));
    causes.into_iter().map(move |cause| {
        let alike = Vec::from_iter(unread.iter().filter(|it| it.cause == cause));
        (words::list_by(&alike, |it| it.kind.clone()), cause)
    })
}
