//! Reads one object on both sites, and makes the writes that [`carried`] decides. Its content goes nowhere else.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use farshore_common::Cause;
use farshore_common::inventory::{
    self, Difference, Entry, Id, Inventory, Item, Resource, Rules, State,
};
use farshore_common::isolation::POLICY;
use farshore_common::kind::NAMESPACE;
use farshore_common::object::{resource_version, uid};
use farshore_common::text::is_name;
use farshore_runtime::frame::{ClusterClient, lock};
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_core::kinds::VM;
use farshore_site_recovery_core::surroundings::carried::{self, Next, Pair};
use farshore_site_recovery_core::{needs, surroundings};
use serde_json::Value;

use super::once::Once;

/// Enough to release a copy, update its original and mark it, with one conflict.
const MOST_WRITES: usize = 4;

/// The whole object, live. Caches drop `managedFields`, which tell the node ports that its owner chose.
async fn read(cluster: &ClusterClient, id: &Id, kind: &Resource) -> Result<Option<Value>, Cause> {
    // A route may name any text as its Secret.
    if !is_name(&id.name) {
        return Ok(None);
    }
    let root = if kind.group().is_empty() {
        "api"
    } else {
        "apis"
    };
    let Resource {
        api_version,
        plural,
        ..
    } = kind;
    let path = format!(
        "/{root}/{api_version}/namespaces/{}/{plural}/{}",
        id.namespace, id.name
    );
    cluster.at(&path).await
}

/// The [`carried::origin`] of each copy that was seen on a primary site, with the name of that site. A restart forgets them,
/// and an original whose copy is deleted meanwhile is then named instead of deleted.
#[derive(Default)]
pub(super) struct Origins(Mutex<BTreeMap<(Id, String), (String, String)>>);

impl Origins {
    /// Notes what the primary site has of an object. None forgets it.
    fn note(&self, primary: &ClusterClient, id: &Id, kind: &Resource, object: Option<&Value>) {
        let (key, mut all) = ((id.clone(), kind.name()), lock(&self.0));
        match object.and_then(carried::origin) {
            Some(origin) => all.insert(key, (primary.name.clone(), origin)),
            None => all.remove(&key),
        };
    }

    fn get(&self, primary: &ClusterClient, id: &Id, kind: &Resource) -> Option<String> {
        let (cluster, origin) = lock(&self.0).get(&(id.clone(), kind.name()))?.clone();
        (cluster == primary.name).then_some(origin)
    }

    pub fn retain(&self, is_wanted: impl Fn(&Id) -> bool) {
        lock(&self.0).retain(|(id, _), _| is_wanted(id));
    }
}

/// The primary site, an object and its resource.
type Key = (String, Id, String);
/// The difference that remains, if any. None if the object is not to be copied.
type Followed = Result<Option<Vec<Difference>>, Cause>;
/// An object on the primary site and on the standby site.
type Both = Result<Arc<[Option<Value>; 2]>, Cause>;

/// What was done in this round, for the other VMs behind the same objects.
#[derive(Default)]
pub(super) struct Shared {
    released: Once<Key, Result<(), Cause>>,
    read: Once<Key, Both>,
    hurried: Once<Key, Followed>,
    /// Also by whether the VM is unguarded.
    followed: Once<(Key, bool), Followed>,
}

fn difference(state: State, id: &Id, kind: &Resource) -> Difference {
    let mut entry = Entry::default();
    (entry.kind, entry.namespace, entry.name) =
        (id.kind.clone(), id.namespace.clone(), id.name.clone());
    (entry.api_version, entry.plural) = (kind.api_version.clone(), kind.plural.clone());
    Difference { state, entry }
}

/// For an object that could not be copied: the difference that no inventory has, because Secrets are not listed.
pub(super) fn unlisted(id: &Id, kind: &Resource) -> Option<Difference> {
    kind.is_secret()
        .then(|| difference(State::Missing, id, kind))
}

/// The sites of one VM.
pub(super) struct Carrier<'a> {
    pub zone: &'a str,
    pub rules: &'a Rules,
    pub source: &'a ClusterClient,
    pub target: &'a ClusterClient,
    pub vm: &'a Value,
    pub requests: &'a [Arc<ProtectionRequest>],
    pub origins: &'a Origins,
    pub shared: &'a Shared,
}

