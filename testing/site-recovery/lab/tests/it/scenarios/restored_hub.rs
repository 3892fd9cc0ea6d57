//! A hub that is restored from manifests adopts its replicas.

use farshore_site_recovery_lab::SiteRecoveryLab;
use serde_json::{Value, json};

use super::{
    assert_no_data_loss, instance_uid, lab_without_guards, pass, request, request_says, user,
};

/// Removes an object from the hub, without anything being done about it.
async fn forget(lab: &SiteRecoveryLab, kind: &str, names: &[&str]) {
    lab.fault("wire partition --process tsr-manager --for 5s")
        .await
        .unwrap();
    for name in names {
        let objects = user(lab).hub(kind);
        objects
            .patch(name, json!({"metadata": {"finalizers": null}}))
            .await
            .unwrap();
        objects.delete(name).await.unwrap();
    }
    pass(20).await;
}

#[tokio::test(start_paused = true)]
async fn a_restored_request_adopts_its_replicas_and_never_changes_the_roles() {
    let (lab, vms) = lab_without_guards().await;
    let vm = &vms[0];
    let instance = instance_uid(&lab, "east", vm).await;
    forget(&lab, "ProtectionRequest", &["db01"]).await;
    request(&lab, vm, "Online").await;
    user(&lab).protected(vm).await.unwrap();
    user(&lab).group_ready("shop").await.unwrap();
    assert_eq!(instance_uid(&lab, "east", vm).await, instance);

    user(&lab).fail_over("there", "shop", "west").await.unwrap();
    user(&lab).group_ready("shop").await.unwrap();
    let instance = instance_uid(&lab, "west", vm).await;
    // The manifests still name east.
    forget(&lab, "ProtectionRequest", &["db01", "web01"]).await;
    for vm in &vms {
        request(&lab, vm, "Online").await;
        request_says(&lab, &vm.name, ("Protected", "False"), "assigned to west").await;
    }
    pass(60).await;
    user(&lab)
        .fail_over_unplanned("confirm", "shop", "west")
        .await
        .unwrap();
    user(&lab).protected(vm).await.unwrap();
    user(&lab).group_ready("shop").await.unwrap();
    assert_eq!(instance_uid(&lab, "west", vm).await, instance);

    user(&lab).fail_over("back", "shop", "east").await.unwrap();
    for vm in &vms {
        user(&lab).unprotect(vm).await.unwrap();
    }
    pass(20).await;
    let left = lab
        .objects("west", "PersistentVolumeClaim", "shop")
        .list("")
        .await;
    assert_eq!(left.unwrap(), [Value::Null; 0]);
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn deleting_the_crd_of_requests_unprotects_nothing() {
    let (lab, vms) = lab_without_guards().await;
    let instance = instance_uid(&lab, "east", &vms[0]).await;
    let crds = lab.objects("hub", "CustomResourceDefinition", "");
    crds.delete("protectionrequests.siterecovery.trilio.io")
        .await
        .unwrap();
    pass(120).await;
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, instance);
    for vm in &vms {
        request(&lab, vm, "Online").await;
        user(&lab).protected(vm).await.unwrap();
    }
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, instance);
    assert_no_data_loss(&lab, "west", &vms).await;
}
