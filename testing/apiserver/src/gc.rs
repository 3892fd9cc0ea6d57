//! The server's own controllers: owner garbage collection, namespace and CRD deletion, default ServiceAccounts,
//! tokens in Secrets, the authority's certificate, aggregated ClusterRoles, and the end of old events.
//!
//! One loop over the store's events. Whatever it deletes comes back as an event, so every step is small and the loop
//! ends where the world is in order.

mod namespaces;
mod owners;
mod root_ca;
mod secrets;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use self::owners::unblocked;
use crate::admission::{Admission, UPPER_BOUND};
use crate::auth::User;
use crate::builtin::crd;
use crate::error::ApiResult;
use crate::handlers::crd_lifecycle;
use crate::handlers::delete::{self, DeleteOptions, FOREGROUND, ORPHAN, Propagation};
use crate::handlers::write::Managed;
use crate::meta;
use crate::rbac;
use crate::registry::ResourceInfo;
use crate::request::Endpoint;
use crate::ssa;
use crate::state::Server;
use crate::store::{Event, EventKind, Key, NAMESPACES, Stored};

const SERVICE_ACCOUNTS: &str = "serviceaccounts";
const EVENTS: &str = "events";
const CLUSTER_ROLES: &str = "clusterroles.rbac.authorization.k8s.io";
/// How long an event is kept after its last write, as in Kubernetes.
const EVENT_LIFETIME: Duration = Duration::from_secs(3600);
/// What a webhook holds back is tried again after 1 s, 2 s, 4 s, … up to 2^6 s.
const MAX_WAIT_SHIFT: u32 = 6;

/// An object's place in the store.
type ObjectKey = (Arc<str>, Key);

struct Collector {
    server: Arc<Server>,
    /// owner uid → its dependents
    dependents: BTreeMap<String, BTreeSet<ObjectKey>>,
    /// object → uids of its owners, as indexed
    owners: BTreeMap<ObjectKey, BTreeSet<String>>,
    /// When an event that is still at this revision has outlived its use.
    fading: BTreeSet<(Instant, Key, u64)>,
    /// What webhooks refused to have changed: when to try again, and how often it was refused.
    due: BTreeSet<(Instant, ObjectKey)>,
    refused: BTreeMap<ObjectKey, u32>,
    /// namespace → why some of its content could not be deleted
    stuck: BTreeMap<String, BTreeSet<String>>,
    /// apiVersion and kind of what has just ceased to be served, while its dependents are judged
    ceased: Vec<(Value, Value)>,
}

/// A controller of the server, as webhooks know it.
#[derive(Clone, Copy)]
enum Who {
    Collector,
    Namespaces,
    Accounts,
    Publisher,
    Roles,
    /// Deletes what nobody is asked about.
    Nobody,
}

impl Who {
    fn admission(self, options: Value) -> Option<Admission> {
        let name = match self {
            Self::Collector => "generic-garbage-collector",
            Self::Namespaces => "namespace-controller",
            Self::Accounts => "service-account-controller",
            Self::Publisher => "root-ca-cert-publisher",
            Self::Roles => "clusterrole-aggregation-controller",
            Self::Nobody => return None,
        };
        Some(Admission {
            user: User::service_account("kube-system", name, ""),
            subresource: String::new(),
            options,
            deadline: Instant::now() + UPPER_BOUND,
        })
    }
}

/// Runs until dropped.
pub(crate) async fn run(server: Arc<Server>) {
    let (tables, mut events) = server.store.tap();
    let mut collector = Collector {
        server: server.clone(),
        dependents: BTreeMap::new(),
        owners: BTreeMap::new(),
        fading: BTreeSet::new(),
        due: BTreeSet::new(),
        refused: BTreeMap::new(),
        stuck: BTreeMap::new(),
        ceased: Vec::new(),
    };
    // The index first: whether an object is somebody's dependent must be known before anything is judged.
    let mut present = Vec::new();
    for table in tables {
        for object in server.store.list(&table, None).objects {
            let place = (table.clone(), Key::of(&object.value));
            collector.index(&place, Some(&object.value));
            present.push((place, object));
        }
    }
    for (place, object) in present {
        collector.present(&place, &object, true).await;
    }
    collector.aggregate().await;
    let known = server.clone();
    loop {
        let fading = collector.fading.first().map(|(at, ..)| *at);
        let due = collector.due.first().map(|(at, _)| *at);
        let next = fading.into_iter().chain(due).min();
        tokio::select! {
            biased;
            event = events.recv() => match event {
                Some(event) => collector.take(&event).await,
                None => return,
            },
            () = known.vouched.notified() => collector.vouch().await,
            () = tokio::time::sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                collector.fade().await;
                collector.retry().await;
            }
        }
    }
}

