//! Which proxy a server is reached through, by kubectl's rules. kube's own support matches NO_PROXY against the proxy
//! instead of the server, ignores HTTP_PROXY, and quotes the proxy's password in errors.

mod no_proxy;
mod transport;

use http::Uri;

pub(crate) use transport::{ProxyError, direct, service};

use crate::ConnectError;

/// A URL with one of these schemes, a host, and a valid port if it has one.
pub(crate) fn url(text: &str, schemes: &[&str]) -> Option<Uri> {
    let url: Uri = text.parse().ok()?;
    let host = url.host().filter(|host| !host.is_empty())?;
    // `Uri` takes a port that is no number for none.
    let has_valid_port = url.port().is_some() || url.authority()?.as_str().ends_with(host);
    (has_valid_port && schemes.contains(&url.scheme_str()?)).then_some(url)
}

const SCHEMES: [&str; 4] = ["http", "https", "socks5", "socks5h"];

/// The proxy for `server`: the kubeconfig's `proxy-url`, which NO_PROXY does not affect, or else the environment's.
pub(crate) fn select(
    server: &Uri,
    proxy_url: Option<&str>,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<Option<Uri>, ConnectError> {
    let parse = |text: &str, origin: &str| {
        url(text, &SCHEMES).map(Some).ok_or_else(|| {
            ConnectError::Invalid(format!(
                "{origin} is invalid; write it like http://proxy.example.com:3128 (or https://, socks5://), and percent-encode a password"
            ))
        })
    };
    if let Some(text) = proxy_url {
        return parse(text, "the proxy-url of the kubeconfig");
    }
    let variable = |name: &str| {
        let set = |name: &str| environment(name).filter(|value| !value.trim().is_empty());
        set(name).or_else(|| set(&name.to_lowercase()))
    };
    let name = match server.scheme_str() {
        Some("https") => "HTTPS_PROXY",
        _ => "HTTP_PROXY",
    };
    let exempt = variable("NO_PROXY").unwrap_or_default();
    match variable(name).as_deref().map(str::trim) {
        None => Ok(None),
        Some(_) if no_proxy::exempts(&exempt, server.host().unwrap_or_default(), port(server)) => {
            Ok(None)
        }
        Some(text) if text.contains("://") => parse(text, name),
        Some(text) => parse(&format!("http://{text}"), name),
    }
}

fn port(url: &Uri) -> u16 {
    url.port_u16().unwrap_or(match url.scheme_str() {
        Some("https") => 443,
        Some("http") => 80,
        _ => 1080,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(server: &str, proxy_url: Option<&str>, variables: &str) -> Result<String, String> {
        let environment = |name: &str| {
            let mut all = variables.split(' ').filter_map(|pair| pair.split_once('='));
            all.find(|(key, _)| *key == name)
                .map(|(_, value)| value.to_owned())
        };
        let proxy = select(&server.parse().unwrap(), proxy_url, environment);
        let proxy = proxy.map_err(|why| why.to_string())?;
        Ok(proxy.map_or("direct".into(), |proxy| proxy.to_string()))
    }

    #[test]
    fn the_environment_is_read_as_kubectl_reads_it() {
        for (server, variables, proxy) in [
            ("https://east", "", "direct"),
            (
                "https://east",
                "HTTPS_PROXY=http://a https_proxy=http://b",
                "http://a/",
            ),
            (
                "https://east",
                "HTTPS_PROXY= https_proxy=socks5://b",
                "socks5://b/",
            ),
            ("https://east", "https_proxy=b:3128", "http://b:3128/"),
            ("https://east", "HTTP_PROXY=http://a", "direct"),
            ("http://east", "HTTPS_PROXY=http://a", "direct"),
            ("http://east", "http_proxy=http://a", "http://a/"),
            (
                "https://east",
                "HTTPS_PROXY=http://a no_proxy=east:443",
                "direct",
            ),
            (
                "https://east",
                "HTTPS_PROXY=http://a NO_PROXY=a no_proxy=east",
                "http://a/",
            ),
            ("https://127.0.0.1:6443", "HTTPS_PROXY=ftp://a", "direct"),
        ] {
            assert_eq!(
                selected(server, None, variables).unwrap(),
                proxy,
                "{server} {variables}"
            );
        }
    }

    #[test]
    fn proxy_url_wins_over_the_environment() {
        let variables = "HTTPS_PROXY=http://a NO_PROXY=*";
        let proxy = selected("https://127.0.0.1", Some("http://b"), variables);
        assert_eq!(proxy.unwrap(), "http://b/");
    }

    #[test]
    fn an_invalid_proxy_is_named_without_its_password() {
        let why = selected("https://east", None, "HTTPS_PROXY=ftp://u:SECRET@a").unwrap_err();
        assert!(
            why.contains("HTTPS_PROXY") && !why.contains("SECRET"),
            "{why}"
        );
    }
}
