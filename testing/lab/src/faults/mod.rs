//! Faults on the way between a process and an API server, as data: their kind, the requests that they hit, and their time.
//!
//! A request that is on the wire lands even if its client dies: the server's work runs on a task of
//! its own. Every draw comes from a stream of its own for each client, server and kind of fault, so
//! that one fault less leaves all others as they were.

mod command;
mod layer;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::notify::OrderedNotify;
use crate::rng::Rng;
use crate::topology::{CLUSTERS, STORE};
pub use command::{WireArgs, WireCommand};
pub use layer::{FaultLayer, sender};

/// One fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fault {
    /// When it begins, in milliseconds since the plan began.
    pub from_ms: u64,
    /// When it has healed.
    pub to_ms: u64,
    /// Which requests it hits.
    #[serde(flatten)]
    pub selector: Selector,
    /// What happens.
    pub what: FaultKind,
}

/// Which requests a fault hits. An unset field matches all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
#[serde(rename_all = "camelCase")]
pub struct Selector {
    /// Affect only the requests of this process.
    #[arg(long)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process: Option<String>,
    /// Affect only the requests of processes on this cluster.
    #[arg(long, value_parser = CLUSTERS)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// Affect only the requests to this cluster, or to the object store.
    #[arg(long, value_parser = [CLUSTERS[0], CLUSTERS[1], CLUSTERS[2], STORE])]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// What a fault does. Percentages are of the requests that could be hit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum FaultKind {
    /// Each way takes a drawn time, in milliseconds.
    #[serde(rename_all = "camelCase")]
    Latency {
        /// At least.
        min_ms: u64,
        /// At most.
        max_ms: u64,
    },
    /// The server answers 500 or 503 and does nothing.
    ServerError {
        /// Share of requests.
        percent: u64,
    },
    /// The server answers 429 with Retry-After and does nothing.
    #[serde(rename_all = "camelCase")]
    TooManyRequests {
        /// Share of requests.
        percent: u64,
        /// What Retry-After says.
        retry_after_seconds: u64,
    },
    /// The connection breaks before the request has reached the server.
    Dropped {
        /// Share of requests.
        percent: u64,
    },
    /// The connection breaks after the server has done its work: the answer is lost.
    AnswerLost {
        /// Share of requests.
        percent: u64,
    },
    /// Nothing passes in either direction until it is healed. Open watches fall silent and break then.
    Partition,
    /// Watches hold back what happens until it is healed.
    StaleWatch,
    /// Watches fall silent for good without an error, as on a half-open connection.
    SilentWatch,
    /// Open watches, and this share of new ones, end with 410 Expired in the stream.
    ExpiredWatch {
        /// Share of new watches.
        percent: u64,
    },
    /// Updates and patches are answered 409, as if somebody else had been faster.
    Conflict {
        /// Share of updates and patches.
        percent: u64,
    },
}

/// The sender and the server of a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// Image of the process.
    pub process: String,
    /// Cluster that it runs on.
    pub on: String,
    /// Cluster whose API server it calls.
    pub to: String,
}

impl Route {
    /// Whether the sender is one of Farshore's processes, but none of those with these images.
    pub fn is_from_other_than(&self, images: &[&str]) -> bool {
        self.process.starts_with("farshore/") && !images.contains(&self.process.as_str())
    }
}

impl std::fmt::Display for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}@{} -> {}", short(&self.process), self.on, self.to)
    }
}

/// The name of a process without its registry.
pub fn short(image: &str) -> &str {
    image.rsplit('/').next().unwrap_or(image)
}

impl Selector {
    /// Whether a route is meant.
    pub fn covers(&self, route: &Route) -> bool {
        let fits = |wanted: &Option<String>, is: &str| wanted.as_deref().is_none_or(|w| w == is);
        fits(&self.process, short(&route.process))
            && fits(&self.on, &route.on)
            && fits(&self.to, &route.to)
    }
}

/// One answered request, for whoever listens on the wire.
pub struct Traffic<'a> {
    /// Sender and server.
    pub route: &'a Route,
    /// Method.
    pub method: &'a str,
    /// Path and query.
    pub target: &'a str,
    /// Status code, or what went wrong.
    pub outcome: &'a str,
}

type Listener = Arc<dyn Fn(&Traffic<'_>) + Send + Sync>;

/// The faults of a lab; none until they are set. Clones share them.
#[derive(Clone, Default)]
pub struct Faults(Arc<Mutex<Inner>>, Arc<OrderedNotify>);

#[derive(Default)]
struct Inner {
    listeners: Vec<Listener>,
    seed: u64,
    faults: Vec<Planned>,
    streams: BTreeMap<(Route, &'static str), Rng>,
}

/// A fault and its time.
struct Planned {
    from: Instant,
    to: Instant,
    /// Number of the plan that it came with.
    plan: u64,
    fault: Fault,
}

impl Planned {
    fn hits(&self, route: &Route, now: Instant) -> bool {
        self.from <= now && now < self.to && self.fault.selector.covers(route)
    }
}

/// What happens to one request.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// Time on the way there.
    pub there: Duration,
    /// Time on the way back.
    pub back: Duration,
    /// The connection breaks before.
    pub dropped: bool,
    /// The connection breaks after.
    pub lost: bool,
    /// What is answered in place of the server.
    pub answer: Option<InjectedResponse>,
}

/// An answer that does not come from the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InjectedResponse {
    ServerError(u16),
    TooMany(u64),
    Conflict,
    Expired,
}

/// A time in which a watch misbehaves.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    pub from: Instant,
    pub to: Instant,
    pub how: WatchFault,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WatchFault {
    Partition,
    Stale,
    Silent,
    Expired,
}

