//! The hub's ServiceAccounts on a workload cluster, and their tokens.
//!
//! Kubernetes cannot revoke a token, only delete an object that the token is bound to. So each token gets a Secret of
//! its own.

use std::time::Duration;

use anyhow::Context;
use farshore_common::{object, words};
use farshore_runtime::rejection::{Rejection, classify};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Secret, ServiceAccount};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::kubeconfig::{Kubeconfig, NAMESPACE, endpoint_of};
use super::probe;
use crate::cluster::Cluster;
use crate::exit::{Exit, advise};
use crate::zone_state::secret_value;
use crate::{output, rest, time};

/// Name of the ServiceAccount in `charts/zone-access.yaml`.
pub const DEFAULT: &str = "site-recovery";
/// That account, with its namespace.
pub const ZONE_ACCOUNT: Account<'static> = Account {
    namespace: NAMESPACE,
    name: DEFAULT,
};
/// The default lifetime of a token, in seconds.
pub const YEAR: u64 = 365 * 86_400;
/// On a token's Secret: those of the tokens that it replaces, separated by commas.
pub const REPLACES: &str = "farshore.io/replaces";
/// Time for a cluster's caches and controllers to learn of what was just written.
const SETTLING: Duration = Duration::from_secs(10);

/// Reads `--token-ttl` as seconds; 0 is a token without end.
pub fn lifetime(text: &str) -> Result<u64, String> {
    if text == "never" {
        return Ok(0);
    }
    let seconds = time::duration(text)
        .map_err(|why| why.to_string())?
        .as_secs();
    (seconds >= 600)
        .then_some(seconds)
        .ok_or_else(|| "the minimum is 10m; use `never` for a token that does not expire".into())
}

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
    /// Seconds; 0 for no end.
    pub lifetime: u64,
}

impl CredentialRequest<'_> {
    /// A kubeconfig with a new token, seen to open the right cluster with every right. One that fails is revoked.
    pub async fn issue(&self, issuer: &Cluster) -> anyhow::Result<Kubeconfig> {
        let secret = json!({
        "apiVersion": "v1", "kind": "Secret",
        "type": if self.lifetime == 0 { "kubernetes.io/service-account-token" } else { "Opaque" },
        "metadata": {
            "generateName": format!("{}-token-", self.account),
            "annotations": {
                "kubernetes.io/service-account.name": self.account,
                "kubernetes.io/description": "Deleting this Secret revokes a token of a Site Recovery zone.",
            },
        }});
        let made = rest::create(&issuer.client, &path("secrets"), &secret).await;
        let bound_to = object::name(&made.map_err(|e| issuer.failed(e))?).to_owned();
        let issued = async {
            let token = self.token(issuer, &bound_to).await.map_err(|e| issuer.failed(e))?;
            let new = Kubeconfig::new(&self.endpoint, &token);
            let tested = settled(async || self.test(&new, issuer).await).await;
            tested.context("the new credential failed its test and was not stored")?;
            if let Some(granted) = new.lifetime().filter(|granted| *granted < self.lifetime) {
                output::note(&format!("warning: {} shortened the token's lifetime to {}. Rotate it before then, or use --token-ttl never", issuer.name, time::short(granted)));
            }
            Ok(new)
        }
        .await;
        if issued.is_err() {
            discard(issuer, Some(bound_to)).await;
        }
        issued
    }

    async fn token(&self, issuer: &Cluster, bound_to: &str) -> anyhow::Result<String> {
        if self.lifetime == 0 {
            return settled(async || {
                let secret = rest::get(&issuer.client, &path(&format!("secrets/{bound_to}"))).await?;
let token = secret_value(&secret, "token");
                Ok(String::from_utf8(token.context("the cluster does not issue non-expiring tokens. Set a lifetime with --token-ttl")?)?)
            })
            .await;
        }
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "name": bound_to });
        let spec = json!({ "expirationSeconds": self.lifetime, "boundObjectRef": secret });
        token(issuer, NAMESPACE, self.account, spec).await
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

async fn token(site: &Cluster, home: &str, account: &str, spec: Value) -> anyhow::Result<String> {
    let path = rest::path::<ServiceAccount>(home, account) + "/token";
    let request =
        json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec });
    let response = rest::create(&site.client, &path, &request).await?;
    let token = response["status"]["token"].as_str();
    Ok(token.context("the cluster returned no token")?.into())
}

/// The ServiceAccount of an engine, or of plans.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Account<'a> {
    pub namespace: &'a str,
    pub name: &'a str,
}

impl Account<'_> {
    pub fn user(self) -> String {
        format!("system:serviceaccount:{}:{}", self.namespace, self.name)
    }

    pub fn secret_path(self, name: &str) -> String {
        rest::path::<Secret>(self.namespace, name)
    }

    /// A new token for a year, bound to a new Secret that names the Secrets which it `replaces`.
    pub async fn issue(self, site: &Cluster, replaces: &[String]) -> anyhow::Result<String> {
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": {
            "namespace": self.namespace,
            "generateName": format!("{}-token-", self.name),
            "annotations": {
                "kubernetes.io/service-account.name": self.name,
                "kubernetes.io/description": "Deleting this Secret revokes a token of Farshore's hub.",
                REPLACES: replaces.join(","),
            },
        }});
        let created = rest::create_manifest(&site.client, &secret).await;
        let name = object::name(&created.map_err(|error| site.failed(error))?).to_owned();
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "name": name });
        let spec = json!({ "expirationSeconds": YEAR, "boundObjectRef": secret });
        let issued = token(site, self.namespace, self.name, spec).await;
        if issued.is_err() {
            self.revoke(site, &[name]).await?;
        }
        issued.map_err(|error| site.failed(error))
    }

    /// Revokes the tokens that are bound to these Secrets, in order.
    pub async fn revoke(self, site: &Cluster, bound_to: &[String]) -> anyhow::Result<()> {
        for name in bound_to {
            let deleted = rest::delete(&site.client, &self.secret_path(name), None).await;
            rest::found(deleted).map_err(|error| site.failed(error))?;
        }
        Ok(())
    }
}

/// A kubeconfig with a new token of such an account, as a Secret's data.
pub async fn kubeconfig(site: &Cluster, namespace: &str, name: &str) -> anyhow::Result<ByteString> {
    let token = Account { namespace, name }.issue(site, &[]).await?;
    Ok(ByteString(Kubeconfig::new(&endpoint_of(site), &token).0))
}

async fn settled<T>(ask: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let began = Instant::now();
    loop {
        match ask().await {
            Err(error) if Exit::of(&error) != Exit::Unreachable && began.elapsed() < SETTLING => {
                sleep(Duration::from_secs(1)).await
            }
            answer => return answer,
        }
    }
}

/// A path below the account's namespace.
fn path(below: &str) -> String {
    format!("{}/{NAMESPACE}/{below}", rest::NAMESPACES)
}

/// Revokes the tokens that are bound to these Secrets.
pub async fn revoke(cluster: &Cluster, bound_to: &[String]) -> anyhow::Result<()> {
    ZONE_ACCOUNT.revoke(cluster, bound_to).await
}

/// Revokes a token that was never stored, while another error is returned.
pub async fn discard(cluster: &Cluster, bound_to: Option<String>) {
    if let Err(error) = revoke(cluster, bound_to.as_slice()).await {
        output::note(&format!(
            "warning: cannot revoke the unused token of Secret {NAMESPACE}/{}: {error:#}",
            bound_to.unwrap_or_default()
        ));
    }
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
        discard(issuer, new.bound_to()).await;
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
