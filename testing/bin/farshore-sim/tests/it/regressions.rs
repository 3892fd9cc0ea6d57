//! Schedules that once broke a promise, each named by what holds since.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;

use farshore_sim::histories::Histories;
use farshore_sim::schedule::Schedule;

#[test]
fn what_was_mended_stays_mended() {
    let program = Path::new(env!("CARGO_BIN_EXE_farshore-sim"));
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/schedules");
    let mut files: Vec<_> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    files.sort();
    assert!(!files.is_empty());
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let schedule: Schedule = serde_json::from_str(&text).unwrap();
        let mut histories = Histories::of(program, schedule.stem.clone()).unwrap();
        let outcome = histories.run(&schedule);
        assert_eq!(outcome.violations, [], "{}", file.display());
    }
}
