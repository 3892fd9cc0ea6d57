//! The tools and the documentation, typed into a terminal beside a running lab. One binary.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

mod dr;
mod five_commands;
mod helm;
mod installed;
mod link;
mod lost_hub;
mod night;
mod openshift;
mod plans;
mod points;
mod queue;
mod quickstart;
mod ramen;
mod ramen_test;
mod reader;
mod runbook;
mod sample;
mod setup;
mod terminal;
mod testudo;
mod testudo_defaults;
mod tools;
mod upgrade;
mod verdicts;
mod vm_defaults;
mod whatif;
mod witness;
