//! Recovery plans and their runs. The plan operator's webhook is not here; `ui/tests/plans.spec.ts` has it.

use serde_json::{Value, json};

use crate::support::*;

const VIEWER: &str = "farshore-console-viewer";
const OPERATOR: &str = "farshore-console-operator";
const PLANS: &str = "/apis/farshore.io/v1alpha1/namespaces/dr-metro/recoveryplans";
const RUNS: &str = "/apis/farshore.io/v1alpha1/namespaces/dr-metro/recoveryruns";
const PLAN: &str = "/api/v1/plans/dr-metro/shop";
const RUN: &str = "/api/v1/runs/dr-metro/night";

fn spec() -> Value {
    let container =
        json!({"name": "dns", "image": "dns", "env": [{"name": "KEY", "value": "hunter2"}]});
    json!({
        "primary": {"name": "east"}, "recovery": {"name": "west"},
        "steps": [
            {"name": "db", "protectionGroup": {"namespace": "dr-metro", "name": "shop"}},
            {"name": "go", "dependsOn": ["db"], "approval": {"message": "Check the shop.", "groups": ["owners"]}},
            {"name": "dns", "dependsOn": ["go"], "job": {"template": {"spec": {"template": {"spec": {"containers": [container]}}}}}},
        ],
    })
}

fn reasoned(type_: &str, status: &str, reason: &str) -> Value {
    let mut condition = condition(type_, status);
    condition["reason"] = reason.into();
    condition
}

pub async fn install(setting: &Setting) {
    for crd in farshore_plan_api::crds() {
        let crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
        setting.put(crds, json!(crd)).await;
    }
    let status = json!({
        "observedGeneration": 1, "targetCluster": "west",
        "conditions": [reasoned("Ready", "True", "ChecksPassed"), reasoned("Verified", "False", "NeverTested")],
    });
    let plan = json!({"apiVersion": "farshore.io/v1alpha1", "kind": "RecoveryPlan", "metadata": {"name": "shop"}, "spec": spec(), "status": status});
    setting.put(PLANS, plan).await;
}

/// A hub with the plan `shop`, and a user who may run it.
async fn with_plan() -> (Setting, Who) {
    let setting = Setting::new().await;
    install(&setting).await;
    let olga = setting.user("olga", OPERATOR).await;
    (setting, olga)
}

async fn patch(setting: &Setting, collection: &str, rest: &str, patch: Value) {
    let path = format!("{collection}/{rest}");
    setting.kube("PATCH", &path, patch).await;
}

/// Creates the run `night`.
async fn put_run(setting: &Setting, mode: &str, mut status: Value) {
    (status["plan"], status["targetCluster"]) = (spec(), "west".into());
    let spec = json!({"planRef": {"name": "shop"}, "mode": mode, "reason": "<b>Flood</b>", "requestedBy": {"username": "nina"}});
    let run = json!({"apiVersion": "farshore.io/v1alpha1", "kind": "RecoveryRun", "metadata": {"name": "night"}, "spec": spec, "status": status});
    setting.put(RUNS, run).await;
}

fn waiting() -> Value {
    let approval = json!({"name": "approval/go", "step": "go", "action": "Approval", "stage": "Recover", "state": "Running"});
    json!({"phase": "WaitingForApproval", "steps": [approval]})
}

fn completed() -> Value {
    let failover = json!({
        "name": "failover/db", "step": "db", "action": "Failover", "stage": "Recover", "state": "Completed",
        "milliseconds": 41_500, "dataLoss": {"seconds": 7, "message": "The writes after 02:41."},
    });
    json!({
        "phase": "Completed", "steps": [failover], "rtoSeconds": 42, "rpoSeconds": 7,
        "startTime": "2026-01-01T00:00:00.000000Z", "completionTime": "2026-01-01T00:00:50.000000Z",
    })
}

