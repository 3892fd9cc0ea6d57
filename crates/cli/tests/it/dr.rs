//! `kubectl dr` and its pages, in a lab with all engines.

use farshore_needs::needs;
use serde_json::Value;

use crate::night::{self, until};
use crate::reader::Reader;
use crate::terminal::{Running, Terminal, on_tty, page, says};

const PAGE: &str = "docs/operations/kubectl-dr.md";
const FAIL_OVER: &str = "docs/operations/fail-over-workloads.md";
const REBUILD: &str = "docs/operations/losing-the-hub.md#Rebuild the hub from a site";
const PROTECT_ALL: &str = "kubectl dr protect database/db01 --group database
    kubectl dr protect namespace/shop
    kubectl dr protect placement/billing -n billing-ns --policy policy-5m --source east
    kubectl dr wait --for protected";
const UNTIL_RECOVERABLE: &str =
    "kubectl -n disaster-system wait di/shop --for=condition=Recoverable --timeout=2m
    kubectl -n dr-metro wait pg/database --for=condition=Recoverable --timeout=2m
    kubectl dr check --workload --wait";

/// The lab of the plans page, in which nothing is protected yet.
pub fn lab(arguments: &[&str]) -> Terminal {
    let terminal = Terminal::open_with(arguments);
    let setup = Reader::of(&terminal, &[crate::quickstart::PLAN]).take("workloads-hub.yaml");
    terminal.does(&setup.replace("kubectl apply -f examples/plans/workloads-hub.yaml", ""));
    let workloads = page("examples/plans/workloads-hub.yaml");
    for manifest in workloads.split("---\n") {
        if manifest.contains("\nkind: Namespace") || manifest.contains("\nkind: Placement") {
            terminal.does(&format!("kubectl apply -f - <<'END'\n{manifest}END"));
        }
    }
    terminal
}

/// That lab, with one protected workload of each engine.
fn protected_lab() -> Terminal {
    let t = lab(&["--all"]);
    confirm(&t, PROTECT_ALL);
    t.does(UNTIL_RECOVERABLE);
    t
}

/// Runs each command of a block on a terminal of its own, where the user answers yes.
fn confirm(terminal: &Terminal, block: &str) -> String {
    let typed = |command| terminal.does(&on_tty(200, "y", command));
    block.lines().map(typed).collect()
}

/// Each workload with the cluster that it is active on.
fn places(terminal: &Terminal) -> Vec<String> {
    let report = terminal.does("kubectl dr status -o json");
    let report: Value = serde_json::from_str(&report).unwrap();
    let place =
        |one: &Value| format!("{} {}", one["reference"], one["activeCluster"]).replace('"', "");
    let mut all = Vec::from_iter(report["workloads"].as_array().unwrap().iter().map(place));
    all.sort();
    all
}

/// Starts an operation with too short a wait, and then runs the command that is offered to follow it again.
fn again_after_a_timeout(t: &Terminal, command: &str) -> String {
    let out = t.exits(5, &format!("{command} --wait --timeout 1s"));
    let (_, again) = out.split_once("Nothing was cancelled. Run: ").expect(&out);
    t.does(again)
}

fn one_workload_is_shown_and_checked(t: &Terminal, page: &mut Reader<'_>) {
    for (name, lines) in [
        (
            "database",
            [
                "database/db01  root  1      Connected  UpToDate",
                "run: kubectl dr test pg/database",
            ],
        ),
        (
            "di/shop",
            ["Synced:  data ", "run: kubectl dr test di/shop"],
        ),
        (
            "billing",
            [
                "Ramen, 1 PVC\n",
                "run: kubectl dr failover drpc/billing --dry-run",
            ],
        ),
        ("database -v", ["east/east-", "CONDITION"]),
    ] {
        let out = t.does(&format!("kubectl dr status {name}"));
        says(&out, &lines);
        says(
            &out,
            &["Primary east is reachable. Standby west is reachable."],
        );
    }

    t.does(UNTIL_RECOVERABLE);
    let check = page.take("check --workload");
    let warning = "it was never tested";
    let out = t.exits(6, &check);
    page.printed(&check, &out);
    says(&out, &[warning, "1 warning, 0 failed"]);
    for format in ["yaml", "html", "txt"] {
        says(&t.does(&format!("cat report/report.{format}")), &[warning]);
    }
    says(&t.exits(2, &check), &["already exists"]);
}

