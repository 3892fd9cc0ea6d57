//! The oracle: checks what Ramen does against every change on the three clusters and against the records in the array. It shares no
//! code with the operators.

mod deadlines;
mod feed;
mod hub;
mod obstacles;
mod ownership;
mod site;
mod test_failover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use deadlines::History;
use farshore_lab::lab::Lab;
use farshore_lab::objects::{name_of, namespace_of};
use farshore_lab::topology::CLUSTERS;
use farshore_ramen_api::meta::{CLUSTER_IMAGE, HUB_IMAGE};
use farshore_velero_sim::S3;
use hub::Control;
pub use ownership::marks;
use serde_json::{Value, json};

use super::simulators::{Seen, key};
use super::{Array, DRPC, PV, PVC, SNAPSHOT, SNAPSHOT_CONTENT, VGR, VRG, VRG_TEST};

const WORK: &str = "ManifestWork";

/// Checks the invariants of a Ramen lab.
pub struct Oracle(Mutex<State>);

struct State {
    array: Array,
    /// The object store of each site.
    stores: BTreeMap<&'static str, S3>,
    /// The keys in them that another tool wrote.
    foreign_keys: BTreeSet<(&'static str, String)>,
    /// By `namespace/name` of each DRPC.
    histories: BTreeMap<String, History>,
    /// Whether changes come in their true order across clusters. Watches of real servers keep it within one only.
    ordered: bool,
    /// The cluster that has the hub. Its DRPCs and placements are kept under the name `hub`.
    hub: &'static str,
    clusters: BTreeMap<&'static str, Seen>,
    /// Each DRPC, by the namespace and name of its VRGs.
    controls: BTreeMap<(String, String), Control>,
    /// The key of `controls` for the namespace and name of each placement.
    placements: BTreeMap<(String, String), (String, String)>,
    /// VRGs, by cluster, namespace and name, that have reported Primary since they were last asked to be.
    primaries: BTreeSet<(&'static str, String, String)>,
    /// The origin of the data on which each claim last ran.
    handles: BTreeMap<(String, String), String>,
    /// How many of the array's starts were checked.
    starts: usize,
    compared: usize,
    violations: BTreeSet<String>,
}

/// One change of one object. What is not there is `null`.
struct Commit<'a> {
    cluster: &'static str,
    before: &'a Value,
    after: &'a Value,
}

impl Commit<'_> {
    /// Whether something has become true of an object that is there.
    fn began(&self, holds: impl Fn(&Value) -> bool) -> bool {
        !self.after.is_null() && holds(self.after) && (self.before.is_null() || !holds(self.before))
    }

    /// Its last state.
    fn object(&self) -> &Value {
        if self.after.is_null() {
            self.before
        } else {
            self.after
        }
    }
}

impl Oracle {
    /// Begins to watch a lab.
    pub(super) fn start(lab: &Lab, array: Array, stores: BTreeMap<&'static str, S3>) -> Arc<Self> {
        let oracle = Arc::new(Self(Mutex::new(State {
            array,
            stores,
            foreign_keys: BTreeSet::new(),
            histories: BTreeMap::new(),
            ordered: lab.cluster("hub").server.embedded().is_some(),
            hub: "hub",
            clusters: CLUSTERS.map(|name| (name, Seen::default())).into(),
            controls: BTreeMap::new(),
            placements: BTreeMap::new(),
            primaries: BTreeSet::new(),
            handles: BTreeMap::new(),
            starts: 0,
            compared: 0,
            violations: BTreeSet::new(),
        })));
        feed::start(lab, &oracle);
        let listener = oracle.clone();
        lab.faults().listen(move |traffic| {
            if traffic.outcome == "403"
                && !traffic
                    .route
                    .is_from_other_than(&[HUB_IMAGE, CLUSTER_IMAGE])
                && CLUSTERS.contains(&traffic.route.to.as_str())
            {
                let path = traffic.target.split('?').next().unwrap_or_default();
                let how = format!(
                    "{} was forbidden to {} {path}",
                    traffic.route, traffic.method
                );
                listener.state().violations.insert(how);
            }
        });
        oracle
    }

    /// Takes in the objects that a lab was resumed with. Violations so far are dropped: it knew nothing of what led to them.
    pub(crate) fn catch_up(&self, lab: &Lab) -> anyhow::Result<()> {
        let resumed = lab.record_if_resumed()?;
        // Each kind comes after those that it is checked against.
        let kinds = [
            "Namespace",
            PV,
            PVC,
            "Pod",
            "VolumeAttachment",
            VGR,
            VRG,
            VRG_TEST,
            SNAPSHOT,
            SNAPSHOT_CONTENT,
            DRPC,
            "PlacementDecision",
        ];
        for (cluster, kind, object) in resumed.iter().flat_map(|state| state.objects_of(&kinds)) {
            self.see(cluster, kind, object, false);
            self.take_violations();
        }
        Ok(())
    }

