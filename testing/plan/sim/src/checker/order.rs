//! The plan's order, judged by what runs on the sites and not by the run's own record.

use farshore_lab::objects::{condition, items};
use farshore_plan_lab::dns::{EAST, WEST};
use farshore_plan_lab::workloads::{GROUP, SHOP};
use farshore_simulation::invariant;
use farshore_simulation::model::{number, text};
use farshore_simulation::outcome::Broken;
use serde_json::Value;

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
            ("DNSEndpoint", _)
                if change.cluster == "west"
                    && points_at(change.after, target)
                    && !points_at(change.before, target) =>
            {
                invariant!(
                    self.runs(target, SHOP) && self.has_answered(target, SHOP),
                    "order",
                    "{change} got its targets before the shop had answered on {target}"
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

/// Whether a DNSEndpoint sends clients to a site.
fn points_at(endpoint: &Value, site: &str) -> bool {
    let address = if site == "east" { EAST } else { WEST };
    items(&endpoint["spec"]["endpoints"]).any(|it| it["targets"][0] == address)
}
