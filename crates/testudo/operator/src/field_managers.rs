//! Gives up the fields that Testudo and Velero have changed. See [`farshore_testudo_core::field_managers`].

use farshore_common::inventory::Resource;
use farshore_common::object::{items, name};
use farshore_testudo_core::field_managers::give_up;
use serde_json::Value;

use crate::{ClusterClient, Result};

/// A controller that reports on its starting pods can change the object between the read and the write.
const ATTEMPTS: usize = 5;

/// The path of a ServiceAccount. Only a read by path keeps the field managers.
pub(crate) fn account_path(namespace: &str, name: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/serviceaccounts/{name}")
}

pub(crate) async fn of_account(
    cluster: &ClusterClient,
    namespace: &str,
    name: &str,
    applier: &str,
) -> Result<()> {
    let account = cluster.at(&account_path(namespace, name)).await?;
    match account.as_ref().and_then(|it| give_up(it, Some(applier))) {
        Some(patch) => {
            let accounts = cluster.json(farshore_testudo_core::kinds::SERVICE_ACCOUNT, namespace);
            accounts.merge(name, &patch).await
        }
        None => Ok(()),
    }
}

/// For the objects of a kind that the credential may list.
pub(crate) async fn of_all(
    cluster: &ClusterClient,
    resource: &Resource,
    namespace: &str,
    names: &[String],
) -> Result<()> {
    let root = if resource.group().is_empty() {
        "api"
    } else {
        "apis"
    };
    let (version, plural) = (&resource.api_version, &resource.plural);
    let path = format!("/{root}/{version}/namespaces/{namespace}/{plural}");
    let (objects, mut outcome) = (cluster.of_kind(resource, namespace), Ok(()));
    for _ in 0..ATTEMPTS {
        let list: Value = cluster.at(&path).await?.unwrap_or_default();
        outcome = Ok(());
        for object in items(&list["items"]) {
            if let Some(patch) =
                give_up(object, None).filter(|_| names.iter().any(|it| it == name(object)))
            {
                outcome = outcome.and(objects.merge(name(object), &patch).await);
            }
        }
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}
