//! A primary whose node is lost is a cause for a failover, unless it restarts on its own site in time.

use std::collections::BTreeMap;

use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::protection_group::CurrentState;
use jiff::{SignedDuration, Timestamp};

use super::observed::{Observed, Pair};
use crate::placement;

/// The lost nodes of a group's VMs.
#[derive(Clone, Debug, Default)]
pub(super) struct LostNodes(BTreeMap<VmRef, Loss>);

#[derive(Clone, Debug)]
struct Loss {
    node: String,
    since: Timestamp,
    /// Whether the last round has read the node. One that has not makes no failover due, and does not restart the wait.
    is_read: bool,
}

/// Whether the primary's node is known to be deleted or not Ready.
pub(super) fn has_lost_node(pair: &Pair) -> bool {
    let node = pair.primary.node();
    node.is_some_and(|(_, node)| node.is_none_or(|it| !placement::Node::of(it).ready))
}

impl LostNodes {
    pub fn look(&mut self, seen: &Observed, pairs: &[Pair], now: Timestamp) {
        let mut before = std::mem::take(&mut self.0);
        for pair in pairs {
            let Some((name, _)) = pair.primary.node() else {
                if let Some(mut loss) = before.remove(&pair.vm) {
                    loss.is_read = false;
                    self.0.insert(pair.vm.clone(), loss);
                }
                continue;
            };
            if has_lost_node(pair) && !is_off(seen, &pair.vm) {
                let known = before.remove(&pair.vm).filter(|it| it.node == name);
                let loss = Loss {
                    node: name.into(),
                    since: known.map_or(now, |it| it.since),
                    is_read: true,
                };
                self.0.insert(pair.vm.clone(), loss);
            }
        }
    }

    /// A VM's lost node, and when that makes a failover of the group due.
    pub fn of(&self, seen: &Observed, vm: &VmRef) -> Option<(&str, Timestamp)> {
        let settings = seen.group.as_ref()?.spec.node_failover.as_ref();
        let settings = settings.filter(|it| it.enabled);
        let wait = SignedDuration::from_secs(settings.map_or(0, |it| it.wait_seconds.into()));
        let loss = self.0.get(vm).filter(|it| it.is_read)?;
        Some((loss.node.as_str(), loss.since + wait))
    }
}

/// The node of a VM that is powered off is no reason to restart the others.
pub(super) fn is_off(seen: &Observed, vm: &VmRef) -> bool {
    let status = seen.group.iter().flat_map(|it| &it.status);
    let mut all = status.flat_map(|it| &it.vms);
    all.any(|it| {
        (&it.namespace, &it.name, it.state) == (&vm.namespace, &vm.name, CurrentState::Stopped)
    })
}
