//! The hub and east are lost together, and a recovery plan brings the VMs back from west alone.

use super::user::{command, show};
use super::{BOTH, VMS, checks, manual, specs};
use crate::clusters;
use crate::layout::Cluster::{East, Hub, West};
use crate::shell::progress;

const ON_WEST: &str = "pgctl --context west";

/// Installs the plan operator, and waits until both sites have a copy of the plan.
pub async fn plan() -> anyhow::Result<()> {
    manual::install_plan_operator().await?;
    command("kubectl apply -f testing/bed/files/plan.yaml").await?;
    for condition in ["Ready", "Copied"] {
        command(&format!(
            "kubectl -n dr-plans wait recoveryplan/shop --for=condition={condition} --timeout=5m"
        ))
        .await?;
    }
    show("pgctl run start shop --mode unplanned --dry-run").await
}

pub async fn lose_hub() -> anyhow::Result<()> {
    progress("  The hub and east lose power: their nodes and their control planes");
    futures::try_join!(clusters::power_off(Hub), clusters::power_off(East)).map(drop)
}

pub async fn recover() -> anyhow::Result<()> {
    let before = checks::instances()?;
    show(&format!("{ON_WEST} recover --from west --yes")).await?;
    checks::same_instances(&before)?;
    show(&format!(
        "{ON_WEST} run start shop --mode unplanned --yes --wait"
    ))
    .await?;
    checks::vms(VMS, West, &[West], &[West]).await
}

/// The old hub runs beside the new one until it has found the newer claim.
pub async fn hub_returns() -> anyhow::Result<()> {
    let before = checks::instances()?;
    futures::try_join!(clusters::power_on(Hub), clusters::power_on(East))?;
    command(&format!("{ON_WEST} recover --from east west --yes")).await?;
    command(&format!("{ON_WEST} status shop --wait")).await?;
    command(
        "kubectl --context hub -n dr-metro wait pz metro --timeout=10m \
         --for=jsonpath='{.status.conditions[?(@.type==\"Ready\")].reason}'=ClusterAlreadyClaimed",
    )
    .await?;
    checks::vms(VMS, West, BOTH, BOTH).await?;
    checks::same_instances(&before)
}

pub async fn fail_back() -> anyhow::Result<()> {
    show(&format!(
        "{ON_WEST} run start shop --mode failback --yes --wait"
    ))
    .await?;
    command(&format!("{ON_WEST} status shop --wait")).await?;
    checks::vms(VMS, East, BOTH, BOTH).await?;
    for vm in VMS {
        specs::kept(East, vm).await?;
    }
    Ok(())
}
