//! Where each VM stands with a rule.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::{Seen, meta};
use farshore_site_recovery_api::conditions::request::VALIDATED;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::rule::{Rule, RuleStatus, reasons};
use farshore_site_recovery_api::{ProtectionRequest, VmRef};

use super::Observed;
use super::machine::Machine;
use super::pace::Stage;
use super::selector::Selector;
use crate::by_member::ByMember;
use crate::group::hub::holds_members;
use crate::protection::protect::permit;

/// What a rule remembers of a VM, so that it undoes nothing that you or a GitOps tool have done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Record {
    Requested,
    Joined,
}

pub(super) enum Standing<'a> {
    /// It needs a request.
    New(&'a Machine),
    /// It has one, and is to become a member.
    Begun(&'a ProtectionRequest),
    /// It is a member, and its first sync has ended.
    Protected,
    /// A reason and a message.
    Refused(&'static str, String),
}

/// A VM that matches the rule, or has.
pub(super) struct Entry<'a> {
    pub vm: VmRef,
    pub matches: bool,
    pub is_member: bool,
    pub standing: Standing<'a>,
    pub record: Option<Record>,
}

/// The zone's objects, arranged for looking VMs up.
pub(super) struct Survey<'a> {
    seen: &'a Observed,
    pub requests: BTreeMap<VmRef, &'a ProtectionRequest>,
    pub members: BTreeSet<VmRef>,
    /// The other group that has a VM, or whose rule is protecting it.
    taken: BTreeMap<VmRef, &'a str>,
}

fn has_failed(request: &ProtectionRequest) -> bool {
    request.status.as_ref().and_then(|it| it.phase) == Some(ProtectionPhase::Failed)
}

