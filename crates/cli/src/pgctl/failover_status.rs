//! `pgctl failover status`, `list` and `abort`: failovers that were requested.

use farshore_api::conditions::failover::{ABORTED, DATA_AT_RISK, HOOKS_SUCCEEDED};
use farshore_api::failover_request::{
    FailoverRequestStatus, FailoverState, FailoverVmStatus, StepState, VmFailoverPhase,
};
use farshore_api::{FailoverRequest, ProtectionGroup};
use farshore_common::{conditions, words};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use serde_json::json;

use super::options::WaitOptions;
use super::session::{Session, age, title, unmet};
use crate::cluster::name;
use crate::exit::Exit;
use crate::table::{cell, table};
use crate::wait::{self, Line, line};

#[derive(clap::Subcommand)]
pub enum Verb {
    /// Show the steps and VMs of a failover
    Status {
        /// A FailoverRequest, or a group for its latest one [default: the zone's latest]
        name: Option<String>,
        #[command(flatten)]
        waiting: WaitOptions,
    },
    /// List failovers, oldest first
    List {
        /// Show only the failovers of this group
        #[arg(value_parser = name)]
        group: Option<String>,
    },
    /// Abort a running failover and roll it back
    Abort(Abort),
}

#[derive(clap::Args)]
pub struct Abort {
    /// A FailoverRequest, or a group for its running one
    name: String,
    #[command(flatten)]
    _unasked: crate::output::Unasked,
    #[command(flatten)]
    waiting: WaitOptions,
}

pub fn state(request: &FailoverRequest) -> FailoverState {
    request
        .status
        .as_ref()
        .and_then(|s| s.state)
        .unwrap_or(FailoverState::Pending)
}

/// Whether an abort worked. The API records that as `Failed`.
fn was_aborted(request: &FailoverRequest) -> bool {
    let rolled_back = |s: &FailoverRequestStatus| {
        conditions::is_true(&s.conditions, ABORTED) && s.rolled_back != Some(false)
    };
    state(request) == FailoverState::Failed && request.status.as_ref().is_some_and(rolled_back)
}

fn shown_state(request: &FailoverRequest) -> &'static str {
    if was_aborted(request) {
        ABORTED
    } else {
        state(request).as_str()
    }
}

pub fn has_ended(request: &FailoverRequest) -> bool {
    state(request).is_terminal(request.spec.queue)
}

/// The command that follows a request.
pub fn again(request: &FailoverRequest) -> String {
    format!("failover status {} --wait", request.name_any())
}

/// The requests of a group or of the zone, the oldest first.
pub async fn history(
    session: &Session<'_>,
    group: Option<&String>,
) -> anyhow::Result<Vec<FailoverRequest>> {
    let mut all: Vec<FailoverRequest> = session.list().await?;
    all.retain(|r| group.is_none_or(|group| r.spec.protection_group_ref.name == *group));
    all.sort_by_key(|r| {
        (
            r.creation_timestamp(),
            r.status.as_ref().and_then(|s| s.completion_time.clone()),
        )
    });
    Ok(all)
}

/// The request of this name; else, of the group, the one that runs or the last.
async fn find(session: &Session<'_>, name: Option<&str>) -> anyhow::Result<FailoverRequest> {
    let name = name.map(|name| name.trim_start_matches("failoverrequest/"));
    let mut all = history(session, None).await?;
    all.retain(|r| {
        name.is_none_or(|name| r.name_any() == name || r.spec.protection_group_ref.name == name)
    });
    match all
        .iter()
        .filter(|r| !has_ended(r))
        .collect::<Vec<_>>()
        .as_slice()
    {
        [one] => Ok((*one).clone()),
        [] => all.pop().ok_or_else(|| {
            anyhow::anyhow!(
                "no such failover. Run: {}",
                session.hub.command("failover list")
            )
        }),
        several => Err(Exit::Usage.because(format!(
            "several failovers are unfinished; choose one of {}",
            words::list_by(several, |r| r.name_any())
        ))),
    }
}

/// A line for each VM. Of many, those that run come last: a terminal shows only the first.
pub fn vm_lines(mut vms: Vec<FailoverVmStatus>) -> Vec<Line> {
    if vms.len() > 10 {
        vms.sort_by_key(|vm| vm.phase == VmFailoverPhase::Running);
    }
    let name = |vm: &FailoverVmStatus| format!("{}/{}", vm.vm_namespace, vm.vm_name);
    let width = vms.iter().map(|vm| name(vm).len()).max().unwrap_or(0);
    vms.into_iter()
        .map(|vm| {
            line(
                &format!("  {:width$}", name(&vm)),
                vm.phase.as_str(),
                vm.message,
            )
        })
        .collect()
}

fn poll(request: &FailoverRequest) -> (Vec<Line>, bool) {
    let status = request.status.clone().unwrap_or_default();
    let unseen = request
        .status
        .is_none()
        .then(|| "waiting for the zone manager".into());
    let head = line(
        &request.name_any(),
        shown_state(request),
        status.message.or(unseen),
    );
    (
        [vec![head], vm_lines(status.vm_statuses)].concat(),
        has_ended(request),
    )
}

