//! Whether a node can hold a VM and its disks: the scheduler's filters, applied before there is a pod to schedule.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use farshore_common::pod;
use farshore_common::quantity::millis;
use farshore_common::scheduling::{self, describe, tolerates};
use farshore_site_recovery_api::meta::{components, taints};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{self as core, NodeSelectorTerm, Pod, Taint};
use serde::{Deserialize, Serialize};

use super::capabilities;
use super::constraints::{self, Constraints, HOSTNAME, Topology};
use crate::drbd::node_report::NodeReport;
use crate::zone::network::Cidr;

/// The taint by which an administrator or a remediation operator declares that a node was shut down.
pub(crate) const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// KubeVirt adds this label, with the value `true`, to the selector of every launcher pod.
const SCHEDULABLE: &str = "kubevirt.io/schedulable";

/// A node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Node {
    /// Name.
    pub name: String,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// The address that it replicates over: its InternalIP, or its first one in the replication network.
    pub address: Option<String>,
    /// Its IP addresses; with a replication network, those in it.
    pub addresses: Vec<String>,
    /// The replication network, if there is one.
    pub network: Option<String>,
    /// Why it has no DRBD module, if its agent reports none.
    pub no_module: Option<String>,
    /// Whether its condition Ready is True.
    pub ready: bool,
    /// Since when Ready is what it is.
    pub since: Option<Timestamp>,
    /// Whether it is cordoned.
    pub cordoned: bool,
    /// Its taints NoSchedule and NoExecute.
    pub taints: Vec<Taint>,
    /// `status.allocatable`; empty until its kubelet has reported.
    pub allocatable: BTreeMap<String, String>,
    /// Whether a node agent is Ready on it.
    pub agent: bool,
    /// Whether another node has the same label `kubernetes.io/hostname`.
    pub shares_hostname: bool,
    /// DRBDResources bound to it.
    pub bound: usize,
}

impl Node {
    /// What a Node object says by itself.
    pub fn of(node: &core::Node) -> Self {
        let (spec, status) = (node.spec.as_ref(), node.status.as_ref());
        let mut conditions = status.iter().flat_map(|s| s.conditions.iter().flatten());
        let ready = conditions.find(|c| c.type_ == "Ready");
        let addresses = status.iter().flat_map(|s| s.addresses.iter().flatten());
        let address = addresses.clone().find(|a| a.type_ == "InternalIP");
        let taints = spec.iter().flat_map(|s| s.taints.iter().flatten());
        let allocatable = status.iter().flat_map(|s| s.allocatable.iter().flatten());
        Self {
            name: node.metadata.name.clone().unwrap_or_default(),
            labels: node.metadata.labels.clone().unwrap_or_default(),
            address: address.map(|a| a.address.clone()),
            addresses: addresses
                .filter(|a| a.type_.ends_with("IP"))
                .map(|a| a.address.clone())
                .collect(),
            ready: ready.is_some_and(|c| c.status == "True"),
            since: ready.and_then(|c| Some(c.last_transition_time.as_ref()?.0)),
            cordoned: spec.is_some_and(|s| s.unschedulable == Some(true)),
            taints: taints
                .filter(|t| t.effect != "PreferNoSchedule")
                .cloned()
                .collect(),
            allocatable: allocatable.map(|(k, v)| (k.clone(), v.0.clone())).collect(),
            ..Self::default()
        }
    }

    /// The nodes of a cluster, given the pods of its node agents.
    pub fn all(nodes: &[impl Borrow<core::Node>], agents: &[impl Borrow<Pod>]) -> Vec<Self> {
        let ready = agents
            .iter()
            .map(Borrow::<Pod>::borrow)
            .filter(|p| pod::is_ready(p));
        let agents: BTreeSet<&String> = ready
            .filter_map(|p| p.spec.as_ref()?.node_name.as_ref())
            .collect();
        let mut all: Vec<Self> = nodes.iter().map(|node| Self::of(node.borrow())).collect();
        let mut hostnames: BTreeMap<String, usize> = BTreeMap::new();
        for hostname in all.iter().filter_map(Self::hostname) {
            *hostnames.entry(hostname.into()).or_default() += 1;
        }
        for node in &mut all {
            node.agent = agents.contains(&node.name);
            node.shares_hostname = node.hostname().is_some_and(|h| hostnames[h] > 1);
        }
        all
    }

