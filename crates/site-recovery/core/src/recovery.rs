//! Rebuilds the hub's objects from what the sites have. The result assigns each VM to the cluster that it was last given
//! to, so creating these objects changes no role.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use farshore_common::{meta, words};
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations, labels};
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_api::{DRBDResource, GROUP, ProtectionGroup, VmRef, names};
use serde_json::{Value, json};

use crate::drbd::node::was_up_to_date;
use crate::hub_copy::{self, HOOKS_OMITTED, OpenRestore, ZoneCopy};
use crate::zone::hand_over::Record;

/// What was read on one site.
#[derive(Clone, Debug, Default)]
pub struct Site {
    /// The zone that its claim names; empty without a claim.
    pub zone: String,
    /// What is recorded with the claim.
    pub record: Record,
    /// Its DRBDResources.
    pub resources: Vec<DRBDResource>,
    /// Its mirrors.
    pub mirrors: Vec<ProtectionGroup>,
}

/// A group, as it is shown before it is created.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    /// Its manifest.
    pub manifest: Value,
    /// The cluster that its VMs are assigned to.
    pub active: String,
    /// Whether a failover had moved only some of them.
    pub is_split: bool,
    /// Whether a failover or restore had stopped it, and not started it again. Its manifest says `stopped`.
    pub is_interrupted: bool,
    /// The restore that must be repeated.
    pub restore: Option<OpenRestore>,
}

/// The hub's objects.
#[derive(Clone, Debug, PartialEq)]
pub struct Rebuilt {
    /// The zone's name.
    pub name: String,
    /// The name of each site that was read, in their order.
    pub found: Vec<String>,
    /// The cluster that was not read, if any.
    pub lost: Option<String>,
    /// Values of the controller's chart. Null if the sites do not have them.
    pub controller: Value,
    /// The ProtectionZone.
    pub zone: Value,
    /// Its policies.
    pub policies: Vec<Value>,
    /// Its ProtectionRequests.
    pub requests: Vec<Value>,
    /// Its groups.
    pub groups: Vec<Group>,
    /// Whether a site still is primary for a VM that has failed over, and will stop it.
    pub stops: bool,
    /// What could not be rebuilt, and what will stop, a sentence each.
    pub warnings: Vec<String>,
}

/// The hub's objects, or why these sites do not describe one zone.
pub fn rebuild(sites: &[Site]) -> Result<Rebuilt, String> {
    let mut warnings = Vec::new();
    let copies = sites.iter().map(|site| zone_copy(site, &mut warnings));
    let copies = copies.collect::<Result<Vec<_>, _>>()?;
    let by_age = sites.iter().zip(&copies);
    let (_, copy) = by_age
        .max_by_key(|(site, copy)| (site.record.epoch, !copy.controller.is_null()))
        .ok_or("no site was read")?;
    let name = &copy.name;
    if let Some(other) = copies.iter().find(|other| other.name != *name) {
        return Err(format!(
            "the sites belong to two zones, {name} and {}. Recover one at a time",
            other.name
        ));
    }
    let found = Vec::from_iter(copies.iter().map(|copy| copy.cluster.clone()));
    if let Some((_, twice)) = found
        .iter()
        .enumerate()
        .find(|(at, c)| found[..*at].contains(c))
    {
        return Err(format!("cluster {twice} is named twice"));
    }
    let clusters = farshore_common::object::items(&copy.spec["clusters"]);
    let lost = clusters
        .filter_map(|cluster| cluster["name"].as_str())
        .find(|cluster| !found.iter().any(|f| f == cluster))
        .map(str::to_owned);
    let mut requests = requests(name, sites, &mut warnings);
    let named = Vec::from_iter(found.iter().map(String::as_str).zip(sites));
    let outdated = outdated_primaries(&named, &requests);
    let stops = !outdated.is_empty();
    warnings.extend(outdated);
    let groups = groups(name, &named, &mut requests, lost.as_deref(), &mut warnings);
    let policy = |(policy, spec): (&String, &Value)| {
        manifest(
            name,
            "DRBDReplicationPolicy",
            policy,
            &Value::Null,
            spec.clone(),
        )
    };
    let own = json!({"labels": copy.labels});
    Ok(Rebuilt {
        zone: manifest(name, "ProtectionZone", name, &own, copy.spec.clone()),
        policies: copy.policies.iter().map(policy).collect(),
        controller: copy.controller.clone(),
        requests: requests.into_values().collect(),
        name: name.clone(),
        found,
        lost,
        groups,
        stops,
        warnings,
    })
}

