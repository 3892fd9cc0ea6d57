//! Takes any folder of rendered manifests through the engines. See docs/development/applications.md.

mod change;
mod cluster;
mod engines;
mod ignored;
mod input;
mod install;
mod judge;
mod run;
mod stand_ins;
mod story;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use farshore_lab::lab::namespace;
use farshore_lab::scenario::pass;
use farshore_plan_lab::{CombinedLab, Options};
use serde_json::json;

use input::Input;
use install::Application;
use judge::{Judge, Standby};
use run::{EngineName, Outcome};

const FOLDER: &str = "FARSHORE_APPLICATIONS";
const ONLY: &str = "FARSHORE_APPLICATIONS_ONLY";

fn example(name: &str) -> PathBuf {
    Path::new("tests/it/applications/examples").join(name)
}

fn assert_passes(name: &str, engine: EngineName, provided: &[&str]) -> Result<()> {
    let row = run::one(&Input::read(&example(name))?, engine, None);
    assert!(row.outcome == Outcome::Passed, "{row}");
    let mut installed = row.provided;
    installed.sort();
    assert_eq!(installed, provided);
    Ok(())
}

#[test]
#[ignore = "needs a folder of manifests in FARSHORE_APPLICATIONS"]
fn no_input_of_the_folder_fails() -> Result<()> {
    let folder = std::env::var_os(FOLDER).filter(|it| !it.is_empty());
    let folder = folder.with_context(|| {
        format!(
            "set {FOLDER} to a folder of rendered manifests, as in docs/development/applications.md"
        )
    })?;
    // Cargo runs a test in its crate's folder.
    let folder = farshore_lab::scenario::repository().join(folder);
    let rows = run::all(&folder, &std::env::var(ONLY).unwrap_or_default())?;
    ensure!(
        !rows.is_empty(),
        "{} has no input, or {ONLY} selects none",
        folder.display()
    );
    println!("\n{}", run::table(&rows));
    let failed = rows
        .iter()
        .filter(|it| it.outcome == Outcome::Failed)
        .count();
    ensure!(failed == 0, "{failed} of {} runs failed", rows.len());
    Ok(())
}

const WIKI_PLATFORM: [&str; 4] = [
    "ClusterRole wiki",
    "ClusterRoleBinding wiki",
    "CustomResourceDefinition servicemonitors.monitoring.coreos.com",
    "IngressClass public",
];

#[test]
fn a_chart_passes_through_testudo_in_virtual_time() -> Result<()> {
    assert_passes("wiki", EngineName::Testudo, &WIKI_PLATFORM)
}

#[test]
fn a_chart_passes_through_ramen_in_virtual_time() -> Result<()> {
    // The failback deletes a Secret.
    let granted = [
        "Role wiki/ramen-dr-cluster-delete-secrets",
        "RoleBinding wiki/ramen-dr-cluster-delete-secrets",
    ];
    let provided = [&WIKI_PLATFORM[..], &granted].concat();
    assert_passes("wiki", EngineName::Ramen, &provided)
}

#[test]
fn a_vm_passes_through_site_recovery_in_virtual_time() -> Result<()> {
    let provided = ["CustomResourceDefinition routes.route.openshift.io"];
    assert_passes("ledger.yaml", EngineName::SiteRecovery, &provided)
}

#[test]
fn removing_a_carried_object_fails_the_run_in_virtual_time() -> Result<()> {
    let lost = json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": "notes", "namespace": "notes" } });
    let row = run::one(
        &Input::read(&example("notes.yaml"))?,
        EngineName::Ramen,
        Some(&lost),
    );
    assert!(row.outcome == Outcome::Failed, "{row}");
    let expected = "failing over: not named beforehand: Service notes/notes is missing";
    assert_eq!(row.message, expected);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_judge_sees_an_edit_a_started_standby_and_a_write_outside_a_test() -> Result<()> {
    let bare = Options {
        bare: true,
        ..Options::default()
    };
    let lab =
        CombinedLab::start(crate::options(), crate::TESTUDO, bare, Default::default()).await?;
    let lab = &*lab.lab;
    let mut judge = Judge::new(lab).await?;
    let mut app = Application::prepare(lab, &Input::read(&example("notes.yaml"))?).await?;
    app.install(lab).await?;

    let standby = Standby::watch(lab, "west", &app);
    lab.apply("west", &namespace("notes")).await?;
    lab.apply_each("west", &app.manifests).await?;
    app.runs(lab, "west", &[]).await?;
    let error = standby.end().err().context("nothing was seen")?.to_string();
    assert!(
        error.starts_with("the standby west runs Pod notes/notes-"),
        "{error}"
    );

    let test = judge.begin_test().await?;
    lab.apply("west", &namespace("drill")).await?;
    let edit = json!({ "spec": { "sessionAffinity": "ClientIP" } });
    lab.objects("west", "Service", "notes")
        .patch("notes", edit)
        .await?;
    lab.objects("west", "Namespace", "").delete("drill").await?;
    pass(10).await;
    let faults = Vec::from_iter(test.faults(&["drill".into()]).await?);
    assert!(
        matches!(&faults[..], [only] if only.starts_with("patch services notes/notes on west")),
        "{faults:?}"
    );

    let east = judge.objects("east", &app).await?;
    let west = judge.objects("west", &app).await?;
    let differing = judge.compare(&app, &east, &west);
    let differing = Vec::from_iter(differing.iter().map(|it| it.id.to_string()));
    assert_eq!(differing, ["Service notes/notes"]);
    Ok(())
}
