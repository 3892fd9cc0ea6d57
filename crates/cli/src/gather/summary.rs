//! `summary.md`: what is wrong, and the file that shows it.

use std::collections::BTreeMap;

use farshore_api::conditions::request;
use farshore_common::words::count;
use farshore_site_recovery_core::explain::{ObjectKind, Explanation, explain};
use jiff::Timestamp;
use kube::ResourceExt;
use serde_json::Value;

use super::hub::Zone;
use super::{Bundle, items, name, text};

/// Findings that are shown of one topic.
const SHOWN: usize = 25;

/// The sections, in the order in which they are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    Unread,
    SplitBrain,
    Cause,
    Unfinished,
    Unprotected,
    Process,
    Failed,
    Gap,
}

impl Topic {
    fn heading(self) -> &'static str {
        match self {
            Self::Unread => "Clusters that could not be read",
            Self::SplitBrain => "Split brain",
            Self::Cause => "Likely causes",
            Self::Unfinished => "Failovers that have not ended",
            Self::Unprotected => "VMs that are not fully protected",
            Self::Process => "Nodes and processes",
            Self::Failed => "Failovers and tests that failed or were blocked",
            Self::Gap => "Missing from this bundle (all of it is in errors.txt)",
        }
    }
}

/// Notes what is wrong with an object, or with the items of a list, that is kept under this path.
pub fn examine(bundle: &Bundle, path: &str, object: &Value) {
    for object in items(object, "/items").iter().chain([object]) {
        if let Some((topic, what)) = trouble(object, bundle.now()) {
            let what = what.trim_end_matches([':', ' ']);
            bundle.found(
                topic,
                &format!(
                    "[{} {}]({path}) {what}",
                    text(object, "/kind"),
                    name(object)
                ),
            );
        }
    }
}

fn trouble(object: &Value, now: Timestamp) -> Option<(Topic, String)> {
    let status = &object["status"];
    let condition = |kind: &str| {
        items(status, "/conditions")
            .iter()
            .find(|c| c["type"] == kind)
            .unwrap_or(&Value::Null)
    };
    let holds = |kind: &str| condition(kind)["status"] == "True";
    let told = |kind: &str| match condition(kind)["lastTransitionTime"].as_str() {
        Some(since) => format!("since {since}: {}", text(condition(kind), "/message")),
        None => String::new(),
    };
    let state = status["phase"]
        .as_str()
        .or(status["state"].as_str())
        .unwrap_or("not taken up");
    let (made, message) = (
        text(object, "/metadata/creationTimestamp"),
        text(status, "/message"),
    );
    Some(match (text(object, "/kind"), state) {
        ("ProtectionRequest", _) if holds(request::SPLIT_BRAIN) => {
            (Topic::SplitBrain, told(request::SPLIT_BRAIN))
        }
        ("ProtectionRequest", "Protected") => {
            let flaws = [
                request::RUNS_ON_BOTH_CLUSTERS,
                request::UNREPLICATED_VOLUME,
                request::DEPENDENCIES_MISSING,
            ];
            let flaw = flaws.into_iter().find(|flaw| holds(flaw))?;
            (Topic::Unprotected, format!("has {flaw} {}", told(flaw)))
        }
        ("ProtectionRequest", _) => (
            Topic::Unprotected,
            format!("is {state} {}", told(request::PROTECTED)),
        ),
        ("FailoverRequest" | "TestFailover", "Failed" | "Blocked") => {
            (Topic::Failed, format!("of {made} is {state}: {message}"))
        }
        ("FailoverRequest", "Completed") | ("Pod", "Succeeded") => return None,
        ("FailoverRequest", _) => {
            let overdue = text(status, "/deadline")
                .parse()
                .is_ok_and(|end: Timestamp| end < now);
            let stuck = if overdue {
                " and past its deadline"
            } else {
                ""
            };
            (
                Topic::Unfinished,
                format!("of {made} is {state}{stuck}: {message}"),
            )
        }
        ("Node" | "Pod", _) if !holds("Ready") => {
            let waits = text(status, "/containerStatuses/0/state/waiting/reason");
            (
                Topic::Process,
                format!("is not ready {} {waits}", told("Ready")),
            )
        }
        ("Pod", _) => {
            let containers = items(status, "/containerStatuses").iter();
            let restarts = containers
                .filter_map(|c| c["restartCount"].as_u64())
                .max()
                .filter(|n| *n > 0)?;
            (
                Topic::Process,
                format!("had {}", count(restarts as usize, "restart")),
            )
        }
        ("Deployment", _) if status["availableReplicas"].as_u64().unwrap_or(0) == 0 => {
            (Topic::Process, "has no available pod".into())
        }
        _ => return None,
    })
}

