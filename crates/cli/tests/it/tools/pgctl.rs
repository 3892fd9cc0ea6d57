//! docs/reference/cli.md from top to bottom, by a person at a terminal who answers yes. The pages on monitoring share its lab.

use farshore_needs::needs;

use crate::reader::Reader;
use crate::terminal::{Terminal, on_tty, says};

#[needs(kubectl, script)]
#[test]
fn a_new_user_gets_from_an_empty_hub_to_a_failover_and_back_and_through_every_other_command() {
    let t = Terminal::open();
    let mut page = Reader::of(&t, &["docs/reference/cli.md"]);
    // What watches is ended by a reader who has seen enough.
    let mut follow = |words: &str| {
        t.does(&on_tty(
            200,
            "y",
            &page.take(words).replace("--watch", "--watch | head -1"),
        ))
    };
    let running = |cluster: &str| {
        t.does(&format!("kubectl --context {cluster} get vmi -A -o name"))
            .lines()
            .count()
    };
    let requests = |what: &str| {
        t.does(&format!(
            "kubectl -n dr-metro wait --timeout=180s --for={what}"
        ))
    };

    follow("2-vms.yaml");
    let walk = follow("zone create");
    let (plan, progress) = walk.split_once("to west (planned)? [y/N]").unwrap();
    says(plan, &["Stop VMs shop/web01, then shop/db01 on east"]);
    says(progress, &["\x1b[2K", "Completed", "shop/web01  Running"]);
    assert_eq!((running("east"), running("west")), (0, 2));
    follow("failback");
    assert_eq!((running("east"), running("west")), (2, 0));
    says(
        &t.exits(4, "pgctl failback shop --yes"),
        &["has already failed back to east"],
    );

    says(
        &follow("explain"),
        &[
            "shop-to-west-",
            "Promoting disks",
            "east,west",
            "START-ORDER",
        ],
    );
    says(
        &follow("pgctl preview"),
        &["Expected downtime", "Nothing was changed"],
    );
    let mut monitoring = Reader::of(
        &t,
        &[
            "docs/operations/prometheus.md#Read the metrics",
            "docs/operations/monitoring.md",
        ],
    );
    // The RPO has no sample while it is unknown, as it can be after the failback.
    t.does("kubectl dr wait pg/shop");
    monitoring.follow("proxy/metrics", &[]);
    t.fault("link cut");
    requests("jsonpath='{.status.phase}'=Degraded pr/db01 pr/web01");
    requests("condition=MembersProtected=false pg/shop");
    t.does("for c in east west; do kubectl --context $c -n shop wait drbdresources --all --for=condition=Connected=false --timeout=180s; done");
    monitoring.follow("explain", &[]);
    monitoring.finish();
    says(&follow("abort"), &["The failover would wait in", "Aborted"]);
    assert_eq!((running("east"), running("west")), (2, 0));

    // The site is cut off and lives on: both sides write.
    t.fault("wire partition --process tsr-manager --to east --for 1h");
    says(
        &follow("unplanned"),
        &["only disconnected", "Completed", "Data at risk"],
    );
    t.fault("wire heal");
    t.fault("link heal");
    requests("condition=SplitBrain pr/db01 pr/web01");
    follow("split-brain");
    t.does("pgctl status --wait");
    assert_eq!((running("east"), running("west")), (0, 2));
    says(&t.does("pgctl events shop --since 1h"), &["Compliant"]);
    says(&t.does("pgctl events shop --since 0"), &["No RPOEvent"]);

    // Back on east, the standby's disks are the product's own, which it can make anew.
    t.does("pgctl failback shop --yes --wait");
    let standby = || t.does("kubectl -n dr-metro get pr db01 -o jsonpath='{.status.targetNode}'");
    let lost = standby();
    t.fault(&format!("node west/{lost} down"));
    requests("condition=NodeLost pr/db01");
    let mut guide = Reader::of(&t, &["docs/site-recovery/lost-node.md"]);
    guide.follow("NodeLost", &[]);
    guide.confirm("replace-node", &[]);
    guide.finish();
    assert_ne!(standby(), lost);
    t.fault(&format!("node west/{lost} up"));

    says(
        &follow("test start"),
        &[
            "The test VMs run in namespace site-recovery-shop-",
            "Completed",
        ],
    );
    assert_eq!(running("west"), 0);
    says(&follow("set-hub"), &["*        lab"]);
    says(&follow("kubectl pg"), &["RPO-STATUS"]);
    says(
        &t.does("~/.local/bin/kubectl-pg failover -h"),
        &["Usage: kubectl pg failover"],
    );
    let completes = "bash -c '. ~/.local/share/bash-completion/completions/pgctl; COMP_WORDS=(pgctl failb); COMP_CWORD=1; _pgctl pgctl failb pgctl; echo $COMPREPLY'";
    assert_eq!(t.does(completes), "failback\n");
    says(
        &follow("-o json"),
        &[r#""activeCluster": "east""#, "state: Completed"],
    );
    says(
        &follow("unprotect"),
        &["shop is stopped", "shop is running"],
    );
    assert_eq!(t.does("kubectl -n dr-metro get pg,pr -o name"), "");
    page.finish();
    assert!(t.close());
}
