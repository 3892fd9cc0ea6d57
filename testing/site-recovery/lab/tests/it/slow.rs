//! Every API server answers 3 s late: no process restarts, and failovers complete.

use anyhow::Result;
use farshore_lab::topology::CLUSTERS;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{FailoverRequest, ProtectionRequest, ProtectionZone};
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::{User, Vm, has_condition};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use farshore_lab::scenario::{assert_no_restarts, options, pass, slow_down, until};

async fn zone_is_ready(user: &User<'_>) -> Result<bool> {
    let zone = user.api::<ProtectionZone>().get("metro").await?;
    let conditions = zone.status.unwrap_or_default().conditions;
    Ok(has_condition(&conditions, "Ready", "True"))
}

async fn fail_over(user: &User<'_>, kind: &str, target: &str, vm: &Vm) -> Result<()> {
    let mut manifest = user.failover_manifest(kind, "shop", target);
    manifest["spec"]["failoverType"] = json!(kind);
    manifest["spec"]["timeoutSeconds"] = json!(1800);
    user.apply("hub", &manifest).await?;
    let status = loop {
        let request = user.api::<FailoverRequest>().get(kind).await?;
        let status = request.status.unwrap_or_default();
        if status.state.is_some_and(|state| state.is_terminal(false)) {
            break status;
        }
        pass(5).await;
    };
    assert_eq!(status.state, Some(FailoverState::Completed), "{status:#?}");
    user.vm_runs(target, vm).await?;
    for (disk, verdict) in user.verify(target, vm).await? {
        assert!(
            verdict.is_complete() && verdict.present > 0,
            "{disk}: {verdict:?}"
        );
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_zone_installs_and_protects_a_vm() -> Result<()> {
    let lab = SiteRecoveryLab::start(options(), CancellationToken::new()).await?;
    let user = User::new(&lab, "metro");
    let vms = [Vm::new("shop", "db01", 1, 32)];
    user.create_vm("east", &vms[0]).await?;
    user.vm_runs("east", &vms[0]).await?;
    user.create_credentials().await?;
    slow_down(&lab).await?;
    user.apply("hub", &user.zone_manifest()).await?;
    until("a Ready zone", async || zone_is_ready(&user).await).await?;
    let request = user.protection_manifest(&vms[0], "east", "Online");
    user.apply("hub", &request).await?;
    until("the protection", async || {
        let request = user.api::<ProtectionRequest>().get("db01").await?;
        Ok(request.status.unwrap_or_default().phase == Some(ProtectionPhase::Protected))
    })
    .await?;
    assert_no_restarts(&lab, &CLUSTERS).await
}

#[tokio::test(start_paused = true)]
async fn a_planned_and_an_unplanned_failover_complete() -> Result<()> {
    let lab = SiteRecoveryLab::start(options(), CancellationToken::new()).await?;
    let user = User::new(&lab, "metro");
    let vms = [Vm::new("shop", "db01", 1, 32)];
    user.create_zone().await?;
    user.protect("east", &vms, "Online").await?;
    user.create_group("shop", &vms).await?;
    user.vm_runs("east", &vms[0]).await?;
    slow_down(&lab).await?;
    pass(120).await;

    fail_over(&user, "planned", "west", &vms[0]).await?;
    user.protected(&vms[0]).await?;
    user.group_ready("shop").await?;
    assert!(zone_is_ready(&user).await?);
    assert_no_restarts(&lab, &CLUSTERS).await?;

    lab.set_site("west", false).await?;
    fail_over(&user, "unplanned", "east", &vms[0]).await?;
    assert_eq!(lab.guests.violations(), Vec::<String>::new());
    assert_no_restarts(&lab, &["hub", "east"]).await
}
