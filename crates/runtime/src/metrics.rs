//! What a process tells Prometheus. The figures are read from the objects when somebody asks, so that they
//! are as true as those are, and a process that just began knows them as well as the one before it.

use std::fmt::{self, Debug};
use std::sync::Arc;

use bytes::Bytes;
use farshore_common::meta;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use jiff::Timestamp;
use kube::api::ObjectMeta;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::{MetricType, TypedMetric};
pub use prometheus_client::metrics::{counter::Counter, histogram::Histogram};
use prometheus_client::registry::Registry;

use crate::listening::{text, whole};
use crate::reconcile::ReconcileError;

/// Where they are.
const PATH: &str = "/metrics";
/// Media type of the OpenMetrics text format.
const CONTENT: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Names and values of the labels of one sample.
pub type Labels = Vec<(&'static str, String)>;

/// The labels of one sample.
pub fn labels<const N: usize>(pairs: [(&'static str, &str); N]) -> Labels {
    pairs.map(|(name, value)| (name, value.to_owned())).into()
}

/// What fails over as a unit: a ProtectionGroup, a DisasterInstance or a DRPlacementControl.
pub struct Application<'a> {
    /// Of that object.
    pub metadata: &'a ObjectMeta,
    /// Whether it is replicated, and nothing is known that a failover would miss.
    pub is_protected: bool,
    /// Seconds of data that a disaster would cost now, if that is known.
    pub rpo_seconds: Option<i64>,
    /// When its last test failover passed.
    pub last_verified: Option<Timestamp>,
}

/// The figures of one answer, in the order in which they were added.
#[derive(Default)]
pub struct Figures(Vec<Figure>);

struct Figure {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    samples: Vec<(Labels, Sample)>,
}

type Sample = Box<dyn EncodeMetric + Send + Sync>;

impl Figures {
    /// A metric with its samples. The name of a counter is told with `_total` behind it.
    pub fn add<M: EncodeMetric + TypedMetric + Send + Sync + 'static>(
        &mut self,
        name: &'static str,
        help: &'static str,
        samples: impl IntoIterator<Item = (Labels, M)>,
    ) {
        let boxed = |(labels, metric)| (labels, Box::new(metric) as Sample);
        let samples = samples.into_iter().map(boxed).collect();
        self.0.push(Figure {
            name,
            help,
            kind: M::TYPE,
            samples,
        });
    }

    /// A value that rises and falls.
    pub fn gauge(
        &mut self,
        name: &'static str,
        help: &'static str,
        samples: impl IntoIterator<Item = (Labels, i64)>,
    ) {
        let constant = |(labels, value)| (labels, ConstGauge::new(value));
        self.add(name, help, samples.into_iter().map(constant));
    }

    /// The version of the process.
    pub fn build_info(&mut self, process: &str) {
        let build = labels([("process", process), ("version", env!("CARGO_PKG_VERSION"))]);
        self.gauge("farshore_build_info", "Always 1", [(build, 1)]);
    }

    /// The metrics that have the same names for all engines.
    pub fn applications(&mut self, engine: &str, applications: &[Application]) {
        let mut gauge = |name, help, value: fn(&Application) -> Option<i64>| {
            let samples = applications.iter().filter_map(|application| {
                let (namespace, name) = meta::namespace_and_name(application.metadata);
                let of = [("engine", engine), ("namespace", namespace), ("name", name)];
                Some((labels(of), value(application)?))
            });
            self.gauge(name, help, samples);
        };
        gauge(
            "farshore_application_protected",
            "1 if the application is replicated and nothing is known that a failover would miss",
            |application| Some(application.is_protected.into()),
        );
        gauge(
            "farshore_application_rpo_seconds",
            "Seconds of data that a disaster would cost now; absent while that is unknown",
            |application| application.rpo_seconds,
        );
        gauge(
            "farshore_application_last_verified_timestamp_seconds",
            "When the last test failover passed; 0 if none is on record",
            |application| Some(application.last_verified.map_or(0, Timestamp::as_second)),
        );
    }

    /// The OpenMetrics text.
    pub fn text(self) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(self));
        let mut text = String::new();
        encode(&mut text, &registry).expect("a String takes everything");
        text
    }
}

impl Debug for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.0.iter().map(|m| m.name))
            .finish()
    }
}

impl Collector for Figures {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        for figure in &self.0 {
            let Figure {
                name, help, kind, ..
            } = figure;
            let mut encoder = encoder.encode_descriptor(name, help, None, *kind)?;
            for (labels, metric) in &figure.samples {
                metric.encode(encoder.encode_family(labels)?)?;
            }
        }
        Ok(())
    }
}

type Look = dyn Fn() -> BoxFuture<'static, Result<Figures, ReconcileError>> + Send + Sync;

/// The metrics of a process: a look at the world for each question.
#[derive(Clone)]
pub struct Metrics(Arc<Look>);

/// No figures.
impl Default for Metrics {
    fn default() -> Self {
        Self::new(|| async { Ok(Figures::default()) })
    }
}

impl Metrics {
    /// What this look finds.
    pub fn new<F>(look: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Figures, ReconcileError>> + Send + 'static,
    {
        Self(Arc::new(move || look().boxed()))
    }

    /// With more figures after these.
    pub(crate) fn and(self, add: impl Fn(&mut Figures) + Clone + Send + Sync + 'static) -> Self {
        Self::new(move || {
            let (figures, add) = ((self.0)(), add.clone());
            async move {
                let mut figures = figures.await?;
                add(&mut figures);
                Ok(figures)
            }
        })
    }

    /// Answers one request. Figures that could not be read are not told: Prometheus sees that the question
    /// failed, and nobody takes an old figure for a new one.
    pub async fn answer<B>(&self, request: Request<B>) -> Response<Full<Bytes>> {
        if request.uri().path() != PATH {
            return text(StatusCode::NOT_FOUND, "the metrics are at /metrics");
        }
        if request.method() != Method::GET {
            return text(StatusCode::METHOD_NOT_ALLOWED, "ask with GET");
        }
        match (self.0)().await {
            Ok(figures) => whole(StatusCode::OK, CONTENT, figures.text().into()),
            Err(error) => {
                tracing::warn!(%error, "the metrics could not be read");
                text(StatusCode::SERVICE_UNAVAILABLE, &error.to_string())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    async fn answer(metrics: Metrics) -> (StatusCode, String) {
        let request = Request::get(PATH).body(()).unwrap();
        let response = metrics.answer(request).await;
        let code = response.status();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (code, String::from_utf8(body.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn figures_are_told_in_the_text_format() {
        let metrics = Metrics::new(|| async {
            let mut figures = Figures::default();
            figures.gauge("left", "What is left", [(labels([("of", "a \"b\"")]), -3)]);
            figures.add(
                "done",
                "What was done",
                [(labels([]), Counter::<u64>::default())],
            );
            figures.gauge("unknown", "What nobody knows", []);
            Ok(figures)
        });
        let (code, text) = answer(metrics).await;
        assert_eq!(code, StatusCode::OK);
        let samples: Vec<&str> = text.lines().filter(|l| !l.starts_with('#')).collect();
        assert_eq!(samples, [r#"left{of="a \"b\""} -3"#, "done_total 0"]);
        assert!(text.contains("# TYPE unknown gauge"), "{text}");
    }

    #[tokio::test]
    async fn what_could_not_be_read_is_not_told() {
        let metrics =
            Metrics::new(|| async { Err(ReconcileError::new("listing Nodes: no answer")) });
        let (code, text) = answer(metrics).await;
        assert_eq!(code, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(text, "listing Nodes: no answer");
    }
}
