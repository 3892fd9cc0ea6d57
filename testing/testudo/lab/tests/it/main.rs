//! The scenario and upgrade tests of Testudo.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

mod testudo;
mod upgrade {
    mod points;
    mod testudo;
}
