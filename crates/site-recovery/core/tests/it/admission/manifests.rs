//! The owner's manifest applied to a protected VM, and copies: the mutating webhook, then the validating one.

use farshore_common::Seen;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_core::admission::{
    Asked, Change, Refusal, manifest, restored_volume, virtual_machine,
};
use farshore_site_recovery_core::protection::manifest::disks;
use farshore_site_recovery_core::run_state::{self, Guest};
use farshore_site_recovery_core::vm;
use serde_json::{Value, json};

use super::machines::vm_facts;
use super::world::*;

/// What the API server stores on west, where the VM's DRBDResource has this role.
fn admit(mut asked: Asked<Value>, role: Option<&str>) -> Result<Value, Refusal> {
    let facts = vm_facts(role.map_or(Seen::Absent, |role| {
        Seen::Present(resource(role, &[7000, 7001]))
    }));
    let (verdict, patch) = manifest::admit(&asked, &facts, false);
    let (Change::Create { new } | Change::Update { new, .. }) = &mut asked.change else {
        panic!("a deletion");
    };
    for operation in &patch {
        let path = Vec::from_iter(operation["path"].as_str().unwrap().split('/').skip(1));
        match operation.get("value") {
            Some(value) => vm::set(new, &path, value.clone()),
            None => vm::remove(new, &path),
        }
    }
    let stored = new.clone();
    let refusal = verdict
        .refusal
        .or(virtual_machine::judge(&asked, &facts).refusal);
    refusal.map_or(Ok(stored), Err)
}

fn replace(stored: &Value, sent: &Value, role: &str) -> Result<Value, Refusal> {
    admit(update(stored, |vm| *vm = sent.clone()), Some(role))
}

fn held(mut vm: Value) -> Value {
    run_state::hold(&mut vm, Guest::Alive);
    vm
}

fn pod(vm: &mut Value) -> &mut Value {
    &mut vm["spec"]["template"]["spec"]
}

#[test]
fn an_unchanged_manifest_changes_nothing() {
    let (mut git, mut stored) = (machine(), protected_machine());
    git["spec"]["dataVolumeTemplates"] = json!([{"metadata": {"name": "root"}}]);
    pod(&mut git)["domain"] =
        json!({"devices": {"disks": [{"name": "root"}], "interfaces": [{"name": "lan"}]}});
    pod(&mut stored)["domain"] = json!({"firmware": {"uuid": "u"}, "devices": {
        "disks": [{"name": "root", "io": "threads"}, {"name": "data", "io": "threads"}],
        "interfaces": [{"name": "lan", "macAddress": "m"}],
    }});
    // A read-only claim, of which the VM has a copy.
    pod(&mut stored)["volumes"][1]["persistentVolumeClaim"]["claimName"] =
        json!("data-00000000-drbd");
    for (key, record) in [
        (
            annotations::DISK_IO,
            r#"{"threads":["root","data"],"added":["data"]}"#,
        ),
        (
            annotations::PINNED_IDENTITY,
            r#"{"uuid":"u","macs":{"lan":"m"}}"#,
        ),
    ] {
        vm::annotate(&mut stored, key, Some(record));
    }
    assert_eq!(replace(&stored, &git, "Primary"), Ok(stored.clone()));
    let stored = held(stored);
    for role in ["Primary", "Secondary"] {
        assert_eq!(replace(&stored, &git, role), Ok(stored.clone()), "{role}");
    }
}

#[test]
fn a_change_is_stored_on_the_primary_and_refused_on_the_standby() {
    for (field, value) in [
        ("spec.template.spec.hostname", "db"),
        ("metadata.labels.tier", "gold"),
        ("spec.runStrategy", "Manual"),
    ] {
        let (mut git, mut expected) = (machine(), protected_machine());
        for vm in [&mut git, &mut expected] {
            vm::set(vm, &Vec::from_iter(field.split('.')), json!(value));
        }
        assert_eq!(replace(&protected_machine(), &git, "Primary"), Ok(expected));
        let refusal = replace(&held(protected_machine()), &git, "Secondary").unwrap_err();
        assert_eq!(refusal.field.as_deref(), Some(field));
        assert!(refusal.message.contains("east"), "{refusal:?}");
    }
}

