//! The ServiceAccount of a zone on a workload cluster, and its tokens.
//!
//! Kubernetes cannot revoke a token, only delete an object that the token is bound to. So each token gets a Secret of
//! its own.

use std::time::Duration;

use anyhow::Context;
use farshore_common::words;
use k8s_openapi::api::authentication::v1::TokenRequest;
use k8s_openapi::api::core::v1::{Secret, ServiceAccount};
use kube::api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::kubeconfig::Kubeconfig;
use super::probe;
use crate::cluster::{Cluster, is_silence};
use crate::exit::{Exit, advise};
use crate::{output, time};

/// Namespace and name of the ServiceAccount in `charts/zone-access.yaml`.
pub const NAMESPACE: &str = "site-recovery-access";
pub const DEFAULT: &str = "site-recovery";
/// Time for a cluster's caches and controllers to learn of what was just written.
const SETTLING: Duration = Duration::from_secs(10);

/// Reads `--token-ttl` as seconds; 0 is a token without end.
pub fn lifetime(text: &str) -> Result<u64, String> {
    if text == "never" {
        return Ok(0);
    }
    let seconds = time::duration(text)?.as_secs();
    (seconds >= 600).then_some(seconds).ok_or_else(|| {
        "a token lives for 10m at least; write `never` for one that does not expire".into()
    })
}

/// `charts/zone-access.yaml` for an account of this name, and the right to renew its own token.
pub fn manifests(account: &str) -> anyhow::Result<Vec<Value>> {
    let subjects = json!([{ "kind": "ServiceAccount", "name": account, "namespace": NAMESPACE }]);
    let mut all = farshore_chart::zone_access()?;
    for manifest in &mut all {
        if manifest["kind"] == "ServiceAccount" {
            manifest["metadata"]["name"] = account.into();
        } else if manifest["kind"] == "ClusterRoleBinding" {
            let own = if account == DEFAULT {
                String::new()
            } else {
                format!("-{account}")
            };
            manifest["metadata"]["name"] = format!("site-recovery-zone{own}").into();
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
    for manifest in manifests(account)? {
        let object: DynamicObject = serde_json::from_value(manifest)?;
        let kind =
            GroupVersionKind::try_from(object.types.as_ref().context("a manifest has no kind")?)?;
        let (client, kind) = (admin.client.clone(), ApiResource::from_gvk(&kind));
        let api: Api<DynamicObject> = match object.namespace() {
            Some(namespace) => Api::namespaced_with(client, &namespace, &kind),
            None => Api::all_with(client, &kind),
        };
        let applied = api
            .patch(
                &object.name_any(),
                &PatchParams::apply("tsrctl").force(),
                &Patch::Apply(&object),
            )
            .await;
        applied.map_err(|e| admin.failed(e))?;
    }
    Ok(())
}

/// The credential that is wanted.
pub struct Order<'a> {
    pub cluster: &'a str,
    /// The identity that must answer at the endpoint.
    pub uid: &'a str,
    pub endpoint: Value,
    pub account: &'a str,
    /// Seconds; 0 for no end.
    pub lifetime: u64,
}

impl Order<'_> {
    /// A kubeconfig with a new token, seen to open the right cluster with every right. One that fails is revoked.
    pub async fn issue(&self, issuer: &Cluster) -> anyhow::Result<Kubeconfig> {
        let secret = serde_json::from_value(json!({
            "type": if self.lifetime == 0 { "kubernetes.io/service-account-token" } else { "Opaque" },
            "metadata": {
                "generateName": format!("{}-token-", self.account),
                "annotations": {
                    "kubernetes.io/service-account.name": self.account,
                    "kubernetes.io/description": "Deleting this Secret revokes a token of a Site Recovery zone.",
                },
            },
        }))?;
        let made = secrets(issuer)
            .create(&PostParams::default(), &secret)
            .await;
        let bound_to = made.map_err(|e| issuer.failed(e))?.name_any();
        let issued = async {
            let token = self.token(issuer, &bound_to).await.map_err(|e| issuer.failed(e))?;
            let new = Kubeconfig::new(&self.endpoint, &token);
            let tested = settled(async || self.test(&new, issuer).await).await;
            tested.context("the new credential failed its test and was not stored")?;
            if let Some(granted) = new.lifetime().filter(|granted| *granted < self.lifetime) {
                output::note(&format!("warning: {} has shortened the token's life to {}. Rotate it in time, or use --token-ttl never", issuer.name, time::short(granted)));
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
                let token = secrets(issuer).get(bound_to).await?.data.unwrap_or_default().remove("token");
                Ok(String::from_utf8(token.context("the cluster issues no token without end; name a lifetime with --token-ttl")?.0)?)
            })
            .await;
        }
        let request: TokenRequest = serde_json::from_value(json!({ "spec": {
            "expirationSeconds": self.lifetime,
            "boundObjectRef": { "apiVersion": "v1", "kind": "Secret", "name": bound_to },
        }}))?;
        let accounts: Api<ServiceAccount> = Api::namespaced(issuer.client.clone(), NAMESPACE);
        let answer = accounts
            .create_token_request(self.account, &PostParams::default(), &request)
            .await?;
        answer
            .status
            .map(|status| status.token)
            .context("the cluster has issued no token")
    }

    async fn test(&self, new: &Kubeconfig, issuer: &Cluster) -> anyhow::Result<()> {
        let zone = new.connect_like(self.cluster, issuer).await?;
        let missing = probe::missing(&probe::rights(&zone).await.map_err(|e| zone.failed(e))?);
        if !missing.is_empty() {
            return Err(Exit::Refused.because(format!("it may not {}", words::list(&missing))));
        }
        if probe::identity(&zone).await.map_err(|e| zone.failed(e))? != self.uid {
            return Err(Exit::Refused.because(format!(
                "{} is not {}; check --server",
                zone.server(),
                zone.name
            )));
        }
        Ok(())
    }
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

