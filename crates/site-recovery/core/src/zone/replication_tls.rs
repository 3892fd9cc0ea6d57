//! The certificates with which the two sites of a zone encrypt replication.
//!
//! One CA signs both, and its key is discarded at once. All state is in one Secret on each site, so a rebuilt hub needs
//! nothing of the old one. A renewal therefore brings a new CA, and takes two steps so that no handshake fails:
//!
//! 1. Both sites get the next certificate beside the served one, and trust both CAs.
//! 2. After [`SETTLE`], each serves the next certificate.
//!
//! If the process dies between the two sites' writes of step 1, the next one repeats the step with another CA.

use std::time::Duration;

use farshore_common::conditions;
use farshore_common::words::moment;
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::conditions::zone::REPLICATION_CERTIFICATES_READY;
use jiff::Timestamp;

use super::certificate::{BACKDATED, Held, Leaf, RENEWAL};
use crate::new_condition::NewCondition;

/// The Secret on each site, in the namespace of its agents.
pub const SECRET: &str = "replication-tls";
/// How long the kubelets get to show a new CA to `tlshd`. They normally take a minute or two.
pub const SETTLE: Duration = Duration::from_secs(10 * 60);

/// What happens to one site's Secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Nothing.
    Keep,
    /// It serves its next certificate.
    Switch,
    /// It gets a next certificate from a new CA.
    Stage,
    /// It has none that works, and serves one from a new CA at once.
    Issue,
}

/// What happens to both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// In the order of the sites.
    pub changes: [Change; 2],
    /// The fingerprints of the CAs that stay trusted beside a new one.
    pub trusted: Vec<String>,
}

/// Decides for two sites, each with its cluster's name: DRBD expects that name in its peer's certificate.
pub fn decide(sites: [(&str, &Held); 2], now: Timestamp) -> Decision {
    let is_trusted = |id: &String| {
        let mut bundles = sites.iter().map(|(_, held)| &held.bundle);
        bundles.all(|bundle| bundle.iter().any(|it| it.id == *id))
    };
    let works = |leaf: &Leaf, name: &str| {
        leaf.key_fits
            && leaf.names.contains(name)
            && (leaf.from..leaf.until).contains(&now)
            && leaf.authority.as_ref().is_some_and(is_trusted)
    };
    let lasts = |leaf: &Leaf| leaf.until > now + RENEWAL;
    let leaves = sites.map(|(name, held)| {
        let served = held.served.as_ref().filter(|it| works(it, name));
        let next = held.staged.as_ref();
        (served, next.filter(|it| works(it, name) && lasts(it)))
    });
    let needs_ca =
        (leaves.iter()).any(|(served, next)| !served.is_some_and(lasts) && next.is_none());
    let changes = leaves.map(|leaves| match leaves {
        (Some(_), _) if needs_ca => Change::Stage,
        (None, _) if needs_ca => Change::Issue,
        (None, Some(_)) => Change::Switch,
        (_, Some(next)) if now >= next.from + BACKDATED + SETTLE => Change::Switch,
        _ => Change::Keep,
    });
    let served = leaves.into_iter().filter_map(|(served, _)| served);
    let mut trusted = Vec::from_iter(served.filter_map(|it| it.authority.clone()));
    trusted.dedup();
    Decision { changes, trusted }
}

/// Whether the zone used TLS at its last reconcile.
pub fn was_used(zone: &ProtectionZone) -> bool {
    let status = zone.status.as_ref();
    status
        .is_some_and(|it| conditions::get(&it.conditions, REPLICATION_CERTIFICATES_READY).is_some())
}

/// The condition `ReplicationCertificatesReady`.
pub(super) fn condition(outcome: Option<&Result<Timestamp, String>>) -> NewCondition {
    match outcome {
        Some(Ok(until)) => NewCondition::met(
            "CertificatesValid",
            format!(
                "Both clusters have a certificate for replication, valid until {}.",
                moment(*until)
            ),
        ),
        Some(Err(why)) => NewCondition::unmet(
            "CertificatesFailed",
            format!("Cannot issue or renew the Secrets {SECRET}: {why}"),
        ),
        None => NewCondition::unknown(
            "ClusterUnavailable",
            "The certificates for replication are issued and renewed only while the hub reaches and holds both clusters.",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::certificate::{Authority, LIFE};
    use super::Change::*;
    use super::*;

    const START: Timestamp = Timestamp::UNIX_EPOCH;

    fn leaf(name: &str, ca: &str, issued: Timestamp) -> Option<Leaf> {
        Some(Leaf {
            from: issued - BACKDATED,
            until: issued - BACKDATED + LIFE,
            names: [name.to_owned()].into(),
            key_fits: true,
            authority: Some(ca.into()),
        })
    }

    fn trust(held: &mut Held, id: &str) {
        held.bundle.push(Authority {
            id: id.into(),
            from: START,
            until: Timestamp::MAX,
        });
    }

    fn issued(name: &str) -> Held {
        let mut held = Held {
            served: leaf(name, "old", START),
            ..Held::default()
        };
        trust(&mut held, "old");
        held
    }

    fn stage(held: &mut Held, name: &str, now: Timestamp) {
        held.staged = leaf(name, "new", now);
        trust(held, "new");
    }

    fn changes(east: &Held, west: &Held, now: Timestamp) -> [Change; 2] {
        decide([("east", east), ("west", west)], now).changes
    }

    #[test]
    fn a_new_certificate_is_served_only_after_both_sites_have_trusted_it() {
        let (mut east, mut west) = (issued("east"), issued("west"));
        assert_eq!(changes(&east, &west, START), [Keep, Keep]);
        let due = START + LIFE - RENEWAL;
        let decision = decide([("east", &east), ("west", &west)], due);
        assert_eq!(decision.changes, [Stage, Stage]);
        assert_eq!(decision.trusted, ["old"]);
        stage(&mut east, "east", due);
        assert_eq!(changes(&east, &west, due + SETTLE), [Stage, Stage]);
        stage(&mut west, "west", due);
        assert_eq!(changes(&east, &west, due), [Keep, Keep]);
        assert_eq!(changes(&east, &west, due + SETTLE), [Switch, Switch]);
        east.served = east.staged.take();
        assert_eq!(changes(&east, &west, due + SETTLE), [Keep, Switch]);
    }

    #[test]
    fn what_cannot_work_is_replaced_at_once_and_no_longer_trusted() {
        let (east, west) = (issued("east"), issued("west"));
        assert_eq!(changes(&east, &west, START + LIFE), [Issue, Issue]);
        assert_eq!(changes(&east, &east, START), [Stage, Issue]);
        let decision = decide([("east", &east), ("west", &Held::default())], START);
        assert_eq!(decision.changes, [Issue, Issue]);
        assert!(decision.trusted.is_empty());
    }
}
