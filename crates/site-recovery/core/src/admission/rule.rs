//! `spec.rule` of a ProtectionGroup. Who may set it is for the chart's admission policy to check, which needs no webhook to be up.

use std::collections::BTreeMap;

use farshore_site_recovery_api::protection_group::GroupMember;
use farshore_site_recovery_api::rule::Rule;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone};

use super::{Asked, Change, Denial, Verdict};
use crate::group::hub::contains;
use crate::rule::settings::Settings;

/// The group's rule, if that is new or changed.
pub fn changed(asked: &Asked<ProtectionGroup>) -> Option<&Rule> {
    match &asked.change {
        Change::Create { new } => new.spec.rule.as_ref(),
        Change::Update { old, new } if old.spec.rule != new.spec.rule => new.spec.rule.as_ref(),
        _ => None,
    }
}

/// The stored group, if the update leaves it with a rule and takes all its members.
pub fn emptied(asked: &Asked<ProtectionGroup>) -> Option<&ProtectionGroup> {
    let Change::Update { old, new } = &asked.change else {
        return None;
    };
    let stays = new.spec.rule.is_some() && old.metadata.deletion_timestamp.is_none();
    (stays && new.spec.members.is_empty() && !old.spec.members.is_empty()).then_some(old)
}

/// A group with members protects the VMs of its active cluster, so a change to another would have no effect. The value that
/// stands there may differ, as after a failover.
fn check_source(old: &ProtectionGroup, rule: &Rule) -> Result<(), Denial> {
    let active = old
        .status
        .as_ref()
        .and_then(|it| it.active_cluster.as_ref());
    if let (Some(before), Some(source), Some(active)) =
        (&old.spec.rule, &rule.source_cluster, active)
        && before.source_cluster != rule.source_cluster
        && source != active
        && !old.spec.members.is_empty()
    {
        let message = format!(
            "the group is active on {active}, so its rule protects the VMs there. Fail it over, or use another group for {source}"
        );
        return Err(Denial::invalid("spec.rule.sourceCluster", message));
    }
    Ok(())
}

/// Why a member's start order cannot be edited: the rule would set it back. The manager's own writes are not asked about.
pub fn overruled_order(old: &ProtectionGroup, members: &[GroupMember]) -> Option<String> {
    let rule = old.spec.rule.as_ref()?;
    if rule.start_order.is_empty() {
        return None;
    }
    let name = |member: &GroupMember| crate::by_member::title(member);
    let stored = old.spec.members.iter();
    let stored = BTreeMap::from_iter(stored.map(|member| (name(member), member.start_order)));
    let is_moved = |member: &&GroupMember| {
        (stored.get(&name(member))).is_some_and(|order| *order != member.start_order)
    };
    let moved = name(members.iter().find(is_moved)?);
    Some(format!(
        "The group's rule sets the start order of {moved}. Change the VM's labels, or the rule's start order"
    ))
}

/// The refusal of [`overruled_order`], for an update that leaves the rule its start order.
pub fn judge_order(asked: &Asked<ProtectionGroup>) -> Verdict {
    let Change::Update { old, new } = &asked.change else {
        return Verdict::default();
    };
    let is_ordered = (new.spec.rule.as_ref()).is_some_and(|rule| !rule.start_order.is_empty());
    match overruled_order(old, &new.spec.members) {
        Some(why) if is_ordered => {
            super::verdict(Err(Denial::invalid("spec.members", why)), Vec::new())
        }
        _ => Verdict::default(),
    }
}

/// The verdict on [`changed`] and [`emptied`]. Without the zone, the reconciler reports a wrong cluster. Only [`emptied`] needs the requests.
pub fn judge(
    asked: &Asked<ProtectionGroup>,
    zone: Option<&ProtectionZone>,
    requests: &[ProtectionRequest],
) -> Verdict {
    let mut staying = requests
        .iter()
        .filter(|it| it.metadata.deletion_timestamp.is_none());
    // The hub would delete both mirrors, and no failover could begin until the rule had added the members again.
    if emptied(asked).is_some_and(|old| staying.any(|it| contains(old, it))) {
        let denial = Denial::invalid("spec.members", "spec.members cannot be emptied while spec.rule is set and a member is protected")
            .help("If a tool applies this group, make it ignore spec.members. To take the last VM out, delete the group.");
        return super::verdict(Err(denial), Vec::new());
    }
    let Some(rule) = changed(asked) else {
        return Verdict::default();
    };
    if let Change::Update { old, .. } = &asked.change
        && let Err(denial) = check_source(old, rule)
    {
        return super::verdict(Err(denial), Vec::new());
    }
    let parsed = Settings::parse(rule, zone).map(drop);
    let mut warnings = Vec::new();
    let had_rule = matches!(&asked.change, Change::Update { old, .. } if old.spec.rule.is_some());
    if !had_rule
        && matches!(&asked.change, Change::Create { new } | Change::Update { new, .. } if !new.spec.members.is_empty())
    {
        warnings.push(
            "the rule adds to spec.members. If a tool applies this group with spec.members, make it ignore that field, or the added VMs leave the group".into(),
        );
    }
    super::verdict(
        parsed.map_err(|why| Denial::invalid(&why.path(), why.to_string())),
        warnings,
    )
}
