//! An earlier release protects a VM, and is upgraded while the VM writes. After the uninstallation, a new user starts afresh.

use anyhow::{Context, ensure};

use super::disks::ROOT_DISK;
use super::user::{command, show};
use super::{BOTH, checks, manual, specs};
use crate::api::{Api, CORE, is_ready, items, name, text};
use crate::images::REGISTRY;
use crate::layout::Cluster::{self, East, West};
use crate::shell::{progress, quote, until};
use crate::{layout, nodes, peers, previous};

fn release() -> anyhow::Result<previous::Release> {
    previous::Release::current().context("the bed was started without --upgrade")
}

/// Runs a command with the charts, programs and images of that release.
async fn with_previous(line: &str) -> anyhow::Result<()> {
    progress(&format!("  {} $ {line}", release()?.version()));
    let (folder, registry) = (quote(&previous::folder()), previous::REGISTRY);
    let script = format!("cd {folder} && export PATH=$PWD/bin:$PATH REGISTRY={registry}\n{line}");
    crate::shell::user(&script).await.map(drop)
}

pub async fn install_previous() -> anyhow::Result<()> {
    let page = std::fs::read_to_string(previous::folder().join(release()?.install_page()))?;
    for heading in [manual::CONTROLLER, manual::ZONE] {
        for line in manual::commands(&page, heading)? {
            with_previous(&line).await?;
        }
    }
    Ok(())
}

pub async fn protect_with_previous() -> anyhow::Result<()> {
    command("kubectl --context east apply -f testing/bed/files/block-vm.yaml").await?;
    checks::disks(&[ROOT_DISK], East, BOTH, &[East]).await?;
    specs::remember(East, "db01").await?;
    with_previous("pgctl protect db01 -n shop --zone metro --source east --wait").await?;
    with_previous("pgctl group create shop --vm db01").await?;
    with_previous("pgctl status shop --wait").await?;
    checks::disks(&[ROOT_DISK], East, BOTH, BOTH).await
}

pub async fn upgrade() -> anyhow::Result<()> {
    let (instances, interruptions) = (checks::instances()?, interruptions().await?);
    for line in manual::section(manual::UPGRADE)? {
        // The old images are in a registry of their own.
        let registry = "--set image.registry=$REGISTRY --wait";
        command(&line.replace("--wait", registry)).await?;
    }
    for cluster in Cluster::ALL {
        operators_are_replaced(cluster).await?;
    }
    manual::allow_clear_text_if_needed().await?;
    let has_tls = peers::drbd_utils().is_some();
    if has_tls {
        manual::await_encryption().await?;
    }
    command("pgctl status shop --wait").await?;
    with_previous("pgctl status shop --wait").await?;
    show("kubectl dr check --wait").await?;
    checks::disks(&[ROOT_DISK], East, BOTH, BOTH).await?;
    checks::same_instances(&instances)?;
    // The switch to TLS reconnects the replicas.
    if has_tls {
        return Ok(());
    }
    not_interrupted(&interruptions).await
}

pub async fn round_trip() -> anyhow::Result<()> {
    let before = interruptions().await?;
    for (verb, site) in [("failover", West), ("failback", East)] {
        move_to(verb, site).await?;
    }
    not_interrupted(&before).await
}

pub async fn uninstall() -> anyhow::Result<()> {
    command("pgctl group delete shop --yes --wait").await?;
    manual::follow(manual::UNINSTALL).await?;
    checks::disks(&[ROOT_DISK], East, BOTH, &[East]).await?;
    specs::unchanged(East, "db01").await
}

/// Follows the quick install, on clusters from which the namespaces that the uninstallation has kept are deleted too.
pub async fn start_afresh() -> anyhow::Result<()> {
    for cluster in Cluster::ALL {
        let kubectl = format!("kubectl --context {}", cluster.name());
        command(&format!(
            "{kubectl} delete namespace site-recovery-system dr-metro --ignore-not-found"
        ))
        .await?;
    }
    for beginning in manual::QUICK_INSTALL {
        let block = manual::block(manual::QUICK_PAGE, beginning)?;
        for line in block.replace("registry.example/dr", REGISTRY).lines() {
            show(line).await?;
        }
        manual::allow_clear_text_if_needed().await?;
    }
    checks::disks(&[ROOT_DISK], East, BOTH, BOTH).await?;
    move_to("failover", West).await
}

pub async fn move_to(verb: &str, site: Cluster) -> anyhow::Result<()> {
    show(&format!("kubectl dr {verb} shop --yes --wait")).await?;
    command("pgctl status shop --wait").await?;
    checks::disks(&[ROOT_DISK], site, BOTH, BOTH).await?;
    specs::kept(site, "db01").await
}

/// Waits until all pods outside the VM's namespace are ready with the new images.
async fn operators_are_replaced(cluster: Cluster) -> anyhow::Result<()> {
    let api = Api::new(cluster, "admin").await?;
    let path = format!("{CORE}/pods?fieldSelector=metadata.namespace!%3Dshop");
    let count = until(&format!("the new pods on {}", cluster.name()), async || {
        let pods = api.list(&path).await?;
        ensure!(pods.len() == 2, "it has {} pods", pods.len());
        for pod in &pods {
            let mut containers = items(pod, "/spec/containers").iter();
            let is_new = containers.all(|one| text(one, "/image").starts_with(REGISTRY));
            ensure!(is_new, "{} has an old image", name(pod));
            ensure!(is_ready(pod), "{} is not Ready", name(pod));
        }
        Ok(pods.len())
    })
    .await?;
    progress(&format!(
        "  ok  {} runs {count} pods, with the new images",
        cluster.name()
    ));
    Ok(())
}

/// Each line of the sites' kernel logs that tells of a resync, or of the end of a connection.
pub async fn interruptions() -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    for node in layout::Node::all().filter(|node| BOTH.contains(&node.cluster)) {
        let log = nodes::run(node, "dmesg | grep -E 'Began resync|conn\\( Connected ->'").await?;
        lines.extend(log.lines().map(|line| format!("{}: {line}", node.name())));
    }
    Ok(lines)
}

pub async fn not_interrupted(before: &[String]) -> anyhow::Result<()> {
    let mut new = interruptions().await?;
    new.retain(|line| !before.contains(line));
    ensure!(
        new.is_empty(),
        "replication was interrupted:\n{}",
        new.join("\n")
    );
    progress("  ok  DRBD has stayed connected, and has resynced nothing");
    Ok(())
}