/// A site may have no copy, as when that would be too long. Its DRBDResources still name the zone and both clusters.
fn zone_copy(site: &Site, warnings: &mut Vec<String>) -> Result<ZoneCopy, String> {
    if let Some(text) = &site.record.hub_copy {
        ZoneCopy::check_format(text).map_err(|newer| {
            format!(
                "the copy of zone {} {newer}. Rebuild the hub with the release that wrote it",
                site.zone
            )
        })?;
        return ZoneCopy::of(text)
            .ok_or_else(|| format!("the copy of zone {} is damaged", site.zone));
    }
    let mut resources = site.resources.iter().map(|r| &r.spec);
    let Some(spec) = resources.find(|spec| site.zone.is_empty() || spec.zone == site.zone) else {
        return Err(
            "the cluster has neither a copy of a zone nor a replica, so it is no site of a zone"
                .into(),
        );
    };
    warnings.push(format!(
        "Cluster {} has no copy of the zone's settings, policies and hooks. The defaults are used, unless the other site has one.",
        spec.cluster
    ));
    let mut clusters = [&spec.cluster, &spec.peer_cluster];
    clusters.sort();
    let clusters = clusters.map(
        |name| json!({"name": name, "kubeconfigSecretRef": {"name": format!("{name}-kubeconfig")}}),
    );
    Ok(ZoneCopy {
        name: spec.zone.clone(),
        cluster: spec.cluster.clone(),
        spec: json!({"clusters": clusters}),
        ..ZoneCopy::default()
    })
}

fn requests(zone: &str, sites: &[Site], warnings: &mut Vec<String>) -> BTreeMap<VmRef, Value> {
    let mut pairs = BTreeMap::<VmRef, Vec<&DRBDResource>>::new();
    let mut known = BTreeSet::new();
    for site in sites {
        for resource in site.resources.iter().filter(|r| r.spec.zone == zone) {
            pairs.entry(resource.vm()).or_default().push(resource);
            if sites.iter().all(|it| it.record.epoch <= site.record.epoch) {
                known.insert(resource.vm());
            }
        }
    }
    // The later hub has unprotected these. A request would make their outdated replicas primary again.
    let outdated = Vec::from_iter(pairs.keys().filter(|vm| !known.contains(vm)));
    if !outdated.is_empty() {
        warnings.push(format!(
            "VM {} is left out: only the site of the earlier hub has a replica. That replica is unchanged, and the VM may still run there.",
            words::list_by(&outdated, ToString::to_string)
        ));
    }
    pairs.retain(|vm, _| known.contains(vm));
    let (mut all, mut unfinished) = (BTreeMap::new(), Vec::new());
    for (vm, pair) in pairs {
        match request(zone, &vm, &pair, warnings) {
            Some(request) => drop(all.insert(vm, request)),
            None => unfinished.push(vm.to_string()),
        }
    }
    if !unfinished.is_empty() {
        warnings.push(format!(
            "VM {} is left out: it was still being protected, or was being unprotected. Its replica is unchanged.",
            words::list(&unfinished)
        ));
    }
    all
}

/// None for a pair that is not established: its request would go on to stop the VM.
fn request(
    zone: &str,
    vm: &VmRef,
    pair: &[&DRBDResource],
    warnings: &mut Vec<String>,
) -> Option<Value> {
    let is_established =
        |r: &&DRBDResource| was_up_to_date(r) && r.metadata.deletion_timestamp.is_none();
    let newest = pair
        .iter()
        .max_by_key(|r| (r.spec.role_epoch, r.spec.role == Role::Primary));
    let newest = newest.filter(|_| pair.iter().any(is_established))?;
    let name = newest
        .metadata
        .labels
        .as_ref()?
        .get(labels::PROTECTION_REQUEST)?;
    let holder = newest.spec.primary_cluster();
    let spec = json!({
        "vmName": vm.name, "vmNamespace": vm.namespace, "sourceCluster": holder,
        "replicationProtocol": newest.spec.protocol, "paused": newest.spec.paused,
    });
    let copy = readable(
        hub_copy::read(&newest.metadata),
        &format!("ProtectionRequest {name}"),
        warnings,
    );
    Some(manifest(zone, "ProtectionRequest", name, &copy, spec))
}

