//! NO_PROXY, as Go's `net/http` matches it.

use std::net::{IpAddr, Ipv6Addr};

use ipnet::IpNet;

/// Whether this host and port are reached directly. Loopback always is. An entry that cannot be read matches nothing.
pub(super) fn exempts(list: &str, host: &str, port: u16) -> bool {
    let host = host.to_lowercase();
    let address = ip(&host);
    if host == "localhost" || address.is_some_and(|address| address.is_loopback()) {
        return true;
    }
    list.to_lowercase().split(',').map(str::trim).any(|entry| {
        if entry == "*" {
            return true;
        }
        if let Ok(network) = entry.parse::<IpNet>() {
            return address.is_some_and(|address| network.contains(&address));
        }
        let (name, only_port) = match entry.rsplit_once(':') {
            Some(parts) if entry.parse::<Ipv6Addr>().is_err() => parts,
            _ => (entry, ""),
        };
        let matches = match address {
            Some(_) => ip(name) == address,
            None => covers(name, &host),
        };
        matches && (only_port.is_empty() || only_port.parse() == Ok(port))
    })
}

fn ip(host: &str) -> Option<IpAddr> {
    let address: IpAddr = host.trim_matches(['[', ']']).parse().ok()?;
    Some(address.to_canonical())
}

/// `example.com` covers itself and its subdomains; `.example.com` and `*.example.com` only the subdomains.
fn covers(domain: &str, host: &str) -> bool {
    match domain.strip_prefix("*.").or(domain.strip_prefix('.')) {
        Some(parent) => host.ends_with(&format!(".{parent}")),
        None => !domain.is_empty() && (host == domain || host.ends_with(&format!(".{domain}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::exempts;

    #[test]
    fn entries_match_as_in_go() {
        for (list, host, direct) in [
            ("", "localhost", true),
            ("", "127.8.0.1", true),
            ("", "[::1]", true),
            ("", "api.example.com", false),
            ("a, *", "api.example.com", true),
            ("Example.com", "example.COM", true),
            ("example.com", "api.example.com", true),
            ("example.com", "badexample.com", false),
            (".example.com", "example.com", false),
            (".example.com", "api.example.com", true),
            ("*.example.com", "example.com", false),
            ("*.example.com", "a.b.example.com", true),
            ("example.com:6443", "api.example.com", true),
            ("example.com:443", "api.example.com", false),
            (" ,, <local>, http://x/, example.com ,", "example.com", true),
            (",:6443", "example.com.", false),
            ("192.0.2.0/24", "192.0.2.7", true),
            ("192.0.2.1/24", "192.0.2.7", true),
            ("192.0.2.0/24", "198.51.100.7", false),
            ("192.0.2.0/24", "example.com", false),
            ("192.0.2.7:6443", "192.0.2.7", true),
            ("192.0.2.7:443", "192.0.2.7", false),
            (".2.7", "192.0.2.7", false),
            ("2001:db8::/32", "[2001:db8::7]", true),
            ("2001:db8:0::7", "[2001:db8::7]", true),
            ("[2001:db8::7]:6443", "[2001:db8::7]", true),
            ("[2001:db8::7]:443", "[2001:db8::7]", false),
        ] {
            assert_eq!(exempts(list, host, 6443), direct, "{list:?} {host}");
        }
    }
}
