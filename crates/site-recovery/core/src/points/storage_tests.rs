//! The sequences that keep, clone and rebind storage, on a cluster in memory.

use std::sync::Arc;

use farshore_common::converge::{Decided, Pending, Query, Reads, Write};
use farshore_common::kind::{
    CONFIG_MAP, Kind, PERSISTENT_VOLUME as PV, PERSISTENT_VOLUME_CLAIM as PVC, SECRET,
    STORAGE_CLASS,
};
use farshore_common::object::{label, name, namespace, text};
use farshore_common::snapshot::MANAGED_BY;
use farshore_common::snapshot::{SNAPSHOT, SNAPSHOT_CONTENT as CONTENT};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, from_value, json};

use super::clone::{self, DiskClone};
use super::record::{self, Inventory, NAMESPACE, Source, VmRecord};
use super::restorable::{self, Obstacle, Site};
use super::undo::Undo;
use super::{dependencies, keeping, rebind, reclaim, vm_record};

const POLICY: &str = "persistentVolumeReclaimPolicy";

#[derive(Default)]
struct Cluster {
    objects: Vec<Value>,
    uids: usize,
}

fn merge(object: &mut Value, patch: &Value) {
    for (key, value) in patch.as_object().unwrap() {
        match value {
            Value::Null => crate::vm::remove(object, &[key.as_str()]),
            Value::Object(_) => merge(
                object
                    .as_object_mut()
                    .unwrap()
                    .entry(key)
                    .or_insert(json!({})),
                value,
            ),
            _ => object[key] = value.clone(),
        }
    }
}

impl Cluster {
    /// Names are unique within a kind.
    fn get(&self, kind: Kind, wanted: &str) -> Value {
        let found = self
            .objects
            .iter()
            .find(|it| it["kind"] == kind.kind && name(*it) == wanted);
        found.cloned().unwrap_or_default()
    }

    fn put(&mut self, kind: Kind, wanted: &str, patch: Value) {
        let mut object = self.get(kind, wanted);
        if object.is_null() {
            self.uids += 1;
            let uid = format!("{:08}", self.uids);
            object = kind.manifest(json!({"metadata": {"name": wanted, "uid": uid, "creationTimestamp": "2026-01-01T12:00:00Z"}}));
        }
        merge(&mut object, &patch);
        self.remove(kind, wanted);
        self.objects.push(object);
    }

    fn remove(&mut self, kind: Kind, wanted: &str) {
        self.objects
            .retain(|it| it["kind"] != kind.kind || name(it) != wanted);
    }

    fn write(&mut self, write: &Write) {
        match write {
            Write::Create(kind, it) if self.get(*kind, name(it)).is_object() => {}
            Write::Create(kind, it) | Write::Patch(kind, it) | Write::PatchStatus(kind, it) => {
                self.put(*kind, name(it), it.clone())
            }
            Write::Delete(kind, it) => self.remove(*kind, name(it)),
        }
    }

    /// The process is killed after each write, and the `others` act before it returns.
    fn run_beside<T>(
        &mut self,
        others: impl Fn(&mut Self),
        decide: impl Fn(&Reads) -> Decided<T>,
    ) -> Decided<T> {
        let mut reads = Reads::default();
        for _ in 0..500 {
            match decide(&reads) {
                Err(Pending::Read(query)) => {
                    let answer = match &query {
                        Query::Get(kind, _, wanted) => self.get(*kind, wanted),
                        Query::List(kind, _, selector) => {
                            let (key, value) = selector.split_once('=').unwrap_or_default();
                            self.objects
                                .iter()
                                .filter(|it| it["kind"] == kind.kind && label(*it, key) == value)
                                .cloned()
                                .collect()
                        }
                    };
                    reads.answer(query, answer);
                }
                Err(Pending::Write(due)) => {
                    self.write(&due[0]);
                    others(self);
                    reads = Reads::default();
                }
                result => return result,
            }
        }
        panic!("the sequence does not end")
    }

