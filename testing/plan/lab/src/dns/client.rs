//! Resolves names as a customer's machine does.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::zone::{EAST, SERVERS, WEST, Zone};

/// How long it remembers that a name has no record.
const NEGATIVE_TTL: u32 = 30;

/// A client with a cache of its own. It keeps each answer until its TTL has passed.
pub struct Client {
    zone: Zone,
    /// For each name: when its answer expires, and the answer.
    cache: BTreeMap<String, (Instant, Vec<String>)>,
}

impl Client {
    /// Its cache is empty.
    pub fn new(zone: &Zone) -> Self {
        Self {
            zone: zone.clone(),
            cache: BTreeMap::new(),
        }
    }

    /// The name's addresses, or the target of its CNAME. Empty if it has neither, or if no server answers.
    pub fn resolve(&mut self, name: &str) -> Vec<String> {
        let now = Instant::now();
        if let Some((_, answer)) = self.cache.get(name).filter(|(expiry, _)| now < *expiry) {
            return answer.clone();
        }
        let state = self.zone.state();
        if SERVERS
            .iter()
            .all(|(server, _)| state.down.contains(*server))
        {
            return Vec::new();
        }
        let sets =
            ["A", "AAAA", "CNAME"].map(|type_| state.records.get(&(name.into(), type_.into())));
        let sets = || sets.iter().flatten();
        let ttl = sets().map(|set| set.ttl).min().unwrap_or(NEGATIVE_TTL);
        let answer = Vec::from_iter(sets().flat_map(|set| set.data.clone()));
        let expiry = now + Duration::from_secs(ttl.into());
        self.cache.insert(name.into(), (expiry, answer.clone()));
        answer
    }

    /// The site that the name sends this client to. None unless it resolves to exactly [`EAST`] or [`WEST`].
    pub fn site(&mut self, name: &str) -> Option<&'static str> {
        match &self.resolve(name)[..] {
            [only] if only == EAST => Some("east"),
            [only] if only == WEST => Some("west"),
            _ => None,
        }
    }
}
