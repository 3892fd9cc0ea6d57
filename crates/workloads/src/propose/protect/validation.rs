//! Runs the zone manager's validation on listed objects, so that a preview needs no request for each VM.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::kind::{
    Kind, NAMESPACE, NODE, PERSISTENT_VOLUME_CLAIM, POD, PRIORITY_CLASS, SECRET, STORAGE_CLASS,
    kind,
};
use farshore_common::storage::Quota;
use farshore_common::{Cause, Seen, meta, object};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations, components, labels};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{ProtectionRequest, ProtectionZone, VmRef, names};
use farshore_site_recovery_core::drbd::node_report::NodeReport;
use farshore_site_recovery_core::kinds::{INSTANCE, QUOTA, VM};
use farshore_site_recovery_core::needs::Need;
use farshore_site_recovery_core::placement::{Node, Topology};
use farshore_site_recovery_core::protection::manifest::networks::Translation;
use farshore_site_recovery_core::protection::manifest::volumes;
use farshore_site_recovery_core::protection::protect::dry_run;
use farshore_site_recovery_core::protection::{
    Found, Namespace, Observed, Others, STATE_LABEL, Side, Site, not_read,
};
use farshore_site_recovery_core::surroundings;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::api::storage::v1::StorageClass;
use serde::Deserialize;
use serde_json::{Value, json};

use super::vms::ZoneObjects;
use crate::protect_plan::Objects;
use crate::site_lists::{Index, Listing, SiteLists};

const LEASE: Kind = kind("coordination.k8s.io/v1", "Lease", "leases");
const LIMIT_RANGE: Kind = kind("v1", "LimitRange", "limitranges");

/// What is read of one of the zone's clusters for the VMs of these namespaces.
pub(super) fn listings(zone: &ProtectionZone, cluster: &str, namespaces: &[&str]) -> Vec<Listing> {
    let mut all =
        Vec::from([NAMESPACE, NODE, STORAGE_CLASS].map(|kind| Listing::all(cluster, kind)));
    for kind in [VM, INSTANCE, PERSISTENT_VOLUME_CLAIM, QUOTA, LIMIT_RANGE] {
        all.extend(Listing::within(cluster, kind, namespaces));
    }
    all.extend(Listing::within(cluster, LEASE, &[WORKLOAD_NAMESPACE]));
    all.push(Listing {
        selector: format!(
            "{}={},{}={}",
            labels::COMPONENT,
            components::DRBD_NODE_AGENT,
            labels::ZONE,
            meta::name(&zone.metadata)
        ),
        ..Listing::all(cluster, POD)
    });
    all
}

/// What a VM needs on the standby's cluster, and does not get as a copy.
pub(super) fn uncopied_needs(translation: Translation, vm: &Value, copies: bool) -> Vec<Need> {
    let mut needs = translation.needs(vm);
    needs.retain(|need| !(need.optional || (copies && need.is_portable())));
    needs
}

/// The lists that have these objects. The zone's credential may get Secrets and PriorityClasses, but not list them.
pub(super) fn listings_of_needs(cluster: &str, needs: &[Need]) -> Vec<Listing> {
    let mut by_kind = BTreeMap::<Kind, BTreeSet<&str>>::new();
    for need in needs {
        if ![SECRET, PRIORITY_CLASS].contains(&need.kind) {
            by_kind
                .entry(need.kind)
                .or_default()
                .insert(&need.namespace);
        }
    }
    let mut all = Vec::new();
    for (kind, namespaces) in by_kind {
        all.extend(Listing::within(cluster, kind, &Vec::from_iter(namespaces)));
    }
    all
}

/// The objects of one site.
struct Listed<'a> {
    cluster: &'a str,
    vms: Index<'a>,
    instances: Index<'a>,
    claims: Index<'a>,
    /// The names of the claims with TPM and EFI state, by the namespace and name of their VM.
    state_claims: BTreeMap<(&'a str, &'a str), Vec<&'a str>>,
    namespaces: Index<'a>,
    quotas: Vec<Quota>,
    /// The namespaces whose admission depends on the size of a pod.
    limited: BTreeSet<&'a str>,
}

