//! What the charts give to those who run them: probes, disruption budgets, alerts, dashboards and a values schema.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use farshore_chart::{
    Chart, MANAGER_CONTROL_PLANE, PROTECTIONZONE_CONTROLLER, Release, WORKLOAD_CONTROL_PLANE,
    merged,
};
use farshore_needs::needs;
use serde_json::{Value, json};

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn required() -> Value {
    json!({ "zone": { "name": "metro" }, "cluster": { "name": "east" } })
}

fn everything() -> Value {
    let on = json!({
        "monitoring": { "enabled": true, "labels": { "release": "prometheus" } },
        "dashboard": { "enabled": true },
        "podDisruptionBudget": { "enabled": true },
        "agent": { "metricsPort": 9943 },
        "webhook": { "enabled": true, "caBundle": "Q0E=" },
    });
    merged(&required(), &on)
}

fn render_in(chart: &str, namespace: &str, values: &Value) -> Vec<Value> {
    let release = Release {
        name: "dr".into(),
        namespace: namespace.into(),
    };
    let chart = Chart::embedded(chart).unwrap().with_registry("farshore");
    chart.render(&release, values).unwrap()
}

/// The objects of all charts.
fn render_all(values: &Value) -> Vec<Value> {
    let charts = Chart::names().into_iter();
    Vec::from_iter(charts.flat_map(|chart| render_in(&chart, "system", values)))
}

fn rule_groups() -> Vec<Value> {
    let all = render_all(&everything());
    let groups = all.iter().flat_map(|m| items(&m["spec"]["groups"]));
    groups.cloned().collect()
}

/// The output of a command, or all that it printed if it failed.
fn run(command: &mut Command) -> Result<String, String> {
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    match output.status.success() {
        true => Ok(text),
        false => Err(text + &String::from_utf8_lossy(&output.stderr)),
    }
}

fn helm(arguments: &[&str], chart: &str, values: &Value) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut all = Chart::embedded(chart).unwrap();
    all.values = json!({});
    let mut all = all.with_registry("farshore").values;
    farshore_chart::overlay(&mut all, values);
    fs::write(&file, all.to_string()).unwrap();
    let assets = std::env::var_os("KUBEBUILDER_ASSETS").map(|at| Path::new(&at).join("helm"));
    let mut helm = Command::new(
        assets
            .filter(|helm| helm.is_file())
            .unwrap_or("helm".into()),
    );
    helm.args(arguments)
        .arg(repository().join("charts").join(chart));
    run(helm
        .args(["--namespace", "system", "--values"])
        .arg(file.path()))
}

#[test]
fn every_process_has_both_probes_and_is_restarted_only_after_five_minutes() {
    for values in [required(), everything()] {
        let all = render_all(&values);
        let pods = Vec::from_iter(all.iter().filter_map(|m| m.pointer("/spec/template/spec")));
        assert_eq!(pods.len(), 9);
        for container in pods.iter().flat_map(|pod| items(&pod["containers"])) {
            let (name, probe) = (&container["name"], &container["livenessProbe"]);
            assert!(container["readinessProbe"].is_object(), "{name}");
            let number = |field: &str| probe[field].as_u64().unwrap();
            assert!(number("periodSeconds") * number("failureThreshold") >= 300);
            assert!(number("timeoutSeconds") >= 20, "{name}");
            // The process answers where the probe asks.
            let variable = match probe["exec"]["command"].get(1) {
                Some(file) => json!({ "name": "HEALTH_FILE", "value": file }),
                None => {
                    let mut ports = items(&container["ports"]);
                    let port = ports.find(|port| port["name"] == probe["httpGet"]["port"]);
                    let address = format!("[::]:{}", port.unwrap()["containerPort"]);
                    json!({ "name": "HEALTH_ADDRESS", "value": address })
                }
            };
            assert!(items(&container["env"]).any(|v| *v == variable), "{name}");
        }
    }
}

/// The monitoring objects of a chart on a cluster that serves these kinds.
fn monitored(name: &str, kinds: &[&str], values: &Value) -> (Vec<String>, Vec<Value>) {
    let resources = Vec::from_iter(kinds.iter().map(|kind| json!({ "kind": kind })));
    let served = json!({ "groupVersion": "monitoring.coreos.com/v1", "resources": resources });
    let mut chart = Chart::embedded(name).unwrap().with_registry("farshore");
    chart.api_versions = farshore_chart::api_versions(&served);
    let values = merged(&required(), values);
    let mut all = chart
        .render(&Release::new("system", "dr"), &values)
        .unwrap();
    all.retain(|it| it["apiVersion"] == "monitoring.coreos.com/v1");
    (chart.api_versions, all)
}

