//! Whole test failovers against a cluster that does what it is told, and against ones that do not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use farshore_common::points::{Point, PointReason};
use farshore_common::{Seen, conditions};
use farshore_site_recovery_api::restore::POINT;
use farshore_site_recovery_api::test_failover::{TestFailoverStatus, TestPhase};
use farshore_site_recovery_api::{DRBDResource, VmRef};
use farshore_site_recovery_core::networks::Network;
use farshore_site_recovery_core::points::contents::Contents;
use farshore_site_recovery_core::points::record::VERIFIED;
use farshore_site_recovery_core::points::restorable::Site;
use farshore_site_recovery_core::test_failover::objects::{
    self, CLAIM, CONTENT, INSTANCE, JOB, KINDS, NAMESPACE, SNAPSHOT, TestObjects, VM, text,
};
use farshore_site_recovery_core::test_failover::test_networks::TestNetworks;
use farshore_site_recovery_core::test_failover::{Decision, Observed, Step, Target, decide};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::failover::world as group;

fn from<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

/// Cluster west with the standby of group `shop`, and a TestFailover.
#[derive(Clone)]
struct World {
    seen: Observed,
    now: Timestamp,
    objects: BTreeMap<(String, String, String), Value>,
    resources: BTreeMap<VmRef, DRBDResource>,
    phases: Vec<TestPhase>,
    steps: Vec<Step>,
    /// Whether the driver cuts snapshots.
    cuts: bool,
    /// Whether it binds their clones.
    clones: bool,
    /// Whether the readiness probes pass.
    ready: bool,
    /// Whether the VMs have such probes.
    has_probes: bool,
    /// Whether their guest agents are connected.
    has_agents: bool,
    /// Moments at which a snapshot of a disk was cut although replication to it went on.
    torn: usize,
}

impl World {
    fn new(spec: Value) -> Self {
        let mut whole = json!({ "protectionGroupRef": { "name": "shop" } });
        whole
            .as_object_mut()
            .unwrap()
            .extend(spec.as_object().unwrap().clone());
        let mut around = group::World::new().seen;
        let resources = group::World::resources(&mut around.target).clone();
        let mut resources = std::collections::BTreeMap::from_iter(
            resources.into_iter().map(|(vm, it)| (vm, (*it).clone())),
        );
        for (vm, resource) in &mut resources {
            let volume = |index: i32| {
                json!({ "index": index, "name": format!("disk{index}"), "pvcName": format!("{}-{index}", vm.name),
                    "storageClass": "fast", "sizeBytes": 1 << 30, "port": 7000 + index })
            };
            resource.spec.volumes = vec![from(volume(0)), from(volume(1))];
            resource.metadata.resource_version = Some("1".into());
        }
        let nodes: Vec<Value> = vec![
            json!({ "metadata": { "name": "west-1", "annotations": { "k8s.ovn.org/node-subnets": "{}" } } }),
        ];
        let seen = Observed {
            test: from(json!({
                "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "TestFailover",
                "metadata": { "name": "friday", "namespace": group::NAMESPACE, "uid": "uid-of-friday", "generation": 1 },
                "spec": whole,
            })),
            zone: Some(around.zone),
            group: around.group,
            requests: around.members.iter().map(|m| (**m).clone()).collect(),
            failovers: vec![],
            target: Target {
                made: Seen::Present(TestObjects::default()),
                contents: BTreeMap::new(),
                volumes: BTreeMap::new(),
                resources: Seen::Present(BTreeMap::new()),
                vms: Seen::Present(
                    group::vms()
                        .into_iter()
                        .map(|vm| (vm.clone(), standby(&vm)))
                        .collect(),
                ),
                storage_classes: Seen::Present(vec![from(
                    json!({ "metadata": { "name": "fast" }, "provisioner": "csi" }),
                )]),
                snapshot_classes: Seen::Present(vec![
                    json!({ "metadata": { "name": "snaps" }, "driver": "csi" }),
                ]),
                nodes: Seen::Present(nodes.into_iter().map(from).collect()),
                namespace_labels: Seen::Absent,
                point: Seen::Absent,
                refused_by_restore: false,
                network: Vec::new(),
                test_networks: Seen::Absent,
                mirror: Seen::Absent,
            },
            trouble: None,
        };
        Self {
            seen,
            now: group::at(0),
            objects: BTreeMap::new(),
            resources,
            phases: vec![],
            steps: vec![],
            cuts: true,
            clones: true,
            ready: true,
            has_probes: true,
            has_agents: false,
            torn: 0,
        }
    }

    fn status(&self) -> TestFailoverStatus {
        self.seen.test.status.clone().unwrap_or_default()
    }

    fn phase(&self) -> TestPhase {
        self.status().phase.unwrap_or(TestPhase::Pending)
    }

    /// What status says of a condition: status and reason.
    fn said(&self, type_: &str) -> (String, String) {
        let status = self.status();
        let found = conditions::get(&status.conditions, type_)
            .unwrap_or_else(|| panic!("no {type_}: {status:?}"));
        (found.status.clone(), found.reason.clone())
    }

    fn objects(&self, kind: farshore_common::kind::Kind) -> Vec<&Value> {
        self.objects
            .values()
            .filter(|o| o["kind"] == kind.kind)
            .collect()
    }

