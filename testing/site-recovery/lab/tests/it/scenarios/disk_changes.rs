//! Disks of each kind come to a protected VM and go again.

use std::time::Duration;

use bytes::Bytes;
use farshore_lab::objects::{items, text};
use farshore_lab::storage::BLOCK_BYTES;
use farshore_lab::wait::{TIMEOUT, eventually};
use farshore_site_recovery_lab::SiteRecoveryLab;
use serde_json::{Value, json};

use super::disks::restart;
use super::{assert_no_data_loss, lab_with_vm, pass, request_says, user};

const PVC: &str = "PersistentVolumeClaim";

/// Sets the volumes of db01, by name and claim. The one named `media` is a CD-ROM.
async fn set(lab: &SiteRecoveryLab, cluster: &str, all: &[(&str, &str)]) {
    let volumes = all
        .iter()
        .map(|(name, claim)| json!({"name": name, "persistentVolumeClaim": {"claimName": claim}}));
    let drives = all.iter().filter(|(name, _)| *name == "media");
    let drives = drives.map(|(name, _)| json!({"name": name, "cdrom": {"bus": "sata"}}));
    let spec = json!({"volumes": Vec::from_iter(volumes), "domain": {"devices": {"disks": Vec::from_iter(drives)}}});
    let machines = lab.objects(cluster, "VirtualMachine", "shop");
    machines
        .patch("db01", json!({"spec": {"template": {"spec": spec}}}))
        .await
        .unwrap();
}

/// Waits until db01 is protected with exactly these volumes, and returns their backing claims.
async fn protected_with(lab: &SiteRecoveryLab, names: &[&str]) -> Vec<String> {
    let is_done = |request: &Value| {
        let status = &request["status"];
        let found = Vec::from_iter(items(&status["volumes"]).map(|v| text(&v["name"])));
        found == names && status["phase"] == "Protected" && status["leaving"].is_null()
    };
    let (requests, poll) = (
        user(lab).hub("ProtectionRequest"),
        (Duration::from_secs(1), TIMEOUT),
    );
    let request = requests.until("db01", poll, &is_done).await.unwrap();
    Vec::from_iter(items(&request["status"]["volumes"]).map(|v| text(&v["pvc"]).to_owned()))
}

