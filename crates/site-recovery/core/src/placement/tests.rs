//! Cases as data: `cases/*.yaml` in, the decision out as a snapshot.

use farshore_common::storage::mark::{self, Role as LastRole};
use farshore_site_recovery_api::drbd::Role;
use jiff::Timestamp;
use proptest::prelude::*;
use serde_json::json;

use super::*;

fn now() -> Timestamp {
    "2026-01-01T00:00:00Z".parse().unwrap()
}

/// A case is one YAML file: what is observed.
#[test]
fn cases() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/placement/cases");
    let mut files: Vec<_> = std::fs::read_dir(folder)
        .unwrap()
        .map(|f| f.unwrap().path())
        .filter(|p| p.extension().is_some_and(|e| e == "yaml"))
        .collect();
    files.sort();
    assert!(!files.is_empty());
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let seen: Observed =
            serde_saphyr::from_str(&text).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
        let name = file.file_stem().unwrap().to_string_lossy().into_owned();
        insta::with_settings!({snapshot_path => "cases", prepend_module_to_snapshot => false, description => text.lines().next().unwrap_or_default()}, {
            insta::assert_yaml_snapshot!(name, decide(&seen, now()));
        });
    }
}

#[test]
fn metadata_is_one_mib_for_little_and_grows_with_the_data() {
    for (data, expect) in [
        (1_i64, 1_i64),
        (1 << 30, 1),
        (10 << 30, 1),
        (31 << 30, 2),
        (100 << 30, 4),
        (1 << 40, 33),
    ] {
        assert_eq!(metadata_bytes(data), expect << 20, "{data}");
    }
}

fn seen(nodes: Vec<Node>, vm_node: Option<String>, hint: Option<String>) -> Observed {
    let resource = serde_json::from_value(json!({
        "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "DRBDResource",
        "metadata": {"name": "drbd-shop-db01-0011aabb", "namespace": "shop", "uid": "u1", "generation": 1},
        "spec": {
            "vmRef": {"name": "db01"}, "zone": "metro1", "cluster": "west", "peerCluster": "east", "role": "Secondary",
            "roleEpoch": 1, "nodeHint": hint,
            "volumes": [{"index": 0, "name": "root", "pvcName": "db01-root", "storageClass": "lab-block", "sizeBytes": 1_048_576, "port": 7000}],
        },
    }))
    .unwrap();
    Observed {
        nodes,
        vm_node,
        volumes: vec![VolumeClaims::default()],
        ..Observed::new(resource, "west")
    }
}

fn eligible(name: &str) -> Node {
    let labels = [(HOSTNAME, name), ("kubevirt.io/schedulable", "true")];
    Node {
        name: name.into(),
        labels: labels.map(|(k, v)| (k.into(), v.into())).into(),
        address: Some("10.0.0.1".into()),
        ready: true,
        agent: true,
        ..Node::default()
    }
}

fn taint(key: &str) -> k8s_openapi::api::core::v1::Taint {
    serde_json::from_value(json!({"key": key, "effect": "NoSchedule"})).unwrap()
}

prop_compose! {
    fn any_node()(n in 0..5_usize, ready: bool, cordoned: bool, tainted: bool, startup: bool, bound in 0..3_usize, address: bool) -> Node {
        let mut taints = Vec::new();
        if tainted { taints.push(taint("example.com/special")); }
        if startup { taints.push(taint(farshore_site_recovery_api::meta::taints::NOT_READY)); }
        Node { address: address.then(|| "10.0.0.1".to_string()), ready, cordoned, taints, bound, ..eligible(&format!("n{n}")) }
    }
}

