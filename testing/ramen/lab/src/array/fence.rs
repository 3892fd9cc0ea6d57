//! The array's list of blocked networks. It keeps a site from the volumes that both sites share.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::{Array, State};

/// The address from which each site reaches the array.
const ADDRESSES: [(&str, Ipv4Addr); 2] = [
    ("east", Ipv4Addr::new(10, 1, 0, 1)),
    ("west", Ipv4Addr::new(10, 2, 0, 1)),
];

fn contains(cidr: &str, address: Ipv4Addr) -> Option<bool> {
    let (network, prefix) = cidr.split_once('/')?;
    let differing = u32::from(network.parse::<Ipv4Addr>().ok()?) ^ u32::from(address);
    Some(differing.leading_zeros() >= prefix.parse().ok()?)
}

pub(super) fn blocks(cidrs: &BTreeSet<String>, site: &str) -> bool {
    ADDRESSES.iter().any(|(own, address)| {
        *own == site
            && cidrs
                .iter()
                .any(|cidr| contains(cidr, *address) == Some(true))
    })
}

impl State {
    pub(super) fn is_blocked(&self, site: &str, handle: &str) -> bool {
        let volume = self.volumes.get(handle);
        volume.is_some_and(|volume| volume.is_stretched()) && blocks(&self.blocked, site)
    }
}

impl Array {
    /// Blocks networks, or lifts their blocks. East has the address 10.1.0.1, and west 10.2.0.1.
    pub fn fence(&self, cidrs: &[String], on: bool) {
        let blocked = &mut self.state().blocked;
        if on {
            blocked.extend(cidrs.iter().cloned());
        } else {
            blocked.retain(|cidr| !cidrs.contains(cidr));
        }
    }

    /// Whether a site can neither mount nor write shared volumes.
    pub fn is_fenced(&self, site: &str) -> bool {
        blocks(&self.state().blocked, site)
    }
}