impl Collector {
    async fn take(&mut self, event: &Event) {
        let place = (event.table.clone(), Key::of(&event.object.value));
        if &*place.0 == CLUSTER_ROLES {
            self.aggregate().await;
        }
        match event.kind {
            EventKind::Deleted => {
                self.index(&place, None);
                self.gone(&place, &event.object).await;
                if &*place.0 == crd::TABLE {
                    self.kinds_cease(&event.object.value).await;
                }
            }
            EventKind::Created | EventKind::Modified => {
                self.index(&place, Some(&event.object.value));
                let owners = |o: &Stored| meta::get(&o.value, "ownerReferences").cloned();
                let changed = event
                    .previous
                    .as_ref()
                    .is_none_or(|p| owners(p) != owners(&event.object));
                self.present(&place, &event.object, changed).await;
                if let Some(previous) = &event.previous {
                    let unblocked = unblocked(&previous.value, &event.object.value);
                    self.owners_wait(&unblocked, &place.1.namespace).await;
                }
                if &*place.0 == crd::TABLE {
                    let before = event.previous.as_ref().map(|p| &p.value);
                    self.kinds_appear(&event.object.value, before).await;
                }
            }
        }
    }

    async fn present(&mut self, place: &ObjectKey, object: &Stored, owners_changed: bool) {
        let value = &object.value;
        let deleting = meta::is_deleting(value);
        if &*place.0 == NAMESPACES {
            if deleting {
                self.clean_namespace(&place.1.name).await
            } else {
                self.default_account(&place.1.name).await;
                self.root_certificate(&place.1.name).await;
            }
        }
        if &*place.0 == root_ca::MAPS && place.1.name == root_ca::NAME && !deleting {
            self.root_certificate(&place.1.namespace).await;
        }
        if &*place.0 == secrets::SECRETS {
            self.token_secret(place, value).await;
        }
        if &*place.0 == EVENTS {
            let end = Instant::now() + EVENT_LIFETIME;
            self.fading.insert((end, place.1.clone(), object.revision));
        }
        if &*place.0 == crd::TABLE && deleting {
            self.clean_crd(&place.1.name).await;
        }
        if deleting {
            let finalizers = meta::finalizers(value);
            if finalizers.iter().any(|f| f == ORPHAN) {
                self.orphan(place, value).await;
            } else if finalizers.iter().any(|f| f == FOREGROUND) {
                self.foreground(place, value).await;
            }
        }
        if owners_changed && !meta::owners(value).is_empty() {
            self.judge(place).await;
        }
    }

    async fn gone(&mut self, place: &ObjectKey, object: &Stored) {
        let uid = meta::uid(&object.value).to_owned();
        for dependent in self.dependents.get(&uid).cloned().unwrap_or_default() {
            self.judge(&dependent).await;
        }
        self.owners_wait(meta::owners(&object.value), &place.1.namespace)
            .await;
        if &*place.0 == SERVICE_ACCOUNTS {
            self.tokens_of(&place.1).await;
        }
        let namespace = &place.1.namespace;
        if !namespace.is_empty()
            && let Some(ns) = self.server.store.get(NAMESPACES, &Key::new("", namespace))
        {
            if meta::is_deleting(&ns.value) {
                self.finish_namespace(namespace).await;
            } else if &*place.0 == SERVICE_ACCOUNTS && place.1.name == "default" {
                self.default_account(namespace).await;
            } else if &*place.0 == root_ca::MAPS && place.1.name == root_ca::NAME {
                self.root_certificate(namespace).await;
            }
        }
        if self
            .server
            .store
            .get(crd::TABLE, &Key::new("", &place.0))
            .is_some_and(|c| meta::is_deleting(&c.value))
        {
            self.clean_crd(&place.0).await;
        }
    }

