//! Site Recovery's zone of two sites: their permissions, their credentials and the ProtectionZone.

use std::time::Duration;

use farshore_chart::{MANAGER_CONTROL_PLANE, ZONE_POINTS_ACCESS, merged};
use farshore_common::object::{items, label, path, text};
use farshore_common::problem::split_command;
use farshore_common::spelling;
use farshore_site_recovery_api::conditions::zone::{MODULE_MISSING, READY};
use farshore_site_recovery_api::meta::{KUBECONFIG_KEY, WORKLOAD_NAMESPACE};
use farshore_site_recovery_api::{DRBDReplicationPolicy, ProtectionZone, names};
use serde_json::{Value, json};

use super::access::secret_name;
use super::site_registry::{self, Registries};
use crate::exit::Exit;
use crate::install::component::{AGENT, CHART, Component, MANAGER, VERSION, VERSION_LABEL};
use crate::install::rollout::condition;
use crate::install::site::Site;
use crate::tsrctl::{Credential, account, probe, store_credential};
use crate::wait::{self, Progress, line};
use crate::{install, rest};

/// A file of permissions in `charts/`, and its text.
pub type File = (&'static str, &'static str);

pub const POINTS: File = ("zone-points-access.yaml", ZONE_POINTS_ACCESS);
pub const MONITORING: File = (
    "zone-monitoring-access.yaml",
    include_str!("../../charts/zone-monitoring-access.yaml"),
);
/// A site has this once it may keep recovery points.
const POINTS_BINDING: &str =
    "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/site-recovery-points";

/// What the command line asks of the zone.
pub struct Wanted {
    /// Fields of its spec.
    pub spec: Value,
    /// The `imageRegistry` of its clusters.
    pub registries: Registries,
    /// Set `spec.tls: false` in its policy.
    pub clear_text: bool,
    /// Permit recovery points, also if the zone exists.
    pub points: bool,
    /// Whether the sites' chart has monitoring objects. None: where the Prometheus Operator's CRDs exist.
    pub monitoring: Option<bool>,
    /// The words after `kubectl dr` that select this zone again.
    pub command: String,
}

impl Wanted {
    /// What a site gets beside `zone-access.yaml`. An upgrade alone does not permit recovery points: a group may have
    /// `spec.recoveryPoints` already, and would begin to take snapshots.
    fn files(&self, is_new_zone: bool, permits_points: bool, has_prometheus: bool) -> Vec<File> {
        let points = is_new_zone || permits_points || self.points;
        let files = [
            points.then_some(POINTS),
            self.monitoring
                .unwrap_or(has_prometheus)
                .then_some(MONITORING),
        ];
        files.into_iter().flatten().collect()
    }
}

/// One of the zone's two clusters.
struct Member<'a> {
    site: &'a Site,
    uid: String,
    files: Vec<File>,
}

impl Member<'_> {
    fn file_names(&self) -> Vec<&str> {
        let optional = self.files.iter().map(|(name, _)| *name);
        std::iter::once("zone-access.yaml")
            .chain(optional)
            .collect()
    }
}

/// A zone that can be created, or that exists with these sites.
pub struct Zone<'a> {
    name: &'a str,
    hub: &'a Site,
    sites: Vec<Member<'a>>,
    wanted: Wanted,
    /// The stored zone, or else its manifest.
    object: Value,
    pub exists: bool,
}

