//! A zone's ServiceAccount on a workload cluster, and the credentials that the hub stores.

use anyhow::Context;
use farshore_common::words;
use farshore_runtime::rejection::{Rejection, classify};
use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::kubeconfig::{Kubeconfig, NAMESPACE, endpoint_of};
use super::probe;
use super::token::{Account, Lifetime, TokenRequest, settled};
use crate::cluster::Cluster;
use crate::exit::{Exit, advise};
use crate::rest;

/// Name of the ServiceAccount in `charts/zone-access.yaml`.
pub const DEFAULT: &str = "site-recovery";
/// That account, with its namespace.
pub const ZONE_ACCOUNT: Account<'static> = Account {
    namespace: NAMESPACE,
    name: DEFAULT,
};

/// `charts/zone-access.yaml` for an account of this name, and the right to renew its own token.
pub fn manifests(account: &str) -> anyhow::Result<Vec<Value>> {
    let subjects = json!([{ "kind": "ServiceAccount", "name": account, "namespace": NAMESPACE }]);
    let mut all = farshore_chart::zone_access()?;
    for manifest in &mut all {
        if manifest["kind"] == "ServiceAccount" {
            manifest["metadata"]["name"] = account.into();
        } else if manifest["kind"] == "ClusterRoleBinding" {
            if account != DEFAULT {
                manifest["metadata"]["name"] = format!("site-recovery-zone-{account}").into();
            }
            manifest["subjects"] = subjects.clone();
        }
    }
    let name = format!("{account}-rotate");
    let metadata = json!({ "name": name, "namespace": NAMESPACE });
    all.push(json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": metadata,
        "rules": [{ "apiGroups": [""], "resources": ["serviceaccounts/token"], "resourceNames": [account], "verbs": ["create"] }],
    }));
    all.push(json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": metadata,
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name },
        "subjects": subjects,
    }));
    Ok(all)
}

/// Makes the account, or brings its rights up to this version's.
pub async fn grant(admin: &Cluster, account: &str) -> anyhow::Result<()> {
    apply(admin, &manifests(account)?, "tsrctl").await
}

/// Applies the manifests of an account and its permissions.
pub async fn apply(admin: &Cluster, manifests: &[Value], manager: &str) -> anyhow::Result<()> {
    for manifest in manifests {
        let path = rest::path_of(manifest) + &format!("?fieldManager={manager}&force=true");
        let applied = rest::apply(&admin.client, &path, manifest).await;
        applied.map_err(|e| admin.failed(e))?;
    }
    Ok(())
}

/// The credential that is wanted.
pub struct CredentialRequest<'a> {
    pub cluster: &'a str,
    /// The identity that must answer at the endpoint.
    pub uid: &'a str,
    pub endpoint: Value,
    pub account: &'a str,
    pub lifetime: Lifetime,
}

impl CredentialRequest<'_> {
    /// A kubeconfig with a new token, seen to open the right cluster with every right. One that fails is revoked.
    pub async fn issue(&self, issuer: &Cluster) -> anyhow::Result<Kubeconfig> {
        let account = Account {
            name: self.account,
            ..ZONE_ACCOUNT
        };
        let request = TokenRequest {
            site: issuer,
            account,
            endpoint: &self.endpoint,
            lifetime: self.lifetime,
            replaces: &[],
        };
        let new = request.issue().await?;
        let tested = settled(async || self.test(&new, issuer).await).await;
        if tested.is_err() {
            account.discard(issuer, new.secret()).await;
        }
        tested.context("the new credential failed its test and was not stored")?;
        Ok(new)
    }

    async fn test(&self, new: &Kubeconfig, issuer: &Cluster) -> anyhow::Result<()> {
        let zone = new.connect_like(self.cluster, issuer)?;
        let missing = probe::missing(&probe::check_all(&zone).await.map_err(|e| zone.failed(e))?);
        if !missing.is_empty() {
            return Err(
                Exit::Refused.because(format!("missing permissions: {}", words::list(&missing)))
            );
        }
        if zone.uid().await? != self.uid {
            return Err(Exit::Refused.because(format!(
                "{} is not {}. Check --server",
                zone.server(),
                zone.name
            )));
        }
        Ok(())
    }
}

/// A kubeconfig with a new token of another engine's account, or that of plans, as a Secret's data.
pub async fn kubeconfig(site: &Cluster, namespace: &str, name: &str) -> anyhow::Result<ByteString> {
    let request = TokenRequest {
        site,
        account: Account { namespace, name },
        endpoint: &endpoint_of(site),
        lifetime: Lifetime::DEFAULT,
        replaces: &[],
    };
    Ok(ByteString(request.issue().await?.0))
}

/// Revokes the tokens that are bound to these Secrets.
pub async fn revoke(cluster: &Cluster, bound_to: &[String]) -> anyhow::Result<()> {
    ZONE_ACCOUNT.revoke(cluster, bound_to).await
}

/// The error of storing a credential. Its token is revoked only if the hub refused: a write without a response may
/// have landed.
pub async fn not_stored(
    error: kube::Error,
    hub: &Cluster,
    issuer: &Cluster,
    new: &Kubeconfig,
) -> anyhow::Error {
    if matches!(error, kube::Error::Api(_)) && classify(&error, "").0 != Rejection::Unavailable {
        ZONE_ACCOUNT.discard(issuer, new.bound_to()).await;
        return hub.failed(error);
    }
    advise(
        &hub.failed(error),
        "The new credential may have been stored. Run: tsrctl zone-credential inspect --zone ZONE",
    )
}

/// Why a credential that was made by hand stays valid.
pub fn irrevocable(old: &Kubeconfig) -> String {
    format!(
        "the old credential cannot be revoked, because tsrctl did not create it (expires: {}). To invalidate it sooner, delete its account",
        old.expiry()
    )
}
