//! What the operator hands to Velero, judged by the simulated Velero and the embedded API server.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod modifiers;
