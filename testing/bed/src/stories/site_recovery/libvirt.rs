//! The story of `--libvirt`: Linux and PostgreSQL under KubeVirt's own virt-handler and virt-launcher, with a client outside.

use clap::ValueEnum;

use super::linux::{active, without_restart_on};
use super::user::{ZONE, command, output, show};
use super::{BOTH, backup, checks, deleted_namespace, leftovers, linux, manual, specs, unattended};
use crate::layout::Cluster::{self, East, West};
use crate::shell::{now, progress, until};
use crate::stories::Variant;
use crate::stories::database::ledger::{self, Ledger};
use crate::stories::database::{Database, SHOP, client};
use crate::{clusters, layout, velero};

const WAIT: &str = "--yes --wait --timeout 30m";

#[derive(Clone, Copy, ValueEnum)]
pub enum Step {
    StartVm,
    Install,
    Protect,
    Test,
    Failover,
    LoseSite,
    Resync,
    Failback,
    Unprotect,
    TakePoint,
    DeleteNamespace,
    Restore,
    Restored,
    StartVelero,
    BackUp,
    RestoreBackup,
    StartDns,
    Witness,
    Plan,
    LoseHub,
    HubReturns,
    LoseStandby,
    StandbyReturns,
    IsolatePrimary,
    EndIsolation,
    LosePrimary,
    PrimaryReturns,
}

pub fn steps(variant: Variant) -> &'static [Step] {
    use Step::*;
    match variant {
        Variant::DeletedNamespace => &[
            StartVm,
            Install,
            Protect,
            TakePoint,
            DeleteNamespace,
            Restore,
            Restored,
        ],
        Variant::Backup => &[
            StartVm,
            Install,
            Protect,
            StartVelero,
            BackUp,
            RestoreBackup,
        ],
        Variant::Unattended => &[
            StartVm,
            StartDns,
            Install,
            Protect,
            Witness,
            Plan,
            LoseHub,
            HubReturns,
            LoseStandby,
            StandbyReturns,
            IsolatePrimary,
            EndIsolation,
            LosePrimary,
            PrimaryReturns,
        ],
        _ => &Step::value_variants()[..TakePoint as usize],
    }
}

pub async fn take(step: Step) -> anyhow::Result<()> {
    let began = now();
    match step {
        Step::StartVm => return start().await,
        Step::Install => return install().await,
        Step::TakePoint => return deleted_namespace::take_point().await,
        Step::DeleteNamespace => return deleted_namespace::delete().await,
        Step::Restore => return deleted_namespace::restore().await,
        Step::Restored => return deleted_namespace::check().await,
        Step::StartVelero => return velero::start(East).await,
        Step::BackUp => return backup::take().await,
        Step::RestoreBackup => return without_restart(&[East], backup::restore()).await,
        Step::Protect => {
            let options = "--group shop --online";
            show(&format!("kubectl dr protect shop/db01 {options} {WAIT}")).await?;
            protected(&[East]).await?;
        }
        Step::Test => without_restart(&[East], test()).await?,
        Step::Failover => {
            show(&format!("kubectl dr failover shop --to west {WAIT}")).await?;
            protected(&[East, West]).await?;
        }
        Step::LoseSite => {
            layout::FULL_LOAD.set()?;
            ledger::writes(West).await?;
            progress("  West loses power: its node and its control plane");
            clusters::power_off(West).await?;
            layout::FULL_LOAD.unset()?;
            let failover = "kubectl dr failover --from west --type unplanned";
            show(&format!("{failover} {WAIT}")).await?;
            serves(&[East, West, East], &[East], &[East]).await?;
        }
        Step::Resync => without_restart(&[East, West, East], clusters::power_on(West)).await?,
        Step::Failback => {
            show(&format!("kubectl dr failback shop {WAIT}")).await?;
            protected(&[East, West, East, West]).await?;
        }
        Step::Unprotect => {
            command("kubectl dr group delete shop --yes --wait").await?;
            show(&format!("kubectl dr unprotect vm/shop/db01 {WAIT}")).await?;
            serves(&[East, West, East, West], BOTH, &[West]).await?;
            specs::given_back(West, linux::VM).await?;
            // East keeps the disks that the VM's owner created.
            leftovers::only_thin_volumes([2, 2]).await?;
        }
        Step::StartDns => unattended::setup::start_dns().await?,
        Step::Witness => unattended::setup::turn_on_witness().await?,
        Step::Plan => unattended::setup::apply_plan().await?,
        Step::LoseHub => unattended::lose_hub().await?,
        Step::HubReturns => unattended::hub_returns().await?,
        Step::LoseStandby => unattended::lose_standby().await?,
        Step::StandbyReturns => unattended::standby_returns().await?,
        Step::IsolatePrimary => unattended::isolate_primary().await?,
        Step::EndIsolation => unattended::end_isolation().await?,
        Step::LosePrimary => unattended::lose_primary().await?,
        Step::PrimaryReturns => unattended::primary_returns().await?,
    }
    let outage = Ledger::read()?.longest_outage_since(began)?;
    progress(&format!("  time  the client's longest outage: {outage} s"));
    Ok(())
}

