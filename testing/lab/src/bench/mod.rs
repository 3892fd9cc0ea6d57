//! What the benchmarks of all engines use: counts of API writes, and the memory of processes.

pub mod apiserver;
pub mod cost;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_runtime::Clock;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::lab::{Lab, LabOptions};
use crate::profile::Profile;
use crate::servers::relay::Relay;
use crate::servers::temporary;
use crate::subprocesses::TempDir;
use crate::topology::CLUSTERS;

/// A position in every cluster's request log.
pub struct Marks([u64; 3]);

impl Marks {
    /// The current position.
    pub fn now(lab: &Lab) -> Self {
        Self(CLUSTERS.map(|cluster| lab.cluster(cluster).server.mark()))
    }

    /// The writes of all ServiceAccounts since then; see [`Self::writes_from`].
    pub fn writes(&self, lab: &Lab) -> BTreeMap<String, usize> {
        self.writes_from(lab, "")
    }

    /// The writes since then of the ServiceAccounts whose `<namespace>:<name>` has a prefix, by writer and resource.
    /// Leases and reviews do not count. A write that changes nothing does: a server before 1.21 stores it.
    pub fn writes_from(&self, lab: &Lab, prefix: &str) -> BTreeMap<String, usize> {
        let (user, mut counts) = (format!("system:serviceaccount:{prefix}"), BTreeMap::new());
        for (cluster, mark) in CLUSTERS.into_iter().zip(self.0) {
            for write in lab.cluster(cluster).server.writes_since(mark) {
                let exempt = write.resource == "leases" || write.resource.ends_with("reviews");
                if write.user.starts_with(&user) && !exempt {
                    let writer = if write.manager.is_empty() {
                        write.user_agent
                    } else {
                        write.manager
                    };
                    let what = format!(
                        "{writer}: {} {}/{}",
                        write.verb, write.resource, write.subresource
                    );
                    *counts.entry(what.trim_end_matches('/').into()).or_default() += 1;
                }
            }
        }
        counts
    }
}

/// Prints the number of writes for each of `count` things, in total and by writer.
pub fn print_writes(writes: &BTreeMap<String, usize>, count: usize, thing: &str) {
    let each = |writes: usize| writes as f64 / count as f64;
    println!(
        "  API writes per {thing}: {:.1}",
        each(writes.values().sum())
    );
    for (writer, writes) in writes {
        println!("{:>10.1}  {writer}", each(*writes));
    }
}

/// Options of a lab in real time that listens on ports, and the guard of its folder.
pub fn real_time() -> Result<(LabOptions, TempDir)> {
    let dir = TempDir(temporary()?);
    let options = LabOptions {
        clock: Clock::system(),
        dir: Some(dir.0.clone()),
        ..LabOptions::virtual_time(1)
    };
    Ok((options, dir))
}

/// Options of a benchmark's lab. The quick profile runs in real time, to show what computing takes. Production would take
/// hours, so it must run [`in_virtual_time`].
pub fn lab_options(profile: Profile) -> Result<(LabOptions, Option<TempDir>)> {
    if profile.is_quick() {
        return real_time().map(|(options, dir)| (options, Some(dir)));
    }
    let mut options = LabOptions::virtual_time(1).with_profile(profile);
    options.timings.guest_write = Duration::from_secs(5);
    Ok((options, None))
}

/// The conditions of a benchmark, for its first line.
pub fn conditions(profile: Profile) -> String {
    let time = if profile.is_quick() {
        "real"
    } else {
        "virtual"
    };
    format!("profile {profile}, in {time} time")
}

/// Runs it in a runtime of its own, on this thread alone.
pub fn in_virtual_time(what: impl Future<Output = Result<()>>) -> Result<()> {
    tokio::task::block_in_place(|| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build();
        runtime
            .context("starting a runtime for virtual time")?
            .block_on(what)
    })
}

/// Another URL for a server on this machine, at which everything that it says arrives so much later.
pub async fn delayed(url: &str, latency: Duration, end: CancellationToken) -> Result<String> {
    let (host, port) = url.rsplit_once(':').context("the URL has no port")?;
    let (listener, relay) = (TcpListener::bind("127.0.0.1:0").await?, Relay::default());
    let delayed = format!("{host}:{}", listener.local_addr()?.port());
    relay.set_latency(latency);
    tokio::spawn(relay.relay(listener, port.parse()?, end));
    Ok(delayed)
}

/// The path of `farshore-operator`, which a benchmark runs to measure each process alone.
pub fn operator_program(benchmark: &str) -> Result<PathBuf> {
    let own = std::env::current_exe().context("finding this program")?;
    let program = own.with_file_name("farshore-operator");
    ensure!(
        program.exists(),
        "{} is missing. Run: cargo xtask bench {benchmark}",
        program.display()
    );
    Ok(program)
}

/// The peak memory of a process in MiB, by its id or `self`.
pub fn peak_memory(process: &str) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|l| l.strip_prefix("VmHWM:"));
    let kib = line.and_then(|l| l.split_whitespace().next()?.parse::<u64>().ok());
    Ok(kib.context("/proc does not report the peak memory")? / 1024)
}

/// Prints the peak memory of each subprocess. Fails if one that should run has ended.
pub fn print_memory(lab: &Lab, clusters: &[&str]) -> Result<()> {
    for (process, cluster, id) in lab.processes.subprocesses().running() {
        if clusters.contains(&cluster.as_str()) {
            let mib = peak_memory(&id.to_string())
                .with_context(|| format!("{process} on {cluster} has ended"))?;
            println!("  peak memory of {process} on {cluster}: {mib} MiB");
        }
    }
    Ok(())
}
