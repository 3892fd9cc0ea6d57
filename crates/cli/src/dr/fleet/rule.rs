//! `--follow`: stores the rule on the group, and waits for the manager.

use std::cell::RefCell;
use std::time::Duration;

use farshore_common::{text, words};
use farshore_site_recovery_api::rule::{Restart, Rule, RuleStatus, Window, reasons};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest};
use farshore_workloads::fleet::preview::Preview;
use farshore_workloads::{fleet, git};
use kube::ResourceExt;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::super::proposal::manifest;
use super::bar::Bar;
use crate::commands::group::{is_ready, trouble};
use crate::commands::protect::ProtectOptions;
use crate::commands::session::{Session, title};
use crate::exit::Exit;
use crate::wait::{Limit, Progress};
use crate::{output, rest};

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
    pub(super) fn rule(
        &self,
        namespace: &str,
        selector: Option<&str>,
        options: &ProtectOptions,
    ) -> anyhow::Result<Option<Rule>> {
        if !self.follow {
            return Ok(None);
        }
        let mut rule = Rule::new(vec![namespace.into()], selector.map(Into::into));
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
        fleet::check(&rule).map_err(|why| Exit::Usage.because(why))?;
        Ok(Some(rule))
    }
}

/// The cluster on which the rule would protect VMs, unless that is the default.
pub(super) fn source(
    groups: &[ProtectionGroup],
    name: Option<&str>,
    typed: Option<String>,
) -> anyhow::Result<Option<String>> {
    let group = groups
        .iter()
        .find(|it| it.metadata.name.as_deref() == name && !it.spec.members.is_empty());
    match (group.and_then(|it| it.status.as_ref()?.active_cluster.clone()), typed) {
        (Some(active), Some(typed)) if active != typed => Err(Exit::Refused.because(format!(
            "the group is active on {active}, so its rule protects the VMs there. Omit --source, or choose another group"
        ))),
        (active, typed) => Ok(active.or(typed)),
    }
}

pub(super) async fn store(
    session: &Session,
    name: &str,
    rule: &Rule,
    preview: &Preview,
    options: &ProtectOptions,
) -> anyhow::Result<()> {
    let found: Option<ProtectionGroup> = session.get_opt(name).await?;
    let old = found.as_ref().and_then(|it| it.spec.rule.as_ref());
    let tool = found.as_ref().and_then(|it| git::manager(&it.metadata));
    if let Some(tool) = tool.filter(|_| old != Some(rule)) {
        return Err(Exit::Refused.because(text::line(&format!(
            "{tool} manages group {name}, and would undo this change. Change spec.rule in the group's source instead"
        ))));
    }
    let spec = fleet::spec(rule, old);
    if old != Some(rule) {
        session.warn(&ask_hub(session, name, found.is_some(), &spec).await?);
    }
    let mut text = super::preview::text(preview, session.is_brief());
    if let Some(old) = old.filter(|old| *old != rule) {
        let line = format!(
            "- Warning: this replaces the rule for {}. By that rule: {}",
            fleet::selection(old),
            fleet::restarts(old)
        );
        text = format!("{text}\n{}", text::line(&line));
    }
    if options.dry_run {
        session.print(preview, &format!("{text}\nNothing was changed."))?;
        return super::refused(preview, "This was a dry run");
    }
    output::note(&session.in_context(&text));
    let question = format!("Store this rule on group {name}? {}", fleet::restarts(rule));
    let (group, what) = match &found {
        Some(group) if old == Some(rule) => (group.clone(), "unchanged"),
        Some(group) => {
            session.ask(&options.confirmation, &question)?;
            (session.set(group, spec).await?, "changed")
        }
        None => {
            session.ask(&options.confirmation, &question)?;
            (
                session.create(json!({ "name": name }), spec).await?,
                "created",
            )
        }
    };
    let show = format!("group show {name}");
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

/// The hub's warnings for storing this spec, or its refusal. Nothing is stored.
async fn ask_hub(
    session: &Session,
    name: &str,
    exists: bool,
    spec: &Value,
) -> kube::Result<Vec<String>> {
    let metadata = json!({ "namespace": session.namespace, "name": name });
    let group = manifest::<ProtectionGroup>(metadata, spec.clone());
    let client = &session.cluster.client;
    match exists {
        true => rest::patch_warnings(client, &rest::path_of(&group), &group).await,
        false => rest::warnings(client, &rest::collection_of(&group), &group).await,
    }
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
