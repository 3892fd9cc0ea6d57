//! Testudo's part of a running lab.

mod install;
mod nodes;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use farshore_lab::faults::Traffic;
use farshore_lab::lab::Plugin;
use farshore_lab::processes::{Processes, Program};
use farshore_lab::recording::Recording;
use farshore_lab::servers::Server;
use farshore_lab::simulators::apps::Apps;
use farshore_lab::simulators::exec::Kubelets;
use farshore_velero_sim::{S3, Switches, Velero};
use serde_json::Value;

use crate::{OPERATOR, Oracle};

/// Testudo's programs.
pub fn programs() -> [Program; 1] {
    programs_with(Kubelets::default())
}

fn programs_with(kubelets: Kubelets) -> [Program; 1] {
    [Program::new(OPERATOR, move |mut process, _| {
        let kubelets = kubelets.clone();
        let wrap = Arc::new(move |url: &str, client| kubelets.behind(client, url));
        process.connector = process.connector.wrapped(wrap);
        farshore_testudo::run(process)
    })]
}

/// What a Testudo lab is made of.
#[derive(Clone, Debug)]
pub struct Options {
    /// How Velero begins on both clusters.
    pub velero: Switches,
    /// Whether both clusters begin with Velero's namespace alone. Velero runs once somebody installs it.
    pub without_velero: bool,
    /// Whether the operator's chart is installed.
    pub operator: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            velero: Switches::default(),
            without_velero: false,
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
    /// Checks the invariants.
    pub oracle: Arc<Oracle>,
    /// Has the commands that the operator has run in pods, by the URL of their cluster.
    pub kubelets: Kubelets,
    sites: BTreeMap<&'static str, Site>,
    servers: BTreeMap<String, Server>,
    processes: Processes,
    kills: Mutex<Kills>,
    allows_forbidden: AtomicBool,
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
struct Kills {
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
        std::mem::replace(&mut *self.kills(), Kills { marks, deaths: 0 }).deaths
    }

    /// While `on`, a request that the operator may not make is no violation: for credentials that lack permissions.
    pub fn allow_forbidden(&self, on: bool) {
        self.allows_forbidden.store(on, Ordering::Relaxed);
    }

    fn kills(&self) -> MutexGuard<'_, Kills> {
        self.kills.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A request of the operator was answered.
    fn on_response(&self, traffic: &Traffic<'_>) {
        if traffic.route.is_from_other_than(&[OPERATOR]) {
            return;
        }
        let cluster = &traffic.route.to;
        let Some(server) = self.servers.get(cluster) else {
            return;
        };
        // Admission refuses a dry run with the same code.
        if traffic.outcome == "403"
            && !traffic.target.contains("dryRun=All")
            && !self.allows_forbidden.load(Ordering::Relaxed)
        {
            let path = traffic.target.split('?').next().unwrap_or_default();
            self.oracle.violated(format!(
                "the operator was forbidden to {} {path} on {cluster}",
                traffic.method
            ));
        }
        let mut kills = self.kills();
        let Some(mark) = kills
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
            kills.deaths += 1;
            self.processes.restart(OPERATOR);
        }
    }
}

impl Plugin for Testudo {
    fn record(&self, recording: &mut Recording) {
        recording.insert("system", "Testudo".into());
    }

    fn set_site(&self, cluster: &str, up: bool) {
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

    fn set_stores(&self, up: bool) -> anyhow::Result<()> {
        self.store.set_down(!up);
        Ok(())
    }

    fn restart(&self, process: &str) -> Option<Vec<String>> {
        let restart = match process {
            "velero" => Velero::restart_server,
            "node-agent" => Velero::restart_node_agents,
            _ => return None,
        };
        let mut places = Vec::new();
        for (name, site) in &self.sites {
            if site.powered.load(Ordering::Relaxed) {
                restart(&site.velero);
                places.push(name.to_string());
            }
        }
        Some(places)
    }
}
