//! The states at which the power can be cut. Each is named by its cluster and kind, and counted: `west.DRBDResource.2`.

use std::collections::BTreeMap;

use farshore_lab::objects::{items, name_of, text};
use farshore_simulation::model::Model;
use farshore_simulation::steps::REACHED;
use farshore_simulation::trace::{Fields, Trace};
use serde_json::Value;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::Instant;

use super::workloads::SECOND_VM;

/// The state before the first action.
pub const START: &str = "start.1";

/// An object enters a state when it is created or deleted, and when one of these fields changes.
#[rustfmt::skip]
const WATCHED: Fields = &[
    ("FailoverRequest DisasterOperation DisasterDrill DataSync ResourceSync", "/status/state /status/currentStep"),
    ("RecoveryRun TestFailover VirtualMachineInstance Backup Restore PodVolumeRestore", "/status/phase /spec/paused"),
    ("ProtectionRequest", "/metadata/generation /status/phase"),
    ("ProtectionGroup", "/metadata/generation /status/witness/state"),
    ("DRBDResource", "/metadata/generation /status/role /status/connectionState /status/diskState"),
    ("VolumeSnapshot", "/status/readyToUse"),
    ("PersistentVolumeClaim", "/metadata/uid"),
    ("DisasterInstance", "/status/fsmState /status/primaryCluster /status/standbyLock"),
    ("Deployment StatefulSet", "/spec/replicas"),
    ("DRPlacementControl", "/status/phase /status/progression"),
    ("VolumeReplicationGroup", "/spec/replicationState /status/state"),
];

fn state_of(object: &Value) -> Option<Vec<Value>> {
    let is_listed = |kinds: &str| kinds.split(' ').any(|kind| object["kind"] == kind);
    let (_, fields) = WATCHED.iter().find(|(kinds, _)| is_listed(kinds))?;
    let values = fields.split(' ').map(|at| object.pointer(at).cloned());
    let mut state = Vec::from_iter(values.map(Option::unwrap_or_default));
    // Only its conditions show a verification, a move or a change of disks.
    if object["kind"] == "ProtectionRequest" {
        state.extend(items(&object["status"]["conditions"]).map(|it| it["reason"].clone()));
    }
    Some(state)
}

/// What has been committed on the clusters.
pub struct States {
    pub model: Model,
    /// When an object last entered a state.
    pub changed: Instant,
    trace: Trace,
    /// How often each name was reached.
    counts: BTreeMap<String, u32>,
    /// None outside of the activity.
    reached: Option<UnboundedSender<String>>,
}

impl States {
    pub fn new(trace: Trace) -> Self {
        Self {
            model: Model::default(),
            changed: Instant::now(),
            trace,
            counts: BTreeMap::new(),
            reached: None,
        }
    }

    /// Returns the states of the activity, from [`START`] on, as they are reached.
    pub fn begin(&mut self) -> UnboundedReceiver<String> {
        let (sender, receiver) = unbounded_channel();
        self.reached = Some(sender);
        self.reach("start");
        receiver
    }

    pub fn end(&mut self) {
        self.reached = None;
    }

    pub fn reach(&mut self, name: &str) {
        let Some(reached) = &self.reached else {
            return;
        };
        let count = self.counts.entry(name.into()).or_default();
        *count += 1;
        let state = format!("{name}.{count}");
        self.trace.event(&format!("{REACHED}{state}"));
        let _ = reached.send(state);
    }

    pub fn commit(&mut self, cluster: &str, object: &Value, deleted: bool) {
        let before = self.model.keep(cluster, object, deleted);
        let Some(state) = state_of(object) else {
            return;
        };
        if !deleted && before.as_ref().and_then(state_of) == Some(state) {
            return;
        }
        self.changed = Instant::now();
        // It would only repeat the states of the first.
        if !name_of(object).contains(SECOND_VM) {
            self.reach(&format!("{cluster}.{}", text(&object["kind"])));
        }
    }
}
