//! The members of a group, and the FailoverRequest that holds its lock.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};

use farshore_common::{Seen, conditions, meta};
use farshore_site_recovery_api::conditions::{group as condition, request};
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::protection_group::GroupMember;
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, VmRef, names,
};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;

use super::{FAILOVER_ACTIVE, Hub};
use crate::age;
use crate::by_member::ByMember;
use crate::failover::lock;

/// The cluster of each VM of a group that is on both.
pub(super) type Division = BTreeMap<VmRef, String>;

/// A member of the spec with what was found of it.
pub(super) struct Member<'a> {
    /// As it stands in the spec, for messages.
    pub named: String,
    pub spec: &'a GroupMember,
    pub request: Option<&'a ProtectionRequest>,
    /// Group that has it already.
    pub taken_by: Option<String>,
    /// Whether the VM is a member already.
    pub repeated: bool,
}

impl Member<'_> {
    /// Whether the VM is past the swap, so that a group may run it. One whose request is being deleted stays until its
    /// removal begins, which a silent site can keep waiting for long.
    pub fn ready(&self) -> bool {
        self.taken_by.is_none() && !self.repeated && self.request.is_some_and(crate::is_replicated)
    }

    /// Whether it is not replicated yet. Until then, the source cluster of a restored request may be outdated.
    pub fn is_pending(&self) -> bool {
        !self.ready() && !self.leaves() && self.taken_by.is_none() && !self.repeated
    }

    /// Whether the removal of its protection has begun.
    pub fn leaves(&self) -> bool {
        self.request.is_some_and(leaves)
    }
}

fn leaves(request: &ProtectionRequest) -> bool {
    request.metadata.deletion_timestamp.is_some() && !crate::is_replicated(request)
}

/// The cluster of a request's VM. An outdated spec names the wrong one, and the VM would be stopped where it runs.
fn runs_on(of: &ProtectionRequest) -> &str {
    let behind = of.status.as_ref().filter(|status| {
        let protected = conditions::get(&status.conditions, request::PROTECTED);
        protected.is_some_and(|c| c.reason == request::HUB_BEHIND)
    });
    let other = behind.and_then(|status| status.target_cluster.as_deref());
    other.unwrap_or(&of.spec.source_cluster)
}

/// Whether a group has this request as a member.
pub fn contains(group: &ProtectionGroup, request: &ProtectionRequest) -> bool {
    let only = ByMember::new(std::slice::from_ref(request));
    group.spec.members.iter().any(|m| only.get(m).is_some())
}

/// Whether a group holds its members. One that is being deleted does as long as a failover moves them; else it may wait for a
/// site that is lost, whose VMs need a group that can be moved.
pub fn holds_members(group: &ProtectionGroup) -> bool {
    let conditions = group.status.as_ref().map_or(&[][..], |s| &s.conditions);
    let ready = conditions::get(conditions, condition::READY);
    let moves = [condition::FAILOVER_IN_PROGRESS, FAILOVER_ACTIVE];
    group.metadata.deletion_timestamp.is_none()
        || ready.is_some_and(|c| moves.contains(&c.reason.as_str()))
}

/// Name of the [`lock_holder`].
pub fn locked_by(
    lease: Option<&Lease>,
    failovers: &[FailoverRequest],
    now: Timestamp,
) -> Option<String> {
    lock_holder(lease, failovers, now)?.metadata.name.clone()
}

/// The FailoverRequest that may move a group now: the holder of its lock, or one that is under way although its lock expired.
/// A lock whose holder no longer exists is free.
pub fn lock_holder<'a>(
    lease: Option<&Lease>,
    failovers: &'a [impl Borrow<FailoverRequest>],
    now: Timestamp,
) -> Option<&'a FailoverRequest> {
    let all = || failovers.iter().map(Borrow::<FailoverRequest>::borrow);
    let uid = lease.and_then(|l| l.spec.as_ref()?.holder_identity.as_ref());
    if lock::is_held(lease, now)
        && let Some(holder) = all().find(|f| f.metadata.uid.as_ref() == uid)
    {
        return Some(holder);
    }
    all().find(|f| {
        let state = f.status.as_ref().and_then(|s| s.state);
        state.is_some_and(|s| {
            !s.is_terminal(f.spec.queue)
                && !matches!(s, FailoverState::Pending | FailoverState::Blocked)
        })
    })
}

impl<'a> Hub<'a> {
    pub(super) fn members(&self) -> Vec<Member<'a>> {
        let seen = self.seen;
        let (known, mut named_before) = (ByMember::new(&seen.requests), BTreeSet::new());
        let member = |spec: &'a GroupMember| {
            let request = known.get(spec).map(|request| &**request);
            let older = seen.others.iter().find(|other| {
                // A group that was refused for its name holds nobody.
                names::fits_label(meta::name(&other.metadata))
                    && holds_members(other)
                    && age(&other.metadata) < age(&seen.group.metadata)
                    && request.is_some_and(|r| contains(other, r))
            });
            Member {
                named: crate::by_member::title(spec),
                spec,
                request,
                taken_by: older.and_then(|o| o.metadata.name.clone()),
                repeated: request.is_some_and(|r| !named_before.insert(r.vm())),
            }
        };
        seen.group.spec.members.iter().map(member).collect()
    }

    /// The cluster of each member, if the group is on both. A failover of all members passes through such a state, and so
    /// does a hub that is behind its clusters; neither counts.
    pub(super) fn division(
        &self,
        members: &[Member],
        active: &Result<String, BTreeMap<String, Vec<String>>>,
    ) -> Option<Division> {
        if !active.as_ref().is_err_and(|sides| sides.len() > 1) {
            return None;
        }
        let mut mirrors = self.seen.mirrors.values().filter_map(Seen::present);
        let was_divided = !self.decision.status.away_vms.is_empty()
            || mirrors.any(|it| !it.spec.stopped_vms.is_empty());
        let free = members
            .iter()
            .filter(|m| m.taken_by.is_none() && !m.leaves());
        let requests = Vec::from_iter(free.filter_map(|m| m.request));
        let is_behind = requests
            .iter()
            .any(|it| runs_on(it) != it.spec.source_cluster);
        if is_behind || self.lock.is_some() && !was_divided {
            return None;
        }
        let place = |it: &ProtectionRequest| (it.vm(), it.spec.source_cluster.clone());
        Some(requests.into_iter().map(place).collect())
    }

    /// The cluster that all members name as their source; else who names which. One whose request is
    /// being deleted has no say while others stay: it must be let go of.
    pub(super) fn active(
        &self,
        members: &[Member],
    ) -> Result<String, BTreeMap<String, Vec<String>>> {
        let mut by_cluster: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let free = members.iter().filter(|m| m.taken_by.is_none());
        let named: Vec<&ProtectionRequest> = free.filter_map(|m| m.request).collect();
        let all_leave = named.iter().all(|r| leaves(r));
        for request in named.into_iter().filter(|r| all_leave || !leaves(r)) {
            let vm = request.vm().to_string();
            by_cluster
                .entry(runs_on(request).into())
                .or_default()
                .push(vm);
        }
        match by_cluster.len() {
            1 => by_cluster.into_keys().next().ok_or_else(BTreeMap::new),
            _ => Err(by_cluster),
        }
    }
}