const MONITORING_KINDS: [&str; 3] = ["PodMonitor", "PrometheusRule", "ServiceMonitor"];

#[test]
fn alerts_are_on_where_their_crds_exist_unless_they_are_turned_off() {
    let off = json!({ "monitoring": { "enabled": false } });
    for name in Chart::names() {
        let count = |kinds: &[&str], values: &Value| monitored(&name, kinds, values).1.len();
        assert_eq!(count(&MONITORING_KINDS, &json!({})), 2, "{name}");
        assert_eq!(count(&MONITORING_KINDS, &off), 0, "{name}");
        assert_eq!(
            count(&["PodMonitor", "ServiceMonitor"], &json!({})),
            0,
            "{name}"
        );
    }
}

/// The rules among a chart's objects, each as its name and its text.
fn rule_texts(objects: &[Value]) -> Vec<(&Value, String)> {
    let groups = objects.iter().flat_map(|m| items(&m["spec"]["groups"]));
    let rules = groups.flat_map(|group| items(&group["rules"]));
    Vec::from_iter(rules.map(|rule| (&rule["alert"], rule.to_string())))
}

/// OpenShift ignores a monitor's `namespaceSelector`, and shows a rule only the series that were scraped in its namespace.
#[test]
fn monitors_and_rules_need_nothing_of_another_namespace() {
    for chart in Chart::names() {
        for object in render_in(&chart, "system", &everything()) {
            if object["apiVersion"] == "monitoring.coreos.com/v1" {
                let selector = &object["spec"]["namespaceSelector"];
                let own = json!({ "matchNames": ["system"] });
                assert!(selector.is_null() || *selector == own, "{chart}");
                assert_eq!(object["metadata"]["namespace"], "system", "{chart}");
            }
        }
    }
    // Only Site Recovery's metrics come from several namespaces.
    let reference = fs::read_to_string(repository().join("docs/reference/metrics.md")).unwrap();
    for (chart, process) in [
        (PROTECTIONZONE_CONTROLLER, "zone controller"),
        (MANAGER_CONTROL_PLANE, "zone manager"),
        (WORKLOAD_CONTROL_PLANE, "workload manager"),
    ] {
        let heading = format!("| {process}'s metric");
        let mut paragraphs = reference.split("\n\n");
        let table = paragraphs.find(|text| text.starts_with(&heading)).unwrap();
        for (alert, text) in rule_texts(&render_in(chart, "system", &everything())) {
            let words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
            for metric in words.filter(|word| word.starts_with("siterecovery_")) {
                assert!(table.contains(&format!("`{metric}`")), "{alert}: {metric}");
            }
        }
    }
}

/// OpenShift gives every series the namespace of its pod, and renames the series' own label to `exported_namespace`.
#[test]
fn a_rule_on_objects_of_other_namespaces_reads_the_exported_namespace_too() {
    for (alert, text) in rule_texts(&render_all(&everything())) {
        if text.contains("farshore_plan_") || text.contains("siterecovery_drbd_") {
            let exported = text.matches("exported_namespace").count();
            let plain = text.matches("namespace").count() - exported;
            assert!(exported > 0 && exported == plain, "{alert}");
        }
    }
}

#[needs(helm)]
#[test]
fn helm_turns_on_the_same_alerts() {
    for name in Chart::names() {
        let (apis, ours) = monitored(&name, &MONITORING_KINDS, &json!({}));
        let arguments = ["template", "dr", "--api-versions", &apis.join(",")];
        let text = helm(&arguments, &name, &required()).unwrap();
        let mut helms: Vec<Value> = serde_saphyr::from_multiple(&text).unwrap();
        helms.retain(|it| it["apiVersion"] == "monitoring.coreos.com/v1");
        assert_eq!(comparable(helms), comparable(ours), "{name}");
    }
}

#[test]
fn no_chart_has_a_default_image() {
    for name in Chart::names() {
        let chart = Chart::embedded(&name).unwrap();
        let error = chart.render(&Release::new("system", "dr"), &required());
        let error = error.unwrap_err().to_string();
        let names_it = error.contains("image.registry") || error.contains("image.repository");
        assert!(names_it, "{error}");
    }
}

