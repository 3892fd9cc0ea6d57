//! The short path of a planned role change. From the new epoch to the promotion only the two DRBDResources matter, and the
//! status says the same. Whatever is not routine, or takes long, is left to [`crate::protection::decide`].

use std::time::Duration;

use farshore_common::conditions::Truth;
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::message;
use crate::protection::{Side, roles};

/// How long a role change is reported as one line of progress. A healthy one ends sooner, and costs two writes of the
/// status: one before any role is touched, one after.
pub(crate) const GRACE: SignedDuration = SignedDuration::from_secs(10);

/// The same while the failover of a large group starts its VMs. The report of a promotion waits for that too.
const GRACE_IN_LARGE_GROUP: SignedDuration = SignedDuration::from_secs(30);

/// A role change whose epoch is stored.
#[derive(Clone, Copy, Debug)]
pub struct RoleChange<'a> {
    /// The cluster that becomes Primary.
    pub source: &'a str,
    /// The cluster that becomes Secondary.
    pub target: &'a str,
    /// Time until the status must say what the change waits for.
    pub grace: Duration,
    epoch: i64,
    in_large_group: bool,
}

/// What a role change does next.
#[derive(Clone, Debug, PartialEq)]
pub enum Next<'a> {
    /// Sends this merge patch to the DRBDResource on this cluster.
    Patch(&'a str, Value),
    /// A node agent has not seen its order yet, or the report can wait.
    Wait,
}

impl<'a> RoleChange<'a> {
    /// None unless the request is in the first moments of a role change that is not forced. `in_large_group` while the
    /// failover of one is starting the VMs.
    pub fn of(
        request: &'a ProtectionRequest,
        in_large_group: bool,
        now: Timestamp,
    ) -> Option<Self> {
        let status = request.status.as_ref()?;
        let (source, target) = (
            &request.spec.source_cluster,
            status.target_cluster.as_ref()?,
        );
        let epoch = status.role_epoch?;
        let began = message::since(&status.conditions, condition::PROTECTED, Truth::False, now);
        let limit = if in_large_group {
            GRACE_IN_LARGE_GROUP
        } else {
            GRACE
        };
        let grace = Duration::try_from(limit.saturating_sub(now.duration_since(began))).ok()?;
        let is_routine = status.phase == Some(ProtectionPhase::FailingOver)
            && source != target
            && !grace.is_zero()
            && !roles::is_forced(request, epoch)
            && request.metadata.deletion_timestamp.is_none();
        is_routine.then_some(Self {
            source,
            target,
            grace,
            epoch,
            in_large_group,
        })
    }

    /// None if more than a role has to change, or an agent has answered in a way that the status must report. Only the
    /// `resource` of each side is looked at.
    pub fn next(&self, source: &Side, target: &Side) -> Option<Next<'a>> {
        let (new, old) = (source.resource.present()?, target.resource.present()?);
        if !self.is_routine(new) || !self.is_routine(old) {
            return None;
        }
        let (cluster, resource, role) = match roles::may_promote(self.epoch, target, false) {
            true => (self.source, new, Role::Primary),
            false => (self.target, old, Role::Secondary),
        };
        if (resource.spec.role, resource.spec.role_epoch) != (role, self.epoch) {
            let patch = json!({
                "metadata": {"resourceVersion": resource.metadata.resource_version.as_ref()?},
                "spec": {"role": role, "roleEpoch": self.epoch},
            });
            return Some(Next::Patch(cluster, patch));
        }
        let seen = resource.status.as_ref()?.observed_generation;
        // The VM starts without the report, which would take the API servers' time from the VMs that are still down.
        let defers =
            self.in_large_group && roles::seen(&source.resource, Role::Primary, self.epoch);
        (seen < resource.metadata.generation || defers).then_some(Next::Wait)
    }

    fn is_routine(&self, resource: &DRBDResource) -> bool {
        resource.metadata.deletion_timestamp.is_none()
            && resource.spec.role_epoch <= self.epoch
            && resource.spec.joining.is_none()
            && !(resource.annotations()).contains_key(annotations::FORCE_PRIMARY)
    }
}
