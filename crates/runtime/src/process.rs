//! What a process is given when it starts.

use std::collections::BTreeMap;

use kube::Client;
use tokio_util::sync::CancellationToken;

use crate::metrics::Metrics;
use crate::webhook::Webhooks;
use crate::{Clock, Connector, Endpoint, ProcessError};

/// A running process: who it is, where it runs, what it may use. The same code runs as a binary in
/// a cluster and inside the lab.
#[derive(Clone)]
pub struct Process {
    /// Name of the process, e.g. `workload-manager`; User-Agent of its clients.
    pub name: String,
    /// Name of its pod: holder of its Leases and instance of its Events.
    pub identity: String,
    /// Namespace of its pod.
    pub namespace: String,
    /// Node of its pod, where it matters.
    pub node: Option<String>,
    /// Environment.
    pub env: BTreeMap<String, String>,
    /// Arguments, without the program's name.
    pub args: Vec<String>,
    /// Client of the cluster that it runs in.
    pub client: Client,
    /// Makes clients of other clusters.
    pub connector: Connector,
    /// Where it serves its webhooks, if it has any.
    pub webhooks: Endpoint<Webhooks>,
    /// Where it tells its metrics.
    pub metrics: Endpoint<Metrics>,
    /// The time.
    pub clock: Clock,
    /// Cancelled when the process shall end.
    pub shutdown: CancellationToken,
}

impl Process {
    /// A variable, if it is set and not blank.
    pub fn optional(&self, variable: &str) -> Option<&str> {
        let value = self.env.get(variable)?.trim();
        (!value.is_empty()).then_some(value)
    }

    /// The values `image` and `imagePullSecrets` of the operator's chart, for the hub's copies.
    pub fn image_values(&self) -> serde_json::Value {
        let image = [("registry", "IMAGE_REGISTRY"), ("tag", "IMAGE_TAG")].into_iter();
        let image = image.filter_map(|(key, set)| Some((key, self.env.get(set)?.clone())));
        let secrets = self.optional("IMAGE_PULL_SECRETS");
        let secrets = secrets.and_then(|list| serde_json::from_str::<serde_json::Value>(list).ok());
        serde_json::json!({ "image": serde_json::Value::from_iter(image), "imagePullSecrets": secrets })
    }

    /// A variable that must be set and not blank.
    pub fn required(&self, variable: &str) -> Result<&str, ProcessError> {
        self.optional(variable).ok_or_else(|| {
            ProcessError::new(format!(
                "{} does not start: the environment variable {variable} is unset or empty; set it in the container's env",
                self.name
            ))
        })
    }
}
