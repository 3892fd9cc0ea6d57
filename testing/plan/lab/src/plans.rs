//! The plan operator in a lab, and a user of it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_chart::record::Record;
use farshore_chart::{Chart, Release};
use farshore_lab::lab::{Lab, documents, namespace, secret};
use farshore_lab::objects::{Objects, name_of};
use farshore_lab::processes::{Program, account_token};
use farshore_lab::topology::{CLUSTERS, SITES};
use farshore_lab::wait::{TIMEOUT, eventually};
use farshore_plan_api::run::{Phase, State, Task};
use farshore_plan_api::{IMAGE, NAMESPACE, OPERATOR, RecoveryRun};
use serde_json::{Value, json};

use crate::dns::{self, Zone, external_dns};

/// The access file of a site.
pub const ACCESS: &str = include_str!("../charts/plan-access.yaml");
const EXAMPLE: &str = include_str!("../examples/plans/shop.yaml");

/// The namespace of the example's plan. Whoever runs it may create Jobs there, so it is not the operator's.
pub const PLANS: &str = "dr-plans";

/// The operator's program, which knows no DNS but this zone.
pub fn program(zone: &Zone) -> Program {
    let servers = dns::connect(zone);
    let mut program = Program::new(IMAGE, move |mut process, _| {
        process.connector = process.connector.with_dns(servers.clone());
        farshore_plan::run(process)
    });
    program.in_process_only = true;
    program
}

/// Installs the operator on the hub, with a Secret for each site that has the site's name. Every cluster gets
/// external-dns, because each can become the hub.
pub async fn install(lab: &Lab, zone: &Zone) -> Result<()> {
    lab.processes.add([program(zone)]);
    for cluster in CLUSTERS {
        external_dns::start(lab, cluster, zone).await?;
    }
    for definition in farshore_plan_api::crds() {
        lab.apply("hub", &json!(definition)).await?;
    }
    lab.until_all("hub", "CustomResourceDefinition", "Established")
        .await?;
    for name in [NAMESPACE, PLANS] {
        lab.apply("hub", &namespace(name)).await?;
    }
    for site in SITES {
        lab.apply_all(site, ACCESS).await?;
        let token = account_token(&lab.cluster(site).admin, "farshore-access", "plans").await?;
        let data = json!({ "kubeconfig": lab.wire.kubeconfig(&[(site, &token)])? });
        lab.apply("hub", &secret(PLANS, site, data)).await?;
    }
    lab.install_chart("hub", OPERATOR, ("plans", NAMESPACE), &json!({}))
        .await?;
    lab.apply("hub", &helm_record(lab)?).await?;
    lab.until_all("hub", "Deployment", "Available").await?;
    let (plans, probe) = (Planner::on(lab, "hub").plans, example()?);
    eventually("the plan operator's webhook", || async {
        Ok(Some(plans.create_dry_run(probe.clone()).await.map(drop)?))
    })
    .await
}

/// Without it, `kubectl dr install plans` would not know the release's values, and would refuse to change it.
fn helm_record(lab: &Lab) -> Result<Value> {
    let chart = Chart::embedded(OPERATOR)?;
    let values = json!({ "image": { "registry": "farshore" } });
    let release = Release {
        name: "plans".into(),
        namespace: NAMESPACE.into(),
    };
    let (manifests, now) = (
        chart.render(&release, &values)?,
        lab.clock.now().to_string(),
    );
    Ok(Record::first(&chart, &release, &values, &manifests, &now).secret())
}

/// The plan `shop` of `examples/plans`, for the [workloads](crate::workloads).
pub fn example() -> Result<Value> {
    documents(EXAMPLE)?.pop().context("the example is empty")
}

/// An action of a run, by its name.
pub fn task<'a>(run: &'a RecoveryRun, name: &str) -> Result<&'a Task> {
    let task = run.tasks().iter().find(|task| task.name == name);
    task.with_context(|| format!("the run has no {name}: {}", describe(run)))
}

/// A run's message, and a line for each action.
pub fn describe(run: &RecoveryRun) -> String {
    let message = run.status.as_ref().and_then(|s| s.message.clone());
    let lines = run.tasks().iter().map(|task| {
        let message = task.message.as_deref().unwrap_or_default();
        format!("\n  {} {} {message}", task.name, task.state)
    });
    message.into_iter().chain(lines).collect()
}

