//! CRDs, namespaces and claims that protection needs, and other users of its disks.

use farshore_common::Seen;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_core::admission::{Verdict, claim, deletion};
use serde_json::{Value, json};

use super::could_not_read;
use super::world::*;

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name, "namespace": "shop"}})
}

fn resources() -> Seen<Vec<DRBDResource>> {
    let mut resource = resource("Primary", &[7000, 7001]);
    resource.metadata.uid = Some("r1".into());
    Seen::Present(vec![resource])
}

fn said(verdict: &Verdict) -> &str {
    verdict.refusal.as_ref().map_or("", |r| &r.message)
}

#[test]
fn kubernetes_the_product_and_an_annotated_object_pass() {
    let mut object = named("x");
    assert!(deletion::judged(&delete(&object), &on_workload()).is_some());
    for who in [NAMESPACES, COLLECTOR, WORKLOAD, REMOTE] {
        assert!(
            deletion::judged(&by(who, delete(&object)), &on_workload()).is_none(),
            "{who}"
        );
    }
    assert!(deletion::judged(&delete(&leaving(&object)), &on_workload()).is_none());
    object["metadata"]["annotations"] = json!({"siterecovery.trilio.io/break-glass": "true"});
    assert!(deletion::judged(&delete(&object), &on_workload()).is_none());
}

#[test]
fn a_crd_and_the_hubs_namespaces_stay_while_they_are_in_use() {
    let crd = named("protectionrequests.siterecovery.trilio.io");
    let refused = deletion::definition(&crd, &Seen::Present(2));
    assert!(said(&refused).contains("delete the ProtectionZone first"));
    assert!(refused.warnings[0].contains("kubectl annotate crd protectionrequests."));
    assert!(deletion::definition(&crd, &Seen::Present(0)).is_allowed());
    assert!(could_not_read(
        &deletion::definition(&crd, &unknown()),
        "the objects of"
    ));

    let judge = |requests| deletion::hub_namespace(&named(NS), "metro1", &requests);
    assert!(said(&judge(Seen::Present(2))).contains("still has 2 ProtectionRequests"));
    assert!(judge(Seen::Present(0)).is_allowed());
    assert!(could_not_read(&judge(unknown()), "ProtectionRequests"));
}

#[test]
fn only_a_credential_that_protected_vms_need_stays() {
    let judge = |name, zone, requests| deletion::credential(&named(name), &zone, &requests);
    let (used, two) = (|| Seen::Present(zone()), || Seen::Present(2));
    let refused = judge("west", used(), two());
    assert!(said(&refused).ends_with("dr renew site-recovery --site west"));
    assert!(refused.warnings[0].contains("annotate -n dr-metro1 secret west "));
    assert!(could_not_read(
        &judge("west", unknown(), two()),
        "the ProtectionZone"
    ));
    for verdict in [
        judge("former-west", used(), unknown()),
        judge("west", used(), Seen::Present(0)),
        judge("west", Seen::Present(leaving(&zone())), two()),
        judge("west", Seen::Absent, two()),
    ] {
        assert_eq!(verdict, Verdict::default());
    }
}

#[test]
fn a_site_keeps_the_products_namespaces_and_warns_about_a_vms() {
    let judge = |name, resources| deletion::site_namespace(&named(name), &resources);
    for ours in ["trilio-site-recovery-system", NS] {
        assert!(deletion::may_be_ours(ours));
        assert!(said(&judge(ours, resources())).contains("protects shop/db01"));
        assert_eq!(judge(ours, Seen::Present(vec![])), Verdict::default());
    }
    let own = judge("shop", resources());
    assert!(own.is_allowed() && own.warnings[0].contains("1 protected VM"));
    for facts in [resources(), unknown()] {
        assert_eq!(judge("dr-other", facts), Verdict::default());
    }
}

#[test]
fn the_claims_of_a_protected_vm_stay() {
    let owned = |name| {
        let mut claim = named(name);
        claim["metadata"]["ownerReferences"] = json!([{"uid": "r1"}]);
        claim
    };
    let going = resources().map(|all| vec![leaving(&all[0])]);
    for (claim, part) in [
        (named("data"), "replicated disk"),
        (owned("data-drbd"), "DRBD device"),
        (owned("drbdmd-00000000-1"), "DRBD metadata"),
    ] {
        assert!(said(&claim::deleted(&claim, &resources())).contains(part));
        assert!(claim::deleted(&claim, &going).is_allowed());
        assert!(claim::deleted(&claim, &unknown()).is_allowed());
    }
    for foreign in ["other", "data-drbd", "drbdmd-00000000-1"] {
        assert!(claim::deleted(&named(foreign), &resources()).is_allowed());
    }
}

#[test]
fn nothing_writes_below_drbd_once_the_vm_has_switched() {
    let judge = |source: Value, vm: Seen<Value>| {
        let asked = create(
            &json!({"kind": "Pod", "spec": {"volumes": [{"name": "a", "persistentVolumeClaim": source}]}}),
        );
        let all = resources();
        let (pod, claims) = claim::taken(&asked)?;
        let (backing, _) = claim::backed(&claims, all.present()?)?;
        claim::used(pod, backing, &vm).refusal
    };
    let (data, switched) = (
        json!({"claimName": "data"}),
        Seen::Present(protected_machine()),
    );
    assert!(
        judge(data.clone(), switched.clone())
            .unwrap()
            .message
            .contains("bypass DRBD")
    );
    assert_eq!(judge(data, Seen::Present(machine())), None);
    assert_eq!(
        judge(json!({"claimName": "data-drbd"}), switched.clone()),
        None
    );
    assert_eq!(
        judge(json!({"claimName": "data", "readOnly": true}), switched),
        None
    );
    assert_eq!(
        claim::taken(&create(&machine())).unwrap().1,
        ["root", "data"]
    );
    let stopped = update(&machine(), |vm| vm["spec"]["runStrategy"] = json!("Halted"));
    assert_eq!(claim::taken(&stopped), None);
}

#[test]
fn the_old_claim_of_a_standby_without_a_node_may_go() {
    let mut standby = resource("Secondary", &[7000]);
    for node in [Some("n1"), None] {
        standby.spec.node_name = node.map(Into::into);
        let verdict = claim::deleted(&named("root"), &Seen::Present(vec![standby.clone()]));
        assert_eq!(verdict.is_allowed(), node.is_none());
    }
}
