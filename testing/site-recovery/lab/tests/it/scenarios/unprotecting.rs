//! The end of a protection, and what a new one makes of what was left.

use farshore_lab::objects::name_of;
use farshore_lab::wait::eventually;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams};
use serde_json::{Value, json};

use super::{assert_no_data_loss, lab_with_group, lab_with_zone, pass, plain, user};

#[tokio::test(start_paused = true)]
async fn an_unprotected_vm_runs_on_its_own_disks_again() {
    // C30, C40: its namespace is not that of the control plane.
    let lab = lab_with_zone().await;
    let vm = Vm::new("shop", "db01", 1, 32);
    user(&lab)
        .protect("east", std::slice::from_ref(&vm), "Online")
        .await
        .unwrap();
    user(&lab).unprotect(&vm).await.unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    let machine = plain(
        &user(&lab)
            .machines("east", "shop")
            .get("db01")
            .await
            .unwrap(),
    );
    assert_eq!(
        machine["spec"]["template"]["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"],
        "db01-0"
    );
    for cluster in ["east", "west"] {
        let resources: Api<DRBDResource> =
            Api::namespaced(lab.cluster(cluster).admin.clone(), "shop");
        eventually("the resources gone", || async {
            Ok(resources
                .list(&ListParams::default())
                .await?
                .items
                .is_empty()
                .then_some(()))
        })
        .await
        .unwrap();
    }
    assert_no_data_loss(&lab, "east", std::slice::from_ref(&vm)).await;
    // Nothing is left on the other side, and everything is there again: all of it was copied.
    let west = lab.cluster("west").admin.clone();
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(west.clone(), "shop");
    eventually("the copy gone", || async {
        Ok(claims.get_opt("db01-0").await?.is_none().then_some(()))
    })
    .await
    .unwrap();
    let again = user(&lab).protection_manifest(&vm, "east", "Online");
    user(&lab).apply("hub", &again).await.unwrap();
    user(&lab).protected(&vm).await.unwrap();
    let resources: Api<DRBDResource> = Api::namespaced(west, "shop");
    let made = resources.list(&ListParams::default()).await.unwrap().items;
    assert!((7000..=8000).contains(&made[0].spec.volumes[0].port));
    assert_no_data_loss(&lab, "west", std::slice::from_ref(&vm)).await;
}

#[tokio::test(start_paused = true)]
async fn the_last_copy_of_a_vm_does_not_go_with_its_protection() {
    let (lab, vms) = lab_with_group().await;
    let vm = &vms[0];
    let requests: Api<ProtectionRequest> = user(&lab).api();
    let status = requests.get(&vm.name).await.unwrap().status.unwrap();
    let claim = &status.volumes[0].pvc;
    let claims = |cluster: &str| -> Api<PersistentVolumeClaim> {
        Api::namespaced(lab.cluster(cluster).admin.clone(), "shop")
    };
    super::break_glass_and_delete(&claims("east"), claim).await;
    user(&lab).delete_request(&vm.name).await.unwrap();
    eventually("the last copy told", || async {
        let status = requests.get(&vm.name).await?.status.unwrap_or_default();
        let told = status.conditions.iter().find(|c| c.type_ == "Unprotected");
        Ok(told
            .filter(|c| c.message.contains("west has the last replica"))
            .map(drop))
    })
    .await
    .unwrap();
    pass(60).await;
    claims("west").get(claim).await.unwrap();

    // What is left of it on east must not run when its disks go.
    let params = PatchParams::default();
    let halt = Patch::Merge(json!({ "spec": { "runStrategy": "Halted" } }));
    let machines = user(&lab).machines("east", "shop");
    machines.patch(&vm.name, &params, &halt).await.unwrap();
    let keep = Patch::Merge(json!({ "spec": { "sourceCluster": "west" } }));
    requests.patch(&vm.name, &params, &keep).await.unwrap();
    eventually("the request gone", || async {
        Ok(requests.get_opt(&vm.name).await?.is_none().then_some(()))
    })
    .await
    .unwrap();
    claims("west").get(claim).await.unwrap();
    let start = Patch::Merge(json!({ "spec": { "runStrategy": "Always" } }));
    let machines = user(&lab).machines("west", "shop");
    machines.patch(&vm.name, &params, &start).await.unwrap();
    user(&lab).vm_runs("west", vm).await.unwrap();
}

