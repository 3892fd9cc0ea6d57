//! The authorization code flow (RFC 6749, 4.1) with PKCE (RFC 7636), against OpenShift's OAuth server or an OpenID Connect
//! issuer. The console believes no claim of a token: it hands it to the hub, which checks it and says whose it is. `exp` only
//! decides when to renew it.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use farshore_runtime::failure;
use http::header::ACCEPT;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Limited};
use jiff::Timestamp;
use kube::Client;
use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
    BasicTokenType,
};
use oauth2::{
    AccessToken, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointNotSet,
    EndpointSet, HttpRequest, HttpResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    RefreshToken, RequestTokenError, Scope, StandardRevocableToken, TokenResponse, TokenUrl,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;

use crate::Console;
use crate::error::{ApiError, Result};
use crate::settings::{Provider, Server};

/// Where the provider sends the browser back to.
pub const CALLBACK: &str = "/auth/callback";
/// Largest answer of a provider, in bytes.
const MAX_BYTES: usize = 1 << 20;
/// The least lifetime that is assumed from `exp`. With a clock that is ahead, every token would be renewed at once.
const SHORTEST_BY_CLOCK: Duration = Duration::from_secs(20);
/// The same for `expires_in`, which no clock affects.
const SHORTEST: Duration = Duration::from_secs(4);
/// The lifetime of a token that names none, or a longer one.
const LONGEST: Duration = Duration::from_hours(24);

/// How to get the next token.
#[derive(Clone)]
pub struct Renewal {
    pub refresh_token: RefreshToken,
    pub due: Instant,
    /// Until then a rejection by the hub causes no renewal: the last one did not help, or failed.
    pub paused_until: Instant,
}

#[derive(Deserialize)]
struct Endpoints {
    authorization_endpoint: AuthUrl,
    token_endpoint: TokenUrl,
}

/// More lenient than oauth2's standard response: some providers omit `token_type`, or send `expires_in` as a string.
#[derive(Debug, Deserialize, Serialize)]
struct Tokens {
    access_token: AccessToken,
    id_token: Option<AccessToken>,
    refresh_token: Option<RefreshToken>,
    #[serde(default)]
    expires_in: Value,
}

impl TokenResponse for Tokens {
    type TokenType = BasicTokenType;

    fn access_token(&self) -> &AccessToken {
        &self.access_token
    }

    fn token_type(&self) -> &BasicTokenType {
        &BasicTokenType::Bearer
    }

    fn expires_in(&self) -> Option<Duration> {
        seconds(&self.expires_in).map(Duration::from_secs)
    }

    fn refresh_token(&self) -> Option<&RefreshToken> {
        self.refresh_token.as_ref()
    }

    fn scopes(&self) -> Option<&Vec<Scope>> {
        None
    }
}

impl Tokens {
    /// How long `token` lasts. `expires_in` is about the access token, which can outlast the ID token by hours.
    fn lifetime(&self, token: &str, now: Timestamp) -> Duration {
        let left = expiry(token).map(|at| at.saturating_sub(now.as_second().unsigned_abs()));
        let known = left
            .map(|left| Duration::from_secs(left).max(SHORTEST_BY_CLOCK))
            .into_iter()
            .chain(self.expires_in());
        known.fold(LONGEST, Duration::min).max(SHORTEST)
    }
}

/// The claim `exp`, if the token is a JWT.
fn expiry(token: &str) -> Option<u64> {
    let claims = token.split('.').nth(1)?.trim_end_matches('=');
    let claims: Value =
        serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).ok()?).ok()?;
    seconds(&claims["exp"])
}

/// Whole seconds, from a number or a string.
fn seconds(value: &Value) -> Option<u64> {
    let number = value
        .as_f64()
        .or_else(|| value.as_str()?.trim().parse().ok())?;
    Some(Duration::try_from_secs_f64(number).ok()?.as_secs())
}

/// A client with an authorization endpoint and a token endpoint.
type OAuthClient = oauth2::Client<
    BasicErrorResponse,
    Tokens,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointSet,
>;

type TokenError = RequestTokenError<kube::Error, BasicErrorResponse>;

