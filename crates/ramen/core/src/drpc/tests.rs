use std::collections::BTreeMap;

use farshore_common::Seen;
use farshore_ramen_api::conditions::{CANCELLED, DATA_LOSS_ACCEPTED, GLOBAL_ACTION, READY_TO_MOVE};
use farshore_ramen_api::meta::labels;
use farshore_ramen_api::vrg::{Role, VolumeReplicationGroupStatus};
use serde_json::json;

mod deletion;
mod protection;
mod relocation;
mod site_loss;
mod volsync;

use super::*;
use crate::kinds;

/// A hub whose clusters do at once what they are asked, unless they are deaf.
struct DrpcEnv {
    o: Observed,
    now: Timestamp,
    deaf: Vec<&'static str>,
    /// What the selector matches on a primary.
    claims: &'static [&'static str],
    /// What was sent and placed, in order.
    log: Vec<String>,
    /// What each cluster showed last, of which it keeps the details.
    last: BTreeMap<String, VolumeReplicationGroupStatus>,
}

fn of<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn condition(type_: &str, generation: i64) -> Value {
    json!({"type": type_, "status": "True", "reason": "Fine", "message": "", "observedGeneration": generation, "lastTransitionTime": "2026-01-01T00:00:00Z"})
}

impl DrpcEnv {
    /// An application that is deployed on east.
    fn deployed() -> Self {
        let mut env = Self::declared();
        assert_eq!(env.run(), ["east primary", "west secondary", "place east"]);
        env
    }

    /// One of which nothing exists but its DRPC.
    fn declared() -> Self {
        let class =
            json!({"storageClassName": "sc", "storageID": ["a", "b"], "replicationID": "r"});
        let site = |name: &str| Site {
            name: name.into(),
            cluster: Some(of(
                json!({"metadata": {"name": name}, "spec": {"s3ProfileName": name}}),
            )),
            sent: Seen::Absent,
            view: Seen::Absent,
            pending: false,
            delivery: Delivery::Done,
            namespaces: Default::default(),
        };
        let placement = json!({"metadata": {"name": "p", "namespace": "ns", "uid": "p", "annotations": {annotations::SCHEDULING_DISABLED: "true"}}});
        let o = Observed {
            drpc: of(json!({
                "metadata": {"name": "app", "namespace": "ns", "uid": "u", "generation": 1, "annotations": {annotations::APP_NAMESPACE: "ns"}},
                "spec": {"placementRef": {"name": "p"}, "drPolicyRef": {"name": "policy"}, "pvcSelector": {}, "preferredCluster": "east"},
            })),
            config: RamenConfig::default(),
            policy: Some(of(json!({
                "metadata": {"name": "policy"}, "spec": {"schedulingInterval": "0m", "drClusters": ["east", "west"]},
                "status": {"drType": "Regional", "async": {"peerClasses": [class]}, "conditions": [condition("Validated", 1)]},
            }))),
            placement: Placement::Decided(placement, vec![json!({})]),
            application_sets: Vec::new(),
            neighbours: Vec::new(),
            sites: vec![site("east"), site("west")],
            stores: Vec::new(),
            peers: Arc::default(),
            all: Vec::new(),
            last_error: None,
        };
        Self {
            o,
            now: "2026-01-01T00:00:00Z".parse().unwrap(),
            deaf: Vec::new(),
            claims: &["data"],
            log: Vec::new(),
            last: BTreeMap::new(),
        }
    }

    fn site(&mut self, name: &str) -> &mut Site {
        self.o
            .sites
            .iter_mut()
            .find(|site| site.name == name)
            .unwrap()
    }

    fn lose(&mut self, name: &'static str) {
        self.deaf.push(name);
        self.site(name).view = Seen::Unknown("no answer".into());
    }

    fn ask(&mut self, action: Option<Action>, cluster: &str) {
        let spec = &mut self.o.drpc.spec;
        spec.action = action;
        *if action == Some(Action::Failover) {
            &mut spec.failover_cluster
        } else {
            &mut spec.preferred_cluster
        } = cluster.into();
        *self.o.drpc.metadata.generation.as_mut().unwrap() += 1;
    }

    fn annotate(&mut self, key: &str, value: &str) {
        self.o
            .drpc
            .metadata
            .annotations
            .get_or_insert_default()
            .insert(key.into(), value.into());
    }

