//! The environment of the process.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use aws_lc_rs::signature::Ed25519KeyPair;
use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_common::text::is_name;
use farshore_runtime::ProcessError;

use crate::NAME;

pub const ADDRESS: &str = "CONSOLE_ADDRESS";

pub struct Settings {
    pub address: String,
    /// Directory with `tls.crt` and `tls.key`; plain HTTP without.
    pub certificate: Option<PathBuf>,
    /// Where browsers reach the console, without a slash at the end.
    pub url: Option<String>,
    pub hub: Server,
    /// Where to look for users who may not list across namespaces.
    pub namespaces: BTreeSet<String>,
    pub provider: Option<Provider>,
    pub report_key: Option<Ed25519KeyPair>,
}

/// An HTTPS server.
#[derive(Clone)]
pub struct Server {
    pub url: String,
    /// PEM of its trusted CAs; the system's if absent.
    pub authority: Option<String>,
}

/// Who logs people in.
pub struct Provider {
    /// Of OpenID Connect. Without, it is the OAuth server of the hub, which is OpenShift.
    pub issuer: Option<String>,
    pub authority: Option<String>,
    pub client_id: String,
    pub client_secret: Option<String>,
    pub scopes: String,
}

impl Settings {
    pub fn of(env: &BTreeMap<String, String>) -> Result<Self, ProcessError> {
        let get =
            |name: &str| Some(env.get(name)?.trim().to_owned()).filter(|value| !value.is_empty());
        let url = |name: &str| get(name).map(|url| url.trim_end_matches('/').to_owned());
        let bad = |why: &str| ProcessError::new(format!("{NAME} cannot start: {why}"));
        let provider = |issuer, scopes: &str| {
            let both = url("CONSOLE_URL").and(get("LOGIN_CLIENT_ID"));
            Ok::<_, ProcessError>(Provider {
                issuer,
                authority: get("LOGIN_AUTHORITY"),
                client_id: both
                    .ok_or_else(|| bad("this LOGIN needs CONSOLE_URL and LOGIN_CLIENT_ID"))?,
                client_secret: get("LOGIN_CLIENT_SECRET"),
                scopes: get("LOGIN_SCOPES").unwrap_or(scopes.into()),
            })
        };
        let provider = match (get("LOGIN").as_deref(), url("LOGIN_ISSUER")) {
            (None | Some("token"), _) => None,
            // The bundle of OpenShift's API server also holds the authority of its Routes.
            (Some("openshift"), _) => Some(Provider {
                authority: get("LOGIN_AUTHORITY").or(get("HUB_AUTHORITY")),
                ..provider(None, "user:full")?
            }),
            (Some("oidc"), Some(issuer)) => Some(provider(Some(issuer), "openid email profile")?),
            (Some("oidc"), None) => {
                return Err(bad(
                    "LOGIN=oidc needs LOGIN_ISSUER, the issuer that the hub's API server trusts",
                ));
            }
            (Some(other), _) => {
                return Err(bad(&format!(
                    "LOGIN is {other}; set it to token, openshift or oidc"
                )));
            }
        };
        let listed = get("CONSOLE_NAMESPACES").unwrap_or_default();
        let namespaces: BTreeSet<String> = listed
            .split([',', ' '])
            .filter(|name| !name.is_empty())
            .map(Into::into)
            .collect();
        if let Some(odd) = namespaces.iter().find(|name| !is_name(name)) {
            return Err(bad(&format!(
                "{odd:?} in CONSOLE_NAMESPACES is not a valid namespace name"
            )));
        }
        let public = url("CONSOLE_URL");
        if public.as_ref().is_some_and(|url| !is_origin(url)) {
            return Err(bad(
                "CONSOLE_URL must be an origin without a path, such as https://console.example.com",
            ));
        }
        let unusable = || {
            bad(
                "REPORT_KEY is not an Ed25519 key in PEM. To create one, run: openssl genpkey -algorithm ed25519",
            )
        };
        Ok(Self {
            address: get(ADDRESS).unwrap_or("0.0.0.0:8443".into()),
            certificate: get("CONSOLE_CERT_DIR").map(Into::into),
            url: public,
            hub: Server {
                url: url("HUB_SERVER").unwrap_or("https://kubernetes.default.svc".into()),
                authority: get("HUB_AUTHORITY"),
            },
            namespaces,
            provider,
            report_key: get("REPORT_KEY")
                .map(|pem| key(&pem).ok_or_else(unusable))
                .transpose()?,
        })
    }

    /// Whether browsers come over HTTPS. That is assumed unless the URL says otherwise.
    pub fn is_secure(&self) -> bool {
        !self
            .url
            .as_ref()
            .is_some_and(|url| url.starts_with("http://"))
    }
}

fn is_origin(url: &str) -> bool {
    let host = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    host.is_some_and(|host| host.parse::<http::uri::Authority>().is_ok())
}

fn key(pem: &str) -> Option<Ed25519KeyPair> {
    let text: String = pem
        .lines()
        .filter(|line| !line.starts_with("-----"))
        .collect();
    Ed25519KeyPair::from_pkcs8_maybe_unchecked(&BASE64_STANDARD.decode(text.trim()).ok()?).ok()
}
