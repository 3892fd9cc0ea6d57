//! What a failover learns from the instances on the source: how long each may take to stop, and what its pod asks for.
//! An instance has the VM's instance type and preference applied.

use std::collections::BTreeMap;

use farshore_common::object::{phase, text};
use farshore_common::quantity;
use farshore_site_recovery_api::VmRef;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use crate::placement::{Constraints, constraints};

/// Less than KubeVirt adds to the memory of any launcher pod.
const MEMORY_OVERHEAD: i64 = 200 << 20;

/// The entries of a map, which itself would have room for eleven.
type Pairs = Box<[(String, String)]>;

fn map(pairs: &Pairs) -> Value {
    pairs.iter().cloned().collect()
}

/// The instance of a VM.
#[derive(Clone, Debug, PartialEq)]
pub struct Guest {
    /// Whether it runs.
    pub running: bool,
    /// Seconds that it may take to shut down.
    pub grace_seconds: i64,
    requests: Pairs,
    labels: Pairs,
    image: String,
    priority_class: Option<String>,
}

impl Guest {
    /// Reads a VirtualMachineInstance.
    pub fn of(instance: &Value) -> Self {
        let spec = &instance["spec"];
        let template =
            json!({"metadata": {"labels": instance["metadata"]["labels"]}, "spec": spec});
        let Constraints {
            mut requests,
            mut labels,
            ..
        } = constraints::of_vm(&json!({"spec": {"template": template}}));
        let memory = requests.get("memory").and_then(|m| quantity::bytes(m));
        let memory = memory.unwrap_or(0).saturating_add(MEMORY_OVERHEAD);
        requests.insert("memory".into(), memory.to_string());
        let cpu = &spec["domain"]["cpu"];
        let counts = ["sockets", "cores", "threads"].map(|n| cpu[n].as_u64().unwrap_or(1).max(1));
        let vcpus = counts.into_iter().fold(1, u64::saturating_mul);
        // KubeVirt's default allocation ratio is 10.
        let millicores = format!("{}m", vcpus.saturating_mul(100));
        requests.entry("cpu".into()).or_insert(millicores);
        labels.insert("kubevirt.io".into(), "virt-launcher".into());
        Self {
            running: phase(instance) == "Running",
            grace_seconds: crate::vm::grace_seconds(spec),
            requests: requests.into_iter().collect(),
            labels: labels.into_iter().collect(),
            image: match text(&instance["status"]["launcherContainerImageVersion"]) {
                "" => "virt-launcher".into(),
                image => image.into(),
            },
            priority_class: spec["priorityClassName"].as_str().map(Into::into),
        }
    }

    /// Limits equal the requests: KubeVirt adds limits where a quota demands them, and never lower ones.
    fn container(&self, index: usize) -> Box<RawValue> {
        let container = json!({
            "name": format!("compute-{index}"), "image": self.image,
            "resources": {"requests": map(&self.requests), "limits": map(&self.requests)},
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        });
        to_raw_value(&container).expect("JSON can be serialized")
    }
}

/// A pod that stands for launcher pods in a dry run on the target.
#[derive(Debug)]
pub struct Probe {
    /// The VMs that it stands for, all of one namespace.
    pub vms: Vec<VmRef>,
    /// That namespace.
    pub namespace: String,
    /// The pod.
    pub pod: Pod,
    /// Whether it requests the sum of several VMs. Only a quota's refusal of it says anything about them.
    pub is_sum: bool,
}

/// The manifest of a [`Probe`].
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Pod {
    api_version: &'static str,
    kind: &'static str,
    metadata: Value,
    /// Its spec.
    pub spec: PodSpec,
}

/// The spec of a [`Pod`].
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PodSpec {
    /// As text: the trees of a thousand take megabytes.
    containers: Vec<Box<RawValue>>,
    /// The guests' priority class.
    pub priority_class_name: Option<String>,
    automount_service_account_token: bool,
    security_context: Value,
}

/// For each namespace, one probe for each size of VM and one for their sum.
pub fn probes(guests: &BTreeMap<VmRef, Guest>) -> Vec<Probe> {
    // A quota can be scoped to a priority class.
    let mut scopes: BTreeMap<_, Vec<(&VmRef, &Guest)>> = BTreeMap::new();
    for (vm, guest) in guests {
        let scope = (&vm.namespace, &guest.priority_class);
        scopes.entry(scope).or_default().push((vm, guest));
    }
    let mut all = Vec::new();
    for ((namespace, priority_class), members) in scopes {
        let probe = |members: &[(&VmRef, &Guest)], is_sum: bool| {
            let guests = members.iter().map(|(_, guest)| *guest);
            let counted = guests.take(if is_sum { usize::MAX } else { 1 });
            let containers = counted.enumerate().map(|(n, guest)| guest.container(n));
            let labels = members.first().map(|(_, guest)| map(&guest.labels));
            Probe {
                vms: members.iter().map(|(vm, _)| (*vm).clone()).collect(),
                is_sum,
                namespace: namespace.clone(),
                pod: Pod {
                    api_version: "v1",
                    kind: "Pod",
                    metadata: json!({"name": "virt-launcher-dry-run", "namespace": namespace, "labels": labels}),
                    spec: PodSpec {
                        containers: containers.collect(),
                        priority_class_name: priority_class.clone(),
                        automount_service_account_token: false,
                        security_context: json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}}),
                    },
                },
            }
        };
        let mut sizes: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for member in &members {
            sizes.entry(&member.1.requests).or_default().push(*member);
        }
        all.extend(sizes.values().map(|alike| probe(alike, false)));
        if members.len() > 1 {
            all.push(probe(&members, true));
        }
    }
    all
}