    /// Makes a cluster's VRG report this condition, and nothing new from now on.
    fn reports(&mut self, name: &'static str, [type_, status, reason, message]: [&str; 4]) {
        let mut said = condition(type_, 1);
        (said["status"], said["reason"]) = (json!(status), json!(reason));
        said["message"] = json!(message);
        let conditions = &mut self.shown(name).conditions;
        conditions.retain(|old| old.type_ != type_);
        conditions.push(of(said));
    }

    /// The status of a cluster's VRG, which no longer changes by itself.
    fn shown(&mut self, name: &'static str) -> &mut VolumeReplicationGroupStatus {
        self.deaf.push(name);
        self.details(name)
    }

    /// The same, of a cluster that goes on answering. It keeps the fields that an answer does not set.
    fn details(&mut self, name: &str) -> &mut VolumeReplicationGroupStatus {
        let Seen::Present(vrg) = &mut self.site(name).view else {
            unreachable!()
        };
        vrg.status.as_mut().unwrap()
    }

    #[track_caller]
    fn assert_says(&self, type_: &str, start: &str, part: &str) {
        let said = self.says(type_);
        assert!(said.starts_with(start) && said.contains(part), "{said}");
    }

    fn answer(&mut self) {
        for site in self
            .o
            .sites
            .iter_mut()
            .filter(|site| !self.deaf.contains(&&*site.name))
        {
            let Some(mut vrg) = site.sent.present().cloned() else {
                continue;
            };
            let (spec, primary) = (&vrg.spec, vrg.spec.role() == Some(Role::Primary));
            let claims = self.claims.iter().filter(|_| primary);
            let claims =
                Vec::from_iter(claims.map(|name| json!({"name": name, "storageClassName": "sc"})));
            let all = [
                "DataReady",
                "DataProtected",
                "ClusterDataReady",
                "ClusterDataProtected",
                "NoClusterDataConflict",
            ];
            let first = || of(json!({"linkReported": true}));
            let last = self.last.entry(site.name.clone()).or_insert_with(first);
            if let Some(shown) = site.view.present().and_then(|vrg| vrg.status.as_ref()) {
                last.clone_from(shown);
            }
            vrg.status = Some(VolumeReplicationGroupStatus {
                state: Some(spec.role().unwrap().achieved()),
                observed_generation: Some(1),
                observed_epoch: Some(crate::epoch(&vrg.metadata)),
                conditions: all.map(|type_| of(condition(type_, 1))).into(),
                protected_pvcs: of(json!(claims)),
                prepare_for_final_sync_complete: spec.prepare_for_final_sync,
                final_sync_complete: spec.run_final_sync,
                last_group_sync_time: None,
                removed_pvcs: Vec::new(),
                ..last.clone()
            });
            vrg.metadata.generation = Some(1);
            site.view = Seen::Present(vrg);
        }
    }

    fn step(&mut self) {
        self.now += SignedDuration::from_secs(1);
        let decision = decide(&self.o, self.now);
        self.o.drpc.status = Some(decision.status);
        for step in decision.steps {
            match step {
                Step::PatchMetadata(marks) => {
                    let all = self.o.drpc.metadata.annotations.get_or_insert_default();
                    for (key, value) in marks["annotations"].as_object().into_iter().flatten() {
                        match value.as_str() {
                            Some(value) => all.insert(key.clone(), value.into()),
                            None => all.remove(key),
                        };
                    }
                }
                Step::Withdraw(cluster) => {
                    let site = self.site(&cluster);
                    (site.sent, site.view) = (Seen::Absent, Seen::Absent);
                }
                Step::Send(cluster, vrg) => {
                    let site = self.site(&cluster);
                    let turned = site
                        .sent
                        .present()
                        .is_none_or(|old| old.spec.role() != vrg.spec.role());
                    site.sent = Seen::Present(*vrg.clone());
                    self.log.extend(
                        turned.then(|| format!("{cluster} {}", vrg.spec.replication_state)),
                    );
                }
                Step::Write(Write::PatchStatus(kinds::PLACEMENT_DECISION, patch)) => {
                    let Placement::Decided(_, decisions) = &mut self.o.placement else {
                        unreachable!()
                    };
                    decisions[0] = patch;
                    let entries = self.o.placement.entries().into_iter();
                    let names = entries.map(|entry| {
                        if entry.retained {
                            format!(" ({})", entry.cluster)
                        } else {
                            format!(" {}", entry.cluster)
                        }
                    });
                    self.log.push(format!("place{}", String::from_iter(names)));
                }
                _ => {}
            }
        }
    }