async fn dry_run(setting: &Setting, who: &Who, mode: &str) -> Value {
    let path = format!("{PLAN}/dry-run");
    let answer = setting.ask(who, "POST", &path, json!({"mode": mode})).await;
    assert_eq!(answer.code, 200, "{}", answer.text);
    answer.json
}

/// One field of each item.
fn each<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    let items = list.as_array().unwrap().iter();
    items.map(|item| item[field].as_str().unwrap()).collect()
}

fn mentions(list: &Value, text: &str) -> bool {
    list.to_string().contains(text)
}

#[tokio::test(start_paused = true)]
async fn a_hub_without_plans_has_no_gap_and_shows_them_once_they_are_installed() {
    let setting = Setting::new().await;
    let vera = setting.user("vera", VIEWER).await;
    let mut stream = setting.stream(&vera).await;
    let first = stream.board().await;
    assert_eq!(
        first["engines"],
        json!(["siteRecovery", "testudo", "ramen"])
    );
    assert!(first["put"]["gaps"].is_null() && first["put"]["planGaps"].is_null());
    assert_eq!(setting.get(&vera, "/api/v1/plans").await.json, json!([]));
    install(&setting).await;
    let change = stream.board().await;
    assert_eq!(change["engines"][3], "plans");
    assert_eq!(change["put"]["plans"][0]["verdict"]["state"], "Ready");
    assert!(change["put"]["planGaps"].is_null() && !mentions(&change, "hunter2"));
}

#[tokio::test(start_paused = true)]
async fn a_user_who_may_not_read_plans_has_the_other_pages_as_before() {
    let (setting, _) = with_plan().await;
    let roles = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
    let mut role = chart(json!({}));
    role.retain(|object| object["metadata"]["name"] == VIEWER);
    let mut rules = role[0]["rules"].as_array().unwrap().clone();
    rules.retain(|rule| rule["apiGroups"][0] != "farshore.io");
    patch(&setting, roles, VIEWER, json!({"rules": rules})).await;
    let vera = setting.user("vera", VIEWER).await;
    let board = setting.get(&vera, "/api/v1/board").await.json;
    assert_eq!([&board["gaps"], &board["plans"]], [&json!([]); 2]);
    assert_eq!(each(&board["planGaps"], "cause"), ["forbidden"]);
    assert_eq!(setting.get(&vera, "/api/v1/operations").await.code, 200);
    let plans = setting.get(&vera, "/api/v1/plans").await;
    assert!(plans.code == 403 && plans.text.contains("recoveryplans"));
}

#[tokio::test(start_paused = true)]
async fn a_plan_lists_its_worst_check_first_and_only_runs_that_would_move_something() {
    let (setting, olga) = with_plan().await;
    let mut stream = setting.stream(&olga).await;
    let choices = |plan: &Value| {
        let all = &plan["choices"];
        let pairs = std::iter::zip(each(all, "mode"), each(all, "targetCluster"));
        Vec::from_iter(pairs.map(|(mode, target)| format!("{mode} {target}"))).join(", ")
    };
    let plan = stream.board().await["put"]["plans"][0].take();
    assert_eq!(choices(&plan), "Planned west, Unplanned west, Test west");
    assert_eq!(plan["verification"]["state"], "Never tested");
    assert_eq!(
        plan["steps"][0]["workloads"],
        json!(["protectiongroups/dr-metro/shop"])
    );
    let check = |name: &str, result: &str| json!({"step": "db", "name": name, "result": result});
    let split = json!({
        "checks": [check("Sites", "Passed"), check("Location", "Warning"), check("Ready", "Failed")],
        "conditions": [reasoned("Ready", "False", "ChecksFailed"), condition("Copied", "False")],
    });
    for (status, state, checks, offered) in [
        (
            split,
            "Not ready",
            "Ready Location Copied Sites",
            "Planned west, Unplanned west, Failback east, Unplanned east",
        ),
        (
            json!({"targetCluster": "east", "checks": [], "conditions": [reasoned("Ready", "True", "ChecksPassed")]}),
            "Failed over",
            "",
            "Failback east, Unplanned east, Test east",
        ),
        (
            json!({"conditions": [reasoned("Ready", "False", "InvalidSpec")]}),
            "Invalid",
            "",
            "",
        ),
    ] {
        patch(&setting, PLANS, "shop/status", json!({"status": status})).await;
        let plan = stream.board().await["put"]["plans"][0].take();
        assert_eq!(plan["verdict"]["state"], state);
        assert_eq!(each(&plan["checks"], "name").join(" "), checks);
        assert_eq!(choices(&plan), offered);
    }
}

