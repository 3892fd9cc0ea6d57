//! Which nodes a VM and its standby get. In every lab here a node's name differs from its label `kubernetes.io/hostname`.

use farshore_common::conditions;
use farshore_lab::objects::{Objects, condition};
use farshore_lab::wait::eventually;
use farshore_site_recovery_api::conditions::request::{
    NO_ELIGIBLE_NODE, NODE_NOT_READY, VALIDATED,
};
use farshore_site_recovery_api::test_failover::TestPhase;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};
use farshore_site_recovery_core::binding::OVERWRITE;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::kubevirt::vmi_resource;
use farshore_site_recovery_lab::user::Vm;
use kube::api::{Api, DynamicObject};
use serde_json::{Value, json};

use super::{assert_no_data_loss, lab, lab_of, request_says, user, with_zone};
use farshore_lab::scenario::pass;

const HOSTNAME: &str = "kubernetes.io/hostname";

async fn site() -> SiteRecoveryLab {
    let lab = lab().await;
    for node in ["east-1", "east-2", "west-1", "west-2"] {
        label(&lab, node, HOSTNAME, json!(format!("host-{node}"))).await;
    }
    with_zone(lab).await
}

async fn patch_node(lab: &SiteRecoveryLab, node: &str, patch: Value) {
    let (cluster, _) = node.split_once('-').unwrap();
    let nodes = Objects::new(&lab.cluster(cluster).admin, "Node", "");
    nodes.patch(node, patch).await.unwrap();
}

async fn label(lab: &SiteRecoveryLab, node: &str, key: &str, value: Value) {
    patch_node(
        lab,
        node,
        json!({ "metadata": { "labels": { key: value } } }),
    )
    .await;
}

async fn cordon(lab: &SiteRecoveryLab, node: &str, cordoned: bool) {
    patch_node(lab, node, json!({ "spec": { "unschedulable": cordoned } })).await;
}

fn vm() -> Vm {
    Vm::new("shop", "db01", 2, 16)
}

/// Starts the VM on east-2, with disks of this class and these fields in its template. Its root disk is a DataVolume.
async fn start(lab: &SiteRecoveryLab, class: &str, fields: Value) {
    let mut manifests = vm().manifests();
    let mut machine = manifests.pop().unwrap();
    for claim in &mut manifests[1..] {
        claim["spec"]["storageClassName"] = json!(class);
    }
    let root = manifests.remove(1);
    machine["spec"]["dataVolumeTemplates"] =
        json!([{ "metadata": { "name": "db01-0" }, "spec": { "storage": root["spec"] } }]);
    let spec = &mut machine["spec"]["template"]["spec"];
    spec["volumes"][0] = json!({ "name": "db01-0", "dataVolume": { "name": "db01-0" } });
    for (field, value) in fields.as_object().unwrap() {
        spec[field] = value.clone();
    }
    cordon(lab, "east-1", true).await;
    for manifest in manifests.iter().chain([&machine]) {
        user(lab).apply("east", manifest).await.unwrap();
    }
    runs_on(lab, "east-2").await;
    cordon(lab, "east-1", false).await;
}

/// Waits for the VM to run on the cluster of this node, and asserts the node. Returns the UID of the instance.
async fn runs_on(lab: &SiteRecoveryLab, node: &str) -> Option<String> {
    let (cluster, _) = node.split_once('-').unwrap();
    user(lab).vm_runs(cluster, &vm()).await.unwrap();
    let client = lab.cluster(cluster).admin.clone();
    let instances: Api<DynamicObject> = Api::namespaced_with(client, "shop", &vmi_resource());
    let instance = instances.get("db01").await.unwrap();
    assert_eq!(instance.data["status"]["nodeName"], node);
    instance.metadata.uid
}

async fn request(lab: &SiteRecoveryLab, mode: &str, placement: Value) {
    let mut manifest = user(lab).protection_manifest(&vm(), "east", mode);
    manifest["spec"]["placement"] = placement;
    user(lab).apply("hub", &manifest).await.unwrap();
}

async fn protected(lab: &SiteRecoveryLab) {
    user(lab).protected(&vm()).await.unwrap();
    user(lab).create_group("shop", &[vm()]).await.unwrap();
    runs_on(lab, "east-2").await;
}

