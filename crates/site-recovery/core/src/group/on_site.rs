//! A ProtectionGroup that a user has created on a site. With the zone's feature gate `AdoptSiteGroups`, the hub gets a
//! group of the same name that follows its spec. The site's group itself starts and stops nothing.

use farshore_common::conditions;
use farshore_common::meta;
use farshore_site_recovery_api::conditions::group as condition;
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_api::protection_group::{ProtectionGroupSpec, ProtectionGroupStatus};
use farshore_site_recovery_api::zone_settings::annotations::{ADOPTED_FROM, ADOPTION};
use farshore_site_recovery_api::zone_settings::gates::ADOPT_SITE_GROUPS;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::is_mirror;
use crate::failover::resolve_members;
use crate::new_condition::NewCondition;

/// The annotation `adoption` of a group that the hub follows, and the reason of its condition.
pub const ADOPTED: &str = "Adopted";
const NOT_ADOPTED: &str = "NotAdopted";
const NOT_ON_HUB: &str = "NotOnHub";

/// What the hub does for a site's group.
#[derive(Clone, Debug, PartialEq)]
pub enum Adoption {
    /// The hub's group is up to date.
    Current,
    /// Create the hub's group.
    Create(Box<ProtectionGroup>),
    /// Merge this into the hub's group.
    Patch(Value),
    /// Nothing, for this reason.
    Refused(String),
}

fn annotation<'a>(group: &'a ProtectionGroup, key: &str) -> Option<&'a str> {
    Some(group.metadata.annotations.as_ref()?.get(key)?)
}

/// Whether a user has created this group on a site. A cluster that hosts a hub also has that hub's groups.
pub fn is_users(group: &ProtectionGroup) -> bool {
    !is_mirror(group)
        && group.metadata.deletion_timestamp.is_none()
        && !crate::has_finalizer(&group.metadata, finalizers::GROUP_CLEANUP)
}

/// The status of a group that is no mirror. None if a hub writes it.
pub fn status(group: &ProtectionGroup, now: Timestamp) -> Option<ProtectionGroupStatus> {
    let mut status = group.status.clone().unwrap_or_default();
    let ready = conditions::get(&status.conditions, condition::READY);
    if !is_users(group)
        || ready.is_some_and(|c| ![ADOPTED, NOT_ADOPTED, NOT_ON_HUB].contains(&c.reason.as_str()))
    {
        return None;
    }
    let ready = match annotation(group, ADOPTION) {
        None => NewCondition::unmet(
            NOT_ON_HUB,
            format!(
                "This ProtectionGroup is ignored: groups belong on the hub, in the zone's namespace, and are mirrored from there. Create it on the hub and delete this one, or set the zone's feature gate {ADOPT_SITE_GROUPS}."
            ),
        ),
        // Not True: whether the VMs can fail over is not known here.
        Some(ADOPTED) => NewCondition::unknown(
            ADOPTED,
            "The hub's ProtectionGroup of this name follows this spec, and has the status.",
        ),
        Some(why) => NewCondition::unmet(
            NOT_ADOPTED,
            format!("The hub does not follow this spec: {why}."),
        ),
    };
    let generation = group.metadata.generation;
    ready.set(&mut status.conditions, condition::READY, generation, now);
    Some(status)
}

/// Decides about a group on `cluster`. `on_hub` is the hub's group of that name, in the zone's `namespace`.
pub fn adopt(
    group: &ProtectionGroup,
    cluster: &str,
    (namespace, on_hub): (&str, Option<&ProtectionGroup>),
    requests: &[ProtectionRequest],
) -> Adoption {
    let (name, own) = (
        meta::name(&group.metadata),
        meta::namespace(&group.metadata),
    );
    let origin = format!("{cluster}/{own}/");
    let version = format!("{origin}{}", group.metadata.generation.unwrap_or(0));
    let followed = on_hub.map(|g| annotation(g, ADOPTED_FROM).unwrap_or_default());
    if followed == Some(&version) {
        return Adoption::Current;
    }
    if followed.is_some_and(|followed| !followed.starts_with(&origin)) {
        return Adoption::Refused(format!("the hub has another ProtectionGroup named {name}"));
    }
    // Whoever may create a group in one namespace must not gain the hub's access to the others.
    if group.spec.hooks.is_some() {
        return Adoption::Refused("spec.hooks can be set only on the hub".into());
    }
    let (members, unresolved) = resolve_members(group, requests);
    if let Some(first) = unresolved.first() {
        return Adoption::Refused(format!(
            "spec.members: {first} is not protected in this zone"
        ));
    }
    if let Some(other) = members
        .iter()
        .find(|m| own != namespace && m.spec.vm_namespace != own)
    {
        return Adoption::Refused(format!(
            "spec.members: VM {} is not in namespace {own}",
            other.vm()
        ));
    }
    // Only the hub sets these. A rule, for one, would reach the VMs of other namespaces.
    let adopted = ProtectionGroupSpec {
        stopped_vms: Vec::new(),
        recovery_points: None,
        rule: None,
        witness: None,
        node_failover: None,
        ..group.spec.clone()
    };
    if on_hub.is_some() {
        let mut spec = json!(adopted);
        spec["failover"] = json!(group.spec.failover);
        return Adoption::Patch(
            json!({"metadata": {"annotations": {ADOPTED_FROM: version}}, "spec": spec}),
        );
    }
    if let Some(other) = members.iter().find(|m| m.spec.source_cluster != cluster) {
        return Adoption::Refused(format!(
            "VM {} is active on {}, so create the group there",
            other.vm(),
            other.spec.source_cluster
        ));
    }
    let mut new = ProtectionGroup::new(name, adopted);
    new.metadata.annotations = Some([(ADOPTED_FROM.into(), version)].into());
    Adoption::Create(Box::new(new))
}
