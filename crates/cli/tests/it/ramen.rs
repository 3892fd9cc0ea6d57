//! The commands of Ramen's pages, in one lab.

use farshore_needs::needs;

use crate::reader::Reader;
use crate::terminal::{Terminal, says};

#[needs(kubectl)]
#[test]
fn the_commands_of_the_ramen_pages_work_as_they_stand() {
    let terminal = Terminal::open_with(&["--ramen"]);
    let mut pages = Reader::of(
        &terminal,
        &[
            "docs/quickstart/ramen.md",
            "docs/ramen/protect.md",
            "docs/ramen/failover.md",
            "docs/ramen/test.md",
            "docs/ramen/troubleshooting.md",
        ],
    );
    pages.follow("1-policy.yaml", &["global-replication-group-01", "Primary"]);
    pages.follow("kind: DRPolicy", &["policy-0m unchanged"]);
    pages.follow("kind: DRPlacementControl", &["app-1 unchanged"]);
    pages.follow("app-1 --for=condition=Protected", &[]);
    pages.follow("condition=PeerReady", &[]);
    pages.follow("fault east down", &["DRPC app-2-ns/app-2 wants no action"]);
    pages.follow("get drglobalgroup", &["global-replication-group-01"]);
    pages.follow("fault east up", &["Secondary"]);
    pages.follow("Relocate", &["Relocated"]);

    let function = pages.take("request()");
    let mut request = |words: &str| terminal.does(&format!("{function}{}", pages.take(words)));
    terminal.does(
        "kubectl wait drpc --all -A --for=jsonpath='{.status.progression}'=Completed --timeout=3m",
    );
    says(&request("lastGroupSyncTime"), &["app-1", "app-2"]);
    for words in ["request Failover", "=Completed", "request Relocate"] {
        says(&request(words), &["app-2 condition met"]);
    }
    pages.follow("describe drglobalgroup", &["Relocated", "app-2-ns"]);
    pages.follow("leave-global-group", &["deleted"]);
    terminal.fault("west down");
    pages.follow("delete drcluster", &[]);
    says(
        &terminal.does("kubectl --context east get pvc,vgr -A"),
        &["app-1-0", "app-2-0"],
    );
    pages.finish();
    assert!(terminal.close());
}
