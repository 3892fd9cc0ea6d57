//! The simulated network of a node.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use farshore_agent::kernel::{Network, PROBE_TIMEOUT, Transfer};
use farshore_lab::bandwidth::Channel;
use farshore_site_recovery_core::drbd::link_test::{Received, TRANSFER_BYTES, TRANSFER_TIME};
use farshore_site_recovery_core::drbd::model::Conflict;
use futures::future::BoxFuture;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::kernel::NodeKernel;

const MTU: u32 = 1500;

impl Network for NodeKernel {
    fn addresses(&self) -> Vec<IpAddr> {
        self.shared.lock().node(&self.place).addresses.clone()
    }

    fn listening(&self) -> Vec<u16> {
        let mut state = self.shared.lock();
        Vec::from_iter(state.node(&self.place).ports.clone())
    }

    fn conflict(&self, local: SocketAddr, minor: i32) -> BoxFuture<'_, Option<Conflict>> {
        let mut state = self.shared.lock();
        let conflict = if state.status(&self.place).iter().any(|s| s.minor == minor) {
            Some(Conflict::Minor)
        } else {
            let is_tested = state.listeners.get(&local).is_some_and(|l| !l.is_closed());
            let ports = &state.node(&self.place).ports;
            (is_tested || ports.contains(&local.port())).then_some(Conflict::Port)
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

    fn receive(&self, local: SocketAddr, _: IpAddr, _: &str) -> Result<Transfer, String> {
        let mut state = self.shared.lock();
        if state.node(&self.place).ports.contains(&local.port()) {
            return Err("Address already in use (os error 98)".into());
        }
        let (listener, received) = oneshot::channel();
        state.listeners.insert(local, listener);
        Ok(Box::pin(async {
            received.await.map_err(|_| "connection reset".into())
        }))
    }

    /// A test gets what a sync would get of the link.
    fn send<'a>(
        &'a self,
        from: IpAddr,
        to: SocketAddr,
        _: &'a str,
    ) -> BoxFuture<'a, Result<u32, String>> {
        Box::pin(async move {
            self.probe(Some(from), to).await?;
            let listener = self.shared.lock().listeners.remove(&to);
            let listener = listener.filter(|l| !l.is_closed());
            let listener = listener.ok_or("Connection refused (os error 111)")?;
            let link = [Channel::link_from(&self.place.cluster)];
            let transfer = self.shared.lock().transfer(&link, TRANSFER_BYTES, None);
            let (bytes, micros) = if let Some(transfer) = transfer {
                let began = Instant::now();
                transfer.finished_within(TRANSFER_TIME).await;
                (transfer.done(), began.elapsed().as_micros() as u64)
            } else {
                let rate = self.shared.lock().options.sync_bytes_per_second;
                let bytes = TRANSFER_BYTES.min(rate * TRANSFER_TIME.as_secs());
                let micros = bytes * 1_000_000 / rate;
                tokio::time::sleep(Duration::from_micros(micros)).await;
                (bytes, micros)
            };
            let _ = listener.send(Received { bytes, micros });
            Ok(MTU)
        })
    }
}
