//! What the agent has seen of each DRBDResource in a witness's term.

use std::collections::BTreeMap;
use std::sync::Mutex;

use farshore_common::meta;
use farshore_runtime::frame::lock;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::witness::WitnessReport;
use farshore_site_recovery_core::drbd::model::ResourceState;
use farshore_site_recovery_core::drbd::node::Applied;
use farshore_site_recovery_core::drbd::node::witness::TermWatch;
use tokio::time::Instant;

/// A namespace and a name.
type Key = (String, String);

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
        kernel: &[ResourceState],
        applied: &BTreeMap<String, Applied>,
    ) -> Option<WitnessReport> {
        let (namespace, name) = meta::namespace_and_name(&resource.metadata);
        let (mut all, key) = (lock(&self.0), (namespace.into(), name.into()));
        let known = all
            .remove(&key)
            .filter(|it| it.uid == resource.metadata.uid);
        let order = resource.spec.witness.as_ref()?;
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

    pub fn is_empty(&self) -> bool {
        lock(&self.0).is_empty()
    }

    /// Whether a hold-down runs.
    pub fn is_counting(&self) -> bool {
        lock(&self.0).values().any(|it| it.watch.is_counting())
    }

    /// Shows the kernel's state to all watches, and returns the resources whose report has changed.
    pub fn look(&self, kernel: &[ResourceState]) -> Vec<Key> {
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
