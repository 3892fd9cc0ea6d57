//! Asks a cluster whether the hub's credential has all that the chart grants. The answer is only reported.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use farshore_ramen_api::DRCluster;
use farshore_ramen_api::conditions::PERMISSIONS_COMPLETE;
use farshore_ramen_core::{access, kinds};
use farshore_runtime::frame::lock;
use tokio::time::Instant;

use super::{ClusterLink, Transport};

/// Time between two checks of a complete role. An incomplete one is checked at each look, so that its upgrade shows at once.
const EVERY: Duration = Duration::from_mins(10);

/// When each cluster's role was last found complete.
#[derive(Default)]
pub(in crate::hub) struct Roles(Mutex<BTreeMap<String, Instant>>);

impl Roles {
    /// The permissions that the credential lacks. None if no check is due, or the check has failed.
    pub async fn check(&self, link: &ClusterLink<'_>, cluster: &DRCluster) -> Option<Vec<String>> {
        // Open Cluster Management's agents hold the credentials, and report what they are refused.
        if link.transport == Transport::Ocm {
            return Some(Vec::new());
        }
        let is_recent = (lock(&self.0).get(link.cluster)).is_some_and(|at| at.elapsed() < EVERY);
        if is_recent && cluster.condition(PERMISSIONS_COMPLETE).is_none() {
            return None;
        }
        let client = link.frame.cluster(link.cluster).await;
        let reviews = client.json(kinds::SELF_RULES_REVIEW, "");
        let missing = access::missing(&reviews.create_new(&access::review()).await.ok()?);
        if missing.is_empty() {
            lock(&self.0).insert(link.cluster.into(), Instant::now());
        }
        Some(missing)
    }
}
