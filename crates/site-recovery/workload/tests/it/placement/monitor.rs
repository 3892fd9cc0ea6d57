//! What the running process notices by itself: nodes, agents, and the path from the anchor to the disks.

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::*;

async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

/// Starts the process, and gives it time to be elected and to look.
async fn start(cluster: &Cluster) -> JoinHandle<Result<(), farshore_runtime::ProcessError>> {
    let run = tokio::spawn(farshore_workload::run(cluster.process.clone()));
    pass(5).await;
    run
}

/// What an agent does every 10 s.
async fn renew(cluster: &Cluster, node: &str, report: &Value) {
    let leases: Api<Lease> = Api::namespaced(cluster.client.clone(), &cluster.process.namespace);
    let name = format!("drbd-node-agent-{node}");
    let lease = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": name, "annotations": {"siterecovery.trilio.io/node-report": report.to_string()}},
        "spec": {"renewTime": cluster.process.clock.micro_time()},
    });
    leases
        .patch(&name, &PatchParams::apply("agent"), &Patch::Apply(lease))
        .await
        .unwrap();
}

fn report(addresses: &[&str]) -> Value {
    json!({"module": farshore_site_recovery_core::drbd::model::Series::V9, "addresses": addresses})
}

async fn change_node(cluster: &Cluster, patch: Value) {
    merge(&Api::<Node>::all(cluster.client.clone()), "n1", patch).await;
}

