//! `kubectl dr protect -l` and `--all`: protects the VMs of some namespaces that match now. It keeps no state, so repeating it
//! continues. With `--follow`, it stores a rule on the group instead, and the zone's manager does the work.

mod bar;
mod pace;
mod preview;
mod rule;

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::{meta, words};
use farshore_site_recovery_api::VmRef;
use farshore_workloads::board::rows::Engine;
use farshore_workloads::fleet::Stage;
use farshore_workloads::fleet::preview::Preview;
use farshore_workloads::fleet::sort::Sorted;
use farshore_workloads::propose::protect::group::check_joining;
use farshore_workloads::propose::protect::overlap;
use farshore_workloads::propose::protect::rule::active_cluster;
use farshore_workloads::propose::protect::vms::Selection;

pub use self::rule::RuleOptions;
use super::context::Context;
use crate::commands::group::Members;
use crate::commands::protect::{Protect, ProtectOptions};
use crate::commands::protect_plan::{self, refusal};
use crate::commands::session::{Hub, Session};
use crate::exit::Exit;
use crate::output;

/// Warns of the other engines in these namespaces. It is only advice: a user of one engine need not be allowed to read the others.
pub async fn warn_of_other_engines(cx: &Context, namespaces: &[&str]) {
    if let Ok(inventory) = cx.read().await {
        let objects = &inventory.resources.objects;
        cx.hub.warn(&overlap::warnings(
            objects,
            namespaces,
            Engine::SiteRecovery,
        ));
    }
}

pub async fn protect(
    cx: &Context,
    (namespaces, selector): (&[String], Option<&str>),
    group: Option<&str>,
    rule: &RuleOptions,
    mut options: ProtectOptions,
) -> anyhow::Result<()> {
    let all = namespaces
        .iter()
        .map(String::as_str)
        .chain(cx.scope.namespace());
    let namespaces = Vec::from_iter(BTreeSet::from_iter(all).into_iter().map(String::from));
    if namespaces.is_empty() {
        return Err(
            Exit::Usage.because("-l and --all need the VMs' namespaces; add -n or --namespaces")
        );
    }
    let mut globals = cx.scope.globals(&cx.hub.access());
    globals.namespace = None;
    let session = Hub::connect(globals).await?.session().await?;
    let zone = protect_plan::zone_objects(&session).await?;
    let stored = group.and_then(|name| meta::named(&zone.groups, name));
    let mut storing = None;
    let selection = match rule.intent(group, stored, (&namespaces, selector), &options) {
        Some(intent) => {
            let proposal = intent.propose(&zone.zone, stored);
            protect_plan::check(&session, &proposal)?;
            let active = stored.and_then(active_cluster).map(String::from);
            options.source = active.or(intent.rule.source_cluster.clone());
            storing = Some(proposal);
            Selection::Rule(intent.rule)
        }
        None => Selection::Matching {
            namespaces,
            selector: selector.map(Into::into),
        },
    };
    options.online = true;
    let mut protect = Protect {
        vms: Vec::new(),
        options,
        asks: true,
    };
    let mut asked = protect.asked(&session, selection);
    asked.group = group.map(Into::into);
    let sites = protect_plan::sites(&session).await;
    let survey = protect_plan::survey(&session, &sites, &zone, &asked).await?;
    let Sorted {
        new,
        begun,
        mut joining,
        cautions,
        selection_warnings,
        mut preview,
    } = survey.sorted;
    // A rule may come before its VMs.
    if preview.matching == 0 && storing.is_none() {
        anyhow::bail!("{}", selection_warnings.join(" "));
    }
    session.warn(&selection_warnings);
    session.warn(&cautions);
    preview.add(&survey.plans, &survey.link);
    let accepted = BTreeSet::from_iter(preview.new.iter().cloned());
    protect.vms = new;
    protect.vms.retain(|vm| accepted.contains(&vm.to_string()));
    joining.extend_from_slice(&protect.vms);
    warn_of_other_engines(cx, &asked.namespaces()).await;
    if let Some(proposal) = storing {
        return rule::store(&session, proposal, stored, &preview, &protect.options).await;
    }
    let exists = stored.is_some();
    if let Some(group) = group {
        check_joining(&zone, group, &joining, &asked.source)
            .map_err(|why| refusal(&session, &why))?;
        // A member that is not protected yet would keep the others from failing over.
        protect.options.waiting.wait |= exists;
    }

    let text = preview::text(&preview, session.is_brief());
    if protect.options.dry_run {
        session.print(&preview, &format!("{text}\nNothing was changed."))?;
        return refused(&preview, "This was a dry run");
    }
    output::note(&session.in_context(&text));
    if !protect.vms.is_empty() {
        let count = words::count(protect.vms.len(), "VM");
        let question = format!("Protect {count}? Each that runs is restarted.");
        session.ask(&protect.options.confirmation, &question)?;
    }
    let ended = pace::run(&session, &sites, &protect, &begun).await?;
    let (failed, good): (Vec<_>, Vec<_>) =
        ended.iter().partition(|it| Stage::of(it) == Stage::Failed);
    let outcome = protect.options.waiting.outcome("protected", "requested");
    let done = format!("{} {outcome}", words::count(good.len(), "VM"));
    session.print_all(&ended, &done)?;

    // A request that has failed, or was withdrawn, would keep the group from failing over.
    joining.retain(|vm| {
        let was_open = begun.contains(vm) || protect.vms.contains(vm);
        !was_open || good.iter().any(|it| it.vm() == *vm)
    });
    match group {
        None => output::note(
            "A VM fails over only with a group. To add these to one, repeat this command with --group NAME.",
        ),
        Some(_) if joining.is_empty() => {}
        Some(group) => {
            let members = Members {
                group: group.into(),
                vms: joining.iter().map(VmRef::to_string).collect(),
                waiting: protect.options.waiting,
            };
            join(&session, &members, exists).await?;
        }
    }
    if !failed.is_empty() {
        let names = words::list_by(&failed, |it| it.vm().to_string());
        let why = format!("{names} cannot be protected");
        return Err(session.error(Exit::Error, &why, "vm list -o wide"));
    }
    refused(&preview, "Nothing was changed for those")
}

/// The command's result is the list of requests, so the group is only noted.
async fn join(session: &Session, members: &Members, exists: bool) -> anyhow::Result<()> {
    let aside = session.aside().session_in(&session.namespace).await?;
    match exists {
        true => members.add(&aside, None).await,
        false => members.create(&aside, false, Duration::ZERO).await,
    }
}

/// Fails if there are exceptions, so that a script does not take a part for the whole.
fn refused(preview: &Preview, outcome: &str) -> anyhow::Result<()> {
    let names = preview.exceptions();
    if names.is_empty() {
        return Ok(());
    }
    Err(Exit::Refused.because(format!(
        "refused for {}; see the preview above. {outcome}",
        words::list(&names)
    )))
}
