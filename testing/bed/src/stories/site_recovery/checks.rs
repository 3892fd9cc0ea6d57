//! What must hold after each step. Nothing here trusts a status that the product wrote.

use anyhow::{Context, ensure};

use super::disks::{self, CD_ROM, Disk};
use crate::api::{Api, CORE, KUBEVIRT, is_deleted, items, name, text};
use crate::layout::Cluster;
use crate::ledger;
use crate::shell::{progress, until};

/// Checks that each VM has one instance among the `alive` sites, on `active`, and that it writes; and that the volumes
/// of the `replicas` sites hold every acknowledged block.
pub async fn vms(
    vms: &[&str],
    active: Cluster,
    alive: &[Cluster],
    replicas: &[Cluster],
) -> anyhow::Result<()> {
    let mut all = disks::ALL.to_vec();
    all.retain(|disk| vms.contains(&disk.vm));
    disks(&all, active, alive, replicas).await
}

/// The same for these disks and their VMs.
pub async fn disks(
    disks: &[Disk],
    active: Cluster,
    alive: &[Cluster],
    replicas: &[Cluster],
) -> anyhow::Result<()> {
    let before = ledger::read().unwrap_or_default();
    for &disk in disks {
        let (vm, name) = (disk.vm, disk.name());
        let written = before.get(&name).filter(|_| disk != CD_ROM);
        let earlier = written.map_or(0, |disk| disk.acknowledged);
        // The inner result is a violation, which no waiting undoes.
        let acknowledged = until(
            &format!("{vm} to run on {} alone", active.name()),
            async || {
                let instance = only_instance(vm, active, alive).await?;
                let now = match ledger::read() {
                    Ok(now) => now,
                    Err(violation) => return Ok(Err(violation)),
                };
                let now = now
                    .get(&name)
                    .filter(|now| now.instance == instance && now.acknowledged > earlier);
                Ok(Ok(now
                    .with_context(|| format!("it does not use {name}"))?
                    .acknowledged))
            },
        )
        .await??;
        for &site in replicas {
            holds(site, disk, acknowledged).await?;
        }
        let sites: Vec<_> = replicas.iter().map(|site| site.name()).collect();
        progress(&format!(
            "  ok  {name}: one instance, on {}; all {acknowledged} acknowledged blocks are on {}",
            active.name(),
            sites.join(" and ")
        ));
    }
    Ok(())
}

/// Checks that a site has the acknowledged blocks of a disk.
pub async fn holds(site: Cluster, disk: Disk, acknowledged: u64) -> anyhow::Result<()> {
    let backing = disk.backing(site).await?;
    let found = disk.count(&backing).await?;
    ensure!(
        found >= acknowledged,
        "data loss: {} has {found} blocks on {}, and {acknowledged} were acknowledged",
        disk.name(),
        backing.node.hostname()
    );
    Ok(())
}

/// The UID of the VM's only instance.
pub async fn only_instance(vm: &str, active: Cluster, alive: &[Cluster]) -> anyhow::Result<String> {
    let mut found = None;
    for &site in alive {
        let all = Api::new(site, "admin")
            .await?
            .list(&format!(
                "{KUBEVIRT}/namespaces/shop/virtualmachineinstances"
            ))
            .await?;
        for instance in all.iter().filter(|instance| name(instance) == vm) {
            let phase = text(instance, "/status/phase");
            ensure!(
                site == active && phase == "Running" && !is_deleted(instance),
                "{} has an instance in phase {phase}",
                site.name()
            );
            found = Some(text(instance, "/metadata/uid").to_owned());
        }
    }
    found.context("it has no instance")
}

/// The instance that writes to each disk of production.
pub fn instances() -> anyhow::Result<Vec<String>> {
    Ok(ledger::read()?
        .into_iter()
        .filter(|(name, _)| !name.starts_with(ledger::TEST))
        .map(|(_, disk)| disk.instance)
        .collect())
}

/// Checks that these instances still run.
pub fn same_instances(before: &[String]) -> anyhow::Result<()> {
    let now = instances()?;
    ensure!(
        now == before,
        "a VM has restarted: the disks' instances were {before:?}, and are {now:?}"
    );
    progress("  ok  no VM has restarted");
    Ok(())
}

/// Checks that what happened to east has restarted no VM, and no container of the hub or of west.
pub async fn undisturbed(before: &[String]) -> anyhow::Result<()> {
    same_instances(before)?;
    no_restarts(&[Cluster::Hub, Cluster::West]).await
}

/// Checks that no container of these clusters has restarted. A node that reboots restarts its containers.
pub async fn no_restarts(clusters: &[Cluster]) -> anyhow::Result<()> {
    let mut containers = 0;
    for &cluster in clusters {
        for pod in Api::new(cluster, "admin")
            .await?
            .list(&format!("{CORE}/pods"))
            .await?
        {
            for container in items(&pod, "/status/containerStatuses") {
                let restarts = &container["restartCount"];
                ensure!(
                    *restarts == 0,
                    "pod {} on {} restarted {restarts} times",
                    name(&pod),
                    cluster.name()
                );
                containers += 1;
            }
        }
    }
    progress(&format!(
        "  ok  none of {containers} containers has restarted"
    ));
    Ok(())
}
