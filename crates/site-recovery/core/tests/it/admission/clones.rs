//! KubeVirt's snapshots, clones and restores of a protected VM.

use farshore_common::Seen;
use farshore_site_recovery_api::meta::annotations::SNAPSHOT_WITHOUT_STATE;
use farshore_site_recovery_core::admission::snapshot::{self, Facts, Storage};
use farshore_site_recovery_core::admission::{Reason, Verdict};
use serde_json::{Value, json};

use super::world::*;

fn facts(role: &str, disk: &str, change: fn(&mut Storage)) -> Facts {
    let mut resource = resource(role, &[7000, 7001]);
    let status = json!({"role": role, "roleEpoch": 3, "diskState": disk});
    resource.status = serde_json::from_value(status).unwrap();
    let claim = |name: &str| {
        json!({
            "metadata": {"name": name, "labels": {"app": "db", "siterecovery.trilio.io/zone": "metro1"}},
            "spec": {"storageClassName": "block"}, "status": {"phase": "Bound"},
        })
    };
    let mut storage = Storage {
        claims: vec![claim("root"), claim("data")],
        classes: vec![json!({"metadata": {"name": "block"}, "provisioner": "lvm"})],
        profiles: Vec::new(),
        snapshot_classes: vec![json!({"driver": "lvm"})],
    };
    change(&mut storage);
    Facts {
        vm: Seen::Present(protected_machine()),
        resource: Seen::Present(resource),
        storage: Ok(storage),
    }
}

fn primary(change: fn(&mut Storage)) -> Facts {
    facts("Primary", "UpToDate", change)
}

fn judge(kind: &str, facts: &Facts) -> Verdict {
    let field = if kind == "Restore" {
        "target"
    } else {
        "source"
    };
    let spec = json!({field: {"kind": "VirtualMachine", "name": "db01"}});
    let new = json!({"kind": format!("VirtualMachine{kind}"), "metadata": {"namespace": "shop"}, "spec": spec});
    snapshot::judge(&create(&new), facts)
}

fn complete(facts: &Facts) -> Result<Vec<Value>, Verdict> {
    let spec = json!({"source": {"virtualMachine": protected_machine()}, "volumeBackups": [{"volumeName": "plain"}]});
    snapshot::complete(&json!({"metadata": {"name": "c"}, "spec": spec}), facts)
}

#[test]
fn a_snapshot_holds_an_ordinary_vm_on_the_backing_claims() {
    let facts = primary(|_| {});
    assert_eq!(judge("Snapshot", &facts), Verdict::default());
    assert_eq!(judge("Clone", &facts), Verdict::default());
    assert!(!judge("Restore", &facts).is_allowed());
    let patch = complete(&facts).unwrap();
    let text = json!(patch).to_string();
    for mark in ["siterecovery", "-drbd", "hostname"] {
        assert!(!text.contains(mark), "{text}");
    }
    let backups = &patch[1]["value"];
    assert_eq!(backups[0]["volumeName"], "plain");
    for (at, name) in [(1_usize, "root"), (2, "data")] {
        let claim = &backups[at]["persistentVolumeClaim"]["metadata"];
        assert_eq!(claim["name"], name);
        assert_eq!(claim["labels"], json!({"app": "db"}));
    }
}

#[test]
fn disks_that_are_stale_or_have_no_snapshot_class_are_not_copied() {
    for facts in [
        facts("Secondary", "UpToDate", |_| {}),
        facts("Primary", "Diskless", |_| {}),
        primary(|s| s.claims.truncate(1)),
        primary(|s| s.classes.clear()),
        primary(|s| s.snapshot_classes.clear()),
        primary(|s| s.snapshot_classes.push(json!({"driver": "lvm"}))),
        primary(|s| {
            s.profiles
                .push(json!({"metadata": {"name": "block"}, "status": {"snapshotClass": "gone"}}))
        }),
    ] {
        let content = complete(&facts).unwrap_err();
        for verdict in [judge("Clone", &facts), judge("Snapshot", &facts), content] {
            assert_eq!(verdict.refusal.unwrap().reason, Reason::Forbidden);
        }
    }
}

#[test]
fn a_snapshot_without_the_tpm_state_needs_a_consent() {
    let mut facts = primary(|_| {});
    let (Seen::Present(vm), Seen::Present(resource)) = (&facts.vm, &mut facts.resource) else {
        panic!("not protected")
    };
    let origin = json!({"state": {"claim": "state", "storageClass": "block"}});
    let options = json!({"volumes": {"tpm": {"origin": origin}}});
    resource.spec.options = parsed(options);
    let mut consenting = vm.clone();
    consenting["metadata"]["annotations"][SNAPSHOT_WITHOUT_STATE] = "true".into();
    for verdict in [judge("Snapshot", &facts), complete(&facts).unwrap_err()] {
        let message = verdict.refusal.unwrap().message;
        assert!(message.contains(SNAPSHOT_WITHOUT_STATE), "{message}");
    }
    facts.vm = Seen::Present(consenting);
    assert_eq!(judge("Snapshot", &facts), Verdict::default());
    assert!(complete(&facts).is_ok());
}

#[test]
fn a_failed_read_holds_up_only_the_snapshot_of_a_protected_vm() {
    let mut facts = primary(|_| {});
    facts.storage = Err("timed out".into());
    let refusal = complete(&facts).unwrap_err().refusal.unwrap();
    assert_eq!(refusal.reason, Reason::Unavailable);
    (facts.vm, facts.resource) = (Seen::Present(machine()), Seen::Absent);
    for kind in ["Snapshot", "Clone", "Restore"] {
        assert_eq!(judge(kind, &facts), Verdict::default());
    }
    assert_eq!(
        snapshot::for_clone(&json!({}), &facts),
        Err(Verdict::default())
    );
}

#[test]
fn a_snapshot_that_lacks_the_tpm_state_is_not_restored() {
    for (excluded, is_allowed) in [("cloudinit", true), ("persistent-state-for-db01", false)] {
        let found = json!({"status": {"snapshotVolumes": {"excludedVolumes": [excluded]}}});
        assert_eq!(
            snapshot::judge_restore(&Seen::Present(found)).is_allowed(),
            is_allowed
        );
    }
    let unchecked = snapshot::judge_restore(&Seen::Unknown("timed out".into()));
    assert!(unchecked.is_allowed() && unchecked.warnings.len() == 1);
}

#[test]
fn only_a_stored_clone_that_is_pending_gets_a_snapshot() {
    let clone = |uid: &str, vm: &str, status: Value| json!({"metadata": {"uid": uid}, "spec": {"source": {"name": vm}}, "status": status});
    let answer = |stored| snapshot::pending_clone(&clone("1", "db01", json!({})), stored);
    let of_another_vm = clone("1", "web01", Value::Null);
    assert_eq!(
        answer(Seen::Present(of_another_vm.clone())),
        Ok(of_another_vm)
    );
    for stored in [
        Seen::Absent,
        Seen::Present(clone("2", "db01", Value::Null)),
        Seen::Present(clone("1", "db01", json!({"phase": "Succeeded"}))),
        Seen::Present(clone("1", "db01", json!({"snapshotName": "s"}))),
    ] {
        assert_eq!(answer(stored), Err(Verdict::default()));
    }
    assert!(
        !answer(Seen::Unknown("timed out".into()))
            .unwrap_err()
            .is_allowed()
    );
}
