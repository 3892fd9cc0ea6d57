//! `site-recovery-backend`: the web console of all three engines, with its front end inside.
//!
//! It has no credential of its own. Each request goes to the hub with the token of the user, so the hub's RBAC decides.
//!
//! ```text
//! hub ──watches of one user──► live ─objects─► board ──rows──► api ──JSON, server-sent events──► browser
//! hub ◄───────────────── one write for each operation ──────── api ◄── login: who asks
//! ```

mod api;
mod assets;
mod audit;

mod error;
mod headers;
mod hub;

mod live;
mod login;
mod metrics;
mod rate_limit;
mod request;

mod settings;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::routing::get;
use farshore_runtime::{CancellationToken, Clock, Connector, ProcessError, listening};
use futures::future::BoxFuture;
use tower::ServiceExt;
use tracing::Instrument;

pub use api::openapi;
pub use assets::{BUILD_FRONT_END, has_front_end};
use settings::{ADDRESS, Settings};

/// Name of the process.
pub const NAME: &str = "site-recovery-backend";

/// What all requests share.
struct Console {
    settings: Settings,
    connector: Connector,
    clock: Clock,
    sessions: login::Sessions,
    live: live::Live,
    limit: rate_limit::RateLimit,
    requests: metrics::Requests,
}

/// Serves the console until `shutdown`. Fails if the environment is not usable, or the address is taken.
pub fn run(
    env: BTreeMap<String, String>,
    connector: Connector,
    clock: Clock,
    shutdown: CancellationToken,
) -> BoxFuture<'static, Result<(), ProcessError>> {
    Box::pin(async move {
        let settings = Settings::of(&env)?;
        let listener = listening::bind(NAME, "console", (ADDRESS, &settings.address), None).await?;
        let (certificate, routes) = (
            settings.certificate.clone(),
            router(&env, connector, clock)?,
        );
        // The lab tells its processes apart by their spans.
        let span = tracing::Span::current();
        let answer = move |request: http::Request<_>| {
            let answered = routes
                .clone()
                .oneshot(request.map(Body::new))
                .instrument(span.clone());
            async move { answered.await.unwrap_or_else(|never| match never {}) }
        };
        listening::serve(listener, certificate, shutdown, answer).await;
        Ok(())
    })
}

/// Everything that the console answers, without a socket.
pub fn router(
    env: &BTreeMap<String, String>,
    connector: Connector,
    clock: Clock,
) -> Result<Router, ProcessError> {
    let console = Arc::new(Console {
        settings: Settings::of(env)?,
        connector,
        clock,
        sessions: Default::default(),
        live: Default::default(),
        limit: Default::default(),
        requests: Default::default(),
    });
    Ok(api::routes()
        .merge(login::routes())
        .layer(axum::middleware::from_fn_with_state(
            console.clone(),
            login::renew_rejected,
        ))
        // Ready also while the hub is away: that is when the page has most to say.
        .route("/healthz", get(async || "ok"))
        .route("/readyz", get(async || "ok"))
        .route("/metrics", get(metrics::serve))
        .fallback(assets::serve)
        .layer(axum::middleware::from_fn_with_state(
            console.clone(),
            headers::guard,
        ))
        .layer(axum::middleware::from_fn_with_state(
            console.clone(),
            metrics::count,
        ))
        .with_state(console))
}
