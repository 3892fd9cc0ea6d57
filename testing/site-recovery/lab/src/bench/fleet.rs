//! A rule protects many running VMs with large disks. It runs in the profile production.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::{Result, bail};
use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{condition, is_deleting, name_of};
use farshore_lab::profile::{Figures, GIB, Profile};
use farshore_lab::wait::TIMEOUT;
use futures::StreamExt;
use futures::future::LocalBoxFuture;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::setup::{create_all, sized};
use crate::lab::SiteRecoveryLab;
use crate::user::{User, Virtctl, Vm};

/// The protection of all VMs.
#[derive(Debug)]
pub struct Fleet {
    /// Until all are members of the group.
    pub took: Duration,
    /// What the link alone needs for the disks and the guests' writes.
    pub floor: Duration,
    /// The downtimes that the rule has caused.
    pub downtimes: Downtimes,
    /// The downtime of a VM that its owner restarts.
    pub restart: Duration,
}

impl fmt::Display for Fleet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "  all protected after {} s, {:.2} times the {} s that the link needs",
            self.took.as_secs(),
            self.took.div_duration_f64(self.floor),
            self.floor.as_secs()
        )?;
        writeln!(
            f,
            "  longest downtime {} s, and {} s for a restart; at most {} VMs were down together",
            self.downtimes.longest.as_secs(),
            self.restart.as_secs(),
            self.downtimes.together
        )
    }
}

/// Protects so many VMs with one disk of `gib` each. It needs tokio's paused clock.
pub fn run(count: usize, gib: u32) -> LocalBoxFuture<'static, Result<Fleet>> {
    Box::pin(async move {
        let options = LabOptions::virtual_time(1).with_profile(Profile::Production);
        let lab = &SiteRecoveryLab::start(sized(options, count), CancellationToken::new()).await?;
        let user = &User::new(lab, "metro");
        let floor = link_time(lab.profile.figures(), count, gib)?;
        user.create_zone().await?;
        let vms =
            Vec::from_iter((0..count).map(|n| Vm::new("erp", &format!("vm{n:04}"), 1, gib << 10)));
        create_all(user, &vms).await?;
        lab.until_all("east", "VirtualMachineInstance", "Ready")
            .await?;
        let restart = Downtimes::during(lab, async {
            user.virtctl("east", &vms[0], Virtctl::Restart).await?;
            sleep(Duration::from_secs(10)).await;
            Ok(())
        });
        let restart = restart.await?.longest;

        let began = Instant::now();
        let downtimes = Downtimes::during(lab, protect(user, count, floor)).await?;
        Ok(Fleet {
            took: began.elapsed(),
            floor,
            downtimes,
            restart,
        })
    })
}

async fn protect(user: &User<'_>, count: usize, floor: Duration) -> Result<()> {
    let (began, mut group) = (Instant::now(), user.group_manifest("erp", &[]));
    group["spec"] = json!({"rule": {"namespaces": ["erp"], "restart": "Now"}});
    user.apply("hub", &group).await?;
    let poll = (Duration::from_secs(30), TIMEOUT + 2 * floor);
    for tenth in 1..=10 {
        let due = (count * tenth).div_ceil(10) as u64;
        let is_due = |group: &Value| group["status"]["rule"]["protected"].as_u64() >= Some(due);
        user.hub("ProtectionGroup")
            .until("erp", poll, &is_due)
            .await?;
        eprintln!("{due} protected after {} s", began.elapsed().as_secs());
    }
    Ok(())
}

/// The shortest possible time: the disks are sent one after the other, because a guest's writes take their share of the link
/// from the start of its sync.
fn link_time(figures: &Figures, count: usize, gib: u32) -> Result<Duration> {
    let link = figures.link_rate.unwrap_or(u64::MAX);
    let mut total = Duration::ZERO;
    for replicating in 1..=count as u64 {
        let free = link.saturating_sub(replicating * figures.guest_write_rate);
        if free == 0 {
            bail!("the writes of {replicating} guests fill the link: use fewer --vms");
        }
        total += Duration::from_secs_f64((u64::from(gib) * GIB) as f64 / free as f64);
    }
    Ok(total)
}

/// The downtimes of the VMs on east, each from the order to stop until the next instance is Ready.
#[derive(Debug, Default)]
pub struct Downtimes {
    /// The most VMs that were down together.
    pub together: usize,
    /// The longest downtime.
    pub longest: Duration,
}

impl Downtimes {
    /// Does the work, and waits until all VMs run again.
    pub async fn during(
        lab: &SiteRecoveryLab,
        work: impl Future<Output = Result<()>>,
    ) -> Result<Self> {
        let mut changes = lab.objects("east", "VirtualMachineInstance", "").changes();
        let (mut down, mut result) = (BTreeMap::new(), Self::default());
        let (mut work, mut has_ended) = (Box::pin(work), false);
        while !has_ended || !down.is_empty() {
            tokio::select! {
                biased;
                Some((instance, gone)) = changes.next() => {
                    let name = name_of(&instance).to_owned();
                    if gone || is_deleting(&instance) {
                        down.entry(name).or_insert_with(Instant::now);
                    } else if condition(&instance, "Ready")["status"] == "True" && let Some(since) = down.remove(&name) {
                        result.longest = result.longest.max(since.elapsed());
                    }
                    result.together = result.together.max(down.len());
                }
                ended = &mut work, if !has_ended => {
                    ended?;
                    has_ended = true;
                }
                () = sleep(Duration::from_mins(10)), if has_ended => bail!("still down: {:?}", down.keys()),
            }
        }
        Ok(result)
    }
}