    /// The cluster does its part: drivers cut, VMs boot, Jobs end, holds take effect and end.
    fn settle(&mut self) {
        for resource in self.resources.values_mut() {
            let held = resource.spec.held_until.clone().filter(|t| t.0 > self.now);
            resource.status.as_mut().unwrap().held_until = held;
        }
        let mut instances = vec![];
        for object in self.objects.values_mut() {
            match object["kind"].as_str().unwrap() {
                "VolumeSnapshot" if self.cuts && object["status"].is_null() => {
                    let name = text(object, "/metadata/name").to_owned();
                    if object["spec"]["source"]["persistentVolumeClaimName"].is_string() {
                        let held =
                            |r: &DRBDResource| r.status.as_ref().unwrap().held_until.is_some();
                        let of = |r: &&DRBDResource| {
                            name.contains(farshore_site_recovery_api::names::hash_of_resource(
                                r.metadata.name.as_deref().unwrap(),
                            ))
                        };
                        self.torn +=
                            usize::from(!self.resources.values().find(of).is_some_and(held));
                    }
                    object["status"] = json!({ "creationTime": "2026-01-01T00:00:00Z", "readyToUse": true, "restoreSize": "2Gi", "boundVolumeSnapshotContentName": format!("content-of-{name}") });
                }
                "VirtualMachine" if object["spec"]["runStrategy"] == "Always" => {
                    let mut instance = object.clone();
                    instance["kind"] = json!(INSTANCE.kind);
                    instance["status"] = json!({ "phase": "Scheduled" });
                    instances.push(instance);
                }
                "Namespace" if object["metadata"]["creationTimestamp"].is_null() => {
                    object["metadata"]["creationTimestamp"] = json!(self.now);
                }
                "PersistentVolumeClaim"
                    if self.clones && object["spec"]["volumeName"].is_null() =>
                {
                    object["metadata"]["uid"] = json!("u1");
                    object["spec"]["volumeName"] = json!("pvc-u1");
                }
                "VirtualMachineInstance" => {
                    let ready = json!({ "type": "Ready", "status": if self.ready { "True" } else { "False" } });
                    let agent = json!({ "type": "AgentConnected", "status": if self.has_agents { "True" } else { "False" } });
                    object["status"] = json!({ "phase": "Running", "conditions": [ready, agent] });
                    if self.has_probes {
                        object["spec"]["readinessProbe"] = json!({ "tcpSocket": { "port": 22 } });
                    }
                }
                "Job" => {
                    let end = if text(object, "/metadata/annotations/exit") == "1" {
                        "Failed"
                    } else {
                        "Complete"
                    };
                    object["status"] = json!({ "conditions": [{ "type": end, "status": "True", "reason": "Exit" }] });
                }
                _ => {}
            }
        }
        instances.into_iter().for_each(|i| self.put(i));
        let gone: BTreeSet<String> = self
            .objects
            .values()
            .filter(|o| o["kind"] == "Namespace")
            .map(|o| text(o, "/metadata/name").to_owned())
            .collect();
        self.objects.retain(|(_, namespace, _), o| {
            text(o, "/kind") == "VolumeSnapshot" && namespace == "shop"
                || namespace.is_empty()
                || gone.contains(namespace)
        });
    }

    fn put(&mut self, object: Value) {
        let key = |path| text(&object, path).to_owned();
        let key = (
            key("/kind"),
            key("/metadata/namespace"),
            key("/metadata/name"),
        );
        self.objects.entry(key).or_insert(object);
    }

    fn look(&mut self) {
        let content = |name: &str| json!({ "spec": { "driver": "csi" }, "status": { "snapshotHandle": format!("handle-of-{name}") } });
        let bound = self
            .objects
            .values()
            .map(|o| text(o, "/status/boundVolumeSnapshotContentName"))
            .filter(|n| !n.is_empty());
        self.seen.target.contents = bound.map(|name| (name.to_owned(), content(name))).collect();
        self.seen.target.made =
            Seen::Present(TestObjects::new(self.objects.values().cloned().collect()));
        self.seen.target.resources = Seen::Present(self.resources.clone());
    }

    fn take(&mut self, step: &Step) {
        self.steps.push(step.clone());
        match step {
            Step::AddFinalizer => {
                self.seen.test.metadata.finalizers =
                    Some(vec!["siterecovery.trilio.io/test-cleanup".into()])
            }
            Step::RemoveFinalizer => self.seen.test.metadata.finalizers = None,
            Step::Hold {
                resource: (_, name),
                until,
                ..
            } => {
                let found = self
                    .resources
                    .values_mut()
                    .find(|r| r.metadata.name.as_ref() == Some(name));
                found.unwrap().spec.held_until.clone_from(until);
            }
            Step::CopyNeed { .. } | Step::AnnotatePoint { .. } | Step::RetainVolume(_) => {}
            Step::Create(object) => self.put(object.clone()),
            Step::Delete {
                kind,
                namespace,
                name,
                ..
            } => {
                self.objects.remove(&(
                    kind.clone(),
                    namespace.clone().unwrap_or_default(),
                    name.clone(),
                ));
            }
        }
    }

    /// One look, and as many of its steps as the process lives for.
    fn round(&mut self, lives_for: usize) -> Decision {
        self.settle();
        self.look();
        let decision = decide(&self.seen, self.now);
        let phase = decision.status.phase.unwrap();
        if self.phases.last() != Some(&phase) {
            self.phases.push(phase);
        }
        self.seen.test.status = Some(decision.status.clone());
        decision
            .steps
            .iter()
            .take(lives_for)
            .for_each(|s| self.take(s));
        self.now += SignedDuration::try_from(
            decision
                .requeue
                .unwrap_or_default()
                .max(Duration::from_millis(100)),
        )
        .unwrap();
        decision
    }

    fn until(&mut self, phase: TestPhase) {
        for _ in 0..2000 {
            if self.phase() == phase {
                return;
            }
            self.round(usize::MAX);
        }
        panic!("never {phase}: {:#?}", self.status());
    }

    fn end(&mut self) {
        self.seen.test.spec.cleanup = true;
        for _ in 0..2000 {
            if self.round(usize::MAX).requeue.is_none()
                && self.seen.test.metadata.finalizers.is_none()
            {
                return;
            }
        }
        panic!("never ends: {:#?}", self.status());
    }

    /// Production and its standby are as they were.
    fn left_alone(&self) {
        assert!(
            self.resources.values().all(|r| r.spec.held_until.is_none()),
            "replication is still held"
        );
        assert_eq!(
            self.objects.keys().collect::<Vec<_>>(),
            Vec::<&(String, String, String)>::new()
        );
    }
}

fn standby(vm: &VmRef) -> Value {
    json!({
        "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine",
        "metadata": { "name": vm.name, "namespace": vm.namespace, "uid": "u", "labels": { "app": "shop", "siterecovery.trilio.io/zone": "m" },
            "annotations": { "siterecovery.trilio.io/protected-by": "m/db01" } },
        "spec": { "running": false, "template": { "spec": {
            "nodeSelector": { "kubernetes.io/hostname": "west-1" },
            "networks": [{ "name": "default", "pod": {} }, { "name": "lan", "multus": { "networkName": "lan" } }],
            "volumes": [
                { "name": "disk0", "persistentVolumeClaim": { "claimName": "a-drbd" } },
                { "name": "disk1", "persistentVolumeClaim": { "claimName": "b-drbd" } },
                { "name": "init", "cloudInitNoCloud": { "secretRef": { "name": "init" } } },
            ],
        } } },
    })
}