/// A user who creates plans and runs in the example's namespace.
pub struct Planner {
    /// The RecoveryPlans.
    pub plans: Objects,
    /// The RecoveryRuns.
    pub runs: Objects,
    /// How often a run is polled, and for how long.
    patience: (Duration, Duration),
}

impl Planner {
    /// The administrator of the cluster that is the hub.
    pub fn on(lab: &Lab, hub: &str) -> Self {
        let mut planner = Self::with(&lab.cluster(hub).admin);
        if !lab.profile.is_quick() {
            planner.patience = (Duration::from_secs(2), Duration::from_hours(2));
        }
        planner
    }

    /// Whoever this client authenticates as.
    pub fn with(client: &kube::Client) -> Self {
        Self {
            plans: Objects::new(client, "RecoveryPlan", PLANS),
            runs: Objects::new(client, "RecoveryRun", PLANS),
            patience: (Duration::from_millis(100), TIMEOUT),
        }
    }

    /// Creates the plan `shop` from east to west with these steps.
    pub async fn plan(&self, steps: Value) -> Result<Value> {
        let mut plan = example()?;
        (plan["spec"]["steps"], plan["spec"]["test"]) = (steps, Value::Null);
        Ok(self.plans.create(plan).await?)
    }

    /// The status of the plan `shop`, when `holds` is true of it.
    pub async fn plan_until(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Result<Value> {
        let plan = eventually(what, || async {
            let plan = self.plans.get("shop").await?;
            ensure!(holds(&plan), "{}", plan["status"]);
            Ok(Some(plan))
        });
        Ok(plan.await?["status"].take())
    }

    /// Creates a run of the plan `shop`, and returns its name.
    pub async fn start(&self, mode: &str) -> Result<String> {
        let run = json!({
            "metadata": { "generateName": format!("shop-{}-", mode.to_lowercase()) },
            "spec": { "planRef": { "name": "shop" }, "mode": mode },
        });
        Ok(name_of(&self.runs.create(run).await?).into())
    }

    /// Merges this into a run's spec.
    pub async fn change(&self, run: &str, spec: Value) -> Result<()> {
        self.runs.patch(run, json!({ "spec": spec })).await?;
        Ok(())
    }

    /// Approves a step as soon as it waits.
    pub async fn approve(&self, run: &str, step: &str) -> Result<()> {
        self.reaches(run, &format!("approval/{step}"), State::Running)
            .await?;
        let approval = json!({ "approvals": [{ "step": step }] });
        eventually("the approval", || async {
            self.change(run, approval.clone()).await.map(Some)
        })
        .await
    }

    async fn until(
        &self,
        run: &str,
        holds: impl Fn(&RecoveryRun) -> bool + Sync,
    ) -> Result<RecoveryRun> {
        // Most polls find the version that the last one has decoded.
        let last = std::sync::Mutex::new(Value::Null);
        let wanted = |run: &Value| {
            let version = &run["metadata"]["resourceVersion"];
            let mut last = last
                .lock()
                .unwrap_or_else(std::sync::PoisonError::into_inner);
            std::mem::replace(&mut *last, version.clone()) != *version
                && serde_json::from_value::<RecoveryRun>(run.clone())
                    .is_ok_and(|run| holds(&run) || run.has_ended())
        };
        Ok(serde_json::from_value(
            self.runs.until(run, self.patience, &wanted).await?,
        )?)
    }

    /// The run, when one of its actions has this state.
    pub async fn reaches(&self, run: &str, name: &str, state: State) -> Result<RecoveryRun> {
        let holds = |run: &RecoveryRun| {
            run.tasks()
                .iter()
                .any(|t| t.name == name && t.state == state)
        };
        let run = self.until(run, holds).await?;
        ensure!(holds(&run), "{name} is not {state}: {}", describe(&run));
        Ok(run)
    }

    /// The run, which must end in this phase.
    pub async fn ends(&self, run: &str, phase: Phase) -> Result<RecoveryRun> {
        let run = self.until(run, |_| false).await?;
        ensure!(
            run.phase() == Some(phase),
            "not {phase}: {}",
            describe(&run)
        );
        Ok(run)
    }

    /// Runs the plan `shop` to its completion.
    pub async fn run(&self, mode: &str) -> Result<RecoveryRun> {
        self.ends(&self.start(mode).await?, Phase::Completed).await
    }
}
