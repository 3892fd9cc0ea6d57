//! What is recorded with a claim, and its hand-over to a hub whose namespace has a new UID.
//!
//! The names of replicas contain the UID of the zone's first namespace: the zone's identity. The clusters keep it across
//! hand-overs, and the hub's namespace has a copy.

use std::collections::BTreeMap;
use std::fmt;

use farshore_common::hub::{Hub, NEWER_FORMAT, Refusal};
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::meta::annotations::ZONE_IDENTITY;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::zone_settings::annotations::{
    CLAIM_EPOCH, HOSTED_HUB, HUB_COPY, INACTIVE_NETWORK, TAKE_OVER,
};
use serde_json::{Value, json};

use super::{Claim, Cluster, Fault, Observed};
use crate::hub_copy::ZoneCopy;

/// Annotations of the product's namespace on a workload cluster, beside the two that name the holder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The epoch of the hub when it took the cluster. It rises with each new holder. 0 if none is recorded.
    pub epoch: u32,
    /// The zone's identity, unless that is the holder's namespace UID.
    pub identity: Option<String>,
    /// See [`super::Details::inactive_network`].
    pub inactive_network: Option<String>,
    /// Whether the cluster hosts the hub, or has: a hub that was replaced may still have its groups there.
    pub hosted_hub: bool,
    /// A [`ZoneCopy`].
    pub hub_copy: Option<String>,
}

impl Record {
    /// Reads the annotations.
    pub fn of(all: &BTreeMap<String, String>) -> Self {
        let value = |key: &str| all.get(key).filter(|value| !value.is_empty()).cloned();
        Self {
            epoch: value(CLAIM_EPOCH).and_then(|n| n.parse().ok()).unwrap_or(0),
            identity: value(ZONE_IDENTITY),
            inactive_network: value(INACTIVE_NETWORK),
            hosted_hub: value(HOSTED_HUB).is_some(),
            hub_copy: value(HUB_COPY),
        }
    }

    /// The namespace of the cluster's mirrors. On a hub, the zone's own namespace has the groups of the same names.
    pub fn mirror_namespace(&self, zone: &str) -> String {
        match self.hosted_hub {
            true => WORKLOAD_NAMESPACE.into(),
            false => names::zone_namespace(zone),
        }
    }

    /// The fault of a cluster whose copy this release would overwrite with less.
    pub fn check_format(&self, cluster: &str) -> Result<(), Fault> {
        let copy = self.hub_copy.as_deref().unwrap_or_default();
        ZoneCopy::check_format(copy).map_err(|newer| {
            let cause = Refusal::NewerFormat(newer).cause(cluster);
            let command =
                format!("kubectl --context {cluster} get namespace {WORKLOAD_NAMESPACE} -o yaml");
            Fault::new(NEWER_FORMAT, cause, command)
                .advise("Upgrade this hub to the release that wrote the copy")
        })
    }

    /// The annotations, for a merge patch.
    pub fn annotations(&self) -> Value {
        json!({
            CLAIM_EPOCH: (self.epoch > 0).then(|| self.epoch.to_string()),
            ZONE_IDENTITY: self.identity,
            INACTIVE_NETWORK: self.inactive_network,
            HOSTED_HUB: self.hosted_hub.then_some("true"),
            HUB_COPY: self.hub_copy,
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
    /// The cluster that is lost. It is taken over when it returns.
    pub without: Option<String>,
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
                without: None,
            });
            if theirs != zone || namespace_uid.is_empty() || needed.holder != *namespace_uid {
                return None;
            }
            needed.epoch = needed.epoch.max(record.epoch);
        }
        needed
    }

    /// Reads the value of the annotation.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '/');
        Some(Self {
            holder: parts.next()?.into(),
            epoch: parts.next()?.parse().ok()?,
            without: parts.next().map(Into::into),
        })
    }
}

impl fmt::Display for Confirmation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.holder, self.epoch)?;
        self.without
            .iter()
            .try_for_each(|lost| write!(f, "/{lost}"))
    }
}

/// Another hub of the zone, whose claim is at least as new as every claim of ours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successor {
    /// UID of its namespace.
    pub holder: String,
    /// The epoch of its claim.
    pub epoch: u32,
    /// False if two hubs have taken one cluster each, at the same epoch. Neither may act then.
    pub is_newer: bool,
}

