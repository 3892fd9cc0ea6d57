//! What each process of ours takes of the machine, as a program of its own, in real time.

use std::time::Duration;

use anyhow::Context;
use farshore_api::meta::images;
use farshore_runtime::Clock;
use futures::future::BoxFuture;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::bench::{NODES, memory_of, protect_all, quiet_options};
use crate::engine::temporary;
use crate::lab::Lab;
use crate::measure;
use crate::story::{User, Vm};

/// Time in which everything is looked at once more.
const IDLE: Duration = Duration::from_secs(60);

/// Protects many VMs in one zone and moves them as one group, planned and then away from a lost site, within the default
/// budget. Prints the time of each step, and the most memory that each process has had until its end.
pub fn run(count: usize) -> BoxFuture<'static, anyhow::Result<()>> {
    Box::pin(measure(count))
}

async fn measure(count: usize) -> anyhow::Result<()> {
    let own = std::env::current_exe().context("finding this program")?;
    let program = own.with_file_name("farshore-operator");
    anyhow::ensure!(
        program.exists(),
        "{} is missing, so the memory of each process is not measured; `cargo xtask bench site-recovery` builds it",
        program.display()
    );
    let dir = temporary()?;
    let mut options = quiet_options(1);
    (options.clock, options.dir) = (Clock::system(), Some(dir.clone()));
    (options.nodes, options.webhooks) = (NODES, false);
    options.timings.guest_write = Duration::from_secs(30);
    let shutdown = CancellationToken::new();
    let lab = Lab::start(options, shutdown.clone()).await?;
    lab.processes.apart().with(program);
    lab.processes.restart(images::PROTECTIONZONE);
    let moved = protect_and_move(&lab, count).await;
    shutdown.cancel();
    let _ = std::fs::remove_dir_all(&dir);
    moved
}

async fn protect_and_move(lab: &Lab, count: usize) -> anyhow::Result<()> {
    let user = User::new(lab, "metro");
    user.create_zone().await?;
    let vms: Vec<Vm> = (0..count)
        .map(|i| Vm::new("shop", &format!("vm{i:04}"), 1, 4))
        .collect();
    let begun = Instant::now();
    protect_all(&user, &vms).await?;
    println!("in real time: protected in {} s", begun.elapsed().as_secs());
    user.create_group("shop", &vms).await?;
    tokio::time::sleep(IDLE).await;
    print_memory(lab);
    let planned = user.fail_over("to-west", "shop", "west");
    print_move(
        "planned",
        measure::measure(&user, "west", &vms, planned).await?,
    )?;
    print_memory(lab);
    user.group_ready("shop").await?;
    lab.set_site("west", false).await?;
    // A site without power does not refuse a connection: it lets every request wait.
    let lost = &lab.cluster("west").server;
    lost.set_latency(Duration::from_secs(3600));
    lost.set_down(false);
    let unplanned = user.leave("west-is-lost", "shop", "east");
    print_move(
        "unplanned",
        measure::measure(&user, "east", &vms, unplanned).await?,
    )?;
    print_memory(lab);
    Ok(())
}

fn print_move(how: &str, moved: measure::Move) -> anyhow::Result<()> {
    let whole = moved.vms.iter().filter(|vm| vm.is_whole()).count();
    let (seconds, all) = (moved.seconds, moved.vms.len());
    println!(
        "in real time: {how} failover in {seconds} s; {whole} of {all} VMs have every acknowledged write"
    );
    anyhow::ensure!(whole == all, "the {how} failover lost data");
    Ok(())
}

fn print_memory(lab: &Lab) {
    for (process, cluster, id) in lab.processes.apart().running() {
        let name = process.rsplit('/').next().unwrap_or_default();
        match memory_of(&id.to_string()) {
            Ok(kib) => println!("{:>7} MiB at most: {name} on {cluster}", kib / 1024),
            Err(why) => println!("        not known: {name} on {cluster}: {why:#}"),
        }
    }
}
