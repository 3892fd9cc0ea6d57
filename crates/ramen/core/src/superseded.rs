//! When a newer hub has taken a site over, and what this hub then reports.

use farshore_common::conditions::Truth;
use farshore_common::meta::{self, annotation};
use farshore_common::{Cause, Problem};
use farshore_ramen_api::cluster::DRClusterStatus;
use farshore_ramen_api::conditions::{AVAILABLE, PEER_READY, PROTECTED, READY_TO_MOVE, VALIDATED};
use farshore_ramen_api::drpc::DRPlacementControlStatus;
use farshore_ramen_api::hub_copy::{EPOCH, SUPERSEDED, SUPERSEDED_BY};
use farshore_ramen_api::{DRCluster, DRPlacementControl};
use jiff::Timestamp;

use crate::report::Report;

/// A site has seen a newer hub than this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Superseded {
    /// The site.
    pub cluster: String,
    /// The epoch that it has seen.
    pub claimed: i64,
    /// This hub's.
    pub own: i64,
}

fn number(cluster: &DRCluster, key: &str) -> i64 {
    annotation(&cluster.metadata, key).parse().unwrap_or(0)
}

impl Superseded {
    /// From all DRClusters of this hub, and the epoch that the site has last shown to this process. The hub's epoch is
    /// their highest: one that was added after a recovery has none.
    pub fn of(site: &str, shown: i64, all: &[DRCluster]) -> Option<Self> {
        let own = all.iter().map(|it| number(it, EPOCH)).max().unwrap_or(0);
        let cluster = all.iter().find(|it| meta::name(&it.metadata) == site);
        let claimed = shown.max(cluster.map_or(0, |it| number(it, SUPERSEDED_BY)));
        (claimed > own).then(|| Self {
            cluster: site.into(),
            claimed,
            own,
        })
    }

    /// Why nothing is written.
    pub fn cause(&self) -> Cause {
        let Self {
            cluster,
            claimed,
            own,
        } = self;
        format!(
            "a newer hub has taken cluster {cluster} over (epoch {claimed}; this hub has {own})"
        )
        .into()
    }

    fn problem(&self) -> Problem {
        Problem::new("This hub is superseded and changes nothing", self.cause())
            .advise("Use the newer hub, and uninstall this one")
    }

    /// The status of the site's DRCluster, or of a peer's.
    pub fn cluster_status(&self, cluster: &DRCluster, now: Timestamp) -> DRClusterStatus {
        let mut status = cluster.status.clone().unwrap_or_default();
        let mut report = Report::new(&status.conditions, cluster.metadata.generation, now);
        report.set(VALIDATED, Truth::False, SUPERSEDED, self.problem());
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
        report.remove(READY_TO_MOVE);
        status.conditions = report.conditions;
        status
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn claimed(site: &str, shown: i64, east: Value) -> Option<i64> {
        let cluster = |name: &str, annotations: Value| {
            let metadata = json!({"name": name, "annotations": annotations});
            serde_json::from_value(json!({"metadata": metadata, "spec": {"s3ProfileName": "s3"}}))
        };
        let all = [cluster("east", east), cluster("west", json!({}))].map(Result::unwrap);
        Superseded::of(site, shown, &all).map(|it| it.claimed)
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