    /// Adds what its agent reports, and the cluster's replication network.
    pub fn inform(&mut self, report: Option<&NodeReport>, network: Option<&Cidr>) {
        if let Some(report) = report {
            let why = || report.module_error.clone().unwrap_or_default();
            self.no_module = report.module.is_none().then(why);
            self.addresses.extend(report.addresses.iter().cloned());
        }
        if let Some(network) = network {
            self.addresses.retain(|a| network.contains(a));
            self.address = self.addresses.first().cloned();
            self.network = Some(network.to_string());
        }
    }

    /// Whether it is known to be powered off. One that is only NotReady may still write to its volumes.
    pub fn is_off(&self) -> bool {
        !self.ready && self.taints.iter().any(|t| t.key == OUT_OF_SERVICE)
    }

    /// Its label `kubernetes.io/hostname`.
    pub fn hostname(&self) -> Option<&str> {
        self.labels.get(HOSTNAME).map(String::as_str)
    }

    /// Why it cannot take the disks of a VM. A cause that lasts is named before one that passes.
    pub fn misfit(&self, vm: &Constraints, volumes: &[Topology]) -> Option<Misfit> {
        let mut all = Vec::new();
        all.extend((!self.ready).then_some(Misfit::NotReady));
        all.extend(self.cordoned.then_some(Misfit::Cordoned));
        // The startup taint goes when the node's agent has converged.
        all.extend(self.launcher_misfits(vm, &[taints::NOT_READY]));
        let unreachable = volumes.iter().filter(|v| !self.matches_any(&v.terms));
        all.extend(unreachable.map(|v| Misfit::Topology {
            of: v.of.clone(),
            terms: describe(&v.terms),
        }));
        let unique = self.hostname().is_some() && !self.shares_hostname;
        all.extend((!unique).then_some(Misfit::NoUniqueHostname));
        // Before the agent, which is not Ready without a module.
        all.extend(self.no_module.clone().map(Misfit::NoModule));
        all.extend((!self.agent).then_some(Misfit::NoAgent));
        all.extend(self.address_misfit());
        all.into_iter().min_by_key(Misfit::is_temporary)
    }

    pub(super) fn address_misfit(&self) -> Option<Misfit> {
        let network = || self.network.clone();
        let misfit = || network().map_or(Misfit::NoAddress, Misfit::NoAddressIn);
        self.address.is_none().then(misfit)
    }

    /// Why the scheduler would not put the VM's launcher pod here once the taints `removed` are gone.
    pub fn launcher_misfits(&self, vm: &Constraints, removed: &[&str]) -> Vec<Misfit> {
        let missing = scheduling::missing_labels(&vm.node_selector, &self.labels);
        let mut all = Vec::from_iter(missing.map(|(k, v)| Misfit::Selector(format!("{k}={v}"))));
        for (label, required) in &vm.capabilities {
            match (*required, capabilities::has(&self.labels, label)) {
                (true, Some(false)) => all.push(Misfit::MissingCapability(label.clone())),
                (false, Some(true)) => all.push(Misfit::ForbiddenCapability(label.clone())),
                _ => {}
            }
        }
        let affinity = vm.node_affinity.as_ref();
        let unmatched = scheduling::unmatched_affinity(affinity, &self.name, &self.labels);
        all.extend(unmatched.map(describe).map(Misfit::Affinity));
        for taint in &self.taints {
            if !tolerates(&vm.tolerations, taint) && !removed.contains(&taint.key.as_str()) {
                all.push(Misfit::Taint(taint.key.clone()));
            }
        }
        for (resource, request) in &vm.requests {
            let has = self.allocatable.get(resource).and_then(|q| millis(q));
            if !self.allocatable.is_empty() && millis(request) > has.or(Some(0)) {
                all.push(Misfit::Resource(format!("{resource}={request}")));
            }
        }
        if self.labels.get(SCHEDULABLE).is_none_or(|v| v != "true") {
            all.push(Misfit::NotSchedulable);
        }
        all
    }

