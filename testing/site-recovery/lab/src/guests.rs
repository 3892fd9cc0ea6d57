//! The guests: what runs inside the VMs of all clusters, and the watch over the first safety
//! invariant, that no VM ever runs in two places.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::guest::{self, Disk, Ledger};

/// All guests of the lab.
#[derive(Clone, Default)]
pub struct Guests(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    running: BTreeMap<Place, Guest>,
    violations: Vec<String>,
    ledger: Ledger,
    /// By VM.
    shutdown_times: BTreeMap<String, Duration>,
}

/// Where a guest runs: cluster, then VM as `namespace/name`.
type Place = (String, String);

struct Guest {
    uid: String,
    node: String,
    stop: CancellationToken,
    task: JoinHandle<()>,
    started: Instant,
    asked_to_shut_down: Option<Instant>,
    /// One for each replicated disk.
    halt_probes: Vec<Box<dyn Fn() -> bool + Send>>,
}

impl Guest {
    /// A paused guest does not run.
    fn is_halted(&self) -> bool {
        self.halt_probes.iter().any(|is_halted| is_halted())
    }
}

impl Guests {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What the guests wrote.
    pub fn ledger(&self) -> Ledger {
        self.lock().ledger.clone()
    }

    /// Breaches of "never on two clusters at once" so far.
    pub fn violations(&self) -> Vec<String> {
        self.lock().violations.clone()
    }

    /// Clusters on which a VM runs now.
    pub fn places(&self, vm: &str) -> Vec<String> {
        let inner = self.lock();
        inner
            .running
            .iter()
            .filter(|((_, name), guest)| name == vm && !guest.is_halted())
            .map(|((cluster, _), _)| cluster.clone())
            .collect()
    }

    /// Whether this very instance runs.
    pub fn runs(&self, cluster: &str, vm: &str, uid: &str) -> bool {
        let inner = self.lock();
        inner
            .running
            .get(&(cluster.into(), vm.into()))
            .is_some_and(|g| g.uid == uid)
    }

    /// How long ago a guest was powered on, if it runs.
    pub fn uptime(&self, cluster: &str, vm: &str) -> Option<Duration> {
        let inner = self.lock();
        let guest = inner.running.get(&(cluster.into(), vm.into()))?;
        Some(guest.started.elapsed())
    }

    /// Powers a guest on.
    pub fn start(
        &self,
        cluster: &str,
        node: &str,
        vm: &str,
        uid: &str,
        disks: Vec<(String, Disk)>,
        every: Duration,
    ) {
        let mut inner = self.lock();
        let elsewhere: Vec<_> = inner
            .running
            .iter()
            .filter(|((c, name), guest)| name == vm && c != cluster && !guest.is_halted())
            .map(|((c, _), _)| c.clone())
            .collect();
        for other in elsewhere {
            inner.violations.push(format!(
                "{vm} was started on {cluster} while it ran on {other}"
            ));
        }
        let probe = |(_, disk): &(String, Disk)| match disk {
            Disk::Replicated(device) => Some(device.halt_probe()),
            _ => None,
        };
        let halt_probes = disks.iter().filter_map(probe).collect();
        let stop = CancellationToken::new();
        let (name, ledger, token) = (vm.to_string(), inner.ledger.clone(), stop.clone());
        let task =
            tokio::spawn(async move { guest::run(&name, disks, every, ledger, token).await });
        let guest = Guest {
            uid: uid.into(),
            node: node.into(),
            stop,
            task,
            started: Instant::now(),
            asked_to_shut_down: None,
            halt_probes,
        };
        let before = inner.running.insert((cluster.into(), vm.into()), guest);
        if let Some(before) = before {
            // Nobody would ever stop it, and its disks would stay open.
            before.task.abort();
        }
    }

    /// Sets how long the guest of a VM takes to shut down, on any cluster. With `Duration::MAX` it ignores the request.
    pub fn set_shutdown_time(&self, vm: &str, time: Duration) {
        self.lock().shutdown_times.insert(vm.into(), time);
    }

    pub(crate) fn shutdown_time(&self, vm: &str) -> Option<Duration> {
        self.lock().shutdown_times.get(vm).copied()
    }

    /// Presses a guest's power button, and returns how long ago that was first done.
    pub(crate) fn ask_to_shut_down(&self, cluster: &str, vm: &str) -> Duration {
        let mut inner = self.lock();
        let guest = inner.running.get_mut(&(cluster.into(), vm.into()));
        guest.map_or(Duration::ZERO, |guest| {
            guest
                .asked_to_shut_down
                .get_or_insert_with(Instant::now)
                .elapsed()
        })
    }

    /// Shuts a guest down and waits until its disks are closed.
    pub async fn stop(&self, cluster: &str, vm: &str) {
        let place = (cluster.to_string(), vm.to_string());
        let taken = {
            let mut inner = self.lock();
            inner.running.get_mut(&place).map(|guest| {
                guest.stop.cancel();
                std::mem::replace(&mut guest.task, tokio::spawn(async {}))
            })
        };
        let Some(task) = taken else { return };
        if let Err(error) = task.await
            && error.is_panic()
        {
            tracing::error!(%vm, %cluster, "the guest panicked");
        }
        self.lock().running.remove(&place);
    }

    /// The node lost power: its guests are gone at once.
    pub fn kill_on(&self, cluster: &str, node: &str) {
        let mut inner = self.lock();
        inner.running.retain(|(c, _), guest| {
            let dies = c == cluster && guest.node == node;
            if dies {
                guest.task.abort();
            }
            !dies
        });
    }
}
