//! `check`: whether an installation works.

mod access;
mod kinds;
mod observe;
mod settings;

use farshore_common::Seen;
use farshore_common::object::{label, namespace, path};
use serde_json::Value;

use self::observe::{Observed, Webhook};
use super::finding::{Finding, Place, Report};
use super::read::all;
use super::server;
use crate::install::component::{Component, VERSION, VERSION_LABEL};
use crate::install::rollout::{Rollout, images, obstacle};
use crate::install::site::Site;

/// Observes the installation, and judges it. `chosen` must be installed; if it is empty, whatever is installed is checked.
pub async fn report(hub: &Site, sites: &[Site], chosen: &[Component]) -> Report {
    decide(&observe::installation(hub, sites, chosen).await, chosen)
}

fn decide(seen: &Observed, chosen: &[Component]) -> Report {
    let mut checks = server::judge(&seen.place, &seen.server, None);
    let Ok(hub) = &seen.server else {
        let limit = "Everything else, because the hub could not be read.";
        return Report::new(checks, &[(true, limit)]);
    };
    checks.extend(operators(seen, chosen));
    checks.extend(
        seen.webhooks
            .iter()
            .filter_map(|it| webhook(&seen.place, it)),
    );
    checks.extend(settings::judge(seen));
    checks.extend(settings::roles(seen));
    for site in &seen.sites {
        checks.extend(server::judge(&site.place, &site.server, Some(hub)));
        let check = site.place.check("workload");
        checks.extend(site.workloads.iter().map(|(title, found)| {
            check.of(title, found, |found| match found {
                Some(found) => workload(&site.place, found, &site.pods),
                None => check.failed(
                    format!("{title} is not installed"),
                    "Fix what the hub reports above, or repeat `kubectl dr install` with --site",
                ),
            })
        }));
    }
    checks.extend(seen.credentials.iter().map(|it| access::judge(it, seen)));
    checks.extend(kinds::judge(&seen.unread));

    let has = |component| seen.operator(component).is_some();
    let limits = [
        (
            has(Component::Ramen) && !seen.sites.iter().any(|site| site.is_own),
            "Ramen's operators on the sites. Add --site for each.",
        ),
        (
            has(Component::SiteRecovery),
            "The link's throughput, loss and MTU, and its ports other than the zone's last. Run: kubectl dr check --link --site PRIMARY --site STANDBY",
        ),
        (has(Component::SiteRecovery), "The sites' webhooks."),
        (
            has(Component::Testudo) || has(Component::Ramen),
            "Whether the sites reach the S3 stores. Their state above is the hub's.",
        ),
        (has(Component::Console), "The console's login."),
        (
            true,
            "Whether each workload is protected. Run: kubectl dr check --workload",
        ),
    ];
    Report::new(checks, &limits)
}

fn operators(seen: &Observed, chosen: &[Component]) -> Vec<Finding> {
    let (place, deployments) = (&seen.place, all(&seen.deployments));
    let check = place.check("workload");
    if let Some(cause) = seen.deployments.unknown() {
        return vec![check.unread("the Deployments", cause)];
    }
    let mut findings = Vec::from_iter(
        deployments
            .iter()
            .map(|it| workload(place, it, all(&seen.pods))),
    );
    let is_expected = |component: &Component| {
        let mut own = observe::SETTINGS.iter().filter(|it| it.0 == *component);
        chosen.contains(component) || own.any(|it| !seen.of_kind(it.1).is_empty())
    };
    for component in Component::ALL.into_iter().filter(is_expected) {
        if seen.operator(component).is_none() {
            let name = component.name();
            let fix = format!(
                "Run: {}",
                place.command(&format!("install {name} --registry REGISTRY"))
            );
            findings.push(check.failed(format!("{name} is not installed"), fix));
        }
    }
    if findings.is_empty() {
        let fix = format!(
            "Select the hub with --context, or prepare an installation. Run: {}",
            place.command("check --pre")
        );
        findings.push(check.failed("no engine is installed on this cluster", fix));
    }
    findings
}

fn workload(place: &Place, object: &Value, pods: &[Value]) -> Finding {
    let (check, rollout) = (place.check("workload"), Rollout::of(object));
    let kind = object["kind"].as_str().unwrap_or("Deployment");
    let images = Vec::from_iter(images(object)).join(", ");
    let state = format!("{kind} {}: {rollout}, {images}", path(object));
    let version = label(object, VERSION_LABEL);
    let describe = place.describe(&kind.to_lowercase(), object);
    if !rollout.is_complete() {
        match obstacle(object, pods) {
            Some(why) => check.failed(
                format!("{state}; {why}"),
                place.run(&format!("-n {} describe pods", namespace(object))),
            ),
            None => check.failed(state, describe),
        }
    } else if rollout.wanted == 0 {
        check.failed(state, format!("Scale it up, or give it a node. {describe}"))
    } else if version != VERSION {
        check.warning(
            format!("{state}; its version is {version}, and this program's is {VERSION}"),
            "Upgrade the older one: docs/install/upgrade.md",
        )
    } else {
        check.passed(state)
    }
}

fn webhook(place: &Place, webhook: &Webhook) -> Option<Finding> {
    let (check, home) = (place.check("webhook"), &webhook.namespace);
    let what = format!("the webhook in {home}");
    Some(match &webhook.failure {
        Seen::Present(None) => check.passed(format!("the API server reaches {what}")),
        Seen::Present(Some(why)) => check.failed(
            format!("the API server cannot call {what}: {why}"),
            format!(
                "Check that its pod is ready, and that the API server may reach port 9443. {}",
                place.run(&format!("-n {home} get pods,endpointslices"))
            ),
        ),
        Seen::Unknown(cause) => check.unread(&format!("a dry run through {what}"), cause),
        // A zone can be installed without webhooks, and reports if it cannot install them.
        Seen::Absent if webhook.component == Component::SiteRecovery => return None,
        Seen::Absent => check.failed(
            format!("{what} is not configured"),
            format!("Run: {}", place.command("install plans")),
        ),
    })
}

#[cfg(test)]
mod tests;
