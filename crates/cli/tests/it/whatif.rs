//! `pgctl whatif` and its page, in a lab of each engine. The commands that it prints are then run after the real loss.

use farshore_needs::needs;
use serde_json::Value;

use crate::night::until;
use crate::quickstart;
use crate::reader::Reader;
use crate::terminal::{Terminal, says};

/// Asks what holds for every engine. `engine` is the only one that the lab has.
fn ask_about_site_link_and_hub(terminal: &Terminal, engine: &str, on_link: &str) {
    let out = terminal.does("kubectl dr whatif --lose site east");
    says(&out, &[engine, "Recoverable", "no earlier failover"]);
    assert!(!out.contains("could not be read"), "{out}");
    says(&terminal.does("kubectl dr whatif --lose link"), &[on_link]);
    says(
        &terminal.does("pgctl whatif --lose hub --lose site=east -o json"),
        &["pgctl --context west recover --from west"],
    );
    says(
        &terminal.exits(2, "pgctl whatif --lose site north"),
        &["east, west"],
    );
}

/// Loses east, and runs what was printed for that loss beforehand, each command with `flags`.
fn lose_east_and_recover(terminal: &Terminal, flags: &str) {
    let report = terminal.does("pgctl whatif --lose site east -o json");
    let report: Value = serde_json::from_str(&report).unwrap();
    terminal.fault("east down");
    for workload in report["workloads"].as_array().unwrap() {
        for command in workload["commands"].as_array().unwrap() {
            terminal.does(&format!("{}{flags}", command.as_str().unwrap()));
        }
    }
}

#[needs(kubectl)]
#[test]
fn whatif_predicts_the_losses_of_a_zone() {
    let terminal = Terminal::open();
    let mut setup = Reader::of(&terminal, &[quickstart::PAGE]);
    setup.follow("1-zone.yaml", &[]);
    setup.follow("4-group.yaml", &[]);
    terminal.does("pgctl status --wait");
    terminal.does(
        "kubectl -n dr-metro wait --for=condition=Recoverable pr/db01 pr/web01 --timeout=120s",
    );
    let mut page = Reader::of(&terminal, &["docs/operations/whatif.md"]);
    page.follow("--lose site east", &[]);
    page.follow(
        "--lose hub",
        &["kubectl dr --context west recover --from west"],
    );
    page.finish();
    ask_about_site_link_and_hub(&terminal, "Site Recovery", "no longer replicated");

    let node = terminal.does("kubectl -n dr-metro get pr db01 -o jsonpath='{.status.sourceNode}'");
    says(
        &terminal.does(&format!("pgctl whatif --lose node {node}")),
        &["Recoverable", "pinned"],
    );
    says(
        &terminal.exits(2, "pgctl whatif --lose node nowhere"),
        &[&format!("east/{node}")],
    );
    says(
        &terminal.exits(4, "pgctl whatif --lose site east site west"),
        &["Lost"],
    );

    lose_east_and_recover(&terminal, " --yes");
    terminal.does(
        "kubectl --context west -n shop wait --for=condition=Ready vm/db01 vm/web01 --timeout=120s",
    );
    terminal.fault("east up");
    terminal.does("pgctl status --wait");
    terminal.does(
        "kubectl -n dr-metro wait --for=condition=Recoverable pr/db01 pr/web01 --timeout=120s",
    );
    // The zone probes east only once a minute, and it counts as unreachable until then.
    until(&terminal, "pgctl whatif --lose site west");
    says(
        &terminal.does("pgctl whatif --lose site west"),
        &["1 unplanned failover", "--to east"],
    );

    terminal.fault("hub down");
    says(
        &terminal.exits(3, "pgctl whatif --lose site east"),
        &["could not be read", "Site Recovery", "Testudo", "Ramen"],
    );
    terminal.fault("hub up");
    assert!(terminal.close());
}

#[needs(kubectl)]
#[test]
fn whatif_predicts_the_losses_of_a_testudo_instance() {
    let terminal = Terminal::open_with(&["--testudo"]);
    let mut setup = Reader::of(&terminal, &["docs/quickstart/testudo.md"]);
    setup.follow("1-config.yaml", &[]);
    setup.follow("3-instance.yaml", &[]);
    terminal.does("kubectl wait di/shop --for=condition=Recoverable --timeout=2m");
    ask_about_site_link_and_hub(&terminal, "Testudo", "Unaffected");
    says(
        &terminal.does("pgctl whatif --lose store lab"),
        &["Degraded", "Syncs stop"],
    );
    says(
        &terminal.exits(4, "pgctl whatif --lose node east/east-1"),
        &["does not know the nodes"],
    );

    lose_east_and_recover(&terminal, "");
    terminal
        .does("kubectl wait di/shop --for=jsonpath='{.status.primaryCluster}'=west --timeout=5m");
    assert!(terminal.close());
}

#[needs(kubectl)]
#[test]
fn whatif_predicts_the_losses_of_a_ramen_group() {
    let terminal = Terminal::open_with(&["--ramen"]);
    Reader::of(&terminal, &["docs/quickstart/ramen.md"]).follow("1-policy.yaml", &[]);
    ask_about_site_link_and_hub(&terminal, "Ramen", "no longer reach west");
    let without_stores = "pgctl whatif --lose site east --lose store s3-east --lose store s3-west";
    says(
        &terminal.exits(4, without_stores),
        &["Blocked", "none is left"],
    );

    lose_east_and_recover(&terminal, "");
    terminal.does(
        "kubectl wait drpc --all -A --for=jsonpath='{.status.phase}'=FailedOver --timeout=3m",
    );
    assert!(terminal.close());
}
