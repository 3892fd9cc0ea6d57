//! Runs that fail, are aborted, or lose their operator.

use anyhow::Result;
use farshore_lab::scenario::pass;
use farshore_lab::wait::eventually;
use farshore_plan_api::run::{Phase, State};
use farshore_plan_lab::plans::{Planner, task};
use farshore_plan_lab::{CombinedLab, Engines};
use serde_json::{Value, json};

use crate::*;

async fn runs_on(lab: &CombinedLab, wanted: &[&str]) -> Result<()> {
    let what = format!("the workloads to run on {wanted:?}");
    eventually(&what, || async {
        Ok((places(lab).await? == wanted).then_some(()))
    })
    .await
}

/// A planned run that is paused with the workload stopped.
async fn held(engines: Engines, workload: Value) -> Result<(CombinedLab, Planner, String)> {
    let (lab, planner) = lab(engines).await?;
    planner.plan(json!([step("it", &[], workload)])).await?;
    let name = planner.start("Planned").await?;
    planner.reaches(&name, "stop/it", State::Running).await?;
    planner.change(&name, json!({ "paused": true })).await?;
    planner.reaches(&name, "stop/it", State::Completed).await?;
    assert_eq!(places(&lab).await?, [""; 0]);
    Ok((lab, planner, name))
}

fn each_engine() -> [(Engines, Value); 3] {
    [(VMS, db()), (TESTUDO, web()), (RAMEN, billing())]
}

#[tokio::test(start_paused = true)]
async fn an_abort_brings_a_stopped_workload_back_and_the_plan_runs_again() -> Result<()> {
    for (engines, workload) in each_engine() {
        let (lab, planner, name) = held(engines, workload).await?;
        planner.change(&name, json!({ "abort": true })).await?;
        let run = planner.ends(&name, Phase::Aborted).await?;
        assert_eq!(task(&run, "rollback/it")?.state, State::Completed);
        let forged =
            json!({ "metadata": { "annotations": { farshore_plan_api::ABORTED_BY: "another" } } });
        let patched = planner.runs.patch(&name, forged).await?;
        assert_eq!(
            patched["metadata"]["annotations"],
            json!(run.metadata.annotations)
        );
        runs_on(&lab, &["east"]).await?;
        planner.run("Planned").await?;
        runs_on(&lab, &["west"]).await?;
        lab.check_invariants()?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn without_the_operator_a_stopped_workload_comes_back_by_itself() -> Result<()> {
    for (engines, workload) in each_engine() {
        let (lab, planner, name) = held(engines, workload).await?;
        let deployments = lab.lab.objects("hub", "Deployment", "farshore-system");
        let scale = |replicas: u8| {
            deployments.patch("plan-operator", json!({ "spec": { "replicas": replicas } }))
        };
        scale(0).await?;
        tokio::time::sleep(std::time::Duration::from_mins(9)).await;
        runs_on(&lab, &["east"]).await?;
        scale(1).await?;
        let run = planner.ends(&name, Phase::Failed).await?;
        assert!(
            message(&run).contains("The hold was not released"),
            "{}",
            message(&run)
        );
        runs_on(&lab, &["east"]).await?;
        lab.check_invariants()?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_hold_outlasts_the_engines_timeout_while_the_operator_renews_it_in_virtual_time()
-> Result<()> {
    let mut workload = db();
    workload["timeoutSeconds"] = 60.into();
    let (lab, planner, name) = held(VMS, workload).await?;
    pass(720).await;
    planner.change(&name, json!({ "paused": false })).await?;
    planner.ends(&name, Phase::Completed).await?;
    runs_on(&lab, &["west"]).await
}

#[tokio::test(start_paused = true)]
async fn deleting_a_run_brings_a_stopped_workload_back() -> Result<()> {
    let (lab, planner, name) = held(TESTUDO, web()).await?;
    planner.runs.delete(&name).await?;
    eventually("the run to go", || async {
        Ok(planner.runs.get(&name).await?.is_null().then_some(()))
    })
    .await?;
    runs_on(&lab, &["east"]).await
}

#[tokio::test(start_paused = true)]
async fn an_unplanned_run_supersedes_a_planned_one_whose_source_is_lost() -> Result<()> {
    for (engines, workload) in each_engine() {
        let (lab, planner, _) = held(engines, workload).await?;
        lab.lab.fault("east down").await?;
        planner.run("Unplanned").await?;
        runs_on(&lab, &["west"]).await?;
        lab.check_invariants()?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_probe_that_fails_rolls_back_what_depends_on_it() -> Result<()> {
    let (lab, planner) = lab(Engines { ramen: true, ..VMS }).await?;
    let probe = json!({ "timeoutSeconds": 20, "probe": { "namespace": "database", "host": "nobody", "port": 1 } });
    let steps = [
        step("db", &[], db()),
        step("up", &["db"], probe),
        step("billing", &["up"], billing()),
    ];
    planner.plan(json!(steps)).await?;
    let run = planner
        .ends(&planner.start("Planned").await?, Phase::Failed)
        .await?;
    let said = message(&run);
    let expected = "On west: db. Not failed over: billing. Rolled back: billing. probe/up failed: Timed out after 20 s.";
    assert!(said.starts_with(expected), "{said}");
    assert_eq!(run.status.as_ref().unwrap().rto_seconds, None);
    runs_on(&lab, &["west", "east"]).await?;
    lab.check_invariants()
}

#[tokio::test(start_paused = true)]
async fn an_abort_deletes_its_job_when_the_site_responds_again() -> Result<()> {
    let (lab, planner) = lab(NONE).await?;
    let mut dns = job(0, 600);
    dns["job"]["namespace"] = "default".into();
    planner.plan(json!([step("dns", &[], dns)])).await?;
    let name = planner.start("Planned").await?;
    let jobs = lab.lab.objects("west", "Job", "default");
    eventually("the Job", || async { Ok(jobs.list("").await?.pop()) }).await?;
    lab.lab
        .fault("wire server-error --process plan-operator --to west --percent 100 --for 10s")
        .await?;
    planner.change(&name, json!({ "abort": true })).await?;
    let run = planner.ends(&name, Phase::Aborted).await?;
    assert_eq!(states(&run), "job/dns=Skipped");
    assert!(jobs.list("").await?.is_empty());
    let pods = lab.lab.objects("west", "Pod", "default");
    assert!(pods.list("").await?.is_empty());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_global_group_relocates_in_one_step() -> Result<()> {
    let (lab, planner) = lab(RAMEN).await?;
    let apps = ["a", "b"]
        .map(|name| farshore_ramen_lab::App::of(name, farshore_ramen_lab::classes::GLOBAL));
    lab.ramen_user()?.protect(&apps).await?;
    let of = |names: &[&str]| {
        let all = names
            .iter()
            .map(|name| json!({ "namespace": format!("{name}-ns"), "name": name }));
        json!([step(
            "group",
            &[],
            json!({ "drPlacementControls": Value::from_iter(all) })
        )])
    };
    planner.plan(of(&["a", "b"])).await?;
    planner.run("Planned").await?;
    for app in &apps {
        lab.ramen_user()?.runs(app, "west").await?;
    }
    lab.check_invariants()
}