fn a_bundle_gives_the_reports_of_its_clusters(t: &Terminal, page: &mut Reader<'_>) {
    page.follow("dr gather", &["This is the state of", "no problem found"]);
    for command in [
        "status database",
        "tree",
        "readiness database",
        "check --workload database",
    ] {
        let out = |flags: &str| t.does(&format!("kubectl dr {command} {flags} 2>/dev/null"));
        assert_eq!(out("--bundle bundle.tar.gz"), out(""), "{command}");
    }
    let offline =
        |words: &str| format!("KUBECONFIG=none kubectl dr {words} --bundle bundle.tar.gz");
    says(&t.does(&offline("events database")), &["(hub)"]);
    t.does("mkdir -p ticket/files && tar -C ticket/files -xf bundle.tar.gz && tar -cf ticket.tar ticket");
    for repacked in ["ticket", "ticket.tar"] {
        says(
            &t.does(&format!("kubectl dr status --bundle {repacked}")),
            &["pg/database"],
        );
    }
    let out = t.does(&offline("whatif --lose site east"));
    assert_eq!(out.matches(" Recoverable ").count(), 3, "{out}");
    says(
        &t.exits(2, &offline("failover database --yes")),
        &["a bundle is read only by"],
    );
    says(
        &t.exits(2, "kubectl dr status --bundle report"),
        &["cannot read the bundle"],
    );
}

fn testudo_fails_over_and_a_plan_brings_it_back(t: &Terminal) {
    let mut failover = Running::start(t, "kubectl dr failover di/shop --yes --wait");
    failover.says("not the operation. To follow it again, run: kubectl dr wait do/");
    failover.interrupt();
    failover.exits(130);
    says(
        &t.does("kubectl dr wait di/shop --for completed"),
        &["Cluster west is the primary"],
    );
    let protect = "kubectl dr protect di/shop --wait";
    says(&t.does("kubectl dr status di/shop"), &[protect]);
    says(
        &t.exits(1, "kubectl dr check --workload di/shop"),
        &[protect],
    );
    says(&confirm(t, protect), &["overwrites its volumes on east"]);

    t.does("kubectl dr wait && kubectl apply -f examples/plans/shop.yaml");
    t.does("kubectl -n dr-plans wait recoveryplan/shop --for=condition=Copied --timeout=2m");
    t.does("kubectl dr check --workload plan/shop --wait");
    says(
        &t.exits(2, "kubectl dr status shop"),
        &["di/shop, plan/shop"],
    );
    says(
        &t.does("kubectl dr status plan/shop -v"),
        &["plan/shop  ", "pg/database  "],
    );
    says(
        &confirm(t, "kubectl dr failback plan/shop"),
        &["Steps: check", "created"],
    );
    t.does("kubectl -n dr-plans wait recoveryrun --all --for=jsonpath='{.status.phase}'=WaitingForApproval --timeout=5m");
    says(
        &t.does("kubectl dr run approve shop && kubectl dr wait plan/shop --for completed"),
        &["On east: db, billing, web."],
    );
    t.does("kubectl -n dr-plans delete recoveryruns,recoveryplans --all && kubectl dr wait");
    assert_eq!(
        places(t),
        ["di/shop east", "drpc/billing east", "pg/database east"]
    );
}

#[needs(kubectl, script)]
#[test]
fn kubectl_dr_protects_shows_and_recovers_a_workload_of_each_engine() {
    let t = lab(&["--all"]);
    let mut page = Reader::of(&t, &[PAGE]);
    says(
        &t.does("kubectl dr status"),
        &["Not protected on east", "database/db01", "shop"],
    );
    says(
        &t.exits(2, "kubectl dr protect database/db01"),
        &["stopped", "--yes"],
    );
    t.exits(2, "kubectl dr protect namespace/shop --online --yes");
    says(
        &t.exits(4, "kubectl dr protect namespace/shpo --dry-run"),
        &["did you mean shop?"],
    );
    says(
        &t.exits(4, "kubectl dr protect namespace/database --yes"),
        &["leave out database/db01"],
    );
    says(
        &t.exits(2, "kubectl dr protect namespace/shop -n shop --yes"),
        &["Here -n names"],
    );
    confirm(&t, PROTECT_ALL);
    for refused in [
        "database/nosuch --group database",
        "database/db01 --group other",
        "namespace/billing-ns",
    ] {
        t.exits(4, &format!("kubectl dr protect {refused} --yes"));
    }
    assert_eq!(t.does("kubectl get pr,pg,di -A -o name").lines().count(), 3);

    t.does(UNTIL_RECOVERABLE);
    page.follow("dr status", &["Not protected: no VM"]);
    page.follow("status pg/database", &[]);
    let out = page.follow(
        "kubectl dr tree",
        &[
            "pg/database",
            "vm/database/db01",
            "no problem found",
            "(hub)",
        ],
    );
    assert!(!out.contains('\x1b'), "{out}");
    t.does("kubectl -n disaster-system label di shop tier=1");
    for flags in [
        "-n shop status",
        "status -l tier=1",
        "status -A -n other di/shop",
    ] {
        let out = t.does(&format!("kubectl dr {flags}"));
        assert!(out.contains("di/shop") && !out.contains("billing"), "{out}");
    }
    t.does("kubectl dr wait database --for 'rpo<30s'");
    t.exits(5, "kubectl dr wait di/shop --for cluster=west --timeout 1s");
    says(
        &t.types("kubectl dr whatif --lose site east").1,
        &["kubectl dr failover pg/database"],
    );

    one_workload_is_shown_and_checked(&t, &mut page);
    a_bundle_gives_the_reports_of_its_clusters(&t, &mut page);

    page.follow("kubectl_complete-dr", &[]);
    for (typed, offered) in [
        ("failo", "failover\n"),
        ("failover d", "di/shop\ndrpc/billing\n"),
        ("failover shop --to w", "west\n"),
        ("group show d", "database\n"),
        ("split-brain resolve d", "database/db01\n"),
    ] {
        let out = t.does(&format!(
            "PATH=~/.local/bin:$PATH; kubectl __complete dr {typed}"
        ));
        assert!(out.starts_with(offered), "{typed}: {out}");
    }

    t.does(UNTIL_RECOVERABLE);
    each_engine_recovers_from_a_lost_site(&t);
    page.finish();
    assert!(t.close());
}

