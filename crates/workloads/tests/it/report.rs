//! The report of a period, from manifests in place of a hub.

use farshore_site_recovery_api::meta::labels::TEST_FAILOVER;
use farshore_site_recovery_api::restore::POINT_RESTORED;
use farshore_site_recovery_api::restore_request::RESTORED_BY;
use farshore_workloads::board::operations::with_requester;
use farshore_workloads::board::rows::Engine;
use farshore_workloads::report::single::Evidence;
use farshore_workloads::report::{Format, PeriodReport, Records};
use farshore_workloads::sources::Source;
use farshore_workloads::unprotected::Contents;
use serde_json::{Value, json};

use crate::board::condition;
use crate::cases;

/// A time on the first day. The period is from 10:00 to 12:00.
fn at(time: &str) -> String {
    format!("2026-01-01T{time}:00Z")
}

fn source(kind: &str) -> Source {
    let mut all = Engine::ALL.into_iter().flat_map(Records::sources);
    all.find(|it| it.resource.kind == kind).unwrap()
}

fn object(kind: &str, name: &str, created: &str, spec: Value, status: Value) -> Value {
    let metadata =
        json!({"namespace": "dr-m", "name": name, "uid": name, "creationTimestamp": at(created)});
    json!({"kind": kind, "metadata": metadata, "spec": spec, "status": status})
}

fn records(manifests: &[Value]) -> Records {
    let mut records = Records::default();
    records.objects.engines = Engine::ALL.into();
    for manifest in manifests {
        let source = source(manifest["kind"].as_str().unwrap());
        let mut stored = manifest.clone();
        stored["apiVersion"] = json!(source.resource.api_version);
        records.add(&source, stored);
    }
    for cluster in ["east", "west"] {
        records
            .sites
            .insert(cluster.into(), Ok(Contents::default()));
    }
    records
}

fn with_vms(vms: Vec<Value>) -> Contents {
    Contents {
        vms,
        pvcs: Vec::new(),
    }
}

fn report(records: Records) -> PeriodReport {
    PeriodReport::of(
        records,
        at("10:00").parse().unwrap(),
        at("12:00").parse().unwrap(),
    )
}

fn json_of(manifests: &[Value]) -> Value {
    let report = report(records(manifests));
    assert_eq!(report.unknown, [""; 0]);
    Format::Json.render(&report).parse().unwrap()
}

/// A zone with the group `shop`, which has a point from 09:00.
fn zone(vms: usize) -> Vec<Value> {
    let cluster = |name: &str| json!({"name": name, "kubeconfigSecretRef": {"name": name}});
    let names = Vec::from_iter((0..vms).map(|n| format!("vm-{n}")));
    let members = Value::from_iter(names.iter().map(|it| json!({"protectionRequestRef": it})));
    let point =
        json!({"name": "early", "time": at("09:00"), "reason": "Scheduled", "site": "west"});
    let orphaned =
        json!({"orphanedPoints": [{"group": "gone", "site": "west", "points": [point]}]});
    let group = json!({"currentState": "running", "activeCluster": "east", "conditions": [condition("Ready", "True")], "recoveryPoints": [point]});
    let mut all = vec![
        object(
            "ProtectionZone",
            "m",
            "08:00",
            json!({"clusters": [cluster("east"), cluster("west")]}),
            orphaned,
        ),
        object(
            "ProtectionGroup",
            "shop",
            "08:00",
            json!({"members": members, "sla": {"rpoTargetSeconds": 30}}),
            group,
        ),
        object(
            "ReplicationGroupStatus",
            "shop-replication",
            "08:00",
            json!({"protectionGroupRef": {"name": "shop"}}),
            json!({"rpoStatus": "Compliant"}),
        ),
    ];
    for name in &names {
        let spec = json!({"vmName": name, "vmNamespace": "shop", "sourceCluster": "east"});
        all.push(object(
            "ProtectionRequest",
            name,
            "08:00",
            spec,
            json!({"phase": "Protected"}),
        ));
    }
    all
}

