//! ProtectionRequests.
//!
//! | rule | what |
//! | --- | --- |
//! | PR-1 | protocol A is refused, unless the zone's gate `ReplicationProtocolA` is on |
//! | PR-2 | protocol C has `rpo` 0 |
//! | PR-3 | a request needs a zone whose clusters are validated |
//! | PR-4 | `sourceCluster` is a cluster of the zone |
//! | PR-5 | a VM has one request |
//! | PR-6 | a VM has at most 15 replicated disks |
//! | PR-7 | what was chosen at creation stays |
//! | PR-8 | only a failover changes `sourceCluster`: see `source_cluster` |
//! | PR-9 | no deletion during a failover |
//! | PR-10 | no deletion of a replicated member, unless its group has a rule, which then removes it |
//! | PR-11 | a side is kept only when there is a choice: see `split_brain` |
//!
//! PR-7 is also in the CRD for the name of the VM, the protocol and `syncMode`, and is said here again for
//! API servers that do not know such rules (before Kubernetes 1.25). The length of names, the enumerations
//! and `rpo` below 0 are the schema's alone. Whether the VM exists is told in phase Validating;
//! here it is a warning.

use farshore_common::meta;
use farshore_site_recovery_api::drbd::Protocol;
use farshore_site_recovery_api::protection_request::{ProtectionPhase, ProtectionRequestStatus};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, VmRef};
use jiff::Timestamp;

use super::drbd_resource::BREAK_GLASS;
pub use super::request_facts::Facts;
use super::{
    Asked, Change, Denial, Reviewed, Verdict, beside, blocking_failover, fixed, known, known_all,
    name, namespace, open_zone, source_cluster, split_brain,
};
use crate::MOST_DISKS;
use crate::activity::Activity;
use crate::group::hub::contains;
use crate::protection::manifest::disks;
use crate::protection::{SIDE_EFFECTS, policy};
use crate::vm::Source;
use crate::{ignored, surroundings};

/// Answers.
pub fn judge(asked: &Asked<ProtectionRequest>, facts: &Facts) -> Verdict {
    if let Change::Update { old, new } = &asked.change
        && let Err(denial) = split_brain::check(old, new)
    {
        return super::verdict(Err(denial), Vec::new());
    }
    if asked.passes() {
        return Verdict::default();
    }
    match &asked.change {
        Change::Create { new } => super::verdict(create(new, facts), creation_warnings(new, facts)),
        Change::Update { old, new } => {
            let rules = immutable_fields(old, new).and_then(|()| {
                let changed = old.spec.source_cluster != new.spec.source_cluster;
                if changed {
                    source_cluster::judge(old, new, &asked.by, facts)
                } else {
                    Ok(())
                }
            });
            let by_hand = !facts.ours.manager.has(&asked.by);
            super::verdict(rules, source_cluster::warnings(old, new, by_hand))
        }
        Change::Delete { old } => {
            match delete(old, facts).and_then(|()| leaves_group(old, facts)) {
                Ok(warning) => super::verdict(Ok(()), Vec::from_iter(warning)),
                Err(denial) => super::verdict(Err(denial), Vec::new()),
            }
        }
    }
}

fn create(new: &ProtectionRequest, facts: &Facts) -> Result<(), Denial> {
    protocol(new, facts)?;
    let zone = open_zone(&facts.zone, namespace(&new.metadata))?;
    super::in_zone("spec.sourceCluster", &new.spec.source_cluster, zone)?;
    only_request(new, facts)?;
    few_disks(new, facts)
}

/// PR-1 and PR-2: what no state of the world makes possible comes first.
fn protocol(new: &ProtectionRequest, facts: &Facts) -> Result<(), Denial> {
    let spec = &new.spec;
    if spec.replication_protocol == Protocol::A {
        let what = beside(&new.metadata, "ProtectionZone");
        let zone = known(&facts.zone, &what)?;
        if !zone.is_some_and(|z| z.has_gate("ReplicationProtocolA")) {
            let message = "ReplicationProtocolA is not supported yet";
            return Err(Denial::invalid("spec.replicationProtocol", message)
                .help("Omit spec.replicationProtocol, or set it to C."));
        }
    }
    if spec.rpo != 0 && spec.replication_protocol == Protocol::C {
        let message = "spec.rpo must be 0 when spec.replicationProtocol is C";
        return Err(Denial::invalid("spec.rpo", message));
    }
    Ok(())
}

