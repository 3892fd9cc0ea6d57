//! A recovery point of many VMs with two disks each, whose groups have one schedule. It runs in the profile production.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{items, name_of};
use farshore_lab::profile::Profile;
use farshore_lab::simulators::group_snapshots;
use farshore_lab::wait::TIMEOUT;
use futures::StreamExt;
use futures::future::LocalBoxFuture;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::scale::Scale;
use super::setup::{create_all, create_groups, protect_all, sized};
use crate::lab::SiteRecoveryLab;
use crate::user::{User, Vm};

const DISKS: usize = 2;
/// For the last resync after a hold, and for a schedule to reach the site.
const SETTLE: Duration = Duration::from_secs(15);

/// One complete point of each group.
#[derive(Debug)]
pub struct Round {
    /// Until the hub lists them all.
    pub took: Duration,
    /// What the snapshot controller alone needs for so many snapshots.
    pub floor: Duration,
    /// The longest time for which a VM's replication was held.
    pub longest_hold: Duration,
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "all complete in {:.0} s, {:.2} times the snapshot controller's {:.0} s; longest hold {:.1} s",
            self.took.as_secs_f64(),
            self.took.div_duration_f64(self.floor),
            self.floor.as_secs_f64(),
            self.longest_hold.as_secs_f64()
        )
    }
}

/// A round without group snapshots, and one with them. It needs tokio's paused clock.
pub fn run(scale: Scale) -> LocalBoxFuture<'static, Result<[Round; 2]>> {
    Box::pin(async move {
        let options = sized(
            LabOptions::virtual_time(1).with_profile(Profile::Production),
            scale.vms,
        );
        let lab = SiteRecoveryLab::start(options, CancellationToken::new()).await?;
        let user = &User::new(&lab, "metro");
        user.create_zone().await?;
        crate::points::allow(&lab).await?;
        let vms = &Vec::from_iter(
            (0..scale.vms).map(|n| Vm::new("shop", &format!("vm{n:04}"), DISKS, 32)),
        );
        create_all(user, vms).await?;
        protect_all(user, vms).await?;
        let groups = &create_groups(user, vms, scale.groups).await?;
        let floor = lab.profile.figures().snapshot_time * (DISKS * scale.vms) as u32;

        set_schedule(user, groups, "@every 100000d").await?;
        let held = round(user, groups, 1, floor).await?;

        group_snapshots::start(&lab.cluster("west").sim).await?;
        // An interval counts from 1970, so this one has a single tick.
        let tick = (lab.clock.now() + SETTLE).as_second();
        set_schedule(user, groups, &format!("@every {tick}s")).await?;
        sleep(SETTLE).await;
        Ok([held, round(user, groups, 2, floor).await?])
    })
}

async fn set_schedule(user: &User<'_>, groups: &[String], schedule: &str) -> Result<()> {
    for group in groups {
        let patch = json!({"spec": {"recoveryPoints": {"schedule": schedule, "retention": "24h"}}});
        user.hub("ProtectionGroup").patch(group, patch).await?;
    }
    Ok(())
}

async fn round(user: &User<'_>, groups: &[String], count: usize, floor: Duration) -> Result<Round> {
    let (begun, mut longest_hold) = (Instant::now(), Duration::ZERO);
    let listed = async {
        let (hub, poll) = (
            user.hub("ProtectionGroup"),
            (Duration::from_secs(1), TIMEOUT + 2 * floor),
        );
        let has_point = |group: &Value| items(&group["status"]["recoveryPoints"]).len() >= count;
        for name in groups {
            let status = hub.until(name, poll, &has_point).await?["status"].take();
            let is_complete = items(&status["recoveryPoints"]).all(|it| it["partial"] != true);
            ensure!(
                is_complete,
                "group {name} has a partial point: {}",
                status["conditions"]
            );
        }
        let took = begun.elapsed();
        sleep(SETTLE).await;
        Ok(took)
    };
    let mut listed = std::pin::pin!(listed);
    let (mut changes, mut held) = (
        user.lab.objects("west", "DRBDResource", "").changes(),
        BTreeMap::new(),
    );
    let took = loop {
        let resource = tokio::select! {
            biased;
            took = &mut listed => break took?,
            Some((resource, _)) = changes.next() => resource,
        };
        if resource["status"]["heldUntil"].is_string() {
            held.entry(name_of(&resource).to_owned())
                .or_insert_with(Instant::now);
        } else if let Some(since) = held.remove(name_of(&resource)) {
            longest_hold = longest_hold.max(since.elapsed());
        }
    };
    ensure!(
        held.is_empty(),
        "replication stays held for {:?}",
        held.keys()
    );
    Ok(Round {
        took,
        floor,
        longest_hold,
    })
}
