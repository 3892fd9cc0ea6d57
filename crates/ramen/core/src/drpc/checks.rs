//! What must be right before anything is decided, and the marks on the DRPC and its placement.

use farshore_common::object::{self, has_finalizer, is_deleted};
use farshore_ramen_api::meta::{annotations, finalizers, labels};
use serde_json::{Value, json};

use super::{Observed, Outcome, Pass, Placement, Site, Step, placement, refused, wait};
use crate::{Write, annotation, label, path, place, write};

pub(super) fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    if o.placement
        .object()
        .is_some_and(|(_, placement)| is_deleted(placement) && !is_taken(o, placement))
    {
        pass.steps.push(Step::Delete);
        return refused(
            "Deleting",
            wait(
                "The DRPC is deleted",
                "its placement is being deleted",
                "The PVCs stay",
                "",
            ),
        );
    }
    if let Some(why) = fault(o) {
        return refused(
            "Error",
            wait(
                "Nothing is changed",
                why,
                "It goes on when that is corrected",
                o.kubectl("get", "-o yaml"),
            ),
        );
    }
    pass.steps.push(Step::Hold);
    mark(pass);
    if o.sites.is_empty() {
        return refused(
            "Initiating",
            wait(
                "Initialization",
                "the clusters have not been asked yet",
                "That is next",
                "",
            ),
        );
    }
    Ok(())
}

/// Whether another DRPC schedules this placement.
pub(super) fn is_taken(o: &Observed, placement: &Value) -> bool {
    has_finalizer(placement, finalizers::DRPC)
        && !["", place(&o.drpc.metadata).1]
            .contains(&object::annotation(placement, annotations::DRPC_NAME))
}

/// The namespace of another DRPC of the same name whose VRG this is.
pub(super) fn rival<'a>(o: &Observed, site: &'a Site) -> Option<&'a str> {
    let of = annotation(&site.vrg()?.metadata, annotations::DRPC_NAMESPACE);
    (!["", place(&o.drpc.metadata).0].contains(&of)).then_some(of)
}

fn fault(o: &Observed) -> Option<String> {
    let (spec, (namespace, name)) = (&o.drpc.spec, place(&o.drpc.metadata));
    let (reference, ops) = (&spec.placement_ref, &o.config.ramen_ops_namespace);
    let placement_name = reference.name.as_deref().unwrap_or_default();
    Some(if name.len() > 63 {
        "metadata.name has more than 63 characters and fits no label".into()
    } else if reference
        .namespace
        .as_ref()
        .is_some_and(|other| !other.is_empty() && other != namespace)
    {
        format!("spec.placementRef.namespace is not {namespace}, the DRPC's own")
    } else if matches!(o.placement, Placement::Missing) {
        format!(
            "spec.placementRef names {placement_name:?}, and there is no such Placement or PlacementRule in {namespace}"
        )
    } else if let Some(why) = o.placement.fault() {
        why
    } else if let Some((_, taken)) = o
        .placement
        .object()
        .filter(|(_, placement)| is_taken(o, placement))
    {
        format!(
            "placement {placement_name} belongs to DRPC {}",
            object::annotation(taken, annotations::DRPC_NAME)
        )
    } else if spec.protected_namespaces.is_empty() == (namespace == ops) {
        format!(
            "spec.protectedNamespaces must be set in the ops namespace {ops:?}, and nowhere else"
        )
    } else if o.policy.is_none() {
        format!(
            "DRPolicy {:?} of spec.drPolicyRef does not exist",
            spec.dr_policy_ref.name.as_deref().unwrap_or_default()
        )
    } else {
        let (site, other) = o
            .sites
            .iter()
            .find_map(|site| Some((site, rival(o, site)?)))?;
        format!(
            "VRG {} on {} belongs to DRPC {other}/{name}",
            path(&site.vrg()?.metadata),
            site.name
        )
    })
}

fn mark(pass: &mut Pass) {
    let (o, meta) = (pass.o, &pass.o.drpc.metadata);
    let (namespace, name) = place(meta);
    let mut marks = json!({});
    // No owner reference: after a restore it would name a UID that is gone, and the DRPC would be collected.
    if let Some((kind, placement)) = o.placement.object()
        && (!has_finalizer(placement, finalizers::DRPC)
            || object::annotation(placement, annotations::DRPC_NAME) != name)
    {
        let patch = json!({"metadata": {
            "annotations": {annotations::DRPC_NAME: name, annotations::DRPC_NAMESPACE: namespace},
            "finalizers": write::finalizers(placement, finalizers::DRPC, true),
        }});
        pass.steps
            .push(Step::Write(Write::patch(kind, placement, patch)));
    }
    if annotation(meta, annotations::APP_NAMESPACE).is_empty() {
        let by_argo = o
            .placement
            .object()
            .and_then(|(_, placement)| placement::destination(placement, &o.application_sets));
        marks["annotations"][annotations::APP_NAMESPACE] =
            json!(o.namespace().or(by_argo).unwrap_or(namespace));
    }
    if label(meta, labels::BACKUP).is_empty() {
        marks["labels"][labels::BACKUP] = json!("ramen");
    }
    if marks != json!({}) {
        pass.steps.push(Step::Mark(marks));
    }
}
