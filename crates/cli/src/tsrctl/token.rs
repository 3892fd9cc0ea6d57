//! Issues and revokes every token that the hub holds for a site.
//!
//! Kubernetes cannot revoke a token, only delete an object that the token is bound to. So each token gets a Secret of
//! its own.
//!
//! Some API servers shorten every token: that of EKS to a day. The hub cannot renew a token while it or the site is down, so
//! a disaster would outlast the credential that the failback needs. Such a server therefore issues a token that does not expire.

use std::time::Duration;

use anyhow::Context;
use farshore_common::object;
use k8s_openapi::api::core::v1::{Secret, ServiceAccount};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::kubeconfig::Kubeconfig;
use crate::cluster::Cluster;
use crate::exit::Exit;
use crate::zone_state::secret_value;
use crate::{output, rest, time};

/// On a token's Secret: those of the tokens that it replaces, separated by commas.
pub const REPLACES: &str = "farshore.io/replaces";
const DAY: u64 = 86_400;
const YEAR: u64 = 365 * DAY;
/// A server's limit from this length on is kept: it leaves two months before `status` asks for a renewal.
const SHORTEST_LIMIT: u64 = 90 * DAY;
/// Time for a cluster's caches and controllers to learn of what was just written.
const SETTLING: Duration = Duration::from_secs(10);

/// How long a new token should last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// It does not expire.
    Unlimited,
    /// Seconds that the user has asked for. The token expires, whatever the server grants.
    Chosen(u64),
    /// Seconds by default, or those of the old token. If the server's limit is too short, the token does not expire.
    Usual(u64),
}

impl Lifetime {
    pub const DEFAULT: Self = Self::Usual(YEAR);

    /// Reads `--token-ttl`.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text == "never" {
            return Ok(Self::Unlimited);
        }
        let duration = time::duration(text).map_err(|why| why.to_string())?;
        if duration.as_secs() < 600 {
            return Err("the minimum is 10m; use `never` for a token that does not expire".into());
        }
        Ok(Self::Chosen(duration.as_secs()))
    }

    /// That of the token which is replaced.
    pub fn like(old: &Kubeconfig) -> Self {
        match old.lifetime() {
            None => Self::DEFAULT,
            Some(0) => Self::Unlimited,
            Some(seconds) => Self::Usual(seconds),
        }
    }
}

/// Whether a server's limit calls for a token that does not expire. An old token below the limit was not shortened: a
/// user chose its lifetime.
fn is_too_short(limit: u64, usual: u64) -> bool {
    limit < SHORTEST_LIMIT && limit <= usual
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

    /// Revokes the tokens that are bound to these Secrets, in order.
    pub async fn revoke(self, site: &Cluster, bound_to: &[String]) -> anyhow::Result<()> {
        for name in bound_to {
            let deleted = rest::delete(&site.client, &self.secret_path(name), None).await;
            rest::found(deleted).map_err(|error| site.failed(error))?;
        }
        Ok(())
    }

    /// Revokes a token that was never stored. A failure only warns, so that it hides no other error.
    pub async fn discard(self, site: &Cluster, bound_to: Option<String>) {
        if let Err(error) = self.revoke(site, bound_to.as_slice()).await {
            output::note(&format!(
                "warning: cannot revoke the unused token of Secret {}/{}: {error:#}",
                self.namespace,
                bound_to.unwrap_or_default()
            ));
        }
    }
}

/// The token that is wanted.
pub struct TokenRequest<'a> {
    pub site: &'a Cluster,
    pub account: Account<'a>,
    /// The `cluster` of the new kubeconfig.
    pub endpoint: &'a Value,
    pub lifetime: Lifetime,
    /// The Secrets of the tokens that it replaces.
    pub replaces: &'a [String],
}