fn event(time: &str, from: &str, to: &str, seconds: Option<i64>) -> Value {
    let spec = json!({
        "protectionGroup": "shop", "replicationGroupStatus": "shop-replication", "previousStatus": from, "newStatus": to, "eventType": "RPOViolated",
        "timestamp": at(time), "currentRPOSeconds": seconds, "rpoObjectiveSeconds": 30, "message": "",
    });
    object("RPOEvent", time, time, spec, Value::Null)
}

/// It stops the VMs and ends one minute after `hour`.
fn failover(name: &str, hour: &str) -> Value {
    let (start, end) = (at(&format!("{hour}:00")), at(&format!("{hour}:01")));
    let spec = json!({"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned"});
    let status = json!({
        "state": "Completed", "startTime": start, "completionTime": end,
        "steps": [{"name": "StoppingOnSource", "state": "Done", "startTime": start, "endTime": end}],
        "vmStatuses": [{"vmName": "vm-0", "vmNamespace": "shop", "phase": "Running", "startTime": start, "endTime": end}],
    });
    object("FailoverRequest", name, &format!("{hour}:00"), spec, status)
}

fn run(reason: &str) -> Value {
    let spec = json!({
        "planRef": {"name": "night"}, "mode": "Planned", "reason": reason,
        "requestedBy": {"username": "nina"}, "approvals": [{"step": "go", "by": "olga"}],
    });
    let status = json!({"phase": "Failed", "completionTime": "2026-01-01T11:30:00.000000Z"});
    object("RecoveryRun", "run", "10:59", spec, status)
}

fn entry<'a>(list: &'a Value, id: &str) -> &'a Value {
    let mut all = list.as_array().unwrap().iter();
    all.find(|it| it["id"] == id).expect(id)
}

#[test]
fn every_engine_has_its_workloads_with_their_targets_and_plans() {
    let mut all = zone(2);
    let cases = cases::all().into_iter();
    all.extend(
        cases
            .filter(|it| ["placed", "protected"].contains(&it.name))
            .flat_map(|it| it.objects),
    );
    let report = json!(report(records(&all)));
    let of = |id| entry(&report["workloads"], id);
    let group = of("protectiongroups/dr-m/shop");
    assert_eq!(
        group["targets"],
        json!({"rpoSeconds": 30, "syncSchedule": null})
    );
    assert_eq!(group["points"]["points"][0]["name"], "early");
    let application = of("drplacementcontrols/default/placed");
    assert_eq!(application["targets"]["syncSchedule"], "every 5m");
    assert_eq!(
        application["plans"],
        json!(["recoveryplans/default/placed"])
    );
    let instance = &of("disasterinstances/default/protected")["measured"];
    assert_eq!(instance["rpoSeconds"], 12 * 3600);
    assert!(instance["worstRpoSeconds"].is_null() && instance["violations"].is_null());
    let totals = ["workloads", "vms", "plans", "withoutPoints"].map(|it| &report["summary"][it]);
    assert_eq!(totals, [3, 2, 2, 2]);
}

#[test]
fn the_rpo_is_measured_within_the_period() {
    let mut all = zone(1);
    all.extend([
        event("08:10", "Compliant", "Violated", Some(9000)),
        event("08:20", "Violated", "Compliant", Some(0)),
        event("09:55", "Compliant", "Violated", Some(31)),
        event("10:05", "Violated", "Unknown", None),
        event("10:07", "Unknown", "Compliant", Some(0)),
    ]);
    let report = json_of(&all);
    let measured = &report["workloads"][0]["measured"];
    let fields = [
        "rpoSeconds",
        "worstRpoSeconds",
        "unknownRpoSeconds",
        "violations",
        "violationSeconds",
    ];
    assert_eq!(fields.map(|it| &measured[it]), [0, 631, 120, 1, 300]);
    assert_eq!(measured["historySince"], at("10:00"));
    assert_eq!(report["summary"]["overRpoTarget"], 1);
}

