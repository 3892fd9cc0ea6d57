//! `kubectl dr explain`: the chain from an object down to the root cause of its problem.

use farshore_common::problem::split_command;
use farshore_site_recovery_core::explain::{Chain, Explanation, Link, ObjectKind};
use farshore_workloads::board::rows::Engine;
use farshore_workloads::board::{Health, Verdict};
use serde_json::json;

use super::context::Context;
use super::inventory::Inventory;
use super::name::Name;
use super::object::{Kind, Object};
use super::scope::{Scope, Selector};
use crate::cluster::Access;
use crate::pgctl::{self, Command, InZone};

#[derive(clap::Args)]
pub struct Explain {
    /// A workload, plan or operation; for Site Recovery also pz/, rgs/, drbdr/, dv/ or node/NAME
    #[arg(value_name = "NAME", value_parser = subject)]
    subject: Subject,
    #[command(flatten)]
    scope: Scope,
}

#[derive(Clone)]
enum Subject {
    Named(Name),
    /// A part of a zone that is no workload.
    Part(pgctl::object::Object),
}

fn subject(text: &str) -> Result<Subject, String> {
    match (text.parse::<Name>(), text.parse()) {
        (Ok(name), _) if name.kind.is_some() => Ok(Subject::Named(name)),
        (_, Ok(part)) => Ok(Subject::Part(part)),
        (name, Err(_)) => name.map(Subject::Named),
    }
}

impl Explain {
    pub async fn run(self, access: &Access) -> anyhow::Result<()> {
        let explain = |object| Command::InZone(InZone::Explain { object });
        let name = match self.subject {
            Subject::Part(part) => {
                return pgctl::run(self.scope.globals(access), explain(part)).await;
            }
            Subject::Named(name) => name,
        };
        let cx = Context::new(access, &self.scope, &Selector::default()).await?;
        let inventory = cx.read().await?;
        let object = inventory.find(&name)?;
        let kind = match object.kind {
            Kind::ProtectionGroup => ObjectKind::ProtectionGroup,
            Kind::ProtectionRequest => ObjectKind::ProtectionRequest,
            Kind::FailoverRequest => ObjectKind::FailoverRequest,
            Kind::TestFailover => ObjectKind::TestFailover,
            _ => return print(&cx, causes(&inventory, object)),
        };
        let name = object.name.clone();
        cx.delegate(object, explain(pgctl::object::Object { kind, name }))
            .await
    }
}

fn print(cx: &Context, mut causes: Vec<Chain>) -> anyhow::Result<()> {
    for link in causes.iter_mut().flatten() {
        link.look = match link.look.strip_prefix("kubectl dr ") {
            Some(words) => cx.hub.command(words),
            None => cx.hub.in_context(&link.look),
        };
    }
    let found = match causes.is_empty() {
        true => Explanation::Healthy,
        false => Explanation::Unhealthy(causes.clone()),
    };
    let unseen: [&str; 0] = [];
    cx.hub.print(
        &json!({ "causes": causes, "unseen": unseen }),
        &found.to_string(),
    )
}

fn link(object: String, verdict: &Verdict, look: String) -> Link {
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

/// One chain for each root cause, by the hub's objects.
fn causes(inventory: &Inventory, object: &Object) -> Vec<Chain> {
    let look = match object.kind {
        Kind::ProtectionGroup => format!("kubectl dr explain {}", object.reference),
        Kind::RecoveryPlan => format!("kubectl dr readiness {}", object.name),
        Kind::RecoveryRun => format!("kubectl dr run status {}", object.name),
        _ => object.describe(),
    };
    let own = link(object.reference.clone(), &object.verdict, look);
    let mut below = Vec::from_iter(
        shared_causes(inventory, object)
            .into_iter()
            .map(|l| vec![l]),
    );
    // What has ended is not explained by what is wrong now.
    let subject = object
        .parent
        .as_ref()
        .filter(|_| object.kind.is_operation() && !object.ended);
    let subject = subject.and_then(|id| inventory.by_id(id));
    // A group of Site Recovery ends the chain: its own explanation also reads the sites.
    let members = inventory
        .members(object)
        .filter(|member| member.vm.is_none());
    for other in members.chain(subject) {
        below.extend(causes(inventory, other));
    }
    let mut chains: Vec<Chain> = Vec::new();
    for mut chain in below {
        if chains.iter().all(|other| other.last() != chain.last()) {
            let mut own = (!object.is_healthy()).then(|| own.clone());
            // Its message is in the first chain.
            if let Some(again) = own.as_mut().filter(|_| !chains.is_empty()) {
                again.trouble = format!("{}.", object.verdict.state);
            }
            chain.splice(..0, own);
            chains.push(chain);
        }
    }
    if chains.is_empty() && !object.is_healthy() {
        chains.push(vec![own]);
    }
    chains
}

/// Its operator if that is down; else its clusters; else what joins them.
fn shared_causes(inventory: &Inventory, object: &Object) -> Vec<Link> {
    let (engine, cluster_kind) = match object.kind {
        Kind::DisasterInstance => (Engine::Testudo, "clusters.testudo.softcdata.com"),
        Kind::Drpc => (Engine::Ramen, "drclusters"),
        Kind::RecoveryPlan => (Engine::Plans, ""),
        _ => return Vec::new(),
    };
    let board = &inventory.board;
    let is_bad = |verdict: &Verdict| matches!(verdict.health, Health::Critical | Health::Warning);
    let down = inventory.operators(object).filter(|c| is_bad(&c.verdict));
    let mut links = Vec::from_iter(down.map(|operator| {
        let look = format!("kubectl -n {} get pods -o wide", operator.namespace);
        link(
            format!("Operator {}", operator.name),
            &operator.verdict,
            look,
        )
    }));
    let Some(pair) = board.pairs.iter().find(|pair| pair.id == object.pair) else {
        return links;
    };
    if links.is_empty() {
        links.extend(
            pair.sites
                .iter()
                .filter(|site| is_bad(&site.verdict))
                .map(|site| {
                    let look = format!("kubectl describe {cluster_kind} {}", site.name);
                    link(format!("Cluster {}", site.name), &site.verdict, look)
                }),
        );
    }
    if links.is_empty() && is_bad(&pair.link) {
        let kind = if engine == Engine::Ramen {
            "DRPolicy"
        } else {
            "DisasterConfig"
        };
        let look = format!("kubectl describe {} {}", kind.to_lowercase(), pair.name);
        links.push(link(format!("{kind} {}", pair.name), &pair.link, look));
    }
    links
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;

    fn chains(manifests: &[serde_json::Value], name: &str) -> Vec<Vec<String>> {
        let inventory = inventory(manifests);
        let found = causes(&inventory, inventory.find(&name.parse().unwrap()).unwrap());
        let objects = |chain: Chain| chain.into_iter().map(|link| link.object).collect();
        found.into_iter().map(objects).collect()
    }

    #[test]
    fn members_that_share_a_cause_lead_to_it_once() {
        let mut all = [
            config(),
            instance("a"),
            instance("b"),
            disaster_group("store", &["a", "b"]),
        ];
        assert!(chains(&all, "store").is_empty());
        all[0] = config_without("east");
        assert_eq!(
            chains(&all, "store"),
            [["dg/store", "di/a", "Cluster east"]]
        );
    }
}
