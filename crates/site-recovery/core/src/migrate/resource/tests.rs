use jiff::Timestamp;

use super::*;
use crate::migrate::STEPS;
use farshore_site_recovery_api::drbd_resource::restore::{Delay, MARK, Phase, Restore};

const OPTIONS: &str = "siterecovery.trilio.io/options";
const RESTORE: &str = "siterecovery.trilio.io/restore";

fn volume() -> Value {
    json!({"index": 0, "name": "root", "pvcName": "root", "storageClass": "fast", "sizeBytes": 8, "volumeMode": "Block", "port": 7000})
}

fn stored(annotations: Value) -> Value {
    json!({
        "metadata": {"name": "db", "resourceVersion": "7", "annotations": annotations},
        "spec": {"vmRef": {"name": "db"}, "zone": "z", "cluster": "east", "peerCluster": "west", "role": "Primary", "roleEpoch": 3, "volumes": [volume()]},
        "status": {"backingUIDs": {"root": "u"}},
    })
}

fn opened(stored: &Value) -> Value {
    let opened = farshore_common::migrate::open_text(STEPS, "DRBDResource", &stored.to_string());
    opened.unwrap_or_else(|| stored.clone())
}

fn read(stored: &Value) -> DRBDResource {
    serde_json::from_value(opened(stored)).unwrap()
}

fn send(stored: &mut Value, patch: Value) {
    let patch = for_site(&read(stored), patch);
    json_patch::merge(stored, &patch);
}

fn annotation(stored: &Value, key: &str) -> Value {
    serde_json::from_str(object::annotation(stored, key)).unwrap()
}

fn restore_of_0_3(phase: &str) -> Value {
    let disk = json!({"index": 0, "target": {"claim": "root", "uid": "u"}, "volume": volume(), "bytes": 8, "cloneVolume": "pv", "enlargedTo": 9});
    let order = json!({"epoch": 3, "keepsDisks": true, "allDisks": 1, "isPartial": false, "wasHalfRestored": false});
    json!({
        "request": "r", "group": "shop", "point": "noon", "phase": phase, "until": "2026-01-01T00:00:00Z", "disks": [disk], "order": order,
        "agentSince": "2025-01-01T00:00:00.5Z", "delay": {"Waiting": "slow"}, "agentError": "busy",
    })
}

#[test]
fn the_fields_follow_what_an_old_process_writes_and_removes() {
    let place = json!({"node": "n", "hostname": "n", "address": "192.0.2.1"});
    let node_move = json!({"cluster": "east", "from": place, "to": place, "stage": "Starting", "since": "2026-01-01T00:00:00Z", "upToDateAt": 3});
    let mut resource = opened(&stored(json!({
        OPTIONS: r#"{"strict":true}"#,
        Record::Constraints.annotation(): r#"{"labels":{"a":"b"}}"#,
        Record::NodeMove.annotation(): node_move.to_string(),
    })));
    assert_eq!(opened(&resource), resource);
    let spec = read(&resource).spec;
    assert!(spec.options.strict && spec.node_constraints.labels["a"] == "b");
    assert_eq!(spec.node_move.unwrap().up_to_date_at, Some(3));

    resource["metadata"]["annotations"] = json!({ANNOTATED: "true"});
    assert!(!has_records(&read(&resource).spec));
}

#[test]
fn an_old_site_gets_every_change_as_an_annotation_and_no_field() {
    let mut resource = stored(json!({}));
    send(
        &mut resource,
        json!({"spec": {"options": {"strict": true}}}),
    );
    send(
        &mut resource,
        json!({"spec": {"options": {"tls": true}, "paused": true}}),
    );
    assert_eq!(
        annotation(&resource, OPTIONS),
        json!({"strict": true, "tls": true})
    );
    assert!(resource["spec"]["options"].is_null() && resource["spec"]["paused"] == true);
    send(&mut resource, json!({"spec": {"options": null}}));
    assert_eq!(resource["metadata"]["annotations"], json!({}));
}

#[test]
fn a_new_resource_reads_the_same_in_both_forms() {
    for is_upgraded in [false, true] {
        let mut new = read(&stored(json!({})));
        new.spec.options.staged = true;
        let wanted = new.spec.clone();
        prepare(&mut new, is_upgraded);
        let new = json!(new);
        assert_eq!(read(&new).spec, wanted);
        assert_eq!(object::annotation(&new, OPTIONS).is_empty(), is_upgraded);
        assert_eq!(opened(&new) == new, is_upgraded);
    }
}

