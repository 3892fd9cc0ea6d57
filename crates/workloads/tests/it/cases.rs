//! One table of cases for every front end. The CLI and the console may not depend on each other, so the tests of each
//! include this file. All cases fit on one hub: each has its own two clusters, one workload and a plan for it.

#![allow(dead_code, reason = "no front end shows every column")]

use farshore_ramen_api as ramen;
use farshore_ramen_api::meta::annotations::ACCEPT_DATA_LOSS;
use farshore_testudo_api as testudo;
use farshore_workloads::assess::Severity::{self, Incomplete, Refused, Stalls, Unknown};
use farshore_workloads::whatif::outcome::Verdict::{self, Blocked, Recoverable};
use serde_json::{Value, json};

const THEN: &str = "2026-01-01T00:00:00Z";
const OK: Option<Severity> = None;
const NO: Option<Severity> = Some(Refused);

pub struct Case {
    /// Of its workload and its plan, in the namespace `default`.
    pub name: &'static str,
    pub is_ramen: bool,
    pub source: String,
    pub target: String,
    pub objects: Vec<Value>,
    /// The worst finding that is more than a warning.
    pub planned: Option<Severity>,
    pub unplanned: Option<Severity>,
    /// If the source is lost.
    pub whatif: Verdict,
    /// Whether a planned run is refused. An unplanned one always starts, and names the workloads that are.
    pub run: Option<Severity>,
}

impl Case {
    /// Whether each is refused: a planned failover, an unplanned one, a planned run, and the step of an unplanned run.
    pub fn refusals(&self) -> [bool; 4] {
        [self.planned, self.unplanned, self.run, self.unplanned].map(|it| it == NO)
    }
}

type Change = fn(&mut Value);
/// A name; what differs from a healthy workload; `planned`, `unplanned` and `run`; and `whatif`.
type Row<'a> = (&'static str, &'a [Change], [Option<Severity>; 3], Verdict);

pub fn all() -> Vec<Case> {
    of_ramen().into_iter().chain(of_testudo()).collect()
}

fn of_ramen() -> Vec<Case> {
    let no_pvc: Change = |it| it["app"]["status"]["resourceConditions"] = Value::Null;
    let captured: Change = |it| it["app"]["spec"]["kubeObjectProtection"] = json!({});
    let accepted: Change = |it| {
        let target = it["target"]["metadata"]["name"].clone();
        it["app"]["metadata"]["annotations"] = json!({ACCEPT_DATA_LOSS: target});
    };
    let dry_run: Change = |it| it["app"]["spec"]["dryRun"] = json!(true);
    let no_peer: Change = |it| set(&mut it["app"], "PeerReady", "False", "Progressing");
    let late: Change = |it| set(&mut it["app"], "Protected", "False", "Error");
    let back: Change = |it| set(&mut it["app"], "RolledBack", "True", "RolledBack");
    let metro: Change = |it| it["pair"]["status"] = json!({"drType": "Metro"});
    let fenced: Change = |it| set(&mut it["source"], "Fenced", "True", "Fenced");
    let cut_off: Change = |it| it["target"]["spec"]["clusterFence"] = json!("ManuallyFenced");
    let stalls = Some(Stalls);
    let rows: [Row; 11] = [
        ("placed", &[], [OK; 3], Recoverable),
        ("captured", &[no_pvc, captured], [OK; 3], Recoverable),
        ("no-pvc", &[no_pvc], [NO; 3], Blocked),
        ("accepted", &[no_pvc, accepted], [OK; 3], Recoverable),
        ("dry-run", &[dry_run], [NO; 3], Blocked),
        ("no-peer", &[no_peer], [stalls, stalls, NO], Blocked),
        (
            "late",
            &[late],
            [stalls, Some(Unknown), NO],
            Verdict::Unknown,
        ),
        ("rolled-back", &[back], [NO, OK, NO], Recoverable),
        // The what-if has the fence among its commands.
        ("unfenced", &[metro], [OK, NO, OK], Recoverable),
        ("fenced", &[metro, fenced], [OK; 3], Recoverable),
        // The operator reports a fenced standby in Protected, which is where a plan learns of it.
        ("cut-off", &[metro, fenced, cut_off, late], [NO; 3], Blocked),
    ];
    rows.map(|row| case(row, true)).into()
}

