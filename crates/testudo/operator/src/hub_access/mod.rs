//! Reads what decides whether this hub may use a cluster and write its copies.

mod migrate;
mod place;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use farshore_common::hub::{Access, Refusal};
use farshore_common::{Cause, CauseKind, meta};
use farshore_runtime::frame::{ClusterClient, Frame, lock};
use farshore_testudo_api::Cluster;
use farshore_testudo_api::hub_copy::{self, CLAIM, EPOCH, INDEX};
use tokio::time::Instant;

pub(crate) use self::place::Place;

/// How long a cluster is used before its claim is read again: so long a newer hub can go unnoticed.
const TRUSTED_FOR: Duration = Duration::from_secs(10);

/// What is known of each cluster's copies, by the name of the cluster.
#[derive(Default)]
pub(crate) struct Copies {
    /// When it was last seen to have no other hub.
    usable: Mutex<BTreeMap<String, Instant>>,
    outcomes: Mutex<BTreeMap<String, Result<(), Cause>>>,
}

impl Copies {
    /// How their last write ended.
    pub fn outcome(&self, cluster: &str) -> Option<Result<(), Cause>> {
        lock(&self.outcomes).get(cluster).cloned()
    }

    /// Records that, and returns whether it has changed.
    pub fn record(&self, cluster: &str, outcome: Result<(), Cause>) -> bool {
        lock(&self.outcomes).insert(cluster.into(), outcome.clone()) != Some(outcome)
    }

    /// Why this hub must leave a cluster alone. The Cluster's status would not do: a hub that returns resumes its
    /// restores before its first probe ends.
    pub async fn refusal(
        &self,
        cx: &Frame,
        site: &ClusterClient,
    ) -> Result<Option<Refusal>, Cause> {
        let checked = lock(&self.usable).get(&site.name).copied();
        if checked.is_some_and(|at| at.elapsed() < TRUSTED_FOR) {
            return Ok(None);
        }
        let place = Place::of(site);
        let refusal = match place.get(CLAIM).await {
            // Such a credential cannot restore either, and the probe names the Role that it lacks.
            Err(why) if why.kind == CauseKind::Forbidden => None,
            claim => Box::pin(check(cx, &place, &site.name, hub_copy::epoch(&claim?))).await?,
        };
        if refusal.is_none() {
            lock(&self.usable).insert(site.name.clone(), Instant::now());
        }
        Ok(refusal)
    }
}

/// Why this hub must not write a cluster's copies in this place.
pub(crate) async fn check(
    cx: &Frame,
    place: &Place,
    cluster: &str,
    claimed: i64,
) -> Result<Option<Refusal>, Cause> {
    let index = place.copy(INDEX).await?;
    let clusters = cx.unwatched().cached().own::<Cluster>("");
    let clusters = clusters.filter_map("", |it| Some(it.metadata)).await?;
    let uid = cx.hub_identity().await?;
    let access = Access::to(cluster, Some(&uid), &clusters, EPOCH);
    let wrote_it = match index.as_ref().filter(|it| it.writer.uid.is_none()) {
        Some(index) => {
            let own = clusters.iter().find(|it| meta::name(it) == cluster);
            migrate::wrote(cx, place, index, own).await?
        }
        None => false,
    };
    Ok(access.check(claimed, index.as_ref(), || wrote_it).err())
}
