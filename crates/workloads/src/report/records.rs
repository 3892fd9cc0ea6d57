//! What is read for a report, and what could not be.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object;
use farshore_site_recovery_api::RPOEvent;
use farshore_testudo_api::{DataSync, DisasterPolicy};
use serde_json::Value;

use crate::board::HubObjects;
use crate::board::rows::Engine;
use crate::migrate::redacted;
use crate::sources::{Source, namespaced};
use crate::unprotected::Contents;

/// One reading of the hub and its sites.
#[derive(Default)]
pub struct Records {
    pub objects: HubObjects,
    /// Whose permissions it was read with.
    pub user: Option<String>,
    /// What each cluster holds, or why that was not read. A cluster that is missing here is unknown too.
    pub sites: BTreeMap<String, Result<Contents, String>>,
    /// The plurals of the kinds of which objects are missing, by the cause.
    pub(super) unread: BTreeMap<String, BTreeSet<String>>,
    /// The plural and the namespace of each list that was read in place of a forbidden one across namespaces.
    in_part: BTreeSet<(String, String)>,
}

impl Records {
    /// The kinds to list for an engine: the board's without Events, and those with the history and the schedules.
    pub fn sources(engine: Engine) -> Vec<Source> {
        let mut all = engine.sources();
        all.retain(|it| it.resource.kind != "Event");
        match engine {
            Engine::SiteRecovery => all.push(namespaced::<RPOEvent>()),
            Engine::Testudo => {
                all.extend([namespaced::<DataSync>(), namespaced::<DisasterPolicy>()])
            }
            Engine::Ramen | Engine::Plans => {}
        }
        all
    }

    /// Adds an object of a source.
    pub fn add(&mut self, source: &Source, object: Value) {
        let object = redacted(object);
        let path = object::path(&object);
        match (source.parse)(object) {
            Ok(parsed) => self.objects.add(parsed),
            Err(_) => self.miss(source, format!("this version cannot read {path}")),
        }
    }

    /// Notes that some or all objects of a source are missing.
    pub fn miss(&mut self, source: &Source, cause: impl Into<String>) {
        let kinds = self.unread.entry(cause.into()).or_default();
        kinds.insert(source.resource.plural.clone());
    }

    /// Notes that a source could be listed only in these namespaces.
    pub fn limit(&mut self, source: &Source, namespaces: &[&str]) {
        let plural = &source.resource.plural;
        let read = namespaces
            .iter()
            .map(|it| (plural.clone(), (*it).to_owned()));
        self.in_part.extend(read);
        let cause = match namespaces {
            [] => "you lack the permission to list them".into(),
            _ => format!(
                "you may list them only by namespace, and only {} was read",
                namespaces.join(", ")
            ),
        };
        self.miss(source, cause);
    }

    /// Whether a kind's objects in a namespace were read.
    pub(super) fn has_all(&self, plural: &str, namespace: &str) -> bool {
        self.is_complete(plural) || self.in_part.contains(&(plural.into(), namespace.into()))
    }

    pub(super) fn is_complete(&self, plural: &str) -> bool {
        self.unread.values().all(|kinds| !kinds.contains(plural))
    }
}
