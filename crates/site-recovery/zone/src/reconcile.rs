//! One reconcile of a zone: observe, plan, act, conclude.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::conditions;
use farshore_runtime::failure::timed_out;
use farshore_runtime::frame::{ClusterClient, Pace, lock};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::conditions::zone as types;
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_core::zone::certificate::Certificate;
use farshore_site_recovery_core::zone::conclude::{
    self, Conclusion, Crds, Outcomes, Policy, Stack,
};
use farshore_site_recovery_core::zone::{
    self, Claim, Cluster, Observed, Site, Step, permissions, settings,
};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Namespace;
use kube::ResourceExt;

use crate::claim::{self, Owner};
use crate::context::Zones;
use crate::observe::Seen;
use crate::wanted::{self, Inputs, Wanted};
use crate::{Result, agents, certificate, hand_over, policy, probe, release};

/// Time for all that is done on one cluster: some 40 requests in a row, each perhaps seconds late. A cluster that
/// becomes unreachable fails sooner, at the timeout of one request.
const SITE_LIMIT: Duration = Duration::from_secs(180);

/// Shortest time between two looks at a zone that is ready.
const PACE: Duration = Duration::from_secs(2);

/// Nothing waits for a zone that is ready.
pub fn pace(zone: &ProtectionZone) -> Pace {
    let ready = zone
        .status
        .as_ref()
        .is_some_and(|s| conditions::is_true(&s.conditions, types::READY));
    Pace::every(if ready { PACE } else { Duration::ZERO })
}

/// All of a zone but its counts.
pub const WAKE_ON: &[&str] = &[
    "/metadata/annotations",
    "/metadata/deletionTimestamp",
    "/metadata/finalizers",
    "/metadata/labels",
    "/spec",
    "/status/clusters",
    "/status/conditions",
    "/status/phase",
];

pub async fn reconcile(zones: &Zones, mut zone: ProtectionZone) -> Result<Requeue> {
    // Every cycle posts reviews and applies what differs, on live reads.
    zones.confirm().await;
    let namespace = zone.namespace().unwrap_or_default();
    let _cycle = zones.state.cycles.begin(&namespace);
    // Another zone in the namespace may be in the way.
    zones
        .beside(&zone)
        .wake_on(&["/metadata/generation", "/metadata/deletionTimestamp"])
        .subscribe();
    let own: Namespace = zones.own("").require(&namespace).await?;
    // A webhook may refuse to delete the zone, and the namespace would then wait for it forever.
    let deleted =
        zone.metadata.deletion_timestamp.is_some() || own.metadata.deletion_timestamp.is_some();
    if deleted && !zone.spec.paused {
        return zones.remove(zone, &own).await;
    }
    if zone.spec.paused || zone::namespace_fault(&namespace, &zone.name_any()).is_some() {
        let observed = Observed::of(zone);
        let conclusion = match observed.zone.spec.paused {
            true => conclude::paused(&observed, zones.now()),
            false => zone::conclude(&observed, &Outcomes::default(), zones.now()),
        };
        return zones.finish(observed.zone, conclusion).await;
    }
    zones
        .add_finalizer(&mut zone, finalizers::ZONE_CLEANUP)
        .await?;
    if zone
        .status
        .as_ref()
        .is_none_or(|status| status.phase.is_none())
    {
        let status = conclude::beginning(&zone);
        zones.report(&mut zone, &status, &[]).await?;
    }
    let mut seen = zones.observe(zone).await?;
    if let Some(given) = zone::hand_over::confirmed(&seen.observed) {
        zones.take_over(&seen, &given).await?;
        seen = zones.observe(seen.observed.zone).await?;
    }
    let steps = zone::plan(&seen.observed);
    if steps.contains(&Step::Deploy(Site::Hub)) {
        zones.note_identity(&seen.observed).await?;
    }
    if steps.iter().any(|step| matches!(step, Step::Claim(_))) {
        let status = conclude::claiming(&seen.observed, zones.now());
        zones.report(&mut seen.observed.zone, &status, &[]).await?;
    }
    let outcomes = zones.act(&seen, &steps).await;
    let conclusion = zone::conclude(&seen.observed, &outcomes, zones.now());
    zones.finish(seen.observed.zone, conclusion).await
}

fn cluster_of<'a>(observed: &'a Observed, site: &Site) -> Option<&'a Cluster> {
    let mut all = observed.clusters.iter();
    all.find(|c| matches!(site, Site::Cluster(name) if *name == c.name))
}

/// Keeps the record of a claim that the zone holds, and the target of the agents' probes.
async fn annotate(client: &ClusterClient, seen: &Seen, cluster: &Cluster) -> Result<()> {
    if cluster.claim() != Some(&Claim::Held) {
        return Ok(());
    }
    hand_over::record(client, &seen.observed, cluster).await?;
    let target = settings::probe_target(&seen.observed, cluster);
    match target.zip(seen.leases.get(&cluster.name)) {
        Some((target, leases)) => agents::set_probe_target(client, leases, &target).await,
        None => Ok(()),
    }
}