    /// Goes on until nothing more happens, and returns what did.
    fn run(&mut self) -> Vec<String> {
        for _ in 0..12 {
            self.answer();
            self.step();
        }
        let rested = self.o.drpc.status.clone();
        self.step();
        assert_eq!(
            self.o.drpc.status, rested,
            "an unchanged world changes no status"
        );
        std::mem::take(&mut self.log)
    }

    fn status(&self) -> &DRPlacementControlStatus {
        self.o.drpc.status.as_ref().unwrap()
    }

    fn says(&self, type_: &str) -> String {
        conditions::get(&self.status().conditions, type_)
            .map(|c| format!("{} {}: {}", c.status, c.reason, c.message))
            .unwrap_or_default()
    }

    fn with_peer(&mut self, change: impl FnOnce(&mut Peer)) {
        self.o.drpc.metadata.labels = Some([(labels::GLOBAL_VGR.into(), "global-g".into())].into());
        let mut peer = Peer {
            path: "ns/other".into(),
            action: Some(Action::Relocate),
            target: "west".into(),
            dry_run: false,
            deleted: false,
            ready: true,
            needs_consent: false,
            vacating: false,
            placed: Some("east".into()),
            primary: Some("east".into()),
        };
        change(&mut peer);
        self.o.peers = Arc::new(vec![peer]);
    }
}

const NOTHING: [&str; 0] = [];
const FAILOVER: Option<Action> = Some(Action::Failover);
const RELOCATE: Option<Action> = Some(Action::Relocate);

#[test]
fn a_failover_removes_the_application_from_the_source_only_after_its_vrg_is_secondary() {
    let mut env = DrpcEnv::deployed();
    env.lose("east");
    env.ask(FAILOVER, "west");
    assert_eq!(
        env.run(),
        ["west primary", "place (east)", "place west (east)"]
    );
    assert_eq!(env.status().progression, Some(Progression::CleaningUp));
    env.deaf.clear();
    assert_eq!(env.run(), ["east secondary", "place west"]);
    assert_eq!(env.status().progression, Some(Progression::Completed));
}

#[test]
fn a_demotion_that_was_left_waiting_removes_nothing_while_the_new_primary_is_lost() {
    let mut env = DrpcEnv::deployed();
    // Its view still shows the last result.
    env.deaf.push("east");
    env.ask(FAILOVER, "west");
    assert!(env.run().contains(&"east secondary".into()));
    env.deaf.clear();
    env.lose("west");
    assert_eq!(env.run(), NOTHING);
    env.deaf.clear();
    assert_eq!(env.run(), ["place west"]);
}

#[test]
fn a_relocation_never_has_two_primaries() {
    let mut env = DrpcEnv::deployed();
    env.ask(RELOCATE, "west");
    assert_eq!(
        env.run(),
        ["place", "east secondary", "west primary", "place west"]
    );
    assert_eq!(env.status().phase, Some(Phase::Relocated));
}

#[test]
fn a_relocation_that_is_called_off_at_any_moment_ends_where_it_began() {
    for moment in 0..10 {
        let mut env = DrpcEnv::deployed();
        env.ask(RELOCATE, "west");
        for _ in 0..moment {
            env.answer();
            env.step();
        }
        env.ask(RELOCATE, "east");
        for _ in 0..12 {
            env.answer();
            env.step();
            assert!(
                env.o
                    .sites
                    .iter()
                    .any(|site| site.role() == Some(Role::Secondary)),
                "{moment}: {:?}",
                env.log
            );
        }
        assert_eq!(env.o.placement.active(), ["east"], "{moment}");
        assert_eq!(
            env.status().progression,
            Some(Progression::Completed),
            "{moment}"
        );
    }
}

#[test]
fn a_rollback_does_not_outrank_an_earlier_failover_by_another_hub() {
    let epoch = |env: &DrpcEnv| env.o.primary().unwrap().epoch;
    let mut successor = DrpcEnv::deployed();
    successor.lose("east");
    successor.ask(FAILOVER, "west");
    successor.run();

    let mut cut_off = DrpcEnv::deployed();
    let deployed = epoch(&cut_off);
    cut_off.deaf.push("east");
    cut_off.ask(RELOCATE, "west");
    cut_off.run();
    cut_off.deaf.clear();
    cut_off.lose("west");
    cut_off.ask(RELOCATE, "east");
    cut_off.run();
    assert_eq!(cut_off.o.placement.active(), ["east"]);
    assert!(deployed < epoch(&cut_off) && epoch(&cut_off) < epoch(&successor));
}

