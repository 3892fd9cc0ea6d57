//! Recovery points are taken, kept and expired by the standby's site.

use std::time::Duration;

use farshore_lab::objects::{Objects, condition, items, name_of, text};
use farshore_lab::processes::account_token;
use farshore_lab::simulators::group_snapshots;
use farshore_lab::wait::TIMEOUT;
use farshore_site_recovery_api::meta::annotations::RESOLVE_SPLIT_BRAIN;
use farshore_site_recovery_api::meta::images::WORKLOAD_MANAGER;
use farshore_site_recovery_api::recovery_points::{REQUEST, REQUEST_RETENTION};
use farshore_site_recovery_core::points::record::{self, VmRecord};
use farshore_site_recovery_lab::user::Vm;
use farshore_site_recovery_lab::{SiteRecoveryLab, points};
use serde_json::{Value, json};

use super::metrics::{MANAGER, sample};
use super::{
    assert_no_data_loss, assert_rule, lab_with_group, lab_with_vm, pass, request_says, user,
};

const POLL: (Duration, Duration) = (Duration::from_secs(1), TIMEOUT);

async fn set(lab: &SiteRecoveryLab, schedule: &str, retention: &str) -> kube::Result<Value> {
    let patch = json!({"spec": {"recoveryPoints": {"schedule": schedule, "retention": retention}}});
    user(lab).hub("ProtectionGroup").patch("shop", patch).await
}

async fn reports(lab: &SiteRecoveryLab, reason: &str) {
    let holds = |group: &Value| condition(group, "RecoveryPointsCurrent")["reason"] == reason;
    user(lab)
        .hub("ProtectionGroup")
        .until("shop", POLL, &holds)
        .await
        .unwrap();
}

/// Waits for a point of both VMs, and returns the name of the oldest.
pub(super) async fn point(lab: &SiteRecoveryLab, site: &str, reason: &str) -> String {
    let find = |group: &Value| {
        let mut all = items(&group["status"]["recoveryPoints"]);
        let found =
            all.find(|p| p["site"] == site && p["reason"] == reason && p["partial"] != true);
        found.map(|p| text(&p["name"]).to_owned())
    };
    let (groups, exists) = (user(lab).hub("ProtectionGroup"), |group: &Value| {
        find(group).is_some()
    });
    find(&groups.until("shop", POLL, &exists).await.unwrap()).unwrap()
}

/// Asks for a point that stays until the next, and returns the result.
async fn request(lab: &SiteRecoveryLab, name: &str) -> Value {
    let groups = user(lab).hub("ProtectionGroup");
    groups
        .patch(
            "shop",
            json!({"metadata": {"annotations": {REQUEST: name, REQUEST_RETENTION: "1s"}}}),
        )
        .await
        .unwrap();
    let has_ended = |group: &Value| {
        let answer = &group["status"]["requestedPoint"];
        answer["name"] == name && ["Ready", "Failed"].contains(&text(&answer["phase"]))
    };
    groups.until("shop", POLL, &has_ended).await.unwrap()["status"]["requestedPoint"].take()
}

async fn snapshots(lab: &SiteRecoveryLab, site: &str, point: &str) -> Vec<Value> {
    lab.objects(site, "VolumeSnapshot", "shop")
        .list(&record::selector("shop", point))
        .await
        .unwrap()
}

/// A group that is in sync, and its first point.
async fn with_point(schedule: &str, retention: &str) -> (SiteRecoveryLab, Vec<Vm>, String) {
    let (lab, vms) = lab_with_group().await;
    points::allow(&lab).await.unwrap();
    set(&lab, schedule, retention).await.unwrap();
    let first = point(&lab, "west", "Scheduled").await;
    pass(15).await;
    (lab, vms, first)
}

#[tokio::test(start_paused = true)]
async fn a_point_has_every_disk_and_manifest_and_outlives_the_primary() {
    let (lab, vms, first) = with_point("@yearly", "1h").await;
    reports(&lab, "ReplicationHeld").await;
    lab.set_site("east", false).await.unwrap();
    point(&lab, "west", "BeforeResync").await;
    user(&lab)
        .fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;

    assert_eq!(point(&lab, "west", "Scheduled").await, first);
    assert_eq!(snapshots(&lab, "west", &first).await.len(), 3);
    let records = lab.objects("west", "ConfigMap", record::NAMESPACE);
    let records = records
        .list(&record::selector("shop", &first))
        .await
        .unwrap();
    assert_eq!(records.len(), 2);
    for object in &records {
        let vm: VmRecord = record::read(object).unwrap();
        assert_eq!(vm.held, vm.disks.len() > 1);
        assert!(vm.manifest["spec"]["template"].is_object());
    }
}

