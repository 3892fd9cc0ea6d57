//! Protecting many VMs: its preview, its pace, and the rule that a group stores for it.

pub mod preview;
pub mod sort;

use std::collections::BTreeSet;

use farshore_common::words;
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::rule::{Restart, Rule, RuleStatus};
pub use farshore_site_recovery_core::outside_group::VMS_OUTSIDE_GROUP;
use farshore_site_recovery_core::rule::machine::Machine;
use farshore_site_recovery_core::rule::pace::MOST_FAILURES;
pub use farshore_site_recovery_core::rule::pace::Stage;
use serde::Deserialize;
use serde_json::{Value, json};

pub use self::preview::AT_A_TIME;

/// As long as a rule's selector may be. Clients and proxies refuse a much longer URL, which would look like a lost cluster.
const LONGEST_SELECTOR: usize = 4096;

/// Refuses a label selector that cannot be sent. The API server judges its syntax.
pub fn check_selector(text: &str) -> Result<(), String> {
    if text.len() > LONGEST_SELECTOR {
        return Err(format!(
            "the selector is longer than {LONGEST_SELECTOR} characters"
        ));
    }
    Ok(())
}

/// How many more VMs a command may begin beside these. None if no more should be: a cause that has failed several VMs, perhaps
/// after their stop, would fail the others too.
pub fn free_slots(begun: &[Stage]) -> Option<usize> {
    let count = |stage: Stage| begun.iter().filter(|it| **it == stage).count();
    if count(Stage::Failed) >= MOST_FAILURES {
        return None;
    }
    Some(AT_A_TIME.saturating_sub(count(Stage::Restarting)))
}

/// Those of these VirtualMachines whose guests are not ready, for [`Stage::with_guest`].
pub fn booting<'a>(vms: impl Iterator<Item = &'a Value>) -> BTreeSet<VmRef> {
    let machines = vms.filter_map(|vm| Machine::deserialize(vm).ok());
    machines.filter_map(|it| it.booting().cloned()).collect()
}

/// The spec of a new group with this rule. Merged into a group that has the rule `old`, it replaces that.
pub fn spec(rule: &Rule, old: Option<&Rule>) -> Value {
    let (mut new, old) = (json!(rule), json!(old));
    for field in old.as_object().into_iter().flat_map(|it| it.keys()) {
        if new.get(field).is_none() {
            new[field] = Value::Null;
        }
    }
    json!({ "rule": new })
}

/// The VMs that a rule selects: `the VMs with tier=gold in erp`.
pub fn selection(rule: &Rule) -> String {
    let namespaces = words::list(&rule.namespaces);
    match rule.selector.as_deref().filter(|it| !it.trim().is_empty()) {
        Some(selector) => format!("the VMs with {selector} in {namespaces}"),
        None => format!("all VMs in {namespaces}"),
    }
}

/// What a rule does to a running VM, as a sentence.
pub fn restarts(rule: &Rule) -> String {
    match (rule.restart(), &rule.window) {
        (Restart::Now, _) => "Each running VM is restarted once.".into(),
        (Restart::InWindow, Some(window)) => format!(
            "Each running VM is restarted once, in a window of {} that opens at {:?}.",
            window.duration, window.schedule
        ),
        _ => "No running VM is restarted. Each is protected when its owner stops it.".into(),
    }
}

/// The start order of a rule, as a sentence.
pub fn start_order(rule: &Rule) -> Option<String> {
    (!rule.start_order.is_empty()).then(|| {
        let waves = rule.start_order.join(", then ");
        format!("The VMs start in this order: {waves}, then all others.")
    })
}

/// The counts of a rule: `37 of 200 VMs protected; 16 joining, 145 waiting, 2 refused`.
pub fn counts(status: &RuleStatus) -> String {
    format!(
        "{} of {} VMs protected; {} joining, {} waiting, {} refused",
        status.protected, status.matched, status.joining, status.waiting, status.refused
    )
}

/// The VMs that a rule leaves out, one line for each cause, and those that no longer match.
pub fn exceptions(status: &RuleStatus) -> Vec<String> {
    let mut causes: Vec<(&str, Vec<String>)> = Vec::new();
    for vm in &status.refused_vms {
        let name = format!("{}/{}", vm.namespace, vm.name);
        match causes.iter_mut().find(|(why, _)| *why == vm.message) {
            Some((_, names)) => names.push(name),
            None => causes.push((&vm.message, vec![name])),
        }
    }
    let line =
        |(why, names): &(&str, Vec<String>)| format!("Refused for {}: {why}", names.join(", "));
    let mut lines = Vec::from_iter(causes.iter().map(line));
    let unnamed = status.refused - status.refused_vms.len() as i64;
    if unnamed > 0 {
        lines.push(format!("Refused for {unnamed} more."));
    }
    if status.unmatched > 0 {
        let names = Vec::from_iter(status.unmatched_vms.iter().map(ToString::to_string));
        lines.push(format!(
            "No longer matching, and not unprotected ({}): {}",
            status.unmatched,
            names.join(", ")
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use farshore_site_recovery_api::rule::Window;

    use super::*;

    #[test]
    fn only_restarts_take_slots_and_several_failures_end_it() {
        let mixed = [
            Stage::Restarting,
            Stage::Syncing,
            Stage::Waiting,
            Stage::Failed,
        ];
        assert_eq!(free_slots(&mixed), Some(AT_A_TIME - 1));
        assert_eq!(free_slots(&[Stage::Restarting; AT_A_TIME + 1]), Some(0));
        assert_eq!(free_slots(&[Stage::Failed; MOST_FAILURES]), None);
    }

    #[test]
    fn a_rule_replaces_all_fields_of_the_last() {
        let mut old = Rule::new(vec!["erp".into()], Some("tier=gold".into()));
        old.window = Some(Window::new("@daily", "1h"));
        assert_eq!(
            spec(&Rule::new(vec!["crm".into()], None), Some(&old)),
            json!({"rule": {"namespaces": ["crm"], "selector": null, "window": null}})
        );
    }
}
