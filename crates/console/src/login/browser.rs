//! Logging in and out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use axum::routing::get;
use farshore_common::text::is_name;
use farshore_runtime::frame::lock;
use http::StatusCode;
use http::request::Parts;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Caller;
use super::cookie::{self, LOGIN, SESSION};
use super::provider::{CALLBACK, Flow, Renewal};
use super::session::Session;
use crate::error::{ApiError, Result, json};
use crate::hub::Hub;
use crate::request::{body, query};
use crate::{Console, audit};

type Shared = State<Arc<Console>>;

/// How many namespaces a user may name: each takes a watch for each kind.
const NAMESPACES: usize = 20;

/// The current user, or how to log in.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Standing {
    /// The user's name on the hub; null if not logged in.
    user: Option<String>,
    /// To be sent as `X-CSRF-Token` with every change.
    csrf_token: Option<String>,
    namespaces: BTreeSet<String>,
    /// The login provider behind `/auth/login`, if one is configured.
    provider: Option<&'static str>,
}

/// A login by token.
#[derive(Deserialize, JsonSchema)]
pub struct Credentials {
    /// A bearer token of the hub.
    token: String,
}

/// The namespaces to show to a user who may not list across namespaces.
#[derive(Deserialize, JsonSchema)]
pub struct Namespaces {
    namespaces: BTreeSet<String>,
}

pub fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route(
            "/api/v1/session",
            get(show).post(log_in).put(set_namespaces).delete(log_out),
        )
        .route("/auth/login", get(begin))
        .route(CALLBACK, get(callback))
}

fn standing(console: &Console, session: Option<&Session>) -> Response {
    let provider = console.settings.provider.as_ref();
    let standing = Standing {
        user: session.map(|session| session.user.to_string()),
        csrf_token: session.map(|session| session.csrf.clone()),
        namespaces: session
            .map(|session| lock(&session.namespaces).clone())
            .unwrap_or_default(),
        provider: provider.map(|provider| {
            if provider.issuer.is_some() {
                "OpenID Connect"
            } else {
                "OpenShift"
            }
        }),
    };
    json(StatusCode::OK, &standing)
}

async fn show(State(console): Shared, request: Parts) -> Response {
    let session = console.session(&request).ok();
    // A hub that is silent has logged nobody out.
    let is_rejected = async |hub: &Hub| {
        let known = hub.who().await;
        known.is_err_and(|error| error.is(StatusCode::UNAUTHORIZED))
    };
    let refused = match (console.caller(&request).await, &session) {
        (Ok(Caller { hub, .. }), Some(session)) if is_rejected(&hub).await => {
            console.replace_token(session, &hub.fingerprint).await;
            let renewed = lock(&session.hub).clone();
            is_rejected(&renewed).await
        }
        (caller, _) => caller.is_err_and(|error| error.is(StatusCode::UNAUTHORIZED)),
    };
    standing(&console, session.as_deref().filter(|_| !refused))
}

/// Whatever session the browser had ends, and the new one has a name that nobody has seen.
async fn enter(
    console: &Console,
    request: &Parts,
    token: &str,
    renewal: Option<Renewal>,
) -> Result<(String, Arc<Session>)> {
    let hub = console.hub_as(token).await?;
    audit::log(&hub.user, "log in", request.uri.path(), "", Ok(""));
    let entered = console.open_session(hub, renewal)?;
    let old = cookie::get(&console.settings, &request.headers, SESSION);
    if let Some(old) = old.and_then(|name| console.sessions.find(name)) {
        old.ended.cancel();
    }
    Ok(entered)
}

async fn log_in(State(console): Shared, request: Request) -> Result<Response> {
    let (request, bytes) = request.into_parts();
    let credentials: Credentials = body(&request, bytes).await?;
    let entered = enter(&console, &request, credentials.token.trim(), None).await;
    let (name, session) = entered.inspect_err(|error| {
        audit::unauthenticated(&console, "log in", request.uri.path(), error)
    })?;
    Ok((
        [cookie::set(&console.settings, SESSION, &name)],
        standing(&console, Some(&session)),
    )
        .into_response())
}

async fn set_namespaces(State(console): Shared, request: Request) -> Result<Response> {
    let (request, bytes) = request.into_parts();
    let session = console.session(&request)?;
    let Namespaces { namespaces } = body(&request, bytes).await?;
    if namespaces.len() > NAMESPACES || !namespaces.iter().all(|name| is_name(name)) {
        return Err(ApiError::invalid(format!(
            "namespaces must have at most {NAMESPACES} names, in lower-case letters, digits and '-'."
        )));
    }
    *lock(&session.namespaces) = namespaces;
    Ok(standing(&console, Some(&session)))
}

async fn log_out(State(console): Shared, request: Parts) -> Result<Response> {
    let session = console.session(&request)?;
    session.ended.cancel();
    audit::log(&session.user, "log out", request.uri.path(), "", Ok(""));
    Ok((
        [cookie::set(&console.settings, SESSION, "")],
        standing(&console, None),
    )
        .into_response())
}

/// The browser keeps state and verifier, so that strangers who begin logins cost no memory here.
async fn begin(State(console): Shared) -> Response {
    let begun = async {
        let (flow, state, verifier) = (
            Flow::discover(&console).await?,
            console.secret()?,
            console.secret()?,
        );
        let kept = cookie::set(&console.settings, LOGIN, &format!("{state}.{verifier}"));
        Ok((
            [kept],
            Redirect::to(&flow.authorization_url(state, verifier)),
        )
            .into_response())
    };
    begun
        .await
        .unwrap_or_else(|error| redirect_with_error(&console, &error))
}

async fn callback(State(console): Shared, request: Parts) -> Response {
    let entered = async {
        let said: BTreeMap<String, String> = query(&request);
        let kept = cookie::get(&console.settings, &request.headers, LOGIN)
            .and_then(|kept| kept.split_once('.'));
        let Some((_, verifier)) =
            kept.filter(|(state, _)| said.get("state").is_some_and(|said| said == state))
        else {
            return Err(ApiError::forbidden(
                "this login was not started in this browser",
            ));
        };
        let code = said.get("code").ok_or_else(|| {
            ApiError::forbidden(format!(
                "the provider returned the error {:?}",
                said.get("error")
            ))
        })?;
        let (token, renewal) = Flow::discover(&console)
            .await?
            .redeem(code, verifier)
            .await?;
        let (name, _) = enter(&console, &request, &token, renewal).await?;
        let cookies = [(SESSION, &*name), (LOGIN, "")]
            .map(|(cookie, value)| cookie::set(&console.settings, cookie, value));
        Ok((AppendHeaders(cookies), Redirect::to("/")).into_response())
    };
    entered
        .await
        .unwrap_or_else(|error| redirect_with_error(&console, &error))
}

/// Back to the page with a code: a text in the URL would let anybody put words on it.
fn redirect_with_error(console: &Console, error: &ApiError) -> Response {
    audit::unauthenticated(console, "log in", CALLBACK, error);
    Redirect::to(&format!("/?login={}", error.code)).into_response()
}
