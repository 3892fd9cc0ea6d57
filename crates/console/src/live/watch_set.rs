//! All watches of one token, and their objects. A kind is watched across namespaces, and where that is forbidden,
//! in each namespace that is known of.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::words::{list, moment};
use futures::StreamExt;
use futures::stream::{BoxStream, SelectAll};
use jiff::Timestamp;
use kube::Client;

use super::cache::{Access, Cache, WatchEvent, follow};
use farshore_workloads::board::HubObjects;
use farshore_workloads::board::rows::{Engine, Gap, GapCause};
use farshore_workloads::sources::Source;

/// A source by its index, in a namespace or in all.
type WatchKey = (usize, Option<String>);

pub struct WatchSet {
    client: Client,
    namespaces: BTreeSet<String>,
    engines: Vec<Engine>,
    sources: Vec<(Engine, Source)>,
    caches: BTreeMap<WatchKey, Cache>,
    events: SelectAll<BoxStream<'static, (WatchKey, WatchEvent)>>,
    /// Why the last heartbeat failed.
    pub outage: Option<String>,
    /// When the engines' objects were last current.
    last_read: Option<Timestamp>,
    /// The same for recovery plans.
    plans_last_read: Option<Timestamp>,
}

impl WatchSet {
    pub fn new(client: Client, namespaces: BTreeSet<String>) -> Self {
        let (engines, sources, caches, events) = Default::default();
        Self {
            client,
            namespaces,
            engines,
            sources,
            caches,
            events,
            outage: None,
            last_read: None,
            plans_last_read: None,
        }
    }

    /// Begins to watch an engine that was found installed.
    pub fn install(&mut self, engine: Engine) {
        if !self.engines.contains(&engine) {
            self.engines.push(engine);
            for source in engine.sources() {
                self.sources.push((engine, source));
                self.open((self.sources.len() - 1, None));
            }
        }
    }

    fn open(&mut self, place: WatchKey) {
        if !self.caches.contains_key(&place) {
            self.caches.insert(place.clone(), Cache::default());
            let events = follow(&self.client, &self.sources[place.0].1, place.1.as_deref());
            self.events
                .push(events.map(move |events| (place.clone(), events)).boxed());
        }
    }

    /// Applies the next watch event, and returns whether anything has changed. Cancel-safe.
    pub async fn listen(&mut self) -> bool {
        let Some((place, events)) = self.events.next().await else {
            return std::future::pending().await;
        };
        let (source, cache) = (
            &self.sources[place.0].1,
            self.caches.entry(place.clone()).or_default(),
        );
        let changed = cache.take(source, events);
        if cache.access == Access::Forbidden && source.namespaced {
            for namespace in self.namespaces.clone() {
                self.open((place.0, Some(namespace)));
            }
        }
        changed
    }

    /// Whether every watch has brought a list or an error, or waiting for that is in vain.
    pub fn is_loaded(&self) -> bool {
        self.outage.is_some()
            || self
                .caches
                .values()
                .all(|cache| cache.access != Access::Loading)
    }

    pub fn objects(&mut self, now: Timestamp) -> HubObjects {
        let mut objects = HubObjects::default();
        objects.engines.clone_from(&self.engines);
        // Many users may read the engines' objects but no plans, so the gaps of plans are kept apart.
        let engines = self.collect(|engine| engine != Engine::Plans, &mut objects);
        let plans = self.collect(|engine| engine == Engine::Plans, &mut objects);
        objects.gaps = engines.gaps(&mut self.last_read, now);
        objects.plan_gaps = plans.gaps(&mut self.plans_last_read, now);
        objects
    }

    /// Adds the objects of some engines, and returns what is missing of them.
    fn collect(&self, include: fn(Engine) -> bool, objects: &mut HubObjects) -> Missing {
        let mut missing = Missing {
            outage: self.outage.clone(),
            ..Missing::default()
        };
        let sources = self.sources.iter().enumerate();
        for (index, (_, source)) in sources.filter(|(_, (engine, _))| include(*engine)) {
            let mut caches = self.caches.range((index, None)..(index + 1, None));
            let Some(wide) = caches.next() else { continue };
            let shown: Vec<_> = match wide.1.access {
                Access::Forbidden => caches
                    .filter(|(_, cache)| cache.access != Access::Forbidden)
                    .collect(),
                _ => vec![wide],
            };
            let (kind, plural) = (&source.resource.kind, &source.resource.plural);
            if shown.is_empty() && !source.is_optional() && !missing.forbidden.contains(plural) {
                missing.forbidden.push(plural.clone());
            }
            for ((_, namespace), cache) in shown {
                missing.partial.extend(namespace.clone());
                if let Access::Stale(why) = &cache.access {
                    missing.outage.get_or_insert_with(|| why.clone());
                }
                for (name, object) in &cache.objects {
                    match object {
                        Ok(object) => objects.add(object.clone()),
                        Err(_) => missing.unreadable.push(format!("{kind} {name}")),
                    }
                }
            }
        }
        missing
    }
}

/// What some watches cannot show.
#[derive(Default)]
struct Missing {
    outage: Option<String>,
    /// Kinds.
    forbidden: Vec<String>,
    /// The namespaces that are watched in place of all.
    partial: BTreeSet<String>,
    /// Objects.
    unreadable: Vec<String>,
}

impl Missing {
    /// Moves `last_read` on unless there is an outage.
    fn gaps(self, last_read: &mut Option<Timestamp>, now: Timestamp) -> Vec<Gap> {
        let mut gaps = Vec::new();
        let mut add = |cause: GapCause, message: String| {
            let id = format!("{cause:?}");
            gaps.push(Gap { id, cause, message });
        };
        if let Some(why) = self.outage {
            let age = last_read.map_or("No data has been read yet".into(), |at| {
                format!("The data shown is from {}", moment(at))
            });
            let retry = "The console keeps retrying. Run: kubectl get --raw /readyz";
            add(GapCause::Unreachable, format!("{why} {age}. {retry}"));
        } else {
            *last_read = Some(now);
        }
        if !self.forbidden.is_empty() {
            let message = format!(
                "You lack the permission to list and watch {}, so they are not shown. Enter a namespace in which you have it, or ask an administrator of the hub for the role farshore-console-viewer.",
                list(&self.forbidden)
            );
            add(GapCause::Forbidden, message);
        }
        if !self.partial.is_empty() {
            let message = format!(
                "You lack the permission to list across namespaces, so only {} is shown. An operator that is down in another namespace is not detected.",
                list(&Vec::from_iter(self.partial))
            );
            add(GapCause::Partial, message);
        }
        if !self.unreadable.is_empty() {
            let message = format!(
                "Cannot read {}. Use the same version for the console and the operators.",
                list(&self.unreadable)
            );
            add(GapCause::Unreadable, message);
        }
        gaps
    }
}
