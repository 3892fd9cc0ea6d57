//! The invariants of the story. The checker sees each commit and each request as it happens.

pub mod data;
mod old_hub;
mod one_hub;
mod order;
mod split_brain;
pub mod tools;
mod true_result;

use std::collections::{BTreeMap, BTreeSet};

use farshore_lab::faults::Traffic;
use farshore_lab::objects::is_deleting;
use farshore_plan_lab::workloads::{GROUP, SHOP};
use farshore_simulation::invariant;
use farshore_simulation::model::{Model, key, number, text};
use farshore_simulation::outcome::Broken;
use serde_json::Value;

use crate::network::Connection;
use crate::schedule::Phase;
use crate::{BILLING, VM};

/// Kinds that change often, and that no rule reads.
const IGNORED: [&str; 4] = ["Lease", "Event", "Node", "Pod"];

/// What has happened so far.
#[derive(Default)]
pub struct Checker {
    /// The newest state of each object.
    pub model: Model,
    /// The part of the story.
    pub phase: Phase,
    /// Whether the VM has written on east what west does not have.
    pub has_diverged: bool,
    /// Whether the user has agreed to discard the VM's writes on east.
    pub may_discard_disks: bool,
    /// Whether the user has agreed to overwrite the application's volumes on east.
    pub may_discard_volumes: bool,
    lost: BTreeSet<Connection>,
    /// Whether the old hub has reached east while it could not learn of the new one from west.
    was_managed_alone: bool,
    /// Sites that became primary while the link was lost, and still are. KubeVirt may start the VM there much later.
    promoted_apart: BTreeSet<String>,
    /// When a site got the new hub's claim, by site and engine.
    claimed: BTreeMap<(String, old_hub::Engine), f64>,
    /// The hub that has last written each record.
    writers: BTreeMap<String, String>,
    /// Whether `pgctl recover` has begun to write.
    is_recovered: bool,
}

/// One commit.
struct Change<'a> {
    cluster: &'a str,
    kind: &'a str,
    /// Null if it is new.
    before: &'a Value,
    /// Null if it is gone.
    after: &'a Value,
    /// The one of them that is not null.
    object: &'a Value,
}

impl Change<'_> {
    /// How it changes a workload's role, or starts or stops one.
    fn effect(&self) -> Option<Effect> {
        let is_on = |object: &Value| match self.kind {
            "DRBDResource" => object["spec"]["role"] == "Primary",
            "VolumeReplicationGroup" => object["spec"]["replicationState"] == "primary",
            "VirtualMachineInstance" => {
                !object.is_null() && object["metadata"]["deletionTimestamp"].is_null()
            }
            "Deployment" | "StatefulSet" => number(object, "/spec/replicas") > 0,
            _ => false,
        };
        let namespace = text(self.object, "/metadata/namespace");
        let (before, after) = (is_on(self.before), is_on(self.after));
        ([GROUP, SHOP, BILLING].contains(&namespace) && before != after).then_some(match after {
            true => Effect::Start,
            false => Effect::Stop,
        })
    }
}

impl std::fmt::Display for Change<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {} on {}", self.kind, key(self.object), self.cluster)
    }
}

/// A promotion counts as a start, and a demotion as a stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    Start,
    Stop,
}

impl Checker {
    /// What is lost now.
    pub fn lost(&self) -> &BTreeSet<Connection> {
        &self.lost
    }

    /// Takes in what is lost from now on.
    pub fn set_lost(&mut self, lost: BTreeSet<Connection>) {
        use Connection::{EastPower, HubPower, HubToEast, HubToWest};
        let needed = [HubPower, EastPower, HubToEast];
        self.was_managed_alone |=
            lost.contains(&HubToWest) && !needed.iter().any(|one| lost.contains(one));
        self.lost = lost;
    }

    /// Checks a commit. `now` is in seconds.
    pub fn changed(
        &mut self,
        now: f64,
        cluster: &str,
        object: &Value,
        deleted: bool,
    ) -> Result<(), Broken> {
        let kind = text(object, "/kind");
        if IGNORED.contains(&kind) {
            return Ok(());
        }
        let before = self.model.keep(cluster, object, deleted);
        let change = Change {
            cluster,
            kind,
            before: &before.unwrap_or_default(),
            after: if deleted { &Value::Null } else { object },
            object,
        };
        self.note_claim(now, &change);
        self.note_role(&change);
        self.recover_disturbs_nothing(&change)?;
        self.results_are_true(&change)?;
        self.check_order(&change)?;
        self.nothing_is_discarded(&change)
    }

    /// Checks a request that was answered.
    pub fn requested(&mut self, now: f64, traffic: &Traffic<'_>) -> Result<(), Broken> {
        let is_write = traffic.method != "GET" && !traffic.target.contains("dryRun=");
        if !is_write || !traffic.outcome.starts_with('2') {
            return Ok(());
        }
        self.stored(traffic)?;
        self.old_hub_is_refused(now, traffic)
    }

    /// East is not judged: the new hub rightly demotes it as soon as it has its credential, and the old hub may still
    /// manage it.
    fn recover_disturbs_nothing(&self, change: &Change<'_>) -> Result<(), Broken> {
        let is_judged =
            matches!(self.phase, Phase::Recover | Phase::Rejoin) && change.cluster == "west";
        let effect = change.effect().filter(|_| is_judged);
        invariant!(
            effect.is_none(),
            "recover-disturbs-nothing",
            "{change} was started, stopped, promoted or demoted during pgctl recover"
        );
        Ok(())
    }

    /// The Deployments and StatefulSets of a namespace.
    fn workloads(&self, site: &str, namespace: &str) -> impl Iterator<Item = &Value> {
        let all = ["Deployment", "StatefulSet"].map(|kind| self.model.all(site, kind));
        let all = all.into_iter().flatten();
        all.filter(move |one| one["metadata"]["namespace"] == namespace)
    }

    /// Whether the workload of a namespace runs on a site.
    fn runs(&self, site: &str, namespace: &str) -> bool {
        if namespace == GROUP {
            let instance = self.get(site, "VirtualMachineInstance", VM);
            return instance["status"]["phase"] == "Running" && !is_deleting(instance);
        }
        let mut all = self.workloads(site, namespace).peekable();
        all.peek().is_some() && all.all(|one| number(one, "/status/readyReplicas") > 0)
    }

    /// An object, or null.
    pub fn get(&self, cluster: &str, kind: &str, key: &str) -> &Value {
        self.model.get(cluster, kind, key).unwrap_or(&Value::Null)
    }
}