/// What the API server holds after the steps were carried out.
fn carry_out(seen: &Observed, decision: &Decision) -> Observed {
    let mut after = seen.clone();
    let claim = |new: &NewClaim| Claim {
        uid: format!("uid-{}", new.name),
        bytes: new.bytes,
        asked: new.bytes,
        block: true,
        bound: true,
        created: !new.owned,
        owner: new.owned.then(|| "u1".to_string()),
        ..Claim::default()
    };
    for step in &decision.steps {
        match step {
            Step::AddFinalizer => {
                after.resource.metadata.finalizers = Some(vec![finalizers::PLACEMENT.into()])
            }
            Step::RemoveFinalizer => after.resource.metadata.finalizers = None,
            Step::Bind { node, address, .. } => {
                after.resource.spec.node_name = Some(node.clone());
                after.resource.spec.local =
                    Some(farshore_site_recovery_api::drbd_resource::Endpoint {
                        node_name: node.clone(),
                        address: address.clone(),
                    });
            }
            Step::CreateClaim(new) if new.owned => after.volumes[0].metadata = Some(claim(new)),
            Step::CreateClaim(new) => after.volumes[0].backing = Some(claim(new)),
            Step::GrowClaim { name, bytes } => {
                let volume = &mut after.volumes[0];
                let data = *name == after.resource.spec.volumes[0].pvc_name;
                let claim = match data {
                    true => &mut volume.backing,
                    false => &mut volume.metadata,
                };
                let claim = claim.as_mut().unwrap();
                (claim.asked, claim.bytes) = (*bytes, *bytes);
            }
            Step::CreateAnchor(new) => {
                after.anchor = Some(Anchor {
                    uid: "a1".into(),
                    owner: Some("u1".into()),
                    node: Some(new.node.clone()),
                    selects: None,
                    phase: "Running".into(),
                    claims: Some(new.claims.clone()),
                    ..Anchor::default()
                });
            }
            Step::ReplaceClaim { .. } => unreachable!("these claims bind at once"),
            Step::DeleteAnchor { .. } => after.anchor = None,
            Step::ForceDeleteAnchor { .. } | Step::RecordRequest { .. } => {
                unreachable!("these disks are neither removed nor copies")
            }
            Step::AcknowledgeResync(value) => annotate(&mut after, BYPASS_ACKNOWLEDGED, value),
        }
    }
    if let Some(status) = &decision.status {
        let old = after.resource.status.get_or_insert_default();
        old.anchor_pod.clone_from(&status.anchor_pod);
        old.backing_uids.clone_from(&status.backing_uids);
        old.conditions.clone_from(&status.conditions);
    }
    after
}

fn annotate(seen: &mut Observed, key: &str, value: &str) {
    let all = seen.resource.metadata.annotations.get_or_insert_default();
    all.insert(key.into(), value.into());
}

fn all_well() -> Observed {
    serde_saphyr::from_str(include_str!("cases/all-well.yaml")).unwrap()
}

fn writer() -> User {
    User {
        claim: "db01-root".into(),
        kind: UserKind::Instance,
        name: "db01".into(),
        node: Some("n2".into()),
        writes: true,
        terminating: false,
    }
}

/// The message of `Bypassed` after some looks at these users.
fn bypassed(world: &mut Observed, users: &[User]) -> Option<String> {
    world.users = Some(users.into());
    for _ in 0..2 {
        *world = carry_out(world, &decide(world, now()));
    }
    previous(world, condition::BYPASSED).map(|c| c.message.clone())
}

#[test]
fn a_bypass_is_remembered_until_the_next_full_resync() {
    let mut world = all_well();
    for resync in ["1", "2"] {
        let message = bypassed(&mut world, &[writer()]).unwrap();
        assert!(message.contains("VMI shop/db01"), "{message}");
        assert_eq!(bypassed(&mut world, &[]), Some(message));
        annotate(&mut world, BYPASS_CLEARED, resync);
        assert_eq!(bypassed(&mut world, &[]), None);
    }
    annotate(&mut world, BYPASS_CLEARED, "3");
    bypassed(&mut world, &[writer()]);
    assert!(
        bypassed(&mut world, &[]).is_some(),
        "it outlived the resync"
    );
}

#[test]
fn what_cannot_write_below_drbd_is_no_bypass() {
    let harmless = [
        User {
            writes: false,
            ..writer()
        },
        User {
            node: None,
            ..writer()
        },
        User {
            terminating: true,
            ..writer()
        },
        User {
            kind: UserKind::KubeVirtPod,
            ..writer()
        },
        User {
            claim: "an-origin".into(),
            ..writer()
        },
    ];
    assert_eq!(bypassed(&mut all_well(), &harmless), None);
    let mut worlds = [all_well(), all_well(), all_well(), all_well()];
    worlds[0].resource.spec.options.staged = true;
    annotate(&mut worlds[1], Record::Options.annotation(), "{");
    worlds[2].resource.spec.joining = worlds[2].resource.spec.volumes.pop();
    worlds[3].resource.metadata.deletion_timestamp =
        Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(now()));
    let user = User {
        claim: "db01-data".into(),
        ..writer()
    };
    for mut world in worlds {
        world.users = Some(vec![user.clone()]);
        let status = decide(&world, now()).status.unwrap_or_default();
        assert_eq!(
            conditions::get(&status.conditions, condition::BYPASSED),
            None
        );
    }
}

