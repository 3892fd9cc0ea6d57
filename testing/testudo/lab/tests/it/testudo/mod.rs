//! Testudo as a whole: the operator under its RBAC, a simulated Velero, an object store and real files.
//!
//! A test reads the `record` or starts a lab of its own, in virtual time, or on real API servers with `FARSHORE_ENGINE=kube`. Whatever
//! else it asserts, it fails if the oracle saw a promise broken. `FARSHORE_LOG=farshore=debug` shows the logs.

mod admission;
mod backups;
mod compatibility;
mod coverage;
mod data_sync;
mod differences;
mod kubernetes;
mod metrics;
mod operations;
mod overlap;
mod pitfalls;
mod record;
mod registration;
mod source;
mod story;
mod sync_faults;

use std::sync::Arc;

use anyhow::Result;
use farshore_lab::lab::Lab;
use farshore_lab::testudo::{App, Options, User};
use serde_json::json;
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
async fn lab_of(testudo: Options) -> Result<Scene> {
    if let Ok(filter) = EnvFilter::try_from_env("FARSHORE_LOG") {
        let _ = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_test_writer()
            .try_init();
    }
    let lab = Lab::with_testudo(options(), testudo, CancellationToken::new()).await?;
    Ok(Scene(User::new(Arc::new(lab))?))
}

/// A lab with the DisasterConfig `east-west` Ready.
async fn lab() -> Result<Scene> {
    let user = lab_of(Options::default()).await?;
    user.register().await?;
    Ok(user)
}

/// A lab in which [`App::shop`] runs on east and its instance `shop` is Protected, without a schedule.
async fn protected_shop() -> Result<Scene> {
    let user = lab().await?;
    user.protect(&App::shop(), json!({})).await?;
    Ok(user)
}
