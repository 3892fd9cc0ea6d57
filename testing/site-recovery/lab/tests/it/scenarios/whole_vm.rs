//! The standby is the same machine, and what differs is named.

use std::time::Duration;

use farshore_lab::objects::text;
use farshore_lab::wait::TIMEOUT;
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::kubevirt::Webhook;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::{assert_no_data_loss, lab_with_zone, pass, request, request_says, user};

const POLL: (Duration, Duration) = (Duration::from_millis(500), TIMEOUT);

async fn create(lab: &SiteRecoveryLab, vm: &Vm, edit: impl Fn(&mut Value)) {
    let edit = |machine: &mut Value| edit(&mut machine["spec"]);
    user(lab)
        .create_vm_with("east", vm, |_| {}, edit)
        .await
        .unwrap();
    user(lab).vm_runs("east", vm).await.unwrap();
}

async fn protect_and_group(lab: &SiteRecoveryLab, vms: &[Vm]) {
    for vm in vms {
        request(lab, vm, "Online").await;
    }
    for vm in vms {
        user(lab).protected(vm).await.unwrap();
    }
    user(lab).create_group("shop", vms).await.unwrap();
}

async fn fail_over(lab: &SiteRecoveryLab, to: &str) {
    let ended = user(lab)
        .fail_over(&format!("to-{to}"), "shop", to)
        .await
        .unwrap();
    let status = json!(ended.status);
    assert_eq!(status["state"], "Completed", "{status}");
    user(lab).group_ready("shop").await.unwrap();
}

fn add_volume(spec: &mut Value, volume: Value) {
    spec["template"]["spec"]["volumes"]
        .as_array_mut()
        .unwrap()
        .push(volume);
}

#[tokio::test(start_paused = true)]
async fn the_standby_has_the_identity_revision_namespace_and_dependencies_of_the_primary() {
    let lab = lab_with_zone().await;
    let user = user(&lab);
    user.install_instancetypes().await.unwrap();
    user.enable_webhook("west", Webhook::RandomFirmwareUuid)
        .await
        .unwrap();
    user.enable_webhook("west", Webhook::InstancetypeRequired)
        .await
        .unwrap();
    let object = |api: &str, kind: &str, field: &str, content: Value| json!({"apiVersion": api, "kind": kind, "metadata": {"name": "db", "namespace": "shop"}, field: content});
    let size = |cpus: u8| {
        let spec = json!({"cpu": {"guest": cpus}, "memory": {"guest": "1Gi"}});
        object(
            "instancetype.kubevirt.io/v1beta1",
            "VirtualMachineInstancetype",
            "spec",
            spec,
        )
    };
    let vms = [Vm::new("shop", "db01", 1, 32)];
    for manifest in [
        farshore_lab::lab::namespace("shop"),
        size(2),
        object("v1", "Secret", "data", json!({"userdata": "Zmlyc3Q="})),
        object(
            "v1",
            "Service",
            "spec",
            json!({"selector": {"vm": "db01"}, "ports": [{"port": 22}]}),
        ),
    ] {
        user.apply("east", &manifest).await.unwrap();
    }
    create(&lab, &vms[0], |spec| {
        spec["instancetype"] = json!({"kind": "VirtualMachineInstancetype", "name": "db"});
        spec["template"]["spec"]["domain"]["devices"]["interfaces"] =
            json!([{"name": "default", "bridge": {}}]);
        spec["template"]["spec"]["networks"] = json!([{"name": "default", "pod": {}}]);
        add_volume(
            spec,
            json!({"name": "init", "cloudInitNoCloud": {"secretRef": {"name": "db"}}}),
        );
    })
    .await;
    // The VM keeps its revision with two CPUs.
    user.apply("east", &size(4)).await.unwrap();
    let network = "k8s.ovn.org/primary-user-defined-network";
    let label = json!({"metadata": {"labels": {network: ""}}});
    lab.objects("east", "Namespace", "")
        .patch("shop", label)
        .await
        .unwrap();
    let get = async |cluster: &str, kind: &str, name: &str| {
        lab.objects(cluster, kind, "shop").get(name).await.unwrap()
    };
    let manifest = get("east", "VirtualMachine", "db01").await;

    protect_and_group(&lab, &vms).await;
    request_says(&lab, "db01", ("Recoverable", "True"), "same machine").await;
    let namespace = lab
        .objects("west", "Namespace", "")
        .get("shop")
        .await
        .unwrap();
    assert_eq!(namespace["metadata"]["labels"][network], "");
    assert_eq!(
        get("west", "Service", "db").await["spec"]["selector"]["vm"],
        "db01"
    );
    let identity = async |cluster| {
        let instance = get(cluster, "VirtualMachineInstance", "db01").await;
        let (uuid, mac) = (
            &instance["spec"]["domain"]["firmware"]["uuid"],
            &instance["status"]["interfaces"][0]["mac"],
        );
        (
            uuid.as_str().unwrap().to_owned(),
            mac.as_str().unwrap().to_owned(),
        )
    };
    let before = identity("east").await;
    fail_over(&lab, "west").await;
    assert_eq!(identity("west").await, before);
    let standby = get("west", "VirtualMachine", "db01").await;
    let revision = get(
        "west",
        "ControllerRevision",
        text(&standby["spec"]["instancetype"]["revisionName"]),
    )
    .await;
    assert_eq!(revision["data"]["spec"]["cpu"]["guest"], 2);

    for content in ["c2Vjb25k", "dGhpcmQ="] {
        let change = json!({"data": {"userdata": content}});
        lab.objects("west", "Secret", "shop")
            .patch("db", change)
            .await
            .unwrap();
        let follows = |secret: &Value| secret["data"]["userdata"] == content;
        lab.objects("east", "Secret", "shop")
            .until("db", POLL, &follows)
            .await
            .unwrap();
        pass(10).await;
    }
    fail_over(&lab, "east").await;
    assert_eq!(identity("east").await, before);
    user.unprotect(&vms[0]).await.unwrap();
    assert_eq!(
        get("east", "VirtualMachine", "db01").await["spec"],
        manifest["spec"]
    );
}

