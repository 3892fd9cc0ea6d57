//! Processes that outlive the command that starts them.

use std::fs::{self, File};
use std::process::Stdio;

use anyhow::Context;

use crate::layout::Cluster;
use crate::shell::{in_bed, quote, run};

/// Starts a program in the cluster's folder, logging to `<name>.log`. It is restarted when it ends, as a pod would be:
/// KubeVirt's programs rely on that.
pub fn start(cluster: Cluster, name: &str, command: &str) -> anyhow::Result<()> {
    let folder = cluster.folder();
    let log = File::options()
        .create(true)
        .append(true)
        .open(folder.join(format!("{name}.log")))?;
    let command = command.split_whitespace().collect::<Vec<_>>().join(" ");
    let child = in_bed("sh")
        .args(["-c", &format!("while :; do {command}; sleep 1; done")])
        .env("GOMAXPROCS", "1")
        .env("GOGC", "200")
        .current_dir(&folder)
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .with_context(|| format!("starting {name}"))?;
    let group = child.id().context("the shell ended at once")?;
    Ok(fs::write(
        folder.join(format!("{name}.pid")),
        format!("{group}\n"),
    )?)
}

/// Starts a program that survives the loss of every cluster, unless it runs. It logs to the hub's folder, and ends with
/// the network namespace.
pub fn start_independent(name: &str, command: &str) -> anyhow::Result<()> {
    let folder = Cluster::Hub.folder();
    let marker = folder.join(format!("{name}.independent"));
    if !marker.exists() {
        start(Cluster::Hub, name, command)?;
        fs::rename(folder.join(format!("{name}.pid")), marker)?;
    }
    Ok(())
}

/// Whether a program was started, and not killed since.
pub fn is_started(cluster: Cluster, name: &str) -> bool {
    cluster.folder().join(format!("{name}.pid")).exists()
}

/// Kills the processes whose names match a shell pattern, without warning, and waits until they are gone.
pub async fn kill(cluster: Cluster, pattern: &str) -> anyhow::Result<()> {
    let script = format!(
        "cd {} && groups=$(cat {pattern}.pid | paste -sd,) && rm {pattern}.pid
        while pkill -KILL --runstates R,S,D --pgroup \"$groups\"; do sleep 0.2; done",
        quote(&cluster.folder())
    );
    run(&cluster.folder(), &script).await.map(drop)
}
