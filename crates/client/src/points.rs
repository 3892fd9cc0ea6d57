//! Reads one workload for [`farshore_workloads::points`], where the board would be too much or too old.

use std::collections::BTreeSet;

use farshore_common::object;
use farshore_site_recovery_api::restore_request::OrphanedPoints;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionZone};
use farshore_workloads::points::{Group, Workload, path};
use kube::Client;
use serde::de::DeserializeOwned;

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
