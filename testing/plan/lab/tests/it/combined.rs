//! All three engines in one lab.

use anyhow::Result;
use farshore_lab::scenario::{openshift, options, pass};
use farshore_plan_lab::workloads::{GROUP, SHOP, protect_application, protect_shop, protect_vm};
use farshore_plan_lab::{CombinedLab, Engines, Options};
use serde_json::json;
use tokio_util::sync::CancellationToken;

async fn start() -> Result<CombinedLab> {
    let mut options = options();
    options.platform = openshift();
    CombinedLab::start(
        options,
        Engines::ALL,
        Options::default(),
        CancellationToken::new(),
    )
    .await
}

#[tokio::test(start_paused = true)]
async fn each_engine_fails_over_its_workload_when_east_is_lost() -> Result<()> {
    let lab = start().await?;
    let vm = protect_vm(&lab).await?;
    protect_shop(&lab).await?;
    let app = protect_application(&lab).await?;
    pass(5).await;
    lab.lab.fault("east down").await?;

    let user = lab.site_recovery_user()?;
    user.fail_over_unplanned("east-is-lost", GROUP, "west")
        .await?;
    user.vm_runs("west", &vm).await?;
    for (disk, verdict) in user.verify("west", &vm).await? {
        assert!(
            verdict.is_complete() && verdict.present > 0,
            "{disk}: {verdict:?}"
        );
    }

    let user = lab.testudo_user()?;
    user.operate(SHOP, "failover", json!({ "force": true }))
        .await?;
    assert_eq!(user.places(SHOP), ["west"]);

    let user = lab.ramen_user()?;
    user.fail_over(std::slice::from_ref(&app), "west").await?;
    assert_eq!(user.places(&app), ["west"]);

    lab.check_invariants()
}

#[tokio::test(start_paused = true)]
async fn a_fault_succeeds_if_one_engine_supports_it() -> Result<()> {
    let lab = start().await?;
    for fault in ["store down", "module east/east-1 missing", "restart velero"] {
        lab.lab.fault(fault).await?;
    }
    Ok(())
}
