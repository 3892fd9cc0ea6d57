//! A site that has the new hub's claim takes no change of a role or run state from the old hub.

use farshore_lab::faults::Traffic;
use farshore_lab::objects::{annotation, name_of};
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_site_recovery_api::zone_settings::annotations::CLAIM_EPOCH;

use super::{Change, Checker};
use crate::schedule::Phase;

/// Each has its own claim on a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Engine {
    SiteRecovery,
    Testudo,
}

/// Parts of the paths through which an engine changes roles and run states, and the seconds that the manual gives its old
/// hub to notice a claim.
const GUARDED: [(Engine, &[&str], f64); 2] = [
    (
        Engine::SiteRecovery,
        &["/drbdresources", "/protectiongroups", "/virtualmachine"],
        0.0,
    ),
    (Engine::Testudo, &["/namespaces/shop/", "/restores"], 10.0),
];

impl Checker {
    pub(super) fn note_claim(&mut self, now: f64, change: &Change<'_>) {
        let epoch = |object| annotation(object, CLAIM_EPOCH).parse().unwrap_or(0_u64);
        let engine = match change.kind {
            "Namespace" if epoch(change.after) > epoch(change.before) => Engine::SiteRecovery,
            "ConfigMap" if name_of(change.after) == "testudo-hub-claim" => Engine::Testudo,
            _ => return,
        };
        if self.phase != Phase::Calm {
            let site = (change.cluster.into(), engine);
            self.claimed.entry(site).or_insert(now);
        }
    }

    /// Fails unless each engine has claimed a site: without a claim, the rule would judge nothing.
    pub fn check_claimed(&self, site: &str) -> Result<(), Broken> {
        for (engine, ..) in GUARDED {
            invariant!(
                self.claimed.contains_key(&(site.into(), engine)),
                "old-hub-refused",
                "{site} has no newer claim of {engine:?} after pgctl recover"
            );
        }
        Ok(())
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
