//! Nodes are drained and rebooted.

use farshore_lab::fence::Fence;
use farshore_lab::objects::{Objects, condition, items, name_of};
use farshore_lab::wait::eventually;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::{Virtctl, Vm};
use serde_json::{Value, json};

use super::{assert_no_data_loss, lab_with_zone, pass, refusal, request_says, user};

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

async fn change_vm(lab: &SiteRecoveryLab, spec: Value) {
    let machines = lab.objects("east", "VirtualMachine", "shop");
    machines
        .patch(&vm().name, json!({ "spec": spec }))
        .await
        .unwrap();
    pass(5).await;
}

async fn make_strict(lab: &SiteRecoveryLab) {
    let strict = json!({ "spec": { "strict": true } });
    user(lab)
        .hub("DRBDReplicationPolicy")
        .patch("metro-default", strict)
        .await
        .unwrap();
    request_says(lab, &vm().name, ("Strict", "True"), "").await;
}

async fn drain_primary(lab: &SiteRecoveryLab, cluster: &str) {
    let node = format!("{cluster}-1");
    user(lab).drain(cluster, &node).await.unwrap();
    let down = || async {
        let all = lab
            .objects(cluster, "DRBDResource", "shop")
            .list("")
            .await?;
        Ok(all
            .into_iter()
            .find(|r| condition(r, "Up")["reason"] == "AnchorGone"))
    };
    eventually("AnchorGone", down).await.unwrap();
    pass(30).await;
    assert_eq!(lab.guests.places(&vm().key()), Vec::<String>::new());
    assert_eq!(lab.drbd.loop_devices(cluster, &node), Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_drains_and_reboots_every_node_of_both_sites() {
    for (volume_mode, strategy) in [("Block", "Always"), ("Filesystem", "RerunOnFailure")] {
        let lab = site(volume_mode).await;
        change_vm(&lab, json!({ "runStrategy": strategy })).await;
        let claims = standby(&lab).await["status"]["backingUIDs"].take();
        for (cluster, node) in [
            ("east", "east-1"),
            ("east", "east-2"),
            ("west", "west-1"),
            ("west", "west-2"),
        ] {
            user(&lab).drain(cluster, node).await.unwrap();
            for up in [false, true] {
                lab.set_node(cluster, node, up).await.unwrap();
                pass(20).await;
            }
            user(&lab).cordon(cluster, node, false).await.unwrap();
        }
        user(&lab).protected(&vm()).await.unwrap();
        user(&lab).vm_runs("east", &vm()).await.unwrap();
        let machines = lab.objects("east", "VirtualMachine", "shop");
        assert_eq!(
            machines.get(&vm().name).await.unwrap()["spec"]["runStrategy"],
            strategy
        );
        assert_eq!(standby(&lab).await["status"]["backingUIDs"], claims);
        assert_no_data_loss(&lab, "west", &[vm()]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_vm_that_must_not_stop_blocks_the_drain_until_it_is_off() {
    let lab = site("Filesystem").await;
    let (user, vm) = (user(&lab), vm());
    change_vm(
        &lab,
        json!({ "template": { "spec": { "evictionStrategy": "LiveMigrate" } } }),
    )
    .await;
    user.virtctl("east", &vm, Virtctl::Restart).await.unwrap();
    pass(15).await;
    let running = instance(&lab).await;
    let why = refusal(user.drain("east", "east-1").await);
    assert!(why.contains("node evacuate east-1 --cluster east"), "{why}");
    pass(30).await;
    assert_eq!(instance(&lab).await, running);
    user.virtctl("east", &vm, Virtctl::Stop).await.unwrap();
    pass(15).await;
    drain_primary(&lab, "east").await;
    user.cordon("east", "east-1", false).await.unwrap();
    user.protected(&vm).await.unwrap();
    assert_eq!(instance(&lab).await, Value::Null);
}

#[tokio::test(start_paused = true)]
async fn a_drained_primary_returns_without_its_peer_only_if_the_hub_confirms_it() {
    let lab = site("Block").await;
    let (user, vm) = (user(&lab), vm());
    drain_primary(&lab, "east").await;
    lab.drbd.link(false);
    user.cordon("east", "east-1", false).await.unwrap();
    user.vm_runs("east", &vm).await.unwrap();
    lab.drbd.link(true);
    user.protected(&vm).await.unwrap();

    // The same agent must not rely on that confirmation a second time.
    drain_primary(&lab, "east").await;
    let partition = "wire partition --process tsr-manager --to east --for 1h";
    lab.inject(&partition.parse().unwrap()).await.unwrap();
    lab.drbd.link(false);
    user.fail_over_unplanned("go", "shop", "west")
        .await
        .unwrap();
    user.cordon("east", "east-1", false).await.unwrap();
    pass(90).await;
    assert_eq!(lab.guests.places(&vm.key()), ["west"]);
    assert_no_data_loss(&lab, "west", &[vm]).await;
}

#[tokio::test(start_paused = true)]
async fn a_strict_group_fails_over_from_a_drained_node_which_stays_empty() {
    let lab = site("Block").await;
    let (user, vm) = (user(&lab), vm());
    make_strict(&lab).await;
    drain_primary(&lab, "east").await;
    user.fail_over_unplanned("go", "shop", "west")
        .await
        .unwrap();
    pass(30).await;
    let pods = lab.objects("east", "Pod", "shop").list("").await.unwrap();
    assert_eq!(pods, Vec::<Value>::new());
    user.cordon("east", "east-1", false).await.unwrap();
    user.protected(&vm).await.unwrap();
    assert_no_data_loss(&lab, "west", &[vm]).await;
}

#[tokio::test(start_paused = true)]
async fn a_planned_failover_from_a_drained_node_resyncs_and_leaves_it_empty() {
    let lab = site("Block").await;
    let (user, vm) = (user(&lab), vm());
    change_vm(&lab, json!({ "runStrategy": "Manual" })).await;
    // The last writes are on the drained node alone.
    lab.drbd.link(false);
    pass(30).await;
    drain_primary(&lab, "east").await;
    lab.drbd.link(true);
    let group = user.hub("ProtectionGroup").get("shop").await.unwrap();
    assert_eq!(
        condition(&group, "MembersProtected")["reason"],
        "NodeDrained"
    );
    user.fail_over("go", "shop", "west").await.unwrap();
    pass(60).await;
    assert_eq!(lab.guests.places(&vm.key()), ["west"]);
    let pods = lab.objects("east", "Pod", "shop").list("").await.unwrap();
    assert_eq!(pods, Vec::<Value>::new());
    assert_no_data_loss(&lab, "west", &[vm]).await;
}

#[tokio::test(start_paused = true)]
async fn a_strict_standby_drains_only_while_its_vm_is_off() {
    let lab = site("Block").await;
    let (user, vm) = (user(&lab), vm());
    make_strict(&lab).await;
    let why = refusal(user.drain("west", "west-1").await);
    assert!(why.contains("allow-single-site=true"), "{why}");
    user.virtctl("east", &vm, Virtctl::Stop).await.unwrap();
    pass(15).await;
    drain_standby(&lab).await;
    pass(30).await;
    assert_eq!(items(&standby(&lab).await["status"]["volumes"]).count(), 0);
    user.cordon("west", "west-1", false).await.unwrap();
    user.protected(&vm).await.unwrap();
    user.virtctl("east", &vm, Virtctl::Start).await.unwrap();
    user.vm_runs("east", &vm).await.unwrap();
    assert_no_data_loss(&lab, "west", &[vm]).await;
}

#[tokio::test(start_paused = true)]
async fn a_drained_primary_can_be_unprotected() {
    let lab = lab_with_zone().await;
    request(&lab, "Block").await;
    user(&lab).protected(&vm()).await.unwrap();
    user(&lab).vm_runs("east", &vm()).await.unwrap();
    pass(5).await;
    drain_primary(&lab, "east").await;
    user(&lab).unprotect(&vm()).await.unwrap();
    user(&lab).cordon("east", "east-1", false).await.unwrap();
    user(&lab).vm_runs("east", &vm()).await.unwrap();
    assert_no_data_loss(&lab, "east", &[vm()]).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_is_not_running_on_a_dead_node() {
    let lab = site("Block").await;
    for (up, state, ready) in [(false, "unknown", 0), (true, "running", 1)] {
        pass(5).await;
        lab.set_node("east", "east-1", up).await.unwrap();
        let reported = || async {
            let status = user(&lab).hub("ProtectionGroup").get("shop").await?["status"].take();
            Ok((status["currentState"] == state && status["readyVMs"] == ready).then_some(()))
        };
        eventually(state, reported).await.unwrap();
    }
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

#[tokio::test(start_paused = true)]
async fn an_evicted_manual_vm_returns_although_it_could_not_be_written_during_the_drain() {
    let lab = site("Block").await;
    change_vm(&lab, json!({ "runStrategy": "Manual" })).await;
    // The workload manager retries from memory, so it moves to the other node first.
    user(&lab).cordon("east", "east-1", true).await.unwrap();
    let pods = lab.objects("east", "Pod", "trilio-site-recovery-system");
    for pod in pods.list("").await.unwrap() {
        let name = pod["metadata"]["name"].as_str().unwrap();
        if name.contains("workload-control-plane") {
            pods.delete(name).await.unwrap();
        }
    }
    pass(30).await;
    let mut webhook = super::blocked::broken_webhook("UPDATE");
    webhook["webhooks"][0]["rules"][0]["resources"] = json!(["virtualmachines"]);
    lab.apply("east", &webhook).await.unwrap();
    drain_primary(&lab, "east").await;
    webhook["webhooks"][0]["failurePolicy"] = json!("Ignore");
    lab.apply("east", &webhook).await.unwrap();
    user(&lab).cordon("east", "east-1", false).await.unwrap();
    user(&lab).vm_runs("east", &vm()).await.unwrap();
}
