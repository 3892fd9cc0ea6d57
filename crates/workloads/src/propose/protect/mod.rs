//! Protecting and unprotecting, and the groups and rules of Site Recovery.
//!
//! The hub does not show what a protection would find on the sites. So an intent names its [lists](crate::site_lists), which the client reads
//! once, however many VMs it has.

pub mod group;
pub mod mappings;
pub mod namespaces;
pub mod overlap;
pub mod placement;
pub mod rule;
mod snapshots;
pub mod survey;
pub mod unprotect;
mod validation;
pub mod vms;
