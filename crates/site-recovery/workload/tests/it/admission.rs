//! The webhooks of a workload cluster, called as the chart's configuration says.

use std::convert::Infallible;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use farshore_apiserver::Tls;
use farshore_chart::{Chart, Release, WORKLOAD_CONTROL_PLANE};
use farshore_site_recovery_api::DRBDResource;
use farshore_workload::admission;
use http_body_util::Full;
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use kube::api::{DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::{Api, Client};
use serde_json::{Value, json};

use crate::support::{Cluster, NAMESPACE, from, resource};

const HOST: &str = "workload-control-plane.trilio-site-recovery-system.svc";
const MANAGER: &str = "zone-metro1";

/// A cluster that asks its control plane; the manager is whom the environment names.
async fn asking(manager: &str) -> Cluster {
    let mut cluster = Cluster::new().await;
    cluster
        .process
        .env
        .insert("MANAGER_USERS".into(), manager.into());
    let webhooks = admission::webhooks(&cluster.context());
    let service = tower::service_fn(move |request: http::Request<Full<bytes::Bytes>>| {
        let webhooks = webhooks.clone();
        async move { Ok::<_, Infallible>(webhooks.answer(request).await) }
    });
    cluster.hooks.serve(HOST, service);
    let (_, authority) = Tls::self_signed(&[HOST]).unwrap();
    let values = json!({
        "zone": {"name": "metro1"}, "cluster": {"name": "east"},
        "webhook": {"enabled": true, "caBundle": BASE64_STANDARD.encode(authority), "managerUsers": MANAGER},
    });
    let release = Release {
        name: "site-recovery".into(),
        namespace: "trilio-site-recovery-system".into(),
    };
    let chart = Chart::embedded(WORKLOAD_CONTROL_PLANE)
        .unwrap()
        .with_registry("farshore");
    let all: Api<ValidatingWebhookConfiguration> = Api::all(cluster.client.clone());
    for manifest in chart.render(&release, &values).unwrap() {
        if manifest["kind"] == "ValidatingWebhookConfiguration" {
            all.create(&PostParams::default(), &from(manifest))
                .await
                .unwrap();
        }
    }
    assert_eq!(all.list(&Default::default()).await.unwrap().items.len(), 1);
    cluster
}

/// The DRBDResources as the zone's manager sees them.
fn as_manager(cluster: &Cluster) -> Api<DRBDResource> {
    let token = cluster.server.issue_token(MANAGER, &[]);
    let client = Client::new(cluster.server.service(Some(&token)), NAMESPACE);
    Api::namespaced(client, NAMESPACE)
}

fn refused<T: std::fmt::Debug>(result: kube::Result<T>) -> (u16, String) {
    match result.unwrap_err() {
        kube::Error::Api(status) => {
            let (_, said) = status.message.split_once(" denied the request: ").unwrap();
            (status.code, said.to_owned())
        }
        other => panic!("{other}"),
    }
}

fn is(code: u16, sentence: &str) -> (u16, String) {
    (code, sentence.to_owned())
}

/// A VM as protection has marked it.
fn vm(name: &str, running: bool) -> Value {
    json!({
        "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine",
        "metadata": {"name": name, "labels": {"siterecovery.trilio.io/protection-request": "db01"},
            "annotations": {"siterecovery.trilio.io/protected-by": "metro1/db01"}},
        "spec": {"running": running, "template": {"spec": {}}},
    })
}

async fn put(api: &Api<DynamicObject>, object: Value) -> kube::Result<DynamicObject> {
    api.create(&PostParams::default(), &from(object)).await
}

async fn change(
    api: &Api<DynamicObject>,
    name: &str,
    change: Value,
) -> kube::Result<DynamicObject> {
    api.patch(name, &PatchParams::default(), &Patch::Merge(&change))
        .await
}

#[tokio::test(start_paused = true)]
async fn only_the_manager_makes_and_deletes_resources_and_every_port_is_taken_once() {
    let cluster = asking(MANAGER).await;
    let by_hand: Api<DRBDResource> = cluster.api();
    let make = |name: &str| from::<DRBDResource>(resource(name, name, "Primary"));
    let managed = "DRBDResource is managed by Site Recovery";
    let made = by_hand.create(&PostParams::default(), &make("a")).await;
    assert_eq!(refused(made), is(403, managed));
    let manager = as_manager(&cluster);
    manager
        .create(&PostParams::default(), &make("a"))
        .await
        .unwrap();
    let (code, said) = refused(manager.create(&PostParams::default(), &make("b")).await);
    assert_eq!(code, 422);
    assert!(
        said.contains("port 7000 is taken by DRBDResource shop/a"),
        "{said}"
    );
    let deleted = by_hand.delete("a", &DeleteParams::default()).await;
    assert_eq!(refused(deleted.map(|_| ())), is(403, managed));
    manager.delete("a", &DeleteParams::default()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_protected_vm_is_started_by_a_failover_alone_and_stays_where_it_is() {
    let cluster = asking(MANAGER).await;
    let vms = cluster.vms();
    put(&vms, vm("db01", false)).await.unwrap();
    as_manager(&cluster)
        .create(
            &PostParams::default(),
            &from(resource("drbd-db01", "db01", "Secondary")),
        )
        .await
        .unwrap();
    let start = json!({"spec": {"running": true}});
    assert_eq!(
        refused(change(&vms, "db01", start.clone()).await),
        is(
            403,
            "VirtualMachine shop/db01 is a standby; it can only be started by a failover"
        )
    );
    let pin =
        json!({"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/hostname": "n2"}}}}});
    assert_eq!(
        refused(change(&vms, "db01", pin.clone()).await),
        is(
            403,
            "VirtualMachine shop/db01 is protected by Site Recovery: node placement cannot be changed"
        )
    );
    let deleted = vms.delete("db01", &DeleteParams::default()).await;
    assert_eq!(
        refused(deleted.map(|_| ())),
        is(
            403,
            "VirtualMachine shop/db01 is protected by Site Recovery; delete its ProtectionRequest first"
        )
    );
    cluster.role("drbd-db01", "Primary").await;
    change(&vms, "db01", start).await.unwrap();

    // One that nobody protects is nobody's business.
    let mut other = vm("other", false);
    other["metadata"]["labels"] = json!({});
    other["metadata"]["annotations"] = json!({});
    put(&vms, other).await.unwrap();
    change(&vms, "other", pin).await.unwrap();
    vms.delete("other", &DeleteParams::default()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_protected_vm_does_not_migrate() {
    let cluster = asking(MANAGER).await;
    put(&cluster.vms(), vm("db01", true)).await.unwrap();
    let mut bound = resource("drbd-db01", "db01", "Primary");
    bound["spec"]["nodeName"] = json!("n1");
    as_manager(&cluster)
        .create(&PostParams::default(), &from(bound))
        .await
        .unwrap();
    let migrations = cluster.kubevirt(
        "VirtualMachineInstanceMigration",
        "virtualmachineinstancemigrations",
    );
    let migrate = |vm: &str| json!({"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstanceMigration", "metadata": {"name": format!("move-{vm}")}, "spec": {"vmiName": vm}});
    assert_eq!(
        refused(put(&migrations, migrate("db01")).await),
        is(
            403,
            "live migration of VirtualMachine shop/db01 is not allowed: it is protected by Site Recovery and pinned to node n1"
        )
    );
    put(&migrations, migrate("other")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn without_an_answer_all_goes_on_but_the_deletion_of_a_resource() {
    let cluster = asking(MANAGER).await;
    cluster.hooks.remove(HOST);
    let vms = cluster.vms();
    put(&vms, vm("db01", false)).await.unwrap();
    let manager = as_manager(&cluster);
    let made = resource("drbd-db01", "db01", "Secondary");
    manager
        .create(&PostParams::default(), &from(made))
        .await
        .unwrap();
    cluster.role("drbd-db01", "Primary").await;
    change(&vms, "db01", json!({"spec": {"running": true}}))
        .await
        .unwrap();
    let error = manager
        .delete("drbd-db01", &DeleteParams::default())
        .await
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("failed calling webhook \"deleted.drbdresources"),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn as_long_as_nobody_says_who_the_manager_is_everybody_may_be_it() {
    let cluster = asking("").await;
    as_manager(&cluster)
        .create(&PostParams::default(), &from(resource("a", "a", "Primary")))
        .await
        .unwrap();
}

/// A webhook that is not found is ignored, so a wrong path would show nowhere else.
#[tokio::test(start_paused = true)]
async fn every_path_of_the_chart_is_served() {
    let cluster = asking(MANAGER).await;
    let served = admission::webhooks(&cluster.context());
    let all: Api<ValidatingWebhookConfiguration> = Api::all(cluster.client.clone());
    for webhook in all
        .get("site-recovery-workload")
        .await
        .unwrap()
        .webhooks
        .unwrap()
    {
        let path = webhook.client_config.service.unwrap().path.unwrap();
        let request = http::Request::get(&path).body(Full::<bytes::Bytes>::default());
        assert_eq!(
            served.answer(request.unwrap()).await.status(),
            405,
            "{path}"
        );
    }
}
