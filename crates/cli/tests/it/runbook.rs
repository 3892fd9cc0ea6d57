//! The procedures of Site Recovery's pages, each in the situation that it is for.

use farshore_needs::needs;

use crate::quickstart;
use crate::reader::Reader;
use crate::terminal::{Terminal, blocks, page};

const COMPLIANT: &str = "kubectl -n dr-metro wait --for=jsonpath='{.status.rpoStatus}'=Compliant rgs/shop-replication --timeout=120s";

#[needs(kubectl, script)]
#[test]
fn the_commands_of_the_site_recovery_pages_work_as_they_stand() {
    let terminal = Terminal::open();
    let mut setup = Reader::of(&terminal, &[quickstart::PAGE]);
    setup.follow("1-zone.yaml", &[]);
    setup.follow("4-group.yaml", &[]);
    let mut pages = Reader::of(
        &terminal,
        &[
            "docs/site-recovery/protect.md",
            "docs/site-recovery/failover.md",
            "docs/site-recovery/test.md",
            "docs/site-recovery/troubleshooting.md",
            "docs/install/upgrade.md#Remove one zone",
        ],
    );
    pages.follow("kind: ProtectionRequest", &[]);
    pages.follow("condition=Protected", &[]);
    pages.follow("kind: ProtectionGroup", &[]);

    terminal.does(COMPLIANT);
    planned_failovers(&terminal, &mut pages);
    pages.follow("drain west-1", &[]);
    terminal.does(COMPLIANT);
    pages.follow("8-rehearsal.yaml", &[]);
    pages.follow("test-failover=friday", &["db01", "web01"]);
    pages.follow("delete testfailover", &[]);

    terminal.does("pgctl status --wait");
    lost_site(&terminal, &mut pages);
    terminal.does("pgctl status --wait");
    split_brain(&terminal, &mut pages);

    pages.follow(r#"{"paused":true}"#, &[]);
    terminal.does(COMPLIANT);
    pages.follow("keep-standby=true", &[]);
    pages.follow("delete pr web01", &[]);
    pages.follow("delete pz metro", &[]);
    pages.finish();
    assert!(terminal.close());
}

fn planned_failovers(terminal: &Terminal, pages: &mut Reader) {
    let fail_back = "pgctl status --wait; pgctl failback shop --yes --wait; pgctl status --wait";
    let plan = ["Stop VMs shop/web01, then shop/db01 on east"];
    pages.follow("get pz,pg,pr,rgs", &["Protected", "running", "Compliant"]);
    pages.follow("--dry-run=server", &plan);
    pages.follow("pgctl plan", &plan);
    pages.confirm("--to west --wait", &["Completed"]);
    terminal.does(fail_back);

    pages.follow("5-failover.yaml", &[]);
    pages.follow("{.status.completionTime}", &[]);
    assert!(pages.follow("rolledBack=", &[]).starts_with("Completed"));
    pages.follow("6-failback.yaml", &[]);

    let created = pages.follow("generateName: shop-to-west-", &[]);
    let request = created.split_whitespace().next().unwrap();
    terminal.does(&format!(
        "kubectl -n dr-metro wait --for=condition=Complete {request} --timeout=300s"
    ));
    terminal.does(fail_back);
}

fn lost_site(terminal: &Terminal, pages: &mut Reader) {
    terminal.fault("east down");
    terminal.does("kubectl -n dr-metro wait --for=jsonpath='{.status.phase}'=Degraded pr --all --timeout=120s");
    pages.follow("pgctl explain", &["unknown", "east"]);
    pages.confirm("--type unplanned", &["Completed", "Running"]);
    pages.follow("failover status", &["Data at risk"]);
    terminal.fault("east up");
    pages.follow("status shop --wait", &["Compliant"]);
    pages.confirm("pgctl failback", &["Completed"]);
}

/// The site is disconnected and keeps running, so both sides write.
fn split_brain(terminal: &Terminal, pages: &mut Reader) {
    terminal.fault("link cut");
    terminal.fault("wire partition --process tsr-manager --to east --for 1h");
    pages.follow("failoverType: unplanned", &[]);
    terminal.does("kubectl -n dr-metro wait --for=jsonpath='{.status.activeCluster}'=west pg/shop --timeout=120s");
    terminal.does(
        "kubectl --context west -n shop wait --for=condition=Ready vm/db01 vm/web01 --timeout=120s",
    );
    terminal.fault("wire heal");
    terminal.fault("link heal");
    terminal.does(
        "kubectl -n dr-metro wait --for=condition=SplitBrain pr/db01 pr/web01 --timeout=120s",
    );
    pages.follow("describe pr db01", &["SplitBrain"]);
    pages.follow("resolve-split-brain=west", &["db01"]);
    terminal.does("kubectl -n dr-metro annotate --overwrite pr web01 siterecovery.trilio.io/resolve-split-brain=west");
    terminal.does(COMPLIANT);
}

#[test]
fn each_command_of_the_short_table_is_one_that_the_test_of_the_cli_page_runs() {
    let run = blocks(&page("docs/reference/cli.md")).concat();
    let run = Vec::from_iter(
        run.lines()
            .map(|line| line.split('#').next().unwrap().trim()),
    );
    let troubleshooting = page("docs/site-recovery/troubleshooting.md");
    let table = troubleshooting
        .split("\n## ")
        .find(|section| section.starts_with("Commands at a glance"))
        .unwrap();
    for command in table
        .split('`')
        .filter(|quoted| quoted.starts_with("pgctl "))
    {
        assert!(run.contains(&command), "{command}");
    }
}
