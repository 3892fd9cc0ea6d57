//! `explain` in both CLIs: the chains to the root causes, and every other condition that is not healthy.

use std::sync::Arc;

use farshore_common::ObjectRef;
use farshore_common::problem::split_command;
use farshore_common::text::line;
use farshore_site_recovery_api::{
    ProtectionGroup, ProtectionRequest, ProtectionZone, ReplicationGroupStatus,
};
use farshore_site_recovery_core::explain::{
    Chain, Explanation, Link, ObjectKind, ZoneObjects, explain,
};
use farshore_workloads::board::findings::Finding;
use farshore_workloads::board::objects::{id, id_of};
use farshore_workloads::board::{Board, Health, HubObjects, Verdict};
use jiff::Timestamp;
use kube::ResourceExt;
use serde_json::json;

use super::object::Object;
use super::session::{Hub, Session};
use crate::cluster::host;
use crate::zone_state;

pub async fn run(session: &Session, object: &Object) -> anyhow::Result<()> {
    let (hub, namespace) = (&session.cluster.client, &session.namespace);
    let now = host::clock().now();
    let objects = zone_state::read(hub, host::connector(), namespace, now).await?;
    let mut causes = match explain(&objects, object.kind, &object.name) {
        Explanation::NotFound => {
            anyhow::bail!(object.missing(namespace, &names(&objects, object.kind)))
        }
        Explanation::Healthy => Vec::new(),
        Explanation::Unhealthy(chains) => chains,
    };
    let board = board(&objects, now);
    let id = board_id(&objects, namespace, object).unwrap_or_default();
    let vms = board.vms.iter().map(|vm| &vm.subject);
    let subject = board
        .subjects()
        .into_iter()
        .chain(vms)
        .find(|subject| subject.id == id);
    // Some causes are no condition, such as a group on two sites or a VM without a group.
    if let Some(subject) = subject
        && causes.is_empty()
        && subject.verdict.health != Health::Ok
    {
        let own = ObjectRef::new(
            id.split('/').next().unwrap_or_default(),
            namespace,
            &subject.name,
        );
        let reference = super::spelling::short_reference(&id);
        causes.push(vec![link(
            reference,
            &subject.verdict,
            own.describe_command(),
        )]);
    }
    let findings = findings(&board, &id, subject.map(|subject| subject.pair.as_str()));
    print(session, causes, &findings, objects.unseen())
}

fn board(zone: &ZoneObjects, now: Timestamp) -> Board {
    fn add<K: Clone + Send + Sync + 'static>(objects: &mut HubObjects, all: &[K]) {
        for object in all {
            objects.add(Arc::new(object.clone()));
        }
    }
    let mut objects = HubObjects::default();
    add(&mut objects, &zone.zones);
    add(&mut objects, &zone.groups);
    add(&mut objects, &zone.requests);
    add(&mut objects, &zone.replication);
    add(&mut objects, &zone.failovers);
    Board::of(&objects, now)
}

/// None for an operation, and for what is on a site.
fn board_id(zone: &ZoneObjects, namespace: &str, object: &Object) -> Option<String> {
    let name = object.name.as_str();
    Some(match object.kind {
        ObjectKind::ProtectionZone => id::<ProtectionZone>(namespace, name),
        ObjectKind::ProtectionGroup => id::<ProtectionGroup>(namespace, name),
        ObjectKind::ProtectionRequest => id::<ProtectionRequest>(namespace, name),
        ObjectKind::ReplicationGroupStatus => id::<ReplicationGroupStatus>(namespace, name),
        ObjectKind::VirtualMachine => {
            let mut requests = zone.requests.iter();
            id_of(
                requests.find(|request| {
                    request.spec.vm_name == name || request.vm().to_string() == name
                })?,
            )
        }
        _ => return None,
    })
}

/// Those of an object, of its parts, and of its pair of clusters.
pub fn findings<'a>(board: &'a Board, id: &str, pair: Option<&str>) -> Vec<&'a Finding> {
    let concerns = |finding: &&Finding| {
        finding.concerns(id) || pair.is_some_and(|pair| finding.concerns(pair))
    };
    board.findings.iter().filter(concerns).collect()
}

pub fn link(object: String, verdict: &Verdict, look: String) -> Link {
    let message = verdict.message.as_deref().unwrap_or_default();
    // The link has its own command.
    let message = match split_command(message) {
        (text, Some(command)) if command == look => text,
        _ => message,
    };
    let trouble = format!("{}. {}", verdict.state, message.replace('\n', " "));
    Link {
        object,
        trouble: trouble.trim_end().into(),
        since: verdict.since.as_ref().map(|since| since.0),
        look,
    }
}

