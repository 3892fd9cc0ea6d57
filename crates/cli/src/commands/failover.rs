//! The failover or failback of one ProtectionGroup: shows the preview, asks, and makes the request or runs the group's plan.

use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use farshore_client::operations::Proposer;
use farshore_common::words;
use farshore_plan_api::RecoveryPlan;
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::{FailoverRequest, ProtectionGroup, VmRef};
use farshore_site_recovery_core::failover::plan::{WHOLE, for_display};
use farshore_workloads::action::Action;
use farshore_workloads::assess::Severity;
use farshore_workloads::assess::site_recovery::assess;
use farshore_workloads::board::objects::{id, path_in};
use farshore_workloads::points::parse_vm;
use farshore_workloads::propose::failover::{
    Failover as Asked, new_run, unused_by_plan, without_plan,
};
use farshore_workloads::propose::workload::{self, group};
use farshore_workloads::propose::{Blocker, Proposal, Write};
use serde_json::json;

use super::options::WaitOptions;
use super::proposals::{self, Reading, refuse};
use super::session::{Session, title};
use super::{covering_plan, failover_status, run, spelling};
use crate::cluster::name;
use crate::exit::Exit;
use crate::output::{self, Confirmation};
use crate::time;

#[derive(clap::Args)]
pub struct Preview {
    /// Name of the group
    #[arg(value_parser = name)]
    pub group: String,
    /// Cluster to fail over to
    #[arg(long, value_name = "CLUSTER")]
    pub to: String,
    /// Preview the failover without the order, approvals, Jobs and DNS steps of its recovery plan
    #[arg(long)]
    ignore_recovery_plans: bool,
    #[command(flatten)]
    pub options: FailoverOptions,
}

#[derive(clap::Args)]
#[command(subcommand_negates_reqs = true)]
pub struct Failover {
    /// Name of the group
    #[arg(required = true, value_parser = name)]
    pub group: Option<String>,
    /// Cluster to fail over to
    #[arg(long, required = true, value_name = "CLUSTER")]
    pub to: Option<String>,
    /// Fail over only this VM of the group; the others keep running. Can be repeated
    #[arg(long = "vm", value_name = "NAMESPACE/NAME", value_delimiter = ',', value_parser = parse_vm)]
    vms: Vec<VmRef>,
    /// Fail the group over without the order, approvals, Jobs and DNS steps of its recovery plan
    #[arg(long)]
    ignore_recovery_plans: bool,
    #[command(flatten)]
    pub start: StartOptions,
    #[command(subcommand)]
    pub verb: Option<failover_status::Verb>,
}

#[derive(clap::Args)]
pub struct Failback {
    /// Name of the group
    #[arg(value_parser = name)]
    pub group: String,
    /// Fail back only this VM of the group; the others keep running. Can be repeated
    #[arg(long = "vm", value_name = "NAMESPACE/NAME", value_delimiter = ',', value_parser = parse_vm)]
    vms: Vec<VmRef>,
    /// Fail the group back without the order, approvals, Jobs and DNS steps of its recovery plan
    #[arg(long)]
    ignore_recovery_plans: bool,
    /// Print the preview and change nothing; exits with 4 if the failback would be refused
    #[arg(long, conflicts_with_all = ["wait", "skip_preview"])]
    pub dry_run: bool,
    #[command(flatten)]
    pub start: StartOptions,
}

#[derive(clap::Args)]
pub struct FailoverOptions {
    /// `planned` needs both sites and loses no data; `unplanned` skips a lost site and may lose its last writes
    #[arg(long = "type", value_name = "TYPE", value_parser = kind(), default_value = "planned")]
    pub kind: FailoverType,
    /// Override the safety check; if unplanned, also accept the loss that a workload needs to start, such as inconsistent disks
    #[arg(long)]
    pub force: bool,
    /// If another group blocks this one, wait for it instead of ending as Blocked
    #[arg(long)]
    pub queue: bool,
    /// Timeout of the failover itself, from 1m to 24h [default: the zone's]
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    budget: Option<Duration>,
    /// Reason, recorded for audits
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
}

pub fn kind() -> impl TypedValueParser<Value = FailoverType> {
    PossibleValuesParser::new(["planned", "unplanned"]).map(|typed: String| match typed.as_str() {
        "unplanned" => FailoverType::Unplanned,
        _ => FailoverType::Planned,
    })
}

