//! A hub changes no record that another hub wrote, unless `pgctl recover` has raised its epoch.
//!
//! The rule goes by who wrote what. It reads no identity and no epoch, so it holds whatever the records' format.

use farshore_lab::faults::{Route, Traffic};
use farshore_lab::topology::{SITES, STORE};
use farshore_plan_lab::pgctl::PGCTL;
use farshore_simulation::invariant;
use farshore_simulation::model::{key, text};
use farshore_simulation::outcome::Broken;
use serde_json::Value;

use super::Checker;
use crate::PROCESSES;

/// The kinds in which hubs keep claims, copies and Helm records on a site.
const RECORDS: [&str; 6] = [
    "ConfigMap",
    "Secret",
    "Namespace",
    "DRBDResource",
    "ProtectionGroup",
    "DRClusterConfig",
];
/// In the keys of a hub's copies in a bucket.
const FOLDER: &str = "_hub";

impl Checker {
    /// Checks who has committed a change of an object.
    pub fn wrote(&mut self, route: &Route, object: &Value) -> Result<(), Broken> {
        self.is_recovered |= route.process == PGCTL;
        let kind = text(object, "/kind");
        if !SITES.contains(&&*route.to) || !RECORDS.contains(&kind) {
            return Ok(());
        }
        self.take(route, format!("{kind} {}", key(object)))
    }

    pub(super) fn stored(&mut self, write: &Traffic<'_>) -> Result<(), Broken> {
        let path = write.target.split('?').next().unwrap_or_default();
        if write.route.to != STORE || !path.contains(FOLDER) {
            return Ok(());
        }
        self.take(write.route, path.into())
    }

    /// A deleted record keeps its writer, so another hub cannot bring it back either.
    fn take(&mut self, route: &Route, record: String) -> Result<(), Broken> {
        if route.process != PGCTL && !PROCESSES.contains(&&*route.process) {
            return Ok(());
        }
        let record = format!("{record} on {}", route.to);
        let earlier = self.writers.insert(record.clone(), route.on.clone());
        let other = earlier.filter(|hub| *hub != route.on);
        invariant!(
            other.is_none() || (route.on == "west" && self.is_recovered),
            "one-hub",
            "{route} changed {record}, which the hub on {} wrote",
            other.unwrap_or_default()
        );
        Ok(())
    }

    /// Fails unless the hub has records on both sites and in a bucket: without them, the rule would judge nothing.
    pub fn check_has_records(&self) -> Result<(), Broken> {
        for place in SITES.into_iter().chain([STORE]) {
            let mut records = self.writers.keys();
            invariant!(
                records.any(|record| record.ends_with(&format!(" on {place}"))),
                "one-hub",
                "the hub has written no record on {place}"
            );
        }
        Ok(())
    }
}
