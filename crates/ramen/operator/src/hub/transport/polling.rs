//! How often the view agent reads the objects of a DRPC. It reads one view at a time, in the order in which they fall due,
//! so only what an action waits for is read often.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::meta;
use farshore_ramen_api::{Action, DRPlacementControl};
use farshore_ramen_core::drpc::{Observed, is_at_rest};
use farshore_ramen_core::kinds::{self, Kind};
use farshore_runtime::frame::{Frame, lock};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::Transport;
use super::ocm::{interval, view_names};

/// Seconds between two reads at rest: the view agent's default.
const AT_REST: u64 = 30;
/// How long a DRPC's wait for its views is remembered.
const FORGOTTEN: Duration = Duration::from_hours(1);
/// Reads a second for the VRGs in action, and for the namespaces, of one cluster.
const VRG_RATE: u64 = 25;
const NAMESPACE_RATE: u64 = 10;
/// Views a second that the agent manages: it writes each result to the hub, with client-go's default limit.
const AGENT_RATE: u64 = 5;

/// A ManagedClusterView, read for its interval.
#[derive(Clone, Deserialize)]
#[serde(from = "Value")]
struct Interval(Option<u64>);

impl From<Value> for Interval {
    fn from(view: Value) -> Self {
        Self(view["spec"]["scope"]["updateIntervalSeconds"].as_u64())
    }
}

pub(in crate::hub) struct Polling {
    /// Outside any reconcile: no decision rests on an interval.
    frame: Frame,
    /// By DRPC: when its views will have been read at their shorter interval.
    refreshed: Mutex<BTreeMap<String, Instant>>,
}

impl Polling {
    pub fn new(frame: &Frame) -> Self {
        Self {
            frame: frame.cached(),
            refreshed: Mutex::default(),
        }
    }

    /// All DRPCs, from the cache. Their changes do not wake the caller.
    pub async fn drpcs(&self) -> crate::Result<Vec<Arc<DRPlacementControl>>> {
        let all = self.frame.own::<DRPlacementControl>("").shared();
        all.list("").await
    }

    /// Sets the intervals of a DRPC's views. Returns how long its decision must wait: the checks of a failover or relocation
    /// do not rest on what was read before it was asked for.
    pub async fn adjust(&self, transport: Transport, o: &Observed) -> Option<Duration> {
        let namespace = o.namespace().filter(|_| transport == Transport::Ocm)?;
        let all = self.drpcs().await.ok()?;
        let active = all.iter().filter(|drpc| !is_at_rest(drpc)).count();
        let seconds = |kind, views: usize, rate: u64| {
            (views as u64 / rate).clamp(interval(kind).into(), AT_REST)
        };
        let of_vrg = match is_at_rest(&o.drpc) {
            true => AT_REST,
            false => seconds(kinds::VRG, active, VRG_RATE),
        };
        let of_namespace = seconds(kinds::NAMESPACE, all.len(), NAMESPACE_RATE);
        let mut stale_for = None;
        for site in &o.sites {
            let vrg = (kinds::VRG, namespace, meta::name(&o.drpc.metadata));
            if let Some([AT_REST, seconds]) = self.set(&site.name, vrg, of_vrg).await {
                // Only a relocation has the time to wait for the agent's queue: its application still runs.
                let queued = match o.drpc.spec.action {
                    Some(Action::Relocate) => active as u64 / AGENT_RATE,
                    _ => 0,
                };
                stale_for = stale_for.max(Some(Duration::from_secs(seconds.max(queued))));
            }
            for name in site.namespaces.keys() {
                self.set(&site.name, (kinds::NAMESPACE, "", name), of_namespace)
                    .await;
            }
        }
        let (mut refreshed, now) = (lock(&self.refreshed), Instant::now());
        let own = meta::path(&o.drpc.metadata);
        // An entry stays while it is needed, so that a view that keeps its interval is waited for once.
        refreshed.retain(|_, at| *at + FORGOTTEN > now);
        if is_at_rest(&o.drpc) {
            refreshed.remove(&own);
        } else if let Some(pause) = stale_for {
            refreshed.entry(own.clone()).or_insert(now + pause);
        }
        let until = refreshed.get(&own).filter(|until| **until > now)?;
        o.drpc.spec.action.is_some().then(|| *until - now)
    }

    /// Returns the interval before and after. A short one that is within a factor of two stays, to save writes.
    async fn set(
        &self,
        cluster: &str,
        (kind, namespace, name): (Kind, &str, &str),
        seconds: u64,
    ) -> Option<[u64; 2]> {
        let [name, _] = view_names(kind, namespace, name);
        let views = self.frame.local::<Interval>(kinds::VIEW, cluster);
        let old = views.get(&name).await.ok()??.0?;
        if old == seconds || (old != AT_REST && old < 2 * seconds && seconds < 2 * old) {
            return Some([old, old]);
        }
        let patch = json!({"spec": {"scope": {"updateIntervalSeconds": seconds}}});
        if let Err(error) = views.merge(&name, &patch).await {
            tracing::debug!(view = name, %error, "cannot change the interval");
            return Some([old, old]);
        }
        Some([old, seconds])
    }
}