/// PR-5. A request that was refused holds nothing and does not keep out the one that corrects it.
fn only_request(new: &ProtectionRequest, facts: &Facts) -> Result<(), Denial> {
    let what = beside(&new.metadata, "ProtectionRequests");
    let holds = |other: &&ProtectionRequest| {
        let status = other.status.as_ref();
        let refused = status
            .is_some_and(|s| s.phase == Some(ProtectionPhase::Failed) && s.volumes.is_empty());
        other.vm() == new.vm() && !refused && other.metadata.name != new.metadata.name
    };
    match known_all(&facts.requests, &what)?.iter().find(holds) {
        None => Ok(()),
        Some(other) => {
            let message = format!(
                "VirtualMachine {} is already protected by ProtectionRequest {}",
                new.vm(),
                name(&other.metadata)
            );
            Err(Denial::forbidden("spec.vmName", message))
        }
    }
}

/// PR-6. The VM is looked at again before anything is done to it.
fn few_disks(new: &ProtectionRequest, facts: &Facts) -> Result<(), Denial> {
    let vm = new.vm();
    // A request that is restored after the loss of its site must be accepted.
    let Some(machine) = facts.vm.present() else {
        return Ok(());
    };
    let all = disks::unprotected_volumes(machine);
    let disks = all.iter().filter(|v| matches!(v.source, Source::Claim(_)));
    let n = disks.count();
    if n <= MOST_DISKS {
        return Ok(());
    }
    let message = format!("VirtualMachine {vm} has {n} disks; at most {MOST_DISKS} are supported");
    Err(Denial::invalid("spec.vmName", message).help(format!(
        "Detach {} of them, or put their data on fewer disks.",
        n - MOST_DISKS
    )))
}

fn creation_warnings(new: &ProtectionRequest, facts: &Facts) -> Vec<String> {
    let mut warnings: Vec<String> = ignored_policy(new, facts).into_iter().collect();
    if facts.vm.is_absent() {
        let VmRef { namespace, name } = new.vm();
        warnings.push(format!(
            "VirtualMachine {namespace}/{name} does not exist on cluster {}: validation fails until it does",
            new.spec.source_cluster
        ));
    }
    if let Some(why) = facts.vm.unknown() {
        warnings.push(format!(
            "cannot read VirtualMachine {} on cluster {} ({why}): a new protection waits until it can",
            new.vm(),
            new.spec.source_cluster
        ));
    }
    let managers = facts.vm.present().map(surroundings::managers);
    warnings.extend(surroundings::managed_warning(&managers.unwrap_or_default()));
    warnings.extend(ignored::of_request(new));
    if !new.spec.copy_dependencies {
        warnings.push("with copyDependencies false, the VM's Secrets, Services and network policies do not reach the standby: after an unplanned failover it may not start, or run without its policies".into());
    }
    warnings.extend(SIDE_EFFECTS.map(String::from));
    warnings
}

/// A policy that is named and does not govern, in the words of the condition `PolicyIgnored`.
fn ignored_policy(new: &ProtectionRequest, facts: &Facts) -> Option<String> {
    let (zone, policies) = (facts.zone.present()?, facts.policies.present()?);
    let mut status = ProtectionRequestStatus::default();
    let governing = policy::governing(policies, zone, new);
    policy::report(new, governing, &mut status, Timestamp::UNIX_EPOCH);
    status.conditions.pop().map(|c| c.message)
}