async fn protect(lab: &SiteRecoveryLab) {
    request(lab, "Offline", json!({})).await;
    protected(lab).await;
}

async fn fail_over(lab: &SiteRecoveryLab, node: &str) {
    let (cluster, _) = node.split_once('-').unwrap();
    user(lab).group_ready("shop").await.unwrap();
    let name = format!("to-{cluster}");
    user(lab).fail_over(&name, "shop", cluster).await.unwrap();
    runs_on(lab, node).await;
}

async fn spec(lab: &SiteRecoveryLab) -> Value {
    let machine = user(lab).machines("east", "shop").get("db01").await;
    machine.unwrap().data["spec"].clone()
}

/// Protects, fails over to this node, fails back and unprotects. The VM ends as it began, with all of its data.
async fn round_trip(lab: &SiteRecoveryLab, mode: &str, standby: &str) {
    let before = spec(lab).await;
    request(lab, mode, json!({})).await;
    protected(lab).await;
    fail_over(lab, standby).await;
    fail_over(lab, "east-2").await;
    user(lab).unprotect(&vm()).await.unwrap();
    runs_on(lab, "east-2").await;
    assert_eq!(spec(lab).await, before);
    assert_no_data_loss(lab, "east", &[vm()]).await;
}

/// Requests protection and asserts that validation stops for this reason, names this cause, and leaves the VM running.
async fn refused(lab: &SiteRecoveryLab, reason: &str, cause: &str) {
    let instance = runs_on(lab, "east-2").await;
    request(lab, "Offline", json!({})).await;
    let requests: Api<ProtectionRequest> = user(lab).api();
    let message = eventually(reason, || async {
        let status = requests.get("db01").await?.status.unwrap_or_default();
        let validated = conditions::get(&status.conditions, VALIDATED);
        Ok(validated
            .filter(|c| c.reason == reason)
            .map(|c| c.message.clone()))
    });
    let message = message.await.unwrap();
    assert!(message.contains(cause), "{message}");
    pass(20).await;
    assert_eq!(runs_on(lab, "east-2").await, instance);
    let resources: Api<DRBDResource> = Api::all(lab.cluster("west").admin.clone());
    assert_eq!(resources.list(&Default::default()).await.unwrap().items, []);
}

#[tokio::test(start_paused = true)]
async fn the_standby_needs_a_node_with_the_vms_machine_type() {
    const OLD: &str = "machine-type.node.kubevirt.io/pc-q35-rhel9.4.0";
    const NEW: &str = "machine-type.node.kubevirt.io/pc-q35-rhel9.6.0";
    let lab = site().await;
    for node in ["west-1", "west-2"] {
        label(&lab, node, OLD, json!("true")).await;
    }
    let mut domain = vm().manifests().pop().unwrap()["spec"]["template"]["spec"]["domain"].clone();
    domain["machine"] = json!({ "type": "pc-q35-rhel9.6.0" });
    start(&lab, "lab-block", json!({ "domain": domain })).await;
    refused(&lab, NO_ELIGIBLE_NODE, NEW).await;

    label(&lab, "west-2", NEW, json!("true")).await;
    request_says(&lab, "db01", (VALIDATED, "True"), "").await;
    protected(&lab).await;
    label(&lab, "west-2", NEW, Value::Null).await;
    request_says(&lab, "db01", ("Recoverable", "False"), NEW).await;
    label(&lab, "west-2", NEW, json!("true")).await;
    request_says(&lab, "db01", ("Recoverable", "True"), "").await;
    fail_over(&lab, "west-2").await;
}

fn zones(values: &[&str]) -> Value {
    let zone = json!({ "key": "topology.kubernetes.io/zone", "operator": "In", "values": values });
    json!({ "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": {
        "nodeSelectorTerms": [{ "matchExpressions": [zone] }],
    } } })
}

