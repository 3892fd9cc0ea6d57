//! Authentication: a user with a session, or a program with a bearer token.

mod browser;
mod cookie;
mod provider;
mod session;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use farshore_runtime::frame::lock;
use http::StatusCode;
use http::request::Parts;
use tokio::time::Instant;

pub use browser::{Credentials, Namespaces, Standing, routes};
use provider::{Flow, Renewal};
use session::Session;
pub use session::Sessions;

use crate::Console;
use crate::error::{ApiError, Result};
use crate::hub::Hub;

/// The header that repeats a session's CSRF token.
const CSRF: &str = "x-csrf-token";
/// Pause after a token could not be renewed. The old one may still be good.
const RETRY: Duration = Duration::from_secs(30);
/// How long a request waits for a new token before it goes with the old one: the provider may have been on the lost site.
const RENEWAL_WAIT: Duration = Duration::from_secs(2);
/// How long it waits if the hub has rejected the old one. Without a new token the user is logged out.
const REPLACEMENT_WAIT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct Caller {
    pub hub: Hub,
    /// Where to look if the user may not list across namespaces.
    pub namespaces: BTreeSet<String>,
    session: Option<(Arc<Session>, Instant)>,
}

impl Console {
    pub async fn caller(self: &Arc<Self>, request: &Parts) -> Result<Caller> {
        let mut namespaces = self.settings.namespaces.clone();
        if let Some(token) = crate::headers::bearer(&request.headers) {
            return Ok(Caller {
                hub: self.hub_as(token).await?,
                namespaces,
                session: None,
            });
        }
        let session = self.session(request)?;
        namespaces.extend(lock(&session.namespaces).clone());
        let due = tokio::time::timeout(RENEWAL_WAIT, self.renew(&session, None)).await;
        let due = due.unwrap_or(Some(Instant::now() + RETRY));
        let (hub, until) = (
            lock(&session.hub).clone(),
            due.map_or(session.expires, |due| due.min(session.expires)),
        );
        Ok(Caller {
            hub,
            namespaces,
            session: Some((session, until)),
        })
    }

    /// Renews a token that the hub has rejected, given by its fingerprint. Returns whether the session has another one now.
    async fn replace_token(self: &Arc<Self>, session: &Arc<Session>, rejected: &[u8]) -> bool {
        let renewed = self.renew(session, Some(rejected));
        let ended = tokio::time::timeout(REPLACEMENT_WAIT, renewed)
            .await
            .is_ok();
        ended && lock(&session.hub).fingerprint != rejected
    }

    /// Renews a session's token if that is due or it is the `rejected` one, and returns when it is due next. It goes on if nobody
    /// waits for it.
    async fn renew(
        self: &Arc<Self>,
        session: &Arc<Session>,
        rejected: Option<&[u8]>,
    ) -> Option<Instant> {
        let mut renewal = session.renewal.clone().lock_owned().await;
        let Renewal {
            refresh_token,
            due,
            paused_until,
        } = renewal.clone()?;
        let is_rejected = rejected.is_some_and(|token| lock(&session.hub).fingerprint == token);
        if Instant::now()
            < if is_rejected {
                due.min(paused_until)
            } else {
                due
            }
        {
            return Some(due);
        }
        let (console, session) = (self.clone(), session.clone());
        let work = async move {
            let renewed = async {
                let (token, mut next) = Flow::discover(&console)
                    .await?
                    .renew(&refresh_token)
                    .await?;
                let hub = console.hub_of(session.user.clone(), &token).await?;
                *lock(&session.hub) = hub;
                if let Some(next) = next.as_mut().filter(|_| is_rejected) {
                    next.paused_until += RETRY;
                }
                Ok(next)
            };
            *renewal = renewed.await.unwrap_or_else(|error: ApiError| {
                tracing::warn!(
                    user = &*session.user,
                    why = error.message,
                    "cannot renew a token"
                );
                Some(Renewal {
                    refresh_token,
                    due: Instant::now() + RETRY,
                    paused_until: Instant::now() + RETRY,
                })
            });
            renewal.as_ref().map(|next| next.due)
        };
        tokio::spawn(work).await.ok()?
    }

    /// The session of a request. One that changes something must show that it comes from the console's page.
    fn session(&self, request: &Parts) -> Result<Arc<Session>> {
        let name = cookie::get(&self.settings, &request.headers, cookie::SESSION);
        let session = name.and_then(|name| self.sessions.find(name));
        let session = session.ok_or_else(|| {
            ApiError::logged_out(
                "Log in, or send a token for the hub as `Authorization: Bearer …`.",
            )
        })?;
        let shown = request
            .headers
            .get(CSRF)
            .map_or(&[][..], |value| value.as_bytes());
        if !request.method.is_safe()
            && verify_slices_are_equal(shown, session.csrf.as_bytes()).is_err()
        {
            return Err(ApiError::forbidden(
                "The session's CSRF token is missing or wrong. Reload the page.",
            ));
        }
        Ok(session)
    }
}

/// Renews a session's token when the hub rejects it early. A read is repeated. A change is not: a part of it may be done.
pub async fn renew_rejected(
    State(console): State<Arc<Console>>,
    request: Request,
    next: Next,
) -> Response {
    let (head, body) = request.into_parts();
    let session = console.session(&head).ok();
    // The token in a login's body or in a header is not the session's.
    let is_own =
        crate::headers::bearer(&head.headers).is_none() && head.uri.path() != "/api/v1/session";
    let Some(session) = session.filter(|_| is_own) else {
        return next.run(Request::from_parts(head, body)).await;
    };
    let token = lock(&session.hub).fingerprint.clone();
    let response = next
        .clone()
        .run(Request::from_parts(head.clone(), body))
        .await;
    if response.status() != StatusCode::UNAUTHORIZED
        || !console.replace_token(&session, &token).await
    {
        return response;
    }
    match head.method.is_safe() {
        true => next.run(Request::from_parts(head, Body::empty())).await,
        false => ApiError::logged_out(
            "The hub rejected your token, and the console has renewed it. Repeat the request.",
        )
        .into_response(),
    }
}

impl Caller {
    /// Resolves when what was granted to this request no longer holds: at a logout, or when its token is to be renewed.
    pub async fn lapsed(&self) {
        match &self.session {
            Some((session, until)) => {
                drop(tokio::time::timeout_at(*until, session.ended.cancelled()).await)
            }
            None => std::future::pending().await,
        }
    }
}
