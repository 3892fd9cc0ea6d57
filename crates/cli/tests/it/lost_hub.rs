//! `pgctl recover`, for each engine alone.

use farshore_needs::needs;

use crate::night::{PAGES, PROTECT_AGAIN, until};
use crate::quickstart;
use crate::reader::Reader;
use crate::terminal::{Terminal, on_tty, says};

pub const BOTH_SYNCS_ARE_COPIED: &str = "kubectl --context west -n velero get configmap testudo-hub-instance-shop -o jsonpath='{.data.copy}' | grep -q 'lastSuccess.*lastSuccess'";
const ON_WEST: &str = "kubectl --context west -n dr-metro";

/// Runs a step of the emergency pages. They show the output of all engines together, so it is not compared.
fn confirm_step(terminal: &Terminal, words: &str, printed: &[&str]) {
    let command = Reader::of(terminal, &PAGES).take(words);
    says(&terminal.does(&on_tty(100, "y", &command)), printed);
}

fn protected_shop() -> Terminal {
    let terminal = Terminal::open();
    let mut setup = Reader::of(&terminal, &[quickstart::PAGE]);
    setup.follow("1-zone.yaml", &[]);
    setup.follow("4-group.yaml", &[]);
    terminal.does("pgctl status --wait");
    terminal
}

#[needs(kubectl)]
#[test]
fn a_failover_from_a_site_that_is_only_cut_off_ends_in_a_reported_split_brain() {
    let terminal = protected_shop();
    let instances = "kubectl --context east -n shop get vmi -o jsonpath='{.items[*].metadata.uid}'";
    let before = terminal.does(instances);
    terminal.fault("link cut");
    for process in ["tsr-manager", "protectionzone"] {
        terminal.fault(&format!(
            "wire partition --process {process} --to east --for 1h"
        ));
    }
    terminal.does("pgctl --context west recover --from .farshore/zone-west.kubeconfig --yes");
    assert_eq!(terminal.does(instances), before);
    let failover = "pgctl --context west failover shop --to west --type unplanned --yes --wait";
    let out = terminal.does(failover);
    assert!(!out.contains("Secret"), "{out}");
    says(&out, &["is only disconnected", "Completed"]);

    terminal.fault("wire heal");
    terminal.fault("link heal");
    let rejoined =
        terminal.does("pgctl --context west recover --from .farshore/kubeconfig:east west --yes");
    says(&rejoined, &["will be stopped on east"]);

    terminal.does(&format!(
        "{ON_WEST} wait --for=condition=SplitBrain pr/db01 pr/web01 --timeout=180s"
    ));
    terminal.does("kubectl --context east -n shop wait --for=delete vmi --all --timeout=120s");
    says(
        &terminal.does(&format!("{ON_WEST} describe pr db01")),
        &["until you choose which data to keep"],
    );
    assert!(terminal.close());
}

#[needs(kubectl, script)]
#[test]
fn testudos_hub_and_east_are_lost_and_west_alone_starts_the_application() {
    let terminal = Terminal::open_with(&["--testudo"]);
    Reader::of(&terminal, &["docs/quickstart/testudo.md"]).follow("1-config.yaml", &[]);
    // No scheduled sync, so that the hub is lost at the same point in every run.
    terminal.does(&crate::night::NO_SCHEDULED_SYNCS.replace(
        "shop-data shop-resources",
        "data-every-minute resources-every-minute",
    ));
    terminal.does(
        "kubectl --context east apply -f examples/testudo/2-shop.yaml
        kubectl --context east -n shop wait sts/db --for=jsonpath='{.status.readyReplicas}'=2 --timeout=2m
        kubectl apply -f examples/testudo/3-instance.yaml
        kubectl wait di/shop --for=condition=Protected --timeout=5m",
    );
    until(&terminal, BOTH_SYNCS_ARE_COPIED);
    terminal.fault("east down");
    terminal.fault("hub down");

    let manifests = terminal.does("pgctl --context west recover --from west --dry-run -o yaml");
    says(&manifests, &["kind: DisasterInstance", "kind: Cluster"]);
    assert!(!manifests.contains("kind: Secret"), "{manifests}");
    confirm_step(
        &terminal,
        "recover --from west",
        &["1 instance", "is rebuilt"],
    );
    let replicas = |site: &str| {
        terminal.does(&format!(
            "kubectl --context {site} -n shop get sts db -o jsonpath='{{.spec.replicas}}'"
        ))
    };
    assert_eq!(replicas("west"), "0");
    until(
        &terminal,
        "kubectl dr --context west status | grep -q 'failover --from east'",
    );
    confirm_step(&terminal, "failover", &["Completed"]);
    assert_eq!(replicas("west"), "2");

    terminal.fault("east up");
    terminal.fault("hub up");
    confirm_step(&terminal, "--from east west", &["is rebuilt"]);
    until(
        &terminal,
        "kubectl dr --context hub status | grep -q 'Taken over'",
    );
    says(
        &terminal.exits(4, "pgctl --context hub recover --from west --yes"),
        &["objects of an earlier hub"],
    );
    let mut page = Reader::of(&terminal, &[PROTECT_AGAIN]);
    page.confirm("protect di/shop", &[]);
    page.finish();

    assert_eq!([replicas("east"), replicas("west")], ["0", "2"]);
    assert!(terminal.close());
}

