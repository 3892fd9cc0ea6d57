//! Distinguishes a broken kubeconfig from a site that may be lost, by the zone controller's probes.

use farshore_common::conditions::{self, CERTIFICATE_INVALID};
use farshore_common::credential::{self, Credential};
use farshore_common::{Cause, CauseKind, meta, words};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::conditions::zone::{
    AUTHENTICATION_FAILED, CLUSTER_UNREACHABLE, INSUFFICIENT_PERMISSIONS, KUBECONFIG_INVALID,
    KUBECONFIG_SECRET_NOT_FOUND,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::Fault;
use crate::remedy;

/// With a cluster's name appended, the type of a condition that is False while that cluster fails a probe, and absent
/// otherwise. Ready has the reason of one cluster only.
pub(super) const CLUSTER_USABLE: &str = "ClusterUsable.";

fn failed_probe<'a>(zone: &'a ProtectionZone, cluster: &str) -> Option<&'a Condition> {
    let all = &zone.status.as_ref()?.conditions;
    conditions::get(all, &format!("{CLUSTER_USABLE}{cluster}"))
}

/// How messages name the zone's credential for a cluster.
pub fn credential(zone: &ProtectionZone, cluster: &str) -> Credential {
    let (namespace, _) = meta::namespace_and_name(&zone.metadata);
    let secret = zone
        .cluster(cluster)
        .map_or("", |it| &it.kubeconfig_secret_ref.name);
    Credential {
        site: cluster.into(),
        stored_in: format!("Secret {namespace}/{secret}"),
        renew: remedy::renew_credential(cluster),
        grant: remedy::grant_access(cluster),
    }
}

/// The failed probe of a cluster that responds, but accepts no request. With a missing permission most still work.
pub fn rejected_login<'a>(zone: &'a ProtectionZone, cluster: &str) -> Option<&'a Condition> {
    let failed = failed_probe(zone, cluster)?;
    [AUTHENTICATION_FAILED, CERTIFICATE_INVALID]
        .contains(&&*failed.reason)
        .then_some(failed)
}

/// Records whether a read failed because of the credential. Whoever records a cluster as unread must record this too.
pub(crate) fn report_rejection(
    all: &mut Vec<Condition>,
    cluster: &str,
    failure: Option<&Cause>,
    generation: Option<i64>,
    now: Timestamp,
) {
    let failure = failure.filter(|why| !remedy::is_about_claim(why));
    let problem = failure.and_then(|why| Some((credential::rejection(why)?, why.to_string())));
    credential::report(
        all,
        &credential::condition_for(cluster),
        problem,
        generation,
        now,
    );
}

/// Why the hub cannot use a cluster, if the cause is its kubeconfig or its credential. Nothing suggests a lost site then.
pub fn kubeconfig_fault(zone: &ProtectionZone, cluster: &str) -> Option<Fault> {
    let failed = failed_probe(zone, cluster)?;
    let rejected = |kind| {
        let cause = Cause::new(kind, &failed.message);
        let command = remedy::for_cluster(cluster, &cause);
        Some(Fault::new(&failed.reason, cause, command))
    };
    match failed.reason.as_str() {
        AUTHENTICATION_FAILED => rejected(CauseKind::Unauthorized),
        INSUFFICIENT_PERMISSIONS => rejected(CauseKind::Forbidden),
        CERTIFICATE_INVALID => Some(invalid_certificate(cluster, &failed.message)),
        KUBECONFIG_INVALID | KUBECONFIG_SECRET_NOT_FOUND => Some(Fault::new(
            &failed.reason,
            Cause::new(CauseKind::Kubeconfig, &failed.message),
            String::from("kubectl dr check"),
        )),
        _ => None,
    }
}

/// Since when a rebuilt hub has run the zone without this cluster, which it has never reached and has no credential for.
pub fn left_out_since(zone: &ProtectionZone, cluster: &str) -> Option<Timestamp> {
    let failed = failed_probe(zone, cluster).filter(|c| c.reason == KUBECONFIG_SECRET_NOT_FOUND)?;
    // A new zone records no cluster's identity before both have passed their probes.
    let probes = zone.status.iter().flat_map(|status| &status.clusters);
    let known = Vec::from_iter(probes.filter(|probe| probe.cluster_uid.is_some()));
    matches!(known[..], [other] if other.name != cluster).then_some(failed.last_transition_time.0)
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
        && kubeconfig_fault(zone, cluster).is_none_or(|it| it.reason == INSUFFICIENT_PERMISSIONS)
}

/// The fault of a cluster whose request failed with this cause.
pub fn unreadable(zone: &ProtectionZone, cluster: &str, why: &Cause) -> Fault {
    // Its Secret is missing because the site is lost, and creating one would not help.
    if why.kind == CauseKind::Kubeconfig && left_out_since(zone, cluster).is_some() {
        let cause = format!("the hub was rebuilt without cluster {cluster}");
        let recover = format!(
            "kubectl dr recover --from {}",
            zone.cluster_names().join(" ")
        );
        return Fault::new(CLUSTER_UNREACHABLE, Cause::new(why.kind, cause), recover)
            .advise("When it is back, copy what you need from it, and then add it");
    }
    let certificate = kubeconfig_fault(zone, cluster).filter(Fault::is_certificate);
    certificate.unwrap_or_else(|| unreachable(cluster, why))
}

/// As [`unreadable`], where the zone is not known.
pub fn unreachable(cluster: &str, why: &Cause) -> Fault {
    let mut cause = Cause::new(why.kind, words::unavailable(cluster, why));
    cause.object.clone_from(&why.object);
    Fault::new(
        CLUSTER_UNREACHABLE,
        cause,
        remedy::for_cluster(cluster, why),
    )
}

/// The fault of a cluster whose TLS handshake fails.
pub(super) fn invalid_certificate(cluster: &str, cause: &str) -> Fault {
    Fault::new(
        CERTIFICATE_INVALID,
        Cause::new(CauseKind::InvalidCertificate, cause),
        remedy::renew_credential(cluster),
    )
    .advise(
        "If the cluster's CA has changed, store the new one as an administrator of that cluster",
    )
}