    /// A resource of which these VMs together request more than is allocatable, as `memory=8Gi` of the node.
    pub fn exceeded_by(&self, vms: &[&Constraints]) -> Option<String> {
        self.allocatable.iter().find_map(|(resource, has)| {
            (constraints::total(vms.iter().copied(), resource) > millis(has)?)
                .then(|| format!("{resource}={has}"))
        })
    }

    /// The sum of the weights of the VM's preferred node affinities that it matches.
    pub fn preference(&self, vm: &Constraints) -> i64 {
        let affinity = vm.node_affinity.iter();
        let terms = affinity.flat_map(|a| {
            a.preferred_during_scheduling_ignored_during_execution
                .iter()
        });
        let matched = terms
            .flatten()
            .filter(|t| self.matches_any(std::slice::from_ref(&t.preference)));
        matched.map(|t| i64::from(t.weight)).sum()
    }

    fn matches_any(&self, terms: &[NodeSelectorTerm]) -> bool {
        scheduling::matches(terms, &self.name, &self.labels)
    }
}

/// Why a node is not eligible. It reads as a clause after the node's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Misfit {
    /// It lacks this label of the VM's `nodeSelector`.
    Selector(String),
    /// It lacks this label, which KubeVirt selects for the VM.
    MissingCapability(String),
    /// It has this label, which KubeVirt avoids for the VM.
    ForbiddenCapability(String),
    /// It does not match these terms of the VM's required node affinity.
    Affinity(String),
    /// It is outside the topology of a claim or a class.
    Topology {
        /// The object.
        of: String,
        /// What that requires.
        terms: String,
    },
    /// It cannot allocate this request.
    Resource(String),
    /// Required pod anti-affinity keeps the VM away from this protected VM.
    AntiAffinity(String),
    /// Another VM, a pod or a program on it has this port.
    PortTaken(i32),
    /// No selector can single it out.
    NoUniqueHostname,
    /// Its condition Ready is not True.
    NotReady,
    /// It is cordoned.
    Cordoned,
    /// The VM does not tolerate the taint with this key.
    Taint(String),
    /// KubeVirt starts no VM on it.
    NotSchedulable,
    /// No node agent is Ready on it.
    NoAgent,
    /// It has no address to replicate over.
    NoAddress,
    /// It has no address in this replication network.
    NoAddressIn(String),
    /// Its agent reports that no DRBD module is loaded, for this cause.
    NoModule(String),
}

