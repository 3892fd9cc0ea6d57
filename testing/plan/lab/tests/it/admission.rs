//! What is refused, and that a run can do no more than its user and its plan's author.

use anyhow::Result;
use farshore_chart::{CONSOLE, Chart, Release};
use farshore_lab::processes::account_token;
use farshore_lab::scenario::pass;
use farshore_plan_api::run::{Phase, State};
use farshore_plan_api::{AUTHOR, RESTORED};
use farshore_plan_lab::CombinedLab;
use farshore_plan_lab::plans::{Planner, example};
use serde_json::json;

use crate::*;

const RBAC: &str = "rbac.authorization.k8s.io";
const ALICE: &str = "system:serviceaccount:default:alice";

fn refusal<T: std::fmt::Debug, E: Into<anyhow::Error>>(result: Result<T, E>, words: &str) {
    let said = result.map_or_else(
        |error| format!("{:#}", error.into()),
        |ok| format!("accepted: {ok:?}"),
    );
    assert!(said.contains(words), "{said}");
}

/// A user who may write plans and runs, and with Jobs only these verbs.
async fn alice(lab: &CombinedLab, jobs: &str) -> Result<Planner> {
    let role = json!({ "apiVersion": format!("{RBAC}/v1"), "kind": "ClusterRole", "metadata": { "name": "alice" }, "rules": [
            { "apiGroups": ["farshore.io"], "resources": ["recoveryplans", "recoveryruns"], "verbs": ["get", "list", "create", "patch"] },
            { "apiGroups": ["batch"], "resources": ["jobs"], "verbs": [jobs] },
    ] });
    user_with(lab, "alice", role).await
}

/// A user with only the role that the console's chart has for the night.
async fn on_call(lab: &CombinedLab) -> Result<Planner> {
    let release = Release {
        name: "console".into(),
        namespace: "default".into(),
    };
    let chart = Chart::embedded(CONSOLE)?.with_registry("farshore");
    let mut objects = chart.render(&release, &json!({}))?.into_iter();
    let role = objects.find(|object| object["metadata"]["name"] == "farshore-console-operator");
    user_with(lab, "on-call", role.expect("the chart has the role")).await
}

async fn user_with(lab: &CombinedLab, name: &str, role: serde_json::Value) -> Result<Planner> {
    let manifests = [
        json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": name, "namespace": "default" } }),
        json!({
            "apiVersion": format!("{RBAC}/v1"), "kind": "ClusterRoleBinding", "metadata": { "name": name },
            "roleRef": { "apiGroup": RBAC, "kind": "ClusterRole", "name": role["metadata"]["name"] },
            "subjects": [{ "kind": "ServiceAccount", "namespace": "default", "name": name }],
        }),
        role,
    ];
    lab.lab.apply_each("hub", &manifests).await?;
    pass(1).await;
    let token = account_token(&lab.lab.cluster("hub").admin, "default", name).await?;
    Ok(Planner::with(
        &lab.lab.wire.own_client("hub", &token).await?,
    ))
}

