//! The zone controller's metrics.

use farshore_runtime::frame::Frame;
use farshore_runtime::metrics::{Figures, Metrics, labels};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::conditions::zone::{
    CLUSTERS_VALIDATED, READY, REPLICATION_CERTIFICATES_READY,
};
use farshore_site_recovery_core::zone::replication_tls;
use kube::ResourceExt;

/// The metrics of all zones.
pub(crate) fn metrics(frame: &Frame) -> Metrics {
    let frame = frame.cached();
    Metrics::new(move || {
        let zones = frame.own("");
        async move {
            let mut figures = Figures::default();
            add(&mut figures, &zones.list("").await?);
            Ok(figures)
        }
    })
}

fn add(figures: &mut Figures, zones: &[ProtectionZone]) {
    let holds = |type_: &str| {
        let sample = |zone: &ProtectionZone| {
            let mut conditions = zone.status.iter().flat_map(|s| &s.conditions);
            let holds = conditions.any(|c| c.type_ == type_ && c.status == "True");
            (labels([("zone", &zone.name_any())]), holds.into())
        };
        zones.iter().map(sample).collect::<Vec<_>>()
    };
    figures.gauge(
        "siterecovery_zone_clusters_validated",
        "Whether both workload clusters of the zone passed their probes",
        holds(CLUSTERS_VALIDATED),
    );
    figures.gauge(
        "siterecovery_zone_ready",
        "Whether everything of the zone is installed and ready",
        holds(READY),
    );
    let certificates = zones.iter().zip(holds(REPLICATION_CERTIFICATES_READY));
    figures.gauge(
        "siterecovery_replication_certificates_ready",
        "Whether the certificates of a zone with TLS are valid, and can be renewed",
        certificates
            .filter(|(zone, _)| replication_tls::was_used(zone))
            .map(|(_, sample)| sample),
    );
    let expiry = zones.iter().flat_map(|zone| {
        let credentials = zone.status.iter().flat_map(|s| &s.credentials);
        credentials.filter_map(|credential| {
            let labels = labels([("zone", &zone.name_any()), ("cluster", &credential.cluster)]);
            Some((labels, credential.not_after.as_ref()?.0.as_second()))
        })
    });
    figures.gauge(
        "siterecovery_credential_expiry_timestamp_seconds",
        "When the credential of a workload cluster expires, as Unix time",
        expiry,
    );
    let ends = zones.iter().flat_map(|zone| {
        let certificates = zone.status.iter().flat_map(|s| &s.webhook_certificates);
        certificates.filter_map(|certificate| {
            // Prometheus takes an empty label for none.
            let cluster = certificate.cluster.as_deref().unwrap_or_default();
            let labels = labels([("zone", &zone.name_any()), ("cluster", cluster)]);
            Some((labels, certificate.not_after.as_ref()?.0.as_second()))
        })
    });
    figures.gauge(
        "siterecovery_webhook_certificate_expiry_timestamp_seconds",
        "When the webhook certificate of a control plane expires, as Unix time",
        ends,
    );
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_zone_with_tls_reports_its_replication_certificates() {
        let zone = |name: &str, type_: &str, status: &str| {
            let condition = json!({"type": type_, "status": status, "reason": "", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
            let zone = json!({"metadata": {"name": name}, "spec": {"clusters": []}, "status": {"conditions": [condition]}});
            serde_json::from_value(zone).unwrap()
        };
        let mut figures = Figures::default();
        let zones = [
            zone("clear", READY, "True"),
            zone("stuck", REPLICATION_CERTIFICATES_READY, "Unknown"),
            zone("valid", REPLICATION_CERTIFICATES_READY, "True"),
        ];
        add(&mut figures, &zones);
        let text = figures.text();
        let name = "siterecovery_replication_certificates_ready";
        let samples = Vec::from_iter(text.lines().filter_map(|line| line.strip_prefix(name)));
        assert_eq!(samples, [r#"{zone="stuck"} 0"#, r#"{zone="valid"} 1"#]);
    }
}
