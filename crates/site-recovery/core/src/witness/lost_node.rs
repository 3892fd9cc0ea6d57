//! A primary whose node is lost: restarted on its own site if the group asks for that, and otherwise a cause for a failover.

use std::collections::BTreeMap;

use farshore_common::{Note, meta};
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_api::protection_group::CurrentState;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Node;

use super::Step;
use super::observed::{Observed, Pair};
use crate::placement;

/// With it, a user or a remediation operator vouches that a node is off.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// The lost nodes of a group's VMs.
#[derive(Clone, Debug, Default)]
pub(super) struct LostNodes(BTreeMap<VmRef, Loss>);

#[derive(Clone, Debug)]
struct Loss {
    node: String,
    since: Timestamp,
    /// A move that is refused is not requested again.
    is_move_requested: bool,
}

fn is_out_of_service(node: &Node) -> bool {
    let mut taints = node.spec.iter().flat_map(|it| it.taints.iter().flatten());
    taints.any(|it| it.key == OUT_OF_SERVICE)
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
                continue;
            };
            if has_lost_node(pair) && !is_off(seen, &pair.vm) {
                let known = before.remove(&pair.vm).filter(|it| it.node == name);
                let loss = known.unwrap_or_else(|| Loss {
                    node: name.into(),
                    since: now,
                    is_move_requested: false,
                });
                self.0.insert(pair.vm.clone(), loss);
            }
        }
    }

    /// A VM's lost node, and when that makes a failover of the group due.
    pub fn of(&self, seen: &Observed, vm: &VmRef) -> Option<(&str, Timestamp)> {
        let settings = seen.group.as_ref()?.extension.spec.node_failover.as_ref();
        let wait = SignedDuration::from_secs(settings.map_or(0, |it| it.wait_seconds.into()));
        self.0.get(vm).map(|it| (&*it.node, it.since + wait))
    }

    /// The moves to request now.
    pub fn moves(&self, seen: &Observed, pairs: &[Pair]) -> Vec<Step> {
        let group = seen.group.as_ref();
        if group.is_none_or(|it| it.extension.spec.node_failover.is_none()) {
            return Vec::new();
        }
        let step = |pair: &Pair| {
            let loss = self.0.get(&pair.vm).filter(|it| !it.is_move_requested)?;
            pair.primary.node()?.1.filter(|it| is_out_of_service(it))?;
            pair.annotation(REPLACE_NODE).is_empty().then_some(())?;
            let message = format!(
                "Node {} is out of service. Restarting VM {} on another node of {}.",
                loss.node, pair.vm, pair.primary.cluster
            );
            Some(Step::Move {
                request: meta::name(&pair.request?.metadata).into(),
                vm: pair.vm.clone(),
                annotation: format!("primary/{}", loss.node),
                note: Note::warning("NodeFailover", message),
            })
        };
        pairs.iter().filter_map(step).collect()
    }

    pub fn move_requested(&mut self, vm: &VmRef) {
        if let Some(loss) = self.0.get_mut(vm) {
            loss.is_move_requested = true;
        }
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
