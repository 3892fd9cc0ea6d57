//! The story of `--points`: a guest with two disks on TopoLVM goes back to a point that was taken while it wrote.

use anyhow::{Context, ensure};

use super::disks::{APP, Disk};
use super::user::{command, output, show};
use super::{BOTH, checks, manual};
use crate::layout::Cluster::{self, East, West};
use crate::shell::{progress, until};
use crate::{ledger, nodes};

const DISKS: [Disk; 2] = [APP[0], APP[1]];
const KUBECTL: &str = "kubectl -n dr-metro";

pub async fn protect() -> anyhow::Result<()> {
    for site in Cluster::SITES {
        for beginning in manual::NODE_SETTINGS {
            nodes::run(
                site.first_node(),
                manual::block(manual::NODE_PAGE, beginning)?,
            )
            .await?;
        }
        let site = site.name();
        command(&format!(
            "kubectl --context {site} apply -f charts/zone-points-access.yaml"
        ))
        .await?;
    }
    command("kubectl --context east apply -f testing/bed/files/points-vm.yaml").await?;
    checks::disks(&DISKS, East, BOTH, &[East]).await?;
    command("pgctl protect shop/app01 --zone metro --source east --wait --timeout 30m").await?;
    command("pgctl group create shop --vm app01").await?;
    protected_on(East).await
}

pub async fn restore() -> anyhow::Result<()> {
    let (least, instances) = (counts(|disk| disk.acknowledged)?, checks::instances()?);
    command(&format!(
        r#"{KUBECTL} patch protectiongroup shop --type merge -p '{{"spec":{{"recoveryPoints":{{"schedule":"@every 24h","retention":"48h"}}}}}}'"#
    ))
    .await?;
    let first = "jsonpath='{.status.recoveryPoints[0].name}'";
    command(&format!(
        "{KUBECTL} wait protectiongroup shop --for {first} --timeout 15m"
    ))
    .await?;
    // One more write may be on the disk, and not yet in the ledger.
    let most = counts(|disk| disk.acknowledged + 1)?;
    let point = output(&format!("{KUBECTL} get protectiongroup shop -o {first}")).await?;
    until("writes after the point", async || {
        let now = counts(|disk| disk.acknowledged)?;
        ensure!(now[1] > most[0] + 5, "the disks have {now:?} blocks");
        Ok(())
    })
    .await?;
    protected_on(East).await?;
    checks::same_instances(&instances)?;

    for (disk, blocks) in DISKS.into_iter().zip(least) {
        ledger::expect_restore(&disk.name(), blocks)?;
    }
    let point = point.trim();
    show(&format!(
        "kubectl dr restore pg/shop --point {point} --yes --wait --timeout 30m"
    ))
    .await?;
    protected_on(West).await?;
    let found = counts(|disk| disk.found)?;
    ensure!(
        found.iter().zip(&most).all(|(found, most)| found <= most),
        "the VM found {found:?} blocks, and the point has at most {most:?}"
    );
    ensure!(
        ledger::is_one_moment(&found),
        "the disks are from different moments: {found:?}"
    );
    progress(&format!(
        "  ok  the disks have every block from before the point and none from after it, and are from one moment: {found:?}"
    ));
    command("pgctl failback shop --yes --wait").await?;
    protected_on(East).await
}

fn counts(of: fn(&ledger::Disk) -> u64) -> anyhow::Result<Vec<u64>> {
    let all = ledger::read()?;
    let count = |disk: Disk| {
        all.get(&disk.name())
            .map(of)
            .context("the ledger lacks a disk")
    };
    DISKS.into_iter().map(count).collect()
}

async fn protected_on(site: Cluster) -> anyhow::Result<()> {
    command("pgctl status shop --wait").await?;
    checks::disks(&DISKS, site, BOTH, BOTH).await
}
