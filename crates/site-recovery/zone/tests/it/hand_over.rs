//! The loss of a zone's namespace, and the hand-over to a new one.

use std::time::Duration;

use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::meta::annotations::ZONE_IDENTITY;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, finalizers};
use farshore_site_recovery_api::zone_settings::annotations::{CLAIM_EPOCH, TAKE_OVER};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use crate::support::{World, condition, request};

const SITES: [&str; 2] = ["east", "west"];

fn namespaces(world: &World, cluster: &str) -> Api<Namespace> {
    Api::all(world.client(cluster))
}

async fn annotation(world: &World, cluster: &str, key: &str) -> Option<String> {
    let name = if cluster == "hub" {
        "dr-metro1"
    } else {
        WORKLOAD_NAMESPACE
    };
    let namespace = namespaces(world, cluster).get(name).await.unwrap();
    namespace.annotations().get(key).cloned()
}

async fn patch_zone(world: &World, patch: Value) {
    let zones: Api<ProtectionZone> = world.api("hub", "dr-metro1");
    zones
        .patch("metro1", &PatchParams::default(), &Patch::Merge(patch))
        .await
        .unwrap();
}

async fn annotate_site(world: &World, cluster: &str, annotations: Value) {
    let patch = Patch::Merge(json!({"metadata": {"annotations": annotations}}));
    namespaces(world, cluster)
        .patch(WORKLOAD_NAMESPACE, &PatchParams::default(), &patch)
        .await
        .unwrap();
}

/// Deletes the zone's namespace with a request that no manager releases, and restores the zone into a new one.
async fn lose_namespace(world: &World) {
    let mut held = request("db01");
    held["metadata"]["finalizers"] = json!([finalizers::UNPROTECT]);
    world.make("hub", held).await;
    let marks = SITES.map(|site| world.servers[site].request_log().mark());
    let hub = namespaces(world, "hub");
    hub.delete("dr-metro1", &Default::default()).await.unwrap();
    let gone = || async {
        hub.get_opt("dr-metro1")
            .await
            .unwrap()
            .is_none()
            .then_some(())
    };
    world.until("the namespace is gone", gone).await;
    world.namespace("dr-metro1").await;
    for site in SITES {
        world
            .kubeconfig("dr-metro1", site, site, &world.servers[site].admin_token())
            .await;
    }
    world.zone("dr-metro1", "metro1", &SITES).await;
    world
        .refused("dr-metro1", "metro1", "ClusterAlreadyClaimed")
        .await;
    world.pass(Duration::from_secs(120)).await;
    for (site, mark) in SITES.into_iter().zip(marks) {
        let log = world.servers[site].request_log().since(mark);
        let changed: Vec<String> = log
            .iter()
            .filter(|e| e.changed)
            .map(ToString::to_string)
            .collect();
        assert_eq!(changed, Vec::<String>::new(), "{site}");
    }
}

async fn zone_with_replica() -> World {
    let world = World::running().await;
    world.zone("dr-metro1", "metro1", &SITES).await;
    world.ready().await;
    let volume = json!({"index": 0, "name": "root", "pvcName": "root", "storageClass": "block", "port": 7000, "sizeBytes": 4096});
    world.make("west", json!({
        "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "DRBDResource",
        "metadata": {"name": "drbd-db01", "namespace": "default", "labels": {"siterecovery.trilio.io/zone": "metro1"}},
        "spec": {
            "vmRef": {"name": "db01"}, "zone": "metro1", "cluster": "west", "peerCluster": "east",
            "role": "Secondary", "roleEpoch": 1, "volumes": [volume],
        },
    })).await;
    world
}

