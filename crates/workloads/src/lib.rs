//! What the CLIs and the console know about workloads, without I/O: [`sources`] names what they read of the hub, [`board`]
//! gives each workload its state, [`assess`] judges a failover, and [`whatif`] does that for an assumed loss.
//! After a real loss, [`lost_site`] orders what to do, and [`remedy`] chooses what replaces a failover that would not work.
//! [`offers`] lists the actions of each row for the console.
//! [`points`] has its recovery points, and [`dependents`] what its deletion would affect.
//! [`new_plan`] writes a plan for what is protected, and [`fleet`] previews and paces the protection of many VMs.
//! [`report`] accounts for all of that to an auditor, also for what is [`unprotected`].

pub mod action;
pub mod assess;
pub mod board;
pub mod dependents;
pub mod fleet;
pub mod git;
pub mod lost_site;
pub mod migrate;
pub mod new_plan;
pub mod offers;
pub mod points;
pub mod propose;
pub mod protect_plan;
pub mod remedy;
pub mod report;
mod schema;
pub mod site_lists;
pub mod sources;
pub mod unprotected;
pub mod whatif;
