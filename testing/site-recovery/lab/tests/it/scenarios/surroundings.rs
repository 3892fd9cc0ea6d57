//! What a VM has around it arrives or is named, and its neighbours keep working.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_lab::lab::namespace;
use farshore_lab::objects::{annotation, label, or_null, text};
use farshore_lab::wait::{TIMEOUT, eventually};
use farshore_site_recovery_api::meta::images::TSR_MANAGER;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::{dependencies, lab_with_zone, pass, request, request_says, user, with_vms};

const DNS: &str = "external-dns.alpha.kubernetes.io/controller";

async fn create(lab: &SiteRecoveryLab, cluster: &str, kind: &str, mut object: Value) {
    object["metadata"]["name"] = json!("db");
    lab.objects(cluster, kind, "shop")
        .create(object)
        .await
        .unwrap();
}

fn policy(cidr: &str) -> Value {
    json!({"spec": {"podSelector": {"matchLabels": {"vm": "db01"}}, "ingress": [{"from": [{"ipBlock": {"cidr": cidr}}]}]}})
}

fn certificate() -> Value {
    json!({"type": "kubernetes.io/tls", "data": {"tls.crt": "eA==", "tls.key": "eA=="}})
}

/// A LoadBalancer, an Ingress with its certificate, and a policy.
async fn surround(lab: &SiteRecoveryLab) {
    let backend = json!({"service": {"name": "db", "port": {"number": 80}}});
    let service = json!({"metadata": {"labels": {"team": "a"}}, "spec": {
        "type": "LoadBalancer", "selector": {"vm": "db01"}, "ports": [{"port": 80, "nodePort": 30080}]}});
    for (kind, object) in [
        ("Service", service),
        ("Secret", certificate()),
        (
            "Ingress",
            json!({"spec": {"defaultBackend": backend, "tls": [{"secretName": "db"}]}}),
        ),
        ("NetworkPolicy", policy("192.0.2.0/24")),
    ] {
        create(lab, "east", kind, object).await;
    }
}

/// Waits until the object `db` of a kind, or null, is like this.
async fn until(lab: &SiteRecoveryLab, cluster: &str, kind: &str, is: impl Fn(&Value) -> bool) {
    let objects = lab.objects(cluster, kind, "shop");
    let look = || async { Ok(is(&or_null(objects.get("db").await)?).then_some(())) };
    eventually(&format!("the {kind} on {cluster}"), look)
        .await
        .unwrap();
}

async fn fail_over(lab: &SiteRecoveryLab, to: &str) {
    user(lab).group_ready("shop").await.unwrap();
    user(lab)
        .fail_over(&format!("to-{to}"), "shop", to)
        .await
        .unwrap();
}

#[tokio::test(start_paused = true)]
async fn what_leads_to_a_vm_is_copied_and_follows_through_a_failover_and_a_failback() {
    let lab = lab_with_zone().await;
    let vms = [Vm::new("shop", "db01", 1, 32)];
    user(&lab).create_vm("east", &vms[0]).await.unwrap();
    user(&lab).vm_runs("east", &vms[0]).await.unwrap();
    surround(&lab).await;
    request(&lab, &vms[0], "Online").await;
    request_says(&lab, "db01", ("Recoverable", "True"), "").await;
    let copy = async |kind| lab.objects("west", kind, "shop").get("db").await.unwrap();
    let service = copy("Service").await;
    assert_eq!(label(&service, "team"), "a");
    assert_eq!(service["spec"]["ports"][0]["nodePort"], 30080);
    assert_eq!(copy("Secret").await["data"]["tls.key"], "eA==");
    assert_eq!(annotation(&copy("NetworkPolicy").await, DNS), "");
    assert_ne!(annotation(&copy("Ingress").await, DNS), "");

    user(&lab).create_group("shop", &vms).await.unwrap();
    fail_over(&lab, "west").await;
    until(&lab, "west", "Ingress", |it| annotation(it, DNS).is_empty()).await;
    let policies = lab.objects("west", "NetworkPolicy", "shop");
    policies
        .patch("db", policy("198.51.100.0/24"))
        .await
        .unwrap();
    until(&lab, "east", "NetworkPolicy", |it| {
        it["spec"].to_string().contains("198.51")
    })
    .await;

    fail_over(&lab, "east").await;
    until(&lab, "west", "Ingress", |it| {
        !annotation(it, DNS).is_empty()
    })
    .await;
    lab.objects("east", "Ingress", "shop")
        .delete("db")
        .await
        .unwrap();
    until(&lab, "west", "Ingress", Value::is_null).await;
    request_says(&lab, "db01", ("Recoverable", "True"), "").await;
}