    /// Writes the rules of aggregated ClusterRoles.
    async fn aggregate(&mut self) {
        let roles = self.server.store.list(CLUSTER_ROLES, None).objects;
        let all: Vec<&Value> = roles.iter().map(|r| &r.value).collect();
        for role in &all {
            if rbac::rules_to_write(role, &all).is_none() {
                continue;
            }
            let place = (Arc::from(CLUSTER_ROLES), Key::of(role));
            let now = meta::rfc3339(self.server.now());
            // The other roles may be read as they are now: any change to them comes back as an event.
            let write = |object: &mut Value| {
                let Some(rules) = rbac::rules_to_write(object, &all) else {
                    return;
                };
                let api_version = meta::field_text(object, "apiVersion");
                let config =
                    json!({"apiVersion": api_version, "kind": "ClusterRole", "rules": rules});
                let manager = "clusterrole-aggregation-controller";
                let versions = ssa::Versions::default();
                let applied = ssa::apply(
                    Some(object),
                    &config,
                    &versions,
                    manager,
                    None,
                    &api_version,
                    true,
                    &now,
                );
                if let Ok(applied) = applied {
                    *object = applied;
                }
            };
            self.update(Who::Roles, &place, Endpoint::Main, &write)
                .await;
        }
    }

    /// Deletes the events whose time has come.
    async fn fade(&mut self) {
        while self
            .fading
            .first()
            .is_some_and(|(at, ..)| *at <= Instant::now())
        {
            let Some((_, key, revision)) = self.fading.pop_first() else {
                return;
            };
            let stored = self.server.store.get(EVENTS, &key);
            if let Some(stored) = stored.filter(|s| s.revision == revision) {
                let place = (Arc::from(EVENTS), key);
                self.delete(Who::Nobody, &place, meta::uid(&stored.value), None)
                    .await;
            }
        }
    }

    fn resource(&self, table: &str) -> Option<Arc<ResourceInfo>> {
        self.server
            .registry()
            .iter()
            .find(|r| r.table == table)
            .cloned()
    }

    async fn delete(
        &mut self,
        who: Who,
        place: &ObjectKey,
        uid: &str,
        propagation: Option<Propagation>,
    ) {
        let Some(resource) = self.resource(&place.0) else {
            return;
        };
        let mut options = DeleteOptions {
            propagation,
            ..DeleteOptions::default()
        };
        let of_all = options.to_value();
        options.uid = Some(uid.to_owned());
        // A namespace is emptied a kind at a time: webhooks are told neither names nor which objects are meant.
        let (told, name) = match who {
            Who::Namespaces => (of_all, ""),
            _ => (options.to_value(), place.1.name.as_str()),
        };
        let admission = who.admission(told);
        let version = resource
            .version(&resource.storage_version)
            .or(resource.versions.first());
        let admitted = version.zip(admission.as_ref());
        let admitted = admitted.map(|(version, by)| (version, by, name));
        let mut warnings = Vec::new();
        let done = delete::delete(
            &self.server,
            &resource,
            &place.1,
            &options,
            admitted,
            &mut warnings,
        );
        let done = done.await.map(|_| ());
        self.note(place, done);
    }

    async fn update(
        &mut self,
        who: Who,
        place: &ObjectKey,
        endpoint: Endpoint,
        change: &(dyn Fn(&mut Value) + Sync),
    ) {
        let Some(resource) = self.resource(&place.0) else {
            return;
        };
        let server = self.server.clone();
        let mut writer = server.writer(&resource);
        writer.admission = who.admission(json!({})).map(|admission| Admission {
            subresource: endpoint.subresource().unwrap_or_default().into(),
            ..admission
        });
        let mut next = |old: &Value| {
            let mut new = old.clone();
            change(&mut new);
            Ok(new)
        };
        // That controller applies.
        let managed = match who {
            Who::Roles => Managed::Done,
            _ => Managed::Track,
        };
        let done = writer
            .update(&place.1, endpoint, managed, &mut next)
            .await
            .map(|_| ());
        if done.is_ok() && &*place.0 == crd::TABLE {
            crd_lifecycle::changed(&self.server, &place.1.name);
        }
        self.note(place, done);
    }

