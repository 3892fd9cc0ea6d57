//! `kubectl dr protect -l` and `--all`: protects the VMs of a namespace that match now. It keeps no state, so repeating it
//! continues. With `--follow`, it stores a rule on the group instead, and the zone's manager does the work.

mod bar;
mod pace;
mod preview;
mod rule;

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::words;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, VmRef};
use farshore_workloads::fleet::Stage;
use farshore_workloads::fleet::preview::Preview;
use farshore_workloads::fleet::sort::{Sorted, Zone};
use kube::ResourceExt;
use serde_json::Value;

pub use self::rule::RuleOptions;
use super::context::Context;
use super::object::Kind;
use super::overlap;
use crate::cluster::host;
use crate::commands::group::Members;
use crate::commands::protect::{Protect, ProtectOptions};
use crate::commands::session::{Hub, Session, unreadable};
use crate::exit::Exit;
use crate::{output, rest, zone_state};

/// The site evaluates the selector, so it means exactly what it does to kubectl.
async fn matching(
    session: &Session,
    source: &str,
    namespace: &str,
    selector: Option<&str>,
) -> anyhow::Result<Vec<Value>> {
    session.peer_of(source)?;
    let failed = |cause| unreadable(source, &cause);
    let site = session.site(source).await.map_err(failed)?;
    let query = form_urlencoded::Serializer::new(String::new())
        .append_pair("labelSelector", selector.unwrap_or_default())
        .finish();
    let path = format!("/apis/kubevirt.io/v1/namespaces/{namespace}/virtualmachines?{query}");
    let listed = zone_state::bounded(async {
        match rest::list(&site, &path).await {
            Err(kube::Error::Api(status)) if status.code == 400 => Ok(Err(status.message)),
            listed => listed.map(Ok),
        }
    });
    let listed = listed.await.map_err(failed)?;
    listed.map_err(|why| Exit::Usage.because(format!("invalid selector: {why}")))
}

pub async fn protect(
    cx: &Context,
    selector: Option<&str>,
    group: Option<&str>,
    rule: &RuleOptions,
    mut options: ProtectOptions,
) -> anyhow::Result<()> {
    let missing = || Exit::Usage.because("-l and --all take the VMs of one namespace; add -n");
    let namespace = cx.scope.namespace().ok_or_else(missing)?;
    let rule = rule.rule(namespace, selector, &options)?;
    let mut globals = cx.scope.globals(&cx.hub.access());
    globals.namespace = None;
    let session = Hub::connect(globals).await?.session().await?;
    let requests: Vec<ProtectionRequest> = session.list().await?;
    let groups: Vec<ProtectionGroup> = session.list().await?;
    if rule.is_some() {
        options.source = rule::source(&groups, group, options.source.take())?;
    }
    options.online = true;
    let mut protect = Protect {
        vms: Vec::new(),
        options,
        asks: true,
    };
    let source = protect.source(&session).to_owned();
    let vms = matching(&session, &source, namespace, selector).await?;
    if vms.is_empty() {
        let why = format!(
            "no VM matches in namespace {namespace} on {source}. Run: {}",
            words::kubectl(&source, namespace, "get vm --show-labels")
        );
        // A rule may come before its VMs.
        anyhow::ensure!(rule.is_some(), "{why}");
        session.warn(&[why]);
    }
    let zone = Zone {
        zone: &session.zone,
        requests: &requests,
        groups: &groups,
        source: &source,
        group,
    };
    let Sorted {
        new,
        begun,
        mut joining,
        cautions,
        mut preview,
    } = match &rule {
        Some(rule) => {
            let mut all = BTreeMap::from([(source.clone(), vms)]);
            let peer = session.peer_of(&source)?;
            if let Ok(vms) = matching(&session, peer, namespace, selector).await {
                all.insert(peer.into(), vms);
            }
            zone.sort_by_rule(rule, &all, host::clock().now())
        }
        None => zone.sort(&vms),
    };
    session.warn(&cautions);

    protect.vms = new;
    let (mut plans, link) = protect.observe(&session, &requests).await?;
    protect.validate(&session, &requests, &mut plans).await?;
    preview.add(&plans, &link);
    protect
        .vms
        .retain(|vm| preview.new.contains(&vm.to_string()));
    joining.extend_from_slice(&protect.vms);
    // Only advice: a user of one engine need not be allowed to read the others.
    if let Ok(inventory) = cx.read().await {
        session.warn(&overlap::warnings(
            &inventory,
            namespace,
            Kind::ProtectionRequest,
        ));
    }
    if let (Some(group), Some(rule)) = (group, &preview.rule) {
        return rule::store(&session, group, rule, &preview, &protect.options).await;
    }
    let mut exists = false;
    if let Some(group) = group {
        let command = |words: &str| session.command(words);
        if let Some(why) =
            overlap::with_groups(&groups, &requests, group, &joining, &source, command)
        {
            return Err(Exit::Refused.because(format!("{why}. Nothing was changed")));
        }
        exists = groups.iter().any(|it| it.name_any() == group);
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
    let ended = pace::run(&session, &protect, &begun).await?;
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
