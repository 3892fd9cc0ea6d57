//! A rehearsal: copies of a group run beside it, and nobody else notices.

use farshore_lab::wait::eventually;
use farshore_site_recovery_api::TestFailover;
use farshore_site_recovery_api::test_failover::{TestFailoverStatus, TestPhase};
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::kubevirt::Webhook;
use farshore_site_recovery_lab::user::{Vm, has_condition};
use k8s_openapi::api::core::v1::{Namespace, PersistentVolumeClaim};
use kube::api::{Api, ListParams, Patch, PatchParams};
use serde_json::{Value, json};

use super::blocked::group_of;
use super::{
    ZONE, assert_no_data_loss, engine, lab_with_busy_group, lab_with_group, lab_with_zone, pass,
    user,
};

pub(super) fn manifest(name: &str, spec: Value) -> Value {
    let mut whole = json!({
        "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "TestFailover",
        "metadata": { "name": name, "namespace": format!("dr-{ZONE}") },
        "spec": { "protectionGroupRef": { "name": "shop" } },
    });
    whole["spec"]
        .as_object_mut()
        .unwrap()
        .extend(spec.as_object().unwrap().clone());
    whole
}

/// Waits until a test is in this phase.
pub(super) async fn in_phase(
    lab: &SiteRecoveryLab,
    name: &str,
    phase: TestPhase,
) -> TestFailoverStatus {
    user(lab).test_in_phase(name, phase).await.unwrap()
}

pub(super) async fn clean_up(lab: &SiteRecoveryLab, name: &str) {
    let tests: Api<TestFailover> = user(lab).api();
    let end = Patch::Merge(json!({ "spec": { "cleanup": true } }));
    tests
        .patch(name, &PatchParams::default(), &end)
        .await
        .unwrap();
}

/// Namespaces of tests and disks made for them.
async fn left(lab: &SiteRecoveryLab, cluster: &str) -> Vec<String> {
    let of_tests = ListParams::default().labels("siterecovery.trilio.io/test-failover");
    let admin = &lab.cluster(cluster).admin;
    let namespaces: Api<Namespace> = Api::all(admin.clone());
    let claims: Api<PersistentVolumeClaim> = Api::all(admin.clone());
    let mut all: Vec<String> = namespaces
        .list(&of_tests)
        .await
        .unwrap()
        .into_iter()
        .filter_map(|n| n.metadata.name)
        .collect();
    all.extend(
        claims
            .list(&of_tests)
            .await
            .unwrap()
            .into_iter()
            .filter_map(|c| c.metadata.name),
    );
    all
}

/// C28, C29.
#[tokio::test(start_paused = true)]
async fn copies_run_beside_production_which_goes_on_writing() {
    let (lab, vms) = lab_with_busy_group().await;
    pass(5).await;
    let ledger = lab.guests.ledger();
    let gaps = |vm: &Vm| ledger.gaps(&vm.key()).len();
    let before: Vec<usize> = vms.iter().map(gaps).collect();
    user(&lab)
        .apply("hub", &manifest("friday", json!({})))
        .await
        .unwrap();
    let status = in_phase(&lab, "friday", TestPhase::Running).await;
    assert!(has_condition(
        &status.conditions,
        "IsolationEnforced",
        "True"
    ));
    let namespace = status.test_namespace.unwrap();
    assert!(namespace.starts_with("site-recovery-shop-"), "{namespace}");
    for vm in &vms {
        let copy = format!("{namespace}/{}", vm.name);
        assert_eq!(
            (lab.guests.places(&copy), lab.guests.places(&vm.key())),
            (vec!["west".into()], vec!["east".into()])
        );
        user(&lab).protected(vm).await.unwrap();
    }
    clean_up(&lab, "friday").await;
    in_phase(&lab, "friday", TestPhase::Completed).await;
    assert_eq!(left(&lab, "west").await, Vec::<String>::new());
    pass(5).await;
    if engine().is_virtual() {
        assert_eq!(
            vms.iter().map(gaps).collect::<Vec<_>>(),
            before,
            "production stood still"
        );
    }
    user(&lab).group_ready("shop").await.unwrap();
    assert_no_data_loss(&lab, "east", &vms).await;
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}

