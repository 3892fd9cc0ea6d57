//! PreCheck: what can be known before anything is changed.

use farshore_common::ObjectRef;
use farshore_testudo_api::meta::annotations::ORIGINAL_REPLICAS;
use farshore_testudo_api::operation::{OperationType, reason};
use farshore_testudo_api::restore_policy::ApplyTo;

use super::step::{Outcome, Step, fail, wait_on};
use crate::application::WorkloadKind;
use crate::modifiers::{Direction, compile};

impl Step<'_> {
    pub(super) fn check_failover(&self) -> Outcome {
        let (source, target) = (self.source.cluster, self.target.cluster);
        let standby = self.reach(self.target, "The application cannot start there.")?;
        if self.spec.force {
            return Ok(format!("Cluster {target} is reachable."));
        }
        if !(self.spec.skip_final_sync && self.leaves_source_running()) {
            self.reach(self.source, "If the cluster is lost, fail over with spec.force: true. Writes since the last sync will be missing.")?;
        }
        if let Some(workload) = standby.running().next()
            && !self.out.status.resumed
        {
            return fail(
                reason::INVALID_STATE,
                format!(
                    "{workload} already runs on cluster {target}. Stop it there, or fail over with spec.force: true."
                ),
            );
        }
        if !self.spec.skip_final_sync {
            if self.out.status.resumed {
                return fail(
                    reason::INVALID_STATE,
                    format!(
                        "An earlier failover may have started the application on cluster {target}, so a final sync is not possible. Continue with spec.skipFinalSync: true, or cancel first."
                    ),
                );
            }
            self.check_restore_policy()?;
        }
        Ok(format!("Ready to fail over from {source} to {target}."))
    }

    /// A reprotect overwrites the secondary, which must not be the only cluster where the application lives.
    pub(super) fn check_reprotect(&self) -> Outcome {
        let (source, target) = (self.source.cluster, self.target.cluster);
        let primary = self.reach(self.source, "Reprotect when the cluster is back.")?;
        let secondary = self.reach(self.target, "Reprotect when the cluster is back.")?;
        if secondary.runs() && !primary.runs() {
            return fail(
                reason::INVALID_STATE,
                format!(
                    "The application runs only on cluster {target}, and its data would be overwritten. Start it on {source}, or make {target} the primary with a reset operation."
                ),
            );
        }
        self.check_restore_policy()?;
        // It lags behind a cluster that has just come back.
        if !self.config()?.is_ready() {
            let name = &self.instance()?.spec.config;
            return wait_on(ObjectRef::new("DisasterConfig", "", name), "is not Ready");
        }
        Ok(format!(
            "Cluster {target} can become the standby of {source}."
        ))
    }

    /// Before the target is stopped. A lost cluster may have come back empty, and a sync from it would spread that.
    pub(super) fn check_source_has_application(&self) -> Outcome<()> {
        let stays = "The application keeps running on the only cluster that has it.";
        let source = self.reach(self.source, stays)?;
        let had_workloads = self
            .seen
            .record
            .as_ref()
            .is_some_and(|record| !record.is_empty());
        let had_volumes = self
            .seen
            .syncs
            .data
            .status
            .volumes
            .iter()
            .any(|volume| volume.state.is_carried());
        let empty = (source.workloads.is_empty() && had_workloads)
            || (source.claims.is_empty() && had_volumes);
        if empty && !self.is(OperationType::Reprotect) {
            return fail(
                reason::INVALID_STATE,
                format!(
                    "Cluster {} has no workloads or no volumes to return to. {stays} Reprotect first, then fail over.",
                    self.source.cluster
                ),
            );
        }
        let replaced = self
            .seen
            .config
            .as_ref()
            .and_then(|config| config.replaced(self.source.cluster));
        let synced = self.seen.syncs.data.status.last_success.as_ref();
        if replaced > synced.map(|run| &run.start_time) && !self.is(OperationType::Reprotect) {
            return fail(
                reason::INVALID_STATE,
                format!(
                    "Cluster {} was replaced since the last sync. {stays} Reprotect first, then fail over.",
                    self.source.cluster
                ),
            );
        }
        // Whoever scaled it down by hand left no note of its replicas, and nothing would be started.
        let scaled = || {
            source
                .workloads
                .iter()
                .filter(|w| WorkloadKind::SCALED.contains(&w.kind))
        };
        if self.is(OperationType::Undo)
            && scaled().all(|w| w.replicas == 0 && w.original_replicas.is_none())
            && let Some(workload) = scaled().next()
        {
            return fail(
                reason::INVALID_STATE,
                format!(
                    "{workload} was scaled down manually on cluster {}, so an undo would start nothing. Annotate each workload there with {ORIGINAL_REPLICAS}=<count>, then undo again.",
                    self.source.cluster
                ),
            );
        }
        Ok(())
    }

    fn check_restore_policy(&self) -> Outcome<()> {
        let spec = &self.instance()?.spec;
        let config = &self.config()?.spec;
        let compiled = [ApplyTo::ResourceSync, ApplyTo::DataSync]
            .into_iter()
            .try_for_each(|restore| {
                let direction = Direction::of(
                    &config.source_cluster,
                    &config.target_cluster,
                    self.source.cluster,
                )?;
                compile(
                    spec.restore_policy.as_ref(),
                    restore,
                    direction,
                    &spec.namespaces,
                    Vec::new(),
                )
                .map(drop)
            });
        compiled.or_else(|refusal| {
            fail(
                reason::STEP_FAILED,
                format!("The instance's restorePolicy is invalid. {refusal}"),
            )
        })
    }
}