#[test]
fn the_worst_rpo_is_above_the_target_exactly_if_there_is_a_violation() {
    let at_risk = |target: i64| {
        let mut found = event("11:00", "Compliant", "AtRisk", Some(0));
        found["spec"]["rpoObjectiveSeconds"] = target.into();
        found
    };
    let recovered = |time, from| event(time, from, "Compliant", Some(0));
    let violated = event("11:01", "AtRisk", "Violated", Some(60));
    let degraded = json!({"phase": "Degraded", "lastInSyncTime": at("11:58")});
    for (case, events, request, wanted) in [
        (
            "it has ended before a poll",
            vec![at_risk(30), recovered("11:01", "AtRisk")],
            None,
            json!([60, 1, 30, 30, []]),
        ),
        (
            "it began before the monitor saw it",
            vec![
                at_risk(30),
                violated.clone(),
                recovered("11:02", "Violated"),
            ],
            None,
            json!([120, 1, 90, 90, []]),
        ),
        (
            "the target was higher then",
            vec![at_risk(60), recovered("11:01", "AtRisk")],
            None,
            json!([60, 0, 0, null, [60]]),
        ),
        (
            "the monitor has not seen the present one",
            vec![at_risk(30), recovered("11:01", "AtRisk")],
            Some(degraded),
            json!([120, 2, 120, 90, []]),
        ),
        (
            "it lasts, and the present RPO is unknown",
            vec![at_risk(30), violated],
            Some(json!({"phase": "Degraded"})),
            json!([3600, 1, 3570, 3570, []]),
        ),
    ] {
        let mut all = zone(1);
        if let Some(status) = request {
            all[3]["status"] = status;
        }
        let report = json_of(&[all, events].concat());
        let fields = [
            "worstRpoSeconds",
            "violations",
            "violationSeconds",
            "longestViolationSeconds",
            "earlierRpoTargetSeconds",
        ];
        let found = fields.map(|it| &report["workloads"][0]["measured"][it]);
        assert_eq!(json!(found), wanted, "{case}");
    }
}

#[test]
fn a_restored_copy_and_a_namespace_with_data_are_unprotected_in_every_format() {
    let object =
        |namespace: &str, name: &str| json!({"metadata": {"namespace": namespace, "name": name}});
    let (mut copy, mut test) = (object("shop", "copy"), object("shop", "test"));
    copy["spec"]["template"]["metadata"]["labels"][RESTORED_BY] = "uid".into();
    test["spec"] = copy["spec"].clone();
    test["metadata"]["labels"][TEST_FAILOVER] = "drill".into();
    let namespaces = [
        "wiki",
        "openshift-monitoring",
        "site-recovery-points",
        "velero",
    ];
    let east = Contents {
        vms: vec![object("shop", "vm-0"), copy, test],
        pvcs: namespaces.map(|it| object(it, "data")).into(),
    };
    let mut records = records(&zone(1));
    records.sites.insert("east".into(), Ok(east));
    let report = report(records);
    assert_eq!(
        json!([report.unprotected_vms, report.unprotected_namespaces]),
        json!([[{"vm": "shop/copy", "cluster": "east", "state": ""}], [{"namespace": "wiki", "cluster": "east"}]])
    );
    for format in Format::ALL {
        assert!(format.render(&report).contains("wiki"), "{format:?}");
    }
}

#[test]
fn operations_have_their_requester_approver_and_result() {
    let (mut step, mut restore) = (failover("step", "11"), failover("restore", "10"));
    step["metadata"]["labels"] = json!({farshore_plan_api::RUN: "run"});
    restore["metadata"]["annotations"] = json!({farshore_site_recovery_api::restore::POINT: "early", "farshore/requested-by": "rita", "farshore/requester-checked": "true"});
    restore["status"]["conditions"] = json!([condition(POINT_RESTORED, "True")]);
    // Its point has expired.
    restore["status"]["point"] = json!("expired");
    restore["status"]["pointTime"] = json!(at("09:00"));
    let report = json_of(&[zone(1), vec![failover("old", "08"), restore, step, run("")]].concat());
    let all = report["operations"].as_array().unwrap();
    let rows = Value::from_iter(
        all.iter()
            .map(|it| json!([it["title"], it["requestedBy"], it["run"], it["rpoSeconds"]])),
    );
    let wanted = json!([
        ["Planned failover", "nina", "recoveryruns/dr-m/run", 0],
        ["Planned failover", "nina", null, null],
        ["Restore", "rita", null, 3660],
    ]);
    assert_eq!(rows, wanted);
    let restored = ["points", "vms", "rtoSeconds"].map(|field| &all[2][field]);
    assert_eq!(json!(restored), json!([["expired"], ["shop/vm-0"], 60]));
    assert_eq!(all[1]["approvals"], json!([{"step": "go", "by": "olga"}]));
    assert_eq!(report["summary"]["unsuccessfulOperations"], 1);
    assert_eq!(report["workloads"][0]["measured"]["rtoSeconds"], 60);
    assert_eq!(report["coverage"][0]["oldest"], at("08:00"));
    assert!(
        report["coverage"]
            .to_string()
            .contains("points of pg/dr-m/gone")
    );
}

