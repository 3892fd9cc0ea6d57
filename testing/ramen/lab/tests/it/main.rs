//! The scenario and upgrade tests of Ramen.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

mod ramen;
mod upgrade {
    mod ramen;
    mod volsync;
}
