//! What a VM has around it, and whether its standby site has that too.
//!
//! The manager checks this beside the reconciles of requests, so that no slow list delays a failover. A request only
//! reports the [`Checks`] that are there.
//!
//! | module | job |
//! | --- | --- |
//! | this | which objects are a VM's, by [the shared rule](farshore_common::inventory) |
//! | `carried` | keeps the copies of its policies, routes and Services |
//! | `capacity` | whether the standby's node and quota have room |

pub mod capacity;
pub mod carried;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use farshore_common::inventory::{Class, Difference, Id, Inventory, Item, Resource, Rules, State};
use farshore_common::kind::Kind;
use farshore_common::{Cause, Problem};
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::{
    INSUFFICIENT_CAPACITY, MANAGED_ELSEWHERE, NOT_COMPARED, OBJECTS_NOT_CARRIED, POLICIES_MISSING,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::Value;

use crate::kinds::VM;

/// The reasons of `Recoverable=False` that come from these checks. They need no urgent action, so they fire no alert.
pub const ADVISORY: [&str; 2] = [OBJECTS_NOT_CARRIED, INSUFFICIENT_CAPACITY];

/// The disks are replicated. Not listing their claims saves most of an inventory's memory.
const OWN_KINDS: &str =
    "[{class: local, resources: [persistentvolumeclaims, datavolumes.cdi.kubevirt.io]}]";

/// What was last found about one VM. None is not known, and leaves the request's condition as it is.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Checks {
    /// The comparison of the sites, or why there has been none.
    pub objects: Option<Result<Comparison, Cause>>,
    /// Why its standby has no room, as clauses.
    pub shortages: Option<Vec<String>>,
}

/// How the standby site differs for one VM.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Comparison {
    /// What is not carried. The VMs of a namespace share most of them.
    pub differences: Vec<Arc<Difference>>,
    /// How many further differences were found, and not kept.
    pub omitted: usize,
    /// The policies among all differences that the standby site lacks.
    pub missing_policies: Vec<Id>,
    /// Whether a route or Service was not copied because a policy is missing.
    pub is_withheld: bool,
    /// Whether the request could have one of them copied, and does not.
    pub could_copy: bool,
    /// Why an object was not copied.
    pub refusal: Option<Cause>,
    /// Why the user's table of kinds is not in effect.
    pub fault: Option<Problem>,
    /// What else controls, deploys or scales the VM, as clauses.
    pub managers: Vec<String>,
}

/// Whether these checks find nothing, and the request has no condition from earlier ones. It need not be woken then.
pub fn is_reported(request: &ProtectionRequest, checks: &Checks) -> bool {
    let lacks = |type_| request.condition(type_).is_none();
    let has_room = |all: &Vec<String>| all.is_empty() && lacks(INSUFFICIENT_CAPACITY);
    let is_equal = |found: &Result<Comparison, Cause>| {
        *found == Ok(Comparison::default())
            && lacks(OBJECTS_NOT_CARRIED)
            && lacks(MANAGED_ELSEWHERE)
    };
    checks.shortages.as_ref().is_none_or(has_room) && checks.objects.as_ref().is_none_or(is_equal)
}

/// The table of kinds for VMs.
pub fn rules() -> Rules {
    let extended = Rules::built_in().extended(OWN_KINDS);
    extended.expect("a test parses the table")
}

/// A namespaced kind, as inventories name it.
pub fn resource(kind: Kind) -> Resource {
    Resource {
        api_version: kind.api_version.into(),
        kind: kind.kind.into(),
        plural: kind.plural.into(),
        is_namespaced: true,
    }
}

/// A VM as an item. None if it is being deleted.
pub fn root(rules: &Rules, vm: &Value) -> Option<Item> {
    let kind = Arc::new(resource(VM));
    Item::read(&kind, rules.get(&kind.name()), vm)
}

/// The objects around a VM on one site. Its disks and its standby are the protection's own work.
pub fn members<'a>(site: &'a Inventory, vm: &'a Item) -> Vec<&'a Item> {
    let mut all = site.members([vm]);
    all.retain(|it| !matches!(it.class, Class::Volume | Class::Workload));
    all
}

/// What the standby site lacks, has otherwise, or has alone.
pub fn differences(primary: &Inventory, standby: &Inventory, vm: &Item) -> Vec<Difference> {
    let mut all = standby.differences(&primary.entries(members(primary, vm)));
    all.extend(standby.leftovers(members(standby, vm), primary));
    all
}

/// The policies among these differences without which the VM would run on the standby site.
pub fn missing_policies(rules: &Rules, differences: &[Difference]) -> Vec<Id> {
    let is_missing = |it: &&Difference| {
        matches!(it.state, State::Missing | State::Unserved)
            && rules.get(&it.entry.resource().name()).class == Class::Policy
    };
    let missing = differences.iter().filter(is_missing);
    missing.map(|it| it.entry.id()).collect()
}

/// Whether a site has other kinds of policies than NetworkPolicies. Only an inventory finds those.
pub fn serves_other_policies(rules: &Rules, site: &Inventory) -> bool {
    let own = resource(farshore_common::isolation::POLICY).name();
    let mut kinds = site.site.discovery.readable.iter().map(Resource::name);
    kinds.any(|kind| kind != own && rules.get(&kind).class == Class::Policy)
}

/// The request's condition by which its standby site lacks one of the VM's policies, or is not yet known to have them.
pub fn unguarded(request: &ProtectionRequest) -> Option<&Condition> {
    let found = request.condition(OBJECTS_NOT_CARRIED)?;
    [POLICIES_MISSING, NOT_COMPARED]
        .contains(&found.reason.as_str())
        .then_some(found)
}

/// What a VM's own manifest shows of [`Comparison::managers`].
pub fn managers(vm: &Value) -> Vec<String> {
    let empty = Inventory::new(
        Arc::default(),
        BTreeSet::new(),
        Vec::new(),
        Timestamp::UNIX_EPOCH,
    );
    root(&Rules::built_in(), vm).map_or_else(Vec::new, |vm| empty.managers(&vm))
}

/// The warning for a VM that has managers.
pub fn managed_warning(managers: &[String]) -> Option<String> {
    (!managers.is_empty()).then(|| {
        format!(
            "the VM {}, which does not fail over with it. It must neither delete nor replace the VM while that is protected",
            managers.join(" and ")
        )
    })
}