#[test]
fn a_metadata_claim_without_a_volume_names_the_setting_and_is_recreated_in_that_class() {
    let mut world = all_well();
    let claim = world.volumes[0].metadata.as_mut().unwrap();
    (claim.bound, claim.asked, claim.bytes) = (false, 4 << 30, 4 << 30);
    claim.class = Some("lab-block".into());
    claim.created_at = Some(Timestamp::UNIX_EPOCH);
    claim.warning = Some(Warning {
        reason: "ProvisioningFailed".into(),
        message: "smaller than the backing image".into(),
    });
    let status = decide(&world, now()).status.unwrap();
    let pending = conditions::get(&status.conditions, condition::METADATA_READY).unwrap();
    assert!(pending.message.contains("spec.metadataStorageClasses.east"));

    let mut slow = world.clone();
    let claim = slow.volumes[0].metadata.as_mut().unwrap();
    claim.warning.as_mut().unwrap().reason = "ExternalProvisioning".into();
    let status = decide(&slow, now()).status.unwrap();
    let pending = conditions::get(&status.conditions, condition::METADATA_READY).unwrap();
    assert_eq!(pending.reason, reasons::CLAIM_PENDING);
    assert!(!pending.message.contains("metadataStorageClasses"));

    world.resource.spec.options.metadata_class = Some("plain".into());
    let steps = decide(&world, now()).steps;
    assert!(matches!(&steps[..], [Step::ReplaceClaim { with, .. }] if with.bytes == 1 << 20));
    world.volumes[0].metadata = None;
    let steps = decide(&world, now()).steps;
    assert!(matches!(&steps[..], [Step::CreateClaim(new)] if new.storage_class == "plain"));
}

#[test]
fn anchors_leave_a_node_that_is_out_of_service_unless_they_keep_a_deleted_claim() {
    let deletions = |world: &Observed| {
        let steps = decide(world, now()).steps.into_iter();
        steps
            .filter(|step| matches!(step, Step::DeleteAnchor { .. }))
            .count()
    };
    let mut world = all_well();
    world.added.insert(1, Anchor::default());
    world.nodes[1].ready = false;
    world.nodes[1].taints = vec![taint("node.kubernetes.io/out-of-service")];
    assert_eq!(deletions(&world), 2);
    world.resource.status.get_or_insert_default();
    world.resource.metadata.deletion_timestamp = Some(meta::time(now()));
    world.resource.metadata.finalizers = Some(vec![finalizers::DRBD_TEARDOWN.into()]);
    assert_eq!(deletions(&world), 2);
    world.volumes[0].backing.as_mut().unwrap().deleting = true;
    assert_eq!(deletions(&world), 0);
}

/// A running pod with these disks, as the spec has them now.
fn pod_with_all_disks(world: &Observed, uid: &str) -> Anchor {
    let name = resource_name(world);
    let volumes = world.resource.spec.volumes.iter();
    let claims = volumes.flat_map(|v| [v.pvc_name.clone(), names::metadata_pvc(&name, v.index)]);
    Anchor {
        uid: uid.into(),
        claims: Some(claims.collect()),
        ..all_well().anchor.unwrap()
    }
}

/// The agent has released the first disk, which the anchor pod still has.
fn after_a_removal() -> Observed {
    let mut world = all_well();
    world.anchor = Some(pod_with_all_disks(&world, "old"));
    world.resource.spec.volumes.remove(0);
    world.volumes.remove(0);
    let status = world.resource.status.get_or_insert_default();
    status.observed_generation = world.resource.metadata.generation;
    world
}