fn secrets(cluster: &Cluster) -> Api<Secret> {
    Api::namespaced(cluster.client.clone(), NAMESPACE)
}

/// Revokes the tokens that are bound to these Secrets.
pub async fn revoke(cluster: &Cluster, bound_to: &[String]) -> anyhow::Result<()> {
    for name in bound_to {
        match secrets(cluster)
            .delete(name, &DeleteParams::default())
            .await
        {
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            Err(error) => return Err(cluster.failed(error)),
            Ok(_) => {}
        }
    }
    Ok(())
}

/// Revokes a token that nobody got, on the way out with another error.
pub async fn discard(cluster: &Cluster, bound_to: Option<String>) {
    if let Err(error) = revoke(cluster, bound_to.as_slice()).await {
        output::note(&format!(
            "warning: the unused token of Secret {NAMESPACE}/{} is not revoked: {error:#}",
            bound_to.unwrap_or_default()
        ));
    }
}

/// The error of storing a credential. Its token is revoked only if the hub has said no: a write without an answer may
/// have landed.
pub async fn not_stored(
    error: kube::Error,
    hub: &Cluster,
    issuer: &Cluster,
    new: &Kubeconfig,
) -> anyhow::Error {
    if matches!(error, kube::Error::Api(_)) && !is_silence(&error) {
        discard(issuer, new.bound_to()).await;
        return hub.failed(error);
    }
    advise(
        &hub.failed(error),
        "The new credential may have been stored: look with `tsrctl zone-credential inspect`.",
    )
}

/// Why a credential that was made by hand stays valid.
pub fn irrevocable(old: &Kubeconfig) -> String {
    format!(
        "the old credential was not made by tsrctl and cannot be revoked by itself (expires: {}). To end it sooner, delete the account that it belongs to",
        old.expiry()
    )
}

/// The cluster as the stored credential opens it, for a command that was given no administrator's access.
pub async fn as_itself(stored: &Kubeconfig, cluster: &str) -> anyhow::Result<Cluster> {
    let own = stored
        .connect(cluster)
        .await
        .map_err(|e| advise(&e, super::AS_ADMINISTRATOR))?;
    match probe::identity(&own).await.map_err(anyhow::Error::from) {
        Ok(_) => Ok(own),
        Err(error) if probe::is_rejected(&error) => {
            Err(advise(&rejected(stored, cluster), super::AS_ADMINISTRATOR))
        }
        Err(error) => Err(own.failed(error)),
    }
}

/// Why a cluster does not accept the stored credential.
pub fn rejected(stored: &Kubeconfig, cluster: &str) -> anyhow::Error {
    let why = match stored.expires().filter(|at| time::since(*at) > 0) {
        Some(at) => format!("it expired at {at}"),
        None => "it was revoked, or is for another cluster".into(),
    };
    Exit::Refused.because(format!(
        "cluster {cluster} does not accept the stored credential: {why}"
    ))
}