#[test]
fn a_change_that_protection_leaves_out_gets_a_warning() {
    let template = |size: &str| json!([{"metadata": {"name": "root"}, "spec": {"size": size}}]);
    let mut stored = protected_machine();
    let record = json!({"volumes": [], "dataVolumeTemplates": template("1Gi"), "hostname": "n0"});
    let record = record.to_string();
    vm::annotate(&mut stored, annotations::ORIGINAL_VOLUMES, Some(&record));
    let facts = vm_facts(Seen::Present(resource("Primary", &[7000, 7001])));
    let pinned = json!({"kubernetes.io/hostname": "n0"});
    for (size, selector, expected) in [
        ("1Gi", pinned.clone(), vec![]),
        ("2Gi", pinned, vec!["spec.dataVolumeTemplates"]),
        ("1Gi", json!({}), vec!["spec.template.spec.nodeSelector"]),
    ] {
        let mut git = machine();
        git["spec"]["dataVolumeTemplates"] = template(size);
        pod(&mut git)["nodeSelector"] = selector;
        let (verdict, _) = manifest::admit(&update(&stored, |vm| *vm = git), &facts, false);
        let fields = verdict.warnings.iter().filter_map(|w| w.split(':').next());
        assert_eq!(Vec::from_iter(fields), expected);
    }
}

#[test]
fn only_the_owner_starts_a_vm_during_its_first_sync() {
    let mut stored = held(machine());
    disks::mark(&mut stored, "metro1/db01", &Default::default());
    vm::annotate(&mut stored, annotations::RESTART, Some("true"));
    for (who, strategy) in [
        ("anna", "Always"),
        (
            "system:serviceaccount:kubevirt:kubevirt-apiserver",
            "Always",
        ),
        (
            "system:serviceaccount:flux-system:kustomize-controller",
            "Halted",
        ),
    ] {
        let start = update(&stored, |vm| vm["spec"]["runStrategy"] = json!("Always"));
        let stored = admit(by(who, start), Some("Primary")).unwrap();
        assert_eq!(stored["spec"]["runStrategy"], strategy, "{who}");
    }
}

#[test]
fn a_site_value_changes_only_with_its_annotation() {
    const PATH: &str = "/spec/template/spec/volumes/init/cloudInitNoCloud/userData";
    let mut stored = protected_machine();
    for west in ["a", "b"] {
        let values = json!({PATH: {"east": "", "west": west}}).to_string();
        let edit = update(&stored, |vm| {
            vm::annotate(vm, annotations::SITE_VALUES, Some(&values))
        });
        assert!(admit(edit.clone(), Some("Secondary")).is_err());
        stored = admit(edit, Some("Primary")).unwrap();
        assert_eq!(
            pod(&mut stored)["volumes"][2]["cloudInitNoCloud"]["userData"],
            west
        );
    }
    let edit = update(&stored, |vm| {
        pod(vm)["volumes"][2]["cloudInitNoCloud"]["userData"] = json!("c")
    });
    assert!(
        admit(edit, Some("Primary"))
            .unwrap_err()
            .message
            .contains(PATH)
    );
}

#[test]
fn a_manifest_gets_the_mapped_network_and_an_edit_is_taken_as_written() {
    let on = |mut vm: Value, network: &str| {
        pod(&mut vm)["networks"] = json!([{"name": "lan", "multus": {"networkName": network}}]);
        vm
    };
    let mut stored = on(protected_machine(), "x");
    let record = json!({"/spec/template/spec/networks/lan/multus/networkName": {"own": "x", "original": "a"}});
    vm::annotate(
        &mut stored,
        annotations::MAPPED_NETWORKS,
        Some(&record.to_string()),
    );
    for (sent, expected) in [
        (on(machine(), "a"), "x"),
        (on(machine(), "other"), "other"),
        (on(stored.clone(), "a"), "a"),
    ] {
        let mut new = replace(&stored, &sent, "Primary").unwrap();
        assert_eq!(
            pod(&mut new)["networks"][0]["multus"]["networkName"],
            expected
        );
    }
}

