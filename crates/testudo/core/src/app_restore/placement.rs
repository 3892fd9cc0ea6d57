//! Where volumes bind on a standby. A PVC that waits for its first consumer binds where the trafficless pod runs, and a
//! local or zonal volume stays there. So that pod is placed as the application's would be. Any other runs anywhere, so that
//! a node which the standby lacks keeps no data away.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::object::{
    self, annotation, find, is_owned_by, items, label, name, namespace, phase, text,
};
use farshore_common::projection::{Node, PodSpec};
use farshore_testudo_api::app_restore::{AppRestoreSpec, reason};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::plan::{digest, mapped, mapped_class};
use super::{Pass, Plan, Target};
use crate::kinds::{DAEMON_SET, PERSISTENT_VOLUME_CLAIM as CLAIM, POD};
use crate::readiness::Fault;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
/// Label of the trafficless pods that mount PVCs, and prefix of those that stand in for the application's.
const MARKER: &str = "testudo.softcdata.com/peer";
/// How long the first data restore waits for the first resource restore.
const WORKLOAD_WAIT: Duration = Duration::from_mins(1);

/// A pod of the backup whose trafficless pod mounts PVCs.
pub(super) struct Carrier<'a> {
    pod: &'a Value,
    /// Its namespace on the target.
    namespace: &'a str,
    /// Its workload there, which has passed the user's modifier rules.
    workload: Option<&'a Value>,
    claims: Vec<&'a str>,
    /// Whether one of them binds where it runs.
    binds: bool,
    /// The nodes that reach its bound volumes, if those restrict it.
    reach: Option<Vec<&'a Node>>,
}

/// The pods of a plan that mount PVCs.
pub(super) fn carriers<'a>(
    spec: &'a AppRestoreSpec,
    plan: &'a Plan,
    target: &'a Target,
) -> Vec<Carrier<'a>> {
    let carrier = |pod: &'a Value| {
        let there = mapped(&spec.template, namespace(pod));
        let volumes = plan.volumes_through(pod, there).into_iter();
        let claims: Vec<&str> = volumes.map(|v| v.pvc.as_str()).collect();
        let binds = claims.iter().any(|claim| {
            let class = match find(&target.claims, there, claim) {
                Some(live) if phase(live) == "Bound" => return false,
                Some(live) => live.spec.storage_class_name.as_deref(),
                None => find(plan.contents.of(CLAIM), namespace(pod), claim)
                    .and_then(|saved| mapped_class(spec, saved)),
            };
            waits_for_consumer(target, class)
        });
        let restrictions: Vec<_> = (claims.iter())
            .filter_map(|claim| find(&target.claims, there, claim))
            .filter_map(|live| find(&target.volumes, "", &live.spec.volume_name))
            .filter_map(|volume| volume.spec.node_affinity.required.as_ref())
            .map(|required| &required.node_selector_terms)
            .collect();
        let reaches = |node: &&Node| restrictions.iter().all(|terms| node.matches(terms));
        let workload = target.workloads.iter().find(|(kind, workload)| {
            let selector = &workload["spec"]["selector"];
            *kind != DAEMON_SET
                && workload["spec"]["template"].is_object()
                && namespace(workload) == there
                && selects(selector, pod)
        });
        (!claims.is_empty()).then(|| Carrier {
            pod,
            namespace: there,
            workload: workload.map(|(_, workload)| workload),
            binds,
            reach: (!restrictions.is_empty())
                .then(|| target.nodes.iter().filter(reaches).collect()),
            claims,
        })
    };
    plan.contents.of(POD).iter().filter_map(carrier).collect()
}

/// The PersistentVolumes that must be read, with the nodes, to place a plan's pods. Usually none.
pub fn volumes_to_read(spec: &AppRestoreSpec, plan: &Plan, target: &Target) -> Vec<String> {
    let all = carriers(spec, plan, target);
    let is_particular = |carrier: &Carrier| {
        let spec = carrier.spec();
        spec["nodeSelector"].is_object() || spec["affinity"].is_object()
    };
    if !all.iter().any(is_particular) {
        return Vec::new();
    }
    let bound = all.iter().flat_map(|carrier| {
        let live = |claim: &&str| find(&target.claims, carrier.namespace, claim);
        carrier.claims.iter().filter_map(live)
    });
    bound
        .map(|claim| claim.spec.volume_name.clone())
        .filter(|volume| !volume.is_empty())
        .collect()
}

fn waits_for_consumer(target: &Target, class: Option<&str>) -> bool {
    let is_meant = |found: &Value| match class {
        Some(class) => name(found) == class,
        None => annotation(found, "storageclass.kubernetes.io/is-default-class") == "true",
    };
    (target.storage_classes.iter())
        .any(|found| is_meant(found) && found["volumeBindingMode"] == "WaitForFirstConsumer")
}

