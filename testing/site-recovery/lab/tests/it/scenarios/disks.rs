//! Disks of protected VMs are added, grown and lost.

use std::time::Duration;

use farshore_lab::wait::eventually;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};
use farshore_site_recovery_lab::SiteRecoveryLab;
use farshore_site_recovery_lab::user::Vm;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use super::protection::{protected_says, set_volumes};
use super::{assert_no_data_loss, lab_with_group, lab_with_vm, pass, plain, user};

#[tokio::test(start_paused = true)]
async fn a_disk_that_is_added_later_is_said_and_holds_up_a_failover_until_it_is_detached() {
    let (lab, vms) = lab_with_group().await;
    let machines = user(&lab).machines("east", "shop");
    let before =
        plain(&machines.get("db01").await.unwrap())["spec"]["template"]["spec"]["volumes"].clone();
    let mut more = before.clone();
    more.as_array_mut()
        .unwrap()
        .push(json!({ "name": "extra", "persistentVolumeClaim": { "claimName": "db01-extra" } }));
    set_volumes(&lab, "db01", &more).await;
    let (phase, message) = protected_says(&lab, "db01", "UnreplicatedVolume").await;
    assert_eq!(phase, ProtectionPhase::Degraded);
    assert!(message.contains("db01-extra"), "{message}");
    eventually("a violated RPO", || async {
        let monitors = user(&lab).hub("ReplicationGroupStatus");
        let monitor = monitors.get("shop-replication").await?;
        Ok((monitor["status"]["rpoStatus"] == "Violated").then_some(()))
    })
    .await
    .unwrap();

    let manifest = user(&lab).failover_manifest("too-early", "shop", "west");
    user(&lab).apply("hub", &manifest).await.unwrap();
    let refused = user(&lab).failover_ended("too-early").await.unwrap();
    let status = refused.status.unwrap();
    let message = status.message.unwrap_or_default();
    assert_eq!(status.state, Some(FailoverState::Failed), "{message}");
    assert!(
        message.contains("db01 (Degraded, UnreplicatedVolume)"),
        "{message}"
    );
    for vm in &vms {
        assert_eq!(
            lab.guests.places(&vm.key()),
            ["east"],
            "nothing was stopped"
        );
    }

    set_volumes(&lab, "db01", &before).await;
    let (phase, _) = protected_says(&lab, "db01", "InSync").await;
    assert_eq!(phase, ProtectionPhase::Protected);
    user(&lab).group_ready("shop").await.unwrap();
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_is_added_during_the_stop_turns_the_failover_back() {
    let (lab, vms) = lab_with_group().await;
    let machine = user(&lab).machines("east", "shop").get("db01").await;
    let mut volumes = plain(&machine.unwrap())["spec"]["template"]["spec"]["volumes"].take();
    let manifest = user(&lab).failover_manifest("go", "shop", "west");
    user(&lab).apply("hub", &manifest).await.unwrap();
    let requests = user(&lab).hub("FailoverRequest");
    let is_stopping = |request: &Value| request["status"]["state"] == "StoppingOnSource";
    let poll = (Duration::from_millis(10), Duration::from_secs(120));
    requests.until("go", poll, &is_stopping).await.unwrap();
    // By now its request has seen the stop begin, and will not look again for a while.
    tokio::time::sleep(Duration::from_millis(300)).await;
    let extra = json!({ "name": "extra", "persistentVolumeClaim": { "claimName": "db01-extra" } });
    volumes.as_array_mut().unwrap().push(extra);
    set_volumes(&lab, "db01", &volumes).await;

    let has_turned = |request: &Value| !is_stopping(request);
    requests.until("go", poll, &has_turned).await.unwrap();
    let request = requests.get("go").await.unwrap();
    assert_eq!(request["status"]["state"], "RollingBack", "{request}");
    let said = request["status"].to_string();
    assert!(said.contains("has a disk that is not replicated"), "{said}");
    for vm in &vms {
        assert!(!lab.guests.places(&vm.key()).contains(&"west".into()));
    }
}

/// Gives a VM one more disk of this size, where it runs.
pub(super) async fn add_disk(lab: &SiteRecoveryLab, cluster: &str, vm: &Vm, mib: u32) -> Vm {
    let claim = format!("{}-extra", vm.name);
    let extra = Vm {
        disks: vec![(claim.clone(), mib)],
        ..vm.clone()
    };
    for manifest in extra.manifests() {
        if manifest["kind"] == "PersistentVolumeClaim" {
            user(lab).apply(cluster, &manifest).await.unwrap();
        }
    }
    let machines = user(lab).machines(cluster, &vm.namespace);
    let machine = plain(&machines.get(&vm.name).await.unwrap());
    let mut volumes = machine["spec"]["template"]["spec"]["volumes"].clone();
    let disk = json!({ "name": "extra", "persistentVolumeClaim": { "claimName": claim } });
    volumes.as_array_mut().unwrap().push(disk);
    let edit = json!({ "spec": { "template": { "spec": { "volumes": volumes } } } });
    machines
        .patch(&vm.name, &PatchParams::default(), &Patch::Merge(edit))
        .await
        .unwrap();
    extra
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_is_added_is_copied_while_the_vm_runs_and_moves_with_the_others() {
    let (lab, vms) = lab_with_group().await;
    let requests: Api<ProtectionRequest> = user(&lab).api();
    let before = requests
        .get("db01")
        .await
        .unwrap()
        .status
        .unwrap()
        .volumes
        .len();
    let extra = add_disk(&lab, "east", &vms[0], 64).await;
    protected_says(&lab, "db01", "UnreplicatedVolume").await;
    eventually("the disk among the others", || async {
        let status = requests.get("db01").await?.status.unwrap_or_default();
        let joined = status.volumes.len() == before + 1 && status.joining.is_none();
        Ok((joined && status.phase == Some(ProtectionPhase::Protected)).then_some(()))
    })
    .await
    .unwrap();
    assert_eq!(lab.guests.places("shop/db01"), ["east"]);
    // The VM sees it when it is started the next time.
    restart(&lab, &vms[0]).await;
    pass(10).await;
    user(&lab).group_ready("shop").await.unwrap();
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
    assert_no_data_loss(&lab, "west", &[extra]).await;
}

#[tokio::test(start_paused = true)]
async fn disks_that_are_added_to_two_vms_at_once_get_different_ports() {
    let (lab, vms) = lab_with_group().await;
    // The two looks overlap.
    lab.inject(&"slow east 20".parse().unwrap()).await.unwrap();
    futures::future::join_all(vms.iter().map(|vm| add_disk(&lab, "east", vm, 4))).await;
    let requests: Api<ProtectionRequest> = user(&lab).api();
    let mut ports = eventually("a port for each disk", || async {
        let all = requests.list(&ListParams::default()).await?;
        let ports: Vec<i32> = all
            .iter()
            .flat_map(|r| r.all_volumes().map(|v| v.port))
            .collect();
        Ok((ports.len() == 5).then_some(ports))
    })
    .await
    .unwrap();
    ports.sort_unstable();
    assert_eq!(ports, [7000, 7001, 7002, 7003, 7004]);
}

/// Has a VM on east started anew.
pub(super) async fn restart(lab: &SiteRecoveryLab, vm: &Vm) {
    let instances: Api<kube::api::DynamicObject> = Api::namespaced_with(
        lab.cluster("east").admin.clone(),
        &vm.namespace,
        &farshore_site_recovery_lab::kubevirt::vmi_resource(),
    );
    let old = instances.get(&vm.name).await.unwrap().metadata.uid;
    let params = DeleteParams::default();
    instances.delete(&vm.name, &params).await.unwrap();
    eventually("a new instance", || async {
        let new = instances.get_opt(&vm.name).await?;
        Ok(new.filter(|i| i.metadata.uid != old).map(|_| ()))
    })
    .await
    .unwrap();
    user(lab).vm_runs("east", vm).await.unwrap();
}

/// The copy of the first one has begun, and the VM has it open: nothing of it may pass for the second.
#[tokio::test(start_paused = true)]
async fn a_disk_that_takes_the_place_of_another_is_copied_itself() {
    let (lab, vms) = lab_with_vm(1).await;
    let requests: Api<ProtectionRequest> = user(&lab).api();
    let machines = user(&lab).machines("east", "shop");
    let before =
        plain(&machines.get("db01").await.unwrap())["spec"]["template"]["spec"]["volumes"].clone();
    add_disk(&lab, "east", &vms[0], 16 * 1024).await;
    eventually("the copy under way", || async {
        let resources: Api<DRBDResource> =
            Api::namespaced(lab.cluster("west").admin.clone(), "shop");
        let all = resources.list(&ListParams::default()).await?.items;
        let new = all.into_iter().find_map(|r| r.status?.joining);
        Ok(new.filter(|v| v.sync_percent > 1).map(|_| ()))
    })
    .await
    .unwrap();
    restart(&lab, &vms[0]).await;
    let second = Vm {
        disks: vec![("db01-second".into(), 64)],
        ..vms[0].clone()
    };
    for manifest in second.manifests() {
        if manifest["kind"] == "PersistentVolumeClaim" {
            user(&lab).apply("east", &manifest).await.unwrap();
        }
    }
    let mut volumes = before;
    let disk = json!({ "name": "second", "persistentVolumeClaim": { "claimName": "db01-second" } });
    volumes.as_array_mut().unwrap().push(disk);
    set_volumes(&lab, "db01", &volumes).await;
    pass(60).await;
    let status = requests.get("db01").await.unwrap().status.unwrap();
    let told = status.conditions.iter().find(|c| c.type_ == "Protected");
    let told = &told.unwrap().message;
    assert!(told.contains("until it is restarted"), "{told}");
    restart(&lab, &vms[0]).await;
    // It has started on the second claim itself, which had not been checked yet.
    super::request_says(&lab, "db01", ("Protected", "False"), "db01-second-drbd").await;
    restart(&lab, &vms[0]).await;
    eventually("the second disk among the others", || async {
        let status = requests.get("db01").await?.status.unwrap_or_default();
        let joined = status
            .volumes
            .last()
            .is_some_and(|v| v.pvc == "db01-second");
        Ok((joined && status.phase == Some(ProtectionPhase::Protected)).then_some(()))
    })
    .await
    .unwrap();
    restart(&lab, &vms[0]).await;
    pass(10).await;
    user(&lab).group_ready("shop").await.unwrap();
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;
    assert_no_data_loss(&lab, "west", &[second]).await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_is_half_copied_stays_on_the_site_that_is_lost() {
    let (lab, vms) = lab_with_vm(1).await;
    let requests: Api<ProtectionRequest> = user(&lab).api();
    add_disk(&lab, "east", &vms[0], 16 * 1024).await;
    let resources: Api<DRBDResource> = Api::namespaced(lab.cluster("west").admin.clone(), "shop");
    eventually("the copy under way", || async {
        let all = resources.list(&ListParams::default()).await?.items;
        let new = all.into_iter().find_map(|r| r.status?.joining);
        Ok(new
            .filter(|v| v.sync_percent > 1)
            .map(|v| assert!(v.sync_percent < 100)))
    })
    .await
    .unwrap();
    lab.set_site("east", false).await.unwrap();
    let moved = user(&lab)
        .fail_over_unplanned("east-is-lost", "shop", "west")
        .await
        .unwrap();
    let told = moved.status.unwrap().conditions;
    let risk = told.iter().find(|c| c.type_ == "DataAtRisk").unwrap();
    assert!(risk.message.contains("volume extra"), "{}", risk.message);
    assert_no_data_loss(&lab, "west", &vms).await;
    lab.set_site("east", true).await.unwrap();
    for vm in &vms {
        user(&lab).protected(vm).await.unwrap();
    }
    let claims: Api<PersistentVolumeClaim> =
        Api::namespaced(lab.cluster("east").admin.clone(), "shop");
    claims.get("db01-extra").await.unwrap();
    assert_eq!(
        requests.get("db01").await.unwrap().status.unwrap().joining,
        None
    );
    user(&lab).fail_over("home", "shop", "east").await.unwrap();
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_is_grown_grows_on_both_sides_while_the_vm_runs() {
    let (lab, vms) = lab_with_vm(2).await;
    let requests: Api<ProtectionRequest> = user(&lab).api();
    let claim = requests.get("db01").await.unwrap().status.unwrap().volumes[0]
        .pvc
        .clone();
    let grown = json!({ "spec": { "resources": { "requests": { "storage": "40Gi" } } } });
    let claims = |cluster: &str| {
        Api::<PersistentVolumeClaim>::namespaced(lab.cluster(cluster).admin.clone(), "shop")
    };
    claims("east")
        .patch(&claim, &PatchParams::default(), &Patch::Merge(grown))
        .await
        .unwrap();
    // More than the metadata of a small disk can serve, so that this grows as well.
    let size = 40 << 30;
    eventually("the new size on both sides", || async {
        for cluster in ["east", "west"] {
            let all: Api<DRBDResource> =
                Api::namespaced(lab.cluster(cluster).admin.clone(), "shop");
            let all = all.list(&ListParams::default()).await?.items;
            let has =
                |r: &DRBDResource| Some(r.status.as_ref()?.volumes.first()?.size_bytes? == size);
            if !all.iter().any(|r| has(r) == Some(true)) {
                return Ok(None);
            }
        }
        let status = requests.get("db01").await?.status.unwrap_or_default();
        let done = status.conditions.iter().all(|c| c.type_ != "ResizePending");
        Ok((done && status.volumes[0].size_bytes == size).then_some(()))
    })
    .await
    .unwrap();
    let other = claims("west").get(&claim).await.unwrap().status.unwrap();
    assert_eq!(other.capacity.unwrap()["storage"].0, "40Gi");
    let (phase, _) = protected_says(&lab, "db01", "InSync").await;
    assert_eq!(phase, ProtectionPhase::Protected);
    user(&lab).group_ready("shop").await.unwrap();
    user(&lab)
        .fail_over("to-west", "shop", "west")
        .await
        .unwrap();
    assert_no_data_loss(&lab, "west", &vms).await;

    // The site that the VM came from is its standby now, and grows and gets disks like any other.
    let larger = json!({ "spec": { "resources": { "requests": { "storage": "41Gi" } } } });
    claims("west")
        .patch(&claim, &PatchParams::default(), &Patch::Merge(larger))
        .await
        .unwrap();
    add_disk(&lab, "west", &vms[0], 64).await;
    eventually("the new size and the new disk on both sides", || async {
        let own = claims("east").get(&claim).await?.status.unwrap_or_default();
        let grown = own.capacity.is_some_and(|c| c["storage"].0 == "41Gi");
        let status = requests.get("db01").await?.status.unwrap_or_default();
        let joined = status.volumes.last().is_some_and(|v| v.pvc == "db01-extra");
        let done = status.phase == Some(ProtectionPhase::Protected);
        Ok((grown && joined && done).then_some(()))
    })
    .await
    .unwrap();
    user(&lab).group_ready("shop").await.unwrap();
    user(&lab).fail_over("home", "shop", "east").await.unwrap();
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_takes_the_place_of_a_copy_is_not_taken_for_it() {
    let (lab, _vms) = lab_with_vm(2).await;
    let requests: Api<ProtectionRequest> = user(&lab).api();
    let status = requests.get("db01").await.unwrap().status.unwrap();
    let claims: Api<PersistentVolumeClaim> =
        Api::namespaced(lab.cluster("west").admin.clone(), "shop");
    let claim = &status.volumes[0].pvc;
    let copy = claims.get(claim).await.unwrap();
    super::break_glass_and_delete(&claims, claim).await;
    let spec = copy.spec.unwrap();
    let empty: PersistentVolumeClaim = serde_json::from_value(json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": claim },
        "spec": {
            "accessModes": spec.access_modes, "volumeMode": "Block", "resources": spec.resources,
            "storageClassName": spec.storage_class_name,
        },
    }))
    .unwrap();
    claims.create(&PostParams::default(), &empty).await.unwrap();
    let node = status.target_node.unwrap();
    for up in [false, true] {
        lab.set_node("west", &node, up).await.unwrap();
        pass(30).await;
    }
    protected_says(&lab, "db01", "VolumeLost").await;
    pass(120).await;
    protected_says(&lab, "db01", "VolumeLost").await;
}