fn describe(request: &FailoverRequest) -> String {
    let status = request.status.clone().unwrap_or_default();
    let took = |from: &Time, to: &Option<Time>| {
        cell(
            to.as_ref()
                .map(|to| format!("{}s", to.0.duration_since(from.0).as_secs())),
        )
    };
    let steps = status.steps.iter().map(|step| {
        vec![
            step.name.to_string(),
            match step.state {
                StepState::Failed if was_aborted(request) => ABORTED.into(),
                state => state.to_string(),
            },
            took(&step.start_time, &step.end_time),
        ]
    });
    let mut parts =
        Vec::from_iter((!status.steps.is_empty()).then(|| table("STEP STATE TOOK", steps)));
    parts.push(wait::text(poll(request).0));
    let said = |type_| conditions::get(&status.conditions, type_);
    parts.extend(
        said(DATA_AT_RISK)
            .filter(|c| c.status != "False")
            .map(|c| format!("Data at risk: {}", c.message)),
    );
    parts.extend(
        said(HOOKS_SUCCEEDED)
            .filter(|c| c.status == "False")
            .map(|c| format!("Hooks: {}", c.message)),
    );
    parts.join("\n\n")
}

/// Prints a request. With `--wait` that is at its end, and anything but `Completed` is an error.
pub async fn report(
    session: &Session<'_>,
    request: FailoverRequest,
    waiting: WaitOptions,
) -> anyhow::Result<()> {
    let again = again(&request);
    let request = session.follow(request, waiting, &again, poll).await?;
    session.hub.print(&request, &describe(&request))?;
    if waiting.wait {
        outcome(session, &request)
    } else {
        Ok(())
    }
}

/// Waits for a request's end. Anything but `Completed` is an error.
pub async fn complete(
    session: &Session<'_>,
    request: FailoverRequest,
    waiting: WaitOptions,
) -> anyhow::Result<()> {
    let again = again(&request);
    outcome(
        session,
        &session.follow(request, waiting, &again, poll).await?,
    )
}

fn outcome(session: &Session<'_>, request: &FailoverRequest) -> anyhow::Result<()> {
    if state(request) == FailoverState::Completed {
        return Ok(());
    }
    let (status, spec) = (request.status.clone().unwrap_or_default(), &request.spec);
    let group = &spec.protection_group_ref.name;
    let (exit, what, next) = if state(request) == FailoverState::Blocked {
        (
            Exit::Refused,
            "is blocked by another group. Fail that group over first, or add --queue or --force",
            "status".into(),
        )
    } else if was_aborted(request) {
        (
            Exit::Error,
            "was aborted, so the group did not fail over",
            format!("status {group}"),
        )
    } else if status.resumable == Some(true) {
        (
            Exit::Error,
            "failed partway. Fix the cause, then resume it",
            format!(
                "failover {group} --to {} --type {}",
                spec.target_cluster, spec.failover_type
            ),
        )
    } else if status.rolled_back == Some(true) {
        (
            Exit::Error,
            "failed and was rolled back. Check the group before you retry",
            format!("status {group}"),
        )
    } else {
        (Exit::Error, "failed", format!("status {group}"))
    };
    Err(exit.because(format!(
        "{} {what}. Run: {}",
        title(request),
        session.hub.command(&next)
    )))
}

impl Verb {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        match self {
            Self::Status { name, waiting } => {
                report(session, find(session, name.as_deref()).await?, waiting).await
            }
            Self::Abort(abort) => abort.run(session).await,
            Self::List { group } => {
                let all = history(session, group.as_ref()).await?;
                if let Some(group) = group.filter(|_| all.is_empty()) {
                    session.get::<ProtectionGroup>(&group).await?;
                }
                session.hub.print_table(
                    &all,
                    "NAME GROUP TO TYPE STATE TOOK AGE | REASON MESSAGE",
                    |request| {
                        let (status, spec) = (
                            request.status.clone().unwrap_or_default(),
                            request.spec.clone(),
                        );
                        vec![
                            request.name_any(),
                            spec.protection_group_ref.name,
                            spec.target_cluster,
                            spec.failover_type.to_string(),
                            shown_state(request).into(),
                            cell(status.duration_seconds.map(|s| format!("{s}s"))),
                            age(request),
                            cell(spec.reason),
                            cell(status.message),
                        ]
                    },
                )
            }
        }
    }
}

impl Abort {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        let request = find(session, Some(&self.name)).await?;
        let stands = format!(
            "Run: {}",
            session.hub.command(&format!(
                "status {}",
                request.spec.protection_group_ref.name
            ))
        );
        if has_ended(&request) {
            return Err(Exit::Refused.because(format!(
                "{} has already ended ({}). {stands}",
                title(&request),
                shown_state(&request)
            )));
        }
        let request = session
            .patch(&request, json!({ "spec": { "abort": true } }))
            .await?;
        if !self.waiting.wait {
            return session.hub.done(&request, "abort requested");
        }
        let again = again(&request);
        let request = session.follow(request, self.waiting, &again, poll).await?;
        session.hub.print(&request, &describe(&request))?;
        let status = request.status.unwrap_or_default();
        if !conditions::is_true(&status.conditions, ABORTED) {
            let why = unmet(&status.conditions, ABORTED)
                .unwrap_or("the failover had already ended".into());
            return Err(Exit::Refused.because(format!("the abort came too late: {why}\n{stands}")));
        }
        anyhow::ensure!(
            status.rolled_back != Some(false),
            "the failover was aborted, but the VMs are not confirmed to be running again. {stands}"
        );
        Ok(())
    }
}
