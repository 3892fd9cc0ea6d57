//! The sum of the plans of many VMs: totals, times and exceptions.

use std::collections::BTreeMap;

use farshore_site_recovery_api::protection_request::SyncMode;
use farshore_site_recovery_api::rule::{DEFAULT_CONCURRENT_RESTARTS, Rule};
use farshore_site_recovery_core::drbd::sync::Link;
use farshore_site_recovery_core::protection::SIDE_EFFECTS;
use serde::Serialize;

use crate::protect_plan::Plan;

/// The most VMs that are down together, by default.
pub const AT_A_TIME: usize = DEFAULT_CONCURRENT_RESTARTS as usize;

/// Each message, with the VMs that it is about.
pub type ByMessage = BTreeMap<String, Vec<String>>;

/// What protecting the VMs would do if it started now.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Preview {
    pub matching: usize,
    /// The VMs that get a request.
    pub new: Vec<String>,
    /// How many have one, and are not refused.
    pub requested: usize,
    pub restarts: usize,
    pub longest_downtime_seconds: i64,
    pub seconds_until_protected: i64,
    pub refused: ByMessage,
    pub warnings: ByMessage,
    /// The size of each disk to sync.
    #[serde(skip)]
    pub disks: Vec<i64>,
    /// What the time of the syncs rests on.
    #[serde(skip)]
    pub link: String,
    /// The rule that would protect them, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<Rule>,
}

impl Preview {
    pub fn at_a_time(&self) -> usize {
        self.rule
            .as_ref()
            .map_or(AT_A_TIME, Rule::concurrent_restarts)
    }

    pub fn refuse(&mut self, vm: &str, why: &str) {
        self.refused.entry(why.into()).or_default().push(vm.into());
    }

    pub fn warn(&mut self, vm: &str, why: &str) {
        self.warnings.entry(why.into()).or_default().push(vm.into());
    }

    /// Adds the plans of all VMs that have no request.
    pub fn add(&mut self, plans: &[Plan], link: &Link) {
        let mut running = Vec::new();
        for plan in plans {
            if !plan.refused.is_empty() {
                self.refuse(&plan.vm, &plan.refused.join(" "));
                continue;
            }
            self.new.push(plan.vm.clone());
            // These hold for every VM, and are shown once.
            for warning in plan.warnings().filter(|it| !SIDE_EFFECTS.contains(it)) {
                self.warn(&plan.vm, warning);
            }
            if let Some(sync) = &plan.sync {
                self.disks.extend_from_slice(&sync.disks);
                running.extend((!sync.is_off).then_some(sync));
            }
        }
        let syncs = link.seconds(&self.disks);
        let downtimes = running.iter().map(|it| match it.mode {
            SyncMode::Offline => it.restart_seconds().saturating_add(syncs),
            SyncMode::Online => it.restart_seconds(),
        });
        let restarts = Vec::from_iter(running.iter().map(|it| it.restart_seconds()));
        self.restarts = restarts.len();
        self.longest_downtime_seconds = downtimes.max().unwrap_or(0);
        self.seconds_until_protected = seconds(&restarts, syncs, self.at_a_time());
        self.link = link.describe(&self.disks);
    }

    /// The VMs that are refused.
    pub fn exceptions(&self) -> Vec<String> {
        self.refused.values().flatten().cloned().collect()
    }
}

/// The seconds until all are protected, from those of each restart and of all syncs together.
fn seconds(restarts: &[i64], sync: i64, at_a_time: usize) -> i64 {
    let longest = restarts.iter().copied().max().unwrap_or(0);
    let in_turns = restarts.iter().sum::<i64>() / at_a_time.max(1) as i64;
    in_turns.max(longest.saturating_add(sync))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slower_of_the_restarts_and_the_link_decides_the_time() {
        assert_eq!(seconds(&[60; 200], 10, 4), 3000);
        assert_eq!(seconds(&[60; 200], 9000, 4), 9060);
    }
}
