//! Creating a group of VMs, and changing its members.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::meta;
use farshore_site_recovery_api::protection_group::GroupMember;
use farshore_site_recovery_api::{ProtectionGroup, VmRef, names};
use farshore_site_recovery_core::admission::rule::overruled_order;
use serde_json::{Value, json};

use super::vms::{ZoneObjects, is_label};
use crate::board::is_in;
use crate::board::objects::{id, id_of};
use crate::propose::proposal::{Blocker, BlockerKind, Proposal, Write};
use crate::propose::request::{manifest, same};

/// The limits of a member's fields in the CRD, whose own errors name list positions.
const LAST_WAVE: i32 = 99;
const LONGEST_DELAY_SECONDS: i32 = 120;

/// Input that the hub would refuse.
fn refused(field: &str, message: impl Into<String>) -> Blocker {
    Blocker::new(BlockerKind::Denied, message).at(field)
}

/// Fails if the hub would refuse a group of this name. `field` is the input that has it.
pub fn check_name(field: &str, name: &str) -> Result<(), Blocker> {
    if is_label(name) {
        return Ok(());
    }
    let rule = format!(
        "The name of a group has at most {} characters: lower-case letters, digits and '-', with a letter or digit at both ends.",
        names::LABEL_LIMIT
    );
    Err(refused(field, rule))
}

pub fn create(
    namespace: &str,
    name: &str,
    members: &[GroupMember],
    rpo_target_seconds: Option<i64>,
) -> Proposal {
    let subject = id::<ProtectionGroup>(namespace, name);
    let mut proposal = Proposal::new(&subject, format!("Create group {name}"));
    proposal.blockers.extend(check_name("name", name).err());
    if members.is_empty() {
        proposal
            .blockers
            .push(refused("members", "Choose at least one VM."));
    }
    proposal
        .blockers
        .extend(out_of_range(members, rpo_target_seconds));
    let metadata = json!({ "namespace": namespace, "name": name });
    let new = manifest::<ProtectionGroup>(metadata, spec(members, rpo_target_seconds));
    proposal.writes.push(Write::Create(new));
    proposal
}

/// The write conflicts if the group has changed since it was read.
pub fn change(
    group: &ProtectionGroup,
    members: &[GroupMember],
    rpo_target_seconds: Option<i64>,
) -> Proposal {
    let (namespace, name) = meta::namespace_and_name(&group.metadata);
    let mut proposal = Proposal::new(&id_of(group), format!("Change group {name}"));
    let blockers = &mut proposal.blockers;
    if members.is_empty() && !group.spec.members.is_empty() {
        let why = format!(
            "To remove the last VM, delete the group. Run: kubectl dr group delete {name} -n {namespace}"
        );
        blockers.push(refused("members", why));
    }
    blockers.extend(out_of_range(members, rpo_target_seconds));
    blockers.extend(overruled_order(group, members).map(|why| refused("members", why + ".")));
    let mut patch = same(group, spec(members, rpo_target_seconds));
    patch["metadata"]["resourceVersion"] = json!(group.metadata.resource_version);
    proposal.writes.push(Write::Patch(patch));
    proposal
}

fn spec(members: &[GroupMember], rpo_target_seconds: Option<i64>) -> Value {
    let mut spec = json!({ "members": members });
    if let Some(seconds) = rpo_target_seconds {
        spec["sla"] = json!({ "rpoTargetSeconds": seconds });
    }
    spec
}

fn out_of_range(members: &[GroupMember], rpo_target_seconds: Option<i64>) -> Vec<Blocker> {
    let (mut all, mut known) = (Vec::new(), BTreeSet::new());
    if rpo_target_seconds.is_some_and(|seconds| seconds < 0) {
        all.push(refused(
            "rpoTargetSeconds",
            "The RPO target cannot be negative.",
        ));
    }
    for (index, member) in members.iter().enumerate() {
        let vm = member.vm_ref.as_ref().map(VmRef::to_string);
        let name = member
            .protection_request_ref
            .clone()
            .or(vm)
            .unwrap_or_default();
        if !(0..=LAST_WAVE).contains(&member.start_order) {
            let why = format!("The start order of {name} must be from 0 to {LAST_WAVE}.");
            all.push(refused(&format!("members[{index}].startOrder"), why));
        }
        if !(0..=LONGEST_DELAY_SECONDS).contains(&member.start_delay_seconds) {
            let why =
                format!("The delay of {name} must be from 0 to {LONGEST_DELAY_SECONDS} seconds.");
            all.push(refused(&format!("members[{index}].startDelaySeconds"), why));
        }
        if !known.insert(name.clone()) {
            let why = format!("{name} is listed twice.");
            all.push(refused(&format!("members[{index}]"), why));
        }
    }
    all
}

/// Whether these VMs can be in a group, before they are restarted for it. Those without a request are protected from `source`.
pub fn check_joining(
    zone: &ZoneObjects,
    group: &str,
    vms: &[VmRef],
    source: &str,
) -> Result<(), Blocker> {
    check_name("group", group)?;
    let requests = BTreeMap::from_iter(zone.requests.iter().map(|request| (request.vm(), request)));
    let own = meta::named(&zone.groups, group);
    let members =
        (zone.requests.iter()).filter(|request| own.is_some_and(|own| is_in(own, request)));
    let mut places =
        Vec::from_iter(members.map(|member| (member.vm(), member.spec.source_cluster.as_str())));
    for vm in vms {
        let request = requests.get(vm).copied();
        let has_it = |other: &&ProtectionGroup| {
            meta::name(&other.metadata) != group
                && request.is_some_and(|request| is_in(other, request))
        };
        if let Some(other) = zone.groups.iter().find(has_it) {
            let (namespace, other) = meta::namespace_and_name(&other.metadata);
            let why = format!(
                "{vm} is in group {other}, and can be in only one. Take it out first. Run: kubectl dr group remove {other} --vm {vm} -n {namespace}"
            );
            return Err(Blocker::conflict(why).at("group"));
        }
        let cluster = request.map_or(source, |request| &request.spec.source_cluster);
        places.push((vm.clone(), cluster));
    }
    if let Some((first, here)) = places.first()
        && let Some((vm, there)) = places.iter().find(|(_, cluster)| cluster != here)
    {
        let why = format!(
            "The VMs of group {group} must be active on one cluster, but {first} is on {here} and {vm} on {there}. Choose another group or source."
        );
        return Err(Blocker::conflict(why).at("group"));
    }
    Ok(())
}
