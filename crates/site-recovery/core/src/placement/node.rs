//! Chooses the node that holds the disks. Only a move changes the binding.

use std::cmp::Reverse;

use farshore_common::conditions;
use farshore_common::{Cause, Note, Problem};
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::meta::taints;

use super::{
    Decision, HOSTNAME, Load, Misfit, NewCondition, Node, Observed, Step, conflicts, explain,
    hostname, namespace, reasons, vm,
};
use farshore_common::text::shell;

use crate::migrate::resource::Record;
use crate::refs;

/// The node, bound before or now, and the verdict on it.
pub(super) fn bind(seen: &Observed, decision: &mut Decision) -> (Option<String>, NewCondition) {
    if let Some(node) = &seen.resource.spec.node_name {
        return (Some(node.clone()), keep(seen, node, decision));
    }
    match choose(seen) {
        Ok(chosen) => {
            let address = chosen.address.clone().unwrap_or_default();
            let message = said(&chosen.name, &address);
            decision.notes.push(Note::normal(
                "NodeBound",
                format!(
                    "Bound the disks of VM {} to node {}.",
                    vm(seen),
                    chosen.name
                ),
            ));
            decision.steps.push(Step::Bind {
                node: chosen.name.clone(),
                address,
                hostname: chosen
                    .hostname()
                    .filter(|h| *h != chosen.name)
                    .map(Into::into),
            });
            (
                Some(chosen.name.clone()),
                NewCondition::met(reasons::BOUND, message),
            )
        }
        Err(why) => (None, NewCondition::unmet(reasons::NODE_NOT_READY, why)),
    }
}

/// A binding stays whatever happens to its node; its address follows the node's.
fn keep(seen: &Observed, bound: &str, decision: &mut Decision) -> NewCondition {
    let local = seen.resource.spec.local.as_ref();
    let Some(node) = seen.nodes.iter().find(|n| n.name == bound) else {
        let message = Problem::new(
            "The disks have lost their node",
            Cause::of(refs::node(&seen.cluster, bound), "no longer exists"),
        )
        .advise("Bring it back under this name, or replace the node")
        .run(get_nodes(seen));
        return NewCondition::met(reasons::BOUND, message);
    };
    let current = local.map(|l| &l.address);
    // A node may have several addresses in the replication network, and each change reconnects DRBD.
    let kept = current.filter(|a| node.network.is_some() && node.addresses.contains(a));
    let address = kept
        .or(node.address.as_ref())
        .or(current)
        .map(String::as_str);
    let fixed = is_pinned(seen);
    let label = node.hostname();
    let label = label.filter(|label| !fixed && hostname(&seen.resource) != Some(label));
    let moved = |address: &str| local.is_none_or(|l| l.address != address || l.node_name != bound);
    if let Some(address) = address.filter(|a| moved(a) || label.is_some()) {
        decision.steps.push(Step::Bind {
            node: bound.into(),
            address: address.into(),
            hostname: label.map(Into::into),
        });
    }
    let mut message = said(bound, address.unwrap_or("no address yet"));
    if !node.ready {
        message.push_str(" The node is NotReady.");
    }
    NewCondition::met(reasons::BOUND, message)
}

/// Why the bound node would not be chosen now. That it is down or gone is reported by `AgentReady`.
pub(super) fn ineligible(seen: &Observed, bound: &str) -> Option<NewCondition> {
    let node = seen.nodes.iter().find(|n| n.name == bound)?;
    let needs = &seen.resource.spec.node_constraints;
    // A failover or the agent removes these taints.
    let removed = [&taints::QUORUM[..], &[taints::NOT_READY]].concat();
    let mut misfits = node.launcher_misfits(needs, &removed);
    let pinned = hostname(&seen.resource).filter(|_| is_pinned(seen));
    let lost = pinned.filter(|label| node.hostname() != Some(label));
    misfits.extend(lost.map(|label| Misfit::Selector(format!("{HOSTNAME}={label}"))));
    let cannot_start = format!("VM {} cannot start on {}", vm(seen), seen.cluster);
    let (reason, fact, misfit) = match misfits.into_iter().min_by_key(Misfit::is_temporary) {
        Some(misfit) if !misfit.is_temporary() => (reasons::NODE_UNFIT, cannot_start, misfit),
        _ if node.cordoned => (reasons::NODE_CORDONED, cannot_start, Misfit::Cordoned),
        Some(misfit) if node.ready => (reasons::NODE_UNFIT, cannot_start, misfit),
        _ => {
            let misfit = node.address_misfit().filter(|_| node.network.is_some())?;
            let fact = format!("VM {} still replicates over its earlier address", vm(seen));
            (reasons::NO_REPLICATION_ADDRESS, fact, misfit)
        }
    };
    let cause = Cause::of(refs::node(&seen.cluster, bound), misfit);
    Some(NewCondition::unmet(reason, Problem::new(fact, cause)))
}

