//! What people hear at once: the webhooks of both control planes, called by the API servers.

use farshore_lab::wait::eventually;
use farshore_runtime::dry_run;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::{DRBDResource, FailoverRequest, ProtectionRequest};
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use serde_json::{Value, json};

use super::{assert_no_data_loss, lab_with_group, lab_with_vm, refusal, user};

/// Asks as a person with all rights, and expects a refusal.
async fn refused(lab: &SiteRecoveryLab, cluster: &str, manifest: Value) -> String {
    refusal(user(lab).apply(cluster, &manifest).await)
}

/// What a person hears who asks for something that is refused. Real servers are slow where the machine is busy, and what
/// nobody judges in time goes through (`failurePolicy: Ignore`): they are asked to store nothing, until somebody answers.
async fn hears<T, F, Fut>(ask: F) -> String
where
    T: std::fmt::Debug,
    F: Fn(bool) -> Fut,
    Fut: Future<Output = kube::Result<T>>,
{
    let dry_run = !super::engine().is_virtual();
    let answered = eventually("an answer", || async {
        match ask(dry_run).await {
            Err(error) => Ok(Some(error.to_string())),
            Ok(_) if dry_run => Ok(None),
            Ok(done) => panic!("it was accepted: {done:?}"),
        }
    });
    answered.await.unwrap()
}

/// What is heard by who makes this object in the zone.
pub(super) async fn hears_no<K>(lab: &SiteRecoveryLab, manifest: Value) -> String
where
    K: kube::Resource<DynamicType = (), Scope = kube::core::NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + serde::Serialize
        + serde::de::DeserializeOwned,
{
    let object: K = serde_json::from_value(manifest).unwrap();
    let api: &Api<K> = &user(lab).api();
    let object = &object;
    let make = |dry_run| async move {
        let params = PostParams {
            dry_run,
            ..PostParams::default()
        };
        api.create(&params, object).await
    };
    hears(make).await
}

