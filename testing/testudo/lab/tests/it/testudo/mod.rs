//! Testudo as a whole: the operator under its RBAC, a simulated Velero, an object store and real files.
//!
//! A test reads the `record` or starts a lab of its own, in virtual time, or on real API servers with `FARSHORE_ENGINE=kube`. Whatever
//! else it asserts, it fails if the oracle saw a violation. `FARSHORE_LOG=farshore=debug` shows the logs.

mod admission;
mod backups;
mod churn;
mod compatibility;
mod coverage;
mod data_sync;
mod differences;
mod failures;
mod fencing;
mod following;
mod hub_loss;
mod inputs;
mod kubernetes;
mod last_copy;
mod lossless;
mod metrics;
mod operations;
mod operators;
mod overlap;
mod pitfalls;
mod points;
mod production;
mod record;
mod recoverable;
mod registration;
mod site_loss;
mod snapshots;
mod source;
mod story;
mod sync_faults;
mod velero_install;
mod volumes;
mod whole_application;

use anyhow::Result;
use farshore_testudo_lab::{App, Options, User};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use farshore_lab::lab::LabOptions;
use farshore_lab::scenario::pass;

/// The scenarios' options with rare heartbeats, since nothing reads the nodes' Leases.
fn options() -> LabOptions {
    let mut options = farshore_lab::scenario::options();
    options.timings.node_heartbeat = std::time::Duration::from_secs(120);
    options
}

/// A user whose lab's invariants are checked when the test ends.
struct CheckedUser(User);

impl std::ops::Deref for CheckedUser {
    type Target = User;

    fn deref(&self) -> &User {
        &self.0
    }
}

impl Drop for CheckedUser {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.check_invariants().unwrap();
        }
    }
}

/// A lab in which nothing is registered yet.
async fn lab_of(testudo: Options) -> Result<CheckedUser> {
    Ok(CheckedUser(
        User::start(options(), testudo, CancellationToken::new()).await?,
    ))
}

/// A lab with the DisasterConfig `east-west` Ready.
async fn lab() -> Result<CheckedUser> {
    let user = lab_of(Options::default()).await?;
    user.register().await?;
    Ok(user)
}

/// [`App::shop`] without its database, for tests in which a second volume has no part.
fn small_shop() -> App {
    App::new("shop").deployment("web")
}

/// A lab in which [`App::shop`] runs on east and its instance `shop` is Protected.
async fn protected_shop() -> Result<CheckedUser> {
    let user = lab().await?;
    user.protect(&App::shop(), json!({})).await?;
    Ok(user)
}
