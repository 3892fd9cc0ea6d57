//! The story of `--storage`: a guest in QEMU, on TopoLVM and a multipath device, on nodes with default settings.

use anyhow::{Context, ensure};

use super::disks::{self, APP};
use super::user::{command, policy, reported};
use super::{BOTH, checks, leftovers, manual, specs, strict};
use crate::api::{Api, CORE};
use crate::layout::Cluster::{self, East, West};
use crate::shell::{progress, until};
use crate::stand_ins::virt_handler;
use crate::{ledger, nodes};

const REQUEST: &str = "protectionrequests/app01";
const PROTECT: &str = "pgctl protect shop/app01 --zone metro --source east";

pub async fn start() -> anyhow::Result<()> {
    command("kubectl --context east apply -f testing/bed/files/storage-vm.yaml").await?;
    checks::disks(&APP, East, BOTH, &[East]).await?;
    specs::remember(East, "app01").await?;
    // The events of a boot. The disks were blank when the node first saw them.
    let events = "udevadm trigger --action add --subsystem-match block --settle
                  udevadm trigger --action change --sysname-match 'loop*' --settle && ls /dev/mapper";
    let maps = nodes::run(East.first_node(), events).await?;
    ensure!(
        maps.contains("-part1") && maps.contains("guest-data"),
        "the node has not taken the guest's disks: {maps}"
    );
    progress("  ok  east's node has mapped the guest's partition and activated its volume group");
    Ok(())
}