/// PR-7.
fn immutable_fields(old: &ProtectionRequest, new: &ProtectionRequest) -> Result<(), Denial> {
    let (was, is) = (&old.spec, &new.spec);
    const VM: &str = "spec.vmName and spec.vmNamespace are immutable";
    fixed(&was.vm_name, &is.vm_name, "spec.vmName", VM)?;
    fixed(&was.vm_namespace, &is.vm_namespace, "spec.vmNamespace", VM)?;
    fixed(
        &was.replication_protocol,
        &is.replication_protocol,
        "spec.replicationProtocol",
        "spec.replicationProtocol is immutable",
    )?;
    fixed(&was.rpo, &is.rpo, "spec.rpo", "spec.rpo is immutable")?;
    fixed(
        &was.replication_policy_ref,
        &is.replication_policy_ref,
        "spec.replicationPolicyRef",
        "spec.replicationPolicyRef is immutable",
    )?;
    fixed(
        &was.sync_mode,
        &is.sync_mode,
        "spec.syncMode",
        "spec.syncMode is immutable",
    )?;
    fixed(
        &was.placement,
        &is.placement,
        "spec.placement",
        "spec.placement is immutable",
    )
}

/// PR-9. The finalizer waits for the same; this says so before the deletion has begun for good.
fn delete(old: &ProtectionRequest, facts: &Facts) -> Result<(), Denial> {
    let request = name(&old.metadata);
    let what = format!("the failover lock of ProtectionRequest {request}");
    match blocking_failover(&facts.failover, Activity::Unprotect, &what)? {
        None => Ok(()),
        Some(failover) => {
            let message =
                format!("ProtectionRequest {request} is part of active FailoverRequest {failover}");
            Err(Denial::conflict("", message).help(format!(
                "Delete it when that failover has ended. Run: kubectl -n {} get failoverrequest {failover}",
                namespace(&old.metadata)
            )))
        }
    }
}

/// PR-10. Returns the warning for a deletion that is allowed although the group keeps the name. The command is part of the
/// message, because not every client shows the warnings of a refusal.
fn leaves_group(old: &ProtectionRequest, facts: &Facts) -> Result<Option<String>, Denial> {
    if facts.zone.present().is_some_and(|zone| zone.is_leaving()) {
        return Ok(None);
    }
    let groups = known_all(&facts.groups, &beside(&old.metadata, "ProtectionGroups"))?;
    let Some(group) = keeping_group(old, groups) else {
        return Ok(None);
    };
    let (request, namespace) = (name(&old.metadata), namespace(&old.metadata));
    let Some(message) = membership_refusal(old, group) else {
        return Ok(Some(format!(
            "ProtectionGroup {} still lists this request: recreate it, or remove it from the group",
            name(&group.metadata)
        )));
    };
    Err(Denial::forbidden("", message).help(format!(
        "To recreate the request in its group, annotate it first. Run: kubectl -n {namespace} annotate pr {request} {BREAK_GLASS}=true"
    )))
}

/// The group that would still list the request after its deletion.
pub fn keeping_group<'a>(
    request: &ProtectionRequest,
    groups: &'a [ProtectionGroup],
) -> Option<&'a ProtectionGroup> {
    let keeps_it = |group: &&ProtectionGroup| {
        !group.is_leaving() && group.spec.rule.is_none() && contains(group, request)
    };
    groups.iter().find(keeps_it)
}

/// Why a request with a [`keeping_group`] cannot be deleted.
pub fn membership_refusal(old: &ProtectionRequest, group: &ProtectionGroup) -> Option<String> {
    // A request that has failed is corrected by recreating it, and its group cannot fail that VM over in any case.
    if !crate::is_replicated(old) || meta::annotation(&old.metadata, BREAK_GLASS) == "true" {
        return None;
    }
    let (vm, namespace) = (old.vm(), namespace(&old.metadata));
    let group_name = name(&group.metadata);
    let way = if group.spec.members.len() == 1 {
        format!("Delete the group first. Run: kubectl dr group delete {group_name} -n {namespace}")
    } else {
        format!(
            "First remove it from the group, or delete the group. Run: kubectl dr group remove {group_name} --vm {vm} -n {namespace}"
        )
    };
    Some(format!(
        "VM {vm} is a member of ProtectionGroup {group_name}. {way}"
    ))
}
