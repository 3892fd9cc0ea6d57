//! The console's two cookies. No script can read them, and other sites cannot send them with a change.

use http::HeaderMap;
use http::header::{COOKIE, HeaderName, SET_COOKIE};

use crate::settings::Settings;

/// Names the session.
pub const SESSION: &str = "session";
/// Ties the answer of a login provider to the browser that asked.
pub const LOGIN: &str = "login";

/// `__Host-` keeps neighbouring hosts, such as the other Routes of a cluster, from setting it (RFC 6265bis, 4.1.3.2). Cookies
/// know no ports, and two labs share a host.
fn full_name(settings: &Settings, name: &str) -> String {
    match settings.url.as_ref().filter(|_| !settings.is_secure()) {
        Some(url) => format!(
            "farshore-{name}-{}",
            url.rsplit([':', '/']).next().unwrap_or_default()
        ),
        None => format!("__Host-farshore-{name}"),
    }
}

pub fn get<'a>(settings: &Settings, headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let prefix = full_name(settings, name) + "=";
    let lines = headers
        .get_all(COOKIE)
        .iter()
        .filter_map(|line| line.to_str().ok());
    lines
        .flat_map(|line| line.split(';'))
        .find_map(|pair| pair.trim().strip_prefix(&prefix))
}

/// An empty value removes it.
pub fn set(settings: &Settings, name: &str, value: &str) -> (HeaderName, String) {
    let secure = if settings.is_secure() { "; Secure" } else { "" };
    let age = if value.is_empty() { "; Max-Age=0" } else { "" };
    // Lax, so that the link in a page to the person on call opens logged in.
    (
        SET_COOKIE,
        format!(
            "{}={value}; Path=/; HttpOnly; SameSite=Lax{secure}{age}",
            full_name(settings, name)
        ),
    )
}
