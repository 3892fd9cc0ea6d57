//! Releases on an API server without operators.

use farshore_apiserver::ApiServer;
use farshore_chart::Chart;
use farshore_chart::record::{Driver, Record};
use farshore_common::migrate;
use serde_json::json;

use super::component::{Package, RAMEN_SITE};
use super::*;
use crate::exit::Exit;
use crate::rest;

const HOME: &str = "/api/v1/namespaces/ramen-system";
const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/ramen-system/deployments/ramen-hub";

fn cluster() -> Cluster {
    let server = ApiServer::new(Default::default());
    Cluster {
        name: "the hub".into(),
        client: kube::Client::new(server.service(Some(&server.admin_token())), "default"),
        config: kube::Config::new("https://hub.test".parse().unwrap()),
    }
}

fn hub() -> Package {
    Component::Ramen.package()
}

fn operator(namespace: &str, values: &Value) -> Operator {
    Operator {
        chart: "ramen-hub",
        name: "ramen-hub",
        release: "ramen-hub",
        namespace: namespace.into(),
        values: values.clone(),
    }
}

fn direct() -> Value {
    json!({"image": {"registry": "first.example"}, "transport": "direct"})
}

/// As `kubectl dr install` does it.
async fn install(
    cluster: &Cluster,
    package: Package,
    values: Value,
    reset_values: bool,
) -> anyhow::Result<String> {
    let site = Site {
        place: Place::default(),
        cluster: cluster.clone(),
    };
    let target = Target {
        reset_values,
        ..Target::usual(site, Component::Ramen, package)?
    };
    let over = |earlier| farshore_chart::merged(&earlier, &values);
    let change = Box::pin(Change::plan(target, over)).await?;
    Box::pin(change.apply(CRD_TIMEOUT)).await?;
    Ok(change.outcome())
}

async fn records(cluster: &Cluster, driver: Driver) -> Vec<Record> {
    let plural = if driver == Driver::Secret {
        "secrets"
    } else {
        "configmaps"
    };
    let path = format!("{HOME}/{plural}?labelSelector=owner%3Dhelm");
    let stored = rest::list(&cluster.client, &path).await.unwrap();
    Vec::from_iter(
        stored
            .iter()
            .map(|it| Record::read_from(driver, it).unwrap()),
    )
}

/// `NAME REVISION STATUS` of each.
fn summary(records: &[Record]) -> Vec<String> {
    let line = |it: &Record| {
        format!(
            "{} {} {}",
            it.labels()["name"].as_str().unwrap(),
            it.revision(),
            it.status()
        )
    };
    records.iter().map(line).collect()
}

async fn delete(cluster: &Cluster, path: &str) {
    rest::delete(&cluster.client, path, None).await.unwrap();
}

async fn take_record(cluster: &Cluster) -> Record {
    let record = records(cluster, Driver::Secret).await.remove(0);
    delete(cluster, &rest::path_of(&record.secret())).await;
    record
}

async fn create(cluster: &Cluster, object: &Value) {
    rest::create(&cluster.client, &rest::collection_of(object), object)
        .await
        .unwrap();
}

