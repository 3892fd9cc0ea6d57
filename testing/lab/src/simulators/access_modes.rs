//! Who may use a volume at the same time.

use serde_json::Value;

use super::Sim;
use crate::objects::{items, name_of};

/// Whether a claim or a volume has this access mode.
pub fn has(object: &Value, mode: &str) -> bool {
    items(&object["spec"]["accessModes"]).any(|own| own == mode)
}

/// Whether a claim or a volume allows reading alone.
pub fn is_read_only(object: &Value) -> bool {
    let modes = items(&object["spec"]["accessModes"]);
    modes.len() > 0 && modes.into_iter().all(|mode| mode == "ReadOnlyMany")
}

/// The nodes on which others have a volume. A node without power holds nothing.
fn other_nodes(sim: &Sim, volume: &Value, consumer: &str) -> Vec<String> {
    let all = sim.storage.consumers(&sim.cluster, name_of(volume));
    let others = all
        .into_iter()
        .filter(|(node, other)| other != consumer && sim.is_up(node));
    others.map(|(node, _)| node).collect()
}

/// Whether a ReadWriteOncePod volume has another consumer.
pub(super) fn is_taken(sim: &Sim, volume: &Value, consumer: &str) -> bool {
    has(volume, "ReadWriteOncePod") && !other_nodes(sim, volume, consumer).is_empty()
}

/// Why a volume cannot be attached for a consumer on this node now, as the kubelet's event has it.
pub fn conflict(sim: &Sim, volume: &Value, node: &str, consumer: &str) -> Option<String> {
    let name = name_of(volume);
    if is_taken(sim, volume, consumer) {
        return Some(format!(
            "volume {name:?} uses the ReadWriteOncePod access mode and is already in use by another pod"
        ));
    }
    let shared = has(volume, "ReadWriteMany") || has(volume, "ReadOnlyMany");
    let elsewhere = other_nodes(sim, volume, consumer)
        .iter()
        .any(|other| other != node);
    (elsewhere && !shared).then(|| {
        format!("Multi-Attach error for volume {name:?} Volume is already exclusively attached to one node")
    })
}
