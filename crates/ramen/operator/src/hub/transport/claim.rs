//! The epoch of the newest hub that a cluster has seen. An older hub sends nothing there.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use farshore_common::hub::Stored;
use farshore_common::{Cause, CauseKind, Seen};
use farshore_ramen_api::DRCluster;
use farshore_ramen_api::hub_copy::{SLOT, epoch};
use farshore_ramen_core::superseded::{Shown, Superseded};
use farshore_runtime::frame::{Frame, lock};
use tokio::time::Instant;

use super::{ClusterLink, RemoteObject, Transport, direct, ocm};
use crate::Result;

/// How long a cluster is used before its epoch is read again: so long a newer hub can go unnoticed.
const TRUSTED_FOR: Duration = Duration::from_secs(5);

/// What each cluster has last shown, and when.
#[derive(Default)]
pub(in crate::hub) struct Claims(Mutex<BTreeMap<String, (Shown, Instant)>>);

impl Claims {
    /// Whether one of these clusters is known to have a newer hub. It asks none of them: one may be lost.
    pub async fn newer_hub(&self, frame: &Frame, sites: &[String]) -> Result<Option<Superseded>> {
        let clusters = frame.cached().own::<DRCluster>("");
        let all = clusters
            .wake_on(&["/metadata/annotations"])
            .list("")
            .await?;
        let has_claim = lock(&self.0).values().any(|(shown, _)| shown.claimed > 0);
        let uid = match has_claim {
            true => Some(frame.hub_identity().await?),
            false => None,
        };
        let (shown, nothing) = (lock(&self.0), Shown::default());
        Ok(sites.iter().find_map(|site| {
            let shown = shown.get(site).map_or(&nothing, |(shown, _)| shown);
            Superseded::of(site, shown, uid.as_deref(), &all)
        }))
    }
}

impl ClusterLink<'_> {
    /// Reads the cluster's epoch for [`Claims::newer_hub`]. The DRCluster's status would not do: a hub that returns
    /// resumes its actions before that is written.
    pub async fn read_claim(&self) -> Result<(), Cause> {
        let config = RemoteObject::config(self.cluster);
        let read = lock(&self.claims.0).get(self.cluster).map(|(_, at)| *at);
        let shown = match self.transport {
            Transport::Ocm => ocm::last_shown(self, &config).await?,
            Transport::Direct if read.is_some_and(|at| at.elapsed() < TRUSTED_FOR) => return Ok(()),
            Transport::Direct => {
                let frame = self.frame.live().unwatched();
                let link = ClusterLink {
                    frame: &frame,
                    ..*self
                };
                let configs = direct::objects(&link, &config).await;
                match configs.look(&config.name).await {
                    Seen::Present(config) => config,
                    Seen::Unknown(why) if why.kind != CauseKind::Forbidden => return Err(why),
                    // The DRCluster names the permission that its credential lacks.
                    Seen::Absent | Seen::Unknown(_) => Default::default(),
                }
            }
        };
        let (claimed, mut claims) = (epoch(&shown), lock(&self.claims.0));
        let known = claims
            .remove(self.cluster)
            .and_then(|(shown, _)| shown.copy);
        // To unpack the copy for each write would cost too much, and only a writer that has caught up with the claim matters.
        let copy = known.filter(|it| it.writer.epoch >= claimed).or_else(|| {
            let Stored { writer, .. } = SLOT.read((claimed > 0).then_some(&shown)?)?;
            Some(Stored {
                writer,
                ..Stored::default()
            })
        });
        claims.insert(
            self.cluster.into(),
            (Shown { claimed, copy }, Instant::now()),
        );
        Ok(())
    }

    /// Fails if the cluster has a newer hub.
    pub(super) async fn may_write(&self) -> Result<()> {
        Box::pin(self.read_claim()).await?;
        let own = [self.cluster.to_owned()];
        match self.claims.newer_hub(self.frame, &own).await? {
            Some(newer) => Err(newer.cause().into()),
            None => Ok(()),
        }
    }
}
