//! The agent's part of the witness that needs no API server: it times the hold-down, and pauses isolated guests.

use farshore_site_recovery_core::drbd::model::ResourceState;
use farshore_site_recovery_core::drbd::node::witness::Pauses;
use tokio::time::Instant;

use crate::context::Agent;

/// Follows every state of the kernel.
pub(crate) struct Guard {
    pauses: Pauses,
    looked_at: Instant,
    /// Whether the last signals could not be sent.
    has_failed: bool,
}

impl Guard {
    pub fn new() -> Self {
        Self {
            pauses: Pauses::default(),
            looked_at: Instant::now(),
            has_failed: false,
        }
    }

    /// Whether it needs a look although nothing changes.
    pub fn is_counting(&self, agent: &Agent) -> bool {
        self.has_failed || self.pauses.is_counting() || agent.memory.terms.is_counting()
    }

    /// `None` is a kernel that cannot be read.
    pub async fn look(&mut self, agent: &Agent, kernel: Option<&[ResourceState]>) {
        for (namespace, name) in agent.memory.terms.look(kernel.unwrap_or_default()) {
            agent.wake("DRBDResource", &namespace, &name);
        }
        let Some(kernel) = kernel else { return };
        let (now, mut next) = (Instant::now(), self.pauses.clone());
        let has_orders = !agent.memory.terms.is_empty();
        if let Some(change) = next.look(kernel, has_orders, now - self.looked_at)
            && let Err(error) = agent
                .kernel
                .pause_writers(&change.paused, &change.resumed)
                .await
        {
            tracing::error!(%error, "cannot pause or resume the guests of suspended disks");
            self.has_failed = true;
            return;
        }
        (self.pauses, self.looked_at, self.has_failed) = (next, now, false);
    }
}
