//! Site Recovery's story, as a user would type it.

mod backup;
mod checks;
mod deleted_namespace;
mod disks;
mod encryption;
mod leftovers;
pub mod libvirt;
mod linux;
mod maintenance;
mod manual;
mod module;
mod point_cut;
mod points;
mod specs;
mod standby;
mod storage;
mod strict;
mod tutorial;
pub mod unattended;
mod upgrade;
mod user;
mod worst_night;

use std::time::Duration;

use clap::ValueEnum;

use self::user::{ZONE, command, reported, show};
use super::Variant;
use crate::api::Api;
use crate::layout::Cluster::{self, East, West};
use crate::shell::{progress, until};
use crate::{clusters, relay};

const BOTH: &[Cluster] = &Cluster::SITES;
const VMS: &[&str] = &["db01", "web01"];

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Step {
    Install,
    StartVms,
    NoModule,
    LoadModule,
    Protect,
    Failover,
    Failback,
    LoseSite,
    SiteReturns,
    RoundTrip,
    Strict,
    RebootStandby,
    Unprotect,
    Uninstall,
    ProtectOne,
    LimitCpu,
    SlowFailover,
    Plan,
    LoseHub,
    Recover,
    HubReturns,
    PlanFailback,
    InstallPrevious,
    ProtectWithPrevious,
    Upgrade,
    UpgradedRoundTrip,
    SpeedUp,
    EncryptedRoundTrip,
    UninstallUpgraded,
    QuickInstall,
    StartGuest,
    Refused,
    FixNodes,
    Enlarge,
    TestFailover,
    Verify,
    StrictFailover,
    GuestFailback,
    UnprotectGuest,
    Reapply,
    DrainSite,
    DrainedFailover,
    MoveStandby,
    ProtectTwoDisks,
    RestorePoint,
    CutDuringPoint,
    FollowStatus,
    Tutorial,
    Pulled,
}

pub fn steps(variant: Variant) -> &'static [Step] {
    use Step::*;
    match variant {
        Variant::Slow => &[Install, StartVms, ProtectOne, LimitCpu, SlowFailover],
        Variant::WorstNight => &[
            Install,
            StartVms,
            Protect,
            Plan,
            LoseHub,
            Recover,
            HubReturns,
            PlanFailback,
        ],
        Variant::Upgrade => &[
            InstallPrevious,
            ProtectWithPrevious,
            Upgrade,
            UpgradedRoundTrip,
            SpeedUp,
            EncryptedRoundTrip,
            UninstallUpgraded,
            QuickInstall,
        ],
        Variant::Storage => &[
            Install,
            StartGuest,
            Refused,
            FixNodes,
            Enlarge,
            TestFailover,
            Verify,
            StrictFailover,
            GuestFailback,
            UnprotectGuest,
        ],
        Variant::Maintenance => &[
            Install,
            StartVms,
            Protect,
            Reapply,
            DrainSite,
            DrainedFailover,
            MoveStandby,
            Failback,
        ],
        Variant::Points => &[Install, ProtectTwoDisks, RestorePoint],
        Variant::PointCut => &[Install, ProtectTwoDisks, Plan, CutDuringPoint, FollowStatus],
        Variant::Tutorial => &[Tutorial, Pulled],
        _ => &[
            Install,
            StartVms,
            NoModule,
            LoadModule,
            Protect,
            Failover,
            Failback,
            LoseSite,
            SiteReturns,
            RoundTrip,
            Strict,
            RebootStandby,
            Unprotect,
            Uninstall,
        ],
    }
}

