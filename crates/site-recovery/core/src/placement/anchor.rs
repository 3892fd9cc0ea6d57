//! The anchor pods that keep the volumes of a DRBDResource attached to its node.

use farshore_common::conditions::Truth;
use farshore_common::words::list;
use farshore_common::{Cause, Note, Problem};
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::names;

use super::{
    Anchor, Decision, NewAnchor, NewCondition, Node, Observed, Step, local, reasons, resource_name,
    vm,
};

/// Deletes an anchor pod that does not attach what it is for, a single volume or all, so that it is made anew.
pub(super) fn replace_if_useless(
    seen: &Observed,
    node: &str,
    (name, of): (&str, Option<&DRBDVolumeSpec>),
    anchor: &Anchor,
    decision: &mut Decision,
) {
    let stale = anchor.owner.as_deref() != seen.resource.metadata.uid.as_deref();
    let elsewhere = anchor.node.as_deref().is_some_and(|n| n != node);
    let ended = ["Failed", "Succeeded"].contains(&anchor.phase.as_str());
    let claims = anchor.claims.as_ref();
    let of_another = of.is_some_and(|v| claims.is_some_and(|c| !c.contains(&v.pvc_name)));
    let label = seen.nodes.iter().find(|n| n.name == node);
    let label = label
        .and_then(Node::hostname)
        .zip(anchor.selects.as_deref());
    let unschedulable = anchor.node.is_none() && label.is_some_and(|(has, wants)| has != wants);
    if anchor.deleting || !(stale || elsewhere || ended || of_another || unschedulable) {
        return;
    }
    let why = if elsewhere {
        "it is on the wrong node".into()
    } else if unschedulable {
        "its nodeSelector does not match the node".into()
    } else if of_another {
        "it belongs to an earlier disk".into()
    } else {
        format!("it is {}", anchor.phase)
    };
    decision.notes.push(Note::warning(
        "AnchorReplaced",
        format!("Recreating anchor pod {name}: {why}."),
    ));
    decision.steps.push(Step::DeleteAnchor {
        name: name.into(),
        uid: anchor.uid.clone(),
    });
}

/// A pod cannot be given further volumes, and DRBD must not lose those that it has: a volume that was added later gets
/// an anchor pod of its own.
pub(super) fn added(seen: &Observed, node: &str, first: &Anchor, decision: &mut Decision) {
    let Some(attached) = &first.claims else {
        return;
    };
    for (volume, claims) in seen.resource.spec.all_volumes().zip(&seen.volumes) {
        let name = names::added_anchor_pod(&resource_name(seen), volume.index);
        match seen.added.get(&volume.index) {
            Some(anchor) => replace_if_useless(seen, node, (&name, Some(volume)), anchor, decision),
            None if attached.contains(&volume.pvc_name) => {}
            None if claims.backing.is_some() && claims.metadata.is_some() => {
                let metadata = names::metadata_pvc(&resource_name(seen), volume.index);
                decision.steps.push(Step::CreateAnchor(NewAnchor {
                    name,
                    node: node.into(),
                    claims: vec![volume.pvc_name.clone(), metadata],
                }));
            }
            None => {}
        }
    }
}

/// The verdict on an anchor pod when all PVCs are well.
pub(super) fn anchored(
    seen: &Observed,
    node: &str,
    name: &str,
    anchor: Option<&Anchor>,
) -> NewCondition {
    let by = match anchor {
        Some(a) if a.phase == "Running" && !a.deleting && a.node.as_deref() == Some(node) => {
            let claims: Vec<&str> = seen
                .resource
                .spec
                .volumes
                .iter()
                .map(|v| v.pvc_name.as_str())
                .collect();
            return NewCondition::new(
                Truth::True,
                reasons::ATTACHED,
                format!(
                    "{} attached to node {node} by anchor pod {name}.",
                    list(&claims)
                ),
            );
        }
        None => "does not exist yet".to_string(),
        Some(a) if a.deleting => "is still being deleted".into(),
        Some(a) => a.message.as_ref().map_or_else(
            || format!("is {}", a.phase),
            |why| format!("is not running ({why})"),
        ),
    };
    let wait = Problem::new(
        format!(
            "The disks of VM {} are not attached to node {node}",
            vm(seen)
        ),
        Cause::of(local(seen, "Pod", name), by),
    );
    NewCondition::new(Truth::False, reasons::ANCHOR_NOT_RUNNING, wait.to_string())
}
