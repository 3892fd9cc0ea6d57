//! Which DRBDReplicationPolicy governs: the default one of the namespace, whatever a request names
//!; and what each policy's status says.

use std::collections::BTreeMap;

use farshore_common::conditions::{self, Truth};
use farshore_common::meta;
use farshore_site_recovery_api::conditions::{policy as condition, request as told};
use farshore_site_recovery_api::protection_request::ProtectionRequestStatus;
use farshore_site_recovery_api::replication_policy::DRBDReplicationPolicyStatus;
use farshore_site_recovery_api::{DRBDReplicationPolicy, ProtectionRequest, ProtectionZone, names};
use jiff::Timestamp;

use crate::ignored;
use crate::new_condition::NewCondition;

/// Feature gate: a request's own policy governs it.
const CUSTOM_POLICY: &str = "CustomReplicationPolicy";

/// The default policy of a namespace: `<zone>-default` if it is one, else the oldest default.
pub fn default_of<'a>(
    policies: &'a [DRBDReplicationPolicy],
    zone: &str,
) -> Option<&'a DRBDReplicationPolicy> {
    let own = names::default_policy(zone);
    let defaults = policies.iter().filter(|p| p.spec.is_default);
    defaults.min_by_key(|&p| (meta::name(&p.metadata) != own, crate::age(&p.metadata)))
}

/// The policy whose parameters a request gets.
pub fn governing<'a>(
    policies: &'a [DRBDReplicationPolicy],
    zone: &ProtectionZone,
    of: &ProtectionRequest,
) -> Option<&'a DRBDReplicationPolicy> {
    let zone_name = meta::name(&zone.metadata);
    let own = of
        .spec
        .replication_policy_ref
        .as_ref()
        .filter(|_| zone.has_gate(CUSTOM_POLICY));
    match own {
        Some(own) => policies
            .iter()
            .find(|p| p.metadata.name.as_deref() == Some(&own.name)),
        None => default_of(policies, zone_name),
    }
}

/// Tells a request that names a policy other than the governing one.
pub(crate) fn report(
    request: &ProtectionRequest,
    governing: Option<&DRBDReplicationPolicy>,
    status: &mut ProtectionRequestStatus,
    now: Timestamp,
) {
    let named = request
        .spec
        .replication_policy_ref
        .as_ref()
        .map(|r| r.name.as_str());
    let governing = governing.and_then(|p| p.metadata.name.as_deref());
    match (named, governing) {
        (Some(named), Some(governing)) if named != governing => conditions::set(
            &mut status.conditions,
            told::POLICY_IGNORED,
            Truth::True,
            "DefaultPolicyGoverns",
            format!(
                "spec.replicationPolicyRef names DRBDReplicationPolicy {named}, which is not the default; {governing} is used instead"
            ),
            request.metadata.generation,
            now,
        ),
        _ => conditions::remove(&mut status.conditions, told::POLICY_IGNORED),
    }
}

/// The status of every policy of a namespace with this many requests, by name.
pub fn statuses(
    policies: &[DRBDReplicationPolicy],
    requests: usize,
    zone: &str,
    now: Timestamp,
) -> BTreeMap<String, DRBDReplicationPolicyStatus> {
    let default = default_of(policies, zone).and_then(|p| p.metadata.name.clone());
    let status = |policy: &DRBDReplicationPolicy| {
        let name = policy.metadata.name.clone().unwrap_or_default();
        let mut status = policy.status.clone().unwrap_or_default();
        let governs = default.as_deref() == Some(&name);
        status.in_use_by = Some(if governs {
            i32::try_from(requests).unwrap_or(i32::MAX)
        } else {
            0
        });
        status.migrated = true;
        status.observed_generation = policy.metadata.generation;
        let accepted = match &default {
            Some(default) if policy.spec.is_default && !governs => {
                let namespace = meta::namespace(&policy.metadata);
                let text = format!(
                    "Namespace {namespace} already has a default DRBDReplicationPolicy {default}."
                );
                NewCondition::unmet("DefaultExists", text)
            }
            _ if governs => NewCondition::met(
                "Governs",
                "This policy applies to every ProtectionRequest of its namespace.",
            ),
            Some(default) => NewCondition::met(
                "NotDefault",
                format!("This policy is not used: DRBDReplicationPolicy {default} is the default."),
            ),
            None => NewCondition::met(
                "NotDefault",
                "This policy is not used: it is not the default.",
            ),
        };
        let generation = policy.metadata.generation;
        accepted.set(&mut status.conditions, condition::ACCEPTED, generation, now);
        let fields = ignored::of_policy(policy);
        ignored::report(&fields, &mut status.conditions, generation, now);
        (name, status)
    };
    policies.iter().map(status).collect()
}
