//! One seed gives one log, in any process.

use farshore_needs::needs;
use farshore_simulation::outcome::{self, Outcome};
use farshore_simulation::runner::Runner;
use farshore_simulation::simulation::Simulation;
use farshore_site_recovery_sim::SiteRecovery;

use super::{program, worker};

fn assert_same(one: &Outcome, two: &Outcome) {
    assert!(one.lines.len() > 1000, "a run logs more than this");
    if let Some((line, one, two)) = outcome::difference(&one.lines, &two.lines) {
        panic!("line {line}\n  first:  {one}\n  second: {two}");
    }
}

// One seed here, as an unoptimized run takes its time; the binary compares each seed with itself.
#[needs(linux)]
#[test]
fn a_seed_gives_one_log_whatever_was_forked_from_its_checkpoint_before() {
    let mut schedule = SiteRecovery::generate(1);
    schedule.restore = None;
    let mut before = schedule.clone();
    before.seed = 2;
    before.drill.events.truncate(1);
    let mut one = worker::<SiteRecovery>(&schedule);
    let earlier = one.run(&before);
    let one = one.run(&schedule);
    assert_same(&one, &worker::<SiteRecovery>(&schedule).run(&schedule));
    assert_ne!(earlier.lines, one.lines, "another drill, another log");
    let checkpoint = |o: &Outcome| {
        let line = o
            .lines
            .iter()
            .position(|l| l.ends_with("*** everything is protected"));
        o.lines[..=line.unwrap()].to_vec()
    };
    assert_eq!(checkpoint(&earlier), checkpoint(&one), "one checkpoint");
}

/// With more threads than runs, the second round begins while the first still runs.
#[needs(linux)]
#[test]
fn a_single_seed_is_run_twice_as_well() {
    let mut schedule = SiteRecovery::generate(1);
    schedule.drill.events.clear();
    schedule.restore = None;
    schedule.proof = false;
    schedule.unprotection = None;
    let runner = Runner::<SiteRecovery> {
        program: program(),
        threads: 2,
        rounds: 2,
        within: None,
        first: false,
        log: "off",
        on_outcome: &|_, _| {},
    };
    let report = runner.run_all([schedule]).unwrap();
    assert_eq!(report.runs, 2);
    assert!(report.failed.is_empty() && report.once.is_empty());
}

#[needs(linux)]
#[test]
fn a_panic_before_the_checkpoint_fails_every_run() {
    let mut schedule = SiteRecovery::generate(1);
    schedule.checkpoint.groups[0].home = "nowhere".into();
    let mut worker = worker::<SiteRecovery>(&schedule);
    let invariants =
        |o: Outcome| -> Vec<String> { o.violations.into_iter().map(|v| v.invariant).collect() };
    assert_eq!(invariants(worker.run(&schedule)), ["panics"]);
    assert_eq!(invariants(worker.run(&schedule)), ["dies"]);
}
