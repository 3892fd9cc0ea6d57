//! Runs and readiness, with the commands of the quickstart and of the guides to plans.

use farshore_needs::needs;
use serde_json::{Value, json};

use crate::night::{NO_SCHEDULED_SYNCS, SEE_WHAT_IS_DOWN, until};
use crate::reader::Reader;
use crate::terminal::{Terminal, says};

fn parsed(terminal: &Terminal, command: &str) -> Value {
    serde_json::from_str(&terminal.does(&format!("{command} -o json 2>/dev/null"))).unwrap()
}

fn until_it_asks(terminal: &Terminal) {
    let run = parsed(terminal, "pgctl run status shop");
    terminal.does(&format!(
        "kubectl -n dr-plans wait recoveryrun/{} --for=jsonpath='{{.status.phase}}'=WaitingForApproval --timeout=8m",
        run["metadata"]["name"].as_str().unwrap()
    ));
}

#[needs(kubectl, script)]
#[test]
fn the_commands_of_the_plans_page_work_as_they_stand() {
    let terminal = Terminal::open_with(&["--all"]);
    let mut page = Reader::of(
        &terminal,
        &[
            crate::quickstart::PLAN,
            "docs/plans.md",
            "docs/plans/test.md",
            "docs/plans/run.md",
            "docs/plans/abort.md",
            SEE_WHAT_IS_DOWN,
        ],
    );
    page.follow("workloads-hub.yaml", &[]);
    terminal.does(NO_SCHEDULED_SYNCS);
    page.follow("plans/shop.yaml", &[]);
    let create = "kubectl dr create plan site --from east";
    says(
        &terminal.exits(4, &format!("{create} -n default")),
        &["would be lost with the hub", "Secret default/east"],
    );
    says(
        &terminal.exits(0, &format!("{create} -n default --without-copies")),
        &["warning: the plan is lost with the hub"],
    );
    says(
        &terminal.does("kubectl dr whatif --lose hub || true"),
        &["Plans that may be lost with the hub", "default/site"],
    );
    terminal.does("kubectl dr delete plan site --yes --wait");
    let manifest = parsed(&terminal, &format!("{create} --dry-run"));
    page.follow("create plan", &[]);
    let stored = parsed(&terminal, "kubectl -n dr-plans get recoveryplan/site");
    assert_eq!(stored["spec"]["primary"], manifest["spec"]["primary"]);
    says(&terminal.exits(4, create), &["already exists"]);
    terminal.does("kubectl -n dr-plans delete recoveryplan/site --timeout=3m");
    let example = crate::terminal::page("examples/plans/shop.yaml");
    let (_comment, manifest) = example.split_once('\n').unwrap();
    says(&page.take("kind: RecoveryPlan"), &[manifest]);
    page.follow("plans/shop.yaml", &[]);
    for delete in [
        "group delete database",
        "unprotect di/shop",
        "unprotect drpc/billing",
    ] {
        let asked = terminal.exits(2, &format!("kubectl dr {delete}"));
        says(&asked, &["plan/dr-plans/shop has it in step"]);
    }
    page.follow("dr readiness", &["No test has passed"]);
    says(&terminal.does("pgctl readiness shop -o wide"), &["Copied"]);
    says(
        &terminal.does("kubectl dr run start shop --mode unplanned --dry-run"),
        &["Critical path", "Data at risk in di/shop"],
    );
    let preview = parsed(&terminal, "pgctl run start shop --mode unplanned --dry-run");
    assert_eq!(preview["prediction"]["criticalPath"][0], "failover/db");
    says(
        &terminal.does("pgctl whatif --lose site east || true"),
        &[
            "Plan dr-plans/shop covers the steps billing, db",
            "--mode unplanned --to west",
        ],
    );
    terminal.exits(1, "pgctl run status shop");
    terminal.exits(2, "pgctl run start shop --mode planned");
    terminal.exits(4, "pgctl run start shop --mode planned --to north");

    page.follow(
        "test plan/shop",
        &["Tested on west: db, web. Not tested: billing."],
    );
    terminal.exits(4, "pgctl run approve shop");
    page.follow("status plan/shop", &["Steps: db,", "(Test, Completed)"]);

    // The test has held the group's replication.
    terminal.does("kubectl dr wait");
    page.follow("--dry-run", &[]);
    page.confirm("--mode planned", &["created"]);
    page.follow("run pause", &["paused", "resumed"]);
    until_it_asks(&terminal);
    says(
        &terminal.exits(4, "pgctl run start shop --mode test --dry-run"),
        &["of this plan has not ended"],
    );
    says(
        &terminal.does("pgctl run start shop --mode unplanned --dry-run"),
        &["This aborts run"],
    );
    says(
        &terminal.exits(2, "kubectl dr delete plan shop"),
        &["run/dr-plans/shop-planned-", "waits for approval"],
    );
    terminal.exits(5, "pgctl run status shop --wait --timeout 1s");
    page.follow("run status", &["WaitingForApproval"]);
    page.confirm("run approve", &["On west: db, billing, web."]);
    page.follow("run list", &["Planned", "Test"]);
    let record = parsed(&terminal, "kubectl dr run status shop");
    assert_eq!(record["spec"]["reason"], "maintenance of east");
    assert_eq!(record["status"]["rpoSeconds"], json!(0));

    let until_ready = page.take("targetCluster");
    terminal.does(&until_ready);
    page.confirm("--mode failback", &["created"]);
    until_it_asks(&terminal);
    terminal.does("pgctl run approve shop --wait");

    terminal.does(&until_ready.replace("=east", "=west"));
    page.follow("east down", &[]);
    terminal.does("kubectl -n dr-metro wait pg/database --for=condition=Ready=False --timeout=3m");
    until(
        &terminal,
        "kubectl dr status | grep -q '3 active workloads'",
    );
    page.follow("dr status", &[]);
    terminal.exits(1, "pgctl readiness");
    terminal.exits(4, "pgctl run start shop --mode planned --dry-run");
    let requests = |flags: &str| {
        let from = format!("kubectl dr failover --from east --type unplanned --dry-run {flags}");
        let all = parsed(&terminal, &from)["plans"].take();
        Value::from_iter(
            all.as_array()
                .unwrap()
                .iter()
                .map(|it| it["workload"].clone()),
        )
    };
    assert_eq!(requests(""), json!(["plan/shop"]));
    assert_eq!(
        requests("--ignore-recovery-plans"),
        json!(["pg/database", "di/shop", "drpc/billing"])
    );
    says(
        &terminal.does("kubectl dr failover plan/shop --type unplanned --yes"),
        &["only disconnected", "created"],
    );
    until_it_asks(&terminal);
    says(&terminal.does("pgctl run list"), &["Waiting for approval"]);
    page.follow("run abort", &["Aborted by", "On west: db, billing, web."]);
    page.finish();
    assert!(terminal.close());
}

#[needs(kubectl, script)]
#[test]
fn the_commands_of_the_dns_page_work_as_they_stand() {
    let terminal = Terminal::open_with(&["--all"]);
    let mut setup = Reader::of(&terminal, &[crate::quickstart::PLAN]);
    setup.follow("workloads-hub.yaml", &[]);
    terminal.does(NO_SCHEDULED_SYNCS);
    let mut page = Reader::of(&terminal, &["docs/plans/dns.md"]);
    page.follow("kind: RecoveryPlan", &["created"]);
    page.follow("dr readiness", &["RecordOwner"]);
    page.confirm("run start", &["points at west"]);
    page.follow("get dnsendpoint", &["198.51.100.1"]);
    page.finish();
    assert!(terminal.close());
}
