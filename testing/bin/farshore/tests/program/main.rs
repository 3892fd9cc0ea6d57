//! Tests of the program `farshore`, and of the released interfaces of all engines.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

mod engine;
mod installed;
mod one_answer;
mod upgrade {
    mod interfaces;
    mod reasons;
}
