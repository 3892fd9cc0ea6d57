//! The VM's namespace on the standby cluster. Its labels decide about the VM's network and pod security.

use farshore_site_recovery_api::meta::labels;

use crate::needs::namespace_labels;
use crate::ownership;
use crate::protection::context::RequestContext;
use crate::protection::copies_all;
use crate::protection::{Namespace, Step};

/// Selects a namespace's primary network. OVN-Kubernetes refuses to add it to a namespace that exists.
const PRIMARY_NETWORK: &str = "k8s.ovn.org/primary-user-defined-network";

/// Parts of the keys of annotations with a cluster's own users, projects, networks and nodes.
const ASSIGNED: [&str; 8] = [
    "openshift.io/sa.scc.",
    "openshift.io/requester",
    "openshift.io/internal-registry",
    "security.openshift.io/",
    "cattle.io/",
    "k8s.ovn.org/",
    "ovn.kubernetes.io/",
    "/node-selector",
];

/// Creates the namespace. One that we created gets the labels that the primary's gains or changes; none is removed.
pub(crate) fn follow(ctx: &RequestContext) -> Option<Step> {
    let mut wanted = namespace_labels(&ctx.s.namespace.present()?.labels);
    let cluster = ctx.target.into();
    if ctx.t.namespace.is_absent() {
        wanted.insert(labels::ZONE.into(), ctx.zone_name.into());
        return Some(Step::CreateNamespace {
            cluster,
            labels: wanted,
        });
    }
    let there = ctx.t.namespace.present().filter(|n| !n.terminating)?;
    wanted.retain(|key, value| key != PRIMARY_NETWORK && there.labels.get(key) != Some(value));
    let ours = there.labels.contains_key(labels::ZONE);
    (ours && !wanted.is_empty()).then_some(Step::LabelNamespace {
        cluster,
        labels: wanted,
    })
}

/// Gives a namespace that we created the annotations that the primary's gains or changes; none is removed.
pub(crate) fn annotate(ctx: &RequestContext) -> Option<Step> {
    let (here, there) = (ctx.s.namespace.present()?, ctx.t.namespace.present()?);
    if !copies_all(&ctx.seen.request)
        || there.terminating
        || !there.labels.contains_key(labels::ZONE)
    {
        return None;
    }
    let mut annotations = here.annotations.clone();
    annotations.retain(|key, value| {
        ownership::is_portable(key)
            && !ASSIGNED.iter().any(|part| key.contains(part))
            && there.annotations.get(key) != Some(value)
    });
    (!annotations.is_empty()).then(|| Step::AnnotateNamespace {
        cluster: ctx.target.into(),
        annotations,
    })
}

/// What the standby's namespace lacks and cannot be given, as a clause.
pub(crate) fn difference(ctx: &RequestContext) -> Option<String> {
    let (here, there) = (ctx.s.namespace.present()?, ctx.t.namespace.present()?);
    let (name, target) = (&ctx.vm.namespace, ctx.target);
    let on_network = |n: &Namespace| n.labels.contains_key(PRIMARY_NETWORK);
    if there.terminating {
        Some(format!("namespace {name} on {target} is being deleted"))
    } else if on_network(here) != on_network(there) {
        let has = if on_network(there) { "has" } else { "lacks" };
        Some(format!(
            "namespace {name} on {target} {has} the label {PRIMARY_NETWORK}, so the VM would be on another network"
        ))
    } else {
        None
    }
}
