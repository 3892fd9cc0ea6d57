//! Protecting namespaces with Testudo.

use std::collections::BTreeMap;

use farshore_client::dependents;
use farshore_testudo_api::policy::{PolicyState, PolicyType};
use farshore_testudo_api::{DisasterInstance, DisasterPolicy};
use farshore_workloads::propose::protect::mappings::Mappings;
use farshore_workloads::propose::protect::namespaces::ProtectNamespaces;
use farshore_workloads::propose::{Intent, Proposal};
use farshore_workloads::response_types;
use kube::ResourceExt;
use schemars::JsonSchema;
use serde::Deserialize;

use super::endpoints::Written;
use super::operate::{self, Known};
use super::plan::Plan;
use super::{Call, workload_cluster};
use crate::error::Result;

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
    /// For a StorageClass of the source cluster, its counterpart on the target. Without it, the Clusters' `spec.site` applies.
    storage_classes: Option<BTreeMap<String, String>>,
    /// The same for IngressClasses.
    ingress_classes: Option<BTreeMap<String, String>>,
    /// The same for the registries of images.
    registries: Option<BTreeMap<String, String>>,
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

async fn propose(call: &Call, asked: NewInstance) -> Result<Proposal> {
    let snapshot = call.snapshot().await?;
    let mut intent = ProtectNamespaces {
        hub_namespace: call.namespace(),
        name: asked.name,
        namespaces: asked.namespaces,
        config: Some(asked.config),
        data_sync_policy: asked.data_sync_policy,
        resource_sync_policy: asked.resource_sync_policy,
        mappings: Mappings {
            storage_classes: asked.storage_classes.into_iter().flatten().collect(),
            ingress_classes: asked.ingress_classes.into_iter().flatten().collect(),
            registries: asked.registries.into_iter().flatten().collect(),
        },
        ..ProtectNamespaces::default()
    };
    let listings = intent.listings(&snapshot.objects);
    intent.sites = workload_cluster::read_for_testudo(call, &snapshot.objects, listings).await;
    operate::propose(call, &Intent::ProtectNamespaces(intent)).await
}

pub async fn plan(call: Call, asked: NewInstance) -> Result<Plan> {
    Ok(propose(&call, asked).await?.into())
}

pub async fn create(call: Call, asked: NewInstance) -> Result<Written> {
    operate::send(&call, propose(&call, asked).await?).await
}

async fn propose_removal(call: &Call) -> Result<Proposal> {
    let (known, id) = Known::about::<DisasterInstance>(call).await?;
    Ok(known.proposer(call).propose(&Intent::Unprotect(id)).await)
}

pub async fn plan_removal(call: Call) -> Result<Plan> {
    let mut proposal = propose_removal(&call).await?;
    proposal.dependents = dependents::of_workload(&call.hub().client, &proposal.subject).await;
    Ok(proposal.into())
}

pub async fn remove(call: Call) -> Result<Written> {
    operate::send(&call, propose_removal(&call).await?).await
}
