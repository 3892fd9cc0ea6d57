//! The log of a run: every request of our processes, every change on every cluster, and every action and fault, in order.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use farshore_apiserver::Commit;
use farshore_lab::faults::Traffic;
use farshore_lab::lab::Lab;
use farshore_lab::topology::CLUSTERS;
use serde_json::Value;
use tokio::time::Instant;

/// Kinds, and JSON pointers to the fields that the log shows of them. Both are separated by spaces.
pub type Fields = &'static [(&'static str, &'static str)];

const COMMON_FIELDS: Fields = &[
    ("Lease", "/spec/holderIdentity"),
    ("Event", "/reason /note"),
];

/// A log; clones share it.
#[derive(Clone)]
pub struct Trace {
    begun: Instant,
    fields: Fields,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Trace {
    /// An empty log whose times count from now.
    pub fn new(fields: Fields) -> Self {
        Self {
            fields,
            begun: Instant::now(),
            lines: Arc::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<String>> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Virtual time since the beginning, in seconds.
    pub fn seconds(&self) -> f64 {
        self.begun.elapsed().as_secs_f64()
    }

    fn push(&self, text: &str) {
        let line = format!("{:>11.4} {text}", self.seconds());
        self.lock().push(line);
    }

    /// Logs an action or a fault of the simulation.
    pub fn event(&self, what: &str) {
        self.push(&format!("*** {what}"));
    }

    /// From now on logs the requests and the changes of a lab, and passes each change on to `check`.
    pub fn observe(
        &self,
        lab: &Lab,
        check: impl Fn(&str, &Commit<'_>) + Clone + Send + Sync + 'static,
    ) {
        for cluster in CLUSTERS {
            let (trace, check, server) = (
                self.clone(),
                check.clone(),
                lab.cluster(cluster).server.embedded(),
            );
            server
                .expect("a simulation has embedded servers")
                .observe(move |commit| {
                    trace.changed(cluster, commit);
                    check(cluster, commit);
                });
        }
        let trace = self.clone();
        lab.faults().listen(move |traffic| trace.request(traffic));
    }

    fn request(&self, traffic: &Traffic<'_>) {
        let Traffic {
            route,
            method,
            target,
            outcome,
        } = traffic;
        self.push(&format!("    {route} {method} {target} {outcome}"));
    }

    fn changed(&self, cluster: &str, commit: &Commit<'_>) {
        let object = commit.object;
        let mut hasher = DefaultHasher::new();
        serde_json::to_vec(object)
            .unwrap_or_default()
            .hash(&mut hasher);
        let how = match (commit.deleted, commit.previous) {
            (true, _) => "deleted",
            (_, None) => "created",
            _ => "changed",
        };
        let text = |at: &str| object.pointer(at).and_then(Value::as_str).unwrap_or("");
        self.push(&format!(
            "  + {cluster} {how} {} {}/{} at {} #{:016x}{}",
            text("/kind"),
            text("/metadata/namespace"),
            text("/metadata/name"),
            commit.revision,
            hasher.finish(),
            digest(self.fields, object),
        ));
    }

    /// All lines.
    pub fn lines(&self) -> Vec<String> {
        self.lock().clone()
    }
}

impl Default for Trace {
    fn default() -> Self {
        Self::new(&[])
    }
}

/// The hash of a log.
pub fn hash(lines: &[String]) -> u64 {
    let mut hasher = DefaultHasher::new();
    lines.hash(&mut hasher);
    hasher.finish()
}

/// The fields of an object that the log shows.
fn digest(kinds: Fields, object: &Value) -> String {
    let mut kinds = kinds.iter().chain(COMMON_FIELDS);
    let fields = kinds.find(|(kinds, _)| kinds.split(' ').any(|kind| object["kind"] == kind));
    let fields = fields.map_or("", |(_, fields)| fields);
    let values: Vec<String> = fields
        .split_whitespace()
        .filter_map(|at| match object.pointer(at)? {
            Value::String(text) => Some(text.clone()),
            other => Some(other.to_string()),
        })
        .collect();
    if values.is_empty() {
        String::new()
    } else {
        format!(" [{}]", values.join(", "))
    }
}

/// The lines worth reading: actions, faults, and the changes that contain one of `key_changes`.
pub fn summary<'a>(lines: &'a [String], key_changes: &[&str]) -> Vec<&'a String> {
    let is_key =
        |line: &str| line.contains("   + ") && key_changes.iter().any(|key| line.contains(key));
    lines
        .iter()
        .filter(|line| line.contains(" *** ") || is_key(line))
        .collect()
}

/// Time of a line in milliseconds, and the rest.
pub fn split(line: &str) -> Option<(u64, &str)> {
    let (time, what) = line.trim_start().split_once(' ')?;
    let seconds: f64 = time.parse().ok()?;
    Some(((seconds * 1000.0) as u64, what))
}

/// The process and cluster of a line that logs a write: `tsr-manager@hub -> east PATCH …`.
pub fn writer(line: &str) -> Option<(String, String)> {
    let (from, asked) = line.trim_start().split_once(" -> ")?;
    let (process, cluster) = from.split_once('@')?;
    let method = asked.split(' ').nth(1)?;
    let reads = ["GET", "HEAD", "OPTIONS"].contains(&method);
    (!reads).then(|| (process.into(), cluster.into()))
}
