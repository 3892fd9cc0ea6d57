//! The hub is lost together with a site, and may come back. `pgctl recover` itself is tested with the manual's page.

use farshore_common::hold::{HELD, HOLD_UNTIL};
use farshore_lab::objects::{condition, name_of};
use farshore_lab::wait::eventually;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations};
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_api::recovery_points::REQUEST;
use farshore_site_recovery_api::restore::POINT;
use farshore_site_recovery_api::zone_settings::annotations::{CLAIM_EPOCH, HUB_COPY};
use farshore_site_recovery_core::recovery::{self, Rebuilt};
use farshore_site_recovery_core::zone::hand_over::Record;
use farshore_site_recovery_lab::user::Vm;
use farshore_site_recovery_lab::{SiteRecoveryLab, points};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{
    ZONE, assert_no_data_loss, instance_uid, lab_with_group, lab_with_unguarded_vm, lab_with_vm,
    lab_without_guards, pass, request_says, user,
};

async fn all<K: DeserializeOwned>(
    lab: &SiteRecoveryLab,
    cluster: &str,
    kind: &str,
    namespace: &str,
) -> Vec<K> {
    let listed = lab.objects(cluster, kind, namespace).list("").await;
    serde_json::from_value(json!(listed.unwrap())).unwrap()
}

async fn claim(lab: &SiteRecoveryLab, cluster: &str) -> Value {
    let namespace = lab
        .objects(cluster, "Namespace", "")
        .get(WORKLOAD_NAMESPACE)
        .await;
    namespace.unwrap()["metadata"]["annotations"].take()
}

async fn read(lab: &SiteRecoveryLab, cluster: &str) -> recovery::Site {
    recovery::Site {
        zone: ZONE.into(),
        record: Record::of(&serde_json::from_value(claim(lab, cluster).await).unwrap()),
        resources: all(lab, cluster, "DRBDResource", "shop").await,
        mirrors: all(lab, cluster, "ProtectionGroup", "dr-metro").await,
    }
}

pub(super) async fn rebuilt_from(lab: &SiteRecoveryLab, cluster: &str) -> Rebuilt {
    recovery::rebuild(&[read(lab, cluster).await]).unwrap()
}

/// The hub forgets the zone and all in it, and gets back what one site has. The other's credential is gone.
pub(super) async fn rebuild_hub(lab: &SiteRecoveryLab, from: &str, vms: &[Vm]) {
    let rebuilt = rebuilt_from(lab, from).await;
    let lost = rebuilt.lost.clone().unwrap();
    for process in ["tsr-manager", "protectionzone"] {
        let partition = format!("wire partition --process {process} --for 5m");
        lab.fault(&partition).await.unwrap();
    }
    let deployments = user(lab).hub("Deployment");
    deployments.delete("manager-control-plane").await.unwrap();
    let requests = vms.iter().map(|vm| ("ProtectionRequest", vm.name.as_str()));
    let failovers = user(lab).hub("FailoverRequest").list("").await.unwrap();
    let failovers = failovers.iter().map(|it| ("FailoverRequest", name_of(it)));
    for (kind, name) in failovers
        .chain(requests)
        .chain([("ProtectionGroup", "shop"), ("ProtectionZone", ZONE)])
    {
        let (objects, release) = (
            user(lab).hub(kind),
            json!({"metadata": {"finalizers": null}}),
        );
        objects.patch(name, release).await.unwrap();
        objects.delete(name).await.unwrap();
    }
    let secrets = user(lab).hub("Secret");
    secrets.delete(&format!("{lost}-kubeconfig")).await.unwrap();
    pass(45).await;
    lab.fault("wire heal").await.unwrap();
    user(lab).apply("hub", &rebuilt.zone).await.unwrap();
    user(lab)
        .zone_condition("ClustersValidated", "True")
        .await
        .unwrap();
    let groups = rebuilt.groups.iter().map(|group| &group.manifest);
    for manifest in rebuilt.requests.iter().chain(groups) {
        user(lab).apply("hub", manifest).await.unwrap();
    }
    for vm in vms {
        request_says(lab, &vm.name, ("Adopted", "Unknown"), &lost).await;
    }
}

