//! The commands of Ramen's pages.

use farshore_needs::needs;
use serde_json::{Value, json};

use crate::five_commands;
use crate::reader::Reader;
use crate::terminal::{Terminal, says};

const TEST_BY_RELOCATION: &str = "docs/ramen/test.md#Test with a relocation";

#[needs(kubectl)]
#[test]
fn the_commands_of_the_ramen_pages_work_as_they_stand() {
    // At the default interval, most of the time would pass waiting for views.
    let terminal = Terminal::open_with(&["--ramen", "--view-interval", "2"]);
    quickstart(&terminal);
    let mut pages = Reader::of(
        &terminal,
        &[
            TEST_BY_RELOCATION,
            "docs/ramen/troubleshooting.md",
            "docs/ramen/protect.md",
            "docs/ramen/failover.md",
            "docs/ramen/unplanned-failover.md",
            "docs/ramen/unprotect.md",
        ],
    );
    terminal.does(
        "kubectl wait drpc --all -A --for=jsonpath='{.status.progression}'=Completed --timeout=3m",
    );
    pages.follow("condition=PeerReady", &[]);
    pages.follow("PROGRESSION", &["Relocated"]);

    pages.follow("kind: DRPolicy", &["policy-5m unchanged"]);
    // Both applications mostly wait for the storage, so they do that side by side.
    std::thread::scope(|scope| {
        scope.spawn(|| without_git(&terminal));
        pages.follow("lab.farshore.io/app", &[]);
        pages.follow("create role", &["created"]);
        pages.confirm("protect placement/billing", &[]);
        let spec = || terminal.does("kubectl -n billing-ns get drpc billing -o jsonpath='{.spec}'");
        let created = spec();
        pages.follow("kind: DRPlacementControl", &[]);
        assert_eq!(spec(), created);
        pages.confirm("--to west", &["Relocated"]);
        pages.follow("--for protected", &[]);
    });

    terminal.fault("west down");
    pages.confirm("--type unplanned", &["Failed over"]);
    terminal.fault("west up");
    pages.follow("--for protected", &[]);

    pages.confirm("unprotect drpc/billing", &[]);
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

#[needs(kubectl, curl)]
#[test]
fn an_application_on_volsync_is_tested_as_its_page_stands_and_every_front_end_agrees() {
    let terminal = Terminal::open_with(&["--ramen", "--volsync", "--view-interval", "2"]);
    terminal.does("kubectl apply -f examples/ramen/1-policy.yaml");
    terminal.does(
        "sed s/sc-volume/sc-snapshots/ examples/ramen/5-discovered-app.yaml | kubectl --context east apply -f -",
    );
    let mut protection = Reader::of(&terminal, &["docs/ramen/resources.md#Protect it"]);
    protection.follow("kind: DRPlacementControl", &[]);
    protection.follow("--for protected", &[]);

    let mut page = Reader::of(&terminal, &["docs/ramen/test.md"]).without(&[TEST_BY_RELOCATION]);
    page.follow("test drpc/shop --wait", &["1 PVC and 1 ready pod"]);
    let copies = || terminal.does("kubectl --context west get deployments -A");
    says(&copies(), &["shop-test-"]);
    says(
        &terminal.does("kubectl --context west get networkpolicies -A"),
        &["shop-test-"],
    );
    let isolated = terminal.does("kubectl -n ramen-ops get drtests -o jsonpath='{.items[0].spec}'");
    page.follow("--cleanup", &["The copy is removed."]);
    assert!(!copies().contains("shop-test-"));
    front_ends_agree(&terminal, &isolated);
    page.follow("kind: DRTest", &["created"]);
    page.finish();
    assert!(terminal.close());
}

/// The smallest manifest, the CLI and the console have the same defaults. `isolated` is the spec of a test that the CLI has
/// started without options, and whose copy had a NetworkPolicy.
fn front_ends_agree(t: &Terminal, isolated: &str) {
    let curl = five_commands::console(t);
    let console = |path: &str, body: Value| {
        let path = format!("/api/v1/ramen/applications/ramen-ops/shop/{path}");
        t.does(&format!(
            "{curl}{path} -H 'Content-Type: application/json' -d '{body}'"
        ))
    };

    // A PVC leaves, and another is not selected.
    let wait = "kubectl -n ramen-ops wait drpc/shop --timeout=3m --for=condition";
    t.does(&format!(
        "kubectl --context east -n shop label pvc shop-0 app- && {wait}=RemovedPVCsKept"
    ));
    let cache = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "cache"},
        "spec": {"storageClassName": "sc-snapshots", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    t.does(&format!(
        "echo '{cache}' | kubectl --context east -n shop create -f -"
    ));
    t.does(&format!("{wait}=Doubted && {wait}=Protected"));
    t.does("kubectl --context west -n shop get pvc shop-0-vs-replica");
    let plan = console(
        "plan",
        json!({"action": "Relocate", "targetCluster": "west"}),
    );
    assert_eq!(
        serde_json::from_str::<Value>(&plan).unwrap()["blockers"],
        json!([]),
        "{plan}"
    );
    let preview = t.does("kubectl dr failover drpc/shop --to west --dry-run -o json");
    for shown in [
        t.does("kubectl -n ramen-ops get drpc shop -o json"),
        preview,
        plan,
    ] {
        says(
            &shown,
            &[
                "PVC shop/cache is not replicated",
                "UnselectedPVC/shop/cache",
            ],
        );
    }

    t.does("kubectl -n ramen-ops delete drtests --all");
    console("tests", json!({}));
    let smallest = json!({
        "apiVersion": "ramendr.openshift.io/v1alpha1", "kind": "DRTest", "metadata": {"name": "smallest"}, "spec": {"drpcName": "shop"},
    });
    for command in [
        "kubectl -n ramen-ops get drtests -o jsonpath='{.items[0].spec}'".to_owned(),
        format!("echo '{smallest}' | kubectl -n ramen-ops create -f - -o jsonpath='{{.spec}}'"),
    ] {
        assert_eq!(t.does(&command), isolated, "{command}");
    }
}

/// Ends with a global group of two applications on east.
fn quickstart(terminal: &Terminal) {
    let mut page = Reader::of(terminal, &["docs/quickstart/ramen.md"]);
    page.follow("1-policy.yaml", &["global-replication-group-01", "Primary"]);
    page.follow("fault east down", &["DRPC app-2-ns/app-2 wants no action"]);
    page.follow("get drglobalgroup", &["global-replication-group-01"]);
    page.follow("fault east up", &["Secondary"]);
    page.follow("Relocate", &["Relocated"]);
    page.finish();
}

fn without_git(terminal: &Terminal) {
    let mut page = Reader::of(terminal, &["docs/ramen/resources.md"]);
    page.follow("5-discovered-app.yaml", &[]);
    page.follow("kind: DRPlacementControl", &[]);
    page.follow("--for protected", &[]);
    page.confirm("failover drpc/shop", &[]);
    page.follow(
        "=Relocated",
        &["deployment.apps/shop", "configmap/settings"],
    );
    page.finish();
}
