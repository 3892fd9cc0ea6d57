//! The verbs of `group`.

use std::time::Duration;

use farshore_client::dependents;
use farshore_common::{conditions, spelling, text};
use farshore_site_recovery_api::conditions::group::READY;
use farshore_site_recovery_api::protection_group::{DesiredState, GroupMember};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest};
use farshore_workloads::board::is_member;
use farshore_workloads::board::objects::id_of;
use farshore_workloads::fleet;
use farshore_workloads::propose::protect::group as propose;
use kube::ResourceExt;
use serde_json::json;

use super::options::WaitOptions;
use super::session::{Session, age, title, unmet};
use super::{protect, protect_plan};
use crate::cluster::name;
use crate::exit::Exit;
use crate::output::Confirmation;
use crate::table::{cell, table};
use crate::time;
use crate::wait::line;

#[derive(clap::Subcommand)]
pub enum Verb {
    /// List the groups
    List,
    /// Show a group with its members
    Show {
        /// Name of the group
        #[arg(value_parser = name)]
        group: String,
    },
    /// Create a group of protected VMs
    Create {
        #[command(flatten)]
        members: Members,
        /// Start the VMs one by one in the order given, and stop them in reverse
        #[arg(long)]
        in_order: bool,
        /// Recovery point objective: how far the replicas may lag
        #[arg(long, value_name = "DURATION", default_value = "0", value_parser = time::duration)]
        rpo: Duration,
    },
    /// Add protected VMs to a group
    Add {
        #[command(flatten)]
        members: Members,
        /// Position in the start order; lower starts first and stops last [default: 0]
        #[arg(long, value_name = "NUMBER")]
        start_order: Option<i32>,
    },
    /// Remove VMs from a group; they stay protected
    Remove(Members),
    /// Start the VMs of a group
    Start(PowerOptions),
    /// Stop the VMs of a group
    Stop {
        #[command(flatten)]
        power: PowerOptions,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Delete a group; its VMs stay protected
    Delete {
        /// Name of the group
        #[arg(value_parser = name)]
        group: String,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        waiting: WaitOptions,
    },
}

#[derive(clap::Args)]
pub struct Members {
    /// Name of the group
    #[arg(value_parser = name)]
    pub group: String,
    /// VM as NAME or NAMESPACE/NAME; repeat the flag or separate VMs with commas
    #[arg(long = "vm", value_name = "VM", required = true, value_delimiter = ',')]
    pub vms: Vec<String>,
    #[command(flatten)]
    pub waiting: WaitOptions,
}

#[derive(clap::Args)]
pub struct PowerOptions {
    /// Name of the group
    #[arg(value_parser = name)]
    group: String,
    /// Refuse unless the group is active on this cluster
    #[arg(long)]
    cluster: Option<String>,
    #[command(flatten)]
    waiting: WaitOptions,
}

const COLUMNS: &str = "GROUP CLUSTER DESIRED CURRENT VMS RPO-STATUS AGE";

fn row(group: &ProtectionGroup) -> Vec<String> {
    let status = group.status.clone().unwrap_or_default();
    vec![
        group.name_any(),
        cell(status.active_cluster),
        group.spec.desired_state.to_string(),
        cell(status.current_state),
        format!("{}/{}", cell(status.ready_vms), group.spec.members.len()),
        cell(status.rpo_status),
        age(group),
        cell(status.last_failover),
        cell(trouble(group)),
    ]
}

fn written(member: &GroupMember) -> String {
    member
        .protection_request_ref
        .clone()
        .unwrap_or_else(|| cell(member.vm_ref.as_ref()))
}

pub fn trouble(group: &ProtectionGroup) -> Option<String> {
    unmet(&group.status.as_ref()?.conditions, READY)
}

/// Whether the VMs are seen to do what the latest spec says.
fn has_desired_state(group: &ProtectionGroup) -> bool {
    group.status.as_ref().is_some_and(|status| {
        status.observed_generation == group.metadata.generation
            && status
                .current_state
                .is_some_and(|now| now.as_str() == group.spec.desired_state.as_str())
    })
}

pub fn is_ready(group: &ProtectionGroup) -> bool {
    has_desired_state(group)
        && group
            .status
            .as_ref()
            .is_some_and(|s| conditions::is_true(&s.conditions, READY))
}

/// Adds a VM, or gives one that is there its order.
fn put(members: &mut Vec<GroupMember>, request: &ProtectionRequest, order: Option<i32>) {
    match members.iter_mut().find(|member| is_member(member, request)) {
        Some(member) => member.start_order = order.unwrap_or(member.start_order),
        None => members.push(GroupMember {
            protection_request_ref: Some(request.name_any()),
            start_order: order.unwrap_or(0),
            ..GroupMember::default()
        }),
    }
}

/// The member that stands for a VM whose request is gone. Requests are named `NAME`, or `NAMESPACE-NAME` if that is taken.
fn without_request(
    members: &[GroupMember],
    requests: &[ProtectionRequest],
    vm: &str,
) -> Option<usize> {
    let name = vm.split_once('/').map_or(vm, |(_, name)| name);
    [vm, vm.replace('/', "-").as_str(), name]
        .into_iter()
        .find_map(|spelling| {
            members.iter().position(|member| {
                written(member) == spelling && !requests.iter().any(|it| is_member(member, it))
            })
        })
}

impl Verb {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        match self {
            Self::List => session.print_table(
                &session.list().await?,
                &format!("{COLUMNS} | LAST-FAILOVER MESSAGE"),
                row,
            ),
            Self::Show { group } => show(session, &group).await,
            Self::Create {
                members,
                in_order,
                rpo,
            } => members.create(session, in_order, rpo).await,
            Self::Add {
                members,
                start_order,
            } => members.add(session, start_order).await,
            Self::Remove(members) => {
                let (requests, group) = (session.list().await?, &members.group);
                let remove = |all: &mut Vec<GroupMember>, vm: &str| {
                    let found = match protect::find(session, &requests, vm) {
                        Ok(request) => all.iter().position(|member| is_member(member, request)),
                        Err(ambiguous) if Exit::of(&ambiguous) == Exit::Usage => {
                            return Err(ambiguous);
                        }
                        Err(_) => without_request(all, &requests, vm),
                    };
                    let hint = spelling::hint(vm, all.iter().map(written));
                    let why = format!("{vm} is not in group {group}{hint}");
                    let missing =
                        || session.error(Exit::Error, &why, &format!("group show {group}"));
                    all.remove(found.ok_or_else(missing)?);
                    Ok(())
                };
                members.change(session, remove).await
            }
            Self::Start(power) => power.run(session, DesiredState::Running).await,
            Self::Stop {
                power,
                confirmation,
            } => {
                session.get::<ProtectionGroup>(&power.group).await?;
                session.ask(
                    &confirmation,
                    &format!("Stop all VMs of group {}?", power.group),
                )?;
                power.run(session, DesiredState::Stopped).await
            }
            Self::Delete {
                group,
                confirmation,
                waiting,
            } => {
                let found: ProtectionGroup = session.get(&group).await?;
                let warnings =
                    dependents::of_workload(&session.cluster.client, &id_of(&found)).await;
                session.warn(&warnings);
                session.ask(&confirmation, &format!("Delete group {group}? Its VMs cannot fail over until they join another group."))?;
                session
                    .delete(&[found], waiting, "group list -o wide", trouble)
                    .await
            }
        }
    }
}