#[test]
fn the_other_disks_stay_attached_while_a_removed_one_is_released() {
    let steps = |world: &Observed| {
        let decision = decide(world, now());
        let all = decision.status.unwrap().conditions;
        assert!(conditions::is_true(&all, condition::BACKING_READY));
        decision.steps
    };
    let mut world = after_a_removal();
    let name = resource_name(&world);
    let rest = pod_with_all_disks(&world, "new");
    let pending = Anchor {
        phase: "Pending".into(),
        ..rest.clone()
    };
    let create = |name: String| {
        [Step::CreateAnchor(NewAnchor {
            name,
            node: "n2".into(),
            claims: rest.claims.clone().unwrap(),
            mounts: BTreeMap::new(),
        })]
    };
    let delete = |name: String, uid: &str| {
        [Step::ForceDeleteAnchor {
            name,
            uid: uid.into(),
        }]
    };
    assert_eq!(steps(&world), create(handover_pod(&name)));
    world.handover = Some(pending.clone());
    assert!(steps(&world).is_empty());
    world.handover = Some(rest.clone());
    assert_eq!(steps(&world), delete(names::anchor_pod(&name), "old"));
    world.anchor = None;
    assert_eq!(steps(&world), create(names::anchor_pod(&name)));
    world.anchor = Some(pending);
    assert!(steps(&world).is_empty());
    world.anchor = Some(rest.clone());
    assert_eq!(steps(&world), delete(handover_pod(&name), "new"));
    world.handover = None;
    assert!(steps(&world).is_empty());
}

#[test]
fn a_handover_needs_the_agents_report_and_a_pod_that_can_start() {
    let mut worlds: [Observed; 4] = std::array::from_fn(|_| after_a_removal());
    worlds[0].resource.metadata.generation = Some(4);
    worlds[1].nodes[1].cordoned = true;
    worlds[2].volumes[0].backing.as_mut().unwrap().deleting = true;
    worlds[3].volumes[0].backing.as_mut().unwrap().access_modes = vec!["ReadWriteOncePod".into()];
    for world in worlds {
        assert_eq!(decide(&world, now()).steps, Vec::<Step>::new());
    }
}

#[test]
fn a_stopped_anchor_with_a_removed_disk_needs_no_handover() {
    let mut world = after_a_removal();
    world.anchor.as_mut().unwrap().stalled = true;
    let steps = decide(&world, now()).steps;
    assert!(matches!(&steps[..], [Step::DeleteAnchor { .. }]));
}

#[test]
fn a_recreated_anchor_leaves_an_exclusive_claim_to_a_pod_of_its_own() {
    let mut world = all_well();
    world.anchor = None;
    world.volumes[1].backing.as_mut().unwrap().access_modes = vec!["ReadWriteOncePod".into()];
    for is_own in [false, true] {
        world = carry_out(&world, &decide(&world, now()));
        assert_eq!(world.anchor.as_ref().unwrap().has("db01-data"), is_own);
    }
}

#[test]
fn every_anchor_goes_with_its_resource() {
    let mut world = all_well();
    world.resource.metadata.deletion_timestamp =
        Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(now()));
    world.added.insert(1, Anchor::default());
    let deleted = decide(&world, now())
        .steps
        .into_iter()
        .filter_map(|step| match step {
            Step::DeleteAnchor { name, .. } => Some(name),
            _ => None,
        });
    let name = resource_name(&world);
    let added = |index| names::added_anchor_pod(&name, index);
    assert_eq!(
        Vec::from_iter(deleted),
        [names::anchor_pod(&name), added(1)]
    );
}

