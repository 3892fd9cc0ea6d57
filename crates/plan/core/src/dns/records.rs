//! The records that a list of targets stands for.

use std::collections::BTreeSet;
use std::net::IpAddr;

use farshore_common::text::is_name;
use farshore_common::words;
use farshore_plan_api::dns::Dns;

pub(crate) const A: &str = "A";
pub(crate) const AAAA: &str = "AAAA";
pub(crate) const CNAME: &str = "CNAME";

/// The type and the data of each record of a name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Records(pub BTreeSet<(&'static str, String)>);

/// Whether this is a name in DNS, in lower case and without a final dot. One that ends in digits is a mistyped address.
pub(crate) fn is_host_name(text: &str) -> bool {
    let is_label = |label: &str| is_name(label) && label.len() <= 63;
    let last = text.rsplit('.').next().unwrap_or_default();
    is_name(text) && text.split('.').all(is_label) && !last.chars().all(|c| c.is_ascii_digit())
}

/// An address has the one spelling in which a server's answer has it.
pub(crate) fn record(target: &str) -> (&'static str, String) {
    match target.parse() {
        Ok(IpAddr::V4(address)) => (A, address.to_string()),
        Ok(IpAddr::V6(address)) => (AAAA, address.to_string()),
        Err(_) => (CNAME, target.into()),
    }
}

impl Records {
    /// Those that send clients to a site.
    pub fn of_site(dns: &Dns, site: &str) -> Self {
        let targets = dns.targets.get(site).into_iter().flatten();
        Self(targets.map(|target| record(target)).collect())
    }

    pub fn types(&self) -> BTreeSet<&'static str> {
        self.0.iter().map(|(type_, _)| *type_).collect()
    }

    /// Those that `other` lacks.
    pub fn without(&self, other: &Self) -> Self {
        Self(&self.0 - &other.0)
    }

    /// Their data, for a message.
    pub fn list(&self) -> String {
        match &Vec::from_iter(self.0.iter().map(|(_, data)| data))[..] {
            [] => "no record".into(),
            all => words::list(all),
        }
    }
}