impl<'a> Listed<'a> {
    fn new(lists: &'a SiteLists, cluster: &'a str) -> Result<Self, Cause> {
        let claims = lists.index(cluster, PERSISTENT_VOLUME_CLAIM)?;
        let mut state_claims = BTreeMap::<_, Vec<_>>::new();
        for (&(namespace, name), &claim) in &claims {
            let vm = object::label(claim, STATE_LABEL);
            if !vm.is_empty() {
                state_claims.entry((namespace, vm)).or_default().push(name);
            }
        }
        let limits = [
            lists.index(cluster, QUOTA)?,
            lists.index(cluster, LIMIT_RANGE)?,
        ];
        let limited = limits.into_iter().flat_map(BTreeMap::into_keys);
        Ok(Self {
            cluster,
            vms: lists.index(cluster, VM)?,
            instances: lists.index(cluster, INSTANCE)?,
            claims,
            state_claims,
            namespaces: lists.index(cluster, NAMESPACE)?,
            quotas: lists.typed(cluster, QUOTA)?,
            limited: limited.map(|(namespace, _)| namespace).collect(),
        })
    }

    /// Makes a side show this VM, whose manifest names these claims.
    fn show(&self, side: &mut Side, vm: &VmRef, claims: &[String]) {
        let key = (vm.namespace.as_str(), vm.name.as_str());
        side.vm = seen(self.vms.get(&key).copied().cloned());
        side.vmi = seen(self.instances.get(&key).copied().cloned());
        side.namespace = seen(self.namespaces.get(&("", key.0)).map(|&found| Namespace {
            labels: object::labels(found).into_owned(),
            annotations: BTreeMap::new(),
            terminating: object::is_deleted(found),
        }));
        let state = self.state_claims.get(&key).into_iter().flatten().copied();
        side.pvcs.clear();
        for name in claims.iter().map(String::as_str).chain(state) {
            let found = self.claims.get(&(key.0, name));
            let claim =
                found.and_then(|&claim| core::PersistentVolumeClaim::deserialize(claim).ok());
            side.pvcs.insert(name.into(), seen(claim));
        }
    }

    fn quotas_of(&self, namespace: &str) -> (String, Seen<Vec<Quota>>) {
        let is_own = |quota: &&Quota| meta::namespace(&quota.metadata) == namespace;
        let own = self.quotas.iter().filter(is_own).cloned().collect();
        (self.cluster.into(), Seen::Present(own))
    }
}

fn seen<T>(found: Option<T>) -> Seen<T> {
    found.map_or(Seen::Absent, Seen::Present)
}

/// What all VMs have in common on a site.
fn empty_side(lists: &SiteLists, cluster: &str) -> Result<Side, Cause> {
    let agents: Vec<core::Pod> = lists.typed(cluster, POD)?;
    let mut nodes = Node::all(&lists.typed::<core::Node>(cluster, NODE)?, &agents);
    let leases: Vec<Lease> = lists.typed(cluster, LEASE)?;
    for node in &mut nodes {
        let lease = meta::named(&leases, &names::agent_lease(&node.name));
        node.inform(lease.and_then(NodeReport::of).as_ref(), None);
    }
    let classes: Vec<StorageClass> = lists.typed(cluster, STORAGE_CLASS)?;
    let name = |class: &StorageClass| meta::name(&class.metadata).to_owned();
    let topology = |class: &StorageClass| Some((name(class), Topology::of_class(class)?));
    Ok(Side {
        resource: Seen::Absent,
        migrations: Seen::Present(Vec::new()),
        storage_classes: Seen::Present(classes.iter().map(name).collect()),
        site: Seen::Present(Site {
            nodes,
            classes: classes.iter().filter_map(topology).collect(),
            ..Site::default()
        }),
        ports: Seen::Present(Vec::new()),
        pod_refusal: Seen::Absent,
        ..Side::unread()
    })
}

/// What the lists show of one request.
pub(super) struct Judgement {
    /// Its warnings, or why it would fail.
    pub result: Result<Vec<String>, String>,
    /// All that only the hub can judge of it. The hub answers alike for requests in which this is equal.
    pub rest: String,
}

pub(super) struct Validator<'a> {
    lists: &'a SiteLists,
    source: Listed<'a>,
    target: Listed<'a>,
    /// The objects that VMs refer to on the target, by kind. None if they are unknown.
    needed: BTreeMap<Kind, Option<Index<'a>>>,
    /// One for all VMs, so that the nodes and the zone's ports are not copied for each.
    seen: Observed,
}

