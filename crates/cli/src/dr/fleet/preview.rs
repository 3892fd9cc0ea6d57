//! The preview for any number of VMs, on one screen: totals, times and exceptions.

use std::collections::BTreeMap;

use farshore_api::rule::{Restart, Rule};
use farshore_common::progress::rounded;
use farshore_common::{text, words};
use farshore_site_recovery_core::drbd::sync::Link;
use farshore_site_recovery_core::protection::SIDE_EFFECTS;
use farshore_workloads::fleet::{self, AT_A_TIME};
use serde::Serialize;

use crate::pgctl::protect_plan::Plan;

/// How many refusals, and how many warnings, are shown without `-o wide`.
const SHOWN: usize = 3;

/// Each message, with the VMs that it is about.
type ByMessage = BTreeMap<String, Vec<String>>;

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Preview {
    pub matching: usize,
    /// The VMs that get a request.
    pub new: Vec<String>,
    /// How many have one, which has not failed.
    pub requested: usize,
    pub restarts: usize,
    pub longest_downtime_seconds: i64,
    pub seconds_until_protected: i64,
    pub refused: ByMessage,
    pub warnings: ByMessage,
    /// What the time of the syncs rests on.
    #[serde(skip)]
    pub link: String,
    /// With `--follow`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<Rule>,
}

impl Preview {
    fn at_a_time(&self) -> usize {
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

    /// Adds the plans of the VMs that have no request.
    pub fn add(&mut self, plans: &[Plan], link: &Link) {
        let (mut restarts, mut disks) = (Vec::new(), Vec::new());
        for plan in plans {
            if !plan.refused.is_empty() {
                self.refuse(&plan.vm, &plan.refused.join(" "));
                continue;
            }
            self.new.push(plan.vm.clone());
            for warning in plan.warnings() {
                // One line of the text stands for these.
                if !SIDE_EFFECTS.contains(&warning) {
                    self.warn(&plan.vm, warning);
                }
            }
            if let Some(sync) = &plan.sync {
                disks.extend_from_slice(&sync.disks);
                if !sync.is_off {
                    restarts.push(sync.restart_seconds());
                }
            }
        }
        self.restarts = restarts.len();
        self.longest_downtime_seconds = restarts.iter().copied().max().unwrap_or(0);
        self.seconds_until_protected =
            fleet::seconds(&restarts, link.seconds(&disks), self.at_a_time());
        self.link = link.describe(&disks);
    }

    pub fn exceptions(&self) -> Vec<String> {
        self.refused.values().flatten().cloned().collect()
    }

    pub fn text(&self, is_brief: bool) -> String {
        let mut lines = vec![format!(
            "Preview for {}: {} to protect, {} already protected or begun, {} refused.",
            words::count(self.matching, "VM"),
            self.new.len(),
            self.requested,
            self.exceptions().len()
        )];
        let restart = self.rule.as_ref().map_or(Restart::Now, Rule::restart);
        if let Some(rule) = &self.rule {
            lines.push(text::line(&format!(
                "- The group's rule protects {}, now and later.",
                fleet::selection(rule)
            )));
            lines.push(text::line(&format!("- {}", fleet::restarts(rule))));
        }
        if self.restarts > 0 && restart == Restart::AtNextStop {
            lines.push(format!(
                "- The rule waits for the stop of {}. To restart them instead, add --restart now or --restart window.",
                words::count(self.restarts, "VM")
            ));
        } else if self.restarts > 0 {
            lines.push(format!(
                "- Restart {}, at most {} at a time. Each runs while its disks sync.",
                words::count(self.restarts, "VM"),
                self.at_a_time()
            ));
            lines.push(format!(
                "- Longest downtime: about {}, plus the guest's boot.",
                rounded(self.longest_downtime_seconds)
            ));
        }
        if !self.new.is_empty() {
            let waits = match restart {
                Restart::InWindow if self.restarts > 0 => ", plus the wait for the windows",
                Restart::AtNextStop if self.restarts > 0 => ", plus the wait for the stops",
                _ => "",
            };
            lines.push(format!(
                "- All are protected after about {}{waits}; busy guests make it longer. The first sync is {}.",
                rounded(self.seconds_until_protected),
                self.link
            ));
            if is_brief {
                lines.push("- A protected VM cannot live-migrate, and its snapshots and backups have limits.".into());
            } else {
                lines.extend(SIDE_EFFECTS.map(|effect| format!("- Warning: {effect}")));
            }
        }
        lines.extend(section("Refused", &self.refused, is_brief));
        lines.extend(section("Warning", &self.warnings, is_brief));
        lines.join("\n")
    }
}

fn section(mark: &str, all: &ByMessage, is_brief: bool) -> Vec<String> {
    let limit = if is_brief { SHOWN } else { all.len() };
    let mut lines = Vec::new();
    for (why, vms) in all.iter().take(limit) {
        let names = if is_brief {
            words::list(vms)
        } else {
            vms.join(", ")
        };
        lines.push(format!("- {mark} for {names}: {}", text::line(why)));
    }
    let mut rest = Vec::from_iter(all.values().skip(limit).flatten());
    rest.sort();
    rest.dedup();
    if !rest.is_empty() {
        lines.push(format!(
            "- {mark} for {}: add -o wide to see why.",
            words::list(&rest)
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_preview_of_many_vms_is_short_and_wide_names_every_exception() {
        let plan = |n: usize| Plan {
            vm: format!("erp/vm-{n}"),
            plan: vec![
                "Replicate volume root to west.".into(),
                format!("Warning: {}", SIDE_EFFECTS[0]),
                "Warning: volume scratch is a hostDisk.".into(),
            ],
            refused: Vec::from_iter((n >= 190).then(|| format!("Volume {n} is a LUN."))),
            sync: None,
        };
        let mut preview = Preview {
            matching: 205,
            requested: 5,
            ..Preview::default()
        };
        preview.add(&Vec::from_iter((0..200).map(plan)), &Link::default());
        let text = preview.text(true);
        assert!(text.lines().count() <= 10, "{text}");
        for part in [
            "205 VMs: 190 to protect, 5 already protected or begun, 10 refused.",
            "Refused for erp/vm-190: Volume 190 is a LUN.",
            "and 187 more: volume scratch is a hostDisk.",
        ] {
            assert_eq!(text.matches(part).count(), 1, "{part}\n{text}");
        }
        assert!(!text.contains(SIDE_EFFECTS[0]), "{text}");
        assert!(
            preview
                .text(false)
                .contains("Refused for erp/vm-199: Volume 199")
        );
    }
}
