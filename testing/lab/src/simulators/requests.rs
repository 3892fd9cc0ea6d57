//! What the pods and VM instances on each node request, in sum. Like the real scheduler's cache, it counts a choice from
//! the moment it is made, and needs no list.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use farshore_common::quantity;
use serde_json::Value;

use crate::objects::{items, name_of};

/// Thousandths of each resource, by its name in a node's `allocatable`.
pub type Requests = BTreeMap<String, i128>;

/// What takes room on a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Consumer {
    /// A pod, by its UID.
    Pod(String),
    /// The instance of a VM, by `namespace/name`. It stands for its launcher pod.
    Instance(String),
}

/// Thousandths of a quantity, which may be written as a number. Zero if it is absent.
pub fn millis(quantity: &Value) -> i128 {
    match quantity {
        Value::String(text) => quantity::millis(text),
        Value::Number(number) => quantity::millis(&number.to_string()),
        _ => None,
    }
    .unwrap_or(0)
}

/// The requests in a `resources` field. A limit stands in for a missing request.
pub fn stated_requests(resources: &Value) -> Requests {
    let stated = ["limits", "requests"]
        .into_iter()
        .filter_map(|field| resources[field].as_object());
    let mut requests = Requests::new();
    requests.extend(
        stated
            .flatten()
            .map(|(name, amount)| (name.clone(), millis(amount))),
    );
    requests
}

/// The requests of a pod: those of its containers and sidecars, or of an init container if that needs more.
pub(super) fn pod_requests(spec: &Value) -> Requests {
    let (sidecars, init): (Vec<_>, Vec<_>) =
        items(&spec["initContainers"]).partition(|c| c["restartPolicy"] == "Always");
    let stated = |container: &Value| stated_requests(&container["resources"]);
    let mut requests = Requests::new();
    for (name, amount) in items(&spec["containers"]).chain(sidecars).flat_map(stated) {
        *requests.entry(name).or_default() += amount;
    }
    for (name, amount) in init.into_iter().flat_map(stated) {
        let sum = requests.entry(name).or_default();
        *sum = amount.max(*sum);
    }
    requests
}

type ByNode = BTreeMap<String, BTreeMap<Consumer, Requests>>;

/// The consumers on the nodes of one cluster.
#[derive(Default)]
pub struct Reservations(Mutex<ByNode>);

impl Reservations {
    fn nodes(&self) -> MutexGuard<'_, ByNode> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a consumer that is on a node, whether or not it fits.
    pub fn record(&self, consumer: &Consumer, node: &str, requests: Requests) {
        place(&mut self.nodes(), consumer, node, requests);
    }

    /// Frees the room of a consumer that has ended.
    pub fn release(&self, consumer: &Consumer) {
        remove(&mut self.nodes(), consumer);
    }

    /// Forgets the pods, before they are listed again.
    pub(super) fn release_pods(&self) {
        for consumers in self.nodes().values_mut() {
            consumers.retain(|consumer, _| !matches!(consumer, Consumer::Pod(_)));
        }
    }

    /// Takes room on a node, or returns the resource that it has too little of.
    pub(super) fn reserve(
        &self,
        consumer: &Consumer,
        node: &Value,
        requests: &Requests,
    ) -> Result<(), String> {
        let mut nodes = self.nodes();
        let here = nodes.get(name_of(node)).into_iter().flatten();
        let others = Vec::from_iter(here.filter(|(other, _)| *other != consumer));
        let allocatable = |name: &str| millis(&node["status"]["allocatable"][name]);
        if others.len() as i128 >= allocatable("pods") / 1000 {
            return Err("pods".into());
        }
        for (name, &amount) in requests {
            let used: i128 = others.iter().filter_map(|(_, other)| other.get(name)).sum();
            if amount > 0 && used + amount > allocatable(name) {
                return Err(name.clone());
            }
        }
        place(&mut nodes, consumer, name_of(node), requests.clone());
        Ok(())
    }
}

fn place(nodes: &mut ByNode, consumer: &Consumer, node: &str, requests: Requests) {
    remove(nodes, consumer);
    nodes
        .entry(node.into())
        .or_default()
        .insert(consumer.clone(), requests);
}

fn remove(nodes: &mut ByNode, consumer: &Consumer) {
    for consumers in nodes.values_mut() {
        consumers.remove(consumer);
    }
}
