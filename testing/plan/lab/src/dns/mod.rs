//! The lab's DNS: the zone `example.com` on two authoritative servers, external-dns on each cluster, and clients.
//!
//! At first [`NAME`] points at east, and has the TXT record of its owner.

mod client;
pub(crate) mod external_dns;
mod servers;
mod zone;

pub use client::Client;
pub use servers::connect;
pub use zone::{EAST, NAME, OWNER, SERVERS, WEST, Zone};