/// Kubernetes lets nobody grant what they do not hold. The site's processes run on unchanged rather than with half of a new chart.
fn check_grants(cluster: &Cluster, wanted: &Wanted) -> Result<()> {
    let granted = permissions::of_roles(&wanted.manifests);
    match cluster
        .details
        .lacking
        .iter()
        .find(|it| granted.contains(it))
    {
        Some(lacking) => Err(ReconcileError::new(format!(
            "its credential may not {lacking}. See the condition {}",
            types::PERMISSIONS_COMPLETE
        ))),
        None => Ok(()),
    }
}

async fn give_back(client: &ClusterClient, owner: &Owner<'_>) -> Result<Claim, String> {
    let given = claim::give_back(client, owner, false).await;
    given.map(|()| Claim::Free).map_err(|why| why.to_string())
}

impl Zones {
    async fn act(&self, seen: &Seen, steps: &[Step]) -> Outcomes {
        let mut outcomes = Outcomes::default();
        let zone = &seen.observed.zone;
        let owner = Owner::new(zone, &seen.observed.namespace_uid);
        for step in steps {
            match step {
                Step::Claim(names) => outcomes.claims = self.claim(seen, &owner, names).await,
                Step::GiveBack(name) => {
                    if let Some(client) = seen.clients.get(name) {
                        let result = give_back(client, &owner).await;
                        outcomes.claims.insert(name.clone(), result);
                    }
                }
                Step::Yield(name) => {
                    if let Err(error) = hand_over::yield_to_successor(seen, name).await {
                        tracing::warn!(cluster = name, %error, "cannot leave the claim to the newer hub; retrying");
                    }
                }
                Step::ApplyCrds(_) | Step::Certify(_) | Step::Deploy(_) | Step::CreatePolicy => {}
            }
        }
        let mut lost = outcomes.claims.clone();
        lost.retain(|_, claim| *claim != Ok(Claim::Held));
        if !lost.is_empty() && !seen.observed.deployed() {
            return outcomes;
        }
        // What is done on one cluster is independent of the others.
        let mut sites: Vec<&Site> = Vec::new();
        for step in steps {
            match step {
                Step::ApplyCrds(Site::Cluster(name)) if lost.contains_key(name) => {}
                Step::ApplyCrds(site) => sites.push(site),
                _ => {}
            }
        }
        // First, so that a new tlshd finds its certificate when it starts.
        let held = sites
            .iter()
            .filter_map(|site| cluster_of(&seen.observed, site));
        let held = Vec::from_iter(held.map(|cluster| cluster.name.as_str()));
        outcomes.replication_certificates = self.keep_replication_certificates(seen, &held).await;
        let provisioned = join_all(sites.iter().map(|site| self.provision(seen, site))).await;
        for (site, (crds, deployed)) in sites.into_iter().zip(provisioned) {
            outcomes.crds.insert(site.clone(), crds);
            if let Some((certificate, stack)) = deployed {
                outcomes.certificates.insert(site.clone(), certificate);
                outcomes.stacks.insert(site.clone(), stack);
            }
        }
        if steps.contains(&Step::CreatePolicy) {
            outcomes.policy = Some(match policy::ensure(&self.home(), zone).await {
                Ok(true) => Policy::Ready,
                Ok(false) => Policy::NotDefault,
                Err(error) => Policy::Failed(error.to_string()),
            });
        }
        outcomes
    }

    /// Claims clusters one after the other; as soon as one is not to be had, gives back what was
    /// claimed here.
    async fn claim(
        &self,
        seen: &Seen,
        owner: &Owner<'_>,
        names: &[String],
    ) -> BTreeMap<String, Result<Claim, String>> {
        let mut results: BTreeMap<String, Result<Claim, String>> = BTreeMap::new();
        let mut taken = Vec::new();
        for name in names {
            let Some((cluster, client)) = seen.connected(name) else {
                continue;
            };
            let record = zone::hand_over::record(&seen.observed, cluster);
            let result =
                tokio::time::timeout(SITE_LIMIT, claim::take(client, owner, &record)).await;
            let (claim, new) = match result {
                Ok(Ok((claim, new))) => (Ok(claim), new),
                Ok(Err(error)) => (Err(error.to_string()), false),
                Err(_) => (Err(timed_out(SITE_LIMIT).into()), false),
            };
            let held = claim == Ok(Claim::Held);
            results.insert(name.clone(), claim);
            if new {
                taken.push((name, client));
            }
            if !held {
                if !seen.observed.deployed() {
                    for (name, client) in taken {
                        results.insert(name.clone(), give_back(client, owner).await);
                    }
                }
                break;
            }
        }
        results
    }

