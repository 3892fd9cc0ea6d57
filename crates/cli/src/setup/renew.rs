//! `kubectl dr renew`: replaces the hub's credential for a site. A zone's has its own command.
//!
//! The new token is tested before it is stored, and the old one revoked after that. So the stored token is valid whenever this
//! is interrupted.

use std::time::Duration;

use anyhow::Context;
use farshore_common::object::{namespace, text};
use farshore_runtime::kubeconfig::Stored;
use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::access::{PLANS_NAMESPACE, RAMEN_ACCOUNT};
use super::{revocation, stand_in};
use crate::cluster::{Access, name};
use crate::exit::{Exit, advise};
use crate::install::component::{Component, Package, RAMEN_SITE};
use crate::install::credentials::{self, Source};
use crate::install::site::{self, Site, SiteFlag};
use crate::tsrctl::Kubeconfig;
use crate::tsrctl::account::Account;
use crate::{output, rest, time};

/// Store a new token for a site on the hub, and revoke the old one; for a zone, use `tsrctl zone-credential rotate`
#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    /// Whose credential to renew
    #[arg(value_enum, value_name = "COMPONENT")]
    component: Holder,
    /// The workload cluster, with an administrator's context [default: NAME]; can be repeated
    #[arg(long, required = true, value_name = "NAME[=CONTEXT]", value_parser = site::parse)]
    site: Vec<SiteFlag>,
    /// Namespace of the plans
    #[arg(short, long, default_value = PLANS_NAMESPACE, value_parser = name)]
    namespace: String,
    /// Also replace another account's credential
    #[arg(long)]
    force: bool,
    /// Recreate the ServiceAccount, which revokes all its tokens: also those of other hubs, and of plans in other namespaces
    #[arg(long)]
    revoke_all: bool,
    /// How long the old token stays valid after the new one is stored; the operators need 10s
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = time::duration)]
    grace: Duration,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Holder {
    Testudo,
    Ramen,
    Plans,
}

/// How long the stored address has to respond. It may be reachable only from the hub.
const TRIAL: Duration = Duration::from_secs(5);

const UNFINISHED: &str =
    "The new token may be stored, and the old one is still valid. Renew again to finish.";

const EXAMPLES: &str = "Examples:
  kubectl dr renew testudo --site east
  kubectl dr renew plans --site east --site west=admin@west -n dr-plans";

/// A credential on the hub.
struct Slot {
    source: Source,
    /// The object that names it.
    owner: Value,
    /// The namespace and the name of its ServiceAccount on the site.
    account: (String, &'static str),
    /// The identity that the engine has recorded for the site; empty if there is none.
    uid: String,
}

/// What the hub has in a [`Slot`].
struct Current {
    /// The Secret or the Cluster.
    object: Value,
    old: Kubeconfig,
    /// That of the new kubeconfig.
    endpoint: Value,
    /// Whether the token is of the slot's account, or of its stand-in.
    is_own: bool,
}

pub async fn run(args: Args, access: &Access) -> anyhow::Result<()> {
    let hub = site::hub(access).await?;
    let renewed = async {
        for site in site::connect(&args.site, access).await? {
            if args.revoke_all {
                Box::pin(args.recreate_account(&hub, &site)).await?;
                continue;
            }
            for slot in args.slots(&hub, &site).await? {
                slot.renew(&hub, &site, &args, slot.account()).await?;
            }
        }
        anyhow::Ok(())
    };
    Box::pin(renewed)
        .await
        .map_err(|error| hub.cluster.failed(error))
}

async fn operator(on: &Site, package: Package) -> anyhow::Result<Value> {
    let path = format!("/apis/apps/v1/deployments?{}", package.query());
    let all = rest::list(&on.cluster.client, &path).await;
    match &all.map_err(|error| on.cluster.failed(error))?[..] {
        [one] => Ok(one.clone()),
        all => anyhow::bail!(
            "expected one Deployment of {} on {}, found {}",
            package.chart,
            on.cluster.name,
            all.len()
        ),
    }
}

impl Args {
    /// The hub uses a stand-in meanwhile, so it always has a valid token.
    async fn recreate_account(&self, hub: &Site, site: &Site) -> anyhow::Result<()> {
        let slots = self.slots(hub, site).await?;
        for slot in &slots {
            slot.read(hub, site, self).await?;
        }
        let own = slots.first().context("it has no credential")?.account();
        let name = stand_in::name_for(own.name);
        let stand_in = Account { name: &name, ..own };
        let switch_to = async |account: Account<'_>| {
            for slot in self.slots(hub, site).await? {
                Box::pin(slot.renew(hub, site, self, account)).await?;
            }
            anyhow::Ok(())
        };
        let recreated = async {
            stand_in::create(&site.cluster, own, stand_in).await?;
            switch_to(stand_in).await?;
            stand_in::recreate(&site.cluster, own, stand_in).await?;
            switch_to(own).await?;
            stand_in::delete(&site.cluster, stand_in).await
        };
        let advice = "The hub keeps its credential. Repeat this command to finish.";
        recreated
            .await
            .map_err(|error| advise(&site.cluster.failed(error), advice))?;
        output::print(&format!(
            "all earlier tokens of {} on cluster {} revoked",
            own.user(),
            site.place.name
        ))
    }

