//! Reads one object on both sites, and makes the writes that [`carried`] decides. Its content goes nowhere else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::Cause;
use farshore_common::inventory::{
    self, Difference, Entry, Id, Inventory, Item, Resource, Rules, State,
};
use farshore_common::isolation::POLICY;
use farshore_common::kind::{NAMESPACE, POD};
use farshore_common::object::{resource_version, uid};
use farshore_common::text::is_name;
use farshore_runtime::frame::{ClusterClient, INVENTORY_PERIOD};
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::meta::{components, labels};
use farshore_site_recovery_core::surroundings;
use farshore_site_recovery_core::surroundings::carried::{self, Carried, Next, Pair};
use jiff::Timestamp;
use serde_json::Value;

use super::once::Once;
use super::origins::{self, Origins};
use crate::services::Selecting;

/// Velero's label on what it has restored.
const RESTORED: &str = "velero.io/restore-name";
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

/// The primary site, an object and its resource.
type Key = (String, Id, String);
/// The difference that remains, if any. None if the object is not to be copied.
type Followed = Result<Option<Vec<Difference>>, Cause>;

/// What was done in this round, for the other VMs behind the same objects.
#[derive(Default)]
pub(super) struct Shared {
    released: Once<Key, Result<(), Cause>>,
    /// A Service on the primary site and on the standby site.
    services: Once<Key, Result<[Option<Selecting>; 2], Cause>>,
    /// The changed policies, by the primary site and the namespace.
    policies: Once<(String, String), Result<Arc<Inventory>, Cause>>,
    hurried: Once<Key, Followed>,
    /// Also by whether the object is wanted, and the VM unguarded.
    followed: Once<(Key, bool, bool), Followed>,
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
    pub pod_labels: BTreeMap<String, String>,
    /// A request for each namespace and set of accepted differences.
    pub accepting: &'a [&'a ProtectionRequest],
    pub origins: &'a Origins,
    pub shared: &'a Shared,
}

