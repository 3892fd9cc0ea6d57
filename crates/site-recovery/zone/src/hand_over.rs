//! Writes the records of the claims, the zone's identity, and a confirmed hand-over.

use farshore_common::Note;
use farshore_common::kind::NAMESPACE;
use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_api::meta::CONTROLLER_LEASE;
use farshore_site_recovery_api::meta::annotations::ZONE_IDENTITY;
use farshore_site_recovery_core::zone::hand_over::{self, Confirmation};
use farshore_site_recovery_core::zone::{Claim, Cluster, Observed};
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::Result;
use crate::claim::{self, Owner};
use crate::context::Zones;
use crate::observe::Seen;

impl Zones {
    /// Takes the claims of the earlier hub. The identity is noted first: the manager starts to act once they are ours.
    pub(crate) async fn take_over(&self, seen: &Seen, given: &Confirmation) -> Result<()> {
        let observed = &seen.observed;
        self.note_identity(observed).await?;
        let mut clusters: Vec<&Cluster> = observed.clusters.iter().collect();
        // Two hubs that try at once meet at the same cluster first.
        clusters.sort_by_key(|cluster| &cluster.uid);
        for cluster in clusters {
            if let (Some(Claim::Foreign { .. }), Some(client)) =
                (cluster.claim(), seen.clients.get(&cluster.name))
            {
                record(client, observed, cluster).await?;
            }
        }
        let message = format!(
            "Took over the clusters from the hub whose namespace has the UID {}. The epoch is now {}.",
            given.holder,
            observed.hub_epoch.max(i64::from(given.epoch) + 1)
        );
        let notes = [Note::normal("HandedOver", message)];
        self.with_manager(CONTROLLER_LEASE)
            .publish(&observed.zone, &notes)
            .await;
        Ok(())
    }

    /// Keeps the zone's identity on its namespace, unless it is that namespace's UID.
    pub(crate) async fn note_identity(&self, observed: &Observed) -> Result<()> {
        let identity = hand_over::identity(observed);
        if *observed
            .noted_identity
            .as_ref()
            .unwrap_or(&observed.namespace_uid)
            == identity
        {
            return Ok(());
        }
        let patch = json!({"metadata": {"annotations": {ZONE_IDENTITY: identity}}});
        let namespace = observed.zone.namespace().unwrap_or_default();
        self.local::<Value>(NAMESPACE, "")
            .merge(&namespace, &patch)
            .await
    }
}

/// Writes the claim on a cluster that the zone holds or takes over, unless its record is as it should be.
pub async fn record(client: &ClusterClient, observed: &Observed, cluster: &Cluster) -> Result<()> {
    let (old, new) = (
        &cluster.details.record,
        hand_over::record(observed, cluster),
    );
    let owner = Owner::new(&observed.zone, &observed.namespace_uid);
    match cluster.claim() {
        Some(Claim::Held) if *old == new => Ok(()),
        Some(claim) => claim::replace(client, &owner, (claim, old), (&owner, &new)).await,
        None => Ok(()),
    }
}

/// Writes the newer hub into our claim, so that the cluster refuses this hub even while the other is unreachable.
pub async fn yield_to_successor(seen: &Seen, name: &str) -> Result<()> {
    let observed = &seen.observed;
    let successor = hand_over::successor(observed);
    let Some(((cluster, client), successor)) = seen.connected(name).zip(successor) else {
        return Ok(());
    };
    let own = Owner::new(&observed.zone, &observed.namespace_uid);
    let newer = Owner::new(&observed.zone, &successor.holder);
    let record = hand_over::yielded(observed, cluster, &successor);
    let old = (&Claim::Held, &cluster.details.record);
    claim::replace(client, &own, old, (&newer, &record)).await
}
