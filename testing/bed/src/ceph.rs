//! A site of Ramen's story `--ceph`. Its node runs the database and ceph-csi's node plugin. Ceph and the driver's controller
//! run beside the control plane, in a Debian of their own: the site's folder `ceph`.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use crate::api::{Api, items};
use crate::layout::{self, Cluster};
use crate::shell::{quote, run, until};
use crate::{daemons, nodes, packages, peers};

/// The pool that the manual's StorageClass names.
const POOL: &str = "replicapool";
const ENTER: &str = "../files/ceph/enter.sh";
const MIRROR: &str = "rbd-mirror";

/// Adds ceph-csi, `rbd` and their libraries to the nodes' root file system.
pub async fn add_to_node(root: &Path) -> anyhow::Result<()> {
    let [ceph, peers] = [packages::ceph().await?, peers::ceph()?].map(|path| quote(&path));
    let script = format!(
        "cp {peers}/{{cephcsi,csi-node-driver-registrar}} {ceph}/usr/bin/rbd usr/bin
        cp {}/testing/bed/files/ramen/ceph/node.sh etc/bed/ceph.sh
        cephfs=/usr/lib/x86_64-linux-gnu/libcephfs.so.2
        for library in $cephfs $(chroot {ceph} ldd /usr/bin/rbd $cephfs | awk '/=> \\// {{ print $3 }}'); do
            [ -e \".$library\" ] || install -D {ceph}\"$library\" \".$library\"
        done",
        quote(layout::repository())
    );
    run(root, &script).await.map(drop)
}

/// Creates the site's Ceph cluster with its pool. Returns the key of the driver's user.
pub async fn create(site: Cluster) -> anyhow::Result<String> {
    let (name, address) = (site.name(), site.address());
    let [ceph, peers] = [packages::ceph().await?, peers::ceph()?].map(|path| quote(&path));
    let format = format!(
        "cp -al {ceph} ceph && cp {peers}/cephcsi ceph/usr/bin && cp pods.kubeconfig ceph && mkdir ceph/etc/ceph-csi-config
        {ENTER} sh -s {address} <../files/ceph/format.sh"
    );
    run(&site.folder(), &format).await?;
    for (file, content) in driver_config(site)? {
        fs::write(site.folder().join("ceph").join(file), content)?;
    }
    start_inside(site, "ceph-mon", "-d --id a")?;
    // Before the manager creates a pool of its own, so that this one has the ID 1 that the manual's mapping names.
    let pool = format!(
        "ceph osd new $(cat /var/lib/ceph/osd/ceph-0/fsid) && ceph osd pool create {POOL} 8"
    );
    inside(site, &pool).await?;
    start_ceph(site)?;
    let mirroring =
        format!("rbd pool init {POOL} && rbd mirror pool enable --site-name {name} {POOL} image");
    inside(site, &mirroring).await?;
    let key = "ceph-authtool /etc/ceph/keyring --print-key --name client.csi";
    inside(site, key).await
}

/// The files of ceph-csi's ConfigMap, by their paths below the root.
fn driver_config(site: Cluster) -> anyhow::Result<[(&'static str, String); 2]> {
    let monitors = [format!("{}:6789", site.address())];
    // ceph-csi looks up the ID in a volume's handle before it reads the mapping. Both IDs name this site's monitor.
    let clusters = Cluster::SITES.map(|id| json!({"clusterID": id.name(), "monitors": monitors}));
    Ok([
        (
            "etc/ceph-csi-config/config.json",
            json!(clusters).to_string(),
        ),
        (
            "etc/ceph-csi-config/cluster-mapping.json",
            mapping()?.into(),
        ),
    ])
}

/// The manual's `cluster-mapping.json`.
fn mapping() -> anyhow::Result<&'static str> {
    let mut lines = include_str!("../docs/ramen/ceph-setup.md").lines();
    let found = lines.find(|line| line.starts_with("[{\"clusterIDMapping\""));
    found.context("docs/ramen/ceph-setup.md has no mapping")
}

/// Makes the two pools peers, in both directions.
pub async fn pair() -> anyhow::Result<()> {
    let bootstrap = "rbd mirror pool peer bootstrap";
    let token = inside(Cluster::East, &format!("{bootstrap} create {POOL}")).await?;
    let import = format!("echo {token} | {bootstrap} import --direction rx-tx {POOL} -");
    inside(Cluster::West, &import).await.map(drop)
}

/// Starts Ceph and the driver, also after a power cut.
pub async fn start(site: Cluster) -> anyhow::Result<()> {
    start_ceph(site)?;
    start_mirror(site)?;
    let controller =
        "--type rbd --drivername rbd.csi.ceph.com --controllerserver --nodeid stand-in";
    start_inside(site, "cephcsi", controller)?;
    let generator = format!(
        "{ENTER} env KUBECONFIG=/pods.kubeconfig cephcsi --type controller --drivername rbd.csi.ceph.com --drivernamespace ceph-csi"
    );
    daemons::start(site, "omap-generator", &generator)?;
    // The variable, which names the hub, would override the flag `--kubeconfig`.
    let provisioner = format!(
        "KUBECONFIG=admin.kubeconfig {}/csi-provisioner --csi-address \"$PWD/ceph/tmp/csi.sock\" --timeout 3m
         --immediate-topology=false --extra-create-metadata --default-fstype ext4",
        quote(&peers::ceph()?)
    );
    daemons::start(site, "csi-provisioner", &provisioner)?;

    let node = site.first_node();
    let files = driver_config(site)?.map(|(file, content)| format!("echo '{content}' >/{file}"));
    let script = format!(
        "mkdir -p /etc/ceph-csi-config && {} && /etc/bed/ceph.sh",
        files.join(" && ")
    );
    nodes::run(node, &script).await?;
    let api = Api::new(site, "admin").await?;
    let path = format!("/apis/storage.k8s.io/v1/csinodes/{}", node.name());
    until(&format!("ceph-csi on {}", node.hostname()), async || {
        let registered = !items(&api.get(&path).await?, "/spec/drivers").is_empty();
        ensure!(registered, "the kubelet has not registered it");
        Ok(())
    })
    .await
}

fn start_ceph(site: Cluster) -> anyhow::Result<()> {
    start_inside(site, "ceph-mon", "-d --id a")?;
    start_inside(site, "ceph-osd", "-d --id 0")?;
    start_inside(site, "ceph-mgr", "-d --id a")
}

pub fn start_mirror(site: Cluster) -> anyhow::Result<()> {
    start_inside(site, MIRROR, "-d --id mirror")
}

pub async fn kill_mirror(site: Cluster) -> anyhow::Result<()> {
    daemons::kill(site, MIRROR).await
}

/// Whether the site has begun to copy a snapshot of the pool's only image, and not finished.
pub async fn is_receiving(site: Cluster) -> anyhow::Result<bool> {
    let list = format!("rbd snap ls --all --format json {POOL}/$(rbd ls {POOL})");
    let snapshots: Vec<Value> = serde_json::from_str(&inside(site, &list).await?)?;
    let mut states = snapshots.iter().map(|snapshot| &snapshot["namespace"]);
    Ok(states.any(|state| state["state"] == "non-primary" && state["complete"] == false))
}

/// Starts a daemon, unless it runs.
fn start_inside(site: Cluster, program: &str, arguments: &str) -> anyhow::Result<()> {
    if daemons::is_started(site, program) {
        return Ok(());
    }
    daemons::start(site, program, &format!("{ENTER} {program} {arguments}"))
}

/// Runs a script without single quotes as Ceph's administrator. Ceph's clients would wait forever for a cluster that is down.
async fn inside(site: Cluster, script: &str) -> anyhow::Result<String> {
    let command = format!("{ENTER} timeout 5m sh -ec '{script}'");
    run(&site.folder(), &command).await
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_has_the_mapping() {
        serde_json::from_str::<serde_json::Value>(super::mapping().unwrap()).unwrap();
    }
}
