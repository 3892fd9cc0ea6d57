//! Groups that are created on a site.

use std::time::Duration;

use farshore_lab::objects::{condition, text};
use farshore_lab::wait::TIMEOUT;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::{ZONE, assert_no_data_loss, instance_uid, lab_with_zone, pass, shop, user};

async fn create(lab: &SiteRecoveryLab, (cluster, namespace): (&str, &str), name: &str, vms: &[Vm]) {
    let mut group = user(lab).group_manifest(name, vms);
    group["metadata"]["namespace"] = json!(namespace);
    user(lab).apply(cluster, &group).await.unwrap();
}

async fn reports(
    lab: &SiteRecoveryLab,
    (cluster, namespace): (&str, &str),
    name: &str,
    part: &str,
) {
    let has = |group: &Value| text(&condition(group, "Ready")["message"]).contains(part);
    let groups = lab.objects(cluster, "ProtectionGroup", namespace);
    groups
        .until(name, (Duration::from_millis(200), TIMEOUT), &has)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_hub_adopts_a_group_of_the_active_cluster_once_the_zone_allows_it() {
    let (lab, vms, here) = (lab_with_zone().await, shop(), ("east", "shop"));
    user(&lab).protect("east", &vms, "Online").await.unwrap();
    let instance = instance_uid(&lab, "east", &vms[0]).await;
    create(&lab, here, "shop", &vms[..1]).await;
    reports(&lab, here, "shop", "feature gate AdoptSiteGroups").await;
    pass(30).await;
    let on_hub = user(&lab).hub("ProtectionGroup");
    assert_eq!(on_hub.list("").await.unwrap().len(), 0);

    let gate = json!({"spec": {"featureGates": {"AdoptSiteGroups": true}}});
    user(&lab)
        .hub("ProtectionZone")
        .patch(ZONE, gate)
        .await
        .unwrap();
    reports(&lab, here, "shop", "follows this spec").await;
    user(&lab).group_ready("shop").await.unwrap();

    for (place, name, refusal) in [
        (("west", "shop"), "standby", "is active on east"),
        (("east", "default"), "tenant", "is not in namespace default"),
        (
            ("east", "default"),
            "shop",
            "has another ProtectionGroup named shop",
        ),
    ] {
        create(&lab, place, name, &vms[1..]).await;
        reports(&lab, place, name, refusal).await;
    }
    create(&lab, here, "twice", &vms[..1]).await;
    reports(&lab, here, "twice", "does not follow").await;
    assert_eq!(on_hub.list("").await.unwrap().len(), 1);

    create(&lab, here, "shop", &vms).await;
    let has_both = |group: &Value| group["status"]["readyVMs"] == 2;
    on_hub
        .until("shop", (Duration::from_millis(200), TIMEOUT), &has_both)
        .await
        .unwrap();
    user(&lab).group_ready("shop").await.unwrap();
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, instance);
    user(&lab).fail_over("there", "shop", "west").await.unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}
