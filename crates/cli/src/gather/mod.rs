//! The support bundle: objects, logs and DRBD state of the hub and of every zone's workload clusters.
//!
//! `reader` is the only code here that sends requests of its own, and it can only GET. Everything enters the
//! [`Bundle`] through `redact`.

mod bundle;
mod command;
mod findings;
mod hub;
mod logs;
mod reader;
mod redact;
mod summary;
mod workload;

use farshore_runtime::{Clock, Connector};
use futures::future::{LocalBoxFuture, join_all};

use kube::Client;

pub use bundle::Bundle;
pub use command::main;
pub use reader::Options;
use reader::Reader;

/// A finished collection.
pub struct Gathered {
    pub bundle: Bundle,
    /// Why the zones could not be listed. Any other failure is only recorded in the bundle.
    pub failure: Option<anyhow::Error>,
}

/// Collects the bundle in memory.
pub fn collect(
    hub: Client,
    connector: Connector,
    clock: Clock,
    options: &Options,
) -> LocalBoxFuture<'_, Gathered> {
    Box::pin(async move {
        let begun = clock.now();
        let bundle = Bundle::new(options.max_bytes, clock);
        let reader = Reader::new(hub, "manager".into(), &bundle, options);
        let (mut zones, failure) = hub::collect(&reader, &connector).await;
        for ((zone, cluster), client) in &options.clients {
            let clients = &mut zones.entry(zone.clone()).or_default().clients;
            clients.insert(cluster.clone(), Ok(client.clone()));
        }
        join_all(
            zones
                .iter_mut()
                .map(|(name, zone)| workload::collect(name, zone, &bundle, options)),
        )
        .await;
        for (name, zone) in &zones {
            summary::causes(&bundle, name, zone);
        }
        bundle.close(begun, &summary::render(&bundle, &zones, begun));
        Gathered { bundle, failure }
    })
}
