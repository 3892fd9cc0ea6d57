//! The plan's order, judged by what runs on the sites and not by the run's own record.

use farshore_lab::objects::{condition, name_of};
use farshore_plan_lab::workloads::{GROUP, SHOP};
use farshore_simulation::invariant;
use farshore_simulation::model::{number, text};
use farshore_simulation::outcome::Broken;

use super::{Change, Checker, Effect};
use crate::BILLING;
use crate::schedule::Phase;

impl Checker {
    pub(super) fn check_order(&self, change: &Change<'_>) -> Result<(), Broken> {
        let target = match self.phase {
            Phase::Failover => "west",
            Phase::Failback => "east",
            _ => return Ok(()),
        };
        let namespace = text(change.object, "/metadata/namespace");
        let is_target = change.cluster == target;
        match (change.kind, change.effect()) {
            (_, Some(Effect::Start)) if is_target && namespace != GROUP => {
                invariant!(
                    self.runs(target, GROUP) && self.has_answered(target, GROUP),
                    "order",
                    "{change} was started before the database had answered there"
                );
            }
            ("VirtualMachineInstance", Some(Effect::Stop))
                if self.phase == Phase::Failback && change.cluster == "west" =>
            {
                invariant!(
                    self.workloads("west", SHOP)
                        .chain(self.workloads("west", BILLING))
                        .all(|one| number(one, "/spec/replicas") == 0),
                    "order",
                    "{change} was stopped before the applications that need it"
                );
            }
            ("Job", _) if change.before.is_null() && is_dns(change) => {
                invariant!(
                    self.runs(target, SHOP) && self.has_answered(target, SHOP),
                    "order",
                    "{change} was created before the shop had answered on {target}"
                );
            }
            _ => {}
        }
        Ok(())
    }

    /// Whether a probe has succeeded. Each site is the target of one run.
    fn has_answered(&self, site: &str, namespace: &str) -> bool {
        self.model.all(site, "Job").any(|job| {
            job["metadata"]["namespace"] == namespace
                && condition(job, "Complete")["status"] == "True"
        })
    }
}

/// Whether it is the new hub's Job of the last step.
fn is_dns(change: &Change<'_>) -> bool {
    change.cluster == "west" && name_of(change.object).contains("dns")
}
