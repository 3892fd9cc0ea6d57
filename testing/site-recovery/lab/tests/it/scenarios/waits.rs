//! No VM stays down for its standby, and none is stopped for a step that a pod would block.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_lab::faults::short;
use farshore_lab::objects::condition;
use farshore_lab::wait::{TIMEOUT, eventually};
use farshore_site_recovery_api::conditions::resource::FRONTEND_IN_USE;
use farshore_site_recovery_api::meta::annotations::ABANDON_STANDBY;
use farshore_site_recovery_api::names::frontend_pvc;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::{
    assert_no_data_loss, instance_uid, lab_with_group, lab_with_vm, lab_with_zone, pass, port,
    request_says, user,
};

fn pod(namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": namespace},
        "spec": {"containers": [{"name": "main", "image": "busybox"}]},
    })
}

#[tokio::test(start_paused = true)]
async fn a_slow_standby_gets_no_request_while_the_vm_is_down_in_virtual_time() {
    let (lab, vms) = (lab_with_zone().await, [Vm::new("shop", "db01", 1, 32)]);
    user(&lab).protect("east", &vms, "Online").await.unwrap();
    // The clusters of the manager's requests about the VM's namespace: all to west, and the writes of the VM on east.
    let all = Arc::new(Mutex::new(Vec::<String>::new()));
    let heard = all.clone();
    lab.faults().listen(move |traffic| {
        let line = format!("{} {} {}", traffic.route.to, traffic.method, traffic.target);
        let writes_vm = line.starts_with("east PATCH") && line.contains("/virtualmachines/");
        if short(&traffic.route.process) == "tsr-manager"
            && line.contains("/namespaces/shop/")
            && (line.starts_with("west") || writes_vm && !line.contains("dryRun"))
        {
            heard.lock().unwrap().push(line[..4].into());
        }
    });
    lab.fault("slow west 1500").await.unwrap();
    let requests = user(&lab).hub("ProtectionRequest");
    requests.delete("db01").await.unwrap();
    request_says(&lab, "db01", ("Unprotected", "False"), "west is slow").await;
    let poll = (Duration::from_secs(1), TIMEOUT);
    requests.until("db01", poll, &Value::is_null).await.unwrap();
    user(&lab).vm_runs("east", &vms[0]).await.unwrap();
    assert_no_data_loss(&lab, "east", &vms).await;

    let mut order = all.lock().unwrap().clone();
    order.dedup();
    assert_eq!(order, ["west", "east", "west"]);
}

#[tokio::test(start_paused = true)]
async fn no_vm_is_stopped_while_a_pod_has_its_replicated_disk() {
    let (lab, vms) = lab_with_vm(1).await;
    let before = instance_uid(&lab, "east", &vms[0]).await;
    let mut reader = pod("shop", "reader");
    let claim = json!({"claimName": frontend_pvc("db01-0")});
    reader["spec"]["volumes"] = json!([{"name": "disk", "persistentVolumeClaim": claim}]);
    reader["spec"]["containers"][0]["volumeDevices"] =
        json!([{"name": "disk", "devicePath": "/dev/disk"}]);
    user(&lab).apply("east", &reader).await.unwrap();
    let resources = lab.objects("east", "DRBDResource", "shop");
    eventually("the pod reported", || async {
        let all = resources.list("").await?;
        let is_used = |it: &Value| condition(it, FRONTEND_IN_USE)["status"] == "True";
        Ok(all.iter().any(is_used).then_some(()))
    })
    .await
    .unwrap();

    let manifest = user(&lab).failover_manifest("held", "shop", "west");
    user(&lab).apply("hub", &manifest).await.unwrap();
    let ended = user(&lab).failover_ended("held").await.unwrap();
    let message = ended.status.unwrap().message.unwrap();
    assert!(message.contains("shop/reader"), "{message}");
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, before);

    let pods = lab.objects("east", "Pod", "shop");
    pods.delete("reader").await.unwrap();
    pass(5).await;
    user(&lab).fail_over("free", "shop", "west").await.unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_gets_no_port_that_a_pod_has_on_a_node() {
    let (lab, vms) = (lab_with_zone().await, [Vm::new("shop", "db01", 1, 32)]);
    for (cluster, taken) in [("east", 7000), ("west", 7001)] {
        let mut dashboard = pod("default", "dashboard");
        dashboard["spec"]["containers"][0]["ports"] =
            json!([{"containerPort": 80, "hostPort": taken}]);
        user(&lab).apply(cluster, &dashboard).await.unwrap();
    }
    user(&lab).protect("east", &vms, "Online").await.unwrap();
    assert_eq!(port(&lab, "db01", 0).await, 7002);
}

#[tokio::test(start_paused = true)]
async fn a_port_that_is_taken_after_the_last_look_is_replaced() {
    let lab = lab_with_zone().await;
    let vms = ["db01", "db02"].map(|name| Vm::new("shop", name, 1, 32));
    user(&lab)
        .protect("east", &vms[..1], "Online")
        .await
        .unwrap();
    for node in lab.objects("west", "Node", "").list("").await.unwrap() {
        let node = node["metadata"]["name"].as_str().unwrap();
        lab.drbd.occupy_port("west", node, 7001, true);
    }
    user(&lab)
        .protect("east", &vms[1..], "Online")
        .await
        .unwrap();
    assert_eq!(port(&lab, "db02", 0).await, 7002);
    let events = lab
        .objects("hub", "Event", "dr-metro")
        .list("")
        .await
        .unwrap();
    assert!(events.iter().any(|event| event["reason"] == "PortChanged"));
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_vm_is_unprotected_after_its_first_site_was_destroyed() {
    let (lab, vms) = lab_with_group().await;
    lab.fault("east down").await.unwrap();
    user(&lab)
        .fail_over_unplanned("away", "shop", "west")
        .await
        .unwrap();
    pass(10).await;
    let requests = user(&lab).hub("ProtectionRequest");
    user(&lab).delete_request("db01").await.unwrap();
    request_says(&lab, "db01", ("Unprotected", "False"), ABANDON_STANDBY).await;
    let abandon = json!({"metadata": {"annotations": {ABANDON_STANDBY: "east"}}});
    requests.patch("db01", abandon).await.unwrap();
    let poll = (Duration::from_secs(1), TIMEOUT);
    requests.until("db01", poll, &Value::is_null).await.unwrap();
    user(&lab).vm_runs("west", &vms[0]).await.unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}
