//! Whether both clusters have a node for the VM. Checked during validation, before the VM is stopped.

use std::collections::BTreeMap;

use farshore_common::kubevirt::Vmi;
use farshore_site_recovery_api::VmRef;
use serde_json::Value;

use crate::placement::{self, Constraints, Misfit, Node, Topology};
use crate::protection::Site;
use crate::protection::context::{RequestContext, Which};
use crate::protection::pair::{backing, resource};

/// The outcome of the check.
#[derive(Debug, Default)]
pub(crate) struct Eligible {
    /// Where the VM runs once it is protected; none if any eligible node will do.
    pub source_node: Option<String>,
    /// Why each node of `spec.placement` is not used.
    pub ignored_hints: Vec<String>,
    /// For each cluster, a node that placement can choose: the one that the VM must have, or that has the fewest ports in use.
    pub nodes: BTreeMap<String, String>,
}

/// A cluster has no node for the VM.
#[derive(Debug)]
pub(crate) struct Ineligible {
    pub cluster: String,
    /// Names the constraint.
    pub cause: String,
    /// Whether a node can become eligible without a change of configuration.
    pub temporary: bool,
}

/// Checks both sides, for the disks on these claims. `starting` are the other VMs that have passed validation just now.
pub(crate) fn check(
    ctx: &RequestContext,
    vm: &Value,
    claims: &[&str],
    starting: &[VmRef],
) -> Result<Eligible, Ineligible> {
    let hints = ctx.seen.request.spec.placement.clone().unwrap_or_default();
    let instance = ctx.s.vmi.present();
    let running_on = instance.and_then(|i| Vmi(i).node());
    let running_on = running_on.filter(|node| !node.is_empty());
    let mut eligible = Eligible::default();
    for (which, field, hint) in [
        (Which::Source, "sourceNode", hints.source_node),
        (Which::Target, "targetNode", hints.target_node),
    ] {
        let [(cluster, side), _] = ctx.sides_from(which);
        let Some(site) = side.site.present() else {
            continue;
        };
        let (needs, volumes) = (
            resource::vm_constraints(vm, which),
            topologies(ctx, site, which, claims),
        );
        let find = |name: &str| site.nodes.iter().find(|n| n.name == name);
        let conflict = placement::conflicts(&ctx.vm.namespace, &needs, &site.placed, &site.nodes);
        let misfit = |node: &Node| {
            let conflict =
                conflict(node).map(|p| Misfit::AntiAffinity(format!("{}/{}", p.namespace, p.name)));
            let all = node.misfit(&needs, &volumes).into_iter().chain(conflict);
            all.min_by_key(Misfit::is_temporary)
        };
        let ineligible = |cause, temporary| Ineligible {
            cluster: cluster.into(),
            cause,
            temporary,
        };
        // A DRBDResource that is left over from an earlier request keeps its node.
        let left_over = side
            .resource
            .present()
            .filter(|r| r.metadata.deletion_timestamp.is_none());
        if let Some(name) = left_over.and_then(|r| r.spec.node_name.as_deref()) {
            let (cause, temporary) = match find(name).map(misfit) {
                Some(None) => {
                    eligible.nodes.insert(cluster.into(), name.into());
                    continue;
                }
                Some(Some(misfit)) => (misfit.to_string(), misfit.is_temporary()),
                None => ("does not exist".into(), false),
            };
            let cause = format!(
                "DRBDResource {}/{} of an earlier request on cluster {cluster} is bound to node {name}, which {cause}",
                ctx.vm.namespace, ctx.resource
            );
            return Err(ineligible(cause, temporary));
        }
        if let Some(other) =
            unplaced(ctx, site, &needs, starting).filter(|_| which == Which::Target)
        {
            let cause = format!(
                "its required podAntiAffinity cannot be checked until VM {other} has a node on cluster {cluster}"
            );
            return Err(ineligible(cause, true));
        }
        let mut hinted = None;
        if let Some(hint) = hint {
            let cause = match find(&hint).map(misfit) {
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
        if let Some(hinted) = hinted {
            eligible.nodes.insert(cluster.into(), hinted);
            continue;
        }
        let candidates = current.map_or(&site.nodes[..], std::slice::from_ref);
        let mut in_use = BTreeMap::<&str, usize>::new();
        for placed in site.placed.iter().filter(|_| current.is_none()) {
            *in_use.entry(&placed.node).or_default() += placed.ports.len();
        }
        let fitting = candidates.iter().filter(|node| misfit(node).is_none());
        if let Some(node) = fitting.min_by_key(|node| in_use.get(&*node.name).unwrap_or(&0)) {
            eligible.nodes.insert(cluster.into(), node.name.clone());
            continue;
        }
        let misfits: Option<Vec<(&Node, Misfit)>> = candidates
            .iter()
            .map(|node| Some((node, misfit(node)?)))
            .collect();
        if let Some(misfits) = misfits {
            let temporary = misfits.iter().any(|(_, m)| m.is_temporary());
            let cause = placement::explain(misfits);
            let cause = match current {
                Some(_) => format!("the VM stays on its node on cluster {cluster}, and {cause}"),
                None => format!("cluster {cluster} has no eligible node: {cause}"),
            };
            return Err(ineligible(cause, temporary));
        }
    }
    Ok(eligible)
}

/// A VM that has passed validation, has no node on this cluster yet, and that the anti-affinity may select. Without
/// waiting for it, two requests that are created together would both count on the same node.
fn unplaced<'a>(
    ctx: &RequestContext,
    site: &Site,
    needs: &Constraints,
    starting: &'a [VmRef],
) -> Option<&'a VmRef> {
    let covered = |vm: &&VmRef| {
        let mut terms = needs.anti_affinity.iter();
        terms.any(|term| placement::covers(term, &ctx.vm.namespace, &vm.namespace))
    };
    let placed = |vm: &VmRef| {
        site.placed
            .iter()
            .any(|p| p.namespace == vm.namespace && p.name == vm.name)
    };
    starting.iter().filter(covered).find(|vm| !placed(vm))
}

/// The class counts even for a claim that is bound: DRBD's metadata gets a new claim of that class by default.
fn topologies(ctx: &RequestContext, site: &Site, which: Which, claims: &[&str]) -> Vec<Topology> {
    let metadata = backing::metadata_class(ctx, which);
    let mut all = Vec::from_iter(metadata.and_then(|class| site.classes.get(&class).cloned()));
    for claim in claims {
        let class = ctx
            .s
            .claim(claim)
            .and_then(|claim| backing::class_on(ctx, claim, which));
        all.extend(site.claims.get(*claim).cloned());
        all.extend(class.and_then(|class| site.classes.get(&class).cloned()));
    }
    all
}
