//! The story of `--libvirt`: KubeVirt's own virt-handler and virt-launcher run a guest on the frontend volume.

use anyhow::{Context, ensure};

use super::disks::{APP, Disk};
use super::user::command;
use super::{BOTH, checks};
use crate::api::{Api, CORE, KUBEVIRT, is_deleted, text, uid};
use crate::layout::Cluster::{self, East, West};
use crate::layout::LEDGER;
use crate::nodes;
use crate::shell::until;
use crate::stand_ins::virt_handler::{launcher, private_folder};

const ROOT: Disk = APP[0];

pub async fn start() -> anyhow::Result<()> {
    command("kubectl --context east apply -f testing/bed/files/kubevirt-vm.yaml").await?;
    let disk = until("the VM's volume", async || ROOT.backing(East).await).await?;
    nodes::run(
        disk.node,
        &format!("guest install {} {}", disk.device, ROOT.name()),
    )
    .await?;
    command(r#"kubectl --context east -n shop patch vm app01 --type merge -p '{"spec":{"runStrategy":"Always"}}'"#).await?;
    writes_on(East, &[East]).await
}

pub async fn protect() -> anyhow::Result<()> {
    command("pgctl protect shop/app01 --zone metro --source east --wait --timeout 30m").await?;
    command("pgctl group create shop --vm app01").await?;
    command("pgctl status shop --wait").await?;
    writes_on(East, BOTH).await
}

pub async fn fail_over() -> anyhow::Result<()> {
    command("pgctl failover shop --to west --budget 30m --timeout 35m --yes --wait").await?;
    command("pgctl status shop --wait").await?;
    writes_on(West, BOTH).await
}

/// Connects the new instance's serial port to the ledger, until its QEMU ends, and checks its writes.
async fn writes_on(site: Cluster, replicas: &[Cluster]) -> anyhow::Result<()> {
    let api = Api::new(site, "admin").await?;
    let disk = ROOT.backing(site).await?;
    until("libvirt to start the guest", async || {
        let instance = api.get(&format!("{KUBEVIRT}/namespaces/shop/virtualmachineinstances/app01")).await?;
        let phase = text(&instance, "/status/phase");
        ensure!(phase == "Running" && !is_deleted(&instance), "it is {phase}");
        let pods = api.list(&format!("{CORE}/namespaces/shop/pods")).await?;
        let folder = private_folder(launcher(&pods, &instance).context("it has no pod")?);
        let (instance, device) = (uid(&instance), &disk.device);
        let connect = format!(
            "cd {folder}/{instance} && export SERIAL=virt-serial0 && [ -S $SERIAL ] &&
             setsid --fork guest write {LEDGER} app01 {instance} root={device} >>/var/log/guest.log 2>&1"
        );
        nodes::run(disk.node, &connect).await
    })
    .await?;
    checks::disks(&[ROOT], site, BOTH, replicas).await
}