/// A warning for each site that was cut off during a failover, and has not learned of it.
fn outdated_primaries(sites: &[(&str, &Site)], requests: &BTreeMap<VmRef, Value>) -> Vec<String> {
    let warning = |(cluster, site): &(&str, &Site)| {
        let primaries = (site.resources.iter()).filter(|r| r.spec.role == Role::Primary);
        let has_left = |vm: &VmRef| holder(requests, vm).is_some_and(|holder| holder != *cluster);
        let vms = Vec::from_iter(primaries.map(DRBDResource::vm).filter(has_left));
        (!vms.is_empty()).then(|| format!(
            "VM {} has failed over, and will be stopped on {cluster}. What it has written there since is kept, and reported as a split brain.",
            words::list_by(&vms, ToString::to_string)
        ))
    };
    sites.iter().filter_map(warning).collect()
}

fn holder<'a>(requests: &'a BTreeMap<VmRef, Value>, vm: &VmRef) -> Option<&'a str> {
    requests.get(vm)?["spec"]["sourceCluster"].as_str()
}

/// A namespace's user may be allowed to create groups, and with them hooks. Only the hub writes to these two namespaces.
fn mirrors<'a>(zone: &'a str, site: &'a Site) -> impl Iterator<Item = &'a ProtectionGroup> {
    let homes = [names::zone_namespace(zone), WORKLOAD_NAMESPACE.into()];
    site.mirrors.iter().filter(move |mirror| {
        meta::label(&mirror.metadata, labels::ZONE) == zone
            && homes
                .iter()
                .any(|home| home == meta::namespace(&mirror.metadata))
    })
}

/// A site that was cut off has outdated mirrors. Those of the later hub count, and then those where the VMs are.
fn groups(
    zone: &str,
    sites: &[(&str, &Site)],
    requests: &mut BTreeMap<VmRef, Value>,
    lost: Option<&str>,
    warnings: &mut Vec<String>,
) -> Vec<Group> {
    let mut ranked = Vec::new();
    for (cluster, site) in sites {
        for mirror in mirrors(zone, site) {
            let mut vms = mirror.spec.members.iter().flat_map(|m| &m.vm_ref);
            let is_active = vms.any(|vm| holder(requests, vm) == Some(cluster));
            ranked.push(((site.record.epoch, is_active), mirror));
        }
    }
    ranked.sort_by_key(|(rank, _)| Reverse(*rank));
    let newest = sites.iter().map(|(_, site)| site.record.epoch).max();
    let (mut all, mut seen, mut taken) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
    for ((epoch, _), mirror) in ranked {
        let name = meta::name(&mirror.metadata);
        if !seen.insert(name) {
            continue;
        }
        if Some(epoch) != newest {
            warnings.push(format!(
                "ProtectionGroup {name} is left out: only the site of the earlier hub has it."
            ));
            continue;
        }
        let mut mirror = mirror.clone();
        (mirror.spec.members).retain(|member| taken.insert(member.vm_ref.clone()));
        let mut both = sites.iter().flat_map(|(_, site)| mirrors(zone, site));
        let is_divided =
            both.any(|it| meta::name(&it.metadata) == name && !it.spec.stopped_vms.is_empty());
        let found = group(zone, &mirror, is_divided, requests, lost, warnings);
        all.extend(found.map(|group| (name, group)));
    }
    for (name, group) in &mut all {
        let site = sites.iter().find(|(cluster, _)| *cluster == group.active);
        let mut live = site.into_iter().flat_map(|(_, site)| mirrors(zone, site));
        let is_stopped = live.any(|mirror| {
            meta::name(&mirror.metadata) == *name
                && mirror.spec.desired_state == DesiredState::Stopped
        });
        warnings.extend(keep_stopped(name, group, is_stopped, lost));
    }
    all.into_values().collect()
}

