//! Validation of a DRPC, and the labels, annotations and finalizers on the DRPC and its placement.

use farshore_common::Problem;
use farshore_common::converge::Write;
use farshore_common::meta::{self, annotation, label, path};
use farshore_common::object::{self, has_finalizer, is_deleted};
use farshore_common::text::given;
use farshore_ramen_api::meta::{annotations, finalizers, labels};
use serde_json::{Value, json};

use super::{
    Observed, Outcome, Pass, Placement, Site, Step, is_namespace, namespaces, placement, refused,
    routine, volsync,
};
use crate::with_finalizer;

pub(super) fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    if o.placement
        .object()
        .is_some_and(|(_, placement)| is_deleted(placement) && !is_taken(o, placement))
    {
        pass.steps.push(Step::Delete);
        let problem = Problem::new("Deleting the DRPC", "its placement is being deleted");
        return refused("Deleting", problem.advise("The PVCs are kept"));
    }
    if let Some(why) = fault(o) {
        return refused(
            "Error",
            o.invalid("The DRPC is invalid and has no effect", why),
        );
    }
    if !meta::has_finalizer(&o.drpc.metadata, finalizers::DRPC) {
        pass.steps.push(Step::AddFinalizer);
    }
    mark(pass);
    if o.sites.is_empty() {
        let wait = Problem::new("Initialization", "the clusters have not been read yet");
        return routine(true, refused("Initiating", wait));
    }
    Ok(())
}

/// Whether another DRPC schedules this placement.
pub(super) fn is_taken(o: &Observed, placement: &Value) -> bool {
    has_finalizer(placement, finalizers::DRPC)
        && !["", meta::name(&o.drpc.metadata)]
            .contains(&object::annotation(placement, annotations::DRPC_NAME))
}

/// The namespace of another DRPC of the same name whose VRG this is.
pub(super) fn other_owner<'a>(o: &Observed, site: &'a Site) -> Option<&'a str> {
    let of = annotation(&site.vrg()?.metadata, annotations::DRPC_NAMESPACE);
    (!["", meta::namespace(&o.drpc.metadata)].contains(&of)).then_some(of)
}

/// Why no action can run.
pub(super) fn fault(o: &Observed) -> Option<String> {
    if meta::name(&o.drpc.metadata).len() > 63 {
        return Some("metadata.name exceeds the label limit of 63 characters".into());
    }
    placement_fault(o).or_else(|| vrg_fault(o))
}

/// Whether its VRGs can be written, but its application cannot be placed.
pub(super) fn is_only_unplaceable(o: &Observed) -> bool {
    placement_fault(o).is_some() && vrg_fault(o).is_none()
}

fn placement_fault(o: &Observed) -> Option<String> {
    let (spec, namespace) = (&o.drpc.spec, meta::namespace(&o.drpc.metadata));
    let reference = &spec.placement_ref;
    let placement_name = reference.name.as_deref().unwrap_or_default();
    Some(
        if given(&reference.namespace).is_some_and(|other| other != namespace) {
            format!("spec.placementRef.namespace must be the DRPC's namespace, {namespace}")
        } else if matches!(o.placement, Placement::Missing) {
            format!(
                "spec.placementRef names {placement_name:?}, but namespace {namespace} has no such Placement or PlacementRule"
            )
        } else if let Some(why) = o.placement.fault() {
            why
        } else {
            let object = o.placement.object();
            let (_, taken) = object.filter(|(_, placement)| is_taken(o, placement))?;
            format!(
                "placement {placement_name} belongs to DRPC {}",
                object::annotation(taken, annotations::DRPC_NAME)
            )
        },
    )
}

fn vrg_fault(o: &Observed) -> Option<String> {
    let (spec, (namespace, name)) = (&o.drpc.spec, meta::namespace_and_name(&o.drpc.metadata));
    let ops = &o.config.ramen_ops_namespace;
    let asked = annotation(&o.drpc.metadata, annotations::APP_NAMESPACE);
    let is_misplaced = spec.protected_namespaces.is_empty() == (namespace == ops);
    Some(if is_misplaced {
        format!(
            "spec.protectedNamespaces must be set in the ops namespace {ops:?}, and nowhere else"
        )
    } else if let Some(why) = namespaces::left_out(o).filter(|_| {
        o.primary().is_none()
            && !spec
                .protected_namespaces
                .iter()
                .any(|name| is_namespace(name))
    }) {
        why
    } else if o.namespace().is_none() && !asked.is_empty() {
        format!(
            "annotation {} is {asked:?}, which is not a valid namespace name",
            annotations::APP_NAMESPACE
        )
    } else if let Some(site) = o.sites.iter().find(|site| volsync::is_ramendrs(site)) {
        format!(
            "{} has RamenDR's VolSync objects, which cannot be taken over; remove the protection under RamenDR, and protect the application again",
            site.object()
        )
    } else if o.policy.is_none() {
        format!(
            "DRPolicy {:?} in spec.drPolicyRef does not exist",
            spec.dr_policy_ref.name.as_deref().unwrap_or_default()
        )
    } else {
        let (site, other) = o
            .sites
            .iter()
            .find_map(|site| Some((site, other_owner(o, site)?)))?;
        format!(
            "VRG {} on {} belongs to DRPC {other}/{name}",
            path(&site.vrg()?.metadata),
            site.name
        )
    })
}

fn mark(pass: &mut Pass) {
    let (o, meta) = (pass.o, &pass.o.drpc.metadata);
    let (namespace, name) = meta::namespace_and_name(meta);
    let mut marks = json!({});
    // No owner reference: after a restore it would name a UID that is gone, and the DRPC would be collected.
    if let Some((kind, placement)) = o.placement.object()
        && (!has_finalizer(placement, finalizers::DRPC)
            || object::annotation(placement, annotations::DRPC_NAME) != name)
    {
        let patch = json!({"metadata": {
            "annotations": {annotations::DRPC_NAME: name, annotations::DRPC_NAMESPACE: namespace},
            "finalizers": with_finalizer(placement, finalizers::DRPC, true),
        }});
        pass.steps
            .push(Step::Write(Write::patch(kind, placement, patch)));
    }
    if annotation(meta, annotations::APP_NAMESPACE).is_empty() {
        let by_argo = placement::deployed_to(o);
        pass.status.awaits_application_set = by_argo.is_none();
        marks["annotations"][annotations::APP_NAMESPACE] =
            json!(o.namespace().or(by_argo).unwrap_or(namespace));
    }
    if label(meta, labels::BACKUP).is_empty() {
        marks["labels"][labels::BACKUP] = json!("ramen");
    }
    if marks != json!({}) {
        pass.steps.push(Step::PatchMetadata(marks));
    }
}
