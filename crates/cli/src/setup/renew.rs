//! `kubectl dr renew`: replaces the hub's credential for a site. A zone's has its own command, which also revokes the old one.

use anyhow::Context;
use farshore_common::object::{namespace, text};
use farshore_runtime::kubeconfig::Stored;
use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::access::{PLANS_NAMESPACE, RAMEN_ACCOUNT};
use crate::cluster::{Access, name};
use crate::exit::Exit;
use crate::install::component::Component;
use crate::install::credentials::{self, Source};
use crate::install::site::{self, Site, SiteFlag};
use crate::tsrctl::{Kubeconfig, account};
use crate::{output, rest};

/// Store a new token for a site on the hub; for a zone, use `tsrctl zone-credential rotate`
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
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Holder {
    Testudo,
    Ramen,
    Plans,
}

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

pub async fn run(args: Args, access: &Access) -> anyhow::Result<()> {
    let hub = site::hub(access).await?;
    let renewed = async {
        for site in site::connect(&args.site, access).await? {
            for slot in args.slots(&hub, &site.place.name).await? {
                slot.renew(&hub, &site).await?;
            }
        }
        anyhow::Ok(())
    };
    Box::pin(renewed)
        .await
        .map_err(|error| hub.cluster.failed(error))
}

impl Args {
    async fn slots(&self, hub: &Site, site: &str) -> anyhow::Result<Vec<Slot>> {
        let (component, plural, uid) = match self.component {
            Holder::Testudo => (Component::Testudo, "clusters", "clusterUID"),
            Holder::Ramen => (Component::Ramen, "drclusters", "clusterID"),
            Holder::Plans => return self.slots_of_plans(hub, site).await,
        };
        let (client, package) = (&hub.cluster.client, component.package());
        let owner = rest::get(client, &format!("/apis/{}/{plural}/{site}", package.api)).await?;
        let path = format!("/apis/apps/v1/deployments?{}", package.query());
        let operators = rest::list(client, &path).await?;
        let [operator] = &operators[..] else {
            anyhow::bail!(
                "expected one Deployment of {} on the hub, found {}",
                package.chart,
                operators.len()
            );
        };
        let source = credentials::of_cluster(component, &owner, Some(operator));
        Ok(vec![Slot {
            source: source.context("with the transport ocm, Ramen holds no credential")?,
            account: match component {
                Component::Ramen => (namespace(operator).into(), RAMEN_ACCOUNT),
                _ => ("testudo-access".into(), "testudo"),
            },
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

impl Slot {
    async fn renew(&self, hub: &Site, site: &Site) -> anyhow::Result<()> {
        let (client, source, name) = (&hub.cluster.client, &self.source, &site.place.name);
        let object = match source.path() {
            Some(path) => rest::get(client, &path).await?,
            None => self.owner.clone(),
        };
        let old = Stored::parse(&source.kubeconfig(&object).map_err(anyhow::Error::msg)?)?;
        let endpoint = self.endpoint(&old, site).await?;
        let token =
            account::token_for_a_year(&site.cluster, &self.account.0, self.account.1).await?;
        let new = Kubeconfig::new(&endpoint, &token);
        let file = ByteString(new.0.clone());
        let mut patch = match source {
            Source::Secret { key, .. } => json!({ "data": { key: file } }),
            Source::Inline(_) if text(&object["spec"]["kubeConfig"]).trim().is_empty() => {
                json!({ "spec": { "token": token } })
            }
            Source::Inline(_) => json!({ "spec": { "kubeConfig": file } }),
        };
        patch["metadata"] = json!({ "resourceVersion": object["metadata"]["resourceVersion"] });
        rest::patch(client, &rest::path_of(&object), &patch).await?;
        output::print(&format!(
            "credential for cluster {name} in {source} renewed; expires: {}",
            new.expiry()
        ))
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
