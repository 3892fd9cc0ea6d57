//! ProtectionGroups of the hub. A group's copy on a workload cluster is the manager's own writing and is
//! not asked about.
//!
//! | rule | what |
//! | --- | --- |
//! | PG-1 | a group needs a zone whose clusters are validated |
//! | PG-2 | a request is in one group at most |
//! | PG-3 | the name is a DNS-1123 label: it is a label's value and part of names |
//! | PG-4 | members and SLA stay while a failover runs |
//! | PG-5 | all members have one source cluster, unless a failover of some has left the group on both |
//! | PG-6 | only a mirror has `stoppedVMs` |
//!
//! PG-2 and PG-5 look at the members that a change adds: to take one out is how a person mends what these
//! rules are about. Deletion needs no rule, since the finalizer waits for a failover. Ranges and that a
//! member is named in one of two ways are the schema's.

use farshore_common::{Seen, meta};
use farshore_site_recovery_api::meta::annotations::TWO_CLUSTERS;
use farshore_site_recovery_api::protection_group::GroupMember;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone};

use super::{
    Asked, Change, Denial, Reviewed, Verdict, beside, blocking_failover, known_all, name,
    namespace, open_zone,
};
use crate::activity::Activity;
use crate::by_member::{self, ByMember};
use crate::failover::resolve_members;
use crate::group;

/// What the answers depend on. Creation: zone, requests, groups. Changed members: failover, requests,
/// groups. Changed SLA: failover.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The zone of the namespace.
    pub zone: Seen<ProtectionZone>,
    /// Its ProtectionRequests.
    pub requests: Seen<Vec<ProtectionRequest>>,
    /// Its ProtectionGroups.
    pub groups: Seen<Vec<ProtectionGroup>>,
    /// The FailoverRequest that may move this group now, as `group::hub::locked_by` finds it.
    pub failover: Seen<String>,
}

/// Answers.
pub fn judge(asked: &Asked<ProtectionGroup>, facts: &Facts) -> Verdict {
    if asked.passes() {
        return Verdict::default();
    }
    match &asked.change {
        Change::Create { new } => super::verdict(create(new, facts), timeout_warnings(new, facts)),
        Change::Update { old, new } => {
            let mut warnings = timeout_warnings(new, facts);
            if let Seen::Present(failover) = &facts.failover
                && old.spec.desired_state != new.spec.desired_state
            {
                warnings.push(format!(
                    "spec.desiredState takes effect when FailoverRequest {failover} has ended"
                ));
            }
            super::verdict(update(old, new, facts), warnings)
        }
        Change::Delete { .. } => Verdict::default(),
    }
}

fn create(new: &ProtectionGroup, facts: &Facts) -> Result<(), Denial> {
    if !is_label(name(&new.metadata)) {
        let message = "metadata.name must be a DNS-1123 label";
        return Err(Denial::invalid("metadata.name", message).help(
            "Use at most 63 lower-case letters, digits and -, with a letter or digit at both ends.",
        ));
    }
    no_stopped_vms(new)?;
    open_zone(&facts.zone, namespace(&new.metadata))?;
    let all = new.spec.members.iter().enumerate();
    joining(new, all, facts)
}

fn update(old: &ProtectionGroup, new: &ProtectionGroup, facts: &Facts) -> Result<(), Denial> {
    if old.spec.stopped_vms != new.spec.stopped_vms {
        no_stopped_vms(new)?;
    }
    let members = old.spec.members != new.spec.members;
    if members || old.spec.sla != new.spec.sla {
        let field = if members { "spec.members" } else { "spec.sla" };
        unlocked(old, field, facts)?;
    }
    if !members {
        return Ok(());
    }
    let was_there = |m: &GroupMember| old.spec.members.iter().any(|o| same(o, m));
    let all = new.spec.members.iter().enumerate();
    joining(new, all.filter(|(_, m)| !was_there(m)), facts)
}

/// PG-6.
fn no_stopped_vms(new: &ProtectionGroup) -> Result<(), Denial> {
    if new.spec.stopped_vms.is_empty() {
        return Ok(());
    }
    let message = "spec.stoppedVMs is only for a group's mirrors. To stop one VM, use virtctl stop";
    Err(Denial::invalid("spec.stoppedVMs", message))
}

/// Whether two entries name one member in the same way.
fn same(a: &GroupMember, b: &GroupMember) -> bool {
    a.protection_request_ref == b.protection_request_ref && a.vm_ref == b.vm_ref
}

/// PG-4.
fn unlocked(group: &ProtectionGroup, field: &str, facts: &Facts) -> Result<(), Denial> {
    let named = name(&group.metadata);
    let what = format!("the failover lock of ProtectionGroup {named}");
    match blocking_failover(&facts.failover, Activity::EditGroup, &what)? {
        None => Ok(()),
        Some(failover) => Err(
            Denial::conflict(field, locked(named, failover)).help(format!(
                "Change it when that failover has ended. Run: kubectl -n {} get failoverrequest {failover}",
                namespace(&group.metadata)
            )),
        ),
    }
}

