//! The policy's settings for syncs, in the profile production.

use anyhow::Result;
use farshore_lab::objects::text;
use farshore_lab::profile::Profile;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{SiteRecoveryLab, assert_no_data_loss, options, pass, request, user};

const BUDGET_MIBPS: u64 = 24;
const MAXIMUM: &str = "/spec/resyncRate/maxKiBps";
const ALGORITHM: &str = "/spec/net/csumsAlgorithm";

/// A field of each standby's DRBDResource.
async fn standbys(lab: &SiteRecoveryLab, field: &str) -> Result<Vec<Value>> {
    let all = lab.objects("west", "DRBDResource", "shop").list("").await?;
    let values = all.iter().filter_map(|it| it.pointer(field));
    Ok(values.cloned().collect())
}

#[tokio::test(start_paused = true)]
async fn first_syncs_share_the_budget_and_the_last_gets_all_of_it_in_virtual_time() -> Result<()> {
    let options = options().with_profile(Profile::Production);
    let lab = &SiteRecoveryLab::start(options, CancellationToken::new()).await?;
    let user = &user(lab);
    user.create_zone().await?;
    let policies = user.hub("DRBDReplicationPolicy");
    let set_budget = async |kibps: Value| {
        let patch = json!({"spec": {"syncBudgetKiBps": kibps}});
        policies.patch("metro-default", patch).await
    };
    set_budget(json!(BUDGET_MIBPS << 10)).await?;
    let sizes = [("app", 1024), ("db", 4096), ("web", 1024)];
    let vms = &sizes.map(|(name, mib)| Vm::new("shop", name, 1, mib));
    for vm in vms {
        user.create_vm("east", vm).await?;
    }
    for vm in vms {
        request(lab, vm, "Offline").await;
    }

    let (mut began, mut left) = (None, u64::MAX);
    while left > 0 {
        pass(2).await;
        let requests = user.hub("ProtectionRequest").list("").await?;
        let failed = requests
            .iter()
            .find(|it| text(&it["status"]["phase"]) == "Failed");
        assert_eq!(failed, None);
        let done = requests
            .iter()
            .map(|it| &it["status"]["progress"]["bytesDone"]);
        if done.filter_map(Value::as_u64).any(|bytes| bytes > 0) {
            began.get_or_insert_with(Instant::now);
        }
        let is_synced =
            |it: &&Value| it["status"]["volumes"][0]["diskState"]["target"] == "UpToDate";
        left = (vms.len() - requests.iter().filter(is_synced).count()) as u64;
    }
    // Virtual time, so the same in every run. A fixed third for each disk would take twice the least.
    let (took, least) = (began.unwrap().elapsed().as_secs(), 6144 / BUDGET_MIBPS);
    assert!((least * 9 / 10..least * 5 / 4).contains(&took), "{took} s");

    for vm in vms {
        user.protected(vm).await?;
    }
    pass(10).await;
    assert_eq!(standbys(lab, MAXIMUM).await?, [BUDGET_MIBPS << 10; 3]);
    set_budget(Value::Null).await?;
    pass(10).await;
    assert_eq!(standbys(lab, MAXIMUM).await?, [0; 3]);
    assert_no_data_loss(lab, "east", vms).await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn another_checksum_algorithm_waits_for_the_end_of_a_sync_in_virtual_time() -> Result<()> {
    let options = options().with_profile(Profile::Production);
    let lab = &SiteRecoveryLab::start(options, CancellationToken::new()).await?;
    let (user, vm) = (&user(lab), &Vm::new("shop", "db", 1, 8192));
    user.create_zone().await?;
    user.create_vm("east", vm).await?;
    request(lab, vm, "Offline").await;
    let has_begun = |it: &Value| it["status"]["progress"]["bytesDone"].as_u64() > Some(0);
    let requests = user.hub("ProtectionRequest");
    requests.until("db", user.patience(), &has_begun).await?;

    let patch = json!({"spec": {"net": {"csumsAlgorithm": "sha512"}}});
    let policies = user.hub("DRBDReplicationPolicy");
    policies.patch("metro-default", patch).await?;
    pass(10).await;
    assert_eq!(standbys(lab, ALGORITHM).await?, ["sha256"]);
    user.protected(vm).await?;
    pass(10).await;
    assert_eq!(standbys(lab, ALGORITHM).await?, ["sha512"]);
    Ok(())
}