#[test]
fn the_view_of_an_earlier_time_as_primary_places_nothing() {
    let mut env = DrpcEnv::deployed();
    env.ask(FAILOVER, "west");
    env.run();
    let earlier = env.site("west").view.clone();
    env.ask(FAILOVER, "east");
    env.run();
    env.ask(FAILOVER, "west");
    env.step();
    env.deaf.push("west");
    env.site("west").view = earlier;
    assert_eq!(env.run(), ["west primary", "place (east)"]);
}

#[test]
fn a_former_primary_that_was_never_demoted_is_a_target_only_with_consent() {
    let mut env = DrpcEnv::deployed();
    let stale = env.site("east").clone();
    env.lose("east");
    env.site("east").sent = Seen::Unknown("no answer".into());
    env.ask(FAILOVER, "west");
    env.run();
    env.lose("west");
    *env.site("east") = stale;
    env.deaf.retain(|name| *name != "east");
    env.ask(FAILOVER, "east");
    assert_eq!(env.run(), NOTHING);
    assert!(
        env.says(AVAILABLE).contains("lacks all writes on west"),
        "{}",
        env.says(AVAILABLE)
    );
    env.annotate(annotations::ACCEPT_DATA_LOSS, "east");
    env.run();
    assert_eq!(env.o.placement.active(), ["east"]);
    env.assert_says(DATA_LOSS_ACCEPTED, "True", "east");
    env.deaf.clear();
    env.run();
    env.ask(FAILOVER, "west");
    env.run();
    assert_eq!(env.says(DATA_LOSS_ACCEPTED), "");
}

#[test]
fn an_action_that_never_placed_the_application_is_cancelled_until_the_next_one() {
    type Obstacle = fn(&mut DrpcEnv);
    let obstacles: [Obstacle; 2] = [|env| env.deaf.push("west"), |env| env.lose("west")];
    for obstacle in obstacles {
        for (action, removes_first) in [(FAILOVER, false), (FAILOVER, true), (RELOCATE, false)] {
            let mut env = DrpcEnv::deployed();
            obstacle(&mut env);
            env.ask(action, "west");
            env.run();
            if removes_first {
                env.ask(None, "east");
                env.run();
            }
            env.ask(action, "east");
            env.deaf.clear();
            env.run();
            assert_eq!(env.status().progression, Some(Progression::Completed));
            env.assert_says(CANCELLED, "True", "stays on east");

            env.ask(FAILOVER, "west");
            env.run();
            // Renaming an action that has placed the application cancels nothing.
            env.ask(RELOCATE, "west");
            env.run();
            assert_eq!(env.o.placement.active(), ["west"]);
            assert_eq!(env.says(CANCELLED), "");
        }
    }
}

#[test]
fn an_application_is_not_started_without_a_pvc_that_it_had() {
    let mut env = DrpcEnv::deployed();
    env.lose("east");
    env.o
        .drpc
        .status
        .as_mut()
        .unwrap()
        .resource_conditions
        .as_mut()
        .unwrap()
        .resource_meta
        .protectedpvcs
        .push("logs".into());
    env.ask(FAILOVER, "west");
    assert_eq!(env.run(), ["west primary", "place (east)"]);
    assert!(env.says(AVAILABLE).contains("PVC logs is in no S3 store"));
}

#[test]
fn an_application_of_which_no_pvc_was_ever_protected_moves_only_with_consent() {
    for action in [FAILOVER, RELOCATE] {
        let mut env = DrpcEnv::declared();
        env.claims = &[];
        env.run();
        env.ask(action, "west");
        assert_eq!(env.run(), NOTHING);
        assert!(env.says(AVAILABLE).contains("with empty volumes"));
        env.annotate(annotations::ACCEPT_DATA_LOSS, "west");
        env.run();
        assert_eq!(env.o.placement.active(), ["west"]);
    }
}

#[test]
fn a_failover_waits_for_the_first_deployment_and_then_begins_by_itself() {
    let mut env = DrpcEnv::declared();
    env.deaf.push("east");
    env.run();
    env.ask(FAILOVER, "west");
    assert_eq!(env.run(), NOTHING);
    assert!(env.says(AVAILABLE).contains("with empty volumes"));
    env.deaf.clear();
    assert_eq!(env.run()[..2], ["place east", "west primary"]);
}

