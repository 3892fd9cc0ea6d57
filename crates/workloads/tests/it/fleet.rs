//! What the preview for many VMs does with each.

use std::collections::BTreeMap;

use farshore_common::words;
use farshore_site_recovery_api::restore_request::RESTORED_BY;
use farshore_site_recovery_api::rule::Rule;
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use farshore_workloads::fleet::sort::{Sorted, Zone};
use serde_json::{Value, from_value, json};

fn vm(name: &str) -> Value {
    json!({"metadata": {"namespace": "shop", "name": name}})
}

fn restored_copy() -> Value {
    let mut copy = vm("copy");
    copy["spec"]["template"]["metadata"]["labels"][RESTORED_BY] = "uid".into();
    copy
}

/// The group `other` has the VM `taken`. The rule of `gold` has protected `removed`, whose request was then deleted.
fn sorted(sort: impl Fn(&Zone) -> Sorted) -> Sorted {
    let object = |name: &str, spec: Value, status: Value| json!({"metadata": {"namespace": "dr-m", "name": name}, "spec": spec, "status": status});
    let cluster = |name: &str| json!({"name": name, "kubeconfigSecretRef": {"name": name}});
    let clusters = json!({"clusters": [cluster("east"), cluster("west")]});
    let request = |(name, phase): (&str, &str)| -> ProtectionRequest {
        let spec = json!({"vmName": name, "vmNamespace": "shop", "sourceCluster": "east"});
        from_value(object(name, spec, json!({"phase": phase}))).unwrap()
    };
    let phases = [
        ("taken", "Protected"),
        ("done", "Protected"),
        ("syncing", "Syncing"),
        ("failed", "Failed"),
    ];
    let members = json!({"members": [{"protectionRequestRef": "taken"}]});
    let records = json!({"rule": {"requestedVMs": ["shop/removed"]}});
    let groups = [
        object("other", members, json!({})),
        object("gold", json!({}), records),
    ];
    sort(&Zone {
        zone: &from_value(object("m", clusters, json!({}))).unwrap(),
        requests: &phases.map(request),
        groups: &groups.map(|it| from_value(it).unwrap()),
        source: "east",
        group: Some("gold"),
    })
}

fn names(vms: &[VmRef]) -> String {
    words::list_by(vms, |it| it.name.clone())
}

#[test]
fn a_second_run_counts_what_is_protected_and_continues_with_the_rest() {
    let vms = ["taken", "done", "syncing", "failed", "new"].map(vm);
    let found = sorted(|zone| zone.sort(&vms));
    assert_eq!(names(&found.new), "new");
    assert_eq!(names(&found.begun), "syncing");
    assert_eq!(names(&found.joining), "done, syncing");
    assert_eq!(found.preview.requested, 3);
    assert_eq!(found.preview.exceptions(), ["shop/failed"]);
    assert_eq!(
        found.preview.warnings["It stays in group other."],
        ["shop/taken"]
    );
}

#[test]
fn only_its_name_selects_a_restored_copy() {
    let all = [restored_copy()];
    assert!(sorted(|zone| zone.sort(&all)).new.is_empty());
    let named = [VmRef::new("shop", "copy")];
    assert_eq!(sorted(|zone| zone.sort_named(&named, &all)).new, named);
}

#[test]
fn the_preview_of_a_rule_has_every_refusal_of_that_rule() {
    let mut east = Vec::from(["taken", "done", "removed", "new"].map(vm));
    east.push(restored_copy());
    let west = Vec::from_iter((0..50).map(|n| vm(&format!("far-{n}"))));
    let vms = BTreeMap::from([("east".into(), east), ("west".into(), west)]);
    let rule = Rule::new(vec!["shop".into()], None);
    let now = "2026-01-01T00:00:00Z".parse().unwrap();
    let Sorted { new, preview, .. } = sorted(|zone| zone.sort_by_rule(&rule, &vms, now));
    assert_eq!(names(&new), "new");
    assert_eq!((preview.matching, preview.requested), (54, 1));
    let refused = |start: &str| {
        let mut all = preview.refused.iter();
        all.find(|it| it.0.starts_with(start)).expect(start).1
    };
    assert_eq!(
        *refused("It belongs to ProtectionGroup other"),
        ["shop/taken"]
    );
    assert_eq!(
        *refused("Its ProtectionRequest was deleted"),
        ["shop/removed"]
    );
    assert_eq!(refused("It is on west").len(), 50);
    assert_eq!(
        Vec::from_iter(preview.warnings.values().flatten()),
        ["shop/copy"]
    );
}