impl TokenRequest<'_> {
    /// A kubeconfig with a new token.
    pub async fn issue(&self) -> anyhow::Result<Kubeconfig> {
        match self.lifetime {
            Lifetime::Unlimited => self.create(None).await,
            Lifetime::Chosen(seconds) => {
                let new = self.create(Some(seconds)).await?;
                if let Some(granted) = shortened(&new, seconds) {
                    output::note(&format!(
                        "warning: {} shortened the token's lifetime to {}. Rotate it before then, or use --token-ttl never",
                        self.site.name,
                        time::short(granted)
                    ));
                }
                Ok(new)
            }
            Lifetime::Usual(seconds) => Box::pin(self.usual(seconds)).await,
        }
    }

    async fn usual(&self, seconds: u64) -> anyhow::Result<Kubeconfig> {
        // Only a request for more than its limit shows a server's limit.
        let asked = seconds.max(YEAR);
        let first = self.create(Some(asked)).await?;
        let replacement = match shortened(&first, asked) {
            Some(limit) if is_too_short(limit, seconds) => {
                let limited = format!("{} limits tokens to {}", self.site.name, time::short(limit));
                let user = self.account.user();
                match self.create(None).await {
                    Ok(new) => {
                        output::note(&format!(
                            "Because {limited}, {user} gets one that does not expire. A renewal revokes it."
                        ));
                        Ok(new)
                    }
                    Err(error) if Exit::of(&error) == Exit::Unreachable => Err(error),
                    Err(error) => {
                        output::note(&format!(
                            "warning: {limited}, and refuses one that does not expire: {error:#}. Nothing can fail over once the token of {user} has expired. Schedule `kubectl dr renew` to run before then"
                        ));
                        return Ok(first);
                    }
                }
            }
            Some(limit) if limit < seconds => {
                output::note(&format!(
                    "warning: {} shortened the token's lifetime to {}. Renew it before then",
                    self.site.name,
                    time::short(limit)
                ));
                return Ok(first);
            }
            _ if seconds < asked => self.create(Some(seconds)).await,
            _ => return Ok(first),
        };
        self.account.discard(self.site, first.secret()).await;
        replacement
    }

    /// Creates a Secret, and a token for so many `seconds` that is bound to it. Without them, the token does not expire.
    async fn create(&self, seconds: Option<u64>) -> anyhow::Result<Kubeconfig> {
        let (site, account) = (self.site, self.account);
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret",
            "type": if seconds.is_some() { "Opaque" } else { "kubernetes.io/service-account-token" },
            "metadata": {
                "namespace": account.namespace,
                "generateName": format!("{}-token-", account.name),
                "annotations": {
                    "kubernetes.io/service-account.name": account.name,
                    "kubernetes.io/description": "Deleting this Secret revokes a token of Farshore's hub.",
                    REPLACES: self.replaces.join(","),
                },
            },
        });
        let created = rest::create_manifest(&site.client, &secret).await;
        let name = object::name(&created.map_err(|error| site.failed(error))?).to_owned();
        let token = match seconds {
            Some(seconds) => self.request(&name, seconds).await,
            None => settled(async || self.read(&name).await).await,
        };
        if token.is_err() {
            account.discard(site, Some(name)).await;
        }
        let token = token.map_err(|error| site.failed(error))?;
        Ok(Kubeconfig::new(self.endpoint, &token))
    }

    async fn request(&self, secret: &str, seconds: u64) -> anyhow::Result<String> {
        let path =
            rest::path::<ServiceAccount>(self.account.namespace, self.account.name) + "/token";
        let request = json!({
            "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
            "spec": { "expirationSeconds": seconds, "boundObjectRef": { "apiVersion": "v1", "kind": "Secret", "name": secret } },
        });
        let response = rest::create(&self.site.client, &path, &request).await?;
        let token = response["status"]["token"].as_str();
        Ok(token.context("the cluster returned no token")?.into())
    }

    /// The token that the cluster's controller writes into a Secret.
    async fn read(&self, secret: &str) -> anyhow::Result<String> {
        let found = rest::get(&self.site.client, &self.account.secret_path(secret)).await?;
        let token = secret_value(&found, "token");
        let token = token.context("the cluster does not issue non-expiring tokens")?;
        Ok(String::from_utf8(token)?)
    }
}

/// The seconds that the server has granted, if they are fewer than were asked for.
fn shortened(new: &Kubeconfig, asked: u64) -> Option<u64> {
    new.lifetime()
        .filter(|granted| (1..asked).contains(granted))
}

/// Repeats a request that fails until the cluster has learnt of an earlier write.
pub(super) async fn settled<T>(ask: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_limit_that_cuts_the_usual_lifetime_calls_for_a_token_that_does_not_expire() {
        assert!(is_too_short(DAY, YEAR));
        // The old token had been shortened too.
        assert!(is_too_short(2 * DAY, 2 * DAY));
        assert!(!is_too_short(2 * DAY, DAY));
        assert!(!is_too_short(90 * DAY, YEAR));
    }
}
