//! Taking a zone away again.

use std::collections::BTreeMap;

use farshore_runtime::frame::{ClusterClient, Own};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone, TestFailover,
};
use farshore_site_recovery_core::zone::Site;
use farshore_site_recovery_core::zone::removal::{self, Cluster, DeletedZone, Step};
use k8s_openapi::api::core::v1::Namespace;
use kube::ResourceExt;

use crate::claim::{self, Owner};
use crate::context::Zones;
use crate::{Result, certificate, manifests, probe, release, wanted};

impl Zones {
    /// One reconcile of a zone that is being deleted.
    pub(crate) async fn remove(&self, mut zone: ProtectionZone) -> Result<Requeue> {
        if !zone
            .finalizers()
            .iter()
            .any(|f| f == finalizers::ZONE_CLEANUP)
        {
            return Ok(Requeue::Change);
        }
        let namespace = zone.namespace().unwrap_or_default();
        let namespace_uid = self.namespace_uid(&namespace).await?;
        let (leaving, clients) = self.leaving(&zone, &namespace, &namespace_uid).await?;
        let removal = removal::remove(&leaving, self.now());
        self.report(&mut zone, &removal.status, &removal.notes)
            .await?;
        let name = zone.name_any();
        let owner = Owner {
            zone: &name,
            namespace_uid: &namespace_uid,
        };
        let certified = certificate::Owner {
            zone: &name,
            namespace: &namespace,
        };
        let client = |cluster: &String| {
            clients.get(cluster).ok_or_else(|| {
                ReconcileError::new(format!("cluster {cluster} has no usable kubeconfig"))
            })
        };
        let (hub, webhooks, values) = (self.home(), wanted::Webhooks::any(), &self.state.values);
        for step in &removal.steps {
            match step {
                Step::Uninstall(site) => {
                    let (client, wanted) = match site {
                        Site::Hub => (&hub, wanted::manager(&name, &namespace, &webhooks, values)),
                        Site::Cluster(cluster) => (
                            client(cluster)?,
                            wanted::workload(&name, cluster, true, &webhooks, values),
                        ),
                    };
                    let wanted = wanted.map_err(|e| ReconcileError::new(e.to_string()))?;
                    manifests::uninstall(client, &wanted.manifests, &name).await?;
                    certificate::remove(client, site, &certified).await?;
                    release::forget(client, &wanted).await?;
                }
                Step::Release(cluster) => claim::give_back(client(cluster)?, &owner).await?,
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
        namespace: &str,
        namespace_uid: &str,
    ) -> Result<(DeletedZone, BTreeMap<String, ClusterClient>)> {
        let requests = self
            .own::<ProtectionRequest>(namespace)
            .wake_on(&["/metadata/uid"]);
        let requests = requests.filter_map("", |_| Some(())).await?.len();
        let own: Namespace = self.own("").require(namespace).await?;
        let mut unfinished = Vec::new();
        unfinished.extend(self.unfinished::<FailoverRequest>(namespace).await?);
        unfinished.extend(self.unfinished::<TestFailover>(namespace).await?);
        unfinished.extend(self.unfinished::<ProtectionGroup>(namespace).await?);
        let touched = |name: &str| {
            let status = zone.status.as_ref();
            status.is_some_and(|s| {
                s.clusters
                    .iter()
                    .any(|c| c.name == name && c.cluster_uid.is_some())
            })
        };
        let mut clusters = Vec::new();
        let mut clients = BTreeMap::new();
        for spec in zone.spec.clusters.iter().filter(|c| touched(&c.name)) {
            let (claim, client) = probe::look_at_claim(self, zone, spec, namespace_uid).await?;
            clusters.push(Cluster {
                name: spec.name.clone(),
                claim,
            });
            clients.extend(client.map(|client| (spec.name.clone(), client)));
        }
        Ok((
            DeletedZone {
                zone: zone.clone(),
                requests,
                namespace_goes: own.metadata.deletion_timestamp.is_some(),
                unfinished,
                clusters,
            },
            clients,
        ))
    }

    /// Objects of a kind that somebody's finalizer holds, by plural and number.
    async fn unfinished<K: Own>(&self, namespace: &str) -> Result<Option<(String, usize)>> {
        let mut held = 0;
        let mut count = |object: serde_json::Value| {
            held += usize::from(object["metadata"]["finalizers"].get(0).is_some());
            Ok(())
        };
        self.own::<K>(namespace).each("", &mut count).await?;
        Ok((held > 0).then(|| (K::plural(&()).into_owned(), held)))
    }
}
