//! `pgctl plan`, `failover` and `failback`: show the plan, ask, and make the request.

use std::time::Duration;

use farshore_api::conditions::failover::TARGET_RUNNING;
use farshore_api::failover_request::{FailoverRequestSpec, FailoverState, FailoverType};
use farshore_api::{FailoverRequest, LocalRef, ProtectionGroup};
use farshore_core::conditions;
use farshore_core::failover::plan::WHOLE;
use kube::ResourceExt;
use serde_json::json;

use super::progress;
use super::session::{Session, Waiting, title};
use crate::cluster::name;
use crate::exit::{Exit, advise};
use crate::output::{self, Consent};
use crate::{plan, time};

/// Annotation of a request that `failback` made: a second `failback` must not move the group away again.
const FAILBACK: &str = "siterecovery.trilio.io/failback";
/// How a plan begins the line that says that the failover would end badly, or would wait.
const ENDS: &str = "It ends ";
const WAITS: &str = "It waits in ";

#[derive(clap::Args)]
pub struct Plan {
    /// Name of the group
    #[arg(value_parser = name)]
    group: String,
    /// The cluster to move to
    #[arg(long, value_name = "CLUSTER")]
    to: String,
    #[command(flatten)]
    terms: Terms,
}

#[derive(clap::Args)]
#[command(subcommand_negates_reqs = true)]
pub struct Failover {
    /// Name of the group
    #[arg(required = true, value_parser = name)]
    group: Option<String>,
    /// The cluster to move to
    #[arg(long, required = true, value_name = "CLUSTER")]
    to: Option<String>,
    #[command(flatten)]
    start: Start,
    #[command(subcommand)]
    verb: Option<progress::Verb>,
}

#[derive(clap::Args)]
pub struct Failback {
    /// Name of the group
    #[arg(value_parser = name)]
    group: String,
    #[command(flatten)]
    start: Start,
}

#[derive(clap::Args)]
struct Terms {
    /// `unplanned` does not wait for a site that is lost, and may lose its last writes
    #[arg(
        long = "type",
        value_name = "TYPE",
        value_enum,
        default_value = "planned"
    )]
    kind: Kind,
    /// Override the safety check; if unplanned, also take disks that are out of date or not whole
    #[arg(long)]
    force: bool,
    /// Wait instead of ending when another group blocks this one
    #[arg(long)]
    queue: bool,
    /// Time after which the failover itself gives up [default: the zone's]
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    budget: Option<Duration>,
    /// Why, for the audit trail
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Kind {
    Planned,
    Unplanned,
}

#[derive(clap::Args)]
struct Start {
    #[command(flatten)]
    terms: Terms,
    /// Make the request without a plan, as when the zone's manager is down
    #[arg(long)]
    skip_plan: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    waiting: Waiting,
}

impl Terms {
    async fn request(
        &self,
        session: &Session<'_>,
        group: &str,
        to: &str,
    ) -> anyhow::Result<FailoverRequest> {
        session.get::<ProtectionGroup>(group).await?;
        session.peer_of(to)?;
        let spec = FailoverRequestSpec {
            protection_group_ref: LocalRef { name: group.into() },
            target_cluster: to.into(),
            failover_type: match self.kind {
                Kind::Planned => FailoverType::Planned,
                Kind::Unplanned => FailoverType::Unplanned,
            },
            force: self.force,
            drain_timeout_seconds: None,
            hooks: None,
            queue: self.queue,
            timeout_seconds: self
                .budget
                .map(|budget| budget.as_secs().try_into().unwrap_or(i32::MAX)),
            reason: self.reason.clone(),
            abort: false,
        };
        let mut request = FailoverRequest::new("", spec);
        request.metadata.name = None;
        request.metadata.generate_name = Some(format!("{group}-to-{to}-"));
        request.metadata.namespace = Some(session.namespace.clone());
        Ok(request)
    }
}

/// The sentences of the plan, and the same for a person.
async fn planned(
    session: &Session<'_>,
    request: &FailoverRequest,
) -> anyhow::Result<(Vec<String>, String)> {
    let cluster = &session.hub.cluster;
    let mut lines = plan::plan(&cluster.client, request)
        .await
        .map_err(|e| cluster.failed(e))?;
    lines.retain(|line| line != WHOLE);
    let text = format!("Plan:\n- {}", lines.join("\n- "));
    Ok((lines, text))
}

