//! The metrics of all engines, and the charts' monitors, alerts and dashboards with a real Prometheus.

mod prometheus;

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use farshore_chart::{
    Chart, MANAGER_CONTROL_PLANE, PROTECTIONZONE_CONTROLLER, Release, WORKLOAD_CONTROL_PLANE,
};
use farshore_lab::lab::Lab;
use farshore_lab::objects::{items, label, name_of, namespace_of, text};
use farshore_lab::scenario::{options, pass};
use farshore_lab::simulators::crds;
use farshore_lab::topology::SITES;
use farshore_lab::wait::eventually;
use farshore_plan_lab::plans::{PLANS, Planner};
use farshore_plan_lab::workloads::{GROUP, protect_application, protect_shop, protect_vm};
use farshore_plan_lab::{CombinedLab, Engines, Options};
use farshore_ramen_lab::{self as ramen, Transport};
use farshore_runtime::Clock;
use farshore_site_recovery_lab::SYSTEM_NAMESPACE;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::{RAMEN, VMS, approval, db, lab, step};
use prometheus::Prometheus;

const WORKLOAD_NAMESPACE: &str = "trilio-site-recovery-system";

/// Where the API server passes on the metrics that a pod serves at the port of this name.
fn metrics_path(pod: &Value, port: &str) -> Option<String> {
    let mut ports = items(&pod["spec"]["containers"][0]["ports"]);
    let port = &ports.find(|listed| listed["name"] == port)?["containerPort"];
    let (namespace, name) = (namespace_of(pod), name_of(pod));
    Some(format!(
        "/api/v1/namespaces/{namespace}/pods/{name}:{port}/proxy/metrics"
    ))
}

/// The value of a series that some pod of a cluster serves.
async fn sample(lab: &Lab, cluster: &str, series: &str) -> Result<Option<i64>> {
    let pods = lab.objects(cluster, "Pod", "").list("").await?;
    for path in pods.iter().filter_map(|pod| metrics_path(pod, "metrics")) {
        let request = http::Request::get(path).body(Vec::new())?;
        let served = lab.cluster(cluster).admin.request_text(request).await?;
        if let Some(value) = served.lines().find_map(|line| line.strip_prefix(series)) {
            return Ok(Some(value.trim().parse()?));
        }
    }
    Ok(None)
}

/// Waits until `holds` is true of the metric `farshore_application_<metric>` of an application.
async fn reports(lab: &Lab, of: &str, metric: &str, holds: impl Fn(i64) -> bool) -> Result<()> {
    let series = format!("farshore_application_{metric}{{{of}}}");
    until_sample(lab, &series, holds).await
}

/// Waits until `holds` is true of a series of the hub.
async fn until_sample(lab: &Lab, series: &str, holds: impl Fn(i64) -> bool) -> Result<()> {
    eventually(series, || async {
        let value = sample(lab, "hub", series).await?;
        ensure!(value.is_some_and(&holds), "it is {value:?}");
        Ok(Some(()))
    })
    .await
}

async fn set_workload_values(lab: &Lab, workload: Value) -> Result<()> {
    set_values(lab, json!({ "workload": workload })).await
}

async fn set_values(lab: &Lab, mut values: Value) -> Result<()> {
    values["restrictForce"] = json!(!lab.clock.is_virtual());
    let release = ("site-recovery", SYSTEM_NAMESPACE);
    lab.install_chart("hub", PROTECTIONZONE_CONTROLLER, release, &values)
        .await
}