/// Keeps a group stopped whose failover or restore was interrupted, and returns the warning. The new hub would not adopt a
/// stopped mirror for a running group.
fn keep_stopped(
    name: &str,
    group: &mut Group,
    is_stopped: bool,
    lost: Option<&str>,
) -> Option<String> {
    let is_stranded = lost == Some(group.active.as_str());
    // Such a group runs on its point, and another restore would discard what it has written since.
    group
        .restore
        .take_if(|it| it.is_restored && !is_stopped && !is_stranded);
    // A failover away from the lost site must not start the damaged data either.
    let must_stop = is_stopped || (is_stranded && group.restore.is_some());
    if !must_stop || group.manifest["spec"]["desiredState"] == "stopped" {
        return None;
    }
    let (value, what, until) = match group.restore {
        Some(_) => ("restore", "restore", "restore them again"),
        None => ("true", "failover", "start them"),
    };
    group.is_interrupted = true;
    group.manifest["spec"]["desiredState"] = "stopped".into();
    group.manifest["metadata"]["annotations"][annotations::INTERRUPTED] = value.into();
    Some(format!(
        "A {what} of ProtectionGroup {name} was interrupted. Its VMs stay stopped until you {until}."
    ))
}

/// The members of a group that `is_divided` have failed over separately, and each stays on its site.
fn group(
    zone: &str,
    mirror: &ProtectionGroup,
    is_divided: bool,
    requests: &mut BTreeMap<VmRef, Value>,
    lost: Option<&str>,
    warnings: &mut Vec<String>,
) -> Option<Group> {
    let name = meta::name(&mirror.metadata);
    let (mut members, mut vms, mut holders) = (Vec::new(), Vec::new(), Vec::new());
    for member in &mirror.spec.members {
        let Some((vm, request)) = member
            .vm_ref
            .as_ref()
            .and_then(|vm| Some((vm, requests.get(vm)?)))
        else {
            continue;
        };
        members.push(json!({
            "protectionRequestRef": request["metadata"]["name"],
            "startOrder": member.start_order, "startDelaySeconds": member.start_delay_seconds,
        }));
        holders.extend(request["spec"]["sourceCluster"].as_str().map(str::to_owned));
        vms.push(vm);
    }
    let restore = OpenRestore::from_mirror(mirror);
    let is_left = |holder: &&String| restore.as_ref().is_some_and(|it| it.site != **holder);
    // A group has one source. A request that names another cluster than its replicas do changes no role, and an
    // unplanned failover away from that cluster completes the move.
    let active = holders
        .iter()
        .find(|holder| Some(holder.as_str()) == lost)
        .or_else(|| holders.iter().find(is_left))
        .or(holders.first())?;
    for request in requests
        .iter_mut()
        .filter(|(vm, _)| !is_divided && vms.contains(vm))
        .map(|(_, request)| request)
    {
        request["spec"]["sourceCluster"] = json!(active);
    }
    let copy = readable(
        hub_copy::read(&mirror.metadata),
        &format!("ProtectionGroup {name}"),
        warnings,
    );
    if copy[HOOKS_OMITTED] == true {
        warnings.push(format!(
            "The hooks of ProtectionGroup {name} were too long to be kept. Add them again."
        ));
    }
    let mut spec = json!({"members": members, "sla": mirror.spec.sla});
    if let Some(failover) = &mirror.spec.failover {
        spec["failover"] = json!(failover);
    }
    let mut manifest = manifest(zone, "ProtectionGroup", name, &copy, spec);
    if is_divided {
        manifest["metadata"]["annotations"][annotations::TWO_CLUSTERS] = "true".into();
    }
    Some(Group {
        manifest,
        is_split: !is_divided && holders.iter().any(|holder| holder != active),
        is_interrupted: false,
        restore,
        active: active.clone(),
    })
}

/// A damaged copy must not keep a VM from being recovered.
fn readable(copy: Option<Value>, of: &str, warnings: &mut Vec<String>) -> Value {
    copy.unwrap_or_else(|| {
        warnings.push(format!(
            "The settings of {of} cannot be read. The defaults are used."
        ));
        Value::Null
    })
}

/// A manifest with this spec, and with what else the copy has.
fn manifest(zone: &str, kind: &str, name: &str, copy: &Value, mut spec: Value) -> Value {
    if let (Value::Object(spec), Value::Object(copied)) = (&mut spec, &copy["spec"]) {
        for (field, value) in copied {
            spec.entry(field).or_insert_with(|| value.clone());
        }
    }
    let mut metadata = json!({"name": name, "namespace": names::zone_namespace(zone)});
    for part in ["labels", "annotations"] {
        if copy[part].as_object().is_some_and(|all| !all.is_empty()) {
            metadata[part] = copy[part].clone();
        }
    }
    json!({"apiVersion": format!("{GROUP}/v1alpha1"), "kind": kind, "metadata": metadata, "spec": spec})
}
