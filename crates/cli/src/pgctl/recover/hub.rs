//! The steps of `pgctl recover`. Each leaves what exists as it is.

use std::time::Duration;

use farshore_api::conditions::zone::{CLUSTERS_VALIDATED, MANAGER_DEPLOYED, READY};
use farshore_api::meta::{KUBECONFIG_KEY, WORKLOAD_NAMESPACE};
use farshore_api::protection_request::ProtectionPhase;
use farshore_api::zone_settings::annotations::TAKE_OVER;
use farshore_api::zone_settings::gates::HUB_ON_SITE;
use farshore_api::{
    ProtectionGroup, ProtectionRequest, ProtectionZone, conditions::request, names,
};
use farshore_chart::{PROTECTIONZONE_CONTROLLER, Release};
use farshore_common::conditions;
use farshore_common::object::{annotation, items, name, text};
use farshore_site_recovery_core::group::hub::GROUP_UID;
use farshore_site_recovery_core::group::is_mirror;
use farshore_site_recovery_core::recovery::Rebuilt;
use farshore_site_recovery_core::zone::hand_over::Confirmation;
use farshore_site_recovery_core::zone::{self, Claim};
use futures::{StreamExt, TryStreamExt, stream};
use kube::ResourceExt;
use serde_json::{Value, json};

use super::restore;
use super::site::Site;
use crate::exit::Exit;
use crate::pgctl::session::{Hub, unmet};
use crate::tsrctl::{Credential, store_credential};
use crate::wait::{self, Progress, line};
use crate::{install, rest};

/// Where the controller is installed if the hub has none.
const CONTROLLER: (&str, &str) = ("site-recovery", "site-recovery-system");
/// Objects that are created at the same time.
const AT_ONCE: usize = 16;

pub struct NewHub<'a> {
    pub hub: &'a Hub,
    pub rebuilt: &'a Rebuilt,
    pub sites: &'a [Site],
    pub timeout: Duration,
}

/// Sets the zone's feature gate for a hub on one of its sites.
pub fn set_host(rebuilt: &mut Rebuilt, is_site: bool) {
    if is_site {
        rebuilt.zone["spec"]["featureGates"][HUB_ON_SITE] = true.into();
    }
}

/// Refuses a hub that has the zone's requests if a later hub has claimed a site since.
pub async fn refuse_earlier(hub: &Hub, rebuilt: &Rebuilt, sites: &[Site]) -> anyhow::Result<()> {
    let (client, namespace) = (&hub.cluster.client, names::zone_namespace(&rebuilt.name));
    let requests = rest::collection::<ProtectionRequest>(&namespace);
    if restore::list(&hub.cluster, &requests).await?.is_empty() {
        return Ok(());
    }
    let own = rest::get(client, &format!("{}/{namespace}", rest::NAMESPACES)).await?;
    let zone = rest::get_opt(client, &rest::path_of(&rebuilt.zone)).await?;
    let confirmed = Confirmation::parse(annotation(&zone.unwrap_or_default(), TAKE_OVER));
    let (mut held, mut foreign) = (confirmed.map(|it| it.epoch.saturating_add(1)), None);
    for site in sites {
        let epoch = Some(site.found.record.epoch);
        match zone::claim(&site.claim, false, text(&own["metadata"]["uid"])) {
            Claim::Foreign { .. } => foreign = foreign.max(epoch),
            Claim::Held => held = held.max(epoch),
            Claim::Free | Claim::Terminating => {}
        }
    }
    match foreign > held {
        true => Err(restore::earlier_hub(
            "Site Recovery",
            "rebuild-the-hub-from-a-site",
        )),
        false => Ok(()),
    }
}

