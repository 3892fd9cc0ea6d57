//! What is recorded with a claim, and its hand-over to a hub whose namespace has a new UID.
//!
//! The names of replicas contain the UID of the zone's first namespace: the zone's identity. The clusters keep it across
//! hand-overs, and the hub's namespace has a copy.

use std::collections::BTreeMap;
use std::fmt;

use farshore_site_recovery_api::meta::annotations::ZONE_IDENTITY;
use farshore_site_recovery_api::zone_settings::annotations::{
    CLAIM_EPOCH, INACTIVE_NETWORK, TAKE_OVER,
};
use serde_json::{Value, json};

use super::{Claim, Cluster, Observed};

/// Annotations of the product's namespace on a workload cluster, beside the two that name the holder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Rises with each new holder. It is 0 for a claim of release 0.1.0.
    pub epoch: u32,
    /// The zone's identity, unless that is the holder's namespace UID.
    pub identity: Option<String>,
    /// The replication network that release 0.1.0 stored without effect.
    pub inactive_network: Option<String>,
}

impl Record {
    /// Reads the annotations.
    pub fn of(all: &BTreeMap<String, String>) -> Self {
        let value = |key: &str| all.get(key).filter(|value| !value.is_empty()).cloned();
        Self {
            epoch: value(CLAIM_EPOCH).and_then(|n| n.parse().ok()).unwrap_or(0),
            identity: value(ZONE_IDENTITY),
            inactive_network: value(INACTIVE_NETWORK),
        }
    }

    /// The annotations, for a merge patch.
    pub fn annotations(&self) -> Value {
        json!({
            CLAIM_EPOCH: (self.epoch > 0).then(|| self.epoch.to_string()),
            ZONE_IDENTITY: self.identity,
            INACTIVE_NETWORK: self.inactive_network,
        })
    }
}

/// The value of the annotation `take-over`. It names the holder and the epoch, so that it confirms one hand-over only: a
/// backup that brings it back takes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// Namespace UID of the holder.
    pub holder: String,
    /// The highest epoch of its claims.
    pub epoch: u32,
}

impl Confirmation {
    /// What would confirm the hand-over of these claims. None unless all foreign ones are of one earlier hub of this zone.
    pub fn needed<'a>(
        zone: &str,
        claims: impl IntoIterator<Item = (&'a Claim, &'a Record)>,
    ) -> Option<Self> {
        let mut needed: Option<Self> = None;
        for (claim, record) in claims {
            let Claim::Foreign {
                zone: theirs,
                namespace_uid,
            } = claim
            else {
                continue;
            };
            let needed = needed.get_or_insert_with(|| Self {
                holder: namespace_uid.clone(),
                epoch: 0,
            });
            if theirs != zone || namespace_uid.is_empty() || needed.holder != *namespace_uid {
                return None;
            }
            needed.epoch = needed.epoch.max(record.epoch);
        }
        needed
    }

    fn parse(text: &str) -> Option<Self> {
        let (holder, epoch) = text.split_once('/')?;
        Some(Self {
            holder: holder.into(),
            epoch: epoch.parse().ok()?,
        })
    }
}

impl fmt::Display for Confirmation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.holder, self.epoch)
    }
}

/// As [`Confirmation::needed`], for the clusters that were seen.
pub fn needed(observed: &Observed) -> Option<Confirmation> {
    let clusters = observed.clusters.iter();
    let claims = clusters.filter_map(|c| Some((c.claim()?, &c.details.record)));
    Confirmation::needed(observed.name(), claims)
}

/// The hand-over that is confirmed and not complete. Both clusters must be usable: two hubs with one each could start a
/// VM on both.
pub fn confirmed(observed: &Observed) -> Option<Confirmation> {
    let given = observed
        .zone
        .metadata
        .annotations
        .as_ref()?
        .get(TAKE_OVER)?;
    let (given, needed) = (Confirmation::parse(given)?, needed(observed)?);
    let usable = observed.clusters.iter().all(|c| c.probe.is_ok());
    // After an interruption, the claim with the highest epoch may be ours already.
    let matches = given.holder == needed.holder && given.epoch >= needed.epoch;
    (matches && usable && observed.zone_fault().is_none()).then_some(given)
}

/// The zone's identity. The clusters decide: the hub's copy may have been restored from anywhere.
pub fn identity(observed: &Observed) -> String {
    let recorded = |claim: Claim| {
        let mut clusters = observed
            .clusters
            .iter()
            .filter(|c| c.claim() == Some(&claim));
        clusters.find_map(|c| c.details.record.identity.clone())
    };
    let taken = || {
        let holder = confirmed(observed)?.holder;
        let claim = Claim::Foreign {
            zone: observed.name().into(),
            namespace_uid: holder.clone(),
        };
        Some(recorded(claim).unwrap_or(holder))
    };
    let held = observed
        .clusters
        .iter()
        .any(|c| c.claim() == Some(&Claim::Held));
    let own = || observed.namespace_uid.clone();
    recorded(Claim::Held)
        .or_else(taken)
        .or_else(|| held.then(own))
        .or_else(|| observed.noted_identity.clone())
        .or_else(|| recorded(Claim::Free).filter(|_| !observed.deployed()))
        .unwrap_or_else(own)
}

/// What is to be recorded on a cluster that the zone holds, claims or takes over.
pub fn record(observed: &Observed, cluster: &Cluster) -> Record {
    let old = &cluster.details.record;
    let cidr = observed.cidr(cluster);
    let of_first_release = old.epoch == 0 && cluster.claim() != Some(&Claim::Free);
    let inactive =
        cidr.filter(|cidr| of_first_release || old.inactive_network.as_deref() == Some(cidr));
    Record {
        epoch: match cluster.claim() {
            Some(Claim::Held) => old.epoch.max(1),
            Some(Claim::Foreign { .. }) => {
                let given = confirmed(observed).map_or(0, |given| given.epoch);
                given.max(old.epoch).saturating_add(1)
            }
            _ => old.epoch.saturating_add(1),
        },
        identity: Some(identity(observed)).filter(|identity| *identity != observed.namespace_uid),
        inactive_network: inactive.map(str::to_owned),
    }
}