#[tokio::test(start_paused = true)]
async fn the_claims_are_handed_over_only_on_request_and_the_identity_survives_two_losses() {
    let world = zone_with_replica().await;
    let first = world.uid("dr-metro1").await;
    let mut earlier = json!(null);
    for epoch in [1, 2] {
        let holder = world.uid("dr-metro1").await;
        lose_namespace(&world).await;
        // A backup brings the confirmation of the last hand-over back.
        patch_zone(
            &world,
            json!({"metadata": {"annotations": {TAKE_OVER: earlier}}}),
        )
        .await;
        world.pass(Duration::from_secs(400)).await;
        let refusal = world
            .refused("dr-metro1", "metro1", "ClusterAlreadyClaimed")
            .await
            .message;
        let confirmation = format!("{holder}/{epoch}");
        for part in [
            &format!("{TAKE_OVER}={confirmation}"),
            "Run: kubectl dr zone take-over metro1",
        ] {
            assert!(refusal.contains(part), "{refusal}");
        }
        let managers: Api<Deployment> = world.api("hub", "dr-metro1");
        assert!(
            managers
                .get_opt("manager-control-plane")
                .await
                .unwrap()
                .is_none()
        );

        earlier = json!(confirmation);
        patch_zone(
            &world,
            json!({"metadata": {"annotations": {TAKE_OVER: earlier}}}),
        )
        .await;
        world.ready().await;
        world.event("dr-metro1", "HandedOver").await;
        for site in SITES {
            assert_eq!(
                world.claim(site).await.unwrap().1,
                world.uid("dr-metro1").await
            );
            assert_eq!(
                annotation(&world, site, CLAIM_EPOCH).await,
                Some((epoch + 1).to_string())
            );
        }
        for cluster in ["hub", "east", "west"] {
            assert_eq!(
                annotation(&world, cluster, ZONE_IDENTITY).await.as_ref(),
                Some(&first),
                "{cluster}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_without_a_request_is_named_and_keeps_a_deleted_zone_from_removing_anything() {
    let world = zone_with_replica().await;
    let told = |type_: &'static str, reason: &'static str| {
        move |zone: &ProtectionZone| condition(zone, type_).is_some_and(|c| c.reason == reason)
    };
    let zone = world
        .zone_until(
            "dr-metro1",
            "metro1",
            "orphans",
            told("ReplicasAdopted", "RequestsMissing"),
        )
        .await;
    let message = condition(&zone, "ReplicasAdopted").unwrap().message;
    assert!(
        message.contains("default/drbd-db01 on cluster west"),
        "{message}"
    );

    let zones: Api<ProtectionZone> = world.api("hub", "dr-metro1");
    zones.delete("metro1", &Default::default()).await.unwrap();
    world
        .zone_until(
            "dr-metro1",
            "metro1",
            "waiting",
            told("Ready", "ReplicasExist"),
        )
        .await;
    world.pass(Duration::from_secs(120)).await;
    for site in SITES {
        let stack: Api<Deployment> = world.api(site, WORKLOAD_NAMESPACE);
        stack.get("workload-control-plane").await.unwrap();
        assert!(world.claim(site).await.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn a_network_under_a_claim_without_an_epoch_is_unused_until_it_is_set_again() {
    let world = World::running().await;
    world.zone("dr-metro1", "metro1", &SITES).await;
    world.ready().await;
    patch_zone(&world, json!({"spec": {"paused": true}})).await;
    world.pass(Duration::from_secs(5)).await;
    annotate_site(&world, "east", json!({CLAIM_EPOCH: null})).await;
    let mut clusters = json!(world.get_zone("dr-metro1", "metro1").await.spec.clusters);
    for cluster in 0..2 {
        clusters[cluster]["replicationNetwork"] = json!({"cidr": "192.0.2.0/24"});
    }
    patch_zone(
        &world,
        json!({"spec": {"paused": false, "clusters": clusters}}),
    )
    .await;
    let state = async |reason: &str| {
        let is = |zone: &ProtectionZone| {
            condition(zone, "ReplicationNetworkReady").is_some_and(|c| c.reason == reason)
        };
        world.zone_until("dr-metro1", "metro1", reason, is).await;
        world.pass(Duration::from_secs(200)).await;
        let mut used = Vec::new();
        for site in SITES {
            let stack: Api<Deployment> = world.api(site, WORKLOAD_NAMESPACE);
            let stack = json!(stack.get("workload-control-plane").await.unwrap().spec);
            used.push(stack.to_string().contains("192.0.2.0/24"));
        }
        used
    };
    assert_eq!(state("NotActivated").await, [false, true]);
    let mut without = clusters.clone();
    without[0]
        .as_object_mut()
        .unwrap()
        .remove("replicationNetwork");
    patch_zone(&world, json!({"spec": {"clusters": without}})).await;
    assert_eq!(state("InForce").await, [false, true]);
    patch_zone(&world, json!({"spec": {"clusters": clusters}})).await;
    assert_eq!(state("InForce").await, [true, true]);
}

#[tokio::test(start_paused = true)]
async fn a_copy_of_a_newer_format_is_refused_by_name_and_stays() {
    const COPY: &str = "siterecovery.trilio.io/hub-copy";
    let world = World::running().await;
    world.zone("dr-metro1", "metro1", &SITES).await;
    world.ready().await;
    let newer = json!({"name": "metro1", "format": 99}).to_string();
    annotate_site(&world, "east", json!({COPY: newer})).await;
    let told = world.refused("dr-metro1", "metro1", "NewerFormat").await;
    assert!(
        told.message.contains("on cluster east has format 99"),
        "{}",
        told.message
    );
    world.pass(Duration::from_secs(200)).await;
    assert_eq!(annotation(&world, "east", COPY).await, Some(newer));
}
