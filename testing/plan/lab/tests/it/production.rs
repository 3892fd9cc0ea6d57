//! A plan with default timeouts in the profile `production`.

use std::time::Duration;

use farshore_lab::profile::Profile;
use farshore_plan_api::run::{Phase, State};
use farshore_testudo_lab::App;

use super::*;

#[tokio::test(start_paused = true)]
#[ignore = "long, so the gate runs it apart: cargo xtask verify production"]
async fn stops_that_copy_for_longer_than_the_default_timeout_end_as_predicted_in_virtual_time()
-> Result<()> {
    let own = Options {
        plans: true,
        ..Options::default()
    };
    let production = options().with_profile(Profile::Production);
    let lab = CombinedLab::start(production, TESTUDO, own, CancellationToken::new()).await?;
    let (user, planner) = (lab.testudo_user()?, Planner::on(&lab.lab, "hub"));
    user.register().await?;
    let mut steps = Vec::new();
    for name in ["shop", "blog"] {
        let mut app = App::new(name).deployment("web");
        app.manifest("PersistentVolumeClaim", "web")["spec"]["resources"]["requests"]["storage"] =
            "15Gi".into();
        user.protect(&app, json!({})).await?;
        let mut instance = web();
        instance["disasterInstance"]["name"] = name.into();
        steps.push(step(name, &[], instance));
    }
    planner.plan(steps.into()).await?;

    let name = planner.start("Planned").await?;
    let has_time_left = |run: &Value| run["status"]["progress"]["secondsLeft"].as_i64() > Some(0);
    let pace = (Duration::from_secs(5), Duration::from_mins(10));
    planner.runs.until(&name, pace, &has_time_left).await?;
    let run = planner
        .reaches(&name, "reprotect/shop", State::Running)
        .await?;
    assert_eq!(run.phase(), Some(Phase::Running));
    assert_eq!([user.places("shop"), user.places("blog")], [["west"]; 2]);

    let stops = run
        .tasks()
        .iter()
        .filter(|task| task.name.starts_with("stop/"));
    let took = stops.filter_map(|task| task.milliseconds).max().unwrap() / 1000;
    let predicted = run.status.unwrap().prediction.unwrap().rto_seconds.unwrap();
    println!("The stops took {took} s; predicted: {predicted} s.");
    assert!(took > 900 && (predicted - took).abs() <= took / 4);
    lab.check_invariants()
}
