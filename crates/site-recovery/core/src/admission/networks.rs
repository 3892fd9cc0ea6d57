//! A policy's `networkMappings`.

use farshore_common::Seen;
use farshore_site_recovery_api::{DRBDReplicationPolicy, ProtectionZone};

use super::{Asked, Change, Denial, Verdict, beside, known};
use crate::networks::mappings;

/// The policy, if this change gives it new mappings.
pub fn remaps(asked: &Asked<DRBDReplicationPolicy>) -> Option<&DRBDReplicationPolicy> {
    let (before, new) = match &asked.change {
        Change::Create { new } => (&[][..], new),
        Change::Update { old, new } => (old.spec.network_mappings.as_slice(), new),
        Change::Delete { .. } => return None,
    };
    let after = &new.spec.network_mappings;
    (!after.is_empty() && after != before).then_some(new)
}

/// A policy that is created before its zone passes, and its readers check it.
pub fn judge(policy: &DRBDReplicationPolicy, zone: &Seen<ProtectionZone>) -> Verdict {
    let rules = || {
        let Some(zone) = known(zone, &beside(&policy.metadata, "ProtectionZone"))? else {
            return Ok(());
        };
        mappings::check(&policy.spec.network_mappings, &zone.cluster_names())
            .map_err(|why| Denial::invalid(&why.field, why.to_string()))
    };
    let warning = "spec.networkMappings changes only standby VMs, and only while both sites are reachable. Check the condition Recoverable before a failover";
    super::verdict(rules(), vec![warning.into()])
}