/// db01 writes to its disks in turn: number n to the first, then n to the second.
#[tokio::test(start_paused = true)]
async fn the_disks_of_a_copy_show_one_moment() {
    let (lab, vms) = lab_with_busy_group().await;
    let (db01, ledger) = (&vms[0], lab.guests.ledger());
    for round in 0..3 {
        pass(2).await;
        let name = format!("look-{round}");
        user(&lab)
            .apply(
                "hub",
                &manifest(&name, json!({ "startVMs": false, "vmNames": ["db01"] })),
            )
            .await
            .unwrap();
        let status = in_phase(&lab, &name, TestPhase::Running).await;
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(
            lab.cluster("west").admin.clone(),
            &status.test_namespace.unwrap(),
        );
        let mut highest = vec![];
        for (index, (disk, _)) in db01.disks.iter().enumerate() {
            let volume = eventually("a disk from its snapshot", || async {
                let all = claims.list(&ListParams::default()).await?.items;
                let of_disk = |c: &&PersistentVolumeClaim| {
                    c.metadata
                        .name
                        .as_ref()
                        .is_some_and(|n| n.ends_with(&format!("-{index}")))
                };
                let bound = all
                    .iter()
                    .find(of_disk)
                    .and_then(|c| c.spec.as_ref()?.volume_name.clone());
                Ok(bound.and_then(|pv| lab.storage.volume("west", &pv)))
            })
            .await
            .unwrap();
            let verdict = ledger.verify(
                &db01.key(),
                disk,
                |block| volume.read(block),
                volume.blocks(),
            );
            assert!(
                verdict.highest > 0 && verdict.missing.iter().all(|n| *n > verdict.highest),
                "{verdict:?}"
            );
            highest.push(verdict.highest);
        }
        // How far the numbers of its disks are apart was settled when the guest booted: one more between its two
        // writes.
        let written = [0, 1].map(|i| ledger.last_acknowledged(&db01.key(), &db01.disks[i].0));
        let apart = |n: &[u64]| n[0] as i64 - n[1] as i64;
        assert!(
            (apart(&highest) - apart(&written)).abs() <= 1,
            "{highest:?}, and production has {written:?}"
        );
        clean_up(&lab, &name).await;
        in_phase(&lab, &name, TestPhase::Completed).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_disaster_does_not_wait_for_a_test() {
    let (lab, vms) = lab_with_group().await;
    user(&lab)
        .apply("hub", &manifest("friday", json!({})))
        .await
        .unwrap();
    in_phase(&lab, "friday", TestPhase::Running).await;
    lab.set_site("east", false).await.unwrap();
    user(&lab)
        .fail_over_unplanned("east-is-lost", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
    in_phase(&lab, "friday", TestPhase::Completed).await;
    assert_eq!(left(&lab, "west").await, Vec::<String>::new());
}

/// Runs a test until its VMs run, and returns its status.
async fn run_test(lab: &SiteRecoveryLab) -> TestFailoverStatus {
    user(lab)
        .apply("hub", &manifest("friday", json!({})))
        .await
        .unwrap();
    in_phase(lab, "friday", TestPhase::Running).await
}

#[tokio::test(start_paused = true)]
async fn a_test_vm_starts_with_kubemacpool_and_a_service_account() {
    let (lab, vms) = (lab_with_zone().await, [Vm::new("shop", "db01", 1, 32)]);
    let enforce = "pod-security.kubernetes.io/enforce";
    for site in ["east", "west"] {
        user(&lab)
            .enable_webhook(site, Webhook::MacPool)
            .await
            .unwrap();
        user(&lab)
            .apply(site, &farshore_lab::lab::namespace("shop"))
            .await
            .unwrap();
        let labels = json!({"metadata": {"labels": {enforce: "privileged"}}});
        lab.objects(site, "Namespace", "")
            .patch("shop", labels)
            .await
            .unwrap();
        let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "db", "namespace": "shop"}});
        user(&lab).apply(site, &account).await.unwrap();
    }
    let mac = "02:00:00:aa:bb:01";
    let edit = |vm: &mut Value| {
        let spec = &mut vm["spec"]["template"]["spec"];
        spec["networks"] = json!([{"name": "default", "pod": {}}]);
        spec["domain"]["devices"]["interfaces"] =
            json!([{"name": "default", "masquerade": {}, "macAddress": mac}]);
        let token = json!({"name": "token", "serviceAccount": {"serviceAccountName": "db"}});
        spec["volumes"].as_array_mut().unwrap().push(token);
    };
    group_of(&lab, &vms, |_| {}, edit).await;
    let namespace = run_test(&lab).await.test_namespace.unwrap();
    let instance = lab
        .objects("west", "VirtualMachineInstance", &namespace)
        .get("db01")
        .await
        .unwrap();
    let own = instance["status"]["interfaces"][0]["mac"].as_str();
    assert!(own.is_some_and(|own| own != mac), "{instance:#}");
    let created = lab
        .objects("west", "Namespace", "")
        .get(&namespace)
        .await
        .unwrap();
    assert_eq!(created["metadata"]["labels"][enforce], "privileged");
}

#[tokio::test(start_paused = true)]
async fn a_test_vm_starts_from_node_local_storage_that_rounds_up_with_its_state() {
    for mode in ["Block", "Filesystem"] {
        let (lab, vms) = (lab_with_zone().await, [Vm::new("shop", "db01", 1, 40)]);
        user(&lab)
            .create_class("east", "lvm", json!({"nodeLocal": "true"}))
            .await
            .unwrap();
        user(&lab)
            .create_class(
                "west",
                "lvm",
                json!({"nodeLocal": "true", "roundUpTo": "64Mi"}),
            )
            .await
            .unwrap();
        let claim = |claim: &mut Value| {
            claim["spec"]["storageClassName"] = json!("lvm");
            claim["spec"]["volumeMode"] = json!(mode);
        };
        let tpm = |vm: &mut Value| {
            vm["spec"]["template"]["spec"]["domain"]["devices"]["tpm"] = json!({"persistent": true})
        };
        group_of(&lab, &vms, claim, tpm).await;
        pass(5).await;
        let status = run_test(&lab).await;
        let namespace = status.test_namespace.unwrap();
        assert_eq!(lab.guests.places(&format!("{namespace}/db01")), ["west"]);
        let resources = lab
            .objects("west", "DRBDResource", "shop")
            .list("")
            .await
            .unwrap();
        let mut volumes = farshore_lab::objects::items(&resources[0]["spec"]["volumes"]);
        let is_block =
            volumes.any(|v| v["name"] == "persistent-state" && v["volumeMode"] == "Block");
        let expected = if is_block { "True" } else { "False" };
        assert!(
            has_condition(&status.conditions, "StateRestored", expected),
            "{:#?}",
            status.conditions
        );
        let claims = lab.objects("west", "PersistentVolumeClaim", &namespace);
        let state = claims.list("persistent-state-for=db01").await.unwrap();
        assert_eq!(
            (state.len(), state[0]["spec"]["dataSource"].is_object()),
            (1, is_block)
        );
        clean_up(&lab, "friday").await;
        in_phase(&lab, "friday", TestPhase::Completed).await;
        assert_eq!(left(&lab, "west").await, Vec::<String>::new());
        assert_no_data_loss(&lab, "east", &vms).await;
    }
}
