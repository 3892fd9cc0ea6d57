//! Schedules that once violated an invariant, each named after what holds since, and those that detect a mutation.

use std::path::Path;

use farshore_site_recovery_sim::SiteRecovery;
use farshore_site_recovery_sim::schedule::Schedule;

#[test]
fn what_was_fixed_stays_fixed() {
    replay("site-recovery/sim/schedules");
}

#[test]
fn the_schedule_of_a_mutation_passes_without_it() {
    replay("mutations");
}

fn replay(folder: &str) {
    let testing = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut files: Vec<_> = std::fs::read_dir(testing.join(folder))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|e| e == "json"))
        .collect();
    files.sort();
    assert!(!files.is_empty());
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let schedule: Schedule = serde_json::from_str(&text).unwrap();
        let mut worker = super::worker::<SiteRecovery>(&schedule);
        let outcome = worker.run(&schedule);
        assert_eq!(outcome.violations, [], "{}", file.display());
    }
}
