//! Ramen as a whole: both operators under their RBAC, a storage array with real records, GitOps, and either transport.
//!
//! A test starts a lab of its own, in virtual time, or on real API servers with `FARSHORE_ENGINE=kube`. Whatever else it
//! asserts, it fails if the oracle saw a promise broken. `FARSHORE_LOG=farshore=debug` shows the logs.

mod bad_input;
mod claims;
mod coverage;
mod enabling;
mod group_content;
mod hub_loss;
mod moving;
mod oracle;
mod quiet;
mod schemes;
mod setbacks;
mod siblings;
mod simulators;
mod steps;
mod story;

use std::sync::Arc;

use anyhow::Result;
use farshore_lab::lab::Lab;
use farshore_lab::ramen::{Options, User};
use tokio_util::sync::CancellationToken;
use tracing_subscriber::EnvFilter;

use crate::setting::{options, pass};

/// A user whose lab is judged when the test ends.
struct Scene(User);

impl std::ops::Deref for Scene {
    type Target = User;

    fn deref(&self) -> &User {
        &self.0
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.promises_kept().unwrap();
        }
    }
}

/// A lab in which nothing is registered yet.
async fn lab_of(ramen: Options) -> Result<Scene> {
    if let Ok(filter) = EnvFilter::try_from_env("FARSHORE_LOG") {
        let _ = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_test_writer()
            .try_init();
    }
    let lab = Lab::with_ramen(options(), ramen, CancellationToken::new()).await?;
    Ok(Scene(User::new(Arc::new(lab))?))
}

/// A lab without our operators, in which a test plays Ramen.
async fn bare() -> Result<Scene> {
    lab_of(Options {
        operators: false,
        ..Options::default()
    })
    .await
}