async fn show(session: &Session, name: &str) -> anyhow::Result<()> {
    let (group, requests) =
        futures::try_join!(session.get::<ProtectionGroup>(name), session.list())?;
    let members = group.spec.members.iter().map(|member| {
        let request = requests.iter().find(|request| is_member(member, request));
        vec![
            request.map_or_else(|| written(member), |r| r.vm().to_string()),
            request
                .map_or("NotProtected", |r| protect::phase(r).as_str())
                .into(),
            member.start_order.to_string(),
            format!("{}s", member.start_delay_seconds),
        ]
    });
    let mut parts = vec![
        table(COLUMNS, [row(&group)]),
        table("VM PROTECTION START-ORDER START-DELAY", members),
    ];
    parts.extend(trouble(&group));
    if let Some(rule) = &group.spec.rule
        && let Some(status) = group.status.as_ref().and_then(|it| it.rule.as_ref())
    {
        let first = format!(
            "Rule for {}: {}.",
            fleet::selection(rule),
            fleet::counts(status)
        );
        let lines = [
            vec![first, status.message.clone()],
            Vec::from_iter(fleet::start_order(rule)),
            fleet::exceptions(status),
        ]
        .concat();
        parts.push(text::lines(&lines.join("\n")));
    }
    session.print(&group, &parts.join("\n\n"))
}