impl Misfit {
    /// Whether it is a state that nodes pass through, not a matter of configuration.
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Selector(_)
            | Self::MissingCapability(_)
            | Self::ForbiddenCapability(_)
            | Self::Affinity(_)
            | Self::Topology { .. }
            | Self::Resource(_)
            | Self::AntiAffinity(_)
            | Self::PortTaken(_)
            | Self::NoUniqueHostname => false,
            Self::Taint(key) => {
                key.starts_with("node.kubernetes.io/") || taints::QUORUM.contains(&key.as_str())
            }
            Self::NotReady
            | Self::Cordoned
            | Self::NotSchedulable
            | Self::NoAgent
            | Self::NoAddress
            | Self::NoAddressIn(_)
            | Self::NoModule(_) => true,
        }
    }
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Selector(label) => write!(f, "does not match the VM's nodeSelector {label}"),
            Self::MissingCapability(label) => write!(
                f,
                "lacks the label {label}=true, which the VM's spec.template.spec.domain requires"
            ),
            Self::ForbiddenCapability(label) => write!(
                f,
                "has the label {label}, which the VM's spec.template.spec.domain.cpu forbids"
            ),
            Self::Affinity(terms) => write!(f, "does not match the VM's node affinity ({terms})"),
            Self::Topology { of, terms } => write!(f, "is outside the topology of {of} ({terms})"),
            Self::Resource(request) => write!(f, "cannot allocate the VM's request {request}"),
            Self::AntiAffinity(vm) => {
                write!(f, "violates the required podAntiAffinity with VM {vm}")
            }
            Self::PortTaken(port) => write!(f, "already uses port {port}"),
            Self::NoUniqueHostname => write!(f, "has no unique label {HOSTNAME}"),
            Self::NotReady => f.write_str("is NotReady"),
            Self::Cordoned => f.write_str("is cordoned"),
            Self::Taint(key) => write!(f, "has the taint {key}, which the VM does not tolerate"),
            Self::NotSchedulable => write!(f, "lacks the label {SCHEDULABLE}=true"),
            Self::NoAgent => write!(f, "has no Ready {}", components::DRBD_NODE_AGENT),
            Self::NoAddress => f.write_str("has no InternalIP"),
            Self::NoAddressIn(network) => {
                write!(f, "has no address in the replication network {network}")
            }
            Self::NoModule(why) if why.is_empty() => f.write_str("has no DRBD module"),
            Self::NoModule(why) => write!(f, "has no DRBD module ({why})"),
        }
    }
}

