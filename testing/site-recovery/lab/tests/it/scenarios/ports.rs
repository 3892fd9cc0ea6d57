//! More disks than the zone has ports.

use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_lab::user::Vm;
use serde_json::json;

use super::{assert_no_data_loss, instance_uid, lab, pass, request, request_says, user};

#[tokio::test(start_paused = true)]
async fn vms_on_different_nodes_share_ports_until_their_own_nodes_have_none() {
    let lab = lab().await;
    let user = user(&lab);
    let mut zone = user.zone_manifest();
    zone["spec"]["ports"] = json!({"start": 7000, "end": 7001});
    user.create_credentials().await.unwrap();
    user.apply("hub", &zone).await.unwrap();
    user.zone_condition("Ready", "True").await.unwrap();
    let vms = ["a", "b", "c", "d", "e"].map(|name| Vm::new("shop", name, 1, 4));
    for (some, cordoned) in [(&vms[..2], "east-2"), (&vms[2..], "east-1")] {
        user.cordon("east", cordoned, true).await.unwrap();
        for vm in some {
            user.create_vm("east", vm).await.unwrap();
        }
        user.cordon("east", cordoned, false).await.unwrap();
    }
    let (fitting, last) = (&vms[..4], &vms[4]);
    for vm in fitting {
        request(&lab, vm, "Online").await;
    }
    for vm in fitting {
        user.protected(vm).await.unwrap();
    }

    let instance = instance_uid(&lab, "east", last).await;
    request(&lab, last, "Online").await;
    request_says(
        &lab,
        "e",
        ("Validated", "False"),
        "has 0 free between 7000 and 7001",
    )
    .await;
    assert_eq!(instance_uid(&lab, "east", last).await, instance);

    user.create_group("shop", fitting).await.unwrap();
    pass(5).await;
    user.fail_over("to-west", "shop", "west").await.unwrap();
    assert_no_data_loss(&lab, "west", fitting).await;

    // The other node of east has a VM with each port, so the replica is kept.
    user.group_ready("shop").await.unwrap();
    let requests = user.hub("ProtectionRequest");
    let replace = json!({"metadata": {"annotations": {REPLACE_NODE: "east-1"}}});
    let resources = lab.objects("east", "DRBDResource", "shop");
    let uids = async || {
        Vec::from_iter(
            resources
                .list("")
                .await
                .unwrap()
                .iter()
                .map(|r| r["metadata"]["uid"].clone()),
        )
    };
    let before = uids().await;
    lab.set_node("east", "east-1", false).await.unwrap();
    request_says(&lab, "a", ("NodeLost", "True"), "east-1").await;
    requests.patch("a", replace).await.unwrap();
    pass(30).await;
    assert!(requests.get("a").await.unwrap()["metadata"]["annotations"][REPLACE_NODE].is_null());
    assert_eq!(uids().await, before);
}
