//! Which tokens a renewal revokes.
//!
//! The Secret that a new token is bound to names those of the tokens that it replaces. So after an interruption, the next
//! renewal finds them from the stored token alone.

use farshore_common::object::annotation;
use farshore_plan_api::RecoveryPlan;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::install::credentials::{self, Source};
use crate::rest;
use crate::tsrctl::Kubeconfig;
use crate::tsrctl::token::{Account, REPLACES};

/// The Secrets on the site whose deletion revokes a stored token and those that it has replaced, the oldest first.
pub async fn tokens(
    site: &Cluster,
    account: Account<'_>,
    stored: &Kubeconfig,
) -> anyhow::Result<Vec<String>> {
    let mut all = Vec::new();
    let Some(own) = stored.secret() else {
        return Ok(all);
    };
    let Some(secret) = token_secret(site, account, &own).await? else {
        return Ok(all);
    };
    for name in annotation(&secret, REPLACES).split(',') {
        if token_secret(site, account, name).await?.is_some() {
            all.push(name.to_owned());
        }
    }
    all.push(own);
    Ok(all)
}

/// Nothing has verified the stored token, so it may name any Secret. One that holds anything but this account's token does not count.
async fn token_secret(
    site: &Cluster,
    account: Account<'_>,
    name: &str,
) -> anyhow::Result<Option<Value>> {
    if !farshore_common::text::is_name(name) {
        return Ok(None);
    }
    let found = rest::get_opt(&site.client, &account.secret_path(name)).await;
    let found = found.map_err(|error| site.failed(error))?;
    Ok(found.filter(|it| {
        it["data"].is_null() || annotation(it, "kubernetes.io/service-account.name") == account.name
    }))
}

/// The Secret of another plan that has the same token. Users copy one to each namespace that has plans.
pub async fn other_holder(
    hub: &Cluster,
    own: &Source,
    stored: &Kubeconfig,
) -> anyhow::Result<Option<Source>> {
    let path = <RecoveryPlan as kube::Resource>::url_path(&(), None);
    for plan in rest::list(&hub.client, &path).await? {
        for (_, source) in credentials::of_sites(&plan) {
            if source == *own {
                continue;
            }
            let Some(path) = source.path() else {
                continue;
            };
            let secret = rest::get_opt(&hub.client, &path).await?;
            let other = Kubeconfig(
                source
                    .kubeconfig(&secret.unwrap_or_default())
                    .unwrap_or_default(),
            );
            if other.secret() == stored.secret() {
                return Ok(Some(source));
            }
        }
    }
    Ok(None)
}
