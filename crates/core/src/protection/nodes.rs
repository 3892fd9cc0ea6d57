//! Whether both clusters have a node for the VM. Checked during validation, before the VM is stopped.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::resource::{self, Which};
use super::scene::Scene;
use super::{Side, health};
use crate::Seen;
use crate::placement::{self, Constraints, Misfit, Node, Topology};

/// The nodes of a cluster, and where its storage is.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Site {
    /// All nodes.
    pub nodes: Vec<Node>,
    /// The topologies of the VM's claims that have one, by name.
    pub claims: BTreeMap<String, Topology>,
    /// The topologies of the storage classes that have one, by name.
    pub classes: BTreeMap<String, Topology>,
}

/// The outcome of the check.
#[derive(Debug, Default)]
pub(super) struct Eligible {
    /// Where the VM runs once it is protected; none if any eligible node will do.
    pub source_node: Option<String>,
    /// Why each node of `spec.placement` is not used.
    pub ignored_hints: Vec<String>,
}

/// A cluster has no node for the VM.
#[derive(Debug)]
pub(super) struct Ineligible {
    pub cluster: String,
    /// Names the constraint.
    pub cause: String,
    /// Whether a node can become eligible without a change of configuration.
    pub temporary: bool,
}

/// What the VM requires of the node of one side.
pub(super) fn constraints(vm: &Value, which: Which) -> Constraints {
    match which {
        Which::Source => Constraints::of_vm(vm),
        Which::Target => Constraints::of_standby(vm),
    }
}

/// Checks both sides, for the disks on these claims.
pub(super) fn check(scene: &Scene, vm: &Value, claims: &[&str]) -> Result<Eligible, Ineligible> {
    let hints = scene
        .seen
        .request
        .spec
        .placement
        .clone()
        .unwrap_or_default();
    let instance = scene.s.vmi.present();
    let running_on = instance.and_then(|i| i["status"]["nodeName"].as_str());
    let running_on = running_on.filter(|node| !node.is_empty());
    let mut eligible = Eligible::default();
    for (which, cluster, side, field, hint) in [
        (
            Which::Source,
            scene.source,
            scene.s,
            "sourceNode",
            hints.source_node,
        ),
        (
            Which::Target,
            scene.target,
            scene.t,
            "targetNode",
            hints.target_node,
        ),
    ] {
        let Some(site) = unbound_site(side) else {
            continue;
        };
        let (needs, volumes) = (
            constraints(vm, which),
            topologies(scene, site, which, claims),
        );
        let find = |name: &str| site.nodes.iter().find(|n| n.name == name);
        let mut hinted = None;
        if let Some(hint) = hint {
            let cause = match find(&hint).map(|node| node.misfit(&needs, &volumes)) {
                Some(misfit) => misfit.map(|m| m.to_string()),
                None => Some("does not exist".into()),
            };
            match cause {
                Some(cause) => eligible.ignored_hints.push(format!(
                    "spec.placement.{field} is ignored: node {hint} (cluster {cluster}) {cause}"
                )),
                None => hinted = Some(hint),
            }
        }
        let current = running_on.filter(|_| which == Which::Source).and_then(find);
        if which == Which::Source {
            eligible.source_node = hinted.clone().or(current.map(|n| n.name.clone()));
        }
        if hinted.is_some() {
            continue;
        }
        let candidates = current.map_or(&site.nodes[..], std::slice::from_ref);
        let misfits: Option<Vec<(&Node, Misfit)>> = candidates
            .iter()
            .map(|node| Some((node, node.misfit(&needs, &volumes)?)))
            .collect();
        if let Some(misfits) = misfits {
            let temporary = misfits.iter().any(|(_, m)| m.is_temporary());
            let cause = placement::explain(misfits);
            return Err(Ineligible {
                cluster: cluster.into(),
                cause: match current {
                    Some(_) => {
                        format!("the VM stays on its node on cluster {cluster}, and {cause}")
                    }
                    None => format!("cluster {cluster} has no eligible node: {cause}"),
                },
                temporary,
            });
        }
    }
    Ok(eligible)
}

/// A DRBDResource that is left over from an earlier request keeps its node.
fn unbound_site(side: &Side) -> Option<&Site> {
    let site = side.site.as_ref().and_then(Seen::present);
    site.filter(|_| !health::bound(side))
}

/// The class counts even for a claim that is bound: DRBD's metadata gets a new claim of that class.
fn topologies(scene: &Scene, site: &Site, which: Which, claims: &[&str]) -> Vec<Topology> {
    let mut all = Vec::new();
    for claim in claims {
        let class = resource::class_of(scene.s, claim).and_then(|class| match which {
            Which::Source => Some(class),
            Which::Target => resource::mapped_class(scene, &class),
        });
        all.extend(site.claims.get(*claim).cloned());
        all.extend(class.and_then(|class| site.classes.get(&class).cloned()));
    }
    all
}
