//! The manager's webhooks, called by the hub as the chart's configuration says.

use std::convert::Infallible;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use farshore_apiserver::Tls;
use farshore_chart::{Chart, MANAGER_CONTROL_PLANE, Release};
use farshore_manager::admission;
use farshore_manager::hub::Hub;
use farshore_runtime::frame::with_watches;
use farshore_runtime::webhook::Webhooks;
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone,
    RPOEvent, TestFailover,
};
use http_body_util::{BodyExt, Full};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Namespace, Secret};
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, Resource};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::world::{Fate, SHOP, World, ZONE, ZONE_NAMESPACE, admin, from};

const HOST: &str = "manager-control-plane.dr-metro1.svc";
const MANAGER: &str = "system:serviceaccount:dr-metro1:manager-control-plane";

fn webhooks(world: &World) -> Webhooks {
    let hub = Hub::new(&world.process(&Fate::default())).unwrap();
    let webhooks = admission::webhooks(&hub);
    tokio::spawn(async move { with_watches(&hub, std::future::pending::<()>()).await });
    webhooks
}

/// A world whose hub asks the manager.
async fn asking() -> World {
    let world = World::new().await;
    let webhooks = webhooks(&world);
    let service = tower::service_fn(move |request: http::Request<Full<bytes::Bytes>>| {
        let webhooks = webhooks.clone();
        async move { Ok::<_, Infallible>(webhooks.answer(request).await) }
    });
    world.hooks.serve(HOST, service);
    let namespaces: Api<Namespace> = Api::all(admin(&world.hub));
    let label = json!({"metadata": {"labels": {"siterecovery.trilio.io/zone": ZONE}}});
    namespaces
        .patch(
            ZONE_NAMESPACE,
            &PatchParams::default(),
            &Patch::Merge(&label),
        )
        .await
        .unwrap();
    let (_, authority) = Tls::self_signed(&[HOST]).unwrap();
    let values = json!({"zone": {"name": ZONE}, "webhook": {"enabled": true, "caBundle": BASE64_STANDARD.encode(authority)}});
    let release = Release {
        name: "site-recovery-manager".into(),
        namespace: ZONE_NAMESPACE.into(),
    };
    let chart = Chart::embedded(MANAGER_CONTROL_PLANE)
        .unwrap()
        .with_registry("farshore");
    let all: Api<ValidatingWebhookConfiguration> = Api::all(admin(&world.hub));
    for manifest in chart.render(&release, &values).unwrap() {
        if manifest["kind"] == "ValidatingWebhookConfiguration" {
            assert_eq!(manifest["metadata"]["name"], "site-recovery-manager-metro1");
            all.create(&PostParams::default(), &from(manifest))
                .await
                .unwrap();
        }
    }
    assert_eq!(all.list(&Default::default()).await.unwrap().items.len(), 1);
    world
}

fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

fn request(name: &str, vm: &str) -> Value {
    let spec = json!({"vmName": vm, "vmNamespace": SHOP, "sourceCluster": "east"});
    object("ProtectionRequest", name, spec)
}

fn failover(name: &str) -> Value {
    let spec = json!({"protectionGroupRef": {"name": "shop"}, "targetCluster": "west", "failoverType": "planned"});
    object("FailoverRequest", name, spec)
}

async fn create<K>(world: &World, object: Value) -> kube::Result<K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Serialize
        + DeserializeOwned
        + std::fmt::Debug,
{
    let api: Api<K> = world.on_hub();
    api.create(&PostParams::default(), &from(object)).await
}

/// Code and sentence of a refusal by one of the webhooks.
fn refused<T: std::fmt::Debug>(result: kube::Result<T>) -> (u16, String) {
    match result.unwrap_err() {
        kube::Error::Api(status) => {
            let (webhook, said) = status.message.split_once(" denied the request: ").unwrap();
            assert!(webhook.starts_with("admission webhook \""), "{webhook}");
            (status.code, said.to_owned())
        }
        other => panic!("{other}"),
    }
}

fn is(code: u16, sentence: &str) -> (u16, String) {
    (code, sentence.to_owned())
}

/// A group `shop` with the request `db`, which a failover moves.
async fn moving(world: &World) {
    create::<ProtectionRequest>(world, request("db", "db"))
        .await
        .unwrap();
    let members = json!({"members": [{"protectionRequestRef": "db"}]});
    create::<ProtectionGroup>(world, object("ProtectionGroup", "shop", members))
        .await
        .unwrap();
    create::<FailoverRequest>(world, failover("move"))
        .await
        .unwrap();
    state(world, "StoppingOnSource").await;
}

