//! Measures a product with 1 and with 100 applications, each with one volume. The figures fail no step.

use std::fs;
use std::time::Duration;

use anyhow::Context;
use tokio::time::{Instant, sleep};

use super::apps::{self, Action, App, Source};
use super::products::Product;
use super::requests::Requests;
use super::world::World;
use crate::layout::Cluster::{self, East, West};
use crate::layout::state;
use crate::shell::progress;

const SIZES: [usize; 2] = [1, 100];
const IDLE: Duration = Duration::from_secs(60);

pub async fn measure(world: &World, product: Product) -> anyhow::Result<()> {
    product.install().await?;
    let all: Vec<_> = (1..=SIZES[1])
        .map(|number| App::new(&format!("app-{number:03}"), "volume", Source::Git))
        .collect();
    let mut protected = 0;
    for size in SIZES {
        let (apps, new) = (&all[..size], &all[protected..size]);
        protected = size;
        apps::deploy(world, new).await?;
        let mut requests = Requests::default();
        requests.count()?;
        let mut report = |what: String| -> anyhow::Result<()> {
            let (reads, writes) = requests.count()?;
            let load = fs::read_to_string("/proc/loadavg")?;
            let load = load.split(' ').next().unwrap_or_default();
            progress(&format!(
                "  time  {product:?}, {size}: {what}; {reads} reads, {writes} writes; load {load}"
            ));
            Ok(())
        };
        let start = Instant::now();
        apps::protect(world, new).await?;
        world.settled(new, East, "Deployed").await?;
        report(format!(
            "{} protected after {:.0?}",
            new.len(),
            start.elapsed()
        ))?;
        sleep(IDLE).await;
        report(format!("idle for {IDLE:?}"))?;
        for (action, to, phase) in [
            (Action::Failover, West, "FailedOver"),
            (Action::Relocate, East, "Relocated"),
        ] {
            let start = Instant::now();
            apps::request(world, apps, action, to).await?;
            world.running(apps, to).await?;
            let running = start.elapsed();
            world.settled(apps, to, phase).await?;
            report(format!(
                "{action:?} running after {running:.0?}, protected again after {:.0?}",
                start.elapsed()
            ))?;
        }
        for cluster in Cluster::ALL {
            progress(&format!(
                "  time  {product:?}, {size}: operator on {}: {}",
                cluster.name(),
                usage(product, cluster)?
            ));
        }
    }
    apps::unprotect(world, &all).await?;
    apps::remove(world, &all).await?;
    product.uninstall().await
}

/// The peak memory and the processor time of a cluster's operator since its start.
fn usage(product: Product, cluster: Cluster) -> anyhow::Result<String> {
    let name = if product == Product::Original {
        "ramen"
    } else {
        "farshore-operator"
    };
    let program = state().join("bin").join(name).canonicalize()?;
    let folder = cluster.folder().canonicalize()?;
    let mut processes = fs::read_dir("/proc")?.flatten().map(|entry| entry.path());
    let process = processes
        .find(|process| {
            let is = |link, wanted| {
                fs::read_link(process.join(link)).is_ok_and(|target| target == wanted)
            };
            is("exe", program.as_path()) && is("cwd", folder.as_path())
        })
        .with_context(|| format!("{name} does not run on {}", cluster.name()))?;
    let status = fs::read_to_string(process.join("status"))?;
    let peak = status
        .lines()
        .find_map(|line| line.strip_prefix("VmHWM:"))
        .context("no VmHWM")?;
    let peak: u64 = peak.trim_end_matches("kB").trim().parse()?;
    // User and system time are the 14th and 15th fields, in hundredths of a second.
    let stat = fs::read_to_string(process.join("stat"))?;
    let ticks = stat
        .split(' ')
        .skip(13)
        .take(2)
        .map(str::parse::<f64>)
        .sum::<Result<f64, _>>()?;
    Ok(format!(
        "{} MiB at most, {:.1} s of processor time",
        peak / 1024,
        ticks / 100.0
    ))
}
