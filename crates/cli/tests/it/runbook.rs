//! The runbook, followed by somebody who types what stands there, in the nights that it is for.

use farshore_needs::needs;

use crate::terminal::{Terminal, blocks, commands_of_the_readme, page};

const COMPLIANT: &str = "kubectl -n dr-metro wait --for=jsonpath='{.status.rpoStatus}'=Compliant rgs/shop-replication --timeout=120s";

#[needs(kubectl)]
#[test]
fn the_commands_of_the_runbook_work_as_they_stand() {
    let terminal = Terminal::open();
    // The group of the examples, as the README makes it.
    for command in commands_of_the_readme()
        .iter()
        .take_while(|c| !c.contains("5-failover"))
    {
        terminal.does(command);
    }
    let page = page("docs/site-recovery/runbook.md");
    assert!(
        page.contains(COMPLIANT.trim_end_matches("120s")),
        "the runbook waits otherwise"
    );
    let mut typed = 0;
    // The block with these words. What only watches is looked at, and never ends.
    let mut follow = |words: &str| {
        let found = blocks(&page)
            .into_iter()
            .find(|b| b.contains(words))
            .unwrap_or_else(|| panic!("no block has {words:?}"));
        typed += 1;
        let ends: Vec<&str> = found
            .lines()
            .filter(|line| !line.ends_with(" -w"))
            .collect();
        terminal.does(&ends.join("\n"))
    };
    terminal.does(COMPLIANT);
    follow("get pz,pg,pr,rgs");
    let told = follow("--dry-run=server");
    assert!(
        told.contains("Stop VMs shop/web01, then shop/db01 on cluster east"),
        "{told}"
    );

    follow("apply -f examples/site-recovery/5-failover.yaml");
    follow("{.status.completionTime}");
    assert!(follow("{.status.state} rolledBack=").starts_with("Completed"));
    terminal.does(COMPLIANT);
    follow("6-failback.yaml");
    let created = follow("generateName: shop-to-west-");
    let request = created.split_whitespace().next().unwrap();
    terminal.does(&format!("kubectl -n dr-metro wait --for=jsonpath='{{.status.state}}'=Completed {request} --timeout=300s"));
    terminal.does("pgctl status --wait");
    terminal.does("pgctl failback shop --yes --wait");

    follow("drain west-1");

    terminal.does(COMPLIANT);
    follow("8-rehearsal.yaml");
    let copies = follow("get vmi -A");
    assert!(
        copies.contains("db01") && copies.contains("web01"),
        "{copies}"
    );
    terminal.does("kubectl -n dr-metro delete testfailover friday");

    // The site is cut off and lives on: both sides write.
    terminal.does(COMPLIANT);
    terminal.fault("link cut");
    terminal.fault("wire partition --process tsr-manager --to east --for 1h");
    follow("failoverType: unplanned");
    terminal.does("kubectl -n dr-metro wait --for=jsonpath='{.status.activeCluster}'=west pg/shop --timeout=120s");
    terminal.does(
        "kubectl --context west -n shop wait --for=condition=Ready vm/db01 vm/web01 --timeout=120s",
    );
    terminal.fault("wire heal");
    terminal.fault("link heal");
    terminal.does(
        "kubectl -n dr-metro wait --for=condition=SplitBrain pr/db01 pr/web01 --timeout=120s",
    );
    let choice = follow("resolve-split-brain=west");
    assert!(choice.contains("db01"), "{choice}");
    terminal.does("kubectl -n dr-metro annotate --overwrite pr web01 siterecovery.trilio.io/resolve-split-brain=west");
    terminal.does(COMPLIANT);

    follow(r#"{"paused":true}"#);
    terminal.does(COMPLIANT);
    follow("keep-standby=true");
    follow(r#"{"finalizers":null}"#);
    // Here the manager is still there, and puts its own back.
    terminal.does("kubectl -n dr-metro wait --for=jsonpath='{.metadata.finalizers[0]}' pr/db01 --timeout=120s");
    follow("delete pr web01");
    follow("delete pz metro");
    // One block names fields and no command.
    assert_eq!(
        typed + 1,
        blocks(&page).len(),
        "a block of the runbook is not followed"
    );
    assert!(terminal.close());
}

#[test]
fn each_command_of_the_short_table_is_one_that_the_test_of_the_pgctl_page_types() {
    let (runbook, pgctl) = (
        page("docs/site-recovery/runbook.md"),
        page("docs/site-recovery/pgctl.md"),
    );
    let typed = blocks(&pgctl).concat();
    let typed: Vec<_> = typed
        .lines()
        .map(|line| line.split('#').next().unwrap().trim())
        .collect();
    let table = runbook
        .split("\n## ")
        .find(|section| section.starts_with("In short"))
        .unwrap();
    for command in table
        .split('`')
        .filter(|quoted| quoted.starts_with("pgctl "))
    {
        assert!(typed.contains(&command), "{command}");
    }
}