proptest! {
    #[test]
    fn only_a_usable_node_is_ever_bound(nodes in prop::collection::vec(any_node(), 0..5), vm in prop::option::of(0..5_usize), hint in prop::option::of(0..5_usize)) {
        let seen = seen(nodes.clone(), vm.map(|n| format!("n{n}")), hint.map(|n| format!("n{n}")));
        for step in decide(&seen, now()).steps {
            if let Step::Bind { node, .. } = step {
                let good = nodes.iter().any(|n| n.name == node && n.ready && !n.cordoned && n.address.is_some() && !n.taints.iter().any(|t| t.key.starts_with("example.com")));
                prop_assert!(good, "{node} of {nodes:?}");
            }
        }
    }

    #[test]
    fn placement_settles_and_then_does_nothing(nodes in prop::collection::vec(any_node(), 1..5)) {
        let mut world = seen(nodes, None, None);
        for _ in 0..4 {
            let decision = decide(&world, now());
            world = carry_out(&world, &decision);
        }
        let last = decide(&world, now());
        prop_assert_eq!(&last.steps, &vec![]);
        prop_assert_eq!(&last.notes, &vec![]);
        let old = world.resource.status.as_ref().map(|s| s.conditions.clone()).unwrap_or_default();
        prop_assert_eq!(last.status.unwrap().conditions, old);
    }

    #[test]
    fn nothing_is_taken_back_while_the_agent_holds_the_resource(role in prop::sample::select(vec![Role::Primary, Role::Secondary])) {
        let node = eligible("n1");
        let mut world = seen(vec![node], None, None);
        let placed = decide(&world, now());
        world = carry_out(&world, &placed);
        world.resource.spec.role = role;
        world.resource.metadata.deletion_timestamp = Some(k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(now()));
        world.resource.metadata.finalizers = Some(vec![finalizers::DRBD_TEARDOWN.into(), finalizers::PLACEMENT.into()]);
        prop_assert_eq!(decide(&world, now()).steps, vec![]);
        world.resource.metadata.finalizers = Some(vec![finalizers::PLACEMENT.into()]);
        let anchor = Step::DeleteAnchor { name: "drbd-anchor-0011aabb".into(), uid: "a1".into() };
        prop_assert_eq!(decide(&world, now()).steps, vec![anchor, Step::RemoveFinalizer]);
    }
}

#[test]
fn a_recreated_standby_takes_only_its_own_claim_in_place_of_that_on_a_lost_node() {
    for (created, created_at) in [(true, None), (false, None), (true, Some(now()))] {
        let mut world = all_well();
        world.resource.spec.initial_source = false;
        world.resource.spec.role = Role::Secondary;
        let status = json!({"backingUIDs": {"db01-root": "lost"}});
        world.resource.status = serde_json::from_value(status).unwrap();
        world.volumes[1].backing.as_mut().unwrap().created = true;
        let claim = world.volumes[0].backing.as_mut().unwrap();
        (claim.created, claim.created_at) = (created, created_at);
        let is_taken = created && created_at.is_none();
        let status = decide(&world, now()).status.unwrap();
        assert_eq!(
            conditions::is_true(&status.conditions, condition::BACKING_READY),
            is_taken
        );
        assert_eq!(status.backing_uids["db01-root"] != "lost", is_taken);
    }
}

#[test]
fn a_standby_goes_where_it_has_room_beside_other_standbys_and_running_vms() {
    let memory = |size: &str| json!({"requests": {"memory": size}});
    let placed = |node: &str, name: &str, size: &str| {
        let placed =
            json!({"namespace": "shop", "name": name, "node": node, "constraints": memory(size)});
        serde_json::from_value::<Placed>(placed).unwrap().into()
    };
    let node = |name: &str, bound| Node {
        allocatable: [("memory".into(), "32Gi".into())].into(),
        bound,
        ..eligible(name)
    };
    let mut seen = seen(
        vec![node("n1", 1), node("n2", 2), node("n3", 0)],
        None,
        None,
    );
    seen.resource.spec.node_constraints = serde_json::from_value(memory("20Gi")).unwrap();
    seen.placed = vec![
        placed("n1", "erp", "20Gi"),
        placed("n2", "dns", "1Gi"),
        placed("n2", "ntp", "1Gi"),
    ];
    let instance =
        json!({"spec": {"domain": {"resources": memory("20Gi")}}, "status": {"nodeName": "n3"}});
    seen.running = vec![Running::from(instance).into()];
    let (chosen, _) = node::bind(&seen, &mut Decision::default());
    assert_eq!(chosen.as_deref(), Some("n2"));
}

/// A standby with one disk, whose claim has these annotations.
fn standby_with(annotations: Value) -> Observed {
    let mut world = all_well();
    (world.resource.spec.initial_source, world.resource.spec.role) = (false, Role::Secondary);
    world.resource.spec.volumes.truncate(1);
    world.volumes.truncate(1);
    let metadata = json!({"uid": "b0", "annotations": annotations});
    world.volumes[0].backing.as_mut().unwrap().metadata = serde_json::from_value(metadata).unwrap();
    world
}