pub(super) async fn bring_back(lab: &SiteRecoveryLab, site: &str, vms: &[Vm]) {
    lab.set_site(site, true).await.unwrap();
    user(lab).create_credentials().await.unwrap();
    user(lab).zone_condition("Ready", "True").await.unwrap();
    for vm in vms {
        user(lab).protected(vm).await.unwrap();
    }
    user(lab).group_ready("shop").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn each_site_has_what_rebuilds_the_hubs_objects_and_no_credential() {
    let (lab, _) = lab_with_vm(1).await;
    let hook = json!({"name": "dns", "namespace": "shop", "jobTemplate": {"spec": {"template": {"spec": {
        "restartPolicy": "Never", "containers": [{"name": "dns", "image": "dns"}],
    }}}}});
    let changes = [
        (
            "ProtectionGroup",
            "shop",
            json!({"desiredState": "stopped", "hooks": {"postFailover": [hook]}, "sla": {"rpoTargetSeconds": 9}}),
        ),
        (
            "ProtectionRequest",
            "db01",
            json!({"copyDependencies": false}),
        ),
        (
            "ProtectionZone",
            ZONE,
            json!({"minimumMetadataSize": "1Gi"}),
        ),
        (
            "DRBDReplicationPolicy",
            "metro-default",
            json!({"resyncRate": {"minKiBps": 4096, "maxKiBps": 30000}}),
        ),
    ];
    for (kind, name, spec) in &changes {
        let change = json!({"metadata": {"labels": {"team": "shop"}}, "spec": spec});
        user(&lab).hub(kind).patch(name, change).await.unwrap();
    }
    pass(30).await;
    for site in ["east", "west"] {
        let rebuilt = rebuilt_from(&lab, site).await;
        assert_eq!(rebuilt.warnings, [""; 0]);
        let found = [
            &rebuilt.groups[0].manifest,
            &rebuilt.requests[0],
            &rebuilt.zone,
            &rebuilt.policies[0],
        ];
        for ((kind, name, _), manifest) in changes.iter().zip(found) {
            let live = user(&lab).hub(kind).get(name).await.unwrap();
            // The server fills in the defaults.
            let applied = super::plain(&user(&lab).apply("hub", manifest).await.unwrap());
            assert_eq!(applied["spec"], live["spec"], "{kind} from {site}");
            let changed = changes.iter().find(|(of, ..)| of == kind).unwrap();
            for field in changed.2.as_object().unwrap().keys() {
                assert_eq!(
                    manifest["spec"][field], live["spec"][field],
                    "{kind} from {site}"
                );
            }
        }
        assert_eq!(
            rebuilt.groups[0].manifest["metadata"]["labels"]["team"],
            "shop"
        );
        assert_eq!(rebuilt.requests[0]["spec"]["syncMode"], "Online");
        let copy = claim(&lab, site).await[HUB_COPY].to_string();
        assert!(
            copy.contains("kubeconfigSecretRef") && !copy.contains("token"),
            "{copy}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_hub_that_never_reached_the_primary_site_fails_over_and_adopts_it_later() {
    let (lab, vms) = lab_without_guards().await;
    // So that the lost site has claims that were made for the earlier requests.
    user(&lab).fail_over("there", "shop", "west").await.unwrap();
    user(&lab).group_ready("shop").await.unwrap();
    lab.set_site("west", false).await.unwrap();
    rebuild_hub(&lab, "east", &vms).await;
    pass(60).await;
    assert_eq!(lab.guests.places(&vms[0].key()), [""; 0]);

    user(&lab)
        .fail_over_unplanned("lost", "shop", "east")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "east", &vms).await;
    bring_back(&lab, "west", &vms).await;
    // One reconcile can report Protected and relabel the claims. Only the next sees their labels.
    pass(1).await;
    let request = user(&lab)
        .hub("ProtectionRequest")
        .get("db01")
        .await
        .unwrap();
    assert_eq!(*condition(&request, "Adopted"), Value::Null);
    for vm in &vms {
        user(&lab).unprotect(vm).await.unwrap();
    }
    // The claims go once the returned site's garbage collector has deleted the anchor pods.
    eventually("the standby's claims to be gone", || async {
        let pods: Vec<Value> = all(&lab, "west", "Pod", "shop").await;
        let pods = Vec::from_iter(pods.iter().map(|pod| pod["metadata"].to_string()));
        anyhow::ensure!(pods.is_empty(), "pods are left: {pods:?}");
        let left: Vec<Value> = all(&lab, "west", "PersistentVolumeClaim", "shop").await;
        Ok(left.is_empty().then_some(()))
    })
    .await
    .unwrap();
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_hub_that_is_rebuilt_from_the_primary_site_restarts_nothing() {
    let (lab, vms) = lab_with_unguarded_vm().await;
    let instance = instance_uid(&lab, "east", &vms[0]).await;
    lab.set_site("west", false).await.unwrap();
    rebuild_hub(&lab, "east", &vms).await;
    pass(120).await;
    bring_back(&lab, "west", &vms).await;
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, instance);
    user(&lab).fail_over("there", "shop", "west").await.unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_hub_that_is_rebuilt_from_an_outdated_site_promotes_nothing_there() {
    let (lab, vms) = lab_with_unguarded_vm().await;
    lab.set_site("east", false).await.unwrap();
    user(&lab)
        .fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    // East returns cut off from west, and from the hub until that has forgotten the failover.
    lab.fault("link cut").await.unwrap();
    lab.fault("wire partition --process tsr-manager --for 5m")
        .await
        .unwrap();
    lab.set_site("east", true).await.unwrap();
    pass(5).await;
    rebuild_hub(&lab, "east", &vms).await;
    pass(180).await;
    assert_eq!(lab.guests.places(&vms[0].key()), ["west"]);
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_hub_that_was_replaced_on_one_site_starts_nothing_on_the_other_and_leaves_it() {
    let (lab, vms) = lab_with_vm(1).await;
    lab.set_site("east", false).await.unwrap();
    let newer = json!({"metadata": {"annotations": {annotations::OWNER_ZONE_NAMESPACE_UID: "newer", CLAIM_EPOCH: "2"}}});
    let namespaces = lab.objects("west", "Namespace", "");
    namespaces.patch(WORKLOAD_NAMESPACE, newer).await.unwrap();
    // Without its peer, only the manager can tell east that it is still the primary.
    lab.fault("link cut").await.unwrap();
    pass(30).await;
    lab.set_site("east", true).await.unwrap();
    pass(400).await;
    assert_eq!(lab.guests.places(&vms[0].key()), [""; 0]);
    let east = claim(&lab, "east").await;
    assert_eq!(
        (
            &east[annotations::OWNER_ZONE_NAMESPACE_UID],
            &east[CLAIM_EPOCH]
        ),
        (&json!("newer"), &json!("2"))
    );
    let zone = user(&lab).hub("ProtectionZone").get(ZONE).await.unwrap();
    let message = condition(&zone, "Ready")["message"].to_string();
    assert!(
        message.contains("Another hub has taken this zone over, at hub epoch 2"),
        "{message}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_mirrors_of_a_site_that_was_cut_off_do_not_count_in_either_order() {
    let (lab, _) = lab_with_vm(1).await;
    let mut east = read(&lab, "east").await;
    user(&lab).fail_over("there", "shop", "west").await.unwrap();
    let (groups, change) = (
        user(&lab).hub("ProtectionGroup"),
        json!({"spec": {"sla": {"rpoTargetSeconds": 9}}}),
    );
    groups.patch("shop", change).await.unwrap();
    pass(10).await;
    let mut west = read(&lab, "west").await;
    let mut deleted = east.mirrors[0].clone();
    deleted.metadata.name = Some("deleted".into());
    east.mirrors.push(deleted);
    for later_hub in [0, 1] {
        west.record.epoch += later_hub;
        for sites in [[east.clone(), west.clone()], [west.clone(), east.clone()]] {
            let rebuilt = recovery::rebuild(&sites).unwrap();
            let [group] = &rebuilt.groups[..] else {
                panic!("{:?}", rebuilt.groups);
            };
            assert_eq!(group.manifest["spec"]["sla"]["rpoTargetSeconds"], 9);
            assert!(rebuilt.stops && !group.is_interrupted);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_a_failover_or_a_restore_had_stopped_is_rebuilt_as_stopped() {
    let (lab, vms) = lab_with_unguarded_vm().await;
    let mut sites = [read(&lab, "east").await, read(&lab, "west").await];
    let at_rest = recovery::rebuild(&sites).unwrap();
    assert!(!at_rest.stops && !at_rest.groups[0].is_interrupted);
    // The standby's mirror is always stopped.
    assert!(!recovery::rebuild(&sites[1..]).unwrap().groups[0].is_interrupted);
    sites[0].mirrors[0].spec.desired_state = DesiredState::Stopped;
    let group = recovery::rebuild(&sites).unwrap().groups.remove(0);
    assert!(group.is_interrupted);
    assert_eq!(group.manifest["spec"]["desiredState"], "stopped");
    Box::pin(a_rebuilt_hub_finishes_a_restore(&lab, &vms[0]))
        .await
        .unwrap();
}

async fn a_rebuilt_hub_finishes_a_restore(lab: &SiteRecoveryLab, vm: &Vm) -> anyhow::Result<()> {
    let user = user(lab);
    points::allow(lab).await?;
    let groups = user.hub("ProtectionGroup");
    groups
        .patch(
            "shop",
            json!({"metadata": {"annotations": {REQUEST: "good"}}}),
        )
        .await?;
    eventually("the point", || async {
        Ok(groups.get("shop").await?["status"]["recoveryPoints"]
            .get(0)
            .cloned())
    })
    .await?;
    // The guest never writes to this block.
    let disk = async || user.disk("west", "shop", &vm.disks[0].0).await;
    let last = disk().await?.blocks() - 1;
    disk().await?.write(last, "damage".into());

    let mut restore = user.failover_manifest("back", "shop", "west");
    restore["metadata"]["annotations"] = json!({POINT: "good", HOLD_UNTIL: "9999-01-01T00:00:00Z"});
    user.apply("hub", &restore).await?;
    let requests = user.hub("FailoverRequest");
    eventually("the stop", || async {
        Ok((condition(&requests.get("back").await?, HELD)["status"] == "True").then_some(()))
    })
    .await?;
    let group = rebuilt_from(lab, "west").await.groups.remove(0);
    assert!(group.is_interrupted);
    assert_eq!(group.restore.unwrap().point, "good");
    lab.set_site("east", false).await?;
    rebuild_hub(lab, "west", std::slice::from_ref(vm)).await;

    restore["metadata"]["name"] = "again".into();
    restore["metadata"]["annotations"] = json!({POINT: "good"});
    restore["spec"]["failoverType"] = "unplanned".into();
    user.apply("hub", &restore).await?;
    let ended = user.failover_ended("again").await?;
    assert_eq!(lab.guests.places(&vm.key()), ["west"], "{:?}", ended.status);
    assert_eq!(disk().await?.read(last), None);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn what_a_later_hub_has_removed_is_not_rebuilt_from_a_site_that_returns() {
    let (lab, _) = lab_with_group().await;
    let (east, mut west) = (read(&lab, "east").await, read(&lab, "west").await);
    west.record.epoch += 1;
    west.mirrors.clear();
    west.resources.retain(|it| it.spec.vm_ref.name == "db01");
    let rebuilt = recovery::rebuild(&[east, west]).unwrap();
    let vms = rebuilt.requests.iter().map(|it| &it["spec"]["vmName"]);
    assert_eq!(Vec::from_iter(vms), ["db01"]);
    assert_eq!(rebuilt.groups, []);
    let warnings = rebuilt.warnings.join("\n");
    for left_out in ["VM shop/web01 is left out", "shop is left out"] {
        assert!(warnings.contains(left_out), "{warnings}");
    }
}
