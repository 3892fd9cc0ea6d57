//! Starts TopoLVM on a site: its controller and the CSI sidecars beside the control plane, and its node plugin.

use std::fs;

use anyhow::ensure;

use crate::api::{Api, CORE, items, name};
use crate::layout::{self, Cluster};
use crate::peers::{self, Peers};
use crate::shell::{progress, quote, until, user};
use crate::{crds, daemons, nodes};

pub const SNAPSHOTS: &str = "/apis/snapshot.storage.k8s.io/v1";
const SNAPSHOTTER: &str = "csi-snapshotter";
const SIDECAR: &str = "--kubeconfig admin.kubeconfig --csi-address \"$PWD/csi.sock\" --timeout 3m";

/// Whether the sites of this bed have it.
pub fn is_used() -> bool {
    [
        layout::TOPOLVM,
        layout::STORAGE,
        layout::LIBVIRT,
        layout::APPLICATIONS,
        layout::VOLSYNC,
    ]
    .iter()
    .any(layout::Setting::is_set)
}

/// Creates its CRDs and classes.
pub async fn install(site: Cluster) -> anyhow::Result<()> {
    let api = Api::new(site, "admin").await?;
    let create = format!(
        "kubectl --context {} create --validate=false -f",
        site.name()
    );
    let upstream = quote(Peers::from_environment()?.upstream_crds()?);
    user(&format!("{create} {upstream}/external-snapshotter")).await?;
    crds::complete(&api, &[("topolvm.io", "v1", "*LogicalVolume+")]).await?;
    user(&format!("{create} testing/bed/files/topolvm.yaml")).await?;
    Ok(())
}

/// Starts its programs, also after a power cut.
pub async fn start(site: Cluster) -> anyhow::Result<()> {
    let api = Api::new(site, "admin").await?;
    let controller =
        "topolvm-controller --csi-socket csi.sock --enable-webhooks=false --leader-election=false
                      --metrics-bind-address 0 --health-probe-bind-address 0";
    for (program, arguments) in [
        ("hypertopolvm", controller),
        ("csi-provisioner", SIDECAR),
        ("csi-resizer", SIDECAR),
        (SNAPSHOTTER, SIDECAR),
        ("snapshot-controller", "--kubeconfig admin.kubeconfig"),
    ] {
        start_program(site, program, arguments)?;
    }

    let kubeconfig = fs::read_to_string(site.folder().join("pods.kubeconfig"))?;
    for node in site.nodes() {
        let script = format!(
            "export KUBECONFIG=/run/admin.kubeconfig && echo '{kubeconfig}' >$KUBECONFIG && /etc/bed/topolvm.sh"
        );
        nodes::run(node, &script).await?;
        let path = format!("/apis/storage.k8s.io/v1/csinodes/{}", node.name());
        until(&format!("TopoLVM on {}", node.hostname()), async || {
            let registered = !items(&api.get(&path).await?, "/spec/drivers").is_empty();
            ensure!(registered, "the kubelet has not registered it");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

fn start_program(site: Cluster, program: &str, arguments: &str) -> anyhow::Result<()> {
    let peers = quote(&peers::topolvm()?);
    let command = format!("KUBECONFIG=admin.kubeconfig {peers}/{program} {arguments}");
    daemons::start(site, program, &command)
}

/// The site's VolumeSnapshots stay pending until [`start_snapshotter`].
pub async fn stop_snapshotter(site: Cluster) -> anyhow::Result<()> {
    if daemons::is_started(site, SNAPSHOTTER) {
        daemons::kill(site, SNAPSHOTTER).await?;
    }
    Ok(())
}

pub fn start_snapshotter(site: Cluster) -> anyhow::Result<()> {
    start_program(site, SNAPSHOTTER, SIDECAR)
}

/// Waits until the site has only the application's volumes, in its API and in its thin pool.
pub async fn has_only(site: Cluster, volumes: usize) -> anyhow::Result<()> {
    let api = Api::new(site, "admin").await?;
    until("the snapshots and clones to go", async || {
        for (path, expected) in [
            (format!("{CORE}/persistentvolumeclaims"), volumes),
            (format!("{CORE}/persistentvolumes"), volumes),
            (format!("{SNAPSHOTS}/volumesnapshots"), 0),
            (format!("{SNAPSHOTS}/volumesnapshotcontents"), 0),
            ("/apis/topolvm.io/v1/logicalvolumes".to_owned(), volumes),
        ] {
            let found = api.list(&path).await?;
            let names: Vec<_> = found.iter().map(name).collect();
            ensure!(names.len() == expected, "{path} has {names:?}");
        }
        Ok(())
    })
    .await?;
    let count = "lvs --noheadings --options thin_count bed/pool 2>/dev/null";
    let found: usize = nodes::run(site.first_node(), count).await?.parse()?;
    ensure!(found == volumes, "the thin pool has {found} volumes");
    progress(&format!("  ok  {} has no snapshot or clone", site.name()));
    Ok(())
}
