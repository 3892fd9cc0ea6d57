//! Ramen's clusters: a hub and two sites that are registered with Open Cluster Management. Each site has csi-addons,
//! Velero and an object store. Peers and operators are pods, which a stand-in for the kubelet runs as processes.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::ensure;

use crate::api::{Api, holds};
use crate::layout::{self, Cluster, STORE_KEYS};
use crate::peers::{self, Peers};
use crate::shell::{progress, quote, until, user};
use crate::stand_ins::array;
use crate::{ceph, clusters, crds, daemons, packages};

const HUB_KINDS: [crds::Kinds; 6] = [
    (
        "cluster.open-cluster-management.io",
        "v1beta2",
        "*ManagedClusterSet+ ManagedClusterSetBinding+",
    ),
    (
        "cluster.open-cluster-management.io",
        "v1alpha1",
        "AddOnPlacementScore+",
    ),
    (
        "addon.open-cluster-management.io",
        "v1beta1",
        "ManagedClusterAddOn+",
    ),
    // The original reads these three.
    (
        "policy.open-cluster-management.io",
        "v1",
        "Policy PlacementBinding",
    ),
    ("argoproj.io", "v1alpha1", "ApplicationSet"),
    ("operators.coreos.com", "v1alpha1", "Subscription"),
];
const SITE_KINDS: [crds::Kinds; 6] = [
    (
        "work.open-cluster-management.io",
        "v1",
        "*AppliedManifestWork+",
    ),
    (
        "cluster.open-cluster-management.io",
        "v1alpha1",
        "*ClusterClaim",
    ),
    (
        "csiaddons.openshift.io",
        "v1alpha1",
        "CSIAddonsNode+ *NetworkFence+ *NetworkFenceClass ReclaimSpaceJob ReclaimSpaceCronJob EncryptionKeyRotationJob EncryptionKeyRotationCronJob",
    ),
    // The original reads these three.
    (
        "groupsnapshot.storage.openshift.io",
        "v1beta1",
        "*VolumeGroupSnapshotClass",
    ),
    ("k8s.cni.cncf.io", "v1", "NetworkAttachmentDefinition"),
    (
        "volsync.backube",
        "v1alpha1",
        "ReplicationSource ReplicationDestination",
    ),
];

/// Adds MinIO and the peers to the bed's `bin` folder.
pub async fn link_programs() -> anyhow::Result<()> {
    let state = layout::state();
    let (folder, names) = if layout::is_ramen_bed() {
        (peers::ramen()?, &peers::RAMEN[..])
    } else if layout::CEPH.is_set() {
        (peers::ceph()?, &peers::BESIDE_CEPH[..])
    } else {
        (peers::volsync()?, &peers::BESIDE_VOLSYNC[..])
    };
    // The step with a node runs where no package archive can be reached.
    packages::busybox().await?;
    symlink(
        packages::minio().await?.join("minio"),
        state.join("bin/minio"),
    )?;
    symlink(
        layout::repository().join("testing/bed/files/ramen"),
        state.join("files"),
    )?;
    fs::create_dir(state.join("plugins"))?;
    for name in names {
        let to = if name.starts_with("velero-plugin") {
            "plugins"
        } else {
            "bin"
        };
        symlink(folder.join(name), state.join(to).join(name))?;
    }
    Ok(())
}

