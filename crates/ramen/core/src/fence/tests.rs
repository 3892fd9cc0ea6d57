use farshore_common::conditions;
use farshore_ramen_api::meta::annotations::{DETECTED_CIDRS, STORAGE_PREFIX};
use farshore_ramen_api::meta::labels::{CREATED_BY_RAMEN, STORAGE_ID};
use jiff::Timestamp;
use serde_json::json;

use super::*;

const FIRST: &str = "network-fence-nfc-east";

fn cluster(name: &str, cidr: &str) -> DRCluster {
    let cluster = json!({"metadata": {"name": name, "generation": 1}, "spec": {"s3ProfileName": "s3", "cidrs": [cidr]}});
    serde_json::from_value(cluster).unwrap()
}

fn storage(name: &str) -> Value {
    json!({"metadata": {"name": name, "labels": {STORAGE_ID: name}}, "provisioner": "csi"})
}

fn class(name: &str, ids: &str) -> Value {
    json!({"metadata": {"name": name, "annotations": {STORAGE_ID: ids}}, "spec": {"provisioner": "csi"}})
}

/// East, and west with the shared classes `block` and `file` and the replicated class `own`.
struct Hub(Observed);

impl Hub {
    fn new() -> Self {
        let shared = ["block", "file"].map(|name| json!({"storageClassName": name}));
        let policy = json!({
            "metadata": {"name": "metro"}, "spec": {"drClusters": ["east", "west"], "schedulingInterval": ""},
            "status": {"sync": {"peerClasses": shared}},
        });
        let classes = Classes {
            storage: ["block", "file", "own"].map(storage).into(),
            fence: vec![class("nfc", "block,file"), class("regional", "own")],
            ..Classes::default()
        };
        Self(Observed {
            cluster: cluster("east", "10.1.0.0/16"),
            policies: vec![serde_json::from_value(policy).unwrap()],
            peer: Some(Peer {
                cluster: cluster("west", "10.2.0.0/16"),
                sent: Ok(Vec::new()),
                classes: Seen::Present(classes),
                shown: BTreeMap::new(),
            }),
            failed: None,
        })
    }

    fn fenced() -> Self {
        let mut hub = Self::new();
        hub.set(Some(Fence::Fenced));
        assert_eq!(hub.run(), State::Fencing);
        hub.answer("Succeeded", Want::Fenced.success());
        assert_eq!(hub.run(), State::Fenced);
        hub
    }

    fn west(&mut self) -> &mut Peer {
        self.0.peer.as_mut().unwrap()
    }

    fn classes(&mut self) -> &mut Classes {
        match &mut self.west().classes {
            Seen::Present(classes) => classes,
            _ => panic!("west has no classes"),
        }
    }

    fn sent(&mut self) -> &mut Vec<Sent> {
        self.west().sent.as_mut().unwrap()
    }

    fn names(&mut self) -> Vec<String> {
        Vec::from_iter(self.sent().iter().map(|sent| name(&sent.manifest).into()))
    }

    fn set(&mut self, fence: Option<Fence>) {
        let cluster = &mut self.0.cluster;
        cluster.spec.cluster_fence = fence;
        cluster.metadata.generation = cluster.metadata.generation.map(|old| old + 1);
    }

    fn annotate(&mut self, key: &str, value: &str) {
        let all = self.0.cluster.metadata.annotations.get_or_insert_default();
        all.insert(key.into(), value.into());
    }

    /// One reconcile. The views stay as they are.
    fn run(&mut self) -> State {
        for name in decide(&self.0).unread {
            self.west().shown.insert(name, Seen::Absent);
        }
        let Decision { verdict, steps, .. } = decide(&self.0);
        self.annotate(FENCED_FROM, verdict.carrier.as_deref().unwrap_or_default());
        for step in steps {
            let (Step::Send(fence) | Step::Withdraw(fence)) = &step;
            self.sent()
                .retain(|sent| name(&sent.manifest) != name(fence));
            if let Step::Send(mut manifest) = step {
                manifest["metadata"]["labels"][CREATED_BY_RAMEN] = json!("true");
                self.sent().push(Sent {
                    manifest,
                    refusal: None,
                });
            }
        }
        self.0.cluster.status = Some(verdict.status(&self.0.cluster, Timestamp::UNIX_EPOCH));
        verdict.state
    }

