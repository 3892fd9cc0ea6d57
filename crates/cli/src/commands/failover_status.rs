//! `failover status`, `list` and `abort`: failovers that were requested. Test failovers are found the same way.

use farshore_common::outcome::End;
use farshore_common::{conditions, spelling, text, words};
use farshore_site_recovery_api::conditions::failover::{ABORTED, DATA_AT_RISK, HOOKS_SUCCEEDED};
use farshore_site_recovery_api::failover_request::StepState;
use farshore_site_recovery_api::{FailoverRequest, ProtectionGroup};
use farshore_workloads::board::Health;
use farshore_workloads::board::objects::id;
use farshore_workloads::board::operations::{Operation, OperationRecord, seconds};
use kube::ResourceExt;
use serde_json::json;

use super::options::WaitOptions;
use super::session::{Hub, Kind, Session, age, title, unmet};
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

/// Its row on the board.
fn row(record: &impl OperationRecord) -> Option<Operation> {
    record.details().map(|details| details.operation)
}

pub fn has_ended(record: &impl OperationRecord) -> bool {
    row(record).is_some_and(|row| row.ended)
}

fn is_of(record: &impl OperationRecord, group: &str) -> bool {
    row(record).is_some_and(|row| row.subject == id::<ProtectionGroup>(&row.namespace, group))
}

/// The failovers or tests of a group or of the zone, the oldest first.
pub async fn history<K: Kind + OperationRecord>(
    session: &Session,
    group: Option<&str>,
) -> anyhow::Result<Vec<K>> {
    let mut all: Vec<K> = session.list().await?;
    all.retain(|it| group.is_none_or(|group| is_of(it, group)));
    all.sort_by_cached_key(|it| row(it).map(|row| (row.creation_time, row.end_time)));
    Ok(all)
}

/// The failover or test of this name; else, of the group, the one that runs or the last. `verb` is its command.
pub async fn find<K: Kind + OperationRecord>(
    session: &Session,
    verb: &str,
    name: Option<&str>,
) -> anyhow::Result<K> {
    let mut all: Vec<K> = history(session, None).await?;
    let mut hint = String::new();
    if let Some(name) = name {
        let mut known = Vec::from_iter(all.iter().map(ResourceExt::name_any));
        all.retain(|it| it.name_any() == name || title(it) == name || is_of(it, name));
        if all.is_empty() {
            let groups = session
                .list::<farshore_site_recovery_api::ProtectionGroup>()
                .await;
            known.extend(groups.iter().flatten().map(ResourceExt::name_any));
            hint = spelling::hint(name, known);
        }
    }
    let (mut ended, mut open): (Vec<K>, Vec<K>) = all.into_iter().partition(has_ended);
    if open.len() > 1 {
        let names = words::list_by(&open, ResourceExt::name_any);
        let why = format!("several {verb}s are unfinished; choose one of {names}");
        return Err(Exit::Usage.because(why));
    }
    let of = name.map(|name| format!(" for {name}")).unwrap_or_default();
    let list = if session.is_dr() {
        "events".into()
    } else {
        format!("{verb} list")
    };
    let found = open.pop().or(ended.pop());
    found.ok_or_else(|| session.error(Exit::Error, &format!("no {verb} found{of}{hint}"), &list))
}

/// A line for each VM. Of many, those that run come last: a terminal shows only the first.
pub fn vm_lines(record: &impl OperationRecord) -> Vec<Line> {
    let mut vms = record.details().map(|it| it.workloads).unwrap_or_default();
    if vms.len() > 10 {
        vms.sort_by_key(|vm| vm.verdict.health == Health::Ok);
    }
    let width = vms.iter().map(|vm| vm.name.len()).max().unwrap_or(0);
    let lines = vms.into_iter().map(|vm| {
        let name = format!("  {:width$}", vm.name);
        line(&name, &vm.verdict.state, vm.verdict.message)
    });
    lines.collect()
}

fn poll(request: &FailoverRequest) -> (Vec<Line>, bool) {
    let outcome = request.outcome();
    let head = line(&request.name_any(), outcome.state, outcome.message);
    (
        [vec![head], vm_lines(request)].concat(),
        outcome.end.is_some(),
    )
}

fn describe(request: &FailoverRequest) -> String {
    let status = request.status.clone().unwrap_or_default();
    let is_aborted = request.outcome().end == Some(End::Aborted);
    let steps = status.steps.iter().map(|step| {
        vec![
            step.name.title().into(),
            match step.state {
                StepState::Failed if is_aborted => ABORTED.into(),
                state => state.to_string(),
            },
            cell(seconds(Some(&step.start_time), step.end_time.as_ref()).map(|s| format!("{s}s"))),
        ]
    });
    let mut parts =
        Vec::from_iter((!status.steps.is_empty()).then(|| table("STEP STATE TOOK", steps)));
    parts.push(wait::text(poll(request).0));
    let said = |type_| conditions::get(&status.conditions, type_);
    let risk = said(DATA_AT_RISK).filter(|c| c.status != "False");
    parts.extend(risk.map(|c| format!("Data at risk: {}", c.message)));
    let outside = said(farshore_workloads::fleet::VMS_OUTSIDE_GROUP);
    parts.extend(outside.map(|c| format!("Warning: {}", c.message)));
    let hooks = said(HOOKS_SUCCEEDED).filter(|c| c.status == "False");
    parts.extend(hooks.map(|c| format!("Hooks: {}", c.message)));
    parts.join("\n\n")
}