    /// Remembers what has to be tried again. An object that changed or went away comes back as an event; one that a
    /// webhook holds back does not.
    fn note(&mut self, place: &ObjectKey, done: ApiResult<()>) {
        match done {
            Err(error) if !matches!(error.code, 404 | 409) => {
                if let Some(why) = self.stuck.get_mut(&place.1.namespace) {
                    why.insert(error.message().to_owned());
                }
                tracing::debug!(
                    table = &*place.0,
                    name = place.1.name,
                    error = error.message(),
                    "will be tried again"
                );
                let tries = self.refused.entry(place.clone()).or_default();
                *tries += 1;
                let wait = Duration::from_secs(1 << (*tries - 1).min(MAX_WAIT_SHIFT));
                self.due.retain(|(_, other)| other != place);
                self.due.insert((Instant::now() + wait, place.clone()));
            }
            _ => {
                self.refused.remove(place);
                self.due.retain(|(_, other)| other != place);
            }
        }
    }

    /// Looks again at what webhooks held back.
    async fn retry(&mut self) {
        while self
            .due
            .first()
            .is_some_and(|(at, _)| *at <= Instant::now())
        {
            let Some((_, place)) = self.due.pop_first() else {
                return;
            };
            let Some(stored) = self.server.store.get(&place.0, &place.1) else {
                self.refused.remove(&place);
                continue;
            };
            self.present(&place, &stored, true).await;
            if &*place.0 == CLUSTER_ROLES {
                self.aggregate().await;
            }
            let namespace = &place.1.namespace;
            let home = self.server.store.get(NAMESPACES, &Key::new("", namespace));
            if home.is_some_and(|n| meta::is_deleting(&n.value)) {
                self.clean_namespace(namespace).await;
            }
        }
    }

    async fn default_account(&mut self, namespace: &str) {
        let key = Key::new(namespace, "default");
        if self.server.store.get(SERVICE_ACCOUNTS, &key).is_some() {
            return;
        }
        let object = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default", "namespace": namespace}});
        self.create(Who::Accounts, SERVICE_ACCOUNTS, namespace, object)
            .await;
    }

    /// Creates an object that every namespace has. It fails if somebody else made it, if the namespace is going, or if a
    /// webhook refuses it.
    async fn create(&mut self, who: Who, plural: &str, namespace: &str, object: Value) {
        let server = self.server.clone();
        let resource = server.builtin("", plural);
        let mut writer = server.writer(&resource);
        writer.admission = who.admission(json!({}));
        let made = writer.create(object, namespace, Managed::Track).await;
        let place = (Arc::from(NAMESPACES), Key::new("", namespace));
        self.note(
            &place,
            made.map(|_| ()).or_else(|e| {
                if e.code == 403 && e.is_terminating() {
                    Ok(())
                } else {
                    Err(e)
                }
            }),
        );
    }

    async fn clean_crd(&mut self, name: &str) {
        crd_lifecycle::emptied(&self.server, name);
        let objects = self.server.store.list(name, None).objects;
        for object in objects.iter().filter(|o| !meta::is_deleting(&o.value)) {
            let place = (Arc::from(name), Key::of(&object.value));
            self.delete(Who::Nobody, &place, meta::uid(&object.value), None)
                .await;
        }
        if self.server.store.list(name, None).objects.is_empty() {
            let place = (Arc::from(crd::TABLE), Key::new("", name));
            let release = |object: &mut Value| drop_finalizer(object, crd::CLEANUP);
            self.update(Who::Nobody, &place, Endpoint::Main, &release)
                .await;
        }
    }
}

fn drop_finalizer(object: &mut Value, finalizer: &str) {
    let kept: Vec<String> = meta::finalizers(object)
        .into_iter()
        .filter(|f| f != finalizer)
        .collect();
    meta::set_finalizers(object, &kept);
}