    /// West shows what was sent, with this status.
    fn answer(&mut self, result: &str, message: &str) {
        for Sent { mut manifest, .. } in self.sent().clone() {
            manifest["status"] = json!({"result": result, "message": message});
            self.west()
                .shown
                .insert(name(&manifest).into(), Seen::Present(manifest));
        }
    }

    #[track_caller]
    fn reports(&mut self, state: State, words: &str) {
        let found = self.run();
        let status = self.0.cluster.status.as_ref().unwrap();
        let message = &conditions::get(&status.conditions, "Fenced")
            .unwrap()
            .message;
        assert!(
            found == state && message.contains(words),
            "{found:?}: {message}"
        );
        let may_fail_over = source_is_fenced("east", Some(&self.0.cluster)).is_ok();
        assert_eq!(may_fail_over, state == State::Fenced);
    }

    fn is_a_target(&self) -> bool {
        target_is_unfenced("No", Some(&self.0.cluster)).is_ok()
    }
}

#[test]
fn the_success_of_a_fence_is_not_that_of_an_unfence_nor_the_reverse() {
    let mut hub = Hub::fenced();
    assert_eq!(hub.names(), [FIRST], "replicated storage is not fenced");
    assert!(decide(&hub.0).steps.is_empty());
    hub.set(Some(Fence::Unfenced));
    hub.reports(State::Unfencing, FIRST);
    hub.reports(State::Unfencing, "has not been applied");
    hub.answer("Succeeded", Want::Fenced.success());
    hub.reports(State::Unfencing, "no result");
    assert!(!hub.is_a_target());
    hub.answer("Succeeded", Want::Unfenced.success());
    hub.reports(State::Cleaning, "west");
    assert!(hub.is_a_target());

    hub.set(Some(Fence::Fenced));
    hub.run();
    hub.answer("Succeeded", Want::Unfenced.success());
    hub.reports(State::Fencing, "no result");
    // An unfence could not be told from the last one.
    hub.set(Some(Fence::Unfenced));
    hub.reports(State::Unfencing, "previous request");
    hub.answer("Succeeded", Want::Fenced.success());
    hub.run();
    hub.answer("Succeeded", Want::Unfenced.success());
    let states = [(); 4].map(|()| hub.run());
    assert_eq!(
        states,
        [
            State::Cleaning,
            State::Cleaning,
            State::Unfenced,
            State::Unfenced
        ]
    );
    assert!(hub.names().is_empty() && !needs_peer(&hub.0.cluster));
}

#[test]
fn a_cancelled_unfence_is_turned_back_at_once_and_proved_by_a_new_fence() {
    let mut hub = Hub::fenced();
    hub.set(Some(Fence::Unfenced));
    hub.run();
    hub.set(Some(Fence::Fenced));
    hub.reports(State::Fencing, "");
    assert_eq!(Want::of(&hub.sent()[0].manifest), Want::Fenced);
    hub.answer("Succeeded", Want::Fenced.success());
    hub.reports(State::Fencing, "network-fence-nfc-east.2");
    hub.answer("Succeeded", Want::Fenced.success());
    hub.reports(State::Fenced, "");
}

#[test]
fn an_error_is_quoted_for_the_request_that_it_answers() {
    let mut hub = Hub::new();
    hub.set(Some(Fence::Fenced));
    hub.run();
    hub.sent()[0].refusal = Some("the webhook denies it".into());
    hub.reports(State::FenceError, "the webhook denies it");
    hub.sent()[0].refusal = None;
    hub.answer("Failed", "no quorum");
    hub.reports(State::FenceError, "(cluster west) failed: no quorum");
    hub.set(Some(Fence::Unfenced));
    hub.run();
    hub.answer("Failed", "no quorum");
    hub.reports(State::Unfencing, "previous request: no quorum");
    hub.answer("Failed", "timed out");
    hub.reports(State::UnfenceError, "timed out");
    assert_eq!(hub.names(), [FIRST]);
    hub.set(Some(Fence::ManuallyUnfenced));
    assert_eq!([hub.run(), hub.run()], [State::Cleaning, State::Unfenced]);
}

