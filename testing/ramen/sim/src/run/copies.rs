//! The last copy stays, and no volume of another is written: the actions that put this to the test, and the rule `last-copy`.
//! The oracle reports a write to a foreign volume.

use std::collections::BTreeSet;

use farshore_ramen_lab::{PV, Start, peer_of};
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::retry;

use super::RamenRun;
use super::faults::Part;

/// Until the hub has noticed the loss of a site, and has had the time to delete what it would.
const OUTAGE_MS: u64 = 60_000;
/// Longer than the interval of a sync.
const SYNC_MS: u64 = 330_000;

impl RamenRun {
    pub(super) async fn disable_while_lost(&self, n: usize) -> Result<(), Broken> {
        self.recover().await?;
        let home = self.home();
        self.outage(Part::Power, home, true).await;
        self.disable(n).await?;
        self.pause(OUTAGE_MS).await?;
        self.outage(Part::Power, home, false).await;
        Ok(())
    }

    /// VolSync's replica is recreated, and Kubernetes binds it to somebody's spare volume. Its owner takes that back later.
    pub(super) async fn offer_foreign_volume(&self, n: usize) -> Result<(), Broken> {
        self.recover().await?;
        if !self.protected().contains(&n) {
            return Ok(());
        }
        self.state().hindered = true;
        let (app, site) = (&self.apps[n], peer_of(self.home()));
        let replica = format!("{}-0-vs-replica", app.name);
        retry(|| self.user.add_foreign_volume(site, "spare", &app.classes[0])).await?;
        self.delete_claim(site, app.site_namespace(), &replica)
            .await?;
        self.pause(SYNC_MS).await?;
        let volumes = self.user.objects(site, PV, "");
        retry(|| volumes.delete("spare")).await?;
        self.delete_claim(site, app.site_namespace(), &replica)
            .await
    }

    /// The starts of the applications whose DRPC nobody has deleted.
    fn protected_starts(&self) -> Vec<Start> {
        let protected = self.protected();
        let mut starts = self.user.ramen.array.starts(0);
        starts.retain(|start| protected.iter().any(|n| self.apps[*n].name == start.app));
        starts
    }

    /// Notes which volumes have a copy on the other site when a site is lost.
    pub(super) fn note_last_copies(&self, lost: &'static str) {
        if lost == "hub" {
            return;
        }
        let origins = self.protected_starts().into_iter().map(|it| it.origin);
        let has_copy = |origin: &String| self.user.ramen.array.has_copy(peer_of(lost), origin);
        let origins = BTreeSet::from_iter(origins.filter(has_copy));
        self.state().last_copies.insert(lost, origins);
    }

    /// Those copies are still there when the site returns.
    pub(super) fn has_kept_last_copies(&self, lost: &'static str) -> Result<(), Broken> {
        let origins = self.state().last_copies.remove(lost);
        for origin in origins.into_iter().flatten() {
            let site = peer_of(lost);
            invariant!(
                self.user.ramen.array.has_copy(site, &origin),
                "last-copy",
                "the copy of {origin} on {site} was deleted while {lost} was lost"
            );
        }
        Ok(())
    }

    /// What an application wrote before each failover is still in a volume or a snapshot. No user of a run consents to less.
    pub(super) fn has_kept_lost_writes(&self) -> Result<(), Broken> {
        for start in self.protected_starts() {
            let lost = start.acknowledged.missing_in(&start.found);
            invariant!(
                lost == 0
                    || self
                        .user
                        .ramen
                        .array
                        .keeps(&start.origin, &start.acknowledged),
                "last-copy",
                "{lost} acknowledged records of {} never reached {}, and were overwritten",
                start.claim,
                start.site
            );
        }
        Ok(())
    }
}
