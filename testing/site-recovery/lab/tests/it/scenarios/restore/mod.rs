//! Going back to a recovery point: its test and its restore.

mod leftovers;
mod old_site;
mod production;

use std::time::Duration;

use bytes::Bytes;
use farshore_lab::fence::CrashPoint;
use farshore_lab::objects::{condition, items, name_of, text};
use farshore_lab::simulators::group_snapshots;
use farshore_lab::storage::BLOCK_BYTES;
use farshore_lab::wait::{TIMEOUT, eventually};
use farshore_site_recovery_api::meta::{annotations, images};
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::restore::{POINT, SKIP_UNDO_POINT};
use farshore_site_recovery_api::test_failover::TestPhase;
use farshore_site_recovery_core::drbd::restore::{
    CLONE_FOR, Phase, Restore, STANDBY_PREDATES_RESTORE,
};
use farshore_site_recovery_core::points::keeping::INDEPENDENT_SNAPSHOTS;
use farshore_site_recovery_core::points::record;
use farshore_site_recovery_lab::user::Vm;
use farshore_site_recovery_lab::{SiteRecoveryLab, points};
use serde_json::{Value, json};

use super::blocked::group_of;
use super::test_failover::{clean_up, in_phase, manifest};
use super::{instance_uid, lab_of, lab_with_zone, pass, refusal, user, with_zone};

/// Blocks that the guest leaves alone.
const FILE: std::ops::Range<u64> = 2000..2100;
const GOOD: u8 = 1;
const DAMAGED: u8 = 2;

/// A VM with a Block disk, a Filesystem disk and a TPM. It runs on east, and was damaged after west took a point.
struct Shop {
    lab: SiteRecoveryLab,
    vm: Vm,
    point: String,
}

impl Shop {
    async fn damaged() -> Self {
        Self::damaged_in(lab_with_zone().await).await
    }

    async fn damaged_in(lab: SiteRecoveryLab) -> Self {
        let vm = Vm::new("shop", "db01", 2, 32);
        let claim = |claim: &mut Value| {
            claim["metadata"]["labels"]["team"] = json!("shop");
            if claim["metadata"]["name"] == "db01-1" {
                claim["spec"]["volumeMode"] = json!("Filesystem");
            }
        };
        let tpm = |vm: &mut Value| {
            vm["spec"]["template"]["spec"]["domain"]["devices"]["tpm"] = json!({"persistent": true})
        };
        group_of(&lab, std::slice::from_ref(&vm), claim, tpm).await;
        Self::after_a_point(lab, vm).await
    }

    async fn after_a_point(lab: SiteRecoveryLab, vm: Vm) -> Self {
        points::allow(&lab).await.unwrap();
        let mut shop = Self {
            lab,
            vm,
            point: String::new(),
        };
        shop.write("east", GOOD).await;
        let settings = json!({"recoveryPoints": {"schedule": "@every 24h", "retention": "48h"}});
        shop.patch("ProtectionGroup", "shop", json!({"spec": settings}))
            .await;
        let first = |group: &Value| text(&group["status"]["recoveryPoints"][0]["name"]).to_owned();
        shop.point = first(
            &shop
                .until("ProtectionGroup", "shop", |it| !first(it).is_empty())
                .await,
        );
        shop.write("east", DAMAGED).await;
        pass(15).await;
        shop.runs_with("east", DAMAGED).await;
        shop
    }

    async fn until(&self, kind: &str, name: &str, holds: impl Fn(&Value) -> bool + Sync) -> Value {
        let (objects, poll) = (user(&self.lab).hub(kind), Duration::from_millis(200));
        objects.until(name, (poll, TIMEOUT), &holds).await.unwrap()
    }

    async fn patch(&self, kind: &str, name: &str, patch: Value) {
        user(&self.lab).hub(kind).patch(name, patch).await.unwrap();
    }

    /// Waits until the group lists a point with this field.
    async fn listed(&self, point: &str, field: &str) {
        self.until("ProtectionGroup", "shop", |group| {
            items(&group["status"]["recoveryPoints"])
                .any(|it| it["name"] == point && it[field].is_string())
        })
        .await;
    }

    async fn resource(&self, site: &str) -> Value {
        let resources = self.lab.objects(site, "DRBDResource", "shop");
        resources.list("").await.unwrap().remove(0)
    }

