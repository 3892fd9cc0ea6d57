//! Strict mode and `spec.paused` exclude each other: a strict VM whose replication is paused could not write.

use farshore_common::{Seen, words};
use farshore_site_recovery_api::{DRBDReplicationPolicy, ProtectionRequest, ProtectionZone};

use super::{Asked, Change, Denial, Verdict, beside, known, known_all, name};
use crate::protection::policy::governing;

/// What decides which policy governs a request.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The zone of the namespace.
    pub zone: Seen<ProtectionZone>,
    /// Its policies.
    pub policies: Seen<Vec<DRBDReplicationPolicy>>,
}

impl Facts {
    fn policy_of(
        &self,
        request: &ProtectionRequest,
    ) -> Result<Option<&DRBDReplicationPolicy>, Denial> {
        let of = |kind: &str| beside(&request.metadata, kind);
        let zone = known(&self.zone, &of("ProtectionZone"))?;
        let policies = known_all(&self.policies, &of("DRBDReplicationPolicies"))?;
        Ok(zone.and_then(|zone| governing(policies, zone, request)))
    }
}

/// The new object, if this change turns a switch on.
fn turned_on<T>(asked: &Asked<T>, on: fn(&T) -> bool) -> Option<&T> {
    match &asked.change {
        Change::Create { new } => on(new).then_some(new),
        Change::Update { old, new } => (on(new) && !on(old)).then_some(new),
        Change::Delete { .. } => None,
    }
}

/// The request, if this change pauses it.
pub fn pauses(asked: &Asked<ProtectionRequest>) -> Option<&ProtectionRequest> {
    turned_on(asked, |request| request.spec.paused)
}

/// The policy, if this change makes it strict.
pub fn tightens(asked: &Asked<DRBDReplicationPolicy>) -> Option<&DRBDReplicationPolicy> {
    turned_on(asked, |policy| policy.spec.strict)
}

/// A request that is being paused.
pub fn pause(request: &ProtectionRequest, facts: &Facts) -> Verdict {
    let rules = || {
        let Some(strict) = facts.policy_of(request)?.filter(|it| it.spec.strict) else {
            return Ok(());
        };
        let message = format!(
            "spec.paused cannot be set: DRBDReplicationPolicy {} is strict, so the VM could not write. Set spec.strict of that policy to false first",
            name(&strict.metadata)
        );
        Err(Denial::forbidden("spec.paused", message))
    };
    super::verdict(rules(), Vec::new())
}

/// A policy that is becoming strict, with the requests that are paused.
pub fn tighten(
    policy: &DRBDReplicationPolicy,
    facts: &Facts,
    paused: &Seen<Vec<ProtectionRequest>>,
) -> Verdict {
    let rules = || {
        let mut governed = Vec::new();
        for request in known_all(paused, "the ProtectionRequests")? {
            let governing = facts.policy_of(request)?;
            if governing.is_some_and(|it| it.metadata.name == policy.metadata.name) {
                governed.push(name(&request.metadata));
            }
        }
        if governed.is_empty() {
            return Ok(());
        }
        let message = format!(
            "spec.strict cannot be set while replication is paused for ProtectionRequest {}. Set their spec.paused to false first",
            words::list(&governed)
        );
        Err(Denial::forbidden("spec.strict", message))
    };
    let warning = "spec.strict suspends a VM's writes while its peer is unreachable, and refuses node drains, test failovers and spec.paused. It needs DRBD 9";
    super::verdict(rules(), vec![warning.into()])
}
