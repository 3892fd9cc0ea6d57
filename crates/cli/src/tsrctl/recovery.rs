//! Gives a new or rebuilt hub its credential for a site.

use std::path::Path;

use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::names;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use serde_json::json;

use super::account::{self, CredentialRequest};
use super::kubeconfig::{self, Kubeconfig};
use super::store::{CLUSTER, CLUSTER_UID};
use super::token::Lifetime;
use crate::cluster::Cluster;
use crate::rest;

/// The kubeconfig in a file, if it is a zone's own.
pub fn zone_credential(file: Option<&Path>, cluster: &str) -> Option<Kubeconfig> {
    let given = Kubeconfig(std::fs::read(file?).ok()?);
    (given.account().is_some() && given.connect(cluster).is_ok()).then_some(given)
}

/// Where a cluster's credential belongs.
pub struct Credential<'a> {
    pub zone: &'a str,
    pub cluster: &'a str,
    /// UID of the cluster's namespace kube-system.
    pub uid: &'a str,
    pub secret: &'a str,
    pub key: &'a str,
}

/// Stores a credential, unless the Secret exists. A `file` that is a zone's own kubeconfig is stored as it is; any other
/// access to the site is an administrator's, which issues a token and is never stored.
pub async fn store_credential(
    hub: &Cluster,
    site: &Cluster,
    file: Option<&Path>,
    wanted: &Credential<'_>,
) -> anyhow::Result<()> {
    let secrets = rest::collection::<Secret>(&names::zone_namespace(wanted.zone));
    if rest::get_opt(&hub.client, &format!("{secrets}/{}", wanted.secret))
        .await?
        .is_some()
    {
        return Ok(());
    }
    let given = zone_credential(file, wanted.cluster);
    let new = match &given {
        Some(given) => given.clone(),
        None => {
            account::grant(site, account::DEFAULT).await?;
            let request = CredentialRequest {
                cluster: wanted.cluster,
                uid: wanted.uid,
                endpoint: kubeconfig::endpoint_of(site),
                account: account::DEFAULT,
                lifetime: Lifetime::DEFAULT,
            };
            request.issue(site).await?
        }
    };
    match rest::create(&hub.client, &secrets, &wanted.manifest(&new)).await {
        Err(error) if given.is_none() => Err(account::not_stored(error, hub, site, &new).await),
        created => Ok(created.map(drop)?),
    }
}

impl Credential<'_> {
    /// The Secret that holds a kubeconfig.
    pub(super) fn manifest(&self, kubeconfig: &Kubeconfig) -> serde_json::Value {
        json!({
            "apiVersion": "v1", "kind": "Secret",
            "metadata": {
                "name": self.secret,
                "labels": { labels::ZONE: self.zone, CLUSTER: self.cluster },
                "annotations": { CLUSTER_UID: self.uid },
            },
            "data": { self.key: ByteString(kubeconfig.0.clone()) },
        })
    }
}
