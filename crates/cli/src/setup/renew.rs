//! `kubectl dr renew`: replaces the hub's credential for a site. A zone's has its own command, which also revokes the old one.

use std::time::Duration;

use anyhow::Context;
use farshore_api::ramen::conditions::PEER_READY;
use farshore_api::ramen::{Action, DRPlacementControl, DRPolicy};
use farshore_common::object::{namespace, text};
use farshore_common::{conditions, meta, words};
use farshore_runtime::kubeconfig::Stored;
use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::access::{PLANS_NAMESPACE, RAMEN_ACCOUNT};
use crate::cluster::{Access, name};
use crate::exit::Exit;
use crate::install::component::{Component, Package, RAMEN_SITE};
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
    /// Also replace another account's credential, or let Ramen overwrite the site after a failover
    #[arg(long)]
    force: bool,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Holder {
    Testudo,
    Ramen,
    Plans,
}

/// How long the stored address has to respond. It may be reachable only from the hub.
const TRIAL: Duration = Duration::from_secs(5);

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
    /// What a working credential would destroy.
    warning: Option<String>,
}

pub async fn run(args: Args, access: &Access) -> anyhow::Result<()> {
    let hub = site::hub(access).await?;
    let renewed = async {
        for site in site::connect(&args.site, access).await? {
            for slot in args.slots(&hub, &site).await? {
                slot.renew(&hub, &site, args.force).await?;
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

/// The warning for a site whose volumes Ramen overwrites as soon as it reaches it.
fn pending_resync(
    drpcs: &[DRPlacementControl],
    policies: &[DRPolicy],
    site: &str,
) -> Option<String> {
    let left = Vec::from_iter(drpcs.iter().filter(|drpc| {
        let own = policies
            .iter()
            .filter(|it| it.metadata.name == drpc.spec.dr_policy_ref.name);
        own.flat_map(|it| &it.spec.dr_clusters).any(|it| it == site)
            && drpc.spec.action == Some(Action::Failover)
            && drpc.spec.failover_cluster != site
            && !conditions::is_true(drpc.conditions(), PEER_READY)
    }));
    let names = words::list_by(&left, |drpc| meta::path(&drpc.metadata));
    (!left.is_empty()).then(|| format!("After the failover of {names}, Ramen will overwrite the volumes on {site}. Copy what you need from them first."))
}

impl Args {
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
        let (account, warning) = if component == Component::Ramen {
            let home = namespace(&operator(site, RAMEN_SITE).await?).to_owned();
            let [drpcs, policies] = ["drplacementcontrols", "drpolicies"]
                .map(|it| format!("/apis/{}/{it}", package.api));
            let drpcs = rest::list_as(client, &drpcs).await?;
            let policies = rest::list_as(client, &policies).await?;
            (
                (home, RAMEN_ACCOUNT),
                pending_resync(&drpcs, &policies, name),
            )
        } else {
            (("testudo-access".into(), "testudo"), None)
        };
        Ok(vec![Slot {
            source,
            account,
            warning,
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
                        warning: None,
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
    async fn renew(&self, hub: &Site, site: &Site, force: bool) -> anyhow::Result<()> {
        let (client, source, name) = (&hub.cluster.client, &self.source, &site.place.name);
        let object = match source.path() {
            Some(path) => rest::get(client, &path).await?,
            None => self.owner.clone(),
        };
        let old = Stored::parse(&source.kubeconfig(&object).map_err(anyhow::Error::msg)?)?;
        let endpoint = self.endpoint(&old, site).await?;
        let user = format!(
            "system:serviceaccount:{}:{}",
            self.account.0, self.account.1
        );
        let mut warnings = Vec::from_iter(self.warning.clone());
        if old.claims().is_none_or(|claims| claims["sub"] != user) {
            warnings.push(format!(
                "It is no token of {user}, whose permissions its readers would get."
            ));
        }
        if !force && !warnings.is_empty() {
            let warnings = warnings.join(" ");
            return Err(Exit::Refused.because(format!(
                "the credential in {source} was not renewed. {warnings} To accept that, add --force"
            )));
        }
        let token =
            account::token_for_a_year(&site.cluster, &self.account.0, self.account.1).await?;
        let new = Kubeconfig::new(&endpoint, &token);
        let trial = new.connect_like(name, &site.cluster)?;
        if let Ok(Err(kube::Error::Api(status))) =
            tokio::time::timeout(TRIAL, rest::get(&trial.client, "/version")).await
            && matches!(status.code, 401 | 403)
        {
            return Err(Exit::Refused.because(format!(
                "{} rejects the new token, so {source} is unchanged. Store a kubeconfig yourself",
                trial.server()
            )));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_site_that_a_failover_has_left_is_about_to_be_overwritten() {
        let policy = json!({ "metadata": { "name": "p" }, "spec": { "drClusters": ["east", "west"], "schedulingInterval": "5m" } });
        let spec = json!({ "placementRef": {}, "drPolicyRef": { "name": "p" }, "pvcSelector": {}, "action": "Failover", "failoverCluster": "west" });
        let drpcs = [serde_json::from_value(json!({ "metadata": {}, "spec": spec })).unwrap()];
        let policies = [serde_json::from_value(policy).unwrap()];
        let warned =
            ["east", "west", "north"].map(|site| pending_resync(&drpcs, &policies, site).is_some());
        assert_eq!(warned, [true, false, false]);
    }
}
