//! Checks, tests and their schedule.

use anyhow::Result;
use farshore_lab::objects::{condition, items, name_of, text};
use farshore_lab::scenario::pass;
use farshore_plan_api::run::{Phase, State};
use farshore_plan_lab::plans::{Planner, example, task};
use farshore_plan_lab::{CombinedLab, Engines};
use farshore_ramen_lab::{App, SITES, classes};
use serde_json::{Value, json};

use crate::*;

async fn reports(planner: &Planner, type_: &str, reason: &str) -> Result<Value> {
    let what = format!("{type_} to have the reason {reason}");
    planner
        .plan_until(&what, |plan| condition(plan, type_)["reason"] == reason)
        .await
}

async fn namespaces(lab: &CombinedLab) -> Result<Vec<String>> {
    let all = lab.lab.objects("west", "Namespace", "").list("").await?;
    Ok(all
        .iter()
        .map(|namespace| name_of(namespace).into())
        .collect())
}

#[tokio::test(start_paused = true)]
async fn a_scheduled_test_probes_the_copies_cleans_up_and_notes_what_changes_afterwards()
-> Result<()> {
    let mut options = options();
    options.platform = farshore_lab::scenario::openshift();
    let (lab, planner) = lab_with(options, Engines::ALL).await?;
    planner.plans.create(example()?).await?;
    reports(&planner, "Verified", "NeverTested").await?;
    let before = namespaces(&lab).await?;
    let schedule = |test: Value| {
        planner
            .plans
            .patch("shop", json!({ "spec": { "test": test } }))
    };
    schedule(json!({ "schedule": "@every 30s" })).await?;
    planner
        .plan_until("a test", |plan| {
            plan["status"]["lastScheduleTime"].is_string()
        })
        .await?;
    schedule(Value::Null).await?;
    let status = reports(&planner, "Verified", "PartlyTested").await?;
    let verified = &status["lastVerified"];
    assert_eq!(
        (&verified["notTested"], &verified["probes"]),
        (&json!(["billing"]), &json!(2))
    );
    let run = planner
        .ends(text(&verified["run"]), Phase::Completed)
        .await?;
    assert_eq!(
        states(&run),
        "test/db=Completed probe/db-answers=Completed test/billing=NotTested test/web=Completed probe/web-answers=Completed \
         cleanup/db=Completed cleanup/billing=Unchanged cleanup/web=Completed"
    );
    assert_eq!(namespaces(&lab).await?, before);
    assert_eq!(places(&lab).await?, ["east"; 3]);
    assert!(status["prediction"]["rtoSeconds"].as_i64() > Some(0));
    assert!(text(&status["prediction"]["message"]).starts_with("From earlier tests."));

    let groups = lab.site_recovery_user()?.hub("ProtectionGroup");
    groups
        .patch(
            "database",
            json!({ "spec": { "sla": { "rpoTargetSeconds": 9 } } }),
        )
        .await?;
    let status = reports(&planner, "Verified", "Changed").await?;
    let change = &status["changedSinceVerified"][0];
    assert_eq!(change["step"], "db");
    let diff = text(&change["message"]);
    assert!(
        diff.starts_with("spec.sla.rpoTargetSeconds changed from ") && diff.ends_with(" to 9."),
        "{diff}"
    );
    let pods = lab
        .lab
        .objects("hub", "Pod", "farshore-system")
        .list("")
        .await?;
    let path = format!(
        "/api/v1/namespaces/farshore-system/pods/{}:8080/proxy/metrics",
        name_of(&pods[0])
    );
    let request = http::Request::get(path).body(Vec::new())?;
    let metrics = lab.lab.cluster("hub").admin.request_text(request).await?;
    for line in [
        "verified{namespace=\"dr-plans\",plan=\"shop\"} 0",
        "since_verified{namespace=\"dr-plans\",plan=\"shop\"} 1",
    ] {
        assert!(metrics.contains(line), "{metrics}");
    }
    lab.check_invariants()
}

#[tokio::test(start_paused = true)]
async fn a_test_copies_a_drpc_on_volsync_and_names_one_that_the_storage_mirrors() -> Result<()> {
    // Site Recovery's snapshot controller would compete with the one that VolSync needs.
    let (lab, planner) = lab(Engines {
        ramen: true,
        ..TESTUDO
    })
    .await?;
    let (user, apps) = (lab.ramen_user()?, [App::of("ledger", classes::SNAPSHOTS)]);
    user.add_volsync(&SITES).await?;
    user.protect(&apps).await?;
    let ledger = json!({ "drPlacementControls": [{ "namespace": "ledger-ns", "name": "ledger" }] });
    planner
        .plan(json!([
            step("ledger", &[], ledger),
            step("web", &["ledger"], web()),
            step("billing", &[], billing())
        ]))
        .await?;
    let before = namespaces(&lab).await?;

    let run = planner.run("Test").await?;
    for (name, state, words) in [
        ("test/ledger", State::Completed, "Volumes only: 1 PVC"),
        ("test/web", State::Completed, ""),
        (
            "test/billing",
            State::NotTested,
            "The storage replicates PVC billing-0",
        ),
        ("cleanup/ledger", State::Completed, ""),
    ] {
        let found = task(&run, name)?;
        let said = found.message.as_deref().unwrap_or_default();
        assert!(
            found.state == state && said.contains(words),
            "{name} is {}: {said}",
            found.state
        );
    }
    let tested = task(&run, "test/ledger")?;
    assert!(tested.data_loss.is_some());
    assert!(tested.test_namespaces["ledger-ns"].starts_with("ledger-ns-test-"));
    assert!(user.objects("hub", "DRTest", "").list("").await?.is_empty());
    assert_eq!(namespaces(&lab).await?, before);
    assert_eq!(user.places(&apps[0]), ["east"]);
    lab.check_invariants()
}

