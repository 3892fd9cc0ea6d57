//! The probe results of the clusters, for the zone's status.

use farshore_common::{meta, status_differs};
use farshore_site_recovery_api::conditions::zone as types;
use farshore_site_recovery_api::zone::{
    CredentialStatus, ProtectionZoneStatus, WebhookCertificateStatus, ZoneClusterStatus,
};

use super::super::access::CLUSTER_USABLE;
use super::super::certificate::Certificate;
use super::super::{Claim, Fault, Site, settings};
use super::Writer;
use crate::new_condition::NewCondition;

impl Writer<'_> {
    /// What the clusters are: the status without this cycle's phase and the conditions of the whole zone.
    pub(super) fn facts(&self) -> ProtectionZoneStatus {
        let count = |n: usize| Some(i32::try_from(n).unwrap_or(i32::MAX));
        let mut status = ProtectionZoneStatus {
            observed_generation: self.observed.zone.metadata.generation,
            cluster_names: Some(self.observed.zone.cluster_names().join(",")),
            protected_vms: count(self.observed.protected_vms),
            ports_in_use: count(self.observed.ports),
            clusters: Vec::new(),
            credentials: Vec::new(),
            webhook_certificates: self.certificate_ends(),
            ..self.old.clone()
        };
        // Who a cluster is counts from then on: a kubeconfig that was refused must not decide it. It stands
        // here before the cluster is claimed, so that a removal finds the claim.
        let validated = self.faults().is_empty() || self.observed.lost_from_the_start().is_some();
        for cluster in &self.observed.clusters {
            let before = self.old.clusters.iter().find(|c| c.name == cluster.name);
            let lease_held = self.claim(&cluster.name).map(|c| c == Claim::Held);
            let known = before.and_then(|b| b.cluster_uid.clone());
            let mut entry = match &cluster.probe {
                Ok(facts) => ZoneClusterStatus {
                    name: cluster.name.clone(),
                    reachable: true,
                    server_version: Some(facts.server_version.clone()),
                    kubevirt_version: Some(facts.kubevirt.clone()),
                    cluster_uid: known.or_else(|| cluster.uid.clone().filter(|_| validated)),
                    nodes_ready: Some(facts.nodes_ready),
                    nodes_total: Some(facts.nodes_total),
                    lease_held: lease_held.unwrap_or(false),
                    driver_toolkit_image: settings::chosen_toolkit(self.observed, cluster)
                        .map(Into::into),
                    ..ZoneClusterStatus::default()
                },
                Err(fault) => ZoneClusterStatus {
                    name: cluster.name.clone(),
                    reachable: fault.is_certificate() || !(fault.is_unknown() || unread(fault)),
                    message: Some(fault.cause.to_string()),
                    ..before.cloned().unwrap_or_default()
                },
            };
            let same = before.is_some_and(|before| !status_differs(before, &entry));
            entry.last_probe_time = before
                .filter(|_| same)
                .and_then(|b| b.last_probe_time.clone())
                .or_else(|| Some(meta::time(self.now)));
            status.clusters.push(entry);
            status.credentials.push(CredentialStatus {
                cluster: cluster.name.clone(),
                secret_resource_version: cluster.secret_resource_version.clone(),
                not_after: cluster.not_after.clone(),
            });
        }
        self.report_failed_probes(&mut status);
        status
    }

    fn report_failed_probes(&self, status: &mut ProtectionZoneStatus) {
        let clusters = self.observed.clusters.iter();
        let failed: Vec<_> = clusters
            .filter_map(|c| {
                Some((
                    format!("{CLUSTER_USABLE}{}", c.name),
                    c.probe.as_ref().err()?,
                ))
            })
            .collect();
        status.conditions.retain(|c| {
            !c.type_.starts_with(CLUSTER_USABLE)
                || failed.iter().any(|(type_, _)| *type_ == c.type_)
        });
        for (type_, fault) in failed {
            let found = NewCondition::unmet(&fault.reason, fault.cause.to_string());
            let generation = status.observed_generation;
            found.set(&mut status.conditions, &type_, generation, self.now);
        }
    }

    /// When the webhook certificates end, as far as that was ever seen.
    pub(super) fn certificate_ends(&self) -> Vec<WebhookCertificateStatus> {
        let end = |site: Site| {
            let seen = self.outcomes.certificates.get(&site);
            let cluster = match site {
                Site::Hub => None,
                Site::Cluster(name) => Some(name),
            };
            if let Some(Certificate::Good { until, .. } | Certificate::Renewing { until, .. }) =
                seen
            {
                let not_after = Some(meta::time(*until));
                return Some(WebhookCertificateStatus { cluster, not_after });
            }
            let mut before = self.old.webhook_certificates.iter();
            before.find(|c| c.cluster == cluster).cloned()
        };
        self.sites().into_iter().filter_map(end).collect()
    }
}

/// Whether the cluster was not even asked.
fn unread(fault: &Fault) -> bool {
    [
        types::KUBECONFIG_SECRET_NOT_FOUND,
        types::KUBECONFIG_INVALID,
    ]
    .contains(&fault.reason.as_str())
}
