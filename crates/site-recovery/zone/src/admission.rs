//! Applies the admission policies where no installer does. An OLM bundle cannot hold them, and without them OLM lets the
//! users of every namespace create zones.

use farshore_chart::{APPLY_POLICIES, Chart, ChartError, PROTECTIONZONE_CONTROLLER, Release};
use farshore_common::crds::LABEL;
use farshore_common::object::{name, text};
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::{Process, ProcessError};
use serde_json::{Value, json};

use crate::context::PRODUCT;

/// An error must end the process, so that it acts on no zone whose author was not checked.
pub async fn apply_if_asked(process: &Process, hub: &ClusterClient) -> Result<(), ProcessError> {
    if process.optional(APPLY_POLICIES) != Some("true") {
        return Ok(());
    }
    let failed =
        |why: String| ProcessError::new(format!("cannot start without admission policies: {why}"));
    for policy in policies(&process.namespace).map_err(|error| failed(error.to_string()))? {
        let applied = hub.of_manifest(&policy).apply(&policy).await;
        applied.map_err(|error| failed(error.to_string()))?;
    }
    Ok(())
}

/// Those of the controller's chart and the one for OLM, with their bindings.
fn policies(namespace: &str) -> Result<Vec<Value>, ChartError> {
    // The chart requires a registry, which no policy uses.
    let chart = Chart::embedded(PROTECTIONZONE_CONTROLLER)?.with_registry("unused");
    let mut policies = farshore_chart::olm_policy()?;
    policies.extend(chart.render(&Release::new(namespace, PRODUCT), &json!({}))?);
    policies.retain(|object| text(&object["kind"]).starts_with("ValidatingAdmissionPolicy"));
    for policy in &mut policies {
        // Without the marks by which Helm would take it for its own.
        policy["metadata"] = json!({"name": name(policy), "labels": {LABEL: PRODUCT}});
    }
    Ok(policies)
}
