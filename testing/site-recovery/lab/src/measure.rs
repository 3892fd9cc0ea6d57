//! Measures a failover: downtime, data loss and API writes.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_lab::bench::Marks;
use farshore_site_recovery_api::FailoverRequest;

use crate::user::{User, Vm};

/// Result of one failover for one VM.
#[derive(Clone, Debug)]
pub struct VmResult {
    /// `namespace/name`.
    pub vm: String,
    /// From the last acknowledged write on the source to the first on the target.
    pub downtime: Duration,
    /// Blocks acknowledged to the guest.
    pub acknowledged: u64,
    /// Of these, blocks that the target holds; a guest writes over its oldest ones.
    pub present: u64,
    /// Numbers of blocks that are missing, the first ten of each disk.
    pub missing: Vec<u64>,
}

impl VmResult {
    /// Whether the target holds everything that was acknowledged.
    pub fn is_complete(&self) -> bool {
        self.missing.is_empty() && self.present > 0
    }

    /// How many blocks are missing, in words.
    pub fn lost(&self) -> String {
        match self.missing.len() {
            few @ 0..10 => few.to_string(),
            _ => "10 or more".into(),
        }
    }
}

/// Result of one failover.
#[derive(Clone, Debug)]
pub struct FailoverResult {
    /// Where to.
    pub target: String,
    /// Each VM.
    pub vms: Vec<VmResult>,
    /// Seconds of the request, from lock to end.
    pub seconds: i64,
    /// API writes by processes of ours, leases aside, on all clusters.
    pub writes: usize,
    /// The same, by who wrote what.
    pub by_writer: BTreeMap<String, usize>,
}

/// Measures a failover of these VMs.
pub async fn measure(
    user: &User<'_>,
    target: &str,
    vms: &[Vm],
    failover: impl Future<Output = anyhow::Result<FailoverRequest>>,
) -> anyhow::Result<FailoverResult> {
    let (marks, begun) = (Marks::now(user.lab), tokio::time::Instant::now());
    let request = failover.await?;
    let by_writer = marks.writes(user.lab);
    let mut results = Vec::new();
    for vm in vms {
        user.vm_runs(target, vm).await?;
        let ledger = user.lab.guests.ledger();
        let downtime = farshore_lab::wait::eventually(
            &format!("first write of {} on {target}", vm.key()),
            || async {
                Ok(ledger
                    .gaps(&vm.key())
                    .iter()
                    .rev()
                    .find(|gap| gap.to > begun)
                    .map(|gap| gap.to - gap.from))
            },
        )
        .await?;
        let mut result = VmResult {
            vm: vm.key(),
            downtime,
            acknowledged: 0,
            present: 0,
            missing: Vec::new(),
        };
        for verdict in user.verify(target, vm).await?.into_values() {
            result.acknowledged += verdict.acknowledged;
            result.present += verdict.present;
            result.missing.extend(verdict.missing);
        }
        results.push(result);
    }
    let seconds = request
        .status
        .and_then(|s| s.duration_seconds)
        .unwrap_or_default();
    Ok(FailoverResult {
        target: target.into(),
        vms: results,
        seconds,
        writes: by_writer.values().sum(),
        by_writer,
    })
}
