//! A kubeconfig from a Secret or another object. Whoever can write that object must not be able to run a program or read
//! a file with the permissions of the process that reads it.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use jiff::Timestamp;
use kube::Config;
use serde_json::{Map, Value};

use super::{Context, expiry, invalid, parse, secret, unwrapped, value};
use crate::ConnectError;

/// The current context of a kubeconfig that a cluster holds. It has no `Debug`: it holds a credential.
pub struct Stored(Context);

impl Stored {
    /// Reads a kubeconfig. Nothing that it names is opened.
    pub fn parse(file: &[u8]) -> Result<Self, ConnectError> {
        Context::select(&parse(file).map_err(invalid)?, None).map(Self)
    }

    /// The configuration of a client, from embedded data only.
    pub fn config(&self) -> Result<Config, ConnectError> {
        self.check()?;
        self.0.embedded()
    }

    /// The name of the context.
    pub fn context(&self) -> &str {
        &self.0.name
    }

    /// The URL of the API server.
    pub fn server(&self) -> Result<String, ConnectError> {
        self.0.server()
    }

    /// The bearer token, without surrounding white space.
    pub fn token(&self) -> Option<&str> {
        secret(&self.0.user.as_ref()?.token)
    }

    /// The unverified claims of the token, if it is a JSON Web Token.
    pub fn claims(&self) -> Option<Value> {
        let claims = self.token()?.split('.').nth(1)?;
        serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).ok()?).ok()
    }

    /// When the token expires, or without a token the client certificate.
    pub fn expires(&self) -> Option<Timestamp> {
        if self.token().is_some() {
            return Timestamp::from_second(self.claims()?["exp"].as_i64()?).ok();
        }
        let data = value(&self.0.user.as_ref()?.client_certificate_data)?;
        let first = pem::parse(BASE64_STANDARD.decode(unwrapped(data)).ok()?).ok()?;
        expiry::not_after(first.contents())
    }

    /// How the server is reached and verified, as the `cluster` of another kubeconfig.
    pub fn endpoint(&self) -> Value {
        let cluster = &self.0.cluster;
        let texts = [
            ("server", &cluster.server),
            (
                "certificate-authority-data",
                &cluster.certificate_authority_data,
            ),
            ("tls-server-name", &cluster.tls_server_name),
            ("proxy-url", &cluster.proxy_url),
        ];
        let flags = [
            ("insecure-skip-tls-verify", cluster.insecure_skip_tls_verify),
            ("disable-compression", cluster.disable_compression),
        ];
        let texts = texts.map(|(key, field)| (key, value(field).map(Value::from)));
        let flags = flags.map(|(key, flag)| (key, flag.map(Value::from)));
        let set = texts.into_iter().chain(flags);
        Map::from_iter(set.filter_map(|(key, value)| Some((key.to_owned(), value?)))).into()
    }

    /// Refuses a kubeconfig that needs a program or a file, or whose credential cannot be sent. [`Context::embedded`] is
    /// the guard; without this check such a kubeconfig would connect anonymously.
    pub(crate) fn check(&self) -> Result<(), ConnectError> {
        let Context { cluster, user, .. } = &self.0;
        let user = user
            .as_ref()
            .ok_or_else(|| invalid("has no user of the name that its current context gives"))?;
        let programs = [
            ("exec", user.exec.is_some()),
            ("auth-provider", user.auth_provider.is_some()),
        ];
        if let Some((field, _)) = programs.into_iter().find(|(_, is_set)| *is_set) {
            return Err(invalid(format_args!(
                "uses {field}, and login plugins are never run for a stored kubeconfig. Store one with a ServiceAccount token, as `kubectl dr install` does"
            )));
        }
        let files = [
            ("tokenFile", &user.token_file),
            ("client-certificate", &user.client_certificate),
            ("client-key", &user.client_key),
            ("certificate-authority", &cluster.certificate_authority),
        ];
        match files.into_iter().find(|(_, path)| value(path).is_some()) {
            Some((field @ "tokenFile", _)) => Err(invalid(format_args!(
                "uses {field}, and files are never read for a stored kubeconfig. Put the token itself in `token`"
            ))),
            Some((field, _)) => Err(invalid(format_args!(
                "uses {field}, and files are never read for a stored kubeconfig. Embed the data with `kubectl config view --raw --flatten --minify`"
            ))),
            None => self.0.credential().map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVER: &str = "server: 'https://east:6443'";

    fn named(name: &str, cluster: &str, user: &str) -> String {
        format!(
            "current-context: east\ncontexts: [{{name: east, context: {{cluster: {name}, user: {name}}}}}]\nclusters: [{{name: {name}, cluster: {{{cluster}}}}}]\nusers: [{{name: {name}, user: {{{user}}}}}]\n"
        )
    }

    fn config(file: impl AsRef<[u8]>) -> Result<Config, String> {
        let stored = Stored::parse(file.as_ref());
        stored.and_then(|s| s.config()).map_err(|e| e.to_string())
    }

    #[test]
    fn programs_and_files_are_refused_whatever_the_entries_are_called() {
        let with_file = format!("{SERVER}, certificate-authority: ca.pem");
        for name in ["u", "1001", "''", "true", "1.5", "' '"] {
            for (cluster, user, field, advice) in [
                (
                    SERVER,
                    "exec: {command: plugin}",
                    "exec",
                    "kubectl dr install",
                ),
                (
                    SERVER,
                    "<<: {exec: {command: plugin}}",
                    "exec",
                    "ServiceAccount",
                ),
                (
                    SERVER,
                    "auth-provider: {name: gcp, config: {cmd-path: plugin}}",
                    "auth-provider",
                    "ServiceAccount",
                ),
                (SERVER, "tokenFile: token.txt", "tokenFile", "`token`"),
                (
                    SERVER,
                    "token: t, client-certificate: c.pem",
                    "client-certificate",
                    "--flatten",
                ),
                (SERVER, "client-key: k.pem", "client-key", "--flatten"),
                (&with_file, "token: t", "certificate-authority", "--flatten"),
            ] {
                let file = named(name, cluster, user);
                let why = config(&file).unwrap_err();
                assert!(
                    why.contains(&format!("uses {field},")) && why.contains(advice),
                    "{file}{why}"
                );

                let unchecked = Stored::parse(file.as_bytes())
                    .unwrap()
                    .0
                    .embedded()
                    .unwrap();
                let user = unchecked.auth_info;
                assert!(
                    user.exec.is_none() && user.auth_provider.is_none(),
                    "{file}"
                );
                assert_eq!(
                    [user.token_file, user.client_certificate, user.client_key],
                    [None, None, None]
                );
                assert_eq!(
                    (unchecked.root_cert, unchecked.root_cert_file),
                    (None, None)
                );
            }
        }
    }

    #[test]
    fn a_context_without_a_user_does_not_slip_past_the_check() {
        let file = named("''", SERVER, "exec: {command: plugin}").replace(", user: ''}", "}");
        assert!(config(file).unwrap_err().contains("uses exec"));
    }

    #[test]
    fn a_file_works_as_people_save_it() {
        let clean = named("u", SERVER, "token: t");
        let utf16 = |unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
            format!("\u{feff}{clean}")
                .encode_utf16()
                .flat_map(unit)
                .collect()
        };
        for file in [
            format!("---\n{clean}---\n").into_bytes(),
            format!("{clean}---\n# the end\n").into_bytes(),
            format!("\u{feff}{}", clean.replace('\n', "\r\n")).into_bytes(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
            named("u", SERVER, r#"token: " t\r\n", tokenFile: '', exec: null"#).into_bytes(),
            named("u", "server: 'east:6443'", "token: t").into_bytes(),
        ] {
            let config = config(&file).unwrap();
            assert_eq!(config.cluster_url, "https://east:6443/");
            assert_eq!(secret(&config.auth_info.token), Some("t"));
        }
        let plain = config(named("u", "server: 'localhost:8001'", "")).unwrap();
        assert_eq!(plain.cluster_url, "http://localhost:8001/");
    }

    #[test]
    fn an_invalid_value_is_named_and_not_quoted() {
        let beside = |field: &str| named("u", &format!("{SERVER}, {field}"), "token: t");
        let server = |url: &str| named("u", &format!("server: '{url}'"), "token: t");
        let user = |fields: &str| named("u", SERVER, fields);
        for (file, words) in [
            (user(r#"token: "SECRET\nSECRET""#), "`token`"),
            (user(r#"token: "SECRET\0""#), "`token`"),
            (user(r#"as: "SECRET\nb""#), "`as`"),
            (user(r#"as-uid: "SECRET\nb""#), "`as-uid`"),
            (user(r#"as-groups: ["SECRET\nb"]"#), "`as-groups`"),
            (
                user(r#"as-user-extra: {k: ["SECRET\nb"]}"#),
                "`as-user-extra`",
            ),
            (server("ftp://SECRET"), "invalid server"),
            (server("https://SECRET:99999"), "invalid server"),
            (server("https://:6443"), "invalid server"),
            (server("/SECRET"), "invalid server"),
            (server("SECRET host"), "invalid server"),
            (server(""), "no server"),
            (beside("tls-server-name: 'SECRET:443'"), "tls-server-name"),
            (
                beside("certificate-authority-data: 'SECRET!'"),
                "not base64",
            ),
            (
                beside("certificate-authority-data: SECRET00"),
                "no valid PEM",
            ),
            (beside("proxy-url: 'http://u:SECRET@a b'"), "proxy-url"),
            ("token: [SECRET".into(), "line 1"),
            ("users: SECRET".into(), "line 1"),
            ("- SECRET".into(), "line 1"),
            ("current-context: a\n".into(), "no context \"a\""),
            ("{}".into(), "current-context"),
            (
                user("").replace("users: [{name: u", "users: [{name: v"),
                "no user",
            ),
        ] {
            let why = config(&file).unwrap_err();
            assert!(
                why.contains(words) && !why.contains("SECRET"),
                "{file}\n{why}"
            );
        }
        assert!(config([0xFF, 0xFE, b'a']).unwrap_err().contains("UTF-8"));
    }
}