async fn note(lab: &SiteRecoveryLab, request: &str, annotation: &str) {
    let requests: Api<ProtectionRequest> = user(lab).api();
    let note = Patch::Merge(json!({ "metadata": { "annotations": { annotation: "true" } } }));
    let params = PatchParams::default();
    requests.patch(request, &params, &note).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_standby_is_kept_with_the_claims_of_which_the_source_had_spare_copies() {
    let lab = lab_with_zone().await;
    let vm = Vm::new("shop", "win1", 1, 32);
    let filesystem = |claim: &mut Value| claim["spec"]["volumeMode"] = json!("Filesystem");
    let tpm = |vm: &mut Value| {
        vm["spec"]["template"]["spec"]["domain"]["devices"]["tpm"] = json!({"persistent": true});
    };
    user(&lab)
        .create_vm_with("east", &vm, filesystem, tpm)
        .await
        .unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    let request = user(&lab).protection_manifest(&vm, "east", "Online");
    user(&lab).apply("hub", &request).await.unwrap();
    user(&lab).protected(&vm).await.unwrap();
    let state = async |cluster| {
        let claims = lab.objects(cluster, "PersistentVolumeClaim", "shop");
        let all = claims.list("").await.unwrap();
        all.iter()
            .any(|claim| name_of(claim).starts_with("drbdstate-"))
    };
    assert!(state("east").await);

    note(&lab, "win1", annotations::KEEP_STANDBY).await;
    user(&lab).unprotect(&vm).await.unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    pass(10).await;
    assert_eq!([state("east").await, state("west").await], [false, true]);
    assert_no_data_loss(&lab, "east", &[vm]).await;
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_becomes_the_standby_again_when_a_person_says_so() {
    let lab = lab_with_zone().await;
    let vm = Vm::new("shop", "db01", 2, 32);
    let vms = std::slice::from_ref(&vm);
    user(&lab).protect("east", vms, "Online").await.unwrap();
    note(&lab, "db01", annotations::KEEP_STANDBY).await;
    user(&lab).unprotect(&vm).await.unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    pass(30).await;

    let volume = |cluster: &str| {
        let claims: Api<PersistentVolumeClaim> =
            Api::namespaced(lab.cluster(cluster).admin.clone(), "shop");
        async move {
            claims
                .get("db01-0")
                .await
                .unwrap()
                .spec
                .unwrap()
                .volume_name
        }
    };
    let kept = volume("west").await;
    let again = user(&lab).protection_manifest(&vm, "east", "Online");
    user(&lab).apply("hub", &again).await.unwrap();
    let requests: Api<ProtectionRequest> = user(&lab).api();
    eventually("the old copy told", || async {
        let status = requests.get("db01").await?.status.unwrap_or_default();
        let mut told = status.conditions.iter();
        let told = told.find(|c| c.type_ == "Validated" && c.reason == "StandbyNameTaken");
        Ok(told
            .filter(|c| c.message.contains("reuse-standby=true"))
            .map(drop))
    })
    .await
    .unwrap();
    note(&lab, "db01", annotations::REUSE_STANDBY).await;
    user(&lab).protected(&vm).await.unwrap();
    assert_eq!(volume("west").await, kept);

    user(&lab).create_group("shop", vms).await.unwrap();
    user(&lab).fail_over("away", "shop", "west").await.unwrap();
    user(&lab).vm_runs("west", &vm).await.unwrap();
    pass(5).await;
    assert_no_data_loss(&lab, "west", vms).await;
}

/// A site that returns has this request on each RerunOnFailure VM that died with it.
#[tokio::test(start_paused = true)]
async fn a_pending_start_of_the_standby_is_cancelled() {
    let (lab, vms) = lab_with_group().await;
    user(&lab).fail_over("away", "shop", "west").await.unwrap();
    let east = user(&lab).machines("east", "shop");
    let (vm, params) = (&vms[0], PatchParams::default());
    let start = Patch::Merge(json!({"status": {"stateChangeRequests": [{"action": "Start"}]}}));
    let standby = || async { plain(&east.get(&vm.name).await.unwrap()) };

    east.patch_status(&vm.name, &params, &start).await.unwrap();
    eventually("the start cancelled", || async {
        Ok(standby().await["status"]["stateChangeRequests"]
            .is_null()
            .then_some(()))
    })
    .await
    .unwrap();

    let groups: Api<farshore_site_recovery_api::ProtectionGroup> = user(&lab).api();
    groups
        .delete("shop", &DeleteParams::default())
        .await
        .unwrap();
    eventually("the group gone", || async {
        Ok(groups.get_opt("shop").await?.is_none().then_some(()))
    })
    .await
    .unwrap();
    let requests: Api<ProtectionRequest> = user(&lab).api();
    east.patch_status(&vm.name, &params, &start).await.unwrap();
    requests
        .delete(&vm.name, &DeleteParams::default())
        .await
        .unwrap();
    eventually("the request gone", || async {
        Ok(requests.get_opt(&vm.name).await?.is_none().then_some(()))
    })
    .await
    .unwrap();
    pass(60).await;
    user(&lab).vm_runs("west", vm).await.unwrap();
    assert_eq!(standby().await["spec"]["runStrategy"], "Halted");
    assert_eq!(lab.guests.violations(), Vec::<String>::new());
}
