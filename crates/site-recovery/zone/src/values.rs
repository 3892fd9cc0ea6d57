//! What the controller's own chart passes on to the charts that the controller installs.

use farshore_chart::merged;
use farshore_runtime::{Process, ProcessError};
use farshore_site_recovery_api::meta::images;
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// Holds [`StackValues`] as YAML.
const VARIABLE: &str = "STACK_VALUES";
/// Whether stacks get admission webhooks: `true`, or not.
const WEBHOOKS: &str = "WEBHOOKS";
/// Holds the value `monitoring` of the manager's chart, as YAML.
const MANAGER_MONITORING: &str = "MANAGER_MONITORING";

/// The values of these names of the controller's chart.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct StackValues {
    image: Option<Images>,
    image_pull_secrets: Vec<Value>,
    manager: Map<String, Value>,
    workload: Map<String, Value>,
    /// Not part of `of_controller`: a rebuilt hub may have another Prometheus, or none.
    #[serde(skip)]
    manager_monitoring: Map<String, Value>,
    /// Values with which the controller's chart installs the same again.
    #[serde(skip)]
    pub of_controller: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Images {
    registry: String,
    tag: String,
    pull_policy: String,
}

impl StackValues {
    /// Reads the environment. Without the variable, no chart renders: they have no default images.
    pub fn read(process: &Process) -> Result<Self, ProcessError> {
        let text = process.optional(VARIABLE).unwrap_or("{}");
        let unreadable = |error: serde_saphyr::Error| {
            ProcessError::new(format!(
                "{} does not start: {VARIABLE} cannot be read; correct the values image, imagePullSecrets, manager and workload of its chart: {error}",
                process.name
            ))
        };
        let mut values: Self = serde_saphyr::from_str(text).map_err(unreadable)?;
        values.of_controller = serde_saphyr::from_str(text).map_err(unreadable)?;
        values.of_controller["webhooks"] = json!(process.optional(WEBHOOKS) == Some("true"));
        let monitoring = process.optional(MANAGER_MONITORING).unwrap_or("{}");
        values.manager_monitoring = serde_saphyr::from_str(monitoring).map_err(|error| {
            ProcessError::new(format!(
                "{} does not start: {MANAGER_MONITORING} cannot be read; correct the value monitoring of its chart: {error}",
                process.name
            ))
        })?;
        Ok(values)
    }

    /// Whether the stacks get admission webhooks.
    pub fn has_webhooks(&self) -> bool {
        self.of_controller["webhooks"] == true
    }

    /// Values of the manager's chart. `own` are those that the controller decides, and go over all others.
    pub fn of_manager(&self, own: &Value) -> Value {
        let defaults = json!({ "image": self.image(images::TSR_MANAGER), "monitoring": self.manager_monitoring });
        self.layered(defaults, &self.manager, own)
    }

    /// As [`Self::of_manager`], of the workload chart. `registry` is the cluster's own, if it has one.
    pub fn of_workload(&self, own: &Value, registry: Option<&str>) -> Value {
        let images = workload_images(|default| self.image(default));
        let values = self.layered(images, &self.workload, own);
        let Some(registry) = registry else {
            return values;
        };
        let moved =
            workload_images(|default| json!({ "repository": repository(registry, default) }));
        merged(&values, &moved)
    }

    fn layered(&self, mut images: Value, given: &Map<String, Value>, own: &Value) -> Value {
        images["imagePullSecrets"] = json!(self.image_pull_secrets);
        merged(&merged(&images, &json!(given)), own)
    }

    fn image(&self, default: &str) -> Value {
        self.image.as_ref().map_or(json!({}), |all| {
            json!({ "repository": repository(&all.registry, default), "tag": all.tag, "pullPolicy": all.pull_policy })
        })
    }
}

fn workload_images(image: impl Fn(&str) -> Value) -> Value {
    json!({
        "image": image(images::WORKLOAD_MANAGER),
        "agent": { "image": image(images::DRBD_NODE_AGENT) },
        "anchor": { "image": image(images::ANCHOR) },
    })
}

fn repository(registry: &str, default: &str) -> String {
    let name = default.rsplit('/').next().unwrap_or(default);
    format!("{registry}/{name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_registry_of_a_cluster_replaces_the_controllers_and_keeps_the_tag() {
        let image = json!({"registry": "hub.example", "tag": "1", "pullPolicy": "Always"});
        let given: StackValues = serde_json::from_value(json!({"image": image})).unwrap();
        let shared = given.of_workload(&json!({}), None).to_string();
        let own = given
            .of_workload(&json!({}), Some("west.example"))
            .to_string();
        assert_eq!(shared.matches("hub.example/").count(), 3);
        assert_eq!(own, shared.replace("hub.example", "west.example"));
    }
}