#[tokio::test(start_paused = true)]
async fn what_is_not_replicated_is_named_and_a_shared_claim_is_refused() {
    let lab = lab_with_zone().await;
    let vm = Vm::new("shop", "db01", 1, 32);
    create(&lab, &vm, |spec| {
        add_volume(
            spec,
            json!({"name": "records", "hostDisk": {"path": "/r.img", "type": "Disk"}}),
        )
    })
    .await;
    request(&lab, &vm, "Online").await;
    request_says(
        &lab,
        "db01",
        ("Recoverable", "False"),
        "volume records is a hostDisk",
    )
    .await;

    let (one, two) = (Vm::new("shop", "one", 1, 32), Vm::new("shop", "two", 1, 32));
    create(&lab, &one, |_| {}).await;
    let halted = |machine: &mut Value| {
        machine["spec"]["runStrategy"] = json!("Halted");
        add_volume(
            &mut machine["spec"],
            json!({"name": "x", "persistentVolumeClaim": {"claimName": one.disks[0].0}}),
        );
    };
    user(&lab)
        .create_vm_with("east", &two, |_| {}, halted)
        .await
        .unwrap();
    pass(3).await;
    request(&lab, &one, "Online").await;
    request_says(&lab, "one", ("Validated", "False"), "with VM two").await;
}

#[tokio::test(start_paused = true)]
async fn tpm_state_and_a_shared_cd_rom_outlive_their_site_and_the_protection() {
    let lab = lab_with_zone().await;
    let iso = Vm::new("shop", "iso", 1, 16);
    for manifest in &iso.manifests()[..2] {
        user(&lab).apply("east", manifest).await.unwrap();
    }
    let vms = [
        Vm::new("shop", "win1", 1, 32),
        Vm::new("shop", "win2", 1, 32),
    ];
    for vm in &vms {
        create(&lab, vm, |spec| {
            spec["template"]["spec"]["domain"]["devices"] = json!({"tpm": {"persistent": true}, "disks": [{"name": "cd", "cdrom": {}}]});
            add_volume(spec, json!({"name": "cd", "persistentVolumeClaim": {"claimName": iso.disks[0].0, "readOnly": true}}));
        })
        .await;
    }
    protect_and_group(&lab, &vms).await;
    pass(10).await;
    lab.set_site("east", false).await.unwrap();
    user(&lab)
        .fail_over_unplanned("lost", "shop", "west")
        .await
        .unwrap();
    for vm in &vms {
        user(&lab).vm_runs("west", vm).await.unwrap();
        assert!(
            user(&lab)
                .verify("west", vm)
                .await
                .unwrap()
                .contains_key("persistent-state")
        );
    }
    assert_no_data_loss(&lab, "west", &vms).await;

    lab.set_site("east", true).await.unwrap();
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
    }
    for vm in &vms {
        user(&lab).unprotect(vm).await.unwrap();
        user(&lab).vm_runs("west", vm).await.unwrap();
    }
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_in_a_filesystem_claim_grows_with_its_claim() {
    let lab = lab_with_zone().await;
    let vm = Vm::new("shop", "db01", 1, 64);
    let filesystem = |claim: &mut Value| claim["spec"]["volumeMode"] = json!("Filesystem");
    user(&lab)
        .create_vm_with("east", &vm, filesystem, |_| {})
        .await
        .unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    request(&lab, &vm, "Online").await;
    user(&lab).protected(&vm).await.unwrap();
    let larger = json!({"spec": {"resources": {"requests": {"storage": "128Mi"}}}});
    let claims = lab.objects("east", "PersistentVolumeClaim", "shop");
    claims.patch(&vm.disks[0].0, larger).await.unwrap();
    let resources = lab.objects("west", "DRBDResource", "shop");
    let name = resources.list("").await.unwrap()[0]["metadata"]["name"].take();
    let grown = |resource: &Value| resource["status"]["volumes"][0]["sizeBytes"] == 96 << 20;
    resources.until(text(&name), POLL, &grown).await.unwrap();
    user(&lab).protected(&vm).await.unwrap();
    assert_no_data_loss(&lab, "west", &[vm]).await;
}
