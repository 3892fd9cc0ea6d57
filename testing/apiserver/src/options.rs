//! How a server is set up.

use std::sync::Arc;

use jiff::Timestamp;

use crate::routes::Hooks;

/// 2026-01-01T00:00:00Z in Unix seconds.
const EPOCH: i64 = 1_767_225_600;

/// How a server is set up.
pub struct Options {
    /// Name of the cluster, for messages and to keep identifiers of several servers apart.
    pub name: String,
    /// The wall clock. The server asks nothing else for the time.
    pub now: Arc<dyn Fn() -> Timestamp + Send + Sync>,
    /// Seed of uids, tokens and generated names.
    pub seed: u64,
    /// Whether requests are authorized by the stored RBAC objects; without it everybody may do everything.
    pub rbac: bool,
    /// Whether new pods are admitted by the stored SecurityContextConstraints, as on OpenShift.
    pub security_constraints: bool,
    /// Where webhooks answer that are not found by the Service or address in their configuration.
    pub hooks: Hooks,
}

impl Default for Options {
    /// A clock that starts at 2026-01-01 and follows tokio's, so that paused time pauses it.
    fn default() -> Self {
        let start = tokio::time::Instant::now();
        let now = move || {
            let epoch = Timestamp::from_second(EPOCH).expect("a constant within range");
            let elapsed = i64::try_from(start.elapsed().as_millis()).unwrap_or(i64::MAX);
            epoch
                .checked_add(jiff::SignedDuration::from_millis(elapsed))
                .unwrap_or(epoch)
        };
        Self {
            name: "lab".into(),
            now: Arc::new(now),
            seed: 0,
            rbac: false,
            security_constraints: false,
            hooks: Hooks::default(),
        }
    }
}
