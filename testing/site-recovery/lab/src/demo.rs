//! The demo of Site Recovery: protect two VMs, run a test failover, fail over and back, lose a site and recover it.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use farshore_lab::demo::{Timeline, print_checks, print_table};
use farshore_lab::objects::{name_of, text};
use farshore_site_recovery_api::test_failover::TestPhase;
use futures::StreamExt;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep};

use crate::lab::SiteRecoveryLab;
use crate::measure::{FailoverResult, measure};
use crate::user::{User, Vm};

const VMS: &str = include_str!("../examples/site-recovery/2-vms.yaml");
const PROTECTION: &str = include_str!("../examples/site-recovery/3-protection.yaml");
const GROUP: &str = include_str!("../examples/site-recovery/4-group.yaml");
const TEST_FAILOVER: &str = include_str!("../examples/site-recovery/8-rehearsal.yaml");

/// The VMs of `examples/site-recovery`.
fn example_vms() -> Vec<Vm> {
    vec![
        Vm {
            namespace: "shop".into(),
            name: "db01".into(),
            disks: vec![("db01-root".into(), 256), ("db01-data".into(), 512)],
        },
        Vm {
            namespace: "shop".into(),
            name: "web01".into(),
            disks: vec![("web01-root".into(), 256)],
        },
    ]
}

/// Runs the demo, and returns whether every check passed.
pub fn run<'a>(
    lab: &'a SiteRecoveryLab,
    dir: &'a Path,
    start: Instant,
) -> BoxFuture<'a, Result<bool>> {
    Box::pin(async move {
        let title = "Start three clusters: hub, east and west";
        let timeline = &Timeline::begin(start, title, dir, "get pz,pr,pg,fr,rgs -A");
        let user = &User::new(lab, "metro");
        tokio::select! {
            biased;
            () = follow(lab, timeline) => bail!("the watches of the hub ended"),
            results = steps(user, timeline) => Ok(report(lab, &results?)),
        }
    })
}

async fn steps(user: &User<'_>, timeline: &Timeline) -> Result<Vec<FailoverResult>> {
    let (lab, vms) = (user.lab, &example_vms());
    let protected = || async {
        for vm in vms {
            user.protected(vm).await?;
        }
        anyhow::Ok(())
    };
    let ready_on = |site: &'static str| async move {
        user.group_ready("shop").await?;
        runs_only_on(lab, site, vms).await
    };

    timeline.heading("Create a zone of east and west");
    user.create_zone().await?;

    timeline.heading("Start two VMs on east; each writes numbered blocks");
    lab.apply_all("east", VMS).await?;
    for vm in vms {
        user.vm_runs("east", vm).await?;
        timeline.status(&format!("vm {}", vm.key()), "Running on east".into());
    }

    timeline.heading("Protect them: db01 offline, web01 online");
    lab.apply_all("hub", PROTECTION).await?;
    protected().await?;
    lab.apply_all("hub", GROUP).await?;
    user.group_ready("shop").await?;
    for vm in vms {
        user.vm_runs("east", vm).await?;
    }
    runs_only_on(lab, "east", vms).await?;

    timeline.heading("Test failover: test VMs start on west, production stays on east");
    lab.apply_all("hub", TEST_FAILOVER).await?;
    let tested = user.test_in_phase("friday", TestPhase::Running).await?;
    let namespace = tested.test_namespace.unwrap_or_default();
    for vm in vms {
        let test_vm = format!("{namespace}/{}", vm.name);
        ensure!(
            lab.guests.places(&test_vm) == ["west"],
            "test VM {test_vm} is not running on west"
        );
    }
    runs_only_on(lab, "east", vms).await?;
    user.hub("TestFailover").delete("friday").await?;
    user.test_gone("friday").await?;
    user.group_ready("shop").await?;

    let mut results = Vec::new();
    for (title, name, target) in [
        ("Planned failover to west", "shop-to-west", "west"),
        ("Failback to east", "shop-to-east", "east"),
    ] {
        timeline.heading(title);
        results.push(measure(user, target, vms, user.fail_over(name, "shop", target)).await?);
        ready_on(target).await?;
    }

    timeline.heading("East loses power: unplanned failover to west");
    lab.set_site("east", false).await?;
    let failover = user.fail_over_unplanned("east-is-lost", "shop", "west");
    results.push(measure(user, "west", vms, failover).await?);
    runs_only_on(lab, "west", vms).await?;

    timeline.heading("East returns and resyncs as the standby");
    lab.set_site("east", true).await?;
    protected().await?;
    ready_on("west").await?;

    timeline.heading("Failback to east");
    results.push(
        measure(
            user,
            "east",
            vms,
            user.fail_over("shop-home", "shop", "east"),
        )
        .await?,
    );
    ready_on("east").await?;
    Ok(results)
}

