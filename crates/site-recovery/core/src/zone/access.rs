//! Tells a kubeconfig that does not work from a site that may be lost, by what the zone controller found.

use farshore_common::conditions::{self, CERTIFICATE_INVALID};
use farshore_common::words;
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::conditions::zone::{
    AUTHENTICATION_FAILED, KUBECONFIG_INVALID, KUBECONFIG_SECRET_NOT_FOUND,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::Fault;

/// With a cluster's name appended, the type of a condition that is False while that cluster fails a probe, and absent
/// otherwise. Ready has the reason of one cluster only.
pub(super) const CLUSTER_USABLE: &str = "ClusterUsable.";

fn failed_probe<'a>(zone: &'a ProtectionZone, cluster: &str) -> Option<&'a Condition> {
    let all = &zone.status.as_ref()?.conditions;
    conditions::get(all, &format!("{CLUSTER_USABLE}{cluster}"))
}

/// Why the hub cannot use a cluster, if the cause is its kubeconfig or a certificate. Nothing suggests a lost site then.
pub fn kubeconfig_fault(zone: &ProtectionZone, cluster: &str) -> Option<Fault> {
    let failed = failed_probe(zone, cluster)?;
    let name = zone.metadata.name.as_deref().unwrap_or("ZONE");
    let command = match failed.reason.as_str() {
        CERTIFICATE_INVALID => store_ca(name, cluster),
        KUBECONFIG_INVALID | KUBECONFIG_SECRET_NOT_FOUND => {
            format!("tsrctl zone-credential inspect --zone {name} --cluster {cluster}")
        }
        _ => return None,
    };
    Some(Fault {
        reason: failed.reason.clone(),
        by: failed.message.clone(),
        command,
    })
}

/// Whether a cluster has a [`kubeconfig_fault`], and no other is unreachable.
pub fn only_kubeconfigs_fail(zone: &ProtectionZone) -> bool {
    let probes = || zone.status.iter().flat_map(|status| &status.clusters);
    let at_fault = |cluster: &str| kubeconfig_fault(zone, cluster).is_some();
    probes().any(|probe| at_fault(&probe.name))
        && probes().all(|probe| probe.reachable || at_fault(&probe.name))
}

/// Whether the hub has logged in to a cluster with this resourceVersion of its kubeconfig Secret.
pub fn accepts(zone: &ProtectionZone, cluster: &str, version: &str) -> bool {
    let Some(status) = &zone.status else {
        return false;
    };
    let mut read = status.credentials.iter().filter(|c| c.cluster == cluster);
    read.any(|c| c.secret_resource_version.as_deref() == Some(version))
        && status
            .clusters
            .iter()
            .any(|c| c.name == cluster && c.reachable)
        && kubeconfig_fault(zone, cluster).is_none()
        && failed_probe(zone, cluster).is_none_or(|c| c.reason != AUTHENTICATION_FAILED)
}

/// Why nothing is known of a cluster whose request failed with `why`, as a clause, and the next command.
pub fn describe(
    zone: &ProtectionZone,
    cluster: &str,
    why: &farshore_common::Cause,
) -> (String, String) {
    let name = zone.metadata.name.as_deref().unwrap_or("ZONE");
    match kubeconfig_fault(zone, cluster).filter(Fault::is_certificate) {
        Some(fault) => (fault.by, fault.command),
        None => (
            words::unavailable(cluster, why),
            crate::remedy::for_cluster(name, cluster, why),
        ),
    }
}

/// The way out of a CA that no longer fits.
pub(super) fn store_ca(zone: &str, cluster: &str) -> String {
    format!(
        "If the cluster's CA has changed, store it as an administrator of that cluster with: tsrctl zone-credential rotate --zone {zone} --cluster {cluster} --source-context {cluster}"
    )
}
