//! A real API server in a lab: a control plane behind a relay.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::Context;
use farshore_apiserver::LogEntry;
use farshore_runtime::Clock;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::control_plane::{self, Assets, ControlPlane};
use super::relay::Relay;
use super::{audit, pool};
use crate::platform::Platform;
use crate::pod_network::Proxy;
use crate::topology::first_block;

/// One running control plane with its road. Dropping it ends both.
pub struct RealServer {
    relay: Relay,
    proxy: Proxy,
    /// Where clients connect: the relay.
    port: u16,
    authority: String,
    admin: String,
    simulators: String,
    pod_creator: String,
    log: PathBuf,
    /// Where the audit log stood when this began.
    begun: u64,
    plane: Mutex<Option<ControlPlane>>,
}

impl RealServer {
    /// Starts the control planes of these clusters side by side and returns when all are ready. With
    /// a folder they keep their files there; without one they may have served an earlier lab of this
    /// process, and are as new but for the definitions that it left. OpenShift's are always new: its policy
    /// controller would not notice that the store was reset.
    pub async fn start_all(
        clusters: &[&str],
        platform: Platform,
        dir: Option<&Path>,
        clock: &Clock,
        shutdown: &CancellationToken,
    ) -> anyhow::Result<Vec<Self>> {
        let assets = Assets::find(platform)?;
        let starts = clusters.iter().map(|name| {
            let assets = &assets;
            async move {
                let plane = match dir {
                    Some(dir) => {
                        let dir = dir.join("kube").join(name);
                        // A lab that was killed could not clean up.
                        let _ = std::fs::remove_dir_all(&dir);
                        ControlPlane::start(assets, dir, clock).await?
                    }
                    None if platform == Platform::OpenShift => {
                        ControlPlane::start(assets, control_plane::temporary()?, clock).await?
                    }
                    None => match pool::take() {
                        Some(plane) => plane,
                        None => {
                            let mut plane =
                                ControlPlane::start(assets, control_plane::temporary()?, clock)
                                    .await?;
                            plane.remember().await?;
                            plane
                        }
                    },
                };
                plane.add_policies(assets, first_block(name)).await?;
                Self::on(plane, shutdown).await
            }
        });
        let context = |result: anyhow::Result<Self>, name: &&str| {
            result.with_context(|| format!("starting the control plane of {name}"))
        };
        let all = futures::future::join_all(starts).await;
        all.into_iter()
            .zip(clusters)
            .map(|(result, name)| context(result, name))
            .collect()
    }

    /// Opens the road to a control plane.
    async fn on(plane: ControlPlane, shutdown: &CancellationToken) -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")
            .await
            .context("opening a loopback port")?;
        let relay = Relay::default();
        let port = listener.local_addr()?.port();
        tokio::spawn(relay.clone().relay(listener, plane.port, shutdown.clone()));
        let log = plane.audit_log();
        let proxy = Proxy::listen(&plane.egress(), shutdown.clone())?;
        Ok(Self {
            relay,
            proxy,
            port,
            authority: plane.authority.clone(),
            admin: plane.admin.clone(),
            simulators: plane.simulators.clone(),
            pod_creator: plane.pod_creator.clone(),
            begun: length(&log),
            log,
            plane: Mutex::new(Some(plane)),
        })
    }

    /// The switch on the road of all clients.
    pub fn relay(&self) -> &Relay {
        &self.relay
    }

    /// Its way to Services.
    pub fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    /// URL for clients.
    pub fn url(&self) -> String {
        format!("https://127.0.0.1:{}", self.port)
    }

    /// PEM of the authority that signed the server's certificate.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// Token of the administrator.
    pub fn admin_token(&self) -> &str {
        &self.admin
    }

    /// Token of the simulators, an administrator of another name.
    pub fn simulators_token(&self) -> &str {
        &self.simulators
    }

    /// The simulators' token without an administrator's permissions.
    pub fn pod_creator_token(&self) -> &str {
        &self.pod_creator
    }

    /// The position that the audit log has reached.
    pub fn audit_mark(&self) -> u64 {
        length(&self.log)
    }

    /// What the audit log holds since a position.
    pub fn audit_since(&self, mark: u64) -> Vec<LogEntry> {
        let log = std::fs::read(&self.log).unwrap_or_default();
        audit::read(&String::from_utf8_lossy(&log), mark.max(self.begun))
    }

    /// Ids of its processes.
    pub fn processes(&self) -> Vec<u32> {
        self.plane()
            .as_ref()
            .map(ControlPlane::processes)
            .unwrap_or_default()
    }

    /// Takes the server away from its clients for good. A control plane that can be made new is kept
    /// for the next lab, unless a test failed on it; others end.
    pub fn stop(&self) {
        self.relay.set_down(true);
        let plane = self.plane().take();
        if let Some(plane) = plane.filter(|p| p.is_remembered() && !std::thread::panicking()) {
            pool::put(plane);
        }
    }

    fn plane(&self) -> MutexGuard<'_, Option<ControlPlane>> {
        self.plane.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn length(log: &Path) -> u64 {
    std::fs::metadata(log).map_or(0, |m| m.len())
}

impl Drop for RealServer {
    fn drop(&mut self) {
        self.stop();
    }
}
