//! `kubectl dr check --link` and its page.

use farshore_needs::needs;

use crate::quickstart;
use crate::reader::Reader;
use crate::terminal::{Terminal, says};

#[needs(kubectl)]
#[test]
fn the_measured_throughput_is_in_the_plan_of_protect_and_a_cut_link_fails() {
    let terminal = Terminal::open();
    Reader::of(&terminal, &[quickstart::PAGE]).follow("1-zone.yaml", &[]);
    terminal.does("kubectl apply --context east -f examples/site-recovery/2-vms.yaml");
    terminal.does("kubectl -n dr-metro wait --for=condition=LinkHealthy pz/metro --timeout=120s");
    let check = "kubectl dr check --site east --site west --link";
    for (command, words) in [
        ("kubectl dr check --link", "both clusters"),
        (&format!("{check} --pre"), "cannot be used with"),
        (&format!("{check}=north-1"), "available: east/east-1"),
    ] {
        says(&terminal.exits(2, command), &[words]);
    }

    let mut page = Reader::of(&terminal, &["docs/site-recovery/link.md"]);
    page.follow("--link", &["all 1001 free ports", "MTU 1500", "0 failed"]);
    page.follow("protect", &["at 100 MiB/s (the link's throughput"]);
    page.finish();

    terminal.fault("link cut");
    says(
        &terminal.exits(1, &format!("{check}=east-1,west-2 -o json")),
        &["link-ports", "no port is reachable", "Allow TCP 7000-8000"],
    );
    assert!(terminal.close());
}