#[derive(clap::Args)]
pub struct StartOptions {
    #[command(flatten)]
    pub options: FailoverOptions,
    /// Skip the preview, for example when the zone manager is down
    #[arg(long)]
    pub skip_preview: bool,
    #[command(flatten)]
    pub confirmation: Confirmation,
    #[command(flatten)]
    pub waiting: WaitOptions,
}

impl FailoverOptions {
    /// What these flags ask of the object with this id.
    fn asked(&self, id: &str, to: Option<&str>) -> anyhow::Result<Asked> {
        let budget = self
            .budget
            .map(|budget| time::within("--budget", budget, "1m", "24h"));
        Ok(Asked {
            id: id.into(),
            to: to.map(Into::into),
            unplanned: self.kind == FailoverType::Unplanned,
            force: self.force,
            queue: self.queue,
            timeout_seconds: budget.transpose()?,
            reason: self.reason.clone(),
            ..Asked::default()
        })
    }
}

/// The id of a group of the zone, and a reading of the hub.
async fn read_group(session: &Session, name: &str) -> anyhow::Result<(String, Reading)> {
    // Its error names the zone's groups.
    session.get::<ProtectionGroup>(name).await?;
    let namespace = &session.namespace;
    Ok((
        id::<ProtectionGroup>(namespace, name),
        Reading::new(session, namespace).await?,
    ))
}

impl Preview {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        let (id, reading) = read_group(session, &self.group).await?;
        let asked = Asked {
            ignore_plans: self.ignore_recovery_plans,
            ..self.options.asked(&id, Some(&self.to))?
        };
        named(session, reading.proposer(session), &asked, None).await
    }
}

impl Failover {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        match (self.verb, self.group, self.to) {
            (Some(verb), None, None) if !self.start.waiting.wait => verb.run(session).await,
            (None, Some(group), Some(to)) => {
                let (id, reading) = read_group(session, &group).await?;
                let asked = Asked {
                    vms: self.vms,
                    ignore_plans: self.ignore_recovery_plans,
                    ..self.start.asked(&id, Some(&to))?
                };
                named(
                    session,
                    reading.proposer(session),
                    &asked,
                    Some(&self.start),
                )
                .await
            }
            _ => Err(Exit::Usage.because(
                "put status, list or abort directly after `failover`, before names and flags",
            )),
        }
    }
}

impl Failback {
    pub async fn run(self, session: &Session) -> anyhow::Result<()> {
        let (id, reading) = read_group(session, &self.group).await?;
        let asked = Asked {
            vms: self.vms,
            failback: true,
            ignore_plans: self.ignore_recovery_plans,
            ..self.start.asked(&id, None)?
        };
        let start = (!self.dry_run).then_some(&self.start);
        named(session, reading.proposer(session), &asked, start).await
    }
}

/// The failover of a group that the user has named, in either tool. A dry run has no `start`.
pub async fn named(
    session: &Session,
    proposer: Proposer<'_>,
    asked: &Asked,
    start: Option<&StartOptions>,
) -> anyhow::Result<()> {
    let confirmation = start.map(|start| start.confirmation);
    let Some(plan) = covering_plan::choose(session, proposer, asked, confirmation)? else {
        return alone(session, proposer, asked, start).await;
    };
    let outcome = run_plan(session, proposer, &plan, start).await;
    after_run(session, proposer, (asked, &plan.id), start, outcome).await
}

/// Without a plan.
pub async fn alone(
    session: &Session,
    proposer: Proposer<'_>,
    asked: &Asked,
    start: Option<&StartOptions>,
) -> anyhow::Result<()> {
    match start {
        Some(start) => start.fail_over(session, proposer, asked).await,
        None => preview(session, &Review::new(session, proposer, asked).await?),
    }
}

async fn run_plan(
    session: &Session,
    proposer: Proposer<'_>,
    asked: &Asked,
    start: Option<&StartOptions>,
) -> anyhow::Result<()> {
    let (namespace, name) = path_in(&asked.id).split_once('/').unwrap_or_default();
    let plan = proposer.objects.find::<RecoveryPlan>(namespace, name);
    let plan = plan.ok_or_else(|| anyhow::anyhow!("there is no RecoveryPlan {name}"))?;
    let mut hub = session.within(namespace);
    if !hub.format.is_text() {
        hub = hub.aside();
    }
    hub.warn(unused_by_plan(asked).as_slice());
    let new = proposer.foresee(|cx| new_run(cx, asked));
    let Some(start) = start else {
        run::show(&hub, proposer, plan, &new, true).await?;
        return Ok(());
    };
    session.announce();
    let launch = run::Launch {
        dry_run: false,
        confirmation: start.confirmation,
        waiting: start.waiting,
    };
    launch.run(&hub, proposer, plan, &new).await
}

