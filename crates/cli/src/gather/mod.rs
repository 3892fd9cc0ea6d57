//! The support bundle: objects, logs and DRBD state of the hub and of every zone's workload clusters (S1).
//!
//! `reader` is the only code here that sends requests of its own, and it can only GET. Everything enters the
//! [`Bundle`] through `redact`.

mod bundle;
mod command;
mod hub;
mod logs;
mod reader;
mod redact;
mod summary;
mod workload;

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_runtime::{CancellationToken, Clock, Connector};
use futures::future::{LocalBoxFuture, join_all};
use jiff::Timestamp;
use kube::Client;

pub use bundle::Bundle;
pub use command::main;
use reader::Reader;

/// What is collected, and within which limits.
pub struct Options {
    /// Names of zones; all of the hub if there is none.
    pub zones: Vec<String>,
    /// Clients to use in place of the zones' credentials, by zone and cluster.
    pub clients: BTreeMap<(String, String), Client>,
    /// Older lines of logs are left out.
    pub since: Option<Timestamp>,
    /// Time for each cluster. The hub is read first, then all workload clusters at once.
    pub timeout: Duration,
    /// Bytes of all collected files together.
    pub max_bytes: usize,
    /// Ends the collection early; what was read is kept.
    pub stop: CancellationToken,
}

/// A finished collection.
pub struct Gathered {
    pub bundle: Bundle,
    /// Why the hub did not tell its zones. Any other failure is only recorded in the bundle.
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

/// A text of an object; empty where it has none.
fn text<'a>(object: &'a serde_json::Value, pointer: &str) -> &'a str {
    object
        .pointer(pointer)
        .and_then(|v| v.as_str())
        .unwrap_or_default()
}

/// The items of a list in an object.
fn items<'a>(object: &'a serde_json::Value, pointer: &str) -> &'a [serde_json::Value] {
    object
        .pointer(pointer)
        .and_then(|v| v.as_array())
        .map_or(&[], Vec::as_slice)
}

fn name(object: &serde_json::Value) -> &str {
    text(object, "/metadata/name")
}

fn namespace(object: &serde_json::Value) -> &str {
    text(object, "/metadata/namespace")
}
