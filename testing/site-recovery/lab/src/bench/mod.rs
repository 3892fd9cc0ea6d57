//! Figures, printed: counts and ratios in virtual time, start-up in real time.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use farshore_runtime::Clock;
use futures::future::{BoxFuture, try_join_all};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::drbd;
use crate::engine::Engine;
use crate::lab::{Lab, LabOptions};
use crate::measure::{Marks, measure};
use crate::objects::Objects;
use crate::sim::{Timings, node_names};
use crate::story::{User, Vm};

/// Nodes of each site in the benchmarks with many VMs.
pub(crate) const NODES: usize = 20;

/// A lab of two nodes for each site, inside the process: for virtual time.
pub fn quiet_options(seed: u64) -> LabOptions {
    LabOptions {
        engine: Engine::Embedded,
        nodes: 2,
        dir: None,
        timings: Timings::default(),
        drbd: drbd::Options::default(),
        clock: Clock::virtual_from(jiff::Timestamp::constant(1_767_225_600, 0)), // 2026-01-01
        seed,
        webhooks: true,
    }
}

/// Runs everything and prints it.
pub fn run() -> BoxFuture<'static, anyhow::Result<()>> {
    Box::pin(figures())
}

async fn figures() -> anyhow::Result<()> {
    println!("start to `lab is ready` (real time, TLS, five starts):");
    for _ in 0..5 {
        let dir: PathBuf =
            std::env::temp_dir().join(format!("farshore-bench-{}", std::process::id()));
        let shutdown = CancellationToken::new();
        let begun = tokio::time::Instant::now();
        let options = LabOptions {
            engine: Engine::Embedded,
            nodes: 2,
            dir: Some(dir.clone()),
            timings: Timings::default(),
            drbd: drbd::Options::default(),
            clock: Clock::system(),
            seed: 1,
            webhooks: true,
        };
        let _lab = Lab::start(options, shutdown.clone()).await?;
        println!("  {:.2} s", begun.elapsed().as_secs_f64());
        shutdown.cancel();
        std::fs::remove_dir_all(&dir)?;
    }
    in_virtual_time(counts())?
}

/// Runs it in a runtime of its own, on this thread alone.
pub(crate) fn in_virtual_time<T>(what: impl Future<Output = T>) -> anyhow::Result<T> {
    tokio::task::block_in_place(|| {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .context("a runtime for virtual time")?;
        Ok(runtime.block_on(what))
    })
}

/// Protects many VMs in one zone, watches over them for an hour and moves them as one group. Prints what that costs.
pub fn scale(vms: usize) -> anyhow::Result<()> {
    in_virtual_time(many(vms))?
}

async fn many(count: usize) -> anyhow::Result<()> {
    // Virtual time says nothing of the work that it takes.
    let (real, begun) = (Clock::system(), Clock::system().now());
    let said = |what: String| {
        let worked = real.now().duration_since(begun).as_secs();
        println!("{worked:>5} s  {what}");
    };
    let mut options = quiet_options(1);
    options.nodes = NODES;
    // What the guests write is not what is measured.
    options.timings.guest_write = Duration::from_secs(30);
    let disks = options.timings.vm_stop + options.timings.vm_boot;
    let lab = Lab::start(options, CancellationToken::new()).await?;
    let user = User::new(&lab, "metro");
    user.create_zone().await?;
    let vms: Vec<Vm> = (0..count)
        .map(|i| Vm::new("shop", &format!("vm{i:04}"), 1, 4))
        .collect();
    let marks = Marks::now(&lab);
    protect_all(&user, &vms).await?;
    let for_each = |what: &str, writes: BTreeMap<String, usize>| {
        let per_vm = |writes: usize| writes as f64 / count as f64;
        let all = per_vm(writes.values().sum());
        said(format!("{what}, {all:.1} API writes for each"));
        for (writer, writes) in writes {
            println!("{:>10.1}  {writer}", per_vm(writes));
        }
    };
    for_each("protected", marks.writes(&lab));
    user.create_group("shop", &vms).await?;
    tokio::time::sleep(Duration::from_secs(300)).await;

    let marks = Marks::now(&lab);
    tokio::time::sleep(Duration::from_secs(3600)).await;
    let idle = marks.writes(&lab);
    said(format!(
        "an hour has passed: {} API writes",
        idle.values().sum::<usize>()
    ));

    let (marks, start) = (Marks::now(&lab), tokio::time::Instant::now());
    user.fail_over("to-west", "shop", "west").await?;
    let own = start.elapsed().saturating_sub(disks);
    let took = format!(
        "moved in {:.1} s beyond what VMs and disks take",
        own.as_secs_f64()
    );
    for_each(&took, marks.writes(&lab));
    let whole = memory_of("self")? / 1024;
    println!("peak memory of the whole lab: {whole} MiB");
    Ok(())
}

/// Creates VMs and protects them, 50 at a time, as a folder of manifests would. Each 50 run on a node of their own.
pub(crate) async fn protect_all(user: &User<'_>, vms: &[Vm]) -> anyhow::Result<()> {
    let nodes = Objects::new(&user.lab.cluster("east").admin, "Node", "");
    // The lab's scheduler takes the first node that fits.
    let only = async |open: Option<usize>| {
        for (at, node) in node_names("east", NODES).enumerate() {
            let cordoned = open.is_some_and(|open| open != at);
            nodes
                .patch(&node, json!({"spec": {"unschedulable": cordoned}}))
                .await?;
        }
        anyhow::Ok(())
    };
    for (batch, some) in vms.chunks(50).enumerate() {
        only(Some(batch % NODES)).await?;
        try_join_all(some.iter().map(|vm| user.create_vm("east", vm))).await?;
        only(None).await?;
        for vm in some {
            user.apply("hub", &user.protection_manifest(vm, "east", "Online"))
                .await?;
        }
        for vm in some {
            user.protected(vm).await?;
        }
    }
    Ok(())
}

/// The most memory that a process has had, in KiB, by its id.
pub(crate) fn memory_of(process: &str) -> anyhow::Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|l| l.strip_prefix("VmHWM:"));
    let number = line.and_then(|l| l.split_whitespace().next());
    number
        .and_then(|n| n.parse().ok())
        .context("this machine does not tell the memory of a process")
}

async fn counts() -> anyhow::Result<()> {
    let lab = Lab::start(quiet_options(1), CancellationToken::new()).await?;
    let user = User::new(&lab, "metro");
    user.create_zone().await?;
    let vms: Vec<Vm> = (0..10)
        .map(|i| Vm::new("shop", &format!("vm{i:02}"), 1, 64))
        .collect();
    user.protect("east", &vms, "Online").await?;
    user.create_group("shop", &vms).await?;
    tokio::time::sleep(Duration::from_secs(120)).await;

    let marks = Marks::now(&lab);
    tokio::time::sleep(Duration::from_secs(60)).await;
    let idle = marks.writes(&lab);
    println!(
        "writes in one idle minute with ten protected VMs, leases and heartbeats aside: {}",
        idle.values().sum::<usize>()
    );
    for (writer, count) in &idle {
        println!("  {count:>5}  {writer}");
    }

    let moved = measure(
        &user,
        "west",
        &vms,
        user.fail_over("to-west", "shop", "west"),
    )
    .await?;
    let each = moved.writes as f64 / vms.len() as f64;
    println!(
        "API writes of a failover of ten VMs with one disk each: {} ({each:.1} per VM)",
        moved.writes
    );
    for (writer, count) in &moved.by_writer {
        println!("  {count:>5}  {writer}");
    }
    Ok(())
}
