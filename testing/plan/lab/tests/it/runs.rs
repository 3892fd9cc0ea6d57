//! Runs that go well.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use farshore_lab::scenario::pass;
use farshore_plan_api::IMAGE;
use farshore_plan_api::run::{Phase, State};
use farshore_plan_lab::dns::{NAME, WEST};
use farshore_plan_lab::plans::{example, task};
use farshore_plan_lab::workloads::{application, vm};
use farshore_plan_lab::{CombinedLab, Engines};
use serde_json::json;

use crate::*;

async fn count(lab: &CombinedLab, kind: &str) -> Result<usize> {
    Ok(lab
        .lab
        .objects("hub", kind, "")
        .list("farshore.io/run")
        .await?
        .len())
}

#[tokio::test(start_paused = true)]
async fn a_planned_run_stops_in_reverse_order_and_loses_nothing_although_the_operator_dies_at_each_write()
-> Result<()> {
    let (lab, planner) = lab(Engines::ALL).await?;
    planner.plans.create(example()?).await?;
    let name = planner.start("Planned").await?;
    let (processes, deaths) = (lab.lab.processes.clone(), Arc::new(AtomicUsize::new(0)));
    let counter = deaths.clone();
    lab.lab.faults().listen(move |traffic| {
        let is_spared = ["/leases", "/events", "dryRun", "/recoveryplans"]
            .iter()
            .any(|part| traffic.target.contains(part));
        if traffic.route.process == IMAGE && traffic.method != "GET" && !is_spared {
            counter.fetch_add(1, Ordering::Relaxed);
            processes.restart(IMAGE);
        }
    });
    planner.approve(&name, "go-live").await?;
    let run = planner.ends(&name, Phase::Completed).await?;
    assert!(deaths.load(Ordering::Relaxed) > run.tasks().len());

    assert_order(&run, &["check", "stop/billing", "stop/db"])?;
    let order = [
        "stop/web",
        "stop/db",
        "start/db",
        "probe/db-answers",
        "start/web",
        "probe/web-answers",
    ];
    assert_order(&run, &order)?;
    assert_order(
        &run,
        &[
            "probe/db-answers",
            "start/billing",
            "approval/go-live",
            "dns/traffic",
            "reprotect/web",
        ],
    )?;
    // The engine itself waited: the application started after the database had answered.
    let operations = lab
        .testudo_user()?
        .hub("DisasterOperation")
        .list("farshore.io/run")
        .await?;
    let mut steps = operations
        .iter()
        .flat_map(|o| farshore_lab::objects::items(&o["status"]["steps"]));
    let started = steps.find(|step| step["name"] == "ScaleUpTarget").unwrap();
    let answered = json!(task(&run, "probe/db-answers")?.end_time);
    assert!(started["completionTime"].as_str().unwrap()[..19] >= answered.as_str().unwrap()[..19]);

    assert_eq!(places(&lab).await?, ["west"; 3]);
    assert_eq!(run.status.as_ref().unwrap().rpo_seconds, Some(0));
    let counts = [count(&lab, "FailoverRequest").await?, operations.len()];
    assert_eq!(counts, [1, 2]);
    assert_eq!(lab.dns.get(NAME, "A"), [WEST]);
    // A Job that had been created twice would be there twice.
    assert_eq!(lab.lab.objects("west", "Job", "").list("").await?.len(), 2);
    for verdict in lab
        .site_recovery_user()?
        .verify("west", &vm())
        .await?
        .values()
    {
        assert!(verdict.is_complete() && verdict.present > 0);
    }
    lab.check_invariants()
}

#[tokio::test(start_paused = true)]
async fn a_lost_site_is_recovered_in_order_and_fails_back() -> Result<()> {
    let (lab, planner) = lab(Engines::ALL).await?;
    planner.plans.create(example()?).await?;
    lab.lab.fault("east down").await?;
    let name = planner.start("Unplanned").await?;
    planner.approve(&name, "go-live").await?;
    let run = planner.ends(&name, Phase::Completed).await?;
    assert_order(
        &run,
        &[
            "failover/db",
            "probe/db-answers",
            "failover/web",
            "probe/web-answers",
        ],
    )?;
    let (web, billing) = (task(&run, "failover/web")?, task(&run, "failover/billing")?);
    assert_eq!(web.start_time, billing.start_time);
    assert!(web.data_loss.as_ref().unwrap().seconds.is_some());
    // The VM may have written after the link broke.
    assert_eq!(run.status.as_ref().unwrap().rpo_seconds, None);
    assert_eq!(places(&lab).await?, ["west"; 3]);

    lab.lab.fault("east up").await?;
    lab.ramen_user()?
        .settled(&[application()], "FailedOver")
        .await?;
    lab.site_recovery_user()?.protected(&vm()).await?;
    let name = planner.start("Failback").await?;
    planner.approve(&name, "go-live").await?;
    let run = planner.ends(&name, Phase::Completed).await?;
    assert_order(
        &run,
        &["check", "resync/web", "recheck", "stop/web", "stop/db"],
    )?;
    assert_eq!(places(&lab).await?, ["east"; 3]);
    // No Job of one site has come to the other in a backup.
    for site in ["east", "west"] {
        assert_eq!(
            lab.lab.objects(site, "Job", "shop").list("").await?.len(),
            1
        );
    }
    lab.check_invariants()
}