    /// Starts are checked first, by what was asked when they happened.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state_before(Duration::ZERO)
    }

    /// Leaves out the starts that are younger than `lag`, if the changes come from watches.
    fn state_before(&self, lag: Duration) -> MutexGuard<'_, State> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let lag = if state.ordered { Duration::ZERO } else { lag };
        state.check_starts(lag);
        state.check_foreign_keys();
        let torn = state.array.take_torn_uses();
        state.violations.extend(torn);
        state
    }

    /// How many times the records that an application found after a move were compared with those that it had written.
    pub fn compared(&self) -> usize {
        self.state().compared
    }

    /// The violations, a sentence each.
    pub fn violations(&self) -> Vec<String> {
        self.state().violations.iter().cloned().collect()
    }

    /// The same, and they are forgotten: for a test that violates an invariant on purpose.
    pub fn take_violations(&self) -> Vec<String> {
        std::mem::take(&mut self.state().violations)
            .into_iter()
            .collect()
    }

    pub(crate) fn move_hub(&self, cluster: &'static str) {
        self.state().move_hub(cluster);
    }

    pub(crate) fn see(
        &self,
        mut cluster: &'static str,
        kind: &'static str,
        object: &Value,
        gone: bool,
    ) {
        // The decision that led to a start may still be held back.
        let state = &mut *self.state_before(feed::HUB_HOLD);
        if feed::HUB.contains(&kind) {
            // Earlier than the watch that makes GitOps follow.
            if state.hub == "hub" {
                state.move_hub(cluster);
            }
            if cluster != state.hub {
                return;
            }
            cluster = "hub";
        }
        let key = key(kind, namespace_of(object), name_of(object));
        let after = if gone { Value::Null } else { slim(object) };
        let before = state
            .clusters
            .entry(cluster)
            .or_default()
            .0
            .remove(&key)
            .unwrap_or_default();
        let commit = &Commit {
            cluster,
            before: &before,
            after: &after,
        };
        let mut broken = match kind {
            DRPC => state.control(commit),
            "PlacementDecision" | "PlacementRule" => state.decision(kind, commit),
            VRG => state.group(commit),
            VGR => state.replication(commit),
            PVC => state.claim(commit),
            PV => state.volume(commit),
            _ => Vec::new(),
        };
        broken.extend(state.ownership(kind, commit));
        broken.extend(state.test_failover(kind, commit));
        let subject = |how| format!("{kind} {}/{} on {cluster} {how}", key.1, key.2);
        state.violations.extend(broken.into_iter().map(subject));
        if !gone {
            state
                .clusters
                .entry(cluster)
                .or_default()
                .0
                .insert(key, after);
        }
    }
}

impl State {
    fn move_hub(&mut self, cluster: &'static str) {
        if std::mem::replace(&mut self.hub, cluster) != cluster {
            self.clusters.insert("hub", Seen::default());
        }
    }

    /// An application finds its own volume, with all that it wrote after a Relocate and all that was replicated after a Failover.
    fn check_starts(&mut self, lag: Duration) {
        let starts = self.array.starts(self.starts).into_iter();
        for start in starts.take_while(|start| start.at.elapsed() >= lag) {
            self.starts += 1;
            let (namespace, claim) = (&start.namespace, &start.claim);
            let own = self
                .handles
                .insert((namespace.clone(), claim.clone()), start.origin.clone());
            let control = self.controls.values().find(|control| {
                control.placement == start.app
                    && control.namespaces.contains(namespace)
                    && !control.deleting
            });
            let (Some(own), Some(action)) = (own, control.and_then(|c| c.placed_by.as_deref()))
            else {
                continue;
            };
            self.compared += 1;
            let (owed, which) = match action {
                "Relocate" => (&start.acknowledged, "acknowledged"),
                _ => (&start.replicated, "replicated"),
            };
            let said = format!(
                "after a {action} the application started on {namespace}/{claim} on {}",
                start.site
            );
            let missing = owed.missing_in(&start.found);
            if own != start.origin {
                self.violations.insert(format!(
                    "{said} with the volume {} in place of its own, {own}",
                    start.origin
                ));
            } else if missing > 0 {
                self.violations.insert(format!(
                    "{said} without {missing} of {} {which} records",
                    owed.count()
                ));
            }
        }
    }
}

/// An object without what no rule reads and is large.
fn slim(object: &Value) -> Value {
    let fields = [
        "name",
        "namespace",
        "generation",
        "labels",
        "annotations",
        "finalizers",
        "deletionTimestamp",
    ];
    let metadata = Value::from_iter(fields.map(|field| (field, object["metadata"][field].clone())));
    json!({ "metadata": metadata, "spec": object["spec"], "status": object["status"] })
}

/// Whether a condition is true, and of the object as it is now.
fn is_freshly_true(object: &Value, kind: &str) -> bool {
    let condition = farshore_lab::objects::condition(object, kind);
    condition["status"] == "True"
        && condition["observedGeneration"] == object["metadata"]["generation"]
}
