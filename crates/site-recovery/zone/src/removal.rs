//! Taking a zone away again.

use std::collections::BTreeMap;

use farshore_common::platform;
use farshore_runtime::frame::{ClusterClient, Own};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone, RestoreRequest,
    TestFailover, restore_request,
};
use farshore_site_recovery_core::zone::removal::{self, Cluster, DeletedZone, Step};
use farshore_site_recovery_core::zone::{Claim, Site, replication_tls};
use k8s_openapi::api::core::v1::Namespace;
use kube::ResourceExt;

use crate::claim::{self, Owner};
use crate::context::Zones;
use crate::wanted::Inputs;
use crate::{Result, certificate, manifests, probe, release, wanted};

const MANAGER_FINALIZERS: [&str; 5] = [
    finalizers::UNPROTECT,
    finalizers::GROUP_CLEANUP,
    finalizers::FAILOVER_LOCK,
    finalizers::TEST_CLEANUP,
    restore_request::FINALIZER,
];

/// By the last probe. Elsewhere a credential with an outdated role could not even look for GKE's objects.
fn is_gke(zone: &ProtectionZone, site: &Site) -> bool {
    let mut clusters = zone.status.iter().flat_map(|status| &status.clusters);
    clusters.any(|cluster| {
        matches!(site, Site::Cluster(name) if *name == cluster.name)
            && cluster
                .server_version
                .as_deref()
                .is_some_and(platform::is_gke)
    })
}

impl Zones {
    /// One reconcile of a zone that is being deleted, or whose namespace `own` is.
    pub(crate) async fn remove(
        &self,
        mut zone: ProtectionZone,
        own: &Namespace,
    ) -> Result<Requeue> {
        let namespace_goes = own.metadata.deletion_timestamp.is_some();
        if !namespace_goes
            && !zone
                .finalizers()
                .iter()
                .any(|f| f == finalizers::ZONE_CLEANUP)
        {
            return Ok(Requeue::Change);
        }
        let (namespace, namespace_uid) = (own.name_any(), own.uid().unwrap_or_default());
        let (leaving, clients) = self.leaving(&zone, &namespace_uid, namespace_goes).await?;
        let removal = removal::remove(&leaving, self.now());
        self.report(&mut zone, &removal.status, &removal.notes)
            .await?;
        let name = zone.name_any();
        let client = |cluster: &String| {
            clients.get(cluster).ok_or_else(|| {
                ReconcileError::new(format!("cluster {cluster} has no usable kubeconfig"))
            })
        };
        let hub = self.home();
        for step in &removal.steps {
            match step {
                Step::Uninstall(site) => {
                    let client = match site {
                        Site::Hub => &hub,
                        Site::Cluster(cluster) => client(cluster)?,
                    };
                    let mut inputs =
                        Inputs::everything(probe::monitoring_apis(client, site).await?);
                    inputs.asked["gke"] = is_gke(&zone, site).into();
                    let wanted = wanted::render(&zone, site, inputs, &self.state.values)?;
                    manifests::uninstall(client, &wanted.manifests, &name).await?;
                    certificate::remove(client, site, &zone).await?;
                    if *site != Site::Hub && replication_tls::was_used(&zone) {
                        crate::replication_tls::remove(client, &name).await?;
                    }
                    release::forget(client, &wanted).await?;
                }
                Step::Release(cluster) => {
                    let owner = Owner::new(&zone, &namespace_uid);
                    claim::give_back(client(cluster)?, &owner, true).await?;
                }
                Step::ReleaseObjects => {
                    self.release::<ProtectionRequest>(&namespace).await?;
                    self.release::<ProtectionGroup>(&namespace).await?;
                    self.release::<FailoverRequest>(&namespace).await?;
                    self.release::<TestFailover>(&namespace).await?;
                    self.release::<RestoreRequest>(&namespace).await?;
                }
                Step::DropFinalizer => {
                    self.remove_finalizer(&mut zone, finalizers::ZONE_CLEANUP)
                        .await?;
                    for cluster in &zone.spec.clusters {
                        self.disconnect(probe::reference(&zone, cluster));
                    }
                }
            }
        }
        Ok(removal.again.into())
    }

    async fn leaving(
        &self,
        zone: &ProtectionZone,
        namespace_uid: &str,
        namespace_goes: bool,
    ) -> Result<(DeletedZone, BTreeMap<String, ClusterClient>)> {
        let namespace = &zone.namespace().unwrap_or_default();
        let requests = self
            .own::<ProtectionRequest>(namespace)
            .wake_on(&["/metadata/uid"]);
        let requests = requests.filter_map_if_served("", |_| Some(())).await?.len();
        let mut unfinished = Vec::new();
        unfinished.extend(self.unfinished::<FailoverRequest>(namespace).await?);
        unfinished.extend(self.unfinished::<TestFailover>(namespace).await?);
        unfinished.extend(self.unfinished::<RestoreRequest>(namespace).await?);
        unfinished.extend(self.unfinished::<ProtectionGroup>(namespace).await?);
        let mut clusters = Vec::new();
        let mut clients = BTreeMap::new();
        for spec in &zone.spec.clusters {
            if probe::known_uid(zone, spec).is_none() {
                continue;
            }
            let (claim, client) = probe::look_at_claim(self, zone, spec, namespace_uid).await?;
            let replicas = match (&claim, &client) {
                (Ok(Claim::Foreign { .. }) | Err(_), _) | (_, None) => 0,
                (Ok(_), Some(client)) => probe::replicas(client, &zone.name_any()).await?.len(),
            };
            clusters.push(Cluster {
                name: spec.name.clone(),
                claim,
                replicas,
            });
            clients.extend(client.map(|client| (spec.name.clone(), client)));
        }
        Ok((
            DeletedZone {
                zone: zone.clone(),
                requests,
                namespace_goes,
                unfinished,
                clusters,
            },
            clients,
        ))
    }

    /// Objects of a kind that somebody's finalizer holds, by plural and number.
    async fn unfinished<K: Own>(&self, namespace: &str) -> Result<Option<(String, usize)>> {
        let holds = |object: K| (!object.finalizers().is_empty()).then_some(());
        let held = self
            .own::<K>(namespace)
            .filter_map_if_served("", holds)
            .await?
            .len();
        Ok((held > 0).then(|| (K::plural(&()).into_owned(), held)))
    }

    /// Removes the manager's finalizers from the deleted objects of a kind.
    async fn release<K: Own>(&self, namespace: &str) -> Result<()> {
        let objects = self.own::<K>(namespace);
        let deleted =
            |object: K| Some(object.meta().clone()).filter(|m| m.deletion_timestamp.is_some());
        for mut metadata in objects.filter_map_if_served("", deleted).await? {
            for finalizer in MANAGER_FINALIZERS {
                objects
                    .set_finalizer(&mut metadata, finalizer, false)
                    .await?;
            }
        }
        Ok(())
    }
}
