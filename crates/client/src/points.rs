//! The reads and writes for the decisions of [`farshore_workloads::points`].

use std::collections::BTreeSet;

use farshore_common::{meta, object};
use farshore_site_recovery_api::restore_request::OrphanedPoints;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone};
use farshore_testudo_api::{DisasterConfig, DisasterPolicy};
use farshore_workloads::points::schedule::{Change, Surroundings};
use farshore_workloads::points::{Group, Restore, Route, Way, Workload, path};
use kube::{Client, Resource};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::rest;

/// For objects that only add to what is shown, so that a role for one group still works.
async fn list_if_allowed<K: DeserializeOwned>(hub: &Client, path: &str) -> kube::Result<Vec<K>> {
    match rest::list_as(hub, path).await {
        Err(kube::Error::Api(status)) if status.code == 403 => Ok(Vec::new()),
        listed => listed,
    }
}

pub(crate) async fn orphaned(hub: &Client, namespace: &str) -> kube::Result<Vec<OrphanedPoints>> {
    let zones: Vec<ProtectionZone> =
        list_if_allowed(hub, &rest::collection::<ProtectionZone>(namespace)).await?;
    Ok(zones
        .into_iter()
        .filter_map(|it| it.status)
        .flat_map(|it| it.orphaned_points)
        .collect())
}

/// The names of a zone's deleted groups that still have points.
pub async fn deleted_groups(hub: &Client, namespace: &str) -> kube::Result<Vec<String>> {
    let mut names = BTreeSet::from_iter(
        orphaned(hub, namespace)
            .await?
            .into_iter()
            .map(|it| it.group),
    );
    if !names.is_empty() {
        for group in rest::list(hub, &rest::collection::<ProtectionGroup>(namespace)).await? {
            names.remove(object::name(&group));
        }
    }
    Ok(names.into_iter().collect())
}

/// The workload with this id on the board, or the deleted group that had it. None if its kind has no points.
pub async fn read(hub: &Client, id: &str) -> kube::Result<Option<Workload>> {
    let Some(path) = path(id) else {
        return Ok(None);
    };
    let group = id.strip_prefix("protectiongroups/");
    let Some((namespace, name)) = group.and_then(|it| it.split_once('/')) else {
        return rest::typed(rest::get(hub, &path).await?).map(Some);
    };
    let mut orphaned = orphaned(hub, namespace).await?;
    orphaned.retain(|it| it.group == name);
    let object = if orphaned.is_empty() {
        Some(rest::typed(rest::get(hub, &path).await?)?)
    } else {
        rest::find(hub, &path).await?
    };
    let (namespace, name) = (namespace.into(), name.into());
    Ok(Some(Workload::ProtectionGroup(Box::new(Group {
        namespace,
        name,
        object,
        orphaned,
    }))))
}

/// Finds out whether a restore replaces data or creates VMs.
pub async fn route(hub: &Client, workload: &Workload, asked: Restore<'_>) -> kube::Result<Route> {
    let Workload::ProtectionGroup(group) = workload else {
        return Ok(Route::new(Way::Replace, asked));
    };
    let requests = list_if_allowed(
        hub,
        &rest::collection::<ProtectionRequest>(&group.namespace),
    )
    .await?;
    let Some(probe) = group.probe(asked, &requests) else {
        return Ok(Route::new(Way::Create, asked));
    };
    let lines = match rest::warnings(hub, &rest::collection_of(&probe), &probe).await {
        // A restore of the whole group must not depend on the permission to create RestoreRequests.
        Err(kube::Error::Api(_)) if asked.vms.is_empty() => Vec::new(),
        lines => lines?,
    };
    Ok(group.route(asked, &requests, &lines))
}

pub async fn surroundings(hub: &Client, workload: &Workload) -> kube::Result<Surroundings> {
    let mut found = Surroundings::default();
    match workload {
        Workload::ProtectionGroup(own) => {
            found.groups =
                rest::list_as(hub, &rest::collection::<ProtectionGroup>(&own.namespace)).await?;
            found.requests =
                rest::list_as(hub, &rest::collection::<ProtectionRequest>(&own.namespace)).await?;
        }
        Workload::DisasterInstance(own) => {
            let namespace = meta::namespace(&own.metadata);
            found.policies =
                rest::list_as(hub, &rest::collection::<DisasterPolicy>(namespace)).await?;
            let configs: Vec<DisasterConfig> =
                rest::list_as(hub, &DisasterConfig::url_path(&(), None)).await?;
            found.config = meta::named(&configs, &own.spec.config).cloned();
        }
        Workload::Application => {}
    }
    Ok(found)
}

/// Fails unless the hub would accept all of a change.
pub async fn check(hub: &Client, change: &Change) -> kube::Result<()> {
    send(hub, change, "?dryRun=All").await.map(drop)
}

/// Returns the objects as they are afterwards, with the workload first.
pub async fn apply(hub: &Client, change: &Change, manager: &str) -> kube::Result<Vec<Value>> {
    send(hub, change, &format!("?fieldManager={manager}")).await
}

async fn send(hub: &Client, change: &Change, query: &str) -> kube::Result<Vec<Value>> {
    let mut written = Vec::new();
    if let Some(new) = &change.create {
        written.push(rest::create(hub, &(rest::collection_of(new) + query), new).await?);
    }
    if let Some(patch) = &change.patch {
        written.insert(
            0,
            rest::patch(hub, &(rest::path_of(patch) + query), patch).await?,
        );
    }
    Ok(written)
}