#[tokio::test(start_paused = true)]
async fn a_plan_is_not_called_ready_while_its_status_may_be_stale() {
    let (setting, olga) = with_plan().await;
    let mut stream = setting.stream(&olga).await;
    stream.board().await;
    let spec = json!({"holderIdentity": "pod", "leaseDurationSeconds": 15, "renewTime": "2020-01-01T00:00:00.000000Z"});
    let lease = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "plan-operator"}, "spec": spec});
    let leases = "/apis/coordination.k8s.io/v1/namespaces/dr-metro/leases";
    setting.put(leases, lease).await;
    let change = stream.board().await["put"].take();
    assert_eq!(change["plans"][0]["verdict"]["health"], "unknown");
    assert!(mentions(&change["plans"], "plan-operator is down") && change["groups"].is_null());
    let edit = json!({"spec": {"test": {"schedule": "@weekly"}}});
    patch(&setting, PLANS, "shop", edit).await;
    let change = stream.board().await["put"].take();
    assert_eq!(change["plans"][0]["verdict"]["state"], "Not checked");
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_changes_nothing_and_a_failing_check_blocks_all_but_an_unplanned_run() {
    let (setting, olga) = with_plan().await;
    let planned = dry_run(&setting, &olga, "Planned").await;
    assert_eq!(
        each(&planned["steps"], "name"),
        ["check", "stop/db", "start/db", "approval/go", "job/dns"]
    );
    assert_eq!(planned["prediction"]["criticalPath"][0], "stop/db");
    assert!(planned["blockers"] == json!([]) && planned["destructive"] == false);

    let broken = json!({"status": {"conditions": [condition("Ready", "False")]}});
    let groups = format!("{SITE_RECOVERY}/protectiongroups");
    patch(&setting, &groups, "shop/status", broken).await;
    let mark = setting.server.request_log().mark();
    let planned = dry_run(&setting, &olga, "Planned").await;
    assert!(mentions(&planned["blockers"], "Fix the checks"));
    assert!(mentions(&planned["checks"][0], "Ready is False"));
    let unplanned = dry_run(&setting, &olga, "Unplanned").await;
    assert!(unplanned["blockers"] == json!([]) && unplanned["destructive"] == true);
    assert!(mentions(
        &unplanned["cautions"],
        "If east is only disconnected"
    ));
    assert_eq!(each(&unplanned["dataAtRisk"], "step"), ["db"]);
    assert!(!mentions(&unplanned["dataAtRisk"], "Run: "));
    let requests = setting.server.request_log().since(mark);
    assert!(requests.iter().all(|request| request.user == "olga"));
    let runs = setting.kube("GET", RUNS, Value::Null).await;
    assert!(runs["items"] == json!([]) && setting.failovers().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_is_blocked_by_a_missing_permission_another_run_and_a_test_of_nothing() {
    let (setting, olga) = with_plan().await;
    let vera = setting.user("vera", VIEWER).await;
    let refused = dry_run(&setting, &vera, "Unplanned").await;
    assert!(mentions(&refused["blockers"], "recoveryruns"), "{refused}");

    let drpc = json!({
        "apiVersion": "ramendr.openshift.io/v1alpha1", "kind": "DRPlacementControl", "metadata": {"name": "app"},
        "spec": {"placementRef": {"name": "p"}, "drPolicyRef": {"name": "policy"}, "pvcSelector": {}},
    });
    let drpcs = "/apis/ramendr.openshift.io/v1alpha1/namespaces/dr-metro/drplacementcontrols";
    setting.put(drpcs, drpc).await;
    let step =
        json!({"name": "app", "drPlacementControls": [{"namespace": "dr-metro", "name": "app"}]});
    patch(&setting, PLANS, "shop", json!({"spec": {"steps": [step]}})).await;
    assert_eq!(
        dry_run(&setting, &olga, "Test").await["blockers"],
        json!(["No workload of the plan can be tested."])
    );

    put_run(&setting, "Planned", waiting()).await;
    let second = dry_run(&setting, &olga, "Planned").await;
    assert!(mentions(&second["blockers"], "Run night of this plan"));
    let urgent = dry_run(&setting, &olga, "Unplanned").await;
    assert!(urgent["blockers"] == json!([]) && mentions(&urgent["cautions"], "aborts run night"));
}

#[tokio::test(start_paused = true)]
async fn a_run_starts_only_for_the_generation_of_its_dry_run() {
    let (setting, olga) = with_plan().await;
    let vera = setting.user("vera", VIEWER).await;
    let start = async |who: &Who, generation: i64| {
        let run = json!({"mode": "Unplanned", "targetCluster": "west", "planGeneration": generation, "reason": "Flood"});
        setting.ask(who, "POST", &format!("{PLAN}/runs"), run).await
    };
    assert_eq!(start(&vera, 1).await.code, 403);
    assert_eq!(start(&olga, 2).await.code, 409);
    let made = start(&olga, 1).await.json;
    let runs = setting.kube("GET", RUNS, Value::Null).await["items"].take();
    assert_eq!(runs.as_array().unwrap().len(), 1);
    let plan = setting
        .kube("GET", &format!("{PLANS}/shop"), Value::Null)
        .await;
    assert_eq!(
        runs[0]["spec"],
        json!({"planRef": {"name": "shop"}, "planUid": plan["metadata"]["uid"], "mode": "Unplanned", "targetCluster": "west", "planGeneration": 1, "reason": "Flood"})
    );
    let listed = setting.get(&olga, "/api/v1/runs").await.json;
    assert_eq!(listed[0]["id"], made["id"]);
    assert_eq!(listed[0]["plan"], "recoveryplans/dr-metro/shop");
}

#[tokio::test(start_paused = true)]
async fn a_run_offers_only_the_controls_that_apply_and_no_viewer_can_use_them() {
    let (setting, olga) = with_plan().await;
    let vera = setting.user("vera", VIEWER).await;
    put_run(&setting, "Planned", waiting()).await;
    for (method, rest, controls, approvals) in [
        ("POST", "/pause", json!(["resume", "abort"]), vec!["go"]),
        ("DELETE", "/pause", json!(["pause", "abort"]), vec!["go"]),
        ("DELETE", "", json!([]), vec![]),
    ] {
        let path = format!("{RUN}{rest}");
        assert_eq!(setting.ask(&vera, method, &path, json!({})).await.code, 403);
        let answer = setting.ask(&olga, method, &path, json!({})).await;
        assert_eq!(answer.json["name"], "night", "{}", answer.text);
        let run = setting.get(&olga, RUN).await.json;
        assert_eq!(run["controls"], controls);
        assert_eq!(each(&run["approvals"], "step"), approvals);
    }
}

#[tokio::test(start_paused = true)]
async fn an_approval_is_offered_to_its_approvers_until_it_is_given() {
    let (setting, olga) = with_plan().await;
    put_run(&setting, "Planned", waiting()).await;
    let refusal = "User olga may not approve step go; these may: owners.";
    assert_eq!(
        setting.get(&olga, RUN).await.json["approvals"],
        json!([{"step": "go", "message": "Check the shop.", "refusal": refusal}])
    );
    let token = setting.server.issue_token("olga", &["owners"]);
    let owner = olga.with("authorization", &format!("Bearer {token}"));
    let open = setting.get(&owner, RUN).await.json["approvals"].take();
    assert!(open[0]["step"] == "go" && open[0]["refusal"].is_null());
    let path = format!("{RUN}/approvals");
    let given = setting.ask(&owner, "POST", &path, json!({"step": "go"}));
    assert_eq!(given.await.code, 201);
    assert_eq!(setting.get(&owner, RUN).await.json["approvals"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn a_report_has_the_measured_times_escapes_text_and_leaves_out_job_templates() {
    let (setting, olga) = with_plan().await;
    put_run(&setting, "Unplanned", completed()).await;
    let answer = setting.get(&olga, &format!("{RUN}/report")).await;
    let report = &answer.json;
    assert_eq!(
        ["rtoSeconds", "rpoSeconds", "durationSeconds"].map(|field| &report[field]),
        [42, 7, 50]
    );
    assert!(report["requestedBy"] == "nina" && report["generatedFor"] == "olga");
    assert_eq!(report["steps"][0]["milliseconds"], 41_500);
    assert_eq!(
        each(&report["evidence"], "object"),
        ["RecoveryRun dr-metro/night"]
    );
    assert!(answer.text.contains("Check the shop.") && !answer.text.contains("hunter2"));
    let page = setting.get(&olga, &format!("{RUN}/report.html")).await.text;
    for text in ["nina", "42 s", "41.5", "Up to 7 s.", "&lt;b&gt;Flood"] {
        assert!(page.contains(text), "{text}: {page}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_plan_is_among_the_dependents_of_its_group() {
    let (setting, olga) = with_plan().await;
    let path = "/api/v1/zones/metro/groups/shop/dependents";
    let text = setting.get(&olga, path).await.text;
    assert!(
        text.contains("plan/dr-metro/shop has it in step db"),
        "{text}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_deletion_of_a_plan_names_its_waiting_run_and_takes_the_permission() {
    let (setting, olga) = with_plan().await;
    put_run(&setting, "Planned", waiting()).await;
    let warnings = setting.get(&olga, &format!("{PLAN}/dependents")).await;
    assert!(
        mentions(&warnings.json, "night waits for approval"),
        "{}",
        warnings.text
    );
    let root = setting.user("root", "cluster-admin").await;
    for (who, code) in [(&olga, 403), (&root, 202), (&root, 404)] {
        let answer = setting.ask(who, "DELETE", PLAN, Value::Null).await;
        assert_eq!(answer.code, code, "{}", answer.text);
    }
}

#[tokio::test(start_paused = true)]
async fn the_dry_run_of_a_plan_with_many_groups_sends_no_request_for_each() {
    let (setting, olga) = with_plan().await;
    let (mut steps, mut counts) = (Vec::new(), Vec::new());
    for size in [2, 20] {
        while steps.len() < size {
            let name = format!("group-{}", steps.len());
            setting.vm(&name, &name).await;
            let spec = json!({"members": [{"protectionRequestRef": name}]});
            let status = json!({"currentState": "running", "activeCluster": "east", "conditions": [condition("Ready", "True")]});
            setting
                .of_zone("ProtectionGroup", &name, spec, status)
                .await;
            steps.push(
                json!({"name": name, "protectionGroup": {"namespace": "dr-metro", "name": name}}),
            );
        }
        patch(&setting, PLANS, "shop", json!({"spec": {"steps": steps}})).await;
        // The first also opens the watches.
        dry_run(&setting, &olga, "Planned").await;
        let mark = setting.server.request_log().mark();
        let planned = dry_run(&setting, &olga, "Planned").await;
        let names = each(&planned["steps"], "name");
        assert_eq!(names.len(), 1 + 2 * size, "{planned}");
        assert_eq!(planned["blockers"], json!([]));
        let requests = setting.server.request_log().since(mark);
        counts.push(requests.len());
    }
    assert!(counts[1] <= 2 * counts[0], "{counts:?}");
}
