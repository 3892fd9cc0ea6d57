use std::sync::Arc;

use farshore_common::Seen;
use farshore_common::converge::{Outcome, Write};
use farshore_common::points::{Point, PointReason};
use farshore_site_recovery_api::failover_request::plan::Line;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::restore_request::{
    ACCEPT_COPIES, CopyTarget, RESTORED_BY, RestorePhase, RestoreRequestStatus, StateRestore,
    reasons, refusal,
};
use farshore_site_recovery_api::{DRBDResource, VmRef};
use jiff::Timestamp;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::hub::Repair;
use super::{Observed, OnSite, VmSeen, advance, gate, leftovers, orphans, preview, start};
use crate::activity::Lock;
use crate::failover::restored::ACCEPTED_AS;
use crate::points::contents::Contents;
use crate::points::record::{Record, State, id};
use crate::points::restorable::Site;
use crate::{needs, vm};

const MAC: &str = "02:00:00:00:00:0a";

fn typed<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

fn db() -> VmRef {
    VmRef::new("shop", "db")
}

/// A former primary, whose disk was a DataVolume.
fn record() -> Value {
    let originals = json!({"volumes": [{"name": "root", "dataVolume": {"name": "root"}}], "dataVolumeTemplates": [{"metadata": {"name": "root"}}]});
    let manifest = json!({
        "metadata": {"namespace": "shop", "name": "db", "uid": "old", "labels": {"app": "db"}, "annotations": {
            annotations::PROTECTED_BY: "metro/db", annotations::RUN_STRATEGY: "runStrategy:Manual",
            annotations::ORIGINAL_VOLUMES: originals.to_string(),
            annotations::PINNED_IDENTITY: json!({"uuid": "u-1", "macs": {"lan": MAC}}).to_string(),
        }},
        "spec": {"runStrategy": "Halted", "template": {"metadata": {"labels": {"app": "db"}}, "spec": {
            "hostname": "db", "nodeSelector": {"kubernetes.io/hostname": "w1"},
            "domain": {"firmware": {"uuid": "u-1"}, "devices": {"interfaces": [{"name": "lan", "macAddress": MAC}]}},
            "networks": [{"name": "lan", "pod": {}}],
            "volumes": [
                {"name": "root", "persistentVolumeClaim": {"claimName": "root-drbd"}},
                {"name": "keys", "secret": {"secretName": "keys"}},
                {"name": "late", "persistentVolumeClaim": {"claimName": "unreplicated"}},
            ],
        }}},
    });
    let volume = |name: &str, bytes: i64| json!({"index": 0, "name": name, "pvcName": name, "storageClass": "fast", "sizeBytes": bytes, "volumeMode": "Block", "port": 7000});
    let claim = json!({
        "metadata": {"labels": {"app": "db"}, "annotations": {"cdi.kubevirt.io/storage.import.endpoint": "image"}, "ownerReferences": [{"kind": "DataVolume"}]},
        "spec": {"dataSourceRef": {"kind": "VolumeImportSource"}},
    });
    json!({"vm": db(), "manifest": manifest, "request": "db", "disks": [
        {"volume": volume("root", 1 << 40), "options": {}, "snapshot": "", "claim": claim},
        {"volume": volume("persistent-state", 1), "options": {"origin": {"state": {"claim": "tpm", "storageClass": "fast"}}}, "snapshot": ""},
    ]})
}

