//! Whether a VM of a point can be restored now. Lists, tests, dry runs, restores and moves between nodes all ask [`check`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use farshore_common::converge::{Decided, Reads};
use farshore_common::kind::PERSISTENT_VOLUME_CLAIM;
use farshore_common::object::{is_deleted, name, phase};
use farshore_common::projection::{Claim, Node};
use farshore_common::scheduling;
use farshore_common::snapshot::SNAPSHOT_CONTENT;
use farshore_common::storage::Content;
use farshore_site_recovery_api::VmRef;

use super::record::{Data, Inventory, Location, NAMESPACE, Source};

/// Why a VM cannot be restored. It is displayed as a clause.
#[derive(Clone, Debug, PartialEq)]
pub enum Obstacle {
    /// The point never had it.
    NotInPoint(VmRef),
    /// With the words for what has lost its data.
    DataGone(String),
    /// With the name of the StorageClass.
    ClassGone(String),
    /// No node that is Ready reaches its storage, which has this node affinity.
    NoNode(VmRef, String),
    /// Its replica is on a node that does not reach the point's storage.
    ReplicaMoved {
        vm: VmRef,
        replica: String,
        point: String,
    },
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotInPoint(vm) => write!(f, "it lacks VM {vm}"),
            Self::DataGone(what) => write!(f, "the snapshot or volume that held {what} is gone"),
            Self::ClassGone(class) => {
                write!(f, "StorageClass {class} no longer exists. Create it again")
            }
            Self::NoNode(vm, affinity) => write!(
                f,
                "no node that is Ready reaches its disks of VM {vm} ({affinity})"
            ),
            Self::ReplicaMoved { vm, replica, point } => write!(
                f,
                "its disks of VM {vm} are on node {point}, and the replica has moved to {replica}. Restore the VM as a copy, or move the replica back"
            ),
        }
    }
}

/// What a site has for clones.
#[derive(Clone, Debug, Default)]
pub struct Site {
    /// Its nodes.
    pub nodes: Vec<Arc<Node>>,
    /// The names of its StorageClasses.
    pub classes: BTreeSet<String>,
}

/// The nodes on which a VM can be restored. `is_intact` is whether the data of all its disks [`exists`]. A restore in place
/// needs the node of the `replica`; whether that node is healthy is the failover's concern.
///
/// # Errors
/// There is none.
pub fn check<'a>(
    site: &'a Site,
    vm: &VmRef,
    is_intact: bool,
    disks: &[&Location],
    replica: Option<&str>,
) -> Result<Vec<&'a Node>, Obstacle> {
    if !is_intact {
        return Err(Obstacle::DataGone(format!("a disk of VM {vm}")));
    }
    if let Some(disk) = disks
        .iter()
        .find(|it| !site.classes.contains(&it.storage_class))
    {
        return Err(Obstacle::ClassGone(disk.storage_class.clone()));
    }
    let limits = Vec::from_iter(
        disks
            .iter()
            .map(|it| &it.affinity)
            .filter(|it| !it.is_empty()),
    );
    let all = site.nodes.iter().map(Arc::as_ref);
    let reaching = Vec::from_iter(all.filter(|node| limits.iter().all(|it| node.matches(it))));
    let ready = Vec::from_iter(reaching.iter().copied().filter(|it| it.is_ready()));
    let Some(first) = ready.first() else {
        let affinity = limits
            .first()
            .map_or("any node".into(), |it| scheduling::describe(it));
        return Err(Obstacle::NoNode(vm.clone(), affinity));
    };
    match replica {
        Some(replica) if !limits.is_empty() && reaching.iter().all(|it| name(*it) != replica) => {
            Err(Obstacle::ReplicaMoved {
                vm: vm.clone(),
                replica: replica.into(),
                point: name(*first).into(),
            })
        }
        _ => Ok(ready),
    }
}

/// Whether a claim of an undo point can be cloned.
pub fn is_usable_claim(claim: &Claim) -> bool {
    phase(claim) == "Bound" && !is_deleted(claim)
}

/// Whether the very snapshot or volume that was recorded can be cloned.
pub fn exists(reads: &Reads, data: &Data) -> Decided<bool> {
    Ok(match &data.source {
        Source::Snapshot(snapshot) => {
            let content = reads.get::<Content>(SNAPSHOT_CONTENT, "", &snapshot.content)?;
            content.is_some_and(|it| it.is_ready() && snapshot.is_in(&it))
        }
        Source::Volume { claim } => {
            let claim = reads.get::<Claim>(PERSISTENT_VOLUME_CLAIM, NAMESPACE, claim)?;
            claim.is_some_and(|it| is_usable_claim(&it) && it.spec.volume_name == data.volume)
        }
    })
}

/// The VMs of a point that cannot be restored in place. `usable` counts the disks that each `namespace/name` has left, if
/// that is known. `replicas` has the nodes of those that are protected.
pub fn obstacles(
    site: &Site,
    point: &Inventory,
    usable: Option<&BTreeMap<String, usize>>,
    replicas: &BTreeMap<VmRef, String>,
) -> BTreeMap<VmRef, Obstacle> {
    let judge = |(vm, disks): (&VmRef, Vec<&Location>)| {
        let is_intact =
            usable.is_none_or(|all| all.get(&vm.to_string()).is_some_and(|n| *n >= disks.len()));
        let obstacle = check(
            site,
            vm,
            is_intact,
            &disks,
            replicas.get(vm).map(String::as_str),
        )
        .err()?;
        Some((vm.clone(), obstacle))
    };
    point.by_vm().into_iter().filter_map(judge).collect()
}

/// For each node, how many points could no longer be restored in place if a VM's replica moved there.
pub fn stranded_by_move<'a>(
    site: &Site,
    points: impl IntoIterator<Item = &'a Inventory>,
    vm: &VmRef,
    replica: Option<&str>,
) -> BTreeMap<String, usize> {
    let mut all = BTreeMap::new();
    for disks in points.into_iter().filter_map(|it| it.by_vm().remove(vm)) {
        let Ok(fit) = check(site, vm, true, &disks, replica) else {
            continue;
        };
        let fit = BTreeSet::from_iter(fit.into_iter().map(name));
        for node in site
            .nodes
            .iter()
            .map(|it| name(it.as_ref()))
            .filter(|it| !fit.contains(it))
        {
            *all.entry(node.into()).or_default() += 1;
        }
    }
    all
}
