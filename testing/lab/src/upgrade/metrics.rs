//! The names, types and labels of the metrics that a lab's operators serve.

use std::collections::BTreeSet;

use anyhow::Result;
use serde_json::Value;

use crate::lab::Lab;
use crate::objects::{items, name_of, namespace_of};
use crate::recording::Recording;
use crate::topology::CLUSTERS;

/// The metrics that the recorded operator pods serve.
pub async fn scrape(lab: &Lab, state: &Recording) -> Result<BTreeSet<String>> {
    let pods = CLUSTERS.map(|cluster| (cluster, lab.operator_pods(state, cluster)));
    scrape_pods(lab, &pods).await
}

/// The metrics that these pods serve, by their cluster.
pub async fn scrape_pods(lab: &Lab, pods: &[(&str, Vec<&Value>)]) -> Result<BTreeSet<String>> {
    let mut lines = BTreeSet::new();
    for (cluster, pods) in pods {
        for pod in pods {
            let ports = items(&pod["spec"]["containers"][0]["ports"]);
            for port in ports.filter(|port| port["name"] == "metrics") {
                let path = format!(
                    "/api/v1/namespaces/{}/pods/{}:{}/proxy/metrics",
                    namespace_of(pod),
                    name_of(pod),
                    port["containerPort"]
                );
                let request = http::Request::get(path).body(Vec::new())?;
                let text = lab.cluster(cluster).admin.request_text(request).await?;
                lines.extend(described(&text));
            }
        }
    }
    Ok(lines)
}

/// `<name> <type>` for each metric in an OpenMetrics text, and `<name> label <label>` for each of its labels.
pub fn described(text: &str) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for line in text.lines() {
        if let Some(typed) = line.strip_prefix("# TYPE ") {
            lines.insert(typed.into());
        } else if let Some((name, labels)) = line.split_once('{').filter(|_| !line.starts_with('#'))
        {
            let labels = labels.split("\",").filter_map(|pair| pair.split_once('='));
            lines.extend(labels.map(|(label, _)| format!("{name} label {label}")));
        }
    }
    lines
}