async fn fail_over(lab: &SiteRecoveryLab, to: &str) {
    pass(10).await;
    user(lab).group_ready("shop").await.unwrap();
    user(lab).fail_over(to, "shop", to).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_first_disk_is_removed_and_added_again_with_its_data() {
    let (lab, vms) = lab_with_vm(2).await;
    let second = ("db01-1", "db01-1-drbd");
    set(&lab, "east", &[second]).await;
    restart(&lab, &vms[0]).await;
    protected_with(&lab, &["db01-1"]).await;
    for cluster in ["east", "west"] {
        let pods = lab.objects(cluster, "Pod", "shop");
        let holds = |pod: &Value| {
            text(&pod["metadata"]["name"]).ends_with("-handover")
                || items(&pod["spec"]["volumes"])
                    .any(|v| v["persistentVolumeClaim"]["claimName"] == "db01-0")
        };
        let released = || async { Ok((!pods.list("").await?.iter().any(holds)).then_some(())) };
        eventually("the release of its claim", released)
            .await
            .unwrap();
    }

    set(&lab, "east", &[second, ("db01-0", "db01-0")]).await;
    protected_with(&lab, &["db01-1", "db01-0"]).await;
    fail_over(&lab, "west").await;
    assert_no_data_loss(&lab, "west", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn an_image_and_a_cd_rom_are_added_after_a_failover_and_removed_after_the_failback() {
    let (lab, vms) = lab_with_vm(2).await;
    fail_over(&lab, "west").await;
    let content = Bytes::from(vec![7; BLOCK_BYTES]);
    for name in ["image", "iso"] {
        let claim = json!({
            "apiVersion": "v1", "kind": PVC, "metadata": {"name": name, "namespace": "shop"},
            "spec": {"storageClassName": "west-block", "accessModes": ["ReadWriteOnce"], "volumeMode": "Filesystem",
                "resources": {"requests": {"storage": "32Mi"}}},
        });
        user(&lab).apply("west", &claim).await.unwrap();
        let disk = || async { Ok(user(&lab).disk("west", "shop", name).await.ok()) };
        let disk = eventually("its volume", disk).await.unwrap();
        disk.write(0, content.clone());
    }
    let own = [("db01-0", "db01-0-drbd"), ("db01-1", "db01-1-drbd")];
    set(
        &lab,
        "west",
        &[own[0], own[1], ("image", "image"), ("media", "iso")],
    )
    .await;
    let claims = protected_with(&lab, &["db01-0", "db01-1", "image", "media"]).await;
    assert_ne!(claims[3], "iso");
    for claim in &claims[2..] {
        let replica = user(&lab).disk("east", "shop", claim).await.unwrap();
        assert_eq!(replica.read(0), Some(content.clone()), "{claim}");
    }

    fail_over(&lab, "east").await;
    set(&lab, "east", &own).await;
    restart(&lab, &vms[0]).await;
    protected_with(&lab, &["db01-0", "db01-1"]).await;
    pass(30).await;
    for cluster in ["east", "west"] {
        let all = lab.objects(cluster, PVC, "shop").list("").await.unwrap();
        let has = |name: &str| all.iter().any(|claim| claim["metadata"]["name"] == name);
        assert!(
            has("image") && !has("image-drbd") && !has(&claims[3]),
            "{cluster}"
        );
        assert_eq!(has("iso"), cluster == "west");
    }
    assert_no_data_loss(&lab, "east", &vms).await;
}

#[tokio::test(start_paused = true)]
async fn an_ejected_data_volume_leaves_its_drive_and_the_last_copy_of_its_data() {
    let (lab, _) = lab_with_vm(2).await;
    let machines = lab.objects("east", "VirtualMachine", "shop");
    let own = machines.get("db01").await.unwrap()["spec"]["template"]["spec"]["volumes"].clone();
    let mut more = Vec::from_iter(items(&own).cloned());
    more.push(json!({"name": "media", "dataVolume": {"name": "iso"}}));
    let drives = json!([{"name": "media", "cdrom": {"bus": "sata"}}]);
    let insert = json!({"spec": {
        "dataVolumeTemplates": [{"metadata": {"name": "iso"}, "spec": {"source": {"blank": {}},
            "storage": {"storageClassName": "lab-block", "resources": {"requests": {"storage": "8Mi"}}}}}],
        "template": {"spec": {"volumes": more, "domain": {"devices": {"disks": drives}}}},
    }});
    machines.patch("db01", insert.clone()).await.unwrap();
    let backing = protected_with(&lab, &["db01-0", "db01-1", "media"]).await;

    let claims = lab.objects("east", PVC, "shop");
    claims.delete("iso").await.unwrap();
    let eject = json!({"spec": {"template": {"spec": {"volumes": own}}}});
    machines.patch("db01", eject).await.unwrap();
    protected_with(&lab, &["db01-0", "db01-1"]).await;
    pass(30).await;
    assert!(claims.get(&backing[2]).await.unwrap().is_object());
    let standbys = lab.objects("west", "VirtualMachine", "shop");
    let standby = standbys.get("db01").await.unwrap();
    let spec = &standby["spec"]["template"]["spec"];
    assert_eq!(spec["volumes"], own);
    assert_eq!(spec["domain"]["devices"]["disks"], drives);

    // The copy of a new claim of that name must not overwrite it.
    machines.patch("db01", insert).await.unwrap();
    let conflict = format!("{} on east", backing[2]);
    request_says(&lab, "db01", ("Protected", "False"), &conflict).await;
}

#[tokio::test(start_paused = true)]
async fn the_copy_of_a_read_only_claim_is_enlarged_on_both_sites() {
    for (mode, bytes) in [("Block", 1_i64 << 30), ("Filesystem", 832 << 20)] {
        let (lab, _) = lab_with_vm(2).await;
        let claim = json!({
            "apiVersion": "v1", "kind": PVC, "metadata": {"name": "iso", "namespace": "shop"},
            "spec": {"storageClassName": "lab-block", "accessModes": ["ReadWriteOnce"], "volumeMode": mode,
                "resources": {"requests": {"storage": "32Mi"}}},
        });
        user(&lab).apply("east", &claim).await.unwrap();
        let disk = || async { Ok(user(&lab).disk("east", "shop", "iso").await.ok()) };
        let disk = eventually("its volume", disk).await.unwrap();
        disk.write(0, Bytes::from(vec![7; BLOCK_BYTES]));
        let all = [
            ("db01-0", "db01-0-drbd"),
            ("db01-1", "db01-1-drbd"),
            ("media", "iso"),
        ];
        set(&lab, "east", &all).await;
        let backing = protected_with(&lab, &["db01-0", "db01-1", "media"]).await;

        let larger = json!({"spec": {"resources": {"requests": {"storage": "1Gi"}}}});
        let claims = lab.objects("east", PVC, "shop");
        claims.patch(&backing[2], larger).await.unwrap();
        for cluster in ["east", "west"] {
            let resources = lab.objects(cluster, "DRBDResource", "shop");
            let has = |resource: &Value| resource["status"]["volumes"][2]["sizeBytes"] == bytes;
            let grown = || async { Ok(resources.list("").await?.iter().any(has).then_some(())) };
            eventually("the new size", grown).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_refusal_to_enlarge_a_frontend_names_the_backing_claim() {
    let (lab, _) = lab_with_vm(1).await;
    let larger = json!({"spec": {"resources": {"requests": {"storage": "1Gi"}}}});
    let claims = lab.objects("east", PVC, "shop");
    let said = format!(
        "{:?}",
        claims.patch("db01-0-drbd", larger).await.unwrap_err()
    );
    assert!(said.contains("PersistentVolumeClaim db01-0 on"), "{said}");
}