/// Checks that the VMs run on this site and nowhere else, and lets them write for a while.
async fn runs_only_on(lab: &SiteRecoveryLab, site: &str, vms: &[Vm]) -> Result<()> {
    for vm in vms.iter().map(Vm::key) {
        let places = lab.guests.places(&vm);
        ensure!(
            places == [site],
            "VM {vm} runs on {places:?}, expected only {site}"
        );
    }
    sleep(Duration::from_secs(2)).await;
    Ok(())
}

/// Prints each change of state on the hub.
async fn follow(lab: &SiteRecoveryLab, timeline: &Timeline) {
    let kinds = [
        "ProtectionZone",
        "ProtectionRequest",
        "ProtectionGroup",
        "ReplicationGroupStatus",
        "TestFailover",
        "FailoverRequest",
    ];
    let mut changes =
        futures::stream::select_all(kinds.map(|kind| lab.objects("hub", kind, "").changes()));
    while let Some((object, _)) = changes.next().await {
        let (name, spec, status) = (name_of(&object), &object["spec"], &object["status"]);
        let (subject, state) = match text(&object["kind"]) {
            "ProtectionZone" => (format!("zone {name}"), text(&status["phase"]).to_owned()),
            "TestFailover" => (format!("test {name}"), text(&status["phase"]).into()),
            "FailoverRequest" => (format!("failover {name}"), text(&status["state"]).into()),
            "ReplicationGroupStatus" => ("replication".into(), text(&status["rpoStatus"]).into()),
            "ProtectionGroup" => match (
                status["currentState"].as_str(),
                status["activeCluster"].as_str(),
            ) {
                (Some(state @ ("running" | "stopped")), Some(site)) => {
                    (format!("group {name}"), format!("{state} on {site}"))
                }
                _ => continue,
            },
            _ => {
                let vm = format!(
                    "vm {}/{}",
                    text(&spec["vmNamespace"]),
                    text(&spec["vmName"])
                );
                let percent = status["syncPercent"].as_u64().unwrap_or(0);
                timeline.progress(&vm, (status["phase"] == "Syncing").then_some(percent));
                (vm, text(&status["phase"]).into())
            }
        };
        if !state.is_empty() {
            timeline.status(&subject, state);
        }
    }
}

fn report(lab: &SiteRecoveryLab, results: &[FailoverResult]) -> bool {
    let (mut rows, mut note) = (Vec::new(), Vec::new());
    for result in results {
        let (target, seconds, writes) = (&result.target, result.seconds, result.writes);
        note.push(format!(
            "Failover to {target}: {seconds} s, {writes} API writes"
        ));
        rows.extend(result.vms.iter().map(|vm| {
            let downtime = format!("{:.1} s", vm.downtime.as_secs_f64());
            vec![
                vm.vm.clone(),
                target.clone(),
                downtime,
                vm.acknowledged.to_string(),
                vm.lost(),
            ]
        }));
    }
    let header = [
        "VM",
        "failover to",
        "downtime",
        "blocks acknowledged",
        "blocks lost",
    ];
    print_table(&header, rows, &note.join("\n"));
    let violations = lab.guests.violations();
    let no_loss = results
        .iter()
        .flat_map(|r| &r.vms)
        .all(|vm| vm.is_complete());
    let in_time = results.len() == 4 && results.iter().all(|r| r.seconds <= 300);
    let checks = [
        ("No acknowledged write was lost.".into(), no_loss),
        (
            "No VM ran on two clusters at once.".into(),
            violations.is_empty(),
        ),
        (
            "Every failover completed within its timeout of 300 s.".into(),
            in_time,
        ),
    ];
    print_checks(&checks, &violations)
}