impl<'a> Survey<'a> {
    pub fn new(seen: &'a Observed) -> Self {
        let mut requests = BTreeMap::new();
        for request in &seen.requests {
            // A request that was refused may have a successor.
            let known = requests.entry(request.vm()).or_insert(&**request);
            if has_failed(known) {
                *known = &**request;
            }
        }
        let by_member = ByMember::new(&seen.requests);
        let vms_of = |group: &'a super::ProtectionGroup| {
            let members = group.spec.members.iter();
            Vec::from_iter(members.filter_map(|it| {
                by_member
                    .get(it)
                    .map(|r| r.vm())
                    .or_else(|| it.vm_ref.clone())
            }))
        };
        let members = BTreeSet::from_iter(vms_of(&seen.group));
        let (mut taken, mut with_rule) = (BTreeMap::new(), BTreeSet::new());
        for other in seen.others.iter().filter(|it| holds_members(it)) {
            let name = meta::name(&other.metadata);
            taken.extend(vms_of(other).into_iter().map(|vm| (vm, name)));
            with_rule.extend(other.spec.rule.as_ref().map(|_| name));
        }
        for (vm, &request) in &requests {
            if let Some(issuer) = permit::issuer(request).filter(|it| with_rule.contains(it)) {
                taken.entry(vm.clone()).or_insert(issuer);
            }
        }
        taken.retain(|vm, _| !members.contains(vm));
        Self {
            seen,
            requests,
            members,
            taken,
        }
    }

    fn is_own(&self, request: &ProtectionRequest) -> bool {
        permit::issuer(request) == self.seen.group.metadata.name.as_deref()
    }

    /// The requests whose permits are this rule's: its own and those that it has taken over, unless another group has the VM.
    pub fn governed(&self, old: &RuleStatus) -> impl Iterator<Item = &'a ProtectionRequest> {
        let is_governed = move |request: &&ProtectionRequest| {
            let vm = request.vm();
            let is_known = self.is_own(request)
                || self.members.contains(&vm)
                || old.requested_vms.contains(&vm.to_string());
            is_known && !self.taken.contains_key(&vm)
        };
        self.requests.values().copied().filter(is_governed)
    }

    /// The rule's own requests that failed before they had created anything, and whose VMs are gone.
    pub fn obsolete(&self, rule: &Rule) -> Vec<&'a ProtectionRequest> {
        let is_gone = |request: &ProtectionRequest| {
            let vm = request.vm();
            let machines = self.seen.machines.get(&request.spec.source_cluster);
            // The VMs of other namespaces were not read.
            rule.namespaces.contains(&vm.namespace)
                && (machines.and_then(Seen::present))
                    .is_some_and(|all| all.iter().all(|it| it.vm != vm))
        };
        let is_obsolete = |request: &&ProtectionRequest| {
            self.is_own(request)
                && has_failed(request)
                && request.volumes().is_empty()
                && request.metadata.deletion_timestamp.is_none()
                && !self.members.contains(&request.vm())
                && !self.taken.contains_key(&request.vm())
                && is_gone(request)
        };
        let all = self.seen.requests.iter().map(|it| &**it);
        all.filter(is_obsolete).collect()
    }

    /// The cluster on which the rule protects VMs. None if the members are on both.
    pub fn source(&self, rule: &'a Rule) -> Option<&'a str> {
        let staying = || {
            let all = self.requests.iter().map(|(vm, it)| (vm, *it));
            all.filter(|(_, it)| it.metadata.deletion_timestamp.is_none())
        };
        let members = staying().filter(|(vm, _)| self.members.contains(vm));
        let sources = BTreeSet::from_iter(members.map(|(_, it)| it.spec.source_cluster.as_str()));
        if sources.len() > 1 {
            return None;
        }
        // A group that was recreated after a failover has the VMs of its predecessor there.
        let earlier = staying().find(|(vm, it)| {
            self.is_own(it) && crate::is_replicated(it) && !self.taken.contains_key(vm)
        });
        let first = self.seen.zone.spec.clusters.first();
        (sources.first().copied())
            .or(earlier.map(|(_, it)| it.spec.source_cluster.as_str()))
            .or(rule.source_cluster.as_deref())
            .or(first.map(|it| it.name.as_str()))
    }

    /// The VMs that match, each with its cluster. A VM with a request counts where that names its source.
    fn matching(
        &self,
        selector: &Selector,
        source: &str,
    ) -> BTreeMap<&'a VmRef, (&'a str, &'a Machine)> {
        let mut found = BTreeMap::new();
        for (cluster, machines) in &self.seen.machines {
            for machine in machines.present().into_iter().flatten() {
                let counts = match self.requests.get(&machine.vm) {
                    Some(request) => request.spec.source_cluster == *cluster,
                    None => {
                        !machine.is_replica
                            && (cluster == source || !found.contains_key(&machine.vm))
                    }
                };
                if counts && !machine.is_deleted && selector.matches(&machine.labels) {
                    found.insert(&machine.vm, (cluster.as_str(), &**machine));
                }
            }
        }
        found
    }

    /// Every VM that concerns the rule, in the order of their names. Call it only if both clusters were read.
    pub fn entries(&self, selector: &Selector, source: &str, old: &RuleStatus) -> Vec<Entry<'a>> {
        // An empty list is no choice about single VMs: a manifest has dropped the field while the webhook was down.
        let joined = match self.seen.group.spec.members.is_empty() {
            true => Record::Requested,
            false => Record::Joined,
        };
        let requested = old.requested_vms.iter().map(|vm| (vm, Record::Requested));
        let records =
            BTreeMap::from_iter(requested.chain(old.joined_vms.iter().map(|vm| (vm, joined))));
        let record_of = |vm: &VmRef| records.get(&vm.to_string()).copied();

        let matching = self.matching(selector, source);
        let earlier = self.requests.iter().filter(|(vm, request)| {
            self.is_own(request) || (self.members.contains(vm) && record_of(vm).is_some())
        });
        let all = BTreeSet::from_iter(earlier.map(|(vm, _)| vm).chain(matching.keys().copied()));
        let entry = |vm: &VmRef| {
            let (before, is_member) = (record_of(vm), self.members.contains(vm));
            let request = self.requests.get(vm).copied();
            let standing = match request {
                Some(request) => self.with_request(request, before, source),
                None => {
                    let (cluster, machine) = matching.get(vm)?;
                    self.without_request(machine, cluster, before, source)
                }
            };
            let record = match request.filter(|it| it.metadata.deletion_timestamp.is_none()) {
                Some(_) if is_member => Some(Record::Joined),
                Some(_) => before.or(Some(Record::Requested)),
                // If you protect it again, it joins again.
                None => (before.is_some() || request.is_some()).then_some(Record::Requested),
            };
            let matches = matching.contains_key(vm);
            Some(Entry {
                vm: vm.clone(),
                matches,
                is_member,
                standing,
                record,
            })
        };
        all.into_iter().filter_map(entry).collect()
    }

    fn in_other_group(&self, vm: &VmRef) -> Option<Standing<'a>> {
        let message = format!("It belongs to ProtectionGroup {}.", self.taken.get(vm)?);
        Some(Standing::Refused(reasons::IN_OTHER_GROUP, message))
    }

    fn with_request(
        &self,
        request: &'a ProtectionRequest,
        record: Option<Record>,
        source: &str,
    ) -> Standing<'a> {
        let vm = request.vm();
        if let Some(refused) = self.in_other_group(&vm) {
            return refused;
        }
        if request.metadata.deletion_timestamp.is_some() {
            return unprotected();
        }
        if Stage::of(request) == Stage::Failed {
            let why = request.condition(VALIDATED).map(|it| it.message.clone());
            let why = why.unwrap_or_else(|| "Its request has failed.".into());
            return Standing::Refused(reasons::REQUEST_FAILED, why);
        }
        if self.members.contains(&vm) {
            return match crate::is_replicated(request) {
                true => Standing::Protected,
                false => Standing::Begun(request),
            };
        }
        if record == Some(Record::Joined) {
            let message = "It was removed from spec.members, and does not fail over with the group. Add it again. If a GitOps tool has removed it, make that tool ignore spec.members.";
            return Standing::Refused(reasons::REMOVED_FROM_GROUP, message.into());
        }
        if request.spec.source_cluster != source {
            return on_other_cluster(&request.spec.source_cluster, source);
        }
        // As a member, it would keep the whole group from a planned failover.
        if let Some((reason, found)) = crate::prevents_start(request) {
            let message = format!(
                "It joins when it can start on the other cluster. {}",
                found.message
            );
            return Standing::Refused(reason, message);
        }
        Standing::Begun(request)
    }

    fn without_request(
        &self,
        machine: &'a Machine,
        cluster: &str,
        record: Option<Record>,
        source: &str,
    ) -> Standing<'a> {
        if let Some(refused) = self.in_other_group(&machine.vm) {
            return refused;
        }
        if record.is_some() {
            return unprotected();
        }
        // Which of its two sides has the newest data is not for a rule to guess.
        if machine.is_marked {
            let message = "It is marked as protected, and has no ProtectionRequest in this zone. If the hub was lost, run kubectl dr recover. If that has left it out as still being protected, protect it by name, which restarts it. It then joins.";
            return Standing::Refused(reasons::PROTECTED_ELSEWHERE, message.into());
        }
        if cluster != source {
            return on_other_cluster(cluster, source);
        }
        Standing::New(machine)
    }
}

fn unprotected<'a>() -> Standing<'a> {
    let message = "Its ProtectionRequest was deleted, so the rule leaves it out. It joins again if you protect it again.";
    Standing::Refused(reasons::UNPROTECTED, message.into())
}

fn on_other_cluster<'a>(cluster: &str, source: &str) -> Standing<'a> {
    let message = format!(
        "It is on {cluster}, and the group is active on {source}. It joins when the group is on {cluster}."
    );
    Standing::Refused(reasons::ON_OTHER_CLUSTER, message)
}
