//! Disasters, rehearsed: the whole lab in virtual time, faults drawn from a seed, the safety
//! invariants checked at every write. One seed, one history.

pub mod branches;
pub mod checker;
pub mod court;
pub mod draw;
pub mod histories;
pub mod model;
pub mod moments;
pub mod outcome;
pub mod ramen;
pub mod schedule;
pub mod script;
pub mod serve;
pub mod shrink;
pub mod stage;
pub mod testudo;
pub mod trace;
pub mod world;