/// Prints a request. With `--wait` that is at its end, and anything but `Completed` is an error.
pub async fn report(
    hub: &Hub,
    request: FailoverRequest,
    waiting: WaitOptions,
) -> anyhow::Result<()> {
    let request = follow(hub, request, waiting).await?;
    hub.print(&request, &describe(&request))?;
    waiting.outcome(outcome(hub, &request), Ok(()))
}

/// With `--wait`, the request at its end.
pub async fn follow(
    hub: &Hub,
    request: FailoverRequest,
    waiting: WaitOptions,
) -> anyhow::Result<FailoverRequest> {
    let again = hub.following(&request);
    hub.follow(request, waiting, &again, poll).await
}

/// Anything but `Completed` is an error.
pub fn outcome(hub: &Hub, request: &FailoverRequest) -> anyhow::Result<()> {
    if request.has_missed_failback() {
        anyhow::bail!(
            "{} has restored its point, but the VMs have not failed back. To see where they run, run: {}",
            title(request),
            hub.dr_command(&format!(
                "status pg/{}",
                request.spec.protection_group_ref.name
            ))
        );
    }
    let end = request.outcome().end;
    if end == Some(End::Succeeded) {
        return Ok(());
    }
    let (status, spec) = (request.status.clone().unwrap_or_default(), &request.spec);
    let group = &spec.protection_group_ref.name;
    let (mut exit, mut next) = (Exit::Error, format!("status {}", hub.group(group)));
    let what = if end == Some(End::Blocked) {
        (exit, next) = (Exit::Refused, "status".into());
        "is blocked by another group. Fail that group over first, or add --queue or --force"
    } else if end == Some(End::Aborted) {
        "was aborted, so the group did not fail over"
    } else if !status.left_vms.is_empty() {
        anyhow::bail!(
            "{} has left VM {} behind. For the next command, run: {}",
            title(request),
            words::list_by(&status.left_vms, |it| it.vm.to_string()),
            hub.dr_command(&format!("status pg/{group}"))
        );
    } else if status.resumable == Some(true) {
        let (to, kind) = (&spec.target_cluster, spec.failover_type);
        let vms = request.restored_vms().unwrap_or_default();
        let vms = String::from_iter(vms.iter().map(|vm| format!(" --vm {vm}")));
        if let Some(point) = request.point() {
            let again = hub.dr_command(&format!(
                "restore pg/{group} --point {}{vms} --type {kind}",
                text::shell(point)
            ));
            anyhow::bail!(
                "{} failed partway. Fix the cause, then repeat it. Run: {again}",
                title(request)
            );
        }
        next = format!("failover {}{vms} --to {to} --type {kind}", hub.group(group));
        "failed partway. Fix the cause, then resume it"
    } else if status.rolled_back == Some(true) {
        "failed and was rolled back. Check the group before you retry"
    } else {
        "failed"
    };
    Err(hub.error(exit, &format!("{} {what}", title(request)), &next))
}

impl Verb {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        match self {
            Self::Status { name, waiting } => {
                let request = find(session, "failover", name.as_deref()).await?;
                report(session, request, waiting).await
            }
            Self::Abort(abort) => abort.run(session).await,
            Self::List { group } => {
                let all: Vec<FailoverRequest> = history(session, group.as_deref()).await?;
                if let Some(group) = group.filter(|_| all.is_empty()) {
                    session.get::<ProtectionGroup>(&group).await?;
                }
                let header = "NAME GROUP TO TYPE STATE TOOK AGE | REASON MESSAGE";
                session.print_table(&all, header, |request| {
                    let status = request.status.clone().unwrap_or_default();
                    let spec = request.spec.clone();
                    vec![
                        request.name_any(),
                        spec.protection_group_ref.name,
                        spec.target_cluster,
                        spec.failover_type.to_string(),
                        request.outcome().state.into(),
                        cell(status.duration_seconds.map(|s| format!("{s}s"))),
                        age(request),
                        cell(spec.reason),
                        cell(status.message),
                    ]
                })
            }
        }
    }
}

impl Abort {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        let request: FailoverRequest = find(session, "failover", Some(&self.name)).await?;
        let next = format!(
            "status {}",
            session.group(&request.spec.protection_group_ref.name)
        );
        let stands = format!("Run: {}", session.command(&next));
        if has_ended(&request) {
            let (name, state) = (title(&request), request.outcome().state);
            let why = format!("{name} has already ended ({state})");
            return Err(session.error(Exit::Refused, &why, &next));
        }
        let request = session.set(&request, json!({ "abort": true })).await?;
        if !self.waiting.wait {
            return session.done(&request, "abort requested");
        }
        let request = follow(session, request, self.waiting).await?;
        session.print(&request, &describe(&request))?;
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