pub async fn take(step: Step) -> anyhow::Result<()> {
    match step {
        Step::Install => {
            manual::follow(manual::CONTROLLER).await?;
            manual::follow(manual::ZONE).await?;
            manual::allow_clear_text_if_needed().await?;
            // Emulated nodes may be slower than the limit of a healthy link.
            reported(ZONE, "LinkHealthy", None, &["round trip", " ms"]).await
        }
        Step::StartVms => {
            for node in BOTH.iter().filter_map(|site| site.nodes().last()) {
                let (site, node) = (node.cluster.name(), node.name());
                command(&format!(
                    "kubectl --context {site} label node {node} --overwrite tier=database"
                ))
                .await?;
            }
            command("kubectl --context east apply -f testing/bed/files/vms.yaml").await?;
            disks::burn(East).await?;
            checks::vms(VMS, East, BOTH, &[East]).await?;
            for vm in VMS {
                specs::remember(East, vm).await?;
            }
            Ok(())
        }
        Step::NoModule => module::missing().await,
        Step::LoadModule => module::load().await,
        Step::Protect => {
            let protect = "pgctl protect shop/db01 shop/web01 --zone metro --source east";
            show(&format!("{protect} --dry-run")).await?;
            command(&format!("{protect} --wait --timeout 30m")).await?;
            command("pgctl group create shop --vm db01,web01").await?;
            protected_on(East).await?;
            for vm in VMS {
                let request = format!("protectionrequests/{vm}");
                user::recoverable(&request).await?;
            }
            Ok(())
        }
        Step::Failover => {
            command("pgctl failover shop --to west --yes --wait").await?;
            protected_on(West).await
        }
        Step::Failback => {
            command("pgctl failback shop --yes --wait").await?;
            protected_on(East).await?;
            checks::no_restarts(&Cluster::ALL).await
        }
        Step::LoseSite => {
            progress("  East loses power: its nodes and its control plane");
            clusters::power_off(East).await?;
            command("pgctl failover shop --to west --type unplanned --yes --wait").await?;
            checks::vms(VMS, West, &[West], &[West]).await
        }
        Step::SiteReturns => {
            let before = checks::instances()?;
            clusters::power_on(East).await?;
            protected_on(West).await?;
            module::was_kept().await?;
            checks::undisturbed(&before).await
        }
        Step::RoundTrip => {
            // The kubelets of east have seen launcher pods die with their disks, and must still be able to start new ones.
            for site in [East, West] {
                command(&format!(
                    "pgctl failover shop --to {} --yes --wait",
                    site.name()
                ))
                .await?;
                protected_on(site).await?;
            }
            Ok(())
        }
        Step::Strict => {
            strict::run().await?;
            protected_on(West).await
        }
        Step::RebootStandby => {
            let before = checks::instances()?;
            standby::drain_and_reboot().await?;
            protected_on(West).await?;
            standby::resynced_incrementally().await?;
            checks::undisturbed(&before).await
        }
        Step::Unprotect => {
            // One VM ends where its owner created it, and the other on its standby.
            command("pgctl group delete shop --yes --wait").await?;
            command("pgctl group create web --vm web01").await?;
            command("pgctl status web --wait").await?;
            command("pgctl failover web --to east --yes --wait").await?;
            checks::vms(&["web01"], East, BOTH, &[East]).await?;
            command("pgctl group delete web --yes --wait").await?;
            command("pgctl unprotect web01 --zone metro --yes --wait").await?;
            checks::vms(&["web01"], East, BOTH, &[East]).await?;
            specs::unchanged(East, "web01").await
        }
        Step::Uninstall => {
            // The page begins by unprotecting db01.
            manual::follow(manual::UNINSTALL).await?;
            checks::vms(&["db01"], West, BOTH, &[West]).await?;
            checks::vms(&["web01"], East, BOTH, &[East]).await?;
            specs::given_back(West, "db01").await?;
            leftovers::none().await
        }
        Step::ProtectOne => {
            command("pgctl protect db01 -n shop --zone metro --source east --wait").await?;
            command("pgctl group create shop --vm db01").await?;
            command("pgctl status shop --wait").await
        }
        Step::Plan => worst_night::plan().await,
        Step::LoseHub => worst_night::lose_hub().await,
        Step::Recover => worst_night::recover().await,
        Step::HubReturns => worst_night::hub_returns().await,
        Step::PlanFailback => worst_night::fail_back().await,
        Step::InstallPrevious => upgrade::install_previous().await,
        Step::ProtectWithPrevious => upgrade::protect_with_previous().await,
        Step::Upgrade => upgrade::upgrade().await,
        Step::UpgradedRoundTrip => upgrade::round_trip().await,
        Step::SpeedUp => encryption::speed_up().await,
        Step::EncryptedRoundTrip => encryption::round_trip().await,
        Step::UninstallUpgraded => upgrade::uninstall().await,
        Step::QuickInstall => upgrade::start_afresh().await,
        Step::StartGuest => storage::start().await,
        Step::Refused => storage::refused().await,
        Step::FixNodes => storage::protect().await,
        Step::Enlarge => storage::enlarge().await,
        Step::TestFailover => storage::test_failover().await,
        Step::StrictFailover => storage::strict_failover().await,
        Step::GuestFailback => storage::fail_back().await,
        Step::UnprotectGuest => storage::unprotect().await,
        Step::Reapply => maintenance::reapply().await,
        Step::DrainSite => maintenance::drain_site().await,
        Step::DrainedFailover => maintenance::drained_failover().await,
        Step::MoveStandby => maintenance::move_standby().await,
        Step::ProtectTwoDisks => points::protect().await,
        Step::RestorePoint => points::restore().await,
        Step::CutDuringPoint => point_cut::cut().await,
        Step::FollowStatus => point_cut::follow_status().await,
        Step::Tutorial => tutorial::install().await,
        Step::Pulled => tutorial::pulled().await,
        Step::Verify => storage::verify().await,
        Step::LimitCpu => limit_cpu().await,
        Step::SlowFailover => {
            progress("  Every API server answers 3 s late");
            for cluster in Cluster::ALL {
                relay::set_delay(cluster, Duration::from_secs(3))?;
            }
            // A plan takes more requests than fit into an admission webhook's timeout.
            command(
                "pgctl failover shop --to west --skip-preview --budget 30m --timeout 35m --yes --wait",
            )
            .await?;
            checks::vms(&["db01"], West, BOTH, BOTH).await?;
            checks::no_restarts(&Cluster::ALL).await
        }
    }
}

