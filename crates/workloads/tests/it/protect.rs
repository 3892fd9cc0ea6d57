//! What is proposed for protecting and unprotecting VMs, and for their groups and rules.

use farshore_common::kind::{NAMESPACE, NODE, PERSISTENT_VOLUME_CLAIM, POD, STORAGE_CLASS};
use farshore_site_recovery_api::meta::annotations::SITE_VALUES;
use farshore_site_recovery_api::protection_group::GroupMember;
use farshore_site_recovery_api::rule::Rule;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone};
use farshore_site_recovery_core::kinds::VM;
use farshore_workloads::propose::protect::group;
use farshore_workloads::propose::protect::rule::SetRule;
use farshore_workloads::propose::protect::survey::{Survey, Surveyor};
use farshore_workloads::propose::protect::unprotect::UnprotectVms;
use farshore_workloads::propose::protect::vms::{
    ProtectVms, RequestOptions, Selection, ZoneObjects,
};
use farshore_workloads::propose::{Proposal, Write};
use farshore_workloads::site_lists::{Listing, SiteLists};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const NOW: &str = "2026-01-01T00:00:00Z";

fn object<T: DeserializeOwned>(name: &str, spec: Value, status: Value) -> T {
    let metadata = json!({"namespace": "dr-m", "name": name});
    serde_json::from_value(json!({"metadata": metadata, "spec": spec, "status": status})).unwrap()
}

fn holding(type_: &str) -> Value {
    json!([{"type": type_, "status": "True", "reason": type_, "message": "", "lastTransitionTime": NOW}])
}

fn zone(is_west_up: bool) -> ProtectionZone {
    let cluster = |name: &str| json!({"name": name, "kubeconfigSecretRef": {"name": name}});
    let probes =
        json!([{"name": "east", "reachable": true}, {"name": "west", "reachable": is_west_up}]);
    let status = json!({"clusters": probes, "conditions": holding("ClustersValidated")});
    object(
        "m",
        json!({"clusters": [cluster("east"), cluster("west")]}),
        status,
    )
}

fn rule(namespaces: &str, selector: &str) -> Rule {
    Rule::new(
        namespaces.split(',').map(String::from).collect(),
        Some(selector.into()),
    )
}

fn vms(count: usize) -> Vec<Value> {
    let vm = |number| {
        let name = format!("vm-{number}");
        let volumes = json!([{"name": "root", "persistentVolumeClaim": {"claimName": name}}]);
        json!({"metadata": {"namespace": "erp", "name": name, "labels": {"tier": "gold"}}, "spec": {"runStrategy": "Always", "template": {"spec": {"volumes": volumes}}}})
    };
    (0..count).map(vm).collect()
}

/// Two sites of one node each. East has these VMs.
fn answer(listing: &Listing, vms: &[Value]) -> Vec<Value> {
    let claim = |vm: &Value| json!({"metadata": {"namespace": "erp", "name": vm["metadata"]["name"]}, "spec": {"volumeMode": "Block", "storageClassName": "fast"}, "status": {"capacity": {"storage": "1Gi"}}});
    let ready = holding("Ready");
    match (listing.kind, listing.cluster.as_str()) {
        (VM, "east") => vms.to_vec(),
        (PERSISTENT_VOLUME_CLAIM, "east") => vms.iter().map(claim).collect(),
        (NAMESPACE, _) => vec![json!({"metadata": {"name": "erp"}})],
        (STORAGE_CLASS, _) => vec![json!({"metadata": {"name": "fast"}, "provisioner": "csi"})],
        (POD, _) => vec![
            json!({"metadata": {"name": "agent"}, "spec": {"nodeName": "a", "containers": []}, "status": {"phase": "Running", "conditions": ready}}),
        ],
        (NODE, _) => {
            let labels = json!({"kubernetes.io/hostname": "a", "kubevirt.io/schedulable": "true"});
            let addresses = json!([{"type": "InternalIP", "address": "192.0.2.1"}]);
            vec![
                json!({"metadata": {"name": "a", "labels": labels}, "status": {"conditions": ready, "addresses": addresses}}),
            ]
        }
        _ => Vec::new(),
    }
}