#[tokio::test(start_paused = true)]
async fn a_vm_on_node_local_storage_fails_over_and_back() {
    for mode in ["Offline", "Online"] {
        let lab = site().await;
        start(&lab, "lab-local", json!({})).await;
        round_trip(&lab, mode, "west-1").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_vm_that_could_run_anywhere_stays_on_its_node() {
    let lab = site().await;
    start(&lab, "lab-block", json!({})).await;
    protect(&lab).await;
    let selector = &spec(&lab).await["template"]["spec"]["nodeSelector"];
    assert_eq!(*selector, json!({ HOSTNAME: "host-east-2" }));
}

#[tokio::test(start_paused = true)]
async fn a_halted_vm_is_bound_to_the_node_of_its_volumes() {
    let lab = site().await;
    start(&lab, "lab-local", json!({})).await;
    let run = async |strategy: &str| {
        let patch = kube::api::Patch::Merge(json!({ "spec": { "runStrategy": strategy } }));
        let machines = user(&lab).machines("east", "shop");
        machines
            .patch("db01", &Default::default(), &patch)
            .await
            .unwrap();
    };
    run("Halted").await;
    let stopped = || async { Ok(lab.guests.places("shop/db01").is_empty().then_some(())) };
    eventually("the stop", stopped).await.unwrap();
    // A hint that contradicts the volumes is not followed.
    request(&lab, "Offline", json!({ "sourceNode": "east-1" })).await;
    user(&lab).protected(&vm()).await.unwrap();
    run("Always").await;
    runs_on(&lab, "east-2").await;
}

#[tokio::test(start_paused = true)]
async fn the_owners_selector_affinity_and_tolerations_are_followed_and_kept() {
    let lab = site().await;
    for node in ["east-2", "west-2"] {
        label(&lab, node, "gpu", json!("yes")).await;
        let taint = json!({ "key": "dedicated", "value": "vms", "effect": "NoSchedule" });
        patch_node(&lab, node, json!({ "spec": { "taints": [taint] } })).await;
    }
    let fields = json!({
        "nodeSelector": { "gpu": "yes", HOSTNAME: "host-east-2" },
        "affinity": zones(&["east", "west"]),
        "tolerations": [{ "key": "dedicated", "value": "vms" }],
    });
    start(&lab, "lab-block", fields).await;
    round_trip(&lab, "Offline", "west-2").await;
}

#[tokio::test(start_paused = true)]
async fn a_selector_that_no_standby_node_matches_is_refused_until_one_does() {
    let lab = site().await;
    label(&lab, "east-2", "gpu", json!("yes")).await;
    start(
        &lab,
        "lab-block",
        json!({ "nodeSelector": { "gpu": "yes" } }),
    )
    .await;
    refused(&lab, NO_ELIGIBLE_NODE, "nodeSelector gpu=yes").await;
    label(&lab, "west-2", "gpu", json!("yes")).await;
    protected(&lab).await;
    fail_over(&lab, "west-2").await;
}

#[tokio::test(start_paused = true)]
async fn an_affinity_to_the_source_site_is_refused() {
    let lab = site().await;
    start(&lab, "lab-block", json!({ "affinity": zones(&["east"]) })).await;
    refused(
        &lab,
        NO_ELIGIBLE_NODE,
        "topology.kubernetes.io/zone In [east]",
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn protection_waits_for_a_node_on_which_kubevirt_starts_vms() {
    let lab = site().await;
    start(&lab, "lab-block", json!({})).await;
    for node in ["west-1", "west-2"] {
        label(&lab, node, "kubevirt.io/schedulable", json!("false")).await;
    }
    refused(&lab, NODE_NOT_READY, "kubevirt.io/schedulable=true").await;
    label(&lab, "west-2", "kubevirt.io/schedulable", json!("true")).await;
    protected(&lab).await;
    fail_over(&lab, "west-2").await;
}

#[tokio::test(start_paused = true)]
async fn the_standby_is_placed_within_the_allowed_topologies_of_its_class() {
    let lab = site().await;
    start(&lab, "lab-local", json!({})).await;
    let allowed = json!([{ "matchLabelExpressions": [{ "key": "disks", "values": ["nvme"] }] }]);
    let classes = Objects::new(&lab.cluster("west").admin, "StorageClass", "");
    let patched = classes.patch("lab-local", json!({ "allowedTopologies": allowed }));
    patched.await.unwrap();
    refused(
        &lab,
        NO_ELIGIBLE_NODE,
        "StorageClass lab-local (disks In [nvme])",
    )
    .await;
    label(&lab, "west-2", "disks", json!("nvme")).await;
    protected(&lab).await;
    fail_over(&lab, "west-2").await;
}

#[tokio::test(start_paused = true)]
async fn a_planned_failover_to_a_node_that_no_longer_fits_stops_nothing() {
    let lab = site().await;
    for node in ["east-2", "west-2"] {
        label(&lab, node, "gpu", json!("yes")).await;
    }
    start(
        &lab,
        "lab-block",
        json!({ "nodeSelector": { "gpu": "yes" } }),
    )
    .await;
    protect(&lab).await;
    let instance = runs_on(&lab, "east-2").await;
    label(&lab, "west-2", "gpu", Value::Null).await;
    let failed = user(&lab).fail_over("refused", "shop", "west").await;
    let why = failed.unwrap_err().to_string();
    assert!(
        why.contains("west-2") && why.contains("nodeSelector gpu=yes"),
        "{why}"
    );
    assert_eq!(runs_on(&lab, "east-2").await, instance);
}

#[tokio::test(start_paused = true)]
async fn a_test_failover_runs_on_node_local_storage() {
    let lab = site().await;
    start(&lab, "lab-local", json!({})).await;
    request(&lab, "Online", json!({ "targetNode": "west-2" })).await;
    protected(&lab).await;
    let test = json!({
        "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "TestFailover",
        "metadata": { "name": "drill", "namespace": user(&lab).namespace() },
        "spec": { "protectionGroupRef": { "name": "shop" } },
    });
    user(&lab).apply("hub", &test).await.unwrap();
    user(&lab)
        .test_in_phase("drill", TestPhase::Running)
        .await
        .unwrap();
}

/// Starts a VM on this node of east, with the label `app` of its first two letters and this affinity.
async fn start_on(lab: &SiteRecoveryLab, name: &str, node: &str, affinity: Value) -> Vm {
    let vm = Vm::new("shop", name, 1, 16);
    let mut manifests = vm.manifests();
    let template = &mut manifests.last_mut().unwrap()["spec"]["template"];
    template["metadata"]["labels"]["app"] = json!(name[..2]);
    template["spec"]["affinity"] = affinity;
    template["spec"]["nodeSelector"] = json!({ HOSTNAME: format!("host-{node}") });
    for manifest in &manifests {
        user(lab).apply("east", manifest).await.unwrap();
    }
    user(lab).vm_runs("east", &vm).await.unwrap();
    vm
}

/// Two VMs that must not share a value of this node label.
async fn start_pair(lab: &SiteRecoveryLab, key: &str) -> [Vm; 2] {
    let apart = json!({ "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [
        { "topologyKey": key, "labelSelector": { "matchLabels": { "app": "db" } } },
    ] } });
    [
        start_on(lab, "db01", "east-1", apart.clone()).await,
        start_on(lab, "db02", "east-2", apart).await,
    ]
}

/// Requests protection for all at once.
async fn request_all(lab: &SiteRecoveryLab, vms: &[Vm], placement: Value) {
    for vm in vms {
        let mut request = user(lab).protection_manifest(vm, "east", "Online");
        request["spec"]["placement"] = placement.clone();
        user(lab).apply("hub", &request).await.unwrap();
    }
}

/// Protects them, and returns the nodes of their standbys, sorted.
async fn protect_all(lab: &SiteRecoveryLab, vms: &[Vm], placement: Value) -> Vec<String> {
    request_all(lab, vms, placement).await;
    let requests: Api<ProtectionRequest> = user(lab).api();
    let mut nodes = Vec::new();
    for vm in vms {
        user(lab).protected(vm).await.unwrap();
        nodes.extend(
            requests
                .get(&vm.name)
                .await
                .unwrap()
                .status
                .unwrap()
                .target_node,
        );
    }
    nodes.sort();
    nodes
}

/// Two protected VMs that must not share a rack, and whose standbys have come to share one.
async fn pair_in_one_rack(lab: &SiteRecoveryLab) -> [Vm; 2] {
    let pair = start_pair(lab, "rack").await;
    protect_all(lab, &pair, json!({})).await;
    for node in ["west-1", "west-2"] {
        label(lab, node, "rack", json!("7")).await;
    }
    pair
}

#[tokio::test(start_paused = true)]
async fn standbys_with_anti_affinity_get_different_nodes() {
    for placement in [json!({}), json!({ "targetNode": "west-1" })] {
        let lab = site().await;
        // The count of standbys alone would put both on west-1.
        for name in ["web01", "web02"] {
            let vm = start_on(&lab, name, "east-1", json!({})).await;
            protect_all(&lab, &[vm], json!({ "targetNode": "west-2" })).await;
        }
        let pair = start_pair(&lab, HOSTNAME).await;
        assert_eq!(
            protect_all(&lab, &pair, placement).await,
            ["west-1", "west-2"]
        );
        user(&lab).create_group("shop", &pair).await.unwrap();
        user(&lab).fail_over("go", "shop", "west").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_vms_with_anti_affinity_and_one_standby_node_the_second_is_refused() {
    let lab = site().await;
    let taint = json!({ "key": "dedicated", "effect": "NoSchedule" });
    patch_node(&lab, "west-2", json!({ "spec": { "taints": [taint] } })).await;
    let pair = start_pair(&lab, HOSTNAME).await;
    let instances = Api::<DynamicObject>::namespaced_with(
        lab.cluster("east").admin.clone(),
        "shop",
        &vmi_resource(),
    );
    let before = instances.list(&Default::default()).await.unwrap().items;
    request_all(&lab, &pair, json!({})).await;
    let requests: Api<ProtectionRequest> = user(&lab).api();
    let second = eventually(NO_ELIGIBLE_NODE, || async {
        let all = requests.list(&Default::default()).await?.items;
        Ok(all.into_iter().find_map(|r| {
            let validated = conditions::get(&r.status.as_ref()?.conditions, VALIDATED)?;
            (validated.reason == NO_ELIGIBLE_NODE)
                .then(|| (r.spec.vm_name.clone(), validated.message.clone()))
        }))
    });
    let (second, message) = second.await.unwrap();
    let first = pair.iter().find(|vm| vm.name != second).unwrap();
    assert!(
        message.contains(&format!("podAntiAffinity with VM shop/{}", first.name)),
        "{message}"
    );
    user(&lab).protected(first).await.unwrap();
    let uid = instances.get(&second).await.unwrap().metadata.uid;
    assert!(before.iter().any(|i| i.metadata.uid == uid));
}

#[tokio::test(start_paused = true)]
async fn a_planned_failover_of_standbys_that_cannot_run_together_is_refused() {
    let lab = site().await;
    let pair = pair_in_one_rack(&lab).await;
    user(&lab).create_group("shop", &pair).await.unwrap();
    let failed = user(&lab).fail_over("refused", "shop", "west").await;
    let why = failed.unwrap_err().to_string();
    assert!(why.contains("podAntiAffinity to VM shop/db02"), "{why}");
    assert_eq!(lab.guests.places("shop/db01"), ["east"]);
}

#[tokio::test(start_paused = true)]
async fn a_planned_failover_is_refused_while_a_conflicting_vm_of_another_group_runs_there() {
    let lab = site().await;
    let [one, two] = pair_in_one_rack(&lab).await;
    user(&lab).create_group("one", &[one]).await.unwrap();
    user(&lab).create_group("two", &[two]).await.unwrap();
    user(&lab).fail_over("go", "one", "west").await.unwrap();
    let failed = user(&lab).fail_over("refused", "two", "west").await;
    let why = failed.unwrap_err().to_string();
    assert!(
        why.contains("while VM shop/db01 runs on Node west-"),
        "{why}"
    );
    assert_eq!(lab.guests.places("shop/db02"), ["east"]);
}

/// Starts the VM on east-2, with these fields in the spec of its claims.
async fn start_with_claims(lab: &SiteRecoveryLab, fields: Value) {
    let edit = |claim: &mut Value| {
        for (field, value) in fields.as_object().unwrap() {
            claim["spec"][field] = value.clone();
        }
    };
    cordon(lab, "east-1", true).await;
    user(lab)
        .create_vm_with("east", &vm(), edit, |_| {})
        .await
        .unwrap();
    runs_on(lab, "east-2").await;
    cordon(lab, "east-1", false).await;
}

/// Applies a ResourceQuota or a LimitRange to the VM's namespace.
async fn restrict(lab: &SiteRecoveryLab, cluster: &str, kind: &str, spec: Value) {
    let namespace =
        json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "shop" } });
    let object = json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": "limits", "namespace": "shop" }, "spec": spec });
    for manifest in [namespace, object] {
        user(lab).apply(cluster, &manifest).await.unwrap();
    }
    pass(1).await;
}

async fn resource(lab: &SiteRecoveryLab, cluster: &str) -> Value {
    let all = lab.objects(cluster, "DRBDResource", "shop").list("").await;
    all.unwrap().pop().unwrap_or_default()
}

#[tokio::test(start_paused = true)]
async fn a_vm_with_exclusive_claims_fails_over_and_back() {
    let lab = site().await;
    start_with_claims(
        &lab,
        json!({ "storageClassName": "lab-local", "accessModes": ["ReadWriteOncePod"] }),
    )
    .await;
    round_trip(&lab, "Offline", "west-1").await;
}

#[tokio::test(start_paused = true)]
async fn a_running_vm_moves_to_the_source_node_that_its_request_names() {
    let lab = site().await;
    start_with_claims(&lab, json!({})).await;
    request(&lab, "Offline", json!({ "sourceNode": "east-1" })).await;
    user(&lab).protected(&vm()).await.unwrap();
    runs_on(&lab, "east-1").await;
    assert_no_data_loss(&lab, "east", &[vm()]).await;
}

#[tokio::test(start_paused = true)]
async fn the_standby_is_read_write_many_where_its_class_provides_that() {
    for (parameters, mode) in [
        (json!({}), "ReadWriteMany"),
        (json!({ "nodeLocal": "true" }), "ReadWriteOnce"),
    ] {
        let lab = site().await;
        user(&lab)
            .create_class("east", "disks", json!({}))
            .await
            .unwrap();
        user(&lab)
            .create_class("west", "disks", parameters)
            .await
            .unwrap();
        start_with_claims(
            &lab,
            json!({ "storageClassName": "disks", "accessModes": ["ReadWriteMany"] }),
        )
        .await;
        protect(&lab).await;
        let claim = lab
            .objects("west", "PersistentVolumeClaim", "shop")
            .get("db01-0")
            .await;
        assert_eq!(claim.unwrap()["spec"]["accessModes"], json!([mode]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_driver_with_a_minimum_size_gets_larger_claims() {
    let lab = site().await;
    user(&lab)
        .create_class("east", "disks", json!({}))
        .await
        .unwrap();
    user(&lab)
        .create_class("west", "disks", json!({ "minimumSize": "1Gi" }))
        .await
        .unwrap();
    start_with_claims(&lab, json!({ "storageClassName": "disks" })).await;
    protect(&lab).await;
    fail_over(&lab, "west-1").await;
    assert_no_data_loss(&lab, "west", &[vm()]).await;
}

#[tokio::test(start_paused = true)]
async fn protection_meets_a_quota_on_limits_and_the_minima_of_a_limit_range() {
    let lab = site().await;
    let mut manifests = Vm::new("shop", "db01", 1, 1024).manifests();
    let resources =
        json!({ "requests": { "memory": "1Gi" }, "limits": { "cpu": "1", "memory": "1Gi" } });
    manifests.last_mut().unwrap()["spec"]["template"]["spec"]["domain"]["resources"] = resources;
    let limits = json!([
        { "type": "PersistentVolumeClaim", "min": { "storage": "1Gi" } },
        { "type": "Container", "min": { "memory": "32Mi" } },
    ]);
    for cluster in ["east", "west"] {
        restrict(
            &lab,
            cluster,
            "ResourceQuota",
            json!({ "hard": { "limits.cpu": "8" } }),
        )
        .await;
        restrict(&lab, cluster, "LimitRange", json!({ "limits": limits })).await;
    }
    for manifest in &manifests {
        user(&lab).apply("east", manifest).await.unwrap();
    }
    user(&lab).vm_runs("east", &vm()).await.unwrap();
    request(&lab, "Online", json!({})).await;
    user(&lab).protected(&vm()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_quota_that_refuses_the_anchor_is_named_while_the_vm_runs_on() {
    let lab = site().await;
    start_with_claims(&lab, json!({})).await;
    let instance = runs_on(&lab, "east-2").await;
    restrict(
        &lab,
        "east",
        "ResourceQuota",
        json!({ "hard": { "pods": "0" } }),
    )
    .await;
    request(&lab, "Offline", json!({})).await;
    pass(60).await;
    let status = user(&lab)
        .hub("ProtectionRequest")
        .get("db01")
        .await
        .unwrap()["status"]
        .to_string();
    assert!(status.contains("exceeded quota: limits"), "{status}");
    assert_eq!(runs_on(&lab, "east-2").await, instance);
    lab.objects("east", "ResourceQuota", "shop")
        .delete("limits")
        .await
        .unwrap();
    protected(&lab).await;
}

#[tokio::test(start_paused = true)]
async fn a_protected_vm_moves_to_a_new_replication_network_while_it_runs() {
    // The webhook refuses this change. Activating a network that release 0.1.0 stored has the same effect.
    let lab = with_zone(lab_of(false).await).await;
    start_with_claims(&lab, json!({})).await;
    protect(&lab).await;
    let instance = runs_on(&lab, "east-2").await;
    let addresses = [
        ("east", "east-2", "192.0.2.2"),
        ("west", "west-1", "192.0.2.11"),
    ];
    let mut zone = user(&lab).zone_manifest();
    for (index, (cluster, node, address)) in addresses.into_iter().enumerate() {
        lab.drbd.set_addresses(cluster, node, vec![address.into()]);
        zone["spec"]["clusters"][index]["replicationNetwork"] = json!({ "cidr": "192.0.2.0/24" });
    }
    user(&lab).apply("hub", &zone).await.unwrap();
    for (cluster, _, address) in addresses {
        let moved = || async {
            let resource = resource(&lab, cluster).await;
            let (spec, connected) = (&resource["spec"], condition(&resource, "Connected"));
            let peer = spec["peer"]["address"].as_str().unwrap_or_default();
            let moved = spec["local"]["address"] == address && peer.starts_with("192.0.2.");
            let current =
                resource["status"]["observedGeneration"] == resource["metadata"]["generation"];
            Ok((moved && current && connected["status"] == "True").then_some(()))
        };
        eventually("the new addresses", moved).await.unwrap();
    }
    assert_eq!(runs_on(&lab, "east-2").await, instance);
    fail_over(&lab, "west-1").await;
    assert_no_data_loss(&lab, "west", &[vm()]).await;
}

#[tokio::test(start_paused = true)]
async fn a_static_volume_becomes_a_replica_only_with_consent() {
    let (lab, vm) = (super::lab_with_zone().await, Vm::new("shop", "db01", 1, 32));
    let class =
        json!({"metadata": {"name": "static"}, "provisioner": "kubernetes.io/no-provisioner"});
    lab.objects("west", "StorageClass", "")
        .create(class)
        .await
        .unwrap();
    let settings = json!({"spec": {
        "storageClassMappings": [{"source": "lab-block", "target": "static"}],
        "metadataStorageClasses": {"west": "west-block"},
    }});
    let policies = user(&lab).hub("DRBDReplicationPolicy");
    let policy = policies.list("").await.unwrap().remove(0);
    policies
        .patch(farshore_lab::objects::name_of(&policy), settings)
        .await
        .unwrap();
    let disk = lab.storage.create("west", "lun", 32 << 20);
    let volume = json!({"metadata": {"name": "lun"}, "spec": {
        "capacity": {"storage": "32Mi"}, "accessModes": ["ReadWriteOnce"], "volumeMode": "Block", "storageClassName": "static",
        "csi": {"driver": "san.example.com", "volumeHandle": "lun"}, "claimRef": {"namespace": "shop", "name": "db01-0"},
    }});
    let volumes = lab.objects("west", "PersistentVolume", "");
    volumes.create(volume).await.unwrap();
    user(&lab)
        .create_vm_with("east", &vm, |_| {}, |_| {})
        .await
        .unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    let instance = super::instance_uid(&lab, "east", &vm).await;

    super::request(&lab, &vm, "Online").await;
    request_says(&lab, "db01", ("Protected", "False"), OVERWRITE).await;
    assert!(disk.written(0, disk.blocks()).is_empty());
    assert_eq!(super::instance_uid(&lab, "east", &vm).await, instance);

    let consent = json!({"metadata": {"annotations": {OVERWRITE: "true"}}});
    volumes.patch("lun", consent).await.unwrap();
    user(&lab).protected(&vm).await.unwrap();
    assert!(!disk.written(0, disk.blocks()).is_empty());
}