/// The findings that no chain has. Those of many objects with one type and reason are one link.
fn unmentioned(causes: &[Chain], findings: &[&Finding]) -> Vec<Link> {
    let mut groups: Vec<(&Finding, usize)> = Vec::new();
    for &finding in findings {
        let text = split_command(&finding.message).0.replace('\n', " ");
        let mut links = causes.iter().flatten();
        if links.any(|link| link.trouble.replace('\n', " ").contains(&text)) {
            continue;
        }
        let same = groups.iter_mut().find(|(first, _)| {
            (&first.kind, &first.condition, &first.reason)
                == (&finding.kind, &finding.condition, &finding.reason)
        });
        match same {
            Some((_, others)) => *others += 1,
            None => groups.push((finding, 0)),
        }
    }
    let as_link = |(finding, others): (&Finding, usize)| {
        let (namespace, name) = finding.name.split_once('/').unwrap_or(("", &finding.name));
        let object = ObjectRef::new(&finding.kind, namespace, name);
        let (text, command) = split_command(&finding.message);
        Link {
            object: match others {
                0 => object.to_string(),
                _ => format!("{object} and {others} more"),
            },
            trouble: format!("{}: {}", finding.condition, text.replace('\n', " ")),
            since: Some(finding.since.0),
            look: command.map_or_else(|| object.describe_command(), Into::into),
        }
    };
    groups.into_iter().map(as_link).collect()
}

fn names(objects: &ZoneObjects, kind: ObjectKind) -> Vec<String> {
    fn all(objects: &[impl ResourceExt]) -> Vec<String> {
        objects.iter().map(ResourceExt::name_any).collect()
    }
    let sites = objects.sites.values().filter_map(|site| site.present());
    match kind {
        ObjectKind::ProtectionZone => all(&objects.zones),
        ObjectKind::ProtectionGroup => all(&objects.groups),
        ObjectKind::ProtectionRequest => all(&objects.requests),
        ObjectKind::FailoverRequest => all(&objects.failovers),
        ObjectKind::TestFailover => all(&objects.tests),
        ObjectKind::ReplicationGroupStatus => all(&objects.replication),
        ObjectKind::VirtualMachine => {
            Vec::from_iter(objects.requests.iter().map(|it| it.vm().to_string()))
        }
        ObjectKind::DRBDResource => sites.flat_map(|site| all(&site.resources)).collect(),
        ObjectKind::Node => sites
            .flat_map(|site| &site.resources)
            .filter_map(|it| it.spec.node_name.clone())
            .collect(),
        ObjectKind::DRBDVolume => Vec::new(),
    }
}

/// Prints the chains to the root causes, the other findings, and what could not be read.
pub fn print(
    hub: &Hub,
    mut causes: Vec<Chain>,
    findings: &[&Finding],
    unseen: Vec<String>,
) -> anyhow::Result<()> {
    let mut others = unmentioned(&causes, findings);
    if causes.is_empty() {
        causes.extend(others.drain(..).map(|link| vec![link]));
    }
    for link in causes.iter_mut().flatten() {
        link.look = hub.in_context(&link.look);
    }
    let value = json!({ "causes": causes, "findings": findings, "unseen": unseen });
    let found = if causes.is_empty() {
        Explanation::Healthy
    } else {
        Explanation::Unhealthy(causes)
    };
    let mut parts = vec![found.to_string()];
    if !others.is_empty() {
        let lines = others
            .iter()
            .map(|link| line(&format!("{}: {}", link.object, link.trouble)));
        let lines = Vec::from_iter(lines).join("\n  ");
        parts.push(format!("Other conditions that are not healthy:\n  {lines}"));
    }
    parts.extend(unseen);
    hub.print(&value, &parts.join("\n\n"))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::*;

    #[test]
    fn a_finding_is_shown_once_for_many_vms_and_not_again_beside_its_chain() {
        let finding = |name: &str, condition: &str| Finding {
            id: String::new(),
            about: Vec::new(),
            kind: "ProtectionRequest".into(),
            name: format!("dr-metro/{name}"),
            condition: condition.into(),
            reason: "Any".into(),
            message: format!("{condition} of {name}. Run: fix"),
            since: Time(Timestamp::UNIX_EPOCH),
        };
        let all = [
            finding("a", "Protected"),
            finding("a", "Later"),
            finding("b", "Later"),
        ];
        let verdict = Health::Warning
            .is("Degraded")
            .because(all[0].message.clone());
        let chain = vec![link("vm/a".into(), &verdict, "fix".into())];
        let others = unmentioned(&[chain], &Vec::from_iter(&all));
        let shown = Vec::from_iter(
            others
                .iter()
                .map(|link| [&link.object, &link.trouble, &link.look]),
        );
        assert_eq!(
            shown,
            [[
                "ProtectionRequest dr-metro/a and 1 more",
                "Later: Later of a.",
                "fix"
            ]]
        );
    }
}