fn marked(role: LastRole) -> Value {
    json!(crate::binding::mark("drbd-shop-db01-0011aabb", role).annotations())
}

#[test]
fn a_new_standby_takes_a_claim_only_with_its_mark_or_a_consent_that_names_it() {
    let of_another = json!(crate::binding::mark("drbd-web", LastRole::Standby).annotations());
    for (annotations, is_taken) in [
        (json!({}), false),
        (of_another, false),
        (marked(LastRole::Primary), false),
        (json!({mark::OVERWRITE: "true"}), false),
        (marked(LastRole::Standby), true),
        (json!({mark::OVERWRITE: "b0"}), true),
    ] {
        let mut world = standby_with(annotations.clone());
        (world.anchor, world.volumes[0].metadata) = (None, None);
        let decision = decide(&world, now());
        assert_eq!(decision.steps.is_empty(), !is_taken, "{annotations}");
        assert!(decision.marks.is_empty(), "{annotations}");
        let after = carry_out(&world, &decision);
        assert_eq!(has_refused(&after.resource, "db01-root"), !is_taken);
        let recorded = decision.status.unwrap().backing_uids;
        assert_eq!(
            recorded.contains_key("db01-root"),
            is_taken,
            "{annotations}"
        );
    }
}

/// The status of a Secondary that has replicated on the claim `b0`.
fn report(world: &mut Observed, epoch: i64, connection: &str) {
    let up_to_date = json!({"type": condition::UP_TO_DATE, "status": "True", "reason": "UpToDate", "message": "", "lastTransitionTime": now()});
    let volume = json!({
        "index": 0, "minor": 0, "role": "Secondary", "connectionState": connection, "diskState": "UpToDate",
        "peerDiskState": "UpToDate", "replicationState": "Established", "outOfSyncBytes": 0, "syncPercent": 100,
    });
    let status = json!({"backingUIDs": {"db01-root": "b0"}, "roleEpoch": epoch, "volumes": [volume], "conditions": [up_to_date]});
    world.resource.status = serde_json::from_value(status).unwrap();
}

#[test]
fn a_claim_is_marked_as_primary_until_the_peer_is_seen_to_have_its_writes() {
    let [primary, standby] = [LastRole::Primary, LastRole::Standby].map(marked);
    // The role and epoch of the spec, the agent's epoch and connection, and the role that is written.
    for (annotations, (role, epoch), (reported, connection), written) in [
        (
            &json!({}),
            (Role::Secondary, 1),
            (1, "Connecting"),
            Some("standby"),
        ),
        (
            &json!({}),
            (Role::Secondary, 3),
            (3, "Connecting"),
            Some("primary"),
        ),
        (
            &standby,
            (Role::Primary, 2),
            (1, "Connected"),
            Some("primary"),
        ),
        (&primary, (Role::Secondary, 3), (1, "Connected"), None),
        (&primary, (Role::Secondary, 3), (3, "Connecting"), None),
        (
            &primary,
            (Role::Secondary, 3),
            (3, "Connected"),
            Some("standby"),
        ),
    ] {
        let mut world = standby_with(annotations.clone());
        (world.resource.spec.role, world.resource.spec.role_epoch) = (role, epoch);
        report(&mut world, reported, connection);
        let decision = decide(&world, now());
        let patch = decision.marks.get("db01-root");
        let found = patch.and_then(|it| it["metadata"]["annotations"][mark::ROLE].as_str());
        assert_eq!(found, written, "{annotations} {role} {epoch} {connection}");
        let all = decision.status.unwrap().conditions;
        assert!(conditions::is_true(&all, condition::BACKING_READY));
    }
}

#[test]
fn a_former_primary_that_has_lost_its_metadata_is_not_resynced_without_consent() {
    for (role, is_resynced) in [(LastRole::Primary, false), (LastRole::Standby, true)] {
        let mut world = standby_with(marked(role));
        report(&mut world, 1, "Connecting");
        world.volumes[0].metadata = None;
        let steps = decide(&world, now()).steps;
        let creates = steps.iter().any(|it| matches!(it, Step::CreateClaim(_)));
        assert_eq!(creates, is_resynced);
    }
}
