//! The benchmark of the tools: every call of [`calls`], in a zone with few VMs and in one with many.

mod calls;
mod measure;
mod report;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_common::points::Point;
use farshore_lab::bench::real_time;
use farshore_lab::objects::items;
use farshore_lab::profile::Profile;
use farshore_lab::subprocesses::TempDir;
use farshore_plan_lab::{CombinedLab, Engines, Options};
use farshore_site_recovery_api::recovery_points::REQUEST;
use farshore_site_recovery_lab::bench::setup;
use farshore_site_recovery_lab::points;
use farshore_site_recovery_lab::user::User;
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::calls::Call;
use self::measure::{Sample, Tools};
use crate::{print, web_console};

const FEW: usize = 10;
const GROUP_SIZE: usize = 5;
const POINTS_PER_GROUP: u32 = 25;
/// For the operators to report the plan and the points.
const SETTLE: Duration = Duration::from_secs(10);

/// A zone whose groups have points, and are in one plan.
struct Zone {
    tools: Tools,
    /// `status` and the preview of protecting, while no VM was protected.
    status: Sample,
    protect: Sample,
    _lab: (CombinedLab, DropGuard, TempDir),
}

pub async fn run(vms: usize, rounds: usize, cli: Option<PathBuf>, keep: bool) -> Result<()> {
    let beside = std::env::current_exe()?.with_file_name("kubectl-dr");
    let cli = match cli {
        Some(file) => std::path::absolute(file)?,
        None if beside.exists() => beside,
        None => "kubectl-dr".into(),
    };
    let mut few = zone(FEW, &cli, rounds).await?;
    let mut many = zone(vms, &cli, rounds).await?;
    print(&report::heading(FEW, vms));
    print(&report::row(
        "status, before protecting",
        &few.status,
        &many.status,
    ));
    print(&report::row(
        calls::PROTECT_ALL,
        &few.protect,
        &many.protect,
    ));
    let ratio = many.protect.seconds / many.status.seconds;
    print(&format!("  That is {ratio:.1} times the time of status."));
    let mut calls = calls::all();
    loop {
        for call in &calls {
            let (few, many) = (
                few.tools.measure(call).await?,
                many.tools.measure(call).await?,
            );
            print(&report::row(&call.title(), &few, &many));
        }
        if !keep {
            return Ok(());
        }
        let kubeconfig = many.tools.dir.join("kubeconfig");
        print(&format!("export KUBECONFIG={}", kubeconfig.display()));
        let line = tokio::task::block_in_place(|| std::io::stdin().lines().next());
        calls = match line.transpose()? {
            None => return Ok(()),
            Some(words) if words.is_empty() => calls::all(),
            Some(words) => vec![Call::Read(words)],
        };
    }
}

async fn zone(count: usize, cli: &Path, rounds: usize) -> Result<Zone> {
    eprintln!("Setting up {count} VMs");
    let ((options, guard), shutdown) = (real_time()?, CancellationToken::new());
    let dir = options.dir.clone().context("the lab has no folder")?;
    let engines = Engines {
        site_recovery: true,
        ..Engines::default()
    };
    let with_plans = Options {
        plans: true,
        ..Options::default()
    };
    let end = shutdown.clone().drop_guard();
    let combined =
        CombinedLab::start(setup::sized(options, count), engines, with_plans, shutdown).await?;
    let (lab, user) = (&combined.lab, &combined.site_recovery_user()?);
    lab.processes.add([web_console::program()]);
    let console = web_console::install_api(lab, 0).await?;
    let mut tools = Tools::new(lab.clone(), dir, cli, &console, rounds)?;

    let vms = setup::many_vms(count, Profile::Quick);
    user.create_zone().await?;
    setup::create_all(user, &vms).await?;
    // Not as a read: the times of kubectl are remembered, and the lab is not complete yet.
    let status = tools.measure(&Call::Preview(calls::STATUS.into())).await?;
    let protect = tools
        .measure(&Call::Preview(calls::PROTECT_ALL.into()))
        .await?;
    setup::protect_all(user, &vms).await?;
    let groups = setup::create_groups(user, &vms, count.div_ceil(GROUP_SIZE)).await?;
    add_points(user, &groups).await?;
    let (code, _) = tools.dr(calls::CREATE_PLAN).await?;
    ensure!(
        code == 0,
        "kubectl dr {} exited with {code}",
        calls::CREATE_PLAN
    );
    sleep(SETTLE).await;
    for group in user.hub("ProtectionGroup").list("").await? {
        let listed = items(&group["status"]["recoveryPoints"]).len();
        ensure!(
            listed == POINTS_PER_GROUP as usize,
            "a group lists {listed} points"
        );
    }
    Ok(Zone {
        tools,
        status,
        protect,
        _lab: (combined, end, guard),
    })
}

/// Takes one point of each group. The older ones are only entries of its status, which is all that the tools read of a point:
/// to take them would last ten times as long. The manager keeps them because it cannot read their site.
async fn add_points(user: &User<'_>, groups: &[String]) -> Result<()> {
    points::allow(user.lab).await?;
    let hub = user.hub("ProtectionGroup");
    for group in groups {
        let request = json!({"metadata": {"annotations": {REQUEST: calls::POINT}}});
        hub.patch(group, request).await?;
    }
    let has_point = |group: &Value| group["status"]["recoveryPoints"][0].is_object();
    for name in groups {
        let group = hub.until(name, user.patience(), &has_point).await?;
        let newest: Point = serde_json::from_value(group["status"]["recoveryPoints"][0].clone())?;
        let older = (1..POINTS_PER_GROUP).rev().map(|hours| {
            let time = newest.time.0 - Duration::from_hours(hours.into());
            Point::new(
                &format!("older-{hours}"),
                time,
                newest.reason,
                "earlier-site",
            )
        });
        let all = Vec::from_iter(older.chain([newest.clone()]));
        hub.merge_status(name, json!({"recoveryPoints": all}))
            .await?;
    }
    Ok(())
}
