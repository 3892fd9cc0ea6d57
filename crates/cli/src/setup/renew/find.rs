//! Finds the credentials that the hub has for one site.

use std::collections::BTreeSet;

use farshore_common::object::{items, name, namespace, text};
use farshore_runtime::kubeconfig::Stored;
use serde_json::{Value, json};

use super::super::access::{PLANS_ACCOUNT, RAMEN_ACCOUNT, TESTUDO_ACCOUNT, secret_name};
use super::super::stand_in;
use super::slot::Slot;
use crate::install::component::{Component, Package, RAMEN_SITE};
use crate::install::credentials::{self, Source};
use crate::install::site::Site;
use crate::rest;
use crate::tsrctl::Kubeconfig;
use crate::tsrctl::account::ZONE_ACCOUNT;
use crate::tsrctl::token::Account;

/// A component that has credentials for the sites.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Holder {
    SiteRecovery,
    Testudo,
    Ramen,
    Plans,
}

impl Holder {
    /// Why it may have nothing to renew.
    pub fn without_credential(self, site: &str, namespaces: &[String]) -> String {
        match self {
            Self::SiteRecovery => format!("no zone has cluster {site}. Check --site"),
            Self::Testudo => format!("Testudo has no credential for {site}. Check --site"),
            Self::Ramen => format!(
                "Ramen has no credential for {site}, and with the transport ocm it needs none. Check --site"
            ),
            Self::Plans => format!(
                "no plan in the namespace {} has a credential for {site}. Check --site and -n",
                namespaces.join(" or ")
            ),
        }
    }
}

/// The places on the hub that hold tokens of one ServiceAccount of the site.
pub struct Credentials {
    pub holder: Holder,
    account_namespace: String,
    account_name: String,
    pub slots: Vec<Slot>,
    /// The namespaces that were not named, and whose plans have such a token too.
    pub other_namespaces: BTreeSet<String>,
}

impl Credentials {
    fn new(holder: Holder, account: Account<'_>, slots: Vec<Slot>) -> Self {
        Self {
            holder,
            account_namespace: account.namespace.into(),
            account_name: account.name.into(),
            slots,
            other_namespaces: BTreeSet::new(),
        }
    }

    pub fn account(&self) -> Account<'_> {
        Account {
            namespace: &self.account_namespace,
            name: &self.account_name,
        }
    }
}

/// `namespaces` are those of the plans. A component that is not installed has none.
pub async fn credentials(
    holder: Holder,
    hub: &Site,
    site: &Site,
    namespaces: &[String],
) -> anyhow::Result<Vec<Credentials>> {
    match holder {
        Holder::SiteRecovery => of_zones(hub, site).await,
        Holder::Testudo => {
            let slots = of_engine(Component::Testudo, "clusters", "clusterUID", hub, site).await?;
            Ok(vec![Credentials::new(holder, TESTUDO_ACCOUNT, slots)])
        }
        Holder::Ramen => {
            let slots = of_engine(Component::Ramen, "drclusters", "clusterID", hub, site).await?;
            if slots.is_empty() {
                return Ok(Vec::new());
            }
            let on_site = operator(site, RAMEN_SITE).await?;
            let account = Account {
                namespace: on_site.as_ref().map_or(RAMEN_SITE.namespace, namespace),
                name: RAMEN_ACCOUNT,
            };
            Ok(vec![Credentials::new(holder, account, slots)])
        }
        Holder::Plans => Ok(vec![of_plans(hub, site, namespaces).await?]),
    }
}

async fn objects(hub: &Site, component: Component, plural: &str) -> kube::Result<Vec<Value>> {
    let path = format!("/apis/{}/{plural}", component.package().api);
    let found = rest::found(rest::list(&hub.cluster.client, &path).await)?;
    Ok(found.unwrap_or_default())
}

async fn operator(on: &Site, package: Package) -> anyhow::Result<Option<Value>> {
    let path = format!("/apis/apps/v1/deployments?{}", package.query());
    let all = rest::list(&on.cluster.client, &path).await;
    let mut all = all.map_err(|error| on.cluster.failed(error))?;
    anyhow::ensure!(
        all.len() <= 1,
        "expected one Deployment of {} on {}, found {}",
        package.chart,
        on.cluster.name,
        all.len()
    );
    Ok(all.pop())
}

/// The slots with the site's identity or name. A name with another identity stays, to be refused, unless another slot has
/// both: two zones may each have a cluster `east`.
fn of_site(mut slots: Vec<Slot>, site: &str, uid: &str) -> Vec<Slot> {
    let is_known = slots.iter().any(|it| it.cluster == site && it.uid == uid);
    slots.retain(|it| it.uid == uid || (it.cluster == site && !is_known));
    slots
}