#[test]
fn by_default_nothing_needs_prometheus_or_takes_a_port_of_a_node() {
    for manifest in render_all(&required()) {
        assert_ne!(manifest["apiVersion"], "monitoring.coreos.com/v1");
        assert_ne!(manifest["kind"], "PodDisruptionBudget");
        assert!(manifest["metadata"]["labels"]["grafana_dashboard"].is_null());
        let pod = &manifest["spec"]["template"]["spec"];
        if pod["hostNetwork"] == true {
            assert!(pod["containers"][0]["ports"].is_null());
            assert!(!pod.to_string().contains("_ADDRESS"));
        }
    }
}

#[test]
fn a_disruption_budget_covers_its_deployment_and_always_lets_one_pod_go() {
    let all = render_all(&everything());
    let budgets = Vec::from_iter(all.iter().filter(|m| m["kind"] == "PodDisruptionBudget"));
    assert_eq!(budgets.len(), 6);
    for budget in budgets {
        let name = &budget["metadata"]["name"];
        let mut deployments = all.iter().filter(|m| m["kind"] == "Deployment");
        let deployment = deployments.find(|m| m["metadata"]["name"] == *name);
        let spec = json!({
            "maxUnavailable": 1,
            "unhealthyPodEvictionPolicy": "AlwaysAllow",
            "selector": deployment.unwrap()["spec"]["selector"],
        });
        assert_eq!(budget["spec"], spec);
    }
}

