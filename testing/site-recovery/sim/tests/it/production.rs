//! Invariants 10 to 12: the checker reports a forged run that violates each rule, and accepts its correct twin.

use std::time::Duration;

use farshore_site_recovery_api::meta::annotations;
use serde_json::{Value, json};

use crate::checker::{Fixture, VM, request};

const SITES: [&str; 2] = ["east", "west"];
const OWNERS: &str = "owners-choices";

pub fn in_shop(kind: &str, name: &str, spec: Value) -> Value {
    json!({ "kind": kind, "metadata": { "namespace": "shop", "name": name }, "spec": spec })
}

pub fn machine(strategy: &str, claim: &str) -> Value {
    let volumes = json!([{ "name": "shop0-0", "persistentVolumeClaim": { "claimName": claim } }]);
    let spec = json!({ "volumes": volumes, "nodeSelector": { "kubernetes.io/os": "linux" } });
    let mut machine = in_shop(
        "VirtualMachine",
        "shop0",
        json!({ "runStrategy": strategy, "template": { "spec": spec } }),
    );
    machine["metadata"]["labels"] = json!({ "owner.example/team": "shop" });
    machine
}

#[tokio::test(start_paused = true)]
async fn a_vm_that_is_halted_before_both_sides_are_prepared_is_reported() {
    for (source, target, standby, violated) in [
        ("Prepared", "Up", true, vec![]),
        ("NodeBound", "Up", true, vec!["check-first"]),
        ("Prepared", "Prepared", true, vec!["check-first"]),
        ("Prepared", "Up", false, vec!["check-first"]),
    ] {
        let mut fixture = Fixture::new();
        for (cluster, reached) in SITES.into_iter().zip([source, target]) {
            let mut resource = in_shop(
                "DRBDResource",
                "shop0",
                json!({ "vmRef": { "name": "shop0" } }),
            );
            resource["metadata"]["uid"] = json!(cluster);
            resource["status"] = json!({ "conditions": [{ "type": reached, "status": "True" }] });
            fixture.put(cluster, resource);
        }
        if standby {
            fixture.put("west", machine("Halted", "shop0-0-drbd"));
        }
        fixture.put("east", machine("Always", "shop0-0"));
        let mut halted = machine("Halted", "shop0-0");
        halted["metadata"]["annotations"] =
            json!({ annotations::RUN_STRATEGY: "runStrategy:Always" });
        fixture.put("east", halted);
        assert_eq!(fixture.violated(), violated, "{source} {target} {standby}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_vm_that_is_stopped_for_a_known_obstacle_is_reported() {
    for (during, violated) in [(None, vec![]), (Some("a quota"), vec!["check-first"])] {
        let mut fixture = Fixture::new();
        let instance = in_shop("VirtualMachineInstance", "shop0", json!({}));
        fixture.put("east", instance.clone());
        fixture.checker.must_run(during.map(Into::into));
        fixture.delete("east", &instance);
        assert_eq!(fixture.violated(), violated);
    }
}

/// A protected VM on both sites, of which the request reports this as `Recoverable`.
fn protected(recoverable: &str) -> Fixture {
    let mut fixture = Fixture::new();
    for cluster in SITES {
        let device = json!({ "kind": "PersistentVolume", "metadata": { "name": "device" }, "spec": { "local": { "path": "/dev/drbd1" } } });
        fixture.put(cluster, device);
        fixture.put(
            cluster,
            in_shop(
                "PersistentVolumeClaim",
                "shop0-0-drbd",
                json!({ "volumeName": "device" }),
            ),
        );
        fixture.put(cluster, machine("Always", "shop0-0-drbd"));
    }
    let mut request = request("east", "Protected");
    request["status"]["conditions"] = json!([{ "type": "Protected", "status": "True" }, { "type": "Recoverable", "status": recoverable }]);
    fixture.put("hub", request);
    fixture
}

#[tokio::test(start_paused = true)]
async fn protected_with_a_standby_that_lacks_something_is_reported() {
    type Damage = fn(&mut Fixture);
    let damages: [(u64, Damage); 4] = [
        (10, |fixture| {
            fixture.put(
                "west",
                in_shop(
                    "PersistentVolumeClaim",
                    "shop0-0-drbd",
                    json!({ "volumeName": "plain" }),
                ),
            );
        }),
        (10, |fixture| {
            let mut standby = machine("Halted", "shop0-0-drbd");
            standby["spec"]["template"]["spec"]["domain"] =
                json!({ "devices": { "tpm": { "persistent": true } } });
            fixture.put("west", standby);
        }),
        (10, |fixture| {
            let mut standby = machine("Halted", "shop0-0-drbd");
            standby["spec"]["template"]["spec"]["volumes"] =
                json!([{ "secret": { "secretName": "keys" } }]);
            fixture.put("east", in_shop("Secret", "keys", json!({})));
            fixture.put("west", standby);
        }),
        (55, |fixture| fixture.checker.dead_agents("west", true)),
    ];
    let violated = async |damage: Damage, recoverable: &str, calm: bool, seconds: u64| {
        let mut fixture = protected(recoverable);
        damage(&mut fixture);
        fixture.checker.calm(calm);
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        fixture.checker.calm(calm);
        fixture.violated()
    };
    assert!(violated(|_| {}, "True", true, 100).await.is_empty());
    for (allowed, damage) in damages {
        assert_eq!(
            violated(damage, "True", true, allowed + 1).await,
            ["protected-is-recoverable"]
        );
        assert!(
            violated(damage, "True", true, allowed).await.is_empty(),
            "news takes time"
        );
        assert!(
            violated(damage, "False", true, 100).await.is_empty(),
            "it is named"
        );
        assert!(
            violated(damage, "True", false, 100).await.is_empty(),
            "no process can report it"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_of_the_owner_that_changes_is_reported() {
    for (map, key, violated) in [
        ("/metadata/labels", "siterecovery.trilio.io/zone", vec![]),
        ("/metadata/labels", "owner.example/team", vec![OWNERS]),
        (
            "/spec/template/spec/nodeSelector",
            "kubernetes.io/hostname",
            vec![],
        ),
        (
            "/spec/template/spec/nodeSelector",
            "kubernetes.io/os",
            vec![OWNERS],
        ),
    ] {
        let (mut fixture, mut machine) = (Fixture::new(), machine("Always", "shop0-0"));
        fixture.put("east", machine.clone());
        machine.pointer_mut(map).unwrap()[key] = json!("ours");
        fixture.put("east", machine);
        assert_eq!(fixture.violated(), violated, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_vm_that_runs_against_its_owners_choice_is_reported() {
    for (off, violated) in [(false, vec![]), (true, vec![OWNERS])] {
        let mut fixture = Fixture::new();
        fixture.checker.keeps_off(VM, off);
        fixture.power_on("west", VM, Vec::new());
        fixture.put("west", machine("Always", "shop0-0"));
        assert_eq!(fixture.violated(), violated);
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_strategy_or_a_placement_that_is_not_given_back_is_reported() {
    for (strategy, pinned, violated) in [
        ("Always", false, vec![]),
        ("Manual", false, vec![OWNERS]),
        ("Always", true, vec![OWNERS]),
    ] {
        let (mut fixture, mut machine) = (Fixture::new(), machine(strategy, "shop0-0"));
        if pinned {
            machine["spec"]["template"]["spec"]["nodeSelector"]["kubernetes.io/hostname"] =
                json!("west-1");
        }
        fixture.power_on("west", VM, Vec::new());
        fixture.put("west", machine);
        fixture.checker.at_rest();
        assert_eq!(fixture.violated(), violated, "{strategy} {pinned}");
    }
}