async fn version(cluster: &Cluster, path: &str) -> u64 {
    let object = rest::get(&cluster.client, path).await.unwrap();
    object["metadata"]["resourceVersion"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap()
}

#[tokio::test]
async fn a_rebuilt_hub_continues_its_release_and_gets_the_deployment_last() {
    let cluster = cluster();
    install(&cluster, hub(), direct(), false).await.unwrap();
    install(&cluster, hub(), json!({"logLevel": "debug"}), false)
        .await
        .unwrap();
    delete(&cluster, DEPLOYMENT).await;

    let copy = json!({"image": {"registry": "later.example"}});
    let refused = chart(&cluster, &operator("other", &copy)).await;
    assert_eq!(Exit::of(&refused.unwrap_err()), Exit::Refused);
    for _ in 0..2 {
        chart(&cluster, &operator("ramen-system", &copy))
            .await
            .unwrap();
    }
    let all = records(&cluster, Driver::Secret).await;
    assert_eq!(
        summary(&all),
        [
            "ramen 1 superseded",
            "ramen 2 superseded",
            "ramen 3 deployed"
        ]
    );
    assert_eq!(
        *all[2].values(),
        json!({"image": {"registry": "later.example"}, "transport": "direct", "logLevel": "debug"})
    );
    for record in all {
        let stored = version(&cluster, &rest::path_of(&record.secret())).await;
        assert!(stored < version(&cluster, DEPLOYMENT).await);
    }
}

#[tokio::test]
async fn the_format_of_a_crd_shows_an_upgrade_and_refuses_a_downgrade() {
    let cluster = cluster();
    install(&cluster, hub(), direct(), false).await.unwrap();
    let crd =
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/drclusters.ramendr.openshift.io";
    let planned = async |format: Value| {
        let patch = json!({"metadata": {"annotations": {migrate::ANNOTATION: format}}});
        rest::patch(&cluster.client, crd, &patch).await.unwrap();
        plan(&cluster, &operator("ramen-system", &direct())).await
    };
    let current = planned(migrate::FORMAT.to_string().into()).await;
    assert!(current.unwrap().unmigrated.is_empty());
    assert_eq!(
        planned(Value::Null).await.unwrap().unmigrated,
        ["drclusters"]
    );
    let refusal = planned("99".into()).await.err().unwrap();
    assert_eq!(Exit::of(&refusal), Exit::Refused);
    assert!(refusal.to_string().contains("has format 99"), "{refusal}");
}

#[tokio::test]
async fn a_field_that_the_hubs_crd_lacks_is_refused_also_in_a_dry_run() {
    let cluster = cluster();
    install(&cluster, hub(), direct(), false).await.unwrap();
    let new = json!({
        "apiVersion": hub().api, "kind": "DRCluster", "metadata": {"name": "east"},
        "spec": {"s3ProfileName": "east", "unknown": true},
    });
    let (client, path) = (&cluster.client, rest::collection_of(&new));
    let refusals = [
        rest::create(client, &path, &new).await.unwrap_err(),
        rest::warnings(client, &path, &new).await.unwrap_err(),
    ];
    for refusal in refusals.map(|it| it.to_string()) {
        assert!(
            refusal.contains("spec.unknown") && refusal.contains("kubectl dr install"),
            "{refusal}"
        );
    }
}

#[tokio::test]
async fn only_a_rebuilt_hub_takes_over_what_plain_manifests_have_left() {
    let cluster = cluster();
    namespace(&cluster, "ramen-system").await.unwrap();
    let metadata = json!({"name": "ramen-hub", "namespace": "ramen-system"});
    create(
        &cluster,
        &json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}),
    )
    .await;
    let refused = install(&cluster, hub(), direct(), true).await;
    assert_eq!(Exit::of(&refused.unwrap_err()), Exit::Refused);
    chart(&cluster, &operator("ramen-system", &direct()))
        .await
        .unwrap();
    assert_eq!(
        summary(&records(&cluster, Driver::Secret).await),
        ["ramen-hub 1 deployed"]
    );
}

#[tokio::test]
async fn a_release_without_a_record_in_its_namespace_changes_only_with_reset_values() {
    let cluster = cluster();
    install(&cluster, hub(), direct(), false).await.unwrap();
    let mut moved = take_record(&cluster).await.secret();
    moved["metadata"]["namespace"] = "default".into();
    create(&cluster, &moved).await;
    let labels =
        json!({"helm.toolkit.fluxcd.io/name": "dr", "helm.toolkit.fluxcd.io/namespace": "default"});
    rest::patch(
        &cluster.client,
        DEPLOYMENT,
        &json!({"metadata": {"labels": labels}}),
    )
    .await
    .unwrap();

    let before = version(&cluster, DEPLOYMENT).await;
    let other = json!({"image": {"registry": "first.example"}, "logLevel": "debug"});
    for values in [other.clone(), json!({})] {
        let refused = install(&cluster, hub(), values, false).await.unwrap_err();
        assert_eq!(Exit::of(&refused), Exit::Refused);
        assert!(refused.to_string().contains("HelmRelease default/dr"));
    }
    let same = install(&cluster, hub(), direct(), false).await.unwrap();
    assert!(same.contains("unchanged"), "{same}");
    assert_eq!(version(&cluster, DEPLOYMENT).await, before);
    assert_eq!(records(&cluster, Driver::Secret).await, []);

    // The other objects have values too.
    delete(&cluster, DEPLOYMENT).await;
    assert!(
        install(&cluster, hub(), other.clone(), false)
            .await
            .is_err()
    );
    install(&cluster, hub(), other.clone(), true).await.unwrap();
    assert_eq!(*records(&cluster, Driver::Secret).await[0].values(), other);
}

