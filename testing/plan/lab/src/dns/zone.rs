//! The zone's records, and the faults of its servers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The name of the example's plan.
pub const NAME: &str = "shop.example.com";
/// Its target on east.
pub const EAST: &str = "192.0.2.1";
/// Its target on west.
pub const WEST: &str = "198.51.100.1";
/// The owner ID of every external-dns.
pub const OWNER: &str = "farshore";
/// The name and the address of each authoritative server. They share their records without a delay.
pub const SERVERS: [(&str, &str); 2] = [
    ("ns1.example.com", "203.0.113.1"),
    ("ns2.example.com", "203.0.113.2"),
];
const APEX: &str = "example.com";

/// The records of one name and type.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct RecordSet {
    pub ttl: u32,
    pub data: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct State {
    /// By name and type.
    pub records: BTreeMap<(String, String), RecordSet>,
    /// The names of the servers that do not answer.
    pub down: BTreeSet<String>,
    /// Whether external-dns lacks `--rfc2136-axfr`.
    pub without_axfr: bool,
}

/// The zone `example.com`. It is outside the clusters, and survives the loss of any.
#[derive(Clone)]
pub struct Zone(Arc<Mutex<State>>);

/// The text of a TXT record that marks another as owned.
pub(super) fn owner_text(resource: Option<&str>) -> String {
    let resource = resource.map(|it| format!(",external-dns/resource={it}"));
    let resource = resource.unwrap_or_default();
    format!("heritage=external-dns,external-dns/owner={OWNER}{resource}")
}

pub(super) fn is_in_zone(name: &str) -> bool {
    name == APEX || name.ends_with(&format!(".{APEX}"))
}

impl Default for Zone {
    fn default() -> Self {
        let zone = Self(Arc::default());
        zone.set(APEX, "NS", 3600, &SERVERS.map(|(name, _)| name));
        for (name, address) in SERVERS {
            zone.set(name, "A", 3600, &[address]);
        }
        zone.set(NAME, "A", 10, &[EAST]);
        zone.set(&format!("a-{NAME}"), "TXT", 10, &[&owner_text(None)]);
        zone
    }
}

impl Zone {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the records of a name and type, as the zone's administrator would. No data deletes them.
    pub fn set(&self, name: &str, type_: &str, ttl: u32, data: &[&str]) {
        let (key, mut state) = ((name.into(), type_.into()), self.state());
        state.records.remove(&key);
        if !data.is_empty() {
            let data = data.iter().map(|it| it.to_string()).collect();
            state.records.insert(key, RecordSet { ttl, data });
        }
    }

    /// The data of the records of a name and type.
    pub fn get(&self, name: &str, type_: &str) -> Vec<String> {
        let found = self
            .state()
            .records
            .get(&(name.into(), type_.into()))
            .cloned();
        Vec::from_iter(found.unwrap_or_default().data)
    }

    /// One of the [`SERVERS`], by its name, stops answering or returns.
    pub fn set_server(&self, name: &str, up: bool) {
        match up {
            true => self.state().down.remove(name),
            false => self.state().down.insert(name.into()),
        };
    }

    /// Gives every external-dns the flag `--rfc2136-axfr`, or takes it away.
    pub fn set_axfr(&self, enabled: bool) {
        self.state().without_axfr = !enabled;
    }
}
