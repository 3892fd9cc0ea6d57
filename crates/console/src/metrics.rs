//! The console's metrics. It reconciles nothing, so it counts and times its requests.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use farshore_runtime::metrics::{Counter, Figures, Histogram};
use tokio::time::Instant;

use crate::{Console, NAME};

/// In seconds.
const BUCKETS: [f64; 7] = [0.005, 0.025, 0.1, 0.5, 1.0, 5.0, 15.0];

pub struct Requests {
    all: Counter,
    errors: Counter,
    seconds: Histogram,
}

impl Default for Requests {
    fn default() -> Self {
        Self {
            all: Counter::default(),
            errors: Counter::default(),
            seconds: Histogram::new(BUCKETS),
        }
    }
}

/// A stream of events counts when it begins.
pub async fn count(State(console): State<Arc<Console>>, request: Request, next: Next) -> Response {
    if !request.uri().path().starts_with("/api/") {
        return next.run(request).await;
    }
    let began = Instant::now();
    let response = next.run(request).await;
    let requests = &console.requests;
    requests.all.inc();
    if response.status().is_server_error() {
        requests.errors.inc();
    }
    requests.seconds.observe(began.elapsed().as_secs_f64());
    response
}

pub async fn serve(State(console): State<Arc<Console>>) -> String {
    let mut figures = Figures::default();
    let one = |count: usize| [(Vec::new(), count as i64)];
    figures.gauge(
        "siterecovery_console_sessions",
        "Active login sessions",
        one(console.sessions.count()),
    );
    figures.gauge(
        "siterecovery_console_views",
        "Sets of watches on the hub",
        one(console.live.count()),
    );
    let requests = &console.requests;
    figures.add(
        "farshore_console_requests",
        "Requests to the console's API",
        [(Vec::new(), requests.all.clone())],
    );
    figures.add(
        "farshore_console_request_errors",
        "Requests to the console's API that ended with a status of 500 or above",
        [(Vec::new(), requests.errors.clone())],
    );
    figures.add(
        "farshore_console_request_duration_seconds",
        "Time until the response begins",
        [(Vec::new(), requests.seconds.clone())],
    );
    figures.build_info(NAME);
    figures.text()
}
