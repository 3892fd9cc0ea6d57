//! Restores and invariant 17: the checker reports a forged run that violates each rule, and accepts its correct twin.

use farshore_site_recovery_sim::checker::Mark::{self, Damaged, Good};
use farshore_site_recovery_sim::checker::Restoring;
use serde_json::json;

use crate::checker::{Fixture, VM};
use crate::production::in_shop;

const DISK: &str = "shop0-0";

/// Gives the VM's claim on a site a volume with this mark.
fn put_disk(fixture: &mut Fixture, site: &str, mark: Option<Mark>) {
    let volume = fixture.storage.create(site, "pv", 8 << 20);
    volume.write(
        Mark::BLOCK,
        mark.map(|it| it.bytes(DISK)).unwrap_or_default().into(),
    );
    fixture.put(
        site,
        json!({ "kind": "PersistentVolume", "metadata": { "name": "pv" } }),
    );
    fixture.put(
        site,
        in_shop("PersistentVolumeClaim", DISK, json!({ "volumeName": "pv" })),
    );
}

fn restoring(keeps_undo_point: bool) -> Fixture {
    let mut fixture = Fixture::new();
    for site in ["east", "west"] {
        put_disk(&mut fixture, site, Some(Damaged));
    }
    fixture.checker.restoring(Some(Restoring {
        group: "shop".into(),
        site: "west".into(),
        vms: [VM.into()].into(),
        keeps_undo_point,
        namespace_deleted: false,
    }));
    fixture
}

#[tokio::test(start_paused = true)]
async fn a_vm_runs_on_one_state_and_never_returns_to_the_damage() {
    for (then, violated) in [
        (Some(Good), vec![]),
        (None, vec!["no-mix"]),
        (Some(Damaged), vec!["restored-data"]),
    ] {
        let mut fixture = restoring(true);
        fixture.power_on("west", VM, vec![]);
        put_disk(&mut fixture, "west", Some(Good));
        put_disk(&mut fixture, "west", then);
        assert_eq!(fixture.violated(), violated);
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_copy_goes_only_if_the_undo_point_is_waived_and_the_point_is_there() {
    for (keeps, left, is_allowed) in [
        (false, Some(Good), true),
        (true, Some(Good), false),
        (false, None, false),
    ] {
        let mut fixture = restoring(keeps);
        put_disk(&mut fixture, "west", left);
        put_disk(&mut fixture, "east", None);
        assert_eq!(
            fixture.violated(),
            (!is_allowed).then_some("one-complete-copy").as_slice()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn replicas_that_differ_are_not_reported_in_sync() {
    for (peer, violated) in [
        ("Inconsistent", vec![]),
        ("UpToDate", vec!["in-sync-is-equal"]),
    ] {
        let mut fixture = restoring(true);
        put_disk(&mut fixture, "west", Some(Good));
        let mut resource = in_shop(
            "DRBDResource",
            "shop0",
            json!({ "vmRef": { "name": "shop0" } }),
        );
        resource["status"] = json!({ "volumes": [{ "diskState": "UpToDate", "peerDiskState": peer, "replicationState": "Established" }] });
        fixture.put("west", resource);
        fixture.checker.at_rest();
        assert_eq!(fixture.violated(), violated);
    }
}