#[needs(kubectl, script)]
#[test]
fn kubectl_dr_tests_and_fails_over_with_each_engine() {
    let t = protected_lab();
    let mut page = Reader::of(&t, &[FAIL_OVER, REBUILD]);
    says(
        &t.does("kubectl dr test database --wait; kubectl dr test database --cleanup --wait"),
        &["Running", "cleaned up"],
    );
    says(
        &t.exits(4, "kubectl dr test billing"),
        &["The storage replicates PVC"],
    );
    for words in ["shop --no-isolation", "database --no-isolation"] {
        says(
            &t.exits(2, &format!("kubectl dr test {words}")),
            &["not isolated"],
        );
    }
    says(
        &t.does("kubectl dr failover db01 --dry-run"),
        &["Start VM database/db01 on west"],
    );
    says(
        &t.exits(2, "kubectl dr failover db01 di/shop --yes"),
        &["VMs of one group"],
    );
    t.exits(4, "kubectl dr failback shop --yes");
    t.exits(4, "kubectl dr failover shop billing --to east --yes");

    t.fault("link cut");
    t.does(
        "kubectl -n dr-metro wait pr/db01 --for=jsonpath='{.status.phase}'=Degraded --timeout=2m",
    );
    says(
        &t.exits(4, "kubectl dr failover database di/shop --yes"),
        &["refused for pg/database", "Nothing was changed"],
    );
    t.fault("link heal");
    t.does("kubectl dr wait");

    says(
        &t.does("kubectl dr failover di/shop --dry-run"),
        &["Nothing was changed"],
    );
    page.confirm(
        "failover database billing",
        &["Fail over pg/database, drpc/billing (planned)?"],
    );
    page.confirm("failback billing", &[]);
    assert_eq!(
        places(&t),
        ["di/shop east", "drpc/billing east", "pg/database west"]
    );
    says(
        &again_after_a_timeout(&t, "kubectl dr failback database --yes"),
        &["The group is running on east", "database/db01  Running"],
    );
    testudo_fails_over_and_a_plan_brings_it_back(&t);

    t.fault("hub down");
    page.confirm("recover", &["is rebuilt"]);
    page.finish();
    assert!(t.close());
}

fn each_engine_recovers_from_a_lost_site(t: &Terminal) {
    let command = Reader::of(t, &night::PAGES).take("failover --from east");
    t.fault("east down");
    until(t, "kubectl dr status | grep -q '3 active workloads'");
    let status = t.does("kubectl dr status");
    assert!(
        status.starts_with("Cluster east is unreachable"),
        "{status}"
    );
    says(&status, &[command.trim()]);
    // Another engine may have been the first to notice.
    t.does("kubectl -n dr-metro wait pg/database --for=condition=Ready=False --timeout=3m");
    says(
        &t.does("kubectl dr status database"),
        &["3 active workloads; 1 shown", "all values are at least"],
    );
    says(
        &t.exits(1, "kubectl dr check --workload database"),
        &["FAILED   "],
    );
    t.does("kubectl dr gather --dest-dir lost");
    says(
        &t.does("kubectl dr status --bundle lost"),
        &["Cluster east is unreachable", command.trim()],
    );
    says(
        &t.does("kubectl dr explain database --bundle lost"),
        &["cluster east is unreachable (gather could not read it: "],
    );
    let colored = |prefix: &str| {
        t.does(&on_tty(80, "", &format!("{prefix} kubectl dr status")))
            .contains('\x1b')
    };
    assert!(colored("env -u NO_COLOR") && !colored("NO_COLOR=1"));
    says(
        &confirm(t, &command),
        &["only disconnected", "kubectl dr protect di/shop"],
    );
    t.does("kubectl dr wait --for cluster=west");
    t.does("kubectl --context west -n database wait vm/db01 --for=condition=Ready --timeout=2m");
    says(&t.does("kubectl dr explain billing"), &["east"]);
    says(
        &t.exits(4, "kubectl dr failover database --type unplanned --yes"),
        &["The target east of pg/database is unreachable"],
    );

    t.fault("east up");
    says(
        &t.exits(4, "kubectl dr failback shop --yes"),
        &["no standby"],
    );
    says(
        &confirm(t, "kubectl dr unprotect billing --wait"),
        &["Deleted"],
    );

    t.fault("hub down");
    says(&t.exits(3, "kubectl dr status"), &["kubectl dr recover"]);
    t.fault("hub up");
}
