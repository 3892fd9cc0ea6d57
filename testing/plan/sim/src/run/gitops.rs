//! A GitOps tool that applies the old hub's manifests, and knows nothing of `pgctl recover`.

use std::time::Duration;

use farshore_lab::lab::namespace;
use farshore_plan_lab::hub;
use farshore_plan_lab::plans::{PLANS, Planner};
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Night, refused};
use crate::ZONE_NAMESPACE;

/// What Git has, in the order in which it is applied. The manual keeps the workloads' objects away from a new hub.
const KINDS: [&str; 9] = [
    "Secret",
    "ProtectionZone",
    "Cluster",
    "StorageRepository",
    "DisasterPolicy",
    "DisasterConfig",
    "DRCluster",
    "DRPolicy",
    "RecoveryPlan",
];
/// The keys by which credentials are told from the operators' own Secrets.
const CREDENTIALS: [&str; 2] = ["kubeconfig", "accessKey"];
/// Between two syncs. The first may fail, while CRDs and webhooks are missing.
const INTERVAL: Duration = Duration::from_secs(15);
const SYNCS: usize = 3;

/// An object as its author wrote it.
fn manifest(kind: &str, object: &Value) -> Value {
    // The items of a list of a built-in kind have no type.
    let mut manifest = json!({ "apiVersion": "v1", "kind": kind });
    for field in ["apiVersion", "spec", "data"] {
        if let Some(value) = object.get(field) {
            manifest[field] = value.clone();
        }
    }
    for field in ["name", "namespace", "labels"] {
        if let Some(value) = object["metadata"].get(field) {
            manifest["metadata"][field] = value.clone();
        }
    }
    manifest
}

impl Night {
    pub(super) async fn commit_to_git(&self) -> anyhow::Result<()> {
        let mut all = Vec::from([ZONE_NAMESPACE, PLANS].map(namespace));
        for kind in KINDS {
            let mut objects = self.lab().objects("hub", kind, "").list("").await?;
            objects.retain(|object| {
                kind != "Secret"
                    || CREDENTIALS
                        .iter()
                        .any(|key| object["data"][key].is_string())
            });
            all.extend(objects.iter().map(|object| manifest(kind, object)));
        }
        self.git.get_or_init(|| all);
        Ok(())
    }

    /// Applies the manifests that are `wanted`, and returns what the hub refused in the last sync.
    pub(super) async fn sync(&self, cluster: &str, wanted: fn(&Value) -> bool) -> Vec<String> {
        let mut errors = Vec::new();
        for _ in 0..SYNCS {
            errors.clear();
            for manifest in self.git.get().into_iter().flatten().filter(|m| wanted(m)) {
                if let Err(error) = self.lab().apply(cluster, manifest).await {
                    let error = format!("GitOps on {cluster}: {error:#}");
                    self.trace.event(&error);
                    errors.push(error);
                }
            }
            sleep(INTERVAL).await;
        }
        errors
    }

    pub(super) async fn fill_new_hub(&self) -> Result<(), Broken> {
        let releases = hub::releases(&self.engines).map_err(refused)?;
        let installed = hub::install(self.lab(), "west", &releases).await;
        installed.map_err(refused)?;
        let errors = self.sync("west", |_| true).await;
        invariant!(errors.is_empty(), "completes", "{}", errors.join("; "));
        Ok(())
    }

    pub(super) async fn recreate_plan(&self) -> anyhow::Result<()> {
        Planner::on(self.lab(), "hub").plans.delete("shop").await?;
        self.sync("hub", |manifest| manifest["kind"] == "RecoveryPlan")
            .await;
        Ok(())
    }
}
