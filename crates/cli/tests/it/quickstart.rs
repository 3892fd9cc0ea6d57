//! The quickstart's commands for Site Recovery, with the real kubectl against the real program.

use farshore_needs::needs;

use crate::reader::Reader;
use crate::terminal::Terminal;

pub const PLAN: &str = "docs/quickstart.md#A recovery plan";
pub const PAGE: &str = "docs/quickstart/site-recovery.md";

#[needs(kubectl, script)]
#[test]
fn the_commands_of_the_quickstart_work_as_they_stand() {
    let terminal = Terminal::open();
    let mut page = Reader::of(&terminal, &[PAGE]);
    page.follow("1-zone.yaml", &[]);
    page.follow(
        "4-group.yaml",
        &["Ready", "Protected", "running", "Compliant"],
    );
    page.follow("5-failover.yaml", &[]);
    page.follow("8-rehearsal.yaml", &["db01", "web01"]);
    page.confirm("dr failover", &["Completed"]);
    page.follow("7-site-lost.yaml", &[]);
    page.finish();
    assert!(terminal.close());
}
