//! `zone-credential rotate`. Whenever it is interrupted, the stored token is valid, and the Secret says which older
//! ones the next rotation has to revoke.

use std::time::Duration;

use farshore_runtime::rejection::{Rejection, classify};
use farshore_site_recovery_core::zone::access::accepts;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use serde_json::json;
use tokio::time::Instant;

use super::account::{self, CredentialRequest};
use super::kubeconfig::{Kubeconfig, endpoint_of};
use super::source::{AS_ADMINISTRATOR, Source};
use super::store::{Slot, Store, TO_REVOKE, ZoneOptions};
use super::token::Lifetime;
use crate::cluster::{Access, Cluster, name};
use crate::exit::{Exit, advise};
use crate::output::{self, Format};
use crate::wait::{self, Progress};
use crate::{rest, time};

const UNFINISHED: &str =
    "The new token is stored, but the old one may still be valid. Rotate again to finish.";

#[derive(clap::Args)]
pub struct Rotate {
    #[command(flatten)]
    options: ZoneOptions,
    /// Name of the workload cluster in the zone
    #[arg(long, value_parser = name)]
    cluster: String,
    #[command(flatten)]
    source: Source,
    /// Lifetime of the new token, or `never` [default: the old token's; never if that is the cluster's limit, and less than 90d]
    #[arg(long, value_name = "DURATION", value_parser = Lifetime::parse)]
    token_ttl: Option<Lifetime>,
    /// Address at which the hub reaches the cluster [default: the stored one]
    #[arg(long, value_name = "URL")]
    server: Option<String>,
    /// Proxy through which the hub reaches the cluster [default: the stored one]
    #[arg(long, value_name = "URL")]
    proxy_url: Option<String>,
    /// How long the old token stays valid after the zone accepts the new one; the zone manager needs 10s
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = time::duration)]
    grace: Duration,
    /// How long to wait for the zone to accept the new token before the old one is restored
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = time::duration)]
    timeout: Duration,
    /// The account of the new token, if a renewal chooses it. That then grants its permissions too.
    #[arg(skip)]
    account: Option<String>,
}

impl Rotate {
    /// A rotation to a token of `account`, with an administrator's `context`.
    pub fn for_renewal(
        (namespace, zone): (&str, &str),
        cluster: &str,
        context: &str,
        account: &str,
        grace: Duration,
    ) -> Self {
        Self {
            options: ZoneOptions::existing(namespace, zone),
            cluster: cluster.into(),
            source: Source::context(context),
            token_ttl: None,
            server: None,
            proxy_url: None,
            grace,
            timeout: Duration::from_mins(2),
            account: Some(account.into()),
        }
    }

    pub async fn run(self, hub: &Cluster, access: &Access, format: Format) -> anyhow::Result<()> {
        let cluster = &self.cluster;
        let store = self.options.open(hub).await?;
        let slot = store.slot(cluster, None).await?;
        let before = version(store.existing(&slot)?);
        store.may("patch", &slot).await?;
        let old = slot.kubeconfig();
        let issuer = self.source.or_stored(access, cluster, &old).await?;
        let uid = store.confirm(cluster, &issuer).await?;
        let old_works = match works(&old, cluster, &issuer, &uid).await {
            Some(works) => works,
            None => accepts(
                &store.read_zone(&self.options.zone).await?,
                cluster,
                &before,
            ),
        };
        let new = self.issue(&issuer, &uid, &old, old_works).await?;

        let stored = match write(&store, &slot, &before, &new, Some(&old), &slot.tokens()).await {
            Ok(stored) => stored,
            Err(error) => return Err(account::not_stored(error, hub, &issuer, &new).await),
        };
        let unfinished = |error: anyhow::Error| advise(&hub.failed(error), UNFINISHED);
        if store.user_of(&slot).is_some() {
            match self.accepted(hub, &store, &stored).await {
                Err(error) if Exit::of(&error) == Exit::Timeout && old_works => {
                    // The manager may hold the new token by now, so that one gets the grace.
                    let unused: Vec<_> =
                        slot.left_over().into_iter().chain(new.bound_to()).collect();
                    let restored = write(&store, &slot, &stored, &old, None, &unused)
                        .await
                        .map_err(|e| unfinished(e.into()))?;
                    self.grace(hub, "The old token is restored.").await?;
                    account::revoke(&issuer, &unused).await?;
                    write(&store, &slot, &restored, &old, None, &[]).await?;
                    anyhow::bail!(
                        "the zone did not accept the new token in time, so the old one is restored. Run: kubectl -n {} describe protectionzone {}",
                        store.namespace,
                        self.options.zone
                    );
                }
                accepted => accepted?,
            }
            self.grace(hub, UNFINISHED).await?;
            if self.grace < Duration::from_secs(10) {
                output::note(
                    "warning: the zone manager may use the revoked token for up to 10s more, and its requests fail until then.",
                );
            }
        }
        let finish = async {
            // Somebody who has put an older token back meanwhile must not lose it.
            let now = store.slot(cluster, None).await?;
            anyhow::ensure!(
                now.kubeconfig().0 == new.0,
                "Secret {} was changed during the rotation",
                slot.name
            );
            account::revoke(&new.connect_like(cluster, &issuer)?, &slot.tokens()).await?;
            Ok(write(
                &store,
                &slot,
                &version(store.existing(&now)?),
                &new,
                None,
                &[],
            )
            .await?)
        };
        let after = finish.await.map_err(unfinished)?;
        // A renewal revokes such a token with its account.
        let is_left = self.account.is_none() || old.account().is_none();
        if old_works && old.bound_to().is_none() && is_left {
            output::note(&format!("warning: {}", account::irrevocable(&old)));
        }
        format.print(
            &json!({
                "secret": slot.name, "namespace": store.namespace, "cluster": cluster, "expires": new.expiry(),
                "resourceVersion": after, "revoked": old.bound_to().is_some(),
            }),
            &format!("secret/{} rotated (resourceVersion {before} -> {after})", slot.name),
        )
    }

