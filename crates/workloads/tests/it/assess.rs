//! One table of cases for a planned failover, an unplanned one and the what-if of a lost site.

use farshore_api::ramen::meta::annotations::ACCEPT_DATA_LOSS;
use farshore_api::ramen::{Action, DRPlacementControl};
use farshore_workloads::assess::Severity::{self, Refused, Stalls, Unknown, Warning};
use farshore_workloads::assess::ramen::{Request, assess};
use farshore_workloads::board::HubObjects;
use farshore_workloads::board::rows::Engine;
use farshore_workloads::whatif::judge;
use farshore_workloads::whatif::loss::Lost;
use farshore_workloads::whatif::outcome::Verdict::{self, Blocked, Recoverable};
use serde_json::{Value, json};

use crate::board::condition;

type Change = fn(&mut Value);

/// An application that is protected on east, but for the changes.
fn hub(changes: &[Change]) -> HubObjects {
    let cluster = |name| json!({"kind": "DRCluster", "metadata": {"name": name}, "spec": {"s3ProfileName": name}});
    let conditions = ["Available", "PeerReady", "Protected"].map(|it| condition(it, "True"));
    let mut all = json!({
        "east": cluster("east"), "west": cluster("west"),
        "policy": {"kind": "DRPolicy", "metadata": {"name": "pair"}, "spec": {"drClusters": ["east", "west"], "schedulingInterval": "5m"}},
        "drpc": {
            "kind": "DRPlacementControl", "metadata": {"name": "pay", "namespace": "pay"},
            "spec": {"placementRef": {}, "drPolicyRef": {"name": "pair"}, "pvcSelector": {}, "preferredCluster": "east"},
            "status": {
                "conditions": conditions, "preferredDecision": {"clusterName": "east"},
                "primary": {"cluster": "east", "epoch": 1, "stage": "Placed"},
                "resourceConditions": {"resourceMeta": {"protectedpvcs": ["data"]}},
            },
        },
    });
    changes.iter().for_each(|change| change(&mut all));
    let mut hub = HubObjects::default();
    for source in Engine::Ramen.sources() {
        let manifests = all.as_object().unwrap().values();
        for own in manifests.filter(|it| it["kind"] == source.resource.kind) {
            hub.add((source.parse)(own.clone()).unwrap());
        }
    }
    hub
}

fn worst(hub: &HubObjects, action: Action) -> Option<Severity> {
    let drpc = hub.all::<DRPlacementControl>().next().unwrap();
    let found = assess(
        hub,
        drpc,
        Request {
            action,
            target: "west",
        },
        &[],
    )
    .unwrap();
    let all = found.findings.iter().map(|it| it.severity);
    all.min().filter(|it| *it != Warning)
}

#[test]
fn a_relocation_a_failover_and_the_what_if_of_ramen_agree() {
    let no_pvc: Change = |it| it["drpc"]["status"]["resourceConditions"] = Value::Null;
    let captured: Change = |it| it["drpc"]["spec"]["kubeObjectProtection"] = json!({});
    let accepted: Change =
        |it| it["drpc"]["metadata"]["annotations"] = json!({ACCEPT_DATA_LOSS: "west"});
    let dry_run: Change = |it| it["drpc"]["spec"]["dryRun"] = json!(true);
    let no_peer: Change = |it| it["drpc"]["status"]["conditions"][1]["status"] = json!("False");
    let late: Change = |it| it["drpc"]["status"]["conditions"][2]["status"] = json!("False");
    let rolled_back: Change =
        |it| it["drpc"]["status"]["conditions"][0] = condition("RolledBack", "True");
    let metro: Change = |it| it["policy"]["status"] = json!({"drType": "Metro"});
    let fenced: Change =
        |it| it["east"]["status"] = json!({"conditions": [condition("Fenced", "True")]});
    let target_fenced: Change = |it| it["west"]["spec"]["clusterFence"] = json!("ManuallyFenced");
    let refused = Some(Refused);
    let cases: [(&[Change], _); 11] = [
        (&[], (None, None, Recoverable)),
        (&[no_pvc, captured], (None, None, Recoverable)),
        (&[no_pvc], (refused, refused, Blocked)),
        (&[no_pvc, accepted], (None, None, Recoverable)),
        (&[dry_run], (refused, refused, Blocked)),
        (&[no_peer], (refused, Some(Stalls), Blocked)),
        (&[late], (refused, Some(Unknown), Verdict::Unknown)),
        (&[rolled_back], (refused, None, Recoverable)),
        // The what-if has the fence among its commands.
        (&[metro], (None, refused, Recoverable)),
        (&[metro, fenced], (None, None, Recoverable)),
        (&[metro, fenced, target_fenced], (refused, refused, Blocked)),
    ];
    let lost = Lost {
        sites: ["east".into()].into(),
        ..Lost::default()
    };
    for (row, (changes, expected)) in cases.into_iter().enumerate() {
        let hub = hub(changes);
        let verdict = judge(&hub, &lost, Default::default())[0].verdict;
        let found = (
            worst(&hub, Action::Relocate),
            worst(&hub, Action::Failover),
            verdict,
        );
        assert_eq!(found, expected, "row {row}");
    }
}
