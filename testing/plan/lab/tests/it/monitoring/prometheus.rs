//! A Prometheus on loopback, configured from monitors and rules as the Prometheus Operator would do it. It reaches the
//! lab's pods through their API servers.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use farshore_lab::lab::Lab;
use farshore_lab::objects::{items, name_of, namespace_of, selects, text};
use farshore_lab::wait::eventually;
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use super::metrics_path;

pub struct Prometheus {
    url: String,
    /// It is killed on drop.
    _process: Child,
}

impl Prometheus {
    /// `objects` are manifests with their cluster.
    pub async fn start(lab: &Lab, folder: &Path, objects: &[(&str, Value)]) -> Result<Self> {
        let (mut jobs, mut groups) = (Vec::new(), Vec::new());
        for (cluster, object) in objects {
            if text(&object["kind"]).ends_with("Monitor") {
                jobs.push(job(lab, folder, cluster, object).await?);
            }
            for group in items(&object["spec"]["groups"]) {
                if !groups.contains(group) {
                    groups.push(group.clone());
                }
            }
        }
        let config = json!({
            "global": { "scrape_interval": "3s", "evaluation_interval": "1s" },
            "rule_files": ["rules.json"],
            "scrape_configs": jobs,
        });
        fs::write(folder.join("prometheus.json"), config.to_string())?;
        let rules = json!({ "groups": groups });
        fs::write(folder.join("rules.json"), rules.to_string())?;
        let log = folder.join("prometheus.log");
        let process = Command::new("prometheus")
            .args([
                "--config.file=prometheus.json",
                "--storage.tsdb.path=data",
                "--web.listen-address=127.0.0.1:0",
            ])
            .current_dir(folder)
            .stderr(File::create(&log)?)
            .kill_on_drop(true)
            .spawn();
        let process = process.context("starting prometheus")?;
        // The system has chosen the port, and only the log has it.
        let address = eventually("Prometheus to listen", || async {
            let log = fs::read_to_string(&log)?;
            let line = log.lines().find(|line| line.contains("Listening on"));
            let address = line.and_then(|line| line.split_once("address=")?.1.split(' ').next());
            Ok(Some(address.context(log.clone())?.to_owned()))
        });
        Ok(Self {
            url: format!("http://{}", address.await?),
            _process: process,
        })
    }

    pub async fn query(&self, query: &str) -> Result<Value> {
        let mut promtool = Command::new("promtool");
        promtool.args(["query", "instant", "--format=json", &self.url, query]);
        let output = promtool.output().await.context("starting promtool")?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{query}: {error}");
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// Whether a query returns a sample.
    pub async fn has_data(&self, query: &str) -> Result<bool> {
        Ok(items(&self.query(query).await?).next().is_some())
    }

    /// Waits until a query returns a sample.
    pub async fn until(&self, query: &str) -> Result<()> {
        let waited = eventually(query, || async {
            // Each query starts a program, and the samples change only every few seconds.
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            Ok(self.has_data(query).await?.then_some(()))
        });
        match waited.await {
            Ok(()) => Ok(()),
            Err(error) => Err(error.context(self.query("ALERTS or up == 0").await?)),
        }
    }
}

/// The scrape configuration of a PodMonitor or ServiceMonitor.
async fn job(lab: &Lab, folder: &Path, cluster: &str, monitor: &Value) -> Result<Value> {
    let spec = &monitor["spec"];
    let namespace = match &spec["namespaceSelector"] {
        Value::Null => namespace_of(monitor),
        selector if selector["any"] == true => "",
        selector => text(&selector["matchNames"][0]),
    };
    let (mut selector, mut endpoint) = (spec["selector"].clone(), &spec["podMetricsEndpoints"][0]);
    let mut port = text(&endpoint["port"]).to_owned();
    if monitor["kind"] == "ServiceMonitor" {
        let services = lab.objects(cluster, "Service", namespace).list("").await?;
        let mut services = services.iter();
        let service = services.find(|service| selects(&selector, &service["metadata"]["labels"]));
        let service = &service.context("the monitor selects no Service")?["spec"];
        endpoint = &spec["endpoints"][0];
        let listed = items(&service["ports"]).find(|port| port["name"] == endpoint["port"]);
        port = text(&listed.context("the Service lacks the port")?["targetPort"]).into();
        selector = json!({ "matchLabels": service["selector"] });
    }
    let server = lab.wire.endpoint(cluster).context("no such cluster")?;
    let address = server.url.trim_start_matches("https://");
    let pods = lab.objects(cluster, "Pod", namespace).list("").await?;
    let pods = pods.iter();
    let pods = pods.filter(|pod| selects(&selector, &pod["metadata"]["labels"]));
    let targets = Vec::from_iter(pods.filter_map(|pod| {
        let labels = json!({
            "__metrics_path__": metrics_path(pod, &port)?,
            "namespace": namespace_of(pod), "pod": name_of(pod), "instance": name_of(pod),
        });
        Some(json!({ "targets": [address], "labels": labels }))
    }));
    let name = format!("{cluster}/{}", name_of(monitor));
    ensure!(!targets.is_empty(), "the monitor {name} selects no pod");
    let authority = folder.join(format!("{cluster}.crt"));
    fs::write(&authority, server.authority.context("no listener")?)?;
    Ok(json!({
        "job_name": name, "static_configs": targets, "honor_labels": endpoint["honorLabels"] == true,
        "scheme": "https", "tls_config": { "ca_file": authority },
        "authorization": { "credentials": lab.cluster(cluster).token },
    }))
}
