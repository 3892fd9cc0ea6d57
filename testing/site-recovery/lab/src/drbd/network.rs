//! The simulated network of a node.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use farshore_agent::kernel::{Network, PROBE_TIMEOUT};
use farshore_site_recovery_core::drbd::model::Conflict;
use futures::future::BoxFuture;

use super::kernel::NodeKernel;

impl Network for NodeKernel {
    fn addresses(&self) -> Vec<IpAddr> {
        self.shared.lock().node(&self.place).addresses.clone()
    }

    fn conflict(&self, local: SocketAddr, minor: i32) -> BoxFuture<'_, Option<Conflict>> {
        let mut state = self.shared.lock();
        let conflict = if state.status(&self.place).iter().any(|s| s.minor == minor) {
            Some(Conflict::Minor)
        } else {
            let ports = &state.node(&self.place).ports;
            ports.contains(&local.port()).then_some(Conflict::Port)
        };
        Box::pin(std::future::ready(conflict))
    }

    /// Every address is on the other cluster, and answers if the link lets the port through.
    fn probe(&self, _: Option<IpAddr>, to: SocketAddr) -> BoxFuture<'_, Result<Duration, String>> {
        let round_trip = {
            let state = self.shared.lock();
            state
                .passes(to.port().into())
                .then_some(state.options.latency * 2)
        };
        Box::pin(async move {
            tokio::time::sleep(round_trip.unwrap_or(PROBE_TIMEOUT)).await;
            round_trip.ok_or_else(|| "timed out".into())
        })
    }
}