/// Ends a command for which the plan with this id has run in place of one group, with this `outcome`. It prints what it would
/// without a plan, because scripts read that: the manager's preview, or the request.
pub async fn after_run(
    session: &Session,
    proposer: Proposer<'_>,
    (asked, plan): (&Asked, &str),
    start: Option<&StartOptions>,
    outcome: anyhow::Result<()>,
) -> anyhow::Result<()> {
    let Some(start) = start else {
        let own = Review::new(session, proposer, asked).await;
        let shown = own.and_then(|mut review| {
            // They would say that the plan is skipped, and the run's preview has had its own.
            review.proposal.warnings.clear();
            preview(session, &review)
        });
        return outcome.and(shown);
    };
    let has_no_run = matches!(&outcome, Err(error) if Exit::of(error) != Exit::Error);
    if !session.format.is_text() && !has_no_run {
        let ids = (asked.id.as_str(), plan);
        covering_plan::print_request(session, proposer.board, ids, start.waiting.timeout).await?;
    }
    outcome
}

/// A group's proposal, with the zone manager's own words, which these commands print.
pub struct Review {
    pub proposal: Proposal,
    target: String,
    /// The manager's answer to the dry run.
    lines: Result<Vec<String>, Blocker>,
}

impl Review {
    /// Fails if there is no target. The group fails over without its recovery plan, and the proposal warns of that.
    async fn new(session: &Session, proposer: Proposer<'_>, asked: &Asked) -> anyhow::Result<Self> {
        let found = proposer.decide(|cx| {
            let target = workload::target(cx, asked)?;
            let lines = if asked.skip_preview {
                Ok(Vec::new())
            } else {
                cx.answers
                    .dry_run(&Write::Create(group::request(cx.objects, asked, &target)))
            };
            let proposal = without_plan(cx, asked);
            Ok::<_, Blocker>(Self {
                proposal,
                target,
                lines,
            })
        });
        found
            .await
            .map_err(|blocker| proposals::refusal(session, &[blocker]))
    }

    fn steps(&self) -> Vec<String> {
        let lines = self.lines.iter().flatten().filter(|line| *line != WHOLE);
        lines.map(|line| for_display(line)).collect()
    }

    /// The warnings that are no line of the manager's preview.
    fn warn(&self, session: &Session) {
        let (steps, mut warnings) = (self.steps(), self.proposal.warnings.clone());
        warnings.retain(|warning| !steps.contains(warning));
        session.warn(&warnings);
    }
}

fn preview_text(steps: &[String]) -> String {
    format!("Preview:\n- {}", steps.join("\n- "))
}

/// The line that keeps a preview from being sure to complete, and what that means.
fn obstacle(lines: &[String]) -> Option<(String, &'static str)> {
    let found = assess(lines);
    let find = |severity| Some(found.first(severity)?.message.clone());
    let blocked = "the failover would not complete now; see the preview above";
    let undecided = "the outcome of the failover is not known yet; preview again in a few seconds";
    let certain = find(Severity::Refused)
        .or_else(|| find(Severity::Stalls))
        .zip(Some(blocked));
    certain.or_else(|| find(Severity::Unknown).zip(Some(undecided)))
}

/// Prints the preview, and changes nothing.
fn preview(session: &Session, review: &Review) -> anyhow::Result<()> {
    let mut lines = review
        .lines
        .clone()
        .map_err(|blocker| proposals::refusal(session, &[blocker]))?;
    // The hub also accepts a dry run that no manager has seen.
    anyhow::ensure!(
        lines.iter().any(|line| line == WHOLE),
        "no complete preview was returned: the zone manager is down, or a site is too slow. {}\nTo fail over without a preview, add --skip-preview to the failover command. Run: kubectl -n {} get protectionzones,pods",
        lines.join("\n"),
        session.namespace
    );
    let (line, why) = obstacle(&lines).unzip();
    let blockers = &review.proposal.blockers;
    let line = line.or_else(|| Some(blockers.first()?.message.clone()));
    lines.retain(|line| line != WHOLE);
    let text = format!("{}\nNothing was changed.", preview_text(&review.steps()));
    session.print(&json!({ "plan": lines, "obstacle": line }), &text)?;
    review.warn(session);
    match why {
        Some(why) if blockers.iter().all(|blocker| blocker.action.is_none()) => {
            Err(Exit::Refused.because(why))
        }
        _ => refuse(session, blockers),
    }
}

