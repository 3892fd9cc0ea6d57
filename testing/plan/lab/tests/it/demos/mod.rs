//! The demos, in virtual time. They take longest, and tests start in the order of their names, so this one comes early.

mod ransomware;
mod unattended;
mod worst_night;
