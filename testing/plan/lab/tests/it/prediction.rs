//! What `pgctl protect` predicts and shows, at production's rates.

use anyhow::{Context, Result};
use farshore_cli::check::link::{Api, report};
use farshore_lab::objects::condition;
use farshore_lab::profile::Profile;
use farshore_lab::scenario::{options, pass};
use farshore_plan_lab::pgctl::pgctl;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::{User, Vm, wait_for_guest};
use futures::future::try_join_all;
use serde_json::Value;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Waits until a VM serves, or until it no longer does.
async fn serves(user: &User<'_>, vm: &Vm, wanted: bool) -> Result<Instant> {
    let instances = user
        .lab
        .objects("east", "VirtualMachineInstance", &vm.namespace);
    let is_so = |it: &Value| {
        wanted
            == (condition(it, "Ready")["status"] == "True"
                && it["metadata"]["deletionTimestamp"].is_null())
    };
    instances.until(&vm.name, user.patience(), &is_so).await?;
    Ok(Instant::now())
}

async fn downtime(user: &User<'_>, vm: &Vm) -> Result<u64> {
    let down = serves(user, vm, false).await?;
    Ok((serves(user, vm, true).await? - down).as_secs())
}

fn predicted_minutes(printed: &str, vm: &Vm) -> Option<u64> {
    let (_, plan) = printed.split_once(&format!("Preview for {}:", vm.key()))?;
    let (_, figure) = plan.split_once("Expected downtime: about ")?;
    figure.split_once(" min")?.0.parse().ok()
}

#[tokio::test(start_paused = true)]
#[ignore = "long, so the gate runs it apart: cargo xtask verify production"]
async fn the_downtime_of_vms_that_share_the_link_is_predicted_within_a_quarter_in_virtual_time()
-> Result<()> {
    let options = options().with_profile(Profile::Production);
    let lab = SiteRecoveryLab::start(options, CancellationToken::new()).await?;
    let user = User::new(&lab, "metro");
    user.create_zone().await?;
    let all = [
        ("earlier", 1, 30),
        ("small", 1, 4),
        ("double", 2, 10),
        ("large", 1, 35),
    ]
    .map(|(name, disks, gib)| Vm::new("shop", name, disks, gib << 10));
    for vm in &all {
        user.create_vm_with("east", vm, |_| {}, wait_for_guest)
            .await?;
    }
    try_join_all(all.iter().map(|vm| serves(&user, vm, true))).await?;
    let [hub, sites @ ..] =
        ["hub", "east", "west"].map(|name| Api::new(name, lab.cluster(name).admin.clone()));
    report(&hub, &sites, &[]).await?;
    pgctl(&lab, "hub", &["protect", "shop/earlier", "--online"]).await?;
    pass(30).await;

    let vms = &all[1..];
    let command = [
        "protect",
        "shop/small",
        "shop/double",
        "shop/large",
        "--wait",
    ];
    let downtimes = try_join_all(vms.iter().map(|vm| downtime(&user, vm)));
    let (printed, measured) = futures::try_join!(pgctl(&lab, "hub", &command), downtimes)?;
    for (vm, measured) in vms.iter().zip(&measured) {
        let predicted = 60 * predicted_minutes(&printed, vm).context(printed.clone())?;
        println!(
            "{}: predicted {predicted} s, measured {measured} s",
            vm.name
        );
        assert!(predicted.abs_diff(*measured) * 4 <= *measured, "{printed}");
    }
    assert!(
        measured[2] > 800,
        "the wait must outlast its default of ten minutes"
    );
    for words in ["the link's throughput at", "4 other disks", "min left"] {
        assert!(printed.contains(words), "{words}: {printed}");
    }
    Ok(())
}