#[test]
fn what_cannot_be_fenced_is_refused_with_its_cause_and_leaves_nothing() {
    type Change = fn(&mut Hub);
    let cases: [(Change, &str); 10] = [
        (|hub| hub.0.peer = None, "no DRPolicy pairs it"),
        (
            |hub| hub.west().sent = Err(Cause::new(CauseKind::Unreachable, "timed out")),
            "cluster west is unreachable (timed out)",
        ),
        (
            |hub| hub.west().sent = Err(Cause::new(CauseKind::Forbidden, "no role")),
            "denies a request (no role)",
        ),
        (
            |hub| hub.west().cluster.spec.cluster_fence = Some(Fence::Fenced),
            "its peer west is fenced",
        ),
        (
            |hub| hub.west().cluster.spec.cluster_fence = Some(Fence::ManuallyFenced),
            "its peer west is fenced",
        ),
        (
            |hub| hub.0.cluster.spec.cidrs.push("10.0.0.0/8".into()),
            "spec.cidrs[1] is 10.0.0.0/8, which would cut off",
        ),
        (
            |hub| hub.0.cluster.spec.cidrs.clear(),
            "spec.cidrs is empty",
        ),
        (
            |hub| hub.0.cluster.spec.cidrs.push("east".into()),
            "spec.cidrs[1] is \"east\"",
        ),
        (|hub| hub.classes().fence.clear(), "storage-driver"),
        (
            |hub| hub.classes().fence[0]["spec"]["provisioner"] = json!("other"),
            "StorageClass block, file",
        ),
    ];
    for (change, words) in cases {
        let mut hub = Hub::new();
        change(&mut hub);
        hub.set(Some(Fence::Fenced));
        assert!(decide(&hub.0).steps.is_empty(), "{words}");
        hub.reports(State::FenceError, words);
        let advised = decide(&hub.0).verdict.message.contains("ManuallyFenced");
        assert_eq!(advised, !words.contains("west is fenced"), "{words}");
        hub.set(Some(Fence::Unfenced));
        hub.reports(State::Unfenced, "");
    }
}

#[test]
fn all_shared_storage_and_all_detected_clients_must_be_covered() {
    let mut hub = Hub::fenced();
    hub.annotate(DETECTED_CIDRS, "10.1.0.1/32,10.3.0.1/32");
    hub.reports(State::FenceError, "spec.cidrs lacks 10.3.0.1/32");
    hub.0.cluster.spec.cidrs.push("10.3.0.0/24".into());
    hub.reports(State::Fencing, "network-fence-nfc-east.2");
    assert_eq!(request::cidrs(&hub.sent()[1].manifest), ["10.3.0.0/24"]);
    hub.answer("Succeeded", Want::Fenced.success());
    hub.classes().fence[0] = class("nfc", "block");
    hub.reports(State::FenceError, "StorageClass file");
    for key in ["driver", "secret-name", "secret-namespace", "clusterid"] {
        hub.annotate(&format!("{STORAGE_PREFIX}{key}"), key);
    }
    hub.reports(State::Fencing, "NetworkFence network-fence-east ");
    assert_eq!(
        hub.sent()[2].manifest["spec"]["parameters"]["clusterID"],
        "clusterid"
    );
    let works = hub
        .sent()
        .iter()
        .map(|sent| work_name("east", "west", &sent.manifest).unwrap());
    assert_eq!(
        Vec::from_iter(works),
        [
            "east-nfc-west-nf-mw",
            "east-nfc.2-west-nf-mw",
            "east-west-nf-mw"
        ]
    );
    assert!(
        !hub.sent()
            .iter()
            .any(|sent| is_for("eas", &sent.manifest) || is_for("nfc-east", &sent.manifest))
    );
    hub.answer("Succeeded", Want::Fenced.success());
    hub.reports(State::Fenced, "");
}

#[test]
fn a_fence_stands_until_it_is_lifted() {
    let mut hub = Hub::fenced();
    hub.west().cluster.spec.cluster_fence = Some(Fence::Fenced);
    hub.reports(State::Fenced, "");
    let sent = std::mem::replace(&mut hub.west().sent, Err("lost".into()));
    hub.reports(State::Fenced, "");
    hub.west().sent = sent;
    hub.set(None);
    hub.reports(State::Fenced, "does not unfence");
    assert!(!hub.is_a_target());
}

