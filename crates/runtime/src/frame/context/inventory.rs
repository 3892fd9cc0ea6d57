//! Reads the inventories of clusters, and shares them among the reconciles of a process. See
//! [`farshore_common::inventory`].
//!
//! The kinds are too many to watch, so they are listed: one namespace at a time for a few, the whole cluster for many.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use farshore_common::inventory::{
    Difference, Discovery, Inventory, Item, Resource, Rules, Site, State,
};
use farshore_common::kind::CONFIG_MAP;
use farshore_common::{Cause, CauseKind, Seen};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::{ClusterClient, Frame};
use crate::connection::lock;
use crate::frame::requests::UNSERVED;
use crate::frame::source::{ClusterRef, Collection};

/// How long an inventory is used.
pub const INVENTORY_PERIOD: Duration = Duration::from_mins(5);
/// The shortest time between two reads of the same objects, however many reconciles ask for newer ones.
pub const INVENTORY_PAUSE: Duration = Duration::from_secs(20);
/// How long the user's table of kinds is used before it is read again.
const RULES_PERIOD: Duration = Duration::from_mins(1);
/// A namespace that no reconcile has asked for in this time is dropped.
const UNUSED: Duration = Duration::from_mins(30);
/// Above this number of namespaces, each kind is listed once for the whole cluster.
const FEW_NAMESPACES: usize = 3;
/// Lists that are under way at once.
const AT_ONCE: usize = 4;
/// The most differences that are read again one by one.
const MOST_RECHECKS: usize = 20;

/// What a process remembers.
#[derive(Default)]
pub(super) struct Inventories {
    /// The table without the user's entries, if the engine has changed it.
    own_rules: Option<Arc<Rules>>,
    rules: Option<(Timestamp, Arc<Rules>)>,
    clusters: BTreeMap<Option<Arc<ClusterRef>>, Arc<tokio::sync::Mutex<Known>>>,
}

#[derive(Default)]
struct Known {
    /// The rules by which all of this was read.
    rules: Arc<Rules>,
    site: Option<(Timestamp, Arc<Site>)>,
    namespaces: BTreeMap<String, Namespace>,
    /// Made of the present `site` and `namespaces`.
    built: BTreeMap<BTreeSet<String>, Arc<Inventory>>,
    failure: Option<(Timestamp, Cause)>,
}

#[derive(Default)]
struct Namespace {
    asked: Timestamp,
    read: Option<Timestamp>,
    items: Vec<Arc<Item>>,
    /// The kinds whose list failed.
    unread: Vec<Resource>,
}

/// The objects of some kinds, and the kinds whose list failed.
type Listed = (Vec<Arc<Item>>, Vec<Resource>);

impl Frame {
    /// Replaces the built-in table of kinds for this process, before its first inventory.
    pub fn set_kind_rules(&self, rules: Rules) {
        lock(&self.shared.inventories).own_rules = Some(Arc::new(rules));
    }