fn selects(selector: &Value, pod: &Value) -> bool {
    // A ReplicationController's selector is a plain map, which would read as an empty one.
    let is_selector = selector.as_object().is_some_and(|fields| {
        (fields.keys()).all(|field| matches!(&**field, "matchLabels" | "matchExpressions"))
    });
    is_selector && Deserialize::deserialize(selector).is_ok_and(|s| object::matches(&s, pod))
}

/// The label that stands in for one of the application's, so that no Service or controller selects the pod.
fn marker(key: &str) -> String {
    format!("{MARKER}-{}", digest(key))
}

impl<'a> Carrier<'a> {
    /// The spec that its pod will have after a failover.
    fn spec(&self) -> &'a Value {
        match self.workload {
            Some(workload) => &workload["spec"]["template"]["spec"],
            // Its affinity names a node of the source.
            None if is_owned_by(self.pod, DAEMON_SET.kind) => &Value::Null,
            None => &self.pod["spec"],
        }
    }

    /// Whether an affinity term or a spread constraint of this pod is about another.
    fn means(&self, term: &Value, other: &Self) -> bool {
        let own = namespace(self.pod);
        let elsewhere = items(&term["namespaces"]).next().is_some()
            && term["namespaceSelector"].is_null()
            && !items(&term["namespaces"]).any(|listed| listed == own);
        !elsewhere
            && term["mismatchLabelKeys"].is_null()
            && other.namespace == self.namespace
            && selects(&term["labelSelector"], other.pod)
    }

    /// The one value of a node label wherever its volumes are reachable.
    fn domain(&self, key: &str) -> Option<&'a str> {
        let mut values = self.reach.as_ref()?.iter().map(|node| label(*node, key));
        let first = values.next().filter(|value| !value.is_empty())?;
        values.all(|value| value == first).then_some(first)
    }

    /// The pods that it must stay away from and whose volumes tie them down: each with the topology key and its value.
    fn rivals<'c>(&self, all: &'c [Self]) -> Vec<(&'c Self, &'a str, &'a str)> {
        let mut rivals = Vec::new();
        for term in items(&self.spec()["affinity"]["podAntiAffinity"][REQUIRED]) {
            let key = text(&term["topologyKey"]);
            let others = all.iter().filter(|other| name(other.pod) != name(self.pod));
            for other in others.filter(|other| self.means(term, other)) {
                rivals.extend(other.domain(key).map(|value| (other, key, value)));
            }
        }
        rivals
    }

    /// A term that selects by markers, and so only trafficless pods. None if it would select none of them.
    fn carried(&self, term: &Value, all: &[Self], keys: &mut BTreeSet<String>) -> Option<Value> {
        all.iter().find(|other| self.means(term, other))?;
        let selector = &term["labelSelector"];
        let exact = selector["matchLabels"].as_object().into_iter().flatten();
        let mut expressions: Vec<Value> = exact
            .map(|(key, value)| json!({"key": key, "operator": "In", "values": [value]}))
            .chain(items(&selector["matchExpressions"]).cloned())
            .collect();
        for expression in &mut expressions {
            let key = text(&expression["key"]).to_owned();
            expression["key"] = marker(&key).into();
            keys.insert(key);
        }
        expressions.push(json!({"key": MARKER, "operator": "Exists"}));
        let mut term = term.as_object()?.clone();
        for field in ["namespaces", "namespaceSelector", "matchLabelKeys"] {
            term.remove(field);
        }
        term.insert(
            "labelSelector".into(),
            json!({"matchExpressions": expressions}),
        );
        Some(term.into())
    }

    fn placement(&self, all: &[Self], keys: &mut BTreeSet<String>) -> Value {
        let spec = self.spec();
        let mut affinity = json!({"nodeAffinity": spec["affinity"]["nodeAffinity"]});
        for field in ["podAffinity", "podAntiAffinity"] {
            let own = &spec["affinity"][field];
            let required: Vec<Value> = items(&own[REQUIRED])
                .filter_map(|term| self.carried(term, all, keys))
                .collect();
            let preferred: Vec<Value> = items(&own[PREFERRED])
                .filter_map(|weighted| {
                    let term = self.carried(&weighted["podAffinityTerm"], all, keys)?;
                    Some(json!({"weight": weighted["weight"], "podAffinityTerm": term}))
                })
                .collect();
            for (strength, terms) in [(REQUIRED, required), (PREFERRED, preferred)] {
                if !terms.is_empty() {
                    affinity[field][strength] = terms.into();
                }
            }
        }
        // The scheduler may see this pod before those whose volumes are bound.
        for (_, key, value) in self.rivals(all) {
            let terms = &mut affinity["nodeAffinity"][REQUIRED]["nodeSelectorTerms"];
            if terms.is_null() {
                *terms = json!([{}]);
            }
            for term in terms.as_array_mut().into_iter().flatten() {
                let away = json!({"key": key, "operator": "NotIn", "values": [value]});
                let before = items(&term["matchExpressions"]).cloned();
                term["matchExpressions"] = before.chain([away]).collect();
            }
        }
        // When a StatefulSet grows, the spread may overlook the volumes that are already bound.
        let spread: Vec<Value> = items(&spec["topologySpreadConstraints"])
            .filter_map(|constraint| self.carried(constraint, all, keys))
            .collect();
        let mut placement = json!({"nodeSelector": spec["nodeSelector"], "affinity": affinity});
        if !spread.is_empty() {
            placement["topologySpreadConstraints"] = spread.into();
        }
        if spec["tolerations"].is_array() {
            placement["tolerations"] = spec["tolerations"].clone();
        }
        placement
    }

    fn fits_any<'n>(&self, nodes: impl IntoIterator<Item = &'n Node>) -> bool {
        let spec = PodSpec::deserialize(self.spec()).unwrap_or_default();
        (nodes.into_iter()).any(|node| {
            spec.missing_label(node).is_none() && spec.unmatched_affinity(node).is_none()
        })
    }
}