impl Faults {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// From now on these faults happen, and none of before; their times count from now.
    pub fn set(&self, seed: u64, faults: &[Fault]) {
        self.lock().faults.clear();
        self.add(seed, faults);
    }

    /// These faults happen too; their times count from now. All draws begin anew, from this seed.
    pub fn add(&self, seed: u64, faults: &[Fault]) {
        let now = Instant::now();
        let at = |ms| now + Duration::from_millis(ms);
        let mut inner = self.lock();
        inner.seed = seed;
        inner.streams.clear();
        inner.faults.retain(|f| now < f.to);
        inner.faults.extend(faults.iter().map(|fault| Planned {
            from: at(fault.from_ms),
            to: at(fault.to_ms),
            plan: self.plan() + 1,
            fault: fault.clone(),
        }));
        self.1.notify();
    }

    /// What happens now or will, with the time until it is over.
    pub fn ahead(&self) -> Vec<(Fault, Duration)> {
        let now = Instant::now();
        let inner = self.lock();
        let left = inner.faults.iter().filter(|f| now < f.to);
        left.map(|f| (f.fault.clone(), f.to - now)).collect()
    }

    /// Number of the plan that is in force.
    pub(crate) fn plan(&self) -> u64 {
        self.1.count()
    }

    /// Waits for a plan after this one.
    pub(crate) async fn planned_after(&self, plan: u64) {
        self.1.beyond(plan).await;
    }

    /// Tells `listener` of every request of a process from now on. From then on, too, the server's
    /// work outlives its client.
    pub fn listen(&self, listener: impl Fn(&Traffic<'_>) + Send + Sync + 'static) {
        self.lock().listeners.push(Arc::new(listener));
    }

    /// Whether anybody cares about what happens on the wire.
    pub(crate) fn matter(&self) -> bool {
        let inner = self.lock();
        !inner.listeners.is_empty() || !inner.faults.is_empty()
    }

    pub(crate) fn tell(&self, traffic: &Traffic<'_>) {
        let listeners = self.lock().listeners.clone();
        for listener in listeners {
            listener(traffic);
        }
    }

    /// When the partition that a request meets now has healed.
    pub(crate) fn partitioned_until(&self, route: &Route) -> Option<Instant> {
        let now = Instant::now();
        let inner = self.lock();
        let partitions = inner
            .faults
            .iter()
            .filter(|f| f.fault.what == FaultKind::Partition && f.hits(route, now));
        partitions.map(|f| f.to).max()
    }

    /// Draws what happens to a request.
    pub(crate) fn effects(&self, route: &Route, kind: Kind) -> Effects {
        let now = Instant::now();
        let mut inner = self.lock();
        let active: Vec<FaultKind> = inner
            .faults
            .iter()
            .filter(|f| f.hits(route, now))
            .map(|f| f.fault.what.clone())
            .collect();
        let mut effects = Effects::default();
        for what in active {
            let mut draw = |purpose| inner.stream(route, purpose).number() % 100;
            match what {
                FaultKind::Latency { min_ms, max_ms } => {
                    let mut way = || inner.stream(route, "latency").between(min_ms, max_ms);
                    effects.there += Duration::from_millis(way());
                    effects.back += Duration::from_millis(way());
                }
                FaultKind::ServerError { percent } => {
                    if draw("error") < percent {
                        let code = if draw("error") < 50 { 500 } else { 503 };
                        effects.answer = Some(InjectedResponse::ServerError(code));
                    }
                }
                FaultKind::TooManyRequests {
                    percent,
                    retry_after_seconds,
                } => {
                    if draw("busy") < percent {
                        effects.answer = Some(InjectedResponse::TooMany(retry_after_seconds));
                    }
                }
                FaultKind::Dropped { percent } => effects.dropped |= draw("dropped") < percent,
                FaultKind::AnswerLost { percent } => effects.lost |= draw("lost") < percent,
                FaultKind::ExpiredWatch { percent } => {
                    if kind == Kind::Watch && draw("expired") < percent {
                        effects.answer = Some(InjectedResponse::Expired);
                    }
                }
                FaultKind::Conflict { percent } => {
                    if kind == Kind::Change && draw("conflict") < percent {
                        effects.answer = Some(InjectedResponse::Conflict);
                    }
                }
                FaultKind::Partition | FaultKind::StaleWatch | FaultKind::SilentWatch => {}
            }
        }
        effects
    }

    /// What an open watch will meet that was opened at this moment, under this plan.
    pub(crate) fn windows(&self, route: &Route, born: (Instant, u64)) -> Vec<Window> {
        let now = Instant::now();
        let inner = self.lock();
        let mut windows: Vec<Window> = inner
            .faults
            .iter()
            .filter(|f| now < f.to && f.fault.selector.covers(route))
            .filter_map(|f| {
                let how = match f.fault.what {
                    FaultKind::Partition => WatchFault::Partition,
                    FaultKind::StaleWatch => WatchFault::Stale,
                    FaultKind::SilentWatch => WatchFault::Silent,
                    // One that was opened in the middle of a storm had its draw already.
                    FaultKind::ExpiredWatch { .. } if born.1 < f.plan || f.from > born.0 => {
                        WatchFault::Expired
                    }
                    _ => return None,
                };
                Some(Window {
                    from: f.from,
                    to: f.to,
                    how,
                })
            })
            .collect();
        windows.sort_by_key(|w| w.from);
        windows
    }
}

/// What a request is about, as far as faults tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Watch,
    /// An update or patch.
    Change,
    Other,
}

impl Inner {
    fn stream(&mut self, route: &Route, purpose: &'static str) -> &mut Rng {
        let seed = self.seed;
        self.streams
            .entry((route.clone(), purpose))
            .or_insert_with(|| Rng::new(seed, &format!("{route} {purpose}")))
    }
}
