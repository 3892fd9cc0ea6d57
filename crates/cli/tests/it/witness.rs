//! The pages about failing over with no one awake.

use farshore_needs::needs;

use crate::night::NO_SCHEDULED_SYNCS;
use crate::reader::Reader;
use crate::terminal::{Terminal, says};

#[needs(kubectl)]
#[test]
fn a_plan_fails_over_by_itself_as_the_pages_say() {
    let terminal = Terminal::open_with(&["--all"]);
    let mut setup = Reader::of(&terminal, &[crate::quickstart::PLAN]);
    setup.follow("workloads-hub.yaml", &[]);
    terminal.does(NO_SCHEDULED_SYNCS);
    let mut pages = Reader::of(
        &terminal,
        &["docs/site-recovery/witness.md", "docs/plans/automatic.md"],
    );
    pages.follow(
        "WitnessArmed",
        &["pauses the guests", "armed; manual failover"],
    );
    says(
        &terminal.does("kubectl dr whatif --lose hub --lose link"),
        &["is paused, because its witness is lost"],
    );
    pages.follow("kind: RecoveryPlan", &["created"]);
    pages.follow("condition=Automatic", &["needs no approval"]);
    pages.follow("east down", &["Completed", "points at west"]);
    pages.follow("holdDownSeconds", &["patched"]);
    says(
        &terminal.does("kubectl dr status pg/database || true"),
        &["not armed; automatic failover"],
    );
    pages.follow("allow-single-site", &["annotated"]);
    pages.finish();
    assert!(terminal.close());
}
