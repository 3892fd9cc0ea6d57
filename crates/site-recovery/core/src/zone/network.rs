//! The replication network of a cluster.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// An IPv4 or IPv6 network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cidr {
    address: IpAddr,
    prefix: u32,
}

/// The bits of an address, and how many they are.
fn bits(address: IpAddr) -> (u128, u32) {
    match address {
        IpAddr::V4(address) => (address.to_bits().into(), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    }
}

impl Cidr {
    /// Whether this text is an address in the network.
    pub fn contains(&self, address: &str) -> bool {
        let (network, width) = bits(self.address);
        address.parse().map(bits).is_ok_and(|(address, its_width)| {
            let differing = (address ^ network).checked_shr(width - self.prefix);
            its_width == width && differing.unwrap_or(0) == 0
        })
    }
}

impl FromStr for Cidr {
    /// Why the text is no network, as a clause.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text.split_once('/').and_then(|(address, prefix)| {
            let digits = prefix.bytes().all(|b| b.is_ascii_digit());
            let (address, prefix) = (address.parse().ok()?, prefix.parse().ok()?);
            (digits && prefix <= bits(address).1).then_some(Self { address, prefix })
        });
        parsed.ok_or_else(|| {
            format!("{text:?} is not a network in CIDR notation, such as 192.0.2.0/24")
        })
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_the_addresses_of_its_family_that_share_its_prefix() {
        for (network, address, contained) in [
            ("10.1.0.0/16", "10.1.255.3", true),
            ("10.1.0.0/16", "10.2.0.1", false),
            ("10.1.2.3/23", "10.1.3.9", true),
            ("10.1.2.3/32", "10.1.2.4", false),
            ("0.0.0.0/0", "192.0.2.1", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "fd00::1", true),
            ("fd00:1::/64", "fd00:1::7", true),
            ("fd00:1::/64", "fd00:2::7", false),
            ("10.0.0.0/8", "node-1", false),
        ] {
            let cidr: Cidr = network.parse().unwrap();
            assert_eq!(cidr.contains(address), contained, "{network} {address}");
        }
    }

    #[test]
    fn anything_else_is_no_network() {
        for text in [
            "",
            "10.0.0.0",
            "10.0.0.0/33",
            "::/129",
            "10.0.0/8",
            "10.0.0.0/+8",
            "eth1",
            " 10.0.0.0/8",
        ] {
            assert!(text.parse::<Cidr>().is_err(), "{text}");
        }
    }
}