/// The survey for the group `gold`, and how many requests it takes.
fn survey(selection: Selection, vms: &[Value], groups: Vec<ProtectionGroup>) -> (Survey, usize) {
    let zone = ZoneObjects {
        zone: zone(true),
        requests: Vec::new(),
        groups,
        policies: vec![object("m-default", json!({"isDefault": true}), Value::Null)],
    };
    let asked = ProtectVms {
        source: "east".into(),
        selection,
        group: Some("gold".into()),
        options: RequestOptions::default(),
    };
    let surveyor = Surveyor {
        asked: &asked,
        zone: &zone,
        target: "west",
    };
    let (mut lists, now) = (SiteLists::default(), NOW.parse().unwrap());
    let read = |lists: &mut SiteLists, listings: Vec<Listing>| {
        for listing in &listings {
            lists.add(listing.clone(), Ok(answer(listing, vms)));
        }
        listings.len()
    };
    let mut requests = read(&mut lists, surveyor.listings());
    let selected = surveyor.select(&lists, now).unwrap();
    let further = surveyor.further_listings(&lists, &selected);
    requests += read(&mut lists, further);
    let survey = surveyor.survey(&lists, selected, now).unwrap();
    requests += survey.samples.len();
    (survey, requests)
}

fn gold() -> Selection {
    Selection::Rule(rule("erp", "tier=gold"))
}

#[test]
fn the_preview_of_many_vms_takes_the_requests_of_ten_and_one_answer_holds_for_all_alike() {
    let (mut many, requests) = survey(gold(), &vms(200), Vec::new());
    assert_eq!(requests, survey(gold(), &vms(10), Vec::new()).1);
    assert_eq!(many.plans.len(), 200);
    for plan in &many.plans {
        assert_eq!(
            (plan.refused.len(), plan.warnings().count()),
            (0, 0),
            "{}",
            plan.text()
        );
    }
    many.add_dry_runs(vec![Some(Err("No pod is admitted.".into()))]);
    assert!(
        many.plans
            .iter()
            .all(|plan| plan.refused == ["No pod is admitted."])
    );
}

#[test]
fn the_preview_of_a_rule_refuses_what_its_manager_would() {
    let mut all = vms(20);
    let guest = "/spec/template/spec";
    all[0].pointer_mut(guest).unwrap()["networks"] =
        json!([{"name": "lan", "multus": {"networkName": "lan"}}]);
    all[1]["metadata"]["annotations"][SITE_VALUES] =
        json!({"/spec/dnsConfig": {"east": {}, "west": {}}})
            .to_string()
            .into();
    all[2].pointer_mut(guest).unwrap()["nodeSelector"] = json!({"gpu": "yes"});
    let refusal = |survey: &Survey, vm: &str| {
        let plan = survey.plans.iter().find(|plan| plan.vm == vm);
        plan.unwrap().refused.concat()
    };
    let (by_rule, _) = survey(gold(), &all, Vec::new());
    for (vm, why) in [
        (
            "erp/vm-0",
            "west has no NetworkAttachmentDefinition erp/lan",
        ),
        ("erp/vm-1", "Write /spec/template/spec/dnsConfig"),
        ("erp/vm-2", "gpu=yes"),
    ] {
        assert!(
            refusal(&by_rule, vm).contains(why),
            "{vm}: {}",
            refusal(&by_rule, vm)
        );
    }
    assert_eq!(refusal(&by_rule, "erp/vm-3"), "");

    let now = Selection::Matching {
        namespaces: vec!["erp".into()],
        selector: None,
    };
    let (once, _) = survey(now, &all, Vec::new());
    assert_eq!(refusal(&once, "erp/vm-0"), "");
    assert!(once.plans[0].text().contains("the standby cannot start"));
}