#[tokio::test]
async fn a_value_that_cannot_be_installed_is_neither_recorded_nor_quoted() {
    let cluster = cluster();
    for (wrong, exit) in [
        (json!({"logLevel": "hunter22\u{7f}"}), Exit::Usage),
        (json!({"nodeSelector": {"zone": "a b"}}), Exit::Refused),
    ] {
        let values = farshore_chart::merged(&direct(), &wrong);
        let error = cluster.failed(install(&cluster, hub(), values, false).await.unwrap_err());
        assert_eq!(Exit::of(&error), exit, "{error}");
        assert!(!error.to_string().contains("hunter22"));
    }
    assert_eq!(records(&cluster, Driver::Secret).await, []);
    install(&cluster, hub(), direct(), false).await.unwrap();
}

#[tokio::test]
async fn an_interrupted_installation_is_completed() {
    let cluster = cluster();
    install(&cluster, hub(), direct(), false).await.unwrap();
    for (has_record, outcome) in [(true, "repaired"), (false, "installed")] {
        delete(&cluster, DEPLOYMENT).await;
        if !has_record {
            take_record(&cluster).await;
        }
        let told = install(&cluster, hub(), direct(), false).await.unwrap();
        assert!(told.contains(outcome), "{told}");
    }
}

#[tokio::test]
async fn a_release_in_config_maps_keeps_its_values_and_its_driver() {
    let cluster = cluster();
    install(&cluster, hub(), direct(), false).await.unwrap();
    create(
        &cluster,
        &take_record(&cluster).await.stored_by(Driver::ConfigMap),
    )
    .await;
    install(&cluster, hub(), json!({"replicas": 2}), false)
        .await
        .unwrap();
    let all = records(&cluster, Driver::ConfigMap).await;
    assert_eq!(summary(&all), ["ramen 1 superseded", "ramen 2 deployed"]);
    assert_eq!(all[1].values()["transport"], "direct");
    assert_eq!(records(&cluster, Driver::Secret).await, []);
}

#[tokio::test]
async fn the_second_of_ramens_charts_on_a_cluster_gets_its_own_name() {
    for [first, second] in [[hub(), RAMEN_SITE], [RAMEN_SITE, hub()]] {
        let cluster = cluster();
        for package in [first, second, first, second] {
            install(&cluster, package, direct(), false).await.unwrap();
        }
        assert_eq!(
            summary(&records(&cluster, Driver::Secret).await),
            [
                format!("{} 1 deployed", second.chart),
                "ramen 1 deployed".into()
            ]
        );
    }
}

#[tokio::test]
async fn both_charts_under_one_name_are_separated_once_the_deployment_is_deleted() {
    let cluster = cluster();
    install(&cluster, hub(), direct(), false).await.unwrap();
    let site = Chart::embedded(RAMEN_SITE.chart)
        .unwrap()
        .with_registry("farshore");
    let release = Release::new("ramen-system", "ramen");
    for manifest in site.render(&release, &direct()).unwrap() {
        let path = rest::path_of(&manifest) + "?fieldManager=helm";
        rest::apply(&cluster.client, &path, &manifest)
            .await
            .unwrap();
    }
    let refused = install(&cluster, RAMEN_SITE, direct(), false).await;
    assert!(
        refused
            .unwrap_err()
            .to_string()
            .contains("delete deployment ramen-dr-cluster")
    );
    delete(
        &cluster,
        &DEPLOYMENT.replace("ramen-hub", "ramen-dr-cluster"),
    )
    .await;
    install(&cluster, RAMEN_SITE, direct(), false)
        .await
        .unwrap();
    assert_eq!(
        summary(&records(&cluster, Driver::Secret).await),
        ["ramen-dr-cluster 1 deployed", "ramen 1 deployed"]
    );
}
