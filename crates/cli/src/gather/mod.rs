//! The support bundle: objects, logs and DRBD state of the hub and of the workload clusters of every engine.
//!
//! `reader` is the only code here that sends requests of its own, and it can only GET. Everything enters the
//! [`Bundle`] through `redact`. `offline` reads a bundle back.

mod bundle;
mod command;
mod engines;
mod findings;
mod hub;
mod logs;
pub(crate) mod offline;
mod reader;
mod redact;
mod secrets;
mod sites;
mod summary;
mod workload;

use std::collections::BTreeMap;

use farshore_runtime::{Clock, Connector};
use futures::future::{LocalBoxFuture, join_all};
use kube::Client;

pub use bundle::Bundle;
pub use command::main;
pub use command::{Args, run};
use engines::Engines;
pub use reader::Options;
use reader::Reader;

const WITHOUT_HUB: &str = "To read a workload cluster without the hub, add --cluster ZONE/CLUSTER=CONTEXT, or for Testudo and Ramen --site NAME=CONTEXT";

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
    collect_with(hub, BTreeMap::new(), connector, clock, options)
}

/// `own` are clients of the user's by the name of their site, which replace the stored credentials of every engine.
fn collect_with(
    hub: Client,
    own: BTreeMap<String, Client>,
    connector: Connector,
    clock: Clock,
    options: &Options,
) -> LocalBoxFuture<'_, Gathered> {
    Box::pin(async move {
        let begun = clock.now();
        let bundle = Bundle::new(options.max_bytes, clock);
        let reader = Reader::new(hub, "manager".into(), &bundle, options);
        let (mut engines, mut zones) = (Engines::default(), BTreeMap::new());
        let mut failure = reader.version(WITHOUT_HUB).await.err();
        let (is_up, is_all) = (failure.is_none(), options.zones.is_empty());
        if is_up && is_all {
            engines = engines::collect(&reader).await;
        }
        let sites = match is_all {
            true => sites::find(&reader, &engines, &connector, &own).await,
            false => BTreeMap::new(),
        };
        if is_up && (engines.serves(farshore_site_recovery_api::GROUP) || !engines.any()) {
            (zones, failure) = hub::collect(&reader, &connector, engines.any()).await;
        }
        engines::collect_logs(&reader, &engines).await;
        for (cluster, client) in zones.values_mut().flat_map(|zone| &mut zone.clients) {
            if let Some(own) = own.get(cluster) {
                *client = Ok(own.clone());
            }
        }
        for ((zone, cluster), client) in &options.clients {
            let clients = &mut zones.entry(zone.clone()).or_default().clients;
            clients.insert(cluster.clone(), Ok(client.clone()));
        }
        let of_zones = zones
            .iter_mut()
            .map(|(name, zone)| workload::collect(&reader, name, zone));
        let of_others = sites
            .iter()
            .map(|(name, site)| sites::collect(&reader, name, site));
        futures::join!(join_all(of_zones), join_all(of_others));
        for (name, zone) in &zones {
            summary::causes(&bundle, name, zone);
        }
        bundle.close(begun, &summary::render(&bundle, &zones, &engines, begun));
        Gathered { bundle, failure }
    })
}
