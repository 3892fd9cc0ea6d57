//! Tells a kubeconfig that does not work from a site that may be lost, by what the zone controller found.

use farshore_api::ProtectionZone;
use farshore_api::conditions::zone::{KUBECONFIG_INVALID, KUBECONFIG_SECRET_NOT_FOUND, READY};

use super::Fault;
use crate::conditions::{self, CERTIFICATE_INVALID};
use crate::words;

/// Why the hub cannot use a cluster, if the cause is its kubeconfig or a certificate. Nothing suggests a lost site then.
pub fn kubeconfig_fault(zone: &ProtectionZone, cluster: &str) -> Option<Fault> {
    let status = zone.status.as_ref()?;
    let reason = &conditions::get(&status.conditions, READY)?.reason;
    let probe = status.clusters.iter().find(|c| c.name == cluster)?;
    let name = zone.metadata.name.as_deref().unwrap_or("ZONE");
    // The reason is that of one cluster, and a cluster that was not asked is marked like one that is unreachable.
    let failing = status
        .clusters
        .iter()
        .filter(|c| c.message.is_some())
        .count();
    let command = match reason.as_str() {
        CERTIFICATE_INVALID if probe.reachable => store_ca(name, cluster),
        KUBECONFIG_INVALID | KUBECONFIG_SECRET_NOT_FOUND if failing == 1 => {
            format!("tsrctl zone-credential inspect --zone {name} --cluster {cluster}")
        }
        _ => return None,
    };
    Some(Fault {
        reason: reason.clone(),
        by: probe.message.clone()?,
        command,
    })
}

/// Whether a cluster has a [`kubeconfig_fault`], and no other is unreachable.
pub fn only_kubeconfigs_fail(zone: &ProtectionZone) -> bool {
    let probes = zone.status.iter().flat_map(|status| &status.clusters);
    let mut failing = probes.filter(|probe| probe.message.is_some()).peekable();
    failing.peek().is_some() && failing.all(|probe| kubeconfig_fault(zone, &probe.name).is_some())
}

/// Why nothing is known of a cluster whose request failed with `why`, as a clause, and the next command.
pub fn describe(zone: &ProtectionZone, cluster: &str, why: &str) -> (String, String) {
    let name = zone.metadata.name.as_deref().unwrap_or("ZONE");
    match kubeconfig_fault(zone, cluster).filter(Fault::is_certificate) {
        Some(fault) => (fault.by, fault.command),
        None => (
            words::silent(cluster, why),
            words::look_at_silent(name, cluster, why),
        ),
    }
}

/// The way out of a CA that no longer fits.
pub(super) fn store_ca(zone: &str, cluster: &str) -> String {
    format!(
        "If the cluster's CA has changed, store it as an administrator of that cluster with: tsrctl zone-credential rotate --zone {zone} --cluster {cluster} --source-context {cluster}"
    )
}
