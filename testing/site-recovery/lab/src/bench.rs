//! The benchmarks of Site Recovery: counts in virtual time, durations and memory in real time.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_lab::bench::{
    Marks, operator_program, peak_memory, print_memory, print_writes, real_time,
};
use farshore_lab::lab::LabOptions;
use farshore_lab::topology::{CLUSTERS, node_names};
use farshore_runtime::Clock;
use farshore_site_recovery_api::meta::images;
use futures::future::{BoxFuture, try_join_all};
use serde_json::json;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::lab::SiteRecoveryLab;
use crate::measure::{FailoverResult, measure};
use crate::user::{User, Vm};

/// Nodes of each site in the benchmarks with many VMs.
const NODES: usize = 20;

/// Prints the start time of a lab, and the API writes of ten VMs when idle and in a failover.
pub fn overview() -> BoxFuture<'static, Result<()>> {
    Box::pin(async {
        println!("Time until `lab is ready`, with TLS, five starts:");
        for _ in 0..5 {
            let ((options, _dir), start) = (real_time()?, Instant::now());
            let _lab = SiteRecoveryLab::start(options, CancellationToken::new()).await?;
            println!("  {:.2} s", start.elapsed().as_secs_f64());
        }
        in_virtual_time(ten_vms())
    })
}

async fn ten_vms() -> Result<()> {
    let lab = SiteRecoveryLab::start(LabOptions::virtual_time(1), CancellationToken::new()).await?;
    let user = User::new(&lab, "metro");
    user.create_zone().await?;
    let vms = Vec::from_iter((0..10).map(|i| Vm::new("shop", &format!("vm{i:02}"), 1, 64)));
    user.protect("east", &vms, "Online").await?;
    user.create_group("shop", &vms).await?;
    sleep(Duration::from_secs(120)).await;

    let marks = Marks::now(&lab);
    sleep(Duration::from_secs(60)).await;
    println!("Ten protected VMs with one disk each, idle (Leases are not counted):");
    print_writes(&marks.writes(&lab), 1, "minute");

    let result = measure(
        &user,
        "west",
        &vms,
        user.fail_over("to-west", "shop", "west"),
    )
    .await?;
    println!("Their planned failover:");
    print_writes(&result.by_writer, vms.len(), "VM");
    Ok(())
}

/// Runs it in a runtime of its own, on this thread alone.
fn in_virtual_time(what: impl Future<Output = Result<()>>) -> Result<()> {
    tokio::task::block_in_place(|| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build();
        runtime
            .context("starting a runtime for virtual time")?
            .block_on(what)
    })
}

/// Protects many VMs as one group, idles for an hour and fails over, in virtual time. Prints the API writes.
pub fn scale(count: usize) -> Result<()> {
    in_virtual_time(async {
        let (real, start) = (Clock::system(), Clock::system().now());
        let done = |what: &str| {
            println!(
                "{what} (after {} s of real time)",
                real.now().duration_since(start).as_secs()
            )
        };
        let options = with_many_nodes(LabOptions::virtual_time(1));
        let stop_and_boot = options.timings.vm_stop + options.timings.vm_boot;
        let lab = SiteRecoveryLab::start(options, CancellationToken::new()).await?;
        let (user, vms) = (User::new(&lab, "metro"), many_vms(count));
        user.create_zone().await?;
        let marks = Marks::now(&lab);
        protect_all(&user, &vms).await?;
        done(&format!("Protected {count} VMs in virtual time"));
        print_writes(&marks.writes(&lab), count, "VM");
        user.create_group("shop", &vms).await?;
        sleep(Duration::from_secs(300)).await;

        let marks = Marks::now(&lab);
        sleep(Duration::from_secs(3600)).await;
        done("Idle for an hour");
        print_writes(&marks.writes(&lab), 1, "hour");

        let (marks, start) = (Marks::now(&lab), Instant::now());
        user.fail_over("to-west", "shop", "west").await?;
        let overhead = start.elapsed().saturating_sub(stop_and_boot).as_secs_f64();
        done(&format!(
            "Planned failover: {overhead:.1} s more than the VMs take to stop and boot"
        ));
        print_writes(&marks.writes(&lab), count, "VM");
        println!("Peak memory of the whole lab: {} MiB", peak_memory("self")?);
        Ok(())
    })
}

/// Protects many VMs as one group, then runs a planned and an unplanned failover, in real time. Each process is a
/// program of its own. Prints the duration of each step, and the peak memory of each process up to then.
pub fn memory(count: usize) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let (program, (mut options, _dir)) = (operator_program("site-recovery")?, real_time()?);
        options.webhooks = false;
        let lab =
            &SiteRecoveryLab::start(with_many_nodes(options), CancellationToken::new()).await?;
        lab.processes.subprocesses().with(program);
        lab.processes.restart(images::PROTECTIONZONE);
        let (user, vms) = (&User::new(lab, "metro"), &many_vms(count));
        user.create_zone().await?;
        let start = Instant::now();
        protect_all(user, vms).await?;
        println!(
            "Protected {count} VMs in {} s of real time",
            start.elapsed().as_secs()
        );
        user.create_group("shop", vms).await?;
        // Long enough for every periodic task.
        sleep(Duration::from_secs(60)).await;
        print_memory(lab, &CLUSTERS)?;

        let planned = user.fail_over("to-west", "shop", "west");
        print_failover("Planned", &measure(user, "west", vms, planned).await?)?;
        print_memory(lab, &CLUSTERS)?;

        user.group_ready("shop").await?;
        lab.set_site("west", false).await?;
        // A site without power does not refuse a connection: it lets every request wait.
        let lost = &lab.cluster("west").server;
        lost.set_latency(Duration::from_secs(3600));
        lost.set_down(false);
        let unplanned = user.fail_over_unplanned("west-is-lost", "shop", "east");
        print_failover("Unplanned", &measure(user, "east", vms, unplanned).await?)?;
        print_memory(lab, &["hub", "east"])
    })
}

fn print_failover(kind: &str, result: &FailoverResult) -> Result<()> {
    let complete = result.vms.iter().filter(|vm| vm.is_complete()).count();
    let (seconds, all) = (result.seconds, result.vms.len());
    println!("{kind} failover: {seconds} s; {complete} of {all} VMs have every acknowledged write");
    ensure!(complete == all, "the failover lost data");
    Ok(())
}

fn with_many_nodes(mut options: LabOptions) -> LabOptions {
    options.nodes = NODES;
    // The writes of the guests are not what is measured.
    options.timings.guest_write = Duration::from_secs(30);
    options
}

fn many_vms(count: usize) -> Vec<Vm> {
    Vec::from_iter((0..count).map(|i| Vm::new("shop", &format!("vm{i:04}"), 1, 4)))
}

/// Creates VMs and protects them, 50 at a time, as a folder of manifests would. Each 50 run on a node of their own.
async fn protect_all(user: &User<'_>, vms: &[Vm]) -> Result<()> {
    let nodes = user.lab.objects("east", "Node", "");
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
