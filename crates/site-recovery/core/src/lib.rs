//! Every decision of Site Recovery, pure: no I/O, no async, no clock, no client.
//!
//! A reconciler elsewhere reads the world into one of the `Observed` structs of this crate, calls
//! `decide(&Observed, now)` and carries out the steps that come back, in order. A reader learns how
//! protection and failover work from this folder alone.

pub mod admission;
pub mod drbd;
pub mod explain;
pub mod failover;
pub mod group;
pub mod kinds;
pub mod needs;
pub mod placement;
pub mod protection;
pub mod remedy;
pub mod replication;
pub mod test_failover;
pub mod vm;
pub mod zone;
