//! Explores every state of the witness's protocol within some bounds, with the decisions that the product ships.
//!
//! Run: `cargo run --release --manifest-path testing/model/Cargo.toml -- [SCOPE …]`

mod hub;
mod scope;
mod site;
mod world;

use std::process::ExitCode;

use scope::{SCOPES, Scope};
use stateright::{Checker, Expectation, HasDiscoveries, Model};

fn main() -> ExitCode {
    let named = Vec::from_iter(std::env::args().skip(1));
    if let Some(unknown) = named
        .iter()
        .find(|it| SCOPES.iter().all(|scope| scope.name != *it))
    {
        let known = Vec::from_iter(SCOPES.iter().map(|scope| scope.name));
        eprintln!("unknown scope {unknown:?}. Known: {}", known.join(", "));
        return ExitCode::from(2);
    }
    let mut chosen = SCOPES
        .iter()
        .filter(|scope| named.is_empty() || named.iter().any(|it| it == scope.name));
    if chosen.all(explore) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Prints the result, and returns whether it is good.
fn explore(scope: &'static Scope) -> bool {
    let checker = scope
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join();
    let (invariants, goals): (Vec<_>, Vec<_>) = scope
        .properties()
        .into_iter()
        .partition(|it| it.expectation == Expectation::Always);
    for invariant in invariants {
        if let Some(path) = checker.discovery(invariant.name) {
            println!("{}: VIOLATED: {}", scope.name, invariant.name);
            for action in path.into_actions() {
                println!("  {action:?}");
            }
            return false;
        }
    }
    // A model in which nothing happens would keep every invariant.
    if let Some(goal) = goals.iter().find(|it| checker.discovery(it.name).is_none()) {
        println!("{}: never reached: {}", scope.name, goal.name);
        return false;
    }
    println!(
        "{}: {} states, no violation",
        scope.name,
        checker.unique_state_count()
    );
    true
}
