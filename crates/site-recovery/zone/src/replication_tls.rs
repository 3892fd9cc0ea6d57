//! The Secrets with the certificates for replication: read from both sites, made, and written.
//! `farshore_site_recovery_core::zone::replication_tls` decides.

use farshore_runtime::frame::ClusterClient;
use farshore_runtime::secret;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::ENCRYPTED;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_core::zone::Observed;
use farshore_site_recovery_core::zone::certificate::BACKDATED;
use farshore_site_recovery_core::zone::replication_tls::{self, Change, SECRET};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use serde_json::json;

use crate::certificate::{self, Keys, Known, Pairs, Signer};
use crate::context::Zones;
use crate::observe::Seen;
use crate::{Result, manifests};

/// Takes the next step with the data of both sites' Secrets, and returns until when both serve a valid certificate. A
/// Secret that does not exist has no data. With a seed, the keys are not secret.
///
/// # Errors
/// A clause, when no certificate can be made.
pub fn advance(
    clusters: [&str; 2],
    secrets: &mut [Secret; 2],
    seed: Option<String>,
    now: Timestamp,
) -> Result<Timestamp, String> {
    let mut known = Known::default();
    let held = secrets.each_ref().map(|secret| known.held(secret));
    let decision = replication_tls::decide([0, 1].map(|at| (clusters[at], &held[at])), now);
    let failed = |error: rcgen::Error| format!("making a certificate: {error}");
    let keys = seed.map_or(Keys::System, Keys::Seed);
    let mut signer = None;
    for (at, secret) in secrets.iter_mut().enumerate() {
        let (pairs, trusted) = match decision.changes[at] {
            Change::Switch => {
                let bundle = held[at].bundle.iter().map(|it| it.id.clone());
                (Pairs::NextServed, bundle.collect())
            }
            change @ (Change::Stage | Change::Issue) => {
                let signer = match &mut signer {
                    Some(signer) => signer,
                    none => {
                        let from = (now - BACKDATED).as_second();
                        none.insert(Signer::new("replication", &keys, from).map_err(failed)?)
                    }
                };
                let key = keys.key(&format!("site {at}")).map_err(failed)?;
                // Either side of a DRBD connection may be the server.
                let pair = signer.sign(&[clusters[at].into()], &[ServerAuth, ClientAuth], &key);
                let pair = pair.map_err(failed)?;
                let trusted = known.with(&pair, decision.trusted.clone());
                match change {
                    Change::Stage => (Pairs::Next(pair), trusted),
                    _ => (Pairs::Served(pair), trusted),
                }
            }
            _ => continue,
        };
        secret.data = Some(pairs.data(Some(&*secret), known.pem(&trusted)));
    }
    let served = secrets.iter().filter_map(|it| known.held(it).served);
    let until = served.map(|leaf| leaf.until).min();
    until.ok_or_else(|| "the new certificates cannot be read".into())
}

impl Zones {
    /// A new zone has no policy yet. A VM keeps TLS after its policy has turned it off, until its switch can begin.
    pub(crate) async fn uses_tls(&self, observed: &Observed) -> Result<bool> {
        let policies = &observed.policies;
        if policies.is_empty() || policies.values().any(|spec| spec["tls"] != false) {
            return Ok(true);
        }
        if !replication_tls::was_used(&observed.zone) {
            return Ok(false);
        }
        // The cache has no conditions.
        let namespace = observed.zone.namespace().unwrap_or_default();
        let requests = self.live().own::<ProtectionRequest>(&namespace).unwatched();
        let requests = requests.list_if_served("").await?;
        Ok(requests.iter().any(|it| it.condition(ENCRYPTED).is_some()))
    }

    /// Issues, renews or removes the certificates. `held` are the clusters that this hub may write to.
    pub(crate) async fn keep_replication_certificates(
        &self,
        seen: &Seen,
        held: &[&str],
    ) -> Option<Result<Timestamp, String>> {
        let zone = &seen.observed.zone;
        let sites = held
            .iter()
            .filter_map(|it| Some((*it, seen.clients.get(*it)?)));
        let sites = Vec::from_iter(sites);
        if seen.observed.uses_tls {
            return Some(self.renew(&zone.name_any(), sites.try_into().ok()?).await);
        }
        if replication_tls::was_used(zone) {
            for (cluster, client) in sites {
                if let Err(error) = remove(client, &zone.name_any()).await {
                    tracing::warn!(cluster, %error, "cannot delete the unused Secret {SECRET}");
                }
            }
        }
        None
    }

    async fn renew(
        &self,
        zone: &str,
        sites: [(&str, &ClusterClient); 2],
    ) -> Result<Timestamp, String> {
        let clusters = sites.map(|(cluster, _)| cluster);
        let stores = sites.map(|(_, client)| client.objects::<Secret>(WORKLOAD_NAMESPACE));
        let failed = |at: usize| move |error| format!("cluster {}: {error}", clusters[at]);
        let live = [
            stores[0].get(SECRET).await.map_err(failed(0))?,
            stores[1].get(SECRET).await.map_err(failed(1))?,
        ];
        let (clock, now) = (&self.process().clock, self.now());
        let label = format!("{zone} {SECRET} {now}");
        let seed = clock.is_virtual().then(|| secret::generate(clock, &label));
        let seed = seed.transpose().map_err(|error| error.to_string())?;
        let mut secrets = live.clone().map(Option::unwrap_or_default);
        let until = advance(clusters, &mut secrets, seed, now)?;
        for (at, secret) in secrets.into_iter().enumerate() {
            let live = live[at].as_ref();
            if live.map(|it| &it.data) != Some(&secret.data) {
                let data = secret.data.unwrap_or_default();
                let written = certificate::write(&stores[at], SECRET, live, zone, data).await;
                written.map_err(failed(at))?;
            }
        }
        Ok(until)
    }
}

/// Removes a site's certificate, if it is this zone's.
pub(crate) async fn remove(client: &ClusterClient, zone: &str) -> Result<()> {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": { "name": SECRET, "namespace": WORKLOAD_NAMESPACE },
    });
    manifests::uninstall(client, &[secret], zone).await
}
