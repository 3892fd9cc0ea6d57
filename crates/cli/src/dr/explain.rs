//! `kubectl dr explain`: the chain from an object down to the root cause of its problem.

use farshore_site_recovery_core::explain::{Chain, ObjectKind};
use farshore_workloads::board::{Health, Verdict};

use super::context::Context;
use super::inventory::Inventory;
use super::name::Name;
use super::object::{Kind, Object};
use crate::commands::explain::link;
use crate::commands::session::Hub;
use crate::commands::{self, explain};

#[derive(clap::Args)]
pub struct Explain {
    /// A workload, plan or operation; for Site Recovery also pz/, rgs/, drbdr/, dv/ or node/NAME
    #[arg(value_name = "NAME", value_parser = subject)]
    subject: Subject,
}

#[derive(Clone)]
enum Subject {
    Named(Name),
    /// A part of a zone that is no workload.
    Part(commands::object::Object),
}

fn subject(text: &str) -> Result<Subject, String> {
    match (text.parse::<Name>(), text.parse()) {
        (Ok(name), _) if name.kind.is_some() => Ok(Subject::Named(name)),
        (_, Ok(part)) => Ok(Subject::Part(part)),
        (name, Err(_)) => name.map(Subject::Named),
    }
}

impl Explain {
    pub async fn run(self, cx: &Context) -> anyhow::Result<()> {
        let name = match self.subject {
            Subject::Part(part) => {
                let hub = Hub::connect(cx.scope.globals(&cx.hub.access())).await?;
                return explain::run(&hub.session().await?, &part).await;
            }
            Subject::Named(name) => name,
        };
        let inventory = cx.read().await?;
        let object = inventory.find(&name)?;
        let kind = match object.kind {
            Kind::ProtectionGroup => ObjectKind::ProtectionGroup,
            Kind::ProtectionRequest => ObjectKind::ProtectionRequest,
            Kind::FailoverRequest => ObjectKind::FailoverRequest,
            Kind::TestFailover => ObjectKind::TestFailover,
            _ => {
                let causes = causes(&inventory, object, &|words| cx.hub.command(words));
                let findings = explain::findings(&inventory.board, &object.id, Some(&object.pair));
                return explain::print(&cx.hub, causes, &findings, Vec::new());
            }
        };
        let name = object.name.clone();
        let part = commands::object::Object { kind, name };
        explain::run(&cx.zone_of(object).await?, &part).await
    }
}

/// One chain for each root cause, by the hub's objects.
fn causes(inventory: &Inventory, object: &Object, command: &dyn Fn(&str) -> String) -> Vec<Chain> {
    let look = match object.kind {
        Kind::ProtectionGroup => command(&format!("explain {}", object.reference)),
        Kind::RecoveryPlan => command(&format!("readiness {}", object.name)),
        Kind::RecoveryRun => command(&format!("run status {}", object.name)),
        _ => object.describe(),
    };
    let own = link(object.reference.clone(), &object.verdict, look);
    let mut below = shared_causes(inventory, object);
    // What has ended is not explained by what is wrong now.
    let is_open = object.kind.is_operation() && !object.ended;
    let subject = inventory.parent(object).filter(|_| is_open);
    // A group of Site Recovery ends the chain: its own explanation also reads the sites.
    let members = inventory
        .members(object)
        .filter(|member| member.vm.is_none());
    for other in members.chain(subject) {
        below.extend(causes(inventory, other, command));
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
    if chains.is_empty() && object.has_finding() {
        chains.push(vec![own]);
    }
    chains
}

/// Its operator if that is down; else its clusters; else what joins them.
fn shared_causes(inventory: &Inventory, object: &Object) -> Vec<Chain> {
    let (pair_kind, cluster_kind) = match object.kind {
        Kind::DisasterInstance => ("DisasterConfig", "clusters.testudo.softcdata.com"),
        Kind::Drpc => ("DRPolicy", "drclusters"),
        Kind::RecoveryPlan => ("", ""),
        _ => return Vec::new(),
    };
    let cause = |kind: &str, name: &str, verdict: &Verdict, look: String| {
        let is_bad = matches!(verdict.health, Health::Critical | Health::Warning);
        is_bad.then(|| vec![link(format!("{kind} {name}"), verdict, look)])
    };
    let mut chains = Vec::from_iter(inventory.operators(object).filter_map(|it| {
        let look = format!("kubectl -n {} get pods -o wide", it.namespace);
        cause("Operator", &it.name, &it.verdict, look)
    }));
    let pair = inventory.board.pairs.iter().find(|it| it.id == object.pair);
    let Some(pair) = pair.filter(|_| chains.is_empty()) else {
        return chains;
    };
    for site in &pair.sites {
        let look = format!("kubectl describe {cluster_kind} {}", site.name);
        chains.extend(cause("Cluster", &site.name, &site.verdict, look));
    }
    // A link that has its cause from one application explains neither that one nor the others.
    let mut applications = inventory.board.applications.iter();
    let is_borrowed = pair.link.message.is_some()
        && applications.any(|row| row.subject.verdict.message == pair.link.message);
    if chains.is_empty() && !is_borrowed {
        let (kind, name) = (pair_kind.to_lowercase(), &pair.name);
        let look = format!("kubectl describe {kind} {name}");
        chains.extend(cause(pair_kind, name, &pair.link, look));
    }
    chains
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;

    fn chains(manifests: &[serde_json::Value], name: &str) -> Vec<Vec<String>> {
        let inventory = inventory(manifests);
        let object = inventory.find(&name.parse().unwrap()).unwrap();
        let found = causes(&inventory, object, &|words| words.into());
        let objects = |chain: Chain| chain.into_iter().map(|link| link.object).collect();
        found.into_iter().map(objects).collect()
    }

    #[test]
    fn a_protected_instance_that_is_not_recoverable_is_a_cause() {
        let mut shop = instance("shop");
        let left = condition("Recoverable", "False", "StandbyDiffers", "It lacks a PVC.");
        shop["status"]["conditions"] = serde_json::json!([left]);
        let all = [config(), shop, plan("night", "shop")];
        assert_eq!(chains(&all, "shop"), [["di/shop"]]);
        assert_eq!(chains(&all, "night"), [["plan/night", "di/shop"]]);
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