const VERIFY: &str =
    r#"{"verify": [{"name": "ping", "namespace": "x", "jobTemplate": {"spec": {}}}]}"#;

#[test]
fn a_test_starts_copies_verifies_them_and_leaves_nothing_behind() {
    let mut world = World::new(json!({ "hooks": serde_json::from_str::<Value>(VERIFY).unwrap() }));
    world.until(TestPhase::Running);
    let namespace = world.status().test_namespace.unwrap();
    assert!(namespace.starts_with("site-recovery-shop-"), "{namespace}");
    assert_eq!(
        (
            world.objects(INSTANCE).len(),
            world.objects(CLAIM).len(),
            world.objects(JOB).len()
        ),
        (2, 4, 1)
    );
    assert!(
        world
            .resources
            .values()
            .all(|r| r.spec.held_until.is_none())
    );
    for fact in ["IsolationEnforced", "Started", "Verified"] {
        assert_eq!(world.said(fact).0, "True", "{fact}");
    }
    world.end();
    use TestPhase as P;
    assert_eq!(
        world.phases,
        [
            P::Pending,
            P::Snapshotting,
            P::Provisioning,
            P::Starting,
            P::Verifying,
            P::Running,
            P::CleaningUp,
            P::Completed
        ]
    );
    assert_eq!(world.said("Complete").0, "True");
    assert_eq!(world.torn, 0);
    world.left_alone();
}

