//! Deletions of Kubernetes' own objects that would take protection with them: our CRDs and namespaces, on the hub and on
//! the workload clusters, and a zone's credentials. The reconcilers do not rely on these refusals, and [`BREAK_GLASS`] on the object lifts them.

use farshore_common::object::{annotation, name};
use farshore_common::text::shell;
use farshore_common::{Seen, words};
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::{DRBDResource, ProtectionZone, names};
use serde_json::Value;

use super::drbd_resource::BREAK_GLASS;
use super::{Asked, Change, Denial, OwnIdentities, Reviewed, Verdict, known, known_all, namespace};

/// The object, if this is a deletion that has to be judged.
pub fn judged<'a>(asked: &'a Asked<Value>, ours: &OwnIdentities) -> Option<&'a Value> {
    let Change::Delete { old } = &asked.change else {
        return None;
    };
    let passes = asked.passes() || ours.has(&asked.by) || annotation(old, BREAK_GLASS) == "true";
    (!passes).then_some(old)
}

/// A refusal that names the way around it. `object` is what `kubectl annotate` needs to find it.
pub(super) fn refuse(message: String, object: &str) -> Denial {
    Denial::forbidden("", message).help(format!(
        "To delete it anyway, annotate it first. Run: kubectl annotate {object} {BREAK_GLASS}=true"
    ))
}

/// One of our CRDs, with the number of its objects that the asked process looks after.
pub fn definition(crd: &Value, objects: &Seen<usize>) -> Verdict {
    let (crd, kind) = (
        name(crd),
        crd["spec"]["names"]["kind"].as_str().unwrap_or("object"),
    );
    let rules = known(objects, &format!("the objects of {crd}")).and_then(|n| match n {
        None | Some(0) => Ok(()),
        Some(n) => {
            let message = format!(
                "CustomResourceDefinition {crd} is in use by Site Recovery: deleting it would delete every {kind} ({n} here). To uninstall, unprotect the VMs and delete the ProtectionZone first. Run: kubectl get {crd} -A"
            );
            Err(refuse(message, &format!("crd {crd}")))
        }
    });
    super::verdict(rules, Vec::new())
}

/// The zone's namespace on the hub, or the zone controller's, with the number of the zone's ProtectionRequests.
pub fn hub_namespace(deleted: &Value, zone: &str, requests: &Seen<usize>) -> Verdict {
    let (deleted, home) = (name(deleted), names::zone_namespace(zone));
    let what = format!("the ProtectionRequests of namespace {home}");
    let rules = known(requests, &what).and_then(|n| match n {
        None | Some(0) => Ok(()),
        Some(n) => {
            let message = format!(
                "namespace {deleted} is needed by zone {zone}, which still has {}. Unprotect the VMs and delete the ProtectionZone first. Run: kubectl -n {home} get protectionrequests",
                words::count(*n, "ProtectionRequest")
            );
            Err(refuse(message, &format!("namespace {deleted}")))
        }
    });
    super::verdict(rules, Vec::new())
}

/// A kubeconfig Secret in a zone's namespace, with the number of the zone's ProtectionRequests. An uninstallation deletes
/// those first, so it is never refused.
pub fn credential(secret: &Value, zone: &Seen<ProtectionZone>, requests: &Seen<usize>) -> Verdict {
    super::verdict(keep_credential(name(secret), zone, requests), Vec::new())
}

fn keep_credential(
    secret: &str,
    zone: &Seen<ProtectionZone>,
    requests: &Seen<usize>,
) -> Result<(), Denial> {
    let Some(zone) = known(zone, "the ProtectionZone")?.filter(|it| !it.is_leaving()) else {
        return Ok(());
    };
    let mut clusters = zone.spec.clusters.iter();
    let Some(cluster) = clusters.find(|it| it.kubeconfig_secret_ref.name == secret) else {
        return Ok(());
    };
    let (home, zone) = (namespace(&zone.metadata), super::name(&zone.metadata));
    let what = format!("the ProtectionRequests of namespace {home}");
    if known(requests, &what)?.is_none_or(|count| *count == 0) {
        return Ok(());
    }
    let message = format!(
        "Secret {secret} is needed by zone {zone}, whose VMs cannot fail over without it. To uninstall, unprotect the VMs and delete the ProtectionZone first. To replace the token, renew it. Run: {}",
        crate::remedy::renew_credential(&cluster.name)
    );
    Err(refuse(message, &format!("-n {home} secret {secret}")))
}

/// Whether a namespace of a workload cluster may be one of the product's, which concern the VMs of all namespaces.
pub fn may_be_ours(namespace: &str) -> bool {
    namespace == WORKLOAD_NAMESPACE || namespace.starts_with(&names::zone_namespace(""))
}

/// A namespace of a workload cluster, with the DRBDResources in it, or with all if it [`may_be_ours`].
pub fn site_namespace(deleted: &Value, resources: &Seen<Vec<DRBDResource>>) -> Verdict {
    let deleted = name(deleted);
    // Another namespace is its owner's to delete, whatever can be read.
    let all = match known_all(resources, "the DRBDResources of this cluster") {
        Err(unread) if deleted == WORKLOAD_NAMESPACE => {
            return super::verdict(Err(unread), Vec::new());
        }
        all => all.unwrap_or_default(),
    };
    let vm = |r: &DRBDResource| format!("{}/{}", namespace(&r.metadata), r.spec.vm_ref.name);
    let serves = |r: &&DRBDResource| {
        deleted == WORKLOAD_NAMESPACE || deleted == names::zone_namespace(&r.spec.zone)
    };
    // One that is being deleted still needs the processes that hold its finalizers.
    let served = Vec::from_iter(all.iter().filter(serves).map(vm));
    if !served.is_empty() {
        let message = format!(
            "namespace {deleted} is needed by Site Recovery, which protects {} on this cluster. Unprotect the VMs and delete the ProtectionZone on the hub first. Run: kubectl get drbdresources -A",
            words::list(&served)
        );
        let refusal = refuse(message, &format!("namespace {}", shell(deleted)));
        return super::verdict(Err(refusal), Vec::new());
    }
    let inside = all
        .iter()
        .filter(|r| namespace(&r.metadata) == deleted && !r.is_leaving());
    let warning = match inside.count() {
        0 => None,
        n => Some(format!(
            "namespace {deleted} holds the disks of {} on this cluster; they are deleted with it, and cannot fail over",
            words::count(n, "protected VM")
        )),
    };
    super::verdict(Ok(()), warning.into_iter().collect())
}
