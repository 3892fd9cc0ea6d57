//! What a piece of work costs: time, API requests, and the processor time of each process.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::peak_memory;
use crate::faults::short;
use crate::lab::Lab;
use crate::topology::CLUSTERS;

/// The process that holds the embedded API servers and the simulators. The programs inside it are reported apart.
const LAB: &str = "lab";
/// An embedded server keeps only its newest requests, so they are counted this often.
const COUNT_EVERY: Duration = Duration::from_millis(500);

/// The requests are those of all ServiceAccounts, without watches and Leases.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Cost {
    /// From the beginning to the end.
    pub seconds: f64,
    /// Reads and writes.
    pub requests: usize,
    /// Writes, events among them.
    pub writes: usize,
    /// The requests by account, verb and resource.
    pub by_kind: BTreeMap<String, usize>,
    /// By process, summed over its instances. Empty in virtual time.
    pub cpu_seconds: BTreeMap<String, f64>,
}

impl Cost {
    /// Measures `work`.
    pub async fn of<T>(lab: &Lab, work: impl Future<Output = Result<T>>) -> Result<(Self, T)> {
        let (mut cost, before, start) = (Self::default(), cpu_seconds(lab), Instant::now());
        let mut marks = CLUSTERS.map(|cluster| lab.cluster(cluster).server.mark());
        let is_embedded = lab.cluster("hub").server.embedded().is_some();
        let mut work = Box::pin(work);
        let result = loop {
            tokio::select! {
                biased;
                result = &mut work => break result?,
                () = sleep(COUNT_EVERY), if is_embedded => cost.count(lab, &mut marks),
            }
        };
        cost.seconds = start.elapsed().as_secs_f64();
        cost.count(lab, &mut marks);
        for ((process, id), seconds) in cpu_seconds(lab) {
            let earlier = before.get(&(process.clone(), id)).unwrap_or(&0.0);
            *cost.cpu_seconds.entry(process).or_default() += seconds - earlier;
        }
        Ok((cost, result))
    }

    /// The reads of the accounts whose names begin so.
    pub fn reads_of(&self, account: &str) -> usize {
        let is_read = |kind: &str| kind.contains(": get ") || kind.contains(": list ");
        let all = self.by_kind.iter();
        let own = all.filter(|(kind, _)| kind.starts_with(account) && is_read(kind));
        own.map(|(_, count)| count).sum()
    }

    fn count(&mut self, lab: &Lab, marks: &mut [u64; 3]) {
        for (cluster, mark) in CLUSTERS.into_iter().zip(marks) {
            for request in lab.cluster(cluster).server.requests_since(*mark) {
                *mark = request.index + 1;
                let account = request.user.strip_prefix("system:serviceaccount:");
                // kube-controller-manager has its accounts there.
                let Some(account) = account.filter(|account| !account.starts_with("kube-system:"))
                else {
                    continue;
                };
                if request.verb == "watch" || request.resource == "leases" {
                    continue;
                }
                let is_write = request.is_write() && !request.resource.ends_with("reviews");
                self.requests += 1;
                self.writes += usize::from(is_write);
                let name = account.rsplit(':').next().unwrap_or(account);
                let kind = format!(
                    "{name}: {} {}/{}",
                    request.verb, request.resource, request.subresource
                );
                *self
                    .by_kind
                    .entry(kind.trim_end_matches('/').into())
                    .or_default() += 1;
            }
        }
    }
}

/// Name and ID of the lab's process and of each subprocess.
fn processes(lab: &Lab) -> impl Iterator<Item = (String, u32)> {
    let running = lab.processes.subprocesses().running().into_iter();
    let own = running.map(|(image, _, id)| (short(&image).to_owned(), id));
    own.chain((!lab.clock.is_virtual()).then(|| (LAB.into(), std::process::id())))
}

/// Of the processes that still run.
fn cpu_seconds(lab: &Lab) -> BTreeMap<(String, u32), f64> {
    let of = |id: u32| {
        let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        // User and system time are the 12th and 13th fields after the name, in hundredths of a second.
        let ticks = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
        ticks
            .map(|ticks| ticks.parse::<f64>().ok())
            .sum::<Option<f64>>()
    };
    let each = processes(lab).filter_map(|(name, id)| Some(((name, id), of(id)? / 100.0)));
    let (mut all, own) = (BTreeMap::from_iter(each), std::process::id());
    for program in lab.processes.programs() {
        let seconds = program.processor_time().as_secs_f64();
        if let Some(of_lab) = all.get_mut(&(LAB.into(), own)).filter(|_| seconds > 0.0) {
            *of_lab -= seconds;
            all.insert((short(program.image).into(), own), seconds);
        }
    }
    all
}

/// Raises each entry of `peaks` to the peak memory, in MiB, of the largest running process of that name.
pub fn note_peaks(lab: &Lab, peaks: &mut BTreeMap<String, u64>) -> Result<()> {
    let is_running =
        |(_, id): &(String, u32)| std::fs::exists(format!("/proc/{id}")).unwrap_or(false);
    for (name, id) in processes(lab).filter(is_running) {
        let mib = peak_memory(&id.to_string()).with_context(|| format!("measuring {name}"))?;
        let peak = peaks.entry(name).or_default();
        *peak = mib.max(*peak);
    }
    Ok(())
}
