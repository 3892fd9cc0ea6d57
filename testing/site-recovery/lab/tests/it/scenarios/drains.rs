//! Nodes are drained and rebooted.

use farshore_lab::fence::Fence;
use farshore_lab::objects::{Objects, condition, items, name_of};
use farshore_lab::wait::eventually;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::{assert_no_data_loss, lab_with_zone, pass, refusal, user};

/// The name has a dot, so the launcher's label `vm.kubevirt.io/name` differs from it.
fn vm() -> Vm {
    Vm::new("shop", "db01.prod", 2, 16)
}

/// A lab in which the VM runs on east-1, with its standby on west-1.
async fn site(volume_mode: &str) -> SiteRecoveryLab {
    let lab = lab_with_zone().await;
    request(&lab, volume_mode).await;
    user(&lab).protected(&vm()).await.unwrap();
    user(&lab).create_group("shop", &[vm()]).await.unwrap();
    lab
}

async fn request(lab: &SiteRecoveryLab, volume_mode: &str) {
    let user = user(lab);
    user.cordon("east", "east-2", true).await.unwrap();
    let mode = |claim: &mut Value| claim["spec"]["volumeMode"] = json!(volume_mode);
    user.create_vm_with("east", &vm(), mode, |_| {})
        .await
        .unwrap();
    user.vm_runs("east", &vm()).await.unwrap();
    user.cordon("east", "east-2", false).await.unwrap();
    let mut request = user.protection_manifest(&vm(), "east", "Online");
    request["spec"]["placement"] = json!({ "targetNode": "west-1" });
    user.apply("hub", &request).await.unwrap();
}

async fn standby(lab: &SiteRecoveryLab) -> Value {
    let all = lab.objects("west", "DRBDResource", "shop").list("").await;
    all.unwrap().pop().unwrap_or_default()
}

async fn anchors(lab: &SiteRecoveryLab) -> Vec<Value> {
    lab.objects("west", "Pod", "shop").list("").await.unwrap()
}

async fn instance(lab: &SiteRecoveryLab) -> Value {
    let instances = lab.objects("east", "VirtualMachineInstance", "shop");
    instances.get(&vm().name).await.unwrap()["metadata"]["uid"].take()
}

async fn assert_eviction_waits(lab: &SiteRecoveryLab, anchor: &Value) {
    let eviction = json!({
        "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": name_of(anchor), "namespace": "shop" },
    });
    // On real servers the administrator's client repeats a request that gets 429.
    let (token, drain) = (&lab.cluster("west").token, Fence::of("kubectl", "west"));
    let client = lab.wire.client("west", token, &drain).await.unwrap();
    let pods = Objects::new(&client, "Pod", "shop");
    let answer = pods.post(name_of(anchor), "eviction", eviction).await;
    assert!(
        matches!(&answer, Err(kube::Error::Api(status)) if status.code == 429),
        "{answer:?}"
    );
}

async fn drain_standby(lab: &SiteRecoveryLab) {
    user(lab).drain("west", "west-1").await.unwrap();
    let drained = || async {
        let drained = condition(&standby(lab).await, "BackingReady")["reason"] == "NodeDrained";
        Ok(drained.then_some(()))
    };
    eventually("NodeDrained", drained).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_standby_node_is_drained_and_rebooted_unattended_and_keeps_its_replica() {
    for volume_mode in ["Block", "Filesystem"] {
        let lab = site(volume_mode).await;
        let running = instance(&lab).await;
        let claims = standby(&lab).await["status"]["backingUIDs"].take();
        drain_standby(&lab).await;
        pass(30).await;
        assert_eq!(anchors(&lab).await, Vec::<Value>::new());
        assert_eq!(
            lab.drbd.loop_devices("west", "west-1"),
            Vec::<String>::new()
        );
        let request = user(&lab)
            .hub("ProtectionRequest")
            .get(&vm().name)
            .await
            .unwrap();
        assert_eq!(condition(&request, "Protected")["status"], "False");
        for up in [false, true] {
            lab.set_node("west", "west-1", up).await.unwrap();
            pass(60).await;
        }
        assert_eq!(anchors(&lab).await, Vec::<Value>::new());

        user(&lab).cordon("west", "west-1", false).await.unwrap();
        user(&lab).protected(&vm()).await.unwrap();
        assert_eq!(standby(&lab).await["status"]["backingUIDs"], claims);
        assert_eq!(instance(&lab).await, running);
        user(&lab).group_ready("shop").await.unwrap();
        user(&lab).fail_over("go", "shop", "west").await.unwrap();
        assert_no_data_loss(&lab, "west", &[vm()]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_node_of_a_primary_is_drained_only_after_a_failover() {
    let lab = site("Block").await;
    let running = instance(&lab).await;
    let why = refusal(user(&lab).drain("east", "east-1").await);
    assert!(
        why.contains("Run: pgctl node evacuate east-1 --cluster east"),
        "{why}"
    );
    pass(30).await;
    assert_eq!(instance(&lab).await, running);
    user(&lab).group_ready("shop").await.unwrap();
    user(&lab).fail_over("go", "shop", "west").await.unwrap();
    user(&lab).drain("east", "east-1").await.unwrap();
    assert_no_data_loss(&lab, "west", &[vm()]).await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_the_first_sync() {
    let lab = lab_with_zone().await;
    request(&lab, "Block").await;
    // A protection that has not passed its checks holds up no drain.
    let prepared = || async {
        let resources = lab.objects("west", "DRBDResource", "shop").list("").await?;
        let ready = resources
            .iter()
            .any(|r| condition(r, "Prepared")["status"] == "True");
        let mut all = anchors(&lab).await.into_iter();
        Ok(all.find(|pod| ready && pod["spec"]["nodeName"] == "west-1"))
    };
    let anchor = eventually("the prepared standby", prepared).await.unwrap();
    assert_eviction_waits(&lab, &anchor).await;
    drain_standby(&lab).await;
    let standby = standby(&lab).await;
    let mut conditions = items(&standby["status"]["conditions"]);
    assert!(
        conditions.all(|c| c["reason"] != "AwaitingFirstSync"),
        "{standby}"
    );
    user(&lab).cordon("west", "west-1", false).await.unwrap();
    user(&lab).protected(&vm()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_drained_standby_can_be_unprotected() {
    let lab = lab_with_zone().await;
    request(&lab, "Block").await;
    user(&lab).protected(&vm()).await.unwrap();
    drain_standby(&lab).await;
    user(&lab).unprotect(&vm()).await.unwrap();
    user(&lab).vm_runs("east", &vm()).await.unwrap();
    assert_no_data_loss(&lab, "east", &[vm()]).await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_while_another_node_has_lost_its_module() {
    let lab = site("Block").await;
    let (user, other) = (user(&lab), Vm::new("web", "web01", 1, 16));
    user.cordon("west", "west-1", true).await.unwrap();
    user.protect("east", &[other], "Online").await.unwrap();
    lab.drbd.set_module("west", "west-2", false);
    let lost = || async {
        let resources = lab.objects("west", "DRBDResource", "web").list("").await?;
        let mut all = resources.into_iter();
        Ok(all.find(|r| condition(r, "Up")["reason"] == "KernelUnreadable"))
    };
    eventually("KernelUnreadable", lost).await.unwrap();
    pass(5).await;
    assert_eviction_waits(&lab, &anchors(&lab).await[0]).await;
    lab.drbd.set_module("west", "west-2", true);
    drain_standby(&lab).await;
}
