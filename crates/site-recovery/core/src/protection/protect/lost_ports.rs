//! A port that a pod or a program takes after a disk has got it. The port also names the DRBD device, so it can change only
//! until either side attaches the disk.

use farshore_common::{Note, meta};
use farshore_site_recovery_api::protection_request::ProtectionPhase;

use super::{staging, validate};
use crate::protection::context::RequestContext;
use crate::protection::pair::{health, node_storage};
use crate::protection::{Decision, Observed, Side};

fn is_staged(seen: &Observed) -> bool {
    let phase = seen.request.status.as_ref().and_then(|s| s.phase);
    phase == Some(ProtectionPhase::CreatingDRBD)
        && seen.request.metadata.deletion_timestamp.is_none()
        && seen.sides.values().all(staging::is_staged)
}

/// Whether a port can still change, so that the decision needs those of the nodes' pods and programs.
pub fn are_checked(seen: &Observed) -> bool {
    let joining = seen
        .request
        .status
        .as_ref()
        .and_then(|s| s.joining.as_ref());
    // An added disk that has passed its checks may wait weeks for a restart.
    let is_checking = |side: &Side| {
        let disk = joining.and_then(|new| node_storage::disk(side, &new.pvc));
        disk.is_some_and(|disk| disk.not_ready.is_some())
    };
    seen.sides.values().all(|side| side.unknown().is_none())
        && (is_staged(seen) || seen.sides.values().any(is_checking))
}

/// Whether something else is known to have this port on the side's node.
pub(crate) fn is_taken(side: &Side, port: i32) -> bool {
    let Some((own, node)) = side.resource.present().zip(health::node(side)) else {
        return false;
    };
    side.held_ports().any(|it| {
        it.port == port && it.node.as_deref() == Some(node) && it.by != meta::path(&own.metadata)
    })
}

/// The first port that a staged pair has lost.
pub fn first(seen: &Observed) -> Option<i32> {
    let mut ports = seen.request.volumes().iter().map(|v| v.port);
    let lost = ports.find(|port| seen.sides.values().any(|side| is_taken(side, *port)));
    lost.filter(|_| is_staged(seen))
}

/// Replaces that port, if another is free. Returns whether it did: nothing may use the new one before it is stored.
pub(crate) fn replace(ctx: &RequestContext, decision: &mut Decision) -> bool {
    let Some(old) = first(ctx.seen) else {
        return false;
    };
    let Ok(new) = validate::added_port(ctx) else {
        return false;
    };
    for volume in decision.status.volumes.iter_mut().filter(|v| v.port == old) {
        volume.port = new;
    }
    let message =
        format!("TCP port {old} is in use on a node of the VM. Its disk gets port {new}.");
    decision.notes.push(Note::normal("PortChanged", message));
    true
}
