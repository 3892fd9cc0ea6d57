//! From a kubeconfig to the configuration of a client. Errors name the field and never quote its value, which may be a
//! credential.

mod expiry;
pub mod local;
mod stored;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_common::spelling;
use http::HeaderValue;
use kube::Config;
use kube::config::{AuthInfo, Cluster, Kubeconfig, KubeconfigError};
use rustls::pki_types::ServerName;
use secrecy::{ExposeSecret, SecretString};

pub use stored::Stored;

use crate::{ConnectError, proxy};

fn invalid(why: impl std::fmt::Display) -> ConnectError {
    ConnectError::Invalid(format!("kubeconfig {why}"))
}

/// The text of a file in UTF-8, or in UTF-16 with a byte order mark, as PowerShell writes it.
pub fn decode(file: &[u8]) -> Option<String> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (units, []) = bytes.as_chunks() else {
            return None;
        };
        char::decode_utf16(units.iter().copied().map(unit))
            .collect::<Result<String, _>>()
            .ok()
    };
    match file {
        [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] | rest => String::from_utf8(rest.into()).ok(),
    }
}

/// Where YAML is invalid, as ` (line 3, column 7)`. The parser's own message quotes the text around that place.
pub fn location(error: &serde_saphyr::Error) -> String {
    error.location().map_or_else(String::new, |at| {
        format!(" (line {}, column {})", at.line(), at.column())
    })
}

/// An error is a clause without its subject.
fn parse(file: &[u8]) -> Result<Kubeconfig, String> {
    let text = decode(file).ok_or("is neither UTF-8 nor UTF-16 text; save it as UTF-8")?;
    Kubeconfig::from_yaml(&text).map_err(|error| match error {
        KubeconfigError::Parse(error) => {
            format!(
                "is not valid YAML, or has a field of the wrong type{}",
                location(&error)
            )
        }
        _ => "holds YAML documents of different kinds; keep only the kubeconfig".into(),
    })
}

/// A field's value. As for kubectl, an empty one is not set.
fn value(field: &Option<String>) -> Option<&str> {
    field.as_deref().map(str::trim).filter(|v| !v.is_empty())
}

fn secret(field: &Option<SecretString>) -> Option<&str> {
    let text = field.as_ref()?.expose_secret().trim();
    (!text.is_empty()).then_some(text)
}

/// Base64 without the line breaks that `base64` and YAML blocks put in.
fn unwrapped(data: &str) -> String {
    data.split_whitespace().collect()
}

/// The trimmed value of a field that is sent in a header. kube panics on a token that cannot be.
fn header(field: &str, text: &str) -> Result<String, ConnectError> {
    match HeaderValue::from_str(text.trim()) {
        Ok(_) => Ok(text.trim().into()),
        Err(_) => Err(invalid(format_args!(
            "has a line break or control character inside `{field}`; write the value on one line"
        ))),
    }
}

/// One context of a kubeconfig.
struct Context {
    name: String,
    cluster: Cluster,
    /// None if the context names a user that the file does not have.
    user: Option<AuthInfo>,
    namespace: Option<String>,
}

impl Context {
    /// The context of this name, or the current one.
    fn select(file: &Kubeconfig, name: Option<&str>) -> Result<Self, ConnectError> {
        let current = file.current_context.as_deref().filter(|c| !c.is_empty());
        let name = name.or(current).ok_or_else(|| {
            invalid("has no current-context; set one with `kubectl config use-context`")
        })?;
        let context = file.contexts.iter().find(|c| c.name == name);
        let context = context.and_then(|c| c.context.as_ref()).ok_or_else(|| {
            invalid(format_args!(
                "has no context {name:?}{}; list them with `kubectl config get-contexts`",
                spelling::hint(name, file.contexts.iter().map(|c| &c.name))
            ))
        })?;
        let cluster = file.clusters.iter().find(|c| c.name == context.cluster);
        let cluster = cluster.ok_or_else(|| {
            invalid(format_args!(
                "has no cluster {:?}, which its context {name:?} needs",
                context.cluster
            ))
        })?;
        let user_name = context.user.as_deref().unwrap_or_default();
        let user = match file.auth_infos.iter().find(|u| u.name == user_name) {
            Some(user) => Some(user.auth_info.clone().unwrap_or_default()),
            None => user_name.is_empty().then(AuthInfo::default),
        };
        Ok(Self {
            name: name.into(),
            cluster: cluster.cluster.clone().unwrap_or_default(),
            user,
            namespace: context.namespace.clone().filter(|n| !n.is_empty()),
        })
    }

