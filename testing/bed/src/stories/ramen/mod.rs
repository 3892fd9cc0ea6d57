//! Ramen's story. The original operator relocates, fails over and fails back applications of each kind. Farshore takes
//! them over and hands them back. Then Farshore does what the original did, and the two are compared.

mod app;
mod apps;
mod benchmark;
pub mod ceph;
mod comparison;
mod consent;
mod exec_hook;
mod fence;
mod products;
mod requests;
mod shop;
mod takeover;
pub mod volsync;
mod world;

use anyhow::ensure;
use clap::ValueEnum;

use self::apps::{Action, App, Source};
use self::products::Product::{self, Farshore, Original};
use self::world::World;
use crate::layout::Cluster::{East, West};
use crate::shell::progress;
use crate::{clusters, ramen_bed};

#[derive(Clone, Copy, ValueEnum)]
pub enum Step {
    OriginalInstall,
    OriginalDeploy,
    OriginalRelocate,
    OriginalLoseSite,
    OriginalSiteReturns,
    OriginalFailback,
    Takeover,
    TakeoverFailover,
    WayBack,
    WayBackFailover,
    OriginalUninstall,
    Install,
    Deploy,
    Relocate,
    LoseSite,
    SiteReturns,
    Failback,
    Unprotect,
    Compare,
    GroupHandles,
    Fence,
    ExecHook,
    Uninstall,
    MeasureOriginal,
    MeasureFarshore,
}

pub(super) fn steps(benchmark: bool) -> &'static [Step] {
    let (story, measurements) = Step::value_variants().split_at(Step::MeasureOriginal as usize);
    if benchmark { measurements } else { story }
}

pub(super) async fn take(step: Step) -> anyhow::Result<()> {
    let world = &World::watch().await?;
    let apps = &App::of_each_kind();
    match step {
        Step::OriginalInstall => Original.install().await,
        Step::OriginalDeploy => deploy(world, Original, apps).await,
        Step::OriginalRelocate => relocate(world, Original, apps).await,
        Step::OriginalLoseSite => lose_site(world, apps).await,
        Step::OriginalSiteReturns => site_returns(world, Original, apps).await,
        Step::OriginalFailback => failback(world, Original, apps).await,
        Step::Takeover => takeover::switch(world, Farshore, apps, West).await,
        Step::TakeoverFailover => takeover::fail_over(world, Original, apps, East).await,
        Step::WayBack => takeover::switch(world, Original, apps, East).await,
        Step::WayBackFailover => takeover::fail_over(world, Farshore, apps, West).await,
        Step::OriginalUninstall => {
            apps::unprotect(world, apps).await?;
            apps::remove(world, apps).await?;
            Original.uninstall().await
        }
        Step::Install => takeover::install_on_the_originals_crds().await,
        Step::Deploy => deploy(world, Farshore, apps).await,
        Step::Relocate => relocate(world, Farshore, apps).await,
        Step::LoseSite => lose_site(world, apps).await,
        Step::SiteReturns => site_returns(world, Farshore, apps).await,
        Step::Failback => failback(world, Farshore, apps).await,
        Step::Unprotect => {
            apps::unprotect(world, apps).await?;
            world.running(apps, West).await?;
            comparison::nothing_is_left(apps).await?;
            apps::remove(world, apps).await
        }
        Step::Compare => comparison::compare(),
        Step::GroupHandles => group_handles(world).await,
        Step::Fence => fence::fence_and_unfence(world).await,
        Step::ExecHook => exec_hook::run(world).await,
        Step::Uninstall => {
            requests::none_was_forbidden()?;
            Farshore.uninstall().await
        }
        Step::MeasureOriginal => benchmark::measure(world, Original).await,
        Step::MeasureFarshore => benchmark::measure(world, Farshore).await,
    }
}

async fn deploy(world: &World, product: Product, apps: &[App]) -> anyhow::Result<()> {
    apps::deploy(world, apps).await?;
    apps::protect(world, apps).await?;
    world.settled(apps, East, "Deployed").await?;
    world::volumes_have_had(apps, 0)?;
    comparison::record(product, "deployed", apps).await
}

async fn relocate(world: &World, product: Product, apps: &[App]) -> anyhow::Result<()> {
    apps::request(world, apps, Action::Relocate, West).await?;
    world.settled(apps, West, "Relocated").await?;
    world.print_progressions();
    world::volumes_have_had(apps, 0)?;
    comparison::record(product, "relocated", apps).await
}

async fn lose_site(world: &World, apps: &[App]) -> anyhow::Result<()> {
    progress(
        "  West loses power: its control plane, its agents, its operator and its object store",
    );
    clusters::power_off(West).await?;
    apps::request(world, apps, Action::Failover, East).await?;
    world.available(apps, East, "FailedOver").await?;
    world.print_progressions();
    for app in apps {
        let drpc = world.drpc(app)?;
        ensure!(
            !crate::api::holds(&drpc, "PeerReady"),
            "{} reports the lost site as ready",
            app.name
        );
    }
    Ok(())
}

async fn site_returns(world: &World, product: Product, apps: &[App]) -> anyhow::Result<()> {
    ramen_bed::power_on(West).await?;
    world.settled(apps, East, "FailedOver").await?;
    world.print_progressions();
    world::volumes_have_had(apps, 1)?;
    comparison::record(product, "failed-over", apps).await
}

async fn failback(world: &World, product: Product, apps: &[App]) -> anyhow::Result<()> {
    apps::request(world, apps, Action::Relocate, West).await?;
    world.settled(apps, West, "Relocated").await?;
    world::volumes_have_had(apps, 1)?;
    apps::have_note(world, apps, West, apps::FIRST_NOTE).await?;
    comparison::record(product, "failed-back", apps).await
}

/// A group with other handles on each site. The original cannot move it: it uses them only if the group has a condition
/// that csi-addons overwrites.
async fn group_handles(world: &World) -> anyhow::Result<()> {
    let apps = &[App::new("handles", "handles handles", Source::Git)];
    apps::deploy(world, apps).await?;
    apps::protect(world, apps).await?;
    world.settled(apps, East, "Deployed").await?;
    for (action, to, phase) in [
        (Action::Failover, West, "FailedOver"),
        (Action::Relocate, East, "Relocated"),
    ] {
        apps::request(world, apps, action, to).await?;
        world.settled(apps, to, phase).await?;
    }
    world::volumes_have_had(apps, 1)?;
    apps::unprotect(world, apps).await?;
    apps::remove(world, apps).await
}