/// Why none of these nodes is eligible, each cause once: `node a (and 2 more) is cordoned; node d is NotReady`.
pub fn explain<'a>(misfits: impl IntoIterator<Item = (&'a Node, Misfit)>) -> String {
    let mut causes: BTreeMap<Misfit, BTreeSet<&str>> = BTreeMap::new();
    for (node, misfit) in misfits {
        causes.entry(misfit).or_default().insert(&node.name);
    }
    let clause = |(misfit, nodes): (&Misfit, &BTreeSet<&str>)| {
        let first = nodes.first().copied().unwrap_or_default();
        match nodes.len() - 1 {
            0 => format!("node {first} {misfit}"),
            more => format!("node {first} (and {more} more) {misfit}"),
        }
    };
    match causes.is_empty() {
        true => "the cluster has no nodes".into(),
        false => causes.iter().map(clause).collect::<Vec<_>>().join("; "),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn node() -> core::Node {
        serde_json::from_value(json!({
            "metadata": {"name": "n1", "labels": {HOSTNAME: "host-1", SCHEDULABLE: "true", "kubernetes.io/arch": "amd64", "rack": "7"}},
            "spec": {"taints": [{"key": "soft", "effect": "PreferNoSchedule"}]},
            "status": {
                "conditions": [{"type": "Ready", "status": "True"}],
                "addresses": [{"type": "InternalIP", "address": "10.0.0.1"}],
                "allocatable": {"cpu": "3500m", "memory": "8Gi", "hugepages-1Gi": "2Gi", "example.com/gpu": "1"},
            },
        }))
        .unwrap()
    }

    fn eligible() -> Node {
        Node {
            agent: true,
            ..Node::of(&node())
        }
    }

    fn vm(spec: &Value) -> Constraints {
        constraints::of_vm(&json!({"spec": {"template": {"spec": spec}}}))
    }

    #[test]
    fn every_operator_of_a_node_affinity_is_evaluated() {
        let on = |list: &str, key: &str, operator: &str, values: &[&str]| json!({list: [{"key": key, "operator": operator, "values": values}]});
        let label = |key: &str, operator: &str, values: &[&str]| {
            on("matchExpressions", key, operator, values)
        };
        for (terms, fits) in [
            (json!([label("rack", "In", &["6", "7"])]), true),
            (json!([label("rack", "NotIn", &["7"])]), false),
            (json!([label("row", "NotIn", &["7"])]), true),
            (json!([label("row", "Exists", &[])]), false),
            (json!([label("row", "DoesNotExist", &[])]), true),
            (json!([label("rack", "Gt", &["10"])]), false),
            (json!([label("rack", "Lt", &["10"])]), true),
            (json!([label(HOSTNAME, "In", &["n1"])]), false),
            (
                json!([on("matchFields", "metadata.name", "In", &["n1"])]),
                true,
            ),
            (
                json!([label("row", "Exists", &[]), label("rack", "Exists", &[])]),
                true,
            ),
            (json!([{}]), false),
        ] {
            let required = json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}});
            let misfit =
                eligible().misfit(&vm(&json!({"affinity": {"nodeAffinity": required}})), &[]);
            assert_eq!(misfit.is_none(), fits, "{terms}");
        }
    }

    #[test]
    fn what_kubevirt_selects_is_required_of_a_node_that_has_such_labels() {
        let mut labelled = eligible();
        for (family, name) in [
            ("machine-type", "q35"),
            ("cpu-model", "EPYC"),
            ("cpu-feature", "svm"),
            ("cpu-vendor", "AMD"),
            ("hyperv", "ipi"),
        ] {
            let label = format!("{family}.node.kubevirt.io/{name}");
            labelled.labels.insert(label, "true".into());
        }
        labelled.labels.insert("cpumanager".into(), "false".into());
        let feature = |name: &str, policy: &str| json!({"cpu": {"features": [{"name": name, "policy": policy}]}});
        let hyperv = |all: Value| json!({"features": {"hyperv": all}});
        for (domain, fits) in [
            (json!({"machine": {"type": "q35"}}), true),
            (json!({"machine": {"type": "pc-q35-rhel9.6.0"}}), false),
            (json!({"cpu": {"model": "EPYC"}}), true),
            (json!({"cpu": {"model": "host-model"}}), true),
            (json!({"cpu": {"model": "Haswell"}}), false),
            (feature("vmx", ""), false),
            (feature("vmx", "optional"), true),
            (feature("vmx", "forbid"), true),
            (feature("svm", "forbid"), false),
            (hyperv(json!({"ipi": {}, "relaxed": {}})), true),
            (hyperv(json!({"synic": {"enabled": false}})), true),
            (hyperv(json!({"synic": {}})), false),
            (hyperv(json!({"evmcs": {}})), false),
            (json!({"cpu": {"dedicatedCpuPlacement": true}}), false),
            (json!({"cpu": {"realtime": {}}}), false),
            (json!({"launchSecurity": {"sev": {}}}), false),
        ] {
            let vm = vm(&json!({"domain": domain}));
            assert_eq!(labelled.misfit(&vm, &[]).is_none(), fits, "{domain}");
            assert_eq!(eligible().misfit(&vm, &[]), None, "{domain}");
        }
    }

    #[test]
    fn a_toleration_must_match_key_value_and_effect() {
        let mut node = eligible();
        node.taints =
            serde_json::from_value(json!([{"key": "team", "value": "a", "effect": "NoSchedule"}]))
                .unwrap();
        for (toleration, fits) in [
            (json!({"key": "team", "value": "a"}), true),
            (json!({"key": "team", "value": "b"}), false),
            (json!({"key": "team", "operator": "Exists"}), true),
            (
                json!({"key": "team", "operator": "Exists", "effect": "NoExecute"}),
                false,
            ),
            (json!({"key": "other", "operator": "Exists"}), false),
            (json!({"operator": "Exists"}), true),
        ] {
            let misfit = node.misfit(&vm(&json!({"tolerations": [toleration]})), &[]);
            assert_eq!(misfit.is_none(), fits, "{toleration}");
        }
    }

    #[test]
    fn requests_are_compared_with_what_is_allocatable() {
        let gpu = json!({"deviceName": "example.com/gpu"});
        let huge = |guest| json!({"memory": {"guest": guest, "hugepages": {"pageSize": "1Gi"}}});
        for (domain, lacks) in [
            (
                json!({"resources": {"requests": {"cpu": 3.5, "memory": "8Gi"}}}),
                None,
            ),
            (json!({"resources": {"limits": {"cpu": 4}}}), Some("cpu=4")),
            (json!({"memory": {"guest": "9Gi"}}), Some("memory=9Gi")),
            (
                json!({"memory": {"guest": "9Gi"}, "resources": {"requests": {"memory": "1Gi"}}}),
                None,
            ),
            (json!({"cpu": {"cores": 16}}), None),
            (
                json!({"cpu": {"cores": 2, "sockets": 2, "dedicatedCpuPlacement": true}}),
                Some("cpu=4"),
            ),
            (huge("2Gi"), None),
            (huge("3Gi"), Some("hugepages-1Gi=3Gi")),
            (json!({"devices": {"gpus": [gpu]}}), None),
            (
                json!({"devices": {"gpus": [gpu], "hostDevices": [gpu]}}),
                Some("example.com/gpu=2"),
            ),
            (
                json!({"devices": {"gpus": [{"deviceName": "other"}]}}),
                Some("other=1"),
            ),
        ] {
            let misfit = eligible().misfit(&vm(&json!({"domain": domain})), &[]);
            assert_eq!(
                misfit,
                lacks.map(|r| Misfit::Resource(r.into())),
                "{domain}"
            );
        }
    }

    #[test]
    fn a_node_needs_a_ready_agent_and_a_hostname_of_its_own() {
        let agent = |ready: &str| -> Pod {
            let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
            serde_json::from_value(
                json!({"spec": {"nodeName": "n1", "containers": []}, "status": status}),
            )
            .unwrap()
        };
        let first = |nodes: &[core::Node], ready| {
            Node::all(nodes, &[agent(ready)])[0].misfit(&Constraints::default(), &[])
        };
        assert_eq!(first(&[node()], "True"), None);
        assert_eq!(first(&[node()], "False"), Some(Misfit::NoAgent));
        assert_eq!(
            first(&[node(), node()], "True"),
            Some(Misfit::NoUniqueHostname)
        );
    }

    #[test]
    fn a_report_adds_the_module_and_addresses_in_the_replication_network() {
        let report = |module: Option<crate::drbd::model::Series>| NodeReport {
            module,
            module_error: Some("modprobe failed".into()),
            addresses: vec!["10.0.0.1".into(), "192.0.2.7".into()],
            ..NodeReport::default()
        };
        let loaded = report(Some(crate::drbd::model::Series::V9));
        let informed = |report: Option<&NodeReport>, network: Option<&str>| {
            let mut node = eligible();
            node.inform(report, network.map(|n| n.parse().unwrap()).as_ref());
            let misfit = node.misfit(&Constraints::default(), &[]);
            misfit.map_or_else(|| node.address.unwrap(), |m| m.to_string())
        };
        assert_eq!(informed(None, None), "10.0.0.1");
        assert_eq!(informed(None, Some("10.0.0.0/8")), "10.0.0.1");
        assert_eq!(informed(Some(&loaded), None), "10.0.0.1");
        assert_eq!(informed(Some(&loaded), Some("192.0.2.0/24")), "192.0.2.7");
        assert_eq!(
            informed(Some(&loaded), Some("fd00::/64")),
            "has no address in the replication network fd00::/64"
        );
        assert_eq!(
            informed(Some(&report(None)), None),
            "has no DRBD module (modprobe failed)"
        );
    }

    #[test]
    fn a_lasting_cause_is_named_before_a_temporary_one() {
        let mut node = eligible();
        node.ready = false;
        let misfit = node.misfit(&vm(&json!({"architecture": "arm64"})), &[]);
        assert_eq!(
            misfit,
            Some(Misfit::Selector("kubernetes.io/arch=arm64".into()))
        );
    }
}
