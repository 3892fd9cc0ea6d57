//! Site Recovery's zone of two sites: their permissions, their credentials and the ProtectionZone.

use std::time::Duration;

use farshore_api::conditions::zone::{MODULE_MISSING, READY};
use farshore_api::meta::KUBECONFIG_KEY;
use farshore_api::{ProtectionZone, names};
use farshore_common::object::{items, text};
use serde_json::{Value, json};

use crate::exit::Exit;
use crate::install::rollout::condition;
use crate::install::site::Site;
use crate::tsrctl::{Credential, account, probe, store_credential};
use crate::wait::{self, Progress, line};
use crate::{install, rest};

/// A zone that can be created, or that exists with these sites.
pub struct Zone<'a> {
    name: &'a str,
    hub: &'a Site,
    /// Each with its identity.
    sites: Vec<(&'a Site, String)>,
    /// The stored zone, or else its manifest.
    object: Value,
    exists: bool,
}

impl<'a> Zone<'a> {
    /// Only reads.
    pub async fn plan(name: &'a str, hub: &'a Site, sites: &'a [Site]) -> anyhow::Result<Self> {
        let home = names::zone_namespace(name);
        let path = rest::path::<ProtectionZone>(&home, name);
        let stored = rest::found(rest::get(&hub.cluster.client, &path).await)?;
        let mut known = Vec::new();
        for site in sites {
            let uid = rest::identity(&site.cluster.client);
            let read = futures::try_join!(uid, probe::claim(&site.cluster));
            let (uid, claim) = read.map_err(|error| site.cluster.failed(error))?;
            if let Some(why) = conflict(name, stored.as_ref(), &site.place.name, &uid, &claim) {
                return Err(Exit::Refused.because(format!("nothing was changed: {why}")));
            }
            known.push((site, uid));
        }
        let clusters = Vec::from_iter(sites.iter().map(|site| {
            let secret = format!("{}-kubeconfig", site.place.name);
            json!({ "name": site.place.name, "kubeconfigSecretRef": { "name": secret } })
        }));
        Ok(Self {
            name,
            hub,
            sites: known,
            exists: stored.is_some(),
            object: stored.unwrap_or_else(|| {
                json!({
                    "apiVersion": format!("{}/v1alpha1", farshore_api::GROUP), "kind": "ProtectionZone",
                    "metadata": { "name": name, "namespace": home }, "spec": { "clusters": clusters },
                })
            }),
        })
    }

    pub fn json(&self) -> Value {
        json!({ "name": self.name, "result": if self.exists { "unchanged" } else { "created" } })
    }

    pub fn outcome(&self) -> String {
        let verb = if self.exists { "unchanged" } else { "created" };
        let sites = Vec::from_iter(self.sites.iter().map(|(site, _)| site.place.name.as_str()));
        format!("zone {} of {} {verb}", self.name, sites.join(" and "))
    }

    /// Comes before the controller's upgrade, because a new version may need more permissions.
    pub async fn grant(&self) -> anyhow::Result<()> {
        for (site, _) in &self.sites {
            account::grant(&site.cluster, account::DEFAULT).await?;
        }
        Ok(())
    }

    /// A credential that exists is kept.
    pub async fn create(&self) -> anyhow::Result<()> {
        let hub = &self.hub.cluster;
        install::namespace(hub, &names::zone_namespace(self.name)).await?;
        for (site, uid) in &self.sites {
            let secret = &named(&self.object["spec"], &site.place.name)["kubeconfigSecretRef"];
            let credential = Credential {
                zone: self.name,
                cluster: &site.place.name,
                uid,
                secret: text(&secret["name"]),
                key: secret["key"].as_str().unwrap_or(KUBECONFIG_KEY),
            };
            store_credential(hub, &site.cluster, None, &credential).await?;
        }
        if !self.exists {
            rest::create_manifest(&hub.client, &self.object).await?;
        }
        Ok(())
    }

    pub async fn await_ready(&self, timeout: Duration) -> anyhow::Result<()> {
        let (hub, title) = (&self.hub.cluster, format!("zone {}", self.name));
        let next = format!(
            "The zone's installation continues. Run: {}",
            self.hub.place.command("check")
        );
        wait::until(hub, timeout, &next, async || {
            let zone = rest::get(&hub.client, &rest::path_of(&self.object)).await?;
            let (ready, phase) = (condition(&zone, READY), zone["status"]["phase"].as_str());
            let why = text(&ready["message"]);
            if phase == Some("Failed") || ready["reason"] == MODULE_MISSING {
                anyhow::bail!("{title} is not ready: {why}");
            }
            let is_ready = ready["status"] == "True";
            let why = (!is_ready).then(|| why.to_owned());
            Ok(Progress {
                end: is_ready.then_some(()),
                lines: vec![line(&title, phase.unwrap_or("Pending"), why)],
            })
        })
        .await
    }
}

/// The entry of a cluster in a zone's spec or status.
fn named<'a>(part: &'a Value, cluster: &str) -> &'a Value {
    let found = items(&part["clusters"]).find(|it| it["name"] == cluster);
    found.unwrap_or(&Value::Null)
}

/// Why the cluster with this identity and claim cannot be the zone's cluster of this name.
fn conflict(
    zone: &str,
    stored: Option<&Value>,
    site: &str,
    uid: &str,
    claim: &str,
) -> Option<String> {
    let Some(stored) = stored else {
        return (!claim.is_empty()).then(|| format!(
            "cluster {site} belongs to zone {claim}. If that is on this hub, correct --zone. If its hub is lost, rebuild it. Run: kubectl dr recover --help"
        ));
    };
    let known = named(&stored["status"], site)["clusterUID"].as_str();
    if named(&stored["spec"], site).is_null() {
        Some(format!(
            "zone {zone} exists, and has no cluster {site}. Correct --site or --zone"
        ))
    } else if known.is_some_and(|known| known != uid) {
        Some(format!(
            "the context of --site {site} leads to another cluster than zone {zone} knows by that name. Write --site {site}=CONTEXT"
        ))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_must_be_unclaimed_or_the_one_that_the_zone_knows() {
        let zone = json!({"spec": {"clusters": [{"name": "east"}]}, "status": {"clusters": [{"name": "east", "clusterUID": "1"}]}});
        assert_eq!(conflict("metro", None, "east", "1", ""), None);
        assert_eq!(conflict("metro", Some(&zone), "east", "1", "metro"), None);
        for (stored, site, uid, says) in [
            (None, "east", "1", "recover"),
            (Some(&zone), "north", "1", "has no cluster north"),
            (Some(&zone), "east", "2", "another cluster"),
        ] {
            assert!(
                conflict("metro", stored, site, uid, "metro")
                    .unwrap()
                    .contains(says)
            );
        }
    }
}
