//! What happens to a world, each thing at its time, and how everything is mended.

use std::time::Duration;

use farshore_lab::lab::CLUSTERS;
use futures::future::join_all;
use tokio::time::Instant;

use super::World;
use crate::schedule::{Event, Part, What};

/// How long a node must be silent before it counts as lost, and some: nobody gives it up earlier.
const TOLD_LOST: Duration = Duration::from_secs(55);

impl World<'_> {
    /// Everything of a part happens, each at its time, until all of it is over.
    pub(super) async fn suffer(&self, part: &Part, begun: Instant) {
        let each = part.events.iter().map(|event| self.happen(event, begun));
        let end = tokio::time::sleep_until(begun + Duration::from_millis(part.ends_ms()));
        futures::future::join(join_all(each), end).await;
    }

    async fn happen(&self, event: &Event, begun: Instant) {
        tokio::time::sleep_until(begun + Duration::from_millis(event.at_ms)).await;
        self.trace.did(&format!("{:?}", event.what));
        let lasts = tokio::time::sleep(Duration::from_millis(event.what.lasts_ms()));
        match &event.what {
            What::Link { .. } => {
                self.lab.world.link(false);
                lasts.await;
                self.lab.world.link(true);
            }
            What::Node { cluster, node, .. } => {
                let _ = self.lab.set_node(cluster, node, false).await;
                lasts.await;
                let _ = self.lab.set_node(cluster, node, true).await;
            }
            What::Api { cluster, .. } => {
                self.lab.cluster(cluster).server.set_down(true);
                lasts.await;
                self.lab.cluster(cluster).server.set_down(false);
            }
            What::Site { cluster, .. } => {
                let _ = self.lab.set_site(cluster, false).await;
                lasts.await;
                let _ = self.lab.set_site(cluster, true).await;
            }
            What::Slow { cluster, ms, .. } => {
                let server = &self.lab.cluster(cluster).server;
                server.set_latency(Duration::from_millis(*ms));
                lasts.await;
                server.set_latency(Duration::ZERO);
            }
            What::Kill { process, cluster } => {
                let image = format!("farshore/{process}");
                match cluster {
                    Some(cluster) => self.lab.processes.restart_on(&image, cluster),
                    None => self.lab.processes.restart(&image),
                };
            }
            What::KillAtWrite {
                process,
                cluster,
                write,
                moment,
            } => {
                let image = format!("farshore/{process}");
                self.lab
                    .processes
                    .kill_at_write(&image, cluster.as_deref(), *write, *moment);
            }
            What::Pause { group, .. } => {
                self.desire(group, "stopped").await;
                lasts.await;
                self.desire(group, "running").await;
            }
            What::Rehearse { name, group, .. } => {
                self.rehearse(name, Some(group)).await;
                lasts.await;
                self.rehearse(name, None).await;
            }
            What::FailOver { .. } | What::Abort { .. } | What::Delete { .. } => {
                self.ask(&event.what).await;
            }
            What::Plug { group, .. } => {
                self.plug(group, true).await;
                lasts.await;
                self.plug(group, false).await;
            }
            What::Grow { group } => self.grow_disk(group).await,
            What::Suspend { group, .. } => {
                self.suspend(group, true).await;
                lasts.await;
                self.suspend(group, false).await;
            }
            What::Refer { group } => self.refer(group).await,
            What::GiveUp { cluster, node, .. } => {
                let _ = self.lab.set_node(cluster, node, false).await;
                tokio::time::sleep(TOLD_LOST).await;
                self.give_up(cluster, node).await;
                lasts.await;
                let _ = self.lab.set_node(cluster, node, true).await;
            }
            What::RivalZone => self.rival().await,
            What::Taint { cluster } => self.taint(cluster, true).await,
        }
        if event.what.lasts_ms() > 0 {
            self.trace.did(&format!("over: {:?}", event.what));
        }
    }

    /// Everything that is broken is mended.
    pub(super) async fn mend(&self) {
        self.trace.did("everything is mended");
        self.lab.faults().set(0, &[]);
        self.lab.world.link(true);
        for cluster in CLUSTERS {
            let server = &self.lab.cluster(cluster).server;
            server.set_latency(Duration::ZERO);
            let _ = self.lab.set_site(cluster, true).await;
        }
    }

    /// Everything is mended, and people take back what they did.
    pub(super) async fn heal(&self, drill: &Part) {
        self.mend().await;
        for event in &drill.events {
            match &event.what {
                What::Taint { cluster } => self.taint(cluster, false).await,
                What::RivalZone => self.rival_gives_up().await,
                _ => {}
            }
        }
        for group in &self.stem.groups {
            self.desire(&group.name, "running").await;
        }
    }
}
