//! All watches of one token, and the world that they show. A kind is watched across namespaces, and where that is forbidden,
//! in each namespace that is known of.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::words::{list, moment};
use futures::StreamExt;
use futures::stream::{BoxStream, SelectAll};
use jiff::Timestamp;
use kube::Client;

use super::shelf::{Access, News, Shelf, follow};
use super::sources::Source;
use crate::board::World;
use crate::board::rows::{Cause, Engine, Gap};

/// A source by its index, in a namespace or in all.
type Place = (usize, Option<String>);

pub struct Library {
    client: Client,
    namespaces: BTreeSet<String>,
    engines: Vec<Engine>,
    sources: Vec<Source>,
    shelves: BTreeMap<Place, Shelf>,
    news: SelectAll<BoxStream<'static, (Place, News)>>,
    /// Why the hub did not answer when it was last asked.
    pub silence: Option<String>,
    /// When the hub was last known to be heard.
    heard: Option<Timestamp>,
}

impl Library {
    pub fn new(client: Client, namespaces: BTreeSet<String>) -> Self {
        let (engines, sources, shelves, news) = Default::default();
        Self {
            client,
            namespaces,
            engines,
            sources,
            shelves,
            news,
            silence: None,
            heard: None,
        }
    }

    /// Begins to watch an engine that was found installed.
    pub fn install(&mut self, engine: Engine) {
        if !self.engines.contains(&engine) {
            self.engines.push(engine);
            for source in engine.sources() {
                self.sources.push(source);
                self.open((self.sources.len() - 1, None));
            }
        }
    }

    fn open(&mut self, place: Place) {
        if !self.shelves.contains_key(&place) {
            self.shelves.insert(place.clone(), Shelf::default());
            let news = follow(&self.client, &self.sources[place.0], place.1.as_deref());
            self.news
                .push(news.map(move |news| (place.clone(), news)).boxed());
        }
    }

    /// Takes in the next news, and returns whether anything has changed. Nothing is lost if it is cancelled.
    pub async fn listen(&mut self) -> bool {
        let Some((place, news)) = self.news.next().await else {
            return std::future::pending().await;
        };
        let (source, shelf) = (
            &self.sources[place.0],
            self.shelves.entry(place.clone()).or_default(),
        );
        let changed = shelf.take(source, news);
        if shelf.access == Access::Forbidden && source.namespaced {
            for namespace in self.namespaces.clone() {
                self.open((place.0, Some(namespace)));
            }
        }
        changed
    }

    /// Whether every watch has brought a list or an error, or waiting for that is in vain.
    pub fn is_loaded(&self) -> bool {
        self.silence.is_some()
            || self
                .shelves
                .values()
                .all(|shelf| shelf.access != Access::Loading)
    }

    pub fn world(&mut self, now: Timestamp) -> World {
        let mut world = World::default();
        world.engines.clone_from(&self.engines);
        let (mut forbidden, mut partial, mut unreadable) =
            (Vec::new(), BTreeSet::new(), Vec::new());
        let mut silence = self.silence.clone();
        for (index, source) in self.sources.iter().enumerate() {
            let mut shelves = self.shelves.range((index, None)..(index + 1, None));
            let Some(wide) = shelves.next() else { continue };
            let shown: Vec<_> = match wide.1.access {
                Access::Forbidden => shelves
                    .filter(|(_, shelf)| shelf.access != Access::Forbidden)
                    .collect(),
                _ => vec![wide],
            };
            if shown.is_empty()
                && !source.is_optional()
                && !forbidden.contains(&source.resource.plural)
            {
                forbidden.push(source.resource.plural.clone());
            }
            for ((_, namespace), shelf) in shown {
                partial.extend(namespace);
                if let Access::Stale(why) = &shelf.access {
                    silence.get_or_insert_with(|| why.clone());
                }
                for (name, object) in &shelf.objects {
                    match object {
                        Ok(object) => world.add(object.clone()),
                        Err(_) => unreadable.push(format!("{} {name}", source.resource.kind)),
                    }
                }
            }
        }
        if silence.is_none() {
            self.heard = Some(now);
        }
        let age = self.heard.map_or("Nothing has been read yet".into(), |at| {
            format!("What is shown is from {}", moment(at))
        });
        let some = |names: &[String], say: &dyn Fn(String) -> String| {
            (!names.is_empty()).then(|| say(list(names)))
        };
        let partial: Vec<String> = partial.into_iter().cloned().collect();
        let gaps = [
            (Cause::Unreachable, silence.map(|why| format!("{why} {age}. The console keeps asking. Look with: kubectl get --raw /readyz"))),
            (Cause::Forbidden, some(&forbidden, &|kinds| format!("You may not list and watch {kinds}, so they are not shown. Name a namespace in which you may, or ask an administrator of the hub for the role farshore-console-viewer."))),
            (Cause::Partial, some(&partial, &|names| format!("You may not list across namespaces. Only what is in {names} is shown, and an operator that has died elsewhere goes unnoticed."))),
            (Cause::Unreadable, some(&unreadable, &|names| format!("{names} cannot be read and is not shown. Run the console in the version of the operators."))),
        ];
        let gap = |(cause, message): (Cause, Option<String>)| {
            Some(Gap {
                id: format!("{cause:?}"),
                message: message?,
                cause,
            })
        };
        world.gaps = gaps.into_iter().filter_map(gap).collect();
        world
    }
}
