//! Executes the events of a schedule, each at its time, and ends all faults.

use std::time::Duration;

use farshore_lab::topology::CLUSTERS;
use futures::future::join_all;
use serde_json::Value;
use tokio::time::Instant;

use super::SiteRecoveryRun;
use crate::schedule::{Event, EventKind, Phase};

/// How long a node must be silent before it counts as lost, and some: nobody gives it up earlier.
const NODE_LOST_AFTER: Duration = Duration::from_secs(55);

impl SiteRecoveryRun<'_> {
    /// Everything of a part happens, each at its time, until all of it is over.
    pub(super) async fn run_phase(&self, part: &Phase, begun: Instant) {
        let each = part.events.iter().map(|event| self.run_event(event, begun));
        let end = tokio::time::sleep_until(begun + Duration::from_millis(part.ends_ms()));
        futures::future::join(join_all(each), end).await;
    }

    async fn run_event(&self, event: &Event, begun: Instant) {
        tokio::time::sleep_until(begun + Duration::from_millis(event.at_ms)).await;
        self.trace.event(&format!("{:?}", event.what));
        let lasts = tokio::time::sleep(Duration::from_millis(event.what.lasts_ms()));
        match &event.what {
            EventKind::Link { .. } => {
                self.lab.drbd.link(false);
                lasts.await;
                self.lab.drbd.link(true);
            }
            EventKind::Port { .. } => {
                let resources = self.checker.objects("east", "DRBDResource");
                let second = |r: &Value| r["spec"]["volumes"][1]["port"].as_u64()?.try_into().ok();
                let port: Option<u16> = resources.iter().find_map(second);
                self.lab.drbd.block_ports(port.map(|port| port..=port));
                lasts.await;
                self.lab.drbd.block_ports(None);
            }
            EventKind::Stagger { ms } => self.lab.drbd.stagger_timeouts(Duration::from_millis(*ms)),
            EventKind::Node { cluster, node, .. } => {
                let _ = self.lab.set_node(cluster, node, false).await;
                lasts.await;
                let _ = self.lab.set_node(cluster, node, true).await;
            }
            EventKind::Api { cluster, .. } => {
                self.lab.cluster(cluster).server.set_down(true);
                lasts.await;
                self.lab.cluster(cluster).server.set_down(false);
            }
            EventKind::Site { cluster, .. } => {
                let _ = self.lab.set_site(cluster, false).await;
                lasts.await;
                let _ = self.lab.set_site(cluster, true).await;
            }
            EventKind::Slow { cluster, ms, .. } => {
                let server = &self.lab.cluster(cluster).server;
                server.set_latency(Duration::from_millis(*ms));
                lasts.await;
                server.set_latency(Duration::ZERO);
            }
            EventKind::Kill { process, cluster } => {
                let image = format!("farshore/{process}");
                match cluster {
                    Some(cluster) => self.lab.processes.restart_on(&image, cluster),
                    None => self.lab.processes.restart(&image),
                };
            }
            EventKind::KillAtWrite {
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
            EventKind::Pause { group, .. } => {
                self.desire(group, "stopped").await;
                lasts.await;
                self.desire(group, "running").await;
            }
            EventKind::Rehearse { name, group, .. } => {
                self.test_failover(name, Some(group)).await;
                lasts.await;
                self.test_failover(name, None).await;
            }
            EventKind::FailOver { .. } | EventKind::Abort { .. } | EventKind::Delete { .. } => {
                self.ask(&event.what).await;
            }
            EventKind::Plug { group, .. } => {
                self.plug(group, true).await;
                lasts.await;
                self.plug(group, false).await;
            }
            EventKind::Grow { group } => self.grow_disk(group).await,
            EventKind::Suspend { group, .. } => {
                self.suspend(group, true).await;
                lasts.await;
                self.suspend(group, false).await;
            }
            EventKind::Refer { group } => self.refer(group).await,
            EventKind::GiveUp { cluster, node, .. } => {
                let _ = self.lab.set_node(cluster, node, false).await;
                tokio::time::sleep(NODE_LOST_AFTER).await;
                self.give_up(cluster, node).await;
                lasts.await;
                let _ = self.lab.set_node(cluster, node, true).await;
            }
            EventKind::Quota { cluster, group, .. } => {
                self.refuse_pods(cluster, group, true).await;
                lasts.await;
                self.refuse_pods(cluster, group, false).await;
            }
            EventKind::Drain { cluster, node, .. } => self.drain(cluster, node, lasts).await,
            EventKind::Task {
                group,
                cluster,
                task,
            } => self.run_task(group, cluster, *task).await,
            EventKind::RivalZone => self.rival().await,
            EventKind::Taint { cluster } => self.taint(cluster, true).await,
        }
        if event.what.lasts_ms() > 0 {
            self.trace.event(&format!("over: {:?}", event.what));
        }
    }

    /// Everything that is broken ends.
    pub(super) async fn end_faults(&self) {
        self.trace.event("all faults ended");
        self.lab.faults().set(0, &[]);
        self.lab.drbd.link(true);
        for cluster in CLUSTERS {
            let server = &self.lab.cluster(cluster).server;
            server.set_latency(Duration::ZERO);
            let _ = self.lab.set_site(cluster, true).await;
        }
    }

    /// Everything ends, and users take back what they did.
    pub(super) async fn heal(&self, drill: &Phase) {
        self.end_faults().await;
        for event in &drill.events {
            match &event.what {
                EventKind::Taint { cluster } => self.taint(cluster, false).await,
                EventKind::RivalZone => self.rival_gives_up().await,
                _ => {}
            }
        }
        for group in &self.checkpoint.groups {
            self.desire(&group.name, "running").await;
        }
    }
}
