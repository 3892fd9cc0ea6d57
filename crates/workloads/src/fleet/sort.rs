//! Sorts the selected VMs by what is left to do for them.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::{Seen, meta, object, words};
use farshore_site_recovery_api::meta::labels::TEST_FAILOVER;
use farshore_site_recovery_api::protection_group::ProtectionGroupSpec;
use farshore_site_recovery_api::rule::{Rule, RuleStatus, reasons};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone, VmRef};
use farshore_site_recovery_core::explain::symptom;
use farshore_site_recovery_core::rule::machine::Machine;
use farshore_site_recovery_core::rule::pace::Stage;
use farshore_site_recovery_core::rule::selector::Selector;
use farshore_site_recovery_core::rule::{Observed, decide};
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};

use super::preview::Preview;
use crate::board::{is_in, is_replica};

const REPLICA: &str = "It is a test VM, a restored copy, or a standby that was kept.";
/// The reasons for which a rule begins no VM.
const PAUSED: [&str; 4] = [
    reasons::GROUP_STOPPED,
    reasons::MEMBERS_DISAGREE,
    reasons::TOO_MANY_FAILURES,
    reasons::ZONE_NOT_VALIDATED,
];

/// The selected VMs.
#[derive(Default)]
pub struct Sorted {
    /// They need a request. The preview lacks their plans.
    pub new: Vec<VmRef>,
    /// Without a rule, those whose first protection has not ended.
    pub begun: Vec<VmRef>,
    /// Without a rule, those that have a request and may join the group.
    pub joining: Vec<VmRef>,
    /// What would hold up the rule as a whole.
    pub cautions: Vec<String>,
    /// A namespace that does not exist, or that nothing matches.
    pub selection_warnings: Vec<String>,
    pub preview: Preview,
}

/// A zone's objects on the hub, and what the user has chosen.
pub struct Zone<'a> {
    pub zone: &'a ProtectionZone,
    pub requests: &'a [ProtectionRequest],
    pub groups: &'a [ProtectionGroup],
    pub source: &'a str,
    pub group: Option<&'a str>,
}

