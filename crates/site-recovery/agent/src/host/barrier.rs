//! Stops replication to several disks at one moment.
//!
//! Each disk has a connection of its own. Were they dropped one after the other, a write to the second could arrive
//! after one to the first had not. So one nftables transaction drops what comes in on all of them, and they are
//! disconnected behind it. The peer's writes wait meanwhile; whatever arrived before follows only writes that had.

use std::time::Duration;

use farshore_site_recovery_api::drbd::ReplicationState;
use farshore_site_recovery_core::drbd::model::ResourceState;
use futures::future::join_all;
use tokio::time::Instant;

use super::Drbd;
use super::store::Record;
use crate::kernel::KernelError;

/// After this the kernel lets packets pass again, also where the agent has died.
const LIFETIME: Duration = Duration::from_secs(30);

impl Drbd {
    pub(super) async fn disconnect_together(&self, names: Vec<String>) -> Result<(), KernelError> {
        self.part_together(names, true).await
    }

    /// The barrier is not required here: without it, the disks part as they would on a link that fails.
    pub(super) async fn drop_connections(&self, names: Vec<String>) -> Result<(), KernelError> {
        if names.len() > 1 && self.part_together(names.clone(), false).await.is_ok() {
            return Ok(());
        }
        for name in &names {
            let state = self.state(name).await?;
            self.part(&state, &["disconnect", "--force"]).await?;
        }
        Ok(())
    }

    async fn part_together(&self, names: Vec<String>, outdates: bool) -> Result<(), KernelError> {
        let records: Vec<Record> = names
            .iter()
            .map(|n| self.record(n))
            .collect::<Result<_, _>>()?;
        self.replicating(&names).await?;
        let Some(first) = records.first() else {
            return Ok(());
        };
        // One disk needs no force, unless a Primary in strict mode refuses.
        if names.len() == 1 && self.disconnect(names[0].clone()).await.is_ok() {
            return Ok(());
        }
        let table = format!("inet farshore_{}", first.local.port);
        let begun = Instant::now();
        self.runner
            .run(
                "nft",
                &["nft", &rules(&table, &first.peer.address, &records)],
            )
            .await?;
        let parted = self.part_all(&names).await;
        let in_time = begun.elapsed() < LIFETIME;
        let lifted = self
            .runner
            .run("nft", &["nft", &format!("delete table {table}")])
            .await;
        let parted = parted?;
        if outdates {
            for state in &parted {
                self.outdate(state).await?;
            }
        }
        if !in_time {
            return Err(KernelError::TimedOut {
                command: "drbdadm disconnect --force".into(),
            });
        }
        lifted.map(drop)
    }

    /// Gives the states from before.
    async fn part_all(&self, names: &[String]) -> Result<Vec<ResourceState>, KernelError> {
        // One that was lost just before the barrier is behind the others.
        let states = self.replicating(names).await?;
        // The peer's consent could not arrive.
        let parts = states
            .iter()
            .map(|s| self.part(s, &["disconnect", "--force"]));
        join_all(parts)
            .await
            .into_iter()
            .collect::<Result<(), _>>()?;
        Ok(states)
    }

    async fn replicating(&self, names: &[String]) -> Result<Vec<ResourceState>, KernelError> {
        let all = self.status().await?;
        let find = |name: &String| {
            let found = all
                .iter()
                .find(|s| s.name == *name && s.replication_state == ReplicationState::Established);
            found
                .cloned()
                .ok_or_else(|| KernelError::Other(format!("{name} is not connected")))
        };
        names.iter().map(find).collect()
    }
}

/// Either side may have called the other, so the port is at either end. A table that was left behind is replaced.
fn rules(table: &str, peer: &str, records: &[Record]) -> String {
    let family = if peer.contains(':') { "ip6" } else { "ip" };
    let ports: Vec<String> = records.iter().map(|r| r.local.port.to_string()).collect();
    [
        format!("add table {table}"),
        format!("delete table {table}"),
        format!("add table {table}"),
        format!(
            "add set {table} held {{ type inet_service; timeout {}s; }}",
            LIFETIME.as_secs()
        ),
        format!("add element {table} held {{ {} }}", ports.join(", ")),
        format!("add chain {table} input {{ type filter hook input priority 0; }}"),
        format!("add rule {table} input {family} saddr {peer} tcp dport @held drop"),
        format!("add rule {table} input {family} saddr {peer} tcp sport @held drop"),
    ]
    .join("; ")
}