    /// The server's URL. Without a scheme it is https, unless the context has nothing that TLS would protect or use.
    fn server(&self) -> Result<String, ConnectError> {
        let cluster = &self.cluster;
        let server =
            value(&cluster.server).ok_or_else(|| invalid("has no server for its cluster"))?;
        if server.contains("://") {
            return Ok(server.into());
        }
        let has_credential = self.user.iter().any(|user| {
            let fields = [
                &user.username,
                &user.token_file,
                &user.client_certificate,
                &user.client_certificate_data,
            ];
            fields.into_iter().any(|field| value(field).is_some())
                || secret(&user.token).is_some()
                || user.exec.is_some()
                || user.auth_provider.is_some()
        });
        let tls = has_credential
            || cluster.insecure_skip_tls_verify == Some(true)
            || value(&cluster.certificate_authority).is_some()
            || value(&cluster.certificate_authority_data).is_some();
        Ok(format!("{}://{server}", if tls { "https" } else { "http" }))
    }

    /// A configuration of the fields that hold data. None of those that name a file or a program is copied.
    fn embedded(&self) -> Result<Config, ConnectError> {
        let cluster = &self.cluster;
        let server = proxy::url(&self.server()?, &["https", "http"]).ok_or_else(|| {
            invalid("has an invalid server; write it like https://api.example.com:6443")
        })?;
        let mut config = Config::new(server);
        config.auth_info = self.credential()?;
        if let Some(namespace) = &self.namespace {
            config.default_namespace.clone_from(namespace);
        }
        config.accept_invalid_certs = cluster.insecure_skip_tls_verify == Some(true);
        config.disable_compression = cluster.disable_compression == Some(true);
        if let Some(name) = value(&cluster.tls_server_name) {
            ServerName::try_from(name).map_err(|_| {
                invalid("has an invalid tls-server-name; write a host name, without scheme or port")
            })?;
            config.tls_server_name = Some(name.into());
        }
        if let Some(data) = value(&cluster.certificate_authority_data) {
            let pem = BASE64_STANDARD
                .decode(unwrapped(data))
                .map_err(|_| invalid("has certificate-authority-data that is not base64"))?;
            trust(&mut config, &pem)?;
        }
        let environment = |name: &str| std::env::var(name).ok();
        config.proxy_url =
            proxy::select(&config.cluster_url, value(&cluster.proxy_url), environment)?;
        Ok(config)
    }

    /// The user's embedded credential.
    fn credential(&self) -> Result<AuthInfo, ConnectError> {
        let Some(user) = &self.user else {
            return Ok(AuthInfo::default());
        };
        let optional = |field, text: Option<&str>| text.map(|text| header(field, text)).transpose();
        let list = |field, all: &Vec<String>| -> Result<Vec<String>, ConnectError> {
            all.iter().map(|text| header(field, text)).collect()
        };
        let groups = user.impersonate_groups.as_ref();
        let extra = user.impersonate_user_extra.as_ref().map(|extra| {
            let checked = extra
                .iter()
                .map(|(key, all)| Ok((key.clone(), list("as-user-extra", all)?)));
            checked.collect::<Result<_, ConnectError>>()
        });
        Ok(AuthInfo {
            token: optional("token", secret(&user.token))?.map(Into::into),
            username: value(&user.username).map(Into::into),
            password: user.password.clone(),
            client_certificate_data: value(&user.client_certificate_data).map(unwrapped),
            client_key_data: secret(&user.client_key_data).map(|key| unwrapped(key).into()),
            impersonate: optional("as", value(&user.impersonate))?,
            impersonate_uid: optional("as-uid", value(&user.impersonate_uid))?,
            impersonate_groups: groups.map(|all| list("as-groups", all)).transpose()?,
            impersonate_user_extra: extra.transpose()?,
            ..AuthInfo::default()
        })
    }
}

/// Makes the certificates in `pem` the only CAs of a configuration.
fn trust(config: &mut Config, pem: &[u8]) -> Result<(), ConnectError> {
    let blocks = pem::parse_many(pem).unwrap_or_default().into_iter();
    let certificates: Vec<_> = blocks
        .filter(|block| block.tag() == "CERTIFICATE")
        .map(pem::Pem::into_contents)
        .collect();
    let verifies = config.cluster_url.scheme_str() == Some("https") && !config.accept_invalid_certs;
    if verifies && certificates.is_empty() {
        return Err(invalid(
            "has a certificate authority that holds no valid PEM certificate",
        ));
    }
    config.root_cert = Some(certificates);
    Ok(())
}