    async fn issue(
        &self,
        issuer: &Cluster,
        uid: &str,
        old: &Kubeconfig,
        old_works: bool,
    ) -> anyhow::Result<Kubeconfig> {
        let as_admin = self.source.is_named();
        let account = self.account.clone().or_else(|| old.account());
        let account = account.or(as_admin.then(|| account::DEFAULT.into())).ok_or_else(|| {
            Exit::Refused.because(format!("the stored credential cannot renew itself, because tsrctl did not create it. {AS_ADMINISTRATOR}"))
        })?;
        if as_admin && self.account.is_none() {
            account::grant(issuer, &account).await?;
        }
        // Address and certificate of a credential that does not work may be what is wrong with it.
        let mut endpoint = old
            .endpoint()
            .filter(|_| old_works || !as_admin)
            .unwrap_or_else(|| endpoint_of(issuer));
        if let Some(server) = &self.server {
            endpoint["server"] = json!(server);
        }
        let stored_proxy = || old.endpoint()?.get("proxy-url").cloned();
        if let Some(proxy) = self
            .proxy_url
            .as_ref()
            .map(|url| json!(url))
            .or_else(stored_proxy)
        {
            endpoint["proxy-url"] = proxy;
        }
        if let Some(was) = old.server().filter(|was| endpoint["server"] != *was) {
            output::note(&format!(
                "The address changes from {was} to {}.",
                endpoint["server"].as_str().unwrap_or_default()
            ));
        }
        let lifetime = match self.token_ttl {
            Some(chosen) => chosen,
            None if old.account().is_some() => Lifetime::like(old),
            None => Lifetime::DEFAULT,
        };
        let request = CredentialRequest {
            cluster: &self.cluster,
            uid,
            endpoint,
            account: &account,
            lifetime,
        };
        request
            .issue(issuer)
            .await
            .map_err(|error| match Exit::of(&error) {
                Exit::Refused if !as_admin => advise(&error, AS_ADMINISTRATOR),
                _ => error,
            })
    }

    /// Waits until the zone controller has reached the cluster with this version of the Secret.
    async fn accepted(&self, hub: &Cluster, store: &Store, version: &str) -> anyhow::Result<()> {
        wait::until(hub, self.timeout, UNFINISHED, async || {
            let zone = store.read_zone(&self.options.zone).await?;
            let waiting = "The new token is tested and stored. Waiting for the zone to accept it.";
            let paused = "The zone is paused. Set spec.paused to false to let it accept the token.";
            let lines = std::iter::once(waiting).chain(zone.spec.paused.then_some(paused));
            Ok(Progress {
                lines: lines.map(|line| line.to_owned().into()).collect(),
                end: accepts(&zone, &self.cluster, version).then_some(()),
            })
        })
        .await
    }

    /// The manager does not report which token it uses; it reads the Secret again within ten seconds.
    async fn grace(&self, hub: &Cluster, if_interrupted: &str) -> anyhow::Result<()> {
        let began = Instant::now();
        let waited = wait::until(hub, self.grace, if_interrupted, async || {
            let lines = vec![
                format!(
                    "Both tokens stay valid for {}.",
                    time::short(self.grace.as_secs())
                )
                .into(),
            ];
            Ok(Progress {
                lines,
                end: (began.elapsed() >= self.grace).then_some(()),
            })
        });
        match waited.await {
            Err(error) if Exit::of(&error) != Exit::Timeout => Err(error),
            _ => Ok(()),
        }
    }
}

/// Whether a stored kubeconfig opens the cluster with this UID. `None` if this machine cannot tell: only the hub may be
/// able to reach the stored proxy.
async fn works(stored: &Kubeconfig, cluster: &str, issuer: &Cluster, uid: &str) -> Option<bool> {
    let Ok(own) = stored.connect_like(cluster, issuer) else {
        return Some(false);
    };
    let proxied = stored
        .endpoint()
        .is_some_and(|e| e["proxy-url"].is_string());
    match rest::identity(&own.client).await {
        Err(error) if proxied && classify(&error, "").0 == Rejection::Unavailable => None,
        found => Some(found.is_ok_and(|found| found == uid)),
    }
}

fn version(secret: &Secret) -> String {
    secret.resource_version().unwrap_or_default()
}

/// Writes the Secret if it still has resourceVersion `read`, and returns its new one.
async fn write(
    store: &Store,
    slot: &Slot,
    read: &str,
    current: &Kubeconfig,
    previous: Option<&Kubeconfig>,
    to_revoke: &[String],
) -> kube::Result<String> {
    let bytes = |kubeconfig: &Kubeconfig| ByteString(kubeconfig.0.clone());
    let to_revoke = Some(to_revoke.join(",")).filter(|all| !all.is_empty());
    let patch = json!({
        "metadata": { "resourceVersion": read, "annotations": { TO_REVOKE: to_revoke } },
        "data": { &slot.key: bytes(current), format!("{}.previous", slot.key): previous.map(bytes) }});
    let patched = rest::patch(&store.hub.client, &store.path(slot), &patch).await?;
    Ok(version(&rest::typed(patched)?))
}