impl Successor {
    /// The successor among claims and their epochs. A hub that has one acts on no cluster: on the one that it still
    /// holds, it would confirm roles that the other has changed.
    pub fn among<'a>(
        zone: &str,
        claims: impl IntoIterator<Item = (&'a Claim, u32)>,
    ) -> Option<Self> {
        let (mut own, mut newest) = (None, None);
        for (claim, epoch) in claims {
            match claim {
                Claim::Held => own = own.max(Some(epoch)),
                Claim::Foreign {
                    zone: theirs,
                    namespace_uid,
                } if theirs == zone && !namespace_uid.is_empty() => {
                    newest = newest.max(Some((epoch, namespace_uid)));
                }
                _ => {}
            }
        }
        let (epoch, holder) = newest.filter(|(epoch, _)| Some(*epoch) >= own)?;
        Some(Self {
            holder: holder.clone(),
            epoch,
            is_newer: Some(epoch) > own,
        })
    }
}

/// As [`Successor::among`], for the clusters that were seen.
pub fn successor(observed: &Observed) -> Option<Successor> {
    let clusters = observed.clusters.iter();
    let claims = clusters.filter_map(|c| Some((c.claim()?, c.details.record.epoch)));
    Successor::among(observed.name(), claims)
}

/// As [`Confirmation::needed`], for the clusters that were seen.
pub fn needed(observed: &Observed) -> Option<Confirmation> {
    let clusters = observed.clusters.iter();
    let claims = clusters.filter_map(|c| Some((c.claim()?, &c.details.record)));
    Confirmation::needed(observed.name(), claims)
}

/// The hand-over that is confirmed and not complete. Both clusters must be usable, unless it names one as lost: two hubs
/// with one each could start a VM on both.
pub fn confirmed(observed: &Observed) -> Option<Confirmation> {
    let given = observed
        .zone
        .metadata
        .annotations
        .as_ref()?
        .get(TAKE_OVER)?;
    let (given, needed) = (Confirmation::parse(given)?, needed(observed)?);
    let is_lost = |c: &Cluster| given.without.as_ref() == Some(&c.name) && c.is_out_of_reach();
    let mut clusters = observed.clusters.iter();
    let usable = clusters.all(|c| c.probe.is_ok() || is_lost(c));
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
    // Both claims get one epoch, so that a hand-over from either is newer than both.
    let held = observed.clusters.iter();
    let held = held.filter(|c| c.claim() == Some(&Claim::Held));
    let held = held.map(|c| c.details.record.epoch).max().unwrap_or(0);
    let epoch = match cluster.claim() {
        Some(Claim::Held) => old.epoch.max(1),
        Some(Claim::Foreign { .. }) => {
            let given = confirmed(observed).map_or(0, |given| given.epoch);
            let own = u32::try_from(observed.hub_epoch).unwrap_or(u32::MAX);
            given.max(old.epoch).saturating_add(1).max(own)
        }
        _ => old.epoch.saturating_add(1),
    };
    let epoch = epoch.max(held);
    let writer = Hub {
        uid: Some(observed.hub_uid.clone()),
        epoch: epoch.into(),
    };
    Record {
        epoch,
        identity: Some(identity(observed)).filter(|identity| *identity != observed.namespace_uid),
        inactive_network: cluster.details.inactive_network.clone(),
        hosted_hub: old.hosted_hub || observed.hosts_hub(cluster),
        hub_copy: zone_copy(observed, cluster).annotation(&writer),
    }
}

/// What is to be recorded on a cluster that is left to the successor.
pub fn yielded(observed: &Observed, cluster: &Cluster, to: &Successor) -> Record {
    Record {
        epoch: to.epoch,
        identity: Some(identity(observed)).filter(|identity| *identity != to.holder),
        ..cluster.details.record.clone()
    }
}

fn zone_copy(observed: &Observed, cluster: &Cluster) -> ZoneCopy {
    ZoneCopy {
        name: observed.name().into(),
        cluster: cluster.name.clone(),
        labels: observed.zone.metadata.labels.clone().unwrap_or_default(),
        spec: json!(observed.zone.spec),
        policies: observed.policies.clone(),
        controller: observed.controller.clone(),
    }
}
