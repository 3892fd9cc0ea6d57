//! Why an object is unhealthy: the chains of causes from it down to their root causes.
//!
//! Every kind says what is wrong with it ([`symptom`]), and the reason of that says which others it comes from
//! (`part`). The last one of a chain is what a person has to mend.

mod objects;
mod part;
pub mod symptom;

#[cfg(test)]
mod tests;

use std::fmt;

use farshore_common::words::moment;
use jiff::Timestamp;
pub use objects::{ClusterObjects, ZoneObjects, unreachable_since};
use part::Part;
use serde::Serialize;

/// What can be asked about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    ProtectionZone,
    ProtectionGroup,
    ProtectionRequest,
    FailoverRequest,
    TestFailover,
    ReplicationGroupStatus,
    /// The ProtectionRequest of this VM.
    VirtualMachine,
    /// One side of a pair on a workload cluster; of two with a name, the one that is not well.
    DRBDResource,
    /// The ProtectionRequest that this reports for.
    DRBDVolume,
    /// A node of a workload cluster that holds a side of a pair.
    Node,
}

/// One object that is not well.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Link {
    /// Kind, name and cluster: `Node west-1 (cluster west)`.
    pub object: String,
    /// What is wrong with it, as it says itself.
    pub trouble: String,
    /// Since when, where known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The command that shows it.
    pub look: String,
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.object)?;
        if let Some(since) = self.since {
            write!(f, ", since {}", moment(since))?;
        }
        write!(f, ": {}", farshore_common::text::line(&self.trouble))
    }
}

/// From the object that was asked about to a cause, which is the last one. Never empty.
pub type Chain = Vec<Link>;

/// What was found about an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Explanation {
    /// There is no such object.
    NotFound,
    /// Nothing was found to be wrong with it.
    Healthy,
    /// Why it is not: one chain for each cause, those that explain most of it first.
    Unhealthy(Vec<Chain>),
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let chains = match self {
            Self::NotFound => return f.write_str("there is no such object"),
            Self::Healthy => return f.write_str("no problem found"),
            Self::Unhealthy(chains) => chains,
        };
        for (n, chain) in chains.iter().enumerate() {
            if n > 0 {
                f.write_str("\n\n")?;
            }
            // What is to be mended stands first, and what suffers by it below.
            let Some((cause, suffers)) = chain.split_last() else {
                continue;
            };
            write!(f, "{cause}\nRun: {}", cause.look)?;
            for (depth, link) in suffers.iter().rev().enumerate() {
                write!(f, "\n{}{link}", "  ".repeat(depth + 1))?;
            }
        }
        Ok(())
    }
}

/// Explains an object of the zone's namespace on the hub.
pub fn explain(world: &ZoneObjects, kind: ObjectKind, name: &str) -> Explanation {
    let Some(part) = world.find(kind, name) else {
        return Explanation::NotFound;
    };
    let twice = part.running_twice(world);
    let from = match part.trouble(world) {
        Some(_) => vec![part],
        None => part.may_hide(world),
    };
    let mut found = Vec::new();
    for part in &from {
        descend(world, part, None, &mut Vec::new(), &mut found);
    }
    found.extend(twice.iter().map(|link| vec![link.clone()]));
    if let Some(since) = world.manager_down_since {
        found.insert(0, vec![manager_down(world, since)]);
    }
    if found.is_empty() {
        return Explanation::Healthy;
    }
    let mut causes: Vec<(usize, Chain)> = Vec::new();
    for chain in found {
        let root = |chain: &Chain| chain.last().map(|l| l.object.clone());
        match causes.iter_mut().find(|(_, c)| root(c) == root(&chain)) {
            Some((times, _)) => *times += 1,
            None => causes.push((1, chain)),
        }
    }
    causes.sort_by_key(|(times, chain)| {
        let is_twice = chain.last().is_some_and(|root| twice.contains(root));
        std::cmp::Reverse((is_twice, *times))
    });
    Explanation::Unhealthy(causes.into_iter().map(|(_, chain)| chain).collect())
}

/// The root cause of everything while the manager is down.
fn manager_down(world: &ZoneObjects, since: Timestamp) -> Link {
    let zone = world.zones.first().map(|z| &z.metadata);
    let namespace = zone
        .and_then(|m| m.namespace.as_deref())
        .unwrap_or_default();
    Link {
        object: format!("Deployment {namespace}/manager-control-plane"),
        trouble: "The zone manager is down. Failover is unavailable and all statuses are stale."
            .into(),
        since: Some(since),
        look: format!("kubectl -n {namespace} get pods -o wide"),
    }
}

/// Follows what is not well. What began after `until` explains nothing of something that had ended by then.
fn descend(
    world: &ZoneObjects,
    part: &Part,
    until: Option<Timestamp>,
    path: &mut Chain,
    found: &mut Vec<Chain>,
) {
    let Some(trouble) = part.trouble(world) else {
        return;
    };
    // What began nobody knows when may have begun since.
    if until.is_some_and(|end| trouble.since.is_none_or(|since| since > end)) {
        return;
    }
    let below = part.depends_on(world, &trouble.reason);
    let link = part.link(world, trouble);
    if path.iter().any(|l| l.object == link.object) {
        return;
    }
    path.push(link);
    let before = found.len();
    let until = part.ended().or(until);
    for part in &below {
        descend(world, part, until, path, found);
    }
    if found.len() == before {
        found.push(path.clone());
    }
    path.pop();
}