/// Notes the causes that `pgctl explain` would name for the objects of a zone.
pub fn causes(bundle: &Bundle, name: &str, zone: &Zone) {
    let Some(world) = &zone.world else {
        return bundle.gap(&format!("zone {name}: no causes were looked for, as not all of its objects on the hub could be read"));
    };
    let asked = (world
        .zones
        .iter()
        .map(|o| (ObjectKind::ProtectionZone, o.name_any())))
    .chain(
        world
            .groups
            .iter()
            .map(|o| (ObjectKind::ProtectionGroup, o.name_any())),
    )
    .chain(
        world
            .replication
            .iter()
            .map(|o| (ObjectKind::ReplicationGroupStatus, o.name_any())),
    )
    .chain(
        world
            .requests
            .iter()
            .map(|o| (ObjectKind::ProtectionRequest, o.name_any())),
    );
    for (kind, object) in asked {
        if let Explanation::Unhealthy(chains) = explain(world, kind, &object) {
            for cause in chains.iter().filter_map(|chain| chain.last()) {
                bundle.found(
                    Topic::Cause,
                    &format!("zone {name}: {cause} (`{}`)", cause.look),
                );
            }
        }
    }
}

pub fn render(bundle: &Bundle, zones: &BTreeMap<String, Zone>, begun: Timestamp) -> String {
    let mut page = format!(
        "# Site Recovery at {begun:.0}\n\nThis bundle covers {}.\n\n",
        count(zones.len(), "zone")
    );
    for (name, zone) in zones {
        page += &format!(
            "- {name}: {}",
            Vec::from_iter(zone.clients.keys().cloned()).join(" and ")
        );
        if let Some(world) = &zone.world {
            page += &format!(
                ", {}, {}",
                count(world.requests.len(), "VM"),
                count(world.groups.len(), "group")
            );
        }
        page.push('\n');
    }
    let findings = bundle.findings();
    if findings.is_empty() {
        page += "\nEverything could be read, and nothing was found to be wrong.\n";
    }
    for (topic, all) in findings {
        page += &format!("\n## {}\n\n", topic.heading());
        page.extend(
            all.iter()
                .take(SHOWN)
                .map(|what| format!("- {}\n", farshore_common::text::markdown(what))),
        );
        if all.len() > SHOWN {
            page += &format!("- and {} more\n", all.len() - SHOWN);
        }
    }
    page
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn split_brain_and_stuck_failovers_are_told_apart_from_what_is_well() {
        let now = "2026-01-01T12:00:00Z".parse().unwrap();
        let of = |kind: &str, status: Value| trouble(&json!({"kind": kind, "status": status}), now);
        let split = |is: &str| json!({"phase": "Degraded", "conditions": [{"type": "SplitBrain", "status": is}]});
        assert_eq!(
            of("ProtectionRequest", split("True")).unwrap().0,
            Topic::SplitBrain
        );
        assert_eq!(
            of("ProtectionRequest", split("False")).unwrap().0,
            Topic::Unprotected
        );
        let failover = |state: &str, hour: u8| {
            of(
                "FailoverRequest",
                json!({"state": state, "deadline": format!("2026-01-01T{hour}:00:00Z")}),
            )
        };
        assert!(
            failover("PromotingTarget", 11)
                .unwrap()
                .1
                .contains("past its deadline")
        );
        assert!(
            !failover("PromotingTarget", 13)
                .unwrap()
                .1
                .contains("past its deadline")
        );
        assert_eq!(failover("Failed", 11).unwrap().0, Topic::Failed);
        assert_eq!(failover("Completed", 11), None);
    }
}
