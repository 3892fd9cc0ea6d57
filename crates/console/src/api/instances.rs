//! Protecting namespaces with Testudo.

use farshore_common::text::is_name;
use farshore_testudo_api::policy::{PolicyState, PolicyType};
use farshore_testudo_api::{DisasterConfig, DisasterInstance, DisasterPolicy};
use kube::ResourceExt;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::Call;
use super::endpoints::{Written, distinct};
use crate::error::{ApiError, Result};
use farshore_workloads::response_types;

/// The longest name of a namespace.
const LONGEST: usize = 63;

/// A DisasterInstance to create.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewInstance {
    name: String,
    /// Name of the DisasterConfig. The application runs on its source cluster.
    config: String,
    /// The namespaces to protect.
    namespaces: Vec<String>,
    /// Name of a DisasterPolicy of the type DataSync. Without it, the config's applies, or one sync in 15 minutes.
    data_sync_policy: Option<String>,
    /// Name of a DisasterPolicy of the type ResourceSync, with the same default.
    resource_sync_policy: Option<String>,
}

response_types! {
    /// An enabled DisasterPolicy.
    pub struct Schedule {
        name: String,
        #[serde(rename = "type")]
        type_: PolicyType,
        schedule: String,
    }
}

pub async fn schedules(call: Call) -> Result<Vec<Schedule>> {
    let all: Vec<DisasterPolicy> = call.hub().list(Some(&call.namespace()), "").await?;
    let enabled = all.iter().filter(|p| p.spec.state == PolicyState::Enabled);
    let row = |policy: &DisasterPolicy| Schedule {
        name: policy.name_any(),
        type_: policy.spec.type_,
        schedule: policy.spec.schedule.clone(),
    };
    Ok(enabled.map(row).collect())
}

/// The hub would accept each of these mistakes, and the instance would never sync.
pub async fn create(call: Call, asked: NewInstance) -> Result<Written> {
    let (hub, place) = (call.hub(), call.namespace());
    let namespaces = Vec::from_iter(asked.namespaces.iter().map(String::as_str));
    distinct("namespaces", &namespaces)?;
    let is_valid = |name: &&str| is_name(name) && name.len() <= LONGEST && !name.contains('.');
    if !namespaces.iter().all(is_valid) {
        return Err(ApiError::invalid(
            "A namespace's name has up to 63 lower-case letters, digits and '-'.",
        ));
    }
    hub.get_global::<DisasterConfig>(&asked.config).await?;
    let schedules = schedules(call.clone()).await?;
    let mut spec = json!({"config": asked.config, "namespaces": asked.namespaces});
    for (field, name, type_) in [
        (
            "dataSyncPolicy",
            &asked.data_sync_policy,
            PolicyType::DataSync,
        ),
        (
            "resourceSyncPolicy",
            &asked.resource_sync_policy,
            PolicyType::ResourceSync,
        ),
    ] {
        let Some(name) = name else { continue };
        spec[field] = json!(name);
        if !(schedules.iter()).any(|known| known.name == *name && known.type_ == type_) {
            return Err(ApiError::invalid(format!(
                "Namespace {place} has no enabled DisasterPolicy {name} of the type {type_}."
            )));
        }
    }
    for other in hub.list::<DisasterInstance>(Some(&place), "").await? {
        let mut theirs = other.spec.namespaces.iter();
        let shared = theirs.find(|name| asked.namespaces.contains(name));
        if let Some(shared) = shared.filter(|_| other.spec.config == asked.config) {
            return Err(ApiError::conflict(format!(
                "DisasterInstance {} already protects namespace {shared}.",
                other.name_any()
            )));
        }
    }
    let metadata = json!({"name": asked.name});
    call.create::<DisasterInstance>(metadata, spec).await
}
