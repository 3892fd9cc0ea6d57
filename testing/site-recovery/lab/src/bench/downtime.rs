//! The downtime of each VM, as watches of the instances show it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use farshore_lab::objects::{condition, is_deleting, name_of};
use farshore_lab::wait::TIMEOUT;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use serde_json::Value;
use tokio::time::{Instant, timeout};

use crate::lab::SiteRecoveryLab;

const INSTANCE: &str = "VirtualMachineInstance";

/// What the watches report of one VM.
enum Change {
    Stops(String),
    Runs(String),
}

/// The instances of a failover.
pub(super) struct Instances {
    changes: BoxStream<'static, Change>,
    count: usize,
}

impl Instances {
    /// Without a source, the VMs are down already.
    pub fn watch(lab: &SiteRecoveryLab, source: Option<&str>, target: &str, count: usize) -> Self {
        let changes = |cluster| lab.objects(cluster, INSTANCE, "").changes();
        let stops = stream::iter(source.map(changes)).flatten().filter_map(
            async |(instance, gone): (Value, bool)| {
                (gone || is_deleting(&instance)).then(|| Change::Stops(name_of(&instance).into()))
            },
        );
        let runs = changes(target).filter_map(async |(instance, _): (Value, bool)| {
            (condition(&instance, "Ready")["status"] == "True")
                .then(|| Change::Runs(name_of(&instance).into()))
        });
        Self {
            changes: stream::select(stops, runs).boxed(),
            count,
        }
    }

    /// Runs the failover, and returns the downtimes in ascending order: from the order to stop until the VM runs again.
    pub async fn during<T>(
        mut self,
        failover: impl Future<Output = Result<T>>,
    ) -> Result<Vec<Duration>> {
        let start = Instant::now();
        let (mut stopped, mut down) = (BTreeMap::new(), BTreeMap::new());
        let watch = async {
            while down.len() < self.count {
                match timeout(TIMEOUT, self.changes.next())
                    .await
                    .ok()
                    .flatten()
                    .context("not every VM runs on the target")?
                {
                    Change::Stops(vm) => {
                        stopped.entry(vm).or_insert_with(Instant::now);
                    }
                    Change::Runs(vm) => {
                        let since = *stopped.get(&vm).unwrap_or(&start);
                        down.entry(vm).or_insert_with(|| since.elapsed());
                    }
                }
            }
            Ok(())
        };
        futures::try_join!(failover, watch)?;
        let mut all = Vec::from_iter(down.into_values());
        all.sort();
        Ok(all)
    }
}
