//! For each invariant, the checker reports a forged run that violates it, and accepts its correct twin.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_apiserver::Commit;
use farshore_lab::storage::Storage;
use farshore_runtime::Clock;
use farshore_simulation::trace::Trace;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations, taints};
use farshore_site_recovery_api::replication_group_status::VmReplication;
use farshore_site_recovery_lab::guest::Disk;
use farshore_site_recovery_lab::guests::Guests;
use farshore_site_recovery_sim::checker::Checker;
use farshore_site_recovery_sim::schedule::{Checkpoint, Group, Phase};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

const ZONE: &str = "dr-metro";
pub const VM: &str = "shop/shop0";
const BUDGET: Duration = Duration::from_secs(300);

/// A world of forged objects: groups `shop` and `bank` with one VM each.
pub struct Fixture {
    pub checker: Checker,
    guests: Guests,
    pub storage: Storage,
    clock: Clock,
    newest: BTreeMap<String, Value>,
}

impl Fixture {
    pub fn new() -> Self {
        let group = |name: &str| Group {
            name: name.into(),
            home: "east".into(),
            vms: vec![1],
            offline: false,
            variant: None,
            disk_mib: None,
            waits_for_guests: false,
        };
        let checkpoint = Checkpoint {
            profile: Default::default(),
            platform: Default::default(),
            seed: 0,
            nodes: 1,
            webhooks: false,
            groups: vec![group("shop"), group("bank")],
            setup: Phase::default(),
        };
        let clock = Clock::virtual_from(Timestamp::constant(1_767_225_600, 0));
        let (guests, storage) = (Guests::default(), Storage::new());
        let checker = Checker::new(
            &checkpoint,
            clock.clone(),
            guests.clone(),
            storage.clone(),
            Trace::default(),
        );
        Self {
            checker,
            guests,
            storage,
            clock,
            newest: BTreeMap::new(),
        }
    }

    fn key(cluster: &str, object: &Value) -> String {
        let metadata = &object["metadata"];
        format!(
            "{cluster} {} {} {}",
            object["kind"], metadata["namespace"], metadata["name"]
        )
    }

    /// An object is created or changed.
    pub fn put(&mut self, cluster: &str, object: Value) {
        let previous = self
            .newest
            .insert(Self::key(cluster, &object), object.clone());
        let commit = Commit {
            revision: 1,
            object: &object,
            previous: previous.as_ref(),
            deleted: false,
        };
        self.checker.changed(cluster, &commit);
    }

    pub fn delete(&mut self, cluster: &str, object: &Value) {
        let previous = self.newest.remove(&Self::key(cluster, object));
        let commit = Commit {
            revision: 1,
            object,
            previous: previous.as_ref(),
            deleted: true,
        };
        self.checker.changed(cluster, &commit);
    }

    pub fn power_on(&self, cluster: &str, vm: &str, disks: Vec<(String, Disk)>) {
        let every = Duration::from_millis(500);
        self.guests
            .start(cluster, &format!("{cluster}-1"), vm, "uid", disks, every);
    }

    fn in_seconds(&self, seconds: i64) -> Timestamp {
        self.clock.now() + SignedDuration::from_secs(seconds)
    }

    /// Names of the invariants that are said to be broken.
    pub fn violated(&self) -> Vec<String> {
        let all = self.checker.violations();
        all.into_iter().map(|v| v.invariant).collect()
    }
}

fn object(kind: &str, name: &str, spec: Value, status: Value) -> Value {
    json!({ "kind": kind, "metadata": { "namespace": ZONE, "name": name, "uid": name }, "spec": spec, "status": status })
}

fn group(name: &str, desired: &str) -> Value {
    object(
        "ProtectionGroup",
        name,
        json!({ "desiredState": desired }),
        json!({}),
    )
}