impl Zone<'_> {
    /// For the VirtualMachines of the source that match now.
    pub fn sort(&self, vms: &[impl Borrow<Value>]) -> Sorted {
        let vms = vms.iter().map(Borrow::<Value>::borrow);
        let mut all = self.sort_each(vms.clone().map(|vm| (VmRef::of(vm), is_replica(vm))));
        self.warn_of_other_rules(&mut all, vms);
        all
    }

    /// For VMs by name, among `all` of the source. Only its name selects a restored copy, or a standby that was kept.
    pub fn sort_named(&self, named: &[VmRef], all: &[impl Borrow<Value>]) -> Sorted {
        let all = all.iter().map(Borrow::<Value>::borrow);
        let tests = all
            .clone()
            .filter(|vm| !object::label(*vm, TEST_FAILOVER).is_empty());
        let tests = BTreeSet::from_iter(tests.map(|vm| VmRef::of(vm)));
        let mut sorted = self.sort_each(named.iter().map(|vm| (vm.clone(), tests.contains(vm))));
        if self.group.is_some() {
            self.warn_of_other_rules(&mut sorted, all);
        }
        sorted
    }

    /// A rule has no claim on a VM that waits for its turn, its window or its stop.
    fn warn_of_other_rules<'v>(
        &self,
        sorted: &mut Sorted,
        vms: impl Iterator<Item = &'v Value> + Clone,
    ) {
        let new = BTreeSet::from_iter(&sorted.new);
        for other in self.groups {
            let name = meta::name(&other.metadata);
            let Some(rule) = &other.spec.rule else {
                continue;
            };
            let Ok(selector) = Selector::parse(rule.selector.as_deref().unwrap_or_default()) else {
                continue;
            };
            if self.group == Some(name) {
                continue;
            }
            let is_selected = |vm: &&Value| {
                rule.namespaces
                    .iter()
                    .any(|namespace| namespace == object::namespace(*vm))
                    && selector.matches(&object::labels(*vm))
            };
            let selected = vms.clone().filter(is_selected).map(|vm| VmRef::of(vm));
            let taken = Vec::from_iter(selected.filter(|vm| new.contains(vm)));
            if !taken.is_empty() {
                sorted.cautions.push(format!(
                    "This takes {} before the rule of group {name}, which matches too and has not begun yet. That rule's restart policy then does not apply.",
                    words::list_by(&taken, VmRef::to_string)
                ));
            }
        }
    }

    fn sort_each(&self, vms: impl Iterator<Item = (VmRef, bool)>) -> Sorted {
        let mut all = Sorted::default();
        let requests = BTreeMap::from_iter(
            self.requests
                .iter()
                .rev()
                .map(|request| (request.vm(), request)),
        );
        for (vm, is_left_out) in vms {
            all.preview.matching += 1;
            match requests.get(&vm) {
                Some(request) => self.add_requested(&mut all, request),
                None if is_left_out => all.preview.refuse(&vm.to_string(), REPLICA),
                None => all.new.push(vm),
            }
        }
        all
    }

    fn add_requested(&self, all: &mut Sorted, request: &ProtectionRequest) {
        let (name, stage) = (request.vm().to_string(), Stage::of(request));
        if request.metadata.deletion_timestamp.is_some() {
            return all.preview.refuse(&name, "It is being unprotected.");
        }
        if stage == Stage::Failed {
            let why = symptom::request(request).map(|it| it.what);
            let why = why.as_deref().unwrap_or("Its request has failed.");
            return all.preview.refuse(&name, why);
        }
        all.preview.requested += 1;
        if stage != Stage::Protected {
            all.begun.push(request.vm());
        }
        let Some(group) = self.group else { return };
        let source = &request.spec.source_cluster;
        match self.groups.iter().find(|it| is_in(it, request)) {
            Some(own) if meta::name(&own.metadata) == group => {}
            Some(other) => {
                let why = format!("It stays in group {}.", meta::name(&other.metadata));
                all.preview.warn(&name, &why);
            }
            None if source != self.source => {
                let why = format!("It is active on {source}, so it does not join the group.");
                all.preview.warn(&name, &why);
            }
            None => all.joining.push(request.vm()),
        }
    }

    /// As the zone's manager would, once the group has this rule. `vms` are those that match on each cluster that was read.
    pub fn sort_by_rule(
        &self,
        rule: &Rule,
        vms: &BTreeMap<String, Vec<impl Borrow<Value>>>,
        now: Timestamp,
    ) -> Sorted {
        let mut all = Sorted::default();
        let mut seen = self.observed(rule);
        let mut refused = BTreeSet::<VmRef>::new();
        let mut machines = BTreeMap::<&String, Vec<(VmRef, Arc<Machine>)>>::new();
        for (cluster, vms) in vms {
            let parse =
                |vm: &Value| Some((VmRef::of(vm), Arc::new(Machine::deserialize(vm).ok()?)));
            let vms = vms.iter().map(Borrow::<Value>::borrow);
            machines.insert(cluster, vms.filter_map(parse).collect());
        }
        // A status names only the first refusals, so the rule is asked again without those VMs.
        let status = loop {
            for (&cluster, machines) in &machines {
                let left = machines.iter().filter(|(vm, _)| !refused.contains(vm));
                let left = Seen::Present(left.map(|(_, machine)| machine.clone()).collect());
                seen.machines.insert(cluster.clone(), left);
            }
            let status = decide(&seen, now).status.unwrap_or_default();
            let before = refused.len();
            for it in &status.refused_vms {
                let vm = VmRef::new(&it.namespace, &it.name);
                all.preview.refuse(&vm.to_string(), &it.message);
                refused.insert(vm);
            }
            if refused.len() == before {
                break status;
            }
        };
        if PAUSED.contains(&status.reason.as_str()) {
            all.cautions.push(status.message);
        }
        for cluster in self.zone.cluster_names() {
            if !vms.keys().any(|it| *it == cluster) {
                all.cautions.push(format!(
                    "Cluster {cluster} was not read, so this preview lacks its VMs. The rule is paused while a cluster is unreachable."
                ));
            }
        }
        let requested = BTreeSet::from_iter(self.requests.iter().map(ProtectionRequest::vm));
        let on_source = vms.get(self.source).into_iter().flatten();
        let on_source = on_source.map(Borrow::<Value>::borrow);
        for found in on_source.clone() {
            let vm = VmRef::of(found);
            if refused.contains(&vm) || requested.contains(&vm) || object::is_deleted(found) {
                continue;
            }
            if is_replica(found) {
                let why = format!("{REPLICA} No rule matches it.");
                all.preview.warn(&vm.to_string(), &why);
            } else {
                all.new.push(vm);
            }
        }
        self.warn_of_other_rules(&mut all, on_source);
        let accepted = usize::try_from(status.matched).unwrap_or_default();
        all.preview.requested = accepted.saturating_sub(all.new.len());
        all.preview.matching = refused.len() + all.preview.requested + all.new.len();
        all.preview.rule = Some(rule.clone());
        all
    }

    /// The zone with this rule on its group, and without VMs. A failover only delays the rule.
    fn observed(&self, rule: &Rule) -> Observed {
        let name = self.group.unwrap_or_default();
        let (own, others): (Vec<_>, Vec<_>) =
            (self.groups.iter().cloned()).partition(|it| meta::name(&it.metadata) == name);
        let mut group = own.into_iter().next().unwrap_or_else(|| {
            let spec = ProtectionGroupSpec::deserialize(json!({}));
            let mut new = ProtectionGroup::new(name, spec.expect("each field has a default"));
            new.metadata.namespace = self.zone.metadata.namespace.clone();
            new
        });
        group.spec.rule = Some(rule.clone());
        // A paused rule keeps its last counts, which are those of another rule. Only its records still apply.
        let status = group.status.get_or_insert_default();
        let old = status.rule.take().unwrap_or_default();
        let mut records = RuleStatus::default();
        (records.requested_vms, records.joined_vms) = (old.requested_vms, old.joined_vms);
        status.rule = Some(records);
        Observed {
            group,
            zone: self.zone.clone(),
            locked_by: None,
            others: others.into_iter().map(Arc::new).collect(),
            requests: self.requests.iter().cloned().map(Arc::new).collect(),
            machines: BTreeMap::new(),
            rejected: BTreeMap::new(),
        }
    }
}