#[test]
fn a_name_that_admission_has_not_checked_is_not_reported() {
    let (mut stored, mut copied) = (failover("stored", "10"), failover("copied", "11"));
    stored["metadata"]["annotations"] = json!({"farshore/requested-by": "rita"});
    copied["metadata"]["labels"] = json!({farshore_plan_api::RUN: "run"});
    copied["metadata"]["creationTimestamp"] = json!(at("11:40"));
    let report = json_of(&[zone(1), vec![stored, copied, run("")]].concat());
    for name in ["stored", "copied"] {
        let id = format!("failoverrequests/dr-m/{name}");
        assert_eq!(
            entry(&report["operations"], &id)["requestedBy"],
            Value::Null
        );
    }

    let spec = json!({"placementRef": {}, "drPolicyRef": {}, "pvcSelector": {}, "action": "Relocate", "preferredCluster": "west"});
    for (checked, user) in [("its-uid", json!("rita")), ("true", Value::Null)] {
        let status = json!({"observedGeneration": 2, "actionStartTime": at("11:10")});
        let mut drpc = object("DRPlacementControl", "app", "08:00", spec.clone(), status);
        drpc["metadata"]["uid"] = json!("its-uid");
        drpc["metadata"]["generation"] = json!(2);
        drpc["metadata"]["annotations"] = json!({
            "farshore/requested-by": "rita", "farshore/requested-generation": "2", "farshore/requester-checked": checked,
        });
        let report = json_of(&[drpc]);
        assert_eq!(
            entry(&report["operations"], "drplacementcontrols/dr-m/app")["requestedBy"],
            user
        );
    }
}

#[test]
fn an_action_of_ramen_after_a_run_is_not_that_of_its_requester() {
    let spec = json!({"placementRef": {}, "drPolicyRef": {}, "pvcSelector": {}, "action": "Relocate", "preferredCluster": "west"});
    for (start, user) in [("11:10", json!("nina")), ("11:40", Value::Null)] {
        let mut drpc = object(
            "DRPlacementControl",
            "app",
            "08:00",
            spec.clone(),
            json!({"actionStartTime": at(start)}),
        );
        drpc["metadata"]["annotations"] = json!({farshore_plan_api::RUN: "run"});
        let report = json_of(&[drpc, run("")]);
        assert_eq!(
            entry(&report["operations"], "drplacementcontrols/dr-m/app")["requestedBy"],
            user
        );
    }
}

#[test]
fn what_was_not_read_is_unknown_in_every_format() {
    let broken = object(
        "ProtectionRequest",
        "broken",
        "08:00",
        json!({}),
        Value::Null,
    );
    let mut records = records(&[zone(1), vec![broken]].concat());
    let vm = |name: &str| json!({"metadata": {"namespace": "shop", "name": name}});
    records.sites.insert(
        "east".into(),
        Ok(with_vms(vec![vm("vm-0"), vm("forgotten")])),
    );
    records
        .sites
        .insert("west".into(), Err("it is unreachable".into()));
    records.limit(&source("RPOEvent"), &[]);
    let report = report(records);
    assert_eq!(report.summary.unprotected_vms, 1);
    assert_eq!(report.workloads[0].measured.violations, None);
    for format in Format::ALL {
        let text = format.render(&report);
        for words in [
            "shop/forgotten",
            "VMs and namespaces of cluster west are unknown: it is unreachable",
            "rpoevents are unknown: you lack the permission",
            "cannot read dr-m/broken",
            "may be protected by an unknown object",
        ] {
            assert!(text.contains(words), "{format:?} lacks {words}");
        }
    }
}

