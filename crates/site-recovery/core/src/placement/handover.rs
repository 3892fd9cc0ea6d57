//! Releases the PVCs of a removed disk. A pod's volumes cannot change, so the first anchor pod is recreated, while a
//! handover pod keeps the other disks attached and DRBD stays up.

use farshore_common::conditions::Truth;
use farshore_site_recovery_api::names;

use super::{Anchor, Observed, Step, anchor, handover_pod, resource_name};

/// The next step, if any. `complete` is whether a new pod can have all PVCs. A missing first pod is recreated as always.
pub(super) fn next(seen: &Observed, node: &str, complete: bool) -> Option<Step> {
    let first = seen.anchor.as_ref().filter(|first| first.runs())?;
    // Either pod may be all that attaches a removed disk which DRBD still has.
    if !crate::drbd::has_released_disks(&seen.resource) || seen.is_out_of_service() {
        return None;
    }
    let resource = resource_name(seen);
    let is_due = seen.has_removed_disk(first) && is_possible(seen, node, first);
    let is_ready = is_due && complete && anchor::verdict(seen, node).truth == Truth::True;
    let Some(handover) = &seen.handover else {
        let volumes = Vec::from_iter(seen.covered());
        return is_ready
            .then(|| anchor::new_anchor(seen, handover_pod(&resource), node, &volumes, false));
    };
    let (name, pod) = if !is_due || is_useless(seen, first, handover) {
        (handover_pod(&resource), handover)
    } else if is_ready && handover.runs() {
        (names::anchor_pod(&resource), first)
    } else {
        return None;
    };
    let uid = pod.uid.clone();
    Some(Step::ForceDeleteAnchor { name, uid })
}

/// A new pod would keep a drain from ending, and cannot share a ReadWriteOncePod claim.
fn is_possible(seen: &Observed, node: &str, first: &Anchor) -> bool {
    let is_cordoned = seen.nodes.iter().any(|n| n.name == node && n.cordoned);
    let mut exclusive = seen.all_volumes().flat_map(|v| anchor::exclusive(seen, v));
    !is_cordoned && !seen.options().staged && !exclusive.any(|name| first.has(&name))
}

/// Whether a handover pod will never attach all that DRBD needs of the first.
fn is_useless(seen: &Observed, first: &Anchor, handover: &Anchor) -> bool {
    let resource = resource_name(seen);
    let volumes = seen.resource.spec.volumes.iter();
    let mut needed =
        volumes.flat_map(|v| [v.pvc_name.clone(), names::metadata_pvc(&resource, v.index)]);
    needed.any(|name| first.has(&name) && !handover.has(&name))
        || handover.has_ended()
        || (!handover.runs() && seen.has_removed_disk(handover))
}