#[tokio::test(start_paused = true)]
async fn a_test_fails_by_its_probe_and_is_cleaned_up() -> Result<()> {
    let (lab, planner) = lab(TESTUDO).await?;
    let probe = json!({ "timeoutSeconds": 20, "probe": { "namespace": "shop", "host": "nobody", "port": 80 } });
    planner
        .plan(json!([
            step("web", &[], web()),
            step("up", &["web"], probe)
        ]))
        .await?;
    let before = namespaces(&lab).await?;
    let run = planner
        .ends(&planner.start("Test").await?, Phase::Failed)
        .await?;
    assert_eq!(
        states(&run),
        "test/web=Completed probe/up=Failed cleanup/web=Completed"
    );
    assert!(reports(&planner, "Verified", "TestFailed").await?["lastVerified"].is_null());
    assert_eq!(namespaces(&lab).await?, before);
    lab.check_invariants()
}

#[tokio::test(start_paused = true)]
async fn the_api_servers_judge_a_job_with_the_permissions_of_the_charts() -> Result<()> {
    let (lab, planner) = lab(NONE).await?;
    let mut dns = job(0, 1);
    dns["job"]["namespace"] = "default".into();
    let container = &mut dns["job"]["template"]["spec"]["template"]["spec"]["containers"][0];
    container["envFrom"] = json!([{ "secretRef": { "name": "keys" } }]);
    let mut misspelled = dns.clone();
    misspelled["job"]["template"]["spec"]["backofLimit"] = 1.into();
    let checks = async |name: &str, result: &str| {
        let has = |check: &Value| check["name"] == name && check["result"] == result;
        let what = format!("the check {name} to be {result}");
        let holds = |plan: &Value| items(&plan["status"]["checks"]).any(has);
        planner.plan_until(&what, holds).await
    };

    planner.plan(json!([step("dns", &[], misspelled)])).await?;
    checks("DryRun", "Failed").await?;
    let name = planner.start("Unplanned").await?;
    let run = planner.ends(&name, Phase::Failed).await?;
    assert!(message(&run).contains("backofLimit"), "{}", message(&run));
    assert!(task(&run, "job/dns")?.cancel_time.is_none());

    let steps = json!({ "spec": { "steps": [step("dns", &[], dns)] } });
    planner.plans.patch("shop", steps).await?;
    checks("References", "Failed").await?;
    let keys = farshore_lab::lab::secret("default", "keys", json!({ "key": "none" }));
    lab.lab.apply("west", &keys).await?;
    reports(&planner, "Ready", "ChecksPassed").await?;
    checks("Pod", "Passed").await?;

    let swapped = |name: &str| json!({ "kubeconfigSecretRef": { "name": name } });
    let sites = json!({ "spec": { "primary": swapped("west"), "recovery": swapped("east") } });
    planner.plans.patch("shop", sites).await?;
    checks("Site", "Failed").await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_test_gives_way_to_a_failover() -> Result<()> {
    let (lab, planner) = lab(VMS).await?;
    let mut ask = approval();
    ask["modes"] = json!(["Test"]);
    planner
        .plan(json!([step("db", &[], db()), step("look", &["db"], ask)]))
        .await?;
    let test = planner.start("Test").await?;
    planner
        .reaches(&test, "approval/look", State::Running)
        .await?;
    lab.lab.fault("east down").await?;
    planner.run("Unplanned").await?;
    let test = planner.ends(&test, Phase::Aborted).await?;
    assert_eq!(task(&test, "cleanup/db")?.state, State::Completed);
    lab.check_invariants()
}

#[tokio::test(start_paused = true)]
async fn what_breaks_recovery_shows_within_a_minute_and_an_idle_plan_writes_nothing() -> Result<()>
{
    let (lab, planner) = lab(VMS).await?;
    let probe = json!({ "probe": { "namespace": "database", "vm": "db01", "port": 1 } });
    planner
        .plan(json!([step("db", &[], db()), step("up", &["db"], probe)]))
        .await?;
    reports(&planner, "Ready", "ChecksPassed").await?;
    reports(&planner, "Copied", "Copied").await?;
    let quiet = planner.plans.get("shop").await?;
    pass(120).await;
    assert_eq!(planner.plans.get("shop").await?, quiet);

    let ready = async || anyhow::Ok(condition(&planner.plans.get("shop").await?, "Ready").clone());
    lab.lab.fault("link cut").await?;
    pass(60).await;
    let said = ready().await?;
    assert!(
        said["status"] == "False" && text(&said["message"]).contains("Run: "),
        "{said}"
    );
    lab.lab.fault("link heal").await?;
    reports(&planner, "Ready", "ChecksPassed").await?;

    lab.lab
        .objects("west", "ClusterRoleBinding", "")
        .delete("farshore-plans")
        .await?;
    pass(60).await;
    let said = ready().await?;
    assert!(
        text(&said["message"]).starts_with("Step up: Cannot read Namespace database"),
        "{said}"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_test_verifies_neither_what_it_leaves_out_nor_the_other_direction() -> Result<()> {
    let (_lab, planner) = lab(Engines { ramen: true, ..VMS }).await?;
    let mut untested = billing();
    untested["modes"] = json!(["Planned", "Unplanned", "Failback"]);
    planner
        .plan(json!([
            step("db", &[], db()),
            step("billing", &[], untested)
        ]))
        .await?;
    planner.run("Test").await?;
    let status = reports(&planner, "Verified", "PartlyTested").await?;
    assert_eq!(status["lastVerified"]["notTested"], json!(["billing"]));
    planner.run("Planned").await?;
    let status = reports(&planner, "Verified", "Changed").await?;
    assert_eq!(status["targetCluster"], "east");
    Ok(())
}
