//! A node's LVM or multipath holds a disk or would take it, or the sites' sector sizes differ.

use farshore_site_recovery_api::drbd_resource::Signature;
use farshore_site_recovery_core::drbd::model::{Holder, HolderKind};
use farshore_site_recovery_lab::drbd::NodeStorage;
use farshore_site_recovery_lab::user::Vm;
use serde_json::Value;

use super::disks::{add_disk, restart};
use super::protection::protected_says;
use super::{
    assert_no_data_loss, instance_uid, lab_with_vm, lab_with_zone, pass, request, request_says,
    user,
};

const WAITS: (&str, &str) = ("Protected", "False");
const WARNS: (&str, &str) = ("NodeStorageRisk", "True");

fn guests_volume() -> Holder {
    Holder {
        kind: HolderKind::LogicalVolume,
        name: "guest-data".into(),
    }
}

fn partitioned(storage: &mut NodeStorage) {
    storage.head = vec![0; 512];
    storage.head[450] = 0x83;
    storage.head[510..].copy_from_slice(&[0x55, 0xaa]);
}

fn default_lvm(storage: &mut NodeStorage) {
    storage.backing.lvm_scans = vec!["/dev/loop*".into()];
    storage.backing.taken_with = vec![Signature::LvmLabel];
}

#[tokio::test(start_paused = true)]
async fn all_causes_are_named_while_the_vm_runs_and_a_mere_risk_is_a_warning() {
    let lab = lab_with_zone().await;
    let vm = Vm::new("shop", "db01", 1, 32);
    user(&lab).create_vm("east", &vm).await.unwrap();
    let before = instance_uid(&lab, "east", &vm).await;
    lab.drbd.change_storage("east", |east| {
        partitioned(east);
        east.head.extend(b"LABELONE");
        east.backing_holder = Some(guests_volume());
    });
    lab.drbd.change_storage("west", |west| {
        default_lvm(west);
        west.backing.taken_with.push(Signature::PartitionTable);
        west.backing.sector_bytes = Some(4096);
    });
    request(&lab, &vm, "Online").await;
    let message = request_says(&lab, "db01", WAITS, "4096").await;
    for part in ["guest-data", "/dev/loop* in global_filter", "skip_kpartx"] {
        assert!(message.contains(part), "{message}");
    }

    // Now neither agent alone sees anything wrong.
    lab.drbd
        .change_storage("east", |east| east.backing_holder = None);
    pass(60).await;
    assert_eq!(instance_uid(&lab, "east", &vm).await, before);

    lab.drbd.change_storage("east", partitioned);
    lab.drbd.change_storage("west", |west| {
        default_lvm(west);
        west.backing.sector_bytes = None;
    });
    user(&lab).protected(&vm).await.unwrap();
    request_says(&lab, "db01", WARNS, "global_filter").await;
}

#[tokio::test(start_paused = true)]
async fn a_planned_failover_stops_no_vm_whose_device_is_held() {
    let (lab, vms) = lab_with_vm(1).await;
    let before = instance_uid(&lab, "east", &vms[0]).await;
    lab.drbd
        .change_storage("east", |east| east.device_holder = Some(guests_volume()));
    request_says(&lab, "db01", WARNS, "guest-data").await;
    let manifest = user(&lab).failover_manifest("held", "shop", "west");
    user(&lab).apply("hub", &manifest).await.unwrap();
    let ended = user(&lab).failover_ended("held").await.unwrap();
    let message = ended.status.unwrap().message.unwrap();
    assert!(message.contains("guest-data"), "{message}");
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, before);

    lab.drbd
        .change_storage("east", |east| east.device_holder = None);
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn unprotecting_stops_no_vm_whose_device_is_held() {
    let lab = lab_with_zone().await;
    let vms = [Vm::new("shop", "db01", 1, 32)];
    user(&lab).protect("east", &vms, "Online").await.unwrap();
    user(&lab).vm_runs("east", &vms[0]).await.unwrap();
    let before = instance_uid(&lab, "east", &vms[0]).await;
    lab.drbd
        .change_storage("east", |east| east.device_holder = Some(guests_volume()));
    request_says(&lab, "db01", WARNS, "guest-data").await;
    let requests = user(&lab).hub("ProtectionRequest");
    requests.delete("db01").await.unwrap();
    request_says(&lab, "db01", ("Unprotected", "False"), "guest-data").await;
    pass(60).await;
    assert_eq!(instance_uid(&lab, "east", &vms[0]).await, before);

    lab.drbd
        .change_storage("east", |east| east.device_holder = None);
    user(&lab).unprotect(&vms[0]).await.unwrap();
    user(&lab).vm_runs("east", &vms[0]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_vm_starts_with_an_added_disk_that_its_node_holds() {
    let (lab, vms) = lab_with_vm(1).await;
    lab.drbd.change_storage("east", |east| {
        partitioned(east);
        east.head.extend(b"LABELONE");
        default_lvm(east);
        east.backing_holder = Some(guests_volume());
    });
    add_disk(&lab, "east", &vms[0], 32).await;
    let message = request_says(&lab, "db01", WAITS, "guest-data").await;
    assert_eq!(message.matches("global_filter").count(), 1, "{message}");
    assert!(!message.contains("db01-extra-drbd"), "{message}");
    restart(&lab, &vms[0]).await;

    lab.drbd.change_storage("east", |east| {
        east.backing_holder = None;
        east.backing.taken_with.clear();
    });
    request_says(&lab, "db01", WAITS, "db01-extra-drbd").await;
    restart(&lab, &vms[0]).await;
    protected_says(&lab, "db01", "InSync").await;
}

#[tokio::test(start_paused = true)]
async fn a_standby_with_other_sectors_does_not_attach_a_disk_that_joins() {
    let (lab, vms) = lab_with_vm(1).await;
    lab.drbd
        .change_storage("west", |west| west.backing.sector_bytes = Some(4096));
    add_disk(&lab, "east", &vms[0], 32).await;
    request_says(&lab, "db01", WAITS, "4096").await;
    pass(60).await;
    let request = user(&lab)
        .hub("ProtectionRequest")
        .get("db01")
        .await
        .unwrap();
    assert_ne!(request["status"]["joining"], Value::Null);

    lab.drbd
        .change_storage("west", |west| west.backing.sector_bytes = None);
    protected_says(&lab, "db01", "InSync").await;
}
