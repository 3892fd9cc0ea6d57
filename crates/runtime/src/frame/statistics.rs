//! Counts and times the reconciles of a process, by kind.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use super::Result;
use crate::connection::lock;
use crate::metrics::{Counter, Figures, Histogram, labels};
use crate::reconcile::Requeue;

/// From a reconcile on cached reads up to the timeout, in seconds.
const BUCKETS: [f64; 9] = [0.005, 0.025, 0.1, 0.5, 1.0, 5.0, 15.0, 60.0, 300.0];

#[derive(Default)]
pub(super) struct Statistics(Mutex<BTreeMap<String, KindStatistics>>);

/// Clones share the values.
#[derive(Clone)]
pub(super) struct KindStatistics {
    reconciles: Counter,
    errors: Counter,
    seconds: Histogram,
}

impl KindStatistics {
    /// A conflict is no error: the next reconcile sees the other write.
    pub fn record(&self, result: &Result<Requeue>, took: Duration) {
        self.reconciles.inc();
        if result.as_ref().is_err_and(|error| !error.is_conflict()) {
            self.errors.inc();
        }
        self.seconds.observe(took.as_secs_f64());
    }
}

impl Statistics {
    /// From this call on the kind is exported, so that Prometheus sees its first error as a rise.
    pub fn of(&self, kind: &str) -> KindStatistics {
        let new = || KindStatistics {
            reconciles: Counter::default(),
            errors: Counter::default(),
            seconds: Histogram::new(BUCKETS),
        };
        lock(&self.0).entry(kind.into()).or_insert_with(new).clone()
    }

    pub fn export(&self, process: &str, figures: &mut Figures) {
        let kinds = lock(&self.0);
        let each = || {
            let all = kinds.iter();
            all.map(|(kind, of)| (labels([("process", process), ("kind", kind)]), of.clone()))
        };
        figures.add(
            "farshore_reconciles",
            "Reconciles that have ended",
            each().map(|(labels, of)| (labels, of.reconciles)),
        );
        figures.add(
            "farshore_reconcile_errors",
            "Reconciles that failed or timed out, without conflicts",
            each().map(|(labels, of)| (labels, of.errors)),
        );
        figures.add(
            "farshore_reconcile_duration_seconds",
            "Duration of a reconcile",
            each().map(|(labels, of)| (labels, of.seconds)),
        );
    }
}
