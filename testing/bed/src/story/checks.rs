//! What must hold after each step. Nothing here trusts a status that the product wrote.

use anyhow::{Context, ensure};

use crate::api::{Api, CORE, KUBEVIRT, is_deleted, items, name, text};
use crate::layout::{Cluster, Node};
use crate::shell::{progress, until};
use crate::{ledger, nodes};

/// Each disk of `files/vms.yaml`: its VM, its volume, and the claim that holds its data on either site.
const DISKS: [(&str, &str, &str); 3] = [
    ("db01", "rootdisk", "db01"),
    ("web01", "root", "web01-root"),
    ("web01", "data", "web01-data"),
];

/// Checks that each VM has one instance among the `alive` sites, on `active`, and that it writes; and that the volumes
/// of the `replicas` sites hold every acknowledged block.
pub async fn vms(
    vms: &[&str],
    active: Cluster,
    alive: &[Cluster],
    replicas: &[Cluster],
) -> anyhow::Result<()> {
    let before = ledger::read().unwrap_or_default();
    for (vm, volume, claim) in DISKS.into_iter().filter(|(vm, ..)| vms.contains(vm)) {
        let disk = format!("{vm}/{volume}");
        let earlier = before.get(&disk).map_or(0, |disk| disk.acknowledged);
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
                    .get(&disk)
                    .filter(|now| now.instance == instance && now.acknowledged > earlier);
                Ok(Ok(now
                    .with_context(|| format!("it does not write to {volume}"))?
                    .acknowledged))
            },
        )
        .await??;
        for &site in replicas {
            let (node, device) = volume_of(site, claim).await?;
            let found: u64 = nodes::run(node, &format!("guest count {device} {disk}"))
                .await?
                .parse()?;
            ensure!(
                found >= acknowledged,
                "data loss: {disk} has {found} blocks on {}, and {acknowledged} were acknowledged",
                node.hostname()
            );
        }
        let sites: Vec<_> = replicas.iter().map(|site| site.name()).collect();
        progress(&format!(
            "  ok  {disk}: one instance, on {}; all {acknowledged} acknowledged blocks are on {}",
            active.name(),
            sites.join(" and ")
        ));
    }
    Ok(())
}

/// The UID of the VM's only instance.
async fn only_instance(vm: &str, active: Cluster, alive: &[Cluster]) -> anyhow::Result<String> {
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

/// The node and the logical volume behind a claim.
pub async fn volume_of(site: Cluster, claim: &str) -> anyhow::Result<(Node, String)> {
    let api = Api::new(site, "admin").await?;
    let claim = api
        .get(&format!(
            "{CORE}/namespaces/shop/persistentvolumeclaims/{claim}"
        ))
        .await?;
    let node = Node::named(text(
        &claim,
        "/metadata/annotations/volume.kubernetes.io~1selected-node",
    ));
    let volume = api
        .get(&format!(
            "{CORE}/persistentvolumes/{}",
            text(&claim, "/spec/volumeName")
        ))
        .await?;
    Ok((
        node.context("the claim has no node")?,
        text(&volume, "/spec/local/path").into(),
    ))
}

/// The instance that writes to each disk.
pub fn instances() -> anyhow::Result<Vec<String>> {
    Ok(ledger::read()?
        .into_values()
        .map(|disk| disk.instance)
        .collect())
}

/// Checks that what happened to east has restarted no VM, and no container of the hub or of west.
pub async fn undisturbed(before: &[String]) -> anyhow::Result<()> {
    ensure!(instances()? == before, "a VM has restarted");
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

/// Checks that the owner's settings are on the VM, and with `unprotected` that nothing of the product's is.
pub async fn owners_choices(site: Cluster, unprotected: bool) -> anyhow::Result<()> {
    let vm = Api::new(site, "admin")
        .await?
        .get(&format!("{KUBEVIRT}/namespaces/shop/virtualmachines/db01"))
        .await?;
    let selector = &vm["spec"]["template"]["spec"]["nodeSelector"];
    ensure!(
        selector["tier"] == "database",
        "db01 has lost its node selector: {selector}"
    );
    let strategy = text(&vm, "/spec/runStrategy");
    ensure!(
        strategy == "RerunOnFailure",
        "db01 has the run strategy {strategy}"
    );
    if unprotected {
        ensure!(
            *selector == serde_json::json!({"tier": "database"}),
            "db01 is still pinned: {selector}"
        );
    }
    Ok(())
}

/// Checks that the sites have no anchor, no volume of Farshore's own and no DRBD device.
pub async fn nothing_left() -> anyhow::Result<()> {
    for site in Cluster::SITES {
        let api = Api::new(site, "admin").await?;
        until(
            &format!("Farshore's objects to leave {}", site.name()),
            async || {
                for resource in ["pods", "persistentvolumeclaims", "persistentvolumes"] {
                    for object in api.list(&format!("{CORE}/{resource}")).await? {
                        ensure!(
                            !name(&object).contains("drbd"),
                            "{resource}/{} is left",
                            name(&object)
                        );
                    }
                }
                Ok(())
            },
        )
        .await?;
    }
    for node in Cluster::SITES.into_iter().flat_map(Cluster::nodes) {
        let devices = nodes::run(node, "ls /sys/block | grep drbd || true").await?;
        ensure!(
            devices.is_empty(),
            "{} still has {devices}",
            node.hostname()
        );
    }
    Ok(())
}
