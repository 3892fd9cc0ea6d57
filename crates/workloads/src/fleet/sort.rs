//! Sorts the selected VMs by what is left to do for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::{Seen, meta, object};
use farshore_site_recovery_api::protection_group::ProtectionGroupSpec;
use farshore_site_recovery_api::rule::{Rule, RuleStatus, reasons};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone, VmRef};
use farshore_site_recovery_core::explain::symptom;
use farshore_site_recovery_core::rule::machine::Machine;
use farshore_site_recovery_core::rule::pace::Stage;
use farshore_site_recovery_core::rule::{Observed, decide};
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::{Value, json};

use super::preview::Preview;
use crate::board::{is_in, is_replica};
use crate::unprotected::is_workload;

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
    pub fn sort(&self, vms: &[Value]) -> Sorted {
        self.sort_each(vms.iter().map(|vm| (VmRef::of(vm), is_replica(vm))))
    }

    /// For VMs by name, among `all` of the source. Only its name selects a restored copy.
    pub fn sort_named(&self, named: &[VmRef], all: &[Value]) -> Sorted {
        let others = all.iter().filter(|vm| !is_workload(vm));
        let others = BTreeSet::from_iter(others.map(|vm| VmRef::of(vm)));
        self.sort_each(named.iter().map(|vm| (vm.clone(), others.contains(vm))))
    }

    fn sort_each(&self, vms: impl Iterator<Item = (VmRef, bool)>) -> Sorted {
        let mut all = Sorted::default();
        for (vm, is_left_out) in vms {
            all.preview.matching += 1;
            match self.requests.iter().find(|it| it.vm() == vm) {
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
        vms: &BTreeMap<String, Vec<Value>>,
        now: Timestamp,
    ) -> Sorted {
        let mut all = Sorted::default();
        let mut seen = self.observed(rule);
        let mut refused = BTreeSet::new();
        // A status names only the first refusals, so the rule is asked again without those VMs.
        let status = loop {
            for (cluster, vms) in vms {
                let left = vms.iter().filter(|vm| !refused.contains(&VmRef::of(*vm)));
                let left = left.filter_map(|vm| Machine::deserialize(vm).ok());
                let left = Seen::Present(left.map(Arc::new).collect());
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
        for found in vms.get(self.source).into_iter().flatten() {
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