/// A surrounded VM in a group, whose copies are on west.
async fn lab_with_copies() -> SiteRecoveryLab {
    let lab = lab_with_zone().await;
    user(&lab).apply("east", &namespace("shop")).await.unwrap();
    surround(&lab).await;
    let (lab, _) = with_vms(lab, vec![Vm::new("shop", "db01", 1, 32)]).await;
    until(&lab, "west", "Ingress", Value::is_object).await;
    lab
}

#[tokio::test(start_paused = true)]
async fn only_a_route_of_the_primary_brings_a_secret_and_only_a_tls_secret() {
    let lab = lab_with_copies().await;
    let secrets = |site| lab.objects(site, "Secret", "shop");
    let password = json!({"data": {"key": "eA=="}});
    for (name, mut secret) in [("other", certificate()), ("password", password)] {
        secret["metadata"]["name"] = json!(name);
        secrets("east").create(secret).await.unwrap();
    }
    for (site, secret) in [("west", "other"), ("east", "password")] {
        let backend = json!({"service": {"name": "db", "port": {"number": 80}}});
        let route = json!({"metadata": {"name": site}, "spec": {"defaultBackend": backend, "tls": [{"secretName": secret}]}});
        let routes = lab.objects(site, "Ingress", "shop");
        routes.create(route).await.unwrap();
    }
    for named in ["shop/west", "shop/password"] {
        request_says(&lab, "db01", ("ObjectsNotCarried", "True"), named).await;
    }
    for name in ["other", "password"] {
        assert_eq!(
            or_null(secrets("west").get(name).await).unwrap(),
            Value::Null
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_failover_publishes_the_copies_although_copying_was_turned_off() {
    let lab = lab_with_copies().await;
    let off = json!({"spec": {"copyNetworking": false}});
    let requests = user(&lab).hub("ProtectionRequest");
    requests.patch("db01", off).await.unwrap();
    pass(5).await;
    fail_over(&lab, "west").await;
    pass(300).await;
    until(&lab, "west", "Ingress", |it| {
        it.is_object() && annotation(it, DNS).is_empty()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_route_that_is_deleted_after_a_failover_does_not_wait_for_the_failback() {
    let lab = lab_with_copies().await;
    fail_over(&lab, "west").await;
    until(&lab, "west", "Ingress", |it| annotation(it, DNS).is_empty()).await;
    let copies = lab.objects("west", "Ingress", "shop");
    copies.delete("db").await.unwrap();
    until(&lab, "east", "Ingress", Value::is_null).await;
}

#[tokio::test(start_paused = true)]
async fn a_failover_only_publishes_the_copies_and_a_restart_does_not_forget_them() {
    let lab = lab_with_copies().await;
    pass(90).await;
    let requests = Arc::new(Mutex::new(Vec::new()));
    let heard = requests.clone();
    lab.faults().listen(move |traffic| {
        let path = traffic.target.split('?').next().unwrap();
        if traffic.route.process == TSR_MANAGER && path.ends_with("/db") {
            let resource = path.rsplit('/').nth(1).unwrap();
            let request = format!("{} {resource}", traffic.method);
            heard.lock().unwrap().push(request);
        }
    });
    fail_over(&lab, "west").await;
    pass(5).await;
    assert_eq!(
        *requests.lock().unwrap(),
        ["PATCH ingresses", "PATCH services"]
    );

    pass(60).await;
    assert!(!lab.processes.restart(TSR_MANAGER).is_empty());
    let kinds = ["Ingress", "Service", "NetworkPolicy"];
    for kind in kinds {
        let copies = lab.objects("west", kind, "shop");
        copies.delete("db").await.unwrap();
    }
    for kind in kinds {
        until(&lab, "east", kind, Value::is_null).await;
    }
    pass(60).await;
    let request = user(&lab).hub("ProtectionRequest").get("db01").await;
    assert!(request.unwrap()["status"]["primaryCopies"].is_null());
    request_says(&lab, "db01", ("Recoverable", "True"), "").await;
}

#[tokio::test(start_paused = true)]
async fn a_policy_for_the_whole_namespace_goes_with_its_copy_once_it_guards_no_pod() {
    let lab = lab_with_copies().await;
    let on = |cluster| lab.objects(cluster, "NetworkPolicy", "shop");
    let all = json!({"spec": {"podSelector": {"matchLabels": null}}});
    on("east").patch("db", all).await.unwrap();
    let containers = json!([{"name": "main", "image": "busybox"}]);
    create(
        &lab,
        "east",
        "Pod",
        json!({"spec": {"containers": containers}}),
    )
    .await;
    pass(30).await;
    fail_over(&lab, "west").await;
    pass(5).await;
    on("west").delete("db").await.unwrap();
    let named = "only cluster east has NetworkPolicy shop/db";
    request_says(&lab, "db01", ("Recoverable", "False"), named).await;

    let pods = lab.objects("east", "Pod", "shop");
    pods.delete("db").await.unwrap();
    pass(300).await;
    until(&lab, "east", "NetworkPolicy", Value::is_null).await;
}

#[tokio::test(start_paused = true)]
async fn a_changed_policy_is_copied_without_waiting_for_an_inventory() {
    let lab = lab_with_copies().await;
    pass(90).await;
    let on = |cluster| lab.objects(cluster, "NetworkPolicy", "shop");
    // The first change starts an inventory, so the second comes in the pause after it.
    for cidr in ["198.51.100.0/24", "203.0.113.0/24"] {
        on("east").patch("db", policy(cidr)).await.unwrap();
        pass(6).await;
        let copy = on("west").get("db").await.unwrap();
        assert!(copy["spec"].to_string().contains(cidr), "{copy}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_volume_of_an_earlier_release_is_left_out_of_backups_too() {
    let (lab, _) = with_vms(lab_with_zone().await, vec![Vm::new("shop", "db01", 1, 32)]).await;
    let claims = lab.objects("east", "PersistentVolumeClaim", "shop");
    let frontend = claims.get("db01-0-drbd").await.unwrap();
    let (name, key) = (
        text(&frontend["spec"]["volumeName"]),
        "velero.io/exclude-from-backup",
    );
    let volumes = lab.objects("east", "PersistentVolume", "");
    let unlabelled = json!({"metadata": {"labels": {key: null}}});
    volumes.patch(name, unlabelled).await.unwrap();
    pass(400).await;
    assert_eq!(label(&volumes.get(name).await.unwrap(), key), "true");
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_is_not_copied_blocks_a_planned_failover_and_an_earlier_request_copies_it() {
    let (lab, _) = with_vms(lab_with_zone().await, vec![Vm::new("shop", "db01", 1, 32)]).await;
    dependencies::set_copying(&lab, "db01", false).await;
    pass(30).await;
    create(&lab, "east", "NetworkPolicy", policy("192.0.2.0/24")).await;
    pass(330).await;
    let refused = user(&lab).fail_over("unguarded", "shop", "west").await;
    let why = refused.unwrap_err().to_string();
    assert!(why.contains("lacks NetworkPolicy shop/db"), "{why}");
    assert_eq!(lab.guests.places("shop/db01"), ["east"]);

    // As an earlier release has left it.
    let requests = user(&lab).hub("ProtectionRequest");
    let unowned = json!({"metadata": {"managedFields": [{}]}});
    requests.patch("db01", unowned).await.unwrap();
    let unmarked = json!({"migrated": null});
    requests.merge_status("db01", unmarked).await.unwrap();
    pass(330).await;
    until(&lab, "west", "NetworkPolicy", Value::is_object).await;
    request_says(&lab, "db01", ("Recoverable", "True"), "").await;
}

#[tokio::test(start_paused = true)]
async fn a_permission_is_named_and_never_copied() {
    let lab = lab_with_zone().await;
    user(&lab).apply("east", &namespace("shop")).await.unwrap();
    create(&lab, "east", "NetworkPolicy", policy("192.0.2.0/24")).await;
    let role =
        json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "edit"});
    let team = json!([{"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": "team"}]);
    create(
        &lab,
        "east",
        "RoleBinding",
        json!({"roleRef": role, "subjects": team}),
    )
    .await;
    let (lab, _) = with_vms(lab, vec![Vm::new("shop", "db01", 1, 32)]).await;
    let requests = user(&lab).hub("ProtectionRequest");
    request_says(
        &lab,
        "db01",
        ("Recoverable", "False"),
        "west lacks RoleBinding shop/db.",
    )
    .await;
    fail_over(&lab, "west").await;
    until(&lab, "west", "NetworkPolicy", Value::is_object).await;
    let accept = json!({"metadata": {"annotations": {"farshore.io/accept": "RoleBinding/db"}}});
    requests.patch("db01", accept).await.unwrap();
    request_says(&lab, "db01", ("Recoverable", "True"), "").await;
    until(&lab, "west", "RoleBinding", Value::is_null).await;
}

async fn running(lab: &SiteRecoveryLab, cluster: &str, name: &str, memory: &str) -> Vm {
    let vm = Vm::new("shop", name, 1, 16);
    let sized = |vm: &mut Value| {
        vm["spec"]["template"]["spec"]["domain"]["resources"] =
            json!({"requests": {"memory": memory}})
    };
    user(lab)
        .create_vm_with(cluster, &vm, |_| {}, sized)
        .await
        .unwrap();
    user(lab).vm_runs(cluster, &vm).await.unwrap();
    vm
}

#[tokio::test(start_paused = true)]
async fn large_standbys_get_nodes_of_their_own_and_one_without_room_is_not_recoverable() {
    let lab = lab_with_zone().await;
    let mut nodes = Vec::new();
    for (name, memory) in [("erp", "20Gi"), ("dns", "1Gi"), ("sql", "20Gi")] {
        let vm = running(&lab, "east", name, memory).await;
        request(&lab, &vm, "Online").await;
        user(&lab).protected(&vm).await.unwrap();
        let request = user(&lab).hub("ProtectionRequest").get(name).await.unwrap();
        nodes.push(text(&request["status"]["nodes"]["west"]).to_owned());
    }
    assert_ne!(nodes[0], nodes[2]);

    running(&lab, "west", "own", "20Gi").await;
    let own = lab
        .objects("west", "VirtualMachineInstance", "shop")
        .get("own")
        .await
        .unwrap();
    let node = text(&own["status"]["nodeName"]);
    let (crowded, other) = if node == nodes[0] {
        ("erp", "sql")
    } else {
        ("sql", "erp")
    };
    request_says(
        &lab,
        crowded,
        ("Recoverable", "False"),
        &format!("Node {node} (cluster west)"),
    )
    .await;
    request_says(&lab, other, ("Recoverable", "True"), "").await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_counts_once_against_a_quota_and_a_backup_by_label_restores_a_vm_that_runs() {
    let lab = lab_with_zone().await;
    let vm = Vm::new("shop", "db01", 1, 64);
    let labelled = |vm: &mut Value| vm["metadata"]["labels"] = json!({"nightly": "yes"});
    user(&lab)
        .create_vm_with("east", &vm, |_| {}, labelled)
        .await
        .unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    create(
        &lab,
        "east",
        "ResourceQuota",
        json!({"spec": {"hard": {"requests.storage": "100Mi"}}}),
    )
    .await;
    pass(1).await;
    request(&lab, &vm, "Online").await;
    user(&lab).protected(&vm).await.unwrap();

    // What Velero with KubeVirt's plugin restores: the selected objects, and the claim that the VM names.
    user(&lab)
        .apply("east", &namespace("restored"))
        .await
        .unwrap();
    let claims = lab.objects("east", "PersistentVolumeClaim", "shop");
    let mut disk = claims.list("nightly=yes").await.unwrap().remove(0);
    disk["spec"]["volumeName"].take();
    let machine = lab
        .objects("east", "VirtualMachine", "shop")
        .get("db01")
        .await
        .unwrap();
    let frontend = claims.get("db01-0-drbd").await.unwrap();
    let mut restored = Vec::new();
    for (kind, object) in [
        ("PersistentVolumeClaim", disk),
        ("PersistentVolumeClaim", frontend),
        ("VirtualMachine", machine),
    ] {
        let old = &object["metadata"];
        let mut metadata = json!({"name": old["name"], "labels": old["labels"]});
        metadata["labels"]["velero.io/restore-name"] = json!("copy");
        if kind == "VirtualMachine" {
            metadata["annotations"] = old["annotations"].clone();
        }
        let objects = lab.objects("east", kind, "restored");
        restored.push(
            objects
                .create(json!({"metadata": metadata, "spec": object["spec"]}))
                .await
                .unwrap(),
        );
    }
    assert!(restored[1]["spec"]["volumeName"].is_null());
    let instances = lab.objects("east", "VirtualMachineInstance", "restored");
    let runs = |it: &Value| it["status"]["phase"] == "Running";
    instances
        .until("db01", (Duration::from_millis(500), TIMEOUT), &runs)
        .await
        .unwrap();

    // The restored VM is protected like any other, although its frontend's name is taken.
    let copy = Vm::new("restored", "db01", 1, 64);
    let mut second = user(&lab).protection_manifest(&copy, "east", "Online");
    second["metadata"]["name"] = json!("copy");
    user(&lab).apply("hub", &second).await.unwrap();
    request_says(&lab, "copy", ("Protected", "True"), "").await;
}
