//! Invariant 15, copies and moves: the checker reports a forged run that violates each rule, and accepts its correct twin.

use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_sim::schedule::{COPY_PREFIX, EDIT_PREFIX};
use serde_json::{Value, json};

use crate::checker::{Fixture, request};
use crate::production::{in_shop, machine};

fn plain() -> Value {
    machine("Always", "shop0-0-drbd")
}

fn edited() -> Value {
    let mut vm = plain();
    vm["spec"]["template"]["metadata"] = json!({ "labels": { format!("{EDIT_PREFIX}1"): "set" } });
    vm
}

fn protected() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.put("hub", request("east", "Degraded"));
    fixture.put("east", plain());
    fixture.put("west", plain());
    fixture
}

#[tokio::test(start_paused = true)]
async fn an_edit_that_is_undone_without_its_own_record_is_reported() {
    for (record, violated) in [("new", vec![]), ("old", vec!["edits"]), ("", vec!["edits"])] {
        let mut fixture = protected();
        for (mut vm, record) in [(edited(), "old"), (plain(), record)] {
            vm["metadata"]["annotations"]["siterecovery.trilio.io/overwritten"] = json!(record);
            fixture.put("west", vm);
        }
        assert_eq!(fixture.violated(), violated, "{record}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_edit_that_never_reaches_the_standby_is_reported() {
    for (standby, violated) in [(edited(), vec![]), (plain(), vec!["edits"])] {
        let mut fixture = protected();
        fixture.put("east", edited());
        fixture.put("west", standby);
        fixture.checker.at_rest();
        assert_eq!(fixture.violated(), violated);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_manifest_that_changes_the_vm_is_reported() {
    let standby = machine("Halted", "shop0-0-drbd");
    for (after, violated) in [(standby.clone(), vec![]), (plain(), vec!["edits"])] {
        let fixture = Fixture::new();
        fixture.checker.reapplied("west", &standby, &after);
        assert_eq!(fixture.violated(), violated);
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_is_stopped_with_its_original_is_reported() {
    for (strategy, violated) in [("Always", vec![]), ("Halted", vec!["owners-choices"])] {
        let (mut fixture, name) = (Fixture::new(), format!("{COPY_PREFIX}east"));
        for strategy in ["Always", strategy] {
            let spec = json!({ "runStrategy": strategy });
            fixture.put("east", in_shop("VirtualMachine", &name, spec));
        }
        assert_eq!(fixture.violated(), violated);
    }
}

#[tokio::test(start_paused = true)]
async fn a_move_may_delete_frontends_and_the_data_of_its_standby_only() {
    for (asked, source, cluster, claim, is_allowed) in [
        ("primary/east-1", "east", "east", "shop0-0-drbd", true),
        ("primary/east-1", "east", "east", "shop0-0", false),
        ("primary/east-1", "east", "west", "shop0-0-drbd", false),
        ("standby/west-1", "east", "west", "shop0-0", true),
        ("standby/west-1", "west", "west", "shop0-0", false),
    ] {
        let (mut fixture, mut request) = (Fixture::new(), request(source, "Degraded"));
        fixture.put("hub", request.clone());
        request["metadata"]["annotations"] = json!({ REPLACE_NODE: asked });
        fixture.put("hub", request);
        fixture.delete(cluster, &in_shop("PersistentVolumeClaim", claim, json!({})));
        let case = format!("{asked} {source} {cluster} {claim}");
        assert_eq!(fixture.violated().is_empty(), is_allowed, "{case}");
    }
}