fn of_testudo() -> Vec<Case> {
    let lacking: Change = |it| set(&mut it["app"], "Recoverable", "False", "StandbyIncomplete");
    let unchecked: Change = |it| set(&mut it["app"], "Recoverable", "Unknown", "CheckFailed");
    let failed: Change = |it| {
        it["app"]["status"]["fsmState"] = json!("Failed");
        set(&mut it["app"], "Protected", "False", "Failed");
    };
    let locked: Change = |it| it["app"]["status"]["standbyLock"] = json!("Failover");
    let moved: Change = |it| {
        it["app"]["status"]["fsmState"] = json!("Active");
        it["app"]["status"]["standbyLock"] = json!("FormerPrimary");
        set(&mut it["app"], "Protected", "False", "Active");
        set(&mut it["app"], "Recoverable", "False", "NoStandby");
    };
    let (partly, unknown) = (Some(Incomplete), Some(Unknown));
    let rows: [Row; 6] = [
        ("protected", &[], [OK; 3], Recoverable),
        ("lacking", &[lacking], [NO, partly, NO], Verdict::Incomplete),
        (
            "unchecked",
            &[unchecked],
            [unknown, unknown, OK],
            Verdict::Unknown,
        ),
        // A run stops other workloads first, so it does not count on the final sync to work.
        ("sync-failed", &[failed], [OK, OK, NO], Recoverable),
        ("halfway", &[failed, locked], [NO, OK, NO], Recoverable),
        ("no-standby", &[moved], [NO; 3], Blocked),
    ];
    rows.map(|row| case(row, false)).into()
}

fn set(object: &mut Value, type_: &str, status: &str, reason: &str) {
    let conditions = &mut object["status"]["conditions"];
    let mut all = conditions.as_array().cloned().unwrap_or_default();
    all.retain(|it| it["type"] != type_);
    all.push(json!({
        "type": type_, "status": status, "reason": reason, "message": format!("{reason}."),
        "observedGeneration": 1, "lastTransitionTime": THEN,
    }));
    *conditions = all.into();
}

fn case((name, changes, [planned, unplanned, run], whatif): Row, is_ramen: bool) -> Case {
    let (source, target) = (format!("{name}-east"), format!("{name}-west"));
    let own = json!({"namespace": "default", "name": name});
    let (mut all, step) = match is_ramen {
        true => (
            application(name, &source, &target),
            json!({"name": "it", "drPlacementControls": [own]}),
        ),
        false => (
            instance(name, &source, &target),
            json!({"name": "it", "disasterInstance": own}),
        ),
    };
    all["plan"] = json!({
        "apiVersion": "farshore.io/v1alpha1", "kind": "RecoveryPlan", "metadata": own,
        "spec": {"primary": {"name": source}, "recovery": {"name": target}, "steps": [step]},
    });
    all["app"]["metadata"] = own;
    changes.iter().for_each(|change| change(&mut all));
    let objects = all.as_object().unwrap().values().cloned().collect();
    Case {
        name,
        is_ramen,
        source,
        target,
        objects,
        planned,
        unplanned,
        whatif,
        run,
    }
}

fn application(name: &str, source: &str, target: &str) -> Value {
    let global = |kind: &str, name: &str, spec: Value| {
        let metadata = json!({"name": name, "generation": 1});
        json!({"apiVersion": ramen::API_VERSION, "kind": kind, "metadata": metadata, "spec": spec})
    };
    let cluster = |name: &str| global("DRCluster", name, json!({"s3ProfileName": name}));
    let pair = json!({"drClusters": [source, target], "schedulingInterval": "5m"});
    let mut app = json!({
        "apiVersion": ramen::API_VERSION, "kind": "DRPlacementControl",
        "spec": {"placementRef": {"name": name}, "drPolicyRef": {"name": name}, "pvcSelector": {}, "preferredCluster": source},
        "status": {
            "phase": "Deployed", "preferredDecision": {"clusterName": source},
            "primary": {"cluster": source, "epoch": 1, "stage": "Placed"},
            "resourceConditions": {"resourceMeta": {"protectedpvcs": ["data"]}},
        },
    });
    for type_ in ["Available", "PeerReady", "Protected"] {
        set(&mut app, type_, "True", type_);
    }
    json!({"app": app, "pair": global("DRPolicy", name, pair), "source": cluster(source), "target": cluster(target)})
}

fn instance(name: &str, source: &str, target: &str) -> Value {
    let pair = json!({
        "apiVersion": testudo::API_VERSION, "kind": "DisasterConfig", "metadata": {"name": name},
        "spec": {"sourceCluster": source, "targetCluster": target}, "status": {"status": "Ready"},
    });
    let mut app = json!({
        "apiVersion": testudo::API_VERSION, "kind": "DisasterInstance", "spec": {"config": name, "namespaces": [name]},
        "status": {
            "fsmState": "Protected", "primaryCluster": source, "secondaryCluster": target, "rpo": {"recoveryPoint": THEN},
            "operatorVersion": env!("CARGO_PKG_VERSION"),
        },
    });
    for type_ in ["Protected", "Recoverable"] {
        set(&mut app, type_, "True", type_);
    }
    json!({"app": app, "pair": pair})
}
