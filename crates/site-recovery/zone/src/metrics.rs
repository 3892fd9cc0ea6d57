//! The zone controller's metrics.

use farshore_runtime::frame::Frame;
use farshore_runtime::metrics::{Figures, Metrics, labels};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::conditions::zone::{CLUSTERS_VALIDATED, READY};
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
