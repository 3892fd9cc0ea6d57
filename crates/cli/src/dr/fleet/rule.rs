//! `--follow`: stores the rule on the group, and waits for the manager.

use std::cell::RefCell;
use std::time::Duration;

use farshore_client::protect::try_writes;
use farshore_common::{text, words};
use farshore_site_recovery_api::rule::{Restart, Rule, RuleStatus, Window, reasons};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest};
use farshore_workloads::fleet;
use farshore_workloads::fleet::preview::Preview;
use farshore_workloads::propose::Proposal;
use farshore_workloads::propose::protect::rule::{SetRule, active_cluster, keep_unset};
use kube::ResourceExt;
use tokio::time::Instant;

use super::bar::Bar;
use crate::commands::group::{is_ready, trouble};
use crate::commands::protect::ProtectOptions;
use crate::commands::protect_plan;
use crate::commands::session::{Session, title};
use crate::exit::Exit;
use crate::output;
use crate::wait::{Limit, Progress};

const HEADING: &str = "Rules (Site Recovery)";
/// The requests only move the bar, and a wait can last for days.
const REQUESTS_VALID: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
pub struct RuleOptions {
    /// Store -l or --all as a rule of the group: the zone's manager protects the VMs, also those that match later
    #[arg(long, requires = "group", conflicts_with_all = ["policy", "source_node", "target_node"], help_heading = HEADING)]
    pub follow: bool,
    /// When the rule may restart a running VM [default: next-stop]
    #[arg(long, value_enum, value_name = "WHEN", requires = "follow", help_heading = HEADING)]
    restart: Option<When>,
    /// When the window opens, as a cron expression in UTC, such as '0 22 * * 6'
    #[arg(long, value_name = "CRON", requires_all = ["restart", "window_duration"], required_if_eq("restart", "window"), help_heading = HEADING)]
    window: Option<String>,
    /// How long the window stays open, such as 4h
    #[arg(long, value_name = "DURATION", requires = "window", help_heading = HEADING)]
    window_duration: Option<String>,
    /// The most VMs that the rule restarts at a time [default: 4]
    #[arg(long, value_name = "N", requires = "follow", value_parser = clap::value_parser!(i32).range(1..=100), help_heading = HEADING)]
    max_restarts: Option<i32>,
    /// The labels of the VMs that start first, such as tier=db; repeat the flag for each later wave. All others start last
    #[arg(long, value_name = "SELECTOR", requires = "follow", help_heading = HEADING)]
    start_order: Vec<String>,
    /// Replace the group's rule even if that selects other VMs, and drop its start order
    #[arg(long, requires = "follow", help_heading = HEADING)]
    replace: bool,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum When {
    /// At once, a few at a time
    Now,
    /// Only in the window of --window
    Window,
    /// Never: a VM is protected when its owner stops it
    NextStop,
}

impl RuleOptions {
    /// None without `--follow`.
    pub(super) fn intent(
        &self,
        group: Option<&str>,
        stored: Option<&ProtectionGroup>,
        (namespaces, selector): (&[String], Option<&str>),
        options: &ProtectOptions,
    ) -> Option<SetRule> {
        if !self.follow {
            return None;
        }
        let mut rule = Rule::new(namespaces.to_vec(), selector.map(Into::into));
        rule.start_order.clone_from(&self.start_order);
        rule.restart = self.restart.map(|when| match when {
            When::Now => Restart::Now,
            When::Window => Restart::InWindow,
            When::NextStop => Restart::AtNextStop,
        });
        let window = self.window.as_ref().zip(self.window_duration.as_ref());
        rule.window = window.map(|(schedule, duration)| Window::new(schedule, duration));
        rule.max_concurrent_restarts = self.max_restarts;
        rule.source_cluster.clone_from(&options.source);
        rule.copy_dependencies = options.no_copy_dependencies.then_some(false);
        if let Some(stored) = stored
            && let Some(old) = &stored.spec.rule
            && !self.replace
        {
            keep_unset(&mut rule, old);
            if active_cluster(stored).is_none() && rule.source_cluster.is_none() {
                rule.source_cluster.clone_from(&old.source_cluster);
            }
        }
        Some(SetRule {
            group: group?.into(),
            rule,
            replaces: self.replace,
        })
    }
}

pub(super) async fn store(
    session: &Session,
    mut proposal: Proposal,
    stored: Option<&ProtectionGroup>,
    preview: &Preview,
    options: &ProtectOptions,
) -> anyhow::Result<()> {
    try_writes(&session.cluster.client, &mut proposal).await;
    protect_plan::check(session, &proposal)?;
    let mut text = super::preview::text(preview, session.is_brief());
    for warning in &proposal.warnings {
        text += &format!("\n- Warning: {}", text::line(warning));
    }
    if options.dry_run {
        session.print(preview, &format!("{text}\nNothing was changed."))?;
        return super::refused(preview, "This was a dry run");
    }
    output::note(&session.in_context(&text));
    let (group, what) = match stored {
        Some(group) if proposal.writes.is_empty() => (group.clone(), "unchanged"),
        _ => {
            let restarts = preview
                .rule
                .as_ref()
                .map(fleet::restarts)
                .unwrap_or_default();
            session.ask(
                &options.confirmation,
                &format!("{}? {restarts}", proposal.title),
            )?;
            let what = if stored.is_some() {
                "changed"
            } else {
                "created"
            };
            (protect_plan::write_group(session, &proposal).await?, what)
        }
    };
    let show = format!("group show {}", group.name_any());
    if !options.waiting.wait {
        session.done(&group, what)?;
        output::note(&format!(
            "To see its progress, run: {}",
            session.command(&show)
        ));
        return super::refused(preview, "The rule protects the others");
    }

    let (group, status) = wait(session, &group, options.waiting.timeout, &show).await?;
    let counts = format!("{}: {}.", title(&group), fleet::counts(&status));
    let lines = [vec![counts], fleet::exceptions(&status)].concat();
    session.print(&group, &text::lines(&lines.join("\n")))?;
    anyhow::ensure!(status.reason == reasons::COMPLETE, "{}", status.message);
    if status.refused > 0 {
        let count = words::count(usize::try_from(status.refused).unwrap_or_default(), "VM");
        return Err(session.error(
            Exit::Refused,
            &format!("the rule leaves out {count}"),
            &show,
        ));
    }
    Ok(())
}

/// Until no VM is joining or waiting and the group can fail over, or until the rule cannot go on by itself.
async fn wait(
    session: &Session,
    stored: &ProtectionGroup,
    limit: Limit,
    show: &str,
) -> anyhow::Result<(ProtectionGroup, RuleStatus)> {
    let namespaces = stored.spec.rule.iter().flat_map(|it| &it.namespaces);
    let namespaces = Vec::from_iter(namespaces);
    let bar = Bar::new();
    let listed = RefCell::new((None::<Instant>, Vec::<ProtectionRequest>::new()));
    let poll = async || {
        let group: Option<ProtectionGroup> = session.get_opt(&stored.name_any()).await?;
        let Some(group) = group.filter(|it| it.uid() == stored.uid() && it.spec.rule.is_some())
        else {
            return Err(session.error(
                Exit::Error,
                "the rule was deleted during the wait",
                "status",
            ));
        };
        if listed
            .borrow()
            .0
            .is_none_or(|at| at.elapsed() >= REQUESTS_VALID)
        {
            let mut all = session.list::<ProtectionRequest>().await?;
            all.retain(|it| namespaces.contains(&&it.spec.vm_namespace));
            listed.replace((Some(Instant::now()), all));
        }
        let status = group.status.as_ref().and_then(|it| it.rule.clone());
        let Some(status) = status.filter(|it| it.observed_generation >= stored.metadata.generation)
        else {
            let lines = vec!["Waiting for the zone manager.".to_owned().into()];
            return Ok(Progress { lines, end: None });
        };
        let has_ended = match status.reason.as_str() {
            reasons::COMPLETE => status.protected == 0 || is_ready(&group),
            reason => [reasons::INVALID, reasons::TOO_MANY_FAILURES].contains(&reason),
        };
        let counts = [status.protected, status.matched - status.refused];
        let [protected, total] = counts.map(|it| usize::try_from(it).unwrap_or_default());
        let mut line = bar.line(
            &fleet::counts(&status),
            (protected, total),
            &listed.borrow().1,
            has_ended,
        );
        match status.reason.as_str() {
            reasons::PROTECTING => {}
            reasons::COMPLETE => line.why = trouble(&group),
            _ => line.why = Some(text::line(&status.message)),
        }
        Ok(Progress {
            lines: vec![line],
            end: has_ended.then_some((group, status)),
        })
    };
    session.until(limit, show, poll).await
}