/// A lab whose two applications are protected, and whose west has a copy of that.
fn protected_ramen(transport: &str) -> Terminal {
    let terminal = Terminal::open_with(&["--ramen", "--transport", transport]);
    Reader::of(&terminal, &["docs/quickstart/ramen.md"]).follow("1-policy.yaml", &[]);
    terminal.does(
        r#"for second in $(seq 60); do
          copy=$(pgctl --context west recover --from west --dry-run -o json || true)
          case $copy in *'"app-1-0"'*'"app-2-0"'*) exit 0;; esac
          sleep 1
        done
        exit 1"#,
    );
    terminal
}

#[needs(kubectl, script)]
#[test]
fn ramens_hub_and_east_are_lost_and_west_alone_starts_the_applications() {
    let terminal = protected_ramen("direct");
    terminal.fault("east down");
    terminal.fault("hub down");

    confirm_step(
        &terminal,
        "recover --from west",
        &["is rebuilt", "failover --from east"],
    );
    terminal.does("pgctl --context west recover --from west --yes");
    let roles = |site: &str| {
        terminal.does(&format!(
            "kubectl --context {site} get vrg -A -o jsonpath='{{.items[*].spec.replicationState}}'"
        ))
    };
    assert_eq!(roles("west"), "secondary secondary");
    let started = |site: &str| {
        terminal.does(&format!(
            "for app in app-1 app-2; do
              kubectl --context {site} -n $app-ns wait deployment/$app --for=create --timeout=2m
              kubectl --context {site} -n $app-ns wait deployment/$app --for=condition=Available --timeout=2m
            done"
        ))
    };
    confirm_step(&terminal, "failover", &["Failed over"]);
    started("west");

    terminal.fault("east up");
    terminal.fault("hub up");
    confirm_step(&terminal, "--from east west", &["is rebuilt"]);
    terminal.does("kubectl dr --context west wait");
    assert_eq!(roles("east"), "secondary secondary");
    until(
        &terminal,
        "kubectl dr --context hub status | grep -q 'Taken over'",
    );
    says(
        &terminal.exits(4, "pgctl --context hub recover --from west --yes"),
        &["objects of an earlier hub"],
    );
    terminal.does("kubectl dr --context west failback app-1 --yes --wait");

    started("east");
    assert_eq!(roles("east"), "primary primary");
    assert!(terminal.close());
}

#[needs(kubectl)]
#[test]
fn ramens_hub_is_not_rebuilt_without_its_open_cluster_management() {
    let terminal = protected_ramen("ocm");
    for flag in ["--dry-run", "--yes"] {
        says(
            &terminal.exits(
                4,
                &format!("pgctl --context west recover --from west {flag}"),
            ),
            &["2 DRPCs", "Install Open Cluster Management first"],
        );
    }
    let claim = "kubectl --context west get drclusterconfig west -o yaml";
    assert!(!terminal.does(claim).contains("hub-epoch"));

    terminal.fault("hub down");
    terminal.does("kubectl --context west annotate drclusterconfig west --overwrite ramendr.openshift.io/hub-copy=damaged");
    says(
        &terminal.exits(4, "pgctl --context west recover --from west --dry-run"),
        &["no readable copy of Ramen's hub"],
    );
    assert!(terminal.close());
}
