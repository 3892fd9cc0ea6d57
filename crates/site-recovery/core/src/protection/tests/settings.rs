//! Settings of the VM, its request and its policy that protection changes, refuses or reports.

use farshore_common::{Seen, conditions};
use farshore_site_recovery_api::drbd::Protocol;
use serde_json::{Value, json};

use super::world::{EAST, WEST, World, claim, observed};
use crate::protection::manifest::{disks, volumes};
use crate::protection::pair::backing;
use crate::protection::{Revision, decide, policy};

fn machine<'a>(world: &'a mut World, cluster: &str) -> &'a mut Value {
    let Seen::Present(vm) = &mut world.side(cluster).vm else {
        panic!("no VM")
    };
    vm
}

fn devices<'a>(world: &'a mut World, cluster: &str) -> &'a mut Value {
    &mut machine(world, cluster)["spec"]["template"]["spec"]["domain"]["devices"]
}

fn prefer(world: &mut World, devices: &Value) {
    machine(world, EAST)["spec"]["preference"] = json!({"name": "p"});
    let revision = Revision {
        name: "p".into(),
        digest: "1".into(),
        spec: json!({"devices": devices}),
    };
    let revisions = &mut world.side(EAST).revisions;
    revisions.insert("preference".into(), Seen::Present(revision));
}

fn put_claim(world: &mut World, claim: Value) {
    let name = claim["metadata"]["name"].as_str().unwrap().to_owned();
    let claim = Seen::Present(serde_json::from_value(claim).unwrap());
    world.side(EAST).pvcs.insert(name, claim);
}

#[test]
fn strict_disks_get_io_threads_on_both_sites_and_the_owner_gets_the_spec_back() {
    let io = |name: &str, io: &str| json!({"name": name, "io": io});
    let init = json!({"name": "init"});
    for (own, strict) in [
        (
            json!({}),
            json!([init, io("root", "threads"), io("data", "threads")]),
        ),
        (
            json!({"disks": [io("data", "native"), {"name": "root"}]}),
            json!([io("data", "native"), io("root", "threads")]),
        ),
        (
            json!({"disks": [io("data", "threads")]}),
            json!([io("data", "threads"), init, io("root", "threads")]),
        ),
    ] {
        let mut world = World::new(observed());
        world.seen.policies[0].spec.strict = true;
        *devices(&mut world, EAST) = own.clone();
        let volumes = &mut machine(&mut world, EAST)["spec"]["template"]["spec"]["volumes"];
        volumes.as_array_mut().unwrap().rotate_right(1);
        let before = machine(&mut world, EAST)["spec"].clone();
        world.settle();
        for cluster in [EAST, WEST] {
            assert_eq!(devices(&mut world, cluster)["disks"], strict);
            let mut restored = machine(&mut world, cluster).clone();
            disks::restore(&mut restored);
            assert_eq!(
                restored["spec"]["template"]["spec"]["domain"]["devices"],
                own
            );
        }
        world.delete();
        world.settle();
        assert_eq!(machine(&mut world, EAST)["spec"], before);
    }
}

#[test]
fn a_memory_dump_gets_no_disk() {
    let mut world = World::new(observed());
    world.settle();
    let dump = json!({"name": "dump", "memoryDump": {"claimName": "dump"}});
    let all = &mut machine(&mut world, EAST)["spec"]["template"]["spec"]["volumes"];
    all.as_array_mut().unwrap().insert(0, dump);
    world.seen.policies[0].spec.strict = true;
    world.settle();
    assert_eq!(devices(&mut world, EAST)["disks"][0]["name"], "root");
}

#[test]
fn io_threads_go_with_strict_mode_and_yield_to_a_preference() {
    let changes: [fn(&mut World); 2] = [
        |world| world.seen.policies[0].spec.strict = false,
        |world| prefer(world, &json!({"preferredDiskIO": "native"})),
    ];
    for change in changes {
        let mut world = World::new(observed());
        world.seen.policies[0].spec.strict = true;
        world.settle();
        assert_eq!(devices(&mut world, WEST)["disks"][0]["io"], "threads");
        change(&mut world);
        world.settle();
        for cluster in [EAST, WEST] {
            assert_eq!(*devices(&mut world, cluster), json!({}));
        }
    }
}

#[test]
fn match_volume_is_refused_on_a_filesystem_claim() {
    let (matching, none) = (json!({"matchVolume": {}}), Value::Null);
    let custom = json!({"custom": {"logical": 4096, "physical": 4096}});
    let off = json!({"matchVolume": {"enabled": false}});
    for (mode, own, preferred, reason) in [
        ("Filesystem", &matching, &none, "UnsupportedVolumeType"),
        ("Filesystem", &none, &matching, "UnsupportedVolumeType"),
        ("Filesystem", &custom, &matching, "Valid"),
        ("Filesystem", &off, &none, "Valid"),
        ("Block", &matching, &none, "Valid"),
    ] {
        let mut world = World::new(observed());
        put_claim(&mut world, claim("db01-root", mode));
        *devices(&mut world, EAST) = json!({"disks": [{"name": "root", "blockSize": own}]});
        prefer(&mut world, &json!({"preferredDiskBlockSize": preferred}));
        assert_eq!(validated(&mut world), reason, "{mode} {own}");
    }
}

