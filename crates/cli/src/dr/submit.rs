//! Shows what `workloads` proposes, asks, sends it, and follows it.

use farshore_client::operations::{Effect, Proposer, Sent};
use farshore_client::requester;
use farshore_common::object::{self, text};
use farshore_common::words;
use farshore_workloads::action::Action;
use farshore_workloads::propose::{Blocker, Proposal, Write};
use serde::Serialize;
use serde_json::{Value, json};

use super::inventory::Inventory;
use super::progress::{self, reference};
use crate::commands::options::WaitOptions;
use crate::commands::session::Hub;
use crate::commands::{proposals, spelling};
use crate::exit::{Exit, advise};
use crate::output::{self, Confirmation};

/// How proposals are submitted.
pub struct Submission {
    /// What to ask. None if nothing is at risk.
    pub question: Option<String>,
    pub confirmation: Confirmation,
    pub waiting: WaitOptions,
    pub dry_run: bool,
    /// In a disaster, one workload that cannot fail over must not hold the others back.
    pub skips_blocked: bool,
}

/// A proposal as it is printed. Scripts read this form.
#[derive(Serialize)]
struct Shown<'a> {
    workload: String,
    title: &'a str,
    steps: Vec<String>,
    warnings: Vec<&'a str>,
    blockers: Vec<String>,
    writes: &'a [Write],
}

/// What makes proposals from this reading of the hub.
pub fn proposer<'a>(hub: &'a Hub, inventory: &'a Inventory) -> Proposer<'a> {
    proposals::proposer(hub, &inventory.resources, &inventory.board)
}

/// The command of an action, which names its object as `status` does.
pub fn command(hub: &Hub, inventory: &Inventory, action: &Action) -> String {
    hub.command(&spelling::words(action, &|id| inventory.reference(id)))
}

impl<'a> Shown<'a> {
    fn new(hub: &Hub, inventory: &Inventory, proposal: &'a Proposal) -> Self {
        let mut steps = proposal.steps.clone();
        for workload in &proposal.workloads {
            let name = &workload.name;
            steps.extend(workload.steps.iter().map(|step| format!("{name}: {step}")));
        }
        let downtime = proposal.downtime.iter();
        steps.extend(downtime.map(|time| format!("Downtime: {time}")));
        let at_risk = proposal.data_at_risk.iter();
        steps.extend(at_risk.map(|data| format!("Data at risk: {data}")));
        let warnings = proposal.warnings.iter().chain(&proposal.dependents);
        let blocker = |blocker: &Blocker| {
            spelling::blocker(blocker, &|action| command(hub, inventory, action))
        };
        Self {
            workload: inventory.reference(&proposal.subject),
            title: &proposal.title,
            steps,
            warnings: warnings.map(String::as_str).collect(),
            blockers: proposal.blockers.iter().map(blocker).collect(),
            writes: &proposal.writes,
        }
    }

    fn text(&self) -> String {
        let mut lines = vec![format!("{}:", self.title)];
        lines.extend(self.steps.iter().map(|step| format!("- {step}")));
        lines.extend(self.warnings.iter().map(|why| format!("warning: {why}")));
        lines.extend(self.blockers.iter().map(|why| format!("refused: {why}")));
        lines.join("\n")
    }
}

/// Fails if any of them is blocked, with the exit code of the first blocker.
fn refused(inventory: &Inventory, proposals: &[Proposal], outcome: &str) -> anyhow::Result<()> {
    let blocked = Vec::from_iter(proposals.iter().filter(|one| !one.blockers.is_empty()));
    let Some(first) = blocked.first() else {
        return Ok(());
    };
    let names = words::list_by(&blocked, |one| inventory.reference(&one.subject));
    Err(Exit::from(&first.blockers[0]).because(format!(
        "refused for {names}; see the preview above. {outcome}"
    )))
}

/// Shows the proposals, and fails if they may not be submitted.
pub fn preview(
    hub: &Hub,
    inventory: &Inventory,
    proposals: &[Proposal],
    dry_run: bool,
    skips_blocked: bool,
) -> anyhow::Result<()> {
    let shown = Vec::from_iter(proposals.iter().map(|one| Shown::new(hub, inventory, one)));
    let text = Vec::from_iter(shown.iter().map(Shown::text)).join("\n\n");
    if dry_run {
        let text = format!("{text}\nNothing was changed.");
        hub.print(&json!({ "plans": shown }), &text)?;
        return refused(inventory, proposals, "This was a dry run");
    }
    output::note(&hub.in_context(&format!("Hub {}\n{text}", hub.cluster.server())));
    if skips_blocked && proposals.iter().any(|one| one.blockers.is_empty()) {
        return Ok(());
    }
    refused(inventory, proposals, "Nothing was changed")
}