async fn wait_for(
    session: &Session,
    group: ProtectionGroup,
    waiting: WaitOptions,
    ended: impl Fn(&ProtectionGroup) -> bool,
    what: &str,
) -> anyhow::Result<()> {
    let again = format!("status {} --watch", session.group(&group.name_any()));
    let poll = |group: &ProtectionGroup| {
        let status = group.status.clone().unwrap_or_default();
        let state = status.current_state.map_or("unknown", |s| s.as_str());
        let mut lines = vec![line(&title(group), state, trouble(group))];
        for vm in status.vms {
            let name = format!("  {}/{}", vm.namespace, vm.name);
            lines.push(line(&name, vm.state.as_str(), vm.message));
        }
        (lines, ended(group))
    };
    session.done(&session.follow(group, waiting, &again, poll).await?, what)
}

impl Members {
    pub async fn create(
        &self,
        session: &Session,
        in_order: bool,
        rpo: Duration,
    ) -> anyhow::Result<()> {
        let (requests, mut all) = (session.list().await?, Vec::new());
        for (vm, order) in self.vms.iter().zip(0..) {
            let request = protect::find(session, &requests, vm)?;
            put(&mut all, request, in_order.then_some(order));
        }
        let rpo = i64::try_from(rpo.as_secs()).unwrap_or(i64::MAX);
        let proposal = propose::create(&session.namespace, &self.group, &all, Some(rpo));
        protect_plan::check(session, &proposal)?;
        let group = protect_plan::write_group(session, &proposal).await?;
        wait_for(session, group, self.waiting, is_ready, "created").await
    }

    pub async fn add(&self, session: &Session, start_order: Option<i32>) -> anyhow::Result<()> {
        let requests = session.list().await?;
        let add = |all: &mut Vec<GroupMember>, vm: &str| {
            put(all, protect::find(session, &requests, vm)?, start_order);
            Ok(())
        };
        self.change(session, add).await
    }

    async fn change(
        &self,
        session: &Session,
        each: impl Fn(&mut Vec<GroupMember>, &str) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        // A new status changes the resourceVersion too.
        let mut tries = 0..5;
        let group = loop {
            let stored: ProtectionGroup = session.get(&self.group).await?;
            let mut members = stored.spec.members.clone();
            self.vms.iter().try_for_each(|vm| each(&mut members, vm))?;
            let proposal = propose::change(&stored, &members, None);
            protect_plan::check(session, &proposal)?;
            match protect_plan::write_group(session, &proposal).await {
                Err(kube::Error::Api(status)) if status.is_conflict() && tries.next().is_some() => {
                }
                changed => break changed?,
            }
        };
        wait_for(session, group, self.waiting, is_ready, "changed").await
    }
}

impl PowerOptions {
    async fn run(self, session: &Session, desired: DesiredState) -> anyhow::Result<()> {
        let group: ProtectionGroup = session.get(&self.group).await?;
        if let Some(cluster) = &self.cluster {
            session.peer_of(cluster)?;
            let (name, status) = (&self.group, group.status.as_ref());
            if status.and_then(|s| s.active_cluster.as_ref()) != Some(cluster) {
                let why = format!(
                    "group {name} is not active on {cluster}; only a failover changes its cluster"
                );
                return Err(session.error(Exit::Refused, &why, "status"));
            }
        }
        let spec = json!({ "desiredState": desired });
        let group = session.set(&group, spec).await?;
        let what = format!("{} {desired}", self.waiting.outcome("is", "set to"));
        let asked = |g: &ProtectionGroup| has_desired_state(g) && g.spec.desired_state == desired;
        wait_for(session, group, self.waiting, asked, &what).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_whose_request_is_gone_is_found_by_namespace_and_name() {
        let member = |name: &str| GroupMember {
            protection_request_ref: Some(name.into()),
            ..GroupMember::default()
        };
        let members = ["db", "web", "erp-web"].map(member);
        let spec = json!({"vmName": "db", "vmNamespace": "shop", "sourceCluster": "east"});
        let db = json!({"metadata": {"name": "db"}, "spec": spec});
        let requests: [ProtectionRequest; 1] = [serde_json::from_value(db).unwrap()];
        for (vm, expected) in [
            ("web", Some(1)),
            ("shop/web", Some(1)),
            ("erp/web", Some(2)),
            ("erp/db", None),
        ] {
            assert_eq!(without_request(&members, &requests, vm), expected, "{vm}");
        }
    }
}
