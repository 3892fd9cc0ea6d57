//! What VMs refer to beside their disks: looked at, and copied to where they shall run.

use std::collections::BTreeMap;

use farshore_common::Seen;
use farshore_runtime::apply;
use farshore_runtime::controller::{During, ReconcileError};
use farshore_runtime::remote::{LOOK_LIMIT, look};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_core::needs::Need;
use farshore_site_recovery_core::protection::Found;
use kube::api::DynamicObject;
use kube::{Api, Client, ResourceExt};
use serde_json::json;

use crate::kinds;

fn api(client: &Client, need: &Need) -> Api<DynamicObject> {
    let namespace = Some(need.namespace.as_str()).filter(|n| !n.is_empty());
    kinds::of(client, need.kind, namespace)
}

/// Looks at an object without its content. A cluster that does not serve the kind has none.
pub async fn look_at(client: &Client, need: &Need) -> Seen<Found> {
    let api = api(client, need);
    let asked = async {
        match api.get_metadata_opt(&need.name).await {
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
            answered => answered,
        }
    };
    let found = look(asked, LOOK_LIMIT).await;
    found.map(|object| Found {
        version: format!(
            "{}/{}",
            object.uid().unwrap_or_default(),
            object.resource_version().unwrap_or_default()
        ),
        copied_from: object.annotations().get(annotations::COPIED_FROM).cloned(),
    })
}

/// Where a copy goes, and what stands on it.
pub struct Copy<'a> {
    /// The cluster.
    pub client: &'a Client,
    /// The namespace.
    pub namespace: &'a str,
    /// Who writes it.
    pub manager: &'a str,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Its annotations.
    pub annotations: BTreeMap<String, String>,
}

/// Copies an object; its content goes nowhere else. One that is not there is left out.
pub async fn copy(from: &Client, need: &Need, to: Copy<'_>) -> Result<(), ReconcileError> {
    let title = need.title();
    let found = api(from, need).get_opt(&need.name).await;
    let Some(found) = found.during(format!("reading {title}"))? else {
        return Ok(());
    };
    let mut copy = found.data;
    if let Some(fields) = copy.as_object_mut() {
        fields.remove("status");
    }
    copy["apiVersion"] = json!(need.kind.api_version);
    copy["kind"] = json!(need.kind.kind);
    copy["metadata"] = json!({ "name": need.name, "namespace": to.namespace, "labels": to.labels, "annotations": to.annotations });
    let there = kinds::of(to.client, need.kind, Some(to.namespace));
    apply::ensure_value(&there, to.manager, &copy)
        .await
        .during(format!("copying {title} to namespace {}", to.namespace))?;
    Ok(())
}