impl Plan {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        let request = self.terms.request(session, &self.group, &self.to).await?;
        let (lines, text) = planned(session, &request).await?;
        let obstacle = lines
            .iter()
            .find(|line| line.starts_with(ENDS) || line.starts_with(WAITS));
        session.hub.print(
            &json!({ "plan": lines, "obstacle": obstacle }),
            &format!("{text}\n{WHOLE}"),
        )?;
        obstacle.map_or(Ok(()), |_| {
            Err(Exit::Refused
                .because("the failover would not complete now; the plan says what is in its way"))
        })
    }
}

impl Failover {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        match (self.verb, self.group, self.to) {
            (Some(verb), None, None) if !self.start.waiting.wait => verb.run(session).await,
            (None, Some(group), Some(to)) => {
                let request = self.start.terms.request(session, &group, &to).await?;
                self.start.run(session, request).await
            }
            _ => Err(Exit::Usage.because(
                "status, list and abort come right after `failover`, before names and flags",
            )),
        }
    }
}

impl Failback {
    pub async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        let group = &self.group;
        session.get::<ProtectionGroup>(group).await?;
        let from = way_back(&progress::history(session, Some(group)).await?).map_err(|why| {
            Exit::Refused.because(format!(
                "group {group} {why}. To move it, name the cluster: {}",
                session
                    .hub
                    .command(&format!("failover {group} --to CLUSTER"))
            ))
        })?;
        let mut request = self
            .start
            .terms
            .request(session, group, session.peer_of(&from)?)
            .await?;
        request
            .annotations_mut()
            .insert(FAILBACK.into(), "true".into());
        self.start.run(session, request).await
    }
}

/// The cluster that a failback leaves, by the group's requests, the oldest first; or why there is none.
fn way_back(history: &[FailoverRequest]) -> Result<String, String> {
    let moved = |request: &&FailoverRequest| {
        let runs_there = request
            .status
            .as_ref()
            .is_some_and(|s| conditions::is_true(&s.conditions, TARGET_RUNNING));
        runs_there || progress::state(request) == FailoverState::Completed
    };
    let last = history
        .iter()
        .rfind(moved)
        .ok_or("has no failover on record that moved it")?;
    if last.annotations().contains_key(FAILBACK) {
        return Err(format!(
            "has failed back to cluster {} already",
            last.spec.target_cluster
        ));
    }
    Ok(last.spec.target_cluster.clone())
}

impl Start {
    async fn run(&self, session: &Session<'_>, request: FailoverRequest) -> anyhow::Result<()> {
        let (hub, spec) = (session.hub, &request.spec);
        let (group, to) = (&spec.protection_group_ref.name, &spec.target_cluster);
        output::note(&format!(
            "Zone {} of hub {}",
            session.zone.name_any(),
            hub.cluster.server()
        ));
        if !self.skip_plan {
            let (lines, text) = planned(session, &request).await.map_err(
                |error| match Exit::of(&error) {
                    Exit::Error => advise(
                        &error,
                        "Nothing was changed. To make the request without a plan, add --skip-plan.",
                    ),
                    _ => error,
                },
            )?;
            output::note(&hub.in_context(&text));
            if lines.iter().any(|line| line.starts_with(WAITS)) {
                let lost = if spec.failover_type == FailoverType::Planned {
                    " A site that is lost is left with --type unplanned."
                } else {
                    ""
                };
                output::note(&format!(
                    "warning: this failover would not complete now.{lost}"
                ));
            }
            if lines.iter().any(|line| line.starts_with(ENDS)) {
                return Err(Exit::Refused.because("the failover would not complete, so it was not requested; the plan says what is in its way"));
            }
        }
        if spec.failover_type == FailoverType::Unplanned {
            output::note(&format!(
                "warning: if cluster {} is only cut off, its VMs still run, and both sides will write.",
                session.peer_of(to)?
            ));
        }
        let forced = if spec.force { ", forced" } else { "" };
        self.consent.ask(&format!(
            "Move group {group} to cluster {to} ({}{forced})?",
            spec.failover_type
        ))?;
        let made = session
            .create(json!(request.metadata), json!(spec))
            .await
            .map_err(|e| hub.cluster.failed(e));
        let made: FailoverRequest = made.map_err(|error| match Exit::of(&error) {
            Exit::Unreachable => advise(
                &error,
                &format!(
                    "The request may have arrived. Look first with: {}",
                    hub.command(&format!("failover list {group}"))
                ),
            ),
            _ => error,
        })?;
        if self.waiting.wait {
            output::note(&format!("{} created", title(&made)));
            return progress::report(session, made, self.waiting).await;
        }
        hub.done(&made, "created")?;
        output::note(&format!(
            "Follow it with: {}",
            hub.command(&progress::again(&made))
        ));
        Ok(())
    }
}