pub async fn submit(
    hub: &Hub,
    inventory: &Inventory,
    proposals: &[Proposal],
    how: Submission,
) -> anyhow::Result<()> {
    preview(hub, inventory, proposals, how.dry_run, how.skips_blocked)?;
    if how.dry_run {
        return Ok(());
    }
    let ready = Vec::from_iter(proposals.iter().filter(|one| one.blockers.is_empty()));
    if let Some(question) = &how.question {
        how.confirmation.ask(question)?;
    }
    let (written, failure) = send(hub, inventory, &ready, how.skips_blocked, "status").await;
    let followed = report(hub, written.concat(), how.waiting).await;
    if let Some(failure) = failure {
        followed.unwrap_or_else(|error| output::note(&format!("error: {error:#}")));
        return Err(failure);
    }
    followed?;
    for next in ready.iter().filter_map(|proposal| proposal.next.as_ref()) {
        // A run has its record only at its end.
        if matches!(next.action, Action::Record { .. }) && !how.waiting.wait {
            continue;
        }
        let command = command(hub, inventory, &next.action);
        output::note(&format!("{} Run: {command}", next.purpose));
    }
    refused(inventory, proposals, "The others were requested")
}

/// Returns what each proposal has written, and the last failure. The first failure ends it, unless it `skips_failed`.
/// `check` are the words of the command that shows what was written.
pub async fn send(
    hub: &Hub,
    inventory: &Inventory,
    ready: &[&Proposal],
    skips_failed: bool,
    check: &str,
) -> (Vec<Vec<Sent>>, Option<anyhow::Error>) {
    let user = requester::name(&hub.cluster.client).await;
    let sender = proposals::sender(hub, user.as_deref());
    let (mut written, mut failure) = (Vec::new(), None);
    for proposal in ready {
        let unsent = match sender.send(&proposal.writes).await {
            Ok(sent) => {
                written.push(sent);
                continue;
            }
            Err(unsent) => *unsent,
        };
        let advice = format!(
            "{} may not have been requested, or only in part. Run: {}",
            inventory.reference(&proposal.subject),
            hub.command(check)
        );
        let error = advise(&hub.failed(unsent.error.into()), &advice);
        if let Some(earlier) = failure.replace(error) {
            output::note(&format!("error: {earlier:#}"));
        }
        if !skips_failed {
            break;
        }
    }
    (written, failure)
}

async fn report(hub: &Hub, written: Vec<Sent>, waiting: WaitOptions) -> anyhow::Result<()> {
    if written.is_empty() {
        return Ok(());
    }
    let (objects, effects): (Vec<Value>, Vec<Effect>) = written
        .into_iter()
        .map(|sent| (sent.object, sent.effect))
        .unzip();
    let lines = objects.iter().zip(effects).map(|(object, effect)| {
        let name = progress::shown(object, &objects);
        format!("{name} {}", spelling::effect(effect))
    });
    let lines = Vec::from_iter(lines).join("\n");
    let again = again(&objects);
    if waiting.wait {
        output::note(&lines);
        return progress::follow(hub, &objects, waiting.timeout, &again).await;
    }
    hub.print_all(&objects, &lines)?;
    output::note(&format!("To follow it, run: {}", hub.command(&again)));
    Ok(())
}

/// The command that waits for what was written.
fn again(objects: &[Value]) -> String {
    if objects.len() > 10 || objects.iter().any(object::is_deleted) {
        return "status --watch".into();
    }
    let is_new = |object: &Value| match text(&object["kind"]) {
        "DisasterInstance" => true,
        "DRPlacementControl" => object["spec"]["action"].is_null(),
        _ => false,
    };
    let goal = if objects.iter().any(is_new) {
        "protected"
    } else {
        "completed"
    };
    format!(
        "wait {} --for {goal}",
        Vec::from_iter(objects.iter().map(reference)).join(" ")
    )
}