#[test]
fn every_alert_is_in_the_manual_and_links_to_a_section_of_it() {
    let page = |path: &str| fs::read_to_string(repository().join(path)).unwrap();
    let overview = page("docs/operations/monitoring.md");
    let groups = rule_groups();
    let rules = groups.iter().flat_map(|group| items(&group["rules"]));
    for rule in rules.filter(|rule| rule["record"].is_null()) {
        let name = rule["alert"].as_str().unwrap();
        assert!(overview.contains(&format!("`{name}`")), "{name}");
        let url = rule["annotations"]["runbook_url"].as_str().expect(name);
        let (path, anchor) = url.split_once('#').expect(name);
        let text = page(path);
        let mut headings = text
            .lines()
            .filter_map(|line| line.strip_prefix("## ").or(line.strip_prefix("### ")));
        let is_linked =
            |heading: &str| heading.to_lowercase().replace('.', "").replace(' ', "-") == anchor;
        assert!(headings.any(is_linked), "{name}: {url}");
    }
    let base = json!({ "monitoring": { "runbookBaseURL": "https://wiki.example/dr" } });
    let moved = json!(render_all(&merged(&everything(), &base))).to_string();
    assert_eq!(
        moved.matches(r#""runbook_url":"#).count(),
        (moved.matches(r#""runbook_url":"https://wiki.example/dr/"#)).count()
    );
}

/// With `UPDATE_DOCS=1` it writes them.
#[test]
fn the_alert_files_of_the_manual_are_those_of_the_charts() {
    let site_recovery = [
        (PROTECTIONZONE_CONTROLLER, "site-recovery-system"),
        (WORKLOAD_CONTROL_PLANE, "trilio-site-recovery-system"),
    ];
    let on = merged(&required(), &json!({ "monitoring": { "enabled": true } }));
    for (engine, charts, is_for_all_clusters) in [
        ("site-recovery", &site_recovery[..], true),
        ("ramen", &[("ramen-hub", "ramen-system")], false),
    ] {
        let place = match is_for_all_clusters {
            true => "once on each cluster: the hub and both sites",
            false => "on the hub",
        };
        let mut text = format!(
            "# For the Prometheus operator. Apply it {place}.\n\
             # Generated from the charts. Run: UPDATE_DOCS=1 cargo test -p farshore-chart alert_files\n"
        );
        let all = charts.iter().flat_map(|(c, at)| render_in(c, at, &on));
        for mut manifest in all.filter(|m| m["apiVersion"] == "monitoring.coreos.com/v1") {
            let metadata = manifest["metadata"].as_object_mut().unwrap();
            metadata.retain(|key, _| key == "name" || key == "namespace" && !is_for_all_clusters);
            if let Some(Value::Array(rules)) = manifest.pointer_mut("/spec/groups/0/rules") {
                // Each process is absent from some cluster.
                let expects_a_process = |rule: &Value| rule["expr"].to_string().contains("absent(");
                rules.retain(|rule| !(is_for_all_clusters && expects_a_process(rule)));
            }
            text += &format!("---\n{}", serde_saphyr::to_string(&manifest).unwrap());
        }
        let path = repository().join(format!("docs/{engine}/alerts.yaml"));
        if std::env::var_os("UPDATE_DOCS").is_some() {
            fs::write(&path, &text).unwrap();
        }
        assert_eq!(fs::read_to_string(path).unwrap(), text);
    }
}

#[needs(promtool)]
#[test]
fn promtool_accepts_the_rules_and_they_pass_their_cases() {
    let folder = tempfile::tempdir().unwrap();
    let rules = json!({ "groups": rule_groups() }).to_string();
    fs::write(folder.path().join("rules.json"), rules).unwrap();
    fs::write(
        folder.path().join("cases.yaml"),
        include_str!("alerts.yaml"),
    )
    .unwrap();
    for arguments in ["check rules rules.json", "test rules cases.yaml"] {
        let mut promtool = Command::new("promtool");
        let printed = run(promtool.args(arguments.split(' ')).current_dir(&folder));
        let printed = printed.unwrap_or_else(|printed| panic!("{printed}"));
        assert!(printed.contains("SUCCESS"), "{printed}");
    }
}

#[test]
fn dashboards_have_distinct_ids_and_the_same_shared_panels() {
    let all = render_all(&everything());
    let maps = all.iter();
    let maps = maps.filter(|m| m["metadata"]["labels"]["grafana_dashboard"] == "1");
    let files = maps.flat_map(|map| map["data"].as_object().unwrap().values());
    let ids = BTreeSet::from_iter(files.map(|text| {
        let dashboard: Value = serde_json::from_str(text.as_str().unwrap()).unwrap();
        dashboard["uid"].as_str().unwrap().to_owned()
    }));
    assert_eq!(ids.len(), 5, "{ids:?}");
    let shared = BTreeSet::from_iter(Chart::names().iter().filter_map(|chart| {
        let mut templates = Chart::embedded(chart).unwrap().templates;
        templates.remove("templates/_dashboard.tpl")
    }));
    assert!(
        shared.len() == 1,
        "copy the _dashboard.tpl that you changed to the other charts"
    );
}

fn schema(chart: &str) -> Value {
    let path = repository().join(format!("charts/{chart}/values.schema.json"));
    serde_json::from_str(&fs::read_to_string(path).unwrap()).unwrap()
}

#[test]
fn the_schema_describes_every_value() {
    fn walk(path: &str, value: &Value, schema: &Value) {
        assert!(schema.is_object(), "values.schema.json lacks {path}");
        // Other maps are passed on as they are.
        if let (Value::Object(map), Some(known)) = (value, schema.get("properties")) {
            for (key, inner) in map {
                walk(&format!("{path}.{key}"), inner, &known[key]);
            }
        }
    }
    for name in Chart::names() {
        let values = Chart::embedded(&name).unwrap().values;
        walk(&name, &values, &schema(&name));
    }
}

#[test]
fn the_schema_accepts_the_type_of_every_released_value() {
    for release in fs::read_dir(repository().join("testing/releases")).unwrap() {
        let release = release.unwrap().path();
        if !release.is_dir() {
            continue;
        }
        let list = fs::read_to_string(release.join("interfaces/helm-values.txt")).unwrap();
        for line in list.lines() {
            let [chart, path, kind] = Vec::from_iter(line.split(' '))[..] else {
                panic!("{line}")
            };
            let mut at = &schema(chart);
            for key in path.split('.').skip(1) {
                at = at["properties"]
                    .get(key)
                    .unwrap_or(&at["additionalProperties"]);
                assert_ne!(*at, false, "{line}");
            }
            let accepted: &[&str] = match kind {
                "map" => &["object"],
                "list" => &["array"],
                "number" => &["number", "integer"],
                _ => &[kind],
            };
            let mut types = items(&at["type"]).chain([&at["type"]]);
            assert!(
                at["type"].is_null() || types.any(|t| accepted.iter().any(|a| t == a)),
                "{line}"
            );
        }
    }
}

fn comparable(mut manifests: Vec<Value>) -> Vec<Value> {
    manifests.retain(|manifest| !manifest.is_null());
    for manifest in &mut manifests {
        // Helm adds its annotations when it installs.
        manifest["metadata"]["annotations"].take();
    }
    manifests.sort_by_key(|m| format!("{} {}", m["kind"], m["metadata"]["name"]));
    manifests
}

/// `defaults` with a null for each value at this depth, but for those that a chart requires.
fn emptied(defaults: &Value, depth: usize) -> Value {
    const REQUIRED: [&str; 4] = ["registry", "transport", "runbookBaseURL", "maxTestAgeDays"];
    let fields = defaults.as_object().into_iter().flatten();
    let fields = fields.filter(|(key, _)| !REQUIRED.contains(&key.as_str()));
    let fields = fields.filter_map(|(key, value)| match value.is_object() {
        true if depth > 0 => Some((key, emptied(value, depth - 1))),
        true if ["image", "config"].contains(&key.as_str()) => None,
        _ => Some((key, Value::Null)),
    });
    Value::from_iter(fields)
}

/// A key without a value is null, as is one whose children are all commented out.
#[needs(helm)]
#[test]
fn empty_values_render_as_in_helm_and_leave_the_process_its_settings() {
    for name in Chart::names()
        .iter()
        .filter(|it| !it.ends_with("control-plane"))
    {
        for depth in [0, 1] {
            let values = emptied(&Chart::embedded(name).unwrap().values, depth);
            let ours = comparable(render_in(name, "system", &values));
            let text = helm(&["template", "dr"], name, &values).unwrap();
            let helms = comparable(serde_saphyr::from_multiple(&text).unwrap());
            assert_eq!(ours, helms, "{name}");
            let variables = ours
                .iter()
                .filter_map(|m| m.pointer("/spec/template/spec/containers/0/env"));
            for variable in variables.flat_map(items) {
                let is_needed = variable["name"] == "RUST_LOG" || variable["name"] == "PROBE_IMAGE";
                assert!(!is_needed || variable["value"].is_string(), "{variable}");
            }
        }
    }
}

#[needs(helm)]
#[test]
fn helm_lints_each_chart_and_renders_the_same_with_everything_on() {
    // As after `--reuse-values`, which takes the defaults of the older chart.
    let released = json!({ "monitoring": null, "dashboard": null, "podDisruptionBudget": null });
    for chart in Chart::names() {
        helm(&["lint", "--strict"], &chart, &everything()).unwrap();
        helm(&["template", "dr"], &chart, &merged(&released, &required())).unwrap();
        let text = helm(&["template", "dr"], &chart, &everything()).unwrap();
        assert_eq!(
            comparable(serde_saphyr::from_multiple(&text).unwrap()),
            comparable(render_in(&chart, "system", &everything())),
            "{chart}"
        );
    }
}

#[needs(helm)]
#[test]
fn helm_refuses_a_bad_value_by_its_name() {
    for (chart, values, name) in [
        ("ramen-hub", json!({ "transport": "ssh" }), "transport"),
        ("ramen-hub", json!({ "replicas": -1 }), "replicas"),
        ("ramen-hub", json!({ "config": null }), "config"),
        ("ramen-hub", json!({ "transport": null }), "transport"),
        (
            "plan-operator",
            json!({ "nodeSelector": { "infra": true } }),
            "infra",
        ),
        (
            "testudo-operator",
            json!({ "monitoring": { "enable": true } }),
            "enable",
        ),
        (
            "plan-operator",
            json!({ "monitoring": { "enabled": "false" } }),
            "enabled",
        ),
        (
            PROTECTIONZONE_CONTROLLER,
            json!({ "workload": { "agent": { "metricsPort": 70000 } } }),
            "metricsPort",
        ),
    ] {
        let error = helm(&["template", "dr"], chart, &values).unwrap_err();
        assert!(error.contains("schema") && error.contains(name), "{error}");
    }
}

#[needs(helm)]
#[test]
fn helm_accepts_the_spellings_of_values_that_worked_without_a_schema() {
    let values = json!({
        "resources": "", "nodeSelector": "", "imagePullSecrets": "", "metrics": { "address": false },
        "admissionPolicies": "true", "restrictForce": "true", "directAccess": "true",
    });
    for chart in [
        "testudo-operator",
        "ramen-hub",
        "ramen-dr-cluster",
        PROTECTIONZONE_CONTROLLER,
    ] {
        helm(&["template", "dr"], chart, &values).unwrap();
    }
}

/// `helm upgrade --reuse-values` takes the defaults of the older chart, which lack these values.
#[test]
fn monitoring_works_with_the_defaults_of_release_0_1_0() {
    let on = json!({ "monitoring": { "enabled": true }, "dashboard": { "enabled": true } });
    let (on, release) = (
        merged(&required(), &on),
        Release {
            name: "dr".into(),
            namespace: "system".into(),
        },
    );
    for name in Chart::names()
        .iter()
        .filter(|name| *name != "plan-operator")
    {
        let mut chart = Chart::embedded(name).unwrap().with_registry("farshore");
        let values = chart.values.as_object_mut().unwrap();
        values.retain(|key, _| !["monitoring", "dashboard"].contains(&key.as_str()));
        if name == "ramen-dr-cluster" {
            values.remove("metrics");
        }
        let rendered = chart.render(&release, &on).unwrap();
        assert_eq!(rendered, render_in(name, "system", &on), "{name}");
    }
}