#[tokio::test(start_paused = true)]
async fn a_wrong_plan_is_refused_with_its_field() -> Result<()> {
    let (_lab, planner) = lab(NONE).await?;
    refusal(
        planner.plan(json!([step("a", &["z"], db())])).await,
        "spec.steps[0].dependsOn[0]",
    );
    refusal(
        planner.start("Planned").await,
        "RecoveryPlan dr-plans/shop does not exist",
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_run_does_only_what_its_user_may() -> Result<()> {
    let (lab, admin) = lab(NONE).await?;
    let user = alice(&lab, "get").await?;
    refusal(
        user.plan(json!([step("db", &[], db())])).await,
        "may not get protectiongroups database",
    );
    let mut on_site = job(0, 1);
    on_site["job"]["namespace"] = "default".into();
    refusal(
        user.plan(json!([step("a", &[], on_site.clone())])).await,
        "may not get secrets east",
    );

    admin
        .plan(json!([
            step("ask", &[], approval()),
            step("a", &["ask"], job(0, 1))
        ]))
        .await?;
    refusal(
        user.start("Unplanned").await,
        "alice may not create jobs in namespace dr-plans",
    );
    let forged = json!({ "planRef": { "name": "shop" }, "mode": "Planned", "requestedBy": { "username": "admin" } });
    refusal(
        user.runs
            .create(json!({ "metadata": { "name": "x" }, "spec": forged }))
            .await,
        "spec.requestedBy",
    );

    let name = alice(&lab, "create").await?.start("Unplanned").await?;
    let run = admin.reaches(&name, "approval/ask", State::Running).await?;
    assert_eq!(run.spec.requested_by.unwrap().username, ALICE);
    refusal(
        user.change(&name, json!({ "requestedBy": { "username": "admin" } }))
            .await,
        "only paused, abort",
    );
    alice(&lab, "get").await?;
    admin.approve(&name, "ask").await?;
    let run = admin.ends(&name, Phase::Failed).await?;
    assert!(
        message(&run).contains("may not create jobs"),
        "{}",
        message(&run)
    );
    assert!(lab.lab.objects("hub", "Job", "").list("").await?.is_empty());
    refusal(
        admin.change(&name, json!({ "paused": true })).await,
        "has ended",
    );

    // The role for the night may neither create Jobs nor read a site's kubeconfig, and runs an administrator's plan.
    let steps = json!([step("hub", &[], job(0, 1)), step("site", &[], on_site)]);
    let patch = json!({ "spec": { "steps": steps } });
    admin.plans.patch("shop", patch.clone()).await?;
    let night = on_call(&lab).await?;
    let name = night.start("Unplanned").await?;
    admin.ends(&name, Phase::Completed).await?;
    refusal(night.plans.patch("shop", patch).await, "forbidden");
    refusal(
        user.start("Unplanned").await,
        "may not run recoveryplans shop",
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_author_chooses_no_job_or_name_that_she_may_not_create() -> Result<()> {
    let (lab, admin) = lab(NONE).await?;
    let user = alice(&lab, "get").await?;
    admin.plan(json!([step("a", &[], job(0, 1))])).await?;
    let local = json!({ "kubeconfigSecretRef": null });
    let edit = async |steps: serde_json::Value| {
        let spec = json!({ "steps": steps, "primary": local, "recovery": local });
        user.plans.patch("shop", json!({ "spec": spec })).await
    };
    refusal(
        edit(json!([step("a", &[], job(1, 1))])).await,
        "may not create jobs",
    );
    let targets = json!({ "east": ["192.0.2.1"], "west": ["192.0.2.2"] });
    let dns = json!({ "dns": { "name": "shop.example.com", "targets": targets } });
    refusal(
        edit(json!([step("a", &[], dns)])).await,
        "may not create dnsendpoints",
    );

    // She may keep the Job of another author. The plan then names that.
    edit(json!([
        step("ask", &[], approval()),
        step("a", &["ask"], job(0, 1))
    ]))
    .await?;
    admin
        .plan_until("the condition ExceedsAuthor", |plan| {
            plan["status"].to_string().contains("ExceedsAuthor")
        })
        .await?;
    // Her edit has changed when that Job runs, so the earlier author no longer answers for it.
    refusal(
        on_call(&lab).await?.start("Unplanned").await,
        &format!("author do not apply: user {ALICE} may not create jobs"),
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn nothing_in_a_manifest_gets_an_author_past_the_webhook() -> Result<()> {
    let (lab, planner) = lab(NONE).await?;
    let forged = json!({ AUTHOR: r#"{"username":"somebody-else"}"# });
    let mut plan = example()?;
    plan["metadata"]["annotations"] = forged.clone();
    plan["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    lab.lab.apply("hub", &plan).await?;
    let author = async || {
        let plan = planner.plans.get("shop").await?;
        anyhow::Ok(plan["metadata"]["annotations"][AUTHOR].to_string())
    };
    let real = author().await?;
    assert!(real.contains("username") && !real.contains("somebody-else"));

    // The API server drops this status, but only after the webhook.
    let patch = json!({ "metadata": { "annotations": forged }, "status": { "checks": "x" } });
    refusal(planner.plans.patch("shop", patch).await, "status.checks");
    assert_eq!(author().await?, real);

    // A restored plan has no author, until a user who may do its steps removes the mark.
    planner.plans.delete("shop").await?;
    pass(30).await;
    let mut plan = example()?;
    plan["metadata"]["annotations"] = json!({ RESTORED: "true" });
    planner.plans.create(plan).await?;
    planner
        .plan_until("the reason NoAuthor", |plan| {
            plan["status"].to_string().contains("NoAuthor")
        })
        .await?;
    let adopt = json!({ "metadata": { "annotations": { RESTORED: null } } });
    let user = alice(&lab, "get").await?;
    refusal(user.plans.patch("shop", adopt.clone()).await, "may not");
    planner.plans.patch("shop", adopt).await?;
    assert!(author().await?.contains("username"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn only_an_approver_approves_and_only_a_step_that_waits() -> Result<()> {
    let (lab, admin) = lab(NONE).await?;
    let user = alice(&lab, "get").await?;
    let hers = json!({ "approval": { "users": [ALICE] } });
    admin
        .plan(json!([
            step("first", &[], hers),
            step("second", &["first"], approval())
        ]))
        .await?;
    let name = admin.start("Unplanned").await?;
    admin
        .reaches(&name, "approval/first", State::Running)
        .await?;
    let approve = |step: &str| json!({ "approvals": [{ "step": step, "by": "the board" }] });
    refusal(
        admin.change(&name, approve("first")).await,
        "may not approve step first",
    );
    refusal(
        user.change(&name, approve("second")).await,
        "is not waiting",
    );
    // The run follows the plan as it was.
    admin.plans.delete("shop").await?;
    user.change(&name, approve("first")).await?;
    admin.approve(&name, "second").await?;
    let approvals = admin.ends(&name, Phase::Completed).await?.spec.approvals;
    assert_eq!(
        (approvals.len(), approvals[0].by.as_deref()),
        (2, Some(ALICE))
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_scheduled_test_has_the_permissions_of_the_plans_last_author() -> Result<()> {
    let (lab, admin) = lab(NONE).await?;
    let mut tested = job(0, 1);
    tested["modes"] = json!(["Test"]);
    admin.plan(json!([step("a", &[], tested)])).await?;
    let user = alice(&lab, "get").await?;
    let local = json!({ "kubeconfigSecretRef": null });
    user.plans.patch("shop", json!({ "spec": { "test": { "schedule": "@every 20s" }, "primary": local, "recovery": local } }))
        .await?;
    let forged =
        json!({ "farshore.io/author": r#"{"username":"admin","groups":["system:masters"]}"# });
    user.plans
        .patch("shop", json!({ "metadata": { "annotations": forged } }))
        .await?;
    admin
        .plan_until("a failed test", |plan| {
            plan.to_string().contains("TestFailed")
        })
        .await?;
    let runs = admin.runs.list("").await?;
    assert!(
        runs[0]["status"]["message"]
            .to_string()
            .contains("alice may not create jobs"),
        "{}",
        runs[0]
    );
    Ok(())
}