/// Whether the node's hostname label is in use: the frontend PV holds it for good, and the VM's selector must agree.
fn is_pinned(seen: &Observed) -> bool {
    let status = seen.resource.status.as_ref();
    seen.anchor.as_ref().is_some_and(|a| a.node.is_some())
        || status.is_some_and(|s| conditions::is_true(&s.conditions, condition::FRONTEND_READY))
}

fn said(node: &str, address: &str) -> String {
    format!("Bound to node {node}, replicating over {address}.")
}

/// The hinted node, if it is eligible; else the node where the disks are in use; else the best eligible node: by
/// anti-affinity to other VMs, room, the VM's preference, load, the number of resources bound, and name. Neither
/// anti-affinity nor a lack of room rules a node out,
/// because the VM may already be stopped; validation and a planned failover refuse a conflict.
fn choose(seen: &Observed) -> Result<&Node, String> {
    if let Some(damage) = Record::Constraints.damage(&seen.resource) {
        return Err(wait(seen, damage, None));
    }
    let needs = &seen.resource.spec.node_constraints;
    let is_own = |port: &&i32| seen.resource.spec.all_volumes().any(|v| v.port == **port);
    let shared = (seen.placed.iter()).filter_map(|p| Some((&p.node, p.ports.iter().find(is_own)?)));
    let shared = Vec::from_iter(shared);
    let taken = |node: &Node| {
        let there = shared.iter().find(|(name, _)| **name == node.name);
        there.map(|(_, port)| Misfit::PortTaken(**port))
    };
    let unusable = |node: &Node| node.misfit(needs, &seen.topologies).or_else(|| taken(node));
    let find = |name: &str| seen.nodes.iter().find(|n| n.name == name);
    let conflict = conflicts(namespace(seen), needs, &seen.placed, &seen.nodes);
    if let Some(hinted) = seen
        .resource
        .spec
        .node_hint
        .as_deref()
        .and_then(find)
        .filter(|n| unusable(n).is_none())
        // The source's hint is the node that validation chose.
        .filter(|n| seen.resource.spec.initial_source || conflict(n).is_none())
    {
        return Ok(hinted);
    }
    // The disks are there: no other node will do, so a node that cannot be used is waited for.
    let fixed = seen
        .vm_node
        .as_deref()
        .map(|n| (n, "the VM runs there"))
        .or(seen
            .consumer_node
            .as_deref()
            .map(|n| (n, "a pod uses the VM's disks there")));
    if let Some((name, because)) = fixed {
        let Some(node) = find(name) else {
            return Err(wait(
                seen,
                format!("node {name} ({because}) does not exist"),
                None,
            ));
        };
        return match unusable(node) {
            None => Ok(node),
            Some(why) => Err(wait(
                seen,
                format!("node {name} ({because}) {why}"),
                Some(name),
            )),
        };
    }
    let usable = seen.nodes.iter().filter(|n| unusable(n).is_none());
    let load = Load::new(&seen.placed, &seen.running);
    let best = usable.min_by_key(|n| {
        let fill = load.with(n, needs);
        (
            conflict(n).is_some(),
            fill.is_over,
            Reverse(n.preference(needs)),
            fill.tenths,
            n.bound,
            &n.name,
        )
    });
    best.ok_or_else(|| {
        let misfits = seen.nodes.iter().filter_map(|n| Some((n, unusable(n)?)));
        wait(seen, explain(misfits), None)
    })
}

fn wait(seen: &Observed, cause: String, node: Option<&str>) -> String {
    let fact = format!(
        "The disks of VM {} are not bound to a node on {}",
        vm(seen),
        seen.cluster
    );
    match node {
        Some(node) => Problem::new(
            fact,
            Cause::from(cause).about(refs::node(&seen.cluster, node)),
        )
        .into(),
        None => Problem::new(fact, cause).run(get_nodes(seen)).into(),
    }
}

fn get_nodes(seen: &Observed) -> String {
    format!("kubectl --context {} get nodes", shell(&seen.cluster))
}