impl Carrier<'_> {
    fn key(&self, id: &Id, kind: &Resource) -> Key {
        (self.source.name.clone(), id.clone(), kind.name())
    }

    /// Lets external-dns publish the copies among a VM's objects on its primary site. It does not ask the other site.
    pub async fn release(&self, site: &Inventory, vm: &Item) -> Result<(), Cause> {
        let mut members = surroundings::members(site, vm);
        members.retain(|it| carried::is_carried(it));
        for item in members {
            let (id, kind) = (&item.id, &*item.resource);
            if item.labels.contains_key(labels::ZONE) {
                let released = self.release_one(id, kind);
                self.shared
                    .released
                    .get(self.key(id, kind), released)
                    .await?;
            } else {
                self.origins.note(self.source, id, kind, None);
            }
        }
        Ok(())
    }

    async fn release_one(&self, id: &Id, kind: &Resource) -> Result<(), Cause> {
        let Some(object) = read(self.source, id, kind).await? else {
            return Ok(());
        };
        self.origins.note(self.source, id, kind, Some(&object));
        let Some(patch) = carried::release(&object) else {
            return Ok(());
        };
        let objects = self.source.of_kind(kind, &id.namespace);
        objects.merge(&id.name, &patch).await.map_err(|it| it.0)
    }

    /// The object on both sites, as this round first saw it. It only tells whose the object is.
    async fn both(&self, id: &Id, kind: &Resource) -> Both {
        let both = async {
            let found =
                futures::try_join!(read(self.source, id, kind), read(self.target, id, kind));
            found.map(|(primary, standby)| Arc::new([primary, standby]))
        };
        self.shared.read.get(self.key(id, kind), both).await
    }

    /// Copies a NetworkPolicy if it selects the VM. It needs no inventory, and deletes nothing.
    pub async fn hurry(&self, namespace: &str, name: &str) -> Result<(), Cause> {
        let (id, kind) = (
            Id::new(POLICY.kind, namespace, name),
            Arc::new(surroundings::resource(POLICY)),
        );
        let both = self.both(&id, &kind).await?;
        let is_own = both[0].as_ref().is_some_and(|policy| {
            Inventory::selects(policy, VM.kind, self.vm)
                && Item::read(&kind, self.rules.get(&kind.name()), policy)
                    .is_some_and(|it| carried::is_carried(&it))
        });
        if is_own {
            let written = Box::pin(self.write(&id, &kind, false, &|| true));
            self.shared
                .hurried
                .get(self.key(&id, &kind), written)
                .await?;
        }
        Ok(())
    }

    /// Makes the copy follow, once in a round.
    pub async fn follow(
        &self,
        id: &Id,
        kind: &Resource,
        is_unguarded: bool,
        is_in_use: &(dyn Fn() -> bool + Sync),
    ) -> Followed {
        // Another backend of the VM's route would arrive without what is behind it.
        if carried::is_service(kind) && !self.is_selected(&*self.both(id, kind).await?) {
            return Ok(None);
        }
        let written = Box::pin(self.write(id, kind, is_unguarded, is_in_use));
        let key = (self.key(id, kind), is_unguarded);
        self.shared.followed.get(key, written).await
    }

    async fn write(
        &self,
        id: &Id,
        kind: &Resource,
        is_unguarded: bool,
        is_in_use: &(dyn Fn() -> bool + Sync),
    ) -> Followed {
        let is_accepted = self.requests.iter().any(|it| {
            it.spec.vm_namespace == id.namespace && inventory::is_accepted(&it.metadata, id)
        });
        let [here, there] = [self.source, self.target].map(|it| it.of_kind(kind, &id.namespace));
        for writes in 0..=MOST_WRITES {
            let (primary, standby) =
                futures::try_join!(read(self.source, id, kind), read(self.target, id, kind))?;
            if primary.is_some() || standby.is_none() {
                self.origins.note(self.source, id, kind, primary.as_ref());
            }
            let origin = self.origins.get(self.source, id, kind);
            let pair = Pair {
                kind,
                rule: self.rules.get(&kind.name()),
                zone: self.zone,
                clusters: [&self.source.name, &self.target.name],
                primary: primary.as_ref(),
                standby: standby.as_ref(),
                is_accepted,
                is_unguarded,
                origin: origin.as_deref(),
            };
            let written = match pair.next(is_in_use) {
                Next::Done(state) => {
                    return Ok(Some(Vec::from_iter(
                        state.map(|it| difference(it, id, kind)),
                    )));
                }
                _ if writes == MOST_WRITES => break,
                Next::Create(copy) => there.create(&copy).await.map(drop),
                Next::PatchStandby(patch) => there.merge(&id.name, &patch).await,
                Next::PatchPrimary(patch) => here.merge(&id.name, &patch).await,
                // With its namespace, the original goes although nobody wants the standby to lose it.
                Next::Delete if !self.has_namespace(&id.namespace).await? => return Ok(None),
                Next::Delete => {
                    let copy = standby.unwrap_or_default();
                    let (uid, version) = (uid(&copy).into(), resource_version(&copy).into());
                    there
                        .delete_exactly(&id.name, Some(uid), Some(version))
                        .await
                }
            };
            // The VMs that share an object may write it at the same time.
            if let Err(error) = written
                && !error.is_conflict()
            {
                return Err(error.0);
            }
        }
        Ok(Some(vec![difference(State::Changed, id, kind)]))
    }

    /// Whether a Service selects the VM on one site, or is gone from both.
    fn is_selected(&self, services: &[Option<Value>; 2]) -> bool {
        let mut present = services.iter().flatten().peekable();
        present.peek().is_none() || present.any(|it| needs::selects(it, self.vm))
    }

    /// Whether the primary site keeps this namespace.
    async fn has_namespace(&self, name: &str) -> Result<bool, Cause> {
        let found = self
            .source
            .live()
            .json(NAMESPACE, "")
            .look_metadata(name)
            .await;
        Ok(found
            .known()?
            .is_some_and(|it| it.deletion_timestamp.is_none()))
    }
}