#[test]
fn a_policy_that_has_lost_its_peer_classes_does_not_make_a_failover_wait_for_a_fence() {
    let mut env = DrpcEnv::deployed();
    env.lose("east");
    env.o.policy.as_mut().unwrap().status = None;
    env.ask(FAILOVER, "west");
    env.run();
    assert_eq!(env.status().phase, Some(Phase::FailedOver));
    assert_eq!(
        env.site("west")
            .vrg()
            .unwrap()
            .spec
            .async_
            .as_ref()
            .unwrap()
            .peer_classes
            .len(),
        1
    );
}

#[test]
fn a_member_moves_only_when_every_live_peer_asks_for_the_same_and_can() {
    type Change = fn(&mut Peer);
    let cases: [(Change, bool, &str); 6] = [
        (
            |_| {},
            true,
            "True ConsensusReached: Consensus reached for action Relocate",
        ),
        (
            |peer| peer.action = None,
            false,
            "False ConsensusNotReached: Expected Relocate to west, pending: ns/other",
        ),
        (|peer| peer.action = FAILOVER, false, "False"),
        (|peer| peer.target = "north".into(), false, "False"),
        (|peer| peer.ready = false, false, "True"),
        (
            |peer| (peer.deleted, peer.action) = (true, None),
            true,
            "True",
        ),
    ];
    for (change, moves, said) in cases {
        let mut env = DrpcEnv::deployed();
        env.with_peer(change);
        env.ask(RELOCATE, "west");
        assert_eq!(!env.run().is_empty(), moves, "{:?}", env.o.peers);
        assert!(
            env.says(GLOBAL_ACTION).starts_with(said),
            "{}",
            env.says(GLOBAL_ACTION)
        );
        assert_eq!(env.says(AVAILABLE).starts_with("False Waiting"), !moves);
    }
}

#[test]
fn an_action_that_is_withdrawn_takes_its_conditions_with_it() {
    let mut env = DrpcEnv::deployed();
    env.with_peer(|peer| peer.action = None);
    env.ask(RELOCATE, "west");
    env.run();
    env.now += DEADLINE;
    env.run();
    assert!(env.says(STALLED).starts_with("True"));
    env.ask(None, "west");
    assert_eq!(env.run(), NOTHING);
    assert_eq!(
        [GLOBAL_ACTION, READY_TO_MOVE, STALLED].map(|type_| env.says(type_)),
        ["", "", ""]
    );
    assert_eq!(env.status().phase, Some(Phase::Deployed));
}

#[test]
fn a_hub_from_an_older_backup_changes_nothing_until_the_action_is_set_anew() {
    for status_is_kept in [false, true] {
        let mut env = DrpcEnv::deployed();
        env.ask(FAILOVER, "west");
        env.run();
        let mut backup = env.o.drpc.clone();
        backup.status = backup.status.filter(|_| status_is_kept);
        env.ask(RELOCATE, "east");
        env.run();
        env.o.drpc = backup;
        assert_eq!(env.run(), NOTHING);
        assert_eq!(env.status().phase, Some(Phase::WaitForUser));
        // An edit of another field.
        env.ask(FAILOVER, "west");
        assert_eq!(env.run(), NOTHING);
        env.ask(FAILOVER, "east");
        assert_eq!(env.run(), NOTHING);
        assert_eq!(env.status().phase, Some(Phase::FailedOver));
    }
}

#[test]
fn a_paused_hub_takes_the_vrgs_over_as_they_are() {
    let mut env = DrpcEnv::deployed();
    let backup = DRPlacementControl {
        status: None,
        ..env.o.drpc.clone()
    };
    env.ask(FAILOVER, "west");
    env.run();
    env.o.drpc = backup;
    env.o
        .sites
        .iter_mut()
        .for_each(|site| site.sent = Seen::Absent);
    assert_eq!(env.run(), ["east secondary", "west primary"]);
    assert_eq!(env.status().phase, Some(Phase::WaitForUser));
}

#[test]
fn a_cluster_in_the_middle_of_a_resync_is_neither_ready_nor_a_target() {
    let mut env = DrpcEnv::deployed();
    env.deaf.push("west");
    let Seen::Present(vrg) = &mut env.site("west").view else {
        unreachable!()
    };
    vrg.status.as_mut().unwrap().conditions[1].status = "False".into();
    env.ask(FAILOVER, "west");
    assert_eq!(env.run(), NOTHING);
    assert!(
        [PEER_READY, PROTECTED]
            .iter()
            .all(|type_| env.says(type_).starts_with("False"))
    );
}

