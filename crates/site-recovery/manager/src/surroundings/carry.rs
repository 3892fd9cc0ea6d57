//! Reads one object on both sites, and makes the writes that [`carried`] decides. Its content goes nowhere else.

use farshore_common::Cause;
use farshore_common::inventory::{Difference, Entry, Id, Inventory, Item, Resource, Rules, State};
use farshore_common::kind::NAMESPACE;
use farshore_common::object::{resource_version, uid};
use farshore_common::text::is_name;
use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_core::surroundings::carried::{self, Next, Pair};
use farshore_site_recovery_core::{needs, surroundings};
use serde_json::Value;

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

/// Lets external-dns publish the copies among a VM's objects on its primary site.
pub(super) async fn release(
    cluster: &ClusterClient,
    site: &Inventory,
    vm: &Item,
) -> Result<(), Cause> {
    let members = surroundings::members(site, vm).into_iter();
    let copies =
        members.filter(|it| carried::is_carried(it) && it.labels.contains_key(labels::ZONE));
    let copies: Vec<Item> = copies.cloned().collect();
    for item in copies {
        if let Some(object) = read(cluster, &item.id, &item.resource).await?
            && let Some(patch) = carried::release(&object)
        {
            let objects = cluster.of_kind(&item.resource, &item.id.namespace);
            objects
                .merge(&item.id.name, &patch)
                .await
                .map_err(|it| it.0)?;
        }
    }
    Ok(())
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
}

impl Carrier<'_> {
    /// Makes the copy follow, and returns the difference that remains, if any. None if the object is not to be copied.
    pub async fn follow(
        &self,
        id: &Id,
        kind: &Resource,
        is_in_use: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<Vec<Difference>>, Cause> {
        let [here, there] = [self.source, self.target].map(|it| it.of_kind(kind, &id.namespace));
        for writes in 0..=MOST_WRITES {
            let (primary, standby) =
                futures::try_join!(read(self.source, id, kind), read(self.target, id, kind))?;
            // Another backend of the VM's route would arrive without what is behind it.
            if carried::is_service(kind) && !self.is_selected([&primary, &standby]) {
                return Ok(None);
            }
            let pair = Pair {
                kind,
                rule: self.rules.get(&kind.name()),
                zone: self.zone,
                clusters: [&self.source.name, &self.target.name],
                primary: primary.as_ref(),
                standby: standby.as_ref(),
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
    fn is_selected(&self, services: [&Option<Value>; 2]) -> bool {
        let mut present = services.into_iter().flatten().peekable();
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