fn validated(world: &mut World) -> String {
    for _ in 0..3 {
        world.reconcile();
    }
    world.says("Validated").unwrap().1
}

#[test]
fn changed_block_tracking_must_fit_the_state_volume() {
    for (state, size, reason, volumes) in [
        ("Enabled", "200Gi", "ChangedBlockTracking", 0),
        ("PendingRestart", "20Gi", "Valid", 3),
        ("Disabled", "200Gi", "Valid", 2),
    ] {
        let mut world = World::new(observed());
        let mut data = claim("db01-data", "Block");
        data["status"]["capacity"]["storage"] = json!(size);
        put_claim(&mut world, data);
        machine(&mut world, EAST)["status"] = json!({"changedBlockTracking": {"state": state}});
        assert_eq!(validated(&mut world), reason);
        assert_eq!(world.seen.request.volumes().len(), volumes);
    }
}

#[test]
fn tracking_that_is_turned_on_later_is_reported_while_it_may_not_fit() {
    let mut world = World::new(observed());
    world.settle();
    let pvc = volumes::state_backing("db01");
    let all = &mut world.seen.request.status.as_mut().unwrap().volumes;
    all[1].size_bytes = 200 << 30;
    all.push(volumes::protected(
        volumes::STATE,
        &pvc,
        backing::STATE_BYTES,
        0,
    ));
    for (state, reason) in [
        ("Enabled", Some("ChangedBlockTracking")),
        ("Disabled", None),
    ] {
        machine(&mut world, EAST)["status"] = json!({"changedBlockTracking": {"state": state}});
        world.seen.request.status = Some(decide(&world.seen, world.now).status);
        let found = world.says("StateTooSmall").map(|it| it.1);
        assert_eq!(found.as_deref(), reason);
    }
}

#[test]
fn each_site_gets_its_own_class_for_metadata_and_state() {
    let mut world = World::new(observed());
    *devices(&mut world, EAST) = json!({"tpm": {"persistent": true}});
    validated(&mut world);
    world.reconcile();
    assert!(world.resource(EAST).is_some());
    world.seen.policies[0].spec.metadata_storage_classes = [(EAST.into(), "plain".into())].into();
    world.reconcile();
    let east = world.resource(EAST).unwrap();
    assert_eq!(east.spec.options.metadata_class.as_deref(), Some("plain"));
    assert_eq!(east.spec.volumes[0].storage_class, "lab-block");
    assert_eq!(east.spec.volumes[2].storage_class, "plain");

    let mut state = claim(&east.spec.volumes[2].pvc_name, "Block");
    state["spec"]["storageClassName"] = json!("plain");
    put_claim(&mut world, state);
    for _ in 0..3 {
        world.agent(EAST);
        world.reconcile();
    }
    let west = world.resource(WEST).unwrap();
    assert_eq!(west.spec.options.metadata_class, None);
    assert_eq!(west.spec.volumes[2].storage_class, "lab-block");
}

#[test]
fn stored_fields_without_effect_are_reported() {
    for (protocol, rpo) in [(Protocol::C, 0), (Protocol::A, 30)] {
        let mut world = World::new(observed());
        let spec = &mut world.seen.request.spec;
        (spec.replication_protocol, spec.rpo) = (protocol, rpo);
        world.seen.policies[0].spec.protocol = protocol;
        world.reconcile();
        assert_eq!(world.says("FieldsIgnored").is_some(), rpo > 0);
        let all = policy::statuses(&world.seen.policies, 1, "metro1", world.now);
        let of_policy = &all["metro1-default"].conditions;
        assert_eq!(conditions::is_true(of_policy, "FieldsIgnored"), rpo > 0);
    }
}

#[test]
fn a_split_brain_ends_strict_mode_on_a_standby_that_has_it_alone() {
    for primary_is_strict in [true, false] {
        let mut world = World::new(observed());
        world.seen.policies[0].spec.strict = true;
        world.settle();
        let Seen::Present(primary) = &mut world.side(EAST).resource else {
            panic!("no DRBDResource")
        };
        primary.status.as_mut().unwrap().split_brain = Some(true);
        if !primary_is_strict {
            primary.spec.options.strict = false;
        }
        world.reconcile();
        let standby = world.side(WEST).resource.present().unwrap();
        assert_eq!(standby.spec.options.strict, primary_is_strict);
    }
}
