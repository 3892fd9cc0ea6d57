//! The guide from labelled VMs to a report, and the report's own page. The console of the same lab gives the same report.

use std::net::TcpListener;

use farshore_needs::needs;
use serde_json::{Value, json};

use crate::night::until;
use crate::reader::Reader;
use crate::setup::CONSOLE;
use crate::terminal::{Terminal, says};

#[needs(kubectl, script, curl)]
#[test]
fn five_commands_lead_from_labelled_vms_to_the_report_that_the_console_has_too() {
    let t = Terminal::open_with(&["--all"]);
    let mut page = Reader::of(
        &t,
        &["docs/two-hundred-vms.md", "docs/operations/report.md"],
    );
    page.follow("label vm", &[]);
    page.confirm("dr protect", &[]);
    page.follow("dr points", &["every 4h"]);
    page.follow("dr create plan", &["created"]);
    page.follow("dr test", &["Tested on west: erp."]);
    page.follow("report.html", &[]);
    says(
        &t.does("cat report.html"),
        &["pg/dr-metro/erp", "erp/web02", "shop/db01"],
    );

    // The test has held the group's replication, and the plan notes its result a moment after the run.
    t.does(
        "kubectl -n dr-plans wait recoveryplan/erp --for=condition=Verified --timeout=2m
        kubectl -n dr-metro wait pg/erp --for=condition=RecoveryPointsCurrent --timeout=5m
        kubectl dr wait",
    );
    page.follow("report.html", &[]);
    let report = page.follow("-o json", &[]);
    has_what_was_done(&serde_json::from_str(&report).unwrap());
    page.follow("-o csv", &[]);

    for flags in ["--since soon", "--since 2999-01-01T00:00:00Z", "-o yaml"] {
        t.exits(2, &format!("kubectl dr report {flags}"));
    }
    the_console_has_the_same(&t);
    page.finish();
    assert!(t.close());
}

/// The values at a path in each entry of a list.
fn each(list: &Value, pointer: &str) -> Value {
    let all = list.as_array().unwrap().iter();
    all.map(|it| it.pointer(pointer).unwrap().clone()).collect()
}

fn has_what_was_done(report: &Value) {
    assert_eq!(report["unknown"], json!([]));
    assert_eq!(
        each(&report["vms"], "/vm"),
        json!(["erp/db01", "erp/db02", "erp/web01", "erp/web02"])
    );
    assert_eq!(
        each(&report["unprotectedVms"], "/vm"),
        json!(["shop/db01", "shop/web01"])
    );
    let group = &report["workloads"][0];
    assert_eq!(group["plans"], json!(["recoveryplans/dr-plans/erp"]));
    assert_eq!(group["lastTest"]["passed"], true, "{group:#}");
    assert!(group["points"]["points"][0].is_object(), "{group:#}");
    let mut operations = report["operations"].as_array().unwrap().iter();
    let run = operations
        .find(|it| it["id"] == group["lastTest"]["id"])
        .unwrap();
    assert!(run["requestedBy"].is_string() && run["requestedBy"] == report["generatedFor"]);
}

/// What does not depend on the second in which it was read.
fn lasting(report: &str) -> Value {
    let report: Value = serde_json::from_str(report).unwrap();
    let of_workloads = ["/id", "/targets", "/lastTest", "/points/schedule", "/plans"];
    let fields = [
        "since",
        "generatedFor",
        "clusters",
        "unknown",
        "unprotectedVms",
        "unprotectedNamespaces",
    ];
    json!([
        fields.map(|it| &report[it]),
        of_workloads.map(|it| each(&report["workloads"], it)),
        each(&report["vms"], "/vm"),
        each(&report["plans"], "/lastPassedTest"),
        each(&report["coverage"], "/limit"),
        report["operations"],
    ])
}

/// Installs the console in a lab. Returns the `curl` command of an administrator, which a path completes.
pub fn console(t: &Terminal) -> String {
    // `farshore up --console` would need the built pages.
    let address = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let install = CONSOLE.replace(
        "INSTALL",
        "kubectl dr install console --registry registry.example/dr",
    );
    t.does(&install.replace("127.0.0.1:0", &address.to_string()));
    let token = t.does("kubectl config view --raw --minify -o jsonpath='{.users[0].user.token}'");
    let curl =
        format!("curl -fsS --noproxy '*' -H 'Authorization: Bearer {token}' http://{address}");
    until(t, &format!("{curl}/readyz"));
    curl
}

fn the_console_has_the_same(t: &Terminal) {
    let curl = console(t);
    let both = |format: &str| {
        let since = "2020-01-01T00:00:00Z";
        [
            format!("kubectl dr report --since {since} -o {format}"),
            format!("{curl}'/api/v1/report?since={since}&format={format}'"),
        ]
        .map(|command| t.does(&command))
    };
    let [cli, console] = both("json").map(|it| lasting(&it));
    assert_eq!(cli, console);
    let [cli, console] = both("csv").map(|it| {
        let names = it
            .lines()
            .map(|line| Vec::from_iter(line.split(',').take(2)).join(","));
        Vec::from_iter(names)
    });
    assert_eq!(cli, console);
    let [cli, console] =
        both("html").map(|it| it.split_once("Who ran what</h2>").unwrap().1.to_owned());
    let operations = |page: &str| page.split_once("</table>").unwrap().0.to_owned();
    assert_eq!(operations(&cli), operations(&console));
}