/// The VM is gone on both sites and on the hub.
fn gone() -> Observed {
    let node = json!({"metadata": {"name": "w1"}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    let mut found = VmSeen::new(Ok(OnSite::default()), Ok(OnSite::default()));
    found.recorded.insert("Secret shop/keys".into());
    Observed {
        request: typed(json!({
            "metadata": {"namespace": "dr-metro", "name": "back", "uid": "r-1"},
            "spec": {"protectionGroupRef": {"name": "shop"}, "point": "p", "targetCluster": "west"},
        })),
        identity: "zone".into(),
        peer: Some("east".into()),
        point: Seen::Present(Contents {
            config_map: json!({}),
            vms: [(db(), typed(record()))].into(),
            damaged: [].into(),
            site: Site {
                nodes: vec![Arc::new(typed(node))],
                classes: ["fast".into()].into(),
            },
            claims: [].into(),
        }),
        vms: [(db(), found)].into(),
        undone: [].into(),
        classes: Vec::new(),
        others: Vec::new(),
        requests: Vec::new(),
        groups: Vec::new(),
        locks: Vec::new(),
    }
}

impl Observed {
    fn db(&mut self) -> &mut VmSeen {
        self.vms.get_mut(&db()).unwrap()
    }

    fn west(&mut self) -> &mut OnSite {
        self.db().here.as_mut().unwrap()
    }

    fn east(&mut self) -> &mut OnSite {
        self.db().there.as_mut().unwrap()
    }

    fn lose_east(&mut self, is_confirmed: bool) {
        self.db().there = Err("timed out".into());
        self.request.spec.unplanned = is_confirmed;
    }

    fn copy_as(&mut self, namespace: &str, name: &str) {
        self.request.spec.copy = Some(CopyTarget::new(name, Some(namespace)));
    }

    fn with_group(mut self, members: &[(&str, &str)]) -> Self {
        for (name, source) in members {
            self.requests.push(Arc::new(typed(json!({"metadata": {"name": name}, "spec": {"vmNamespace": "shop", "vmName": name, "sourceCluster": source}}))));
        }
        let members = Vec::from_iter(
            members
                .iter()
                .map(|(name, _)| json!({"protectionRequestRef": name})),
        );
        self.groups.push(typed(
            json!({"metadata": {"name": "shop"}, "spec": {"members": members}}),
        ));
        self
    }

    fn checked(&self) -> RestoreRequestStatus {
        gate(self, at(0)).unwrap()
    }

    fn in_phase(mut self, phase: RestorePhase) -> Self {
        let status = self.checked();
        self.request.status.insert(status).phase = Some(phase);
        self
    }
}

#[test]
fn a_request_and_its_dry_run_are_refused_for_the_same_reason() {
    type Case = (fn(&mut Observed), &'static str);
    let cases: [Case; 16] = [
        (|_| {}, "Cloning"),
        (|it| it.peer = None, reasons::INVALID),
        (|it| it.point = Seen::Absent, reasons::POINT_NOT_FOUND),
        (
            |it| it.request.spec.vms = vec![VmRef::new("shop", "other")],
            "PointIncomplete",
        ),
        (|it| it.west().is_terminating = true, "Pending"),
        (|it| it.east().has_instance = true, "Pending"),
        (|it| it.locks = vec![Lock::named("move")], "Pending"),
        (
            |it| it.east().machine = Some(json!({})),
            reasons::NAME_TAKEN,
        ),
        (
            |it| it.west().claims = [("root".into(), false)].into(),
            reasons::NAME_TAKEN,
        ),
        (|it| it.lose_east(false), reasons::CLUSTER_UNREACHABLE),
        (|it| it.lose_east(true), "Cloning"),
        (|it| it.db().recorded.clear(), reasons::DEPENDENCIES_MISSING),
        (
            |it| it.db().refusal = Some("quota".into()),
            reasons::TARGET_REFUSES,
        ),
        (|it| it.copy_as("shop", "db"), reasons::INVALID),
        (|it| it.copy_as("shop", "Old/1"), reasons::INVALID),
        (
            |it| it.copy_as("site-recovery-points", "db"),
            reasons::INVALID,
        ),
    ];
    for (change, expected) in cases {
        let mut seen = gone();
        change(&mut seen);
        let status = seen.checked();
        assert_eq!(
            status
                .reason
                .as_deref()
                .unwrap_or(status.phase.unwrap().as_str()),
            expected,
            "{status:?}"
        );
        assert_eq!(refusal(&preview(&seen)), status.reason.as_deref());
    }
}

#[test]
fn a_copy_enters_only_its_own_namespace_a_new_one_or_one_that_consents() {
    for (namespace, label, is_accepted) in [
        ("shop", Some(("team", "shop")), true),
        ("rescue", None, true),
        ("rescue", Some((RESTORED_BY, "r-1")), true),
        ("payroll", Some((ACCEPT_COPIES, "true")), true),
        ("payroll", Some((ACCEPT_COPIES, "false")), false),
        ("payroll", Some((RESTORED_BY, "r-0")), false),
        ("velero", Some(("team", "backup")), false),
    ] {
        let copy = || {
            let mut seen = gone();
            seen.copy_as(namespace, "old");
            seen.db()
                .recorded
                .insert(format!("Secret {namespace}/keys"));
            seen
        };
        // The namespace may also appear while the disks are cloned.
        for mut seen in [copy(), copy().in_phase(RestorePhase::Restoring)] {
            if let Some((key, value)) = label {
                seen.west().has_namespace = true;
                seen.west().namespace_labels = [(key.into(), value.into())].into();
            }
            let reason = gate(&seen, at(0)).and_then(|status| status.reason);
            let expected = (!is_accepted).then_some(reasons::NAME_TAKEN);
            assert_eq!(reason.as_deref(), expected, "{namespace} {label:?}");
        }
    }
}

#[test]
fn a_vm_that_appears_during_the_cloning_ends_the_restore() {
    let mut seen = gone().in_phase(RestorePhase::Restoring);
    assert_eq!(gate(&seen, at(0)), None);
    seen.west().machine = Some(json!({}));
    assert_eq!(seen.checked().reason.unwrap(), reasons::NAME_TAKEN);
}

#[test]
fn a_request_from_a_backup_does_not_run_again() {
    let mut seen = gone();
    seen.request.metadata.annotations = Some([(ACCEPTED_AS.into(), "back/r-0".into())].into());
    assert_eq!(
        seen.checked().reason.unwrap(),
        reasons::RESTORED_FROM_BACKUP
    );
}

#[test]
fn the_vm_keeps_its_identity_and_nothing_imports_over_its_disk() {
    let seen = gone();
    let manifests = seen.manifests(&db()).unwrap();
    let (machine, (_, claim)) = (manifests.machine(), manifests.claims(None).remove(0));
    let spec = &machine["spec"]["template"]["spec"];
    assert_eq!(
        spec["domain"],
        record()["manifest"]["spec"]["template"]["spec"]["domain"]
    );
    assert_eq!(
        spec["volumes"][0]["persistentVolumeClaim"]["claimName"],
        "root"
    );
    assert_eq!(
        vm::annotation(&machine, annotations::RUN_STRATEGY),
        Some("runStrategy:Manual")
    );
    assert_eq!(
        claim["metadata"]["annotations"],
        json!({"cdi.kubevirt.io/storage.populatedFor": "root"})
    );
    for part in [
        "ataVolume",
        "dataSource",
        "protected-by",
        "nodeSelector",
        "unreplicated",
    ] {
        assert!(
            !format!("{machine}{claim}").contains(part),
            "{part} in {machine}{claim}"
        );
    }
    assert!(seen.checked().warnings[0].contains("lacks volume late"));
}

#[test]
fn a_copy_shares_no_claim_address_or_service_with_production() {
    let mut seen = gone();
    seen.copy_as("shop", "old");
    let copy = seen.manifests(&db()).unwrap().machine();
    for selector in [json!({"app": "db"}), json!({"vm.kubevirt.io/name": "db"})] {
        let service = json!({"spec": {"selector": selector}});
        assert!(
            needs::selects(&service, &record()["manifest"]) && !needs::selects(&service, &copy)
        );
    }
    for part in [MAC, "u-1", "root-drbd", "unreplicated"] {
        assert!(!copy.to_string().contains(part), "{part} in {copy}");
    }
    assert_eq!(
        Vec::from_iter(seen.checked().vms[0].volumes.keys()),
        ["old-root"]
    );
    assert!(Repair::due(&seen.in_phase(RestorePhase::Restoring)).is_none());
}

#[test]
fn a_copy_is_isolated_in_both_directions_or_refused() {
    let mut seen = gone();
    seen.copy_as("shop", "old");
    let manifests = seen.manifests(&db()).unwrap();
    let own = manifests.policy();
    assert_eq!(own["spec"]["policyTypes"], json!(["Ingress", "Egress"]));
    let peer = &own["spec"]["ingress"][0]["from"][0]["podSelector"];
    assert_eq!(peer["matchLabels"], json!({"kubevirt.io": "virt-api"}));
    let opens = |spec: Value| manifests.is_opened_by(&json!({"spec": spec}));
    assert!(opens(json!({"podSelector": {}, "ingress": [{}]})));
    assert!(!opens(
        json!({"podSelector": {}, "policyTypes": ["Ingress"]})
    ));
    assert!(!opens(
        json!({"podSelector": {"matchLabels": {"app": "db"}}, "ingress": [{}]})
    ));
    assert!(opens(json!({"endpointSelector": {}, "egress": [{}]})));
    assert!(opens(json!({"selector": "all()", "ingress": [{}]})));
    assert!(!manifests.is_opened_by(&own));

    seen.db().opening_policies = vec!["same-namespace".into()];
    assert_eq!(
        seen.checked().reason.as_deref(),
        Some(reasons::NOT_ISOLATED)
    );
}

#[test]
fn the_tpm_state_is_lost_only_with_consent() {
    let mut seen = gone();
    assert_eq!(seen.checked().vms[0].state, Some(StateRestore::Claim));
    seen.classes = vec![typed(
        json!({"metadata": {"name": "fast"}, "provisioner": "x", "parameters": {"fsType": "xfs"}}),
    )];
    assert_eq!(seen.checked().vms[0].state, Some(StateRestore::Replica));
    seen.lose_east(true);
    assert_eq!(
        seen.checked().reason.unwrap(),
        reasons::STATE_NOT_RESTORABLE
    );
    seen.request.spec.allow_new_state = true;
    assert_eq!(seen.checked().vms[0].state, Some(StateRestore::New));
}

#[test]
fn no_group_is_left_with_members_on_both_sites() {
    let describe = |write: &Write| {
        let (Write::Create(_, it)
        | Write::Patch(_, it)
        | Write::PatchStatus(_, it)
        | Write::Delete(_, it)) = write;
        let members = farshore_common::object::items(&it["spec"]["members"])
            .map(|it| &it["protectionRequestRef"]);
        let values = Vec::from_iter(
            members
                .chain([&it["spec"]["sourceCluster"]])
                .filter_map(Value::as_str),
        );
        format!("{}={}", farshore_common::object::name(it), values.join("+"))
    };
    for (seen, expected) in [
        (gone(), "db=west shop=db"),
        (gone().with_group(&[("db", "east")]), "db=west"),
        (gone().with_group(&[("web", "west")]), "db=west shop=web+db"),
        (
            gone().with_group(&[("db", "east"), ("web", "east")]),
            "shop=web db=west shop-restored=db",
        ),
    ] {
        let writes = Repair::new(&seen, &[db()]).writes();
        assert_eq!(
            Vec::from_iter(writes.iter().map(describe)).join(" "),
            expected
        );
    }
}

#[test]
fn a_vm_waits_briefly_for_its_protection_and_never_starts_beside_another() {
    type Case = (fn(&mut Observed), [bool; 2]);
    let cases: [Case; 5] = [
        (|_| {}, [false, true]),
        (|it| it.lose_east(true), [true, true]),
        (|it| it.lose_east(false), [false, false]),
        (|it| it.east().has_instance = true, [false, false]),
        (|it| it.west().is_mirrored = true, [false, false]),
    ];
    for (change, expected) in cases {
        let mut seen = gone()
            .with_group(&[("db", "west")])
            .in_phase(RestorePhase::Starting);
        change(&mut seen);
        let (entry, machine) = (
            super::due(&seen.request)[0],
            seen.manifests(&db()).unwrap().machine(),
        );
        assert_eq!(
            [0, 120].map(|second| start::obstacle(&seen, entry, &machine, at(second)).is_none()),
            expected
        );
    }
}

#[test]
fn only_the_default_timeout_grows_with_the_clones() {
    for (chosen, hours, expected) in [
        (None, 5, RestorePhase::Cloning),
        (None, 13, RestorePhase::Failed),
        (Some(3600), 1, RestorePhase::Failed),
    ] {
        let mut seen = gone().in_phase(RestorePhase::Cloning);
        seen.request.spec.timeout_seconds = chosen;
        for second in [0, hours * 3600] {
            seen.request.status = Some(advance(
                &seen,
                vec![Outcome::Waiting("not bound".into())],
                &[],
                at(second),
            ));
        }
        assert_eq!(super::phase(&seen.request), expected);
    }
}

/// A replica of the disk `root`. One that is not complete has never been in sync.
fn replica(is_complete: bool, connection: &str) -> Option<DRBDResource> {
    let disk = if is_complete {
        "UpToDate"
    } else {
        "Inconsistent"
    };
    let synced = json!({"type": "UpToDate", "status": "True", "reason": "UpToDate", "message": "", "lastTransitionTime": at(0)});
    Some(typed(json!({
        "metadata": {"namespace": "shop", "name": "replica", "uid": "d-1"},
        "spec": {
            "vmRef": {"name": "db"}, "zone": "metro", "cluster": "west", "peerCluster": "east", "role": "Secondary", "roleEpoch": 1,
            "protocol": "C", "volumes": [record()["disks"][0]["volume"]],
        },
        "status": {"diskState": disk, "connectionState": connection, "conditions": Vec::from_iter(is_complete.then_some(synced))},
    })))
}

/// The primary on east is gone. West has a standby on a claim that is newer than the point.
fn recreated_standby() -> Observed {
    let mut seen = gone().with_group(&[("db", "east")]);
    seen.request.spec.vms = vec![db()];
    (seen.west().machine, seen.west().replica) = (
        Some(record()["manifest"].clone()),
        replica(true, "Connecting"),
    );
    seen.west().claims = [("root".into(), false)].into();
    if let Seen::Present(point) = &mut seen.point {
        let data = json!({"source": {"volume": {"claim": "c"}}, "volume": "pv", "bytes": 1, "location": {"storageClass": "fast"}, "takenAt": at(30)});
        point.vms.get_mut(&db()).unwrap().disks[0].data = Some(typed(data));
    }
    seen.claim_since(60);
    seen
}

impl Observed {
    fn claim_since(&mut self, second: i64) {
        if let Seen::Present(point) = &mut self.point {
            let claim = typed(json!({"creationTimestamp": at(second)}));
            point.claims = [("shop/root".into(), vec![Seen::Present(claim)])].into();
        }
    }
}

#[test]
fn the_refusal_for_a_replica_names_the_site_that_is_unreachable() {
    let mut seen = recreated_standby();
    seen.lose_east(true);
    let message = seen.checked().message.unwrap();
    assert!(
        message.contains("east") && message.contains("timed out"),
        "{message}"
    );
}

#[test]
fn a_replica_leads_to_a_failover_request_only_where_that_works() {
    type Case = (fn(&mut Observed), &'static str);
    let cases: [Case; 9] = [
        (|_| {}, "Cloning"),
        (|it| it.claim_since(0), reasons::STILL_REPLICATED),
        (
            |it| {
                it.claim_since(0);
                it.west().machine = None
            },
            "Cloning",
        ),
        (
            |it| {
                it.claim_since(0);
                it.west().replica = replica(false, "Connecting")
            },
            "Cloning",
        ),
        (
            |it| {
                it.claim_since(0);
                it.groups[0].spec.members.clear()
            },
            reasons::INVALID,
        ),
        (
            |it| it.east().machine = Some(json!({})),
            reasons::STILL_REPLICATED,
        ),
        (|it| it.lose_east(true), reasons::STILL_REPLICATED),
        (
            |it| it.west().has_instance = true,
            reasons::STILL_REPLICATED,
        ),
        (
            |it| _ = it.west().claims.insert("tpm".into(), false),
            reasons::NAME_TAKEN,
        ),
    ];
    for (index, (change, expected)) in cases.into_iter().enumerate() {
        let mut seen = recreated_standby();
        change(&mut seen);
        let status = seen.checked();
        let found = status
            .reason
            .as_deref()
            .unwrap_or(status.phase.unwrap().as_str());
        assert_eq!(found, expected, "case {index}: {status:?}");
    }
}

#[test]
fn a_leftover_replica_becomes_the_undo_point_unless_it_is_empty_or_that_is_skipped() {
    for (is_complete, skips, is_kept, is_at_risk) in [
        (true, false, true, false),
        (true, true, false, true),
        (false, false, false, false),
    ] {
        let mut seen = recreated_standby();
        seen.west().replica = replica(is_complete, "Connecting");
        seen.request.spec.skip_undo_point = skips;
        let is_risk = |line: &String| Line::from(line) == Line::Risk;
        assert_eq!(preview(&seen).iter().any(is_risk), is_at_risk);
        let mut seen = seen.in_phase(RestorePhase::Restoring);
        let [Write::Patch(_, order), Write::Delete(kind, _)] =
            &leftovers::removal(&seen, at(0))[..]
        else {
            panic!("the replica is not retired");
        };
        assert_eq!(kind.kind, "DRBDResource");
        assert_eq!(
            order["spec"]["retirement"]["undoPoint"].is_string(),
            is_kept
        );

        seen.west().replica = None;
        assert!(
            matches!(&leftovers::removal(&seen, at(0))[..], [Write::Delete(kind, _)] if kind.kind == "VirtualMachine")
        );
        assert!(leftovers::awaited(&seen).is_some());
        seen.west().machine = None;
        assert_eq!(leftovers::awaited(&seen), None);
    }
}

#[test]
fn the_other_replica_is_overwritten_only_if_the_undo_point_has_its_data() {
    for (connection, has_undo_point, skips, is_reused) in [
        ("Connected", true, false, true),
        ("Connected", false, false, false),
        ("Connecting", true, false, false),
        ("Connecting", false, true, true),
    ] {
        let mut seen = recreated_standby();
        (seen.west().replica, seen.east().replica) =
            (replica(true, connection), replica(true, connection));
        seen.request.spec.skip_undo_point = skips;
        let mut seen = seen.in_phase(RestorePhase::Restoring);
        *seen.west() = OnSite::default();
        seen.undone.extend(has_undo_point.then(db));
        let [Write::Patch(_, request)] = &Repair::due(&seen).unwrap().writes()[..] else {
            panic!("the request is not repaired");
        };
        let reuse = &request["metadata"]["annotations"][annotations::REUSE_STANDBY];
        assert_eq!(
            reuse == "true",
            is_reused,
            "{connection} {has_undo_point} {skips}"
        );
    }
}

#[test]
fn data_that_the_undo_point_would_lack_is_not_overwritten() {
    let changes: [fn(&mut Observed); 3] = [
        |it| _ = it.east().claims.insert("removed-disk".into(), false),
        |it| {
            let shared = json!({"type": "SharedStorage", "status": "True", "reason": "", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
            let request = Arc::make_mut(&mut it.requests[0]);
            let all = &mut request.status.get_or_insert_default().conditions;
            all.push(serde_json::from_value(shared).unwrap());
        },
        |it| {
            Arc::make_mut(&mut it.requests[0])
                .status
                .get_or_insert_default()
                .bypassed = true
        },
    ];
    for change in changes {
        let mut seen = recreated_standby();
        (seen.west().replica, seen.east().replica) =
            (replica(true, "Connected"), replica(true, "Connected"));
        seen.east().claims = [("root".into(), false)].into();
        assert!(seen.checked().vms[0].reuses_standby);
        change(&mut seen);
        assert!(!seen.checked().vms[0].reuses_standby);
    }
}

#[test]
fn the_point_of_a_deleted_group_is_partial_once_it_has_lost_a_disk() {
    let seen = gone();
    let mut stored = Record::new(
        Point::new("p", at(0), PointReason::Scheduled, "west"),
        State::Ready,
        at(1),
    );
    let inventory = stored.inventory.get_or_insert_default();
    inventory.kept = true;
    inventory.add(&typed(record()));
    for (disks, is_partial) in [(2, false), (1, true)] {
        let mut all = [("shop".to_owned(), stored.clone())];
        orphans::judge(
            &mut all,
            &seen.point.present().unwrap().site,
            vec![(id("shop", "p"), db().to_string()); disks],
        );
        assert_eq!(
            orphans::of_site("west", &all)[0].points[0].partial,
            is_partial
        );
    }
}
