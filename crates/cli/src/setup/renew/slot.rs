//! One credential on the hub, and its replacement.

use std::time::Duration;

use farshore_common::object::text;
use farshore_runtime::kubeconfig::Stored;
use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::super::access::PLANS_ACCOUNT;
use super::super::{revocation, stand_in};
use crate::exit::{Exit, advise};
use crate::install::credentials::{self, Source};
use crate::install::site::Site;
use crate::tsrctl::Kubeconfig;
use crate::tsrctl::token::{Account, Lifetime, TokenRequest};
use crate::{output, rest, time};

/// How long the stored address has to respond. It may be reachable only from the hub.
const TRIAL: Duration = Duration::from_secs(5);

const UNFINISHED: &str = "The new token may be stored, and the old one is still valid.";

/// A credential on the hub.
pub struct Slot {
    pub source: Source,
    /// The object that names it; null if none does yet.
    pub owner: Value,
    /// The site's name in that object.
    pub cluster: String,
    /// The identity that the engine has recorded for the site; empty if there is none.
    pub uid: String,
}

/// What the hub has in a [`Slot`].
pub struct Current {
    /// The Secret or the Cluster.
    object: Value,
    pub old: Kubeconfig,
    /// That of the new kubeconfig.
    endpoint: Value,
    /// Whether the token is of the slot's account, or of its stand-in.
    pub is_own: bool,
}

/// What the slots of one account are to get.
pub struct Renewal<'a> {
    pub hub: &'a Site,
    pub site: &'a Site,
    /// The slots' usual account.
    pub own: Account<'a>,
    /// The account of the new token: that one, or its stand-in.
    pub account: Account<'a>,
    pub slots: &'a [Slot],
    /// The old token is then revoked with its account.
    pub recreates_account: bool,
    pub force: bool,
    pub grace: Duration,
}

/// Fails unless the site accepts a new token: at the stored address, or at the administrator's if only the hub reaches that.
async fn test(new: &Kubeconfig, token: &str, site: &Site) -> anyhow::Result<()> {
    let (name, admin) = (&site.place.name, &site.cluster);
    let mut trial = new.connect_like(name, admin)?;
    let answer = match tokio::time::timeout(TRIAL, rest::get(&trial.client, "/version")).await {
        Ok(answer @ (Ok(_) | Err(kube::Error::Api(_)))) => answer,
        _ => {
            let endpoint = crate::tsrctl::endpoint_of(admin);
            trial = Kubeconfig::new(&endpoint, token).connect_like(name, admin)?;
            rest::get(&trial.client, "/version").await
        }
    };
    match answer {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if matches!(status.code, 401 | 403) => {
            Err(Exit::Refused.because(format!("{} rejects the new token", trial.server())))
        }
        Err(error) => Err(trial.failed(error)),
    }
}

impl Slot {
    /// Fails if the credential must not be replaced.
    pub async fn read(
        &self,
        hub: &Site,
        site: &Site,
        own: Account<'_>,
        force: bool,
    ) -> anyhow::Result<Current> {
        let (client, source) = (&hub.cluster.client, &self.source);
        let path = source.path();
        let object = rest::get(client, &path.unwrap_or_else(|| rest::path_of(&self.owner))).await?;
        let old = Kubeconfig(match source {
            Source::Secret { .. } => source.kubeconfig(&object).map_err(anyhow::Error::msg)?,
            // The Cluster may have got another token since it was listed.
            Source::Inline(_) => credentials::inline(&object),
        });
        let endpoint = self.endpoint(&Stored::parse(&old.0)?, site).await?;
        let is_own = stand_in::is_token_of(&old, own);
        if !is_own && !force {
            return Err(Exit::Refused.because(format!(
                "the credential in {source} was not renewed. It is no token of {}, whose permissions its readers would get. To accept that, add --force",
                own.user()
            )));
        }
        Ok(Current {
            object,
            old,
            endpoint,
            is_own,
        })
    }