#[test]
fn a_failover_that_is_withdrawn_or_renamed_does_not_discard_what_the_source_writes() {
    for action in [RELOCATE, None] {
        let mut env = DrpcEnv::deployed();
        env.deaf.push("west");
        env.ask(FAILOVER, "west");
        env.run();
        env.ask(action, "west");
        env.deaf.clear();
        assert_eq!(env.run(), NOTHING);
        assert!(env.says(AVAILABLE).contains("return to east"));
    }
}

#[test]
fn a_member_that_is_called_back_after_another_has_failed_over_is_told_the_way_out() {
    for (placed, says) in [
        ("west", "return to east"),
        ("east", "Waiting for the group"),
    ] {
        let mut env = DrpcEnv::deployed();
        env.deaf.push("west");
        env.ask(FAILOVER, "west");
        env.run();
        env.with_peer(|peer| {
            (peer.target, peer.ready) = ("east".into(), false);
            (peer.primary, peer.placed) = (Some("west".into()), Some(placed.into()));
        });
        env.ask(RELOCATE, "east");
        env.run();
        env.assert_says(AVAILABLE, "False", says);
    }
}

#[test]
fn a_failover_on_shared_storage_places_nothing_once_its_source_is_unfenced() {
    let mut env = DrpcEnv::declared();
    let shared = json!({"peerClasses": [{"storageClassName": "sc", "storageID": ["a"]}]});
    env.o.policy.as_mut().unwrap().status = Some(of(
        json!({"drType": "Metro", "sync": shared, "conditions": [condition("Validated", 1)]}),
    ));
    env.run();
    let mut fenced = condition("Fenced", 1);
    fenced["reason"] = json!("Fenced");
    let east = env.site("east").cluster.as_mut().unwrap();
    (east.metadata.generation, east.status) = (Some(1), Some(of(json!({"conditions": [fenced]}))));
    env.deaf.push("west");
    env.ask(FAILOVER, "west");
    assert_eq!(env.run(), ["west primary", "place (east)"]);
    env.site("east").cluster.as_mut().unwrap().status = None;
    env.deaf.clear();
    assert_eq!(env.run(), NOTHING);
    env.assert_says(AVAILABLE, "False", "east is not fenced");
}

#[test]
fn a_pvc_is_recorded_while_another_keeps_its_vrg_from_being_primary() {
    let mut env = DrpcEnv::deployed();
    let status = env.shown("east");
    status.state = None;
    status.protected_pvcs = of(
        json!([{"name": "new", "conditions": [condition("DataReady", 1)]}, {"name": "pending"}]),
    );
    env.run();
    let known = env.status().resource_conditions.as_ref().unwrap();
    assert_eq!(known.resource_meta.protectedpvcs, ["data", "new"]);
}

#[test]
fn nobody_joins_a_group_that_is_being_relocated() {
    let mut env = DrpcEnv::deployed();
    env.with_peer(|peer| peer.vacating = true);
    env.o.drpc.status = None;
    env.o
        .sites
        .iter_mut()
        .for_each(|site| (site.sent, site.view) = (Seen::Absent, Seen::Absent));
    assert_eq!(env.run(), NOTHING);
    assert!(env.says(AVAILABLE).contains("is being relocated"));
}

#[test]
fn a_selector_that_matches_no_pvc_protects_nothing() {
    let mut env = DrpcEnv::deployed();
    assert!(env.says(PROTECTED).starts_with("True"));
    let Seen::Present(vrg) = &mut env.site("east").view else {
        unreachable!()
    };
    vrg.status.as_mut().unwrap().protected_pvcs.clear();
    env.step();
    assert!(env.says(PROTECTED).starts_with("False NoPVCs"));
}

#[test]
fn a_hub_from_just_before_a_relocation_places_nothing_on_volumes_that_are_not_primary() {
    for moment in 2..8 {
        let mut env = DrpcEnv::deployed();
        let backup = env.o.drpc.clone();
        env.ask(RELOCATE, "west");
        for _ in 0..moment {
            env.answer();
            env.step();
        }
        let placed = env.o.placement.active();
        env.o.drpc = backup;
        env.deaf = vec!["east", "west"];
        env.run();
        assert_eq!(env.o.placement.active(), placed, "{moment}");
    }
}
