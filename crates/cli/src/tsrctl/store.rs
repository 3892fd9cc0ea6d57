//! The credentials of one zone as the hub holds them, whether or not the zone exists yet.

use std::collections::BTreeSet;

use farshore_common::meta;
use farshore_site_recovery_api::meta::KUBECONFIG_KEY;
use farshore_site_recovery_api::zone_settings::gates::HUB_ON_SITE;
use farshore_site_recovery_api::{ProtectionZone, names};
use farshore_site_recovery_core::zone::permissions::Permission;
use farshore_workloads::board::probe_of;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use serde_json::json;

use super::kubeconfig::Kubeconfig;
use super::probe;
use super::source::AS_ADMINISTRATOR;
use crate::cluster::{Cluster, name};
use crate::exit::Exit;
use crate::rest;

/// Label of a kubeconfig Secret: the name of its cluster.
pub const CLUSTER: &str = "siterecovery.trilio.io/cluster";
/// Annotation of a kubeconfig Secret: the UID of its cluster's namespace kube-system.
pub const CLUSTER_UID: &str = "siterecovery.trilio.io/cluster-uid";
/// Annotation of a kubeconfig Secret during a rotation: the Secrets that replaced tokens are bound to, with commas.
pub const TO_REVOKE: &str = "siterecovery.trilio.io/to-revoke";

#[derive(clap::Args)]
pub struct ZoneOptions {
    /// Name of the zone
    #[arg(short, long, value_parser = name)]
    pub zone: String,
    /// Namespace of the zone on the hub [default: dr-ZONE]
    #[arg(short, long, value_parser = name)]
    namespace: Option<String>,
    /// Accept a hub that is one of the zone's clusters, before the zone exists
    #[arg(long)]
    hub_on_site: bool,
}

pub struct Store {
    pub namespace: String,
    pub hub: Cluster,
    /// Path of the namespace's Secrets.
    pub secrets: String,
    pub zone: Option<ProtectionZone>,
    labelled: Vec<Secret>,
    /// Whether the hub may be one of the zone's clusters.
    hub_on_site: bool,
}

/// Where the credential of one cluster belongs, and what is there.
pub struct Slot {
    pub name: String,
    pub key: String,
    pub secret: Option<Secret>,
}

impl Slot {
    pub fn kubeconfig(&self) -> Kubeconfig {
        let data = self
            .secret
            .as_ref()
            .and_then(|s| s.data.as_ref()?.get(&self.key));
        Kubeconfig(data.map(|bytes| bytes.0.clone()).unwrap_or_default())
    }

    /// What a rotation that was interrupted has left to revoke. Never the token in use, which somebody may have put
    /// back by hand.
    pub fn left_over(&self) -> Vec<String> {
        let in_use = self.kubeconfig().bound_to();
        let noted = self
            .secret
            .iter()
            .filter_map(|s| s.annotations().get(TO_REVOKE));
        noted
            .flat_map(|all| all.split(','))
            .filter_map(|one| name(one).ok())
            .filter(|one| Some(one) != in_use.as_ref())
            .collect()
    }

    /// The Secrets that all its tokens are bound to, the one in use last.
    pub fn tokens(&self) -> Vec<String> {
        self.left_over()
            .into_iter()
            .chain(self.kubeconfig().bound_to())
            .collect()
    }
}

impl ZoneOptions {
    /// For a zone that exists.
    pub fn existing(namespace: &str, zone: &str) -> Self {
        Self {
            zone: zone.into(),
            namespace: Some(namespace.into()),
            hub_on_site: false,
        }
    }

    pub async fn open(&self, hub: &Cluster) -> anyhow::Result<Store> {
        let namespace = self
            .namespace
            .clone()
            .unwrap_or_else(|| names::zone_namespace(&self.zone));
        let secrets = rest::collection::<Secret>(&namespace);
        // A list tells a cluster that is no hub from a hub without the zone.
        let zones = rest::collection::<ProtectionZone>(&namespace);
        let found: Vec<ProtectionZone> = rest::list_as(&hub.client, &zones).await?;
        let zone = meta::named(&found, &self.zone).cloned();
        if let (None, Some(other)) = (&zone, found.first()) {
            return Err(Exit::Usage.because(format!(
                "namespace {namespace} belongs to zone {}. Correct --zone",
                other.name_any()
            )));
        }

        let hub_on_site = self.hub_on_site || zone.iter().any(|it| it.has_gate(HUB_ON_SITE));
        // A cluster that a zone has claimed has the kinds of a hub too.
        let is_claimed = async { matches!(probe::claim(hub).await, Ok(zone) if !zone.is_empty()) };
        if zone.is_none() && !hub_on_site && is_claimed.await {
            anyhow::bail!(
                "{} is a workload cluster, not the hub. Select the hub with --context",
                hub.server()
            );
        }
        let labelled = format!("{secrets}?labelSelector={CLUSTER}");
        let labelled = rest::list_as(&hub.client, &labelled).await?;
        Ok(Store {
            namespace,
            hub: hub.clone(),
            secrets,
            zone,
            labelled,
            hub_on_site,
        })
    }
}

impl Store {
    pub fn path(&self, slot: &Slot) -> String {
        format!("{}/{}", self.secrets, slot.name)
    }

    /// The zone as it is now.
    pub async fn read_zone(&self, name: &str) -> kube::Result<ProtectionZone> {
        let path = rest::path::<ProtectionZone>(&self.namespace, name);
        rest::typed(rest::get(&self.hub.client, &path).await?)
    }