impl StartOptions {
    pub fn is_planned(&self) -> bool {
        self.options.kind == FailoverType::Planned
    }

    /// The first flag that was given and that only a group of VMs has.
    pub fn group_flag(&self) -> Option<&'static str> {
        let options = &self.options;
        let flags = [
            ("--queue", options.queue),
            ("--budget", options.budget.is_some()),
        ];
        flags.into_iter().find(|flag| flag.1).map(|flag| flag.0)
    }

    /// What these flags ask of the object with this id.
    pub fn asked(&self, id: &str, to: Option<&str>) -> anyhow::Result<Asked> {
        Ok(Asked {
            skip_preview: self.skip_preview,
            ..self.options.asked(id, to)?
        })
    }

    pub(super) fn confirm(&self, what: &str, to: &str, is_forced: bool) -> anyhow::Result<()> {
        let forced = if is_forced { ", forced" } else { "" };
        let question = format!("Fail over {what} to {to} ({}{forced})?", self.options.kind);
        self.confirmation.ask(&question)
    }

    async fn fail_over(
        &self,
        session: &Session,
        proposer: Proposer<'_>,
        asked: &Asked,
    ) -> anyhow::Result<()> {
        session.announce();
        let review = prepare(session, proposer, asked).await?;
        let (_, group) = path_in(&asked.id).split_once('/').unwrap_or_default();
        let mut what = format!("group {group}");
        if !asked.vms.is_empty() {
            what = format!(
                "VM {} of {what}",
                words::list_by(&asked.vms, VmRef::to_string)
            );
        }
        self.confirm(&what, &review.target, asked.force)?;
        let (made, effect) = match proposals::send::<FailoverRequest>(session, &review.proposal)
            .await
        {
            Err(error) if Exit::of(&error) == Exit::Unreachable => {
                let next = session.spell(&Action::History {
                    id: Some(asked.id.clone()),
                });
                return Err(Exit::Unreachable.because(format!(
                    "{error:#}\nThe request may have been created. Check before you retry. Run: {next}"
                )));
            }
            made => made?,
        };
        let done = spelling::effect(effect);
        if self.waiting.wait {
            output::note(&format!("{} {done}", title(&made)));
            return failover_status::report(session, made, self.waiting).await;
        }
        session.done(&made, done)?;
        let again = session.command(&session.following(&made));
        output::note(&format!("To follow it, run: {again}"));
        Ok(())
    }
}

/// Shows a group's failover, and fails if it must not be requested.
pub(super) async fn prepare(
    session: &Session,
    proposer: Proposer<'_>,
    asked: &Asked,
) -> anyhow::Result<Review> {
    let review = Review::new(session, proposer, asked).await?;
    let steps = review.steps();
    if !steps.is_empty() {
        output::note(&session.in_context(&preview_text(&steps)));
    }
    review.warn(session);
    let mut blockers = review.proposal.blockers.clone();
    for blocker in blockers
        .iter_mut()
        .filter(|blocker| steps.contains(&blocker.message))
    {
        blocker.message =
            "The failover would not complete, so it was not requested; see the preview above."
                .into();
    }
    blockers.dedup();
    refuse(session, &blockers)?;
    if review.proposal.stalls {
        output::note("warning: the failover would not complete now.");
    }
    Ok(review)
}

#[cfg(test)]
mod tests {
    use farshore_site_recovery_core::failover::plan::UNDECIDED;

    use super::*;

    #[test]
    fn a_preview_whose_end_is_not_known_yet_is_no_success() {
        let mut lines = vec!["Expected downtime: 5 s".to_owned()];
        assert_eq!(obstacle(&lines), None);
        lines.insert(0, format!("{UNDECIDED} east is lost is not known yet"));
        assert!(obstacle(&lines).unwrap().1.contains("preview again"));
    }
}
