//! Any process may die at any moment of a failover; it still ends as promised.

use std::time::Duration;

use farshore_lab::wait::eventually;

use super::{assert_no_data_loss, lab_with_busy_group, lab_with_vm, user};

/// Kills a process at another moment of each failover, while the group goes back and forth.
async fn survives(process: &str) {
    // On real servers each failover takes its time.
    let moments: &[u64] = if super::engine().is_virtual() {
        &[1, 8, 16, 25, 40]
    } else {
        &[16]
    };
    let (lab, vms) = lab_with_busy_group().await;
    for (tenths, target) in moments.iter().zip(["west", "east"].into_iter().cycle()) {
        let name = format!("after-{tenths}");
        let manifest = user(&lab).failover_manifest(&name, "shop", target);
        user(&lab).apply("hub", &manifest).await.unwrap();
        tokio::time::sleep(Duration::from_millis(100 * tenths)).await;
        lab.inject(&format!("restart {process}").parse().unwrap())
            .await
            .unwrap();
        let ended = user(&lab).failover_ended(&name).await.unwrap();
        let status = ended.status.unwrap();
        assert_eq!(
            status.state.map(|s| s.as_str()),
            Some("Completed"),
            "{process} killed after {tenths}00 ms: {:?}",
            status.message
        );
        for vm in &vms {
            user(&lab).vm_runs(target, vm).await.unwrap();
        }
        user(&lab).group_ready("shop").await.unwrap();
        assert_no_data_loss(&lab, target, &vms).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_failover_survives_the_death_of_the_manager() {
    survives("tsr-manager").await;
}

#[tokio::test(start_paused = true)]
async fn a_failover_survives_the_death_of_the_workload_managers() {
    survives("workload-manager").await;
}

#[tokio::test(start_paused = true)]
async fn a_failover_survives_the_death_of_the_node_agents() {
    survives("drbd-node-agent").await;
}

#[tokio::test(start_paused = true)]
async fn a_failover_survives_the_death_of_the_zone_controller() {
    survives("protectionzone").await;
}

#[tokio::test(start_paused = true)]
async fn a_killed_process_starts_again_by_itself() {
    let (lab, _) = lab_with_vm(1).await;
    let names = lab.processes.names();
    for process in [
        "protectionzone",
        "tsr-manager",
        "workload-manager",
        "drbd-node-agent",
    ] {
        lab.inject(&format!("restart {process}").parse().unwrap())
            .await
            .unwrap();
    }
    eventually("all processes", || async {
        Ok((lab.processes.names() == names).then_some(()))
    })
    .await
    .unwrap();
    user(&lab).group_ready("shop").await.unwrap();
    let refused = lab.inject(&"restart nobody".parse().unwrap()).await;
    assert!(super::refusal(refused).contains("tsr-manager"));
}
