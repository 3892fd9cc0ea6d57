//! What a lab has for Testudo: Velero on east and west, an object store, the operator on the hub, and an oracle.

mod app;
pub mod bench;
pub mod demo;
mod install;
mod oracle;
mod story;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use farshore_api::testudo::meta::{IMAGE as OPERATOR, NAMESPACE};
use farshore_velero_sim::{S3, Switches, Velero};
use serde_json::Value;

use crate::engine::Server;
use crate::faults::Traffic;
use crate::processes::Processes;
use crate::sim::apps::Apps;
pub use app::App;
pub use oracle::Oracle;
pub use story::{User, state_of};

/// The workload clusters.
pub const SITES: [&str; 2] = ["east", "west"];
/// The bucket of the StorageRepository `lab`.
pub const BUCKET: &str = "testudo";
/// The file in a lab's folder that holds [`Testudo::registration`].
pub const REGISTRATION: &str = "testudo.yaml";

/// What a Testudo lab is made of.
#[derive(Clone, Debug)]
pub struct Options {
    /// How Velero begins on both clusters.
    pub velero: Switches,
    /// Whether the operator's chart is installed.
    pub operator: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            velero: Switches::default(),
            operator: true,
        }
    }
}

/// Testudo's part of a running lab.
pub struct Testudo {
    /// The object store.
    pub store: S3,
    /// Its URL.
    pub endpoint: String,
    /// Manifests for the hub that only the lab can write: both Clusters, the StorageRepository, and their Secrets.
    pub registration: Vec<Value>,
    /// The judge.
    pub oracle: Arc<Oracle>,
    sites: BTreeMap<&'static str, Site>,
    servers: BTreeMap<String, Server>,
    processes: Processes,
    killing: Mutex<Killing>,
}

/// One workload cluster.
pub struct Site {
    /// Its Velero.
    pub velero: Velero,
    /// Its nodes.
    pub apps: Arc<Apps>,
    powered: AtomicBool,
}

#[derive(Default)]
struct Killing {
    /// How far each server's request log was read; empty while the operator is left alone.
    marks: BTreeMap<String, u64>,
    deaths: usize,
}

impl Testudo {
    /// `east` or `west`.
    pub fn site(&self, cluster: &str) -> &Site {
        &self.sites[cluster]
    }

    /// While `on`, the operator dies at each write that changes anything, before it reads the answer, and is started
    /// again. So one lab passes through every state that a crash can leave. Returns the deaths since the last call.
    ///
    /// Leases, events and the probe of Velero's version are spared: each new life may write them. So are real API
    /// servers, whose log does not tell whether a write changed anything.
    pub fn kill_at_each_write(&self, on: bool) -> usize {
        let servers = self
            .servers
            .iter()
            .filter(|(_, server)| on && server.embedded().is_some());
        let marks = servers
            .map(|(name, server)| (name.clone(), server.mark()))
            .collect();
        std::mem::replace(&mut *self.killing(), Killing { marks, deaths: 0 }).deaths
    }

    fn killing(&self) -> MutexGuard<'_, Killing> {
        self.killing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A request of the operator was answered.
    fn hear(&self, traffic: &Traffic<'_>) {
        let cluster = &traffic.route.to;
        let Some(server) = self.servers.get(cluster) else {
            return;
        };
        if traffic.outcome == "403" {
            let path = traffic.target.split('?').next().unwrap_or_default();
            self.oracle.violated(format!(
                "the operator was forbidden to {} {path} on {cluster}",
                traffic.method
            ));
        }
        let mut killing = self.killing();
        let Some(mark) = killing
            .marks
            .get_mut(cluster)
            .filter(|_| traffic.method != "GET")
        else {
            return;
        };
        let mut writes = server.writes_since(std::mem::replace(mark, server.mark()));
        writes.retain(|write| write.changed && write.user.starts_with("system:serviceaccount:"));
        if writes.iter().any(|w| {
            !matches!(
                w.resource.as_str(),
                "leases" | "events" | "serverstatusrequests"
            )
        }) {
            killing.deaths += 1;
            self.processes.restart(OPERATOR);
        }
    }

    /// A site loses its power, or gets it back.
    pub(crate) fn set_site(&self, cluster: &str, up: bool) {
        let Some(site) = self.sites.get(cluster) else {
            return;
        };
        site.powered.store(up, Ordering::Relaxed);
        if up {
            site.velero.start();
        } else {
            site.velero.stop();
        }
    }

    /// Restarts a part of Velero on each site that has power, and returns these.
    pub(crate) fn restart(&self, part: fn(&Velero)) -> Vec<&'static str> {
        let powered = self
            .sites
            .iter()
            .filter(|(_, site)| site.powered.load(Ordering::Relaxed));
        powered
            .map(|(name, site)| {
                part(&site.velero);
                *name
            })
            .collect()
    }
}