    /// Fills [`FILE`] on both disks, through DRBD.
    async fn write(&self, site: &str, byte: u8) {
        let spec = self.resource(site).await["spec"].take();
        for volume in items(&spec["volumes"]).filter(|it| it["name"] != "persistent-state") {
            let minor = names::minor(volume["port"].as_i64().unwrap() as i32);
            let device = self
                .lab
                .drbd
                .open(site, text(&spec["nodeName"]), minor, "test")
                .unwrap();
            for block in FILE {
                device
                    .write(block, Bytes::from(vec![byte; BLOCK_BYTES]))
                    .await
                    .unwrap();
            }
        }
    }

    async fn assert_holds(&self, site: &str, namespace: &str, claim: &str, byte: u8) {
        let disk = user(&self.lab).disk(site, namespace, claim).await.unwrap();
        for block in FILE {
            assert_eq!(
                disk.read(block).map(|it| it[0]),
                Some(byte),
                "block {block} of {claim} on {site}"
            );
        }
    }

    /// The VM starts on this data, and is protected with it.
    async fn runs_with(&self, site: &str, byte: u8) {
        self.starts_with(site, byte).await;
        user(&self.lab).protected(&self.vm).await.unwrap();
        let recoverable = |it: &Value| condition(it, "Recoverable")["status"] == "True";
        self.until("ProtectionRequest", "db01", recoverable).await;
        let standby = if site == "east" { "west" } else { "east" };
        for (claim, _) in &self.vm.disks {
            self.assert_holds(standby, "shop", claim, byte).await;
        }
    }

    async fn starts_with(&self, site: &str, byte: u8) {
        user(&self.lab).vm_runs(site, &self.vm).await.unwrap();
        for (claim, _) in &self.vm.disks {
            self.assert_holds(site, "shop", claim, byte).await;
        }
        assert_eq!(self.lab.guests.violations(), Vec::<String>::new());
    }

    fn request(&self, name: &str, point: &str) -> Value {
        let mut request = user(&self.lab).failover_manifest(name, "shop", "west");
        request["metadata"]["annotations"][POINT] = json!(point);
        request
    }

    async fn create(&self, object: &Value) {
        user(&self.lab).apply("hub", object).await.unwrap();
    }

    /// Waits until a request has ended for this reason, and has released the lock.
    async fn ends(&self, name: &str, reason: &str) -> Value {
        let has_ended = |it: &Value| {
            it["status"]["completionTime"].is_string() && it["metadata"]["finalizers"][0].is_null()
        };
        let request = self.until("FailoverRequest", name, has_ended).await;
        assert_eq!(
            condition(&request, "Complete")["reason"],
            reason,
            "{request:#}"
        );
        request
    }

    async fn restore(&self, name: &str, point: &str) -> Value {
        self.create(&self.request(name, point)).await;
        self.ends(name, "Completed").await
    }

    /// Waits for a phase. A site without a restore has nothing left to do.
    async fn restore_reaches(&self, site: &str, phase: Phase) {
        let reached = eventually("the restore's phase", || async {
            let restore = Restore::of(&serde_json::from_value(self.resource(site).await)?);
            Ok((restore.map_or(Phase::Done, |it| it.phase()) == phase).then_some(()))
        });
        assert!(
            reached.await.is_ok(),
            "{phase:?}: {:#}",
            self.resource(site).await
        );
    }

    /// Keeps the second disk on west from being replaced, or lets it.
    async fn block_swap(&self, blocks: bool) {
        let finalizers = Vec::from_iter(blocks.then_some("example.com/slow"));
        let claims = self.lab.objects("west", "PersistentVolumeClaim", "shop");
        claims
            .patch("db01-1", json!({"metadata": {"finalizers": finalizers}}))
            .await
            .unwrap();
    }

    /// Begins a restore, and returns when it has replaced only the first disk.
    async fn half_restore(&self) {
        self.block_swap(true).await;
        self.create(&self.request("back", &self.point)).await;
        self.restore_reaches("west", Phase::Detached).await;
        pass(10).await;
        self.assert_holds("west", "shop", "db01-0", GOOD).await;
        self.assert_holds("west", "shop", "db01-1", DAMAGED).await;
    }

