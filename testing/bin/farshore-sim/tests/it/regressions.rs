//! Schedules that once violated an invariant. Each is named after what holds since.

use std::path::Path;

use farshore_site_recovery_sim::SiteRecovery;
use farshore_site_recovery_sim::schedule::Schedule;

#[test]
fn what_was_fixed_stays_fixed() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../site-recovery/sim/schedules");
    let mut files: Vec<_> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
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
