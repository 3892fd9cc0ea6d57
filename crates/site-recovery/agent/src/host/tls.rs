//! Finds out whether this node can replicate with TLS. It reads no key.

use std::fs;
use std::path::Path;
use std::time::Duration;

use farshore_site_recovery_core::drbd::tls::{CERTIFICATE_FOLDER, Daemon, Obstacle};
use tokio::time::Instant;

use super::Drbd;
use super::devices::entries;

/// Every resource of the node asks, and a check reads the name of every process.
const MAX_AGE: Duration = Duration::from_secs(5);

pub(super) type LastCheck = tokio::sync::Mutex<Option<(Instant, Option<Obstacle>)>>;

impl Drbd {
    pub(super) async fn tls_obstacle(&self) -> Option<Obstacle> {
        let mut last = self.last_tls_check.lock().await;
        if let Some((_, found)) = last.as_ref().filter(|(at, _)| at.elapsed() < MAX_AGE) {
            return found.clone();
        }
        let found = self.check_tls().await;
        *last = Some((Instant::now(), found.clone()));
        found
    }

    async fn check_tls(&self) -> Option<Obstacle> {
        let unknown = "of no known version";
        let module = self.module.version();
        if let Some(obstacle) = Obstacle::of_module(module.as_deref().unwrap_or(unknown)) {
            return Some(obstacle);
        }
        let printed = self.runner.run("tls", &["drbdadm", "--version"]).await;
        let printed = printed.unwrap_or_default();
        let tools = (printed.lines()).find_map(|line| line.strip_prefix("DRBDADM_VERSION="));
        if let Some(obstacle) = Obstacle::of_tools(tools.unwrap_or(unknown)) {
            return Some(obstacle);
        }
        let root = &self.options.root;
        if !root.join("sys/module/tls").exists()
            && let Err(error) = self.runner.run("modprobe", &["modprobe", "tls"]).await
        {
            return Some(Obstacle::Kernel(error.to_string()));
        }
        let folder = root.join("proc");
        let processes = entries(&folder).into_iter().map(|pid| folder.join(pid));
        Obstacle::of_daemons(&Vec::from_iter(processes.filter_map(|it| daemon(&it))))
    }
}

/// The agent's pod shares the node's process IDs, so it sees the files of any container's `tlshd`.
fn daemon(process: &Path) -> Option<Daemon> {
    if fs::read_to_string(process.join("comm")).ok()?.trim_end() != "tlshd" {
        return None;
    }
    let root = process.join("root");
    let folder = root.join(CERTIFICATE_FOLDER);
    let files = ["ca.crt", "tls.crt", "tls.key"];
    let daemon = if !folder.exists() {
        Daemon::Foreign
    } else if files.iter().all(|file| folder.join(file).exists()) {
        Daemon::Ready
    } else {
        Daemon::WithoutCertificate
    };
    // Each handshake has a process of its own, which may have ended meanwhile.
    root.exists().then_some(daemon)
}
