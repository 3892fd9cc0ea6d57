//! The commands that `kubectl dr` and `pgctl` share.

pub(crate) mod config;
pub(crate) mod covering_plan;
pub(crate) mod evacuate;
pub(crate) mod explain;
pub(crate) mod failover;
pub(crate) mod failover_status;
pub(crate) mod group;
mod node_move;
pub(crate) mod object;
pub(crate) mod options;
pub(crate) mod plans;
pub(crate) mod plugin;
pub(crate) mod proposals;
pub(crate) mod protect;
pub(crate) mod protect_plan;
pub(crate) mod readiness;
pub(crate) mod recover;
pub(crate) mod repair;
pub(crate) mod run;
pub(crate) mod session;
pub(crate) mod spelling;
mod take_over;
pub(crate) mod test_failover;
pub(crate) mod verbs;
pub(crate) mod whatif;
pub(crate) mod zone;
