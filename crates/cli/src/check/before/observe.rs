//! Reads what an installation depends on.

use farshore_common::{Cause, Seen, platform};
use farshore_ramen_api::meta::labels::CREATED_BY_RAMEN;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_core::zone::permissions::Permission;
use farshore_site_recovery_core::zone::toolkit;
use futures::future::try_join_all;
use serde_json::{Value, json};

use super::super::finding::Place;
use super::super::read::{self, List, Server};
use crate::cluster::Cluster;
use crate::install::component::Component;
use crate::install::site::Site;
use crate::install::velero;
use crate::rest;

const RBAC: &str = "rbac.authorization.k8s.io";
/// What an installation does on the hub and on a site. The charts' roles hold more than any role but an administrator's.
const NEEDED: [(&str, &str, &str); 8] = [
    ("", "namespaces", "create"),
    ("", "secrets", "create"),
    ("", "serviceaccounts", "create"),
    ("apps", "deployments", "create"),
    (
        "apiextensions.k8s.io",
        "customresourcedefinitions",
        "create",
    ),
    (RBAC, "clusterroles", "create"),
    (RBAC, "clusterroles", "escalate"),
    (RBAC, "clusterrolebindings", "create"),
];

/// One cluster.
pub struct Observed {
    pub place: Place,
    pub server: Result<Server, Cause>,
    /// `None` if the server did not respond.
    pub facts: Option<Facts>,
}

/// What only an engine needs is absent unless that engine is chosen.
pub struct Facts {
    pub uid: Seen<String>,
    /// The permissions that the user lacks, in words.
    pub denied: Seen<Vec<String>>,
    pub is_openshift: Seen<bool>,
    /// OpenShift's ImageStream of driver toolkits.
    pub toolkits: Seen<Value>,
    pub nodes: List,
    pub storage_classes: List,
    pub volumes: List,
    pub lvm_clusters: List,
    pub snapshot_classes: List,
    pub replication_classes: List,
    /// Ramen's ReplicationSources. Absent without VolSync.
    pub volsync_sources: List,
    pub volsync_destinations: List,
    /// The discovery of `kubevirt.io/v1`.
    pub kubevirt_api: Seen<Value>,
    pub kubevirts: List,
    /// Velero's Deployments.
    pub veleros: List,
    /// The Deployments of RamenDR's own operator.
    pub ramendr: List,
    /// At most one ManagedClusterView, the kind of Open Cluster Management that is installed last.
    pub ocm: List,
    /// The hub's ProtectionZones.
    pub zones: List,
    /// The Leases on which node agents report, if a zone has installed them already.
    pub agent_leases: List,
}

pub async fn cluster(site: &Site, is_hub: bool, components: &[Component]) -> Observed {
    let server = read::server(&site.cluster.client).await;
    let facts = match server {
        Ok(_) => Some(facts(&site.cluster, is_hub, components).await),
        Err(_) => None,
    };
    let place = site.place.clone();
    Observed {
        place,
        server,
        facts,
    }
}

async fn facts(cluster: &Cluster, is_hub: bool, components: &[Component]) -> Facts {
    let on_site = |component| !is_hub && components.contains(&component);
    let (vms, ramen) = (
        on_site(Component::SiteRecovery),
        components.contains(&Component::Ramen),
    );
    let list = async |wanted: bool, path: &str| match wanted {
        true => read::list(&cluster.client, path).await,
        false => Seen::Absent,
    };
    let named =
        |name: &str| format!("/apis/apps/v1/deployments?fieldSelector=metadata.name%3D{name}");
    let leases = format!("/apis/coordination.k8s.io/v1/namespaces/{WORKLOAD_NAMESPACE}/leases");
    let [sources, destinations] = ["replicationsources", "replicationdestinations"].map(|plural| {
        format!("/apis/volsync.backube/v1alpha1/{plural}?labelSelector={CREATED_BY_RAMEN}%3Dtrue")
    });
    let original = named(if is_hub {
        "ramen-hub-operator"
    } else {
        "ramen-dr-cluster-operator"
    });
    let (
        uid,
        denied,
        nodes,
        storage_classes,
        snapshot_classes,
        replication_classes,
        volsync_sources,
        volsync_destinations,
        kubevirt_api,
        kubevirts,
        veleros,
        ramendr,
        ocm,
        volumes,
        lvm_clusters,
        zones,
        agent_leases,
    ) = futures::join!(
        read::look(rest::identity(&cluster.client)),
        read::look(denied(cluster, is_hub)),
        list(true, "/api/v1/nodes"),
        list(!is_hub, "/apis/storage.k8s.io/v1/storageclasses"),
        list(
            vms || on_site(Component::Ramen),
            "/apis/snapshot.storage.k8s.io/v1/volumesnapshotclasses"
        ),
        list(
            ramen && !is_hub,
            "/apis/replication.storage.openshift.io/v1alpha1/volumereplicationclasses"
        ),
        list(on_site(Component::Ramen), &sources),
        list(on_site(Component::Ramen), &destinations),
        read::get(&cluster.client, "/apis/kubevirt.io/v1"),
        list(vms, "/apis/kubevirt.io/v1/kubevirts"),
        list(
            on_site(Component::Testudo) || on_site(Component::Ramen),
            velero::DEPLOYMENTS
        ),
        list(ramen, &original),
        list(
            ramen && is_hub,
            "/apis/view.open-cluster-management.io/v1beta1/managedclusterviews?limit=1"
        ),
        list(vms, "/api/v1/persistentvolumes"),
        list(vms, "/apis/lvm.topolvm.io/v1alpha1/lvmclusters"),
        list(
            is_hub && components.contains(&Component::SiteRecovery),
            "/apis/siterecovery.trilio.io/v1alpha1/protectionzones"
        ),
        list(vms, &leases),
    );
    let apis = read::get(&cluster.client, "/apis").await;
    let is_openshift = apis.map(platform::is_openshift);
    let toolkits = if vms && is_openshift == Seen::Present(true) {
        let streams = format!(
            "/apis/{}/namespaces/{}/imagestreams",
            toolkit::IMAGE_STREAM.api_version,
            toolkit::NAMESPACE
        );
        read::get(&cluster.client, &format!("{streams}/{}", toolkit::NAME)).await
    } else {
        Seen::Absent
    };
    Facts {
        uid,
        denied,
        is_openshift,
        toolkits,
        nodes,
        storage_classes,
        snapshot_classes,
        replication_classes,
        volsync_sources,
        volsync_destinations,
        kubevirt_api,
        kubevirts,
        veleros,
        ramendr,
        ocm,
        volumes,
        lvm_clusters,
        zones,
        agent_leases,
    }
}

async fn denied(cluster: &Cluster, is_hub: bool) -> kube::Result<Vec<String>> {
    let own = match is_hub {
        true => (
            "admissionregistration.k8s.io",
            "validatingadmissionpolicies",
            "create",
        ),
        false => ("", "serviceaccounts/token", "create"),
    };
    let asked = NEEDED
        .into_iter()
        .chain([own])
        .map(async |(group, resource, verb)| {
            let permission = Permission::new(group, resource, verb);
            let allowed = rest::allowed(&cluster.client, None, json!(permission), ("", "")).await?;
            kube::Result::<_>::Ok((!allowed).then(|| permission.to_string()))
        });
    Ok(try_join_all(asked).await?.into_iter().flatten().collect())
}
