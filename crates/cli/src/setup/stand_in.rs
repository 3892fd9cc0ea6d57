//! A second ServiceAccount with the same permissions, which the hub uses while its own is recreated.
//!
//! Kubernetes revokes a token that is bound to no Secret only with its account. Each function here can be repeated.

use farshore_common::object::{items, name, namespace};
use k8s_openapi::api::core::v1::ServiceAccount;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::rest;
use crate::tsrctl::Kubeconfig;
use crate::tsrctl::account;
use crate::tsrctl::token::Account;

const MANAGER: &str = "kubectl-dr";
const SUFFIX: &str = "-renewal";

/// The name of the stand-in for an account, or for one of its bindings.
pub fn name_for(original: &str) -> String {
    format!("{original}{SUFFIX}")
}

/// The account that one of this name stands in for, or else itself.
pub fn original_of(name: &str) -> &str {
    name.strip_suffix(SUFFIX).unwrap_or(name)
}

/// Whether a kubeconfig's token says that it is of this account, or of its stand-in.
pub fn is_token_of(stored: &Kubeconfig, account: Account<'_>) -> bool {
    stored
        .user()
        .is_some_and(|user| original_of(&user) == account.user())
}

/// Whether an account has a stand-in, as after an interrupted renewal.
pub async fn exists(site: &Cluster, own: Account<'_>) -> kube::Result<bool> {
    let name = name_for(own.name);
    let found = rest::get_opt(&site.client, &path(Account { name: &name, ..own })).await?;
    Ok(found.is_some())
}

fn path(account: Account<'_>) -> String {
    rest::path::<ServiceAccount>(account.namespace, account.name)
}

/// An account with the settings of another. Helm finds its objects by their labels and annotations.
fn like(other: &Value, account: Account<'_>) -> Value {
    let mut annotations = other["metadata"]["annotations"].clone();
    if let Some(all) = annotations.as_object_mut() {
        all.retain(|key, _| !key.starts_with("openshift.io/"));
    }
    json!({
        "apiVersion": "v1", "kind": "ServiceAccount",
        "metadata": {
            "namespace": account.namespace, "name": account.name, "labels": other["metadata"]["labels"], "annotations": annotations,
        },
        "automountServiceAccountToken": other["automountServiceAccountToken"],
    })
}

/// The RoleBindings and ClusterRoleBindings that name an account.
async fn bindings(site: &Cluster, account: Account<'_>) -> anyhow::Result<Vec<Value>> {
    const API: &str = "rbac.authorization.k8s.io/v1";
    let is_account = |it: &Value| {
        it["kind"] == "ServiceAccount"
            && it["namespace"] == account.namespace
            && it["name"] == account.name
    };
    let mut all = Vec::new();
    for kind in ["RoleBinding", "ClusterRoleBinding"] {
        let path = format!("/apis/{API}/{}s", kind.to_lowercase());
        for mut binding in rest::list(&site.client, &path).await? {
            if items(&binding["subjects"]).any(is_account) {
                (binding["apiVersion"], binding["kind"]) = (API.into(), kind.into());
                all.push(binding);
            }
        }
    }
    Ok(all)
}

/// Creates the stand-in. It keeps the account's settings, in case an interruption leaves that deleted.
pub async fn create(site: &Cluster, own: Account<'_>, stand_in: Account<'_>) -> anyhow::Result<()> {
    if rest::get_opt(&site.client, &path(stand_in))
        .await?
        .is_none()
    {
        let original = rest::get(&site.client, &path(own)).await?;
        rest::create_manifest(&site.client, &like(&original, stand_in)).await?;
    }
    let mut copies = Vec::new();
    for binding in bindings(site, own).await? {
        let mut copy = json!({
            "apiVersion": binding["apiVersion"], "kind": binding["kind"], "metadata": { "name": name_for(name(&binding)) },
            "roleRef": binding["roleRef"],
            "subjects": [{ "kind": "ServiceAccount", "namespace": stand_in.namespace, "name": stand_in.name }],
        });
        if !namespace(&binding).is_empty() {
            copy["metadata"]["namespace"] = namespace(&binding).into();
        }
        copies.push(copy);
    }
    account::apply(site, &copies, MANAGER).await
}

/// Revokes every token of the account. Its bindings name it without a UID, so they stay in effect.
pub async fn recreate(
    site: &Cluster,
    own: Account<'_>,
    stand_in: Account<'_>,
) -> anyhow::Result<()> {
    let settings = rest::get(&site.client, &path(stand_in)).await?;
    rest::found(rest::delete(&site.client, &path(own), None).await)?;
    rest::create_manifest(&site.client, &like(&settings, own)).await?;
    Ok(())
}

/// Deletes the stand-in and its bindings.
pub async fn delete(site: &Cluster, stand_in: Account<'_>) -> anyhow::Result<()> {
    let bindings = bindings(site, stand_in).await?;
    for path in bindings.iter().map(rest::path_of).chain([path(stand_in)]) {
        rest::found(rest::delete(&site.client, &path, None).await)?;
    }
    Ok(())
}