    async fn clones_go(&self) {
        for kind in ["Pod", "PersistentVolumeClaim"] {
            let objects = self.lab.objects("west", kind, record::NAMESPACE);
            eventually("the removal of the clones", || async {
                Ok(objects.list(CLONE_FOR).await?.is_empty().then_some(()))
            })
            .await
            .unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_is_protected_can_be_undone_in_place_and_keeps_the_owners_claims() {
    let shop = Shop::damaged().await;
    let request = shop.restore("back", &shop.point).await;
    shop.runs_with("west", GOOD).await;
    // The guest has missed its later writes on both disks and in its TPM.
    assert_eq!(shop.lab.guests.ledger().lost().len(), 3);
    let undo = text(&request["status"]["undoPoint"]);
    shop.listed(undo, "time").await;
    let mut by_field = user(&shop.lab).failover_manifest("undo", "shop", "west");
    by_field["spec"]["point"] = json!(undo);
    shop.create(&by_field).await;
    shop.ends("undo", "Completed").await;
    shop.runs_with("west", DAMAGED).await;
    shop.clones_go().await;

    // East holds the owner's claims, and has kept the restored data before the undo's resync.
    let group = user(&shop.lab)
        .hub("ProtectionGroup")
        .get("shop")
        .await
        .unwrap();
    let on_east = items(&group["status"]["recoveryPoints"])
        .filter(|it| it["site"] == "east" && it["reason"] == "BeforeResync");
    let last = on_east
        .max_by_key(|it| text(&it["time"]))
        .unwrap_or_else(|| panic!("{group:#}"));
    let mut request = shop.request("home", text(&last["name"]));
    request["spec"]["targetCluster"] = json!("east");
    request["metadata"]["annotations"][SKIP_UNDO_POINT] = json!("true");
    shop.create(&request).await;
    assert!(shop.ends("home", "Completed").await["status"]["undoPoint"].is_null());
    shop.runs_with("east", GOOD).await;
    let kept = shop
        .lab
        .objects("east", "PersistentVolumeClaim", record::NAMESPACE);
    eventually("the release of the replaced disks", || async {
        Ok(kept.list("").await?.is_empty().then_some(()))
    })
    .await
    .unwrap();
    user(&shop.lab)
        .hub("ProtectionGroup")
        .delete("shop")
        .await
        .unwrap();
    pass(3).await;
    user(&shop.lab).unprotect(&shop.vm).await.unwrap();
    shop.starts_with("east", GOOD).await;
    let claims = shop.lab.objects("east", "PersistentVolumeClaim", "shop");
    assert_eq!(claims.list("team=shop").await.unwrap().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn group_snapshots_are_restored_and_skipping_the_undo_point_frees_the_replaced_volumes() {
    let lab = lab_with_zone().await;
    group_snapshots::start(&lab.cluster("west").sim)
        .await
        .unwrap();
    let declared = json!({"metadata": {"annotations": {INDEPENDENT_SNAPSHOTS: "true"}}});
    let classes = lab.objects("west", "StorageClass", "");
    classes.patch("west-block", declared).await.unwrap();
    let shop = Shop::damaged_in(lab).await;
    let groups = shop.lab.objects("west", "VolumeGroupSnapshot", "shop");
    assert_eq!(groups.list("").await.unwrap().len(), 1);
    let claims = shop.lab.objects("west", "PersistentVolumeClaim", "shop");
    let replaced = claims.get("db01-0").await.unwrap()["spec"]["volumeName"].take();

    for name in ["back", "again"] {
        let mut request = shop.request(name, &shop.point);
        request["metadata"]["annotations"][SKIP_UNDO_POINT] = json!("true");
        shop.create(&request).await;
        shop.ends(name, "Completed").await;
        shop.runs_with("west", GOOD).await;
        eventually("the replaced volume is freed", || async {
            let volume = shop.lab.storage.volume("west", text(&replaced));
            Ok(volume.is_none().then_some(()))
        })
        .await
        .unwrap();
        shop.write("west", DAMAGED).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_point_is_tested_with_its_own_manifest_on_the_standby_and_beside_the_primary() {
    let shop = Shop::damaged().await;
    let lab = &shop.lab;
    let edit = json!({"metadata": {"labels": {"edited": "later"}}});
    lab.objects("east", "VirtualMachine", "shop")
        .patch("db01", edit)
        .await
        .unwrap();
    pass(10).await;
    for primary in ["east", "west"] {
        if primary == "west" {
            user(lab).fail_over("away", "shop", "west").await.unwrap();
        }
        let before = instance_uid(lab, primary, &shop.vm).await;
        let mut test = manifest(primary, json!({}));
        test["metadata"]["annotations"][POINT] = json!(shop.point);
        shop.create(&test).await;
        let namespace = in_phase(lab, primary, TestPhase::Running)
            .await
            .test_namespace
            .unwrap();
        let copy = lab
            .objects("west", "VirtualMachine", &namespace)
            .get("db01")
            .await
            .unwrap();
        assert_eq!(
            (name_of(&copy), &copy["metadata"]["labels"]["edited"]),
            ("db01", &Value::Null)
        );
        for disk in 0..2_usize {
            let source =
                &copy["spec"]["template"]["spec"]["volumes"][disk]["persistentVolumeClaim"];
            shop.assert_holds("west", &namespace, text(&source["claimName"]), GOOD)
                .await;
        }
        shop.listed(&shop.point, "verifiedAt").await;
        clean_up(lab, primary).await;
        in_phase(lab, primary, TestPhase::Completed).await;
        assert_eq!(instance_uid(lab, primary, &shop.vm).await, before);
        shop.runs_with(primary, DAMAGED).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_that_cannot_clone_its_point_or_replace_a_claim_stops_nothing() {
    let shop = Shop::damaged().await;
    let (lab, before) = (&shop.lab, instance_uid(&shop.lab, "east", &shop.vm).await);
    let mut elsewhere = shop.request("back", &shop.point);
    elsewhere["spec"]["targetCluster"] = json!("east");
    for request in [
        elsewhere,
        shop.request("back", "unknown"),
        shop.request("back", ""),
    ] {
        let said = refusal(user(lab).apply("hub", &request).await);
        assert!(said.contains("kubectl dr points"), "{said}");
    }
    let volume =
        json!({"name": "disk", "persistentVolumeClaim": {"claimName": "db01-1", "readOnly": true}});
    let node = shop.resource("west").await["spec"]["nodeName"].take();
    let spec = json!({"nodeName": node, "containers": [{"name": "scan", "image": images::ANCHOR}], "volumes": [volume]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "shop", "name": "scanner"}, "spec": spec});
    user(lab).apply("west", &pod).await.unwrap();
    shop.create(&shop.request("in-use", &shop.point)).await;
    let refused = shop.ends("in-use", "PointIncomplete").await;
    assert!(
        text(&refused["status"]["message"]).contains("scanner"),
        "{refused:#}"
    );
    shop.clones_go().await;
    // The storage loses the snapshots, and their objects stay.
    for content in lab
        .objects("west", "VolumeSnapshotContent", "")
        .list("")
        .await
        .unwrap()
    {
        lab.storage
            .remove("west", text(&content["status"]["snapshotHandle"]));
    }
    let mut request = shop.request("back", &shop.point);
    request["spec"]["timeoutSeconds"] = json!(60);
    shop.create(&request).await;
    let removal = json!({"metadata": {"annotations": {POINT: null}}});
    super::assert_rule(
        user(lab)
            .hub("FailoverRequest")
            .patch("back", removal)
            .await,
        POINT,
    );
    shop.ends("back", "BudgetExceeded").await;
    shop.clones_go().await;
    assert_eq!(instance_uid(lab, "east", &shop.vm).await, before);
}

#[tokio::test(start_paused = true)]
async fn a_point_is_restored_without_the_primary_which_gets_it_on_its_return() {
    let shop = Shop::damaged().await;
    shop.lab.set_site("east", false).await.unwrap();
    let mut request = shop.request("back", &shop.point);
    request["spec"]["failoverType"] = json!("unplanned");
    shop.create(&request).await;
    shop.ends("back", "Completed").await;
    shop.starts_with("west", GOOD).await;
    let predates = |it: &Value| condition(it, STANDBY_PREDATES_RESTORE).is_object();
    shop.until("ProtectionRequest", "db01", predates).await;
    shop.lab.set_site("east", true).await.unwrap();
    shop.runs_with("west", GOOD).await;
    shop.until("ProtectionRequest", "db01", |it| !predates(it))
        .await;
}

#[tokio::test(start_paused = true)]
async fn the_site_finishes_an_aborted_restore_without_the_hub_and_after_a_reboot() {
    let shop = Shop::damaged().await;
    shop.half_restore().await;
    shop.patch("FailoverRequest", "back", json!({"spec": {"abort": true}}))
        .await;
    shop.ends("back", "Aborted").await;
    pass(3).await;
    shop.lab.set_site("hub", false).await.unwrap();
    let node = shop.resource("west").await["spec"]["nodeName"].take();
    for up in [false, true] {
        shop.lab.set_node("west", text(&node), up).await.unwrap();
        pass(5).await;
    }
    assert_eq!(shop.lab.guests.places("shop/db01"), Vec::<String>::new());
    shop.block_swap(false).await;
    shop.starts_with("west", GOOD).await;
    shop.restore_reaches("west", Phase::Done).await;
    shop.lab.set_site("hub", true).await.unwrap();
    shop.runs_with("west", GOOD).await;
    shop.clones_go().await;

    // A swap that has lost a clone replaces no disk, and the VM runs again.
    shop.write("west", DAMAGED).await;
    shop.create(&shop.request("lost", &shop.point)).await;
    shop.restore_reaches("west", Phase::Cloned).await;
    let restore =
        Restore::of(&serde_json::from_value(shop.resource("west").await).unwrap()).unwrap();
    let volumes = shop.lab.objects("west", "PersistentVolume", "");
    volumes.delete(&restore.clone_volumes()[1]).await.unwrap();
    shop.ends("lost", "PointIncomplete").await;
    shop.runs_with("west", DAMAGED).await;
    shop.clones_go().await;
}

#[tokio::test(start_paused = true)]
async fn the_other_site_has_a_complete_copy_during_the_swap() {
    let shop = Shop::damaged().await;
    shop.half_restore().await;
    shop.lab.set_site("west", false).await.unwrap();
    let mut request = user(&shop.lab).failover_manifest("away", "shop", "east");
    request["spec"]["failoverType"] = json!("unplanned");
    shop.create(&request).await;
    shop.ends("away", "Completed").await;
    shop.starts_with("east", DAMAGED).await;

    // Neither side's data overwrites the other's until you choose, and then all of it does.
    shop.lab.set_site("west", true).await.unwrap();
    shop.block_swap(false).await;
    shop.until("ProtectionRequest", "db01", |it| {
        condition(it, "SplitBrain")["status"] == "True"
    })
    .await;
    shop.assert_holds("west", "shop", "db01-1", GOOD).await;
    let choice = json!({"metadata": {"annotations": {annotations::RESOLVE_SPLIT_BRAIN: "east"}}});
    shop.patch("ProtectionRequest", "db01", choice).await;
    shop.restore_reaches("west", Phase::Done).await;
    shop.runs_with("east", DAMAGED).await;
}

#[tokio::test(start_paused = true)]
async fn the_restore_of_a_deleted_strict_vm_survives_crashes_of_the_manager_and_of_the_site() {
    // A webhook would refuse the deletion.
    let shop = Shop::damaged_in(with_zone(lab_of(false).await).await).await;
    shop.patch(
        "DRBDReplicationPolicy",
        "metro-default",
        json!({"spec": {"strict": true}}),
    )
    .await;
    let is_strict = |it: &Value| condition(it, "Strict")["reason"] == "Enforced";
    shop.until("ProtectionRequest", "db01", is_strict).await;
    let machines = shop.lab.objects("east", "VirtualMachine", "shop");
    machines.delete("db01").await.unwrap();
    pass(5).await;
    // A failover, then a restore in place. The simulation of ransomware has every crash point.
    for write in [8, 4] {
        for (image, cluster, moment) in [
            (images::TSR_MANAGER, "hub", CrashPoint::AfterApplied),
            (images::WORKLOAD_MANAGER, "west", CrashPoint::AfterApplied),
            (images::DRBD_NODE_AGENT, "west", CrashPoint::BeforeSent),
        ] {
            let doomed = shop
                .lab
                .processes
                .kill_at_write(image, Some(cluster), write, moment);
            assert!(!doomed.is_empty(), "{image} does not run");
        }
        shop.restore(&format!("write-{write}"), &shop.point).await;
        shop.runs_with("west", GOOD).await;
        shop.clones_go().await;
        shop.until("ProtectionRequest", "db01", is_strict).await;
        shop.write("west", DAMAGED).await;
    }
}