    /// The table of kinds, with the user's entries from the process's namespace. If those cannot be used, the last that
    /// could stay in effect, and [`Rules::fault`] is set.
    pub fn kind_rules(&self) -> BoxFuture<'_, Arc<Rules>> {
        Box::pin(async move {
            let now = self.now();
            let known = lock(&self.shared.inventories).rules.clone();
            let own = lock(&self.shared.inventories).own_rules.clone();
            let own = own.unwrap_or_else(Rules::built_in);
            let last = match known {
                Some((read, rules)) if now < read + RULES_PERIOD => return rules,
                Some((_, rules)) => rules,
                None => own.clone(),
            };
            let (frame, namespace) = (self.unwatched().live(), &self.process().namespace);
            let maps = frame.local::<Value>(CONFIG_MAP, namespace);
            let read = match maps.look(Rules::CONFIG_MAP).await {
                Seen::Absent => Ok(Rules::clone(&own)),
                Seen::Unknown(why) => Err(why.to_string()),
                Seen::Present(map) => match map["data"][Rules::KEY].as_str() {
                    Some(table) => own.extended(table),
                    None => Err(format!("it has no key {}", Rules::KEY)),
                },
            };
            let new = read.unwrap_or_else(|why| last.with_fault(namespace, &why));
            let rules = if new == *last { last } else { Arc::new(new) };
            lock(&self.shared.inventories).rules = Some((now, rules.clone()));
            rules
        })
    }

    /// What a cluster has in these namespaces. It is read again after [`INVENTORY_PERIOD`], or if it is from before
    /// `since`. That waits for [`INVENTORY_PAUSE`], so a caller compares [`Inventory::read_at`] and asks again later.
    /// No change wakes the reader.
    pub fn inventory<'a>(
        &'a self,
        cluster: &'a ClusterClient,
        namespaces: &'a [&'a str],
        since: Option<Timestamp>,
    ) -> BoxFuture<'a, Result<Arc<Inventory>, Cause>> {
        Box::pin(async move {
            let rules = self.kind_rules().await;
            let known = {
                let mut all = lock(&self.shared.inventories);
                all.clusters.entry(cluster.key()).or_default().clone()
            };
            let mut known = known.lock().await;
            if !Arc::ptr_eq(&known.rules, &rules) {
                *known = Known {
                    rules,
                    ..Known::default()
                };
            }
            // To an API server the empty name means all namespaces.
            let named = namespaces
                .iter()
                .filter(|it| farshore_common::text::is_name(it));
            let wanted = BTreeSet::from_iter(named.map(|it| (*it).to_owned()));
            let now = self.now();
            if let Some((at, why)) = &known.failure
                && now < *at + INVENTORY_PAUSE
            {
                return Err(why.clone());
            }
            if let Err(why) = known.refresh(cluster, &wanted, since, now).await {
                known.failure = Some((self.now(), why.clone()));
                return Err(why);
            }
            Ok(known.inventory(wanted))
        })
    }

    /// Drops the differences that a read of the object shows to be gone, so that a fix need not wait for the next
    /// inventory. It costs one request for each.
    pub fn recheck<'a>(
        &'a self,
        cluster: &'a ClusterClient,
        differences: Vec<Difference>,
    ) -> BoxFuture<'a, Vec<Difference>> {
        Box::pin(async move {
            let (rules, mut remaining) = (self.kind_rules().await, Vec::new());
            for (index, difference) in differences.into_iter().enumerate() {
                if index >= MOST_RECHECKS || !is_fixed(cluster, &rules, &difference).await {
                    remaining.push(difference);
                }
            }
            remaining
        })
    }
}

async fn is_fixed(cluster: &ClusterClient, rules: &Rules, difference: &Difference) -> bool {
    let (entry, resource) = (&difference.entry, Arc::new(difference.entry.resource()));
    // The credential may have no permission for a kind that its cluster lacks.
    if difference.state == State::Unserved {
        return false;
    }
    let objects = (cluster.unwatched().live()).of_kind(&resource, &entry.namespace);
    let found = if resource.is_secret() {
        let metadata = objects.look_metadata(&entry.name).await;
        metadata.map(|it| json!({"metadata": it}))
    } else {
        objects.look(&entry.name).await
    };
    if difference.state == State::Leftover {
        return found.is_absent();
    }
    let rule = rules.get(&resource.name());
    let item = (found.present()).and_then(|object| Item::read(&resource, rule, object));
    item.is_some_and(|item| entry.is_met_by(&item))
}

impl Known {
    async fn refresh(
        &mut self,
        cluster: &ClusterClient,
        wanted: &BTreeSet<String>,
        since: Option<Timestamp>,
        now: Timestamp,
    ) -> Result<(), Cause> {
        let is_due = |read: Timestamp| {
            now >= read + INVENTORY_PERIOD || (Some(read) < since && now >= read + INVENTORY_PAUSE)
        };
        for name in wanted {
            self.namespaces.entry(name.clone()).or_default().asked = now;
        }
        let site = match self.site.clone().filter(|(read, _)| !is_due(*read)) {
            Some((_, site)) => site,
            None => {
                let site = Arc::new(read_site(cluster, &self.rules).await?);
                self.site = Some((now, site.clone()));
                self.built.clear();
                site
            }
        };
        let is_stale = |it: &Namespace| it.read.is_none_or(is_due);
        if !wanted.iter().any(|it| is_stale(&self.namespaces[it])) {
            return Ok(());
        }
        self.namespaces.retain(|_, it| now < it.asked + UNUSED);
        let stale = self.namespaces.iter().filter(|(_, it)| is_stale(it));
        let mut places = Vec::from_iter(stale.map(|(name, _)| name.clone()));
        if places.len() > FEW_NAMESPACES {
            places = vec![String::new()];
        } else {
            places.retain(|name| wanted.contains(name));
        }
        let kinds = Vec::from_iter((site.discovery.readable.iter()).filter(|it| it.is_namespaced));
        for place in places {
            let is_read = |name: &str| place.is_empty() || name == place;
            let keep = |name: &str| self.namespaces.contains_key(name);
            let (items, unread) = list_all(cluster, &self.rules, &kinds, &place, &keep).await?;
            self.built
                .retain(|names, _| !names.iter().any(|it| is_read(it)));
            for (_, known) in self.namespaces.iter_mut().filter(|it| is_read(it.0)) {
                (known.read, known.items, known.unread) = (Some(now), Vec::new(), unread.clone());
            }
            for item in items {
                if let Some(known) = self.namespaces.get_mut(&item.id.namespace) {
                    known.items.push(item);
                }
            }
        }
        Ok(())
    }

