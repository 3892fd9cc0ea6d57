//! Ramen's pages, typed beside one lab.

use farshore_needs::needs;

use crate::reader::Reader;
use crate::terminal::{Terminal, says};

#[needs(kubectl)]
#[test]
fn the_commands_of_the_ramen_pages_work_as_they_stand() {
    let terminal = Terminal::open_with(&["--ramen"]);
    let [mut readme, mut runbook] =
        ["README", "runbook"].map(|name| Reader::of(&terminal, &format!("docs/ramen/{name}.md")));
    readme.follow("1-policy.yaml", &["global-replication-group-01", "Primary"]);
    readme.follow("fault east down", &["DRPC app-2-ns/app-2 wants no action"]);
    readme.follow("get drglobalgroup", &["global-replication-group-01"]);
    readme.follow("fault east up", &["Secondary"]);
    readme.follow("Relocate", &["Relocated"]);

    let function = runbook.take("move()");
    let completed =
        "kubectl wait drpc --all -A --for=jsonpath='{.status.progression}'=Completed --timeout=3m";
    for action in ["move Failover", "move Relocate"] {
        terminal.does(&format!("{completed}\n{function}{}", runbook.take(action)));
    }
    runbook.follow("describe drglobalgroup", &["Relocated", "app-2-ns"]);
    runbook.follow("leave-global-group", &["deleted"]);
    terminal.fault("west down");
    terminal.does(&format!("{function}{}", runbook.take("delete drcluster")));
    says(
        &terminal.does("kubectl --context east get pvc,vgr -A"),
        &["app-1-0", "app-2-0"],
    );
    assert_eq!(
        [readme.left, runbook.left].concat(),
        [""; 0],
        "these blocks were not followed"
    );
    assert!(terminal.close());
}