/// The provider with its discovered endpoints, for one step of a flow.
pub struct Flow<'a> {
    console: &'a Console,
    provider: &'a Provider,
    oauth: OAuthClient,
}

impl<'a> Flow<'a> {
    pub async fn discover(console: &'a Console) -> Result<Self> {
        let provider = console.settings.provider.as_ref();
        let provider = provider.ok_or_else(|| {
            ApiError::not_found("This console has no login provider. Log in with a token.")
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
        let request = Request::get(&url)
            .header(ACCEPT, "application/json")
            .body(Vec::new());
        let request = request.map_err(|why| failed(&url, why))?;
        let response = send(connect(console, &url, authority).await?, request).await;
        let response = response.map_err(|why| failed(&url, failure::cause(&why)))?;
        if !response.status().is_success() {
            return Err(failed(&url, response.status()));
        }
        let endpoints: Endpoints =
            serde_json::from_slice(response.body()).map_err(|why| failed(&url, why))?;
        let callback = format!(
            "{}{CALLBACK}",
            console.settings.url.as_deref().unwrap_or_default()
        );
        let mut oauth: OAuthClient = oauth2::Client::new(ClientId::new(provider.client_id.clone()))
            .set_auth_uri(endpoints.authorization_endpoint)
            .set_token_uri(endpoints.token_endpoint)
            .set_redirect_uri(RedirectUrl::new(callback).map_err(|why| failed(&url, why))?);
        if let Some(secret) = &provider.client_secret {
            oauth = oauth.set_client_secret(ClientSecret::new(secret.clone()));
        }
        Ok(Self {
            console,
            provider,
            oauth,
        })
    }

    /// Where to send the browser. The verifier has 43 to 128 characters.
    pub fn authorization_url(&self, state: String, verifier: String) -> String {
        let challenge =
            PkceCodeChallenge::from_code_verifier_sha256(&PkceCodeVerifier::new(verifier));
        let request = self
            .oauth
            .authorize_url(|| CsrfToken::new(state))
            .add_scope(Scope::new(self.provider.scopes.clone()));
        request.set_pkce_challenge(challenge).url().0.into()
    }

    pub async fn redeem(&self, code: &str, verifier: &str) -> Result<(String, Option<Renewal>)> {
        let client = self.token_client().await?;
        let http = move |request| send(client.clone(), request);
        let request = self
            .oauth
            .exchange_code(AuthorizationCode::new(code.into()))
            .set_pkce_verifier(PkceCodeVerifier::new(verifier.into()));
        self.accept(request.request_async(&http).await, None)
    }

    pub async fn renew(&self, refresh_token: &RefreshToken) -> Result<(String, Option<Renewal>)> {
        let client = self.token_client().await?;
        let http = move |request| send(client.clone(), request);
        let request = self.oauth.exchange_refresh_token(refresh_token);
        self.accept(request.request_async(&http).await, Some(refresh_token))
    }

    async fn token_client(&self) -> Result<Client> {
        connect(
            self.console,
            self.oauth.token_uri(),
            &self.provider.authority,
        )
        .await
    }

    /// The token for the hub, and how to renew it. `previous` stays in use if the provider sent no new refresh token.
    fn accept(
        &self,
        response: Result<Tokens, TokenError>,
        previous: Option<&RefreshToken>,
    ) -> Result<(String, Option<Renewal>)> {
        let url = self.oauth.token_uri();
        let tokens = response.map_err(|error| failed(url, without_secrets(&error)))?;
        // An API server takes the ID token of OpenID Connect, and the access token of OpenShift.
        let token = match self.provider.issuer {
            Some(_) => tokens
                .id_token
                .as_ref()
                .ok_or_else(|| failed(url, "its response has no id_token"))?,
            None => tokens.access_token(),
        };
        let lifetime = tokens.lifetime(token.secret(), self.console.clock.now());
        let renewal = tokens
            .refresh_token()
            .or(previous)
            .map(|refresh_token| Renewal {
                refresh_token: refresh_token.clone(),
                due: Instant::now() + lifetime * 3 / 4,
                paused_until: Instant::now(),
            });
        Ok((token.secret().clone(), renewal))
    }
}

/// A provider's description of an error may repeat the grant, and a parser's message may quote a token.
fn without_secrets(error: &TokenError) -> String {
    match error {
        RequestTokenError::ServerResponse(response) => response.error().to_string(),
        RequestTokenError::Request(error) => failure::cause(error),
        RequestTokenError::Parse(..) | RequestTokenError::Other(_) => {
            "its response is not a valid token response".into()
        }
    }
}

/// A client for the host of an HTTPS URL. It sends no credential of its own and follows no redirect.
async fn connect(console: &Console, url: &str, authority: &Option<String>) -> Result<Client> {
    let uri: Uri = url.parse().map_err(|why| failed(url, why))?;
    let (Some("https"), Some(host)) = (uri.scheme_str(), uri.authority()) else {
        return Err(failed(url, "it does not use HTTPS"));
    };
    let server = Server {
        url: format!("https://{host}"),
        authority: authority.clone(),
    };
    console.client(&server, None).await
}

async fn send(client: Client, mut request: HttpRequest) -> kube::Result<HttpResponse> {
    // The client adds scheme and host.
    *request.uri_mut() = request
        .uri()
        .path_and_query()
        .cloned()
        .map(Uri::from)
        .unwrap_or_default();
    let (head, body) = client.send(request.map(Into::into)).await?.into_parts();
    let body = Limited::new(body, MAX_BYTES)
        .collect()
        .await
        .map_err(kube::Error::Service)?;
    Ok(Response::from_parts(head, body.to_bytes().into()))
}

fn failed(url: &str, why: impl std::fmt::Display) -> ApiError {
    ApiError::unavailable(format!(
        "The login provider at {url} failed: {why}. Log in with a token instead."
    ))
}

#[cfg(test)]
mod tests {
    use kube::client::Body;
    use oauth2::basic::BasicClient;
    use serde_json::json;

    use super::*;

    async fn error_for(status: u16, body: String) -> String {
        let provider = tower::service_fn(move |_: Request<Body>| {
            std::future::ready(
                Response::builder()
                    .status(status)
                    .body(Body::from(body.clone().into_bytes())),
            )
        });
        let client = Client::new(provider, "default");
        let oauth = BasicClient::new(ClientId::new("console".into()))
            .set_token_uri(TokenUrl::new("https://id.test/token".into()).unwrap());
        let http = |request| send(client.clone(), request);
        let request = oauth.exchange_code(AuthorizationCode::new("TOPSECRET".into()));
        without_secrets(&request.request_async(&http).await.unwrap_err())
    }

    #[test]
    fn a_token_lasts_until_the_earlier_of_its_expiry_and_expires_in() {
        let now = Timestamp::from_second(1000).unwrap();
        let jwt = |exp: &str| {
            format!(
                "e30.{}.x",
                BASE64_URL_SAFE_NO_PAD.encode(format!(r#"{{"exp":{exp}}}"#))
            )
        };
        for (token, expires_in, lifetime) in [
            (jwt("4600"), json!(86400), 3600),
            (jwt("4600.5"), json!(null), 3600),
            (jwt("4600"), json!("300"), 300),
            (jwt("1"), json!(300), SHORTEST_BY_CLOCK.as_secs()),
            (jwt("1008"), json!(8), 8),
            (jwt("4600"), json!(0), SHORTEST.as_secs()),
            ("sha256~opaque".into(), json!(300), 300),
            ("sha256~opaque".into(), json!(-1), LONGEST.as_secs()),
        ] {
            let tokens = json!({"access_token": "a", "expires_in": expires_in});
            let tokens: Tokens = serde_json::from_value(tokens).unwrap();
            assert_eq!(
                tokens.lifetime(&token, now).as_secs(),
                lifetime,
                "{expires_in}"
            );
        }
    }

    #[tokio::test]
    async fn an_error_repeats_no_secret_and_a_response_has_a_size_limit() {
        let refusal = r#"{"error": "invalid_grant", "error_description": "TOPSECRET"}"#;
        assert_eq!(error_for(400, refusal.into()).await, "invalid_grant");
        assert_eq!(
            error_for(200, r#""TOPSECRET""#.into()).await,
            "its response is not a valid token response"
        );
        assert_eq!(
            error_for(200, " ".repeat(MAX_BYTES + 1)).await,
            "length limit exceeded"
        );
    }
}