async fn set_ready(cluster: &Cluster, ready: &str) {
    let status = json!({"status": {"conditions": [{"type": "Ready", "status": ready}]}});
    let nodes: Api<Node> = Api::all(cluster.client.clone());
    nodes
        .patch_status("n1", &PatchParams::default(), &Patch::Merge(status))
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_dead_agent_is_reported_across_a_restart_until_it_renews() {
    let mut cluster = Cluster::new().await;
    standby(&cluster).await;
    let run = start(&cluster).await;
    pass(60).await;
    assert_eq!(
        reason(&cluster, "AgentReady").await,
        "",
        "an agent without a Lease is not judged"
    );
    let mark = cluster.server.request_log().mark();
    for _ in 0..6 {
        renew(&cluster, "n1", &report(&[])).await;
        pass(10).await;
    }
    let costs = cluster.server.request_log().since(mark).into_iter();
    let costs: Vec<_> = costs
        .filter(|r| r.verb != "watch" && !r.name.starts_with("workload-manager"))
        .filter(|r| {
            r.resource == "nodes" || r.verb == "list" || r.is_write() != (r.resource == "leases")
        })
        .collect();
    assert_eq!(costs, []);
    pass(24).await;
    assert_eq!(reason(&cluster, "AgentReady").await, "");
    pass(7).await;
    assert_eq!(reason(&cluster, "AgentReady").await, "AgentDown");

    let version = get(&cluster).await.resource_version();
    cluster.process.shutdown.cancel();
    run.await.unwrap().unwrap();
    cluster.process.shutdown = Default::default();
    start(&cluster).await;
    pass(60).await;
    assert_eq!(get(&cluster).await.resource_version(), version);
    renew(&cluster, "n1", &report(&[])).await;
    pass(5).await;
    assert_eq!(reason(&cluster, "AgentReady").await, "");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_down_or_gone_is_reported_without_waiting_for_the_lease() {
    let cluster = Cluster::new().await;
    standby(&cluster).await;
    start(&cluster).await;
    renew(&cluster, "n1", &report(&[])).await;
    pass(5).await;
    set_ready(&cluster, "Unknown").await;
    pass(5).await;
    assert_eq!(reason(&cluster, "AgentReady").await, "NodeNotReady");
    set_ready(&cluster, "True").await;
    pass(5).await;
    assert_eq!(
        reason(&cluster, "AgentReady").await,
        "NodeNotReady",
        "the agent is not back yet"
    );
    renew(&cluster, "n1", &report(&[])).await;
    pass(5).await;
    assert_eq!(reason(&cluster, "AgentReady").await, "");
    let nodes: Api<Node> = Api::all(cluster.client.clone());
    nodes.delete("n1", &DeleteParams::default()).await.unwrap();
    pass(5).await;
    assert_eq!(reason(&cluster, "AgentReady").await, "NodeNotFound");
}

#[tokio::test(start_paused = true)]
async fn a_node_without_a_module_or_an_address_in_the_network_is_named_and_not_chosen() {
    let mut cluster = Cluster::new().await;
    cluster
        .process
        .env
        .insert("REPLICATION_CIDR".into(), "192.0.2.0/24".into());
    renew(
        &cluster,
        "n1",
        &json!({"moduleError": "not found", "addresses": ["192.0.2.1"]}),
    )
    .await;
    renew(&cluster, "n2", &report(&[])).await;
    standby(&cluster).await;
    let message = condition(&cluster, "NodeBound").await.unwrap().message;
    assert!(
        message.contains("node n1 has no DRBD module (not found)"),
        "{message}"
    );
    assert!(
        message.contains("node n2 has no address in the replication network 192.0.2.0/24"),
        "{message}"
    );
    renew(&cluster, "n2", &report(&["192.0.2.2"])).await;
    reconcile(&cluster).await;
    assert_eq!(
        json!(get(&cluster).await.spec.local),
        json!({"nodeName": "n2", "address": "192.0.2.2"})
    );
}

#[tokio::test(start_paused = true)]
async fn a_bound_resource_follows_the_replication_network_and_keeps_its_address_in_it() {
    let mut cluster = Cluster::new().await;
    standby(&cluster).await;
    cluster
        .process
        .env
        .insert("REPLICATION_CIDR".into(), "192.0.2.0/24".into());
    start(&cluster).await;
    for (reported, address, eligible) in [
        (&[][..], "10.0.0.1", "NoReplicationAddress"),
        (&["192.0.2.9"], "192.0.2.9", ""),
        (&["192.0.2.1", "192.0.2.9"], "192.0.2.9", ""),
        (&["192.0.2.1"], "192.0.2.1", ""),
    ] {
        renew(&cluster, "n1", &report(reported)).await;
        pass(5).await;
        assert_eq!(get(&cluster).await.spec.local.unwrap().address, address);
        assert_eq!(reason(&cluster, "NodeEligible").await, eligible);
    }
}

#[tokio::test(start_paused = true)]
async fn a_bound_node_that_no_longer_fits_is_reported() {
    let cluster = Cluster::new().await;
    standby(&cluster).await;
    start(&cluster).await;
    let label = |value: &str| json!({"metadata": {"labels": {"kubernetes.io/hostname": value}}});
    for (patch, expected) in [
        (json!({"spec": {"unschedulable": true}}), "NodeCordoned"),
        (
            json!({"spec": {"unschedulable": null, "taints": [{"key": "gpu", "effect": "NoSchedule"}]}}),
            "NodeUnfit",
        ),
        (
            json!({"spec": {"taints": [{"key": "siterecovery.trilio.io/not-ready", "effect": "NoSchedule"}]}}),
            "",
        ),
        (label("renamed"), "NodeUnfit"),
        (label("host-n1"), ""),
    ] {
        change_node(&cluster, patch.clone()).await;
        pass(5).await;
        assert_eq!(reason(&cluster, "NodeEligible").await, expected, "{patch}");
        assert_eq!(reason(&cluster, "NodeBound").await, "Bound");
    }
}

#[tokio::test(start_paused = true)]
async fn a_drained_standby_gets_its_anchor_back_when_it_is_uncordoned_or_needed() {
    let strict = json!({"spec": {"options": {"strict": true}}});
    for needed in [
        None,
        Some(json!({"spec": {"role": "Primary", "roleEpoch": 2}})),
        Some(strict),
    ] {
        let cluster = Cluster::new().await;
        standby(&cluster).await;
        start(&cluster).await;
        change_node(&cluster, json!({"spec": {"unschedulable": true}})).await;
        delete_pod(&cluster, ANCHOR).await;
        pass(60).await;
        assert_eq!(pod(&cluster, ANCHOR).await, Value::Null);
        assert_eq!(reason(&cluster, "BackingReady").await, "NodeDrained");
        match needed {
            Some(patch) => change(&cluster, patch).await,
            None => change_node(&cluster, json!({"spec": {"unschedulable": null}})).await,
        }
        pass(5).await;
        assert_eq!(attached(&cluster, ANCHOR).await, [DATA, METADATA]);
    }
}

/// A Primary on the VM's own claim, which has no label of ours, with the process running.
async fn primary() -> Cluster {
    let cluster = Cluster::new().await;
    own_claim(&cluster, DATA, "10Gi", BLOCK).await;
    cluster
        .create(
            &cluster.api::<DRBDResource>(),
            support::resource(RESOURCE, "db01", "Primary"),
        )
        .await;
    settle(&cluster).await;
    start(&cluster).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn an_anchor_stays_away_while_its_node_is_out_of_service() {
    let cluster = primary().await;
    let tainted = |effect: &str| json!({"spec": {"taints": [{"key": "node.kubernetes.io/out-of-service", "effect": effect}]}});
    change_node(&cluster, tainted("NoSchedule")).await;
    pass(30).await;
    assert_eq!(reason(&cluster, "BackingReady").await, "Attached");
    change_node(&cluster, tainted("NoExecute")).await;
    pass(30).await;
    let left = pod(&cluster, ANCHOR).await;
    if !left.is_null() {
        assert!(left["metadata"]["deletionTimestamp"].is_string(), "{left}");
        delete_pod(&cluster, ANCHOR).await;
    }
    pass(60).await;
    assert_eq!(pod(&cluster, ANCHOR).await, Value::Null);
    assert_eq!(reason(&cluster, "BackingReady").await, "AnchorNotRunning");
    change_node(&cluster, json!({"spec": {"taints": null}})).await;
    pass(5).await;
    assert_eq!(attached(&cluster, ANCHOR).await, [DATA, METADATA]);
}

#[tokio::test(start_paused = true)]
async fn whatever_can_write_to_a_backing_claim_is_reported() {
    let cluster = primary().await;
    let pods: Api<Pod> = cluster.api();
    for (name, read_only, expected) in [
        ("backup", true, "Attached"),
        ("shell", false, "VolumeInUse"),
    ] {
        let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": DATA, "readOnly": read_only}}]);
        let spec = json!({"volumes": volumes, "containers": [{"name": "c", "image": "c"}]});
        cluster
            .create(&pods, json!({"metadata": {"name": name}, "spec": spec}))
            .await;
        pass(3).await;
        assert_eq!(reason(&cluster, "BackingReady").await, expected);
    }
    delete_pod(&cluster, "shell").await;
    for vm in ["other", "db01"] {
        pass(3).await;
        assert_eq!(reason(&cluster, "BackingReady").await, "Attached");
        instance(&cluster, vm, "n1", DATA).await;
        pass(3).await;
        let message = condition(&cluster, "BackingReady").await.unwrap().message;
        assert!(
            message.contains(&format!("VMI shop/{vm}")) && message.contains(DATA),
            "{message}"
        );
        cluster.instance_gone(vm).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_claim_is_reported_keeps_its_anchor_and_is_never_replaced_by_an_empty_one() {
    for (name, type_) in [(DATA, "BackingReady"), (METADATA, "MetadataReady")] {
        let cluster = primary().await;
        let claims: Api<PersistentVolumeClaim> = cluster.api();
        merge(
            &claims,
            name,
            json!({"metadata": {"finalizers": ["kubernetes.io/pvc-protection"]}}),
        )
        .await;
        claims.delete(name, &DeleteParams::default()).await.unwrap();
        pass(1).await;
        assert_eq!(reason(&cluster, type_).await, "VolumeTerminating");
        let failed = Patch::Merge(json!({"status": {"phase": "Failed"}}));
        cluster
            .api::<Pod>()
            .patch_status(ANCHOR, &PatchParams::default(), &failed)
            .await
            .unwrap();
        let uid = pod(&cluster, ANCHOR).await["metadata"]["uid"].clone();
        pass(1).await;
        let anchor = &pod(&cluster, ANCHOR).await["metadata"];
        assert_eq!(
            (&anchor["uid"], &anchor["deletionTimestamp"]),
            (&uid, &Value::Null)
        );
        release(&cluster, name).await;
        pass(30).await;
        assert_eq!(reason(&cluster, type_).await, "VolumeLost");
        assert_eq!(claim(&cluster, name).await, Value::Null);
    }
}

#[tokio::test(start_paused = true)]
async fn an_anchor_whose_container_died_with_its_node_does_not_count_as_running() {
    let cluster = primary().await;
    let container = json!({"name": "anchor", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": {"waiting": {"reason": "ContainerCreating"}}});
    let status = Patch::Merge(json!({"status": {"containerStatuses": [container]}}));
    cluster
        .api::<Pod>()
        .patch_status(ANCHOR, &PatchParams::default(), &status)
        .await
        .unwrap();
    pass(1).await;
    assert_eq!(reason(&cluster, "BackingReady").await, "AnchorNotRunning");
}