/// How the trafficless pods of a restore are placed.
pub(super) struct Placements<'a> {
    carriers: Vec<(&'a Value, Option<Value>)>,
    /// The labels of the application that they select by.
    keys: BTreeSet<String>,
}

impl<'a> Placements<'a> {
    pub(super) fn of(all: &[Carrier<'a>]) -> Self {
        let mut keys = BTreeSet::new();
        let carriers = (all.iter())
            .map(|one| (one.pod, one.binds.then(|| one.placement(all, &mut keys))))
            .collect();
        Self { carriers, keys }
    }

    fn find(&self, pod: &Value) -> Option<&Option<Value>> {
        let is_same =
            |other: &Value| name(other) == name(pod) && namespace(other) == namespace(pod);
        let found = self.carriers.iter().find(|(other, _)| is_same(other));
        found.map(|(_, spec)| spec)
    }

    /// Whether a PVC binds where its pod runs.
    pub(super) fn bind_volumes(&self) -> bool {
        self.carriers.iter().any(|(_, spec)| spec.is_some())
    }

    /// The fields of a pod's spec that place it.
    pub(super) fn spec(&self, pod: &Value) -> Option<Value> {
        self.find(pod)?.clone()
    }

    /// The labels by which others keep their distance from a pod.
    pub(super) fn markers(&self, pod: &Value) -> Map<String, Value> {
        if self.find(pod).is_none() || !self.bind_volumes() {
            return Map::new();
        }
        let own = (self.keys.iter())
            .filter_map(|key| Some((marker(key), pod["metadata"]["labels"].get(key)?.clone())));
        own.chain([(MARKER.into(), "true".into())]).collect()
    }
}

/// Names the PVCs that are bound where their pod cannot run.
pub(super) fn misplaced(all: &[Carrier], target: &Target) -> Vec<String> {
    let mut found = Vec::new();
    for carrier in all {
        let Some(reach) = carrier.reach.as_ref().filter(|nodes| !nodes.is_empty()) else {
            continue;
        };
        let rivals = carrier.rivals(all);
        // Of two that exclude each other, one has to go.
        let clash = rivals.iter().find(|(other, key, value)| {
            let is_mutual = || (other.rivals(all).iter()).any(|(back, ..)| back.pod == carrier.pod);
            carrier.domain(key) == Some(value)
                && (name(other.pod) < name(carrier.pod) || !is_mutual())
        });
        let why = if let Some((other, key, value)) = clash {
            format!(
                "shares {key}={value} with pod {}, against its anti-affinity",
                name(other.pod)
            )
        } else if !carrier.fits_any(reach.iter().copied()) && carrier.fits_any(&target.nodes) {
            "is on no node that its node selector and affinity allow".into()
        } else {
            continue;
        };
        found.push(format!(
            "{}/{} (pod {} {why})",
            carrier.namespace,
            carrier.claims.join(", "),
            name(carrier.pod)
        ));
    }
    found
}

impl Pass<'_> {
    /// The first two syncs start together, and the user's rules may place a workload differently on the standby.
    pub(super) fn await_workloads(&mut self, plan: &Plan, target: &Target) -> Result<(), Fault> {
        if !self.is_data() || self.now >= self.since() + WORKLOAD_WAIT {
            return Ok(());
        }
        let all = carriers(&self.observed.restore.spec, plan, target);
        let is_early = |carrier: &&Carrier| {
            let owners = ["StatefulSet", "ReplicaSet"];
            carrier.binds
                && carrier.workload.is_none()
                && owners.iter().any(|kind| is_owned_by(carrier.pod, kind))
        };
        let Some(early) = all.iter().find(is_early) else {
            return Ok(());
        };
        self.poll_pods();
        let why = format!(
            "the workload of pod {}/{} has not arrived yet, and decides where its PVCs bind",
            early.namespace,
            name(early.pod)
        );
        Err(Fault::new(reason::TIMEOUT_EXCEEDED, why))
    }
}