    fn inventory(&mut self, wanted: BTreeSet<String>) -> Arc<Inventory> {
        if let Some(built) = self.built.get(&wanted) {
            return built.clone();
        }
        let (mut read_at, mut site) = self.site.clone().unwrap_or_default();
        let mut items = Vec::new();
        for known in wanted.iter().filter_map(|it| self.namespaces.get(it)) {
            read_at = read_at.min(known.read.unwrap_or_default());
            items.extend(known.items.iter().cloned());
            if !known.unread.is_empty() {
                let discovery = &mut Arc::make_mut(&mut site).discovery;
                discovery.unread.extend(known.unread.iter().cloned());
            }
        }
        let built = Arc::new(Inventory::new(site, wanted.clone(), items, read_at));
        self.built.insert(wanted, built.clone());
        built
    }
}

impl ClusterClient {
    /// The kinds that the cluster serves and that are compared, and which of them the credential may list.
    pub async fn discover(&self, rules: &Rules) -> Result<Discovery, Cause> {
        let requests = self.requests(Collection::default());
        let (core, groups, review) = futures::try_join!(
            requests.discovery("/api"),
            requests.discovery("/apis"),
            requests.own_rules(),
        )?;
        Ok(Discovery::new(rules, &[core, groups], &review))
    }
}

async fn read_site(cluster: &ClusterClient, rules: &Rules) -> Result<Site, Cause> {
    let mut discovery = cluster.discover(rules).await?;
    let kinds = Vec::from_iter(discovery.readable.iter().filter(|it| !it.is_namespaced));
    let (items, unread) = list_all(cluster, rules, &kinds, "", &|_| true).await?;
    discovery.unread.extend(unread);
    Ok(Site::new(discovery, items))
}

/// `keep` is asked with the namespace of each object.
async fn list_all(
    cluster: &ClusterClient,
    rules: &Rules,
    kinds: &[&Resource],
    namespace: &str,
    keep: &(dyn Fn(&str) -> bool + Sync),
) -> Result<Listed, Cause> {
    let lists = kinds
        .iter()
        .map(|it| list(cluster, rules, it, namespace, keep));
    let lists = stream::iter(Vec::from_iter(lists)).buffered(AT_ONCE);
    let (lists, mut all): (Vec<_>, Listed) = (lists.try_collect().await?, Listed::default());
    for (resource, items) in kinds.iter().zip(lists) {
        match items {
            Some(items) => all.0.extend(items),
            None => all.1.push((*resource).clone()),
        }
    }
    Ok(all)
}

/// None if this kind alone cannot be listed, as when its conversion webhook is down.
async fn list(
    cluster: &ClusterClient,
    rules: &Rules,
    resource: &Resource,
    namespace: &str,
    keep: &(dyn Fn(&str) -> bool + Sync),
) -> Result<Option<Vec<Arc<Item>>>, Cause> {
    let (shared, rule) = (Arc::new(resource.clone()), rules.get(&resource.name()));
    let mut items = Vec::new();
    let mut read = |json: &str| {
        let object: Value = serde_json::from_str(json).map_err(|it| Cause::from(it.to_string()))?;
        if keep(farshore_common::object::namespace(&object)) {
            items.extend(Item::read(&shared, rule, &object).map(Arc::new));
        }
        Ok(())
    };
    let objects = cluster.of_kind(resource, namespace);
    let params = ListParams::default();
    match (objects.pages(params, resource.is_secret(), &[UNSERVED], &mut read)).await {
        Ok(_) => Ok(Some(items)),
        Err(why) if matches!(why.kind, CauseKind::Forbidden | CauseKind::Other) => Ok(None),
        Err(why) => Err(why),
    }
}