    /// The clusters that the zone names or that have a credential.
    pub fn clusters(&self) -> BTreeSet<String> {
        let named = self
            .zone
            .iter()
            .flat_map(|zone| &zone.spec.clusters)
            .map(|c| &c.name);
        named
            .chain(self.labelled.iter().filter_map(|s| s.labels().get(CLUSTER)))
            .cloned()
            .collect()
    }

    fn made_for(&self, cluster: &str) -> Option<&Secret> {
        self.labelled
            .iter()
            .find(|s| s.labels().get(CLUSTER).is_some_and(|c| c == cluster))
    }

    /// The zone, if it uses this Secret.
    pub fn user_of(&self, slot: &Slot) -> Option<&ProtectionZone> {
        self.zone.as_ref().filter(|zone| {
            zone.spec
                .clusters
                .iter()
                .any(|c| c.kubeconfig_secret_ref.name == slot.name)
        })
    }

    /// The Secret that the zone names, else the one made for the cluster, else the one `wished` or of the usual name.
    pub async fn slot(&self, cluster: &str, requested: Option<&String>) -> anyhow::Result<Slot> {
        let named = self.zone.as_ref().and_then(|zone| zone.cluster(cluster));
        let named = named.map(|c| &c.kubeconfig_secret_ref);
        let name = named
            .map(|r| r.name.clone())
            .or(self.made_for(cluster).map(ResourceExt::name_any))
            .or(requested.cloned())
            .unwrap_or_else(|| format!("{cluster}-kubeconfig"));
        Ok(Slot {
            secret: rest::find(&self.hub.client, &format!("{}/{name}", self.secrets)).await?,
            key: named.map_or(KUBECONFIG_KEY.into(), |r| r.key.clone()),
            name,
        })
    }

    /// The Secret of a slot, or the error that says how to make it.
    pub fn existing<'a>(&self, slot: &'a Slot) -> anyhow::Result<&'a Secret> {
        slot.secret.as_ref().ok_or_else(|| {
            anyhow::anyhow!("Secret {} not found in {}. Check --zone and --cluster, or create it with `tsrctl zone-credential create`", slot.name, self.namespace)
        })
    }

    fn uid(&self, cluster: &str) -> Option<&String> {
        let seen = self.zone.as_ref().and_then(|zone| probe_of(zone, cluster));
        let seen = seen.and_then(|c| c.cluster_uid.as_ref());
        seen.or_else(|| self.made_for(cluster)?.annotations().get(CLUSTER_UID))
    }

    /// Refuses a server whose identity `uid` is not that of the cluster with this name.
    pub fn recognize(&self, cluster: &str, server: &str, uid: &String) -> anyhow::Result<()> {
        let other = self
            .clusters()
            .into_iter()
            .find(|c| c != cluster && self.uid(c) == Some(uid));
        let is = match (self.uid(cluster), other) {
            (Some(known), _) if known == uid => return Ok(()),
            (None, None) => return Ok(()),
            (_, Some(other)) => format!("cluster {other}"),
            (Some(_), None) => "another cluster".into(),
        };
        Err(Exit::Refused.because(format!("{server} is {is}, not cluster {cluster}")))
    }

    /// The identity of the cluster that is about to be changed, if it is the right one.
    pub async fn confirm(&self, cluster: &str, source: &Cluster) -> anyhow::Result<String> {
        let uid = source.uid().await?;
        // Who administers one zone may not be allowed to ask the hub who it is.
        let known = if !self.hub_on_site
            && self.uid(cluster) != Some(&uid)
            && self.hub.uid().await.is_ok_and(|hub| hub == uid)
        {
            Err(Exit::Refused.because(format!(
                "{} is the hub, not cluster {cluster}",
                source.server()
            )))
        } else {
            self.recognize(cluster, &source.server(), &uid)
        };
        known.map_err(|e| crate::exit::advise(&e, AS_ADMINISTRATOR))?;
        Ok(uid)
    }

    /// Refuses early who could not finish on the hub what they begin on the workload cluster.
    pub async fn may(&self, verb: &str, slot: &Slot) -> anyhow::Result<()> {
        let (hub, permission) = (&self.hub, Permission::new("", "secrets", verb));
        let secret = (&*self.namespace, &*slot.name);
        if rest::allowed(&hub.client, None, json!(permission), secret).await? {
            return Ok(());
        }
        Err(Exit::Refused.because(format!("you lack the permission to {permission} in namespace {}. Ask an administrator of the hub for it, or use another context", self.namespace)))
    }
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
    use k8s_openapi::ByteString;

    use super::*;
    use crate::tsrctl::kubeconfig::NAMESPACE;

    #[test]
    fn a_token_that_was_put_back_by_hand_is_not_left_to_revoke() {
        let claims = json!({
            "sub": format!("system:serviceaccount:{NAMESPACE}:a"),
            "kubernetes.io": { "namespace": NAMESPACE, "secret": { "name": "old" } },
        });
        let token = format!(
            "e30.{}.x",
            BASE64_URL_SAFE_NO_PAD.encode(claims.to_string())
        );
        let stored = Kubeconfig::new(&json!({ "server": "https://east" }), &token);
        let secret = json!({
            "metadata": { "annotations": { TO_REVOKE: "old,older" } },
            "data": { KUBECONFIG_KEY: ByteString(stored.0) },
        });
        let slot = Slot {
            name: "east".into(),
            key: KUBECONFIG_KEY.into(),
            secret: serde_json::from_value(secret).unwrap(),
        };
        assert_eq!(slot.left_over(), ["older"]);
        assert_eq!(slot.tokens(), ["older", "old"]);
    }
}