    /// Stores a new token. Returns whether the old one is revoked, or will be later in this renewal.
    pub async fn renew(&self, renewal: &Renewal<'_>) -> anyhow::Result<bool> {
        let (hub, site, account) = (renewal.hub, renewal.site, renewal.account);
        let (client, source, name) = (&hub.cluster.client, &self.source, &site.place.name);
        let Current {
            object,
            old,
            endpoint,
            is_own,
        } = self.read(hub, site, renewal.own, renewal.force).await?;
        let (mut replaced, mut kept) = (Vec::new(), None);
        if !is_own {
            kept = Some("it is another account's".to_owned());
        } else if renewal.recreates_account {
            replaced = revocation::tokens(&site.cluster, account, &old).await?;
        } else if old.secret().is_none() {
            kept = Some("it is bound to no Secret, and plans in other namespaces use its account. To revoke it, renew again with -n for each".into());
        } else if renewal.own == PLANS_ACCOUNT
            && let Some(other) = revocation::other_holder(&hub.cluster, source, &old).await?
        {
            if renewal.slots.iter().all(|it| it.source != other) {
                kept = Some(format!("{other} has it too. Renewing that revokes it"));
            }
        } else {
            replaced = revocation::tokens(&site.cluster, account, &old).await?;
        }
        let request = TokenRequest {
            site: &site.cluster,
            account,
            endpoint: &endpoint,
            lifetime: Lifetime::DEFAULT,
            replaces: &replaced,
        };
        let new = request.issue().await?;
        let token = Stored::parse(&new.0)?
            .token()
            .unwrap_or_default()
            .to_owned();
        if let Err(error) = test(&new, &token, site).await {
            account
                .revoke(&site.cluster, new.secret().as_slice())
                .await?;
            return Err(advise(
                &error,
                &format!("The credential in {source} is unchanged. Store a kubeconfig yourself"),
            ));
        }
        let file = ByteString(new.0.clone());
        let mut patch = match source {
            Source::Secret { key, .. } => json!({ "data": { key: file } }),
            Source::Inline(_) if text(&object["spec"]["kubeConfig"]).trim().is_empty() => {
                json!({ "spec": { "token": token } })
            }
            Source::Inline(_) => json!({ "spec": { "kubeConfig": file } }),
        };
        patch["metadata"] = json!({ "resourceVersion": object["metadata"]["resourceVersion"] });
        let stored = rest::patch(client, &rest::path_of(&object), &patch).await;
        stored.map_err(|error| advise(&hub.cluster.failed(error), UNFINISHED))?;
        output::print(&format!(
            "credential for cluster {name} in {source} renewed; expires: {}",
            new.expiry()
        ))?;
        if let Some(why) = &kept {
            output::note(&format!(
                "warning: the old credential is not revoked (expires: {}): {why}",
                old.expiry()
            ));
        }
        if replaced.is_empty() && !renewal.recreates_account {
            return Ok(kept.is_none());
        }
        output::note(&format!(
            "Both tokens stay valid for {}.",
            time::short(renewal.grace.as_secs())
        ));
        tokio::time::sleep(renewal.grace).await;
        let revoked = async {
            self.ensure_stored(hub, &object, &patch).await?;
            account.revoke(&site.cluster, &replaced).await
        };
        revoked.await.map_err(|error| advise(&error, UNFINISHED))?;
        if !renewal.recreates_account {
            output::print(&format!("old token for cluster {name} revoked"))?;
        }
        Ok(kept.is_none())
    }

    /// Fails if the credential is no longer that of the `patch`. A GitOps tool may have put the old token back.
    async fn ensure_stored(&self, hub: &Site, object: &Value, patch: &Value) -> anyhow::Result<()> {
        let now = rest::get(&hub.cluster.client, &rest::path_of(object)).await?;
        for part in ["data", "spec"] {
            for (key, value) in patch[part].as_object().into_iter().flatten() {
                anyhow::ensure!(
                    now[part][key] == *value,
                    "{} was changed during the renewal",
                    self.source
                );
            }
        }
        Ok(())
    }

    /// The stored address and proxy stay, because only the hub may reach them. Fails for the context of another cluster,
    /// whose token would be sent to that address.
    async fn endpoint(&self, old: &Stored, site: &Site) -> anyhow::Result<Value> {
        let (stored, own) = (old.config()?, &site.cluster.config);
        let is_same_server = stored.cluster_url == own.cluster_url;
        let is_same_cluster = match self.uid.as_str() {
            "" => is_same_server,
            uid => site.cluster.uid().await? == uid,
        };
        if !is_same_cluster {
            let (name, source) = (&site.place.name, &self.source);
            return Err(Exit::Refused.because(format!(
                "cannot confirm that {} is the cluster that {source} reaches at {}. Name its context with --site {name}=CONTEXT, or store a kubeconfig yourself",
                site.cluster.server(),
                stored.cluster_url
            )));
        }
        let mut endpoint = old.endpoint();
        if is_same_server && own.root_cert.is_some() && !own.accept_invalid_certs {
            const CA: &str = "certificate-authority-data";
            endpoint[CA] = crate::tsrctl::endpoint_of(&site.cluster)[CA].take();
        }
        Ok(endpoint)
    }
}
