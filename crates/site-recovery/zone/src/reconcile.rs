//! One reconcile of a zone: observe, plan, act, conclude.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_chart::ChartError;
use farshore_common::conditions;
use farshore_runtime::failure::timed_out;
use farshore_runtime::frame::{ClusterClient, Pace, lock};
use farshore_runtime::reconcile::Requeue;
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::conditions::zone as types;
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_core::zone::certificate::Certificate;
use farshore_site_recovery_core::zone::conclude::{self, Conclusion, Crds, Outcomes, Stack};
use farshore_site_recovery_core::zone::{self, Claim, Cluster, Observed, Site, Step, settings};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Namespace;
use kube::ResourceExt;

use crate::claim::{self, Owner};
use crate::context::Zones;
use crate::observe::Seen;
use crate::wanted::{self, Wanted, Webhooks};
use crate::{Result, agents, certificate, hand_over, policy, stack};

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
    if zone.spec.paused {
        return zones
            .finish(
                zone.clone(),
                conclude::paused(&Observed::of(zone), zones.now()),
            )
            .await;
    }
    if zone::namespace_fault(&namespace, &zone.name_any()).is_some() {
        return zones
            .finish(
                zone.clone(),
                zone::conclude(&Observed::of(zone), &Outcomes::default(), zones.now()),
            )
            .await;
    }
    zones
        .add_finalizer(&mut zone, finalizers::ZONE_CLEANUP)
        .await?;
    if zone
        .status
        .as_ref()
        .is_none_or(|status| status.phase.is_none())
    {
        let names: Vec<&str> = zone.spec.clusters.iter().map(|c| c.name.as_str()).collect();
        let status = conclude::beginning(zone.metadata.generation, &names);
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

impl Zones {
    async fn act(&self, seen: &Seen, steps: &[Step]) -> Outcomes {
        let mut outcomes = Outcomes::default();
        let owner = Owner {
            zone: &seen.observed.zone.name_any(),
            namespace_uid: &seen.observed.namespace_uid,
        };
        for step in steps {
            match step {
                Step::Claim(names) => outcomes.claims = self.claim(seen, &owner, names).await,
                Step::GiveBack(name) => {
                    if let Some(client) = seen.clients.get(name) {
                        let result = claim::give_back(client, &owner, false)
                            .await
                            .map(|()| Claim::Free)
                            .map_err(|error| error.to_string());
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
        let lost = outcomes
            .claims
            .values()
            .any(|claim| *claim != Ok(Claim::Held));
        if lost && !seen.observed.deployed() {
            return outcomes;
        }
        // What is done on one cluster is independent of the others.
        let sites: Vec<&Site> = steps
            .iter()
            .filter_map(|step| match step {
                Step::ApplyCrds(Site::Cluster(name))
                    if outcomes
                        .claims
                        .get(name)
                        .is_some_and(|claim| *claim != Ok(Claim::Held)) =>
                {
                    None
                }
                Step::ApplyCrds(site) => Some(site),
                _ => None,
            })
            .collect();
        for (site, crds, certificate, stack) in
            join_all(sites.iter().map(|site| self.provision(seen, site))).await
        {
            outcomes.crds.insert(site.clone(), crds);
            outcomes
                .certificates
                .extend(certificate.map(|certificate| (site.clone(), certificate)));
            outcomes.stacks.extend(stack.map(|stack| (site, stack)));
        }
        if steps.contains(&Step::CreatePolicy) {
            outcomes.policy = Some(policy::ensure(&self.home(), &seen.observed.zone).await);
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
            let cluster = seen.observed.clusters.iter().find(|c| c.name == *name);
            let Some((cluster, client)) = cluster.zip(seen.clients.get(name)) else {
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
                        let result = claim::give_back(client, owner, false)
                            .await
                            .map(|()| Claim::Free)
                            .map_err(|error| error.to_string());
                        results.insert(name.clone(), result);
                    }
                }
                break;
            }
        }
        results
    }

    async fn provision(
        &self,
        seen: &Seen,
        site: &Site,
    ) -> (Site, Crds, Option<Certificate>, Option<Stack>) {
        let client = match site {
            Site::Hub => Some(self.home()),
            Site::Cluster(name) => seen.clients.get(name).cloned(),
        };
        let Some(client) = client else {
            let why = Crds::Failed("it has no usable kubeconfig".into());
            return (site.clone(), why, None, None);
        };
        let work = async {
            let crds = self.state.definitions.outcome(&client).await;
            if matches!(crds, Crds::Failed(_)) {
                return (crds, None, None);
            }
            let (certificate, bundle) = self.certify(&client, seen, site).await;
            let wanted = self.wanted(&seen.observed, site, bundle);
            let zone = seen.observed.zone.name_any();
            let now = self.now();
            let cluster = cluster_of(&seen.observed, site);
            let excused = cluster.map_or(0, settings::without_module);
            let stack = stack::install(&client, wanted, &zone, excused, now).await;
            if let Some(cluster) = cluster
                && let Err(error) = annotate(&client, seen, cluster).await
            {
                tracing::warn!(cluster = cluster.name, %error, "cannot annotate the claim or the agents' Leases; retrying");
            }
            (crds, Some(certificate), Some(stack))
        };
        match tokio::time::timeout(SITE_LIMIT, work).await {
            Ok((crds, certificate, stack)) => (site.clone(), crds, certificate, stack),
            Err(_) => (
                site.clone(),
                Crds::Failed(timed_out(SITE_LIMIT).into()),
                None,
                None,
            ),
        }
    }

    /// The certificate of a site's webhooks, and what they are to be verified with.
    async fn certify(
        &self,
        client: &ClusterClient,
        seen: &Seen,
        site: &Site,
    ) -> (Certificate, Option<String>) {
        let zone = &seen.observed.zone;
        let (name, namespace) = (zone.name_any(), zone.namespace().unwrap_or_default());
        let owner = certificate::Owner {
            zone: &name,
            namespace: &namespace,
        };
        let key = (namespace.clone(), site.clone());
        let all = || lock(&self.state.trusted);
        let mut trusted = all().remove(&key).flatten();
        let result =
            certificate::ensure(client, site, &owner, &self.process().clock, &mut trusted).await;
        all().insert(key, trusted);
        result
    }

    fn wanted(
        &self,
        observed: &Observed,
        site: &Site,
        bundle: Option<String>,
    ) -> Result<Arc<Wanted>, ChartError> {
        let zone = observed.zone.name_any();
        let namespace = observed.zone.namespace().unwrap_or_default();
        let cluster = cluster_of(observed, site);
        let asked = cluster
            .map(|cluster| settings::values(observed, cluster))
            .unwrap_or_default();
        let facts = cluster.and_then(|c| c.probe.as_ref().ok());
        let openshift = facts.is_some_and(|facts| facts.openshift);
        let key = (zone, namespace, site.clone(), openshift);
        let mut stacks = lock(&self.state.stacks);
        // A certificate that cannot be had keeps no stack from being put back: protection and failover do
        // without webhooks.
        let known = stacks.get(&key);
        let bundle = bundle
            .or_else(|| known.map(|(webhooks, ..)| webhooks.bundle.clone()))
            .unwrap_or_else(|| wanted::NO_BUNDLE.to_owned());
        let webhooks = Webhooks {
            enabled: self.state.values.has_webhooks(),
            bundle,
            trusts: match cluster {
                Some(cluster) => cluster.user.clone(),
                None => Some(self.process().namespace.clone()),
            },
        };
        if let Some((.., wanted)) = known.filter(|known| known.0 == webhooks && known.1 == asked) {
            return Ok(wanted.clone());
        }
        let wanted = Arc::new(match site {
            Site::Hub => wanted::manager(&key.0, &key.1, &webhooks, &self.state.values)?,
            Site::Cluster(name) => wanted::workload(
                &key.0,
                name,
                openshift,
                &webhooks,
                &asked,
                &self.state.values,
            )?,
        });
        stacks.insert(key, (webhooks, asked, wanted.clone()));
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
