//! The product's CustomResourceDefinitions, applied to a cluster.

use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use farshore_common::kind::{Kind, kind};
use farshore_common::object::{find, items, name, text};
use farshore_runtime::frame::{ClusterClient, lock};
use farshore_site_recovery_core::zone::conclude::Crds;
use serde_json::{Value, json};

use crate::Result;

/// Label of the product's definitions, by which they are watched.
pub const LABEL: (&str, &str) = ("app.kubernetes.io/part-of", "site-recovery");
const CRD: Kind = kind(
    "apiextensions.k8s.io/v1",
    "CustomResourceDefinition",
    "customresourcedefinitions",
);
/// How often the hub is asked again at start.
const ASK: Duration = Duration::from_secs(1);

/// The definitions with our label. Made once: deriving schemas from types is by far the most expensive
/// thing that a reconcile would do.
static WANTED: LazyLock<Vec<Value>> = LazyLock::new(|| {
    let mut all = Vec::from_iter(
        farshore_site_recovery_api::crds::all()
            .iter()
            .map(|crd| json!(crd)),
    );
    all.iter_mut()
        .for_each(|crd| crd["metadata"]["labels"][LABEL.0] = json!(LABEL.1));
    all
});

pub fn selector() -> String {
    format!("{}={}", LABEL.0, LABEL.1)
}

/// What the last applies of this process left behind: the generation, by UID of a definition.
#[derive(Default)]
pub struct Definitions(Mutex<BTreeMap<String, Value>>);

impl Definitions {
    /// Applies all definitions with force, so that a manual edit lasts no longer than one cycle. Those that are still as
    /// the last apply left them are not sent. Returns the names of those that existed and differed.
    async fn apply(&self, client: &ClusterClient) -> Result<Vec<String>> {
        let crds = client
            .cached()
            .json(CRD, "")
            .wake_on(&["/metadata/generation"]);
        let known = crds.list(&selector()).await?;
        let mut reverted = Vec::new();
        for crd in WANTED.iter() {
            let untouched = |live: &Value| {
                let metadata = &live["metadata"];
                lock(&self.0).get(text(&metadata["uid"])) == Some(&metadata["generation"])
            };
            if find(&known, "", name(crd)).is_some_and(untouched) {
                continue;
            }
            let before = client
                .live()
                .unwatched()
                .json(CRD, "")
                .get(name(crd))
                .await?;
            let after = crds.apply(crd).await?["metadata"].take();
            if before.is_some_and(|before| {
                before["metadata"]["resourceVersion"] != after["resourceVersion"]
            }) {
                reverted.push(name(crd).into());
            }
            lock(&self.0).insert(text(&after["uid"]).into(), after["generation"].clone());
        }
        Ok(reverted)
    }

    /// As [`Self::apply`], its result as the decision takes it.
    pub async fn outcome(&self, client: &ClusterClient) -> Crds {
        self.apply(client)
            .await
            .map_or_else(|error| Crds::Failed(error.to_string()), Crds::Applied)
    }

    /// Applies the definitions to the hub and returns when it serves them: without them not even
    /// ProtectionZones can be watched.
    pub async fn bootstrap(&self, hub: &ClusterClient) {
        let mut failures = 0_u32;
        loop {
            let attempt = async {
                self.apply(hub).await?;
                hub.json(CRD, "").list(&selector()).await
            };
            let is_established = |crd: &Value| {
                items(&crd["status"]["conditions"])
                    .any(|c| c["type"] == "Established" && c["status"] == "True")
            };
            match attempt.await {
                Ok(live)
                    if WANTED
                        .iter()
                        .all(|crd| find(&live, "", name(crd)).is_some_and(is_established)) =>
                {
                    return;
                }
                Ok(_) => {
                    tracing::info!("waiting until the hub serves the CustomResourceDefinitions")
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    tracing::warn!(%error, "cannot apply the CustomResourceDefinitions to the hub; retrying");
                }
            }
            tokio::time::sleep(ASK * failures.clamp(1, 30)).await;
        }
    }
}
