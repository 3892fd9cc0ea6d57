//! What every process shares: clients, the clock, the controller API, events, leader election, admission webhooks,
//! metrics, probes, S3, DNS. The only crate that builds clients or reads the clock.
//!
//! The body of an `async fn` is compiled in every crate that awaits it, with all that it awaits itself. So what is large
//! and used from everywhere returns a boxed future here and in the other crates: it is compiled once.

mod certificate;
mod clock;
mod connect;
mod connection;
pub mod converge;
pub mod definitions;
pub mod dns;
pub mod dry_run;
mod endpoint;
mod error;
pub mod events;
pub mod exec;
pub mod failure;
pub mod frame;
pub mod health;
pub mod kubeconfig;
pub mod leader;
pub mod listening;
pub mod metrics;
pub mod needs;
pub mod node_report;
mod process;
mod proxy;
pub mod reconcile;
pub mod rejection;
pub mod s3;
pub mod secret;
pub mod serve;
mod timeouts;
mod tls;
pub mod webhook;

pub use clock::Clock;
pub use connect::{Connector, Factory, Wrap, client, own_cluster};
pub use endpoint::{Endpoint, OnBind, OnServe};
pub use error::{ConnectError, ProcessError};
pub use listening::beside;
pub use process::Process;
pub use timeouts::{TimeoutLayer, Timeouts};
pub use tokio_util::sync::CancellationToken;