#[test]
fn a_copy_knows_nothing_of_protection_nor_of_other_networks() {
    let mut world = World::new(json!({}));
    world.until(TestPhase::Running);
    let namespace = world.status().test_namespace.unwrap();
    let copy = world.objects(VM)[0].clone();
    assert_eq!(
        (
            text(&copy, "/metadata/name"),
            text(&copy, "/metadata/namespace")
        ),
        ("db01", namespace.as_str())
    );
    let spec = &copy["spec"]["template"]["spec"];
    assert_eq!(spec["networks"], json!([{ "name": "default", "pod": {} }]));
    assert_eq!(
        spec["nodeSelector"],
        json!({ "kubernetes.io/hostname": "west-1" })
    );
    assert!(copy["metadata"]["annotations"]["siterecovery.trilio.io/protected-by"].is_null());
    let claims: Vec<&str> = spec["volumes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|v| text(v, "/persistentVolumeClaim/claimName"))
        .collect();
    let made: BTreeSet<&str> = world
        .objects(CLAIM)
        .iter()
        .map(|c| text(c, "/metadata/name"))
        .collect();
    assert!(
        made.contains(claims[0]) && made.contains(claims[1]) && claims[0] != claims[1],
        "{claims:?}"
    );
    let copied = world
        .steps
        .iter()
        .filter(|s| matches!(s, Step::CopyNeed { need, .. } if need.name == "init"))
        .count();
    assert_eq!(copied, 2);
}

#[test]
fn whatever_interrupts_it_a_test_ends_as_one_that_was_left_alone() {
    let mut whole = World::new(json!({}));
    whole.until(TestPhase::Running);
    // The name of a snapshot ends in the time of its attempt.
    let names = |world: &World| {
        Vec::from_iter(world.objects.keys().map(|(kind, namespace, name)| {
            let timed = name.rsplit_once('-').filter(|(_, time)| time.len() == 10);
            let name = timed.map_or(name.as_str(), |(name, _)| name);
            format!("{kind} {namespace}/{name}")
        }))
    };
    let wanted = names(&whole);
    let writes = whole.steps.len();
    assert!(writes > 20, "{writes}");
    for at in 0..writes {
        let mut world = World::new(json!({}));
        while world.steps.len() < at {
            let left = at - world.steps.len();
            world.round(left);
        }
        world.until(TestPhase::Running);
        assert_eq!(names(&world), wanted, "after write {at}");
        assert_eq!(world.torn, 0, "after write {at}");
        world.end();
        world.left_alone();
    }
}

#[test]
fn snapshots_that_were_not_cut_within_a_hold_are_made_anew() {
    let mut world = World::new(json!({}));
    world.cuts = false;
    world.until(TestPhase::Snapshotting);
    while world.objects(SNAPSHOT).is_empty() {
        world.round(usize::MAX);
    }
    // The manager is away until the hold is over, and the driver cuts late.
    world.now += SignedDuration::from_secs(310);
    world.cuts = true;
    world.settle();
    let late = world.torn;
    assert!(late > 0);
    let first = snapshot_names(&world);
    world.until(TestPhase::Running);
    assert_eq!(world.torn, late, "all that count were cut within a hold");
    ends_without(&mut world, &first);
}

fn snapshot_names(world: &World) -> Vec<String> {
    let all = world.objects(SNAPSHOT).into_iter();
    all.map(|s| text(s, "/metadata/name").to_owned()).collect()
}

/// No disk of a running test is from these snapshots, and its end leaves nothing.
fn ends_without(world: &mut World, failed: &[String]) {
    let objects = world.objects.values();
    let handles = objects.filter_map(|o| o["spec"]["source"]["snapshotHandle"].as_str());
    let good = handles.filter(|handle| !failed.iter().any(|name| handle.ends_with(name.as_str())));
    assert_eq!(good.count(), 4);
    world.end();
    world.left_alone();
}

#[test]
fn a_second_attempt_does_not_wait_for_snapshots_that_are_being_deleted() {
    let mut world = World::new(json!({}));
    world.cuts = false;
    while world.objects(SNAPSHOT).is_empty() {
        world.round(usize::MAX);
    }
    let first = snapshot_names(&world);
    for object in world.objects.values_mut() {
        object["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    }
    world.cuts = true;
    world.until(TestPhase::Running);
    world
        .objects
        .retain(|(_, _, name), _| !first.contains(name));
    ends_without(&mut world, &first);
}

#[test]
fn snapshots_whose_names_have_no_attempt_count() {
    let mut world = World::new(json!({}));
    while world.objects(SNAPSHOT).is_empty() {
        world.round(usize::MAX);
    }
    let mut taken = Vec::new();
    for mut snapshot in std::mem::take(&mut world.objects).into_values() {
        let name = text(&snapshot, "/metadata/name")
            .rsplit_once('-')
            .unwrap()
            .0
            .to_owned();
        taken.push(format!("shop/{name}"));
        snapshot["metadata"]["name"] = json!(name);
        world.put(snapshot);
    }
    world
        .seen
        .test
        .status
        .as_mut()
        .unwrap()
        .snapshots
        .clone_from(&taken);
    world.until(TestPhase::Running);
    assert_eq!(world.status().snapshots, taken);
    ends_without(&mut world, &[]);
}

#[test]
fn a_hold_lasts_for_a_driver_that_cuts_the_four_disks_of_a_node_in_turn() {
    let mut world = World::new(json!({}));
    world.cuts = false;
    while world.objects(SNAPSHOT).is_empty() {
        world.round(usize::MAX);
    }
    world.now += SignedDuration::from_secs(4 * 50);
    world.round(usize::MAX);
    let status = json!(world.status()).to_string();
    assert!(status.contains("get volumesnapshot -A"), "{status}");
    let is_deletion = |step: &Step| matches!(step, Step::Delete { .. });
    assert!(!world.steps.iter().any(is_deletion), "the hold expired");
    world.cuts = true;
    world.until(TestPhase::Running);
    assert_eq!(world.torn, 0);
}

#[test]
fn a_driver_that_does_not_cut_does_not_hold_replication_for_ever() {
    let mut world = World::new(json!({}));
    world.cuts = false;
    world.until(TestPhase::Failed);
    assert_eq!(
        world.said("Failed"),
        ("True".into(), "SnapshotTimeout".into())
    );
    world.left_alone();
}

#[test]
fn copies_are_not_started_where_isolation_is_not_shown() {
    let plain = json!([{ "metadata": { "name": "west-1" } }]);
    let mut world = World::new(json!({}));
    world.seen.target.nodes = Seen::Present(from(plain.clone()));
    world.until(TestPhase::Failed);
    assert_eq!(
        world.said("Failed"),
        ("True".into(), "CNINotSupported".into())
    );
    assert_eq!(world.steps, [Step::AddFinalizer], "nothing was made");
    for spec in [
        json!({ "networkIsolation": "None" }),
        json!({ "startVMs": false }),
    ] {
        let mut world = World::new(spec);
        world.seen.target.nodes = Seen::Present(from(plain.clone()));
        world.until(TestPhase::Running);
        assert_eq!(world.said("IsolationEnforced").0, "False");
    }
}

/// A test whose VMs' network `lan` has this network for tests.
fn with_test_network(cluster: &str, network: &str, change: fn(&mut TestNetworks)) -> World {
    let mappings = json!([{ "networks": { "east": "a", "west": "lan" }, "testNetworks": { cluster: network } }]);
    let mut known = TestNetworks::default();
    for vm in group::vms() {
        known.mappings.insert(vm, from(mappings.clone()));
    }
    change(&mut known);
    let mut world = World::new(json!({}));
    world.seen.target.test_networks = Seen::Present(known);
    world
}

#[test]
fn a_test_vm_gets_the_test_network_of_its_cluster() {
    let pod = json!({ "name": "default", "pod": {} });
    let lan = json!({ "name": "lan", "multus": { "networkName": "nets/test" } });
    for (cluster, expected) in [("west", json!([pod, lan])), ("east", json!([pod]))] {
        let mut world = with_test_network(cluster, "nets/test", |_| {});
        world.until(TestPhase::Running);
        let copy = world.objects(VM)[0];
        assert_eq!(copy["spec"]["template"]["spec"]["networks"], expected);
        let status = world.status();
        let isolation = conditions::get(&status.conditions, "IsolationEnforced").unwrap();
        assert_eq!(isolation.message.contains("nets/test"), cluster == "west");
    }
}

#[test]
fn a_missing_or_production_network_fails_the_test_before_anything_is_held() {
    fn network() -> Network {
        Network::parse("nets/test", "")
    }
    for mut world in [
        with_test_network("west", "shop/lan", |_| {}),
        with_test_network("west", "nets/test", |it| it.missing.extend([network()])),
        with_test_network("west", "nets/test", |it| {
            it.in_production.insert(network(), "erp/db".into());
        }),
    ] {
        world.until(TestPhase::Failed);
        assert_eq!(world.said("Failed").1, "TestNetworkInvalid");
        assert_eq!(world.steps, [Step::AddFinalizer]);
    }
}

#[test]
fn a_network_that_production_takes_during_the_test_is_not_attached() {
    let mut world = with_test_network("west", "nets/test", |_| {});
    world.until(TestPhase::Provisioning);
    let Seen::Present(known) = &mut world.seen.target.test_networks else {
        panic!("no networks")
    };
    let network = Network::parse("nets/test", "");
    known.in_production.insert(network, "erp/db".into());
    world.until(TestPhase::Failed);
    assert_eq!(world.said("Failed").1, "TestNetworkInvalid");
    let creates_vm = |step: &Step| matches!(step, Step::Create(it) if it["kind"] == VM.kind);
    assert!(!world.steps.iter().any(creates_vm));
    world.left_alone();
}

#[test]
fn an_existing_volume_that_a_clone_was_bound_to_outlives_the_test() {
    let mut world = World::new(json!({}));
    world.until(TestPhase::Running);
    let mut all = world.objects.values_mut();
    let claim = all.find(|it| it["kind"] == CLAIM.kind).unwrap();
    claim["spec"]["volumeName"] = json!("lun-7");
    let volume = from(json!({"name": "lun-7"}));
    world.seen.target.volumes.insert("lun-7".into(), volume);
    world.end();
    let retains = |step: &Step| matches!(step, Step::RetainVolume(_));
    let retained = Vec::from_iter(world.steps.iter().filter(|it| retains(it)));
    assert_eq!(retained, [&Step::RetainVolume("lun-7".into())]);
    let deletes = |step: &Step| matches!(step, Step::Delete { kind, .. } if kind == "Namespace");
    assert!(world.steps.iter().position(retains) < world.steps.iter().position(deletes));
}

#[test]
fn copies_that_are_not_to_start_are_only_made() {
    let mut world = World::new(json!({ "startVMs": false, "vmNames": ["db01"] }));
    world.until(TestPhase::Running);
    assert_eq!(
        (world.objects(VM).len(), world.objects(INSTANCE).len()),
        (1, 0)
    );
    world.end();
    assert_eq!(world.phase(), TestPhase::Completed);
}

#[test]
fn a_test_gives_way_to_a_failover_at_any_time_and_keeps_its_result() {
    for phase in [
        TestPhase::Snapshotting,
        TestPhase::Starting,
        TestPhase::Running,
    ] {
        let mut world = World::new(json!({}));
        world.until(phase);
        let mut failover = group::World::in_state(
            farshore_site_recovery_api::failover_request::FailoverState::StoppingOnSource,
        )
        .seen
        .request;
        let lock = json!({ "leaseName": "l", "holder": "h", "acquiredAt": "2026-01-01T00:00:00.000000Z", "leaseDurationSeconds": 300 });
        failover.status.as_mut().unwrap().lock = Some(from(lock));
        world.seen.failovers = vec![failover];
        if phase == TestPhase::Running {
            world.until(TestPhase::Completed);
        } else {
            world.until(TestPhase::Failed);
            let expected = ("True".into(), "FailoverStarted".into());
            assert_eq!(world.said("Failed"), expected, "{phase}");
        }
        world.left_alone();
    }
}

#[test]
fn a_test_ends_with_its_time_and_a_deleted_one_takes_everything_with_it() {
    let mut world = World::new(json!({ "ttlSeconds": 600 }));
    world.until(TestPhase::Running);
    world.until(TestPhase::Completed);
    assert!((600..700).contains(&(world.now.as_second() - group::at(0).as_second())));
    world.left_alone();

    let mut world = World::new(json!({}));
    world.until(TestPhase::Running);
    world.seen.test.metadata.deletion_timestamp = Some(
        k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(world.now),
    );
    world.end();
    world.left_alone();
}

#[test]
fn nothing_is_done_about_a_cluster_that_is_silent() {
    for phase in [
        TestPhase::Snapshotting,
        TestPhase::Running,
        TestPhase::CleaningUp,
    ] {
        let mut world = World::new(json!({}));
        world.until(TestPhase::Snapshotting);
        if phase != TestPhase::Snapshotting {
            world.until(TestPhase::Running);
        }
        if phase == TestPhase::CleaningUp {
            world.seen.test.spec.cleanup = true;
            world.until(phase);
        }
        let mut silent = world.seen.clone();
        silent.target = Target::unknown("no answer within 5 s");
        let decision = decide(&silent, world.now);
        assert_eq!(
            (decision.steps, decision.status.phase),
            (vec![], Some(phase)),
            "{phase}"
        );
    }
}

#[test]
fn a_verification_that_fails_is_the_result_of_the_test() {
    let mut world = World::new(
        json!({ "hooks": { "verify": [{ "name": "ping", "namespace": "x",
        "jobTemplate": { "metadata": { "annotations": { "exit": "1" } }, "spec": {} } }] } }),
    );
    world.until(TestPhase::Running);
    assert_eq!(
        world.said("Verified"),
        ("False".into(), "HookFailed".into())
    );
    world.end();
    assert_eq!(
        (world.phase(), world.said("Failed").1),
        (TestPhase::Failed, "HookFailed".into())
    );
}

/// A test with a hook, whose VMs have run for so many seconds without being Ready.
fn booting(seconds: i64) -> World {
    let hooks: Value = serde_json::from_str(VERIFY).unwrap();
    let mut world = World::new(json!({ "hooks": hooks }));
    world.ready = false;
    world.until(TestPhase::Starting);
    let end = world.now + SignedDuration::from_secs(seconds);
    while world.now < end {
        world.round(usize::MAX);
    }
    world
}

#[test]
fn a_test_is_verified_and_measured_only_when_its_guests_are_ready() {
    let mut world = booting(120);
    assert_eq!(
        (world.phase(), world.objects(JOB).len()),
        (TestPhase::Starting, 0)
    );
    assert_eq!(world.said("Started").0, "False");
    world.ready = true;
    world.until(TestPhase::Running);
    for type_ in ["GuestsReady", "GuestsSeen", "Started", "Verified"] {
        assert_eq!(world.said(type_).0, "True", "{type_}");
    }
    let vm = world.status().vm_statuses.remove(0);
    assert!(vm.end_time.unwrap().0.as_second() - vm.start_time.unwrap().0.as_second() >= 120);
}

#[test]
fn a_test_waits_for_the_agent_of_a_guest_without_a_probe() {
    let mut world = World::new(json!({}));
    world.has_probes = false;
    world.until(TestPhase::Starting);
    world.now += SignedDuration::from_secs(120);
    world.round(usize::MAX);
    assert_eq!(world.phase(), TestPhase::Starting);
    world.has_agents = true;
    world.round(usize::MAX);
    assert_eq!(world.phase(), TestPhase::Running);
    assert!(world.status().has_seen_guests());
    let vm = world.status().vm_statuses.remove(0);
    assert!(vm.end_time.unwrap().0.as_second() - vm.start_time.unwrap().0.as_second() >= 120);
}

#[test]
fn a_guest_that_gives_no_sign_is_only_powered_on_and_fails_no_test() {
    for ttl in [60, 3600] {
        let mut world = World::new(json!({ "ttlSeconds": ttl }));
        world.has_probes = false;
        world.until(TestPhase::Running);
        assert_eq!(world.said("GuestsSeen").1, "PoweredOn");
        let vms = world.status().vm_statuses;
        assert!(vms.iter().all(|vm| vm.end_time.is_none()));

        let mut slow = world.clone();
        slow.has_agents = true;
        slow.round(usize::MAX);
        assert!(slow.status().has_seen_guests());
        world.end();
        assert_eq!(world.phase(), TestPhase::Completed);
    }
}

#[test]
fn guests_that_are_never_ready_fail_the_test_and_stay_to_be_inspected() {
    assert_eq!(booting(590).phase(), TestPhase::Starting);
    let mut world = booting(620);
    let failed = ("False".to_owned(), "GuestNotReady".to_owned());
    assert_eq!(world.said("Verified"), failed);
    assert!(
        json!(world.status())
            .to_string()
            .contains("test-ignore-readiness")
    );
    assert!(
        world
            .status()
            .vm_statuses
            .iter()
            .all(|vm| vm.end_time.is_none())
    );

    world.ready = true;
    world.round(usize::MAX);
    assert_eq!(
        (world.phase(), world.said("Started")),
        (TestPhase::Running, failed)
    );
    assert_eq!((world.objects(VM).len(), world.objects(JOB).len()), (2, 0));
    world.end();
    assert_eq!(world.said("Failed").1, "GuestNotReady");
    world.left_alone();
}

#[test]
fn only_the_listed_probes_are_ignored_and_the_result_names_them() {
    let mut world = booting(10);
    for (listed, phase) in [
        ("shop/db01", TestPhase::Starting),
        ("shop/db01, shop/web01", TestPhase::Verifying),
    ] {
        let key = "siterecovery.trilio.io/test-ignore-readiness";
        let group = world.seen.group.as_mut().unwrap();
        group.metadata.annotations = Some([(key.into(), listed.into())].into());
        world.round(usize::MAX);
        assert_eq!(world.phase(), phase);
    }
    let status = json!(world.status()).to_string();
    assert!(status.contains("The boot of VM shop/db01, shop/web01 was not waited for"));
}

#[test]
fn an_unchanged_world_is_left_as_it_is() {
    let mut world = World::new(json!({}));
    world.until(TestPhase::Running);
    world.round(usize::MAX);
    let before = world.status();
    world.now += SignedDuration::from_secs(60);
    let decision = world.round(usize::MAX);
    assert_eq!(
        (decision.steps, decision.notes, decision.status),
        (vec![], vec![], before)
    );
}

#[test]
fn everything_that_is_made_carries_the_label_that_finds_it() {
    let mut world = World::new(json!({ "hooks": serde_json::from_str::<Value>(VERIFY).unwrap() }));
    world.until(TestPhase::Running);
    let seen: BTreeSet<&str> = world.objects.values().map(|o| text(o, "/kind")).collect();
    assert_eq!(seen, KINDS.iter().map(|k| k.kind).collect::<BTreeSet<_>>());
    for object in world.objects.values() {
        assert_eq!(
            text(
                object,
                "/metadata/labels/siterecovery.trilio.io~1test-failover"
            ),
            "friday",
            "{}",
            objects::title(object)
        );
    }
    assert_eq!(
        (world.objects(NAMESPACE).len(), world.objects(CONTENT).len()),
        (1, 4)
    );
}

impl World {
    /// Changes the standby of db01 and its DRBDResource, which gets these options.
    fn db01(&mut self, options: Value, change: impl FnOnce(&mut Value, &mut DRBDResource)) {
        let Seen::Present(vms) = &mut self.seen.target.vms else {
            panic!("no VMs")
        };
        let resource = self.resources.values_mut().next().unwrap();
        resource.spec.options = serde_json::from_value(options).unwrap();
        change(vms.values_mut().next().unwrap(), resource);
    }
}

#[test]
fn a_test_vm_has_what_it_needs_and_nothing_that_collides_with_production() {
    let mut world = World::new(json!({ "vmNames": ["db01"] }));
    world.db01(
        json!({ "volumes": { "db01-1": { "claimBytes": 3_i64 << 30 } } }),
        |vm, resource| {
            resource.spec.volumes[1].volume_mode = from(json!("Filesystem"));
            let spec = &mut vm["spec"]["template"]["spec"];
            spec["domain"]["devices"]["interfaces"] =
                json!([{ "name": "default", "macAddress": "02:00:00:aa:bb:01" }]);
            spec["priorityClassName"] = json!("high");
            spec["volumes"][1]["persistentVolumeClaim"]["readOnly"] = json!(true);
            spec["volumes"][2] =
                json!({ "name": "token", "serviceAccount": { "serviceAccountName": "db" } });
        },
    );
    let labels = json!({ "pod-security.kubernetes.io/enforce": "privileged", "kubernetes.io/metadata.name": "shop", "argocd.argoproj.io/managed-by": "x" });
    world.seen.target.namespace_labels = Seen::Present(from(json!({ "shop": labels })));
    world.until(TestPhase::Running);
    let spec = &world.objects(VM)[0]["spec"]["template"]["spec"];
    assert_eq!(
        spec["domain"]["devices"]["interfaces"],
        json!([{ "name": "default" }])
    );
    assert!(spec["priorityClassName"].is_null());
    assert_eq!(
        spec["volumes"][1]["persistentVolumeClaim"]["readOnly"],
        true
    );
    let claim = |c: &Value| {
        (
            text(c, "/spec/volumeMode").to_owned(),
            text(c, "/spec/resources/requests/storage").parse().unwrap(),
        )
    };
    let claims: Vec<(String, i64)> = world.objects(CLAIM).into_iter().map(claim).collect();
    assert_eq!(
        claims,
        [("Block".into(), 2 << 30), ("Filesystem".into(), 3 << 30)]
    );
    let account = world.objects(objects::ACCOUNT)[0];
    assert_eq!(
        objects::title(account),
        format!(
            "ServiceAccount {}/db",
            world.status().test_namespace.unwrap()
        )
    );
    assert_eq!(
        world.objects(NAMESPACE)[0]["metadata"]["labels"],
        json!({ "pod-security.kubernetes.io/enforce": "privileged", "siterecovery.trilio.io/zone": "m", "siterecovery.trilio.io/test-failover": "friday" })
    );
}

#[test]
fn persistent_state_is_restored_where_it_can_be_mounted_and_named_otherwise() {
    for (mode, fs_type, restored) in [
        ("Block", "ext4", true),
        ("Block", "xfs", false),
        ("Filesystem", "ext4", false),
    ] {
        let mut world = World::new(json!({ "vmNames": ["db01"] }));
        let class = json!({ "metadata": { "name": "fast" }, "provisioner": "csi", "parameters": { "csi.storage.k8s.io/fstype": fs_type } });
        world.seen.target.storage_classes = Seen::Present(vec![from(class)]);
        let origin = json!({ "state": { "claim": "plain", "storageClass": "fast" } });
        world.db01(
            json!({ "volumes": { "db01-1": { "origin": origin } } }),
            |_, resource| {
                resource.spec.volumes[1].name = "persistent-state".into();
                resource.spec.volumes[1].volume_mode = from(json!(mode));
            },
        );
        world.until(TestPhase::Running);
        let claims = world.objects(CLAIM);
        let state = claims
            .iter()
            .find(|c| c["metadata"]["labels"]["persistent-state-for"] == "db01");
        assert_eq!(
            state.map(|c| text(c, "/spec/volumeMode")),
            restored.then_some("Filesystem")
        );
        assert_eq!(
            world.said("StateRestored").0 == "True",
            restored,
            "{mode} {fs_type}"
        );
    }
}

#[test]
fn a_test_is_refused_in_strict_mode_while_replicas_differ_and_when_it_comes_from_a_backup() {
    let mut strict = World::new(json!({}));
    strict.db01(json!({ "strict": true }), |_, _| {});
    let mut restored = World::new(json!({}));
    restored.seen.test.metadata.annotations = Some(
        [(
            "siterecovery.trilio.io/accepted-as".into(),
            "friday/old".into(),
        )]
        .into(),
    );
    let mut differing = World::new(json!({}));
    for request in &mut differing.seen.requests {
        let found = json!({"type": "ReplicasVerified", "status": "False", "reason": "ReplicasDiffer",
            "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let status = request.status.get_or_insert_default();
        status
            .conditions
            .push(serde_json::from_value(found).unwrap());
    }
    for (mut world, reason) in [
        (strict, "StrictMode"),
        (restored, "Restored"),
        (differing, "ReplicasDiffer"),
    ] {
        world.until(TestPhase::Failed);
        assert_eq!(world.said("Failed").1, reason);
        assert!(
            world.steps.iter().all(|s| *s == Step::AddFinalizer),
            "{:?}",
            world.steps
        );
    }
}

#[test]
fn the_namespace_of_a_hook_is_reported_as_ignored() {
    let hooks: Value = serde_json::from_str(VERIFY).unwrap();
    for (spec, ignored) in [(json!({}), false), (json!({ "hooks": hooks }), true)] {
        let mut world = World::new(spec);
        world.until(TestPhase::Running);
        let all = world.status().conditions;
        assert_eq!(conditions::is_true(&all, "FieldsIgnored"), ignored);
    }
}

#[test]
fn a_deleted_verification_is_not_run_again() {
    let mut world = World::new(json!({ "hooks": serde_json::from_str::<Value>(VERIFY).unwrap() }));
    world.until(TestPhase::Verifying);
    world.look();
    world.seen.test.status = Some(decide(&world.seen, world.now).status);
    world.objects.retain(|(kind, ..), _| kind != "Job");
    world.until(TestPhase::Running);
    assert_eq!(
        (world.objects(JOB).len(), world.said("Verified").0),
        (0, "False".into())
    );
}

#[test]
fn pending_claims_are_deleted_before_the_namespace_with_their_snapshots() {
    let mut world = World::new(json!({ "startVMs": false }));
    world.until(TestPhase::Running);
    for claim in world
        .objects
        .values_mut()
        .filter(|o| o["kind"] == CLAIM.kind)
    {
        claim["status"] = json!({ "phase": "Pending" });
    }
    world.seen.test.spec.cleanup = true;
    world.until(TestPhase::CleaningUp);
    world.round(usize::MAX);
    let left = [CLAIM, VM, NAMESPACE].map(|kind| world.objects(kind).len());
    assert_eq!(left, [0, 0, 1]);
    world.end();
    world.left_alone();
}

#[test]
fn a_class_that_retains_is_avoided_and_what_is_retained_is_named() {
    let mut world = World::new(json!({}));
    let class = |name: &str, policy: &str| json!({ "metadata": { "name": name }, "driver": "csi", "deletionPolicy": policy });
    world.seen.target.snapshot_classes =
        Seen::Present(vec![class("backups", "Retain"), class("snaps", "Delete")]);
    world.until(TestPhase::Running);
    assert_eq!(
        world.objects(CONTENT)[0]["spec"]["volumeSnapshotClassName"],
        "snaps"
    );

    world.seen.test.spec.cleanup = true;
    while !world.objects(CONTENT).is_empty() {
        world.round(usize::MAX);
    }
    world.look();
    let content = world.seen.target.contents.values_mut().next().unwrap();
    content["spec"]["deletionPolicy"] = json!("Retain");
    let notes = decide(&world.seen, world.now).notes;
    assert_eq!(
        Vec::from_iter(notes.iter().map(|n| &*n.reason)),
        ["SnapshotRetained"]
    );
}

#[test]
fn a_test_vm_has_no_owner_file_or_network_of_production() {
    let mut world = World::new(json!({ "vmNames": ["db01"] }));
    world.db01(json!({}), |vm, _| {
        vm["metadata"]["ownerReferences"] = json!([{ "name": "production" }]);
        for key in ["app.kubernetes.io/instance", "helm.toolkit.fluxcd.io/name"] {
            vm["metadata"]["labels"][key] = json!("production");
        }
        for key in [
            "meta.helm.sh/release-name",
            "argocd.argoproj.io/tracking-id",
        ] {
            vm["metadata"]["annotations"][key] = json!("production");
        }
        let template = &mut vm["spec"]["template"];
        template["metadata"]["annotations"]["k8s.v1.cni.cncf.io/networks"] = json!("production");
        template["spec"]["volumes"][2] =
            json!({ "name": "log", "hostDisk": { "path": "/production.img", "capacity": "5Gi" } });
    });
    world.until(TestPhase::Running);
    let copy = world.objects(VM)[0];
    assert!(!copy.to_string().contains("production"), "{copy:#}");
    assert_eq!(
        text(copy, "/spec/template/spec/volumes/2/emptyDisk/capacity"),
        "5Gi"
    );
}

#[test]
fn no_test_vm_is_created_on_a_volume_that_is_not_its_clone() {
    let mut world = World::new(json!({ "vmNames": ["db01"] }));
    world
        .seen
        .target
        .volumes
        .insert("archive".into(), Default::default());
    world.until(TestPhase::Provisioning);
    for (volume, vms) in [("", 0), ("archive", 0), ("unread", 0), ("pvc-u1", 1)] {
        for claim in world
            .objects
            .values_mut()
            .filter(|it| it["kind"] == CLAIM.kind)
        {
            claim["metadata"]["uid"] = json!("u1");
            claim["spec"]["volumeName"] = json!(volume);
        }
        world.round(usize::MAX);
        assert_eq!(world.objects(VM).len(), vms, "{volume}");
    }
}

#[test]
fn the_default_lifetime_allows_for_clones_by_their_size() {
    // Four disks of 90 GiB get four hours.
    for (ttl, gib, hours) in [(3600, 1, 1), (3600, 90, 5), (7200, 90, 2)] {
        let mut world = World::new(json!({ "ttlSeconds": ttl }));
        for volume in world
            .resources
            .values_mut()
            .flat_map(|it| &mut it.spec.volumes)
        {
            volume.size_bytes = gib << 30;
        }
        world.clones = false;
        world.until(TestPhase::Provisioning);
        while world.phase() == TestPhase::Provisioning && world.now < group::at(86_400) {
            world.round(usize::MAX);
            world.now += SignedDuration::from_mins(10);
        }
        assert_eq!(
            world.now.duration_since(group::at(0)).as_hours(),
            hours,
            "{ttl} s, {gib} GiB"
        );
    }
}

#[test]
fn a_large_group_is_held_a_few_vms_at_a_time_for_as_long_as_snapshots_are_cut() {
    let mut world = World::new(json!({}));
    let model = world.resources.values().next().unwrap().clone();
    for n in 0..30 {
        let vm = VmRef::new("shop", &format!("vm{n:02}"));
        let mut resource = model.clone();
        resource.metadata.name = Some(format!("drbd-{}", vm.name));
        world.seen.requests.push(group::request(&vm, "east"));
        let members = &mut world.seen.group.as_mut().unwrap().spec.members;
        members.push(from(json!({ "vmRef": vm })));
        world.resources.insert(vm, resource);
    }
    for batch in 1..=4 {
        world.cuts = false;
        for _ in 0..4 {
            world.round(usize::MAX);
        }
        let held = world
            .resources
            .values()
            .filter(|it| it.spec.held_until.is_some());
        assert_eq!(held.count(), 8, "batch {batch}");
        world.now += SignedDuration::from_secs(250);
        world.cuts = true;
        world.round(usize::MAX);
    }
    assert_eq!((world.phase(), world.torn), (TestPhase::Provisioning, 0));
    assert_eq!(world.objects(SNAPSHOT).len(), 64);
}

#[test]
fn a_test_clones_the_recorded_snapshots_and_verifies_only_a_point_that_a_restore_accepts() {
    // In the second case, the VMs' claims were replaced after the point.
    for (claims_from, is_verified) in [(-60, true), (60, false)] {
        let mut world = World::new(json!({}));
        world.seen.test.metadata.annotations = Some([(POINT.into(), "noon".into())].into());
        let status = world
            .seen
            .group
            .as_mut()
            .unwrap()
            .status
            .get_or_insert_default();
        status.recovery_points = vec![Point::new(
            "noon",
            world.now,
            PointReason::Scheduled,
            "west",
        )];
        let node = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        let mut point = Contents {
            config_map: json!({}),
            vms: BTreeMap::new(),
            damaged: BTreeSet::new(),
            claims: BTreeMap::new(),
            site: Site {
                nodes: vec![Arc::new(from(node))],
                classes: ["fast".into()].into(),
            },
        };
        let data = json!({
            "source": {"snapshot": {"content": "c", "uid": "u", "driver": "csi", "handle": "recorded"}},
            "volume": "pv", "bytes": 1, "location": {"storageClass": "fast"}, "takenAt": world.now,
        });
        for (vm, resource) in &world.resources {
            let mut disks = Vec::new();
            for volume in &resource.spec.volumes {
                disks.push(
                    json!({"volume": volume, "options": {}, "snapshot": "deleted", "data": data}),
                );
                let claim = from(json!({"creationTimestamp": group::at(claims_from)}));
                point.claims.insert(
                    format!("shop/{}", volume.pvc_name),
                    vec![Seen::Present(claim)],
                );
            }
            point.vms.insert(
                vm.clone(),
                from(json!({"vm": vm, "manifest": standby(vm), "disks": disks})),
            );
        }
        world.look();
        world.seen.target.rewind_to("noon", Seen::Present(point));
        let mut never_ready = World {
            ready: false,
            ..world.clone()
        };
        never_ready.until(TestPhase::Running);
        let mut powered_on = World {
            has_probes: false,
            ..world.clone()
        };
        powered_on.until(TestPhase::Running);
        world.until(TestPhase::Running);
        let handles = world
            .objects(CONTENT)
            .into_iter()
            .map(|it| text(it, "/spec/source/snapshotHandle"));
        assert_eq!(Vec::from_iter(handles), ["recorded"; 4]);
        let marks = |step: &Step| matches!(step, Step::AnnotatePoint { patch, .. } if patch["metadata"]["annotations"][VERIFIED].is_string());
        assert_eq!(world.steps.iter().any(marks), is_verified);
        assert!(!never_ready.steps.iter().any(marks));
        assert!(!powered_on.steps.iter().any(marks));
    }
}

#[test]
fn a_test_gets_internal_services_and_policies_only_where_they_cannot_open_its_isolation() {
    for (isolation, policy) in [("Isolated", "isolated"), ("None", "office")] {
        let mut world = World::new(json!({"networkIsolation": isolation}));
        let metadata = |name: &str| json!({"name": name, "namespace": "shop", "annotations": {"example.com/host": "shop"}});
        let selector = json!({"kubevirt.io": "virt-launcher"});
        world.seen.target.network = vec![
            json!({"kind": "NetworkPolicy", "metadata": metadata("office"), "spec": {"podSelector": {}, "ingress": [{}]}}),
            json!({"kind": "Service", "metadata": metadata("other"), "spec": {"selector": {"app": "other"}}}),
            json!({"kind": "Service", "metadata": metadata("web"), "spec": {
                "type": "LoadBalancer", "externalIPs": ["192.0.2.1"], "selector": selector, "ports": [{"port": 80, "nodePort": 30080}]}}),
        ];
        world.until(TestPhase::Running);
        let policies = world.objects(objects::POLICY);
        assert_eq!(
            Vec::from_iter(policies.iter().map(|it| text(it, "/metadata/name"))),
            [policy]
        );
        if policy == "office" {
            let spec = &policies[0]["spec"];
            assert_eq!(spec["podSelector"], json!({"matchLabels": selector}));
            let jobs = &spec["ingress"][1]["from"][0]["podSelector"]["matchExpressions"][0];
            assert_eq!(jobs["operator"], "NotIn");
        }
        let [service] = world.objects(farshore_common::kind::SERVICE)[..] else {
            panic!("not one Service");
        };
        assert_eq!(
            service["spec"],
            json!({"selector": selector, "ports": [{"port": 80}]})
        );
        assert!(service["metadata"]["annotations"].is_null());
    }
}
