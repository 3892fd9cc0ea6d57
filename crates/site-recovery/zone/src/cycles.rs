//! Which zones are being reconciled.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use farshore_runtime::frame::lock;

/// The namespaces whose zone is in a cycle. Its status at the end would conflict with a count written meanwhile.
#[derive(Default)]
pub struct Cycles(Mutex<BTreeMap<String, Arc<()>>>);

impl Cycles {
    /// The cycle lasts until the result is dropped.
    pub fn begin(&self, namespace: &str) -> Arc<()> {
        lock(&self.0).entry(namespace.into()).or_default().clone()
    }

    pub fn runs(&self, namespace: &str) -> bool {
        let mut all = lock(&self.0);
        all.retain(|_, cycle| Arc::strong_count(cycle) > 1);
        all.contains_key(namespace)
    }
}
