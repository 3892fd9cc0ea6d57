//! Ramen as a whole: both operators under their RBAC, a storage array with real records, GitOps, and either transport.
//!
//! A test starts a lab of its own, in virtual time, or on real API servers with `FARSHORE_ENGINE=kube`. Whatever else it
//! asserts, it fails if the oracle saw a violation. `FARSHORE_LOG=farshore=debug` shows the logs.

mod bad_input;
mod ceph;
mod claims;
mod coverage;
mod discovered;
mod enabling;
mod fencing;
mod group_content;
mod hub_copy;
mod hub_loss;
mod last_copy;
mod mirroring;
mod moving;
mod needs;
mod objects;
mod oracle;
mod owning;
mod pairs;
mod production;
mod quiet;
mod relocating;
mod schemas;
mod schemes;
mod setbacks;
mod siblings;
mod simulators;
mod standby;
mod steps;
mod stores;
mod story;
mod takeover;
mod test_failover;
mod uninstall;
mod volsync;
mod volsync_simulator;

use anyhow::Result;
use farshore_ramen_lab::{Options, User};
use tokio_util::sync::CancellationToken;

use farshore_lab::lab::LabOptions;
use farshore_lab::profile::Profile;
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
async fn lab_of(ramen: Options) -> Result<CheckedUser> {
    Ok(CheckedUser(
        User::start(options(), ramen, CancellationToken::new()).await?,
    ))
}

/// A lab in the profile production, with its DRClusters and DRPolicies.
async fn production_lab(ramen: Options) -> Result<CheckedUser> {
    let lab = options().with_profile(Profile::Production);
    let user = CheckedUser(User::start(lab, ramen, CancellationToken::new()).await?);
    Box::pin(user.register()).await?;
    Ok(user)
}

/// A lab without our operators, in which a test plays Ramen.
async fn bare() -> Result<CheckedUser> {
    lab_of(Options {
        operators: false,
        ..Options::default()
    })
    .await
}
