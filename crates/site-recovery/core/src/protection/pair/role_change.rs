//! The short path of a role change. From the new epoch to the promotion only the two DRBDResources matter, and the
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

/// A role change whose epoch is stored.
#[derive(Clone, Copy, Debug)]
pub struct RoleChange<'a> {
    /// The cluster that becomes Primary.
    pub source: &'a str,
    /// The cluster that becomes Secondary.
    pub target: &'a str,
    /// Time until the change is looked at again, because its status may have to say what it waits for.
    pub grace: Duration,
    /// Whether an unplanned failover answers for it.
    pub is_forced: bool,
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
    /// None unless the request is in the first moments of a role change that is not forced, or `in_large_group`: the
    /// failover of one is starting the VMs, and makes progress.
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
        let rest = match in_large_group {
            true => GRACE,
            false => GRACE.saturating_sub(now.duration_since(began)),
        };
        let (grace, is_forced) = (
            Duration::try_from(rest).ok()?,
            roles::is_forced(request, epoch),
        );
        let is_routine = status.phase == Some(ProtectionPhase::FailingOver)
            && source != target
            && !grace.is_zero()
            && (in_large_group || !is_forced)
            && request.metadata.deletion_timestamp.is_none();
        is_routine.then_some(Self {
            source,
            target,
            grace,
            is_forced,
            epoch,
            in_large_group,
        })
    }

    /// None if more than a role has to change, or an agent has answered in a way that the status must report. Only the
    /// `resource` of each side is looked at.
    pub fn next(&self, source: &Side, target: &Side) -> Option<Next<'a>> {
        let new = source.resource.present()?;
        if self.is_forced {
            // The whole decision gives the order, and demotes a site that answers.
            let is_ordered = (new.spec.role, new.spec.role_epoch) == (Role::Primary, self.epoch)
                && new.metadata.deletion_timestamp.is_none();
            let is_lost = target.resource.unknown().is_some();
            return (is_ordered && is_lost && self.waits_for(new)).then_some(Next::Wait);
        }
        let old = target.resource.present()?;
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
        self.waits_for(resource).then_some(Next::Wait)
    }

    /// Whether a resource that has its order leaves nothing to report yet.
    fn waits_for(&self, resource: &DRBDResource) -> bool {
        let is_unseen = (resource.status.as_ref())
            .is_some_and(|it| it.observed_generation < resource.metadata.generation);
        // The VM starts without the report, which would take the API servers' time from the VMs that are still down.
        is_unseen || self.in_large_group && roles::has(resource, Role::Primary, self.epoch)
    }

    fn is_routine(&self, resource: &DRBDResource) -> bool {
        resource.metadata.deletion_timestamp.is_none()
            && resource.spec.role_epoch <= self.epoch
            && resource.spec.joining.is_none()
            && !(resource.annotations()).contains_key(annotations::FORCE_PRIMARY)
    }
}