async fn of_zones(hub: &Site, site: &Site) -> anyhow::Result<Vec<Credentials>> {
    let mut slots = Vec::new();
    for zone in objects(hub, Component::SiteRecovery, "protectionzones").await? {
        for (cluster, source) in credentials::of_sites(&zone) {
            let probe = items(&zone["status"]["clusters"]).find(|it| it["name"] == cluster);
            slots.push(Slot {
                source,
                owner: zone.clone(),
                cluster: cluster.into(),
                uid: probe.map_or("", |it| text(&it["clusterUID"])).into(),
            });
        }
    }
    let mut all = Vec::new();
    for slot in of_site(slots, &site.place.name, &site.cluster.uid().await?) {
        let stored = stored(hub, &slot.source).await?.and_then(|it| it.account());
        let account = Account {
            name: (stored.as_deref()).map_or(ZONE_ACCOUNT.name, stand_in::original_of),
            ..ZONE_ACCOUNT
        };
        all.push(Credentials::new(Holder::SiteRecovery, account, vec![slot]));
    }
    Ok(all)
}

/// Of Testudo or Ramen. `uid_field` is where the status of their objects has a cluster's identity.
async fn of_engine(
    engine: Component,
    plural: &str,
    uid_field: &str,
    hub: &Site,
    site: &Site,
) -> anyhow::Result<Vec<Slot>> {
    let operator = operator(hub, engine.package()).await?;
    let mut slots = Vec::new();
    for owner in objects(hub, engine, plural).await? {
        if let Some(source) = credentials::of_cluster(engine, &owner, operator.as_ref()) {
            slots.push(Slot {
                source,
                cluster: name(&owner).into(),
                uid: text(&owner["status"][uid_field]).into(),
                owner,
            });
        }
    }
    let mut slots = of_site(slots, &site.place.name, &site.cluster.uid().await?);
    if slots.is_empty()
        && let Some(operator) = &operator
    {
        slots.extend(as_installed(engine, namespace(operator), hub, site).await?);
    }
    Ok(slots)
}

/// Slots are only in the namespaces that the administrator names: a plan elsewhere must not get a token by asking for one.
async fn of_plans(hub: &Site, site: &Site, namespaces: &[String]) -> anyhow::Result<Credentials> {
    let mut found = Credentials::new(Holder::Plans, PLANS_ACCOUNT, Vec::new());
    let mut seen = BTreeSet::new();
    for plan in objects(hub, Component::Plans, "recoveryplans").await? {
        let home = namespace(&plan).to_owned();
        for (cluster, source) in credentials::of_sites(&plan) {
            let is_named = namespaces.contains(&home);
            if !seen.insert((source.clone(), cluster.to_owned())) {
                continue;
            }
            let has_name = cluster == site.place.name;
            let stored = stored(hub, &source).await?;
            let has_token = stored.is_some_and(|it| {
                let is_own = stand_in::is_token_of(&it, PLANS_ACCOUNT);
                is_own && (has_name || has_address(&it, site))
            });
            if !is_named && has_token {
                found.other_namespaces.insert(home.clone());
            } else if is_named && (has_name || has_token) {
                found.slots.push(Slot {
                    source,
                    owner: plan.clone(),
                    cluster: cluster.into(),
                    uid: String::new(),
                });
            }
        }
    }
    for home in namespaces {
        let installed = as_installed(Component::Plans, home, hub, site).await?;
        found.slots.extend(installed);
    }
    let mut sources = BTreeSet::new();
    found.slots.retain(|it| sources.insert(it.source.clone()));
    Ok(found)
}

/// The Secret that `install` has stored, which no object may name yet.
async fn as_installed(
    component: Component,
    home: &str,
    hub: &Site,
    site: &Site,
) -> anyhow::Result<Option<Slot>> {
    let reference = json!({ "name": secret_name(component, &site.place.name) });
    let source = Source::secret(home, &reference);
    Ok(stored(hub, &source).await?.map(|_| Slot {
        source,
        owner: Value::Null,
        cluster: site.place.name.clone(),
        uid: String::new(),
    }))
}

async fn stored(hub: &Site, source: &Source) -> kube::Result<Option<Kubeconfig>> {
    let Some(path) = source.path() else {
        return Ok(None);
    };
    let secret = rest::get_opt(&hub.cluster.client, &path).await?;
    Ok(secret.and_then(|it| source.kubeconfig(&it).ok().map(Kubeconfig)))
}

fn has_address(stored: &Kubeconfig, site: &Site) -> bool {
    let config = Stored::parse(&stored.0)
        .ok()
        .and_then(|it| it.config().ok());
    config.is_some_and(|it| it.cluster_url == site.cluster.config.cluster_url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_is_found_by_its_identity_and_a_wrong_context_is_left_to_be_refused() {
        let found = |known: &[(&str, &str)]| {
            let slots = known.iter().map(|(cluster, uid)| Slot {
                source: Source::Inline(Vec::new()),
                owner: Value::Null,
                cluster: (*cluster).into(),
                uid: (*uid).into(),
            });
            let slots = of_site(slots.collect(), "east", "1");
            Vec::from_iter(slots.iter().map(|it| format!("{} {}", it.cluster, it.uid)))
        };
        assert_eq!(found(&[("east", "1"), ("east", "2")]), ["east 1"]);
        assert_eq!(found(&[("prod", "1"), ("west", "2")]), ["prod 1"]);
        assert_eq!(found(&[("east", "2"), ("west", "1")]), ["east 2", "west 1"]);
    }
}