    fn run<T>(&mut self, decide: impl Fn(&Reads) -> Decided<T>) -> Decided<T> {
        self.run_beside(Self::bind_and_reclaim, decide)
    }

    fn bind_and_reclaim(&mut self) {
        for volume in self
            .objects
            .clone()
            .iter()
            .filter(|it| it["kind"] == PV.kind)
        {
            let holder = &volume["spec"]["claimRef"];
            let claim = self.get(PVC, text(&holder["name"]));
            let (uid, asked) = (
                &claim["metadata"]["uid"],
                text(&claim["spec"]["volumeName"]),
            );
            if holder["uid"].is_string() {
                if holder["uid"] != *uid && volume["spec"][POLICY] == "Delete" {
                    self.remove(PV, name(volume));
                }
            } else if holder["namespace"] == namespace(&claim)
                && ["", name(volume)].contains(&asked)
            {
                self.put(
                    PV,
                    name(volume),
                    json!({"spec": {"claimRef": {"uid": uid}}, "status": {"phase": "Bound"}}),
                );
                self.put(
                    PVC,
                    name(&claim),
                    json!({"spec": {"volumeName": name(volume)}, "status": {"phase": "Bound"}}),
                );
            }
        }
    }

    /// A bound claim on node `a`.
    fn provision(&mut self, home: &str, claim: &str, volume: &str) {
        self.put(
            PVC,
            claim,
            json!({"metadata": {"namespace": home, "labels": {"app": "db"}}}),
        );
        let on_a =
            json!([{"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["a"]}]}]);
        self.put(PV, volume, json!({"spec": {
            POLICY: "Delete", "capacity": {"storage": "1Gi"}, "csi": {"volumeHandle": volume},
            "claimRef": {"namespace": home, "name": claim}, "nodeAffinity": {"required": {"nodeSelectorTerms": on_a}},
        }}));
        self.bind_and_reclaim();
    }

    /// A point whose record only names its snapshot.
    fn with_old_point(policy: &str) -> Self {
        let mut cluster = Self::default();
        cluster.provision("shop", "root", "old");
        cluster.put(SECRET, "keys", json!({"data": {"key": "c2VjcmV0"}}));
        cluster.put(SNAPSHOT, "snap", json!({"metadata": {"uid": "s"}, "status": {"boundVolumeSnapshotContentName": "content"}}));
        cluster.put(CONTENT, "content", json!({
            "metadata": {"labels": {MANAGED_BY: "a"}},
            "spec": {
                "deletionPolicy": policy, "driver": "driver.longhorn.io", "source": {"volumeHandle": "old"},
                "volumeSnapshotRef": {"namespace": "shop", "name": "snap", "uid": "s"},
            },
            "status": {"readyToUse": true, "snapshotHandle": "handle"},
        }));
        let volume = json!({"index": 0, "name": "root", "pvcName": "root", "storageClass": "fast", "sizeBytes": 1, "port": 7000});
        let secrets =
            ["keys", "absent"].map(|it| json!({"name": it, "secret": {"secretName": it}}));
        let stored = json!({
            "vm": {"namespace": "shop", "name": "db"}, "disks": [{"volume": volume, "options": {}, "snapshot": "snap"}],
            "manifest": {"metadata": {"namespace": "shop"}, "spec": {"template": {"spec": {"volumes": secrets}}}},
        });
        cluster.put(CONFIG_MAP, "point", json!({}));
        cluster.put(CONFIG_MAP, "vm", json!({"data": record::data(&stored)}));
        cluster
    }

    fn adopt(&mut self) -> VmRecord {
        let point = self.get(CONFIG_MAP, "point");
        let adopted = self.run(|reads| {
            let object: Value = reads.get(CONFIG_MAP, NAMESPACE, "vm")?.unwrap();
            let (new, writes) =
                vm_record::adopt(reads, &point, &object, &record::read(&object).unwrap())?;
            farshore_common::converge::after(writes).map(|()| new)
        });
        adopted.unwrap()
    }
}

#[test]
fn an_adopted_point_keeps_its_storage_until_it_is_freed_as_its_class_asks() {
    for policy in ["Delete", "Retain"] {
        let mut cluster = Cluster::with_old_point(policy);
        let vm = cluster.adopt();
        assert_eq!(
            cluster.get(CONTENT, "content")["spec"]["deletionPolicy"],
            "Retain"
        );
        let (later, shares) = cluster
            .run(|reads| dependencies::capture(reads, &vm, &json!({"uid": "later"})))
            .unwrap();
        assert_eq!(vm.dependencies.as_ref(), Some(&later));
        cluster.write(&shares.unwrap());
        let secret = cluster.get(SECRET, &later.secret.unwrap());
        assert_eq!(secret["metadata"]["ownerReferences"][1]["uid"], "later");
        let stored = dependencies::read(&vm, &secret).unwrap();
        assert_eq!(stored[0].1["data"]["key"], "c2VjcmV0");
        assert_eq!(vm.dependencies.unwrap().omitted, ["Secret shop/absent"]);

        // A move between nodes changes the policy and back, and deletes the claim.
        for own in ["Retain", "Delete"] {
            let volume = from_value(cluster.get(PV, "old")).unwrap();
            cluster.write(&reclaim::set_own_policy(&volume, own).unwrap());
        }
        cluster.remove(PVC, "root");
        cluster
            .run(|reads| keeping::release_volume(reads, "old"))
            .unwrap();
        assert_eq!(cluster.get(PV, "old")["spec"][POLICY], "Retain");

        cluster
            .run(|reads| keeping::free_content(reads, "content"))
            .unwrap();
        cluster
            .run(|reads| keeping::release_volume(reads, "old"))
            .unwrap();
        let left = [(SNAPSHOT, "snap"), (CONTENT, "content"), (PV, "old")]
            .map(|(kind, it)| cluster.get(kind, it).is_object());
        assert_eq!(left, [false, policy == "Retain", false]);
    }
}

#[test]
fn a_volume_without_a_claim_is_freed_only_where_its_snapshots_outlive_it() {
    let declared = json!({"annotations": {keeping::INDEPENDENT_SNAPSHOTS: "true"}});
    for (provisioner, metadata, phase, policy) in [
        ("topolvm.io", json!({}), "Released", "Delete"),
        ("topolvm.io", json!({}), "Bound", "Retain"),
        ("example.com", json!({}), "Released", "Retain"),
        ("topolvm.cybozu.com", json!({}), "Released", "Retain"),
        ("example.com", declared, "Released", "Delete"),
    ] {
        let mut cluster = Cluster::with_old_point("Delete");
        cluster.adopt();
        // That class was recreated for other storage.
        let driver = provisioner.replace("topolvm.cybozu.com", "example.com");
        cluster.put(
            PV,
            "old",
            json!({"metadata": {"annotations": {crate::binding::PROVISIONED_BY: driver}}}),
        );
        cluster.put(
            STORAGE_CLASS,
            "fast",
            json!({"provisioner": provisioner, "metadata": metadata}),
        );
        cluster.put(
            PV,
            "old",
            json!({"spec": {"storageClassName": "fast"}, "status": {"phase": phase}}),
        );
        cluster
            .run(|reads| keeping::release_volume(reads, "old"))
            .unwrap();
        assert_eq!(
            cluster.get(PV, "old")["spec"][POLICY],
            policy,
            "{provisioner} {phase}"
        );
    }
}

#[test]
fn a_snapshot_that_has_replaced_that_of_an_old_point_is_not_adopted() {
    for metadata in [
        json!({"creationTimestamp": "2026-01-01T12:00:01Z"}),
        json!({"uid": "other"}),
    ] {
        let mut cluster = Cluster::with_old_point("Delete");
        cluster.put(SNAPSHOT, "snap", json!({"metadata": metadata}));
        assert_eq!(cluster.adopt().disks[0].data, None);
        assert_eq!(
            cluster.get(CONTENT, "content")["spec"]["deletionPolicy"],
            "Delete"
        );
    }
}

#[test]
fn a_clone_has_the_recorded_handle_and_a_foreign_volume_is_refused_and_spared() {
    for is_foreign in [false, true] {
        let mut cluster = Cluster::with_old_point("Delete");
        let vm = cluster.adopt();
        cluster.remove(SNAPSHOT, "snap");
        cluster.put(PV, "old", json!({"spec": {"capacity": {"storage": "2Gi"}}}));
        let wanted = DiskClone {
            name: "clone".into(),
            labels: Default::default(),
            disk: &vm.disks[0],
            node: "a".into(),
            least_bytes: 0,
            access_modes: Vec::new(),
            as_filesystem: false,
        };
        let provide = |cluster: &mut Cluster| cluster.run(|reads| wanted.provide(reads));
        assert!(matches!(provide(&mut cluster), Err(Pending::Waiting(_))));
        assert_eq!(
            cluster.get(CONTENT, "clone")["spec"]["source"]["snapshotHandle"],
            "handle"
        );
        cluster.put(SNAPSHOT, "clone", json!({"status": {"readyToUse": true}}));
        assert!(matches!(provide(&mut cluster), Err(Pending::Waiting(_))));
        let claim = cluster.get(PVC, "clone");
        assert_eq!(claim["spec"]["resources"]["requests"]["storage"], "2Gi");
        assert_eq!(label(&cluster.get(CONTENT, "clone"), MANAGED_BY), "a");
        for (code, fails) in [("Aborted", false), ("ResourceExhausted", true)] {
            let event = json!({"involvedObject": claim["metadata"], "type": "Warning", "count": 3, "message": format!("code = {code}")});
            cluster.put(
                farshore_common::kind::kind("v1", "Event", "events"),
                "event",
                event,
            );
            assert_eq!(
                matches!(provide(&mut cluster), Err(Pending::Failed(_))),
                fails
            );
        }
        let volume = if is_foreign {
            "spare"
        } else {
            text(&claim["metadata"]["uid"])
        };
        cluster.provision(NAMESPACE, "clone", volume);
        assert_eq!(
            provide(&mut cluster).ok().as_deref(),
            (!is_foreign).then_some(volume)
        );

        cluster.run(|reads| clone::discard(reads, "clone")).unwrap();
        assert_eq!(cluster.get(PV, volume).is_object(), is_foreign);
        assert!(cluster.objects.iter().all(|it| name(it) != "clone"));
        cluster.put(CONTENT, "content", json!({"metadata": {"uid": "other"}}));
        assert!(matches!(provide(&mut cluster), Err(Pending::Failed(_))));
    }
}

fn undo() -> Undo {
    Undo {
        group: "shop".into(),
        point: "undo".into(),
        restored: "point".into(),
        cluster: "west".into(),
        disks: 1,
        partial: false,
        retention: SignedDuration::ZERO,
        waived: false,
        now: Timestamp::UNIX_EPOCH,
    }
}

#[test]
fn an_exchange_that_ends_early_leaves_the_old_volume_with_a_claim() {
    for claim in ["root", "kept"] {
        let mut cluster = Cluster::with_old_point("Delete");
        let mut vm = cluster.adopt();
        vm.disks[0].data.as_mut().unwrap().source = Source::Volume {
            claim: "kept".into(),
        };
        cluster.put(
            PV,
            "old",
            json!({"metadata": {"labels": {reclaim::FOR_REBIND: "true"}}}),
        );
        if claim == "kept" {
            cluster.remove(PVC, "root");
        }
        cluster.run(|reads| undo().settle(reads, &vm)).unwrap();
        assert_eq!(cluster.get(PVC, claim)["spec"]["volumeName"], "old");
        assert_eq!(label(&cluster.get(PV, "old"), reclaim::FOR_REBIND), "");
    }
}

#[test]
fn an_exchange_loses_no_volume_even_if_another_tool_recreates_the_claim() {
    for (has_gitops, own_policy) in [(false, "Delete"), (true, "Retain")] {
        let mut cluster = Cluster::with_old_point("Delete");
        cluster.put(PV, "old", json!({"spec": {POLICY: own_policy}}));
        let mut vm = cluster.adopt();
        vm.disks[0].data.as_mut().unwrap().source = Source::Volume {
            claim: "kept".into(),
        };
        cluster.provision(NAMESPACE, "clone", "new");
        let undo = undo();
        let others = |cluster: &mut Cluster| {
            if has_gitops {
                cluster.put(PVC, "root", json!({"metadata": {"namespace": "shop"}}));
            }
            cluster.bind_and_reclaim();
            let claim = cluster.get(PVC, "root");
            assert!(
                claim.is_null() || claim["status"]["phase"] == "Bound",
                "it would get an empty volume"
            );
        };
        cluster
            .run_beside(others, |reads| {
                undo.exchange(reads, &vm, "root", "clone", "new")
            })
            .unwrap();
        cluster.run(|reads| rebind::abandon(reads, "new")).unwrap();
        // The point that was restored still needs the old volume.
        for (claim, volume, policy) in [("root", "new", own_policy), ("kept", "old", "Retain")] {
            assert_eq!(cluster.get(PVC, claim)["spec"]["volumeName"], volume);
            assert_eq!(cluster.get(PV, volume)["spec"][POLICY], policy);
        }
        let metadata = &cluster.get(PVC, "root")["metadata"];
        assert!(
            metadata["labels"]["app"] == "db"
                && metadata["annotations"][rebind::DISK_SINCE].is_string()
        );
    }
}

#[test]
fn a_local_point_needs_its_data_its_class_its_node_and_the_replica_there() {
    let of = Cluster::with_old_point("Delete").adopt();
    let mut point = Inventory::default();
    point.add(&of);
    let site = |class: &str, a_is_ready: &str| {
        let node = |name: &str, ready: &str| {
            let node = json!({"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}});
            Arc::new(from_value(node).unwrap())
        };
        Site {
            nodes: vec![node("a", a_is_ready), node("b", "True")],
            classes: [class.into()].into(),
        }
    };
    let judge = |site: &Site, usable: usize, replica: &str| {
        let (usable, replicas) = (
            [("shop/db".to_owned(), usable)].into(),
            [(of.vm.clone(), replica.to_owned())].into(),
        );
        restorable::obstacles(site, &point, Some(&usable), &replicas).remove(&of.vm)
    };
    let healthy = site("fast", "True");
    assert_eq!(judge(&healthy, 1, "a"), None);
    assert!(matches!(
        judge(&healthy, 0, "a"),
        Some(Obstacle::DataGone(_))
    ));
    assert!(matches!(
        judge(&healthy, 1, "b"),
        Some(Obstacle::ReplicaMoved { .. })
    ));
    assert!(matches!(
        judge(&site("slow", "True"), 1, "a"),
        Some(Obstacle::ClassGone(_))
    ));
    assert!(matches!(
        judge(&site("fast", "Unknown"), 1, "a"),
        Some(Obstacle::NoNode(..))
    ));
    let stranded = restorable::stranded_by_move(&healthy, [&point], &of.vm, Some("a"));
    assert_eq!(Vec::from_iter(stranded), [("b".to_owned(), 1)]);
}

#[test]
fn a_record_of_a_newer_format_is_refused_by_name_and_keeps_its_storage() {
    use farshore_common::points::{Point, PointReason};
    use jiff::Timestamp;

    let failure = json!({"Failed": {"reason": "", "message": ""}});
    let point = Point::new("p", Timestamp::UNIX_EPOCH, PointReason::Scheduled, "west");
    let failed = record::Record::new(point, from_value(failure).unwrap(), Timestamp::UNIX_EPOCH);
    let mut stored = json!({"metadata": {"name": "point"}, "data": record::data(&failed)});
    assert!(!keeping::keeps_storage(&stored));
    stored["data"]["format"] = "99".into();
    assert!(keeping::keeps_storage(&stored) && record::read::<record::Record>(&stored).is_none());
    let refusal = record::check_format(&stored).unwrap_err();
    assert!(refusal.starts_with("ConfigMap site-recovery-points/point has format 99"));
}
