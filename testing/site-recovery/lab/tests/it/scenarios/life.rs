//! The life of a group in the profile production, with default timeouts.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use farshore_lab::objects::{condition, text};
use farshore_lab::profile::{MIB, Profile};
use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_api::test_failover::TestPhase;
use farshore_site_recovery_lab::user::{User, Vm, wait_for_guest};
use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{SiteRecoveryLab, assert_no_data_loss, options, pass, request, test_failover, user};

/// The default timeout of a failover, and of the steps of protection.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(300);

/// Follows work that outlasts the default timeouts. It must end as wanted, and show its progress on the way.
async fn follow(
    user: &User<'_>,
    kind: &str,
    name: &str,
    is_done: fn(&Value) -> bool,
) -> Result<()> {
    let (began, mut shown) = (Instant::now(), BTreeMap::new());
    let mut advanced = began;
    loop {
        pass(20).await;
        let object = user.hub(kind).get(name).await?;
        if is_done(&object) {
            break;
        }
        let status = &object["status"];
        let progress = ["bytesDone", "secondsLeft"].map(|field| status["progress"][field].as_i64());
        if let [Some(done), Some(left)] = progress
            && !shown.contains_key(&done)
        {
            advanced = Instant::now();
            shown.insert(done, (advanced, left.unsigned_abs()));
        }
        let has_failed = status["phase"] == "Failed" || status["state"] == "Failed";
        ensure!(
            !has_failed && advanced.elapsed() < 3 * DEFAULT_TIMEOUT,
            "{kind} {name}: {status:#}"
        );
    }
    let took = began.elapsed();
    ensure!(
        took > DEFAULT_TIMEOUT && shown.len() > 3,
        "{kind} {name} took {took:?}, and showed {shown:?}"
    );
    let (at, predicted) = shown.values().nth(shown.len() * 2 / 3).unwrap();
    let left = (advanced - *at).as_secs();
    // A report can be a minute old.
    ensure!(
        predicted.abs_diff(left) <= left / 4 + 60,
        "{kind} {name} predicted {predicted} s, and took {left} s"
    );
    Ok(())
}

fn is_protected(request: &Value) -> bool {
    request["status"]["phase"] == "Protected"
        && request["metadata"]["annotations"][REPLACE_NODE].is_null()
        && condition(request, "MovingNode").is_null()
}

async fn assert_running(lab: &SiteRecoveryLab, cluster: &str, vms: &[Vm]) -> Result<()> {
    let instances = lab.objects(cluster, "VirtualMachineInstance", "shop");
    let is_ready = |instance: &Value| condition(instance, "Ready")["status"] == "True";
    for vm in vms {
        instances
            .until(
                &vm.name,
                (Duration::from_secs(5), DEFAULT_TIMEOUT),
                &is_ready,
            )
            .await?;
    }
    assert_no_data_loss(lab, cluster, vms).await;
    assert_eq!(lab.guests.ledger().lost(), []);
    Ok(())
}

/// Moves a replica to the other node of its site.
async fn move_replica(user: &User<'_>, vm: &str, role: &str, cluster: &str) -> Result<()> {
    let requests = user.hub("ProtectionRequest");
    let old = requests.get(vm).await?["status"]["nodes"][cluster].take();
    let replica = format!("{role}/{}", text(&old));
    requests
        .patch(
            vm,
            json!({"metadata": {"annotations": {REPLACE_NODE: replica}}}),
        )
        .await?;
    if role == "standby" {
        follow(user, "ProtectionRequest", vm, is_protected).await?;
    }
    let moved = requests
        .until(
            vm,
            (Duration::from_secs(5), 2 * DEFAULT_TIMEOUT),
            &is_protected,
        )
        .await?;
    assert_ne!(moved["status"]["nodes"][cluster], old);
    Ok(())
}

#[tokio::test(start_paused = true)]
#[ignore = "long, so the gate runs it apart: cargo xtask verify production"]
async fn a_group_with_a_disk_of_a_tib_lives_its_life_in_virtual_time() -> Result<()> {
    let mut options = options().with_profile(Profile::Production);
    // Hours pass, and each of these costs processor time.
    options.timings.guest_write = Duration::from_secs(10);
    options.timings.node_heartbeat = Duration::from_secs(20);
    let lab = &SiteRecoveryLab::start(options, CancellationToken::new()).await?;
    let user = &user(lab);
    user.create_zone().await?;
    // As in a zone of an earlier release, so that a busy guest's resync crawls.
    let slow = json!({"spec": {"resyncRate": {"minKiBps": 4096}}});
    let policies = user.hub("DRBDReplicationPolicy");
    policies.patch("metro-default", slow).await?;
    let vms = &[("db", 1024), ("app", 40), ("web", 10)]
        .map(|(name, gib)| Vm::new("shop", name, 1, gib << 10));
    for (vm, class) in vms.iter().zip(["lab-block", "lab-local", "lab-copy"]) {
        let in_class = |claim: &mut Value| claim["spec"]["storageClassName"] = json!(class);
        user.create_vm_with("east", vm, in_class, wait_for_guest)
            .await?;
    }
    assert_running(lab, "east", vms).await?;

    for (vm, mode) in vms.iter().zip(["Online", "Offline", "Offline"]) {
        request(lab, vm, mode).await;
    }
    let figures = lab.profile.figures();
    let meanwhile = async {
        follow(user, "ProtectionRequest", "app", is_protected).await?;
        // The replica of a busy guest moves, although its resync crawls for longer than any default timeout.
        lab.drbd.set_guest_write_rate(MIB);
        let busy = async {
            pass(DEFAULT_TIMEOUT.as_secs() + 30).await;
            lab.drbd.set_guest_write_rate(figures.guest_write_rate);
            // Only the disks limit the rest of the TiB, which spares the test an hour of polls.
            lab.bandwidth.set_link_rate(None);
        };
        tokio::join!(move_replica(user, "app", "standby", "west"), busy).0
    };
    tokio::try_join!(
        follow(user, "ProtectionRequest", "db", is_protected),
        meanwhile
    )?;
    lab.bandwidth.set_link_rate(figures.link_rate);
    let mut group = user.group_manifest("shop", vms);
    for order in 0..vms.len() {
        group["spec"]["members"][order]["startOrder"] = json!(order);
    }
    user.apply("hub", &group).await?;
    user.group_ready("shop").await?;
    assert_running(lab, "east", vms).await?;

    user.apply("hub", &test_failover::manifest("friday", json!({})))
        .await?;
    user.test_in_phase("friday", TestPhase::Running).await?;
    user.hub("TestFailover").delete("friday").await?;
    user.test_gone("friday").await?;

    user.fail_over("planned", "shop", "west").await?;
    assert_running(lab, "west", vms).await?;

    lab.set_site("west", false).await?;
    user.fail_over_unplanned("lost", "shop", "east").await?;
    assert_running(lab, "east", vms).await?;

    lab.set_site("west", true).await?;
    pass(90).await;
    user.apply("hub", &user.failover_manifest("back", "shop", "west"))
        .await?;
    follow(user, "FailoverRequest", "back", |it| {
        it["status"]["state"] == "Completed"
    })
    .await?;
    assert_running(lab, "west", vms).await?;

    move_replica(user, "db", "primary", "west").await?;
    assert_running(lab, "west", vms).await?;

    user.hub("ProtectionGroup").delete("shop").await?;
    user.hub("ProtectionGroup")
        .until("shop", user.patience(), &Value::is_null)
        .await?;
    futures::future::try_join_all(vms.iter().map(|vm| user.unprotect(vm))).await?;
    assert_running(lab, "west", vms).await
}
