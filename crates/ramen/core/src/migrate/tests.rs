use farshore_ramen_api::VolumeReplicationGroup;
use serde_json::json;

use super::*;

const NEEDS: &str = "ramendr.openshift.io/needs";
const INVENTORY: &str = "ramendr.openshift.io/inventory";

/// The object as the frame opens it. A second opening must change nothing.
fn opened(kind: Kind, stored: &Value) -> Value {
    let once = migrate::open_text(STEPS, kind.kind, &stored.to_string()).unwrap_or(stored.clone());
    assert_eq!(
        migrate::open_text(STEPS, kind.kind, &once.to_string()),
        None
    );
    once
}

#[test]
fn only_a_fence_that_was_ignored_stays_so_and_stops_the_upgrade() {
    for (fenced, clean, is_ignored) in [
        ("FenceError", "Clean", true),
        ("FenceError", "FenceError", false),
        ("Fenced", "Fenced", false),
        ("Unfenced", "Clean", false),
    ] {
        let conditions =
            json!([{"type": FENCED, "reason": fenced}, {"type": CLEAN, "reason": clean}]);
        let stored =
            json!({"spec": {"clusterFence": "Fenced"}, "status": {"conditions": conditions}});
        let status = &opened(kinds::DR_CLUSTER, &stored)["status"];
        assert_eq!(status["fenceIgnored"] == true, is_ignored, "{stored}");
        let mut blocking = NOTICES.iter().filter(|it| it.blocks);
        assert_eq!(blocking.any(|it| (it.applies)(&stored)), is_ignored);
    }
}

#[test]
fn a_drpc_whose_resources_were_not_captured_fails_over_without_until_they_are() {
    let noted = json!({"metadata": {"annotations": {INACTIVE_KUBE_OBJECTS: "true"}}});
    let message = "Ignored fields: spec.kubeObjectProtection.";
    let said = json!({"status": {"conditions": [{"type": UNSUPPORTED, "message": message}]}});
    for (mut stored, was_ignored) in [(noted, true), (said, true), (json!({}), false)] {
        let fails_over = |stored: &Value| {
            let drpc = opened(kinds::DRPC, stored);
            assert_eq!(annotation(&drpc, INACTIVE_KUBE_OBJECTS), "");
            drpc["status"]["failsOverWithoutCapture"] == true
        };
        assert!(!fails_over(&stored));
        stored["spec"] = json!({"kubeObjectProtection": {}});
        assert_eq!(fails_over(&stored), was_ignored);
        stored["status"]["lastKubeObjectProtectionTime"] = "2026-01-01T00:00:00Z".into();
        assert!(!fails_over(&stored));
    }
}

fn vrg(report: Value, observed_spec: &str) -> VolumeReplicationGroup {
    let spec = json!({"pvcSelector": {}, "replicationState": "secondary", "s3Profiles": [], "primaryReport": report});
    let vrg = json!({"metadata": {}, "spec": spec, "status": {"observedSpec": observed_spec}});
    serde_json::from_value(vrg).unwrap()
}

fn report() -> Value {
    json!({"needs": {}, "objects": {"deleted": ["ConfigMap shop/old"]}})
}

#[test]
fn a_site_that_is_unread_or_has_not_been_upgraded_gets_the_report_in_annotations() {
    let wanted = vrg(report(), "");
    for shown in [None, Some(vrg(Value::Null, ""))] {
        let sent = vrg_for_site(&wanted, shown.as_ref());
        assert_eq!(sent.spec.primary_report, None);
        let stored = json!(sent);
        assert_eq!(annotation(&stored, NEEDS), "{}");
        assert_eq!(
            annotation(&stored, INVENTORY),
            report()["objects"].to_string()
        );
        // The hub finds what it has wanted, and so does not send it again.
        let opened = open_vrg(sent);
        assert_eq!(opened.spec, wanted.spec);
        assert_eq!(open_vrg(opened.clone()), opened);
    }
}

#[test]
fn an_upgraded_site_gets_the_field_and_loses_the_annotations() {
    let wanted = vrg(report(), "");
    let fresh = vrg_for_site(&wanted, Some(&vrg(Value::Null, "1")));
    assert_eq!(fresh.spec, wanted.spec);
    assert_eq!(fresh.metadata.annotations, Some([].into()));

    let shown = open_vrg(vrg_for_site(&vrg(report(), "1"), None));
    let emptied = vrg(json!({}), "");
    let mut sent = vrg_for_site(&emptied, Some(&shown));
    let annotations = sent.metadata.annotations.as_mut().unwrap();
    assert_eq!([&annotations[NEEDS], &annotations[INVENTORY]], ["", ""]);
    annotations.insert(NEEDS.into(), "{}".into());
    assert_eq!(open_vrg(sent).spec, emptied.spec, "the field counts");
}