    async fn provision(&self, seen: &Seen, site: &Site) -> (Crds, Option<(Certificate, Stack)>) {
        let client = match site {
            Site::Hub => Some(self.home()),
            Site::Cluster(name) => seen.clients.get(name).cloned(),
        };
        let Some(client) = client else {
            return (Crds::Failed("it has no usable kubeconfig".into()), None);
        };
        let work = async {
            let crds = match self.state.definitions.apply(&client).await {
                Ok(applied) if applied.outdated.is_empty() => Crds::Applied(applied.replaced),
                Ok(applied) => Crds::Failed(applied.outdated.join("; ")),
                Err(error) => Crds::Failed(error.to_string()),
            };
            if matches!(crds, Crds::Failed(_)) {
                return (crds, None);
            }
            let (certificate, bundle) = self.certify(&client, seen, site).await;
            let zone = seen.observed.zone.name_any();
            let now = self.now();
            let cluster = cluster_of(&seen.observed, site);
            let excused = cluster.map_or(0, settings::without_module);
            let install = async {
                let api_versions = match cluster {
                    Some(cluster) => cluster.details.monitoring_apis.clone(),
                    None => Box::pin(probe::monitoring_apis(&client, site)).await?,
                };
                let wanted = self.wanted(&seen.observed, site, bundle, api_versions)?;
                cluster.map_or(Ok(()), |it| check_grants(it, &wanted))?;
                Box::pin(self.migrate_access(&client, &seen.observed.zone, &wanted)).await?;
                release::install(&client, &wanted, &zone, excused, now).await
            };
            let stack = install
                .await
                .unwrap_or_else(|error| Stack::Failed(error.to_string()));
            if let Some(cluster) = cluster
                && let Err(error) = annotate(&client, seen, cluster).await
            {
                tracing::warn!(cluster = cluster.name, %error, "cannot annotate the claim or the agents' Leases; retrying");
            }
            (crds, Some((certificate, stack)))
        };
        let done = tokio::time::timeout(SITE_LIMIT, work).await;
        done.unwrap_or_else(|_| (Crds::Failed(timed_out(SITE_LIMIT).into()), None))
    }

    /// The certificate of a site's webhooks, and what they are to be verified with.
    async fn certify(
        &self,
        client: &ClusterClient,
        seen: &Seen,
        site: &Site,
    ) -> (Certificate, Option<String>) {
        let zone = &seen.observed.zone;
        let key = (zone.namespace().unwrap_or_default(), site.clone());
        let all = || lock(&self.state.trusted);
        let mut trusted = all().remove(&key).flatten();
        let result =
            certificate::ensure(client, site, zone, &self.process().clock, &mut trusted).await;
        all().insert(key, trusted);
        match result {
            Ok((certificate, bundle)) => (certificate, Some(bundle)),
            Err(why) => (Certificate::Failed(why), None),
        }
    }

    fn wanted(
        &self,
        observed: &Observed,
        site: &Site,
        bundle: Option<String>,
        api_versions: Vec<String>,
    ) -> Result<Arc<Wanted>> {
        let zone = observed.zone.name_any();
        let namespace = observed.zone.namespace().unwrap_or_default();
        let cluster = cluster_of(observed, site);
        let asked = match cluster {
            Some(cluster) => settings::values(observed, cluster),
            None => serde_json::json!({}),
        };
        let facts = cluster.and_then(|c| c.probe.as_ref().ok());
        let openshift = facts.is_some_and(|facts| facts.openshift);
        let key = (zone, namespace, site.clone(), openshift);
        let mut stacks = lock(&self.state.stacks);
        // A certificate that cannot be had keeps no stack from being put back: protection and failover do
        // without webhooks.
        let known = stacks.get(&key);
        let bundle = bundle
            .or_else(|| known.map(|known| known.inputs.bundle.clone()))
            .unwrap_or_else(|| wanted::NO_BUNDLE.to_owned());
        let entry = cluster.and_then(|cluster| observed.zone.cluster(&cluster.name));
        let inputs = Inputs {
            openshift,
            registry: entry.and_then(|entry| entry.image_registry.clone()),
            api_versions,
            asked,
            webhooks: self.state.values.has_webhooks(),
            bundle,
            trusts: match cluster {
                Some(cluster) => cluster.user.clone(),
                None => Some(self.process().namespace.clone()),
            },
        };
        if let Some(wanted) = known.filter(|known| known.inputs == inputs) {
            return Ok(wanted.clone());
        }
        let wanted =
            wanted::render(&observed.zone, site, inputs, &self.state.values).map(Arc::new)?;
        stacks.insert(key, wanted.clone());
        Ok(wanted)
    }

    async fn finish(&self, mut zone: ProtectionZone, conclusion: Conclusion) -> Result<Requeue> {
        self.report(&mut zone, &conclusion.status, &conclusion.notes)
            .await?;
        let uid = zone.uid().unwrap_or_default();
        let now = self.now();
        let mut failing = lock(&self.state.failing);
        if let Some(again) = conclusion.again {
            failing.remove(&uid);
            return Ok(Requeue::After(again));
        }
        let reason = conditions::get(&conclusion.status.conditions, types::READY)
            .map(|c| c.reason.clone())
            .unwrap_or_default();
        let entry = failing.entry(uid).or_insert_with(|| (reason.clone(), now));
        if entry.0 != reason {
            *entry = (reason, now);
        }
        let failing_for = Duration::try_from(now.duration_since(entry.1)).unwrap_or_default();
        Ok(Requeue::After(zone::backoff(failing_for)))
    }
}
