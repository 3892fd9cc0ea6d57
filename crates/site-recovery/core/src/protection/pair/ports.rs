//! TCP ports of DRBD: one for each replicated volume. A port must be unique on a node. As long as the zone has unused ones,
//! it is unique in the zone too, so that any node can take the volume.

use std::collections::{BTreeMap, BTreeSet};

use farshore_site_recovery_api::zone::PortRange;

use crate::placement::Held;

/// What one cluster has of other VMs' ports, and the node that the new volumes are to fit on.
pub struct OnCluster<'a> {
    /// The ports.
    pub held: Vec<&'a Held>,
    /// The node. Without one, no port is shared.
    pub node: Option<&'a str>,
}

/// Who has a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Use {
    /// So many VMs, all on other nodes.
    Elsewhere(usize),
    /// A VM that has no node yet. Two that are still to be placed could meet.
    Pending,
    /// A VM on one of the nodes.
    Here,
}

/// The lowest ports that are not `used`, if there are enough. Then it does not matter who the [`users`] of the others are.
pub fn unused(
    range: &PortRange,
    used: impl Iterator<Item = i32>,
    wanted: usize,
) -> Option<Vec<i32>> {
    let mut used = Vec::from_iter(used);
    used.sort_unstable();
    let free = (range.start..=range.end).filter(|port| used.binary_search(port).is_err());
    Some(Vec::from_iter(free.take(wanted))).filter(|ports| ports.len() == wanted)
}

/// The ports that are in use. `assigned` has those of all other requests, each with the request's DRBDResource.
pub fn users(assigned: &[(String, i32)], clusters: &[OnCluster]) -> BTreeMap<i32, Use> {
    let mut all = BTreeMap::new();
    let mut note = |port, found: Use| {
        let known = all.entry(port).or_insert(found);
        *known = found.max(*known);
    };
    for cluster in clusters {
        let mut counts = BTreeMap::<i32, usize>::new();
        for held in &cluster.held {
            let count = counts.entry(held.port).or_default();
            *count += 1;
            let found = match (held.node.as_deref(), cluster.node) {
                (None, _) => Use::Pending,
                (Some(its), Some(own)) if its != own => Use::Elsewhere(*count),
                _ => Use::Here,
            };
            note(held.port, found);
        }
        let held = BTreeSet::from_iter(cluster.held.iter().map(|held| (held.port, &held.by)));
        for (_, port) in assigned
            .iter()
            .filter(|(by, port)| !held.contains(&(*port, by)))
        {
            note(*port, Use::Pending);
        }
    }
    all
}

/// Not enough ports are free.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exhausted {
    /// Ports that are free.
    pub free: usize,
    /// Ports that are wanted.
    pub wanted: usize,
    /// Ports that may be free once other VMs have their nodes.
    pub pending: usize,
}

/// The ports with the fewest [`users`], of these the lowest, ascending; all or none.
pub fn allocate(
    range: &PortRange,
    users: &BTreeMap<i32, Use>,
    wanted: usize,
) -> Result<Vec<i32>, Exhausted> {
    let usable = |port| match users.get(&port) {
        None => Some((0, port)),
        Some(Use::Elsewhere(count)) => Some((*count, port)),
        Some(Use::Pending | Use::Here) => None,
    };
    let free = BTreeSet::from_iter((range.start..=range.end).filter_map(usable));
    let mut ports = Vec::from_iter(free.into_iter().take(wanted).map(|(_, port)| port));
    ports.sort_unstable();
    if ports.len() == wanted {
        Ok(ports)
    } else {
        Err(Exhausted {
            free: ports.len(),
            wanted,
            pending: (range.start..=range.end)
                .filter(|port| users.get(port) == Some(&Use::Pending))
                .count(),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn range(start: i32, end: i32) -> PortRange {
        PortRange { start, end }
    }

    fn unshared(ports: &BTreeSet<i32>) -> BTreeMap<i32, Use> {
        ports.iter().map(|port| (*port, Use::Here)).collect()
    }

    #[test]
    fn a_port_is_shared_last_and_only_with_vms_that_are_on_other_nodes_of_both_clusters() {
        let on = |port, node: Option<&str>| Held {
            by: String::new(),
            node: node.map(Into::into),
            port,
        };
        let (own, other) = (Some("own"), Some("other"));
        let east = [7000, 7001, 7002, 7003, 7004, 7004].map(|port| on(port, other));
        // The request that has 7003 has no DRBDResource here yet, only one that is left over has.
        let west = [
            on(7000, other),
            on(7001, own),
            on(7002, None),
            on(7003, other),
            on(7004, other),
            on(7004, Some("third")),
        ];
        let clusters = [&east[..], &west[..]].map(|all| OnCluster {
            held: all.iter().collect(),
            node: own,
        });
        let assigned = [7000, 7001, 7002, 7004].map(|port| (String::new(), port));
        let users = users(
            &[&assigned[..], &[("new".into(), 7003)]].concat(),
            &clusters,
        );
        let take = |wanted| allocate(&range(7000, 7005), &users, wanted);
        assert_eq!(take(1), Ok(vec![7005]));
        assert_eq!(take(2), Ok(vec![7000, 7005]));
        assert_eq!(take(3), Ok(vec![7000, 7004, 7005]));
        assert_eq!(
            take(4),
            Err(Exhausted {
                free: 3,
                wanted: 4,
                pending: 2
            })
        );
    }

    #[test]
    fn port_8000_is_inside_the_range_and_used_last() {
        let all_but_last: BTreeSet<i32> = (7000..8000).collect();
        assert_eq!(
            allocate(&range(7000, 8000), &unshared(&all_but_last), 1),
            Ok(vec![8000])
        );
        assert_eq!(
            allocate(&range(7000, 8000), &unshared(&all_but_last), 2),
            Err(Exhausted {
                free: 1,
                wanted: 2,
                pending: 0
            })
        );
    }

    proptest! {
        #[test]
        fn allocated_ports_are_free_distinct_inside_and_lowest(
            start in 7000..7990_i32, len in 1..11_i32,
            taken in prop::collection::btree_set(6990..8010_i32, 0..30), wanted in 0..8_usize,
        ) {
            let range = range(start, start + len);
            let allocated = allocate(&range, &unshared(&taken), wanted);
            prop_assert_eq!(unused(&range, taken.iter().copied(), wanted), allocated.clone().ok());
            match allocated {
                Ok(ports) => {
                    prop_assert_eq!(ports.len(), wanted);
                    prop_assert!(ports.windows(2).all(|w| w[0] < w[1]));
                    let last = ports.last().copied().unwrap_or(start - 1);
                    for port in start..=last {
                        prop_assert!(taken.contains(&port) != ports.contains(&port));
                    }
                    prop_assert!(ports.iter().all(|p| *p >= range.start && *p <= range.end));
                }
                Err(Exhausted { free, .. }) => {
                    let really = (range.start..=range.end).filter(|p| !taken.contains(p)).count();
                    prop_assert_eq!(free, really);
                    prop_assert!(really < wanted);
                }
            }
        }

        #[test]
        fn allocations_one_after_the_other_never_meet(wants in prop::collection::vec(1..16_usize, 1..90)) {
            let range = PortRange::default();
            let mut taken = BTreeSet::new();
            for wanted in wants {
                if let Ok(ports) = allocate(&range, &unshared(&taken), wanted) {
                    for port in ports {
                        prop_assert!(taken.insert(port));
                    }
                }
            }
        }
    }
}