impl<'a> Zone<'a> {
    /// Only reads.
    pub async fn plan(
        name: &'a str,
        mut wanted: Wanted,
        hub: &'a Site,
        sites: &'a [Site],
    ) -> anyhow::Result<Self> {
        let home = names::zone_namespace(name);
        let path = rest::path::<ProtectionZone>(&home, name);
        let stored = rest::found(rest::get(&hub.cluster.client, &path).await)?;
        let mut known = Vec::new();
        for site in sites {
            let uid = rest::identity(&site.cluster.client);
            let binding = rest::get_opt(&site.cluster.client, POINTS_BINDING);
            let read = futures::try_join!(uid, probe::claim(&site.cluster), binding);
            let (uid, claim, binding) = read.map_err(|error| site.cluster.failed(error))?;
            if let Some(why) = conflict(name, stored.as_ref(), &site.place.name, &uid, &claim) {
                return Err(Exit::Refused.because(format!("nothing was changed: {why}")));
            }
            let served = rest::get(&site.cluster.client, farshore_chart::MONITORING_API).await;
            let served = rest::found(served).map_err(|error| site.cluster.failed(error))?;
            let files = wanted.files(stored.is_none(), binding.is_some(), served.is_some());
            known.push(Member { site, uid, files });
        }
        let clusters = Vec::from_iter(sites.iter().map(|site| {
            let secret = secret_name(Component::SiteRecovery, &site.place.name);
            json!({ "name": site.place.name, "kubeconfigSecretRef": { "name": secret } })
        }));
        let new = json!({ "clusters": clusters });
        if !wanted.registries.is_empty() {
            let current = stored.as_ref().map_or(&new, |zone| &zone["spec"]);
            wanted.spec["clusters"] =
                site_registry::in_clusters(&current["clusters"], &wanted.registries);
        }
        let spec = merged(&new, &wanted.spec);
        let zone = Self {
            name,
            wanted,
            hub,
            sites: known,
            exists: stored.is_some(),
            object: stored.unwrap_or_else(|| {
                json!({
                    "apiVersion": format!("{}/v1alpha1", farshore_site_recovery_api::GROUP), "kind": "ProtectionZone",
                    "metadata": { "name": name, "namespace": home }, "spec": spec,
                })
            }),
        };
        if let Some(edit) = zone.edit() {
            rest::patch(&hub.cluster.client, &format!("{path}?dryRun=All"), &edit).await?;
        }
        Ok(zone)
    }

    /// The registry that a site is going to have, if it has its own.
    pub fn registry(&self, site: &str) -> Option<&str> {
        let wanted = self.wanted.registries.get(site).map(String::as_str);
        wanted.or(named(&self.object["spec"], site)["imageRegistry"].as_str())
    }

    /// The patch of a stored zone that differs from the flags.
    fn edit(&self) -> Option<Value> {
        let patch = json!({ "spec": self.wanted.spec });
        (merged(&self.object, &patch) != self.object).then_some(patch)
    }