impl Carrier<'_> {
    fn key(&self, id: &Id, kind: &Resource) -> Key {
        (self.source.name.clone(), id.clone(), kind.name())
    }

    /// Lets external-dns publish the copies among a VM's objects on its primary site. It does not ask the other site.
    /// They are added to `objects`.
    pub async fn release(
        &self,
        site: &Inventory,
        vm: &Item,
        objects: &mut BTreeSet<origins::Key>,
    ) -> Result<(), Cause> {
        let mut members = surroundings::members(site, vm);
        members.retain(|it| carried::is_carried(it));
        for item in members {
            let (id, kind) = (&item.id, &*item.resource);
            let is_copy = item.labels.contains_key(labels::ZONE);
            if is_copy {
                objects.insert(origins::key(id, kind));
            }
            // Testudo holds for Site Recovery what it restores of a VM.
            if is_copy || item.labels.contains_key(RESTORED) {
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
        // From a cache, if the kind has one: this runs for every VM during a failover.
        let objects = self.source.of_kind(kind, &id.namespace);
        let Some(object) = objects.look(&id.name).await.known()? else {
            return Ok(());
        };
        self.origins.note(self.source, id, kind, Some(&object));
        let Some(patch) = carried::release(&object) else {
            return Ok(());
        };
        objects.merge(&id.name, &patch).await.map_err(|it| it.0)
    }

    /// Copies those of these NetworkPolicies that select the VM. It needs no inventory, and deletes nothing.
    pub async fn hurry(&self, names: &[String], vm: &Item) -> Result<(), Cause> {
        let (namespace, mut outcome) = (&vm.id.namespace, Ok(()));
        let key = (self.source.name.clone(), namespace.clone());
        let changed = Box::pin(self.policies(namespace, names));
        let changed = self.shared.policies.get(key, changed).await?;
        let mut own = surroundings::members(&changed, vm);
        own.retain(|it| carried::is_carried(it));
        for item in own {
            let (id, kind) = (&item.id, &*item.resource);
            let written = Box::pin(self.write(id, kind, true, false, &|| true));
            let written = self.shared.hurried.get(self.key(id, kind), written).await;
            outcome = outcome.and(written.map(drop));
        }
        outcome
    }

    /// These NetworkPolicies of the primary site as an inventory, which finds a VM's own without trying all.
    async fn policies(&self, namespace: &str, names: &[String]) -> Result<Arc<Inventory>, Cause> {
        let kind = Arc::new(surroundings::resource(POLICY));
        let (cached, mut items) = (self.source.json(POLICY, namespace), Vec::new());
        for name in names {
            if let Some(policy) = cached.look(name).await.known()? {
                let item = Item::read(&kind, self.rules.get(&kind.name()), &policy);
                items.extend(item.map(Arc::new));
            }
        }
        let all = Inventory::new(
            Arc::default(),
            BTreeSet::new(),
            items,
            Timestamp::UNIX_EPOCH,
        );
        Ok(Arc::new(all))
    }

    /// Makes the copy follow, once in a round.
    pub async fn follow(
        &self,
        object: &Carried,
        is_unguarded: bool,
        is_in_use: &(dyn Fn() -> bool + Sync),
    ) -> Followed {
        let (id, kind, mut is_wanted) = (&object.id, &object.kind, object.is_wanted);
        if carried::is_service(kind) {
            match self.selects_vm(id, kind).await? {
                [Some(true), _] | [None, None] => {}
                [_, Some(true)] => is_wanted = false,
                // Another backend of the VM's route would arrive without what is behind it.
                _ => return Ok(None),
            }
        }
        let written = Box::pin(self.write(id, kind, is_wanted, is_unguarded, is_in_use));
        let key = (self.key(id, kind), is_wanted, is_unguarded);
        self.shared.followed.get(key, written).await
    }

    async fn write(
        &self,
        id: &Id,
        kind: &Resource,
        is_wanted: bool,
        is_unguarded: bool,
        is_in_use: &(dyn Fn() -> bool + Sync),
    ) -> Followed {
        let is_accepted = self.accepting.iter().any(|it| {
            it.spec.vm_namespace == id.namespace && inventory::is_accepted(&it.metadata, id)
        });
        let [here, there] = [self.source, self.target].map(|it| it.of_kind(kind, &id.namespace));
        for writes in 0..=MOST_WRITES {
            let (primary, standby) =
                futures::try_join!(read(self.source, id, kind), read(self.target, id, kind))?;
            if primary.is_some() || standby.is_none() {
                self.origins.note(self.source, id, kind, primary.as_ref());
            }
            let copy = self.origins.get(&self.source.name, &origins::key(id, kind));
            let pair = Pair {
                kind,
                rule: self.rules.get(&kind.name()),
                zone: self.zone,
                clusters: [&self.source.name, &self.target.name],
                primary: primary.as_ref(),
                standby: standby.as_ref(),
                is_accepted,
                is_unguarded,
                origin: copy.as_ref().map(|it| it.origin.as_str()),
            };
            let next = if is_wanted {
                pair.next(is_in_use)
            } else {
                pair.next_unwanted(is_in_use)
            };
            let written = match next {
                Next::Done(state) => {
                    return Ok(Some(Vec::from_iter(
                        state.map(|it| difference(it, id, kind)),
                    )));
                }
                _ if writes == MOST_WRITES => break,
                Next::Create(copy) => there.create(&copy).await.map(drop),
                Next::PatchStandby(patch) => there.merge(&id.name, &patch).await,
                Next::PatchPrimary(patch) => here.merge(&id.name, &patch).await,
                Next::DeleteUnlessPods if self.has_pods(&id.namespace).await? => {
                    return Ok(Some(vec![difference(State::Leftover, id, kind)]));
                }
                // With its namespace, the original goes although nobody wants the standby to lose it.
                Next::Delete | Next::DeleteUnlessPods
                    if !self.has_namespace(&id.namespace).await? =>
                {
                    return Ok(None);
                }
                Next::Delete | Next::DeleteUnlessPods => {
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

    /// Whether a Service selects the VM on the primary and on the standby site, as this round first saw it. None where it is absent.
    async fn selects_vm(&self, id: &Id, kind: &Resource) -> Result<[Option<bool>; 2], Cause> {
        let both = async {
            let found =
                futures::try_join!(read(self.source, id, kind), read(self.target, id, kind));
            found.map(|(primary, standby)| [primary, standby].map(|it| it.map(Selecting::from)))
        };
        let both = self.shared.services.get(self.key(id, kind), both).await?;
        Ok(both.map(|it| it.map(|service| service.selects(&self.pod_labels))))
    }

    /// Whether the standby site has other pods than anchors in this namespace. Only the answer yes is remembered.
    async fn has_pods(&self, namespace: &str) -> Result<bool, Cause> {
        let others = format!("{}!={}", labels::COMPONENT, components::DRBD_ANCHOR);
        let pods = self.target.json(POD, namespace).max_age(INVENTORY_PERIOD);
        let found = pods.filter_map(&others, |_| Some(())).await;
        Ok(!found.map_err(|it| it.0)?.is_empty())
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
