//! Schedules that once violated an invariant, each named after what holds since, and those that detect a mutation.

use std::path::Path;

use farshore_needs::needs;
use farshore_ramen_sim::Ramen;
use farshore_simulation::simulation::Simulation;
use farshore_site_recovery_sim::SiteRecovery;
use farshore_testudo_sim::Testudo;

#[needs(linux)]
#[test]
fn what_was_fixed_stays_fixed() {
    replay::<SiteRecovery>("site-recovery/sim/schedules", |_| true);
}

#[needs(linux)]
#[test]
fn what_was_fixed_in_ramen_stays_fixed() {
    replay::<Ramen>("ramen/sim/schedules", |_| true);
}

#[needs(linux)]
#[test]
fn what_was_fixed_in_testudo_stays_fixed() {
    replay::<Testudo>("testudo/sim/schedules", |_| true);
}

#[needs(linux)]
#[test]
fn the_schedule_of_a_mutation_passes_without_it() {
    replay::<SiteRecovery>("mutations", |name| {
        // The gate runs the power cuts as its sample.
        !["ramen-", "testudo-", "power-"]
            .iter()
            .any(|story| name.starts_with(story))
    });
}

#[needs(linux)]
#[test]
fn the_schedule_of_a_mutation_of_testudo_passes_without_it() {
    replay::<Testudo>("mutations", |name| name.starts_with("testudo-"));
}

#[needs(linux)]
#[test]
fn the_schedule_of_a_mutation_of_ramen_passes_without_it() {
    replay::<Ramen>("mutations", |name| name.starts_with("ramen-"));
}

fn replay<E: Simulation>(folder: &str, wanted: fn(&str) -> bool) {
    let testing = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut files: Vec<_> = std::fs::read_dir(testing.join(folder))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|e| e == "json"))
        .filter(|path| wanted(&path.file_name().unwrap().to_string_lossy()))
        .collect();
    files.sort();
    assert!(!files.is_empty());
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let schedule: E::Schedule = serde_json::from_str(&text).unwrap();
        let mut worker = super::worker::<E>(&schedule);
        let outcome = worker.run(&schedule);
        assert_eq!(outcome.violations, [], "{}", file.display());
    }
}
