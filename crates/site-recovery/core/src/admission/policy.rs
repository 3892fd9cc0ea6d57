//! DRBDReplicationPolicies.
//!
//! | what |
//! | --- |
//! | protocol A is accepted; a ProtectionRequest is where it is refused |
//! | a namespace has one default |
//! | the zone's own default stays, and stays the default, as long as the zone does |
//! | `net.sharedSecretRef` stays |
//!
//! The zone controller may make its default beside another: it makes it once, and it is the one that
//! governs. Where metadata lies has one value, so the schema keeps it.

use farshore_common::Seen;
use farshore_common::schedule::{Schedule, oversized_step};
use farshore_site_recovery_api::{DRBDReplicationPolicy, ProtectionZone, names};

use super::{
    Asked, Change, Denial, OwnIdentities, Reviewed, Verdict, beside, fixed, known, known_all, name,
    namespace,
};
use crate::ignored;
use crate::protection::policy::default_of;

/// What the answers depend on. A policy that becomes the default: policies. One that ceases to be it:
/// zone.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The product on the hub.
    pub ours: OwnIdentities,
    /// The zone of the namespace.
    pub zone: Seen<ProtectionZone>,
    /// The policies of the namespace.
    pub policies: Seen<Vec<DRBDReplicationPolicy>>,
}

/// Answers.
pub fn judge(asked: &Asked<DRBDReplicationPolicy>, facts: &Facts) -> Verdict {
    if asked.passes() {
        return Verdict::default();
    }
    let ours = facts.ours.has(&asked.by);
    match &asked.change {
        Change::Create { new } => {
            let rules = if ours {
                Ok(())
            } else {
                only_default(new, facts)
            };
            super::verdict(rules, warnings(None, new))
        }
        Change::Update { old, new } => {
            let rules = update(old, new, ours, facts);
            super::verdict(rules, warnings(Some(old), new))
        }
        Change::Delete { .. } if ours => Verdict::default(),
        Change::Delete { old } => super::verdict(not_of_zone(old, "", facts), Vec::new()),
    }
}

fn update(
    old: &DRBDReplicationPolicy,
    new: &DRBDReplicationPolicy,
    ours: bool,
    facts: &Facts,
) -> Result<(), Denial> {
    fixed(
        &old.spec.net.shared_secret_ref,
        &new.spec.net.shared_secret_ref,
        "spec.net.sharedSecretRef",
        "spec.net.sharedSecretRef is immutable",
    )?;
    match (old.spec.is_default, new.spec.is_default) {
        (false, true) if !ours => only_default(new, facts),
        (true, false) if !ours => not_of_zone(old, "spec.isDefault", facts),
        _ => Ok(()),
    }
}

/// There is no other default.
fn only_default(new: &DRBDReplicationPolicy, facts: &Facts) -> Result<(), Denial> {
    if !new.spec.is_default {
        return Ok(());
    }
    let namespace = namespace(&new.metadata);
    let all = known_all(
        &facts.policies,
        &format!("the DRBDReplicationPolicies of namespace {namespace}"),
    )?;
    let zone = facts.zone.present().map_or("", |z| name(&z.metadata));
    // The zone's own is what the product looks for, so nothing else stands in its way.
    if !zone.is_empty() && name(&new.metadata) == names::default_policy(zone) {
        return Ok(());
    }
    let others: Vec<_> = all
        .iter()
        .filter(|p| p.metadata.name != new.metadata.name)
        .cloned()
        .collect();
    match default_of(&others, zone) {
        None => Ok(()),
        Some(other) => {
            let message = format!(
                "namespace {namespace} already has a default DRBDReplicationPolicy {}",
                name(&other.metadata)
            );
            Err(Denial::forbidden("spec.isDefault", message)
                .help("Edit that policy, or set spec.isDefault to false in this one."))
        }
    }
}

/// It is not the default that a zone, which stays, keeps.
fn not_of_zone(old: &DRBDReplicationPolicy, field: &str, facts: &Facts) -> Result<(), Denial> {
    let what = beside(&old.metadata, "ProtectionZone");
    let policy = name(&old.metadata);
    match known(&facts.zone, &what)? {
        Some(zone)
            if !zone.is_leaving() && policy == names::default_policy(name(&zone.metadata)) =>
        {
            let message = format!(
                "policy {policy} is managed by ProtectionZone {}",
                name(&zone.metadata)
            );
            Err(Denial::forbidden(field, message)
                .help("You can change its parameters. It is deleted with the zone."))
        }
        _ => Ok(()),
    }
}

/// What is stored and has no effect, as far as this change brought it.
fn warnings(old: Option<&DRBDReplicationPolicy>, new: &DRBDReplicationPolicy) -> Vec<String> {
    let mut warnings = Vec::new();
    if !new.spec.is_default && old.is_none_or(|old| old.spec.is_default) {
        warnings.push("this policy is stored but not used: only the default DRBDReplicationPolicy of a namespace applies".to_owned());
    }
    let before = old.map(ignored::of_policy).unwrap_or_default();
    warnings.extend(
        ignored::of_policy(new)
            .into_iter()
            .filter(|text| !before.contains(text)),
    );
    // A change back to the default, suspend-io, has no effect either.
    let changed = old.is_some_and(|old| old.spec.options != new.spec.options);
    warnings.extend(
        before
            .into_iter()
            .filter(|text| changed && text == ignored::ON_NO_QUORUM),
    );
    warnings
}

/// A warning about `spec.verifySchedule`. An invalid one is not refused: the requests report it.
pub fn schedule_warning(asked: &Asked<DRBDReplicationPolicy>) -> Option<String> {
    let (Change::Create { new } | Change::Update { new, .. }) = &asked.change else {
        return None;
    };
    let text = new.spec.verify_schedule.as_ref()?;
    if text == farshore_site_recovery_api::replication_policy::NEVER {
        return Some("spec.verifySchedule is never: damage in the storage below DRBD stays unnoticed until a failover".into());
    }
    let why = Schedule::parse(text, None)
        .err()
        .or_else(|| oversized_step(text))?;
    Some(format!("spec.verifySchedule: {why}"))
}
