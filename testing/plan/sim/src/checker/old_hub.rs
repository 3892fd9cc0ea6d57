//! A site that has the new hub's claim takes no change of a role or run state from the old hub.

use farshore_lab::faults::Traffic;
use farshore_lab::objects::annotation;
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_site_recovery_api::zone_settings::annotations::CLAIM_EPOCH;

use super::{Change, Checker};
use crate::schedule::Phase;

/// Each has its own time to notice a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Engine {
    SiteRecovery,
    Testudo,
    Ramen,
}

/// Parts of the paths through which an engine changes roles and run states, and the seconds that the manual gives its old
/// hub to notice a claim.
const GUARDED: [(Engine, &[&str], f64); 3] = [
    (
        Engine::SiteRecovery,
        &["/drbdresources", "/protectiongroups", "/virtualmachine"],
        0.0,
    ),
    (Engine::Testudo, &["/namespaces/shop/", "/restores"], 10.0),
    (Engine::Ramen, &["/volumereplicationgroups"], 5.0),
];

impl Checker {
    /// Site Recovery's claim counts from its own commit.
    pub(super) fn note_claim(&mut self, now: f64, change: &Change<'_>) {
        let epoch = |object| annotation(object, CLAIM_EPOCH).parse().unwrap_or(0_u64);
        if self.phase != Phase::Calm
            && change.kind == "Namespace"
            && epoch(change.after) > epoch(change.before)
        {
            let site = (change.cluster.into(), Engine::SiteRecovery);
            self.claimed.entry(site).or_insert(now);
        }
    }

    /// `pgctl recover` has succeeded, so every engine must have claimed this site.
    pub fn note_recovered(&mut self, now: f64, site: &str) {
        for (engine, ..) in GUARDED {
            self.claimed.entry((site.into(), engine)).or_insert(now);
        }
    }

    pub(super) fn old_hub_is_refused(&self, now: f64, write: &Traffic<'_>) -> Result<(), Broken> {
        let Traffic { route, target, .. } = write;
        // A CRD has the name of its resource, and changes no role.
        let is_definition = target.contains("/customresourcedefinitions/");
        for (engine, paths, window) in GUARDED {
            if route.on == "hub"
                && !is_definition
                && paths.iter().any(|path| target.contains(path))
                && let Some(since) = self.claimed.get(&(route.to.clone(), engine))
            {
                invariant!(
                    now <= since + window,
                    "old-hub-refused",
                    "{route} {} {target} was accepted {:.1} s after the new hub's claim",
                    write.method,
                    now - since
                );
            }
        }
        Ok(())
    }
}