#[test]
fn the_annotations_go_only_when_the_fields_are_stored() {
    let mut resource = stored(json!({OPTIONS: r#"{"strict":true}"#}));
    assert_eq!(conversion(&resource), None);
    resource = opened(&resource);
    send(&mut resource, json!({"spec": {"options": {"tls": true}}}));
    assert_eq!(conversion(&resource), None);
    resource = opened(&resource);
    let patch = conversion(&resource).unwrap();
    assert_eq!(patch["metadata"]["resourceVersion"], "7");
    json_patch::merge(&mut resource, &patch);
    assert_eq!(
        resource["metadata"]["annotations"],
        json!({FORMAT_KEY: "5"})
    );
    assert_eq!(conversion(&resource), None);
    assert_eq!(
        opened(&resource)["spec"]["options"],
        json!({"strict": true, "tls": true})
    );

    send(&mut resource, json!({"spec": {"options": null}}));
    send(&mut resource, json!({"spec": {"options": {"tls": true}}}));
    assert_eq!(resource["spec"]["options"], json!({"tls": true}));
}

#[test]
fn a_damaged_annotation_is_reported_and_neither_clears_its_field_nor_is_overwritten() {
    let mut resource = opened(&stored(json!({OPTIONS: r#"{"staged":true}"#})));
    resource["metadata"]["annotations"][OPTIONS] = json!("{");
    assert!(read(&resource).spec.options.staged);
    assert!(Record::Options.damage(&read(&resource)).is_some());
    assert_eq!(conversion(&resource), None);
    send(
        &mut resource,
        json!({"spec": {"options": {"tls": true}, "role": "Secondary"}}),
    );
    assert_eq!(object::annotation(&resource, OPTIONS), "{");
    assert_eq!(resource["spec"]["role"], "Secondary");
}

#[test]
fn damaged_constraints_are_written_again() {
    let key = Record::Constraints.annotation();
    let mut resource = opened(&stored(json!({key: r#"{"labels":{"a":"b"}}"#})));
    resource["metadata"]["annotations"][key] = json!("{");
    assert_eq!(
        read(&resource).spec.node_constraints,
        Constraints::default()
    );
    let wanted = json!({"labels": {"a": "b"}});
    send(&mut resource, json!({"spec": {"nodeConstraints": wanted}}));
    assert_eq!(annotation(&resource, key), wanted);
}

#[test]
fn a_restore_keeps_all_that_an_old_site_has_recorded_in_each_phase() {
    for phase in [
        "Cloning",
        "Readable",
        "Cloned",
        "Detached",
        "Swapped",
        "Resyncing",
        "Done",
    ] {
        let mut record = restore_of_0_3(phase);
        let mut resource = stored(json!({RESTORE: record.to_string()}));
        let mut restore = Restore::of(&read(&resource)).unwrap();
        assert_eq!(json!(restore.phase()), phase);
        assert_eq!(restore.placement.delay, Some(Delay::Waiting("slow".into())));
        restore.until = Timestamp::from_second(60).unwrap();
        record["until"] = json!(restore.until);
        let patch = restore.patch(&read(&resource));
        assert_eq!(patch["spec"], json!({"restore": {"until": restore.until}}));
        send(&mut resource, patch);
        assert_eq!(annotation(&resource, RESTORE), record);
    }
}

#[test]
fn an_old_process_sees_that_placement_has_withdrawn_a_restore() {
    let mut resource =
        stored(json!({RESTORE: restore_of_0_3("Detached").to_string(), MARK: "noon"}));
    let mut restore = Restore::of(&read(&resource)).unwrap();
    restore.placement.withdrawn = true;
    let patch = restore.patch(&read(&resource));
    send(&mut resource, patch);
    let record = annotation(&resource, RESTORE);
    assert!(record["order"].is_null() && record["until"] == json!(Timestamp::UNIX_EPOCH));
    assert_eq!(object::annotation(&resource, MARK), "");
}

#[test]
fn an_order_of_release_0_2_is_carried_out_unless_its_index_has_another_claim() {
    let now = Timestamp::UNIX_EPOCH;
    let disk =
        json!({"index": 0, "volume": volume(), "snapshot": "root", "claimBytes": 1, "offset": 0});
    let order =
        json!({"request": "r", "point": "noon", "phase": "Writing", "until": now, "disks": [disk]});
    let mut resource = stored(json!({RESTORE: order.to_string(), MARK: "noon"}));
    let taken_over = Restore::active(&read(&resource), now).unwrap();
    assert_eq!(taken_over.phase(), Phase::Cloning);
    assert!(
        taken_over
            .order()
            .is_some_and(|it| it.was_half_restored && !it.keeps_disks)
    );
    resource["spec"]["volumes"][0]["pvcName"] = json!("archive");
    assert_eq!(Restore::active(&read(&resource), now), None);
}

#[test]
fn a_site_is_upgraded_when_no_old_process_is_left_and_each_agent_confirms_it() {
    let pod = |component: &str, version: &str, node: &str| -> Arc<Pod> {
        let labels = json!({labels::COMPONENT: component, "app.kubernetes.io/version": version});
        let pod = json!({"metadata": {"labels": labels}, "spec": {"containers": [], "nodeName": node}, "status": {"phase": "Running"}});
        Arc::new(serde_json::from_value(pod).unwrap())
    };
    let lease = |node: &str, report: Value| -> Arc<Lease> {
        let metadata = json!({"name": names::agent_lease(node), "annotations": {NODE_REPORT: report.to_string()}});
        Arc::new(serde_json::from_value(json!({"metadata": metadata})).unwrap())
    };
    let leases = [
        lease("new", json!({"format": FORMAT})),
        lease("old", json!({})),
    ];
    let (agent, manager) = (
        components::DRBD_NODE_AGENT,
        components::WORKLOAD_CONTROL_PLANE,
    );
    for (other, expected) in [
        (pod(manager, "0.4.0", "old"), true),
        (pod(manager, "0.3.0", "new"), false),
        (pod(agent, "0.3.0", "old"), false),
        (pod(agent, "0.4.0", "old"), false),
        (pod(agent, "0.4.0", "without-lease"), false),
    ] {
        assert_eq!(
            is_upgraded(&[pod(agent, "0.4.0", "new"), other], &leases),
            expected
        );
    }
    assert!(!is_upgraded(&[], &leases));
    let mut pinned = json!(*pod(manager, "0.4.0", "new"));
    pinned["spec"]["containers"] =
        json!([{"name": "manager", "image": "example.com:5000/workload-manager:0.3.0"}]);
    let pinned = Arc::new(serde_json::from_value(pinned).unwrap());
    assert!(!is_upgraded(&[pod(agent, "0.4.0", "new"), pinned], &leases));
}