#[tokio::test(start_paused = true)]
async fn the_site_takes_and_expires_points_without_the_hub() {
    let (lab, _, first) = with_point("@every 1m", "1m").await;
    lab.cluster("hub").server.set_down(true);
    pass(120).await;
    assert!(snapshots(&lab, "west", &first).await.is_empty());
    let mirror = lab
        .objects("west", "ProtectionGroup", "dr-metro")
        .get("shop")
        .await
        .unwrap();
    let newest = items(&mirror["status"]["recoveryPoints"])
        .next_back()
        .unwrap();
    assert_eq!(
        snapshots(&lab, "west", text(&newest["name"])).await.len(),
        3
    );
}

#[tokio::test(start_paused = true)]
async fn the_hub_cannot_delete_a_point_early() {
    let (lab, _, first) = with_point("@yearly", "1h").await;
    let token = account_token(
        &lab.cluster("west").admin,
        "site-recovery-access",
        "site-recovery",
    )
    .await
    .unwrap();
    let client = lab.wire.own_client("west", &token).await.unwrap();
    let snapshot = snapshots(&lab, "west", &first).await.remove(0);
    for (kind, name) in [
        ("VolumeSnapshot", name_of(&snapshot)),
        (
            "VolumeSnapshotContent",
            text(&snapshot["status"]["boundVolumeSnapshotContentName"]),
        ),
        ("Namespace", record::NAMESPACE),
    ] {
        assert_rule(
            Objects::new(&client, kind, "shop").delete(name).await,
            "recovery point",
        );
    }
    let (records, id) = (
        Objects::new(&client, "ConfigMap", record::NAMESPACE),
        record::id("shop", &first),
    );
    assert_rule(
        records.patch(&id, json!({"data": {"record": ""}})).await,
        "recovery point",
    );
    let pin = record::pin(
        &records.get(&id).await.unwrap(),
        "test",
        Some(lab.clock.now()),
    );
    records.patch(&id, pin).await.unwrap();

    set(&lab, "@every 30s", "1s").await.unwrap();
    pass(90).await;
    let group = user(&lab).hub("ProtectionGroup").get("shop").await.unwrap();
    assert!(items(&group["status"]["recoveryPoints"]).len() > 1);
    user(&lab)
        .hub("ProtectionGroup")
        .delete("shop")
        .await
        .unwrap();
    pass(30).await;
    assert_eq!(snapshots(&lab, "west", &first).await.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn the_loser_of_a_split_brain_is_kept_as_a_point() {
    let (lab, vms, _) = with_point("@yearly", "1h").await;
    lab.drbd.link(false);
    lab.cluster("east").server.set_down(true);
    pass(30).await;
    user(&lab)
        .fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    lab.cluster("east").server.set_down(false);
    for vm in &vms {
        user(&lab).vm_runs("west", vm).await.unwrap();
    }
    pass(30).await;
    lab.drbd.link(true);
    for vm in &vms {
        request_says(&lab, &vm.name, ("SplitBrain", "True"), "").await;
    }
    for vm in &vms {
        let keep = json!({"metadata": {"annotations": {RESOLVE_SPLIT_BRAIN: "west"}}});
        user(&lab)
            .hub("ProtectionRequest")
            .patch(&vm.name, keep)
            .await
            .unwrap();
    }
    let loser = point(&lab, "east", "BeforeDiscard").await;
    assert_eq!(snapshots(&lab, "east", &loser).await.len(), 3);
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn points_that_are_invalid_refused_or_late_are_reported() {
    let (lab, _) = lab_with_vm(2).await;
    assert_rule(
        set(&lab, "often", "1h").await,
        "spec.recoveryPoints.schedule",
    );
    assert_rule(
        set(&lab, "@hourly", "2M").await,
        "spec.recoveryPoints.retention",
    );
    set(&lab, "@every 1 min", "2d").await.unwrap();
    reports(&lab, "PointsNotPermitted").await;
    let failing = r#"siterecovery_recovery_point_failing{zone="metro",group="shop"}"#;
    sample(&lab, "hub", MANAGER, &format!("{failing} 1")).await;
    points::allow(&lab).await.unwrap();
    reports(&lab, "ReplicationHeld").await;
    sample(&lab, "hub", MANAGER, &format!("{failing} 0")).await;
    let group = user(&lab).hub("ProtectionGroup").get("shop").await.unwrap();
    assert!(text(&condition(&group, "RecoveryPointsLimited")["message"]).contains("2880 points"));
    lab.set_site("west", false).await.unwrap();
    reports(&lab, "PointLate").await;
    point(&lab, "west", "Scheduled").await;
}

#[tokio::test(start_paused = true)]
async fn a_strict_vm_gets_a_point_on_demand_from_a_group_snapshot_which_only_its_record_frees() {
    let (lab, _) = lab_with_vm(2).await;
    let strict = json!({"spec": {"strict": true}});
    user(&lab)
        .hub("DRBDReplicationPolicy")
        .patch("metro-default", strict)
        .await
        .unwrap();
    request_says(&lab, "db01", ("Strict", "True"), "").await;
    assert!(text(&request(&lab, "early").await["message"]).contains("zone-points-access.yaml"));
    points::allow(&lab).await.unwrap();
    let west = &lab.cluster("west").sim;
    group_snapshots::start(west).await.unwrap();
    // Both points keep it in one Secret, so the second must be allowed to add itself as an owner.
    let policy = json!({"metadata": {"name": "closed"}, "spec": {"podSelector": {}, "policyTypes": ["Ingress"]}});
    let policies = lab.objects("west", "NetworkPolicy", "shop");
    policies.create(policy).await.unwrap();
    for name in ["expires", "update"] {
        let answer = request(&lab, name).await;
        assert_eq!(answer["phase"], "Ready", "{answer}");
    }
    pass(10).await;

    let contents = lab
        .objects("west", "VolumeSnapshotContent", "")
        .list("")
        .await
        .unwrap();
    let stored = || {
        contents
            .iter()
            .filter_map(|it| {
                west.storage
                    .volume("west", text(&it["status"]["snapshotHandle"]))
            })
            .count()
    };
    let groups = lab.objects("west", "VolumeGroupSnapshot", "shop");
    groups
        .delete(name_of(&groups.list("").await.unwrap()[0]))
        .await
        .unwrap();
    pass(10).await;
    assert_eq!(
        (stored(), point(&lab, "west", "Requested").await.as_str()),
        (2, "update")
    );
    let records = lab.objects("west", "ConfigMap", record::NAMESPACE);
    records.delete(&record::id("shop", "update")).await.unwrap();
    pass(10).await;
    assert_eq!(stored(), 0);
    // The group still has the annotation, and the point is not taken again.
    assert!(
        records
            .list(&record::of_group("shop"))
            .await
            .unwrap()
            .is_empty()
    );
}

#[tokio::test(start_paused = true)]
async fn the_points_of_a_deleted_group_expire_but_for_the_last_also_after_a_restart() {
    let (lab, _, first) = with_point("@every 1m", "4m").await;
    pass(70).await;
    let groups = user(&lab).hub("ProtectionGroup");
    groups.delete("shop").await.unwrap();
    pass(30).await;
    let restarted = lab.processes.restart_on(WORKLOAD_MANAGER, "west");
    assert!(!restarted.is_empty());
    pass(60).await;
    assert_eq!(snapshots(&lab, "west", &first).await.len(), 3);
    pass(240).await;
    assert!(snapshots(&lab, "west", &first).await.is_empty());
    let left = lab.objects("west", "VolumeSnapshot", "shop");
    assert_eq!(left.list(record::POINT).await.unwrap().len(), 3);
}

mod production {
    use farshore_site_recovery_lab::bench::points::run;
    use farshore_site_recovery_lab::bench::scale::Scale;

    #[tokio::test(start_paused = true)]
    #[ignore = "long, so the gate runs it apart: cargo xtask verify production"]
    async fn groups_on_one_schedule_keep_the_snapshot_controller_busy_and_are_held_briefly() {
        let [held, grouped] = run(Scale { vms: 12, groups: 3 }).await.unwrap();
        println!("{held}\n{grouped}");
        // Virtual time, so the same in every run.
        assert!(held.took <= held.floor.mul_f64(1.3));
        assert!((1..20).contains(&held.longest_hold.as_secs()));
        assert!(grouped.longest_hold.is_zero());
    }
}
