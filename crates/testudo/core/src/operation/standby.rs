//! The roles, and the lock that keeps syncs out of a cluster where the application may run.
//!
//! ```text
//!            failover              SwitchRoles                    undo
//! unlocked ───────────► Failover ─────────────► FormerPrimary ◄─────────► Undo
//!    ▲                     │ cancel                  │ reprotect  cancel    │ SwitchRoles
//!    └─────────────────────┴─────────────────────────┴──────────────────────┘
//! ```
//!
//! A cancel or a rollback that has stopped a started target ends in `FormerPrimary`, so that a reprotect saves its writes. So
//! does an undo that went on without the cluster that it leaves.

use std::collections::BTreeSet;

use farshore_common::meta;
use farshore_common::{ObjectRef, conditions, words};
use farshore_testudo_api::instance::StandbyLock;
use farshore_testudo_api::operation::{OperationType, RoleStatus, condition, reason};
use farshore_testudo_api::sync::SyncState;
use serde_json::json;

use super::step::{Outcome, Step, fail, refuse, wait_on};
use crate::application::Application;
use crate::instance::older_copy;
use crate::recoverable::lost_workloads;
use crate::volumes::{claim_name, on_standby};

impl Step<'_> {
    pub(super) fn lock(&self) -> Option<StandbyLock> {
        self.out.status.role_status.as_ref()?.standby_lock
    }

    pub(super) fn set_lock(&mut self, lock: Option<StandbyLock>) -> Outcome<()> {
        let roles = self.out.status.role_status.clone().unwrap_or_default();
        self.set_roles(&roles.primary_cluster, &roles.secondary_cluster, lock)
            .map(drop)
    }

    /// Waits until the instance, which the syncs go by, has taken them over.
    pub(super) fn set_roles(
        &mut self,
        primary: &str,
        secondary: &str,
        lock: Option<StandbyLock>,
    ) -> Outcome {
        self.out.status.role_status = Some(RoleStatus {
            primary_cluster: primary.into(),
            secondary_cluster: secondary.into(),
            standby_lock: lock,
        });
        let instance = self.instance()?;
        if instance.roles() == Some((primary, secondary)) && instance.standby_lock() == lock {
            return Ok(format!("Cluster {primary} is the primary."));
        }
        let instance = ObjectRef::new(
            "DisasterInstance",
            self.namespace(),
            meta::name(&instance.metadata),
        );
        wait_on(instance, "is applying status.roleStatus")
    }

    pub(super) fn switch_roles(&mut self) -> Outcome {
        let (source, target) = (self.source.cluster, self.target.cluster);
        if self.is(OperationType::Undo) {
            let fence = conditions::get(&self.out.status.conditions, condition::TARGET_FENCED);
            let was_lost = fence.is_some_and(|fence| fence.status == "Unknown");
            self.set_roles(
                source,
                target,
                was_lost.then_some(StandbyLock::FormerPrimary),
            )
        } else {
            self.set_roles(target, source, Some(StandbyLock::FormerPrimary))
        }
    }

    /// Makes sure that the application can start on the target: nothing restores there, nothing will, and its volumes
    /// hold a whole backup. It needs neither the source nor, unless the standby is torn, the object store.
    pub(super) fn secure_standby(&mut self) -> Outcome<()> {
        self.set_lock(Some(StandbyLock::Failover))?;
        // At once, since a stuck pod also keeps its sync from ending and a repair from beginning.
        let cleared = self.clear_trafficless_pods();
        let (syncs, target) = (&self.seen.syncs, self.target.cluster);
        if let Some(sync) = syncs
            .both()
            .find(|sync| sync.status.state == Some(SyncState::InProgress))
        {
            return self.wait_for(sync, "may still write to the standby");
        }
        let standby = self.target.application()?;
        let torn = syncs.data.is_torn_on(target);
        if !self.spec.allow_incomplete_standby {
            // In a restore, that backup would replace the point.
            if torn && self.spec.point.is_none() {
                self.repair()?;
            }
            if let Some(lack) = self.lack_of_standby(standby) {
                let advice = self.advice_without_standby()?;
                return fail(reason::STANDBY_INCOMPLETE, format!("{lack}. {advice}"));
            }
        }
        cleared?;
        let point = self
            .instance()?
            .status
            .as_ref()
            .and_then(|status| syncs.leading().current_success(status));
        self.out.status.recovery_point = point.filter(|_| !torn).map(|run| run.backup_time.clone());
        self.warn_of_standby();
        Ok(())
    }

    /// A forced failover may have lost its source, so no sync can help it.
    fn advice_without_standby(&self) -> Outcome {
        let (seen, instance) = (self.seen, self.instance()?);
        let consent = "start on the incomplete standby with spec.allowIncompleteStandby: true";
        if !(self.spec.force && self.is(OperationType::Failover)) {
            return Ok(format!("Sync and fail over again, or {consent}."));
        }
        let Some(copy) = older_copy::find(instance, &seen.syncs, seen.config.as_ref()) else {
            return Ok(format!("Fix that and fail over again, or {consent}."));
        };
        let (name, loss) = (meta::name(&instance.metadata), copy.loss);
        Ok(match copy.point {
            Some(point) => format!(
                "{loss} Run: kubectl dr restore di/{name} --point {point} --type unplanned --wait"
            ),
            None => format!(
                "{loss} To accept that, fail over again with spec.allowIncompleteStandby: true."
            ),
        })
    }

    /// Has the backup that tore the standby restored once more.
    fn repair(&mut self) -> Outcome<()> {
        let (sync, trigger) = (&self.seen.syncs.data, Some(self.trigger()));
        if sync.status.observed_repair == trigger {
            return Ok(());
        }
        if sync.trigger.repair != trigger {
            self.set_trigger(sync, json!({"repair": trigger}));
        }
        self.wait_for(sync, "is repairing the partly written standby")
    }

    fn lack_of_standby(&self, standby: &Application) -> Option<String> {
        let (syncs, target) = (&self.seen.syncs, self.target.cluster);
        if syncs.data.is_torn_on(target) {
            return Some(format!(
                "{} left the volumes on cluster {target} partly written and could not repair them",
                syncs.data
            ));
        }
        // In a disaster, a namespace that was just added does not hold back the others.
        let instance = self
            .seen
            .instance
            .as_ref()
            .and_then(|instance| instance.status.as_ref());
        let changed = instance
            .and_then(|status| status.scope_change_time.as_ref())
            .filter(|_| !self.spec.force);
        // But a cluster that was rebuilt has none of them.
        let config = self.seen.config.as_ref();
        let changed = changed.max(config.and_then(|config| config.replaced(target)));
        if let Some(lack) = syncs.lack_on(target, changed, self.spec.point.is_some()) {
            return Some(lack);
        }
        let Some(record) = &self.seen.record else {
            return Some(format!(
                "The ConfigMap with the replica counts of {} is missing",
                syncs.resources
            ));
        };
        // What arrived may have been deleted since, and a StatefulSet would start on a new, empty volume.
        let there: BTreeSet<_> = standby
            .workloads
            .iter()
            .map(|w| w.key(&w.namespace))
            .collect();
        let mut gone = lost_workloads(record, &there);
        let claims = on_standby(&syncs.data.status.volumes).map(claim_name);
        gone.extend(claims.filter(|claim| !standby.claims.contains(claim)));
        (!gone.is_empty()).then(|| format!("Cluster {target} no longer has {}", words::list(&gone)))
    }

    /// A reset: the cluster that alone runs the application is the primary. Its automation is released; no workload is
    /// started or stopped.
    pub(super) fn observe_roles(&mut self) -> Outcome {
        let (source, target) = (self.source.cluster, self.target.cluster);
        let both = "A reset needs both clusters.";
        let (primary, secondary) = (
            self.reach(self.source, both)?,
            self.reach(self.target, both)?,
        );
        let half_stopped = primary
            .workloads
            .iter()
            .find(|w| w.replicas == 0 && w.original_replicas.is_some());
        match (primary.runs(), secondary.runs(), self.lock(), half_stopped) {
            (true, true, ..) => refuse(format!(
                "The application runs on both {source} and {target}. Stop it on one of them, then reset again."
            )),
            (false, true, ..) => {
                self.mark_primary(target, secondary);
                self.release_automation(self.target)?;
                self.set_roles(target, source, Some(StandbyLock::FormerPrimary))
            }
            (_, false, Some(_), Some(workload)) => refuse(format!(
                "{workload} was stopped on cluster {source}. To restart it, create a cancel operation."
            )),
            (_, false, lock, _) => self.set_roles(source, target, lock),
        }
    }
}
