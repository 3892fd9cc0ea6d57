//! Route 53's alias records. By default, external-dns publishes a CNAME to a host of AWS as an alias, for which the
//! servers answer with that host's addresses.
//!
//! Route 53 takes no alias beside a CNAME, and external-dns deletes neither. So a name has to keep the form that it has.

use farshore_plan_api::dns::Dns;

/// Those of external-dns's `canonicalHostedZones`.
const DOMAINS: [&str; 5] = [
    ".amazonaws.com",
    ".amazonaws.com.cn",
    ".amazonaws.eu",
    ".awsglobalaccelerator.com",
    ".cloudfront.net",
];

/// How a host name is published.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Form {
    Alias,
    Cname,
}

pub(crate) fn is_aws_host(target: &str) -> bool {
    DOMAINS.iter().any(|domain| target.ends_with(domain))
}

/// Whether an alias can point at either site.
pub(crate) fn is_possible(dns: &Dns) -> bool {
    let mut targets = dns.targets.values().flatten();
    targets.all(|target| is_aws_host(target))
}
