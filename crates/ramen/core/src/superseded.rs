//! When a newer hub has taken a site over, and what this hub then reports.

use farshore_common::conditions::Truth;
use farshore_common::hub::{COPIED, Refusal, Stored, epoch_in};
use farshore_common::{Cause, Problem, meta};
use farshore_ramen_api::cluster::DRClusterStatus;
use farshore_ramen_api::conditions::{
    AVAILABLE, CONSENT_NEEDED, PEER_READY, PROTECTED, READY_TO_MOVE, SYNCING, VALIDATED,
};
use farshore_ramen_api::drpc::DRPlacementControlStatus;
use farshore_ramen_api::hub_copy::{SUPERSEDED, SUPERSEDED_BY};
use farshore_ramen_api::{DRCluster, DRPlacementControl};
use jiff::Timestamp;

use crate::hub_copy::access;
use crate::report::Report;

/// What a site's DRClusterConfig has last shown.
#[derive(Clone, Debug, Default)]
pub struct Shown {
    /// The epoch of its claim.
    pub claimed: i64,
    /// Its copy, for the writer alone.
    pub copy: Option<Stored>,
}

/// A site has seen a newer hub than this one.
///
/// Another hub's copy alone does not stop this one: a hub that is restored from a backup resumes from the VRGs, and Open
/// Cluster Management would delete those that it did not send again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Superseded {
    /// The site.
    pub cluster: String,
    /// The epoch that it has seen.
    pub claimed: i64,
    refusal: Refusal,
}

impl Superseded {
    /// From the hub's identity, all its DRClusters, and what the site has shown to this process.
    pub fn of(site: &str, shown: &Shown, uid: Option<&str>, all: &[DRCluster]) -> Option<Self> {
        let cluster = meta::named(all, site);
        let remembered = cluster.map_or(0, |it| epoch_in(&it.metadata, SUPERSEDED_BY));
        let claimed = shown.claimed.max(remembered);
        let checked = access(site, uid, all).check(claimed, shown.copy.as_ref(), || false);
        let refusal = (checked.err()).filter(|it| matches!(it, Refusal::Superseded { .. }))?;
        Some(Self {
            cluster: site.into(),
            claimed,
            refusal,
        })
    }

    /// Why nothing is written.
    pub fn cause(&self) -> Cause {
        self.refusal.cause(&self.cluster)
    }

    fn problem(&self) -> Problem {
        self.refusal.problem(&self.cluster)
    }

    /// The status of the site's DRCluster, or of a peer's.
    pub fn cluster_status(&self, cluster: &DRCluster, now: Timestamp) -> DRClusterStatus {
        let mut status = cluster.status.clone().unwrap_or_default();
        let mut report = Report::new(&status.conditions, cluster.metadata.generation, now);
        for type_ in [VALIDATED, COPIED] {
            report.set(type_, Truth::False, SUPERSEDED, self.problem());
        }
        status.conditions = report.conditions;
        status
    }

    /// The status of a DRPC whose policy has the site.
    pub fn drpc_status(
        &self,
        drpc: &DRPlacementControl,
        now: Timestamp,
    ) -> DRPlacementControlStatus {
        let mut status = drpc.status.clone().unwrap_or_default();
        let mut report = Report::new(&status.conditions, drpc.metadata.generation, now);
        for type_ in [AVAILABLE, PEER_READY, PROTECTED] {
            report.set(type_, Truth::False, SUPERSEDED, self.problem());
        }
        report.remove(CONSENT_NEEDED);
        report.remove(READY_TO_MOVE);
        report.remove(SYNCING);
        status.conditions = report.conditions;
        status
    }
}

#[cfg(test)]
mod tests {
    use farshore_ramen_api::hub_copy::EPOCH;
    use serde_json::{Value, json};

    use super::*;

    fn claimed(site: &str, shown: i64, east: Value) -> Option<i64> {
        let cluster = |name: &str, annotations: Value| {
            let metadata = json!({"name": name, "annotations": annotations});
            serde_json::from_value(json!({"metadata": metadata, "spec": {"s3ProfileName": "s3"}}))
        };
        let all = [cluster("east", east), cluster("west", json!({}))].map(Result::unwrap);
        let shown = Shown {
            claimed: shown,
            copy: None,
        };
        Superseded::of(site, &shown, None, &all).map(|it| it.claimed)
    }

    #[test]
    fn only_a_higher_epoch_supersedes_and_it_is_remembered_for_its_site() {
        assert_eq!(claimed("west", 0, json!({})), None);
        assert_eq!(claimed("west", 7, json!({EPOCH: "7"})), None);
        assert_eq!(claimed("west", 8, json!({EPOCH: "7"})), Some(8));
        assert_eq!(claimed("east", 0, json!({SUPERSEDED_BY: "8"})), Some(8));
        assert_eq!(claimed("west", 0, json!({SUPERSEDED_BY: "8"})), None);
        let raised = json!({SUPERSEDED_BY: "8", EPOCH: "8"});
        assert_eq!(claimed("east", 0, raised), None);
    }
}