/// Waits until the product reports the group as protected, and then checks that it is.
async fn protected_on(site: Cluster) -> anyhow::Result<()> {
    command("pgctl status shop --wait").await?;
    checks::vms(VMS, site, BOTH, BOTH).await?;
    for vm in VMS {
        specs::kept(site, vm).await?;
    }
    Ok(())
}

/// Gives each of the product's processes a tenth of a core.
async fn limit_cpu() -> anyhow::Result<()> {
    let values = ["", "manager.", "workload.", "workload.agent."]
        .map(|chart| format!("--set {chart}resources.limits.cpu=100m"));
    command(&format!(
        "helm upgrade site-recovery charts/site-recovery-protectionzone-controller --namespace site-recovery-system \
         --reset-then-reuse-values {} --wait",
        values.join(" ")
    ))
    .await?;
    for cluster in Cluster::ALL {
        let api = Api::new(cluster, "admin").await?;
        until(
            &format!("the limited pods on {}", cluster.name()),
            async || {
                for pod in api
                    .list("/api/v1/pods?fieldSelector=metadata.namespace!%3Dshop")
                    .await?
                {
                    let limit = crate::api::text(&pod, "/spec/containers/0/resources/limits/cpu");
                    anyhow::ensure!(
                        limit == "100m" && crate::api::is_ready(&pod),
                        "{} is not replaced and Ready",
                        crate::api::name(&pod)
                    );
                }
                Ok(())
            },
        )
        .await?;
    }
    command("pgctl status shop --wait").await
}