impl NewHub<'_> {
    pub async fn build(&self, is_site: bool) -> anyhow::Result<()> {
        self.controller().await?;
        install::namespace(&self.hub.cluster, &self.namespace()).await?;
        self.pull_secrets(&self.namespace()).await?;
        self.credentials().await?;
        // Before the zone, whose controller would create the default policy with its defaults.
        self.create_all("policies", &self.rebuilt.policies).await?;
        self.zone(is_site).await?;
        if is_site {
            self.move_mirrors().await?;
        }
        self.create_all("requests", &self.rebuilt.requests).await?;
        self.await_requests().await?;
        let groups = Vec::from_iter(self.rebuilt.groups.iter().map(|g| g.manifest.clone()));
        self.create_all("groups", &groups).await?;
        self.await_groups().await
    }

    fn client(&self) -> &kube::Client {
        &self.hub.cluster.client
    }

    fn namespace(&self) -> String {
        names::zone_namespace(&self.rebuilt.name)
    }

    /// Polls until `poll` names nothing that it waits for. An empty text is a wait without a known cause.
    async fn until(
        &self,
        what: &str,
        poll: impl AsyncFn() -> anyhow::Result<Option<String>>,
    ) -> anyhow::Result<()> {
        wait::until(&self.hub.cluster, self.timeout, "", async || {
            let waits = poll().await?;
            Ok(Progress {
                end: waits.is_none().then_some(()),
                lines: vec![line(
                    what,
                    if waits.is_some() { "Waiting" } else { "Done" },
                    waits,
                )],
            })
        })
        .await
    }

    async fn controller(&self) -> anyhow::Result<()> {
        let installed =
            "/apis/apps/v1/deployments?fieldSelector=metadata.name%3Dprotectionzone-controller";
        if rest::list(self.client(), installed).await?.is_empty() {
            if self.rebuilt.controller.is_null() {
                return Err(Exit::Refused.because(format!(
                    "the hub has no zone controller, and the sites do not record its images. Install the chart {PROTECTIONZONE_CONTROLLER} first"
                )));
            }
            let release = Release {
                name: CONTROLLER.0.into(),
                namespace: CONTROLLER.1.into(),
            };
            install::namespace(&self.hub.cluster, &release.namespace).await?;
            self.pull_secrets(&release.namespace).await?;
            let values = &self.rebuilt.controller;
            install::chart(
                &self.hub.cluster,
                PROTECTIONZONE_CONTROLLER,
                &release,
                values,
            )
            .await?;
        }
        self.until("zone controller", async || {
            for kind in ["protectionzones", "drbdreplicationpolicies"] {
                let path = format!("/apis/{}/v1alpha1/{kind}?limit=1", farshore_api::GROUP);
                match rest::get(self.client(), &path).await {
                    Err(kube::Error::Api(status)) if status.code == 404 => {
                        return Ok(Some(format!(
                            "it has not installed its CRDs. Run: kubectl -n {} get pods",
                            CONTROLLER.1
                        )));
                    }
                    served => drop(served?),
                }
            }
            Ok(None)
        })
        .await
    }

    /// The site pulls from the same registry, with Secrets of the same names.
    async fn pull_secrets(&self, namespace: &str) -> anyhow::Result<()> {
        for wanted in items(&self.rebuilt.controller["imagePullSecrets"]) {
            let name = text(&wanted["name"]);
            let path = format!("{}/{WORKLOAD_NAMESPACE}/secrets/{name}", rest::NAMESPACES);
            for site in self.sites {
                let found = rest::get_opt(&site.cluster.client, &path).await;
                if let Some(secret) = found.map_err(|error| site.cluster.failed(error))? {
                    let copy = json!({
                        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name, "namespace": namespace },
                        "type": secret["type"], "data": secret["data"],
                    });
                    self.create(&copy).await?;
                }
            }
        }
        Ok(())
    }

    async fn credentials(&self) -> anyhow::Result<()> {
        for (site, cluster) in self.sites.iter().zip(&self.rebuilt.found) {
            let mut clusters = items(&self.rebuilt.zone["spec"]["clusters"]);
            let spec = clusters
                .find(|spec| spec["name"] == **cluster)
                .unwrap_or(&Value::Null);
            let secret = &spec["kubeconfigSecretRef"];
            let credential = Credential {
                zone: &self.rebuilt.name,
                cluster,
                uid: &site.uid,
                secret: text(&secret["name"]),
                key: secret["key"].as_str().unwrap_or(KUBECONFIG_KEY),
            };
            store_credential(
                &self.hub.cluster,
                &site.cluster,
                site.file.as_deref(),
                &credential,
            )
            .await?;
        }
        Ok(())
    }

    /// Creates the zone, confirms the hand-over, and waits for the manager.
    async fn zone(&self, is_site: bool) -> anyhow::Result<()> {
        let zone = &self.rebuilt.name;
        let own = rest::get(
            self.client(),
            &format!("{}/{}", rest::NAMESPACES, self.namespace()),
        )
        .await?;
        let claim = |site: &Site| zone::claim(&site.claim, false, text(&own["metadata"]["uid"]));
        let claims = Vec::from_iter(
            self.sites
                .iter()
                .map(|site| (claim(site), &site.found.record)),
        );
        let mut needed =
            Confirmation::needed(zone, claims.iter().map(|(claim, record)| (claim, *record)));
        if needed.is_none()
            && claims
                .iter()
                .any(|(claim, _)| matches!(claim, Claim::Foreign { .. }))
        {
            return Err(Exit::Refused.because(
                "the sites are claimed by two different hubs. Recover from the site with the newer claim alone, then take the other over with `pgctl zone take-over`",
            ));
        }
        let mut change = json!({});
        if let Some(needed) = &mut needed {
            needed.without.clone_from(&self.rebuilt.lost);
            change["metadata"]["annotations"][TAKE_OVER] = needed.to_string().into();
        }
        if is_site {
            change["spec"]["featureGates"][HUB_ON_SITE] = true.into();
        }
        let manifest = farshore_chart::merged(&self.rebuilt.zone, &change);
        let path = rest::path_of(&manifest);
        if !self.create(&manifest).await? {
            rest::patch(self.client(), &path, &change).await?;
        }
        self.until(&format!("protectionzone/{zone}"), async || {
            let zone: ProtectionZone = rest::typed(rest::get(self.client(), &path).await?)?;
            let status = zone.status.unwrap_or_default();
            let is_held = |name: &String| {
                status
                    .clusters
                    .iter()
                    .any(|c| c.name == *name && c.lease_held)
            };
            let all = &status.conditions;
            let is_up = [CLUSTERS_VALIDATED, MANAGER_DEPLOYED]
                .iter()
                .all(|type_| conditions::is_true(all, type_));
            let why = unmet(all, CLUSTERS_VALIDATED)
                .or(unmet(all, MANAGER_DEPLOYED))
                .or(unmet(all, READY));
            Ok(
                (!is_up || !self.rebuilt.found.iter().all(is_held))
                    .then(|| why.unwrap_or_default()),
            )
        })
        .await
    }

    /// Makes room for the hub's groups, which have the names of the mirrors. A mirror starts or stops nothing by being
    /// copied or deleted.
    async fn move_mirrors(&self) -> anyhow::Result<()> {
        let listed = rest::list(
            self.client(),
            &rest::collection::<ProtectionGroup>(&self.namespace()),
        )
        .await?;
        let groups: Vec<ProtectionGroup> = rest::all_typed(listed)?;
        for old in groups.iter().filter(|group| is_mirror(group)) {
            let mut new = ProtectionGroup::new(&old.name_any(), old.spec.clone());
            new.metadata.namespace = Some(WORKLOAD_NAMESPACE.into());
            new.labels_mut().clone_from(old.labels());
            new.annotations_mut().clone_from(old.annotations());
            // Release 0.1.0 wrote none; with it the new group adopts the mirror only if that changes nothing.
            new.annotations_mut()
                .entry(GROUP_UID.into())
                .or_insert_with(|| "unknown".into());
            self.create(&json!(new)).await?;
            let path = rest::path::<ProtectionGroup>(&self.namespace(), &old.name_any());
            rest::delete(self.client(), &path, Some(json!({ "uid": old.uid() }))).await?;
        }
        Ok(())
    }

    /// Returns false if it exists.
    async fn create(&self, manifest: &Value) -> kube::Result<bool> {
        let path = rest::collection_of(manifest) + "?fieldManager=pgctl";
        match rest::create(self.client(), &path, manifest).await {
            Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => Ok(false),
            created => created.map(|_| true),
        }
    }

    /// A webhook that has just started may not be reachable yet, which the wait tries again.
    async fn create_all(&self, what: &str, manifests: &[Value]) -> anyhow::Result<()> {
        let Some(first) = manifests.first() else {
            return Ok(());
        };
        self.until(what, async || {
            let existing = rest::list(self.client(), &rest::collection_of(first)).await?;
            let missing = manifests
                .iter()
                .filter(|m| existing.iter().all(|e| name(e) != name(m)));
            let missing = Vec::from_iter(missing);
            // Few enough for the timeout of one poll.
            let creations = Vec::from_iter(
                missing
                    .iter()
                    .take(8 * AT_ONCE)
                    .map(|manifest| self.create(manifest)),
            );
            let left = missing.len() - creations.len();
            let created = stream::iter(creations)
                .buffered(AT_ONCE)
                .try_collect::<Vec<bool>>();
            match created.await {
                Err(kube::Error::Api(status)) if status.code >= 500 => Ok(Some(status.message)),
                created => Ok(created
                    .map(|_| (left > 0).then(|| format!("{left} are still to be created")))?),
            }
        })
        .await
    }

    /// A request that has failed is reported by its group, and must not hold up the others.
    async fn await_requests(&self) -> anyhow::Result<()> {
        self.until("replicas", async || {
            let path = rest::collection::<ProtectionRequest>(&self.namespace());
            let requests: Vec<ProtectionRequest> =
                rest::all_typed(rest::list(self.client(), &path).await?)?;
            let waits = |found: &ProtectionRequest| {
                let status = found.status.clone().unwrap_or_default();
                let is_new = matches!(
                    status.phase,
                    None | Some(ProtectionPhase::Pending | ProtectionPhase::Validating)
                );
                let validated = conditions::get(&status.conditions, request::VALIDATED);
                let is_stuck = validated.is_some_and(|c| c.reason == request::CLUSTER_UNREACHABLE);
                let why = validated.map_or("", |c| &c.message);
                (is_new && !is_stuck)
                    .then(|| format!("ProtectionRequest {}: {why}", found.name_any()))
            };
            Ok(requests.iter().find_map(waits))
        })
        .await
    }

    async fn await_groups(&self) -> anyhow::Result<()> {
        self.until("mirrors", async || {
            let groups = rest::list(
                self.client(),
                &rest::collection::<ProtectionGroup>(&self.namespace()),
            )
            .await?;
            let is_new = |group: &&Value| group["status"]["observedGeneration"].is_null();
            Ok(groups
                .iter()
                .find(is_new)
                .map(|group| format!("ProtectionGroup {} has no status", name(group))))
        })
        .await
    }
}