#[tokio::test(start_paused = true)]
async fn all_engines_report_protection_rpo_and_their_last_test_under_the_same_names() -> Result<()>
{
    const VERIFIED: &str = "last_verified_timestamp_seconds";
    let (combined, _) = lab(Engines::ALL).await?;
    let lab = &*combined.lab;
    let group = r#"engine="site-recovery",namespace="dr-metro",name="database""#;
    let instance = r#"engine="testudo",namespace="disaster-system",name="shop""#;
    let drpc = r#"engine="ramen",namespace="billing-ns",name="billing""#;
    pass(20).await;
    for application in [group, instance, drpc] {
        reports(lab, application, "protected", |value| value == 1).await?;
        reports(lab, application, VERIFIED, |at| at == 0).await?;
        let is_synchronous = application == group;
        let rpo = |seconds| (seconds == 0) == is_synchronous && seconds < 3600;
        reports(lab, application, "rpo_seconds", rpo).await?;
    }

    let (drills, tests) = (
        lab.objects("hub", "DisasterDrill", "disaster-system"),
        lab.objects("hub", "TestFailover", "dr-metro"),
    );
    let drill = |name: &str, into: &str| {
        let spec = json!({ "instanceName": "shop", "namespaceMapping": { "shop": into }, "confirmed": true });
        drills.create(json!({ "metadata": { "name": name }, "spec": spec }))
    };
    // A namespace that exists fails the drill.
    drill("failing", "default").await?;
    eventually("the drill to fail", || async {
        let state = drills.get("failing").await?["status"]["state"].take();
        Ok((state == "Failed").then_some(()))
    })
    .await?;
    reports(lab, instance, VERIFIED, |at| at == 0).await?;

    let began = lab.clock.now().as_second();
    drill("friday", "shop-drill").await?;
    let spec = json!({ "protectionGroupRef": { "name": GROUP } });
    let test = json!({ "metadata": { "name": "friday" }, "spec": spec });
    tests.create(test).await?;
    for application in [group, instance] {
        reports(lab, application, VERIFIED, |at| at >= began).await?;
    }
    // A test that was cleaned up still counts.
    for (objects, field, end) in [
        (&drills, "state", "CleanedUp"),
        (&tests, "phase", "Completed"),
    ] {
        let cleanup = json!({ "spec": { "cleanup": true } });
        objects.patch("friday", cleanup).await?;
        eventually("the cleanup", || async {
            Ok((objects.get("friday").await?["status"][field] == end).then_some(()))
        })
        .await?;
    }
    for application in [group, instance] {
        reports(lab, application, VERIFIED, |at| at >= began).await?;
    }

    lab.fault("link cut").await?;
    reports(lab, group, "protected", |value| value == 0).await?;
    reports(lab, group, "rpo_seconds", |seconds| seconds > 0).await?;
    lab.fault("link heal").await?;
    reports(lab, group, "protected", |value| value == 1).await
}

