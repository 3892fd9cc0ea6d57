//! Site Recovery's guides from protecting to unprotecting, each in the situation that it is for. `link` runs the others.

use farshore_needs::needs;

use crate::night::until;
use crate::quickstart;
use crate::reader::Reader;
use crate::terminal::Terminal;

const UNTIL_PROTECTED: &str = "kubectl dr wait pg/shop";

#[needs(kubectl, script)]
#[test]
fn the_commands_of_the_site_recovery_pages_work_as_they_stand() {
    let terminal = Terminal::open();
    Reader::of(&terminal, &[quickstart::PAGE]).follow("1-zone.yaml", &[]);
    let mut pages = Reader::of(
        &terminal,
        &[
            "docs/site-recovery/protect.md",
            "docs/site-recovery/groups.md",
            "docs/site-recovery/test.md",
            "docs/site-recovery/failover.md",
            "docs/site-recovery/troubleshooting.md",
            "docs/site-recovery/unplanned-failover.md",
            "docs/site-recovery/split-brain.md",
            "docs/site-recovery/unprotect.md",
            "docs/install/uninstall.md#Remove one zone",
        ],
    );
    pages.follow("2-vms.yaml", &[]);
    pages.confirm("dr protect", &[]);
    pages.follow("condition=Recoverable", &[]);
    pages.follow("kind: ProtectionRequest", &[]);
    pages.follow("condition=Protected", &[]);
    pages.follow("kind: ProtectionGroup", &[]);
    pages.follow("group show", &[]);

    pages.follow("test pg/shop --wait", &[]);
    pages.follow("get vmi", &["db01", "web01"]);
    pages.follow("--cleanup", &[]);

    planned_failovers(&terminal, &mut pages);
    terminal.does(UNTIL_PROTECTED);
    lost_site(&terminal, &mut pages);
    terminal.does(UNTIL_PROTECTED);
    split_brain(&terminal, &mut pages);

    pages.follow("group remove", &[]);
    pages.confirm("dr unprotect", &[]);
    pages.follow("delete pz metro", &[]);
    pages.finish();
    assert!(terminal.close());
}

fn planned_failovers(terminal: &Terminal, pages: &mut Reader) {
    pages.follow(UNTIL_PROTECTED, &[]);
    pages.confirm("--to west --wait", &["Completed"]);
    terminal.does(UNTIL_PROTECTED);
    pages.follow(
        "--dry-run=server",
        &["Stop VMs shop/web01, then shop/db01 on west"],
    );
    pages.follow("{.status.completionTime}", &[]);
    pages.follow(".status.rolledBack", &["Completed"]);
}

fn lost_site(terminal: &Terminal, pages: &mut Reader) {
    terminal.fault("east down");
    terminal.does("kubectl -n dr-metro wait --for=jsonpath='{.status.phase}'=Degraded pr --all --timeout=120s");
    // West can report the lost peer before the hub misses east. Until then, `explain` does not blame the cluster.
    until(
        terminal,
        "kubectl dr status | grep -q 'Cluster east is unreachable'",
    );
    pages.follow("dr explain", &["east"]);
    pages.confirm(
        "--type unplanned",
        &["Completed", "Running", "Data at risk"],
    );
    terminal.fault("east up");
    pages.confirm("dr failback", &["Completed"]);
}

/// The site is disconnected and keeps running, so both sides write.
fn split_brain(terminal: &Terminal, pages: &mut Reader) {
    terminal.fault("link cut");
    terminal.fault("wire partition --process tsr-manager --to east --for 1h");
    terminal.does("kubectl create -f examples/site-recovery/7-site-lost.yaml");
    terminal.does("kubectl -n dr-metro wait --for=condition=Complete fr --all --timeout=5m");
    terminal.fault("wire heal");
    terminal.fault("link heal");
    terminal.does(
        "kubectl -n dr-metro wait --for=condition=SplitBrain pr/db01 pr/web01 --timeout=120s",
    );
    pages.follow("RUNS-ON", &[]);
    // West can report the split brain before the hub has read how much east wrote.
    until(
        terminal,
        "kubectl -n dr-metro get pr db01 -o json | grep -q ', cluster east [0-9]'",
    );
    pages.follow("SplitBrain", &[]);
    pages.confirm("split-brain resolve", &[]);
    pages.follow(UNTIL_PROTECTED, &[]);
}
