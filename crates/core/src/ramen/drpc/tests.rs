//! Decisions about DRPCs.