/// With west on sectors of 4 KiB, the request must name all that is in the way, and leave the VM alone.
pub async fn refused() -> anyhow::Result<()> {
    let before = checks::instances()?;
    policy(r#"{"storageClassMappings":[{"source":"topolvm","target":"topolvm-4k"}]}"#).await?;
    command(PROTECT).await?;
    reported(
        REQUEST,
        "Protected",
        Some(false),
        &["global_filter", "skip_kpartx", "4096"],
    )
    .await?;
    command("pgctl unprotect app01 --zone metro --yes --wait").await?;
    policy(r#"{"storageClassMappings":null}"#).await?;
    checks::disks(&APP, East, BOTH, &[East]).await?;
    specs::unchanged(East, "app01").await?;
    checks::same_instances(&before)
}

/// The request waits until the nodes have the manual's settings.
pub async fn protect() -> anyhow::Result<()> {
    command(PROTECT).await?;
    reported(
        REQUEST,
        "Protected",
        Some(false),
        &["global_filter", "skip_kpartx"],
    )
    .await?;
    manual::configure_nodes().await?;
    nodes::run(
        East.first_node(),
        "udevadm settle && dmsetup remove guest-data 35000000000000001-part1",
    )
    .await?;
    reported(REQUEST, "Protected", Some(true), &[]).await?;
    command("pgctl group create shop --vm app01").await?;
    protected_on(East).await
}

pub async fn enlarge() -> anyhow::Result<()> {
    let before = checks::instances()?;
    for claim in ["app01-root", "app01-data"] {
        command(&format!(
            r#"kubectl --context east -n shop patch pvc {claim} -p '{{"spec":{{"resources":{{"requests":{{"storage":"128Mi"}}}}}}}}'"#
        ))
        .await?;
    }
    for site in Cluster::SITES {
        until(
            &format!("two larger DRBD devices on {}", site.name()),
            async || {
                let sectors = nodes::run(site.first_node(), "cat /sys/block/drbd*/size").await?;
                let larger =
                    |size: &&str| size.parse().is_ok_and(|size: u64| size * 512 >= 96 << 20);
                ensure!(
                    sectors.lines().filter(larger).count() == 2,
                    "their sectors are {sectors:?}"
                );
                Ok(())
            },
        )
        .await?;
    }
    protected_on(East).await?;
    checks::same_instances(&before)
}

pub async fn test_failover() -> anyhow::Result<()> {
    let (before, instances) = (ledger::read()?, checks::instances()?);
    let volumes = async || nodes::run(West.first_node(), "lvs --noheadings -o lv_name bed").await;
    let replicas = volumes().await?;
    command("kubectl dr test pg/shop --no-isolation --yes --wait --timeout 30m").await?;
    let mut counts = Vec::new();
    for disk in APP.map(disks::Disk::name) {
        let found = until(&format!("the test VM to write to {disk}"), async || {
            let test = ledger::read()?.remove(&format!("{}{disk}", ledger::TEST));
            let test = test.filter(|test| test.acknowledged > test.found);
            Ok(test.context("the ledger has no write")?.found)
        })
        .await?;
        let earlier = before
            .get(&disk)
            .context("the ledger lacks a disk")?
            .acknowledged;
        ensure!(
            found >= earlier,
            "the test VM has {found} blocks of {disk}, and {earlier} were acknowledged before the test"
        );
        counts.push(found);
    }
    ensure!(
        ledger::is_one_moment(&counts),
        "the test VM's disks are from different moments: {counts:?}"
    );
    progress(&format!(
        "  ok  the test VM's disks have every earlier block, and are from one moment: {counts:?}"
    ));
    command("kubectl -n dr-metro delete testfailover --all --timeout 10m").await?;
    until(
        "the test's snapshots and volumes to leave the pool",
        async || {
            let now = volumes().await?;
            ensure!(now == replicas, "it has {now}");
            Ok(())
        },
    )
    .await?;
    protected_on(East).await?;
    checks::same_instances(&instances)
}

/// A block of the standby is damaged below DRBD. A verification must find it, and a resync restore it.
pub async fn verify() -> anyhow::Result<()> {
    let annotate =
        "kubectl -n dr-metro annotate --overwrite protectionrequest app01 siterecovery.trilio.io";
    command(&format!("{annotate}/verify=true")).await?;
    reported(REQUEST, "ReplicasVerified", Some(true), &[]).await?;
    let disk = APP[0].backing(West).await?;
    let damage = format!(
        "dd if=/dev/zero of={} bs=4k seek=257 count=1 oflag=direct",
        disk.device
    );
    nodes::run(disk.node, &damage).await?;
    ensure!(
        APP[0].count(&disk).await? == 1,
        "the second block is not damaged"
    );
    command(&format!("{annotate}/verify=true")).await?;
    reported(REQUEST, "ReplicasVerified", Some(false), &["resync-from"]).await?;
    reported(REQUEST, "Recoverable", Some(false), &[]).await?;
    command(&format!("{annotate}/resync-from=east")).await?;
    super::user::recoverable(REQUEST).await?;
    protected_on(East).await
}

/// A suspended device blocks the thread that submits to it. That is QEMU's main thread, until the VM's next start.
pub async fn strict_failover() -> anyhow::Result<()> {
    strict::set_strict(true, East, APP.len()).await?;
    reported(REQUEST, "Strict", Some(true), &["io: threads"]).await?;
    suspend(East, "silent").await?;
    command("pgctl failover shop --to west --yes --wait").await?;
    protected_on(West).await?;
    suspend(West, "running").await?;
    strict::set_strict(false, West, APP.len()).await
}

async fn suspend(site: Cluster, expected: &str) -> anyhow::Result<()> {
    let before = checks::instances()?;
    progress("  The link between the sites is cut");
    strict::set_link(false).await?;
    reported(REQUEST, "Strict", Some(true), &["suspended"]).await?;
    let path = format!("{CORE}/namespaces/shop/pods?labelSelector=kubevirt.io%3Dvirt-launcher");
    let pods = Api::new(site, "admin").await?.list(&path).await?;
    let folder = virt_handler::private_folder(pods.first().context("the VM has no pod")?);
    let status = format!("lvs >/dev/null && cd {folder} && guest status monitor");
    let status = nodes::run(site.first_node(), &status).await?;
    ensure!(
        status == expected,
        "QEMU's monitor is {status}, not {expected}"
    );
    progress(&format!(
        "  ok  the node's LVM answers, and QEMU is {status}"
    ));
    strict::nothing_alone(&APP, site).await?;
    strict::set_link(true).await?;
    reported(REQUEST, "Strict", Some(true), &["No write"]).await?;
    protected_on(site).await?;
    checks::same_instances(&before)
}

pub async fn fail_back() -> anyhow::Result<()> {
    command("pgctl failback shop --yes --wait").await?;
    protected_on(East).await
}

pub async fn unprotect() -> anyhow::Result<()> {
    command("pgctl group delete shop --yes --wait").await?;
    command("pgctl unprotect app01 --zone metro --yes --wait").await?;
    checks::disks(&APP, East, BOTH, &[East]).await?;
    specs::unchanged(East, "app01").await?;
    leftovers::only_thin_volumes([3, 0]).await
}

async fn protected_on(site: Cluster) -> anyhow::Result<()> {
    command("pgctl status shop --wait").await?;
    checks::disks(&APP, site, BOTH, BOTH).await?;
    specs::kept(site, "app01").await
}
