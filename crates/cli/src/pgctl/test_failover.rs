//! `pgctl test`.

use std::time::Duration;

use farshore_api::conditions::test::{COMPLETE, FAILED, STARTED, VERIFIED};
use farshore_api::test_failover::{NetworkIsolation, TestPhase};
use farshore_api::{ProtectionGroup, TestFailover};
use farshore_common::{conditions, words};
use kube::ResourceExt;
use serde_json::json;

use super::failover_status::vm_lines;
use super::options::WaitOptions;
use super::session::{Session, age, met, title, unmet};
use crate::cluster::name;
use crate::exit::Exit;
use crate::table::cell;
use crate::time;
use crate::wait::{self, Line, line};

#[derive(clap::Subcommand)]
pub enum Verb {
    /// Start test VMs of a group on the standby cluster; production keeps running
    Start {
        /// Name of the group
        #[arg(value_parser = name)]
        group: String,
        /// Lifetime of the test VMs, from 1m to 7d
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = time::duration)]
        ttl: Duration,
        /// Test only these VMs, separated by commas
        #[arg(long, alias = "vm", value_delimiter = ',')]
        vms: Vec<String>,
        /// Do not isolate the test VMs from the network; they can then reach production
        #[arg(long)]
        no_isolation: bool,
        #[command(flatten)]
        waiting: WaitOptions,
    },
    /// Show a test failover and its test VMs
    Status(TestRef),
    /// List test failovers
    List,
    /// Remove the test VMs and keep the result
    Cleanup(TestRef),
}

#[derive(clap::Args)]
pub struct TestRef {
    /// A TestFailover, or a group for its latest one
    pub name: String,
    #[command(flatten)]
    pub waiting: WaitOptions,
}

fn phase(test: &TestFailover) -> TestPhase {
    test.status
        .as_ref()
        .and_then(|s| s.phase)
        .unwrap_or(TestPhase::Pending)
}

fn has_ended(test: &TestFailover) -> bool {
    matches!(phase(test), TestPhase::Completed | TestPhase::Failed)
}

fn failure(test: &TestFailover) -> Option<String> {
    let all = &test.status.as_ref()?.conditions;
    met(all, FAILED).or(conditions::get(all, VERIFIED)
        .filter(|c| c.status == "False")
        .map(|c| c.message.clone()))
}

fn lines(test: &TestFailover) -> Vec<Line> {
    let status = test.status.clone().unwrap_or_default();
    let all = &status.conditions;
    let why = failure(test)
        .or(unmet(all, COMPLETE))
        .or(unmet(all, STARTED))
        .or(unmet(all, VERIFIED));
    let mut lines = vec![line(&title(test), phase(test).as_str(), why)];
    if !has_ended(test) {
        lines.extend(vm_lines(status.vm_statuses));
    }
    if phase(test) == TestPhase::Running {
        lines.push(
            format!(
                "The test VMs run in namespace {} on {} until {}.",
                cell(status.test_namespace),
                cell(status.target_cluster),
                cell(status.expiry_time.map(|at| words::moment(at.0)))
            )
            .into(),
        );
    }
    lines
}

async fn report(
    session: &Session<'_>,
    test: TestFailover,
    waiting: WaitOptions,
) -> anyhow::Result<()> {
    let again = format!("test status {} --wait", test.name_any());
    let test = session
        .follow(test, waiting, &again, |test| {
            (
                lines(test),
                has_ended(test) || phase(test) == TestPhase::Running,
            )
        })
        .await?;
    session.hub.print(&test, &wait::text(lines(&test)))?;
    failure(&test)
        .filter(|_| waiting.wait)
        .map_or(Ok(()), |why| {
            Err(anyhow::anyhow!("the test failover failed: {why}"))
        })
}

impl TestRef {
    async fn find(&self, session: &Session<'_>) -> anyhow::Result<TestFailover> {
        let name = self.name.trim_start_matches("testfailover/");
        let mut all: Vec<TestFailover> = session.list().await?;
        all.retain(|test| test.name_any() == name || test.spec.protection_group_ref.name == name);
        let running: Vec<_> = all
            .iter()
            .filter(|test| !has_ended(test))
            .map(ResourceExt::name_any)
            .collect();
        if running.len() > 1 {
            return Err(Exit::Usage.because(format!(
                "several test failovers are unfinished; choose one of {}",
                words::list(&running)
            )));
        }
        let last = all
            .into_iter()
            .max_by_key(|test| (!has_ended(test), test.creation_timestamp()));
        last.ok_or_else(|| {
            anyhow::anyhow!(
                "no test failover found for {name}. Run: {}",
                session.hub.command("test list")
            )
        })
    }
}

impl Verb {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        match self {
            Self::Start {
                group,
                ttl,
                vms,
                no_isolation,
                waiting,
            } => {
                session.get::<ProtectionGroup>(&group).await?;
                let spec = json!({
                    "protectionGroupRef": { "name": group }, "ttlSeconds": time::within("--ttl", ttl, "1m", "7d")?, "vmNames": vms,
                    "networkIsolation": if no_isolation { NetworkIsolation::None } else { NetworkIsolation::Isolated },
                });
                let test = session
                    .create(json!({ "generateName": format!("{group}-test-") }), spec)
                    .await?;
                report(session, test, waiting).await
            }
            Self::Status(which) => report(session, which.find(session).await?, which.waiting).await,
            Self::List => session.hub.print_table(
                &session.list().await?,
                "NAME GROUP PHASE CLUSTER AGE | NAMESPACE",
                |test: &TestFailover| {
                    let status = test.status.clone().unwrap_or_default();
                    vec![
                        test.name_any(),
                        test.spec.protection_group_ref.name.clone(),
                        phase(test).to_string(),
                        cell(status.target_cluster),
                        age(test),
                        cell(status.test_namespace),
                    ]
                },
            ),
            Self::Cleanup(which) => {
                let test = session
                    .patch(
                        &which.find(session).await?,
                        json!({ "spec": { "cleanup": true } }),
                    )
                    .await?;
                let again = format!("test cleanup {} --wait", test.name_any());
                let test = session
                    .follow(test, which.waiting, &again, |test| {
                        (lines(test), has_ended(test))
                    })
                    .await?;
                session.hub.done(
                    &test,
                    if has_ended(&test) {
                        "cleaned up"
                    } else {
                        "is being cleaned up"
                    },
                )
            }
        }
    }
}