#[test]
fn a_rule_warns_of_a_typo_and_of_the_vms_that_another_rule_waits_for() {
    let (typo, _) = survey(
        Selection::Rule(rule("erp,epr", "tier=glod")),
        &vms(1),
        Vec::new(),
    );
    let warnings = typo.sorted.selection_warnings.concat();
    assert!(
        warnings.contains("no namespace epr") && warnings.contains("did you mean tier=gold?"),
        "{warnings}"
    );

    let first = object("first", json!({"rule": rule("erp", "tier")}), Value::Null);
    let (second, _) = survey(gold(), &vms(1), vec![first]);
    let cautions = second.sorted.cautions.concat();
    assert!(
        cautions.contains("takes erp/vm-0 before the rule of group first"),
        "{cautions}"
    );
}

fn fields(proposal: &Proposal) -> Vec<&str> {
    let blockers = proposal.blockers.iter();
    blockers
        .map(|blocker| blocker.field.as_deref().unwrap_or_default())
        .collect()
}

#[test]
fn a_rule_replaces_one_for_other_vms_only_when_asked_to() {
    let stored: ProtectionGroup = object(
        "gold",
        json!({"rule": rule("erp", "tier=gold")}),
        Value::Null,
    );
    for (namespaces, selector, replaces, expected) in [
        ("crm", "tier=gold", false, vec!["replaceRule"]),
        ("erp", "tier=silver", false, vec!["replaceRule"]),
        ("erp,crm", "tier=gold", false, vec![]),
        ("erp", "", false, vec![]),
        ("crm", "tier=gold", true, vec![]),
        ("erp", "tier in", true, vec!["selector"]),
        ("My Apps", "", true, vec!["namespaces"]),
    ] {
        let asked = SetRule {
            group: "gold".into(),
            rule: rule(namespaces, selector),
            replaces,
        };
        let proposal = asked.propose(&zone(true), Some(&stored));
        assert_eq!(fields(&proposal), expected, "{namespaces} {selector}");
        assert!(
            proposal
                .blockers
                .iter()
                .all(|blocker| !blocker.message.contains("spec."))
        );
    }
}

fn member(name: &str, start_order: i32, start_delay_seconds: i32) -> GroupMember {
    GroupMember {
        protection_request_ref: Some(name.into()),
        vm_ref: None,
        start_order,
        start_delay_seconds,
    }
}

#[test]
fn each_wrong_value_of_a_group_names_its_field() {
    let members = [
        member("a", 99, 120),
        member("b", 100, -5),
        member("a", 0, 0),
    ];
    assert_eq!(
        fields(&group::create("dr-m", "My Group", &members, Some(-5))),
        [
            "name",
            "rpoTargetSeconds",
            "members[1].startOrder",
            "members[1].startDelaySeconds",
            "members[2]"
        ]
    );
}

#[test]
fn a_member_is_unprotected_only_by_retiring_it_and_a_lost_site_is_named() {
    let spec = json!({"vmName": "a", "vmNamespace": "erp", "sourceCluster": "east"});
    let request: ProtectionRequest = object("a", spec, json!({"phase": "Protected"}));
    let groups = [object(
        "gold",
        json!({"members": [member("a", 0, 0), member("b", 0, 0)]}),
        Value::Null,
    )];
    let mut asked = UnprotectVms {
        requests: vec![request],
        keeps_standby: false,
        retires: false,
    };
    let plain = asked.propose(&zone(true), &groups);
    assert!(
        plain.blockers[0]
            .message
            .contains("member of ProtectionGroup gold")
            && plain.warnings.is_empty()
    );

    assert!(plain.data_at_risk[0].contains("all data that has no backup"));
    asked.keeps_standby = true;
    assert!(asked.propose(&zone(true), &groups).data_at_risk[0].contains("all later writes"));

    (asked.keeps_standby, asked.retires) = (false, true);
    let retired = asked.propose(&zone(false), &groups);
    assert!(retired.blockers.is_empty() && retired.warnings[0].contains("west is unreachable"));
    let [Write::Patch(group), Write::Patch(_), Write::Delete(_)] = &retired.writes[..] else {
        panic!("{:?}", retired.writes);
    };
    assert_eq!(group["spec"]["members"], json!([member("b", 0, 0)]));
}