impl<'a> Validator<'a> {
    /// Fails if a list is missing.
    pub fn new(
        zone: &ZoneObjects,
        lists: &'a SiteLists,
        [source, target]: [&'a str; 2],
        example: &ProtectionRequest,
    ) -> Result<Self, Cause> {
        let mut others = Others::default();
        for request in &zone.requests {
            let holder = request.vm().to_string();
            let ports = request
                .all_volumes()
                .map(|disk| (holder.clone(), disk.port));
            others.ports.extend(ports);
        }
        let mut sides = BTreeMap::new();
        for cluster in [source, target] {
            sides.insert(cluster.to_owned(), empty_side(lists, cluster)?);
        }
        Ok(Self {
            lists,
            source: Listed::new(lists, source)?,
            target: Listed::new(lists, target)?,
            needed: BTreeMap::new(),
            seen: Observed {
                request: example.clone(),
                zone: Some(zone.zone.clone()),
                // It only names objects that a new request does not have yet.
                zone_namespace_uid: String::new(),
                policies: zone.policies.clone(),
                others: Seen::Present(others),
                drbd_volumes: Vec::new(),
                lock: Seen::Absent,
                sides,
                trouble: None,
                has_witness: false,
                others_at_work: not_read(),
                sync_budget: None,
                swept: not_read(),
                other_syncs: not_read(),
                group: not_read(),
                is_listed_by_rule: false,
                removals: Default::default(),
                checks: Default::default(),
            },
        })
    }

    /// None for a VM that an earlier request has marked. Whether its replicas can be adopted, only the hub can tell.
    pub fn judge(
        &mut self,
        mut request: ProtectionRequest,
        needs: &[Need],
        objects: &Objects,
        now: Timestamp,
    ) -> Option<Judgement> {
        let vm = request.vm();
        let key = (vm.namespace.as_str(), vm.name.as_str());
        let machine = *self.source.vms.get(&key)?;
        let standby = self.target.vms.get(&key).copied();
        let is_marked =
            |found: &Value| !object::annotation(found, annotations::PROTECTED_BY).is_empty();
        if is_marked(machine) || standby.is_some_and(is_marked) {
            return None;
        }
        let planned = volumes::plan(machine).into_iter();
        let mut claims = Vec::from_iter(planned.filter_map(|volume| volume.claim));
        let users = objects.other_users(&vm, &claims);
        // KubeVirt before 1.4 finds the state by this name.
        claims.push(format!("{STATE_LABEL}-{}", vm.name));
        let needs = BTreeMap::from_iter(needs.iter().map(|need| (need.title(), self.find(need))));
        let rest = self.rest(&vm.namespace, machine, &needs);

        let source = self.seen.sides.get_mut(self.source.cluster)?;
        self.source.show(source, &vm, &claims);
        source.claim_users = Seen::Present(users);
        let target = self.seen.sides.get_mut(self.target.cluster)?;
        self.target.show(target, &vm, &claims);
        target.needs = needs;
        request.status.get_or_insert_default().phase = Some(ProtectionPhase::Validating);
        self.seen.request = request;

        let quotas = [&self.source, &self.target].map(|site| site.quotas_of(&vm.namespace));
        let mut result = dry_run::judge(&self.seen, &quotas.into(), now);
        if let Ok(warnings) = &mut result {
            warnings.extend(surroundings::managed_warning(&surroundings::managers(
                machine,
            )));
        }
        Some(Judgement { result, rest })
    }

    fn find(&mut self, need: &Need) -> Seen<Found> {
        let (lists, cluster) = (self.lists, self.target.cluster);
        let index = self.needed.entry(need.kind);
        let index: &Option<Index> = index.or_insert_with(|| lists.index(cluster, need.kind).ok());
        let Some(index) = index else {
            return not_read();
        };
        let found = index.get(&(need.namespace.as_str(), need.name.as_str()));
        let found = found.filter(|object| need.is_met_by(object));
        seen(found.map(|_| Found {
            version: String::new(),
            copied_from: None,
            digest: None,
            metadata: None,
        }))
    }

    /// No list shows whether the target admits the VM's pod, where other VMs' replicas are, or what cannot be listed.
    fn rest(
        &self,
        namespace: &str,
        machine: &Value,
        needs: &BTreeMap<String, Seen<Found>>,
    ) -> String {
        let (spec, guest) = (&machine["spec"], &machine["spec"]["template"]["spec"]);
        let size = self.target.limited.contains(namespace).then(|| {
            let domain = &guest["domain"];
            json!([
                namespace,
                spec["instancetype"]["name"],
                domain["resources"],
                domain["memory"],
                domain["cpu"]
            ])
        });
        let unread = needs.iter().filter(|(_, found)| found.unknown().is_some());
        let unread = Vec::from_iter(unread.map(|(title, _)| title));
        json!([size, guest["affinity"]["podAntiAffinity"], unread]).to_string()
    }
}