#[tokio::test(start_paused = true)]
async fn what_makes_no_sense_is_refused_on_the_hub() {
    // C9, C10, C26
    let (lab, vms) = lab_with_vm(1).await;
    let policy = json!({
        "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "DRBDReplicationPolicy",
        "metadata": { "name": "asynchronous", "namespace": "dr-metro" },
        "spec": { "protocol": "A" },
    });
    user(&lab).apply("hub", &policy).await.unwrap();
    for (field, value, why) in [
        (
            "replicationProtocol",
            json!("A"),
            "ReplicationProtocolA is not supported yet",
        ),
        ("rpo", json!(5), "spec.rpo must be 0"),
    ] {
        let mut request =
            user(&lab).protection_manifest(&Vm::new("shop", "new", 1, 4), "east", "Online");
        request["spec"][field] = value;
        let said = hears_no::<ProtectionRequest>(&lab, request).await;
        assert!(said.contains(why), "{said}");
    }
    let mut endless = user(&lab).failover_manifest("endless", "shop", "west");
    endless["spec"]["drainTimeoutSeconds"] = json!(3601);
    let said = hears_no::<FailoverRequest>(&lab, endless).await;
    assert!(said.contains("drainTimeoutSeconds"), "{said}");
    let mut second = user(&lab).protection_manifest(&vms[0], "east", "Online");
    second["metadata"]["name"] = json!("again");
    let said = hears_no::<ProtectionRequest>(&lab, second).await;
    assert!(said.contains("db01"), "{said}");
    let nowhere = user(&lab).failover_manifest("nowhere", "shop", "east");
    let said = hears_no::<FailoverRequest>(&lab, nowhere).await;
    assert!(said.contains("east"), "{said}");
    let nothing = user(&lab).failover_manifest("nothing", "shoe", "west");
    let said = hears_no::<FailoverRequest>(&lab, nothing).await;
    assert!(said.contains("shoe"), "{said}");
    // What is accepted goes its way, and what changes roles by hand does not.
    let mut brief = user(&lab).failover_manifest("to-west", "shop", "west");
    brief["spec"]["drainTimeoutSeconds"] = json!(1);
    user(&lab).apply("hub", &brief).await.unwrap();
    let ended = user(&lab).failover_ended("to-west").await.unwrap();
    let state = ended.status.and_then(|s| s.state);
    assert_eq!(state, Some(FailoverState::Completed), "it changes nothing");
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_tells_what_a_failover_would_do() {
    let (lab, vms) = lab_with_group().await;
    let manifest = user(&lab).failover_manifest("to-west", "shop", "west");
    let hub = &lab.cluster("hub").admin;
    let path = <FailoverRequest as kube::Resource>::url_path(&(), Some(&user(&lab).namespace()));
    let told = dry_run::warnings(hub, &path, &manifest).await.unwrap();
    let at = |what: &str| {
        told.iter()
            .position(|line| line.contains(what))
            .unwrap_or_else(|| panic!("{what}: {told:#?}"))
    };
    assert!(
        at("Stop VMs shop/db01, shop/web01 on east")
            < at("Promote the disks of db01, web01 on west")
    );
    assert!(at("Promote the disks") < at("Start VMs shop/db01, shop/web01 on west"));
    let failovers: Api<FailoverRequest> = user(&lab).api();
    assert!(
        failovers
            .list(&Default::default())
            .await
            .unwrap()
            .items
            .is_empty()
    );
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn nobody_starts_migrates_or_deletes_by_hand_what_is_protected() {
    // C15
    let (lab, vms) = lab_with_vm(1).await;
    let start = &Patch::Merge(json!({ "spec": { "runStrategy": "Always" } }));
    let standby = &user(&lab).machines("west", "shop");
    let said = hears(|dry_run| async move {
        let params = PatchParams {
            dry_run,
            ..PatchParams::default()
        };
        standby.patch("db01", &params, start).await
    });
    let said = said.await.to_lowercase();
    assert!(said.contains("failover"), "{said}");

    let source = &user(&lab).machines("east", "shop");
    let said = hears(|dry_run| async move {
        let params = DeleteParams {
            dry_run,
            ..DeleteParams::default()
        };
        source.delete("db01", &params).await.map(|_| ())
    });
    let said = said.await;
    assert!(said.contains("protect"), "{said}");
    let migration = json!({
        "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstanceMigration",
        "metadata": { "name": "away", "namespace": "shop" }, "spec": { "vmiName": "db01" },
    });
    let kind = kube::api::ApiResource::from_gvk(&GroupVersionKind::gvk(
        "kubevirt.io",
        "v1",
        "VirtualMachineInstanceMigration",
    ));
    let migrations: &Api<DynamicObject> =
        &Api::namespaced_with(lab.cluster("east").admin.clone(), "shop", &kind);
    let migration: &DynamicObject = &serde_json::from_value(migration).unwrap();
    let said = hears(|dry_run| async move {
        let params = PostParams {
            dry_run,
            ..PostParams::default()
        };
        migrations.create(&params, migration).await
    });
    let said = said.await;
    assert!(said.contains("migrat"), "{said}");

    // As `kubectl drain` does it.
    let admin = &lab.cluster("east").admin;
    let pods: Api<Pod> = Api::namespaced(admin.clone(), "shop");
    for pod in pods.list(&Default::default()).await.unwrap() {
        let name = &pod.metadata.name.unwrap();
        let said = hears(|dry_run| async move {
            let options = if dry_run {
                json!({ "dryRun": ["All"] })
            } else {
                json!({})
            };
            let eviction = json!({
                "apiVersion": "policy/v1", "kind": "Eviction",
                "metadata": { "name": name, "namespace": "shop" }, "deleteOptions": options,
            });
            let path = format!("/api/v1/namespaces/shop/pods/{name}/eviction");
            let request = http::Request::post(path).header("content-type", "application/json");
            let request = request.body(eviction.to_string().into_bytes()).unwrap();
            admin.request::<Value>(request).await
        });
        let said = said.await;
        assert!(said.contains("cannot be drained"), "{said}");
    }

    let resources: Api<DRBDResource> = Api::namespaced(lab.cluster("east").admin.clone(), "shop");
    for resource in resources.list(&Default::default()).await.unwrap() {
        let name = resource.metadata.name.unwrap();
        let said = resources
            .delete(&name, &DeleteParams::default())
            .await
            .unwrap_err()
            .to_string();
        assert!(said.contains("managed by Site Recovery"), "{said}");
    }
    assert_no_data_loss(&lab, "east", &vms).await;
}

/// A disaster may have taken the very process that is to be asked.
#[tokio::test(start_paused = true)]
async fn a_failover_is_accepted_while_nobody_answers_and_other_requests_are_not() {
    let (lab, vms) = lab_with_vm(1).await;
    lab.set_node("hub", "hub-1", false).await.unwrap();
    let mut second = user(&lab).protection_manifest(&vms[0], "east", "Online");
    second["metadata"]["name"] = json!("again");
    let said = refused(&lab, "hub", second).await;
    assert!(said.contains("failed calling webhook"), "{said}");
    user(&lab)
        .apply(
            "hub",
            &user(&lab).failover_manifest("to-west", "shop", "west"),
        )
        .await
        .unwrap();
    lab.set_node("hub", "hub-1", true).await.unwrap();
    let ended = user(&lab).failover_ended("to-west").await.unwrap();
    assert_eq!(ended.status.unwrap().state.unwrap().as_str(), "Completed");
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_zone_takes_its_webhooks_with_it() {
    let (lab, vms) = lab_with_vm(1).await;
    let groups: Api<farshore_site_recovery_api::ProtectionGroup> = user(&lab).api();
    groups
        .delete("shop", &DeleteParams::default())
        .await
        .unwrap();
    let requests: Api<ProtectionRequest> = user(&lab).api();
    for vm in &vms {
        requests
            .delete(&vm.name, &DeleteParams::default())
            .await
            .unwrap();
    }
    let zones: Api<farshore_site_recovery_api::ProtectionZone> = user(&lab).api();
    eventually("the VMs unprotected", || async {
        Ok(requests
            .list(&Default::default())
            .await?
            .items
            .is_empty()
            .then_some(()))
    })
    .await
    .unwrap();
    zones
        .delete(super::ZONE, &DeleteParams::default())
        .await
        .unwrap();
    eventually("the zone gone", || async {
        Ok(zones.get_opt(super::ZONE).await?.is_none().then_some(()))
    })
    .await
    .unwrap();
    for cluster in ["hub", "east", "west"] {
        let all: Api<ValidatingWebhookConfiguration> = Api::all(lab.cluster(cluster).admin.clone());
        assert_eq!(
            all.list(&Default::default()).await.unwrap().items.len(),
            0,
            "{cluster}"
        );
    }
    let failovers: Api<FailoverRequest> = user(&lab).api();
    assert!(
        failovers
            .list(&Default::default())
            .await
            .unwrap()
            .items
            .is_empty()
    );
}