#[tokio::test(start_paused = true)]
async fn a_second_run_leaves_what_has_arrived() -> Result<()> {
    let (lab, planner) = lab(RAMEN).await?;
    planner
        .plan(json!([step("billing", &[], billing())]))
        .await?;
    planner.run("Planned").await?;
    assert_eq!(
        states(&planner.run("Planned").await?),
        "stop/billing=Unchanged start/billing=Unchanged"
    );
    assert_eq!(
        states(&planner.run("Unplanned").await?),
        "failover/billing=Unchanged"
    );
    lab.check_invariants()
}

#[tokio::test(start_paused = true)]
async fn the_members_of_a_disaster_group_stop_in_reverse_and_start_by_level() -> Result<()> {
    let (lab, planner) = lab(TESTUDO).await?;
    let user = lab.testudo_user()?;
    user.protect(
        &farshore_testudo_lab::App::new("cart").deployment("web"),
        json!({}),
    )
    .await?;
    user.create(
        "DisasterGroup",
        "store",
        json!({ "levels": [["shop"], ["cart"]] }),
    )
    .await?;
    let group = json!({ "disasterGroup": { "namespace": "disaster-system", "name": "store" } });
    planner.plan(json!([step("store", &[], group)])).await?;
    let run = planner.run("Planned").await?;
    assert_order(
        &run,
        &[
            "stop/store.cart",
            "stop/store.shop",
            "start/store.shop",
            "start/store.cart",
        ],
    )?;
    assert_eq!([user.places("shop"), user.places("cart")], [["west"]; 2]);
    lab.check_invariants()
}

#[tokio::test(start_paused = true)]
async fn an_approval_before_the_workloads_stops_nothing_and_a_pause_starts_nothing() -> Result<()> {
    let (lab, planner) = lab(VMS).await?;
    planner
        .plan(json!([
            step("ask", &[], approval()),
            step("db", &["ask"], db())
        ]))
        .await?;
    let name = planner.start("Planned").await?;
    let run = planner
        .reaches(&name, "approval/ask", State::Running)
        .await?;
    assert_eq!(run.phase(), Some(Phase::WaitingForApproval));
    planner.change(&name, json!({ "paused": true })).await?;
    planner.approve(&name, "ask").await?;
    pass(30).await;
    let run = planner.reaches(&name, "recheck", State::Pending).await?;
    assert_eq!(
        (run.phase(), count(&lab, "FailoverRequest").await?),
        (Some(Phase::Paused), 0)
    );
    planner.change(&name, json!({ "paused": false })).await?;
    let run = planner.ends(&name, Phase::Completed).await?;
    let user = &run.spec.requested_by.as_ref().unwrap().username;
    assert_eq!(
        task(&run, "approval/ask")?.message,
        Some(format!("Approved by {user}."))
    );
    assert_eq!(places(&lab).await?, ["west"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn earlier_runs_predict_the_next() -> Result<()> {
    let (_lab, planner) = lab(VMS).await?;
    let steps = [
        step("db", &[], db()),
        step("slow", &["db"], job(0, 9)),
        step("fast", &["db"], job(0, 1)),
    ];
    planner.plan(json!(steps)).await?;
    let first = planner.run("Planned").await?.status.unwrap();
    assert_eq!(first.prediction.unwrap().rto_seconds, None);
    let second = planner.run("Failback").await?;
    for measured in first.steps.iter().flatten().filter(|t| !t.step.is_empty()) {
        let predicted = task(&second, &measured.name)?.predicted_milliseconds;
        assert!(predicted.is_some() && predicted == measured.milliseconds);
    }
    let second = second.status.unwrap().prediction.unwrap();
    assert_eq!(second.critical_path, ["stop/db", "start/db", "job/slow"]);
    assert_eq!(second.rto_seconds, first.rto_seconds);
    Ok(())
}