pub fn request(source: &str, phase: &str) -> Value {
    let spec = json!({ "vmNamespace": "shop", "vmName": "shop0", "sourceCluster": source });
    object(
        "ProtectionRequest",
        "shop0",
        spec,
        json!({ "phase": phase }),
    )
}

fn failover(state: &str, deadline: Timestamp) -> Value {
    let spec = json!({ "protectionGroupRef": { "name": "shop" }, "targetCluster": "west" });
    let start = deadline - SignedDuration::from_secs(BUDGET.as_secs() as i64);
    let status = json!({ "state": state, "startTime": start, "deadline": deadline });
    object("FailoverRequest", "move", spec, status)
}

fn lock(holder: &str, renewed: Timestamp) -> Value {
    let spec =
        json!({ "holderIdentity": holder, "renewTime": renewed, "leaseDurationSeconds": 60 });
    object("Lease", "failover-lock-shop", spec, json!({}))
}

/// The replicated disk of a VM on one side: what it is told to be, and what it reports.
fn resource(vm: &str, violated: (&str, i64), is: (&str, i64)) -> Value {
    let (namespace, name) = vm.split_once('/').unwrap();
    json!({
        "kind": "DRBDResource",
        "metadata": { "namespace": namespace, "name": name },
        "spec": { "vmRef": { "name": name }, "role": violated.0, "roleEpoch": violated.1, "nodeName": "west-1" },
        "status": { "role": is.0, "roleEpoch": is.1 },
    })
}