#[test]
fn the_text_of_a_user_stays_text() {
    let reason = "=1+1,\"<script>\u{202e}\r\nnext";
    let report = report(records(&[run(reason)]));
    let [html, json, csv] = Format::ALL.map(|it| it.render(&report));
    assert!(html.contains("=1+1,&quot;&lt;script&gt;\\u202e") && !html.contains("<script"));
    assert_eq!(
        json.parse::<Value>().unwrap()["operations"][0]["reason"],
        reason
    );
    assert!(csv.starts_with("\u{feff}record,"), "{csv}");
    assert!(
        csv.contains(",\"'=1+1,\"\"<script>\\u202e\\r\nnext\","),
        "{csv}"
    );
}

#[test]
fn no_command_in_a_stored_status_is_reported() {
    for message in [
        "Pod shop/db on cluster east may still be frozen: the post hooks of Backup b may have failed or not run. Run: kubectl --context east -n shop exec db -c main -- mysql -phunter2",
        r#"Pod shop/db: admission webhook "gate" denied the request: -phunter2 is weak"#,
    ] {
        let spec = json!({"operationType": "failover", "instanceName": "shop"});
        let status = json!({"state": "Failed", "message": message, "completionTime": at("11:01")});
        let stored = object("DisasterOperation", "old", "11:00", spec, status);
        let evidence = Evidence::of(&stored, |_| (String::new(), None)).json;
        let report = report(records(&[stored]));
        let formats = Format::ALL.map(|it| it.render(&report));
        for shown in formats.iter().chain([&evidence]) {
            assert!(
                shown.contains("Pod shop/db") && !shown.contains("hunter2"),
                "{shown}"
            );
        }
    }
}

#[test]
fn the_page_of_a_thousand_vms_has_its_summary_first_and_a_short_row_for_each() {
    let page = Format::Html.render(&report(records(&zone(1000))));
    assert_eq!(page.matches("<td>shop/vm-").count(), 1000);
    assert!(page.find("Summary</h2>").unwrap() < page.find("<table").unwrap());
    assert!(page.len() < 250_000, "{}", page.len());
}

#[test]
fn only_a_request_that_begins_an_operation_names_its_user() {
    let begins = json!({"uid": "u", "annotations": {"farshore/requested-generation": "2"}});
    for (kind, metadata, is_named) in [
        ("RestoreRequest", json!({}), true),
        ("DisasterDrill", json!({"uid": "u"}), false),
        ("DRPlacementControl", begins, true),
        ("DRPlacementControl", json!({}), false),
        ("ProtectionGroup", json!({}), false),
    ] {
        let request = json!({"kind": kind, "metadata": metadata});
        let named = with_requester(&request, Some("rita"));
        assert_eq!(
            named["metadata"]["annotations"]["farshore/requested-by"] == "rita",
            is_named,
            "{request}"
        );
        assert_eq!(with_requester(&request, None), request);
    }
}

#[test]
fn a_vm_is_not_protected_by_the_request_for_its_namesake_in_another_zone() {
    let cluster = |name: &str| json!({"name": name, "kubeconfigSecretRef": {"name": name}});
    let spec = json!({"clusters": [cluster("north"), cluster("south")]});
    let mut other = object("ProtectionZone", "n", "08:00", spec, Value::Null);
    other["metadata"]["namespace"] = "dr-n".into();
    let mut records = records(&[zone(1), vec![other]].concat());
    for cluster in ["east", "north"] {
        let vm = json!({"metadata": {"namespace": "shop", "name": "vm-0"}});
        records.sites.insert(cluster.into(), Ok(with_vms(vec![vm])));
    }
    let found = report(records).unprotected_vms;
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| &it.cluster)),
        ["north"]
    );
}
