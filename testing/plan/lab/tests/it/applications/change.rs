//! What the owner of any application does between failovers: edits, additions and deletions.

use std::collections::BTreeSet;

use anyhow::Result;
use farshore_lab::lab::Lab;
use farshore_lab::objects::{annotation, name_of, namespace_of, text};
use serde_json::{Value, json};

use super::cluster::{Cluster, Id};
use super::ignored;
use super::install::{Application, VM, WORKLOADS};

/// Without these an application still starts.
#[rustfmt::skip]
const DISPENSABLE: [&str; 5] = ["NetworkPolicy", "PodDisruptionBudget", "ServiceMonitor", "Ingress", "Route"];

/// Adds objects in front of the first workload. Round 0 is part of the installation, so that round 1 has some to delete.
pub async fn add(lab: &Lab, site: &'static str, app: &Application, round: u32) -> Result<()> {
    let cluster = Cluster::connect(lab, site).await?;
    for object in additions(app, round) {
        cluster.apply(&object, "kubectl").await?;
    }
    Ok(())
}

/// Edits one object of each kind, adds some, and deletes those of the last round and one of the input's own.
pub async fn change(
    lab: &Lab,
    site: &'static str,
    app: &mut Application,
    round: u32,
) -> Result<()> {
    let cluster = Cluster::connect(lab, site).await?;
    let mut deleted = additions(app, round - 1);
    let is_dispensable = |it: &Value| DISPENSABLE.contains(&text(&it["kind"]));
    if let Some(last) = app.manifests.iter().rposition(is_dispensable) {
        deleted.push(app.manifests.remove(last));
    }
    for object in &deleted {
        cluster.delete(object).await?;
    }
    add(lab, site, app, round).await?;
    let mut edited = BTreeSet::new();
    for manifest in app.manifests.iter().filter(|it| is_editable(it)) {
        if !ignored::has_object(manifest, &app.manifests) && edited.insert(Id::of(manifest).kind) {
            let patch = edit(&cluster.get(manifest).await?, round);
            let objects = cluster.beside(manifest)?.managed_by("kubectl-edit");
            objects.patch(name_of(manifest), patch).await?;
        }
    }
    Ok(())
}

fn is_editable(manifest: &Value) -> bool {
    manifest["immutable"] != true
        && manifest["type"] != "helm.sh/release.v1"
        && annotation(manifest, "helm.sh/hook").is_empty()
        && !["Job", "Pod", "Namespace"].contains(&text(&manifest["kind"]))
}

/// A merge patch. Where it adds a key, it also removes that of the last round.
fn edit(live: &Value, round: u32) -> Value {
    let keys = |value: &str| json!({ format!("edit-{round}"): value, format!("edit-{}", round - 1): null });
    let (spec, host) = (&live["spec"], format!("edit-{round}.example.com"));
    let spec = match text(&live["kind"]) {
        "ConfigMap" | "Secret" => return json!({ "data": keys("dGV4dA==") }),
        "Deployment" | "StatefulSet" | "DaemonSet" | VM => {
            json!({ "template": { "metadata": { "annotations": keys("yes") } } })
        }
        "CronJob" => json!({ "schedule": format!("{round} 3 * * *") }),
        "Route" => json!({ "host": host }),
        "Ingress" if spec["rules"][0].is_object() => {
            let mut rules = spec["rules"].clone();
            rules[0]["host"] = host.into();
            json!({ "rules": rules })
        }
        "NetworkPolicy" => json!({ "ingress": [{ "ports": [{ "port": 8000 + round }] }] }),
        "Service" => {
            json!({ "publishNotReadyAddresses": spec["publishNotReadyAddresses"] != true })
        }
        "HorizontalPodAutoscaler" => json!({ "maxReplicas": 100 + round }),
        _ => return json!({ "metadata": { "labels": keys("yes") } }),
    };
    json!({ "spec": spec })
}

fn additions(app: &Application, round: u32) -> Vec<Value> {
    let Some(workload) = WORKLOADS[..4].iter().find_map(|it| app.of_kind(it).next()) else {
        return Vec::new();
    };
    let labels = match &workload["spec"]["template"]["metadata"]["labels"] {
        Value::Null => json!({ "vm.kubevirt.io/name": name_of(workload) }),
        labels => labels.clone(),
    };
    let name = format!("added-{round}");
    let metadata = json!({ "name": name, "namespace": namespace_of(workload) });
    let backend = json!({ "service": { "name": name, "port": { "number": 80 } } });
    let path = json!({ "path": "/", "pathType": "Prefix", "backend": backend });
    let mut all = vec![
        json!({
            "apiVersion": "v1", "kind": "Service", "metadata": metadata,
            "spec": { "selector": labels, "ports": [{ "port": 80 }] },
        }),
        json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata,
            "spec": { "rules": [{ "host": format!("{name}.example.com"), "http": { "paths": [path] } }] },
        }),
        json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata,
            "spec": { "podSelector": { "matchLabels": labels }, "ingress": [{ "ports": [{ "port": 80 }] }] },
        }),
    ];
    // A VM shares its namespace, so a ConfigMap that it does not name is not part of it.
    if workload["kind"] != VM {
        all.extend(["ConfigMap", "Secret"].map(|kind| {
            json!({ "apiVersion": "v1", "kind": kind, "metadata": metadata, "data": { "key": "dGV4dA==" } })
        }));
    }
    all
}