    async fn slots(&self, hub: &Site, site: &Site) -> anyhow::Result<Vec<Slot>> {
        let name = &site.place.name;
        let (component, plural, uid) = match self.component {
            Holder::Testudo => (Component::Testudo, "clusters", "clusterUID"),
            Holder::Ramen => (Component::Ramen, "drclusters", "clusterID"),
            Holder::Plans => return self.slots_of_plans(hub, name).await,
        };
        let (client, package) = (&hub.cluster.client, component.package());
        let owner = rest::get(client, &format!("/apis/{}/{plural}/{name}", package.api)).await?;
        let source =
            credentials::of_cluster(component, &owner, Some(&operator(hub, package).await?));
        let source = source.context("with the transport ocm, Ramen holds no credential")?;
        let account = if component == Component::Ramen {
            let home = namespace(&operator(site, RAMEN_SITE).await?).to_owned();
            (home, RAMEN_ACCOUNT)
        } else {
            ("testudo-access".into(), "testudo")
        };
        Ok(vec![Slot {
            source,
            account,
            uid: text(&owner["status"][uid]).into(),
            owner,
        }])
    }

    /// Only in the namespace that the administrator names: a plan elsewhere must not get a token by asking for one.
    async fn slots_of_plans(&self, hub: &Site, site: &str) -> anyhow::Result<Vec<Slot>> {
        let path = rest::collection::<farshore_plan_api::RecoveryPlan>(&self.namespace);
        let mut all = Vec::<Slot>::new();
        for plan in rest::list(&hub.cluster.client, &path).await? {
            for (name, source) in credentials::of_sites(&plan) {
                if name == site && all.iter().all(|it| it.source != source) {
                    all.push(Slot {
                        source,
                        owner: plan.clone(),
                        account: ("farshore-access".into(), "plans"),
                        uid: String::new(),
                    });
                }
            }
        }
        anyhow::ensure!(
            !all.is_empty(),
            "no plan in the namespace {} has a credential for {site}. Check --site and -n",
            self.namespace
        );
        Ok(all)
    }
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
    fn account(&self) -> Account<'_> {
        Account {
            namespace: &self.account.0,
            name: self.account.1,
        }
    }

    /// Fails if the credential must not be replaced.
    async fn read(&self, hub: &Site, site: &Site, args: &Args) -> anyhow::Result<Current> {
        let (client, source) = (&hub.cluster.client, &self.source);
        let object = match source.path() {
            Some(path) => rest::get(client, &path).await?,
            None => self.owner.clone(),
        };
        let old = Kubeconfig(source.kubeconfig(&object).map_err(anyhow::Error::msg)?);
        let endpoint = self.endpoint(&Stored::parse(&old.0)?, site).await?;
        let user = self.account().user();
        let is_own = old
            .user()
            .is_some_and(|it| it == user || it == stand_in::name_for(&user));
        if !is_own && !args.force {
            return Err(Exit::Refused.because(format!(
                "the credential in {source} was not renewed. It is no token of {user}, whose permissions its readers would get. To accept that, add --force"
            )));
        }
        Ok(Current {
            object,
            old,
            endpoint,
            is_own,
        })
    }

    /// Stores a new token of `account`.
    async fn renew(
        &self,
        hub: &Site,
        site: &Site,
        args: &Args,
        account: Account<'_>,
    ) -> anyhow::Result<()> {
        let (client, source, name) = (&hub.cluster.client, &self.source, &site.place.name);
        let Current {
            object,
            old,
            endpoint,
            is_own,
        } = self.read(hub, site, args).await?;
        let (mut replaced, mut kept) = (Vec::new(), None);
        if !is_own {
            kept = Some("it is another account's".to_owned());
        } else if args.revoke_all {
            replaced = revocation::tokens(&site.cluster, account, &old).await?;
        } else if old.secret().is_none() {
            kept = Some(
                "it is bound to no Secret. To revoke it, renew again with --revoke-all".into(),
            );
        } else if let Holder::Plans = args.component
            && let Some(other) = revocation::other_holder(&hub.cluster, source, &old).await?
        {
            kept = Some(format!("{other} has it too. Renewing that revokes it"));
        } else {
            replaced = revocation::tokens(&site.cluster, account, &old).await?;
        }
        let token = account.issue(&site.cluster, &replaced).await?;
        let new = Kubeconfig::new(&endpoint, &token);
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
        if let Some(why) = kept {
            output::note(&format!(
                "warning: the old credential is not revoked (expires: {}): {why}",
                old.expiry()
            ));
        }
        if replaced.is_empty() && !args.revoke_all {
            return Ok(());
        }
        output::note(&format!(
            "Both tokens stay valid for {}.",
            time::short(args.grace.as_secs())
        ));
        tokio::time::sleep(args.grace).await;
        let revoked = async {
            self.ensure_stored(hub, &object, &patch).await?;
            account.revoke(&site.cluster, &replaced).await
        };
        revoked.await.map_err(|error| advise(&error, UNFINISHED))?;
        if args.revoke_all {
            return Ok(());
        }
        output::print(&format!("old token for cluster {name} revoked"))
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
