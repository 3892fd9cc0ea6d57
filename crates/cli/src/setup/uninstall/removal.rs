//! What an uninstallation deletes, what it leaves, and what prevents it.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{self, name, namespace, text, uid};
use farshore_common::words;
use serde_json::{Value, json};

use crate::install::site::Site;
use crate::rest;

/// The order of the deletions. Each stage is over on all clusters before the next begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    // The operators remove these objects' finalizers, for which they need their access to the sites.
    Operations,
    Groups,
    Pairings,
    Registrations,
    /// Without their pods, they would refuse requests.
    Webhooks,
    Operators,
    Objects,
    /// They show a repeated run where the objects are, as the next four do.
    Permissions,
    Bindings,
    Credentials,
    ReleaseRecords,
    ReleaseRoles,
    /// Each is deleted only if it has no object that would be lost.
    Definitions,
    /// Each is deleted only if nothing is left in it.
    Namespaces,
}

/// An object to delete.
pub struct Item<'a> {
    pub site: &'a Site,
    pub stage: Stage,
    pub path: String,
    pub object: Value,
    /// Whether it gets the label [`MARK`] first, with this value.
    pub mark: Option<&'static str>,
}

/// The label by which a repeated run finds an object after the one that named it is gone. Its value is a component.
pub const MARK: &str = "farshore.io/uninstall";

/// The query for the objects with a component's [`MARK`].
pub fn marked(component: &str) -> String {
    format!("labelSelector={MARK}%3D{component}")
}

/// `Secret dr-plans/east`.
pub fn title(object: &Value) -> String {
    format!("{} {}", text(&object["kind"]), full_name(object))
}

/// With its namespace, if it has one.
pub fn full_name(object: &Value) -> String {
    object::path(object).trim_start_matches('/').into()
}

#[derive(Default)]
pub struct Removal<'a> {
    pub items: Vec<Item<'a>>,
    /// The lists that a site has to empty by itself before anything is deleted.
    pub awaited: Vec<(&'a Site, String)>,
    /// A cluster's name, and what stays there and why.
    kept: Vec<(String, String)>,
    blockers: Vec<String>,
    /// Blockers that usually follow from the others.
    remains: Vec<String>,
    /// The UIDs of the items. A hub that is a site is read twice.
    known: BTreeSet<String>,
}

impl<'a> Removal<'a> {
    /// The object's kind must have a regular plural.
    pub fn delete(&mut self, site: &'a Site, stage: Stage, object: Value) {
        self.add(Item {
            site,
            stage,
            path: rest::path_of(&object),
            object,
            mark: None,
        });
    }

    /// As [`Self::delete`], for an object that only another one leads to.
    pub fn mark_and_delete(
        &mut self,
        site: &'a Site,
        stage: Stage,
        object: Value,
        component: &'static str,
    ) {
        self.add(Item {
            site,
            stage,
            path: rest::path_of(&object),
            object,
            mark: Some(component),
        });
    }

    pub fn add(&mut self, item: Item<'a>) {
        if self.known.insert(uid(&item.object).into()) {
            self.items.push(item);
        }
    }

    pub fn keep(&mut self, site: &Site, sentence: String) {
        let entry = (site.place.name.clone(), sentence);
        if !self.kept.contains(&entry) {
            self.kept.push(entry);
        }
    }

    pub fn block(&mut self, sentence: String) {
        if !self.blockers.contains(&sentence) {
            self.blockers.push(sentence);
        }
    }

    /// As [`Self::block`], but it is reported only if nothing else blocks.
    pub fn block_last(&mut self, sentence: String) {
        if !self.remains.contains(&sentence) {
            self.remains.push(sentence);
        }
    }

    pub fn blockers(&self) -> Vec<String> {
        if self.blockers.is_empty() {
            self.remains.clone()
        } else {
            self.blockers.clone()
        }
    }

    pub fn preview(&self) -> String {
        let mut by_site = BTreeMap::<_, Vec<&Item<'_>>>::new();
        for item in &self.items {
            let place = &item.site.place.name;
            by_site
                .entry((place != "hub", place))
                .or_default()
                .push(item);
        }
        let mut lines = Vec::new();
        for ((_, place), mut items) in by_site {
            lines.push(format!("Delete on {place}:"));
            items.sort_by_key(|it| (it.stage, text(&it.object["kind"])));
            let is_alike = |a: &&Item<'_>, b: &&Item<'_>| {
                (a.stage, &a.object["kind"]) == (b.stage, &b.object["kind"])
            };
            lines.extend(items.chunk_by(is_alike).map(line));
        }
        if lines.is_empty() {
            lines.push("Nothing to delete.".into());
        }
        lines.extend(self.kept_lines());
        lines.join("\n")
    }

    pub fn result(&self) -> String {
        let count = words::count(self.items.len(), "object");
        let first = if self.items.is_empty() {
            "Nothing to delete.".to_owned()
        } else {
            format!("Uninstalled: {count} deleted.")
        };
        Vec::from_iter(std::iter::once(first).chain(self.kept_lines())).join("\n")
    }

    fn kept_lines(&self) -> impl Iterator<Item = String> {
        let heading = (!self.kept.is_empty()).then(|| "Kept:".to_owned());
        let lines = self
            .kept
            .iter()
            .map(|(place, why)| format!("  {place}: {why}"));
        heading.into_iter().chain(lines)
    }

    /// For scripts. It has no object's content, which may be secret.
    pub fn json(&self, is_dry_run: bool) -> Value {
        let deleted = self.items.iter().map(|Item { site, object, .. }| {
            json!({ "cluster": site.place.name, "kind": object["kind"], "namespace": namespace(object), "name": name(object) })
        });
        let kept =
            (self.kept.iter()).map(|(place, why)| json!({ "cluster": place, "message": why }));
        json!({
            "dryRun": is_dry_run, "deleted": Value::from_iter(deleted), "kept": Value::from_iter(kept), "blockers": self.blockers(),
        })
    }
}

/// The line for items of one stage and kind.
fn line(items: &[&Item<'_>]) -> String {
    let (stage, kind) = (items[0].stage, text(&items[0].object["kind"]));
    let names = Vec::from_iter(items.iter().map(|it| full_name(&it.object)));
    match stage {
        Stage::Operations => format!(
            "  {kind} {} (records of past operations)",
            words::list(&names)
        ),
        Stage::Definitions => format!("  {kind} {}", words::list(&names)),
        Stage::Namespaces => format!("  {kind} {}, if nothing else is in it", names.join(", ")),
        _ => format!("  {kind} {}", names.join(", ")),
    }
}