    fn result(&self) -> &'static str {
        match self.edit() {
            Some(_) => "updated",
            None if self.exists => "unchanged",
            None => "created",
        }
    }

    pub fn json(&self) -> Value {
        let files = self
            .sites
            .iter()
            .map(|it| (it.site.place.name.as_str(), it.file_names()));
        json!({ "name": self.name, "result": self.result(), "files": Value::from_iter(files) })
    }

    pub fn outcome(&self) -> String {
        let verb = self.result();
        let sites = Vec::from_iter(cluster_names(&self.object));
        format!("zone {} of {} {verb}", self.name, sites.join(" and "))
    }

    /// The files of each site, and the fields that change.
    pub fn details(&self, verb: &str) -> Vec<String> {
        let mut lines = Vec::from_iter(self.sites.iter().map(|it| {
            format!(
                "  {verb} on {}: {}",
                it.site.place.name,
                it.file_names().join(", ")
            )
        }));
        for (field, value) in self.wanted.spec.as_object().into_iter().flatten() {
            let stored = &self.object["spec"][field];
            if !self.exists || merged(stored, value) != *stored {
                lines.push(format!("  set spec.{field}: {value}"));
            }
        }
        if self.wanted.clear_text {
            lines.push(format!(
                "  set spec.tls: false in policy {}: anyone on the link can read the disks",
                names::default_policy(self.name)
            ));
        }
        lines
    }

    /// How to permit recovery points, if this command does not.
    pub fn points_note(&self) -> Option<String> {
        let lacking = self.sites.iter().filter(|it| !it.files.contains(&POINTS));
        let lacking = Vec::from_iter(lacking.map(|it| it.site.place.name.as_str()));
        (!lacking.is_empty()).then(|| {
            format!(
                "Recovery points are not permitted on {}. To permit them, run: {}",
                lacking.join(" and "),
                self.command("--grant-access")
            )
        })
    }

    fn command(&self, flag: &str) -> String {
        self.hub
            .place
            .command(&format!("{} {flag}", self.wanted.command))
    }

    /// Comes before the controller's upgrade, because a new version may need more permissions.
    pub async fn grant(&self) -> anyhow::Result<()> {
        for Member { site, files, .. } in &self.sites {
            account::grant(&site.cluster, account::DEFAULT).await?;
            for (_, file) in files {
                let manifests: Vec<Value> = serde_saphyr::from_multiple(file)?;
                account::apply(&site.cluster, &manifests, "kubectl-dr").await?;
            }
        }
        Ok(())
    }

    /// Creates or edits the zone. A credential that exists is kept.
    pub async fn store(&self) -> anyhow::Result<()> {
        let hub = &self.hub.cluster;
        install::namespace(hub, &names::zone_namespace(self.name)).await?;
        for Member { site, uid, .. } in &self.sites {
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
        } else if let Some(edit) = self.edit() {
            rest::patch(&hub.client, &rest::path_of(&self.object), &edit).await?;
        }
        Ok(())
    }

    /// Whether its policy allows clear text, or is going to.
    pub async fn allows_clear_text(&self) -> kube::Result<bool> {
        if self.wanted.clear_text {
            return Ok(true);
        }
        let policy = rest::found(rest::get(&self.hub.cluster.client, &self.policy_path()).await)?;
        Ok(policy.is_some_and(|it| it["spec"]["tls"] == false))
    }

    fn policy_path(&self) -> String {
        let home = names::zone_namespace(self.name);
        rest::path::<DRBDReplicationPolicy>(&home, &names::default_policy(self.name))
    }

    /// Does nothing while the zone controller has yet to create the policy.
    pub async fn store_policy(&self) -> anyhow::Result<()> {
        if self.wanted.clear_text {
            let (path, patch) = (self.policy_path(), json!({ "spec": { "tls": false } }));
            rest::found(rest::patch(&self.hub.cluster.client, &path, &patch).await)?;
        }
        Ok(())
    }

    /// A component on the hub or on a reachable site that the zone controller has yet to upgrade.
    async fn outdated(&self) -> anyhow::Result<Option<String>> {
        let apps = "/apis/apps/v1/namespaces";
        let managers = format!(
            "{apps}/{}/deployments?labelSelector={CHART}%3D{MANAGER_CONTROL_PLANE}",
            names::zone_namespace(self.name)
        );
        let managers = rest::list(&self.hub.cluster.client, &managers).await?;
        let mut all = Vec::from_iter(managers.into_iter().map(|it| (self.hub, it)));
        for Member { site, .. } in &self.sites {
            for own in [MANAGER, AGENT] {
                let own = format!("{apps}/{WORKLOAD_NAMESPACE}/{own}");
                let found = rest::get_opt(&site.cluster.client, &own).await;
                let found = found.map_err(|error| site.cluster.failed(error))?;
                all.extend(found.map(|it| (*site, it)));
            }
        }
        let outdated = all
            .iter()
            .find(|(_, it)| label(it, VERSION_LABEL) != VERSION);
        Ok(outdated
            .map(|(site, it)| format!("{} on {} is not upgraded yet", path(it), site.cluster.name)))
    }

    /// A zone that lacks a site cannot become ready. Then this waits only for the upgrade of the others.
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
            if zone["status"]["observedGeneration"] != zone["metadata"]["generation"] {
                let lines = vec![line(&title, "Pending", None)];
                return Ok(Progress { end: None, lines });
            }
            if let Some(outdated) = self.outdated().await? {
                let why = format!("{outdated}. {why}");
                let lines = vec![line(&title, "Upgrading", Some(why))];
                return Ok(Progress { end: None, lines });
            }
            if self.sites.len() < cluster_names(&zone).count() {
                let lines = Vec::new();
                return Ok(Progress { end: Some(()), lines });
            }
            let lacks_module = ready["reason"] == MODULE_MISSING;
            if lacks_module && zone["spec"]["moduleLoader"].is_null() {
                anyhow::bail!(
                    "{title} is not ready: {}\nFor the loader's images, see docs/install/drbd-module.md. Run: {}",
                    split_command(why).0,
                    self.command("--module-loader")
                );
            }
            // The reports of the earlier agents stay while the loader builds the module.
            let may_be_loading = self.exists && !self.wanted.spec["moduleLoader"].is_null();
            if phase == Some("Failed") || (lacks_module && !may_be_loading) {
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

fn cluster_names(zone: &Value) -> impl Iterator<Item = &str> {
    items(&zone["spec"]["clusters"]).map(|it| text(&it["name"]))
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
            "zone {zone} exists, and has no cluster {site} {}. Correct --site or --zone",
            spelling::choices(site, cluster_names(stored))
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
    fn an_upgrade_alone_permits_no_recovery_points() {
        let wanted = |points, monitoring| Wanted {
            spec: json!({}),
            registries: Registries::new(),
            clear_text: false,
            points,
            monitoring,
            command: String::new(),
        };
        assert!(wanted(false, None).files(false, false, false).is_empty());
        assert_eq!(wanted(false, None).files(false, true, false), [POINTS]);
        assert_eq!(
            wanted(true, Some(false)).files(false, false, true),
            [POINTS]
        );
        assert_eq!(wanted(false, None).files(false, false, true), [MONITORING]);
        assert_eq!(
            wanted(false, Some(true)).files(true, false, false),
            [POINTS, MONITORING]
        );
    }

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