#[test]
fn a_restored_hub_adopts_its_own_fence_and_no_other() {
    let mut hub = Hub::fenced();
    hub.sent().clear();
    hub.0.cluster.status = None;
    let mut foreign = Hub(hub.0.clone());
    assert_eq!([hub.run(), hub.run()], [State::Fencing, State::Fenced]);
    let other = json!({"metadata": {"name": FIRST}, "spec": {"networkFenceClassName": "nfc"}});
    foreign
        .west()
        .shown
        .insert(FIRST.into(), Seen::Present(other));
    foreign.reports(State::FenceError, "Ramen did not create it");
    assert!(foreign.names().is_empty());
}

#[test]
fn a_manual_fence_is_lifted_by_csi_addons_only_where_that_can() {
    for (has_class, state) in [(true, State::Unfencing), (false, State::Unfenced)] {
        let mut hub = Hub::new();
        hub.classes().fence.retain(|_| has_class);
        hub.set(Some(Fence::ManuallyFenced));
        hub.reports(State::Fenced, "Manually");
        hub.set(Some(Fence::Unfenced));
        hub.reports(state, "NetworkFence");
        assert_eq!(hub.names().len(), usize::from(has_class));
    }
}

#[test]
fn an_upgrade_does_not_fence() {
    let stored = |clean: &str| {
        let condition = |type_, status, reason| json!({"type": type_, "status": status, "reason": reason, "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let conditions = [
            condition("Fenced", "False", "FenceError"),
            condition("Clean", "True", clean),
        ];
        let mut hub = Hub::new();
        let mut cluster = json!(hub.0.cluster);
        cluster["status"] = json!({"phase": "Available", "conditions": conditions});
        farshore_common::migrate::open(crate::migrate::STEPS, "DRCluster", &mut cluster);
        hub.0.cluster = serde_json::from_value(cluster).unwrap();
        hub.set(Some(Fence::Fenced));
        hub
    };
    let mut hub = stored("Clean");
    for _ in 0..2 {
        hub.reports(State::Inactive, "patch drcluster east");
        assert!(hub.names().is_empty() && hub.is_a_target());
    }
    hub.set(None);
    hub.run();
    hub.set(Some(Fence::Fenced));
    assert_eq!(hub.run(), State::Fencing);
    assert_eq!(
        stored("FenceError").run(),
        State::Fencing,
        "RamenDR's error"
    );
}

#[test]
fn the_peer_is_the_one_that_shares_the_storage_and_does_not_change() {
    let mut hub = Hub::new();
    let mut regional = hub.0.policies[0].clone();
    (regional.spec.dr_clusters[1], regional.status) = ("far".into(), None);
    hub.0.policies.insert(0, regional);
    let mut all = ["east", "far", "west"].map(|name| cluster(name, ""));
    let found = |hub: &Hub, all: &[DRCluster]| {
        peer(&hub.0.cluster, &hub.0.policies, all)?
            .metadata
            .name
            .clone()
    };
    assert_eq!(found(&hub, &all).unwrap(), "west");
    hub.0.policies.pop();
    assert_eq!(found(&hub, &all).unwrap(), "far");
    all[1].spec.region = "elsewhere".into();
    assert_eq!(found(&hub, &all), None);
    hub.annotate(FENCED_FROM, "west");
    assert_eq!(found(&hub, &all).unwrap(), "west");
}

#[test]
fn a_network_fence_of_ramendr_counts_only_while_its_fence_stands() {
    for (stands, has_work) in [(true, true), (false, true), (false, false)] {
        let mut hub = Hub::fenced();
        hub.sent()[0].manifest["metadata"]["annotations"] = json!({});
        hub.answer("Succeeded", Want::Fenced.success());
        hub.annotate(FENCED_FROM, "");
        if stands {
            hub.reports(State::Fenced, "");
            assert_eq!(hub.names(), [FIRST]);
            continue;
        }
        hub.sent().retain(|_| has_work);
        hub.set(Some(Fence::Fenced));
        hub.run();
        hub.reports(State::Fencing, "network-fence-nfc-east.2");
        hub.answer("Succeeded", Want::Fenced.success());
        assert_eq!([hub.run(), hub.run()], [State::Fenced; 2]);
    }
}
