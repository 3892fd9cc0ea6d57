//! The preview for any number of VMs, on one screen: totals, times and exceptions.

use farshore_common::progress::rounded;
use farshore_common::{text, words};
use farshore_site_recovery_api::rule::{Restart, Rule};
use farshore_site_recovery_core::protection::SIDE_EFFECTS;
use farshore_workloads::fleet;
use farshore_workloads::fleet::preview::{ByMessage, Preview};

/// How many refusals, and how many warnings, are shown without `-o wide`.
const SHOWN: usize = 3;

pub fn text(preview: &Preview, is_brief: bool) -> String {
    let mut lines = vec![format!(
        "Preview for {}: {} to protect, {} already protected or begun, {} refused.",
        words::count(preview.matching, "VM"),
        preview.new.len(),
        preview.requested,
        preview.exceptions().len()
    )];
    let restart = preview.rule.as_ref().map_or(Restart::Now, Rule::restart);
    if let Some(rule) = &preview.rule {
        lines.push(text::line(&format!(
            "- The group's rule protects {}, now and later.",
            fleet::selection(rule)
        )));
        lines.push(text::line(&format!("- {}", fleet::restarts(rule))));
        lines.extend(fleet::start_order(rule).map(|order| text::line(&format!("- {order}"))));
    }
    if preview.restarts > 0 && restart == Restart::AtNextStop {
        lines.push(format!(
            "- The rule waits for the stop of {}. To restart them instead, add --restart now or --restart window.",
            words::count(preview.restarts, "VM")
        ));
    } else if preview.restarts > 0 {
        lines.push(format!(
            "- Restart {}, at most {} at a time. Each runs while its disks sync.",
            words::count(preview.restarts, "VM"),
            preview.at_a_time()
        ));
        lines.push(format!(
            "- Longest downtime: about {}, plus the guest's boot.",
            rounded(preview.longest_downtime_seconds)
        ));
    }
    if !preview.new.is_empty() {
        let waits = match restart {
            Restart::InWindow if preview.restarts > 0 => ", plus the wait for the windows",
            Restart::AtNextStop if preview.restarts > 0 => ", plus the wait for the stops",
            _ => "",
        };
        lines.push(format!(
                "- All are protected after about {}{waits}; busy guests make it longer. The first sync is {}.",
                rounded(preview.seconds_until_protected),
                preview.link
            ));
        if is_brief {
            lines.push(
                "- A protected VM cannot live-migrate, and its snapshots and backups have limits."
                    .into(),
            );
        } else {
            lines.extend(SIDE_EFFECTS.map(|effect| format!("- Warning: {effect}")));
        }
    }
    lines.extend(section("Refused", &preview.refused, is_brief));
    lines.extend(section("Warning", &preview.warnings, is_brief));
    lines.join("\n")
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
    use farshore_site_recovery_core::drbd::sync::Link;
    use farshore_workloads::protect_plan::Plan;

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
        let wide = text(&preview, false);
        let text = text(&preview, true);
        assert!(text.lines().count() <= 10, "{text}");
        for part in [
            "205 VMs: 190 to protect, 5 already protected or begun, 10 refused.",
            "Refused for erp/vm-190: Volume 190 is a LUN.",
            "and 187 more: volume scratch is a hostDisk.",
        ] {
            assert_eq!(text.matches(part).count(), 1, "{part}\n{text}");
        }
        assert!(!text.contains(SIDE_EFFECTS[0]), "{text}");
        assert!(wide.contains("Refused for erp/vm-199: Volume 199"));
    }
}
