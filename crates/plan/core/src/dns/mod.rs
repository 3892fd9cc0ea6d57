//! What plans know of DNS and of external-dns.
//!
//! A run writes the targets into the plan's [`endpoint`], and external-dns publishes them. external-dns reports no result,
//! so only the authoritative [`servers`] show whether it has. It changes no record of which it is not the [`owner`].

pub(crate) mod alias;
pub(crate) mod endpoint;
pub(crate) mod owner;
pub(crate) mod records;
pub(crate) mod servers;
