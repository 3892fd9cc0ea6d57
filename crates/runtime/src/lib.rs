//! What every process shares: clients, the clock, apply and status helpers, events, controllers,
//! leader election, admission webhooks, metrics. The only crate that builds clients or reads the clock.
//!
//! The body of an `async fn` is compiled in every crate that awaits it, with all that it awaits itself. So what is large
//! and used from everywhere returns a boxed future here and in the other crates: it is compiled once.

pub mod apply;
mod certificate;
mod clock;
mod connect;
pub mod controller;
mod door;
pub mod dry_run;
pub mod events;
pub mod failure;
pub mod frame;
pub mod kubeconfig;
pub mod leader;
pub mod list;
pub mod listening;
pub mod metrics;
pub mod node_report;
mod patience;
mod process;
mod proxy;
pub mod remote;
pub mod s3;
pub mod secret;
pub mod triggers;
pub mod webhook;

pub use clock::Clock;
pub use connect::{ConnectError, Connector, Factory, Wrap, client, own_cluster};
pub use door::{Door, Given, Told};
pub use listening::beside;
pub use patience::{Patience, PatienceLayer};
pub use process::{Process, ProcessError};
pub use tokio_util::sync::CancellationToken;
