//! The test failovers of a group of VMs, for both CLIs.

use std::time::Duration;

use farshore_common::words;
use farshore_site_recovery_api::{ProtectionGroup, TestFailover};
use farshore_workloads::board::objects::id_of;
use farshore_workloads::propose::clean_up::CleanUp;
use farshore_workloads::propose::test::Test;
use farshore_workloads::propose::{Intent, Proposal};
use kube::ResourceExt;

use super::failover_status::{find, has_ended, vm_lines};
use super::options::WaitOptions;
use super::proposals::{self, Reading};
use super::session::{Hub, Session, age, title};
use crate::cluster::name;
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

fn lines(test: &TestFailover) -> Vec<Line> {
    let outcome = test.outcome();
    let has_result = outcome.end.is_some();
    let mut lines = vec![line(&title(test), outcome.state, outcome.message)];
    if has_ended(test) {
        return lines;
    }
    lines.extend(vm_lines(test));
    if has_result && test.has_started() && !test.spec.cleanup {
        let status = test.status.clone().unwrap_or_default();
        let place = format!(
            "The test VMs run in namespace {} on {} until {}.",
            cell(status.test_namespace),
            cell(status.target_cluster),
            cell(status.expiry_time.map(|at| words::moment(at.0)))
        );
        lines.push(place.into());
    }
    lines
}

/// Prints a test. With `--wait` that is when it has its result, and a failure is an error.
pub async fn report(hub: &Hub, test: TestFailover, waiting: WaitOptions) -> anyhow::Result<()> {
    let again = hub.following(&test);
    let poll = |test: &TestFailover| (lines(test), test.outcome().end.is_some());
    let test = hub.follow(test, waiting, &again, poll).await?;
    hub.print(&test, &wait::text(lines(&test)))?;
    let outcome = test.outcome();
    if waiting.wait && !outcome.has_succeeded() {
        let why = outcome.message.unwrap_or_default();
        anyhow::bail!("the test failover failed: {why}");
    }
    Ok(())
}

/// Prints a test whose cleanup was requested. With `--wait` that is when its VMs are gone.
pub async fn report_cleanup(
    hub: &Hub,
    test: TestFailover,
    waiting: WaitOptions,
) -> anyhow::Result<()> {
    let again = if hub.is_dr() {
        format!("test tf/{} --cleanup --wait", test.name_any())
    } else {
        format!("test cleanup {} --wait", test.name_any())
    };
    let poll = |test: &TestFailover| {
        let outcome = test.cleanup_outcome();
        let head = line(&title(test), outcome.state, outcome.message);
        (vec![head], outcome.end.is_some())
    };
    let test = hub.follow(test, waiting, &again, poll).await?;
    if test.cleanup_outcome().end.is_some() {
        return hub.done(&test, "cleaned up");
    }
    hub.done(&test, "is being cleaned up")
}

/// Sends the proposal of a group's test or of its cleanup, and returns that test. `hub` is within the group's zone.
pub async fn send(hub: &Hub, proposal: &Proposal) -> anyhow::Result<TestFailover> {
    proposals::refuse(hub, &proposal.blockers)?;
    hub.warn(&proposal.warnings);
    Ok(proposals::send(hub, proposal).await?.0)
}

async fn propose(session: &Session, intent: &Intent) -> anyhow::Result<Proposal> {
    let reading = Reading::new(session, &session.namespace).await?;
    Ok(reading.proposer(session).propose(intent).await)
}

impl TestOptions {
    /// Whether any of these flags was given.
    pub fn is_given(&self) -> bool {
        self.ttl.is_some() || !self.vms.is_empty() || self.no_isolation
    }

    /// The test of the workload with this id. Fails if `--ttl` is out of range.
    pub fn test(&self, id: &str) -> anyhow::Result<Test> {
        let seconds = |ttl| time::within("--ttl", ttl, "1m", "7d");
        Ok(Test {
            id: id.into(),
            no_isolation: self.no_isolation,
            ttl_seconds: self.ttl.map(seconds).transpose()?,
            vms: self.vms.clone(),
            ..Test::default()
        })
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
                let group: ProtectionGroup = session.get(&group).await?;
                let intent = Intent::Test(options.test(&id_of(&group))?);
                let test = send(session, &propose(session, &intent).await?).await?;
                report(session, test, waiting).await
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
                        test.phase().to_string(),
                        cell(status.target_cluster),
                        age(test),
                        cell(status.test_namespace),
                    ]
                },
            ),
            Self::Cleanup(TestRef { name, waiting }) => {
                let test: TestFailover = find(session, "test", Some(&name)).await?;
                let intent = Intent::CleanUp(CleanUp { id: id_of(&test) });
                let test = send(session, &propose(session, &intent).await?).await?;
                report_cleanup(session, test, waiting).await
            }
        }
    }
}
