//! The tests of Site Recovery's simulators, its scenarios and its upgrade.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

mod counts;
mod drbd_kernel;
mod drbd_pair;
mod drbd_properties;
mod drbd_rates;
mod guest;
mod pair;
mod peers;
mod scenarios;
mod simulators;
mod slow;
mod upgrade {
    mod deleted_vm;
    #[cfg(target_os = "linux")]
    mod node;
    mod points;
    mod site_recovery;
    mod witness;
}