async fn start() -> anyhow::Result<()> {
    manual::configure_nodes().await?;
    linux::create().await?;
    client::start(&Database::answering(East, SHOP).await?).await?;
    serves(&[East], BOTH, &[East]).await?;
    specs::remember(East, linux::VM).await
}

async fn install() -> anyhow::Result<()> {
    let commands = manual::block(manual::QUICK_PAGE, manual::QUICK_INSTALL[0])?;
    for line in commands.lines() {
        command(&line.replace("registry.example/dr", "$REGISTRY")).await?;
    }
    manual::allow_clear_text_if_needed().await?;
    // An emulated node takes minutes to stop and start a VM.
    let timeout = r#"{"spec":{"failover":{"budgetSeconds":1200}}}"#;
    command(&format!(
        "kubectl -n dr-metro patch {ZONE} --type merge -p '{timeout}'"
    ))
    .await
}

async fn test() -> anyhow::Result<()> {
    let began = now();
    // The bed's network enforces no NetworkPolicy.
    show(&format!("kubectl dr test shop --no-isolation {WAIT}")).await?;
    let namespace = output(
        "kubectl -n dr-metro get testfailover -o jsonpath='{.items[-1].status.testNamespace}'",
    )
    .await?;
    let held = linux::last_disconnection(West).await?;
    let rows = Ledger::read()?.committed_before(held.max(began));
    let address = linux::address(West, &namespace).await?;
    command("kubectl -n dr-metro wait testfailover --all --for=condition=GuestsSeen --timeout=5m")
        .await?;
    let copy = Database::answering_at(West, &namespace, &address).await?;
    copy.holds(&rows, "every row from before its snapshot")
        .await?;
    linux::check_file_systems(West, &namespace).await?;
    command(&format!("kubectl dr test shop --cleanup {WAIT}")).await
}

/// Checks that the VM is protected after the action, and has kept running.
async fn without_restart(
    turns: &[Cluster],
    action: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    without_restart_on(active(turns)?, async {
        action.await?;
        protected(turns).await
    })
    .await
}

async fn protected(turns: &[Cluster]) -> anyhow::Result<()> {
    command("kubectl dr wait shop --for protected --timeout 30m").await?;
    serves(turns, BOTH, BOTH).await?;
    super::user::recoverable("protectionrequests/db01").await?;
    specs::kept(active(turns)?, linux::VM).await
}

/// Checks that the sites have served in these turns, that the last has every acknowledged row and the only instance
/// among the `alive` sites, and that the file systems of the `replicas` sites are consistent.
async fn serves(turns: &[Cluster], alive: &[Cluster], replicas: &[Cluster]) -> anyhow::Result<()> {
    let site = active(turns)?;
    ledger::writes(site).await?;
    linux::address(site, SHOP).await?;
    let alone = async || checks::only_instance(linux::VM, site, alive).await;
    until("the VM to have one instance", alone).await?;
    let ledger = Ledger::read()?;
    ledger.served_in_turn(turns)?;
    let database = Database::answering(site, SHOP).await?;
    let rows = ledger.committed_before(now());
    database.holds(&rows, "every acknowledged row").await?;
    let checks = replicas
        .iter()
        .map(|&site| linux::check_file_systems(site, SHOP));
    futures::future::try_join_all(checks).await.map(drop)
}