pub async fn create() -> anyhow::Result<()> {
    progress("Starting 3 control planes");
    // In the hub's folder, which belongs to neither site.
    daemons::start(Cluster::Hub, "array", "farshore-bed array")?;
    let peers = Peers::from_environment()?;
    let upstream = quote(peers.upstream_crds()?);
    let all = Cluster::ALL.map(async |cluster| {
        power_on(cluster).await?;
        let (folders, kinds, file) = match cluster {
            Cluster::Hub => ("ocm", &HUB_KINDS[..], "hub.yaml"),
            _ => (
                "{csi-addons,external-snapshotter,velero}",
                &SITE_KINDS[..],
                "site.yaml",
            ),
        };
        let name = cluster.name();
        user(&format!(
            "kubectl --context {name} create --validate=false --filename={upstream}/{folders}"
        ))
        .await?;
        crds::complete(&Api::new(cluster, "admin").await?, kinds).await?;
        apply(cluster, "cluster.yaml").await?;
        apply(cluster, file).await?;
        if cluster != Cluster::Hub {
            install_velero(cluster).await?;
        }
        anyhow::Ok(())
    });
    futures::future::try_join_all(all).await?;
    progress("Registering the sites with the hub");
    let hub = Api::new(Cluster::Hub, "admin").await?;
    for site in Cluster::SITES {
        let name = site.name();
        until(&format!("ManagedCluster {name}"), async || {
            user("kubectl get csr --output name | xargs --no-run-if-empty kubectl certificate approve").await?;
            let cluster = hub.get(&format!("/apis/cluster.open-cluster-management.io/v1/managedclusters/{name}")).await?;
            ensure!(holds(&cluster, "ManagedClusterConditionAvailable"), "it is not available");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Starts a cluster from what its folder holds.
pub async fn power_on(cluster: Cluster) -> anyhow::Result<()> {
    clusters::start_control_plane(cluster).await?;
    if cluster != Cluster::Hub {
        clusters::start_site_store(cluster)?;
    }
    let stand_ins = format!("farshore-bed stand-ins {}", cluster.name());
    daemons::start(cluster, "stand-ins", &stand_ins)
}

/// Creates a site's Ceph, and the objects of ceph-csi, csi-addons and Velero.
pub async fn install_ceph(site: Cluster) -> anyhow::Result<()> {
    let (name, key) = (site.name(), ceph::create(site).await?);
    let peers = quote(&peers::ceph()?);
    let upstream = quote(Peers::from_environment()?.upstream_crds()?);
    user(&format!(
        "kubectl --context {name} create --validate=false -f {upstream}/velero -f {peers}/csi-addons/crds.yaml"
    ))
    .await?;
    crds::complete(&Api::new(site, "admin").await?, &[]).await?;
    for file in ["cluster.yaml", "ceph.yaml"] {
        apply(site, file).await?;
    }
    user(&format!(
        "kubectl --context {name} -n ceph-csi create secret generic csi-rbd-secret --from-literal userID=csi --from-literal userKey={key}"
    ))
    .await?;
    install_velero(site).await
}

/// Deploys Velero, and creates the site's bucket.
pub async fn install_velero(site: Cluster) -> anyhow::Result<()> {
    apply(site, "velero.yaml").await?;
    until("the object store", async || {
        store(site, "--request PUT").await.map(drop)
    })
    .await
}

/// Applies a file of `files/ramen`.
pub async fn apply(cluster: Cluster, file: &str) -> anyhow::Result<()> {
    kubectl(cluster, "apply --server-side --force-conflicts", file).await
}

pub async fn delete(cluster: Cluster, file: &str) -> anyhow::Result<()> {
    kubectl(
        cluster,
        "delete --ignore-not-found --cascade=foreground --timeout 15m",
        file,
    )
    .await
}

async fn kubectl(cluster: Cluster, verb: &str, file: &str) -> anyhow::Result<()> {
    let (name, port) = (cluster.name(), array::port(cluster));
    let role = if cluster == Cluster::Hub {
        "hub"
    } else {
        "dr-cluster"
    };
    let kind = role.trim_start_matches("dr-");
    let script = format!(
        "sed 's/@SITE/{name}/g; s/@PORT/{port}/g; s/@ROLE/{role}/g; s/@KIND/{kind}/g' testing/bed/files/ramen/{file} |
            kubectl --context {name} {verb} --filename -"
    );
    user(&script).await.map(drop)
}

/// The keys in a site's bucket, without Farshore's copies of the hub.
pub async fn keys(site: Cluster) -> anyhow::Result<Vec<String>> {
    let listing = store(site, "").await?;
    let keys = listing
        .split("<Key>")
        .filter_map(|rest| rest.split_once("</Key>"));
    let keys = keys.filter(|(key, _)| !key.starts_with("_hub/"));
    Ok(keys.map(|(key, _)| key.into()).collect())
}

async fn store(site: Cluster, options: &str) -> anyhow::Result<String> {
    let ([access, secret], address) = (STORE_KEYS, site.address());
    user(&format!(
        "curl --silent --show-error --fail --aws-sigv4 aws:amz:us-east-1:s3 --user {access}:{secret} \
            --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' {options} http://{address}:9000/ramen"
    ))
    .await
}