async fn state(world: &World, state: &str) {
    let status = json!({"status": {"state": state}});
    let api: Api<FailoverRequest> = world.on_hub();
    api.patch_status("move", &PatchParams::default(), &Patch::Merge(&status))
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_request_is_judged_by_its_zone_and_by_the_requests_that_there_are() {
    let world = asking().await;
    world.validated("False").await;
    let (code, said) = refused(create::<ProtectionRequest>(&world, request("db", "db")).await);
    assert_eq!(code, 403);
    assert!(said.contains(ZONE), "{said}");
    world.validated("True").await;
    create::<ProtectionRequest>(&world, request("db", "db"))
        .await
        .unwrap();
    assert_eq!(
        refused(create::<ProtectionRequest>(&world, request("db-2", "db")).await),
        is(
            403,
            "VirtualMachine shop/db is already protected by ProtectionRequest db"
        )
    );
    let mut other = request("web", "web");
    other["spec"]["replicationProtocol"] = json!("A");
    assert_eq!(
        refused(create::<ProtectionRequest>(&world, other).await),
        is(422, "ReplicationProtocolA is not supported yet")
    );
}

#[tokio::test(start_paused = true)]
async fn a_request_is_judged_by_its_vm_on_the_source_if_that_can_be_read() {
    let world = asking().await;
    world.machine("big", 16).await;
    assert_eq!(
        refused(create::<ProtectionRequest>(&world, request("big", "big")).await),
        is(
            422,
            "VirtualMachine shop/big has 16 disks; at most 15 are supported"
        )
    );
    world.east.set_down(true);
    // A rebuilt hub restores the requests of a lost site.
    create::<ProtectionRequest>(&world, request("big", "big"))
        .await
        .unwrap();
    world.east.set_down(false);
    // A VM that does not exist is a warning.
    create::<ProtectionRequest>(&world, request("none", "none"))
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_failover_alone_changes_the_source_and_keeps_requests_and_members_in_place() {
    let world = asking().await;
    moving(&world).await;
    let requests: Api<ProtectionRequest> = world.on_hub();
    let delete = requests.delete("db", &DeleteParams::default()).await;
    assert_eq!(
        refused(delete.map(|_| ())),
        is(
            409,
            "ProtectionRequest db is part of active FailoverRequest move"
        )
    );
    let status = json!({"status": {"phase": "Protected"}});
    requests
        .patch_status("db", &PatchParams::default(), &Patch::Merge(&status))
        .await
        .unwrap();
    let flip = json!({"spec": {"sourceCluster": "west"}});
    let only = is(
        403,
        "spec.sourceCluster can only be changed by a FailoverRequest",
    );
    let by_hand = requests
        .patch("db", &PatchParams::default(), &Patch::Merge(&flip))
        .await;
    assert_eq!(refused(by_hand), only);
    let token = world.hub.issue_token(MANAGER, &[]);
    let manager = Client::new(world.hub.service(Some(&token)), ZONE_NAMESPACE);
    let as_manager: Api<ProtectionRequest> = Api::namespaced(manager, ZONE_NAMESPACE);
    let dry = PatchParams {
        dry_run: true,
        ..PatchParams::default()
    };
    as_manager
        .patch("db", &dry, &Patch::Merge(&flip))
        .await
        .unwrap();
    let groups: Api<ProtectionGroup> = world.on_hub();
    let members = json!({"spec": {"members": [{"protectionRequestRef": "db"}, {"protectionRequestRef": "web"}]}});
    let patched = groups
        .patch("shop", &PatchParams::default(), &Patch::Merge(&members))
        .await;
    assert_eq!(
        refused(patched),
        is(
            409,
            "ProtectionGroup shop is locked by FailoverRequest move"
        )
    );
    // A manager that lost the lock without knowing.
    state(&world, "Completed").await;
    assert_eq!(
        refused(as_manager.patch("db", &dry, &Patch::Merge(&flip)).await),
        only
    );
    groups
        .patch("shop", &dry, &Patch::Merge(&members))
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_request_is_in_one_group_and_a_failover_names_one_that_there_is() {
    let world = asking().await;
    let (code, said) = refused(create::<FailoverRequest>(&world, failover("move")).await);
    assert_eq!(
        (code, said.as_str()),
        (422, "ProtectionGroup shop not found in namespace dr-metro1")
    );
    moving(&world).await;
    let members = json!({"members": [{"protectionRequestRef": "db"}]});
    assert_eq!(
        refused(
            create::<ProtectionGroup>(&world, object("ProtectionGroup", "other", members)).await
        ),
        is(
            403,
            "ProtectionRequest db already belongs to ProtectionGroup shop"
        )
    );
    let test = object(
        "TestFailover",
        "try",
        json!({"protectionGroupRef": {"name": "shop"}}),
    );
    assert_eq!(
        refused(create::<TestFailover>(&world, test.clone()).await),
        is(
            403,
            "ProtectionGroup shop is locked by FailoverRequest move"
        )
    );
    state(&world, "Completed").await;
    create::<TestFailover>(&world, test).await.unwrap();
    let tests: Api<TestFailover> = world.on_hub();
    let status = json!({"status": {"testNamespace": "mine"}});
    let patched = tests
        .patch_status("try", &PatchParams::default(), &Patch::Merge(&status))
        .await;
    assert_eq!(refused(patched).0, 403);
}

#[tokio::test(start_paused = true)]
async fn the_zones_own_policy_stays_and_stays_the_only_default() {
    let world = asking().await;
    let policy = object("DRBDReplicationPolicy", "mine", json!({"isDefault": true}));
    let (code, said) = refused(create::<DRBDReplicationPolicy>(&world, policy).await);
    assert_eq!(code, 403);
    assert_eq!(
        said,
        "namespace dr-metro1 already has a default DRBDReplicationPolicy metro1-default"
    );
    let policies: Api<DRBDReplicationPolicy> = world.on_hub();
    let deleted = policies
        .delete("metro1-default", &DeleteParams::default())
        .await;
    assert_eq!(
        refused(deleted.map(|_| ())),
        is(
            403,
            "policy metro1-default is managed by ProtectionZone metro1"
        )
    );
    world.policy("spare", false).await;
    policies
        .delete("spare", &DeleteParams::default())
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_zone_with_requests_is_not_deleted_and_an_event_is_never_rewritten() {
    let world = asking().await;
    create::<ProtectionRequest>(&world, request("db", "db"))
        .await
        .unwrap();
    let zones: Api<ProtectionZone> = world.on_hub();
    // As the zone controller marks one that has its namespace.
    let held = json!({ "metadata": { "finalizers": [finalizers::ZONE_CLEANUP] } });
    zones
        .patch(ZONE, &PatchParams::default(), &Patch::Merge(held))
        .await
        .unwrap();
    let deleted = zones.delete(ZONE, &DeleteParams::default()).await;
    let (code, said) = refused(deleted.map(|_| ()));
    assert_eq!(code, 409);
    assert_eq!(
        said,
        "zone metro1 still has 1 ProtectionRequest; unprotect them first"
    );

    world.forget_rules("rpoevents").await;
    let event = json!({
        "protectionGroup": "shop", "replicationGroupStatus": "shop-replication", "previousStatus": "Compliant", "newStatus": "Violated",
        "eventType": "RPOViolated", "timestamp": "2026-01-01T00:00:00Z", "rpoObjectiveSeconds": 0, "message": "late",
    });
    let known: RPOEvent = create(&world, object("RPOEvent", "late", event))
        .await
        .unwrap();
    let events: Api<RPOEvent> = world.on_hub();
    let mut changed = serde_json::to_value(&known).unwrap();
    changed["spec"]["message"] = json!("in time");
    let replaced = events
        .replace("late", &PostParams::default(), &from(changed))
        .await;
    assert_eq!(refused(replaced), is(422, "RPOEvent is immutable"));
}

#[tokio::test(start_paused = true)]
async fn a_labelled_credential_of_protected_vms_is_deleted_only_with_the_annotation() {
    let world = asking().await;
    create::<ProtectionRequest>(&world, request("db", "db"))
        .await
        .unwrap();
    let secrets: Api<Secret> = world.on_hub();
    let mark = async |metadata: Value| {
        let patch = Patch::Merge(json!({ "metadata": metadata }));
        let patched = secrets.patch("east", &PatchParams::default(), &patch).await;
        patched.unwrap();
    };
    let delete = async |name: &str| {
        let deleted = secrets.delete(name, &DeleteParams::default()).await;
        deleted.map(|_| ())
    };
    mark(json!({ "labels": { "siterecovery.trilio.io/cluster": "east" } })).await;
    let (code, said) = refused(delete("east").await);
    assert_eq!(code, 403);
    assert!(said.starts_with("Secret east is needed by zone metro1"));
    delete("west").await.unwrap();

    mark(json!({ "annotations": { "siterecovery.trilio.io/break-glass": "true" } })).await;
    delete("east").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_manager_that_does_not_answer_stops_people_and_no_failover() {
    let world = asking().await;
    moving(&world).await;
    world.hooks.remove(HOST);
    let error = create::<ProtectionRequest>(&world, request("web", "web"))
        .await
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("failed calling webhook \"made.protectionrequests"),
        "{error}"
    );
    create::<FailoverRequest>(&world, failover("again"))
        .await
        .unwrap();
    let flip = json!({"spec": {"sourceCluster": "west"}, "metadata": {"finalizers": []}});
    world.patch_request("db", flip).await;
    let groups: Api<ProtectionGroup> = world.on_hub();
    let stop = json!({"spec": {"desiredState": "stopped"}});
    groups
        .patch("shop", &PatchParams::default(), &Patch::Merge(&stop))
        .await
        .unwrap();
    world.policy("spare", false).await;
    // Another zone's namespace does not depend on this manager.
    let namespaces: Api<Namespace> = Api::all(admin(&world.hub));
    let other = from(
        json!({"metadata": {"name": "dr-other", "labels": {"siterecovery.trilio.io/zone": "other"}}}),
    );
    namespaces
        .create(&PostParams::default(), &other)
        .await
        .unwrap();
    let there: Api<ProtectionRequest> = Api::namespaced(admin(&world.hub), "dr-other");
    there
        .create(&PostParams::default(), &from(request("web", "web")))
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_failover_is_accepted_when_the_facts_cannot_be_read_and_a_request_is_not() {
    let world = World::new().await;
    let webhooks = webhooks(&world);
    world.hub.set_down(true);
    let answer = async |path: &str, object: Value| {
        let review = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": {
            "uid": "1", "operation": "CREATE", "userInfo": {"username": "ada"}, "object": object, "oldObject": null,
            "kind": {"group": "g", "version": "v1", "kind": "K"}, "resource": {"group": "g", "version": "v1", "resource": "ks"},
        }});
        let body = Full::new(bytes::Bytes::from(review.to_string()));
        let request = http::Request::post(path).body(body).unwrap();
        let answer = webhooks.answer(request).await.into_body();
        let bytes = answer.collect().await.unwrap().to_bytes();
        let review: Value = serde_json::from_slice(&bytes).unwrap();
        review["response"].clone()
    };
    let failover = answer("/failoverrequests", failover("move")).await;
    assert_eq!(failover["allowed"], true);
    let warning = failover["warnings"][0].as_str().unwrap();
    assert!(
        warning.starts_with("accepted unchecked: cannot read ProtectionGroup shop ("),
        "{warning}"
    );
    let request = answer("/protectionrequests", request("db", "db")).await;
    assert_eq!(
        (&request["allowed"], &request["status"]["code"]),
        (&json!(false), &json!(503))
    );
}

#[tokio::test(start_paused = true)]
async fn the_flips_of_a_failover_read_its_group_from_the_cache_and_its_lock_each_time() {
    let world = asking().await;
    moving(&world).await;
    state(&world, "Completed").await;
    let now = format!("{:.6}", world.process(&Fate::default()).clock.now());
    let held = json!({"holderIdentity": "uid", "renewTime": now, "leaseDurationSeconds": 300});
    let lock = json!({"metadata": {"name": "failover-lock-shop"}, "spec": held});
    create::<Lease>(&world, lock).await.unwrap();
    let token = world.hub.issue_token(MANAGER, &[]);
    let manager = Client::new(world.hub.service(Some(&token)), ZONE_NAMESPACE);
    let requests: Api<ProtectionRequest> = Api::default_namespaced(manager);
    let flip = async |to: &str| {
        let patch = Patch::Merge(json!({"spec": {"sourceCluster": to}}));
        requests.patch("db", &PatchParams::default(), &patch).await
    };
    // The first read starts the watch.
    flip("west").await.unwrap();
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    let log = world.hub.request_log();
    let mark = log.mark();
    for to in ["east", "west"] {
        flip(to).await.unwrap();
    }
    let reads = |of: &str| log.since(mark).iter().filter(|e| e.resource == of).count();
    assert_eq!(
        ["protectiongroups", "failoverrequests", "leases"].map(reads),
        [0, 0, 2]
    );
    tokio::time::sleep(std::time::Duration::from_secs(400)).await;
    assert_eq!(refused(flip("east").await).0, 403, "the lock has expired");
}

#[tokio::test(start_paused = true)]
async fn a_strict_policy_and_a_paused_request_exclude_each_other() {
    let world = asking().await;
    create::<ProtectionRequest>(&world, request("db", "db"))
        .await
        .unwrap();
    let policies: Api<DRBDReplicationPolicy> = world.on_hub();
    let policy = policies
        .list(&Default::default())
        .await
        .unwrap()
        .items
        .remove(0)
        .metadata
        .name
        .unwrap();
    let requests: Api<ProtectionRequest> = world.on_hub();
    let params = PatchParams::default();
    let strict = async |on: bool| {
        policies
            .patch(
                &policy,
                &params,
                &Patch::Merge(json!({"spec": {"strict": on}})),
            )
            .await
    };
    let pause = async |on: bool| {
        requests
            .patch(
                "db",
                &params,
                &Patch::Merge(json!({"spec": {"paused": on}})),
            )
            .await
    };
    pause(true).await.unwrap();
    assert!(
        refused(strict(true).await)
            .1
            .contains("paused for ProtectionRequest db")
    );
    pause(false).await.unwrap();
    strict(true).await.unwrap();
    assert!(refused(pause(true).await).1.contains("is strict"));
}
