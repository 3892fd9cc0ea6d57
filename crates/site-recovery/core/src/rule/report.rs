//! The status and the events of a rule.

use farshore_common::{Note, words};
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::rule::{RefusedVm, RuleStatus, reasons};

use super::Observed;
use super::pace::Stage;
use super::survey::{Entry, Record, Standing};

/// The most VMs in each list of exceptions.
const NAMED: usize = 20;

/// The counts, the exceptions and the records.
pub(super) fn status(seen: &Observed, entries: &[Entry]) -> RuleStatus {
    let mut status = RuleStatus::default();
    for entry in entries {
        match entry.record {
            Some(Record::Requested) => status.requested_vms.push(entry.vm.to_string()),
            Some(Record::Joined) => status.joined_vms.push(entry.vm.to_string()),
            None => {}
        }
        if entry.matches {
            count(&mut status, seen, entry);
        } else if entry.is_member || matches!(entry.standing, Standing::Begun(_)) {
            status.unmatched += 1;
            status.unmatched_vms.push(entry.vm.clone());
        }
    }
    status.refused_vms.truncate(NAMED);
    status.unmatched_vms.truncate(NAMED);
    status
}

fn count(status: &mut RuleStatus, seen: &Observed, entry: &Entry) {
    status.matched += 1;
    let (reason, message) = match (&entry.standing, seen.rejected.get(&entry.vm)) {
        (Standing::Refused(reason, message), _) => (*reason, message),
        (Standing::New(_), Some(rejection)) => (reasons::REQUEST_REFUSED, &rejection.message),
        (Standing::New(_), None) => return status.waiting += 1,
        (Standing::Begun(request), _) if Stage::of(request) == Stage::Waiting => {
            return status.waiting += 1;
        }
        (Standing::Begun(_), _) => return status.joining += 1,
        (Standing::Protected, _) => return status.protected += 1,
    };
    status.refused += 1;
    if reason == reasons::UNPROTECTED {
        *status.unprotected.get_or_insert(0) += 1;
    }
    let refused = RefusedVm::new(&entry.vm, reason, message.clone());
    status.refused_vms.push(refused);
}

/// One event for the VMs that have newly been refused, and one for those that have stopped matching.
pub(super) fn notes(old: &RuleStatus, new: &RuleStatus) -> Vec<Note> {
    let same = |a: &RefusedVm, b: &RefusedVm| {
        (&a.namespace, &a.name, &a.reason) == (&b.namespace, &b.name, &b.reason)
    };
    let is_new = |it: &&RefusedVm| !old.refused_vms.iter().any(|known| same(known, it));
    let refused = Vec::from_iter(new.refused_vms.iter().filter(is_new));
    let is_new = |vm: &&VmRef| !old.unmatched_vms.contains(vm);
    let unmatched = Vec::from_iter(new.unmatched_vms.iter().filter(is_new));
    let mut notes = Vec::new();
    if !refused.is_empty() {
        let title = |it: &&RefusedVm| format!("{}/{} ({})", it.namespace, it.name, it.reason);
        let message = format!(
            "The rule leaves out VM {}. See status.rule.refusedVMs.",
            words::list_by(&refused, title)
        );
        notes.push(Note::warning("RuleRefusedVM", message));
    }
    if !unmatched.is_empty() {
        let message = format!(
            "The rule no longer matches VM {}. Nothing was unprotected.",
            words::list_by(&unmatched, ToString::to_string)
        );
        notes.push(Note::warning("RuleNoLongerMatches", message));
    }
    notes
}
