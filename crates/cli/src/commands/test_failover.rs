//! `pgctl test`.

use std::time::Duration;

use farshore_common::{conditions, words};
use farshore_site_recovery_api::conditions::test::{
    COMPLETE, FAILED, GUESTS_SEEN, STARTED, VERIFIED,
};
use farshore_site_recovery_api::test_failover::{NetworkIsolation, TestPhase};
use farshore_site_recovery_api::{ProtectionGroup, TestFailover, restore};
use kube::ResourceExt;
use serde_json::json;

use super::failover_status::{find, has_ended, vm_lines};
use super::options::WaitOptions;
use super::session::{Hub, Session, age, draft, met, title, unmet};
use crate::cluster::name;
use crate::table::cell;
use crate::time;
use crate::wait::{self, Line, line};

const DEFAULT_TTL: Duration = Duration::from_secs(3600);

#[derive(clap::Subcommand)]
pub enum Verb {
    /// Start test VMs of a group on the standby cluster; production keeps running
    Start {
        /// Name of the group
        #[arg(value_parser = name)]
        group: String,
        #[command(flatten)]
        options: TestOptions,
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
pub struct TestOptions {
    /// Lifetime of the test VMs, from 1m to 7d [default: 1h]
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    pub ttl: Option<Duration>,
    /// Test only these VMs, separated by commas
    #[arg(long, alias = "vm", value_delimiter = ',')]
    vms: Vec<String>,
    /// Do not isolate the test VMs from the network; they can then reach production
    #[arg(long)]
    pub no_isolation: bool,
}

#[derive(clap::Args)]
pub struct TestRef {
    /// A TestFailover, or a group for its latest one
    name: String,
    #[command(flatten)]
    waiting: WaitOptions,
}

fn phase(test: &TestFailover) -> TestPhase {
    test.status
        .as_ref()
        .and_then(|s| s.phase)
        .unwrap_or(TestPhase::Pending)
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
        lines.extend(vm_lines(test));
    }
    if test.spec.start_vms && conditions::is_true(all, STARTED) && !status.has_seen_guests() {
        let why = unmet(all, GUESTS_SEEN);
        lines.push(line("Result:", "Powered on", why));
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

/// Prints a test. With `--wait` that is when its VMs run, and a failure is an error.
pub async fn report(hub: &Hub, test: TestFailover, waiting: WaitOptions) -> anyhow::Result<()> {
    let again = format!("test status {} --wait", test.name_any());
    let poll = |it: &TestFailover| (lines(it), has_ended(it) || phase(it) == TestPhase::Running);
    let test = hub.follow(test, waiting, &again, poll).await?;
    hub.print(&test, &wait::text(lines(&test)))?;
    match failure(&test) {
        Some(why) if waiting.wait => anyhow::bail!("the test failover failed: {why}"),
        _ => Ok(()),
    }
}

/// Removes the test VMs of a test, or of a group's latest one.
pub async fn clean_up(session: &Session, name: &str, waiting: WaitOptions) -> anyhow::Result<()> {
    let test: TestFailover = find(session, "test", Some(name)).await?;
    let test = session.set(&test, json!({ "cleanup": true })).await?;
    let again = format!("test cleanup {} --wait", test.name_any());
    let poll = |it: &TestFailover| (lines(it), has_ended(it));
    let test = session.follow(test, waiting, &again, poll).await?;
    match has_ended(&test) {
        true => session.done(&test, "cleaned up"),
        false => session.done(&test, "is being cleaned up"),
    }
}

impl TestOptions {
    /// Whether any of these flags was given.
    pub fn is_given(&self) -> bool {
        self.limits_copy() || self.no_isolation
    }

    /// Whether `--ttl` or `--vms` was given.
    pub fn limits_copy(&self) -> bool {
        self.ttl.is_some() || !self.vms.is_empty()
    }

    /// Whether `--vms` was given.
    pub fn names_vms(&self) -> bool {
        !self.vms.is_empty()
    }

    /// `--ttl` or its default. Fails if it is out of range.
    pub fn ttl_seconds(&self) -> anyhow::Result<i32> {
        time::within("--ttl", self.ttl.unwrap_or(DEFAULT_TTL), "1m", "7d")
    }

    /// The names in `--vms` that are none of the group's `members`, a sentence each. The webhook does not check them.
    pub fn unknown_vms(&self, members: &[&str]) -> Vec<String> {
        let unknown = self.vms.iter().filter(|vm| !members.contains(&vm.as_str()));
        let why = |vm: &String| {
            format!(
                "The group has no VM {vm} {}.",
                farshore_common::spelling::choices(vm, members)
            )
        };
        unknown.map(why).collect()
    }

    /// The test of a group, or of one of its recovery points. It is not created yet.
    pub async fn request(
        &self,
        session: &Session,
        group: &str,
        point: Option<&str>,
    ) -> anyhow::Result<TestFailover> {
        session.get::<ProtectionGroup>(group).await?;
        let ttl = self.ttl_seconds()?;
        let mut spec = json!({
            "protectionGroupRef": { "name": group }, "ttlSeconds": ttl, "vmNames": self.vms,
        });
        if self.no_isolation {
            spec["networkIsolation"] = json!(NetworkIsolation::None);
        }
        let mut metadata = json!({ "generateName": format!("{group}-test-") });
        if let Some(point) = point {
            // As in a restore, the annotation repeats the field.
            metadata["annotations"][restore::POINT] = json!(point);
            spec["point"] = json!(point);
        }
        Ok(draft(&session.namespace, metadata, spec)?)
    }
}

impl Verb {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        match self {
            Self::Start {
                group,
                options,
                waiting,
            } => {
                let test = options.request(session, &group, None).await?;
                report(session, session.submit(&test).await?, waiting).await
            }
            Self::Status(TestRef { name, waiting }) => {
                report(session, find(session, "test", Some(&name)).await?, waiting).await
            }
            Self::List => session.print_table(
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
            Self::Cleanup(TestRef { name, waiting }) => clean_up(session, &name, waiting).await,
        }
    }
}
