//! Deletions on the hub and on the sites that must not disturb production.

use farshore_lab::objects::{condition, is_deleting, name_of, text, uid_of};
use farshore_lab::scenario::until;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_lab::{SYSTEM_NAMESPACE, SiteRecoveryLab};
use serde_json::json;

use super::{assert_no_data_loss, lab_with_group, lab_with_unguarded_vm, lab_with_vm, pass, user};

const CRD: &str = "CustomResourceDefinition";

/// The instances on east and the claims on both sites, by UID.
async fn production(lab: &SiteRecoveryLab) -> Vec<String> {
    let mut found = Vec::new();
    for (cluster, kind) in [
        ("east", "VirtualMachineInstance"),
        ("east", "PersistentVolumeClaim"),
        ("west", "PersistentVolumeClaim"),
    ] {
        let all = lab.objects(cluster, kind, "shop").list("").await.unwrap();
        let staying = all.iter().filter(|object| !is_deleting(object));
        found.extend(
            staying.map(|object| format!("{cluster} {} {}", name_of(object), uid_of(object))),
        );
    }
    found
}

#[tokio::test(start_paused = true)]
async fn what_protection_needs_is_not_deleted_until_the_vms_are_unprotected() {
    let (lab, vms) = lab_with_group().await;
    let before = production(&lab).await;
    for (cluster, kind, name) in [
        ("hub", CRD, "protectionrequests.siterecovery.trilio.io"),
        ("hub", CRD, "protectiongroups.siterecovery.trilio.io"),
        ("hub", CRD, "protectionzones.siterecovery.trilio.io"),
        ("hub", "Namespace", "dr-metro"),
        ("hub", "Namespace", SYSTEM_NAMESPACE),
        ("east", CRD, "drbdresources.siterecovery.trilio.io"),
        ("west", CRD, "protectiongroups.siterecovery.trilio.io"),
        ("east", "Namespace", WORKLOAD_NAMESPACE),
        ("west", "Namespace", "dr-metro"),
    ] {
        let said = lab
            .objects(cluster, kind, "")
            .delete(name)
            .await
            .expect_err(name)
            .to_string();
        assert!(said.contains("nprotect the VMs"), "{said}");
    }
    for cluster in ["east", "west"] {
        let claims = lab.objects(cluster, "PersistentVolumeClaim", "shop");
        let all = claims.list("").await.unwrap();
        assert_eq!(
            all.len(),
            9,
            "three disks, each with metadata and a frontend"
        );
        for name in all.iter().map(name_of) {
            let said = claims.delete(name).await.expect_err(name).to_string();
            assert!(said.contains("delete its ProtectionRequest"), "{said}");
        }
    }
    let mut second = vms[1].manifests().pop().unwrap();
    second["metadata"]["name"] = json!("second");
    second["metadata"]["labels"]["siterecovery.trilio.io/zone"] = json!("metro");
    let said = super::refusal(user(&lab).apply("east", &second).await);
    assert!(said.contains("bypass DRBD"), "{said}");
    assert_eq!(production(&lab).await, before);
    assert_no_data_loss(&lab, "east", &vms).await;

    for vm in &vms {
        user(&lab).unprotect(vm).await.unwrap();
    }
    let standby = lab.objects("west", "PersistentVolumeClaim", "shop");
    until("the standby's claims gone", async || {
        Ok(standby.list("").await?.is_empty())
    })
    .await
    .unwrap();
    let crds = lab.objects("hub", CRD, "");
    crds.delete("protectionrequests.siterecovery.trilio.io")
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn without_webhooks_a_deleted_crd_or_namespace_leaves_vms_and_replicas_alone() {
    for (kind, name) in [
        (CRD, "protectionrequests.siterecovery.trilio.io"),
        (CRD, "protectiongroups.siterecovery.trilio.io"),
        ("Namespace", "dr-metro"),
    ] {
        let (lab, vms) = lab_with_unguarded_vm().await;
        let before = production(&lab).await;
        lab.objects("hub", kind, "").delete(name).await.unwrap();
        pass(90).await;
        assert_eq!(production(&lab).await, before, "{name}");
        assert_no_data_loss(&lab, "east", &vms).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_restored_from_an_outdated_manifest_stops_nothing() {
    let (lab, vms) = lab_with_vm(1).await;
    let before = production(&lab).await;
    let groups = user(&lab).hub("ProtectionGroup");
    lab.set_node("hub", "hub-1", false).await.unwrap();
    groups
        .patch("shop", json!({"metadata": {"finalizers": null}}))
        .await
        .unwrap();
    groups.delete("shop").await.unwrap();
    lab.set_node("hub", "hub-1", true).await.unwrap();
    pass(60).await;
    let mut outdated = user(&lab).group_manifest("shop", &vms);
    outdated["spec"]["desiredState"] = json!("stopped");
    user(&lab).apply("hub", &outdated).await.unwrap();
    pass(60).await;
    let group = groups.get("shop").await.unwrap();
    assert_eq!(condition(&group, "Adopted")["reason"], "SpecDiffers");
    assert!(
        text(&condition(&group, "Ready")["message"]).contains("Set it to running"),
        "{group}"
    );
    user(&lab)
        .fail_over("early", "shop", "west")
        .await
        .expect_err("it would have stopped the VMs");
    groups
        .patch("shop", json!({"spec": {"desiredState": "running"}}))
        .await
        .unwrap();
    user(&lab).group_ready("shop").await.unwrap();
    assert_eq!(production(&lab).await, before);
    user(&lab).fail_over("go", "shop", "west").await.unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}
