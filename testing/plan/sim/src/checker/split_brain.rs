//! What may cause a second primary, and that neither side's data is discarded without the user.

use farshore_lab::objects::{condition, items};
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use serde_json::Value;

use super::{Change, Checker};
use crate::ZONE_NAMESPACE;
use crate::network::Connection;
use crate::schedule::Phase;

impl Checker {
    /// Checks that the VM was allowed to start on a site while it ran on the other.
    pub fn started_twice(&mut self, site: &str) -> Result<(), Broken> {
        let mut requests = self.model.all("west", "FailoverRequest");
        invariant!(
            requests.any(|request| request["spec"]["failoverType"] == "unplanned")
                && (self.lost.contains(&Connection::Link) || self.promoted_apart.contains(site)),
            "second-primary",
            "the VM started a second time on {site}, without an unplanned failover in a partition"
        );
        invariant!(
            site == "west" || self.was_managed_alone,
            "second-primary",
            "the VM started a second time on east, although no hub that knew only east has reached it"
        );
        self.has_diverged = true;
        Ok(())
    }

    pub(super) fn note_role(&mut self, change: &Change<'_>) {
        if change.kind != "DRBDResource" {
            return;
        }
        let is_primary = |object: &Value| object["status"]["role"] == "Primary";
        if !is_primary(change.after) {
            self.promoted_apart.remove(change.cluster);
        } else if !is_primary(change.before) && self.lost.contains(&Connection::Link) {
            self.promoted_apart.insert(change.cluster.into());
        }
    }

    /// Whether the new hub reports a split brain.
    pub fn reports_split_brain(&self) -> bool {
        let request = self.get(
            "west",
            "ProtectionRequest",
            &format!("{ZONE_NAMESPACE}/db01"),
        );
        condition(request, "SplitBrain")["status"] == "True"
    }

    /// Checks the report, when the sites have reconnected and the new hub has seen both.
    pub fn check_reported(&self) -> Result<(), Broken> {
        invariant!(
            !self.has_diverged || self.reports_split_brain(),
            "second-primary",
            "both sites have written, and no split brain is reported"
        );
        Ok(())
    }

    pub(super) fn nothing_is_discarded(&self, change: &Change<'_>) -> Result<(), Broken> {
        let mut volumes = items(&change.after["status"]["volumes"]);
        let is_discarded = match (change.kind, change.cluster) {
            ("DRBDResource", site) if volumes.any(|v| v["replicationState"] == "SyncTarget") => {
                match site {
                    "east" => self.has_diverged && !self.may_discard_disks,
                    _ => matches!(self.phase, Phase::Return | Phase::Rejoin | Phase::Resync),
                }
            }
            ("Restore", "east") => !self.may_discard_volumes,
            _ => false,
        };
        invariant!(
            !is_discarded,
            "nothing-discarded",
            "{change} overwrites data that the user has not discarded"
        );
        Ok(())
    }
}