/// The words for a group that a failover has.
pub(super) fn locked(group: &str, failover: &str) -> String {
    format!("ProtectionGroup {group} is locked by FailoverRequest {failover}")
}

/// PG-2 and PG-5 about the members that join, each with its place in the list.
fn joining<'a>(
    new: &ProtectionGroup,
    members: impl Iterator<Item = (usize, &'a GroupMember)>,
    facts: &Facts,
) -> Result<(), Denial> {
    let mut members = members.peekable();
    if members.peek().is_none() {
        return Ok(());
    }
    let of = |kind: &str| beside(&new.metadata, kind);
    let requests = known_all(&facts.requests, &of("ProtectionRequests"))?;
    let groups = known_all(&facts.groups, &of("ProtectionGroups"))?;
    let others = || {
        let rivals = groups.iter();
        rivals.filter(|g| g.metadata.name != new.metadata.name && group::hub::holds_members(g))
    };
    let by_member = ByMember::new(requests);
    for (index, member) in members {
        let request = by_member.get(member);
        let has = |g: &&ProtectionGroup| match request {
            Some(request) => group::hub::contains(g, request),
            None => g.spec.members.iter().any(|m| same(m, member)),
        };
        if let Some(other) = others().find(has) {
            let message = format!(
                "{} already belongs to ProtectionGroup {}",
                title(request, member),
                name(&other.metadata)
            );
            let (namespace, other_name) = (namespace(&new.metadata), name(&other.metadata));
            let help = match other.is_leaving() {
                true => format!(
                    "That group is deleted when its failover ends; try again then. Run: kubectl -n {namespace} get protectiongroup {other_name}"
                ),
                false => format!(
                    "Remove it from that group first. Run: kubectl -n {namespace} edit protectiongroup {other_name}"
                ),
            };
            return Err(Denial::forbidden(&format!("spec.members[{index}]"), message).help(help));
        }
    }
    // An update carries the stored status. A rebuilt group has none yet, and its annotation counts only until it has.
    let is_on_both = match &new.status {
        Some(status) => !status.away_vms.is_empty(),
        None => meta::annotation(&new.metadata, TWO_CLUSTERS) == "true",
    };
    if is_on_both {
        return Ok(());
    }
    one_source(new, requests)
}

fn title(request: Option<&ProtectionRequest>, member: &GroupMember) -> String {
    match request {
        Some(request) => format!("ProtectionRequest {}", name(&request.metadata)),
        None => by_member::title(member),
    }
}

/// PG-5, about the members that have a request and stay.
fn one_source(new: &ProtectionGroup, requests: &[ProtectionRequest]) -> Result<(), Denial> {
    let (found, _) = resolve_members(new, &Vec::from_iter(requests));
    let mut staying = found.iter().filter(|r| !r.is_leaving());
    let Some(first) = staying.next() else {
        return Ok(());
    };
    match staying.find(|r| r.spec.source_cluster != first.spec.source_cluster) {
        None => Ok(()),
        Some(other) => {
            let message = format!(
                "members of ProtectionGroup {} have different source clusters",
                name(&new.metadata)
            );
            let say = |r: &ProtectionRequest| {
                format!("{} is on {}", name(&r.metadata), r.spec.source_cluster)
            };
            Err(Denial::invalid("spec.members", message).help(format!(
                "{}, {}. First fail over one of them in a group of its own.",
                say(first),
                say(other)
            )))
        }
    }
}

/// Limits that the zone's budget cuts short; a FailoverRequest may bring a longer one.
fn timeout_warnings(new: &ProtectionGroup, facts: &Facts) -> Vec<String> {
    let Some(zone) = facts.zone.present() else {
        return Vec::new();
    };
    let budget = zone.spec.failover.budget_seconds;
    let mut limits = Vec::new();
    for (stage, hooks) in new.spec.hooks.iter().flat_map(|h| {
        [
            ("preFailover", &h.pre_failover),
            ("postFailover", &h.post_failover),
        ]
    }) {
        for (i, hook) in hooks.iter().enumerate() {
            limits.push((
                format!("spec.hooks.{stage}[{i}].timeoutSeconds"),
                hook.timeout_seconds,
            ));
        }
    }
    if let Some(failover) = &new.spec.failover {
        limits.push((
            "spec.failover.vmStopTimeoutSeconds".into(),
            failover.vm_stop_timeout_seconds,
        ));
    }
    let long = limits.into_iter().filter(|(_, seconds)| *seconds > budget);
    long.map(|(field, seconds)| {
        format!("{field} is {seconds}, more than the zone's default failover timeout of {budget} s")
    })
    .collect()
}

/// Whether this is a DNS-1123 label: what Kubernetes takes for the name of a namespace.
pub fn is_label(name: &str) -> bool {
    farshore_common::text::is_name(name) && name.len() <= 63 && !name.contains('.')
}