#[tokio::test(start_paused = true)]
async fn a_vm_on_two_clusters_is_told() {
    let mut fixture = Fixture::new();
    fixture.power_on("east", VM, vec![]);
    fixture.put("hub", group("shop", "running"));
    assert!(fixture.violated().is_empty());
    fixture.power_on("west", VM, vec![]);
    fixture.put("hub", group("shop", "running"));
    assert_eq!(fixture.violated(), ["one-place"]);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_on_a_site_that_nobody_asked_for_is_told() {
    let mut fixture = Fixture::new();
    let pod = object("Pod", "virt-launcher", json!({}), json!({}));
    fixture.put("east", pod.clone());
    fixture.delete("east", &pod);
    assert!(fixture.violated().is_empty());
    let claim = object("PersistentVolumeClaim", "shop0-0", json!({}), json!({}));
    fixture.put("east", claim.clone());
    fixture.delete("east", &claim);
    assert_eq!(fixture.violated(), ["unknown-is-not-absent"]);
}

#[tokio::test(start_paused = true)]
async fn a_vm_that_loses_itself_or_its_own_disk_with_its_protection_is_told() {
    for (cluster, kind, name, violated) in [
        ("east", "DRBDResource", "shop0", vec![]),
        ("west", "VirtualMachine", "shop0", vec![]),
        ("west", "PersistentVolumeClaim", "shop0-0", vec![]),
        ("east", "PersistentVolumeClaim", "shop0-0-drbd", vec![]),
        (
            "east",
            "VirtualMachine",
            "shop0",
            vec!["unknown-is-not-absent"],
        ),
        (
            "east",
            "PersistentVolumeClaim",
            "shop0-0",
            vec!["unknown-is-not-absent"],
        ),
    ] {
        let mut fixture = Fixture::new();
        fixture.power_on("east", VM, vec![]);
        fixture.put("hub", request("east", "Protected"));
        fixture.checker.unprotecting(true);
        let gone = json!({ "kind": kind, "metadata": { "namespace": "shop", "name": name } });
        fixture.put(cluster, gone.clone());
        fixture.delete(cluster, &gone);
        assert_eq!(fixture.violated(), violated, "{kind} {name} on {cluster}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_flip_before_the_source_is_off_and_told_to_stay_so_is_told() {
    for (desired, runs) in [("stopped", false), ("stopped", true), ("running", false)] {
        let mut fixture = Fixture::new();
        if runs {
            fixture.power_on("east", VM, vec![]);
        }
        fixture.put("east", group("shop", desired));
        fixture.put("hub", request("east", "Protected"));
        fixture.put("hub", request("west", "Protected"));
        let honest = desired == "stopped" && !runs;
        assert_eq!(
            !fixture.violated().contains(&"flip-after-stop".into()),
            honest,
            "{desired} {runs}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_role_that_comes_before_its_turn_is_told() {
    let honest = |fixture: &mut Fixture| {
        fixture.put("east", resource(VM, ("Primary", 1), ("Primary", 1)));
        fixture.put("west", resource(VM, ("Secondary", 1), ("Secondary", 1)));
        fixture.put("east", resource(VM, ("Secondary", 2), ("Primary", 1)));
    };
    let promoted = resource(VM, ("Primary", 2), ("Secondary", 1));

    let mut fixture = Fixture::new();
    honest(&mut fixture);
    fixture.put("east", resource(VM, ("Secondary", 2), ("Secondary", 2)));
    fixture.put("west", promoted.clone());
    assert!(fixture.violated().is_empty());
    fixture.put("west", resource(VM, ("Primary", 1), ("Primary", 2)));
    assert_eq!(fixture.violated(), ["roles"], "the epoch falls");

    let mut fixture = Fixture::new();
    honest(&mut fixture);
    fixture.put("west", promoted.clone());
    assert_eq!(
        fixture.violated(),
        ["roles"],
        "the old side has not given way"
    );

    let mut fixture = Fixture::new();
    honest(&mut fixture);
    fixture.put("east", resource(VM, ("Primary", 3), ("Secondary", 2)));
    fixture.put("west", promoted);
    assert_eq!(fixture.violated(), ["roles"], "both are told to be Primary");
}

#[tokio::test(start_paused = true)]
async fn a_start_before_the_disks_are_primary_is_told_and_so_is_one_on_both_sides() {
    for (role, violated) in [
        ("Primary", vec![]),
        ("Secondary", vec!["start-after-primary"]),
    ] {
        let mut fixture = Fixture::new();
        let until = fixture.in_seconds(300);
        fixture.put("hub", failover("StartingOnTarget", until));
        fixture.put("hub", lock("move", fixture.clock.now()));
        fixture.put("east", group("shop", "stopped"));
        fixture.put("west", group("shop", "stopped"));
        fixture.put("west", resource(VM, ("Primary", 2), (role, 2)));
        fixture.put("west", group("shop", "running"));
        assert_eq!(fixture.violated(), violated);
        fixture.put("east", group("shop", "running"));
        assert!(fixture.violated().contains(&"start-on-one-side".into()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_vm_that_starts_before_its_own_disks_are_primary_is_reported() {
    let vm = |strategy: &str| json!({"kind": "VirtualMachine", "metadata": {"namespace": "shop", "name": "shop0"}, "spec": {"runStrategy": strategy}});
    for (role, violated) in [("Primary", false), ("Secondary", true)] {
        let mut fixture = Fixture::new();
        let until = fixture.in_seconds(300);
        fixture.put("hub", failover("PromotingTarget", until));
        fixture.put("west", resource(VM, ("Primary", 2), (role, 2)));
        fixture.put("west", vm("Halted"));
        fixture.put("west", vm("Always"));
        assert_eq!(
            fixture.violated().contains(&"start-after-primary".into()),
            violated
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_lock_that_is_taken_or_let_go_too_early_is_told() {
    let begin = |state: &str| {
        let mut fixture = Fixture::new();
        let until = fixture.in_seconds(300);
        fixture.put("hub", failover(state, until));
        fixture.put("hub", lock("move", fixture.clock.now()));
        fixture
    };
    let mut fixture = begin("Completed");
    fixture.put("hub", lock("", fixture.clock.now()));
    fixture.put("hub", lock("other", fixture.clock.now()));
    assert!(fixture.violated().is_empty());

    let mut fixture = begin("StartingOnTarget");
    fixture.put("hub", lock("", fixture.clock.now()));
    assert_eq!(fixture.violated(), ["lock-until-the-end"]);

    let mut fixture = begin("StartingOnTarget");
    fixture.delete("hub", &lock("move", fixture.clock.now()));
    assert_eq!(fixture.violated(), ["lock-until-the-end"]);

    let mut fixture = begin("StartingOnTarget");
    tokio::time::sleep(Duration::from_secs(59)).await;
    fixture.put("hub", lock("other", fixture.clock.now()));
    assert_eq!(fixture.violated(), ["one-holder"]);

    let mut fixture = begin("StartingOnTarget");
    tokio::time::sleep(Duration::from_secs(60)).await;
    fixture.put("hub", lock("other", fixture.clock.now()));
    assert!(fixture.violated().is_empty(), "it had expired");

    let mut fixture = Fixture::new();
    fixture.put("hub", lock("gone", fixture.clock.now()));
    fixture.put("hub", lock("other", fixture.clock.now()));
    assert!(fixture.violated().is_empty(), "its holder does not exist");
}

#[tokio::test(start_paused = true)]
async fn a_claim_of_a_cluster_that_another_zone_takes_over_is_told() {
    let owned = |by: &str| {
        json!({ "kind": "Namespace", "metadata": { "name": WORKLOAD_NAMESPACE,
        "annotations": { annotations::OWNER_ZONE_NAMESPACE_UID: by } } })
    };
    let mut fixture = Fixture::new();
    fixture.put("east", owned(""));
    fixture.put("east", owned("metro"));
    fixture.put("east", owned("metro"));
    assert!(fixture.violated().is_empty());
    fixture.put("east", owned("rival"));
    assert_eq!(fixture.violated(), ["zone-claim"]);
}

#[tokio::test(start_paused = true)]
async fn a_quorum_taint_that_goes_although_another_group_runs_there_is_told() {
    let node = |taints: Value| json!({ "kind": "Node", "metadata": { "name": "west-1" }, "spec": { "taints": taints } });
    let tainted = node(json!([{ "key": taints::QUORUM[0], "effect": "NoSchedule" }]));
    for (runs, by_hand, violated) in [
        (false, false, vec![]),
        (true, true, vec![]),
        (true, false, vec!["taints-with-care"]),
    ] {
        let mut fixture = Fixture::new();
        if runs {
            fixture.power_on("west", "bank/bank0", vec![]);
        }
        let bank = resource("bank/bank0", ("Primary", 1), ("Primary", 1));
        fixture.put("west", bank);
        let until = fixture.in_seconds(300);
        fixture.put("hub", failover("RemovingTaints", until));
        fixture.put("west", tainted.clone());
        fixture.checker.by_hand(by_hand);
        fixture.put("west", node(json!([])));
        assert_eq!(fixture.violated(), violated);
    }
}

#[tokio::test(start_paused = true)]
async fn completed_is_told_unless_the_target_and_it_alone_was_seen_running_the_group() {
    let violated = async |desired: &str, on: &[&str], power_fails: bool| {
        let mut fixture = Fixture::new();
        let until = fixture.in_seconds(300);
        fixture.put("hub", group("shop", desired));
        fixture.put("hub", failover("StartingOnTarget", until));
        for cluster in on {
            fixture.power_on(cluster, VM, vec![]);
            fixture.put("hub", failover("StartingOnTarget", until));
        }
        if power_fails {
            fixture.guests.kill_on("west", "west-1");
        }
        fixture.put("hub", failover("Completed", until));
        fixture.violated()
    };
    assert!(violated("running", &["west"], false).await.is_empty());
    assert!(
        violated("running", &["west"], true).await.is_empty(),
        "it was true a moment ago"
    );
    assert!(violated("stopped", &[], false).await.is_empty());
    let lie = ["completed-is-true"];
    assert_eq!(
        violated("running", &[], false).await,
        lie,
        "it runs nowhere"
    );
    assert_eq!(violated("running", &["east"], false).await, lie);
    assert_eq!(violated("stopped", &["east"], false).await, lie);
}

#[tokio::test(start_paused = true)]
async fn protected_is_told_before_the_other_side_has_a_copy_of_everything() {
    // What the other side holds: nothing, all but the first write, the state of a moment ago, all.
    for (copied, violated) in [
        (None, vec!["protected-is-true"]),
        (Some(2..u64::MAX), vec!["protected-is-true"]),
        (Some(0..5), vec![]),
        (Some(0..u64::MAX), vec![]),
    ] {
        let mut fixture = Fixture::new();
        let source = fixture.storage.create("east", "pv", 8 << 20);
        let copy = fixture.storage.create("west", "pv", 8 << 20);
        let disk = ("shop0-0".to_owned(), Disk::Direct(source.clone()));
        fixture.power_on("east", VM, vec![disk]);
        tokio::time::sleep(Duration::from_secs(10)).await;
        for block in copied
            .into_iter()
            .flat_map(|range| source.written(range.start, range.end))
        {
            copy.write(block, source.read(block).unwrap());
        }
        let claim = json!({ "kind": "PersistentVolumeClaim",
            "metadata": { "namespace": "shop", "name": "shop0-0" }, "spec": { "volumeName": "pv" } });
        fixture.put("west", claim);
        fixture.put("hub", request("east", "Syncing"));
        fixture.put("hub", request("east", "Protected"));
        assert_eq!(fixture.violated(), violated);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failover_that_does_not_end_within_its_budget_is_told() {
    // A timeout, the time for a rollback, and the longest pause between two tries.
    let limit = BUDGET + Duration::from_secs(180);
    let violated = async |hub_is_away: bool, after: Duration, state: &str| {
        let mut fixture = Fixture::new();
        let until = fixture.in_seconds(BUDGET.as_secs() as i64);
        if hub_is_away {
            let (from, to) = (fixture.in_seconds(200), fixture.in_seconds(400));
            fixture.checker.hindered(vec![(from, to)]);
        }
        fixture.put("hub", failover("StoppingOnSource", until));
        tokio::time::sleep(after).await;
        fixture.put("hub", failover(state, until));
        tokio::time::sleep(limit).await;
        fixture.put("hub", failover(state, until));
        fixture.violated()
    };
    let late = limit + Duration::from_secs(1);
    assert!(violated(false, limit, "Failed").await.is_empty());
    assert_eq!(violated(false, late, "Failed").await, ["ends"]);
    assert_eq!(violated(false, BUDGET, "RollingBack").await, ["ends"]);
    assert!(violated(true, late, "Failed").await.is_empty());
    assert_eq!(violated(true, late, "RollingBack").await, ["ends"]);
}

#[tokio::test(start_paused = true)]
async fn a_deadline_moves_only_before_the_vms_are_stopped() {
    for (state, violated) in [("Validating", vec![]), ("PromotingTarget", vec!["ends"])] {
        let mut fixture = Fixture::new();
        for seconds in [300, 400] {
            let mut request = failover(state, fixture.in_seconds(seconds));
            request["spec"]["failoverType"] = json!("planned");
            fixture.put("hub", request);
        }
        assert_eq!(fixture.violated(), violated);
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_person_leaves_behind_is_no_lie_unless_it_is_called_nothing() {
    for (copied, at_risk, strict, violated, left) in [
        (true, "False", "False", vec![], false),
        (true, "Unknown", "True", vec![], false),
        (false, "Unknown", "False", vec![], true),
        (false, "True", "False", vec![], true),
        (false, "False", "False", vec!["data-at-risk-is-true"], true),
        (false, "True", "True", vec!["strict-loses-nothing"], true),
    ] {
        let mut fixture = Fixture::new();
        let source = fixture.storage.create("east", "pv", 8 << 20);
        let copy = fixture.storage.create("west", "pv", 8 << 20);
        let disk = ("shop0-0".to_owned(), Disk::Direct(source.clone()));
        fixture.power_on("east", VM, vec![disk]);
        tokio::time::sleep(Duration::from_secs(10)).await;
        fixture.guests.kill_on("east", "east-1");
        for block in source.written(0, if copied { u64::MAX } else { 5 }) {
            copy.write(block, source.read(block).unwrap());
        }
        let claim = json!({ "kind": "PersistentVolumeClaim",
            "metadata": { "namespace": "shop", "name": "shop0-0" }, "spec": { "volumeName": "pv" } });
        fixture.put("west", claim);
        let mut leaves = failover("PromotingTarget", fixture.in_seconds(300));
        leaves["spec"]["failoverType"] = json!("unplanned");
        leaves["status"]["conditions"] = json!([{ "type": "DataAtRisk", "status": at_risk }]);
        fixture.put("hub", leaves);
        fixture.put("hub", lock("move", fixture.clock.now()));
        fixture.put("hub", request("east", "Degraded"));
        let mut moved = request("west", "Degraded");
        moved["metadata"]["annotations"] = json!({ annotations::FORCE_PRIMARY: "2" });
        moved["status"]["conditions"] = json!([{ "type": "Strict", "status": strict }]);
        fixture.put("hub", moved);
        assert_eq!(fixture.violated(), violated, "{copied} {at_risk}");
        assert_eq!(fixture.checker.was_left_behind("shop"), left);
    }
}

fn splits(mut request: Value) -> Value {
    let message = "both wrote: cluster east an unknown amount, cluster west an unknown amount";
    request["status"]["conditions"] =
        json!([{ "type": "SplitBrain", "status": "True", "message": message }]);
    request
}

#[tokio::test(start_paused = true)]
async fn a_split_brain_that_hides_what_one_side_wrote_is_told() {
    for (west, violated) in [("2 KiB", vec![]), ("1 KiB", vec!["both-histories"])] {
        let mut fixture = Fixture::new();
        let mut moved = request("west", "Degraded");
        moved["metadata"]["annotations"] = json!({ annotations::FORCE_PRIMARY: "2" });
        fixture.put("hub", request("east", "Degraded"));
        fixture.put("hub", moved.clone());
        for (cluster, bytes) in [("east", 1024), ("west", 2048)] {
            let mut side = resource(VM, ("Primary", 2), ("Primary", 2));
            side["status"]["outOfSyncBytes"] = json!(bytes);
            side["metadata"]["annotations"] = json!({ annotations::FORCE_PRIMARY: "2" });
            fixture.put(cluster, side);
        }
        let mut split = splits(moved);
        let message = format!("both wrote: cluster east 1 KiB, cluster west {west}");
        split["status"]["conditions"][0]["message"] = json!(message);
        fixture.put("hub", split);
        assert_eq!(fixture.violated(), violated, "{west}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_side_that_was_chosen_and_is_written_over_is_told() {
    for (kept, violated) in [("west", vec![]), ("east", vec!["the-chosen-side-is-kept"])] {
        let mut fixture = Fixture::new();
        let choice = json!({ annotations::RESOLVE_SPLIT_BRAIN: kept });
        let mut asked = request("west", "Degraded");
        asked["metadata"]["annotations"] = choice.clone();
        fixture.put("hub", request("west", "Degraded"));
        fixture.put("hub", asked);
        let mut side = resource(VM, ("Secondary", 2), ("Secondary", 2));
        side["metadata"]["annotations"] = choice;
        side["status"]["volumes"] = json!([{ "replicationState": "SyncTarget" }]);
        fixture.put("east", side);
        assert_eq!(fixture.violated(), violated, "{kept}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_condition_that_answers_for_a_spec_before_it_was_looked_at_is_told() {
    for (seen, violated) in [
        (true, vec![]),
        (false, vec!["conditions-speak-of-the-spec"]),
    ] {
        let mut fixture = Fixture::new();
        let before = request("west", "FailingOver");
        fixture.put("hub", before.clone());
        let is = if seen {
            ("Primary", 2)
        } else {
            ("Secondary", 1)
        };
        let mut side = resource(VM, ("Primary", 2), is);
        side["metadata"]["annotations"] = json!({ annotations::FORCE_PRIMARY: "2" });
        fixture.put("west", side);
        let mut after = before;
        after["metadata"]["generation"] = json!(3);
        after["status"]["roleEpoch"] = json!(2);
        after["status"]["conditions"] =
            json!([{ "type": "Protected", "status": "True", "observedGeneration": 3 }]);
        fixture.put("hub", after);
        assert_eq!(fixture.violated(), violated);
    }
}

#[tokio::test(start_paused = true)]
async fn a_split_brain_is_told_unless_a_person_has_left_a_site_without_its_word() {
    let mut fixture = Fixture::new();
    fixture.put("hub", request("east", "Protected"));
    fixture.put("hub", splits(request("east", "Degraded")));
    assert_eq!(fixture.violated(), ["no-split-brain"]);

    let mut fixture = Fixture::new();
    fixture.put("hub", request("east", "Degraded"));
    let mut moved = request("west", "Degraded");
    moved["metadata"]["annotations"] = json!({ annotations::FORCE_PRIMARY: "2" });
    fixture.put("hub", moved.clone());
    fixture.put("hub", splits(moved));
    assert!(fixture.violated().is_empty());
}

#[tokio::test(start_paused = true)]
async fn who_gives_up_the_writes_of_one_side_without_a_persons_choice_is_told() {
    for chosen in [true, false] {
        let mut fixture = Fixture::new();
        let choice = json!({ annotations::RESOLVE_SPLIT_BRAIN: "west" });
        let mut asked = request("west", "Degraded");
        fixture.put("hub", asked.clone());
        if chosen {
            asked["metadata"]["annotations"] = choice.clone();
            fixture.put("hub", asked);
        }
        let mut violated = resource(VM, ("Primary", 2), ("Primary", 2));
        violated["metadata"]["annotations"] = choice;
        fixture.put("west", violated);
        let expected: &[&str] = if chosen { &[] } else { &["a-person-gives-up"] };
        assert_eq!(fixture.violated(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_is_called_current_and_falls_behind_is_told() {
    for (rpo, copies, violated) in [
        (0, true, vec![]),
        (60, false, vec![]),
        (0, false, vec!["up-to-date-is-true"]),
    ] {
        let mut fixture = Fixture::new();
        let source = fixture.storage.create("east", "pv", 8 << 20);
        let copy = fixture.storage.create("west", "pv", 8 << 20);
        let disk = ("shop0-0".to_owned(), Disk::Direct(source.clone()));
        fixture.power_on("east", VM, vec![disk]);
        let claim = json!({ "kind": "PersistentVolumeClaim",
            "metadata": { "namespace": "shop", "name": "shop0-0" }, "spec": { "volumeName": "pv" } });
        fixture.put("west", claim);
        tokio::time::sleep(Duration::from_secs(60)).await;
        for block in source.written(0, if copies { u64::MAX } else { 5 }) {
            copy.write(block, source.read(block).unwrap());
        }
        // Through the type, so that the checker must read the field by the name that the manager writes.
        let vm = json!({ "vmNamespace": "shop", "vmName": "shop0" });
        let mut vm: VmReplication = serde_json::from_value(vm).unwrap();
        vm.current_rpo_seconds = Some(rpo);
        // A cluster that is unreachable is no excuse.
        let status =
            json!({ "vms": [vm], "conditions": [{ "type": "Reachable", "status": "False" }] });
        let said = object(
            "ReplicationGroupStatus",
            "shop-replication",
            json!({}),
            status,
        );
        fixture.put("hub", said);
        assert_eq!(fixture.violated(), violated, "{rpo} {copies}");
    }
}
