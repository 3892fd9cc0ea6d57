//! The authorization code flow (RFC 6749, 4.1) with PKCE (RFC 7636), against OpenShift's OAuth server or an OpenID Connect
//! issuer. The console believes no claim of a token: it hands it to the hub, which checks it and says whose it is.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use form_urlencoded::{Serializer, byte_serialize};
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{Request, Uri};
use http_body_util::{BodyExt, Limited};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;

use crate::Console;
use crate::hub::sha256;
use crate::problem::{Problem, Result};
use crate::settings::{Provider, Server};

/// Where the provider sends the browser back to.
pub const CALLBACK: &str = "/auth/callback";
/// Largest answer of a provider, in bytes.
const LARGEST: usize = 1 << 20;

/// How to get the next token.
#[derive(Clone)]
pub struct Renewal {
    pub refresh_token: String,
    pub due: Instant,
}

#[derive(Deserialize)]
struct Endpoints {
    authorization_endpoint: String,
    token_endpoint: String,
}

/// One step of a flow.
pub struct Flow<'a> {
    console: &'a Console,
    provider: &'a Provider,
    endpoints: Endpoints,
}

impl<'a> Flow<'a> {
    pub async fn discover(console: &'a Console) -> Result<Self> {
        let provider = console.settings.provider.as_ref();
        let provider = provider.ok_or_else(|| {
            Problem::not_found("This console has no login provider. Log in with a token.")
        })?;
        let hub = &console.settings.hub;
        let (url, authority) = match &provider.issuer {
            Some(issuer) => (
                format!("{issuer}/.well-known/openid-configuration"),
                &provider.authority,
            ),
            None => (
                format!("{}/.well-known/oauth-authorization-server", hub.url),
                &hub.authority,
            ),
        };
        let document = ask(console, &url, authority, Request::builder(), String::new()).await?;
        let endpoints = serde_json::from_value(document).map_err(|why| failed(&url, why))?;
        Ok(Self {
            console,
            provider,
            endpoints,
        })
    }

    fn redirect_uri(&self) -> String {
        format!(
            "{}{CALLBACK}",
            self.console.settings.url.as_deref().unwrap_or_default()
        )
    }

    /// Where to send the browser.
    pub fn authorization_url(&self, state: &str, verifier: &str) -> String {
        let endpoint = &self.endpoints.authorization_endpoint;
        let query = Serializer::new(String::new())
            .extend_pairs([
                ("response_type", "code"),
                ("client_id", &self.provider.client_id),
                ("redirect_uri", &self.redirect_uri()),
                ("scope", &self.provider.scopes),
                ("state", state),
                (
                    "code_challenge",
                    &BASE64_URL_SAFE_NO_PAD.encode(sha256(verifier)),
                ),
                ("code_challenge_method", "S256"),
            ])
            .finish();
        format!(
            "{endpoint}{}{query}",
            if endpoint.contains('?') { '&' } else { '?' }
        )
    }

    pub async fn redeem(&self, code: &str, verifier: &str) -> Result<(String, Option<Renewal>)> {
        let redirect = self.redirect_uri();
        self.token(
            &[
                ("grant_type", "authorization_code"),
                ("code", code),
                ("code_verifier", verifier),
                ("redirect_uri", &redirect),
            ],
            None,
        )
        .await
    }

    pub async fn renew(&self, refresh_token: &str) -> Result<(String, Option<Renewal>)> {
        self.token(
            &[
                ("grant_type", "refresh_token"),
                ("refresh_token", refresh_token),
            ],
            Some(refresh_token),
        )
        .await
    }

    async fn token(
        &self,
        grant: &[(&str, &str)],
        refresh_token: Option<&str>,
    ) -> Result<(String, Option<Renewal>)> {
        let (provider, url) = (self.provider, &self.endpoints.token_endpoint);
        let form = Serializer::new(String::new())
            .extend_pairs(grant)
            .append_pair("client_id", &provider.client_id)
            .finish();
        let mut request = Request::builder()
            .method("POST")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        if let Some(secret) = &provider.client_secret {
            // RFC 6749, 2.3.1.
            let pair = [&provider.client_id, secret]
                .map(|part| String::from_iter(byte_serialize(part.as_bytes())));
            request = request.header(
                AUTHORIZATION,
                format!("Basic {}", BASE64_STANDARD.encode(pair.join(":"))),
            );
        }
        let answer = ask(self.console, url, &provider.authority, request, form).await?;
        // An API server takes the ID token of OpenID Connect, and the access token of OpenShift.
        let field = if provider.issuer.is_some() {
            "id_token"
        } else {
            "access_token"
        };
        let token = answer[field]
            .as_str()
            .ok_or_else(|| failed(url, format!("its answer has no {field}")))?;
        let next = answer["refresh_token"]
            .as_str()
            .or(refresh_token)
            .zip(answer["expires_in"].as_u64());
        let renewal = next.map(|(refresh_token, seconds)| Renewal {
            refresh_token: refresh_token.into(),
            due: Instant::now() + Duration::from_secs(seconds.min(86_400)) * 3 / 4,
        });
        Ok((token.into(), renewal))
    }
}

async fn ask(
    console: &Console,
    url: &str,
    authority: &Option<String>,
    request: http::request::Builder,
    body: String,
) -> Result<Value> {
    let uri: Uri = url.parse().map_err(|why| failed(url, why))?;
    let (Some("https"), Some(host), Some(path)) =
        (uri.scheme_str(), uri.authority(), uri.path_and_query())
    else {
        return Err(failed(url, "it is not reached over HTTPS"));
    };
    let server = Server {
        url: format!("https://{host}"),
        authority: authority.clone(),
    };
    let request = request
        .uri(path.as_str())
        .header(ACCEPT, "application/json")
        .body(body.into_bytes().into());
    let request = request.map_err(|why| failed(url, why))?;
    let answer = console
        .client(&server, None)
        .await?
        .send(request)
        .await
        .map_err(|why| failed(url, why))?;
    let status = answer.status();
    let body = Limited::new(answer.into_body(), LARGEST)
        .collect()
        .await
        .map_err(|why| failed(url, why))?;
    let said: Value = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
    match status.is_success() {
        true => Ok(said),
        false => Err(failed(
            url,
            format!("{status} {}", said["error"].as_str().unwrap_or_default()),
        )),
    }
}

fn failed(url: &str, why: impl std::fmt::Display) -> Problem {
    Problem::unavailable(format!(
        "The login provider at {url} cannot be used ({why}). Log in with a token until it can."
    ))
}