#[test]
fn a_copy_loses_the_marks_and_the_pin_and_keeps_its_volumes() {
    let mut exported = held(protected_machine());
    let mut copy = admit(create(&exported), None).unwrap();
    assert_eq!(
        copy["metadata"],
        json!({"name": "db01", "namespace": "shop"})
    );
    let volumes = pod(&mut exported)["volumes"].clone();
    assert_eq!(*pod(&mut copy), json!({"volumes": volumes}));
    let again = update(&copy, |vm| *vm = exported.clone());
    assert_eq!(admit(again, None), Ok(copy));
    let recreated = admit(create(&exported), Some("Secondary"));
    assert_eq!(recreated, Ok(exported));
}

#[test]
fn the_copy_of_a_read_only_claim_stays_read_only() {
    let plain = resource("Primary", &[7000, 7001]);
    let mut copied = plain.clone();
    let options = json!({"volumes": {"data": {"origin": {"readOnly": {"claim": "iso"}}}}});
    copied.spec.options = parsed(options);
    let with = |claim: &str, read_only: bool, mut disk: Value| {
        let mut vm = protected_machine();
        disk["name"] = json!("data");
        pod(&mut vm)["domain"] = json!({"devices": {"disks": [disk]}});
        pod(&mut vm)["volumes"][1]["persistentVolumeClaim"] =
            json!({"claimName": claim, "readOnly": read_only});
        vm
    };
    // Before its disks are swapped, and after.
    for claim in ["iso", "data-drbd"] {
        for old in [
            with(claim, true, json!({"disk": {}})),
            with(claim, false, json!({"disk": {"readonly": true}})),
            with(claim, false, json!({"cdrom": {}})),
        ] {
            for (resource, disk, is_allowed) in [
                (&copied, json!({"disk": {}}), false),
                (&copied, json!({"cdrom": {"readonly": false}}), false),
                (&copied, json!({"cdrom": {"bus": "scsi"}}), true),
                (&plain, json!({"disk": {}}), true),
            ] {
                let edit = update(&old, |vm| *vm = with(claim, false, disk.clone()));
                let facts = vm_facts(Seen::Present(resource.clone()));
                let verdict = virtual_machine::judge(&edit, &facts);
                assert_eq!(verdict.is_allowed(), is_allowed, "{disk} on {old}");
            }
        }
    }
}

#[test]
fn a_vm_that_velero_restores_gets_its_backing_claims() {
    let mut backed_up = protected_machine();
    vm::label(&mut backed_up, "velero.io/restore-name", Some("copy"));
    let mut restored = admit(create(&backed_up), None).unwrap();
    let claims = [0, 1]
        .map(|n| pod(&mut restored)["volumes"][n]["persistentVolumeClaim"]["claimName"].clone());
    assert_eq!(claims, ["root", "data"]);
    assert!(disks::is_restored(&restored));
}

#[test]
fn a_restored_frontend_leads_to_no_drbd_device_and_holds_no_state() {
    let admit = |spec: Value| {
        let labels = json!({"velero.io/restore-name": "copy", "siterecovery.trilio.io/zone": "metro1", "persistent-state-for": "db01"});
        let asked = create(&json!({"metadata": {"labels": labels}, "spec": spec}));
        let patch = restored_volume::admit(&asked, &vm_facts(Seen::Absent).ours);
        assert_eq!(patch[0]["value"], json!({"velero.io/restore-name": "copy"}));
        patch[1]["value"].to_string()
    };
    let class = "site-recovery-drbd";
    assert!(
        !admit(json!({"storageClassName": class, "volumeName": "production"}))
            .contains("production")
    );
    assert!(
        !admit(json!({"storageClassName": class, "local": {"path": "/dev/drbd7"}}))
            .contains("/dev/drbd")
    );
}