#[tokio::test(start_paused = true)]
async fn ramen_and_plans_report_a_credential_that_expires_soon_or_is_rejected() -> Result<()> {
    let own = Options {
        transport: Transport::Direct,
        plans: true,
        ..Options::default()
    };
    let combined = CombinedLab::start(crate::options(), RAMEN, own, CancellationToken::new());
    let combined = combined.await?;
    let lab = &*combined.lab;
    protect_application(&combined).await?;
    let steps = json!([step("ask", &[], approval())]);
    Planner::on(lab, "hub").plan(steps).await?;

    for (series, stored_in, (namespace, account)) in [
        (
            r#"ramen_cluster_credential_problem{obj_type="DRCluster",obj_name="west"}"#,
            ramen::NAMESPACE,
            (ramen::NAMESPACE, "ramen-hub-access"),
        ),
        (
            r#"farshore_plan_credential_problem{namespace="dr-plans",plan="shop",cluster="west"}"#,
            PLANS,
            ("farshore-access", "plans"),
        ),
    ] {
        let accounts = lab.objects("west", "ServiceAccount", namespace);
        let secrets = lab.objects("hub", "Secret", stored_in);
        let of_east = series.replace("west", "east");
        let issue = async |days: i64| {
            let spec = json!({ "expirationSeconds": days * 24 * 3600 });
            let request = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec });
            let issued = accounts.post(account, "token", request).await?;
            anyhow::Ok(text(&issued["status"]["token"]).to_owned())
        };
        for (case, token, problem) in [
            ("expiring", issue(29).await?, 1),
            ("renewed", issue(31).await?, 0),
            ("rejected", "unknown".to_owned(), 1),
            ("replaced", issue(365).await?, 0),
        ] {
            let data = json!({ "kubeconfig": lab.wire.kubeconfig(&[("west", &token)])? });
            secrets.patch("west", json!({ "stringData": data })).await?;
            let reported = until_sample(lab, series, |value| value == problem);
            reported.await.context(case)?;
            assert_eq!(sample(lab, "hub", &of_east).await?, Some(0), "{case}");
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_zone_controller_installs_and_removes_the_monitoring_of_the_sites_and_the_manager()
-> Result<()> {
    let (combined, _) = lab(VMS).await?;
    let (lab, user) = (&*combined.lab, combined.site_recovery_user()?);
    let installed = async |wanted: bool| {
        for site in SITES {
            for (kind, name) in [
                ("PodMonitor", "site-recovery-workload"),
                ("PrometheusRule", "site-recovery-workload"),
                ("ConfigMap", "site-recovery-workload-dashboard"),
            ] {
                let objects = lab.objects(site, kind, WORKLOAD_NAMESPACE);
                eventually(&format!("{kind} on {site}: {wanted}"), || async {
                    let exists = objects.list("").await?.iter().any(|o| name_of(o) == name);
                    Ok((exists == wanted).then_some(()))
                })
                .await?;
            }
        }
        user.zone_condition("Ready", "True").await
    };
    let on = json!({ "enabled": true });
    let values = json!({ "monitoring": on, "dashboard": on, "agent": { "metricsPort": 9943 } });
    set_workload_values(lab, values).await?;
    // The sites are not prepared. That is reported, and a failover still works.
    user.zone_condition("Ready", "False").await?;
    pass(60).await;
    user.fail_over("to-west", GROUP, "west").await?;

    let definitions = ["PodMonitor", "PrometheusRule"]
        .map(|kind| crds::definition(kind, "", &json!({ "spec": crds::open() }), &[]));
    for site in SITES {
        for definition in &definitions {
            lab.apply(site, definition).await?;
        }
        let access = include_str!("../../../../../charts/zone-monitoring-access.yaml");
        lab.apply_all(site, access).await?;
    }
    installed(true).await?;
    let series = r#"farshore_reconciles_total{process="drbd-node-agent",kind="DRBDResource"}"#;
    eventually(series, || sample(lab, "west", series)).await?;

    set_workload_values(lab, json!({ "monitoring": { "enabled": false } })).await?;
    installed(false).await?;
    // Without the opt-out, the prepared sites get their alerts.
    set_workload_values(lab, json!({ "dashboard": on })).await?;
    installed(true).await?;

    // The manager's are in its own namespace, and follow the controller's values.
    for definition in &definitions {
        lab.apply("hub", definition).await?;
    }
    let labeled = json!({ "labels": { "release": "prometheus" } });
    for (monitoring, wanted) in [
        (labeled, &["prometheus"][..]),
        (json!({ "enabled": false }), &[][..]),
    ] {
        set_values(lab, json!({ "monitoring": monitoring })).await?;
        for kind in ["PodMonitor", "PrometheusRule"] {
            eventually(&format!("the manager's {kind}: {wanted:?}"), || async {
                let all = lab.objects("hub", kind, "dr-metro").list("").await?;
                let releases = Vec::from_iter(all.iter().map(|object| label(object, "release")));
                Ok((releases == wanted).then_some(()))
            })
            .await?;
        }
    }
    Ok(())
}

/// The objects that each cluster gets with monitoring and dashboards. The lab runs no console.
fn monitoring_objects() -> Result<Vec<(&'static str, Value)>> {
    let on = json!({ "enabled": true });
    let values = json!({ "monitoring": on, "dashboard": on, "zone": { "name": "metro" }, "cluster": { "name": "east" } });
    let mut all = Vec::new();
    for (clusters, chart, name, namespace) in [
        (
            &["hub"][..],
            PROTECTIONZONE_CONTROLLER,
            "site-recovery",
            SYSTEM_NAMESPACE,
        ),
        (
            &["hub"],
            MANAGER_CONTROL_PLANE,
            "site-recovery-manager",
            "dr-metro",
        ),
        (&["hub"], "testudo-operator", "testudo", "disaster-system"),
        (&["hub"], "ramen-hub", "ramen-hub", "ramen-system"),
        (&["hub"], "plan-operator", "plans", "farshore-system"),
        (
            &SITES,
            WORKLOAD_CONTROL_PLANE,
            "site-recovery",
            WORKLOAD_NAMESPACE,
        ),
        (
            &SITES,
            "ramen-dr-cluster",
            "ramen-dr-cluster",
            "ramen-system",
        ),
    ] {
        let release = Release {
            name: name.into(),
            namespace: namespace.into(),
        };
        for manifest in Chart::embedded(chart)?
            .with_registry("farshore")
            .render(&release, &values)?
        {
            all.extend(clusters.iter().map(|cluster| (*cluster, manifest.clone())));
        }
    }
    Ok(all)
}

/// The queries of all dashboards, with Grafana's variables as a user finds them.
fn dashboard_queries(objects: &[(&str, Value)]) -> Result<Vec<String>> {
    let mut queries = Vec::new();
    let maps = objects.iter().map(|(_, object)| object);
    for map in maps.filter(|map| label(map, "grafana_dashboard") == "1") {
        for file in map["data"].as_object().context("no data")?.values() {
            let dashboard: Value = serde_json::from_str(text(file))?;
            let engine = text(&dashboard["templating"]["list"][1]["current"]["value"][0]);
            let targets = items(&dashboard["panels"]).flat_map(|panel| items(&panel["targets"]));
            queries.extend(targets.map(|target| {
                let query = text(&target["expr"]).replace("$engine", engine);
                query.replace("$__rate_interval", "5m")
            }));
        }
    }
    Ok(queries)
}

/// The receivers to which the example's Alertmanager sends an alert. `amtool` only reads the file.
async fn receivers(alert: &str) -> Result<String> {
    let example = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../examples/monitoring/alertmanager.yaml"
    );
    let mut amtool = tokio::process::Command::new("amtool");
    amtool.args(["config", "routes", "test", "--config.file", example]);
    amtool.arg(format!("alertname={alert}"));
    let output = amtool.output().await.context("starting amtool")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{alert}: {error}");
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

#[tokio::test]
#[ignore = "needs amtool: cargo xtask verify monitoring"]
async fn the_example_of_alertmanager_routes_every_alert_to_its_webhook() -> Result<()> {
    let objects = monitoring_objects()?;
    // The console's chart is not among those objects.
    let mut alerts = BTreeSet::from(["FarshoreConsoleDown"]);
    for (_, object) in &objects {
        for group in items(&object["spec"]["groups"]) {
            alerts.extend(items(&group["rules"]).filter_map(|rule| rule["alert"].as_str()));
        }
    }
    ensure!(alerts.len() > 40, "{alerts:?}");
    for alert in alerts {
        assert_eq!(receivers(alert).await?, "farshore", "{alert}");
    }
    assert_eq!(receivers("KubePodNotReady").await?, "none");
    Ok(())
}

#[tokio::test]
#[ignore = "takes minutes of real time: cargo xtask verify monitoring"]
async fn prometheus_alerts_while_the_link_is_cut_and_has_data_for_every_panel() -> Result<()> {
    let folder = tempfile::tempdir()?;
    // With a folder the API servers listen on loopback.
    let mut real_time = options();
    (real_time.dir, real_time.clock) = (Some(folder.path().join("lab")), Clock::system());
    let own = Options {
        plans: true,
        ..Options::default()
    };
    let combined = CombinedLab::start(real_time, Engines::ALL, own, CancellationToken::new());
    let combined = combined.await?;
    let lab = &*combined.lab;
    set_workload_values(lab, json!({ "agent": { "metricsPort": 9943 } })).await?;
    let tested = async {
        protect_vm(&combined).await?;
        let planner = Planner::on(lab, "hub");
        planner.plan(json!([step("db", &[], db())])).await?;
        planner.run("Test").await
    };
    tokio::try_join!(
        Box::pin(tested),
        Box::pin(protect_shop(&combined)),
        Box::pin(protect_application(&combined))
    )?;

    let objects = monitoring_objects()?;
    let prometheus = Prometheus::start(lab, folder.path(), &objects).await?;
    // Every process but the console.
    prometheus
        .until("count(count by (process) (farshore_build_info)) == 8")
        .await?;
    prometheus.until("min(up) == 1").await?;
    let replication = r#"ALERTS{alertname=~"SiteRecovery(RPOViolated|ReplicationDisconnected)"}"#;
    prometheus.until(&format!("absent({replication})")).await?;

    lab.fault("link cut").await?;
    let firing =
        r#"ALERTS{alertname="SiteRecoveryRPOViolated", alertstate="firing", group="database"}"#;
    prometheus.until(firing).await?;
    // It fires after five minutes. Its namespace is that of the VM, not that of the pod which reports it.
    let pending = r#"ALERTS{alertname="SiteRecoveryReplicationDisconnected", namespace="database", vm="db01"}"#;
    prometheus.until(pending).await?;
    lab.fault("link heal").await?;
    prometheus.until(&format!("absent({replication})")).await?;
    let other = r#"ALERTS{alertstate="firing"} or ALERTS{alertname=~".*(Down|Silent)"}"#;
    ensure!(
        !prometheus.has_data(other).await?,
        "{}",
        prometheus.query(other).await?
    );

    let queries = dashboard_queries(&objects)?;
    ensure!(queries.len() > 50, "{queries:?}");
    let mut empty = Vec::new();
    for query in queries {
        if !prometheus.has_data(&query).await? {
            empty.push(query);
        }
    }
    assert_eq!(empty, Vec::<String>::new());
    lab.stop();
    Ok(())
}
