//! The agent's part of the witness that needs no API server: it times the hold-down, and pauses isolated guests.

use std::collections::BTreeMap;
use std::sync::Mutex;

use farshore_runtime::frame::lock;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::witness::{WitnessOrder, WitnessReport};
use farshore_site_recovery_core::drbd::model::ResourceState;
use farshore_site_recovery_core::drbd::node::Applied;
use farshore_site_recovery_core::drbd::node::witness::{Pauses, TermWatch};
use tokio::time::Instant;

use crate::context::Agent;
use crate::memory::{Key, key};

/// The watch of each resource that has had an order.
#[derive(Default)]
pub(crate) struct Terms(Mutex<BTreeMap<Key, Entry>>);

struct Entry {
    uid: Option<String>,
    watch: TermWatch,
    looked_at: Instant,
}

impl Entry {
    fn look(&mut self, kernel: &[ResourceState]) {
        let now = Instant::now();
        self.watch.look(kernel, now - self.looked_at);
        self.looked_at = now;
    }
}

impl Terms {
    /// Shows the kernel's state and the order to the watch of one resource, and gives its report.
    pub fn report(
        &self,
        resource: &DRBDResource,
        order: Option<&WitnessOrder>,
        kernel: &[ResourceState],
        applied: &BTreeMap<String, Applied>,
    ) -> Option<WitnessReport> {
        let (mut all, key) = (lock(&self.0), key(resource));
        let known = all
            .remove(&key)
            .filter(|it| it.uid == resource.metadata.uid);
        let order = order?;
        let mut entry = known.unwrap_or_else(|| Entry {
            uid: resource.metadata.uid.clone(),
            watch: TermWatch::default(),
            looked_at: Instant::now(),
        });
        entry.watch.follow(resource, order, kernel, applied);
        entry.look(kernel);
        let report = entry.watch.report();
        all.insert(key, entry);
        report
    }

    pub fn forget(&self, key: &Key) {
        lock(&self.0).remove(key);
    }

    /// Shows the kernel's state to all watches, and returns the resources whose report has changed.
    fn look(&self, kernel: &[ResourceState]) -> Vec<Key> {
        let mut changed = Vec::new();
        for (key, entry) in lock(&self.0).iter_mut() {
            let before = entry.watch.report();
            entry.look(kernel);
            if entry.watch.report() != before {
                changed.push(key.clone());
            }
        }
        changed
    }
}

/// Follows every state of the kernel.
pub(crate) struct Guard {
    pauses: Pauses,
    looked_at: Instant,
    /// Whether the last signals could not be sent.
    has_failed: bool,
}

impl Guard {
    pub fn new() -> Self {
        Self {
            pauses: Pauses::default(),
            looked_at: Instant::now(),
            has_failed: false,
        }
    }

    /// Whether it needs a look although nothing changes.
    pub fn is_counting(&self, agent: &Agent) -> bool {
        let watches = lock(&agent.memory.terms.0);
        self.has_failed
            || self.pauses.is_counting()
            || watches.values().any(|it| it.watch.is_counting())
    }

    /// `None` is a kernel that cannot be read.
    pub async fn look(&mut self, agent: &Agent, kernel: Option<&[ResourceState]>) {
        for (namespace, name) in agent.memory.terms.look(kernel.unwrap_or_default()) {
            agent.wake("DRBDResource", &namespace, &name);
        }
        let Some(kernel) = kernel else { return };
        let (now, mut next) = (Instant::now(), self.pauses.clone());
        let has_orders = !lock(&agent.memory.terms.0).is_empty();
        if let Some(change) = next.look(kernel, has_orders, now - self.looked_at)
            && let Err(error) = agent
                .kernel
                .pause_writers(&change.paused, &change.resumed)
                .await
        {
            tracing::error!(%error, "cannot pause or resume the guests of suspended disks");
            self.has_failed = true;
            return;
        }
        (self.pauses, self.looked_at, self.has_failed) = (next, now, false);
    }
}
