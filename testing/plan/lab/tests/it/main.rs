//! The scenario tests of recovery plans, and of labs with several engines.

mod admission;
mod applications;
mod combined;
mod demos;
mod dns;
mod monitoring;
mod one_hub;
mod own_access;
mod prediction;
mod probe;
mod production;
mod readiness;
mod rebuild;
mod runs;
mod setbacks;
mod upgrade {
    mod plans;
}

use anyhow::Result;
use farshore_lab::lab::LabOptions;
use farshore_plan_api::RecoveryRun;
use farshore_plan_lab::plans::{Planner, task};
use farshore_plan_lab::workloads::{GROUP, protect_application, protect_shop, protect_vm};
use farshore_plan_lab::{CombinedLab, Engines, Options};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

const NONE: Engines = Engines {
    site_recovery: false,
    testudo: false,
    ramen: false,
};
const VMS: Engines = Engines {
    site_recovery: true,
    ..NONE
};
const TESTUDO: Engines = Engines {
    testudo: true,
    ..NONE
};
const RAMEN: Engines = Engines {
    ramen: true,
    ..NONE
};

/// The scenarios' options with calm guests and rare heartbeats, since nothing reads the nodes' Leases.
fn options() -> LabOptions {
    let mut options = farshore_lab::scenario::options();
    options.timings.node_heartbeat = std::time::Duration::from_secs(120);
    options.timings.guest_write = std::time::Duration::from_millis(500);
    options
}

/// A lab with the plan operator, in which each engine protects one workload on east.
async fn lab(engines: Engines) -> Result<(CombinedLab, Planner)> {
    lab_with(options(), engines).await
}

async fn lab_with(options: LabOptions, engines: Engines) -> Result<(CombinedLab, Planner)> {
    let own = Options {
        plans: true,
        ..Options::default()
    };
    let lab = CombinedLab::start(options, engines, own, CancellationToken::new()).await?;
    if engines.site_recovery {
        protect_vm(&lab).await?;
    }
    if engines.testudo {
        protect_shop(&lab).await?;
    }
    if engines.ramen {
        protect_application(&lab).await?;
    }
    let planner = Planner::on(&lab.lab, "hub");
    Ok((lab, planner))
}

/// The sites on which each engine's workload runs.
async fn places(lab: &CombinedLab) -> Result<Vec<&'static str>> {
    let mut places = Vec::new();
    for site in ["east", "west"]
        .into_iter()
        .filter(|_| lab.site_recovery.is_some())
    {
        let instance = lab
            .lab
            .objects(site, "VirtualMachineInstance", GROUP)
            .get("db01")
            .await;
        places.extend(
            instance
                .is_ok_and(|vmi| vmi["status"]["phase"] == "Running")
                .then_some(site),
        );
    }
    places.extend(lab.testudo.iter().flat_map(|user| user.places("shop")));
    let app = farshore_plan_lab::workloads::application();
    places.extend(lab.ramen.iter().flat_map(|user| user.places(&app)));
    Ok(places)
}

/// A step with these further fields.
fn step(name: &str, after: &[&str], mut more: Value) -> Value {
    (more["name"], more["dependsOn"]) = (name.into(), after.into());
    more
}

fn db() -> Value {
    json!({ "protectionGroup": { "namespace": "dr-metro", "name": GROUP } })
}

fn web() -> Value {
    json!({ "disasterInstance": { "namespace": "disaster-system", "name": "shop" } })
}

fn billing() -> Value {
    json!({ "drPlacementControls": [{ "namespace": "billing-ns", "name": "billing" }] })
}

fn approval() -> Value {
    json!({ "approval": {} })
}

/// A Job on the hub that exits with this code after so many seconds.
fn job(code: u8, seconds: u32) -> Value {
    let annotations = json!({
        "lab.farshore.io/exit-code": code.to_string(), "lab.farshore.io/duration-seconds": seconds.to_string(),
    });
    let pod = json!({ "containers": [{ "name": "main", "image": "busybox" }] });
    json!({ "job": { "template": { "metadata": { "annotations": annotations }, "spec": { "template": { "spec": pod } } } } })
}

/// Each action ended before the next began.
fn assert_order(run: &RecoveryRun, names: &[&str]) -> Result<()> {
    for pair in names.windows(2) {
        let (first, second) = (task(run, pair[0])?, task(run, pair[1])?);
        assert!(
            first.end_time.is_some() && first.end_time <= second.start_time,
            "{pair:?}"
        );
    }
    Ok(())
}

/// Such as `job/a=Completed job/b=Skipped`, without the checks.
fn states(run: &RecoveryRun) -> String {
    let tasks = run.tasks().iter().filter(|task| !task.step.is_empty());
    Vec::from_iter(tasks.map(|task| format!("{}={}", task.name, task.state))).join(" ")
}

fn message(run: &RecoveryRun) -> &str {
    run.status
        .as_ref()
        .and_then(|s| s.message.as_deref())
        .unwrap_or_default()
}
